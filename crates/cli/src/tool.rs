//! The table of tools, for dispatch, links and the overview.

use kalda_tools::call::Call;
use kalda_tools::commands;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::kafka::{
    acls, broker_api_versions, client_metrics, cluster, configs, console_consumer,
    console_producer, console_share_consumer, consumer_groups, delegation_tokens, delete_records,
    dump_log, features, get_offsets, groups, leader_election, log_dirs, metadata_quorum, perf,
    reassign_partitions, replica_verification, share_groups, stop, streams_groups, topics,
    transactions, verifiable,
};

use crate::{completions, container, controller_file, links, man, node_file, storage};

/// A tool.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the table below describes each tool")]
pub(crate) enum Tool {
    /// One of the [`commands`].
    Own(&'static str),
    Start,
    Stop,
    Topics,
    ConsoleProducer,
    ConsoleConsumer,
    ConsumerGroups,
    ShareGroups,
    ConsoleShareConsumer,
    StreamsGroups,
    StreamsApplicationReset,
    Groups,
    Transactions,
    DumpLog,
    Configs,
    ClientMetrics,
    Acls,
    DelegationTokens,
    GetOffsets,
    DeleteRecords,
    LogDirs,
    Cluster,
    MetadataQuorum,
    Features,
    LeaderElection,
    ReassignPartitions,
    ReplicaVerification,
    BrokerApiVersions,
    Storage,
    ProducerPerfTest,
    ConsumerPerfTest,
    ShareConsumerPerfTest,
    E2eLatency,
    VerifiableProducer,
    VerifiableConsumer,
    VerifiableShareConsumer,
    Container,
    Links,
    Completions,
    Man,
    RunClass,
    ZooKeeper,
}

/// Tool, name, Kafka's names, description.
const TOOLS: &[(Tool, &str, &[&str], &str)] = &[
    (Tool::Start, "start", &["kafka-server-start"], "Start a node"),
    (Tool::Stop, "stop", &["kafka-server-stop"], "Stop the nodes on this machine"),
    (Tool::Topics, "topics", &["kafka-topics"], "Create, list, describe, alter, delete topics"),
    (Tool::Own("topic"), "topic", &[], "Create, list, describe, alter, delete and copy topics"),
    (
        Tool::Own("group"),
        "group",
        &[],
        "List, describe, seek, alter and delete groups of all kinds",
    ),
    (
        Tool::Own("queue"),
        "queue",
        &[],
        "Create job queues, run their workers, and see or steer their jobs",
    ),
    (
        Tool::Own("partition"),
        "partition",
        &[],
        "List partitions, move their replicas, and elect leaders",
    ),
    (Tool::Own("feature"), "feature", &[], "Show and change the levels of the cluster's features"),
    (Tool::Own("schema"), "schema", &[], "Register, list, print and delete schemas"),
    (Tool::Own("user"), "user", &[], "Create, list and delete users"),
    (Tool::Own("acl"), "acl", &[], "Allow and deny operations"),
    (Tool::Own("profile"), "profile", &[], "Save the address and the login of a cluster"),
    (Tool::Own("produce"), "produce", &[], "Send records, with the options of kcat"),
    (Tool::Own("consume"), "consume", &[], "Print records, with the options and formats of kcat"),
    (
        Tool::ConsoleProducer,
        "console-producer",
        &["kafka-console-producer"],
        "Send lines from the standard input",
    ),
    (
        Tool::ConsoleConsumer,
        "console-consumer",
        &["kafka-console-consumer"],
        "Print the records of a topic",
    ),
    (
        Tool::ConsumerGroups,
        "consumer-groups",
        &["kafka-consumer-groups"],
        "List, describe, reset and delete consumer groups",
    ),
    (
        Tool::ShareGroups,
        "share-groups",
        &["kafka-share-groups"],
        "List, describe, reset and delete share groups",
    ),
    (
        Tool::ConsoleShareConsumer,
        "console-share-consumer",
        &["kafka-console-share-consumer"],
        "Print the records that a share group gets",
    ),
    (
        Tool::StreamsGroups,
        "streams-groups",
        &["kafka-streams-groups"],
        "List, describe, reset and delete streams groups",
    ),
    (
        Tool::StreamsApplicationReset,
        "streams-application-reset",
        &["kafka-streams-application-reset"],
        "Let a Kafka Streams application process its input again",
    ),
    (Tool::Groups, "groups", &["kafka-groups"], "List groups of every type"),
    (
        Tool::Transactions,
        "transactions",
        &["kafka-transactions"],
        "List, describe and end transactions",
    ),
    (
        Tool::Configs,
        "configs",
        &["kafka-configs"],
        "Describe and change configs, quotas and SCRAM users",
    ),
    (
        Tool::ClientMetrics,
        "client-metrics",
        &["kafka-client-metrics"],
        "Show and change which metrics clients send",
    ),
    (Tool::Acls, "acls", &["kafka-acls"], "List, add, remove and explain access control lists"),
    (
        Tool::DelegationTokens,
        "delegation-tokens",
        &["kafka-delegation-tokens"],
        "Create, renew, expire and describe delegation tokens",
    ),
    (Tool::GetOffsets, "get-offsets", &["kafka-get-offsets"], "Print offsets of partitions"),
    (Tool::DeleteRecords, "delete-records", &["kafka-delete-records"], "Delete old records"),
    (Tool::LogDirs, "log-dirs", &["kafka-log-dirs"], "Show the replicas in the log directories"),
    (Tool::Cluster, "cluster", &["kafka-cluster"], "Show the cluster's id, nodes and health"),
    (Tool::Own("doctor"), "doctor", &[], "Find common problems, with the commands that fix them"),
    (Tool::Own("top"), "top", &[], "Show the busiest topics, groups and consumers"),
    (Tool::Own("apply"), "apply", &[], "Make topics, settings, users and ACLs what a file says"),
    (Tool::Own("export-config"), "export-config", &[], "Write the file of a cluster for apply"),
    (Tool::Own("users"), "users", &[], "The earlier spelling of `kalda user`"),
    (
        Tool::MetadataQuorum,
        "metadata-quorum",
        &["kafka-metadata-quorum"],
        "Show, add and remove controllers",
    ),
    (
        Tool::Features,
        "features",
        &["kafka-features"],
        "Show and change the levels of the cluster's features",
    ),
    (
        Tool::LeaderElection,
        "leader-election",
        &["kafka-leader-election"],
        "Elect leaders of partitions",
    ),
    (
        Tool::ReassignPartitions,
        "reassign-partitions",
        &["kafka-reassign-partitions"],
        "Move partitions between brokers and directories",
    ),
    (
        Tool::ReplicaVerification,
        "replica-verification",
        &["kafka-replica-verification"],
        "Compare the replicas of topics",
    ),
    (Tool::Own("broker"), "broker", &[], "List and configure brokers, and move replicas off one"),
    (
        Tool::Own("balance"),
        "balance",
        &[],
        "Show how the cluster shares out disk, traffic and leaders",
    ),
    (Tool::Own("backup"), "backup", &[], "Save a cluster in an object store, now or on a schedule"),
    (Tool::Own("restore"), "restore", &[], "Bring a backup back, with the same offsets"),
    (
        Tool::Own("mirror"),
        "mirror",
        &[],
        "Follow another cluster with the same offsets, and take over",
    ),
    (
        Tool::Own("jobs"),
        "jobs",
        &[],
        "List backups, erasures and other long work, and what has failed",
    ),
    (
        Tool::Own("events"),
        "events",
        &[],
        "List recent rebalances, refusals and changes of leaders, with their causes",
    ),
    (Tool::Own("changes"), "changes", &[], "List who changed what and when, and how to undo it"),
    (Tool::Own("table"), "table", &[], "Compare an Iceberg table with its database, or rebuild it"),
    (Tool::Own("store"), "store", &[], "Check the object store, or recover topics from it"),
    (
        Tool::Own("diskless"),
        "diskless",
        &[],
        "List topics that are only in the object store, or convert them",
    ),
    (
        Tool::BrokerApiVersions,
        "broker-api-versions",
        &["kafka-broker-api-versions"],
        "Show the API versions of the brokers",
    ),
    (Tool::DumpLog, "dump-log", &["kafka-dump-log"], "Print the content of log segments"),
    (Tool::Storage, "storage", &["kafka-storage"], "Format log directories, create ids"),
    (Tool::Own("secure"), "secure", &[], "Create certificates, settings and an administrator"),
    (
        Tool::ProducerPerfTest,
        "producer-perf-test",
        &["kafka-producer-perf-test"],
        "Measure how fast records are produced",
    ),
    (
        Tool::ConsumerPerfTest,
        "consumer-perf-test",
        &["kafka-consumer-perf-test"],
        "Measure how fast records are consumed",
    ),
    (
        Tool::ShareConsumerPerfTest,
        "share-consumer-perf-test",
        &["kafka-share-consumer-perf-test"],
        "Measure how fast a share group consumes",
    ),
    (
        Tool::E2eLatency,
        "e2e-latency",
        &["kafka-e2e-latency"],
        "Measure the time from producing to consuming",
    ),
    (
        Tool::VerifiableProducer,
        "verifiable-producer",
        &["kafka-verifiable-producer"],
        "Produce numbers and print events as JSON",
    ),
    (
        Tool::VerifiableConsumer,
        "verifiable-consumer",
        &["kafka-verifiable-consumer"],
        "Consume a topic and print events as JSON",
    ),
    (
        Tool::VerifiableShareConsumer,
        "verifiable-share-consumer",
        &["kafka-verifiable-share-consumer"],
        "Consume with a share group and print events as JSON",
    ),
    (Tool::Container, "container", &[], "Start a node in a container image"),
    (Tool::Links, "links", &[], "Create links with the names of Kafka's tools"),
    (Tool::Completions, "completions", &[], "Print the completion script of a shell"),
    (Tool::Man, "man", &[], "Print the manual page of a tool"),
    (Tool::RunClass, "run-class", &["kafka-run-class"], "Run a tool by the name of Kafka's class"),
    (
        Tool::ZooKeeper,
        "zookeeper",
        &["zookeeper-server-start", "zookeeper-server-stop"],
        "Explain why ZooKeeper is not needed",
    ),
];

impl Tool {
    /// The tool for a link's name, with or without `.sh`.
    pub(crate) fn by_link(program: &str) -> Option<Self> {
        let name = program.strip_suffix(".sh").unwrap_or(program);
        let found = TOOLS.iter().find(|(_, _, links, _)| links.contains(&name));
        found.map(|(tool, ..)| *tool)
    }

    /// The tool for a Java class, for scripts that call `kafka-run-class`.
    pub(crate) fn by_class(class: &str) -> Option<Self> {
        Some(match class.rsplit('.').next()? {
            "GetOffsetShell" => Self::GetOffsets,
            "TopicCommand" => Self::Topics,
            "ConsoleProducer" => Self::ConsoleProducer,
            "ConsoleConsumer" => Self::ConsoleConsumer,
            "ConsumerGroupCommand" => Self::ConsumerGroups,
            "ShareGroupCommand" => Self::ShareGroups,
            "ConsoleShareConsumer" => Self::ConsoleShareConsumer,
            "StreamsGroupCommand" => Self::StreamsGroups,
            "StreamsResetter" => Self::StreamsApplicationReset,
            "GroupsCommand" => Self::Groups,
            "TransactionsCommand" => Self::Transactions,
            "ConfigCommand" => Self::Configs,
            "ClientMetricsCommand" => Self::ClientMetrics,
            "AclCommand" => Self::Acls,
            "DelegationTokenCommand" => Self::DelegationTokens,
            "DeleteRecordsCommand" => Self::DeleteRecords,
            "LogDirsCommand" => Self::LogDirs,
            "DumpLogSegments" => Self::DumpLog,
            "ClusterTool" => Self::Cluster,
            "MetadataQuorumCommand" => Self::MetadataQuorum,
            "FeatureCommand" => Self::Features,
            "LeaderElectionCommand" => Self::LeaderElection,
            "ReassignPartitionsCommand" => Self::ReassignPartitions,
            "ReplicaVerificationTool" => Self::ReplicaVerification,
            "StorageTool" => Self::Storage,
            "BrokerApiVersionsCommand" => Self::BrokerApiVersions,
            "ProducerPerformance" => Self::ProducerPerfTest,
            "ConsumerPerformance" => Self::ConsumerPerfTest,
            "ShareConsumerPerformance" => Self::ShareConsumerPerfTest,
            "EndToEndLatency" => Self::E2eLatency,
            "VerifiableProducer" => Self::VerifiableProducer,
            "VerifiableConsumer" => Self::VerifiableConsumer,
            "VerifiableShareConsumer" => Self::VerifiableShareConsumer,
            _ => return None,
        })
    }

    /// The tool with this name: Kalda's or Kafka's.
    pub(crate) fn by_name(name: &str) -> Option<Self> {
        let found = TOOLS.iter().find(|(_, ours, ..)| *ours == name);
        found.map(|(tool, ..)| *tool).or_else(|| Self::by_link(name))
    }

    /// The name and what the tool does.
    pub(crate) fn description(self) -> (&'static str, &'static str) {
        let found = TOOLS.iter().find(|(tool, ..)| *tool == self);
        found.map_or(("", ""), |(_, name, _, what)| (name, what))
    }

    /// Kalda's names of all tools.
    pub(crate) fn names() -> impl Iterator<Item = &'static str> {
        let all = TOOLS.iter().filter(|(tool, ..)| *tool != Self::ZooKeeper);
        all.map(|(_, name, ..)| *name)
    }

    /// Kafka's names of all tools.
    pub(crate) fn link_names() -> impl Iterator<Item = &'static str> {
        TOOLS.iter().flat_map(|(_, _, links, _)| links.iter().copied())
    }

    /// Runs the tool. `main` handles [`Tool::Start`] itself.
    pub(crate) fn run(self, call: &Call) -> Outcome {
        let is_own = TOOLS.iter().any(|(tool, _, links, _)| *tool == self && links.is_empty());
        self.call(call).map_err(|failure| if is_own { failure.in_plain_words() } else { failure })
    }

    fn call(self, call: &Call) -> Outcome {
        match self {
            Self::Own(name) => commands::run(name, &call.args, node_file::log_dirs),
            Self::Topics => topics::run(call),
            Self::ConsoleProducer => console_producer::run(call),
            Self::ConsoleConsumer => console_consumer::run(call),
            Self::ConsumerGroups => consumer_groups::run(call),
            Self::ShareGroups => share_groups::run(call),
            Self::ConsoleShareConsumer => console_share_consumer::run(call),
            Self::StreamsGroups => streams_groups::run(call),
            Self::StreamsApplicationReset => streams_groups::application::run(call),
            Self::Groups => groups::run(call),
            Self::Transactions => transactions::run(call),
            Self::DumpLog => dump_log::run(call),
            Self::Configs => configs::run(call),
            Self::ClientMetrics => client_metrics::run(call),
            Self::Acls => acls::run(call),
            Self::DelegationTokens => delegation_tokens::run(call),
            Self::GetOffsets => get_offsets::run(call),
            Self::DeleteRecords => delete_records::run(call),
            Self::LogDirs => log_dirs::run(call),
            Self::Cluster => cluster::run(call),
            Self::MetadataQuorum => metadata_quorum::run(call, controller_file::read),
            Self::LeaderElection => leader_election::run(call),
            Self::ReassignPartitions => reassign_partitions::run(call),
            Self::ReplicaVerification => replica_verification::run(call),
            Self::BrokerApiVersions => broker_api_versions::run(call),
            Self::ProducerPerfTest => perf::producer::run(call),
            Self::ConsumerPerfTest => perf::consumer::run(call),
            Self::ShareConsumerPerfTest => perf::shares::run(call),
            Self::E2eLatency => perf::latency::run(call),
            Self::VerifiableProducer => verifiable::producer::run(call),
            Self::VerifiableConsumer => verifiable::consumer::run(call),
            Self::VerifiableShareConsumer => verifiable::shares::run(call),
            Self::Stop => stop::run(call),
            Self::Features => features::run(call),
            Self::Storage => storage::run(call),
            Self::Container => container::run(call),
            Self::Links => links::run(call),
            Self::Completions => completions::run(call),
            Self::Man => man::run(call),
            Self::RunClass => run_class(call),
            Self::ZooKeeper | Self::Start => {
                let line = "ZooKeeper is not needed: Kalda keeps its metadata in its own log, as Kafka does since 4.0.";
                Ok(kalda_tools::output::print_line(line)?)
            }
        }
    }
}

fn run_class(call: &Call) -> Outcome {
    let Some((class, args)) = call.args.split_first() else {
        return Err(Failure::usage(format!("USAGE: {} classname [opts]", call.name)));
    };
    match Tool::by_class(class) {
        Some(tool) => tool.run(&Call { name: call.name.clone(), args: args.to_vec() }),
        None => Err(Failure::usage(format!(
            "{class} is a Java class without a Kalda tool; `kalda help all` lists the tools"
        ))),
    }
}

/// The commands that the first screen describes. It only names the others.
const EVERYDAY: [(&str, &[&str]); 2] = [
    ("Records", &["topic", "produce", "consume", "group", "queue", "schema"]),
    (
        "Cluster",
        &[
            "start",
            "stop",
            "secure",
            "profile",
            "user",
            "acl",
            "apply",
            "broker",
            "partition",
            "cluster",
            "doctor",
            "changes",
            "backup",
        ],
    ),
];
const OTHERS: &str = "events, top, restore, mirror, jobs, store, diskless, balance, feature,";

/// The output of `kalda` without arguments.
pub(crate) fn first_screen() -> String {
    let mut text =
        String::from("Usage: kalda COMMAND [OPTIONS], such as: kalda topic create orders -p 3\n");
    for (heading, tools) in EVERYDAY {
        text.push_str(&format!("{heading}:\n"));
        for (name, what) in tools.iter().filter_map(|it| Tool::by_name(it)).map(Tool::description) {
            text.push_str(&format!("  {name:<9}  {what}\n"));
        }
    }
    format!(
        "{text}Also: {OTHERS}\nexport-config, and Kafka's tools, such as topics: see `kalda help all`."
    )
}

/// The output of `kalda help all`.
pub(crate) fn overview() -> String {
    let mut text = String::from("Usage: kalda COMMAND [OPTIONS]\n");
    let width = Tool::names().map(str::len).max().unwrap_or(0);
    let headings =
        [(true, "Kalda's commands"), (false, "Kafka's tools, with Kafka's options and output")];
    for (is_own, heading) in headings {
        text.push_str(&format!("\n{heading}:\n"));
        for (tool, name, links, what) in TOOLS {
            let is_everyday = EVERYDAY.iter().any(|(_, names)| names.contains(name));
            if *tool != Tool::ZooKeeper && (links.is_empty() || is_everyday) == is_own {
                text.push_str(&format!("  {name:<width$}  {what}\n"));
            }
        }
    }
    text.push_str("\n`kalda COMMAND --help` lists the options of a command.\n");
    text.push_str("`--watch [SECONDS]` repeats any command.\n");
    text
}

/// The error for an unknown tool.
pub(crate) fn unknown(name: &str) -> String {
    let names = TOOLS.iter().map(|(_, name, ..)| *name);
    let usual = [
        ("lag", "group describe"),
        ("health", "cluster health"),
        ("status", "cluster health"),
        ("export", "export-config"),
    ];
    let usual = usual.into_iter().find(|(word, _)| *word == name).map(|(_, command)| command);
    match usual.or_else(|| kalda_tools::options::nearest(name, names)) {
        Some(near) => format!("`{name}` is not a tool of kalda; did you mean `{near}`?"),
        None => format!("`{name}` is not a tool of kalda; `kalda help all` lists them"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_found_with_and_without_sh() {
        assert_eq!(Tool::by_link("kafka-topics.sh"), Some(Tool::Topics));
        assert_eq!(Tool::by_link("kafka-server-start"), Some(Tool::Start));
        assert_eq!(Tool::by_link("zookeeper-server-start.sh"), Some(Tool::ZooKeeper));
        assert_eq!(Tool::by_link("kalda"), None);
        assert_eq!(Tool::by_name("topics"), Some(Tool::Topics));
        assert_eq!(Tool::by_name("kafka-topics"), Some(Tool::Topics));
        assert_eq!(Tool::by_class("kafka.tools.GetOffsetShell"), Some(Tool::GetOffsets));
    }

    #[test]
    fn the_first_help_fits_a_terminal() {
        let text = first_screen();
        assert!(text.lines().count() <= 24 && text.lines().all(|it| it.len() <= 80), "{text}");
    }

    #[test]
    fn unknown_tools_get_a_suggestion() {
        assert!(unknown("topcs").contains("did you mean `topics`?"));
        assert!(unknown("xyzzy").contains("lists them"));
    }
}

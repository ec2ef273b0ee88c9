//! `storage`: formats and describes the log directories of a node, and generates ids, like
//! `kafka-storage`.
//!
//! A single node and static voters need no formatting: `kalda start` formats their directories. The
//! voters of a dynamic quorum must be given here first.

mod format;
mod info;
mod leftovers;
mod rejoin;
mod voters;

use kalda_server::BrokerConfig;
use kalda_tools::call::Call;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::kafka::features;
use kalda_tools::options::{Arg, Chosen, Commands, Format, Grammar, Parsed, Show};
use kalda_tools::output::print_line;
use kalda_tools::random_id::random_uuid;

use crate::node_file;

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kafka-storage {info,format,version-mapping,feature-dependencies,random-uuid,leftovers,rejoin}\nA single node and the controllers in controller.quorum.voters need no formatting: `kalda start` does it.",
        options: &[
            (
                "add-scram",
                Arg::Text("credential"),
                "format: A user of the new cluster, such as 'SCRAM-SHA-256=[name=alice,password=...]'. May be repeated.",
                Show::Yes,
            ),
            ("cluster-id", Arg::Text("id"), "format: REQUIRED: The cluster's id.", Show::Yes),
            (
                "config",
                Arg::Text("file"),
                "format, info, leftovers, rejoin: REQUIRED: The node's configuration file.",
                Show::Yes,
            ),
            (
                "feature",
                Arg::Text("feature=level"),
                "A feature and its level; may be repeated.",
                Show::Yes,
            ),
            Format::OPTION,
            Format::JSON,
            (
                "ignore-formatted",
                Arg::None,
                "format: Skip directories that are already formatted.",
                Show::Yes,
            ),
            (
                "initial-controllers",
                Arg::Text("id@host:port:dir,..."),
                "format: The initial controllers of a dynamic quorum. Use the same value on all nodes.",
                Show::Yes,
            ),
            (
                "journals",
                Arg::None,
                "leftovers: Act on quarantined journals instead of directories.",
                Show::Yes,
            ),
            ("keep", Arg::Text("directory"), "leftovers: Move them to this directory.", Show::Yes),
            (
                "metadata",
                Arg::Text("directory"),
                "rejoin: Replace the metadata of this stopped node with a copy of another node's __cluster_metadata-0, or `fetch` it from the controllers.",
                Show::Yes,
            ),
            (
                "no-initial-controllers",
                Arg::None,
                "format: The node will find the controllers with controller.quorum.bootstrap.servers.",
                Show::Yes,
            ),
            (
                "partitions",
                Arg::Text("choice"),
                "rejoin: `keep` the partitions that belong to another history of the cluster, or `set-aside` to copy them again.",
                Show::Yes,
            ),
            (
                "release-version",
                Arg::Text("release"),
                "The release whose features the new cluster uses, such as 4.1.",
                Show::Yes,
            ),
            ("remove", Arg::Text("name"), "leftovers: Delete this directory, or `all`.", Show::Yes),
            (
                "standalone",
                Arg::None,
                "format: This controller is the only initial one of a dynamic quorum.",
                Show::Yes,
            ),
        ],
    },
    names: &[
        "info",
        "format",
        "version-mapping",
        "feature-dependencies",
        "random-uuid",
        "leftovers",
        "rejoin",
    ],
    shorts: &[
        ("-c", "--config"),
        ("-t", "--cluster-id"),
        ("-S", "--add-scram"),
        ("-g", "--ignore-formatted"),
        ("-r", "--release-version"),
        ("-f", "--feature"),
        ("-s", "--standalone"),
        ("-N", "--no-initial-controllers"),
        ("-I", "--initial-controllers"),
    ],
};

/// The options that say who the first controllers are.
const KINDS: [&str; 3] = ["standalone", "no-initial-controllers", "initial-controllers"];

/// Runs the tool.
pub(crate) fn run(call: &Call) -> Outcome {
    let Some(Chosen { command, parsed, .. }) = TOOL.parse(call)? else { return Ok(()) };
    let require = |options: &[&str]| TOOL.require(&call.name, &parsed, options);
    match command {
        "random-uuid" => Ok(print_line(&random_uuid().to_string())?),
        "version-mapping" => {
            Ok(print_line(&features::version_mapping(parsed.value("release-version")?)?)?)
        }
        "feature-dependencies" => {
            require(&["feature"])?;
            for feature in parsed.values("feature") {
                print_line(&features::dependencies(feature)?)?;
            }
            Ok(())
        }
        "leftovers" => {
            require(&["config"])?;
            leftovers::run(&parsed, &config(&parsed)?)
        }
        "rejoin" => {
            require(&["config"])?;
            rejoin::run(&parsed, &config(&parsed)?)
        }
        "info" => {
            require(&["config"])?;
            info::run(&config(&parsed)?, Format::of(&parsed)?)
        }
        _ => {
            require(&["config", "cluster-id"])?;
            let mut given = KINDS.iter().filter(|kind| parsed.has(kind));
            if let (Some(first), Some(second)) = (given.next(), given.next()) {
                let why = format!("argument --{second}: not allowed with argument --{first}");
                return Err(TOOL.refuse(&call.name, &why));
            }
            format::run(&parsed, &config(&parsed)?)
        }
    }
}

/// Formats those directories of a node that are not formatted yet. `release` has the features of a new cluster.
pub(crate) fn format_for_release(config: &BrokerConfig, cluster: &str, release: &str) -> Outcome {
    let args = [
        "format".to_owned(),
        "--ignore-formatted".to_owned(),
        format!("--cluster-id={cluster}"),
        format!("--release-version={release}"),
    ];
    let call = Call { name: "kalda storage".to_owned(), args: args.into() };
    let Some(Chosen { parsed, .. }) = TOOL.parse(&call)? else { return Ok(()) };
    format::run(&parsed, config)
}

/// Formats the directories of a new node with these options of `format`, such as its first users or controllers.
/// Formatted directories stay as they are.
pub(crate) fn format_new(config: &BrokerConfig, mut args: Vec<String>) -> Outcome {
    if config.metadata_log_dir.join("meta.properties").exists() {
        return Ok(());
    }
    let refuse = |why: &str| Err(Failure::Message(why.to_owned()));
    let parse = |args: &[String]| {
        let args = [&["format".to_owned(), "--ignore-formatted".to_owned()], args].concat();
        TOOL.parse(&Call { name: "kalda storage".to_owned(), args })
    };
    let Some(Chosen { parsed: given, .. }) = parse(&args)? else { return Ok(()) };
    let has_others = given.value("initial-controllers")?.is_some_and(|list| list.contains(','));
    let is_alone = config.is_alone() && !has_others;
    if let Some(why) = config.separation().filter(|_| is_alone) {
        return refuse(&why);
    }
    if is_alone && given.has("no-initial-controllers") && config.quorum.voters.is_empty() {
        return refuse(
            "this node is to join a quorum, but controller.quorum.bootstrap.servers names no other controller",
        );
    }
    match &config.cluster_id {
        _ if given.has("cluster-id") => {}
        Some(id) => args.push(format!("--cluster-id={id}")),
        None if is_alone => args.push(format!("--cluster-id={}", random_uuid())),
        None => {
            return refuse(
                "set CLUSTER_ID to the same value on all nodes; `kalda storage random-uuid` generates one",
            );
        }
    }
    if config.quorum.voters.is_empty() && !KINDS.iter().any(|kind| given.has(kind)) {
        args.push(if is_alone { "--standalone" } else { "--no-initial-controllers" }.to_owned());
    }
    let Some(Chosen { parsed, .. }) = parse(&args)? else { return Ok(()) };
    format::run(&parsed, config)
}

fn config(parsed: &Parsed) -> Outcome<BrokerConfig> {
    let file = parsed.value("config")?.unwrap_or_default();
    node_file::read(file).map_err(Failure::Message)
}

//! The options of `topics`, and their valid combinations.

use crate::failure::{Failure, Outcome};
use crate::options::{Arg, COMMAND_CONFIG, Format, Grammar, Parsed, Show};
use crate::output::complain;

pub(super) const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to create, delete, describe, or change a topic.",
    options: &[
        (
            "alter",
            Arg::None,
            "Add partitions to a topic. To change configs, use the configs tool.",
            Show::Yes,
        ),
        (
            "at-min-isr-partitions",
            Arg::None,
            "Describe only partitions with exactly as many in-sync replicas as min.insync.replicas requires.",
            Show::Yes,
        ),
        (
            "bootstrap-server",
            Arg::Text("server to connect to"),
            "REQUIRED: The brokers to connect to, as HOST:PORT,...",
            Show::Yes,
        ),
        COMMAND_CONFIG,
        (
            "config",
            Arg::Text("name=value"),
            "A config of the new topic; may be repeated.",
            Show::Yes,
        ),
        ("create", Arg::None, "Create a topic.", Show::Yes),
        ("delete", Arg::None, "Delete topics.", Show::Yes),
        (
            "delete-config",
            Arg::Text("name"),
            "No longer supported since 4.0: use the configs tool.",
            Show::Yes,
        ),
        ("describe", Arg::None, "Show topics in detail.", Show::Yes),
        ("disable-rack-aware", Arg::None, "", Show::Old),
        ("exclude-internal", Arg::None, "Do not list or describe internal topics.", Show::Yes),
        ("force", Arg::None, "", Show::Old),
        Format::OPTION,
        (
            "if-exists",
            Arg::None,
            "Do nothing if the topic to alter, delete or describe does not exist.",
            Show::Yes,
        ),
        ("if-not-exists", Arg::None, "Do nothing if the topic to create exists.", Show::Yes),
        ("list", Arg::None, "List the names of topics.", Show::Yes),
        (
            "partition-size-limit-per-response",
            Arg::Int("maximum number of partitions per response"),
            "The largest number of partitions in one response when describing.",
            Show::Yes,
        ),
        (
            "partitions",
            Arg::Int("# of partitions"),
            "The number of partitions. If it changes, keys map to other partitions.",
            Show::Yes,
        ),
        (
            "replica-assignment",
            Arg::Text("1:2,2:1 ..."),
            "The brokers of each partition. Partitions are separated by commas, brokers by colons.",
            Show::Yes,
        ),
        (
            "replication-factor",
            Arg::Int("replication factor"),
            "The number of replicas of each partition. (default: that of the cluster)",
            Show::Yes,
        ),
        (
            "topic",
            Arg::Text("topic"),
            "The topic. Except with --create, a regular expression that must match the whole name.",
            Show::Yes,
        ),
        ("topic-id", Arg::Text("topic-id"), "The id of the topic to describe.", Show::Yes),
        (
            "topics-with-overrides",
            Arg::None,
            "Describe only topics with config overrides.",
            Show::Yes,
        ),
        (
            "unavailable-partitions",
            Arg::None,
            "Describe only partitions without a leader.",
            Show::Yes,
        ),
        (
            "under-min-isr-partitions",
            Arg::None,
            "Describe only partitions with fewer in-sync replicas than min.insync.replicas requires.",
            Show::Yes,
        ),
        (
            "under-replicated-partitions",
            Arg::None,
            "Describe only partitions with fewer in-sync replicas than replicas.",
            Show::Yes,
        ),
    ],
};

const ACTIONS: [&str; 5] = ["list", "describe", "create", "alter", "delete"];
/// The filters of `--describe`.
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

/// Validates the options, in Kafka's order and with Kafka's error texts.
pub(super) fn check(parsed: &Parsed) -> Outcome {
    if ACTIONS.iter().filter(|action| parsed.has(action)).count() != 1 {
        return Err(GRAMMAR.usage(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete",
        ));
    }
    if !parsed.has("bootstrap-server") {
        return Err(Failure::usage("--bootstrap-server must be specified"));
    }
    if !parsed.has("list") && !parsed.has("describe") {
        GRAMMAR.require(parsed, &["topic"])?;
    }
    if parsed.has("alter") {
        if parsed.has("config") {
            return Err(GRAMMAR.usage("Option combination \"[[bootstrap-server], [config]]\" can't be used with option \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)"));
        }
        if parsed.has("delete-config") {
            complain!(
                "delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases."
            );
        }
        GRAMMAR.require(parsed, &["partitions"])?;
    }
    for (option, allowed) in [
        ("config", &["create"][..]),
        ("delete-config", &["alter"]),
        ("partitions", &["create", "alter"]),
        ("replication-factor", &["create"]),
        ("replica-assignment", &["create", "alter"]),
        ("topic-id", &["describe"]),
        ("topics-with-overrides", &["describe"]),
        ("if-exists", &["alter", "delete", "describe"]),
        ("if-not-exists", &["create"]),
        ("exclude-internal", &["list", "describe"]),
    ] {
        let forbidden: Vec<&str> =
            ACTIONS.into_iter().filter(|action| !allowed.contains(action)).collect();
        GRAMMAR.forbid(parsed, option, &forbidden)?;
    }
    if parsed.has("create") {
        GRAMMAR.forbid(parsed, "replica-assignment", &["partitions", "replication-factor"])?;
    }
    for report in REPORTS {
        let others = ["topics-with-overrides", "list", "create", "alter", "delete"];
        GRAMMAR.forbid(parsed, report, &others)?;
    }
    Format::of(parsed).map(drop)
}

/// The largest number of partitions in one response.
pub(super) fn partition_limit(parsed: &Parsed) -> Outcome<i32> {
    Ok(parsed.number("partition-size-limit-per-response")?.unwrap_or(2000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Call;
    use crate::options::CommandLine;

    fn refusal(line: &str) -> Option<String> {
        let args = line.split_whitespace().map(str::to_owned).collect();
        let call = Call { name: "kafka-topics".to_owned(), args };
        let Ok(CommandLine::Run(parsed)) = GRAMMAR.parse(&call) else { panic!("{line} parses") };
        match check(&parsed) {
            Ok(()) => None,
            Err(Failure::Usage { message, .. }) => Some(message),
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn errors_match_kafka() {
        for (line, text) in [
            ("--create --bootstrap-server s", "Missing required argument \"[topic]\""),
            (
                "--bootstrap-server s",
                "Command must include exactly one action: --list, --describe, --create, --alter or --delete",
            ),
            ("--list", "--bootstrap-server must be specified"),
            (
                "--alter --topic t --bootstrap-server s",
                "Missing required argument \"[partitions]\"",
            ),
            (
                "--alter --topic t --config a=b --bootstrap-server s",
                "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)",
            ),
            (
                "--list --partitions 3 --bootstrap-server s",
                "Option \"[partitions]\" can't be used with option \"[list]\"",
            ),
            (
                "--create --topic t --partitions 3 --replica-assignment 1 --bootstrap-server s",
                "Option \"[replica-assignment]\" can't be used with option \"[partitions]\"",
            ),
        ] {
            assert_eq!(refusal(line).as_deref(), Some(text), "{line}");
        }
    }

    #[test]
    fn common_commands_pass() {
        for line in [
            "--bootstrap-server localhost:9092 --topic my_topic1 --create",
            "--bootstrap-server localhost:9092 --list",
            "--bootstrap-server localhost:9092 --topic web_log --alter --partitions 3",
            "--bootstrap-server localhost:9092 --topic web_log --describe",
        ] {
            assert_eq!(refusal(line), None, "{line}");
        }
    }
}

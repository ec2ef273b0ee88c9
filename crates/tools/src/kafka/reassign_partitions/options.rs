//! The options of `reassign-partitions`, and their valid combinations.

use crate::failure::Outcome;
use crate::options::{
    Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG, Format, Grammar, Parsed, Show,
};

pub(super) const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to move topic partitions between replicas.",
    options: &[
        (
            "additional",
            Arg::None,
            "Start these moves in addition to active ones. Also changes the throttle of active moves.",
            Show::Yes,
        ),
        BOOTSTRAP_CONTROLLER,
        BOOTSTRAP_SERVER,
        (
            "broker-list",
            Arg::Text("brokerlist"),
            "For --generate: the brokers for the topics, as 0,1,2.",
            Show::Yes,
        ),
        ("cancel", Arg::None, "Cancel the moves in the file.", Show::Yes),
        COMMAND_CONFIG,
        ("disable-rack-aware", Arg::None, "Ignore racks.", Show::Yes),
        (
            "disallow-replication-factor-change",
            Arg::None,
            "Do not allow changes of the replication factor.",
            Show::Yes,
        ),
        ("execute", Arg::None, "Start the moves in the file.", Show::Yes),
        Format::OPTION,
        ("generate", Arg::None, "Propose an assignment without moving anything.", Show::Yes),
        Format::JSON,
        ("list", Arg::None, "List all active moves.", Show::Yes),
        ("preserve-throttles", Arg::None, "Do not remove throttles.", Show::Yes),
        (
            "reassignment-json-file",
            Arg::Text("file"),
            "The target replicas: {\"partitions\":[{\"topic\":\"foo\",\"partition\":1,\"replicas\":[1,2,3],\"log_dirs\":[\"any\",\"any\",\"/dir\"]}],\"version\":1}; log_dirs is optional.",
            Show::Yes,
        ),
        (
            "replica-alter-log-dirs-throttle",
            Arg::Long("bytes/s"),
            "The limit for moves between the directories of a broker.",
            Show::Yes,
        ),
        ("throttle", Arg::Long("bytes/s"), "The limit for moves between brokers.", Show::Yes),
        (
            "timeout",
            Arg::Long("ms"),
            "How long to wait until moves between directories start. (default: 10000)",
            Show::Yes,
        ),
        (
            "topics-to-move-json-file",
            Arg::Text("file"),
            "The topics for --generate: {\"topics\":[{\"topic\":\"foo\"}],\"version\":1}",
            Show::Yes,
        ),
        (
            "verify",
            Arg::None,
            "Show the state of the moves in the file. Removes throttles when all moves are complete.",
            Show::Yes,
        ),
        (
            "wait",
            Arg::None,
            "With --execute and --verify: wait until the moves are complete, with a progress bar. Not in Kafka.",
            Show::Yes,
        ),
    ],
};

const ACTIONS: [&str; 5] = ["generate", "execute", "verify", "cancel", "list"];

/// The required and the optional options of an action, besides servers and client settings.
fn options_of(action: &str) -> (&'static [&'static str], &'static [&'static str]) {
    match action {
        "generate" => (&["topics-to-move-json-file", "broker-list"], &["disable-rack-aware"]),
        "execute" => (
            &["reassignment-json-file"],
            &[
                "additional",
                "throttle",
                "replica-alter-log-dirs-throttle",
                "timeout",
                "disallow-replication-factor-change",
                "wait",
            ],
        ),
        "verify" => (&["reassignment-json-file"], &["preserve-throttles", "wait"]),
        "cancel" => (
            &["reassignment-json-file"],
            &["preserve-throttles", "timeout", "bootstrap-controller"],
        ),
        _ => (&[], &["format", "json", "bootstrap-controller"]),
    }
}

/// Validates the options and returns the action.
pub(super) fn check(parsed: &Parsed) -> Outcome<&'static str> {
    let mut actions = ACTIONS.into_iter().filter(|action| parsed.has(action));
    let (Some(action), None) = (actions.next(), actions.next()) else {
        let all = ACTIONS.map(|action| format!("--{action}")).join(", ");
        return Err(GRAMMAR.usage(format!("Command must include exactly one action: {all}")));
    };
    match (parsed.has("bootstrap-server"), parsed.has("bootstrap-controller")) {
        (true, true) => {
            return Err(GRAMMAR
                .usage("Please don't specify both --bootstrap-server and --bootstrap-controller"));
        }
        (false, false) => {
            return Err(
                GRAMMAR.usage("Please specify either --bootstrap-server or --bootstrap-controller")
            );
        }
        _ => {}
    }
    let (needed, allowed) = options_of(action);
    GRAMMAR.require(parsed, needed)?;
    let always = ["bootstrap-server", "command-config", action];
    for (option, ..) in GRAMMAR.options {
        let is_fine = [&always[..], needed, allowed].iter().any(|list| list.contains(option));
        if parsed.has(option) && !is_fine {
            return Err(GRAMMAR
                .usage(format!("Option \"[{option}]\" can't be used with action \"[{action}]\"")));
        }
    }
    Format::of(parsed)?;
    Ok(action)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Call;
    use crate::failure::Failure;
    use crate::options::CommandLine;

    fn checked(line: &str) -> Result<&'static str, String> {
        let args = line.split_whitespace().map(str::to_owned).collect();
        let call = Call { name: "kafka-reassign-partitions".to_owned(), args };
        let Ok(CommandLine::Run(parsed)) = GRAMMAR.parse(&call) else { panic!("{line} parses") };
        check(&parsed).map_err(|failure| match failure {
            Failure::Usage { message, .. } => message,
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn errors_match_kafka() {
        for (line, text) in [
            (
                "--execute --list",
                "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list",
            ),
            ("--list", "Please specify either --bootstrap-server or --bootstrap-controller"),
            (
                "--bootstrap-server a:1 --execute",
                "Missing required argument \"[reassignment-json-file]\"",
            ),
            (
                "--bootstrap-server a:1 --list --throttle 4",
                "Option \"[throttle]\" can't be used with action \"[list]\"",
            ),
            (
                "--bootstrap-controller a:1 --verify --reassignment-json-file f",
                "Option \"[bootstrap-controller]\" can't be used with action \"[verify]\"",
            ),
        ] {
            assert_eq!(checked(line), Err(text.to_owned()), "{line}");
        }
        assert_eq!(checked("--bootstrap-controller a:1 --list"), Ok("list"));
        let line =
            "--bootstrap-server a:1 --generate --topics-to-move-json-file f --broker-list 1,2";
        assert_eq!(checked(line), Ok("generate"));
    }
}

//! The options of `consumer-groups`, and their valid combinations.

use super::reset::options::{OPTIONS, check_scenario};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, COMMAND_CONFIG, Format, Grammar, Opt, Parsed, Show, with};
use crate::output::complain;

pub(super) const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to list, describe, delete and manage the offsets of consumer groups.",
    options: &with::<{ OWN.len() + OPTIONS.len() }>(OWN, OPTIONS),
};

const OWN: &[Opt] = &[
    ("all-groups", Arg::None, "Act on all consumer groups.", Show::Yes),
    (
        "all-topics",
        Arg::None,
        "With --reset-offsets: all topics with committed offsets.",
        Show::Yes,
    ),
    (
        "bootstrap-server",
        Arg::Text("server to connect to"),
        "REQUIRED (except with --validate-regex): The brokers to connect to.",
        Show::Yes,
    ),
    COMMAND_CONFIG,
    ("delete", Arg::None, "Delete groups that have no members.", Show::Yes),
    (
        "delete-offsets",
        Arg::None,
        "Delete the offsets of one group for the given topics.",
        Show::Yes,
    ),
    (
        "describe",
        Arg::None,
        "Describe groups: their offsets and lag, or --members, or --state.",
        Show::Yes,
    ),
    Format::OPTION,
    Format::JSON,
    ("group", Arg::Text("consumer group"), "The group; may be repeated.", Show::Yes),
    ("list", Arg::None, "List all consumer groups.", Show::Yes),
    ("members", Arg::None, "With --describe: the members.", Show::Yes),
    ("offsets", Arg::None, "With --describe: the offsets of all partitions. (default)", Show::Yes),
    (
        "reset-offsets",
        Arg::None,
        "Change the committed offsets of groups without members. Needs one of --to-datetime, --by-duration, --to-earliest, --to-latest, --shift-by, --from-file, --to-current, --to-offset, and a scope: --all-topics or --topic.",
        Show::Yes,
    ),
    (
        "state",
        Arg::Maybe("states"),
        "With --describe: the state of the group. With --list: also print states, or list only groups in the given states.",
        Show::Yes,
    ),
    (
        "topic",
        Arg::Text("topic"),
        "The topic, or some of its partitions as topic:0,1; may be repeated.",
        Show::Yes,
    ),
    (
        "type",
        Arg::Maybe("types"),
        "With --list: also print types, or list only groups of the given types: classic, consumer.",
        Show::Yes,
    ),
    (
        "validate-regex",
        Arg::Text("regex"),
        "Only check whether a topic pattern is valid.",
        Show::Yes,
    ),
    ("short", Arg::None, "With --describe: the offsets in 80 columns, and their total.", Show::Yes),
    ("totals", Arg::None, "With --describe: one line for each group, with its lag.", Show::Yes),
    ("verbose", Arg::None, "With --describe: more columns.", Show::Yes),
];

/// The actions. A call has exactly one.
const ACTIONS: &[&str] =
    &["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];

/// Options that are valid only with certain actions.
const COMPANIONS: &[(&str, &[&str])] = &[
    ("members", &["describe"]),
    ("offsets", &["describe"]),
    ("short", &["describe"]),
    ("totals", &["describe"]),
    ("verbose", &["describe"]),
    ("state", &["describe", "list"]),
    ("type", &["list"]),
];

const DRY_RUN_WARNING: &str = "WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if you are scripting this command and want to keep the current default behavior without prompting.";

/// Validates the options, in Kafka's order and with Kafka's error texts.
pub(super) fn check(parsed: &Parsed) -> Outcome {
    for (option, actions) in COMPANIONS {
        if parsed.has(option) && !actions.iter().any(|action| parsed.has(action)) {
            let message = format!(
                "Option(s) [{option}] are unavailable given other options on the command line"
            );
            return Err(GRAMMAR.usage(message));
        }
    }
    if !parsed.has("validate-regex") {
        GRAMMAR.require(parsed, &["bootstrap-server"])?;
    }
    check_describe(parsed)?;
    check_delete(parsed)?;
    check_reset(parsed)?;
    GRAMMAR.forbid(parsed, "dry-run", &["delete", "delete-offsets"])?;
    GRAMMAR.forbid(parsed, "group", &["all-groups"])?;
    GRAMMAR.forbid(parsed, "group", &["list"])?;
    GRAMMAR.forbid(parsed, "topic", &["list", "describe"])?;
    if ACTIONS.iter().filter(|action| parsed.has(action)).count() != 1 {
        let actions: Vec<String> = ACTIONS.iter().map(|action| format!("--{action}")).collect();
        let message = format!("Command must include exactly one action: {}", actions.join(", "));
        return Err(GRAMMAR.usage(message));
    }
    Ok(())
}

fn has_groups(parsed: &Parsed) -> bool {
    parsed.has("group") || parsed.has("all-groups")
}

fn lacks_groups(action: &str) -> Failure {
    GRAMMAR.usage(format!("Option [{action}] takes one of these options: [group], [all-groups]"))
}

fn check_describe(parsed: &Parsed) -> Outcome {
    if !parsed.has("describe") {
        return Ok(());
    }
    if !has_groups(parsed) {
        return Err(lacks_groups("describe"));
    }
    GRAMMAR.forbid(parsed, "short", &["members", "state", "verbose", "totals"])?;
    GRAMMAR.forbid(parsed, "totals", &["members", "state", "verbose"])?;
    let views = ["members", "offsets", "state"].iter().filter(|view| parsed.has(view));
    if views.count() > 1 {
        return Err(GRAMMAR.usage(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
        ));
    }
    if parsed.value("state")?.is_some() {
        return Err(GRAMMAR.usage("Option [describe] does not take a value for [state]"));
    }
    Ok(())
}

fn check_delete(parsed: &Parsed) -> Outcome {
    if parsed.has("delete") && !has_groups(parsed) {
        return Err(lacks_groups("delete"));
    }
    if parsed.has("delete") && parsed.has("topic") {
        return Err(GRAMMAR.usage(
            "The consumer does not support topic-specific offset deletion from a consumer group.",
        ));
    }
    if parsed.has("delete-offsets") && !(parsed.has("group") && parsed.has("topic")) {
        return Err(
            GRAMMAR.usage("Option [delete-offsets] takes the following options: [group], [topic]")
        );
    }
    Ok(())
}

fn check_reset(parsed: &Parsed) -> Outcome {
    if !parsed.has("reset-offsets") {
        return Ok(());
    }
    match (parsed.has("dry-run"), parsed.has("execute")) {
        (true, true) => {
            return Err(
                GRAMMAR.usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
            );
        }
        (false, false) => complain!("{DRY_RUN_WARNING}"),
        _ => {}
    }
    if !has_groups(parsed) {
        return Err(lacks_groups("reset-offsets"));
    }
    check_scenario(parsed, &GRAMMAR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Call;
    use crate::options::CommandLine;

    fn refusal(line: &str) -> Option<String> {
        let args = line.split_whitespace().map(str::to_owned).collect();
        let call = Call { name: "kafka-consumer-groups".to_owned(), args };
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
            ("--list", "Missing required argument \"[bootstrap-server]\""),
            (
                "--bootstrap-server s --describe",
                "Option [describe] takes one of these options: [group], [all-groups]",
            ),
            (
                "--bootstrap-server s --describe --group g --members --state",
                "Option [describe] takes at most one of these options: [members], [offsets], [state]",
            ),
            (
                "--bootstrap-server s --describe --group g --state Stable",
                "Option [describe] does not take a value for [state]",
            ),
            (
                "--bootstrap-server s --list --members",
                "Option(s) [members] are unavailable given other options on the command line",
            ),
            (
                "--bootstrap-server s --delete --group g --topic t",
                "The consumer does not support topic-specific offset deletion from a consumer group.",
            ),
            (
                "--bootstrap-server s --delete-offsets --group g",
                "Option [delete-offsets] takes the following options: [group], [topic]",
            ),
            (
                "--bootstrap-server s --reset-offsets --group g --dry-run --execute",
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            ),
            (
                "--bootstrap-server s --reset-offsets --group g --dry-run --to-latest --to-earliest",
                "Option \"[to-earliest]\" can't be used with option \"[to-latest]\"",
            ),
            (
                "--bootstrap-server s --describe --group g --all-groups",
                "Option \"[group]\" can't be used with option \"[all-groups]\"",
            ),
            (
                "--bootstrap-server s --all-groups",
                "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets, --validate-regex",
            ),
        ] {
            assert_eq!(refusal(line).as_deref(), Some(text), "{line}");
        }
    }

    #[test]
    fn valid_calls_pass() {
        for line in [
            "--validate-regex a.*",
            "--bootstrap-server s --list --state --type classic",
            "--bootstrap-server s --describe --group a --group b --members --verbose",
            "--bootstrap-server s --reset-offsets --group g --topic t:0,1 --shift-by -1 --execute",
            "--bootstrap-server s --delete --all-groups",
        ] {
            assert_eq!(refusal(line), None, "{line}");
        }
    }
}

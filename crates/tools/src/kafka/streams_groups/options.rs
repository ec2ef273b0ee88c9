//! The options of `streams-groups`, and their valid combinations.

use crate::failure::Outcome;
use crate::kafka::consumer_groups::reset::options::{OPTIONS, check_scenario};
use crate::options::{
    Arg, COMMAND_CONFIG, Format, Grammar, Opt, Parsed, REQUIRED_SERVER, Show, with,
};

pub(super) const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to list, describe, delete and manage the offsets of streams groups.",
    options: &with::<{ OWN.len() + OPTIONS.len() }>(OWN, OPTIONS),
};

const OWN: &[Opt] = &[
    ("all-groups", Arg::None, "Act on all streams groups.", Show::Yes),
    (
        "all-input-topics",
        Arg::None,
        "With --reset-offsets and --delete-offsets: all topics that the application reads.",
        Show::Yes,
    ),
    REQUIRED_SERVER,
    COMMAND_CONFIG,
    ("delete", Arg::None, "Delete streams groups without members.", Show::Yes),
    (
        "delete-all-internal-topics",
        Arg::None,
        "With --delete, or --reset-offsets --execute: delete the internal topics of the group too.",
        Show::Yes,
    ),
    (
        "delete-internal-topic",
        Arg::Text("topic"),
        "With --reset-offsets --execute: delete this internal topic; may be repeated.",
        Show::Yes,
    ),
    (
        "delete-offsets",
        Arg::None,
        "Delete the offsets of one group for the given topics.",
        Show::Yes,
    ),
    (
        "describe",
        Arg::None,
        "Describe streams groups: their offsets and lag, or --members, --state or --topology.",
        Show::Yes,
    ),
    Format::OPTION,
    Format::JSON,
    ("group", Arg::Text("streams group"), "The streams group; may be repeated.", Show::Yes),
    (
        "input-topic",
        Arg::Text("topic"),
        "A topic that the application reads, or some of its partitions as topic:0,1; may be repeated.",
        Show::Yes,
    ),
    ("list", Arg::None, "List all streams groups.", Show::Yes),
    ("members", Arg::None, "With --describe: the members and their tasks.", Show::Yes),
    ("offsets", Arg::None, "With --describe: the offsets. (default)", Show::Yes),
    (
        "reset-offsets",
        Arg::None,
        "Change the committed offsets of groups without members. Needs one of --to-datetime, --by-duration, --to-earliest, --to-latest, --shift-by, --from-file, --to-current, --to-offset, and a scope: --all-input-topics or --input-topic.",
        Show::Yes,
    ),
    (
        "state",
        Arg::Maybe("states"),
        "With --describe: the state of the group. With --list: also print states, or list only groups in the given states.",
        Show::Yes,
    ),
    (
        "topology",
        Arg::None,
        "With --describe: the processors, stores and topics of the application.",
        Show::Yes,
    ),
    ("verbose", Arg::None, "With --describe: more columns.", Show::Yes),
];

/// The actions. A call has exactly one.
const ACTIONS: [&str; 5] = ["list", "describe", "delete", "reset-offsets", "delete-offsets"];
const VIEWS: [&str; 4] = ["members", "offsets", "state", "topology"];
/// The states of streams groups.
pub(super) const STATES: [&str; 6] =
    ["Empty", "NotReady", "Stable", "Assigning", "Reconciling", "Dead"];

/// Validates the options, with Kafka's error texts.
pub(super) fn check(parsed: &Parsed) -> Outcome {
    GRAMMAR.require(parsed, &["bootstrap-server"])?;
    if ACTIONS.iter().filter(|action| parsed.has(action)).count() != 1 {
        return Err(GRAMMAR.usage("Command must include exactly one action: --list, --describe, --delete, --reset-offsets, or --delete-offsets."));
    }
    let action = ACTIONS.into_iter().find(|action| parsed.has(action)).unwrap_or_default();
    if action != "list" && !parsed.has("group") && !parsed.has("all-groups") {
        return Err(GRAMMAR.usage(format!(
            "Option [{action}] takes one of these options: [all-groups], [group]"
        )));
    }
    GRAMMAR.forbid(parsed, "dry-run", &["delete", "delete-offsets"])?;
    GRAMMAR.forbid(parsed, "group", &["all-groups", "list"])?;
    if action == "describe" && VIEWS.iter().filter(|view| parsed.has(view)).count() > 1 {
        return Err(GRAMMAR.usage("Option [describe] takes at most one of these options: [members], [offsets], [state], [topology]"));
    }
    let has_topics = parsed.has("input-topic") || parsed.has("all-input-topics");
    if action == "delete-offsets" && !(parsed.has("group") && has_topics) {
        return Err(GRAMMAR.usage("Option [delete-offsets] takes the [group] and one of these options: [all-input-topics], [input-topic]"));
    }
    let executes = parsed.has("execute");
    if action == "reset-offsets" && executes == parsed.has("dry-run") {
        return Err(
            GRAMMAR.usage("Option [reset-offsets] takes the option: [execute] or [dry-run]")
        );
    }
    if action == "reset-offsets" && !has_topics && !parsed.has("from-file") {
        return Err(GRAMMAR.usage(
            "One of the reset scopes should be defined: --all-input-topics, --input-topic.",
        ));
    }
    check_scenario(parsed, &GRAMMAR)?;
    let deletes_topics = parsed.has("delete-all-internal-topics");
    if deletes_topics && action != "delete" && !(action == "reset-offsets" && executes) {
        return Err(GRAMMAR.usage(
            "Option [delete-all-internal-topics] takes one of these options: [delete], [reset-offsets] with [execute]",
        ));
    }
    if parsed.has("delete-internal-topic") && !(action == "reset-offsets" && executes) {
        return Err(GRAMMAR.usage(
            "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
        ));
    }
    Ok(())
}

//! The options of an offset reset, for all tools that have one.

use crate::failure::Outcome;
use crate::options::{Arg, Grammar, Opt, Parsed, Show, with};

/// The options that select the new offsets.
pub(crate) const SCENARIOS: &[Opt] = &[
    (
        "by-duration",
        Arg::Text("duration"),
        "Reset to the offset at this time before now: PnDTnHnMnS.",
        Show::Yes,
    ),
    (
        "from-file",
        Arg::Text("path to CSV file"),
        "Reset to the offsets in a file of lines topic,partition,offset, or group,topic,partition,offset for several groups.",
        Show::Yes,
    ),
    (
        "shift-by",
        Arg::Long("number-of-offsets"),
        "Move the offsets by this number; back if negative.",
        Show::Yes,
    ),
    (
        "to-datetime",
        Arg::Text("datetime"),
        "Reset to the offset at this time: YYYY-MM-DDThh:mm:ss.sss.",
        Show::Yes,
    ),
    ("to-earliest", Arg::None, "Reset to the first record.", Show::Yes),
    ("to-latest", Arg::None, "Reset to the end.", Show::Yes),
    ("to-offset", Arg::Long("offset"), "Reset to this offset.", Show::Yes),
];

/// The other options of the tools for groups.
const OF_GROUPS: &[Opt] = &[
    ("dry-run", Arg::None, "With --reset-offsets: only show the new offsets.", Show::Yes),
    ("execute", Arg::None, "With --reset-offsets: commit the new offsets.", Show::Yes),
    ("export", Arg::None, "With --reset-offsets: print the result as CSV.", Show::Yes),
    ("timeout", Arg::Long("timeout (ms)"), "How long to try. (default: 30000)", Show::Yes),
    ("to-current", Arg::None, "Reset to the committed offset.", Show::Yes),
];

/// The options of the tools for groups.
pub(crate) const OPTIONS: &[Opt] =
    &with::<{ SCENARIOS.len() + OF_GROUPS.len() }>(SCENARIOS, OF_GROUPS);

/// The names of the options that select the new offsets.
pub(crate) fn scenarios() -> impl Iterator<Item = &'static str> + Clone {
    SCENARIOS.iter().map(|(name, ..)| *name).chain(["to-current"])
}

/// Checks that only one option selects the new offsets.
pub(crate) fn check_scenario(parsed: &Parsed, grammar: &Grammar) -> Outcome {
    for scenario in scenarios() {
        let others: Vec<&str> = scenarios().filter(|other| *other != scenario).collect();
        grammar.forbid(parsed, scenario, &others)?;
    }
    Ok(())
}

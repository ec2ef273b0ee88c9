//! The refusal of a change of the voters, which the controller and a dry run give in the same words.

use std::fmt::Display;

/// Why the voters cannot change while those with the ids `silent` do not fetch.
#[must_use]
pub fn no_majority(silent: &[impl Display]) -> String {
    let silent = Vec::from_iter(silent.iter().map(ToString::to_string)).join(", ");
    format!(
        "After this change, no majority of the voters would be alive, and the cluster would have no controller. Silent voters: {silent}. Start them, or remove them first."
    )
}

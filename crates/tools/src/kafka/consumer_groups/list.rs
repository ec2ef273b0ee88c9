//! `--list`: prints the names of all consumer groups, or a table with their types and states.

use kalda_client::admin::GroupListing;

use super::options::GRAMMAR;
use crate::columns::{row, width};
use crate::failure::Outcome;
use crate::options::{Encoding, Format, Grammar, Parsed};
use crate::table::{cells, records};

/// The states of consumer groups.
const STATES: &[&str] = &[
    "Assigning",
    "Stable",
    "Empty",
    "Dead",
    "Reconciling",
    "PreparingRebalance",
    "CompletingRebalance",
];
/// The types of consumer groups.
const TYPES: &[&str] = &["Consumer", "Classic"];
/// The space between the longest group name and the next column.
const GROUP_MARGIN: usize = 10;

/// The filters and columns of the list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Listing {
    states: Option<Vec<&'static str>>,
    types: Option<Vec<&'static str>>,
}

impl Listing {
    pub(super) fn from_options(parsed: &Parsed) -> Outcome<Self> {
        let filter = |option: &str, (what, all): (&str, &str), known: &'static [&'static str]| {
            if !parsed.has(option) {
                return Ok(None);
            }
            let text = parsed.value(option)?.unwrap_or_default();
            let chosen = choose(text, known).ok_or_else(|| {
                let valid = known.join(", ");
                GRAMMAR.usage(format!("Invalid {what} list '{text}'. Valid {all} are: {valid}"))
            });
            chosen.map(Some)
        };
        Ok(Self {
            states: filter("state", ("state", "states"), STATES)?,
            types: filter("type", ("types", "types"), TYPES)?,
        })
    }

    /// The output.
    pub(super) fn show(&self, groups: &[GroupListing], format: Format) -> String {
        match format {
            Format::Text => self.render(&self.select(groups)),
            Format::Data(encoding) => data(&self.select(groups), encoding),
        }
    }

    fn select<'a>(&self, groups: &'a [GroupListing]) -> Vec<&'a GroupListing> {
        let fits = |chosen: &Option<Vec<&str>>, name: &str| {
            chosen.as_ref().is_none_or(|chosen| {
                chosen.is_empty() || chosen.iter().any(|one| one.eq_ignore_ascii_case(name))
            })
        };
        let of_consumers = groups.iter().filter(|group| group.is_of_consumers());
        let is_wanted = |group: &&GroupListing| {
            fits(&self.states, &group.state) && fits(&self.types, &group.group_type)
        };
        of_consumers.filter(is_wanted).collect()
    }

    /// The output in Kafka's format.
    fn render(&self, shown: &[&GroupListing]) -> String {
        if self.states.is_none() && self.types.is_none() {
            return shown.iter().map(|group| format!("{}\n", group.group_id)).collect();
        }
        let longest = width(15, shown.iter().map(|group| group.group_id.as_str()));
        let widths = [longest + GROUP_MARGIN, 20, 20];
        let mut text = self.line(&widths, "GROUP", "TYPE", "STATE");
        for group in shown {
            let state = if group.state.is_empty() { "Unknown" } else { &group.state };
            text.push_str(&self.line(&widths, &group.group_id, type_name(group), state));
        }
        text
    }

    fn line(&self, widths: &[usize], group: &str, group_type: &str, state: &str) -> String {
        let mut cells = vec![group];
        cells.extend(self.types.is_some().then_some(group_type));
        cells.extend(self.states.is_some().then_some(state));
        format!("{}\n", row(widths, &cells))
    }
}

/// The groups with all that is known about them.
fn data(groups: &[&GroupListing], encoding: Encoding) -> String {
    let row = |group: &&GroupListing| cells![group.group_id, type_name(group), group.state];
    let rows: Vec<_> = groups.iter().map(row).collect();
    encoding.text(&records(&["GROUP", "TYPE", "STATE"], &rows))
}

/// Kafka's name of a group type.
pub(crate) fn type_name(group: &GroupListing) -> &str {
    let named = ["Classic", "Consumer", "Share", "Streams"];
    named.into_iter().find(|name| name.eq_ignore_ascii_case(&group.group_type)).unwrap_or("Unknown")
}

/// Parses a comma-separated list of known names. `None` if one of them is unknown.
fn choose(text: &str, known: &'static [&'static str]) -> Option<Vec<&'static str>> {
    let names = text.split(',').map(str::trim).filter(|_| !text.is_empty());
    names.map(|name| known.iter().copied().find(|known| known.eq_ignore_ascii_case(name))).collect()
}

/// The output of `--list` for groups of one type: their ids, or a table with their `states`.
pub(crate) fn of_one_type(
    parsed: &Parsed,
    groups: &[GroupListing],
    grammar: &Grammar,
    states: &[&str],
) -> Outcome<String> {
    let format = Format::of(parsed)?;
    if !parsed.has("state") && format == Format::Text {
        return Ok(groups.iter().map(|group| format!("{}\n", group.group_id)).collect());
    }
    let wanted = parsed.value("state")?.unwrap_or_default();
    let wanted: Vec<&str> = wanted.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    let is_state = |name: &&str| states.iter().any(|state| state.eq_ignore_ascii_case(name));
    if !wanted.iter().all(is_state) {
        let (wanted, states) = (wanted.join(","), states.join(", "));
        let message = format!("Invalid state list '{wanted}'. Valid states are: {states}");
        return Err(grammar.usage(message));
    }
    let fits = |group: &&GroupListing| {
        wanted.is_empty() || wanted.iter().any(|state| state.eq_ignore_ascii_case(&group.state))
    };
    let shown: Vec<&GroupListing> = groups.iter().filter(fits).collect();
    if let Format::Data(encoding) = format {
        return Ok(data(&shown, encoding));
    }
    let widths = [width(15, shown.iter().map(|group| group.group_id.as_str())), 0];
    let mut text = format!("{}\n", row(&widths, &["GROUP", "STATE"]));
    for group in shown {
        text.push_str(&format!("{}\n", row(&widths, &[&group.group_id, &group.state])));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: &str, protocol: &str, state: &str) -> GroupListing {
        GroupListing {
            group_id: id.into(),
            protocol_type: protocol.into(),
            state: state.into(),
            group_type: "classic".into(),
        }
    }

    #[test]
    fn groups_are_printed_as_names_or_as_a_table() {
        let groups = [
            group("g1", "", "Empty"),
            group("g2", "consumer", "Stable"),
            group("w", "connect", "Stable"),
        ];
        assert_eq!(Listing::default().show(&groups, Format::Text), "g1\ng2\n");
        let states = Listing { states: Some(vec![]), types: None };
        let expected = format!(
            "{:<25} {:<20}\n{:<25} {:<20}\n{:<25} {:<20}\n",
            "GROUP", "STATE", "g1", "Empty", "g2", "Stable"
        );
        assert_eq!(states.show(&groups, Format::Text), expected);
        let both = Listing { states: Some(vec!["Stable"]), types: Some(vec![]) };
        let expected = format!(
            "{:<25} {:<20} {:<20}\n{:<25} {:<20} {:<20}\n",
            "GROUP", "TYPE", "STATE", "g2", "Classic", "Stable"
        );
        assert_eq!(both.show(&groups, Format::Text), expected);
    }

    #[test]
    fn state_names_ignore_case_and_must_be_known() {
        assert_eq!(choose("stable, EMPTY", STATES), Some(vec!["Stable", "Empty"]));
        assert_eq!(choose("", STATES), Some(vec![]));
        assert_eq!(choose("stable,bogus", STATES), None);
    }
}

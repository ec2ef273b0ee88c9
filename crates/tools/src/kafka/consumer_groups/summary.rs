//! `--describe --totals` and `--describe --short`, which Kafka does not have: the lag of whole groups,
//! and their partitions within 80 columns.

use kalda_client::Admin;
use kalda_inspect::groups::{Group, Kind, Position, Topics, survey};
use serde_json::{Value, json};

use crate::columns::{visible, width};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, print_line};

/// The width of the names in `--short`. The three numbers take the rest of 80 columns.
const NAME_WIDTH: usize = 34;

/// `ids` are sorted.
pub(super) async fn print(parsed: &Parsed, admin: &Admin, ids: &[String]) -> Outcome {
    let found =
        survey(admin, |group| ids.binary_search(&group.group_id).is_ok(), Topics::OfGroups).await?;
    let groups = found.groups;
    let position = |id: &str| groups.binary_search_by(|group| group.id().cmp(id)).ok();
    if let Some(id) =
        ids.iter().find(|id| position(id).is_none_or(|at| groups[at].kind() == Kind::Other))
    {
        // Its error tells a missing group from a missing right.
        admin.describe_group(id).await?;
        return Err(Failure::Message(format!("Consumer group '{id}' does not exist.")));
    }
    for gap in found.gaps.iter().filter(|_| parsed.has("all-groups")) {
        complain!("Groups may be missing: {gap}.");
    }
    let lines = match (Format::of(parsed)?, parsed.has("short")) {
        (Format::Data(encoding), _) => return encoding.print(&groups.iter().map(data).collect()),
        (Format::Text, true) => groups.iter().flat_map(short).collect(),
        (Format::Text, false) => totals(&groups),
    };
    Ok(print_line(&lines.join("\n"))?)
}

fn data(group: &Group) -> Value {
    let (state, partitions) = (&group.listing.state, group.positions.len());
    json!({ "group": group.id(), "state": state, "partitions": partitions, "lag": group.lag().exact() })
}

fn number(value: Option<i64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn lag(value: Option<i64>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
}

fn totals(groups: &[Group]) -> Vec<String> {
    let ids = width(5, groups.iter().map(Group::id));
    let states = width(5, groups.iter().map(|group| group.listing.state.as_str()));
    let line = |[id, state, partitions, lag]: [&str; 4]| {
        format!("{:<ids$}  {state:<states$}  {partitions:>10} {lag:>12}", visible(id))
    };
    let rows = groups.iter().map(|group| {
        let partitions = group.positions.len().to_string();
        line([group.id(), &group.listing.state, &partitions, &lag(group.lag().exact())])
    });
    std::iter::once(line(["GROUP", "STATE", "PARTITIONS", "LAG"])).chain(rows).collect()
}

fn short(group: &Group) -> Vec<String> {
    let line = |[name, offset, end, lag]: [&str; 4]| {
        format!("{name:<NAME_WIDTH$} {offset:>15} {end:>15} {lag:>13}")
    };
    let title = format!("{} ({})", visible(group.id()), group.listing.state);
    let mut lines = vec![String::new(), title, line(["PARTITION", "OFFSET", "END", "LAG"])];
    for of_topic in group.positions.chunk_by(|a, b| a.partition.topic == b.partition.topic) {
        let mut topic: &str = &of_topic[0].partition.topic;
        // A long name gets a line of its own, because a shortened one could be that of another topic.
        if topic.len() + "-99999".len() > NAME_WIDTH {
            lines.push(topic.to_owned());
            topic = "  ...";
        }
        lines.extend(of_topic.iter().map(|it: &Position| {
            let name = format!("{topic}-{}", it.partition.partition);
            line([&name, &number(it.offset), &number(it.end()), &lag(it.lag())])
        }));
    }
    lines.push(line(["TOTAL", "", "", &lag(group.lag().exact())]));
    lines
}

#[cfg(test)]
mod tests {
    use kalda_client::admin::GroupListing;
    use kalda_inspect::groups::{Unknown, Unread};
    use kalda_model::{BrokerId, TopicPartition};

    use super::*;

    #[test]
    fn the_short_view_fits_and_has_a_total() {
        let at = |topic: &str, end: Option<i64>| Position {
            partition: TopicPartition::new(topic, 0),
            offset: Some(5),
            unread: end
                .map(|end| Unread { offsets: 5..end, lag: end - 5 })
                .ok_or(Unknown::NoLeader),
        };
        let [group_id, protocol_type, state, group_type] =
            ["g", "", "Empty", ""].map(str::to_owned);
        let mut group = Group {
            listing: GroupListing { group_id, protocol_type, state, group_type },
            coordinator: BrokerId(1),
            assignor: String::new(),
            members: None,
            positions: vec![at("a", Some(7)), at(&"b".repeat(70), Some(1_000_000_000_005))],
            gap: None,
        };
        let lines = short(&group);
        assert!(lines.iter().all(|line| line.len() <= 80), "{lines:#?}");
        assert!(lines.last().unwrap().ends_with(" 1000000000002"), "{lines:#?}");
        group.positions.push(at("leaderless", None));
        assert!(totals(&[group])[1].ends_with(" unknown"));
    }
}

//! `--describe --totals` and `--describe --short`, which Kafka does not have: the lag of whole groups,
//! and their partitions within 80 columns.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::Admin;
use kalda_model::TopicPartition;
use serde_json::{Value, json};

use super::log_ends;
use crate::columns::{visible, width};
use crate::failure::Outcome;
use crate::options::{Format, Parsed};
use crate::output::print_line;

/// The width of the names in `--short`. The three numbers take the rest of 80 columns.
const NAME_WIDTH: usize = 34;

struct Group {
    id: String,
    state: String,
    positions: Vec<Position>,
}

struct Position {
    partition: TopicPartition,
    offset: i64,
    /// Unknown without a leader.
    end: Option<i64>,
}

impl Position {
    fn lag(&self) -> Option<i64> {
        Some((self.end? - self.offset).max(0))
    }
}

/// Unknown if a part is unknown: a smaller number would look like progress.
fn total(positions: &[Position]) -> Option<i64> {
    kalda_inspect::lag::total(positions.iter().map(Position::lag).collect::<Option<Vec<_>>>()?)
}

pub(super) async fn print(parsed: &Parsed, admin: &Admin, ids: &[String]) -> Outcome {
    let listed = admin.list_groups().await?.into_iter();
    let mut states: BTreeMap<_, _> = listed.map(|it| (it.group_id, it.state)).collect();
    let committed = admin.list_offsets_of_groups(ids).await;
    let partitions: BTreeSet<_> = committed.values().flatten().flat_map(|it| it.keys()).collect();
    let ends = log_ends(admin, &partitions.into_iter().cloned().collect::<Vec<_>>()).await?;
    let mut groups = Vec::new();
    for (id, offsets) in committed {
        let state = match states.remove(&id) {
            Some(state) => state,
            None => admin.describe_group(&id).await?.state,
        };
        let positions = offsets?.into_iter().map(|(partition, offset)| {
            let end = ends.get(&partition).copied();
            Position { partition, offset, end }
        });
        groups.push(Group { id, state, positions: positions.collect() });
    }
    let lines = match (Format::of(parsed)?, parsed.has("short")) {
        (Format::Data(encoding), _) => return encoding.print(&groups.iter().map(data).collect()),
        (Format::Text, true) => groups.iter().flat_map(short).collect(),
        (Format::Text, false) => totals(&groups),
    };
    Ok(print_line(&lines.join("\n"))?)
}

fn data(group: &Group) -> Value {
    let Group { id, state, positions } = group;
    json!({ "group": id, "state": state, "partitions": positions.len(), "lag": total(positions) })
}

fn number(value: Option<i64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn totals(groups: &[Group]) -> Vec<String> {
    let ids = width(5, groups.iter().map(|group| group.id.as_str()));
    let states = width(5, groups.iter().map(|group| group.state.as_str()));
    let line = |[id, state, partitions, lag]: [&str; 4]| {
        format!("{:<ids$}  {state:<states$}  {partitions:>10} {lag:>12}", visible(id))
    };
    let rows = groups.iter().map(|Group { id, state, positions }| {
        line([id, state, &positions.len().to_string(), &number(total(positions))])
    });
    std::iter::once(line(["GROUP", "STATE", "PARTITIONS", "LAG"])).chain(rows).collect()
}

fn short(group: &Group) -> Vec<String> {
    let line = |[name, offset, end, lag]: [&str; 4]| {
        format!("{name:<NAME_WIDTH$} {offset:>15} {end:>15} {lag:>13}")
    };
    let title = format!("{} ({})", visible(&group.id), group.state);
    let mut lines = vec![String::new(), title, line(["PARTITION", "OFFSET", "END", "LAG"])];
    for of_topic in group.positions.chunk_by(|a, b| a.partition.topic == b.partition.topic) {
        let mut topic: &str = &of_topic[0].partition.topic;
        // A long name gets a line of its own, because a shortened one could be that of another topic.
        if topic.len() + "-99999".len() > NAME_WIDTH {
            lines.push(topic.to_owned());
            topic = "  ...";
        }
        lines.extend(of_topic.iter().map(|it| {
            let name = format!("{topic}-{}", it.partition.partition);
            line([&name, &it.offset.to_string(), &number(it.end), &number(it.lag())])
        }));
    }
    lines.push(line(["TOTAL", "", "", &number(total(&group.positions))]));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_view_fits_and_has_a_total() {
        let at = |topic: &str, end| Position {
            partition: TopicPartition::new(topic, 0),
            offset: 5,
            end,
        };
        let positions = vec![at("a", Some(7)), at(&"b".repeat(70), Some(1_000_000_000_005))];
        let mut group = Group { id: "g".to_owned(), state: "Empty".to_owned(), positions };
        let lines = short(&group);
        assert!(lines.iter().all(|line| line.len() <= 80), "{lines:#?}");
        assert!(lines.last().unwrap().ends_with(" 1000000000002"), "{lines:#?}");
        group.positions.push(at("leaderless", None));
        assert!(totals(&[group])[1].ends_with(" -"));
    }
}

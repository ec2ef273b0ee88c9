//! Reads the `--to` of `kalda group seek`, and says what the move does.

use std::collections::BTreeMap;

use kalda_client::{Admin, TopicPartition};
use kalda_inspect::reset::{self, Move, Target};
use kalda_model::WallMs;

use crate::consumer_groups::topics::TopicArg;
use crate::failure::{Failure, Outcome};
use crate::table::render;
use crate::units;

pub(super) fn target(text: &str) -> Option<Target> {
    match text {
        "start" | "earliest" | "beginning" => Some(Target::Earliest),
        "end" | "latest" => Some(Target::Latest),
        _ if text.starts_with(['+', '-']) => text.parse().ok().map(Target::Shift),
        _ => units::moment_ms(text).map(Target::Time).or(text.parse().ok().map(Target::Offset)),
    }
}

/// The option of Kafka's tools.
pub(super) fn option(target: Target) -> String {
    match target {
        Target::Earliest => "--to-earliest".to_owned(),
        Target::Latest => "--to-latest".to_owned(),
        Target::Time(ms) => format!("--to-datetime={}", iso_time(ms)),
        Target::Offset(offset) => format!("--to-offset={offset}"),
        Target::Shift(by) => format!("--shift-by={by}"),
    }
}

/// The moves in the partitions that exist and have a leader. Kafka's tools report the others.
pub(super) async fn preview(
    admin: &Admin,
    topics: &[TopicArg],
    committed: &BTreeMap<TopicPartition, i64>,
    to: Target,
) -> Outcome<Vec<Move>> {
    let mut partitions = Vec::from_iter(committed.keys().filter(|_| topics.is_empty()).cloned());
    for TopicArg { name, partitions: chosen } in topics {
        let count =
            admin.partition_counts(std::slice::from_ref(name)).await?.remove(name).unwrap_or(0);
        let indexes =
            (0..count).filter(|index| chosen.as_ref().is_none_or(|it| it.contains(index)));
        partitions.extend(indexes.map(|index| TopicPartition::new(name.as_str(), index)));
    }
    let leaders = admin.partition_leaders(&partitions).await?;
    partitions.retain(|at| leaders.get(at) == Some(&true));
    let moves = reset::preview(admin, &partitions, committed, to).await?;
    match (to, moves.iter().map(|it| it.end).max()) {
        (Target::Offset(offset), Some(end)) if offset > end => {
            let time =
                as_time(offset).map(|ms| format!(" For that time, use --to {}", iso_time(ms)));
            Err(Failure::Message(format!(
                "No partition has the offset {offset}: the highest end is {end}. To skip all records, use --to end.{}",
                time.unwrap_or_default()
            )))
        }
        _ => Ok(moves),
    }
}

pub(super) fn table(moves: &[Move]) -> String {
    let row = |it: &Move| {
        let change = match it.current.map(|current| it.new - current) {
            None => "new".to_owned(),
            Some(0) => "-".to_owned(),
            Some(ahead @ 1..) => format!("skips {ahead}"),
            Some(back) => format!("repeats {}", -back),
        };
        let now = it.current.map_or("-".to_owned(), |offset| offset.to_string());
        vec![format!("{}-{}", it.topic, it.partition), now, it.new.to_string(), change]
    };
    render(&["PARTITION", "NOW", "NEW", "CHANGE"], &Vec::from_iter(moves.iter().map(row)))
}

/// `rpk group seek` takes a number as seconds, milliseconds or nanoseconds since 1970, by its digits.
fn as_time(number: i64) -> Option<i64> {
    match number.to_string().len() {
        10 => Some(number * 1000),
        13 => Some(number),
        19 => Some(number / 1_000_000),
        _ => None,
    }
}

fn iso_time(ms: i64) -> String {
    format!("{}Z", WallMs(ms).as_text().replace(' ', "T").replace(',', "."))
}

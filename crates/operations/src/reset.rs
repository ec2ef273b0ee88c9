//! What a move of a group's offsets would do, for the console and `kalda group seek`.

use std::collections::BTreeMap;

use kalda_client::{Admin, Error, OffsetSpec, TopicPartition};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

/// Where the group should continue.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase", tag = "kind", content = "value")]
pub enum Target {
    /// The first record.
    Earliest,
    /// The end.
    Latest,
    /// Milliseconds since 1970.
    Time(i64),
    /// This offset, or the nearest that a partition has.
    Offset(i64),
    /// A number of records, backward if it is negative.
    Shift(i64),
}

/// The move in one partition.
#[derive(Serialize, Debug)]
pub struct Move {
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// The committed offset.
    pub current: Option<i64>,
    /// The offset afterwards.
    pub new: i64,
    /// The end of the partition.
    pub end: i64,
}

/// The moves in `partitions`, for a group with the offsets `committed`.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn preview(
    admin: &Admin,
    partitions: &[TopicPartition],
    committed: &BTreeMap<TopicPartition, i64>,
    to: Target,
) -> Result<Vec<Move>, Error> {
    let starts = offsets(admin, partitions, OffsetSpec::Earliest).await?;
    let ends = offsets(admin, partitions, OffsetSpec::Latest).await?;
    let since = match to {
        Target::Time(time) => offsets(admin, partitions, OffsetSpec::Timestamp(time)).await?,
        _ => BTreeMap::new(),
    };
    let moves = partitions.iter().filter_map(|at| {
        let (start, end, current) = (*starts.get(at)?, *ends.get(at)?, committed.get(at).copied());
        let new = match to {
            Target::Earliest => start,
            Target::Latest => end,
            Target::Offset(offset) => offset,
            Target::Shift(by) => current?.saturating_add(by),
            // Without such a record, the group waits for the next one.
            Target::Time(_) => since.get(at).copied().unwrap_or(end),
        };
        Some(Move {
            topic: at.topic.to_string(),
            partition: at.partition,
            current,
            new: new.max(start).min(end),
            end,
        })
    });
    Ok(moves.collect())
}

async fn offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let specs: BTreeMap<_, _> = partitions.iter().map(|at| (at.clone(), spec)).collect_tree();
    if specs.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut found = BTreeMap::new();
    for (at, listed) in admin.list_offsets(&specs).await? {
        found.extend(listed?.offset.map(|offset| (at, offset.0)));
    }
    Ok(found)
}

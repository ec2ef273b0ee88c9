//! Turns partitions and positions, as users name them, into offsets.

use std::collections::BTreeMap;

use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

use crate::{Error, Named, Result};

/// A position in a partition.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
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

/// A topic, or some of its partitions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Scope {
    /// The topic.
    pub topic: Named,
    /// `None` is all of them.
    pub partitions: Option<Vec<i32>>,
}

/// The offsets of a partition that a [`Target`] can depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Positions {
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The first record from the time of the target on.
    since: Option<i64>,
}

impl Scope {
    /// The leader of each partition. Fails if one has none.
    pub(crate) async fn leaders(&mut self, admin: &Admin) -> Result<BTreeMap<TopicPartition, i32>> {
        self.topic.follow_offsets(admin).await?;
        let name = self.topic.name.as_str();
        let all = admin.describe_topic(&name.into(), i32::MAX).await?.partitions;
        let all: BTreeMap<_, _> =
            all.into_iter().map(|partition| (partition.index, partition.leader)).collect_tree();
        let leader = |index| match all.get(&index) {
            None => Err(Error::Missing(format!("There is no partition {name}-{index}."))),
            Some(None) => Err(Error::Refused(format!(
                "The partition {name}-{index} has no leader. Nothing has changed."
            ))),
            Some(Some(leader)) => Ok((TopicPartition::new(name, index), *leader)),
        };
        self.partitions
            .clone()
            .unwrap_or_else(|| all.keys().copied().collect())
            .into_iter()
            .map(leader)
            .collect()
    }
}

impl Positions {
    /// The nearest offset that the partition has. `None` for a shift without a `current` offset.
    pub(crate) fn of(self, target: Target, current: Option<i64>) -> Option<i64> {
        let offset = match target {
            Target::Earliest => self.start,
            Target::Latest => self.end,
            Target::Offset(offset) => offset,
            Target::Shift(by) => current?.saturating_add(by),
            // Without such a record, the position is that of the next one.
            Target::Time(_) => self.since.unwrap_or(self.end),
        };
        Some(offset.max(self.start).min(self.end))
    }
}

pub(crate) async fn positions(
    admin: &Admin,
    partitions: &[TopicPartition],
    target: Target,
) -> Result<BTreeMap<TopicPartition, Positions>> {
    let starts = offsets(admin, partitions, OffsetSpec::Earliest).await?;
    let ends = offsets(admin, partitions, OffsetSpec::Latest).await?;
    let since = match target {
        Target::Time(time) => offsets(admin, partitions, OffsetSpec::Timestamp(time)).await?,
        _ => BTreeMap::new(),
    };
    let of = |at: &TopicPartition| {
        let (start, end) = starts
            .get(at)
            .zip(ends.get(at))
            .ok_or_else(|| crate::error::waiting_for(format!("the offsets of {at}")))?;
        Ok((at.clone(), Positions { start: *start, end: *end, since: since.get(at).copied() }))
    };
    partitions.iter().map(of).collect()
}

async fn offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>> {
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

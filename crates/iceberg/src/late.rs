//! Finds the values that arrive after the table has forgotten a newer tombstone of their key.
//!
//! That takes two partitions, as after a topic has grown. The table remembers only the timestamp of the newest
//! tombstone that it has forgotten. For an older value, it reads the records since that value again.

use std::collections::BTreeMap;

use kalda_client::{Client, OffsetSpec, TopicPartition};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::convert::Converter;
use crate::files::Row;
use crate::reading::{Logs, Reading};
use crate::state::{Position, Positions};

/// The property with the [`Forgotten`].
pub(crate) const FORGOTTEN: &str = "kalda.forgotten-tombstones";

/// For each partition, the timestamp of the newest tombstone without a row, in microseconds.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Forgotten(BTreeMap<i32, i64>);

/// The values of a turn that are not newer than a forgotten tombstone of another partition.
#[derive(Default)]
pub(crate) struct Late {
    pub(crate) forgotten: Forgotten,
    /// The newest of its timestamps. Nearly all values are newer.
    horizon: Option<i64>,
    /// For each partition with such a tombstone, the timestamp of the oldest value.
    since: BTreeMap<i32, i64>,
}

impl Forgotten {
    pub(crate) fn add(&mut self, tombstone: Row<'_>) {
        if let Some(timestamp) = tombstone.timestamp {
            let newest = self.0.entry(tombstone.partition()).or_insert(timestamp);
            *newest = timestamp.max(*newest);
        }
    }
}

impl Late {
    pub(crate) fn new(forgotten: Forgotten) -> Self {
        let horizon = forgotten.0.values().max().copied();
        Self { forgotten, horizon, since: BTreeMap::new() }
    }

    pub(crate) fn on_row(&mut self, row: Row<'_>) {
        let is_old = |timestamp: &i64| !row.is_tombstone && Some(*timestamp) <= self.horizon;
        let Some(timestamp) = row.timestamp.filter(is_old) else { return };
        for (partition, newest) in &self.forgotten.0 {
            if *partition != row.partition() && *newest >= timestamp {
                let since = self.since.entry(*partition).or_insert(timestamp);
                *since = timestamp.min(*since);
            }
        }
    }

    /// The records that the table had `before` the turn, from the time of the late values on.
    async fn ranges(&self, client: &Client, logs: &Logs, before: &Positions) -> Result<Logs> {
        let spec = |at: &TopicPartition| {
            let since_ms = self.since.get(&at.partition)? / 1000;
            Some((at.clone(), OffsetSpec::Timestamp(since_ms.max(0))))
        };
        let mut ranges = Logs::new();
        for (at, listed) in
            client.admin().list_offsets(&logs.keys().filter_map(spec).collect_tree()).await?
        {
            let end = before.get(&at.partition).and_then(|position| position.next);
            let range = listed?.offset.zip(end).map(|(start, end)| start.0..end);
            ranges.extend(range.filter(|range| !range.is_empty()).map(|range| (at, range)));
        }
        Ok(ranges)
    }
}

impl Converter<'_> {
    /// Marks the late values that a tombstone of another partition has deleted.
    pub(crate) async fn check_late(
        &mut self,
        client: &Client,
        logs: &Logs,
        before: &Positions,
    ) -> Result<()> {
        if self.late.since.is_empty() {
            return Ok(());
        }
        let ranges = self.late.ranges(client, logs, before).await?;
        let mut reading = Reading::new(client, ranges)?;
        while let Some(records) = reading.next().await? {
            for record in &records {
                let is_old = |position: &Position| position.next > Some(record.offset.0);
                if before.get(&record.partition.partition).is_some_and(is_old) {
                    self.on_earlier(record).await?;
                }
            }
            reading.on_read(&mut Positions::new())?;
        }
        Ok(())
    }
}

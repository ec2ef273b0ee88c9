//! The share coordinator: stores the delivery states of share partitions in `__share_group_state`.
//!
//! A snapshot has the whole state of a share partition, an update what has changed since. The topic
//! is not compacted, because an update does not replace the previous one. Instead, the server deletes
//! everything before [`ShareStateShard::needed_from`]. To move that offset on, the coordinator writes
//! new snapshots of share partitions that are rarely used.

mod deliveries;
pub(super) mod merge;
mod records;
mod requests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use kalda_extensions::state::queue::Fate;
use kalda_model::{MonotonicMs, Offset, ProducerEpoch, ProducerId, TopicId};
use kalda_protocol::ErrorCode;

use crate::contract::{Coordinator, coordinator_error};
use crate::decision::{Context, CoordinatorRecord, Decision};
use crate::records::ReplayError;
use crate::request::Reply;
use records::Stored;

pub use deliveries::Deliveries;
pub use requests::{
    DeleteShareState, InitializeShareState, ReadShareState, ReadShareSummary, StoredShareState,
    WriteShareState,
};

/// The maximum number of snapshots in one batch.
const SNAPSHOTS_MAX: usize = 500;
/// No further snapshot joins a batch of this size.
const SNAPSHOTS_BYTES: usize = 16 << 20;

/// A partition as one share group reads it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ShareKeyOf {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic_id: TopicId,
    /// The index of the partition.
    pub partition: i32,
}

impl ShareKeyOf {
    /// The text whose hash decides which coordinator stores the state, and the key in
    /// FindCoordinator requests: `group:topic id:partition`.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

/// The settings of the share coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareCoordinatorSettings {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_max: u32,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`.
    pub cold_snapshot_interval_ms: i64,
}

impl Default for ShareCoordinatorSettings {
    fn default() -> Self {
        Self { updates_max: 500, cold_snapshot_interval_ms: 300_000 }
    }
}

/// The stored state of a share partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShareState {
    /// Counts the snapshots. An update belongs to the snapshot with its epoch.
    snapshot_epoch: i32,
    /// Grows when the group starts at another offset.
    state_epoch: i32,
    /// The leader epoch of the partition's leader that read the state last.
    leader_epoch: i32,
    deliveries: Deliveries,
    /// The number of records from the start on that are done; -1 if unknown.
    done: i32,
    created_ms: i64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Entry {
    state: ShareState,
    /// The number of updates since the snapshot.
    updates: u32,
    /// The number of batches in them.
    batches: usize,
    /// The offset of the snapshot.
    snapshot_at: Offset,
}

/// The share coordinator of one partition of `__share_group_state`.
#[derive(Debug)]
pub struct ShareStateShard {
    settings: ShareCoordinatorSettings,
    entries: BTreeMap<ShareKeyOf, Entry>,
    last_replayed: Option<Offset>,
    /// When to look for old snapshots; `None` until the log is loaded.
    next_check_ms: Option<MonotonicMs>,
    /// The end of the log at the last check.
    checked_end: Offset,
}

impl ShareStateShard {
    /// The state of a share partition, without its batches and marks.
    #[must_use]
    pub fn summary(&self, key: &ShareKeyOf) -> Option<StoredShareState> {
        let ShareState { state_epoch, leader_epoch, done, ref deliveries, .. } =
            self.entries.get(key)?.state;
        let Deliveries { start, ref marks, .. } = *deliveries;
        Some(StoredShareState {
            state_epoch,
            leader_epoch,
            deliveries: Deliveries { start, ..Deliveries::default() },
            done,
            failed: marks.records(Fate::Failed).saturating_add(marks.forgotten),
            first_failed: marks.failed().next().map_or(0, |mark| mark.first),
        })
    }

    /// A coordinator that has not replayed its log yet.
    #[must_use]
    pub fn new(settings: ShareCoordinatorSettings) -> Self {
        Self {
            settings,
            entries: BTreeMap::new(),
            last_replayed: None,
            next_check_ms: None,
            checked_end: Offset::ZERO,
        }
    }

    /// The first record of the log that is still needed.
    #[must_use]
    pub fn needed_from(&self) -> Offset {
        let end = self.last_replayed.map_or(Offset::ZERO, |last| last.plus(1));
        self.entries.values().map(|entry| entry.snapshot_at).min().unwrap_or(end)
    }

    /// Deletes the states of deleted topics.
    pub fn on_topics_deleted(&mut self, deleted: &[TopicId]) -> Decision {
        let keys = self.entries.keys().filter(|key| deleted.contains(&key.topic_id));
        let records = keys.map(records::tombstone).collect();
        Decision { records, after: self.last_replayed, ..Decision::default() }
    }
}

impl Coordinator for ShareStateShard {
    fn replay(&mut self, offset: Offset, record: &CoordinatorRecord) -> Result<(), ReplayError> {
        match records::decode(record)? {
            Some((key, Stored::Snapshot(state))) => {
                self.entries
                    .insert(key, Entry { state, updates: 0, batches: 0, snapshot_at: offset });
            }
            Some((key, Stored::Update(update))) => {
                let entry = self.entries.get_mut(&key);
                // Without its snapshot, an update belongs to a deleted state.
                if let Some(entry) = entry
                    && entry.state.snapshot_epoch == update.snapshot_epoch
                {
                    entry.state.apply(&update);
                    entry.updates += 1;
                    entry.batches += update.batches.len();
                }
            }
            Some((key, Stored::Deleted)) => {
                self.entries.remove(&key);
            }
            None => {}
        }
        self.last_replayed = Some(offset);
        Ok(())
    }

    fn replay_transactional(
        &mut self,
        _producer_id: ProducerId,
        offset: Offset,
        record: &CoordinatorRecord,
    ) -> Result<(), ReplayError> {
        self.replay(offset, record)
    }

    fn replay_marker(
        &mut self,
        _producer_id: ProducerId,
        _producer_epoch: ProducerEpoch,
        _commit: bool,
        offset: Offset,
    ) {
        self.last_replayed = Some(offset);
    }

    fn on_loaded(&mut self, cx: &Context<'_>) -> Decision {
        self.next_check_ms = Some(cx.now_ms + self.settings.cold_snapshot_interval_ms);
        Decision::default()
    }

    fn next_timer_ms(&self) -> Option<MonotonicMs> {
        self.next_check_ms
    }

    /// Writes new snapshots for share partitions whose snapshot is older than the last check.
    fn on_timer(&mut self, cx: &Context<'_>) -> Decision {
        self.next_check_ms = Some(cx.now_ms + self.settings.cold_snapshot_interval_ms.max(1));
        let before = self.checked_end;
        let end = self.last_replayed.map_or(Offset::ZERO, |last| last.plus(1));
        let is_hot = |entry: &&Entry| entry.snapshot_at >= before;
        let old = self.entries.iter().filter(|(_, entry)| !is_hot(entry));
        let mut bytes = 0;
        let records: Vec<_> = old
            .take(SNAPSHOTS_MAX)
            .map(|(key, entry)| records::snapshot(key, &entry.state.next_snapshot(), cx.wall_ms))
            .take_while(|record| {
                let has_room = bytes < SNAPSHOTS_BYTES;
                bytes += record.value.as_ref().map_or(0, bytes::Bytes::len);
                has_room
            })
            .collect();
        // New snapshots alone are no reason to write the others again.
        self.checked_end = if end > before { end.plus(records.len() as i64) } else { before };
        Decision { records, after: self.last_replayed, ..Decision::default() }
    }

    fn on_append_failed(
        &mut self,
        failed: Decision,
        error: ErrorCode,
        _cx: &Context<'_>,
    ) -> Decision {
        let error = coordinator_error(error);
        let mut responses = failed.responses;
        responses.iter_mut().for_each(|(_, response)| response.refuse(error));
        Decision { responses, after: self.last_replayed, ..Decision::default() }
    }

    fn unload(&mut self) -> Vec<Reply> {
        self.next_check_ms = None;
        Vec::new()
    }
}

impl ShareState {
    fn apply(&mut self, update: &records::Update) {
        self.leader_epoch = self.leader_epoch.max(update.leader_epoch);
        if update.done >= 0 {
            self.done = update.done;
        }
        self.deliveries.apply(update.start, &update.batches, update.marks.as_ref());
    }

    fn next_snapshot(&self) -> Self {
        Self { snapshot_epoch: self.snapshot_epoch.saturating_add(1), ..self.clone() }
    }
}

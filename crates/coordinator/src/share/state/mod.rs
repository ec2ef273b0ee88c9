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
use kalda_model::{MonotonicMs, Offset, ProducerEpoch, ProducerId, TopicId, WallMs};
use kalda_protocol::ErrorCode;

use crate::contract::{Coordinator, Subject, coordinator_error};
use crate::decision::{Context, CoordinatorRecord, Decision};
use crate::records::ReplayError;
use crate::request::Reply;
use crate::size;
use records::Stored;

pub use deliveries::{Deliveries, Due};
pub use requests::{
    DeleteShareState, InitializeShareState, ReadShareState, ReadShareSummary, StoredShareState,
    WriteShareState,
};

/// The maximum number of snapshots in one batch.
const SNAPSHOTS_MAX: usize = 500;
/// No further snapshot joins a batch of this size.
const SNAPSHOTS_BYTES: usize = 16 << 20;

/// The pause before the next batch, if more snapshots are old.
const SNAPSHOTS_PAUSE_MS: i64 = 1_000;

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

    fn parse(text: &str) -> Option<Self> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic_id) = rest.rsplit_once(':')?;
        let group = group.to_owned();
        Some(Self { group, topic_id: topic_id.parse().ok()?, partition: partition.parse().ok()? })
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
    /// The snapshots before this offset are old.
    checked_end: Offset,
    /// Where the log ends if nothing follows the last batch of new snapshots.
    idle_end: Offset,
    /// Whether requests have written since `checked_end` was set.
    has_changed: bool,
    /// The memory of `entries`.
    bytes: usize,
}

impl ShareStateShard {
    /// The state of a share partition, without its batches and marks.
    #[must_use]
    pub fn summary(&self, key: &ShareKeyOf, now_ms: WallMs) -> Option<StoredShareState> {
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
            due: deliveries.due(now_ms),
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
            idle_end: Offset::ZERO,
            has_changed: false,
            bytes: 0,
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
        if let Some((key, stored)) = records::decode(record)? {
            let size = |entry: &Entry| entry.size_bytes(&key);
            self.bytes -= self.entries.get(&key).map_or(0, size);
            match stored {
                Stored::Snapshot(state) => {
                    let entry = Entry { state, updates: 0, batches: 0, snapshot_at: offset };
                    self.bytes += size(&entry);
                    self.entries.insert(key, entry);
                }
                // Without its snapshot, an update belongs to a deleted state.
                Stored::Update(update) => {
                    if let Some(entry) = self.entries.get_mut(&key) {
                        entry.apply(&update);
                        self.bytes += size(entry);
                    }
                }
                Stored::Deleted => drop(self.entries.remove(&key)),
            }
        }
        self.last_replayed = self.last_replayed.max(Some(offset));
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
        self.last_replayed = self.last_replayed.max(Some(offset));
    }

    fn subject_of(record: &CoordinatorRecord) -> Result<Option<Subject>, ReplayError> {
        let decoded = records::decode(record)?;
        Ok(decoded.map(|(key, _)| Subject { key: key.text(), is_unfinished: false }))
    }

    fn holds(&self, key: &str) -> bool {
        ShareKeyOf::parse(key).is_some_and(|key| self.entries.contains_key(&key))
    }

    fn settle(&mut self) -> usize {
        self.bytes
    }

    fn on_loaded(&mut self, cx: &Context<'_>) -> Decision {
        self.next_check_ms = Some(cx.now_ms + self.settings.cold_snapshot_interval_ms);
        Decision::default()
    }

    fn next_timer_ms(&self) -> Option<MonotonicMs> {
        self.next_check_ms
    }

    /// Writes new snapshots for share partitions whose snapshot is older than the last check, the oldest first.
    fn on_timer(&mut self, cx: &Context<'_>) -> Decision {
        let end = self.last_replayed.map_or(Offset::ZERO, |last| last.plus(1));
        let is_old = |(_, entry): &(_, &Entry)| entry.snapshot_at < self.checked_end;
        let mut old = Vec::from_iter(self.entries.iter().filter(is_old));
        old.sort_unstable_by_key(|(_, entry)| entry.snapshot_at);
        let mut bytes = 0;
        let records: Vec<_> = old
            .iter()
            .take(SNAPSHOTS_MAX)
            .map(|(key, entry)| records::snapshot(key, &entry.state.next_snapshot(), cx.wall_ms))
            .take_while(|record| {
                let has_room = bytes < SNAPSHOTS_BYTES;
                bytes += record.value.as_ref().map_or(0, bytes::Bytes::len);
                has_room
            })
            .collect();
        self.has_changed |= end != self.idle_end;
        self.idle_end = end.plus(records.len() as i64);
        let mut pause_ms = self.settings.cold_snapshot_interval_ms.max(1);
        if records.len() < old.len() {
            pause_ms = pause_ms.min(SNAPSHOTS_PAUSE_MS);
        } else if std::mem::take(&mut self.has_changed) {
            // New snapshots alone are no reason to write them again.
            self.checked_end = self.idle_end;
        }
        self.next_check_ms = Some(cx.now_ms + pause_ms);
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

impl Entry {
    fn apply(&mut self, update: &records::Update) {
        if self.state.snapshot_epoch == update.snapshot_epoch {
            self.state.apply(update);
            self.updates += 1;
            self.batches += update.batches.len();
        }
    }

    fn size_bytes(&self, key: &ShareKeyOf) -> usize {
        let Deliveries { batches, marks, outcomes, .. } = &self.state.deliveries;
        size::entry::<(ShareKeyOf, Self)>()
            + size::text(&key.group)
            + size::block(batches.capacity() * size_of::<super::StateBatch>())
            + size::marks(marks)
            + outcomes.size_bytes()
    }
}

impl ShareState {
    fn apply(&mut self, update: &records::Update) {
        self.leader_epoch = self.leader_epoch.max(update.leader_epoch);
        if update.done >= 0 {
            self.done = update.done;
        }
        self.deliveries.apply(update.start, &update.batches, update.marks.as_ref());
        self.deliveries.outcomes.add(&update.outcomes);
    }

    fn next_snapshot(&self) -> Self {
        Self { snapshot_epoch: self.snapshot_epoch.saturating_add(1), ..self.clone() }
    }
}

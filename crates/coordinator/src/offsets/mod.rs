//! Committed offsets, and the requests that read and write them.
//!
//! Owned by the shard. Only replaying records changes [`OffsetStore`]. The handlers in the
//! submodules read it and return records.

mod commit;
mod delete;
mod deleted;
mod expiry;
mod fetch;
mod requests;
mod seek;
mod shrunk;
mod table;

use std::collections::BTreeMap;

use kalda_model::{Offset, ProducerId, Uuid, WallMs};
use kalda_protocol::stored::group::{OffsetCommitKey, OffsetCommitValue};

use crate::decision::CoordinatorRecord;
use crate::{records, size};

pub(crate) use commit::{commit, txn_commit};
pub(crate) use delete::delete;
pub(crate) use deleted::is_hidden;
pub(crate) use expiry::{Expiry, ExpiryRule, expired};
pub(crate) use fetch::fetch;
pub use requests::FetchOffsets;
pub use seek::DescribeSeek;
pub(crate) use seek::Seeks;
use table::{Place, Table, TopicOffsets};

/// What an open transaction costs beside its offsets: its entry, and the first node of its table.
const TRANSACTION_BYTES: usize =
    size::entry::<(ProducerId, Table)>() + size::tree::<(Box<str>, TopicOffsets)>(1);

/// A committed offset. The record with the higher log offset wins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CommittedOffset {
    /// The log offset of the record. It orders plain and transactional commits.
    pub(crate) record_offset: Offset,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Box<str>,
    pub(crate) commit_timestamp_ms: WallMs,
    /// Set if the commit had its own retention time.
    pub(crate) expire_timestamp_ms: Option<WallMs>,
    /// Zero in records of older versions.
    pub(crate) topic_id: Uuid,
}

/// The offsets of all groups of a shard.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct OffsetStore {
    committed: Table,
    /// Offsets of open transactions, by producer. Empty tables are removed.
    pending: BTreeMap<ProducerId, Table>,
    /// The memory of all pending tables.
    pending_bytes: usize,
}

impl OffsetStore {
    pub(crate) fn size_bytes(&self) -> usize {
        self.committed.size_bytes() + self.pending_bytes + self.pending.len() * TRANSACTION_BYTES
    }

    /// The memory of a group's committed offsets.
    pub(crate) fn group_bytes(&self, group: &str) -> usize {
        self.committed.group_bytes(group)
    }

    /// The groups with committed offsets.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &str> {
        self.committed.iter().map(|(group, _)| group)
    }

    /// When the group has committed last.
    pub(crate) fn last_commit_ms(&self, group: &str) -> Option<WallMs> {
        let offsets = self.of_group(group)?.values().flat_map(|partitions| partitions.values());
        offsets.map(|committed| committed.commit_timestamp_ms).max()
    }

    pub(crate) fn of_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.committed.get(group)
    }

    /// Finds an offset, unless it belongs to a deleted topic with the same name. A zero id means any.
    pub(crate) fn find(
        &self,
        group: &str,
        topic: &str,
        topic_id: Uuid,
        partition: i32,
    ) -> Option<&CommittedOffset> {
        let found = self.committed.get(group)?.get(topic)?.get(&partition)?;
        found.is_for(topic_id).then_some(found)
    }

    /// Whether an open transaction has an offset for this partition.
    pub(crate) fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.pending_of_group(group)
            .any(|topics| topics.get(topic).is_some_and(|offsets| offsets.contains_key(&partition)))
    }

    /// Whether an open transaction has an offset for the group.
    pub(crate) fn has_open_transaction(&self, group: &str) -> bool {
        self.pending_of_group(group).next().is_some()
    }

    pub(crate) fn has_offsets(&self, group: &str) -> bool {
        self.committed.get(group).is_some()
    }

    fn pending_of_group(&self, group: &str) -> impl Iterator<Item = &TopicOffsets> {
        self.pending.values().filter_map(move |groups| groups.get(group))
    }

    /// Applies a record that is not part of a transaction. A tombstone also removes the pending
    /// offsets of the partition.
    pub(crate) fn replay(
        &mut self,
        offset: Offset,
        key: &OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    ) {
        let place = Place::of(key);
        if let Some(value) = value {
            return self.committed.put(place, CommittedOffset::new(offset, value));
        }
        self.committed.remove(place);
        self.pending.retain(|_, table| {
            self.pending_bytes -= table.size_bytes();
            table.remove(place);
            self.pending_bytes += table.size_bytes();
            !table.is_empty()
        });
    }

    /// Applies an offset of a transaction. It takes effect when the transaction commits.
    pub(crate) fn replay_transactional(
        &mut self,
        producer: ProducerId,
        offset: Offset,
        key: &OffsetCommitKey,
        value: OffsetCommitValue,
    ) {
        self.put_pending(producer, Place::of(key), CommittedOffset::new(offset, value));
    }

    /// Ends a producer's transaction. A committed offset takes effect unless a later record
    /// replaced it, from a plain commit or from another transaction.
    pub(crate) fn replay_marker(&mut self, producer: ProducerId, at: Offset, outcome: Outcome) {
        let Some(table) = self.pending.remove(&producer) else { return };
        self.pending_bytes -= table.size_bytes();
        for (place, offset) in table.offsets() {
            if offset.record_offset > at {
                // An earlier pass of the load has replayed a later transaction.
                self.put_pending(producer, place, offset.clone());
            } else if outcome == Outcome::Committed {
                self.committed.put(place, offset.clone());
            }
        }
    }

    fn put_pending(&mut self, producer: ProducerId, place: Place<'_>, offset: CommittedOffset) {
        let table = self.pending.entry(producer).or_default();
        self.pending_bytes -= table.size_bytes();
        table.put(place, offset);
        self.pending_bytes += table.size_bytes();
    }

    /// Tombstones for all offsets of a group, committed and pending.
    pub(crate) fn delete_group(&self, group: &str) -> Vec<CoordinatorRecord> {
        let mut partitions = std::collections::BTreeSet::new();
        for topics in self.committed.get(group).into_iter().chain(self.pending_of_group(group)) {
            for (topic, offsets) in topics {
                partitions.extend(offsets.keys().map(|partition| (&**topic, *partition)));
            }
        }
        partitions
            .into_iter()
            .map(|(topic, partition)| records::offset_tombstone(group, topic, partition))
            .collect()
    }

    /// Tombstones for the offsets of all groups for a deleted topic. Those of its `successor` under that name stay.
    fn delete_topic(&self, topic: &str, successor: Option<Uuid>) -> Vec<CoordinatorRecord> {
        let mut partitions = std::collections::BTreeSet::new();
        let pending = self.pending.values().flat_map(Table::iter);
        for (group, topics) in self.committed.iter().chain(pending) {
            let offsets = topics.get(topic).into_iter().flatten();
            let offsets = offsets.filter(|(_, committed)| Some(committed.topic_id) != successor);
            partitions.extend(offsets.map(|(partition, _)| (group, *partition)));
        }
        partitions
            .into_iter()
            .map(|(group, partition)| records::offset_tombstone(group, topic, partition))
            .collect()
    }
}

/// How a transaction ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Committed,
    Aborted,
}

impl CommittedOffset {
    /// Whether it can belong to the topic with this id. A zero id means any.
    fn is_for(&self, topic_id: Uuid) -> bool {
        [self.topic_id, topic_id].contains(&Uuid::ZERO) || self.topic_id == topic_id
    }

    fn new(record_offset: Offset, value: OffsetCommitValue) -> Self {
        Self {
            record_offset,
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.into(),
            commit_timestamp_ms: WallMs(value.commit_timestamp),
            expire_timestamp_ms: (value.expire_timestamp != -1)
                .then_some(WallMs(value.expire_timestamp)),
            topic_id: value.topic_id,
        }
    }
}

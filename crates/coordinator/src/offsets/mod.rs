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

use std::collections::BTreeMap;

use kalda_model::{Offset, ProducerId, Uuid, WallMs};
use kalda_protocol::stored::group::{OffsetCommitKey, OffsetCommitValue};

use crate::decision::CoordinatorRecord;
use crate::records;

pub(crate) use commit::{commit, txn_commit};
pub(crate) use delete::delete;
pub(crate) use deleted::is_hidden;
pub(crate) use expiry::{Expiry, ExpiryRule, expired};
pub(crate) use fetch::fetch;
pub use requests::FetchOffsets;
pub(crate) use seek::RemovedClients;

/// A committed offset. The record with the higher log offset wins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CommittedOffset {
    /// The log offset of the record. It orders plain and transactional commits.
    pub(crate) record_offset: Offset,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: String,
    pub(crate) commit_timestamp_ms: WallMs,
    /// Set if the commit had its own retention time.
    pub(crate) expire_timestamp_ms: Option<WallMs>,
    /// Zero in records of older versions.
    pub(crate) topic_id: Uuid,
}

/// Offsets by topic and partition.
pub(crate) type TopicOffsets = BTreeMap<String, BTreeMap<i32, CommittedOffset>>;

/// The offsets of all groups of a shard.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct OffsetStore {
    committed: BTreeMap<String, TopicOffsets>,
    /// Offsets of open transactions, by producer and group. Empty maps are removed.
    pending: BTreeMap<ProducerId, BTreeMap<String, TopicOffsets>>,
}

impl OffsetStore {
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
        self.committed.contains_key(group)
    }

    fn pending_of_group(&self, group: &str) -> impl Iterator<Item = &TopicOffsets> {
        self.pending.values().filter_map(move |groups| groups.get(group))
    }

    /// Applies a record that is not part of a transaction. A tombstone also removes the pending
    /// offsets of the partition.
    pub(crate) fn replay(
        &mut self,
        offset: Offset,
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    ) {
        match value {
            Some(value) => {
                let topics = self.committed.entry(key.group).or_default();
                settle(topics, key.topic, key.partition, CommittedOffset::new(offset, value));
            }
            None => {
                remove(&mut self.committed, &key);
                for groups in self.pending.values_mut() {
                    remove(groups, &key);
                }
                self.pending.retain(|_, groups| !groups.is_empty());
            }
        }
    }

    /// Applies a record of a transaction. It takes effect when the transaction commits.
    pub(crate) fn replay_transactional(
        &mut self,
        producer: ProducerId,
        offset: Offset,
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    ) {
        // Coordinators never write tombstones in a transaction. If the log contains one, it deletes
        // the offset immediately.
        let Some(value) = value else { return self.replay(offset, key, None) };
        let topics = self.pending.entry(producer).or_default().entry(key.group).or_default();
        settle(topics, key.topic, key.partition, CommittedOffset::new(offset, value));
    }

    /// Ends a producer's transaction. A committed offset takes effect unless a later record
    /// replaced it, from a plain commit or from another transaction.
    pub(crate) fn replay_marker(&mut self, producer: ProducerId, outcome: Outcome) {
        let Some(groups) = self.pending.remove(&producer) else { return };
        if outcome == Outcome::Aborted {
            return;
        }
        for (group, pending) in groups {
            let topics = self.committed.entry(group).or_default();
            for (topic, partitions) in pending {
                for (partition, committed) in partitions {
                    settle(topics, topic.clone(), partition, committed);
                }
            }
        }
    }

    /// Tombstones for all offsets of a group, committed and pending.
    pub(crate) fn delete_group(&self, group: &str) -> Vec<CoordinatorRecord> {
        let mut partitions = std::collections::BTreeSet::new();
        for topics in self.committed.get(group).into_iter().chain(self.pending_of_group(group)) {
            for (topic, offsets) in topics {
                partitions.extend(offsets.keys().map(|partition| (topic.as_str(), *partition)));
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
        let pending = self.pending.values().flatten();
        for (group, topics) in self.committed.iter().chain(pending) {
            let offsets = topics.get(topic).into_iter().flatten();
            let offsets = offsets.filter(|(_, committed)| Some(committed.topic_id) != successor);
            partitions.extend(offsets.map(|(partition, _)| (group.as_str(), *partition)));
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
            metadata: value.metadata,
            commit_timestamp_ms: WallMs(value.commit_timestamp),
            expire_timestamp_ms: (value.expire_timestamp != -1)
                .then_some(WallMs(value.expire_timestamp)),
            topic_id: value.topic_id,
        }
    }
}

/// Applies an offset unless the current one has a higher log offset. Live processing and loading
/// use the same rule.
fn settle(topics: &mut TopicOffsets, topic: String, partition: i32, candidate: CommittedOffset) {
    let partitions = topics.entry(topic).or_default();
    match partitions.get(&partition) {
        Some(standing) if standing.record_offset >= candidate.record_offset => {}
        _ => {
            partitions.insert(partition, candidate);
        }
    }
}

/// Removes an offset, and the maps that become empty.
fn remove(groups: &mut BTreeMap<String, TopicOffsets>, key: &OffsetCommitKey) {
    let Some(topics) = groups.get_mut(&key.group) else { return };
    if let Some(partitions) = topics.get_mut(&key.topic) {
        partitions.remove(&key.partition);
        if partitions.is_empty() {
            topics.remove(&key.topic);
        }
    }
    if topics.is_empty() {
        groups.remove(&key.group);
    }
}

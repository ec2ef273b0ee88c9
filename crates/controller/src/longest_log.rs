//! Makes an unclean election choose the replica with the most records.
//!
//! Brokers report their logs of partitions without a leader. The best replica becomes the last known leader, which such
//! an election prefers. So the next controller knows it too. Nothing is elected here.

use std::collections::BTreeMap;

use kalda_metadata::PartitionRegistration;
use kalda_model::{BrokerId, CollectTree as _, TopicId};
use kalda_protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, LogEnd};
use kalda_protocol::stored::metadata::{MetadataRecord, PartitionChangeRecord};

use crate::{BrokerSessions, Controller};

/// The last report of each broker.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct LogEnds(BTreeMap<BrokerId, BTreeMap<Leaderless, Length>>);

/// A partition in an epoch without a leader. Its logs cannot grow in that epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Leaderless {
    topic_id: TopicId,
    index: i32,
    leader_epoch: i32,
}

/// The epoch counts first: a later leader has replaced the end of a longer log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Length {
    last_epoch: i32,
    end_offset: i64,
}

impl Controller<'_> {
    /// The records for the log ends in a heartbeat. If they are many, the next heartbeat continues.
    pub(crate) fn prefer_longest_logs(
        &self,
        request: &BrokerHeartbeatRequest,
        sessions: &mut BrokerSessions,
    ) -> Vec<MetadataRecord> {
        let entry = |it: &LogEnd| {
            let (index, leader_epoch) = (it.partition_index, it.current_leader_epoch);
            let length = Length { last_epoch: it.last_epoch, end_offset: it.end_offset };
            (Leaderless { topic_id: it.topic_id, index, leader_epoch }, length)
        };
        let id = BrokerId(request.broker_id);
        sessions.log_ends.0.insert(id, request.kalda_log_ends.iter().map(entry).collect_tree());
        let ends = &sessions.log_ends;
        let records = ends.0[&id].iter().flat_map(|(key, length)| {
            self.prefer_longest(key, ends).into_iter().chain(self.catch_up_epoch(key, *length))
        });
        records.take(sessions.changes_per_decision).collect()
    }

    /// With metadata that is older than a log, followers would refuse its records as those of a later leader. Each
    /// record adds one epoch.
    fn catch_up_epoch(
        &self,
        key: &Leaderless,
        length: Length,
    ) -> impl Iterator<Item = MetadataRecord> {
        let behind = self
            .still_leaderless(key)
            .map_or(0, |_| length.last_epoch.saturating_sub(key.leader_epoch));
        let record = MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id: key.topic_id,
            partition_id: key.index,
            leader: BrokerId::NONE.0,
            ..PartitionChangeRecord::default()
        });
        std::iter::repeat_n(record, usize::try_from(behind).unwrap_or(0))
    }

    fn still_leaderless(&self, key: &Leaderless) -> Option<&PartitionRegistration> {
        let partition = self.image.topics.by_id(key.topic_id)?.partitions.get(&key.index)?;
        // The ISR can be empty only with eligible leader replicas.
        (partition.isr.is_empty() && partition.leader_epoch.0 == key.leader_epoch)
            .then_some(partition)
    }

    fn prefer_longest(&self, key: &Leaderless, ends: &LogEnds) -> Option<MetadataRecord> {
        let partition = self.still_leaderless(key)?;
        let may_lead =
            |id: &&BrokerId| self.is_active(**id) && self.has_online_replica(partition, **id);
        let length = |id: &BrokerId| ends.0.get(id)?.get(key);
        let preferred =
            partition.last_known_elr.iter().chain(&partition.replicas).find(may_lead)?;
        let longest = partition.replicas.iter().filter(may_lead).max_by_key(|id| length(id))?;
        // A broker that reports nothing may be Apache Kafka, and keeps its rank.
        (length(longest)? > length(preferred)?).then(|| {
            MetadataRecord::PartitionChange(PartitionChangeRecord {
                topic_id: key.topic_id,
                partition_id: key.index,
                last_known_elr: Some(vec![longest.0]),
                ..PartitionChangeRecord::default()
            })
        })
    }
}

//! Detects truncated logs (KIP-320): after a failure a leader can lack records that this consumer has
//! read, and have others at their offsets.
//!
//! When another leader epoch begins, the consumer sends OffsetForLeaderEpoch to the leader. The response
//! has the end of the epoch of the consumer's last record. Then the consumer fetches again.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicPartition, Uuid};
use kalda_net::task::boxed;
use kalda_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::Consumer;
use super::jobs::Event;
use super::position::Position;
use crate::cluster::Cluster;
use crate::metadata::Leader;
use crate::{Error, Result};

/// A position that the leader must confirm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Check {
    pub(super) offset: i64,
    /// The leader epoch of the record before it.
    pub(super) epoch: LeaderEpoch,
    pub(super) topic: Uuid,
    pub(super) leader: Leader,
}

/// Positions by partition.
pub(super) type Checks = BTreeMap<TopicPartition, Check>;

/// The last epoch up to the requested one that the leader has, and its end. `None` if it has none.
type EpochEnd = Option<(LeaderEpoch, i64)>;

/// The results by partition.
pub(super) type Checked = Vec<(TopicPartition, Check, Result<EpochEnd>)>;

impl Consumer {
    pub(super) fn start_checks(&mut self, checks: Checks) {
        if self.is_checking || checks.is_empty() {
            return;
        }
        self.is_checking = true;
        let cluster = Arc::clone(&self.cluster);
        self.jobs.spawn(boxed(async move { Event::Checked(ask(&cluster, checks).await) }));
    }

    pub(super) fn on_checked(
        &mut self,
        partition: &TopicPartition,
        check: Check,
        outcome: Result<EpochEnd>,
    ) {
        let Some(assigned) = self.assigned.get_mut(partition) else { return };
        // A seek may have changed the position in the meantime.
        let asked = (Position::At(check.offset), Some(check.epoch));
        if (assigned.position, assigned.last_epoch()) != asked {
            return;
        }
        match outcome {
            Ok(Some((_, end))) if end >= check.offset => {
                assigned.valid_in = Some((check.topic, check.leader.epoch));
            }
            Ok(end) => self.on_truncated(partition, check.offset, end),
            Err(error) => self.on_error(error),
        }
    }

    /// The log no longer contains the records before `offset`. It has the same records as before up to
    /// `end`, if that is known.
    pub(super) fn on_truncated(&mut self, partition: &TopicPartition, offset: i64, end: EpochEnd) {
        let Some(spec) = self.reset_spec() else {
            self.failure = Some(Error::LogTruncated {
                partition: partition.clone(),
                position: Offset(offset),
                diverges_at: end.map(|(_, end)| Offset(end)),
            });
            return;
        };
        let Some(assigned) = self.assigned.get_mut(partition) else { return };
        assigned.valid_in = None;
        (assigned.position, assigned.epoch) = match end {
            Some((epoch, end)) => (Position::At(end), Some(epoch)),
            None => (Position::Unknown(spec), None),
        };
        let from = match assigned.position {
            Position::At(offset) => format!("offset {offset}"),
            _ => "the offset that auto.offset.reset names".to_owned(),
        };
        tracing::warn!(
            "the log of {partition} lost records before offset {offset}, which were read already; continuing at {from}"
        );
    }
}

/// Sends one request to each leader.
async fn ask(cluster: &Cluster, checks: Checks) -> Checked {
    let mut by_leader: BTreeMap<BrokerId, Checks> = BTreeMap::new();
    for (partition, check) in checks {
        by_leader.entry(check.leader.id).or_default().insert(partition, check);
    }
    let mut checked = Checked::new();
    for (leader, checks) in by_leader {
        match ends(cluster, leader, &checks).await {
            Ok(mut ends) => checked.extend(checks.into_iter().map(|(partition, check)| {
                let lacking = || Err(Error::Protocol(format!("no epoch end of {partition}")));
                let end = ends.remove(&partition).unwrap_or_else(lacking);
                (partition, check, end)
            })),
            Err(error) => checked.extend(
                checks.into_iter().map(|(partition, check)| (partition, check, Err(error.clone()))),
            ),
        }
    }
    checked
}

async fn ends(
    cluster: &Cluster,
    leader: BrokerId,
    checks: &Checks,
) -> Result<BTreeMap<TopicPartition, Result<EpochEnd>>> {
    let mut topics: BTreeMap<&str, Vec<OffsetForLeaderPartition>> = BTreeMap::new();
    for (partition, check) in checks {
        topics.entry(&partition.topic).or_default().push(OffsetForLeaderPartition {
            partition: partition.partition,
            current_leader_epoch: check.leader.epoch.0,
            leader_epoch: check.epoch.0,
        });
    }
    let topic = |(topic, partitions): (&str, _)| OffsetForLeaderTopic {
        topic: topic.to_owned(),
        partitions,
    };
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics.into_iter().map(topic).collect(),
    };
    let response = cluster.node(leader).await?.call(&request).await?;
    let mut ends = BTreeMap::new();
    for topic in response.topics {
        for found in topic.partitions {
            let is_known = found.end_offset >= 0 && found.leader_epoch >= 0;
            let end = is_known.then_some((LeaderEpoch(found.leader_epoch), found.end_offset));
            let partition = TopicPartition::new(topic.topic.as_str(), found.partition);
            ends.insert(partition, Error::check(found.error_code, None).map(|()| end));
        }
    }
    Ok(ends)
}

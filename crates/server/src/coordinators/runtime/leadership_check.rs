//! Confirms that this broker still leads the partition of a group coordinator.
//!
//! A broker without a connection to the cluster does not learn of a new leader, which may have
//! committed newer offsets. The new leader is a member of the ISR. So before a response from
//! memory, the coordinator asks all other members whether they know a newer leader epoch, as a Raft
//! leader does before a read (§6.4 of its paper). Writes need no check, because the same replicas
//! commit them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::GroupShard;
use kalda_model::{BrokerId, CollectTree as _, LeaderEpoch};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use tokio::time::Instant;

use super::{Gathered, Gathering, Hosted, Shards, remote};
use crate::coordinators::Coordinators;

/// The pause before a member without a response is asked again. Newer metadata ends it.
const RETRY: Duration = Duration::from_millis(100);
/// The `ReplicaId` of a request that is not from a follower.
const NO_REPLICA: i32 = -1;

/// The checks that group coordinators send to other brokers.
#[derive(Debug, Default)]
pub(crate) struct LeadershipChecks(Gathering<LeadershipCheck>);

/// A check that is sent to a member of the ISR.
#[derive(Debug)]
pub(crate) struct LeadershipCheck {
    pub(super) index: i32,
    pub(super) epoch: LeaderEpoch,
}

impl Gathered for LeadershipCheck {
    /// The error of the partition in the response.
    type Response = ErrorCode;

    fn gathering(coordinators: &Coordinators) -> &Gathering<Self> {
        &coordinators.groups.outbox.0
    }

    fn excludes(&self, earlier: &Self) -> bool {
        self.index == earlier.index && self.epoch != earlier.epoch
    }

    async fn ask(
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
        gathered: &[Self],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let checks: BTreeSet<_> =
            gathered.iter().map(|check| (check.index, check.epoch.0)).collect_tree();
        let partitions = checks.iter().map(|(partition, epoch)| OffsetForLeaderPartition {
            partition: *partition,
            current_leader_epoch: *epoch,
            leader_epoch: *epoch,
        });
        let topic = OffsetForLeaderTopic {
            topic: GroupShard::TOPIC.name.to_owned(),
            partitions: partitions.collect(),
        };
        let request = OffsetForLeaderEpochRequest { replica_id: NO_REPLICA, topics: vec![topic] };
        let response = remote::ask(&coordinators.cluster, to, &request).await?;
        let partitions: Vec<_> =
            response.topics.iter().flat_map(|topic| &topic.partitions).collect();
        let code = |check: &Self| {
            let partition = partitions.iter().find(|it| it.partition == check.index);
            let code = partition.and_then(|it| ErrorCode::from_code(it.error_code));
            code.unwrap_or(ErrorCode::UnknownServerError)
        };
        Ok(gathered.iter().map(code).collect())
    }
}

impl Shards<GroupShard> {
    /// Returns when no other ISR member knows a newer leader of the partition for `key`.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if a member knows a newer leader, or if a member did not respond in time.
    pub(crate) async fn confirm_leadership(
        &self,
        coordinators: &Arc<Coordinators>,
        key: &str,
    ) -> Result<(), ErrorCode> {
        let deadline = Instant::now() + GroupShard::commit_wait(&coordinators.node.config.settings);
        let mut confirmed = BTreeSet::new();
        loop {
            let partition = self.partition_for(coordinators, key)?;
            // A member of the ELR could be elected too, and may be down for long.
            let mut is_confirmed = !partition.give_up_elr()?;
            let (epoch, others) =
                partition.with_log(|_, state| (state.leader_epoch(), state.others_in_isr()))?;
            let index = partition.index;
            let pending: Vec<_> = others
                .into_iter()
                .filter(|id| !confirmed.contains(&(epoch, *id)))
                .map(|id| (id, Gathering::send(coordinators, id, LeadershipCheck { index, epoch })))
                .collect();
            for (id, response) in pending {
                match tokio::time::timeout_at(deadline, response.response()).await {
                    Ok(Ok(ErrorCode::FencedLeaderEpoch)) => return Err(ErrorCode::NotCoordinator),
                    // The member follows this leader, or does not know this leader epoch yet.
                    Ok(Ok(_)) => {
                        confirmed.insert((epoch, id));
                    }
                    Ok(Err(_)) | Err(_) => is_confirmed = false,
                }
            }
            if is_confirmed {
                return Ok(());
            }
            let retry_at = (Instant::now() + RETRY).min(deadline);
            // A dead member soon leaves the ISR.
            let _either = tokio::time::timeout_at(retry_at, self.metadata_changed()).await;
            if Instant::now() >= deadline {
                return Err(ErrorCode::NotCoordinator);
            }
        }
    }
}

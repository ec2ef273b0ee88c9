//! A follower whose leader lacks committed records asks the controller to lead instead.
//!
//! It must not ask if that leader may have committed other records since. Then there are two histories, and only
//! an operator can choose. See `docs/decisions/0012-who-may-lead-after-a-crash.md`.

use std::sync::Arc;
use std::time::Duration;

use kalda_metadata::PartitionRegistration;
use kalda_net::task::spawn_local;
use kalda_partitions::HostedPartition;
use kalda_protocol::messages::alter_partition::{
    AlterPartitionRequest, RequestPartitionData, RequestTopicData,
};
use kalda_replication::{CommittedAtRisk, FetchPosition};

use super::Replicas;
use super::other_replica::OtherReplica;
use crate::node::pauses::Pauses;

/// The first pause between two attempts. It doubles up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A follower that has stopped after the fetch `asked`.
struct Stopped {
    replicas: Arc<Replicas>,
    hosted: Arc<HostedPartition>,
    asked: FetchPosition,
    risk: CommittedAtRisk,
    /// The leader has other records at the offsets that it lacked.
    has_forked: bool,
}

/// Starts a task that ends with the leader epoch, or when the operator accepts the loss.
pub(super) fn replace(
    replicas: &Arc<Replicas>,
    hosted: &Arc<HostedPartition>,
    asked: FetchPosition,
    risk: CommittedAtRisk,
) {
    let leader = asked.leader;
    tracing::error!(
        "{}-{} is no longer copied from broker {leader}: {risk}. This broker keeps the records, and asks to lead. If broker {leader} stays the leader, start all other replicas and stop it: that deletes nothing. Only to give up the records, set unclean.leader.election.enable=true for the topic",
        hosted.topic,
        hosted.index
    );
    let (replicas, hosted) = (Arc::clone(replicas), Arc::clone(hosted));
    spawn_local(async move {
        let node = Arc::clone(&replicas.node);
        let stopped = Stopped { replicas, hosted, asked, risk, has_forked: false };
        tokio::select! {
            biased;
            () = node.stopping() => {}
            () = stopped.run() => {}
        }
    });
}

impl Stopped {
    async fn run(mut self) {
        let epoch = self.asked.leader_epoch;
        let mut pauses = Pauses::new(PAUSE_MIN, PAUSE_MAX);
        while self.hosted.with_state_async(|_, state| state.leader_epoch()).await == Some(epoch) {
            if self.hosted.resume_if_loss_is_allowed().await {
                return self.replicas.fetchers.on_partitions_changed(&[self.hosted]);
            }
            if let Some(known) = self.replicas.registration_of(&self.hosted)
                && known.leader_epoch == epoch
                && self.loses_nothing(&known).await
            {
                self.ask_to_lead(&known).await;
            }
            tokio::time::sleep(pauses.next()).await;
        }
    }

    /// Whether this replica has all records that the leader has committed.
    async fn loses_nothing(&mut self, known: &PartitionRegistration) -> bool {
        let id = self.replicas.node.id;
        // The high watermark does not move without a member of the ISR, nor while there is an ELR.
        if known.isr.contains(&id) || known.elr.contains(&id) {
            return true;
        } else if self.has_forked || !known.elr.is_empty() {
            return false;
        }
        let (cluster, hosted, broker) = (&*self.replicas.cluster, &*self.hosted, known.leader);
        let leader = OtherReplica { cluster, hosted, broker, leader_epoch: known.leader_epoch };
        let Ok(end) = leader.log_end().await else { return false };
        self.has_forked = end > self.risk.leader_end;
        if self.has_forked {
            tracing::error!(
                "{}-{}: broker {broker} stays the leader, because it has accepted other records from offset {} on. Copy this replica's directory in {}; `kalda topic import --log-dir` reads the copy into another topic. Then set unclean.leader.election.enable=true for the topic until this replica is in sync",
                hosted.topic,
                hosted.index,
                self.risk.leader_end,
                hosted.directory().shown_path()
            );
        }
        !self.has_forked
    }

    async fn ask_to_lead(&self, known: &PartitionRegistration) {
        let Replicas { node, cluster, .. } = &*self.replicas;
        let partitions = vec![RequestPartitionData {
            partition_index: self.hosted.index,
            leader_epoch: known.leader_epoch.0,
            partition_epoch: known.partition_epoch.0,
            kalda_replaces_leader: true,
            ..RequestPartitionData::default()
        }];
        let request = AlterPartitionRequest {
            broker_id: node.id.0,
            broker_epoch: node.epoch().0,
            topics: vec![RequestTopicData { topic_id: self.hosted.topic_id, partitions }],
        };
        let Ok(response) = cluster.controller_channel.call(cluster, &request).await else { return };
        if response.topics.iter().flat_map(|it| &it.partitions).any(|it| it.error_code == 0) {
            tracing::warn!(
                "{}-{}: this broker leads instead of broker {}, which lacked committed records",
                self.hosted.topic,
                self.hosted.index,
                known.leader
            );
        }
    }
}

//! ISR changes (`AlterPartitionManager`): collects them from the partitions that this broker leads,
//! and sends them to the controller in one request at a time. Also checks regularly for lagging
//! replicas.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_env::LogLimit;
use kalda_model::{BrokerId, CollectTree as _, LeaderEpoch, PartitionEpoch, TopicId};
use kalda_partitions::hosted::{HostedPartition, Registered};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, RequestPartitionData,
    RequestTopicData, ResponsePartitionData,
};
use kalda_replication::{AlterRefused, AlterResponse, Proposal};
use tokio::time::Instant;

use crate::node::Node;
use crate::replicas::Replicas;

/// The pause before a request without a response is repeated.
const RETRY: Duration = Duration::from_millis(50);
/// When to check again after a response of the controller. A partition that waits for one proposes
/// nothing else. And after a refusal, the controller may know by then that the replica is back.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// The maximum number of partitions in one request. The controller makes one decision about it, and
/// cannot serve the quorum meanwhile.
const PARTITIONS_PER_REQUEST: usize = 1_000;
/// The number of partitions to check before other tasks get a turn.
const PARTITIONS_PER_TURN: usize = 256;

/// Runs until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let lag_ms_max = replicas.node.config.settings.broker_wide.lag_time_max_ms;
    let every = Duration::from_millis(u64::try_from(lag_ms_max / 2).unwrap_or(0)).max(RETRY);
    let mut look_at = Instant::now() + every;
    let failed = LogLimit::default();
    loop {
        tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            () = replicas.isr_changes.changed() => {}
            // The check also acknowledges the producers that have waited for a lease.
            () = replicas.cluster.leases.granted() => look_at = Instant::now(),
            () = tokio::time::sleep_until(look_at) => {}
        }
        let is_asked = replicas.isr_changes.take_look_due();
        if is_asked || Instant::now() >= look_at {
            look_at = Instant::now() + every;
            look(&replicas).await;
        }
        match propose(&replicas, &failed).await {
            Outcome::Idle => {}
            Outcome::Responded => look_at = look_at.min(Instant::now() + LOOK_AGAIN),
            Outcome::Unknown => {
                tokio::select! {
                    biased;
                    () = replicas.node.stopping() => return,
                    () = tokio::time::sleep(RETRY) => {}
                }
            }
        }
    }
}

/// Checks every partition that has followers.
async fn look(replicas: &Arc<Replicas>) {
    let image = replicas.node.image();
    let now_ms = replicas.node.clock.monotonic_ms();
    for (number, partition) in replicas.partitions.all().into_iter().enumerate() {
        partition.on_tick(&Registered(&image), now_ms);
        if number % PARTITIONS_PER_TURN == PARTITIONS_PER_TURN - 1 {
            tokio::task::yield_now().await;
        }
    }
}

/// The result of a request.
enum Outcome {
    /// There was nothing to send.
    Idle,
    /// The controller has responded to all changes.
    Responded,
    /// The result is unknown. The request must be repeated.
    Unknown,
}

/// A partition, its proposal, and the size of its ISR before.
type Proposed = (Arc<HostedPartition>, Proposal, usize);

/// Sends all ready changes to the controller.
async fn propose(replicas: &Arc<Replicas>, failed: &LogLimit) -> Outcome {
    let ready = replicas.isr_changes.take(PARTITIONS_PER_REQUEST);
    let epoch = replicas.node.epoch();
    let with_proposal = |partition: Arc<HostedPartition>| {
        let proposal = partition.take_proposal(epoch)?;
        let before = partition.with_log(|_, state| state.isr().len()).unwrap_or(proposal.isr.len());
        Some(((partition.topic_id, partition.index), (partition, proposal, before)))
    };
    let proposed: BTreeMap<(TopicId, i32), Proposed> =
        ready.into_iter().filter_map(with_proposal).collect_tree();
    if proposed.is_empty() {
        return Outcome::Idle;
    }
    let request = request(&replicas.node, &proposed);
    let result = replicas.cluster.controller_channel.call(&replicas.cluster, &request).await;
    let responses = match &result {
        Ok(response) => by_partition(response),
        Err(error) => {
            if failed.due(replicas.node.clock.monotonic_ms()).is_some() {
                tracing::warn!("the controller did not respond to a change of ISRs: {error}");
            }
            BTreeMap::new()
        }
    };
    let mut outcome = Outcome::Responded;
    for (id, (partition, proposal, before)) in proposed {
        let response = match responses.get(&id) {
            Some(response) => read(response),
            None => AlterResponse::Refused(AlterRefused::Unknown),
        };
        match &response {
            AlterResponse::Altered { isr, .. } => match isr.len().cmp(&before) {
                Ordering::Less => replicas.isr_changes.shrinks.add(1),
                Ordering::Greater => replicas.isr_changes.expands.add(1),
                Ordering::Equal => {}
            },
            AlterResponse::Refused(AlterRefused::Unknown) => outcome = Outcome::Unknown,
            AlterResponse::Refused(AlterRefused::NotDone | AlterRefused::Superseded) => {}
        }
        partition.on_alter_response(proposal.number, response);
    }
    outcome
}

fn request(node: &Node, proposed: &BTreeMap<(TopicId, i32), Proposed>) -> AlterPartitionRequest {
    let mut topics: Vec<RequestTopicData> = Vec::new();
    for ((topic_id, index), (_, proposal, _)) in proposed {
        let members = proposal
            .isr
            .iter()
            .map(|(id, epoch)| BrokerState { broker_id: id.0, broker_epoch: epoch.0 });
        let partition = RequestPartitionData {
            partition_index: *index,
            leader_epoch: proposal.leader_epoch.0,
            new_isr_with_epochs: members.collect(),
            // A leader that sends a change has recovered.
            leader_recovery_state: 0,
            partition_epoch: proposal.partition_epoch.0,
            ..RequestPartitionData::default()
        };
        match topics.last_mut().filter(|topic| topic.topic_id == *topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => {
                topics.push(RequestTopicData { topic_id: *topic_id, partitions: vec![partition] })
            }
        }
    }
    AlterPartitionRequest { broker_id: node.id.0, broker_epoch: node.epoch().0, topics }
}

fn by_partition(
    response: &AlterPartitionResponse,
) -> BTreeMap<(TopicId, i32), &ResponsePartitionData> {
    if response.error_code != ErrorCode::None.code() {
        let error = ErrorCode::from_code(response.error_code);
        let error = error.unwrap_or(ErrorCode::UnknownServerError);
        tracing::warn!("the controller refused a change of ISRs: {error}");
        return BTreeMap::new();
    }
    let topics = response.topics.iter();
    let partitions = topics.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| ((topic.topic_id, partition.partition_index), partition))
    });
    partitions.collect_tree()
}

fn read(response: &ResponsePartitionData) -> AlterResponse {
    let error = ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
    let refused = match error {
        ErrorCode::None => {
            return AlterResponse::Altered {
                leader_epoch: LeaderEpoch(response.leader_epoch),
                partition_epoch: PartitionEpoch(response.partition_epoch),
                isr: response.isr.iter().copied().map(BrokerId).collect(),
            };
        }
        ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => AlterRefused::NotDone,
        ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::InvalidRequest
        | ErrorCode::NewLeaderElected => AlterRefused::Superseded,
        _ => AlterRefused::Unknown,
    };
    AlterResponse::Refused(refused)
}

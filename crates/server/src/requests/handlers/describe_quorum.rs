//! DescribeQuorum (key 55, v0–2, KIP-836, KIP-853): the leader of the metadata quorum returns the
//! state of its replicas. Brokers forward the request to it.

use kalda_model::{BrokerId, CLUSTER_METADATA_TOPIC, MonotonicMs, Offset, Uuid, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, ReplicaState,
    ResponsePartitionData, ResponseTopicData,
};
use kalda_raft::quorum::ReplicaProgress;

use crate::cluster::peer::{Link, ask_active};
use crate::cluster::quorum::Description;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for DescribeQuorumRequest {
    async fn handle(self, cx: &RequestContext) -> DescribeQuorumResponse {
        let is_metadata = self.topics.len() == 1
            && self.topics[0].topic_name == CLUSTER_METADATA_TOPIC
            && self.topics[0].partitions.iter().all(|it| it.partition_index == 0);
        if !is_metadata {
            return failed(ErrorCode::UnknownTopicOrPartition, None);
        }
        if cx.broker.is_controller_listener(&cx.peer) {
            return here(cx).await;
        }
        let here = async || of_leader(here(cx).await);
        let there = async |link: Link| Ok(of_leader(link.call(&self).await?));
        match ask_active(&cx.broker.cluster, here, there).await {
            Ok(outcome) => outcome.response,
            Err(error) => failed(ErrorCode::RequestTimedOut, Some(error.to_string())),
        }
    }
}

/// Returns the response if it is from the leader.
fn of_leader(response: DescribeQuorumResponse) -> Option<DescribeQuorumResponse> {
    let mut parts = response.topics.iter().flat_map(|topic| &topic.partitions);
    let is_elsewhere = parts.any(|it| it.error_code == ErrorCode::NotLeaderOrFollower.code());
    (!is_elsewhere).then_some(response)
}

fn failed(error: ErrorCode, message: Option<String>) -> DescribeQuorumResponse {
    DescribeQuorumResponse {
        error_code: error.code(),
        error_message: message,
        ..DescribeQuorumResponse::default()
    }
}

async fn here(cx: &RequestContext) -> DescribeQuorumResponse {
    let Some(description) = cx.broker.cluster.quorum.describe().await else {
        return failed(ErrorCode::BrokerNotAvailable, None);
    };
    let mut part = ResponsePartitionData {
        leader_id: description.leader.map_or(-1, |leader| leader.0),
        leader_epoch: description.epoch.0,
        high_watermark: -1,
        ..ResponsePartitionData::default()
    };
    let mut nodes = Vec::new();
    if description.is_leader {
        cx.broker.cluster.quorum.call_roll();
        let wall_ms = cx.broker.node.clock.wall_ms();
        let state = |it: &ReplicaProgress| state(it, &description, wall_ms, cx.broker.node.id);
        let (voters, observers): (Vec<_>, Vec<_>) =
            description.replicas.iter().partition(|replica| replica.is_voter);
        part.high_watermark = description.high_watermark.0;
        part.current_voters = voters.into_iter().map(state).collect();
        part.observers = observers.into_iter().map(state).collect();
        nodes = voter_nodes(cx, &description);
    } else {
        part.error_code = ErrorCode::NotLeaderOrFollower.code();
    }
    DescribeQuorumResponse {
        topics: vec![ResponseTopicData {
            topic_name: CLUSTER_METADATA_TOPIC.to_owned(),
            partitions: vec![part],
        }],
        nodes,
        ..DescribeQuorumResponse::default()
    }
}

/// The state of a replica. The leader itself is always caught up.
fn state(
    replica: &ReplicaProgress,
    description: &Description,
    wall_ms: WallMs,
    leader: BrokerId,
) -> ReplicaState {
    let at = |ms: Option<MonotonicMs>| match ms {
        _ if replica.replica.id == leader => wall_ms.0,
        Some(ms) => (wall_ms - (description.now_ms - ms)).0,
        None => -1,
    };
    // Static voters have no directory ids, even if their fetches contain one (KIP-853).
    let voter = description.voters.voter(replica.replica.id).filter(|_| replica.is_voter);
    let key = voter.map_or(&replica.replica, |voter| &voter.key);
    ReplicaState {
        replica_id: key.id.0,
        replica_directory_id: key.directory.unwrap_or(Uuid::ZERO),
        log_end_offset: replica.end_offset.unwrap_or(Offset(-1)).0,
        last_fetch_timestamp: at(replica.last_fetch_ms),
        last_caught_up_timestamp: at(replica.last_caught_up_ms),
    }
}

fn voter_nodes(cx: &RequestContext, description: &Description) -> Vec<Node> {
    let mut nodes = Vec::new();
    for voter in description.voters.iter() {
        let mut listeners: Vec<_> = voter
            .endpoints
            .iter()
            .map(|endpoint| Listener {
                name: endpoint.listener.clone(),
                host: endpoint.host.clone(),
                port: endpoint.port,
            })
            .collect();
        let configured = description.addresses.iter().find(|(id, _)| *id == voter.key.id);
        if let Some((_, address)) = configured.filter(|_| listeners.is_empty()) {
            listeners.push(Listener {
                name: cx.broker.node.config.quorum.listener_names[0].clone(),
                host: address.host.clone(),
                port: address.port,
            });
        }
        nodes.push(Node { node_id: voter.key.id.0, listeners });
    }
    nodes
}

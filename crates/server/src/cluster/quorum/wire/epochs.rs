//! The common part of BeginQuorumEpoch and EndQuorumEpoch: the leader sends its epoch and its
//! address, and the response has the epoch of this node.

use kalda_client::HostPort;
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::begin_quorum_epoch::{
    LeaderEndpoint, NodeEndpoint, ResponsePartitionData, ResponseTopicData,
};
use kalda_raft::quorum::Request;

use super::errors::{TOPIC, check_cluster, code};
use crate::cluster::Cluster;

/// The fields of both responses.
pub(crate) struct EpochResponse {
    pub(crate) error_code: i16,
    pub(crate) topics: Vec<ResponseTopicData>,
    pub(crate) node_endpoints: Vec<NodeEndpoint>,
}

/// Passes the request to the quorum. `None` means that the request is empty, which is an error.
pub(crate) async fn handle(
    cluster: &Cluster,
    cluster_id: Option<&String>,
    leader_endpoints: &[LeaderEndpoint],
    request: Option<Request>,
) -> EpochResponse {
    let failed = |error: ErrorCode| EpochResponse {
        error_code: error.code(),
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    };
    if let Err(error) = check_cluster(&cluster.node, cluster_id) {
        return failed(error);
    }
    let Some(request) = request else { return failed(ErrorCode::InvalidRequest) };
    let names = &cluster.node.config.quorum.listener_names;
    let named = names
        .iter()
        .find_map(|name| leader_endpoints.iter().find(|it| it.name.eq_ignore_ascii_case(name)));
    if let Some(endpoint) = named.or(leader_endpoints.first())
        && let Request::BeginQuorumEpoch { leader, .. } | Request::EndQuorumEpoch { leader, .. } =
            &request
    {
        let address = HostPort { host: endpoint.host.clone(), port: endpoint.port };
        cluster.quorum.learn_address(*leader, address);
    }
    let Some(outcome) = cluster.quorum.ask(request).await else {
        return failed(ErrorCode::BrokerNotAvailable);
    };
    let leader_id = outcome.response.leader.map_or(BrokerId::NONE.0, |leader| leader.0);
    let part = ResponsePartitionData {
        partition_index: 0,
        error_code: code(outcome.response.refusal).code(),
        leader_id,
        leader_epoch: outcome.response.epoch.0,
    };
    let node = outcome.leader_address.map(|address| NodeEndpoint {
        node_id: leader_id,
        host: address.host,
        port: address.port,
    });
    EpochResponse {
        error_code: ErrorCode::None.code(),
        topics: vec![ResponseTopicData { topic_name: TOPIC.to_owned(), partitions: vec![part] }],
        node_endpoints: node.into_iter().collect(),
    }
}

/// The endpoints of this node for its messages as the leader.
pub(super) fn own_endpoints(cluster: &Cluster) -> Vec<LeaderEndpoint> {
    let own = cluster.controller_endpoints().into_iter();
    own.map(|(name, at)| LeaderEndpoint { name, host: at.host, port: at.port }).collect()
}

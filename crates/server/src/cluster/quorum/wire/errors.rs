//! Error codes of quorum messages, and other parts that the messages share.

use kalda_client::HostPort;
use kalda_model::{BrokerId, CLUSTER_METADATA_TOPIC};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::{begin_quorum_epoch, fetch_snapshot, vote};
use kalda_raft::quorum::Refusal;

use crate::cluster::peer::PeerError;
use crate::node::Node;

/// The topic of all quorum messages.
pub(super) const TOPIC: &str = CLUSTER_METADATA_TOPIC;

/// The error code of a refusal.
pub(crate) fn code(refusal: Option<Refusal>) -> ErrorCode {
    match refusal {
        None => ErrorCode::None,
        Some(Refusal::FencedLeaderEpoch) => ErrorCode::FencedLeaderEpoch,
        Some(Refusal::UnknownLeaderEpoch) => ErrorCode::UnknownLeaderEpoch,
        Some(Refusal::NotLeader) => ErrorCode::NotLeaderOrFollower,
        Some(Refusal::InvalidRequest | Refusal::NoMajority) => ErrorCode::InvalidRequest,
        Some(Refusal::InvalidVoterKey) => ErrorCode::InvalidVoterKey,
        Some(Refusal::SnapshotNotFound) => ErrorCode::SnapshotNotFound,
        Some(Refusal::PositionOutOfRange) => ErrorCode::PositionOutOfRange,
        Some(Refusal::RequestTimedOut) => ErrorCode::RequestTimedOut,
        Some(Refusal::DuplicateVoter) => ErrorCode::DuplicateVoter,
        Some(Refusal::VoterNotFound) => ErrorCode::VoterNotFound,
        Some(Refusal::UnsupportedVersion) => ErrorCode::UnsupportedVersion,
    }
}

/// The refusal for an error code of another replica.
///
/// # Errors
/// Replicas do not return this code, so the response must be ignored.
pub(super) fn refusal(code: i16) -> Result<Option<Refusal>, PeerError> {
    Ok(Some(match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => return Ok(None),
        Some(ErrorCode::FencedLeaderEpoch) => Refusal::FencedLeaderEpoch,
        Some(ErrorCode::UnknownLeaderEpoch) => Refusal::UnknownLeaderEpoch,
        Some(ErrorCode::NotLeaderOrFollower | ErrorCode::BrokerNotAvailable) => Refusal::NotLeader,
        Some(ErrorCode::InvalidVoterKey) => Refusal::InvalidVoterKey,
        Some(ErrorCode::SnapshotNotFound) => Refusal::SnapshotNotFound,
        Some(ErrorCode::PositionOutOfRange) => Refusal::PositionOutOfRange,
        Some(ErrorCode::InvalidRequest) => Refusal::InvalidRequest,
        other => {
            let error = other.unwrap_or(ErrorCode::UnknownServerError);
            let message = error.message().to_owned();
            return Err(PeerError::Client(kalda_client::Error::Api { code: error, message }));
        }
    }))
}

/// Checks the cluster id of a request, if it has one.
pub(crate) fn check_cluster(node: &Node, named: Option<&String>) -> Result<(), ErrorCode> {
    match named {
        Some(id) if *id != node.cluster_id => Err(ErrorCode::InconsistentClusterId),
        _ => Ok(()),
    }
}

/// The id and address of a node, in any message that has them.
pub(super) trait NodeAddress {
    fn address(&self) -> (BrokerId, HostPort);
}

macro_rules! node_addresses {
    ($($message:ident),*) => {
        $(impl NodeAddress for $message::NodeEndpoint {
            fn address(&self) -> (BrokerId, HostPort) {
                let (host, port) = (self.host.clone(), self.port);
                (BrokerId(self.node_id), HostPort { host, port })
            }
        })*
    };
}

node_addresses!(vote, begin_quorum_epoch, fetch_snapshot);

pub(super) fn endpoints(nodes: &[impl NodeAddress]) -> Vec<(BrokerId, HostPort)> {
    nodes.iter().map(NodeAddress::address).collect()
}

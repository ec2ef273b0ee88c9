//! Keeps this node and its elections apart from another history of its cluster.
//!
//! Raft compares logs by epochs and offsets, and controllers on empty or old disks repeat both. So a node asks a
//! controller for its life before it fetches, requests a vote, or announces that it leads. The logs of partitions
//! repeat them too, so a follower asks its leader.

use kalda_client::HostPort;
use kalda_extensions::state::life::{self, Life, Relation};
use kalda_model::{BrokerId, LeaderEpoch, Offset};
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_raft::quorum::{FetchRequest, OffsetAndEpoch, ReplicaKey, Request};

use super::wire;
use crate::cluster::Cluster;
use crate::cluster::broker_lifecycle::describe_quorum;
use crate::cluster::peer::{Link, PeerError};
use crate::node::start_error::RUNBOOK;

/// `EndpointType.CONTROLLER`.
const CONTROLLERS: i8 = 2;

/// What the history of a controller is to that of this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Compared {
    /// It contains this node's, or the controller will never tell, as Apache Kafka.
    Settled,
    /// The controller is behind, and may still continue in another way.
    Open,
    /// It is another one.
    Other,
}

pub(crate) async fn compare(cluster: &Cluster, link: &Link) -> Result<Compared, PeerError> {
    let Some(own) = cluster.history.life(&cluster.node) else { return Ok(Compared::Open) };
    if !link.version::<DescribeClusterRequest>().is_ok_and(|version| version >= 1) {
        return Ok(Compared::Settled);
    }
    let request = DescribeClusterRequest {
        endpoint_type: CONTROLLERS,
        kalda_query: life::QUERY.to_owned(),
        ..DescribeClusterRequest::default()
    };
    let text = link.call(&request).await?.kalda_result;
    Ok(match Life::parse(&text) {
        None if text.is_empty() => Compared::Settled,
        Some(other) if own.contradicts(&other) => Compared::Other,
        Some(other) if other.relation_to(&own.stamp()) == Relation::Past => Compared::Settled,
        Some(_) | None => Compared::Open,
    })
}

/// Sends a leader a fetch that no log matches. It then lists this node as an observer without a log end, which
/// `cluster health` reports: the other history may not know the node at all. Returns whether the controller leads.
pub(super) async fn object(cluster: &Cluster, link: &Link) -> Result<bool, PeerError> {
    let described = link.call(&describe_quorum()).await?;
    let mut parts = described.topics.iter().flat_map(|topic| &topic.partitions);
    let led = parts.find(|part| part.error_code == 0);
    let epoch = LeaderEpoch(led.map_or(0, |it| it.leader_epoch));
    // The fetch of a voter would keep that leader in office.
    let is_observer = led
        .is_some_and(|led| led.current_voters.iter().all(|it| it.replica_id != cluster.node.id.0));
    let id = if is_observer { cluster.node.id } else { BrokerId::NONE };
    let fetch = Request::Fetch(FetchRequest {
        replica: ReplicaKey { id, directory: None },
        epoch,
        end: OffsetAndEpoch { epoch, offset: Offset(i64::MAX) },
        high_watermark: Offset::ZERO,
        wait_ms_max: 0,
    });
    // This fails if the controller has another cluster id, which is no reason to stop.
    wire::send(cluster, link, led.map_or(BrokerId::NONE, |it| BrokerId(it.leader_id)), &fetch)
        .await?;
    Ok(led.is_some())
}

/// Neither history may have a majority. Then no node ends, and only this line names the way out.
pub(super) fn warn(cluster: &Cluster, address: &HostPort) {
    let own = cluster.history.newest(&cluster.node);
    tracing::warn!(
        "the controller at {address} has another history of this cluster than this node ({} topics at offset {}), so neither votes for the other or follows it. Mount the right volumes and start all controllers, or choose a history with `kalda storage rejoin --metadata` ({RUNBOOK})",
        own.topics,
        own.offset
    );
}

/// The line with which this node ends. `sign` is how it has noticed.
pub(super) fn refusal(cluster: &Cluster, sign: &str) -> String {
    let own = cluster.history.newest(&cluster.node);
    format!(
        "the controllers have another history of this cluster than this node, which keeps its metadata ({} topics at offset {}): {sign}. If a node has started without its volume or on an old copy, mount the right one. Otherwise choose a history with `kalda storage rejoin --metadata` ({RUNBOOK})",
        own.topics, own.offset
    )
}

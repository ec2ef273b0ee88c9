//! Keeps this node from fetching metadata of another history of its cluster.
//!
//! Raft compares logs by epochs and offsets, and controllers on empty or old disks repeat both. So a node asks a
//! controller for its life before it fetches.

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
pub(super) enum Compared {
    /// It contains this node's, or the controller will never tell, as Apache Kafka.
    Settled,
    /// The controller is behind, and may still continue in another way.
    Open,
    /// It is another one, but the controller does not lead.
    Other,
    /// It is another one, and the controller leads.
    OtherLeads,
}

pub(super) async fn compare(cluster: &Cluster, link: &Link) -> Result<Compared, PeerError> {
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
        Some(other) if own.contradicts(&other) => object(cluster, link).await?,
        Some(other) if other.relation_to(&own.stamp()) == Relation::Past => Compared::Settled,
        Some(_) | None => Compared::Open,
    })
}

/// Sends a leader a fetch that no log matches. It then lists this node as an observer without a log end, which
/// `cluster health` reports: the other history may not know the node at all.
async fn object(cluster: &Cluster, link: &Link) -> Result<Compared, PeerError> {
    let described = link.call(&describe_quorum()).await?;
    let mut parts = described.topics.iter().flat_map(|topic| &topic.partitions);
    let Some(led) = parts.find(|part| part.error_code == 0) else { return Ok(Compared::Other) };
    let epoch = LeaderEpoch(led.leader_epoch);
    // The fetch of a voter would keep that leader in office.
    let is_voter = led.current_voters.iter().any(|it| it.replica_id == cluster.node.id.0);
    let id = if is_voter { BrokerId::NONE } else { cluster.node.id };
    let fetch = Request::Fetch(FetchRequest {
        replica: ReplicaKey { id, directory: None },
        epoch,
        end: OffsetAndEpoch { epoch, offset: Offset(i64::MAX) },
        high_watermark: Offset::ZERO,
        wait_ms_max: 0,
    });
    // This fails if the controller has another cluster id, which is no reason to stop.
    wire::send(cluster, link, BrokerId(led.leader_id), &fetch).await?;
    Ok(Compared::OtherLeads)
}

/// The line with which this node ends. `sign` is how it has noticed.
pub(super) fn refusal(cluster: &Cluster, sign: &str) -> String {
    let own = cluster.history.newest(&cluster.node);
    format!(
        "the controllers have another history of this cluster than this node, which keeps its metadata ({} topics at offset {}): {sign}. If a node has started without its volume or on an old copy, mount the right one. Otherwise choose a history with `kalda storage rejoin --metadata` ({RUNBOOK})",
        own.topics, own.offset
    )
}

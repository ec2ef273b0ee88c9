//! Requests of this node to other nodes, over the same protocol as clients.
//!
//! Used by all code that communicates with other brokers or the controllers. Connections are opened
//! when they are first needed, and again after they broke. The caller decides whether a request may
//! be repeated.

mod channel;
mod link;
pub(crate) mod lookups;
mod probe;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_model::BrokerId;
use kalda_protocol::{ApiKey, ErrorCode, Request};
use tokio::sync::Mutex;

use crate::cluster::Cluster;
use crate::cluster::quorum::other_history::{self, Compared};
pub(crate) use channel::{Active, ActiveController, ControllerChannel, ask_active};
pub(crate) use link::{Link, PeerListener};
pub(crate) use probe::{Gone, look_at, watch_over};

/// Why a request to another node failed.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub(crate) enum PeerError {
    /// The metadata has no address of the broker: it is not registered, or lacks the listener.
    #[error("the address of broker {0} is not known")]
    Unknown(BrokerId),
    /// The connection broke, the request timed out, or the response was invalid.
    #[error(transparent)]
    Client(#[from] kalda_client::Error),
    /// No controller was active in time.
    #[error(
        "no controller is active; `kalda metadata-quorum describe --status` shows which voters are missing"
    )]
    NoController,
    /// The broker has started with controllers on empty or old disks, or this node has.
    #[error("it has another history of this cluster than this node")]
    OtherHistory,
}

impl PeerError {
    /// The error code in the other node's response, if there was one.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Client(error) => error.code(),
            Self::Unknown(_) | Self::NoController | Self::OtherHistory => None,
        }
    }
}

/// A connection to another broker. A broker responds in order, so each kind of request that waits for replicas has its
/// own. A verification waits for markers, and they must never be in line behind it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Lane {
    /// Requests that the broker answers from what it has.
    Queries,
    Verifications,
    Markers,
    ShareStates,
    DeadLetters,
}

impl Lane {
    fn of(api: ApiKey) -> Self {
        match api {
            ApiKey::AddPartitionsToTxn => Self::Verifications,
            ApiKey::WriteTxnMarkers => Self::Markers,
            ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState
            | ApiKey::ReadShareGroupStateSummary => Self::ShareStates,
            ApiKey::Produce => Self::DeadLetters,
            _ => Self::Queries,
        }
    }
}

/// Holds the connection of a lane, once it is open.
type LinkSlot = Arc<Mutex<Option<Link>>>;

/// The shared connections to the other brokers.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// Each connection has its own lock, so that an unresponsive broker does not delay requests to
    /// the other brokers.
    links: parking_lot::Mutex<BTreeMap<(BrokerId, Lane), LinkSlot>>,
    /// The hosts of nodes to which this node has had a connection.
    reached: parking_lot::Mutex<BTreeSet<String>>,
    lookups: lookups::Lookups,
}

impl Peers {
    fn on_reached(&self, host: &str) {
        let mut reached = self.reached.lock();
        if !reached.contains(host) {
            reached.insert(host.to_owned());
        }
    }

    /// Whether this node has had a connection to a node at `host`.
    pub(crate) fn has_reached(&self, host: &str) -> bool {
        self.reached.lock().contains(host)
    }

    /// Sends a request to the broker `to`, at its address in the current metadata.
    pub(crate) async fn call<R: Request>(
        &self,
        cluster: &Cluster,
        to: BrokerId,
        request: &R,
    ) -> Result<R::Response, PeerError> {
        let link = self.link(cluster, to, Lane::of(R::KEY)).await?;
        link.call(request).await
    }

    /// The connection to `to`. Opens one if there is none, or if the broker's address has changed.
    async fn link(&self, cluster: &Cluster, to: BrokerId, lane: Lane) -> Result<Link, PeerError> {
        let image = cluster.node.image();
        let endpoint = image.brokers.get(&to).and_then(|peer| cluster.inter_broker_endpoint(peer));
        let endpoint = endpoint.ok_or(PeerError::Unknown(to))?;
        // Locked while it opens, so that concurrent callers wait for the same connection.
        let slot = Arc::clone(self.links.lock().entry((to, lane)).or_default());
        let mut known = slot.lock().await;
        if let Some(link) = &*known
            && link.is_open()
            && link.leads_to(&endpoint.host, endpoint.port)
        {
            return Ok(link.clone());
        }
        let link =
            Link::open(cluster, &endpoint.host, endpoint.port, PeerListener::Brokers).await?;
        // The batches and offsets of another history would pass for those of this one.
        if other_history::compare(cluster, &link).await? == Compared::Other {
            return Err(PeerError::OtherHistory);
        }
        *known = Some(link.clone());
        Ok(link)
    }
}

//! The event loop that keeps a node in its cluster: the quorum, the controller's listeners and the heartbeat.
//!
//! An append is a write to the page cache, and even that can block. So nothing here may write a file or lock a
//! partition.

use std::sync::Arc;

use kalda_net::Listener;
use kalda_partitions::open_files::Shares;
use tokio::sync::oneshot;

use super::listener::ConnectionLimits;
use super::shard::{self, Shard};
use super::spawn_essential;
use crate::cluster::peer::lookups;
use crate::cluster::quorum::{QuorumLoop, QuorumParts};
use crate::cluster::{broker_lifecycle, disk_watch};
use crate::requests::broker::Broker;

/// A bound listener, with its index in the node's listeners.
pub(super) type Socket = (usize, Box<dyn Listener>);

/// The parts of that event loop.
pub(super) struct Control {
    pub(super) sockets: Vec<Socket>,
    pub(super) quorum: QuorumParts,
    /// Completes when the broker is unfenced for the first time.
    pub(super) serving: oneshot::Receiver<()>,
}

impl Control {
    /// Runs until the node stops and the last responses are sent.
    pub(super) async fn run(self, broker: Arc<Broker>) {
        let (handle, shard) = Shard::new();
        // Connections of other nodes to the controller are not limited by the number of clients.
        let limits = ConnectionLimits::new(Shares::of(usize::MAX));
        for (number, socket) in self.sockets {
            let accept = shard::accept(
                Arc::clone(&broker),
                number,
                socket,
                Arc::clone(&limits),
                vec![handle.clone()],
            );
            spawn_essential(&broker, "an acceptor of the controller", accept);
        }
        let cluster = Arc::clone(&broker.cluster);
        spawn_essential(&broker, "the lookups of other nodes", lookups::run(Arc::clone(&cluster)));
        spawn_essential(
            &broker,
            "the metadata quorum",
            QuorumLoop::run(Arc::clone(&cluster), self.quorum),
        );
        spawn_essential(&broker, "the watch over the disks", disk_watch::run(Arc::clone(&cluster)));
        spawn_essential(&broker, "the broker's heartbeat", async move {
            if self.serving.await.is_ok() {
                broker_lifecycle::run(cluster).await;
            }
        });
        shard.run(broker).await;
    }
}

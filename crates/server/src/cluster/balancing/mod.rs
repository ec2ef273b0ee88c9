//! Runs the balancer while this node is the active controller.
//!
//! The balancer visits all partitions, so it runs on another thread. The controller's loop only gets the
//! few moves that begin.

mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_controller::balance::{Balancer, Move};
use kalda_metadata::BalanceNote;
use kalda_model::BrokerId;
use kalda_protocol::messages::broker_heartbeat::LoadReport;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::cluster::peer::Active;

/// How often the balancer looks at moves in progress.
const BUSY_INTERVAL: Duration = Duration::from_millis(500);

/// What the tasks of a node hand to each other for the balancer.
#[derive(Debug, Default)]
pub(crate) struct Balancing {
    /// The report of this broker, until a heartbeat takes it.
    pub(crate) outgoing: Mutex<Option<LoadReport>>,
    /// The newest report of each broker, until the balancer takes it.
    pub(crate) incoming: Mutex<BTreeMap<BrokerId, LoadReport>>,
    shown: Mutex<Option<status::Shown>>,
}

/// Runs until the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let interval = cluster.node.config.settings.controller.load_interval;
    let mut balancer = None;
    loop {
        let image = cluster.node.image();
        let is_busy = image.balance_notes().any(|(it, _)| matches!(it, BalanceNote::Moving(..)));
        drop(image);
        tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            () = sleep(if is_busy { BUSY_INTERVAL.min(interval) } else { interval }) => {}
        }
        balancer = match cluster.active_controller.get() {
            Active::Here(_) => step(&cluster, balancer.unwrap_or_default()).await,
            Active::At(..) | Active::Unknown => None,
        };
        if balancer.is_none() {
            cluster.balancing.shown.lock().take();
            cluster.balancing.incoming.lock().clear();
        }
    }
}

/// Returns `None` if the balancer must begin again.
async fn step(cluster: &Arc<Cluster>, balancer: Balancer) -> Option<Balancer> {
    let (mut balancer, moves) = match cluster.node.image().brokers.len() {
        ..2 => (Balancer::default(), Vec::new()),
        2.. => poll_moves(cluster, balancer).await?,
    };
    let decided = cluster
        .controller
        .decide(|with| with.controller.balance(moves, with.sessions, with.wall_ms));
    let decided = decided.await.ok()?;
    cluster.node.published(decided.end).await;
    let image = cluster.node.image();
    for started in &decided.response {
        let (topic, index) = (status::name(&image, started.partition.0), started.partition.1);
        let (from, to) = (status::numbers(&started.from), status::numbers(&started.to));
        tracing::info!(
            "the balancer moves {topic}-{index} from {from:?} to {to:?} ({})",
            started.reason()
        );
    }
    balancer.on_started(&decided.response, cluster.node.clock.monotonic_ms());
    Some(balancer)
}

async fn poll_moves(
    cluster: &Arc<Cluster>,
    mut balancer: Balancer,
) -> Option<(Balancer, Vec<Move>)> {
    let (shared, (sender, polled)) = (Arc::clone(cluster), oneshot::channel());
    let poll = move || {
        let Cluster { node, balancing, .. } = &*shared;
        let (image, now_ms) = (node.image(), node.clock.monotonic_ms());
        let reports = std::mem::take(&mut *balancing.incoming.lock());
        reports.into_iter().for_each(|(id, report)| balancer.on_report(id, report, now_ms));
        let moves = balancer.poll_moves(&node.controller_on(&image), now_ms, node.clock.wall_ms());
        *balancing.shown.lock() = Some(status::of_plan(&balancer, &image));
        drop(shared);
        let _node_stops = sender.send((balancer, moves));
    };
    if let Err(error) = cluster.node.threads.run("kalda-balance", Box::new(poll)) {
        tracing::warn!(%error, "cannot start a thread for the balancer");
    }
    polled.await.ok()
}

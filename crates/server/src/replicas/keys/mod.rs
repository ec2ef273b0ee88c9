//! The thread that erases records and builds key indexes. Erasures come first.
//!
//! It holds a partition's lock only to plan and to swap in a segment. It never waits for a compaction or
//! a move, but tries again.

pub(crate) mod index;
mod sweep;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kalda_env::{Ended, Next, Worker};
use kalda_extensions::settings::ERASE_ORDERS;
use kalda_extensions::state::erasure::Order;
use kalda_metadata::{ConfigResource, Image};
use kalda_model::MonotonicMs;
use kalda_partitions::HostedPartition;
use kalda_tier::PartitionKey;
use parking_lot::Mutex;

use crate::replicas::Replicas;
use index::Indexer;
use sweep::Step;

/// The time between two looks for segments without an index, and the pause after a failed sweep.
const INDEX_EVERY: Duration = Duration::from_secs(5);
/// The pause after a sweep that was blocked.
const SWEEP_AGAIN: Duration = Duration::from_millis(500);

/// The handle of the thread. Each lock is held alone.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    worker: Mutex<Option<Box<dyn Worker>>>,
    is_stopping: AtomicBool,
    /// The partitions whose erasures have changed since the thread's last look.
    ordered: Mutex<Vec<Arc<HostedPartition>>>,
    /// The partitions whose indexes the thread must check and complete.
    searched: Mutex<BTreeSet<PartitionKey>>,
    /// The partitions in which a lookup has removed a damaged index.
    damaged: Mutex<BTreeSet<PartitionKey>>,
}

/// The state of the thread.
struct Rounds {
    replicas: Arc<Replicas>,
    sweeping: Vec<Arc<HostedPartition>>,
    indexer: Indexer,
    index_at_ms: MonotonicMs,
}

/// The open erasures of a topic.
pub(crate) fn orders_of(image: &Image, topic: &str) -> Vec<Order> {
    let setting = image.configs.value(&ConfigResource::topic(topic), ERASE_ORDERS);
    setting.map(Order::list).unwrap_or_default()
}

/// The id of the receipt for what an erasure has removed from the tier. It is in the leader's log directory.
pub(crate) fn tier_receipt(id: u64) -> u64 {
    !id
}

impl Keys {
    /// Starts the thread.
    pub(crate) fn start(replicas: &Arc<Replicas>) {
        let mut rounds = Rounds {
            replicas: Arc::clone(replicas),
            sweeping: Vec::new(),
            indexer: Indexer::default(),
            index_at_ms: replicas.node.clock.monotonic_ms() + INDEX_EVERY,
        };
        match replicas.node.threads.repeat("kalda-keys", Box::new(move || rounds.pass())) {
            Ok(worker) => *replicas.keys.worker.lock() = Some(worker),
            Err(error) => replicas.node.stop.ask(Some(format!("no thread for erasures: {error}"))),
        }
    }

    /// Stops the thread and waits for it: a log must not be closed while a segment is swapped in.
    pub(crate) fn finish(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        let Some(worker) = self.worker.lock().take() else { return };
        worker.waker().wake();
        if worker.join() == Ended::Panicked {
            tracing::error!("the thread for erasures and key indexes panicked");
        }
    }

    /// Gives a replica the orders of its topic. Called before it serves, and before the node publishes
    /// metadata with new orders.
    pub(crate) fn on_orders(&self, hosted: &Arc<HostedPartition>, orders: &[Order]) {
        let own = orders.iter().filter_map(|it| Some((it.id, it.selection(hosted.index)?)));
        if hosted.on_erasures(own.collect()) {
            self.ordered.lock().push(Arc::clone(hosted));
            self.worker.lock().iter().for_each(|worker| worker.waker().wake());
        }
    }

    fn has_orders(&self) -> bool {
        !self.ordered.lock().is_empty()
    }

    /// A client has looked for a key. From now on, the partition's active segment gets an index too.
    pub(crate) fn on_searched(&self, hosted: &HostedPartition) {
        self.searched.lock().insert((hosted.topic_id, hosted.index));
    }

    /// A lookup has removed a damaged index.
    pub(crate) fn on_damaged(&self, hosted: &HostedPartition) {
        self.damaged.lock().insert((hosted.topic_id, hosted.index));
    }
}

impl Replicas {
    fn are_keys_stopping(&self) -> bool {
        self.keys.is_stopping.load(Ordering::Relaxed) || self.node.is_stopping()
    }
}

impl Rounds {
    fn pass(&mut self) -> Next {
        let replicas = &*self.replicas;
        if replicas.are_keys_stopping() {
            return Next::Never;
        }
        for hosted in std::mem::take(&mut *replicas.keys.ordered.lock()) {
            sweep::remove_receipts(&hosted);
            self.sweeping.retain(|other| !Arc::ptr_eq(other, &hosted));
            self.sweeping.push(hosted);
        }
        self.sweeping.sort_by_key(|hosted| (hosted.topic_id, hosted.index));
        let best = self.sweeping.iter().map(|hosted| sweep::step(replicas, hosted)).max();
        self.sweeping.retain(|hosted| hosted.awaits_sweep());
        if best.is_some() {
            replicas.node.announce();
        }
        if best == Some(Step::Progress) {
            return Next::Now;
        }
        let clock = &replicas.node.clock;
        if clock.monotonic_ms() >= self.index_at_ms {
            // An erasure that is blocked gets its turn between two segments.
            let until_ms = clock.monotonic_ms() + SWEEP_AGAIN;
            let is_over = || !self.sweeping.is_empty() && clock.monotonic_ms() > until_ms;
            self.indexer.pass(replicas, &is_over);
            self.index_at_ms = clock.monotonic_ms() + INDEX_EVERY;
        }
        Next::After(if best == Some(Step::Blocked) { SWEEP_AGAIN } else { INDEX_EVERY })
    }
}

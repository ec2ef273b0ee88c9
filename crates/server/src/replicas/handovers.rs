//! The partitions whose leader is changing on purpose: their time limits, and what waits for their end.
//!
//! `crates/partitions/src/hosted/handover.rs` has the rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kalda_metadata::{BrokerRegistration, Image, TopicImage};
use kalda_model::BrokerId;
use kalda_partitions::HostedPartition;
use kalda_partitions::hosted::Succession;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::config::settings::InternalTopic;
use crate::replicas::Replicas;

/// The pause between two checks of the time limits.
const TICK: Duration = Duration::from_millis(20);

/// The replicas on this broker that have begun a handover.
#[derive(Debug, Default)]
pub(crate) struct Handovers {
    open: Mutex<Vec<Arc<HostedPartition>>>,
    /// Whether `open` has any. Each Produce request reads it.
    has_open: AtomicBool,
    begun: Notify,
    ended: Notify,
}

/// How a partition of `topic` gets from its leader in the image `before` to that in `image`.
pub(crate) fn succession(
    before: &Image,
    image: &Image,
    topic: &TopicImage,
    index: i32,
) -> Succession {
    let leader = |topic: &TopicImage| Some(topic.partitions.get(&index)?.leader);
    let (from, to) = (before.topics.by_id(topic.id).and_then(|it| leader(it)), leader(topic));
    // A broker that stops is fenced at the end of its shutdown, but waits for its successors.
    let runs = |it: &BrokerRegistration| !it.fenced || it.in_controlled_shutdown;
    let takes_part = |id: Option<BrokerId>| {
        let broker = id.and_then(|id| image.brokers.get(&id));
        broker.is_some_and(|it| runs(it) && it.level().is_kalda())
    };
    // A silent or slow leader may not respond. Without a lease, it has acknowledged nothing alone.
    let has_nothing = || {
        let Some((from, partition)) = from.zip(topic.partitions.get(&index)) else { return false };
        (image.is_suspended(from) || image.avoided_disks().has_replica(partition, from))
            && !image.is_leased(topic.id)
    };
    // Coordinators wait for all in-sync replicas, and expect to lead as soon as the metadata says so.
    let is_planned = from != to
        && takes_part(from)
        && takes_part(to)
        && InternalTopic::named(&topic.name).is_none()
        && !has_nothing();
    if is_planned { Succession::Planned } else { Succession::Abrupt }
}

impl Handovers {
    /// Watches a partition that has got a planned succession.
    pub(crate) fn add(&self, hosted: &Arc<HostedPartition>) {
        let mut open = self.open.lock();
        open.push(Arc::clone(hosted));
        self.has_open.store(true, Ordering::Release);
        self.begun.notify_one();
    }

    #[inline]
    pub(crate) fn has_open(&self) -> bool {
        self.has_open.load(Ordering::Acquire)
    }

    /// Returns when `hosted` no longer copies from its predecessor.
    pub(crate) async fn until_taken_over(&self, hosted: &HostedPartition) {
        self.until(|| !hosted.is_taking_over()).await;
    }

    /// Returns when no broker waits for this one, and this one for none.
    pub(crate) async fn until_none_is_open(&self) {
        self.until(|| !self.has_open()).await;
    }

    async fn until(&self, is_over: impl Fn() -> bool) {
        loop {
            let ended = self.ended.notified();
            if is_over() {
                return;
            }
            ended.await;
        }
    }
}

impl Replicas {
    /// Lets a partition serve that has just ended its wait for the former leader.
    pub(crate) fn on_taken_over(&self, hosted: &Arc<HostedPartition>) {
        self.fetchers.on_partitions_changed(std::slice::from_ref(hosted));
        self.tier.iter().for_each(|tier| tier.on_taken_over(hosted));
        self.handovers.ended.notify_waiters();
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let handovers = &replicas.handovers;
    loop {
        tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            () = tokio::time::sleep(TICK), if handovers.has_open() => {}
            () = handovers.begun.notified(), if !handovers.has_open() => continue,
        }
        let now_ms = replicas.node.clock.monotonic_ms();
        let (image, session_ms) =
            (replicas.node.image(), replicas.node.config.settings.controller.session_timeout_ms);
        let mut open = handovers.open.lock();
        open.retain(|hosted| {
            let lease_ms = if image.is_leased(hosted.topic_id) { session_ms } else { 0 };
            if hosted.on_handover_tick(now_ms, lease_ms) {
                replicas.on_taken_over(hosted);
            }
            hosted.is_in_handover()
        });
        handovers.has_open.store(!open.is_empty(), Ordering::Release);
        handovers.ended.notify_waiters();
    }
}

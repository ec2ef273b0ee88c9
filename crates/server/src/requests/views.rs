//! The limits and the numbers of views with a filter.
//!
//! Filters run on few threads with a low priority, never on an event loop. So their consumers wait for each
//! other, and producers wait for none of them.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigResource, Image, TopicImage};
use kalda_model::TopicId;
use parking_lot::Mutex;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit, oneshot};

use crate::node::Node;

const RATE: &str = "view.scan.max.bytes.per.second";
/// Filters may use this part of the cores.
const CORES_PART: usize = 4;
/// What a view may read at once after a pause, as a time at its rate.
const BURST_US: i64 = 1_000_000;
/// The longest delay of one fetch, far below `request.timeout.ms`.
const DELAY_MAX_US: i64 = 5_000_000;

/// The filtered views that this broker has served.
#[derive(Debug)]
pub(crate) struct Views {
    turns: Semaphore,
    served: Mutex<BTreeMap<TopicId, Served>>,
}

/// The work for one view since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Served {
    pub(crate) scanned_bytes: u64,
    pub(crate) shown_bytes: u64,
    pub(crate) thread_us: u64,
    pub(crate) delayed_us: u64,
    pub(crate) errors: u64,
    /// When the rate has allowed all that was scanned, on the monotonic clock.
    paid_us: Option<i64>,
}

impl Views {
    pub(crate) fn new(node: &Node) -> Self {
        let turns = Semaphore::new(node.threads.parallelism().div_ceil(CORES_PART));
        Self { turns, served: Mutex::default() }
    }

    /// Waits until the rates of the views allow these bytes, and a thread is free.
    pub(crate) async fn turn<'a>(
        &self,
        node: &Node,
        image: &Image,
        scanned: impl Iterator<Item = (&'a TopicImage, usize)>,
    ) -> Result<SemaphorePermit<'_>, AcquireError> {
        let (now_us, mut delay_us) = (node.clock.monotonic_us(), 0);
        for (view, bytes) in scanned {
            let own = image.configs.value(&ConfigResource::topic(&view.name), RATE);
            let rate =
                own.or_else(|| topic_key(RATE)?.default).and_then(|it| it.trim().parse().ok());
            let cost_us = bytes as i64 * 1_000_000 / rate.unwrap_or(i64::MAX).max(1);
            let mut all = self.served.lock();
            if !all.contains_key(&view.id) {
                all.retain(|id, _| image.topics.by_id(*id).is_some());
            }
            let served = all.entry(view.id).or_default();
            let from_us = served.paid_us.unwrap_or(i64::MIN).max(now_us - BURST_US);
            let paid_us = *served.paid_us.insert((from_us + cost_us).min(now_us + DELAY_MAX_US));
            served.delayed_us += (paid_us - now_us - delay_us).max(0).unsigned_abs();
            delay_us = delay_us.max(paid_us - now_us);
        }
        if delay_us > 0 {
            tokio::select! {
                biased;
                () = node.stopping() => {}
                () = tokio::time::sleep(Duration::from_micros(delay_us.unsigned_abs())) => {}
            }
        }
        self.turns.acquire().await
    }

    /// Runs `work` on a thread that yields to all others. Returns nothing if that fails.
    pub(crate) async fn aside<T: Send + 'static>(
        &self,
        node: &Node,
        work: impl FnOnce() -> Vec<T> + Send + 'static,
    ) -> Vec<T> {
        let (sender, result) = oneshot::channel();
        let job = Box::new(move || drop(sender.send(work())));
        let _failed = node.threads.run_humbly("kalda-view", job);
        result.await.unwrap_or_default()
    }

    /// Counts the filtering of one partition. `shown` is `None` after an error.
    pub(crate) fn count(
        &self,
        view: &TopicImage,
        scanned: usize,
        shown: Option<usize>,
        spent_us: i64,
    ) {
        if let Some(served) = self.served.lock().get_mut(&view.id) {
            served.scanned_bytes += scanned as u64;
            served.shown_bytes += shown.unwrap_or(0) as u64;
            served.errors += u64::from(shown.is_none());
            served.thread_us += spent_us.unsigned_abs();
        }
    }

    pub(crate) fn all(&self) -> BTreeMap<TopicId, Served> {
        self.served.lock().clone()
    }
}

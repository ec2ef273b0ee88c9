//! Runs the filters of views, within their limits, and counts their work.
//!
//! Filters run on few threads with a low priority, never on an event loop. So their consumers wait for each
//! other, and producers wait for none of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_filter::{Ending, Filter, Shown, Tombstones};
use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigResource, Image, TopicImage};
use kalda_model::{Offset, TopicId};
use kalda_partitions::hosted::Records;
use kalda_protocol::ErrorCode;
use kalda_storage::LogConfig;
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

/// Records of one partition that a view must filter.
pub(crate) struct Job {
    pub(crate) view: Arc<TopicImage>,
    /// The settings of the view's source.
    pub(crate) source: Arc<LogConfig>,
    pub(crate) records: Vec<Records>,
    pub(crate) reader: Reader,
}

/// Who gets the records.
#[derive(Clone, Copy)]
pub(crate) enum Reader {
    /// It stops at a damaged batch.
    Consumer { ending: Ending, log_start: Offset },
    /// It skips a damaged batch, as it does in any topic.
    ShareGroup,
}

impl Job {
    fn len(&self) -> usize {
        self.records.iter().map(Records::len).sum()
    }

    /// Also returns whether a damaged batch was skipped.
    fn run(&self) -> Result<(Shown, bool), ErrorCode> {
        let filter = match self.reader {
            Reader::Consumer { log_start, .. } => filter_of(&self.view)?.starting_at(log_start),
            Reader::ShareGroup => filter_of(&self.view)?,
        };
        let is_table = self.source.cleanup_policy.compact;
        let tombstones = if is_table { Tombstones::Passed } else { Tombstones::Tested };
        let bytes_max = self.source.record_bytes_max();
        let (mut shown, mut has_skipped) = (Shown::default(), false);
        for records in &self.records {
            let batches = records.read().map_err(|_| ErrorCode::KafkaStorageError)?;
            match self.reader {
                Reader::Consumer { ending, .. } => {
                    let applied = filter.apply(&batches, tombstones, bytes_max, ending);
                    shown = applied.map_err(|_| ErrorCode::CorruptMessage)?;
                }
                Reader::ShareGroup => {
                    let applied = filter.apply_to_all(&batches, tombstones, bytes_max, &mut shown);
                    has_skipped |= applied.is_err();
                }
            }
        }
        Ok((shown, has_skipped))
    }
}

/// The filter of a view. It is an error if a later release has stored a term that this one lacks.
pub(crate) fn filter_of(view: &TopicImage) -> Result<Filter, ErrorCode> {
    Filter::parse(view.filter().unwrap_or_default()).map_err(|_| ErrorCode::InvalidConfig)
}

impl Views {
    pub(crate) fn new(node: &Node) -> Self {
        let turns = Semaphore::new(node.threads.parallelism().div_ceil(CORES_PART));
        Self { turns, served: Mutex::default() }
    }

    /// Runs the jobs on a thread that yields to all others. Returns their results, or none if the thread
    /// has failed, and the microseconds that they took.
    pub(crate) async fn filter(
        &self,
        node: &Node,
        jobs: Vec<Job>,
    ) -> (Vec<Result<Shown, ErrorCode>>, i64) {
        let scanned = jobs.iter().map(|job| (&*job.view, job.len()));
        let _turn = self.turn(node, &node.image(), scanned).await;
        let (clock, (sender, done)) = (Arc::clone(&node.clock), oneshot::channel());
        let run = move |job: Job| {
            let begun_us = clock.monotonic_us();
            (job.run(), job, clock.monotonic_us() - begun_us)
        };
        let work = move || drop(sender.send(jobs.into_iter().map(run).collect::<Vec<_>>()));
        let _failed = node.threads.run_humbly("kalda-view", Box::new(work));
        let (mut results, mut thread_us) = (Vec::new(), 0);
        for (result, job, spent_us) in done.await.unwrap_or_default() {
            if let Some(served) = self.served.lock().get_mut(&job.view.id) {
                served.scanned_bytes += job.len() as u64;
                served.shown_bytes += result.as_ref().map_or(0, |it| it.0.batches.len() as u64);
                served.errors += u64::from(!matches!(result, Ok((_, false))));
                served.thread_us += spent_us.unsigned_abs();
            }
            thread_us += spent_us;
            results.push(result.map(|(shown, _)| shown));
        }
        (results, thread_us)
    }

    /// Waits until the rates of the views allow these bytes, and a thread is free.
    async fn turn<'a>(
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

    pub(crate) fn all(&self) -> BTreeMap<TopicId, Served> {
        self.served.lock().clone()
    }
}

//! Runs the filters of views, within their limits, and counts their work.
//!
//! Filters run on few threads with a low priority, never on an event loop. So their consumers wait for each
//! other, and producers wait for none of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_filter::{Ending, Filter, Shown, Wait};
use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigResource, Image, TopicImage};
use kalda_model::{Offset, TopicId};
use kalda_partitions::hosted::Records;
use kalda_protocol::ErrorCode;
use kalda_registry::{Age, Registry, TopicSchemas};
use kalda_schemas::Absence;
use kalda_storage::LogConfig;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use crate::node::Node;
use crate::requests::broker::Broker;
use crate::requests::registry;

const RATE: &str = "view.scan.max.bytes.per.second";
/// Filters may use this part of the cores.
const CORES_PART: usize = 4;
/// What a view may read at once after a pause, as a time at its rate.
const BURST_US: i64 = 1_000_000;
/// The longest delay of one fetch, far below `request.timeout.ms`.
const DELAY_MAX_US: i64 = 5_000_000;
/// How often the log says that a view waits for a schema.
const WARN_EVERY_US: i64 = 60_000_000;
/// The longest pause of a fetch that has nothing to return because its view waits for a schema.
pub(crate) const SCHEMA_PAUSE: Duration = Duration::from_millis(500);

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
    /// When the log last said that the view waits.
    warned_us: Option<i64>,
}

/// Records of one partition that a view must filter.
pub(crate) struct Job {
    pub(crate) view: Arc<TopicImage>,
    /// The settings of the view's source.
    pub(crate) source: Arc<LogConfig>,
    pub(crate) partition: i32,
    pub(crate) records: Vec<Records>,
    /// The first offset that the reader wants.
    pub(crate) start: Offset,
    pub(crate) reader: Reader,
}

/// Who gets the records.
#[derive(Clone, Copy)]
pub(crate) enum Reader {
    /// It stops at a damaged batch.
    Consumer { ending: Ending },
    /// It skips a damaged batch, as it does in any topic.
    ShareGroup,
}

/// What a job has passed, and whether it has skipped a damaged batch.
type Outcome = Result<(Shown, bool), ErrorCode>;

impl Job {
    fn len(&self) -> usize {
        self.records.iter().map(Records::len).sum()
    }

    fn run(&self, registry: &Registry, age: Age) -> Outcome {
        let filter = filter_of(&self.view)?.starting_at(self.start);
        let source = self.view.view.as_ref().map_or("", |it| &it.source);
        let schemas = TopicSchemas::new(registry, age, source);
        let bytes_max = self.source.record_bytes_max();
        let (mut shown, mut has_skipped) = (Shown::default(), false);
        for records in &self.records {
            let batches = records.read().map_err(|_| ErrorCode::KafkaStorageError)?;
            match self.reader {
                Reader::Consumer { ending } => {
                    let applied = filter.apply(&batches, &schemas, bytes_max, ending);
                    shown = applied.map_err(|_| ErrorCode::CorruptMessage)?;
                }
                Reader::ShareGroup => {
                    let applied = filter.apply_to_all(&batches, &schemas, bytes_max, &mut shown);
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

fn wait_of(outcome: &Outcome) -> Option<Wait> {
    outcome.as_ref().ok()?.0.wait
}

impl Views {
    pub(crate) fn new(node: &Node) -> Self {
        let turns = Semaphore::new(node.threads.parallelism().div_ceil(CORES_PART));
        Self { turns, served: Mutex::default() }
    }

    /// Returns the results of the jobs, or none if their thread has failed, and the microseconds that they took.
    pub(crate) async fn filter(
        &self,
        broker: &Arc<Broker>,
        jobs: Vec<Job>,
    ) -> (Vec<Result<Shown, ErrorCode>>, i64) {
        let (node, jobs) = (&broker.node, Arc::<[Job]>::from(jobs));
        let scanned = jobs.iter().map(|job| (&*job.view, job.len()));
        self.delay(node, &node.image(), scanned).await;
        let (mut done, mut thread_us) =
            self.run(node, &jobs, registry::known(broker), Age::Earlier).await;
        let mut obstacle = "it is invalid".to_owned();
        if done.iter().any(|it| wait_of(it).is_some()) {
            match registry::current(broker).await {
                Ok(registry) => {
                    let (again, spent_us) = self.run(node, &jobs, registry, Age::Current).await;
                    (done, thread_us) = (again, thread_us + spent_us);
                }
                Err(error) => obstacle = error.message,
            }
        }
        let mut all = self.served.lock();
        for (job, outcome) in jobs.iter().zip(&done) {
            let Some(served) = all.get_mut(&job.view.id) else { continue };
            let wait = wait_of(outcome);
            served.scanned_bytes += job.len() as u64;
            served.shown_bytes += outcome.as_ref().map_or(0, |it| it.0.batches.len() as u64);
            served.errors += u64::from(wait.is_some() || !matches!(outcome, Ok((_, false))));
            let Some(Wait { record, schema, .. }) = wait else {
                continue;
            };
            let now_us = node.clock.monotonic_us();
            if served.warned_us.is_none_or(|at_us| now_us - at_us >= WARN_EVERY_US) {
                served.warned_us = Some(now_us);
                let why = match schema.absence {
                    Absence::Unregistered => {
                        "the cluster's registry does not have it. Copy it there with its id, or move the group past the record"
                    }
                    Absence::Unavailable => &obstacle,
                };
                let (view, partition) = (&job.view.name, job.partition);
                tracing::warn!(
                    "the view {view} waits for {schema} of offset {record} in partition {partition}: {why}"
                );
            }
        }
        (done.into_iter().map(|it| it.map(|(shown, _)| shown)).collect(), thread_us)
    }

    /// Runs the jobs on a thread that yields to all others, when one is free.
    async fn run(
        &self,
        node: &Node,
        jobs: &Arc<[Job]>,
        registry: Arc<Registry>,
        age: Age,
    ) -> (Vec<Outcome>, i64) {
        let _turn = self.turns.acquire().await;
        let (clock, own, (sender, done)) =
            (Arc::clone(&node.clock), Arc::clone(jobs), oneshot::channel());
        let run = move |job: &Job| {
            let begun_us = clock.monotonic_us();
            (job.run(&registry, age), clock.monotonic_us() - begun_us)
        };
        let work = move || drop(sender.send(own.iter().map(run).collect::<Vec<_>>()));
        let _failed = node.threads.run_humbly("kalda-view", Box::new(work));
        let (mut outcomes, mut thread_us) = (Vec::new(), 0);
        for ((outcome, spent_us), job) in
            done.await.unwrap_or_default().into_iter().zip(jobs.iter())
        {
            if let Some(served) = self.served.lock().get_mut(&job.view.id) {
                served.thread_us += spent_us.unsigned_abs();
            }
            thread_us += spent_us;
            outcomes.push(outcome);
        }
        (outcomes, thread_us)
    }

    /// Waits until the rates of the views allow these bytes.
    async fn delay<'a>(
        &self,
        node: &Node,
        image: &Image,
        scanned: impl Iterator<Item = (&'a TopicImage, usize)>,
    ) {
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
    }

    pub(crate) fn all(&self) -> BTreeMap<TopicId, Served> {
        self.served.lock().clone()
    }
}

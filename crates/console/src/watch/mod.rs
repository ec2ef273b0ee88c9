//! Watches the node: every few seconds it reads the metrics, writes the history, and decides about
//! alerts. It runs in one task and never stops the node.

mod alerts;
mod groups;
mod measured;
mod metrics;
mod webhook;

use std::fmt;
use std::future::poll_fn;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kalda_env::{Clock, Disk};
use kalda_extensions::calls::forecast::Forecast;
use kalda_extensions::calls::node::{CLOCK, NodeQuery, Series};
use kalda_extensions::events::trouble::Trouble;
use kalda_model::CollectTree as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

use crate::history::History;
use alerts::Rules;
use measured::Measured;

use alerts::Alert;
pub use webhook::Webhook;

/// How often the node is measured.
const INTERVAL: Duration = Duration::from_secs(10);
/// A node with very many partitions is measured less often, so that this takes at most a part of
/// the time of one core.
const PAUSE_FACTOR: u32 = 200;
/// A busy machine must not keep the alerts back for longer.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The history has 31 days.
const HOURS_MAX: i64 = 31 * 24;

/// The surroundings of the watch.
#[derive(Debug)]
pub struct Surroundings {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The disk for the history.
    pub disk: Arc<dyn Disk>,
    /// The file of the history. `None` on a node without log directories.
    pub path: Option<PathBuf>,
    /// Where alerts are sent.
    pub webhook: Option<Webhook>,
}

/// What the node says about itself at one moment.
#[derive(Debug)]
pub struct Look {
    /// In the format of Prometheus.
    pub metrics: String,
    /// What its recent events show.
    pub trouble: Vec<Trouble>,
    /// Of its log directories.
    pub forecasts: Vec<Forecast>,
}

/// The history and the alerts of a node.
pub struct Watch {
    surroundings: Surroundings,
    state: Mutex<State>,
}

impl fmt::Debug for Watch {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("Watch").finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct State {
    /// `None` if the file cannot be used at the moment.
    history: Option<History>,
    has_failed: bool,
    before: Option<(i64, Measured)>,
    rules: Rules,
    alerts: Vec<Alert>,
}

impl Watch {
    /// Begins without measurements.
    #[must_use]
    pub fn new(surroundings: Surroundings) -> Self {
        Self { surroundings, state: Mutex::default() }
    }

    /// Measures the node until the future is dropped.
    pub async fn run(self: &Arc<Self>, mut look: impl AsyncFnMut() -> Look) {
        loop {
            let start = Instant::now();
            // Waiting for a silent broker or a slow disk is no work, and alerts matter most then.
            let (mut work, mut writing) = (Duration::ZERO, pin!(look()));
            let page = poll_fn(|context| {
                let begun = Instant::now();
                let polled = writing.as_mut().poll(context);
                work += begun.elapsed();
                polled
            });
            let (Look { metrics, trouble, forecasts }, begun) = (page.await, Instant::now());
            let (watch, measured) =
                (Arc::clone(self), Measured { trouble, forecasts, ..Measured::of(&metrics) });
            let pause = ((work + begun.elapsed()) * PAUSE_FACTOR).clamp(INTERVAL, PAUSE_MAX);
            drop(metrics);
            // Another thread waits for the disk.
            let alerts = spawn_blocking(move || watch.observe(measured)).await.unwrap_or_default();
            if let Some(webhook) = &self.surroundings.webhook {
                webhook.send(self.surroundings.clock.wall_ms(), &alerts).await;
            }
            sleep_until(start + pause).await;
        }
    }

    fn observe(&self, measured: Measured) -> Vec<Alert> {
        let now_ms = self.surroundings.clock.wall_ms().0;
        let mut state = self.state.lock();
        let State { rules, before, .. } = &mut *state;
        let alerts = rules.apply(now_ms, &measured);
        let series = before
            .as_ref()
            .map(|(at, before)| measured.series(before, ((now_ms - at) as f64 / 1e3).max(1.0)));
        *before = Some((now_ms, measured));
        state.alerts.clone_from(&alerts);
        state.record(&self.surroundings, now_ms, &series.unwrap_or_default());
        alerts
    }

    /// What the query selects, as JSON. The caller checks the rights.
    pub async fn select(self: &Arc<Self>, query: NodeQuery) -> String {
        let watch = Arc::clone(self);
        spawn_blocking(move || watch.read(&query)).await.unwrap_or_default()
    }

    fn read(&self, query: &NodeQuery) -> String {
        let named = |names: &[(&str, String)], hours: i64| {
            let last_ms = hours.clamp(1, HOURS_MAX) * 3_600_000;
            let read =
                |(shown, name): &(&str, String)| ((*shown).to_owned(), self.points(name, last_ms));
            let mut series: Series = names.iter().map(read).collect_tree();
            let now_ms = self.surroundings.clock.wall_ms().0;
            series.insert(CLOCK.to_owned(), vec![(now_ms, 0.0)]);
            json!(series)
        };
        let selected: Value = match query {
            NodeQuery::Alerts => self.state.lock().alerts.iter().map(Alert::json).collect(),
            NodeQuery::Clients => {
                json!(self.state.lock().before.as_ref().map(|(_, it)| &it.clients))
            }
            // The node itself responds to it.
            NodeQuery::Activity
            | NodeQuery::TopicBytes
            | NodeQuery::RefusingPartitions
            | NodeQuery::CoordinatorMemory
            | NodeQuery::RefusedConnection
            | NodeQuery::ShortDisks
            | NodeQuery::FewInodes
            | NodeQuery::SlowDisks => Value::Null,
            NodeQuery::Node(hours) => {
                let all = ["records", "bytes", "requests", "produce", "disk"];
                named(&all.map(|name| (name, name.to_owned())), *hours)
            }
            NodeQuery::Topic(topic, hours) => {
                named(&[("records", format!("topic {topic}"))], *hours)
            }
            NodeQuery::Group(group, hours) => {
                named(&[("lag", format!("lag {group}")), ("age", format!("age {group}"))], *hours)
            }
        };
        selected.to_string()
    }

    /// The points of a series in the last time.
    fn points(&self, name: &str, last_ms: i64) -> Vec<(i64, f64)> {
        let now_ms = self.surroundings.clock.wall_ms().0;
        let state = self.state.lock();
        let points = state.history.as_ref().map(|it| it.read(name, now_ms - last_ms, now_ms));
        points.and_then(Result::ok).unwrap_or_default()
    }
}

impl State {
    /// Writes the history. A full or broken disk stops only the history, until writing succeeds.
    fn record(&mut self, surroundings: &Surroundings, now_ms: i64, series: &[(String, f64)]) {
        let Some(path) = &surroundings.path else { return };
        let write = |history: &mut Option<History>| {
            let history = match history {
                Some(history) => history,
                None => history.insert(History::open(&*surroundings.disk, path)?),
            };
            series.iter().try_for_each(|(name, value)| history.record(name, now_ms, *value))
        };
        match write(&mut self.history) {
            Ok(()) => self.has_failed = false,
            Err(error) => {
                self.history = None;
                if !std::mem::replace(&mut self.has_failed, true) {
                    tracing::warn!("no history is written to {} for now: {error}", path.display());
                }
            }
        }
    }
}

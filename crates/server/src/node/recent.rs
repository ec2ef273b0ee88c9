//! The recent events of this node, and their lines in its log. Every part of the node may add one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::events::lines::{Lines, PERIOD_MS};
use kalda_extensions::events::recent::{Recent, Report, Row};
use kalda_extensions::events::{Actor, Event, Subject, trouble};
use kalda_model::{ProducerId, WallMs};
use parking_lot::Mutex;

use super::Node;

/// The most transactional producers whose clients are known. Each takes about 300 bytes.
const PRODUCERS_MAX: usize = 2_000;

/// One lock protects each part. No lock is held while a line is written.
#[derive(Debug)]
pub(crate) struct Events {
    recent: Mutex<Recent>,
    lines: Mutex<Lines>,
    /// A log knows only the id of a producer, and a hanging transaction should name its client.
    producers: Mutex<BTreeMap<ProducerId, Actor>>,
}

impl Events {
    pub(super) fn new(bytes_max: usize, now: WallMs) -> Self {
        let recent = Mutex::new(Recent::new(bytes_max, now));
        Self { recent, lines: Mutex::default(), producers: Mutex::default() }
    }
}

impl Node {
    /// Keeps an event, and logs it unless it is a repetition. Returns whether it has a line.
    #[cold]
    pub(crate) fn note(&self, event: Event) -> bool {
        let has_line = self.recent.lines.lock().admit(&event);
        if has_line {
            log(&event, event.is_warning());
        }
        self.keep(event);
        has_line
    }

    /// Keeps an event that the caller logs itself.
    pub(crate) fn keep(&self, event: Event) {
        self.recent.recent.lock().add(event, self.clock.wall_ms());
    }

    /// The events of one subject, or of all.
    pub(crate) fn report(
        &self,
        only: Option<&Subject>,
        is_wanted: impl Fn(&Row) -> bool,
    ) -> Report {
        self.recent.recent.lock().report(only, is_wanted, self.clock.wall_ms())
    }

    /// The events that can be trouble now.
    pub(crate) fn suspects(&self) -> Report {
        let now_ms = self.clock.wall_ms().0;
        self.report(None, |row| trouble::rule_of(row, now_ms).is_some())
    }

    /// Remembers the client of a transactional producer. The lowest ids are the oldest.
    pub(crate) fn introduce_producer(&self, id: ProducerId, actor: Actor) {
        let mut producers = self.recent.producers.lock();
        if producers.len() >= PRODUCERS_MAX {
            producers.pop_first();
        }
        producers.insert(id, actor);
    }

    pub(crate) fn producer(&self, id: ProducerId) -> Option<Actor> {
        self.recent.producers.lock().get(&id).cloned()
    }
}

/// Logs the repetitions after each period, and when the node stops.
pub(crate) async fn sum_up(node: Arc<Node>) {
    loop {
        let stopping =
            tokio::time::timeout(Duration::from_millis(PERIOD_MS), node.stopping()).await;
        let summaries = node.recent.lines.lock().end_period();
        summaries.iter().for_each(|summary| log(&summary.text, summary.is_warning));
        if stopping.is_ok() {
            return;
        }
    }
}

pub(crate) fn log(line: &dyn std::fmt::Display, is_warning: bool) {
    if is_warning {
        tracing::warn!("{line}");
    } else {
        tracing::info!("{line}");
    }
}

//! The recent events of one node, within a limit of memory, and the call that returns them. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kalda_model::WallMs;
use serde::{Deserialize, Serialize};

use super::{Event, Kind, Subject};

/// The text of the call is this, and a [`Query`] as JSON.
pub const PREFIX: &str = "events ";
/// The most rows of one kind for a group, a topic or a transactional id.
pub const ROWS_MAX: usize = 20;
/// The same for the cluster, which is the subject of all refused connections.
const CLUSTER_ROWS_MAX: usize = 200;
/// Repetitions within this time are one episode, such as the batches of one burst.
pub(super) const EPISODE_MS: i64 = 5_000;
/// How many episodes a row remembers.
const EPISODES_MAX: usize = 4;

/// Which events a client wants.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Query {
    /// Those of a group.
    Group(String),
    /// Those of the topic that has this name now.
    Topic(String),
    /// All that the client may see, and that have happened since this time.
    Since(i64),
    /// Those that the client may see, and that can be trouble now.
    Trouble,
}

crate::calls::json_query!(Query);

/// An event with its repetitions. Times are milliseconds since 1970 on the node's clock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    /// The latest repetition.
    #[serde(flatten)]
    pub event: Event,
    /// How often it has happened.
    pub count: u64,
    /// The first time.
    pub first_ms: i64,
    /// The latest time.
    pub last_ms: i64,
    /// When its latest episodes began, the oldest first.
    pub episodes_ms: Vec<i64>,
}

/// The result of the call.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The node's time.
    pub now_ms: i64,
    /// When the node started.
    pub started_ms: i64,
    /// The node has forgotten no event of the query since this time.
    pub since_ms: i64,
    /// In no order.
    pub rows: Vec<Row>,
}

/// The rows of one subject and kind, the one that was repeated last at the end.
#[derive(Debug, Default)]
struct Rows {
    rows: Vec<Row>,
    /// The time of the newest row that had to go for [`ROWS_MAX`].
    forgotten_ms: i64,
}

/// The record of a node.
#[derive(Debug)]
pub struct Recent {
    all: BTreeMap<(Subject, Kind), Rows>,
    bytes: usize,
    bytes_max: usize,
    started_ms: i64,
    /// For each type of subject, the time of the newest row that had to go for `bytes_max`.
    forgotten_ms: [i64; 4],
}

impl Recent {
    /// A record that knows nothing before `now`.
    #[must_use]
    pub fn new(bytes_max: usize, now: WallMs) -> Self {
        Self { all: BTreeMap::new(), bytes: 0, bytes_max, started_ms: now.0, forgotten_ms: [0; 4] }
    }

    /// Adds an event, or counts its repetition.
    pub fn add(&mut self, event: Event, WallMs(now_ms): WallMs) {
        let rows_max = if event.subject == Subject::Cluster { CLUSTER_ROWS_MAX } else { ROWS_MAX };
        let own = self.all.entry((event.subject.clone(), event.kind)).or_default();
        // The order of these is what an operator reads.
        let is_history =
            matches!(event.kind, Kind::Rebalance | Kind::LeaderChanged | Kind::IsrChanged);
        let is_same = |row: &Row| {
            !is_history && row.event.cause == event.cause && row.event.actor == event.actor
        };
        let mut row = match own.rows.iter().position(is_same) {
            Some(at) => {
                let row = own.rows.remove(at);
                self.bytes -= row.size_bytes();
                Row { event, count: row.count + 1, last_ms: now_ms, ..row }
            }
            None => {
                Row { event, count: 1, first_ms: now_ms, last_ms: now_ms, episodes_ms: Vec::new() }
            }
        };
        if row.episodes_ms.last().is_none_or(|begun_ms| now_ms - begun_ms >= EPISODE_MS) {
            row.episodes_ms.drain(..row.episodes_ms.len().saturating_sub(EPISODES_MAX - 1));
            row.episodes_ms.push(now_ms);
        }
        self.bytes += row.size_bytes();
        own.rows.push(row);
        if own.rows.len() > rows_max {
            let at = if is_history { 0 } else { oldest_of_busiest(&own.rows) };
            let row = own.rows.remove(at);
            self.bytes -= row.size_bytes();
            own.forgotten_ms = own.forgotten_ms.max(row.last_ms);
        }
        if self.bytes > self.bytes_max {
            self.shrink();
        }
    }

    /// Frees a quarter of the memory. The owners with the most rows lose their oldest, so that one client cannot
    /// displace the events of others.
    fn shrink(&mut self) {
        let mut by_owner = BTreeMap::<_, Vec<_>>::new();
        for (at, row) in self.all.values().flat_map(|own| &own.rows).enumerate() {
            let rows = by_owner.entry((row.event.kind, row.event.owner())).or_default();
            rows.push((Reverse(row.last_ms), at, row.size_bytes()));
        }
        let mut ranked = Vec::new();
        for mut rows in by_owner.into_values() {
            rows.sort_unstable();
            ranked.extend(rows.into_iter().enumerate());
        }
        ranked.sort_unstable();
        let mut is_kept = vec![true; ranked.len()];
        while self.bytes > self.bytes_max / 4 * 3
            && let Some((_, (_, at, bytes))) = ranked.pop()
        {
            (is_kept[at], self.bytes) = (false, self.bytes - bytes);
        }
        let mut is_kept = is_kept.into_iter();
        self.all.retain(|(subject, _), own| {
            let forgotten_ms = &mut self.forgotten_ms[place(subject)];
            for row in own.rows.extract_if(.., |_| is_kept.next() == Some(false)) {
                *forgotten_ms = row.last_ms.max(*forgotten_ms);
            }
            own.rows.shrink_to_fit();
            !own.rows.is_empty()
        });
    }

    /// The events of one subject, or of all. The caller checks the rights.
    #[must_use]
    pub fn report(
        &self,
        only: Option<&Subject>,
        is_wanted: impl Fn(&Row) -> bool,
        now: WallMs,
    ) -> Report {
        let (all, forgotten_ms) = match only {
            None => (self.all.range(..), self.forgotten_ms.into_iter().fold(0, i64::max)),
            Some(subject) => {
                let kinds = (subject.clone(), Kind::Rebalance)..=(subject.clone(), Kind::Other);
                (self.all.range(kinds), self.forgotten_ms[place(subject)])
            }
        };
        let since_ms = self.started_ms.max(forgotten_ms);
        let since_ms = all.clone().map(|(_, own)| own.forgotten_ms).fold(since_ms, i64::max);
        let rows = all.flat_map(|(_, own)| &own.rows).filter(|row| is_wanted(row));
        Report {
            now_ms: now.0,
            started_ms: self.started_ms,
            since_ms,
            rows: rows.cloned().collect(),
        }
    }
}

impl Row {
    /// Its memory, with its part of the tree.
    fn size_bytes(&self) -> usize {
        let Event { subject, cause, text, remedy, topics, .. } = &self.event;
        let name = match subject {
            Subject::Group(name) | Subject::Topic(name, _) | Subject::Transaction(name) => {
                name.len()
            }
            Subject::Cluster => 0,
        };
        // The text has the names of the actor.
        let texts = [cause, text, text, remedy].into_iter().chain(topics).map(String::len);
        2 * (size_of::<Self>() + name) + texts.sum::<usize>()
    }
}

fn oldest_of_busiest(rows: &[Row]) -> usize {
    let mut counts = BTreeMap::<_, (usize, Reverse<usize>)>::new();
    for (at, row) in rows.iter().enumerate() {
        counts.entry(row.event.owner()).or_insert((0, Reverse(at))).0 += 1;
    }
    counts.into_values().max().map_or(0, |(_, Reverse(first))| first)
}

fn place(subject: &Subject) -> usize {
    match subject {
        Subject::Group(_) => 0,
        Subject::Topic(..) => 1,
        Subject::Transaction(_) => 2,
        Subject::Cluster => 3,
    }
}

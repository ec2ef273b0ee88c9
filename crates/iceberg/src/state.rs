//! What the properties of a table say: whose table it is, and where it continues in each partition.
//! Properties stay when other programs merge files or expire snapshots.

use std::collections::BTreeMap;

use kalda_extensions::tables::{ENVELOPE, Envelope, ROWS, Rows};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

use crate::metadata::Properties;
use crate::reading::Logs;
use crate::warehouse::Table;
use crate::{Result, Retention, Wish, damaged};

pub(crate) const TOPIC: &str = "kalda.topic";
pub(crate) const TOPIC_ID: &str = "kalda.topic-id";
pub(crate) const SOURCE: &str = "kalda.source";
pub(crate) const SOURCE_ID: &str = "kalda.source-id";
const POSITIONS: &str = "kalda.positions";
/// The settings that a table cannot change, unless they have their defaults.
pub(crate) const SHAPE: &str = "kalda.shape";
/// The positions of such a table. A release that does not know those settings finds none, and pauses.
pub(crate) const SHAPED_POSITIONS: &str = "kalda.shaped-positions";
/// What follows the shape during a rebuild, so that an earlier release pauses too.
pub(crate) const REBUILDING: &str = ", after its rebuild";
pub(crate) const BAD_ROWS: &str = "kalda.bad-rows";
/// After so many bad rows without a good one, an operator must look.
const BAD_RUN_MAX: u64 = 100;
/// Where the logs ended when the table began. Below that, it has what compaction had left.
pub(crate) const FIRST_ENDS: &str = "kalda.first-ends";
/// How far they were compacted then, if the table has only the latest rows. Later compaction can remove the tombstone of
/// a row that the table has already.
pub(crate) const FIRST_COMPACTED: &str = "kalda.first-compacted";
/// Which log seemed to lack records of the table. The log soon grows again, and then nothing else would show it.
pub(crate) const DIVERGED: &str = "kalda.diverged";
const ERASED: &str = "kalda.erased";
/// So many erasures have their count in the table.
const ERASURES_MAX: usize = 100;

/// By partition. One that was added after the table has none at first, and begins at offset 0.
pub(crate) type Positions = BTreeMap<i32, Position>;
/// By partition.
pub(crate) type Offsets = BTreeMap<i32, i64>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The next offset. Until the table has read anything, it begins wherever the log begins.
    pub(crate) next: Option<i64>,
    /// The leader epoch of the offset before it.
    pub(crate) epoch: Option<i32>,
    /// The offset and the timestamp of the last row. After a start on old disks, even the epochs repeat.
    pub(crate) last: Option<(i64, i64)>,
}

/// The rows whose values did not decode.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct BadRows {
    /// How many were written.
    pub count: u64,
    /// That of the last one.
    pub reason: String,
    /// How many follow the last good row. `None` until there is a good one.
    run: Option<u64>,
}

impl BadRows {
    /// Whether the table gets only bad rows.
    #[must_use]
    pub fn are_all(&self) -> bool {
        self.run.map_or(self.count > 0, |run| run >= BAD_RUN_MAX)
    }

    pub(crate) fn of(table: &Table<'_>, positions: &Positions) -> Self {
        // An earlier release has not counted.
        let run = positions.values().any(|it| it.last.is_some()).then_some(0);
        serde_json::from_str(table.property(BAD_ROWS).unwrap_or_default())
            .unwrap_or(Self { run, ..Self::default() })
    }

    pub(crate) fn on_good(&mut self) {
        self.run = Some(0);
    }

    pub(crate) fn on_bad(&mut self, reason: String) {
        self.count = self.count.saturating_add(1);
        (self.reason, self.run) = (reason, self.run.map(|it| it.saturating_add(1)));
    }
}

pub(crate) fn shape(wish: &Wish) -> Option<String> {
    let rows = (wish.settings.rows == Rows::Latest).then(|| format!("{ROWS}=latest"));
    let envelope =
        (wish.settings.envelope == Envelope::Debezium).then(|| format!("{ENVELOPE}=debezium"));
    rows.into_iter().chain(envelope).reduce(|first, second| format!("{first} and {second}"))
}

fn positions_name(wish: &Wish) -> &'static str {
    if shape(wish).is_none() { POSITIONS } else { SHAPED_POSITIONS }
}

/// The properties of a new table.
pub(crate) fn of_new(wish: &Wish, logs: &Logs) -> Properties {
    let own = [
        (TOPIC, &wish.topic),
        (TOPIC_ID, &wish.topic_id),
        (SOURCE, &wish.source),
        (SOURCE_ID, &wish.source_id),
    ];
    let mut all =
        with(wish, &logs.keys().map(|at| (at.partition, Position::default())).collect_tree());
    all.extend(shape(wish).map(|it| (SHAPE.to_owned(), it)));
    all.extend(Retention::as_properties(Retention::of(&wish.settings)));
    all.extend(own.map(|(name, value)| (name.to_owned(), value.clone())));
    all
}

pub(crate) fn with(wish: &Wish, positions: &Positions) -> Properties {
    [(
        positions_name(wish).to_owned(),
        serde_json::to_string(positions).expect("its keys are numbers"),
    )]
    .into()
}

/// Whether the table belongs to a deleted topic that had this name.
pub(crate) fn is_of_earlier_topic(table: &Table<'_>, wish: &Wish) -> bool {
    table.property(TOPIC) == Some(&wish.topic) && table.property(TOPIC_ID) != Some(&wish.topic_id)
}

/// Fails unless the table belongs to this life of the topic.
pub(crate) fn positions(table: &Table<'_>, wish: &Wish) -> Result<Positions> {
    let owner = match table.property(TOPIC) {
        Some(_) if table.property(TOPIC_ID) == Some(&wish.topic_id) => {
            let own = table.property(SHAPE).map(|own| own.trim_end_matches(REBUILDING));
            if own != shape(wish).as_deref() {
                let plain = format!("{ROWS}=all and {ENVELOPE}=none");
                return wish.begin_anew(&format!(
                    "the table continues only with {}",
                    own.unwrap_or(&plain)
                ));
            }
            let name = positions_name(wish);
            return serde_json::from_str(table.property(name).unwrap_or_default())
                .map_err(damaged(name));
        }
        Some(topic) if topic == wish.topic => "an earlier topic of this name",
        Some(_) => "another topic",
        None => "another program",
    };
    wish.begin_anew(&format!("the table belongs to {owner}"))
}

/// The offset from which the table is owed every record, for each partition that has such records.
pub(crate) fn owed(table: &Table<'_>, logs: &Logs, positions: &Positions) -> Offsets {
    let [first_ends, first_compacted]: [Offsets; 2] = [FIRST_ENDS, FIRST_COMPACTED].map(|name| {
        serde_json::from_str(table.property(name).unwrap_or_default()).unwrap_or_default()
    });
    let owed = logs.iter().filter_map(|(at, log)| {
        let Position { next, last, .. } = positions.get(&at.partition).copied().unwrap_or_default();
        let excused =
            last.and(first_compacted.get(&at.partition)).or(first_ends.get(&at.partition));
        let first = next.max(excused.copied()).unwrap_or(0).max(log.start);
        (first < log.end).then_some((at.partition, first))
    });
    owed.collect_tree()
}

/// The number of rows that an order has removed. A writer cannot count a commit whose response is lost.
pub(crate) fn erased(table: &Table<'_>, order: u64) -> u64 {
    erasures(table).into_iter().find(|it| it.0 == order).map_or(0, |it| it.1)
}

/// The property for a commit that removes `more` rows.
pub(crate) fn with_erased(table: &Table<'_>, order: u64, more: u64) -> Properties {
    let others = erasures(table).into_iter().filter(|it| it.0 != order);
    let all = [(order, erased(table, order).saturating_add(more))].into_iter().chain(others);
    [(ERASED.to_owned(), serde_json::json!(Vec::from_iter(all.take(ERASURES_MAX))).to_string())]
        .into()
}

fn erasures(table: &Table<'_>) -> Vec<(u64, u64)> {
    serde_json::from_str(table.property(ERASED).unwrap_or_default()).unwrap_or_default()
}

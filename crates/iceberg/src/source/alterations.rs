//! Notices an `ALTER TABLE` that has changed the existing rows of a database. Debezium sends no event for those rows,
//! but its later events have other columns.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::ConsumedRecord;
use kalda_model::Tree as _;
use serde::{Deserialize, Serialize};

use crate::schema::decimal;

/// The property with the [`Shapes`].
pub(crate) const SHAPES: &str = "kalda.source-columns";
/// So many shapes stay after the last partition has left them.
const PAST_MAX: usize = 4;

/// The columns that the events of each partition have had last. Only a partition has its events in order.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Shapes(Vec<Shape>);

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Shape {
    columns: Columns,
    /// The names that only earlier events have had.
    dropped: BTreeSet<String>,
    /// The timestamp of its first event.
    since_ms: i64,
    partitions: BTreeSet<i32>,
}

/// By name, the type and whether the database gives each row a value.
pub(crate) type Columns = BTreeMap<String, (String, bool)>;

impl Shapes {
    /// Why earlier rows may differ from the database, if it has these `columns` at the time of the `record`.
    pub(crate) fn doubt(&self, record: &ConsumedRecord, columns: &Columns) -> Option<String> {
        if let Some(last) = self.last(record) {
            return alteration(&last.columns, &last.dropped, columns);
        }
        if self.0.iter().any(|shape| shape.columns == *columns) {
            return None;
        }
        // The first event of its partition lies between those of others.
        let (earlier, later): (Vec<_>, Vec<_>) =
            self.0.iter().partition(|shape| shape.since_ms <= record.timestamp);
        let since = |shape: &&Shape| shape.since_ms;
        let (before, after) =
            (earlier.into_iter().max_by_key(since), later.into_iter().min_by_key(since));
        let from_before = before.and_then(|old| alteration(&old.columns, &old.dropped, columns));
        from_before.or_else(|| alteration(columns, &BTreeSet::new(), &after?.columns))
    }

    /// The table has got the row of the `record`.
    pub(crate) fn on_row(&mut self, record: &ConsumedRecord, columns: Columns) {
        let had = self.last(record).into_iter();
        let had = had.flat_map(|last| last.columns.keys().chain(&last.dropped));
        let dropped = BTreeSet::of(had.filter(|name| !columns.contains_key(*name)).cloned());
        let partition = record.partition.partition;
        self.0.iter_mut().for_each(|shape| _ = shape.partitions.remove(&partition));
        let is_same = |shape: &&mut Shape| shape.columns == columns && shape.dropped == dropped;
        match self.0.iter_mut().find(is_same) {
            Some(same) => _ = same.partitions.insert(partition),
            None => {
                let (since_ms, partitions) = (record.timestamp, [partition].into());
                self.0.push(Shape { columns, dropped, since_ms, partitions });
            }
        }
        let mut past = self.0.iter().filter(|shape| shape.partitions.is_empty()).count();
        self.0.retain(|shape| {
            let goes = shape.partitions.is_empty() && past > PAST_MAX;
            past -= usize::from(goes);
            !goes
        });
    }

    fn last(&self, record: &ConsumedRecord) -> Option<&Shape> {
        self.0.iter().find(|shape| shape.partitions.contains(&record.partition.partition))
    }
}

fn alteration(old: &Columns, dropped: &BTreeSet<String>, new: &Columns) -> Option<String> {
    let converted = new.iter().find_map(|(name, (kind, _))| {
        let (former, _) = old.get(name).filter(|(former, _)| !keeps_values(former, kind))?;
        Some(format!("the database has converted the column {name} from {former} to {kind}"))
    });
    converted.or_else(|| addition(old, dropped, new))
}

/// Whether the table's column shows the values that the database has after a change of the type.
fn keeps_values(former: &str, kind: &str) -> bool {
    let has_same_scale =
        decimal(former).zip(decimal(kind)).is_some_and(|(old, new)| old.1 == new.1);
    let is_exact =
        matches!((former, kind), ("int", "long") | ("long", "int") | ("float", "double"));
    former == kind || has_same_scale || is_exact
}

fn addition(old: &Columns, dropped: &BTreeSet<String>, new: &Columns) -> Option<String> {
    let mut added = new.iter().filter(|(name, _)| !old.contains_key(*name));
    added.find_map(|(name, (kind, is_filled))| {
        let mut missing = old.iter().filter(|(name, _)| !new.contains_key(*name));
        if let Some((former, _)) = missing.find(|(_, (former, _))| former == kind) {
            Some(format!("the database may have renamed the column {former} to {name}"))
        } else if dropped.contains(name) {
            Some(format!("the database has dropped the column {name}, and added it again"))
        } else {
            is_filled.then(|| format!("the database has added the column {name} with a default"))
        }
    })
}

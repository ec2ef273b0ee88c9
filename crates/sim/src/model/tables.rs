//! Iceberg tables. A table has each readable record once, or its job says why it has paused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::admin::ConfigResource;
use kalda_extensions::jobs::{JobStatus, TABLE};
use kalda_extensions::tables::Name;
use kalda_iceberg::{Row, Warehouse};

use super::player::{Ended, Player};
use super::promises::{Due, Id, Record, Seen, split};
use super::script::Step;
use super::topics::set;
use super::{Checked, broken};

/// The end of the name of a table with one row for each key.
const LATEST: &str = "latest";

/// The rows by partition and offset.
type Rows = BTreeMap<(i32, i64), Vec<Content>>;

#[derive(Debug)]
struct Content {
    key: String,
    value: Option<String>,
}

impl Player {
    /// Begins another table for a topic or view. Its earlier table stays in the store.
    pub(super) async fn table(&self, step: &Step) -> Checked<Ended> {
        let rows = if step.number == 1 { LATEST } else { "all" };
        let table = format!("kalda.t{}_{rows}", self.steps.get());
        let settings = [
            ("iceberg.mode", Some("bytes")),
            ("iceberg.table", Some(&*table)),
            ("iceberg.rows", Some(rows)),
            ("iceberg.commit.ms", Some("400")),
            ("iceberg.snapshot.retention.ms", Some("3000")),
        ];
        let resource = ConfigResource::topic(&step.name);
        let ended =
            self.command(step, async |admin| set(admin, &resource, &settings).await).await?;
        Ok(ended.then(|()| {
            let id_step = self.promises.borrow_mut().topic(&step.name).id_step;
            self.history
                .borrow_mut()
                .tables
                .insert(table, (self.here.get(), step.name.clone(), id_step));
        }))
    }

    /// `read` is what a consumer has just found under each name.
    pub(super) async fn check_tables(&self, read: &BTreeMap<String, Vec<Seen>>) -> Checked {
        let tables = self.history.borrow().tables.clone();
        for (table, (_, name, id_step)) in tables.iter().filter(|it| it.1.0 == self.here.get()) {
            let topic =
                self.promises.borrow().of(name).filter(|it| it.id_step == *id_step).cloned();
            let (Some(topic), Some(read)) = (topic, read.get(name)) else { continue };
            let has_lost_disks = self.history.borrow().has_lost_disks;
            let is_excused = |job: &JobStatus| {
                topic.is_trimmed && job.detail.contains("were deleted before")
                    || has_lost_disks && job.detail.contains("has lost records")
            };
            let complete = async || {
                let jobs =
                    kalda_moves::jobs::list(&self.admin()).await.map_err(|it| it.to_string())?.jobs;
                let job = jobs.into_iter().find(|it| it.kind == TABLE && it.id == *table);
                let rows = match (self.rows(table).await?, &job) {
                    (None, Some(job)) => {
                        return Err(format!("{table} has not begun: {}", job.detail));
                    }
                    (rows, _) => rows.unwrap_or_default(),
                };
                if job.is_none() && self.is_written(name, table).await? {
                    return Err(format!("{table} of {name} has no job"));
                }
                let lacks = |it: &&Seen| {
                    if table.ends_with(LATEST) {
                        return is_last(it, topic.records.iter()) && !is_current(it, &rows);
                    }

                    rows.get(&it.place)
                        .is_none_or(|rows| rows[0].key != it.key || rows[0].value != it.value)
                };
                // Retention may have deleted a record after the consumer, and before a new table began.
                let is_due = |it: &&Seen| {
                    topic.records.get(&it.id).is_some_and(|it| it.due == Due::Readable)
                };
                match job.filter(|it| !is_excused(it)).zip(read.iter().filter(is_due).find(lacks)) {
                    Some((job, lacking)) => {
                        Err(format!("{table} of {name} lacks {lacking:?}: {}", job.detail))
                    }
                    None => Ok(rows),
                }
            };
            let rows = self.insist("a table that lacks a record", complete).await?;
            if let Some((place, keys)) = rows.iter().find(|it| it.1.len() > 1) {
                return broken("a doubled row", format!("{table} has {keys:?} at {place:?}"));
            }
            let keys = BTreeSet::from_iter(rows.values().map(|it| &it[0].key));
            if table.ends_with(LATEST) && keys.len() < rows.len() {
                return broken("a key with two rows", format!("{table} has {rows:?}"));
            }
            let gone = topic
                .records
                .values()
                .filter(|it| matches!(it.due, Due::Aborted | Due::Erased | Due::ErasedInBackups));
            // After a loss of disks, another record may have had the same place.
            for (record, place) in
                gone.filter_map(|it| Some((it, it.place?))).filter(|_| !has_lost_disks)
            {
                if rows.get(&place).is_some_and(|rows| rows[0].key == record.key) {
                    return broken(
                        "a row that must be gone",
                        format!("{table} of {} has {record:?}", split(name).0),
                    );
                }
            }
        }
        Ok(())
    }

    /// Whether the settings of a topic or view still ask for this table.
    async fn is_written(&self, name: &str, table: &str) -> Result<bool, String> {
        let all = self
            .admin()
            .describe_configs(&ConfigResource::topic(name))
            .await
            .map_err(|it| it.to_string())?;
        let is = |name: &str, value| {
            all.iter().any(|it| it.name == name && it.value.as_deref() == Some(value))
        };
        Ok(is("iceberg.mode", "bytes") && is("iceberg.table", table))
    }

    /// `None` if the table does not exist.
    async fn rows(&self, table: &str) -> Result<Option<Rows>, String> {
        let (url, mut rows) = (&self.cluster().tables_url, Rows::new());
        let environment = self.admin().environment().clone();
        let warehouse = Warehouse::new(Arc::new(self.world.store.at(url)), url, None, environment);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let add = |Row { place, key, value, .. }: Row<'_>| {
            let content =
                Content { key: key.map(text).unwrap_or_default(), value: value.map(text) };
            rows.entry(place.expect("Kalda has written the row")).or_default().push(content);
        };
        let exists = warehouse
            .rows(&Name::parse(table).expect("it is a name"), add)
            .await
            .map_err(|it| it.to_string())?;
        Ok(exists.then_some(rows))
    }
}

/// Whether all other records of its key are known to lie before it in its partition.
fn is_last<'a>(seen: &Seen, all: impl Iterator<Item = (&'a Id, &'a Record)>) -> bool {
    let mut others =
        all.filter(|(id, it)| **id != seen.id && it.key == seen.key && it.due != Due::Aborted);
    others
        .all(|(_, it)| it.place.is_some_and(|place| place.0 == seen.place.0 && place < seen.place))
}

/// Whether the row of its key is this record, or is missing for a tombstone.
fn is_current(seen: &Seen, rows: &Rows) -> bool {
    let row = rows.iter().find(|it| it.1[0].key == seen.key);
    row.map(|(place, row)| (*place, &row[0].value))
        == seen.value.is_some().then_some((seen.place, &seen.value))
}

//! Removes the rows of erased records from all tables of a topic, and from their earlier snapshots.

use std::collections::BTreeSet;

use kalda_extensions::state::erasure::{ErasureTarget, Order};
use kalda_extensions::tables::Name;
use kalda_inspect::named::standard_spelling;
use kalda_model::CollectTree as _;

use crate::commit::Change;
use crate::files::Row;
use crate::grace::Grace;
use crate::metadata::Update;
use crate::state::{self, SOURCE_ID};
use crate::upkeep::{Left, STEP_BYTES};
use crate::warehouse::Table;
use crate::{Error, Result, Warehouse};

/// The progress of one order. It begins when no log has the records anymore, so no writer reads them again.
#[derive(Debug)]
pub struct Erasure {
    order: Order,
    source: String,
    /// The present one comes first.
    source_ids: Vec<String>,
    done: BTreeSet<Name>,
    /// The data files of the current table that have none of the rows.
    clean: BTreeSet<String>,
    /// The number of rows that it has removed from the tables that are done.
    pub count: u64,
    /// What may still have the records, and what Kalda may not change.
    pub unreached: Vec<String>,
}

impl Erasure {
    /// For an order of the topic with this name. Its ids from before shrinks follow its present one.
    #[must_use]
    pub fn new(order: Order, source: &str, source_ids: Vec<String>) -> Self {
        let (source, (done, clean, count, unreached)) = (source.into(), Default::default());
        Self { order, source, source_ids, done, clean, count, unreached }
    }

    /// Does a part of the work. Returns whether all is done.
    ///
    /// # Errors
    /// A table cannot be changed. The step can be repeated.
    pub async fn step(&mut self, warehouse: &Warehouse) -> Result<bool> {
        let listed = warehouse.list(Some(&self.source)).await?.into_iter();
        let Some(name) = listed.map(|it| it.name).find(|it| !self.done.contains(it)) else {
            return Ok(true);
        };
        let table = warehouse.open(&name).await?;
        let own = table.as_ref().and_then(|it| it.directory().ok().map(str::to_owned));
        // A catalog drops a table without its files.
        let mut has_dropped_files = false;
        for folder in warehouse.folders(&self.source, &name).await? {
            if Some(&folder) != own.as_ref() {
                let left = warehouse.bucket.list(&format!("{folder}/")).await?;
                // A purge leaves the manifests that no snapshot has, with the bounds of their rows.
                has_dropped_files |=
                    left.iter().any(|it| it.key.ends_with(".parquet") || it.key.ends_with(".avro"));
            }
        }
        let is_done = match table.filter(|it| it.is_of(&self.source, &self.source_ids)) {
            Some(mut table) => match self.step_in(&mut table).await {
                Err(Error::Paused(why)) => {
                    return Err(table.explain(Error::Paused(format!("{name}: {why}"))).await);
                }
                stepped => stepped?,
            },
            None => true,
        };
        if is_done {
            self.unreached.extend(
                has_dropped_files.then(|| format!("the files of the dropped table {name}")),
            );
            self.done.insert(name);
            self.clean.clear();
        }
        Ok(false)
    }

    async fn step_in(&mut self, table: &mut Table<'_>) -> Result<bool> {
        if self.is_earlier(table)? && self.order.target == ErasureTarget::Offset {
            let text =
                "has an earlier topic or state, whose offsets differ. Erase by key to reach it";
            self.unreached.push(format!("the table {} {text}", table.name));
            return Ok(true);
        }
        let of_rebuild = table.on_other_branch(async |other| self.remove_rows(other).await).await?;
        if of_rebuild == Some(false) || !self.remove_rows(table).await? {
            return Ok(false);
        }
        table.on_other_branch(async |other| seal(other).await).await?;
        seal(table).await?;
        self.finish(table).await.map(|()| true)
    }

    /// Whether the offsets of its rows may be those of other records.
    fn is_earlier(&self, table: &Table<'_>) -> Result<bool> {
        Ok(table.property(SOURCE_ID) != Some(&self.source_ids[0]) || table.has_diverged()?)
    }

    /// Rewrites some files of the current snapshot. Returns whether none has the rows anymore.
    async fn remove_rows(&mut self, table: &mut Table<'_>) -> Result<bool> {
        let (manifests, is_earlier, mut read) =
            (table.read_deletes().await?, self.is_earlier(table)?, 0);
        let is_hit = |_, Row { place, key, .. }: Row<'_>| {
            let is_ordered = |key: Option<&[u8]>| match place.filter(|_| !is_earlier) {
                Some((partition, offset)) => self.order.covers(partition, offset, key),
                None => self.order.names_key(key),
            };
            is_ordered(key)
                || key.and_then(standard_spelling).is_some_and(|key| is_ordered(Some(&key)))
        };
        for manifest in manifests.iter().filter(|it| it.content == 0) {
            let mut change = Change::default();
            let mut count = 0;
            for file in table.entries(manifest).await?.into_iter().map(|it| it.data_file) {
                if read >= STEP_BYTES || self.clean.contains(&file.file_path) {
                    continue;
                }
                read += file.file_size_in_bytes;
                let mut loaded = table.load_rows(file).await?;
                let hits = loaded.search(table, is_hit)?;
                if hits.is_empty() {
                    self.clean.insert(loaded.file.file_path);
                    continue;
                }
                count += hits.len() as u64;
                loaded.gone.extend(hits);
                table.rewrite(&loaded, manifest, &mut change).await?;
            }
            if count > 0 {
                self.clean.extend(change.added.iter().map(|it| it.file_path.clone()));
                let properties = state::with_erased(table, self.order.id, count);
                table.commit(change, Update { properties, ..Update::default() }).await?;
                return Ok(false);
            }
        }
        Ok(read < STEP_BYTES)
    }

    /// No current file has the rows anymore.
    async fn finish(&mut self, table: &mut Table<'_>) -> Result<()> {
        let count = state::erased(table, self.order.id);
        // Streaming readers need the earlier snapshots. Those of a table that has only grown lack the rows too.
        let is_clean = count == 0 && table.version.metadata.has_only_grown();
        let before_ms = if is_clean { i64::MIN } else { i64::MAX };
        // Manifests have the bounds of the erased rows, so none may wait.
        let left = table.expire(before_ms, &mut Grace::default()).await?;
        self.count += count;
        let (refs, name) = (table.version.metadata.other_refs(), &table.name);
        self.unreached
            .extend(refs.map(|(held, _)| format!("the tag or branch {held} of the table {name}")));
        self.unreached.extend(match left {
            Left::Foreign(0) => None,
            Left::Foreign(count) => {
                Some(format!("{count} files beside the table {name}, which no snapshot names"))
            }
            Left::History => {
                Some(format!("the earlier snapshots of the table {name}, which its catalog keeps"))
            }
        });
        Ok(())
    }
}

/// Ends a writer that has read the erased records earlier, and drops the bounds of the removed files.
async fn seal(table: &mut Table<'_>) -> Result<()> {
    let spec = table.version.metadata.own_spec()?;
    let stale =
        table.manifests().await?.into_iter().filter(|it| {
            (it.content, it.partition_spec_id) == (0, spec) && it.deleted_files_count > 0
        });
    let removed = stale.map(|it| it.manifest_path).collect_tree();
    let update = Update { properties: table.lasting_rollback(), ..Update::default() };
    table.commit(Change { removed, ..Change::default() }, update).await
}

impl Warehouse {
    /// Calls `visit` for each row of a table, without regard to other programs' delete files. Returns whether the
    /// table exists.
    ///
    /// # Errors
    /// A file cannot be read.
    pub async fn rows(&self, name: &Name, mut visit: impl FnMut(Row<'_>)) -> Result<bool> {
        let Some(mut table) = self.open(name).await? else { return Ok(false) };
        let schema = table.version.metadata.schema()?;
        let manifests = table.read_deletes().await?;
        for manifest in manifests.iter().filter(|it| it.content == 0) {
            for entry in table.entries(manifest).await? {
                let (loaded, mut number) = (table.load_rows(entry.data_file).await?, 0);
                loaded.stored.rows_with_values(&schema, |row| {
                    if !loaded.gone.contains(number) {
                        visit(row);
                    }
                    number += 1;
                })?;
            }
        }
        Ok(true)
    }
}

//! Removes the rows of erased records from all tables of a topic, and from their earlier snapshots.

use std::collections::BTreeSet;

use kalda_extensions::state::erasure::{ErasureTarget, Order};
use kalda_extensions::tables::Name;

use crate::catalog::directory;
use crate::commit::Change;
use crate::files::{Row, Stored};
use crate::manifests::{DataFile, Manifest};
use crate::metadata::Update;
use crate::state::{self, SOURCE, SOURCE_ID};
use crate::warehouse::Table;
use crate::{Error, Result, Warehouse, damaged, pause};

/// How much one step reads, so that the other tables need not wait for a whole erasure.
const STEP_BYTES: u64 = 256 << 20;
/// A file is in memory twice while it is copied. Spark writes files of 512 MiB.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// The progress of one order. It begins when no log has the records anymore, so no writer reads them again.
#[derive(Debug)]
pub struct Erasure {
    order: Order,
    source: String,
    source_id: String,
    done: BTreeSet<Name>,
    /// The data files of the current table that have none of the rows.
    clean: BTreeSet<String>,
    /// The number of rows that it has removed from the tables that are done.
    pub count: u64,
    /// What may still have the records, and what Kalda may not change.
    pub unreached: Vec<String>,
}

impl Erasure {
    /// For an order of the topic with this name and this id.
    #[must_use]
    pub fn new(order: Order, source: &str, source_id: &str) -> Self {
        let (source, source_id, (done, clean, count, unreached)) =
            (source.into(), source_id.into(), Default::default());
        Self { order, source, source_id, done, clean, count, unreached }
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
        let is_done = match warehouse.open(&name).await? {
            Some(table) if table.property(SOURCE) != Some(&self.source) => true,
            Some(mut table) => match self.step_in(&mut table).await {
                Err(Error::Paused(why)) => {
                    return Err(table.explain(Error::Paused(format!("{name}: {why}"))).await);
                }
                stepped => stepped?,
            },
            None => {
                // A catalog drops a table without its files.
                let left = warehouse.bucket.list(&format!("{}/", directory(&name))).await?;
                if left.iter().any(|it| it.key.ends_with(".parquet")) {
                    self.unreached.push(format!("the files of the dropped table {name}"));
                }
                true
            }
        };
        if is_done {
            self.done.insert(name);
            self.clean.clear();
        }
        Ok(false)
    }

    async fn step_in(&mut self, table: &mut Table<'_>) -> Result<bool> {
        let is_earlier = table.property(SOURCE_ID) != Some(&self.source_id)
            || table.property(state::DIVERGED).is_some();
        if is_earlier && self.order.target == ErasureTarget::Offset {
            let text =
                "has an earlier topic or state, whose offsets differ. Erase by key to reach it";
            self.unreached.push(format!("the table {} {text}", table.name));
            return Ok(true);
        }
        let (manifests, mut read) = (table.manifests().await?, 0);
        for manifest in manifests.iter().filter(|it| it.content == 0) {
            let mut change = Change::default();
            let mut count = 0;
            for file in table.entries(manifest).await?.into_iter().map(|it| it.data_file) {
                if read >= STEP_BYTES || self.clean.contains(&file.file_path) {
                    continue;
                }
                read += file.file_size_in_bytes;
                let (stored, hits) = self.search(table, &file, is_earlier).await?;
                if hits.is_empty() {
                    self.clean.insert(file.file_path);
                    continue;
                }
                check_can_copy(table, manifest, &manifests)?;
                let mut copy = stored.successor()?;
                stored
                    .copy(&mut copy, |row| !hits.contains(&row))
                    .map_err(damaged(&file.file_path))?;
                change.added.extend(
                    table
                        .store_copy(copy, file.record_count.saturating_sub(hits.len() as u64))
                        .await?,
                );
                change.removed.extend([file.file_path, manifest.manifest_path.clone()]);
                count += hits.len() as u64;
            }
            if count > 0 {
                self.clean.extend(change.added.iter().map(|it| it.file_path.clone()));
                let properties = state::with_erased(table, self.order.id, count);
                table.commit(change, Update { properties, ..Update::default() }).await?;
                return Ok(false);
            }
        }
        if read >= STEP_BYTES {
            return Ok(false);
        }
        // This ends a writer that has read the records earlier, and drops the bounds of the removed files.
        let spec = table.version.metadata.own_spec()?;
        let stale = manifests.into_iter().filter(|it| {
            (it.content, it.partition_spec_id) == (0, spec) && it.deleted_files_count > 0
        });
        let removed = stale.map(|it| it.manifest_path).collect();
        table.commit(Change { removed, ..Change::default() }, Update::default()).await?;
        let (foreign, name) = (table.expire(i64::MAX).await?, &table.name);
        self.count += state::erased(table, self.order.id);
        let refs = table.version.metadata.other_refs();
        self.unreached
            .extend(refs.map(|(held, _)| format!("the tag or branch {held} of the table {name}")));
        if foreign > 0 {
            self.unreached
                .push(format!("{foreign} files beside the table {name}, which no snapshot names"));
        }
        Ok(true)
    }

    /// Returns the file, and the numbers of its rows that must go.
    async fn search(
        &self,
        table: &Table<'_>,
        file: &DataFile,
        is_earlier: bool,
    ) -> Result<(Stored, BTreeSet<usize>)> {
        let url = &file.file_path;
        if file.file_size_in_bytes > FILE_BYTES_MAX {
            return pause(format!(
                "{url} is larger than 1 GiB; let the program that wrote it split it"
            ));
        }
        let stored = Stored::open(table.warehouse.read(url).await?).map_err(damaged(url))?;
        let (mut hits, mut number) = (BTreeSet::new(), 0);
        let visit = |Row { place, key, .. }: Row<'_>| {
            let is_hit = match place.filter(|_| !is_earlier) {
                Some((partition, offset)) => self.order.covers(partition, offset, key),
                None => self.order.names_key(key),
            };
            hits.extend(is_hit.then_some(number));
            number += 1;
        };
        stored.rows(&table.version.metadata.schema()?, visit).map_err(damaged(url))?;
        Ok((stored, hits))
    }
}

fn check_can_copy(table: &Table<'_>, manifest: &Manifest, all: &[Manifest]) -> Result<()> {
    if all.iter().any(|it| it.content != 0 && it.live().0 > 0) {
        return pause(
            "it has delete files; let the program that wrote them rewrite the data files",
        );
    }
    if manifest.partition_spec_id != table.version.metadata.own_spec()? {
        return pause(
            "a partitioned file has the rows; delete them with the program that wrote it",
        );
    }
    Ok(())
}

impl Warehouse {
    /// Calls `visit` for each row of a table, without regard to other programs' delete files. Returns whether the
    /// table exists.
    ///
    /// # Errors
    /// A file cannot be read.
    pub async fn rows(&self, name: &Name, mut visit: impl FnMut(Row<'_>)) -> Result<bool> {
        let Some(table) = self.open(name).await? else { return Ok(false) };
        let schema = table.version.metadata.schema()?;
        for manifest in table.manifests().await?.iter().filter(|it| it.content == 0) {
            for entry in table.entries(manifest).await? {
                Stored::open(self.read(&entry.data_file.file_path).await?)?
                    .rows_with_values(&schema, &mut visit)?;
            }
        }
        Ok(true)
    }
}

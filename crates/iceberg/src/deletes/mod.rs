//! Knows which rows Kalda's delete files hide, and removes rows with a copy of their data file that lacks them.

mod hide;
mod row_set;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use row_set::RowSet;

use kalda_model::Tree as _;

use crate::commit::Change;
use crate::files::positions::RowsByFile;
use crate::files::{Row, Stored};
use crate::manifests::{DataFile, Manifest};
use crate::together::{REQUESTS_MAX, join_all};
use crate::warehouse::Table;
use crate::{Result, damaged, pause};

/// The only delete file of one data file.
const SINGLE: &str = "deletes.parquet";
/// One of several delete files, which has rows of any data files.
const SHARED: &str = "shared-deletes.parquet";

/// The delete files of one snapshot. A writer keeps them between its turns, and so reads each once.
#[derive(Default, Debug)]
pub(crate) struct Deletes {
    snapshot_id: Option<i64>,
    /// By path.
    files: BTreeMap<String, DeleteFile>,
    /// By the path of the data file.
    gone: BTreeMap<String, RowSet>,
    /// It grows whenever a deleted row may have come back.
    pub(crate) generation: u64,
    /// Another program's deletions name rows by their file too, so a copy would bring those rows back.
    pub(crate) has_foreign: bool,
}

#[derive(Debug)]
struct DeleteFile {
    file: DataFile,
    manifest_path: String,
    /// The number of its rows in each data file.
    counts: BTreeMap<String, u64>,
}

/// A data file in memory.
pub(crate) struct Loaded {
    pub(crate) file: DataFile,
    pub(crate) stored: Stored,
    /// The rows that are deleted, or are to be.
    pub(crate) gone: RowSet,
}

impl Deletes {
    pub(crate) fn check_are_own(&self) -> Result<()> {
        if self.has_foreign {
            return pause(
                "it has delete files; let the program that wrote them rewrite the data files",
            );
        }
        Ok(())
    }

    /// The deleted rows of a data file.
    pub(crate) fn of(&self, path: &str) -> Option<&RowSet> {
        self.gone.get(path)
    }

    /// The number of those rows.
    pub(crate) fn count(&self, path: &str) -> u64 {
        self.of(path).map_or(0, RowSet::len)
    }

    /// What a [`Change`] removes to end the delete files that have only rows of `file`.
    pub(crate) fn paths_for(&self, file: &DataFile) -> impl Iterator<Item = String> {
        let own = self.files.values().filter(|own| own.counts.keys().eq([&file.file_path]));
        own.flat_map(DeleteFile::paths)
    }

    /// This writer has committed a change to the snapshot `parent_id`. The rows of the removed delete files stay hidden.
    pub(crate) fn on_commit(
        &mut self,
        parent_id: Option<i64>,
        id: i64,
        removed: &BTreeSet<String>,
    ) {
        if self.snapshot_id == parent_id {
            self.snapshot_id = Some(id);
            self.files.retain(|path, _| !removed.contains(path));
            self.gone.retain(|path, _| !removed.contains(path));
        }
    }
}

impl DeleteFile {
    /// What a [`Change`] removes to end it.
    fn paths(&self) -> [String; 2] {
        [self.file.file_path.clone(), self.manifest_path.clone()]
    }
}

impl Loaded {
    pub(crate) fn rows_left(&self) -> u64 {
        self.file.record_count.saturating_sub(self.gone.len())
    }

    /// The numbers of the rows that are hits, also of deleted ones.
    pub(crate) fn search(
        &self,
        table: &Table<'_>,
        mut is_hit: impl FnMut(usize, Row<'_>) -> bool,
    ) -> Result<Vec<usize>> {
        let (mut hits, mut number) = (Vec::new(), 0);
        let visit = |row: Row<'_>| {
            hits.extend(is_hit(number, row).then_some(number));
            number += 1;
        };
        self.stored
            .rows(&table.version.metadata.schema()?, visit)
            .map_err(damaged(&self.file.file_path))?;
        Ok(hits)
    }
}

impl Table<'_> {
    /// Brings [`Self::deletes`] up to the current snapshot, and returns the manifests of that snapshot.
    pub(crate) async fn read_deletes(&mut self) -> Result<Vec<Manifest>> {
        let (manifests, mut own, mut has_foreign) =
            (self.manifests().await?, BTreeMap::new(), false);
        for manifest in manifests.iter().filter(|manifest| manifest.content != 0) {
            for file in self.entries(manifest).await?.into_iter().map(|entry| entry.data_file) {
                if matches!(self.own_end(&file.file_path), Some(SINGLE | SHARED)) {
                    let found = (file.without_figures(), &manifest.manifest_path);
                    own.insert(found.0.file_path.clone(), found);
                } else {
                    has_foreign = true;
                }
            }
        }
        let (metadata, known) = (&self.version.metadata, &mut self.deletes);
        let is_descendant = known
            .snapshot_id
            .is_none_or(|id| metadata.ancestors().any(|snapshot| snapshot.snapshot_id == id));
        if !is_descendant || !known.files.keys().all(|path| own.contains_key(path)) {
            *known = Deletes { generation: known.generation + 1, ..Deletes::default() };
        }
        known.snapshot_id = metadata.current().map(|snapshot| snapshot.snapshot_id);
        known.has_foreign = has_foreign;
        for (path, file) in &mut known.files {
            if let Some((_, manifest_path)) = own.remove(path) {
                file.manifest_path.clone_from(manifest_path);
            }
        }
        for new in Vec::from_iter(own.into_values()).chunks(REQUESTS_MAX) {
            let loaded = join_all(new.iter().map(|(file, _)| self.load(file))).await;
            for ((file, manifest_path), stored) in new.iter().zip(loaded) {
                let mut counts = BTreeMap::new();
                for (path, rows) in positions(file, &stored?)? {
                    counts.insert(path.clone(), rows.len() as u64);
                    self.deletes.gone.entry(path).or_default().extend(rows);
                }
                let (file, manifest_path) = (file.clone(), (*manifest_path).clone());
                let path = file.file_path.clone();
                self.deletes.files.insert(path, DeleteFile { file, manifest_path, counts });
            }
        }
        let Deletes { files, gone, .. } = &mut self.deletes;
        let named = BTreeSet::of(files.values().flat_map(|file| file.counts.keys()));
        gone.retain(|path, _| named.contains(path));
        Ok(manifests)
    }

    /// Reads a data file, after [`Self::read_deletes`].
    pub(crate) async fn load_rows(&self, file: DataFile) -> Result<Loaded> {
        let gone = self.deletes.of(&file.file_path).cloned().unwrap_or_default();
        Ok(Loaded { stored: self.load(&file).await?, file, gone })
    }

    /// Stores a file with the rows that are left, if there are any.
    pub(crate) async fn store_rest(&self, from: &Loaded) -> Result<Vec<DataFile>> {
        let mut copy = from.stored.successor()?;
        if from.rows_left() > 0 {
            from.stored
                .copy(&mut copy, |row| !from.gone.contains(row))
                .map_err(damaged(&from.file.file_path))?;
        }
        self.store_copy(copy, from.rows_left()).await
    }

    /// Replaces a file of `manifest` with the rows that are left.
    pub(crate) async fn rewrite(
        &self,
        from: &Loaded,
        manifest: &Manifest,
        change: &mut Change,
    ) -> Result<()> {
        self.check_can_remove(manifest)?;
        change.added.extend(self.store_rest(from).await?);
        change.removed.extend([from.file.file_path.clone(), manifest.manifest_path.clone()]);
        change.removed.extend(self.deletes.paths_for(&from.file));
        Ok(())
    }

    fn check_can_remove(&self, manifest: &Manifest) -> Result<()> {
        self.deletes.check_are_own()?;
        if manifest.partition_spec_id != self.version.metadata.own_spec()? {
            return pause(
                "a partitioned file has the rows; delete them with the program that wrote it",
            );
        }
        Ok(())
    }
}

fn positions(file: &DataFile, stored: &Stored) -> Result<RowsByFile> {
    stored.positions().map_err(damaged(&file.file_path))
}

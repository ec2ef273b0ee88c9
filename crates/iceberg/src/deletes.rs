//! Removes rows from data files: with a copy that lacks them, or with a file of their positions.
//!
//! A data file has at most one of Kalda's delete files. Each copy applies it, and ends it.

use std::collections::{BTreeMap, BTreeSet};

use crate::commit::Change;
use crate::files::positions::{self, PATH_ID};
use crate::files::{Row, Stored};
use crate::manifests::{DataFile, Manifest};
use crate::warehouse::Table;
use crate::{Result, damaged, pause};

const END: &str = "deletes.parquet";

/// The delete files of the current snapshot.
#[derive(Default)]
pub(crate) struct Deletes {
    /// By the path of the data file, each with the path of its own manifest.
    own: BTreeMap<Vec<u8>, (DataFile, String)>,
    /// Another program's deletions name rows by their file too, so a copy would bring those rows back.
    pub(crate) has_foreign: bool,
}

/// A data file in memory.
pub(crate) struct Loaded {
    pub(crate) file: DataFile,
    pub(crate) stored: Stored,
    /// The numbers of the rows that are deleted, or are to be.
    pub(crate) gone: BTreeSet<usize>,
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

    /// What a [`Change`] removes to end the delete file of `file`.
    pub(crate) fn paths_for(&self, file: &DataFile) -> Vec<String> {
        let own = self.own.get(file.file_path.as_bytes()).into_iter();
        own.flat_map(|(deletes, manifest)| [deletes.file_path.clone(), manifest.clone()]).collect()
    }
}

impl Loaded {
    pub(crate) fn rows_left(&self) -> u64 {
        self.file.record_count.saturating_sub(self.gone.len() as u64)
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
    pub(crate) async fn deletes(&self, manifests: &[Manifest]) -> Result<Deletes> {
        let mut all = Deletes::default();
        for manifest in manifests.iter().filter(|it| it.content != 0) {
            for file in self.entries(manifest).await?.into_iter().map(|it| it.data_file) {
                match file
                    .lower_bound(PATH_ID)
                    .filter(|_| self.own_end(&file.file_path) == Some(END))
                {
                    Some(target) => {
                        _ = all.own.insert(target, (file, manifest.manifest_path.clone()))
                    }
                    None => all.has_foreign = true,
                }
            }
        }
        Ok(all)
    }

    pub(crate) async fn load_with(&self, file: DataFile, deletes: &Deletes) -> Result<Loaded> {
        let gone = match deletes.own.get(file.file_path.as_bytes()) {
            Some((own, _)) => self.load(own).await?.positions().map_err(damaged(&own.file_path))?,
            None => BTreeSet::new(),
        };
        Ok(Loaded { stored: self.load(&file).await?, file, gone })
    }

    /// Stores a file with the rows that are left, if there are any.
    pub(crate) async fn store_rest(&self, from: &Loaded) -> Result<Vec<DataFile>> {
        let mut copy = from.stored.successor()?;
        if from.rows_left() > 0 {
            from.stored
                .copy(&mut copy, |row| !from.gone.contains(&row))
                .map_err(damaged(&from.file.file_path))?;
        }
        self.store_copy(copy, from.rows_left()).await
    }

    /// Replaces a file of `manifest` with the rows that are left.
    pub(crate) async fn rewrite(
        &self,
        from: &Loaded,
        manifest: &Manifest,
        deletes: &Deletes,
        change: &mut Change,
    ) -> Result<()> {
        self.check_can_remove(manifest, deletes)?;
        change.added.extend(self.store_rest(from).await?);
        change.removed.extend([from.file.file_path.clone(), manifest.manifest_path.clone()]);
        change.removed.extend(deletes.paths_for(&from.file));
        Ok(())
    }

    /// Hides the rows that are gone from readers. Their bytes stay until half of the file is gone.
    pub(crate) async fn hide(
        &self,
        from: &Loaded,
        manifest: &Manifest,
        deletes: &Deletes,
        change: &mut Change,
    ) -> Result<()> {
        if from.rows_left() <= from.file.record_count / 2 {
            return self.rewrite(from, manifest, deletes, change).await;
        }
        self.check_can_remove(manifest, deletes)?;
        if let Some(file) = positions::write(&from.file.file_path, &from.gone)? {
            change.added.push(self.put(file, END).await?.deleting_in(&from.file.file_path));
            change.removed.extend(deletes.paths_for(&from.file));
        }
        Ok(())
    }

    fn check_can_remove(&self, manifest: &Manifest, deletes: &Deletes) -> Result<()> {
        deletes.check_are_own()?;
        if manifest.partition_spec_id != self.version.metadata.own_spec()? {
            return pause(
                "a partitioned file has the rows; delete them with the program that wrote it",
            );
        }
        Ok(())
    }
}

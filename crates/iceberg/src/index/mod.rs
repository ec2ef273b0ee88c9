//! Finds the rows of keys without reading the table.
//!
//! The index describes only data files, which never change, and follows the manifests. So it needs no commit, and a
//! new writer builds it from the table. See `docs/decisions/0064-an-index-of-keys-is-a-cache.md`.

mod entry;
mod runs;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::RandomState;
use std::io;

use kalda_model::{CollectTree as _, Tree as _};
use kalda_schemas::Defaults;
use tokio::time::Instant;

pub(crate) use runs::Scratch;

use crate::deletes::{Deletes, Loaded, RowSet};
use crate::files::{FILE_BYTES_MAX, Row};
use crate::latest::{Age, names};
use crate::manifests::{DataFile, Manifest};
use crate::together::{REQUESTS_MAX, join_all};
use crate::warehouse::Table;
use crate::{Error, Result, cores, damaged};
use entry::{Entry, Hash, Place};
use runs::Runs;

/// The size of the data files that are fetched together.
const LOADING_BYTES_MAX: u64 = 2 * FILE_BYTES_MAX as u64;
/// The row groups whose keys are in memory together.
const GROUPS_MAX: usize = 4;

#[derive(Default)]
pub(crate) struct Index {
    secret: RandomState,
    /// Those with which the keys have got their names.
    defaults: Defaults,
    /// Whether two rows may have got the same name with these defaults.
    pub(crate) may_have_twins: bool,
    /// The paths of the manifests whose files are listed.
    manifests: BTreeSet<String>,
    /// The data files of the table, by path.
    pub(crate) files: BTreeMap<String, Listed>,
    next_number: u32,
    runs: Runs,
    /// That of the [`Deletes`] whose rows the runs lack.
    generation: u64,
}

pub(crate) struct Listed {
    pub(crate) file: DataFile,
    pub(crate) manifest: Manifest,
    /// What its entries have. `None` until the runs have them all.
    number: Option<u32>,
    /// The partitions of the tombstones among its rows.
    pub(crate) tombstones: BTreeSet<i32>,
}

/// A row of the table that has a wanted name.
pub(crate) struct Hit<'a> {
    pub(crate) path: &'a str,
    pub(crate) row: usize,
    pub(crate) age: Age,
}

/// The rows that a table had before a turn.
#[derive(Clone, Copy)]
pub(crate) struct Indexed<'a> {
    index: &'a Index,
    deletes: &'a Deletes,
}

/// The path and the deleted rows of each data file, by its number.
struct Numbered<'a>(BTreeMap<u32, (&'a str, Option<&'a RowSet>)>);

impl Index {
    /// Begins again if a new version of the keys' schema has changed their names.
    pub(crate) fn follow(&mut self, defaults: &Defaults) {
        if self.defaults != *defaults {
            *self = Self { defaults: defaults.clone(), may_have_twins: true, ..Self::default() };
        }
    }

    /// Brings the list of files and the deleted rows up to the current snapshot. It reads no data file.
    pub(crate) async fn list(&mut self, table: &mut Table<'_>) -> Result<()> {
        let manifests = table.read_deletes().await?;
        // After a rollback, a deleted row may be back.
        if self.generation != table.deletes.generation || self.next_number > u32::MAX / 2 {
            let defaults = std::mem::take(&mut self.defaults);
            let (generation, may_have_twins) =
                (table.deletes.generation, defaults != *Defaults::NONE);
            *self = Self { generation, defaults, may_have_twins, ..Self::default() };
        }
        let of_data = || manifests.iter().filter(|manifest| manifest.content == 0);
        let current = BTreeSet::of(of_data().map(|manifest| &manifest.manifest_path));
        // After an error, some files may have moved to a manifest that no later snapshot has.
        let known = std::mem::take(&mut self.manifests);
        for manifest in of_data().filter(|manifest| !known.contains(&manifest.manifest_path)) {
            for entry in table.entries(manifest).await? {
                let (file, manifest) = (entry.data_file.without_figures(), manifest.clone());
                let (number, tombstones) = self
                    .files
                    .remove(&file.file_path)
                    .map(|listed| (listed.number, listed.tombstones))
                    .unwrap_or_default();
                let listed = Listed { file, manifest, number, tombstones };
                self.files.insert(listed.file.file_path.clone(), listed);
            }
        }
        self.files.retain(|_, listed| current.contains(&listed.manifest.manifest_path));
        self.manifests = current.into_iter().cloned().collect_tree();
        Ok(())
    }

    /// Reads the listed files that are new, but begins none after `end`. Returns whether it has read all.
    pub(crate) async fn fill(
        &mut self,
        table: &Table<'_>,
        scratch: &Scratch,
        end: Instant,
    ) -> Result<bool> {
        let new = self.files.values().filter(|listed| listed.number.is_none());
        let mut new = Vec::from_iter(new.map(|listed| listed.file.clone()));
        while !new.is_empty() {
            let mut bytes = 0_u64;
            let fits = |file: &&DataFile| {
                bytes = bytes.saturating_add(file.file_size_in_bytes);
                bytes <= LOADING_BYTES_MAX
            };
            let count = new.iter().take(REQUESTS_MAX).take_while(fits).count().max(1);
            for loaded in join_all(new.drain(..count).map(|file| table.load_rows(file))).await {
                self.add(table, &loaded?, scratch).await?;
            }
            if !new.is_empty() && Instant::now() >= end {
                return self.runs.flush(scratch).map(|()| false).map_err(|error| failure(&error));
            }
        }
        let files = Numbered::of(&self.files, &table.deletes);
        let is_live = |entry: &Entry| files.path_of(entry.place()).is_some();
        self.runs.settle(scratch, is_live).await.map(|()| true).map_err(|error| failure(&error))
    }

    /// For the `table` whose files it has.
    pub(crate) fn of<'a>(&'a self, table: &'a Table<'_>) -> Indexed<'a> {
        Indexed { index: self, deletes: &table.deletes }
    }

    /// The paths and numbers of the rows that share a name, grouped by that name. It reads the whole index.
    pub(crate) async fn twins<'a>(
        &'a self,
        deletes: &'a Deletes,
    ) -> Result<Vec<Vec<(&'a str, usize)>>> {
        let files = Numbered::of(&self.files, deletes);
        let row = |entry: &Entry| Some((files.path_of(entry.place())?, entry.place().row as usize));
        let groups = self.runs.repeated(|entry| row(entry).is_some()).await;
        let groups = groups.map_err(|error| failure(&error))?;
        Ok(groups.iter().map(|group| group.iter().filter_map(row).collect()).collect())
    }

    async fn add(&mut self, table: &Table<'_>, loaded: &Loaded, scratch: &Scratch) -> Result<()> {
        let (schema, path) = (table.version.metadata.schema()?, &loaded.file.file_path);
        let (own, mut tombstones) = (self.next_number, BTreeSet::new());
        self.next_number += 1;
        let (secret, defaults) = (&self.secret, &self.defaults);
        let read = |&(group, first_row): &(usize, u32)| {
            let (mut entries, mut tombstones) = (Vec::new(), BTreeSet::new());
            let mut place = Place { file: own, row: first_row };
            let visit = |row: Row<'_>| {
                if row.key.is_some() && !loaded.gone.contains(place.row as usize) {
                    for name in names(row.key, row.key_json, defaults).into_iter().flatten() {
                        let hash = Hash::of(&name, secret);
                        entries.push(Entry::new(hash, place, Age::of(row)));
                    }
                    tombstones.extend(row.is_tombstone.then(|| row.partition()));
                }
                place.row += 1;
            };
            loaded.stored.rows_of_group(group, &schema, visit).map(|()| (entries, tombstones))
        };
        let groups = Vec::from_iter(loaded.stored.first_rows().enumerate());
        let threads = cores::threads_for(loaded.file.file_size_in_bytes as usize);
        // Another program's file can have more rows than fit into memory.
        for some in groups.chunks(GROUPS_MAX) {
            for found in cores::spread(threads.min(some.len()), some.iter(), read) {
                let (entries, partitions) = found.map_err(damaged(path))?;
                self.runs.pending.extend(entries);
                tombstones.extend(partitions);
                self.runs.spill(scratch).await.map_err(|error| failure(&error))?;
            }
        }
        let listed = self.files.get_mut(path).expect("it was loaded from the list");
        (listed.number, listed.tombstones) = (Some(own), tombstones);
        Ok(())
    }
}

impl Indexed<'_> {
    /// Calls `visit` for each row that has one of the `names` and is not deleted, with the label of that name.
    pub(crate) fn find<'a, T: Ord>(
        self,
        names: impl Iterator<Item = (&'a [u8], T)>,
        mut visit: impl FnMut(&T, Hit<'_>),
    ) -> Result<()> {
        let Self { index, deletes } = self;
        let hashed = names.map(|(name, label)| (Hash::of(name, &index.secret), label));
        let (mut wanted, files) =
            (Vec::from_iter(hashed), LazyCell::new(|| Numbered::of(&index.files, deletes)));
        wanted.sort_unstable();
        let found = index.runs.find(&wanted, |label, entry| {
            if let Some(path) = files.path_of(entry.place()) {
                visit(label, Hit { path, row: entry.place().row as usize, age: entry.age() });
            }
        });
        found.map_err(|error| failure(&error))
    }
}

impl std::fmt::Debug for Index {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Index").finish_non_exhaustive()
    }
}

impl<'a> Numbered<'a> {
    fn of(files: &'a BTreeMap<String, Listed>, deletes: &'a Deletes) -> Self {
        let numbered = |(path, listed): (&'a String, &Listed)| {
            Some((listed.number?, (path.as_str(), deletes.of(path))))
        };
        Self(files.iter().filter_map(numbered).collect_tree())
    }

    /// `None` if the row or its file is gone.
    fn path_of(&self, place: Place) -> Option<&'a str> {
        let (path, gone) = self.0.get(&place.file)?;
        gone.is_none_or(|gone| !gone.contains(place.row as usize)).then_some(*path)
    }
}

fn failure(error: &io::Error) -> Error {
    Error::Unavailable(format!("the index of its keys: {error}"))
}

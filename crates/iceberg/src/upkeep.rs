//! Merges small files, expires snapshots, and deletes the files that no snapshot has.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::{CollectTree as _, Tree as _};
use tokio::sync::Mutex;

use crate::commit::{Change, SMALL_BYTES};
use crate::files::{FILE_BYTES_MAX, NewFile};
use crate::grace::Grace;
use crate::manifests::DataFile;
use crate::metadata::{Snapshot, Update};
use crate::together::{REQUESTS_MAX, join_all};
use crate::warehouse::Table;
use crate::{Result, damaged, pause};

/// So many files of similar size become one. Each row is then copied about four times.
const MERGED_FILES: usize = 10;
/// Every commit writes the list of the snapshots, and every reader loads it.
pub(crate) const SNAPSHOTS_MAX: usize = 1000;

/// How much one step of long work reads, so that the other tables need not wait for all of it.
pub(crate) const STEP_BYTES: u64 = 256 << 20;

/// A turn waits for the store with so many bytes of data files while other turns work.
pub(crate) const UNLOCKED_BYTES_MAX: u64 = 1 << 20;

/// What an expiry has left in the folder of a table.
pub(crate) enum Left {
    /// So many data files that no snapshot has had, and that Kalda has not written for this table.
    Foreign(usize),
    /// All files, because the catalog has a history of its own.
    History,
}

impl Table<'_> {
    /// Merges files until no group of them is due. It holds `memory` while it has large files in memory.
    pub(crate) async fn merge(&mut self, memory: &Mutex<()>) -> Result<()> {
        loop {
            let manifests = self.read_deletes().await?;
            let open = manifests.iter().find(|it| it.content == 0 && self.is_open(it));
            let Some(open) = open.filter(|_| !self.deletes.has_foreign) else { return Ok(()) };
            let files = self.entries(open).await?.into_iter().map(|it| it.data_file);
            let Some(group) = self.due_group(files) else { return Ok(()) };
            let bytes: u64 = group.iter().map(|it| it.file_size_in_bytes).sum();
            let held = if bytes > UNLOCKED_BYTES_MAX { Some(memory.lock().await) } else { None };
            let (mut merged, mut removed, mut rows) = (None::<NewFile>, BTreeSet::new(), 0);
            for from in join_all(group.into_iter().map(|it| self.load_rows(it))).await {
                let from = from?;
                let to = match &mut merged {
                    Some(file) => file,
                    None => merged.insert(from.stored.successor()?),
                };
                // The names of older files do not tell a dropped column from a later one of its name.
                if from.stored.has_columns_of(to) {
                    from.stored
                        .copy(to, |row| !from.gone.contains(row))
                        .map_err(damaged(&from.file.file_path))?;
                    rows += from.rows_left();
                    removed.extend(self.deletes.paths_for(&from.file));
                    removed.insert(from.file.file_path);
                }
            }
            let added = self.store_copy(merged.expect("a group has files"), rows).await?;
            drop(held);
            let has_shrunk = removed.len() > 1;
            self.commit(Change { added, removed, is_merge: true }, Update::default()).await?;
            if !has_shrunk {
                return Ok(());
            }
        }
    }

    /// Compares some files with their checksums, in the order of their paths. `last` is the last good one.
    pub(crate) async fn scrub(&self, last: &mut String) -> Result<()> {
        let mut files = Vec::new();
        for manifest in self.manifests().await? {
            let all = self.entries(&manifest).await?.into_iter().map(|it| it.data_file);
            files.extend(
                all.filter(|it| self.has_checksum(&it.file_path)).map(DataFile::without_figures),
            );
        }
        if last.is_empty() {
            // Writers that often change would else all check the same files.
            *last = self.url_of(&self.new_key("data", "")?);
        }
        files.sort_by_cached_key(|it| (it.file_path <= *last, it.file_path.clone()));
        let mut read = 0;
        for file in files {
            if read >= STEP_BYTES {
                break;
            }
            self.load(&file).await?;
            read += file.file_size_in_bytes;
            *last = file.file_path;
        }
        Ok(())
    }

    /// Nessie forbids it, because its tags and branches have snapshots that the table does not show:
    /// <https://projectnessie.org/guides/iceberg-rest/>.
    pub(crate) fn may_delete(&self) -> bool {
        self.property("gc.enabled").is_none_or(|it| it.eq_ignore_ascii_case("true"))
    }

    /// Stores a file that must have this many rows.
    pub(crate) async fn store_copy(&self, file: NewFile, rows: u64) -> Result<Vec<DataFile>> {
        let stored = match file.finish()? {
            Some(file) => vec![self.store(file).await?],
            None => Vec::new(),
        };
        match stored.first().map_or(0, |it| it.record_count) {
            found if found == rows => Ok(stored),
            found => {
                pause(format!("its data files have {found} rows where the manifest says {rows}"))
            }
        }
    }

    fn due_group(&self, files: impl Iterator<Item = DataFile>) -> Option<Vec<DataFile>> {
        let mut groups = BTreeMap::<_, Vec<DataFile>>::new();
        for file in files.filter(|it| it.file_size_in_bytes < SMALL_BYTES) {
            let Some(columns) = self.own_end(&file.file_path).map(str::to_owned) else { continue };
            let group =
                groups.entry((columns, file.file_size_in_bytes.checked_ilog10())).or_default();
            group.push(file);
            let bytes: u64 = group.iter().map(|it| it.file_size_in_bytes).sum();
            if group.len() >= MERGED_FILES || bytes + SMALL_BYTES >= FILE_BYTES_MAX as u64 {
                return Some(std::mem::take(group));
            }
        }
        None
    }

    /// Expires the snapshots that were replaced at `before_ms` or earlier, and deletes what no other snapshot has.
    /// Kalda's manifests wait in `grace` first.
    pub(crate) async fn expire(&mut self, before_ms: i64, grace: &mut Grace) -> Result<Left> {
        let own = format!("{}/", self.directory()?);
        let objects = self.warehouse.bucket.list(&own).await?;
        let sizes = BTreeMap::of(objects.into_iter().map(|it| (it.key, it.size)));
        let listed = BTreeSet::of(sizes.keys().cloned());
        let (expired, kept) = self.snapshots_by_age(before_ms);
        let mut needed = BTreeSet::new();
        self.add_keys(&kept, &mut needed).await?;
        // Other programs may add files from elsewhere.
        let is_elsewhere =
            |key: &str| key.contains('/') && !key.starts_with(&own) && self.own_end(key).is_none();
        // If a manifest has a damaged name, the file with the right name looks unused.
        if let Some(lost) = needed.difference(&listed).find(|key| !is_elsewhere(key)) {
            return pause(format!("the store has lost {lost}"));
        }
        self.check_sizes(&sizes).await?;
        if !self.may_delete() {
            return Ok(Left::History);
        }
        let mut known = needed.clone();
        // The files of these snapshots may be gone. What is left of them counts as unknown.
        if let Err(error) = self.add_keys(&expired, &mut known).await {
            tracing::warn!("the table {}: {error}", self.name);
        }
        let unknown = listed.into_iter().filter(|key| !known.contains(key));
        let (orphans, foreign): (Vec<_>, Vec<_>) =
            unknown.partition(|key| self.own_end(key).is_some());
        let update = Update {
            expired: expired.iter().map(|it| it.snapshot_id).collect_tree(),
            ..Update::default()
        };
        if orphans.iter().any(|key| !grace.knows(key)) {
            // Another writer may be about to commit them. After this snapshot, it cannot.
            self.commit(Change::default(), update).await?;
            // A catalog that hides the snapshot before this one may also hide those that have the files.
            let shown =
                BTreeSet::of(self.version.metadata.snapshots.iter().map(|it| it.snapshot_id));
            if kept.iter().any(|it| !shown.contains(&it.snapshot_id)) {
                return Ok(Left::History);
            }
        } else if !expired.is_empty() {
            self.update(&update).await?;
        }
        if self.version.metadata.snapshots.iter().any(|it| expired.contains(it)) {
            return pause("the catalog keeps the snapshots that Kalda has expired");
        }
        // Another table may share a file that lies elsewhere.
        let unused = known.difference(&needed).chain(&orphans).filter(|key| key.starts_with(&own));
        // A later writer could not tell another program's manifests from those that it is about to commit.
        let (manifests, mut due): (Vec<_>, Vec<_>) = unused.partition(|key| {
            self.own_end(key).is_some_and(|end| end.ends_with(".avro"))
                && (grace.covers_own_expiry || !known.contains(*key))
        });
        due.extend(grace.due(manifests, self.warehouse.now_ms()));
        for keys in due.chunks(REQUESTS_MAX) {
            for deleted in join_all(keys.iter().map(|key| self.warehouse.bucket.delete(key))).await
            {
                deleted?;
            }
        }
        Ok(Left::Foreign(foreign.iter().filter(|key| key.ends_with(".parquet")).count()))
    }

    /// Compares the data files that Kalda has written with their `sizes` in the store.
    async fn check_sizes(&self, sizes: &BTreeMap<String, u64>) -> Result<()> {
        for manifest in self.manifests().await? {
            for entry in self.entries(&manifest).await? {
                let DataFile { file_path: url, file_size_in_bytes: written, .. } = entry.data_file;
                let found =
                    self.own_end(&url).and(sizes.get(self.warehouse.key_of(&url).unwrap_or(&url)));
                if let Some(found) = found.filter(|found| **found != written) {
                    return pause(format!(
                        "{url} is damaged: it has {found} bytes instead of {written}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Those that expire, and the others.
    fn snapshots_by_age(&self, before_ms: i64) -> (Vec<Snapshot>, Vec<Snapshot>) {
        let (metadata, mut all) = (&self.version.metadata, self.version.metadata.snapshots.clone());
        all.sort_by_key(|it| it.sequence_number);
        let heads = metadata.other_refs().map(|it| it.1).chain(metadata.own_heads());
        let held = BTreeSet::of(heads.chain(metadata.retained_by_branches()));
        let old = all.iter().skip(1).take_while(|it| it.timestamp_ms <= before_ms).count();
        let mut kept = all.split_off(old.max(all.len().saturating_sub(SNAPSHOTS_MAX)));
        kept.extend(all.extract_if(.., |it| held.contains(&it.snapshot_id)));
        (all, kept)
    }

    /// Adds the keys of all files of these snapshots, or their URLs if they are outside of the store.
    async fn add_keys(&self, snapshots: &[Snapshot], keys: &mut BTreeSet<String>) -> Result<()> {
        let mut add = |url: &str| keys.insert(self.warehouse.key_of(url).unwrap_or(url).to_owned());
        for snapshots in snapshots.chunks(REQUESTS_MAX) {
            snapshots.iter().for_each(|it| _ = add(&it.manifest_list));
            let mut new = Vec::new();
            for list in join_all(snapshots.iter().map(|it| self.manifests_of(it))).await {
                new.extend(list?.into_iter().filter(|it| add(&it.manifest_path)));
            }
            for manifests in new.chunks(REQUESTS_MAX) {
                for entries in join_all(manifests.iter().map(|it| self.entries(it))).await {
                    entries?.iter().for_each(|it| _ = add(&it.data_file.file_path));
                }
            }
        }
        Ok(())
    }
}

//! Hides the replaced rows of a table with delete files, and rewrites data files so that readers skip few rows.
//!
//! In a small table, each data file has one delete file, which all readers understand. In a large table, writing those
//! again would cost more than the changes. There, a commit adds one delete file for all data files, and files of
//! similar size are merged.

use std::collections::BTreeMap;

use super::{DeleteFile, SHARED, SINGLE, positions};
use crate::Result;
use crate::commit::Change;
use crate::files::positions::{self, RowsByFile};
use crate::index::{Index, Listed};
use crate::manifests::DataFile;
use crate::metadata::Update;
use crate::together::{REQUESTS_MAX, join_all};
use crate::upkeep::STEP_BYTES;
use crate::warehouse::Table;

/// Iceberg's property that chooses between the two kinds of delete files.
const GRANULARITY: &str = "write.delete.granularity";
/// Without it, a table with more rows or bytes is large.
const SMALL_ROWS_MAX: u64 = 10_000_000;
const SMALL_BYTES_MAX: u64 = 2 << 30;

/// So many shared files of similar size become one.
const MERGED_FILES: u64 = 4;
/// Larger ones are not merged, because a merge has all their rows in memory.
const MERGED_ROWS_MAX: u64 = MERGED_FILES.pow(10);

/// At most one of so many rows is deleted. Each changed key then costs the copy of about half as many rows.
const ROWS_PER_DELETED: u64 = 20;
/// So many deleted rows slow no reader down.
const DELETED_ROWS_FREE: u64 = 10_000;

impl Table<'_> {
    /// Adds to `change` what hides these `rows` of listed files. A file that loses half of its rows is rewritten.
    pub(crate) async fn hide(
        &self,
        index: &Index,
        mut rows: RowsByFile,
        change: &mut Change,
    ) -> Result<()> {
        for (path, rows) in &mut rows {
            rows.sort_unstable();
            rows.dedup();
            let Listed { file, manifest, .. } = &index.files[path];
            self.check_can_remove(manifest)?;
            if (self.deletes.count(path) + rows.len() as u64) * 2 >= file.record_count {
                let mut loaded = self.load_rows(file.clone()).await?;
                loaded.gone.extend(rows.iter().copied());
                self.rewrite(&loaded, manifest, change).await?;
            }
        }
        let stays =
            |path: &String| index.files.contains_key(path) && !change.removed.contains(path);
        rows.retain(|path, _| stays(path));
        let end = if self.shares_deletes(index) { SHARED } else { SINGLE };
        let replaced = match end {
            SHARED => self.due_shared(stays),
            _ => self.due_single(&rows, stays),
        };
        for files in replaced.chunks(REQUESTS_MAX) {
            let loaded = join_all(files.iter().map(|old| self.load(&old.file))).await;
            for (old, stored) in files.iter().zip(loaded) {
                for (path, old) in positions(&old.file, &stored?)? {
                    if stays(&path) {
                        rows.entry(path).or_default().extend(old);
                    }
                }
            }
        }
        change.removed.extend(replaced.into_iter().flat_map(DeleteFile::paths));
        rows.values_mut().for_each(|rows| rows.sort_unstable());
        let parts = match end {
            SHARED => split(rows),
            _ => Vec::from_iter(rows.into_iter().map(|of_one| RowsByFile::from([of_one]))),
        };
        for parts in parts.chunks(REQUESTS_MAX) {
            for stored in join_all(parts.iter().map(|part| self.put_deletes(part, end))).await {
                change.added.extend(stored?);
            }
        }
        Ok(())
    }

    /// Rewrites the files that have the most deleted rows, until few rows of the table are deleted. Returns whether
    /// that is done.
    pub(crate) async fn thin(
        &mut self,
        index: &mut Index,
        memory: &tokio::sync::Mutex<()>,
    ) -> Result<bool> {
        index.list(self).await?;
        let deleted = |listed: &Listed| self.deletes.count(&listed.file.file_path);
        let allowed = (total(index, |listed| listed.file.record_count) / ROWS_PER_DELETED)
            .max(DELETED_ROWS_FREE);
        let mut excess = total(index, deleted).saturating_sub(allowed);
        if excess == 0 || self.deletes.has_foreign {
            return Ok(true);
        }
        let held = memory.lock().await;
        let share = |listed: &Listed| deleted(listed) as f64 / listed.file.record_count as f64;
        let mut files = Vec::from_iter(index.files.values().filter(|listed| deleted(listed) > 0));
        files.sort_by(|first, second| share(second).total_cmp(&share(first)));
        let (mut change, mut copied) = (Change { is_merge: true, ..Change::default() }, 0);
        for listed in files {
            if excess == 0 || copied >= STEP_BYTES {
                break;
            }
            let loaded = self.load_rows(listed.file.clone()).await?;
            self.rewrite(&loaded, &listed.manifest, &mut change).await?;
            excess = excess.saturating_sub(deleted(listed));
            copied += listed.file.file_size_in_bytes;
        }
        self.hide(index, RowsByFile::new(), &mut change).await?;
        drop(held);
        self.commit(change, Update::default()).await.map(|()| excess == 0)
    }

    fn shares_deletes(&self, index: &Index) -> bool {
        let has_many_bytes =
            total(index, |listed| listed.file.file_size_in_bytes) > SMALL_BYTES_MAX;
        let has_many_rows = total(index, |listed| listed.file.record_count) > SMALL_ROWS_MAX;
        match self.property(GRANULARITY) {
            Some(value) if value.eq_ignore_ascii_case("file") => false,
            Some(value) if value.eq_ignore_ascii_case("partition") => true,
            _ => has_many_bytes || has_many_rows,
        }
    }

    /// The delete files to replace so that each data file that `stays` has at most one.
    fn due_single(&self, new: &RowsByFile, stays: impl Fn(&String) -> bool) -> Vec<&DeleteFile> {
        let all = self.deletes.files.values();
        let has_shared = all.clone().any(|old| self.own_end(&old.file.file_path) == Some(SHARED));
        let changes = |path: &String| new.contains_key(path) || !stays(path);
        all.filter(|old| has_shared || old.counts.keys().any(changes)).collect()
    }

    /// The delete files of which a quarter names data files that are gone, or else some of similar size.
    fn due_shared(&self, stays: impl Fn(&String) -> bool) -> Vec<&DeleteFile> {
        let (mut stale, mut by_size) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        let mut taken = 0;
        for old in self.deletes.files.values() {
            let live: u64 = old.counts.iter().filter(|of| stays(of.0)).map(|of| of.1).sum();
            if live * 4 <= old.file.record_count * 3 && taken < MERGED_ROWS_MAX {
                taken += live;
                stale.push(old);
            } else if live < MERGED_ROWS_MAX {
                by_size.entry(live.checked_ilog(MERGED_FILES)).or_default().push((old, live));
            }
        }
        let groups = by_size.into_values().filter(|group| group.len() as u64 >= MERGED_FILES);
        let fits = |(_, live): &(_, u64)| {
            taken += live;
            taken <= MERGED_FILES * MERGED_ROWS_MAX
        };
        stale.extend(groups.flatten().take_while(fits).map(|(old, _)| old));
        stale
    }

    async fn put_deletes(&self, rows: &RowsByFile, end: &str) -> Result<Option<DataFile>> {
        let bounds = rows.keys().next().zip(rows.keys().next_back());
        let Some(((first, last), file)) = bounds.zip(positions::write(rows)?) else {
            return Ok(None);
        };
        Ok(Some(self.put(file, end).await?.deleting_in(first..=last)))
    }
}

/// Parts that a later merge can hold in memory.
fn split(rows: RowsByFile) -> Vec<RowsByFile> {
    let (mut parts, mut count) = (BTreeMap::<_, RowsByFile>::new(), 0);
    for (path, rows) in rows {
        let part = parts.entry(count / (MERGED_FILES * MERGED_ROWS_MAX)).or_default();
        count += rows.len() as u64;
        part.insert(path, rows);
    }
    parts.into_values().collect()
}

fn total(index: &Index, of: impl Fn(&Listed) -> u64) -> u64 {
    index.files.values().map(of).fold(0, u64::saturating_add)
}

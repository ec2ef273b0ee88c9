//! Erases records from one segment, with the swap of compaction. After a crash, the segment has all of
//! these records or none.
//!
//! [`Log::plan_sweep`] and [`Log::swap_in`] need the partition's lock. The rest runs without it.

use std::ops::Range;
use std::path::PathBuf;

use kalda_model::{Offset, WallMs};
use kalda_records::erase::{self, Erased, KeyMark, Selection};
use kalda_records::{BatchHeader, BatchView};

use super::super::{KeyIndexes, Log};
use super::key_map::{next_batch, open_scan};
use super::plan::{LogLife, Source};
use super::rewrite::Rewritten;
use super::swap::remove;
use super::write::CleanedSegment;
use super::{CompactError, Pace, keep_pace};
use crate::backlog::Syncs;
use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::names::{CLEANED_SUFFIX, CUT_SUFFIX, DELETED_SUFFIX, Home, LOG, QUARANTINE_SUFFIX};
use crate::witness::Witness;

/// The end of the name of a file with what an erasure has removed so far.
const RECEIPT_SUFFIX: &str = ".erased";

/// The next segment that may have records to erase.
#[derive(Debug)]
pub struct Sweep {
    indexes: KeyIndexes,
    life: LogLife,
    source: Source,
    index_interval_bytes: u64,
    /// The transactions whose abort markers it contains; `None` for the active segment.
    aborted: Option<Vec<AbortedTxn>>,
}

/// The files of a log that are not part of a segment.
#[derive(Debug)]
pub struct SideFiles(pub(super) Home);

impl Log {
    /// The first segment with some of these offsets.
    ///
    /// # Errors
    /// The disk failed.
    pub fn plan_sweep(&self, offsets: Range<Offset>) -> Result<Option<Sweep>, StorageError> {
        // The first segment may have records below the log start offset.
        let from = offsets.start.0.max(self.segments[0].base);
        if from >= offsets.end.0.min(self.log_end) {
            return Ok(None);
        }
        let index = self.segment_index(from);
        self.check_whole(index)?;
        let is_sealed = index + 1 < self.segments.len();
        Ok(Some(Sweep {
            indexes: self.key_indexes(),
            life: self.life(),
            source: self.source(index),
            index_interval_bytes: self.config.index_interval_bytes,
            aborted: is_sealed.then(|| self.aborted_of(index)).transpose()?,
        }))
    }

    /// Whether the log still has the batches that a sweep reads.
    #[must_use]
    pub fn has_swept(&self, sweep: &Sweep) -> bool {
        let segment = &self.segments[self.segment_index(sweep.source.base)];
        self.is_current(&sweep.life) && segment.base == sweep.source.base
    }

    /// Rolls the segment of a sweep if it is the active one, because only a sealed one can be replaced.
    ///
    /// # Errors
    /// The disk failed.
    pub fn seal_swept(&mut self, sweep: &Sweep, now_ms: WallMs) -> Result<(), StorageError> {
        if self.has_swept(sweep) && self.active().base == sweep.source.base {
            self.roll_at(self.log_end, now_ms)?;
        }
        Ok(())
    }

    /// The other files in the directory, for work without the lock.
    #[must_use]
    pub fn side_files(&self) -> SideFiles {
        SideFiles(self.home.clone())
    }
}

impl Sweep {
    /// The offset after the segment.
    #[must_use]
    pub fn end(&self) -> Offset {
        Offset(self.source.end)
    }

    /// Whether the segment can be replaced.
    #[must_use]
    pub fn is_sealed(&self) -> bool {
        self.aborted.is_some()
    }

    /// Whether the segment has a selected record.
    ///
    /// # Errors
    /// See [`CompactError`].
    pub fn finds(
        &self,
        selection: &dyn Selection,
        pace: &mut Pace<'_>,
    ) -> Result<bool, CompactError> {
        let rules_out = |hash| self.indexes.rules_out(&self.source, hash);
        // The report of an erasure says whether a key may have a schema. One such key is enough for that.
        if selection.key_hash().is_some_and(rules_out)
            && (selection.has_met_mark()
                || KeyMark::ALL.map(KeyMark::hash).into_iter().all(rules_out))
        {
            return Ok(false);
        }
        let mut found = Erased::default();
        self.each_rest(selection, &mut found, pace, &mut |_| Ok(()))?;
        Ok(found.count > 0)
    }

    /// Writes a sealed segment without the selected records, for [`Log::swap_in`].
    ///
    /// # Errors
    /// See [`CompactError`]. The new files are removed.
    pub fn rewrite(
        &self,
        selection: &dyn Selection,
        erased: &mut Erased,
        pace: &mut Pace<'_>,
    ) -> Result<Rewritten, CompactError> {
        let (home, base) = (&self.indexes.home, self.source.base);
        let mut write = || {
            let created = CleanedSegment::create(home, base, self.index_interval_bytes);
            let mut out = created.map_err(CompactError::of_writing)?;
            self.each_rest(selection, erased, pace, &mut |bytes| {
                let header = BatchHeader::peek(bytes).expect("the rest of a batch is a batch");
                out.push(bytes, &header).map_err(CompactError::of_writing)
            })?;
            self.aborted.iter().flatten().for_each(|txn| out.push_aborted(*txn));
            let size = out.size();
            let kinds = out.finish().map_err(CompactError::of_writing)?;
            Ok(Rewritten { life: self.life.clone(), sources: vec![self.source], size, kinds })
        };
        write().inspect_err(|_| CleanedSegment::remove(home, base))
    }

    fn each_rest(
        &self,
        selection: &dyn Selection,
        erased: &mut Erased,
        pace: &mut Pace<'_>,
        keep: &mut dyn FnMut(&[u8]) -> Result<(), CompactError>,
    ) -> Result<(), CompactError> {
        let (home, source) = (&self.indexes.home, &self.source);
        let mut scan = open_scan(home, source)?;
        let mut next = source.base;
        while let Some(batch) = next_batch(&mut scan, home, source, next)? {
            let rest = erase::from_batch(&batch, selection, erased);
            let rest = rest.map_err(|error| self.damaged(&batch, error.to_string()))?;
            keep(rest.as_deref().unwrap_or(batch.bytes()))?;
            let size = batch.size();
            next = batch.next_offset().0;
            scan.advance(size as u64);
            keep_pace(pace, size)?;
        }
        Ok(())
    }

    fn damaged(&self, batch: &BatchView<'_>, reason: String) -> StorageError {
        StorageError::Records {
            path: self.indexes.home.path(self.source.base, LOG),
            positions: 0..self.source.size,
            offsets: batch.base_offset()..batch.next_offset(),
            reason,
        }
    }
}

impl SideFiles {
    /// Creates and renames the files that the log has left to its flusher.
    ///
    /// # Errors
    /// The disk failed.
    pub fn catch_up(&self) -> Result<(), StorageError> {
        self.0.catch_up()
    }

    /// Like [`SideFiles::catch_up`], but stops before the first sync.
    ///
    /// # Errors
    /// The disk failed.
    pub fn catch_up_without_sync(&self) -> Result<(), StorageError> {
        let backlog = &self.0.backlog;
        backlog.perform(&self.0.dir, backlog.end(), Syncs::Shared).map(drop)
    }

    /// Makes the names in the directory durable.
    fn sync_names(&self) -> Result<(), StorageError> {
        self.0.disk.sync_dir(&self.0.dir).map_err(StorageError::disk(&self.0.dir))
    }

    /// What the erasure `id` has removed before a restart. A damaged receipt counts as empty.
    #[must_use]
    pub fn receipt(&self, id: u64) -> Erased {
        let bytes = self.0.disk.read(&self.0.dir.join(receipt_name(id))).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let numbers: Result<Vec<i64>, _> = text.split_whitespace().map(str::parse).collect();
        match numbers.as_deref() {
            Ok([count, end, offsets @ ..]) => {
                Erased { count: count.unsigned_abs(), end: *end, offsets: offsets.to_vec() }
            }
            _ => Erased::default(),
        }
    }

    /// Stores a receipt durably. It comes before the swap, so the report lacks no record.
    ///
    /// # Errors
    /// The disk failed.
    pub fn write_receipt(&self, id: u64, erased: &Erased) -> Result<(), StorageError> {
        let offsets: String = erased.offsets.iter().map(|offset| format!(" {offset}")).collect();
        let text = format!("{} {}{offsets}\n", erased.count, erased.end);
        let path = self.0.dir.join(receipt_name(id));
        self.0.disk.replace(&path, text.as_bytes()).map_err(StorageError::disk(&path))
    }

    /// Removes the receipts of all erasures but the `open` ones.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_receipts(&self, open: &[u64]) -> Result<(), StorageError> {
        let is_closed = |name: &&String| open.iter().all(|id| **name != receipt_name(*id));
        let names = self.named(&[RECEIPT_SUFFIX])?;
        names.iter().filter(is_closed).try_for_each(|name| remove(&self.0, name))
    }

    /// Removes the files of deleted and of unfinished segments, and makes all swaps durable. The caller
    /// prevents a compaction.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_old_segments(&self) -> Result<(), StorageError> {
        self.remove(&self.named(&[DELETED_SUFFIX, CLEANED_SUFFIX])?)
    }

    /// Removes the files of deleted segments without a delay, and makes earlier removals durable.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_deleted(&self) -> Result<(), StorageError> {
        self.remove(&self.named(&[DELETED_SUFFIX])?)
    }

    /// The files in which recovery and repairs have kept records for the operator.
    ///
    /// # Errors
    /// The disk failed.
    pub fn set_aside(&self) -> Result<Vec<PathBuf>, StorageError> {
        let names = self.named(&[QUARANTINE_SUFFIX, CUT_SUFFIX])?;
        Ok(names.iter().map(|name| self.0.dir.join(name)).collect())
    }

    fn remove(&self, names: &[String]) -> Result<(), StorageError> {
        names.iter().try_for_each(|name| remove(&self.0, name))?;
        self.sync_names()
    }

    fn named(&self, suffixes: &[&str]) -> Result<Vec<String>, StorageError> {
        self.0.catch_up()?;
        let entries = self.0.disk.list(&self.0.dir).map_err(StorageError::disk(&self.0.dir))?;
        let names = entries.into_iter().map(|entry| entry.name);
        let names = names.filter(|name| Witness::parse(name).is_none());
        Ok(names.filter(|name| suffixes.iter().any(|suffix| name.ends_with(suffix))).collect())
    }
}

fn receipt_name(id: u64) -> String {
    format!("{id:016x}{RECEIPT_SUFFIX}")
}

//! Restores what a log lacks from another replica or from the tier: the segment of a [gap](super::gaps), and the
//! producers at the first local segment of a tiered log.
//!
//! A copy must have the offsets, the leader epochs, the size and the first batch that the witness names. A segment
//! that was compacted differently could bring back a deleted key.

use std::ops::Range;
use std::sync::Arc;

use kalda_env::{DiskFile, OpenMode};
use kalda_model::Offset;
use kalda_records::BatchIter;

use super::append::marker_of;
use super::compact::remove_file;
use super::{Health, Log, LogLife};
use crate::epochs::EpochCache;
use crate::error::StorageError;
use crate::names::{Home, LACKS_PRODUCERS, LOG, SNAPSHOT, TMP_SUFFIX, file_name};
use crate::producers::{Producers, snapshot};
use crate::segment::Segment;
use crate::witness::SealedFile;

/// The copy of a segment, in a temporary file. Its methods need no lock, and wait for the disk.
#[derive(Debug)]
pub struct Refill {
    home: Home,
    life: LogLife,
    epochs: EpochCache,
    base: i64,
    wanted: SealedFile,
    /// `None` before the first batch, and after the rename.
    file: Option<Arc<dyn DiskFile>>,
    /// The offset after the batches in the file, and their size.
    next: i64,
    size: u64,
}

impl Refill {
    /// The offset from which it needs more batches.
    #[must_use]
    pub fn next_wanted(&self) -> Option<Offset> {
        (self.size < self.wanted.size && self.next < self.wanted.end).then_some(Offset(self.next))
    }

    /// Adds the first of `batches`, as far as they are intact and belong here. Returns whether there were any.
    ///
    /// # Errors
    /// The disk failed.
    pub fn extend(&mut self, batches: &[u8]) -> Result<bool, StorageError> {
        let (mut next, mut len) = (self.next, 0);
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            let position = self.size + len as u64;
            // Two logs with the same leader epoch at an offset have the same record there.
            let belongs = batch.is_intact()
                && batch.base_offset().0 >= next
                && batch.last_offset().0 < self.wanted.end
                && self.epochs.epoch_at(batch.last_offset()) == Some(batch.leader_epoch())
                && (position > 0 || [0, batch.crc()].contains(&self.wanted.first_crc));
            if !belongs {
                break;
            }
            (next, len) = (batch.next_offset().0, len + batch.size());
        }
        if len > 0 {
            let path = self.home.dir.join(self.temporary_name());
            self.write(&batches[..len]).map_err(StorageError::disk(path))?;
            (self.next, self.size) = (next, self.size + len as u64);
        }
        Ok(len > 0)
    }

    /// Whether the copy is the segment that the log has lost. If so, it is durable on return.
    ///
    /// # Errors
    /// The disk failed.
    pub fn finish(&self) -> Result<bool, StorageError> {
        let Some(file) = self.file.as_ref().filter(|_| self.size == self.wanted.size) else {
            return Ok(false);
        };
        file.sync_data().map(|()| true).map_err(StorageError::disk(&self.home.dir))
    }

    fn write(&mut self, batches: &[u8]) -> std::io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => {
                let path = self.home.dir.join(self.temporary_name());
                let file = self.file.insert(self.home.disk.open(&path, OpenMode::Create)?);
                file.set_len(0)?;
                file
            }
        };
        file.write_all_at(batches, self.size)
    }

    fn temporary_name(&self) -> String {
        file_name(self.base, LOG) + TMP_SUFFIX
    }
}

impl Drop for Refill {
    fn drop(&mut self) {
        if self.file.is_some() {
            let _gone_at_the_next_open = remove_file(&self.home, &self.temporary_name());
        }
    }
}

impl Log {
    /// Begins the copy of the segment whose gap begins at `first`; `None` if there is no such gap.
    #[must_use]
    pub fn plan_refill(&self, first: Offset) -> Option<Refill> {
        let index = self.segment_index(first.0);
        self.gap_in(index).filter(|gap| gap.start == first)?;
        let witness = self.segments[index].witness.as_deref()?;
        Some(Refill {
            home: self.home.clone(),
            life: self.life(),
            epochs: self.epochs.clone(),
            base: witness.base,
            wanted: witness.sealed?,
            file: None,
            next: witness.base,
            size: 0,
        })
    }

    /// Puts a [finished](Refill::finish) copy in its place, and builds its indexes. Returns the gap that it has
    /// closed; `None` if the log has changed. Waits for the disk.
    ///
    /// # Errors
    /// The disk failed.
    pub fn refill(&mut self, copy: &mut Refill) -> Result<Option<Range<Offset>>, StorageError> {
        assert_eq!(copy.size, copy.wanted.size, "only a whole copy replaces a segment");
        let (index, home) = (self.segment_index(copy.base), self.home.clone());
        let is_same = self.is_current(&copy.life) && self.segments[index].base == copy.base;
        let Some(gap) = self.gap_in(index).filter(|_| is_same) else { return Ok(None) };
        home.catch_up()?;
        // The copy may have the markers of transactions that began in the tier.
        self.check_producers(copy.base)?;
        let path = home.path(copy.base, LOG);
        let renamed = home.disk.rename(&home.dir.join(copy.temporary_name()), &path);
        renamed.map_err(StorageError::disk(path))?;
        copy.file = None;
        let old = &mut self.segments[index];
        let witness = old.witness.take();
        *old = Segment::existing(copy.base, copy.size, old.created_ms);
        old.witness = witness;
        self.gaps.retain(|other| other.start != gap.start.0);
        self.index_refilled(index).inspect_err(|error| self.note_half_done(error))?;
        if !self.skipped.is_empty() {
            self.health = Health::Interrupted;
        }
        Ok(Some(gap))
    }

    fn index_refilled(&mut self, index: usize) -> Result<(), StorageError> {
        let home = self.home.clone();
        self.drop_resume_point()?;
        // Up to the next snapshot, the start may have rebuilt transaction indexes without these batches.
        let (base, snapshots) = (self.segments[index].base, self.snapshots()?);
        let has_snapshot = |segment: &Segment| snapshots.binary_search(&segment.base).is_ok();
        let later = self.segments[index + 1..].iter().take_while(|next| !has_snapshot(next));
        let end = index + 1 + later.count();
        self.rebuild_aborted(&mut self.producers_at(base)?, index..end)?;
        let aborted = self.aborted_of(index)?;
        self.segments[index].rebuild_indexes(&home, self.config.index_interval_bytes, &aborted)?;
        home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir))
    }

    /// The first local offset of a tiered log that must rebuild a transaction index, and has lost the snapshot
    /// for that. Until [`Log::restore_producers`], no record counts as stable.
    #[inline]
    #[must_use]
    pub fn lacks_producers_at(&self) -> Option<Offset> {
        // Deleted transactions do not matter.
        self.lacks_producers.filter(|first| *first > self.log_start)?;
        Some(Offset(self.segments[0].base))
    }

    /// Notes durably if the transaction index at `base` cannot be rebuilt without the tier.
    pub(super) fn check_producers(&mut self, base: i64) -> Result<(), StorageError> {
        let first = self.segments[0].base;
        if first <= self.log_start {
            return Ok(());
        }
        for offset in self.snapshots()?.into_iter().filter(|at| (first..=base).contains(at)) {
            if self.read_snapshot(&self.home.path(offset, SNAPSHOT))?.is_some() {
                return Ok(());
            }
        }
        let (disk, path) = (&self.home.disk, self.home.dir.join(LACKS_PRODUCERS));
        let created =
            disk.open(&path, OpenMode::Create).and_then(|_| disk.sync_dir(&self.home.dir));
        created.map_err(StorageError::disk(&path))?;
        self.lacks_producers = Some(first);
        Ok(())
    }

    /// Takes the `producers` that the tier has at `offset`, and rebuilds the transaction indexes from them. Returns
    /// whether the log has needed them. Waits for the disk.
    ///
    /// # Errors
    /// The disk failed.
    pub fn restore_producers(
        &mut self,
        offset: Offset,
        mut producers: Producers,
    ) -> Result<bool, StorageError> {
        if self.lacks_producers_at() != Some(offset) {
            return Ok(false);
        }
        self.check_health()?;
        self.home.catch_up()?;
        let path = self.home.path(offset.0, SNAPSHOT);
        let stored = self.home.disk.replace(&path, &snapshot::encode(&producers));
        stored.map_err(StorageError::disk(path))?;
        self.drop_resume_point()?;
        producers.on_snapshot_loaded();
        self.rebuild_aborted(&mut producers, 0..self.segments.len())?;
        // A log that has lost its end gets the markers of their open transactions again.
        if self.gaps().next().is_none() {
            self.producers = producers;
        }
        self.forget_lack_of_producers().map(|()| true)
    }

    pub(super) fn forget_lack_of_producers(&mut self) -> Result<(), StorageError> {
        if self.lacks_producers.is_some() {
            remove_file(&self.home, LACKS_PRODUCERS)?;
            self.lacks_producers = None;
        }
        Ok(())
    }

    /// Writes the transaction indexes of these segments, up to the first gap. `producers` are those at their start.
    fn rebuild_aborted(
        &mut self,
        producers: &mut Producers,
        indexes: Range<usize>,
    ) -> Result<(), StorageError> {
        for index in indexes {
            if self.gap_in(index).is_some() {
                break;
            }
            let aborted = self.replay_segment(producers, index)?;
            if self.segments[index].aborted(&self.home)?.as_ref() != Some(&aborted) {
                self.replace_aborted(index, &aborted)?;
            }
        }
        Ok(())
    }
}

/// Advances `producers` over the intact `batches` below `end`. Returns the offset after the last one.
pub fn replay_batches(producers: &mut Producers, batches: &[u8], end: Offset) -> Option<Offset> {
    let mut next = None;
    for batch in BatchIter::new(batches).map_while(Result::ok) {
        if batch.base_offset() >= end {
            return Some(end);
        } else if !batch.is_intact() {
            break;
        }
        match marker_of(&batch) {
            Some(marker) => _ = producers.on_marker(&batch.header(), marker),
            None => producers.on_batch(&batch.header()),
        }
        next = Some(batch.next_offset());
    }
    next
}

//! Truncation: of a diverging follower, of a replica that starts again, and by DeleteRecords.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use kalda_model::{Offset, ProducerId, WallMs};
use kalda_records::{EndTxnMarker, NO_SEQUENCE};

use crate::error::{Blame, StorageError};
use crate::index::AbortedTxn;
use crate::names::{LOG, QUARANTINE_SUFFIX, SNAPSHOT, parse};
use crate::producers::{BATCHES_MAX, Producers, RememberedBatch, snapshot};
use crate::segment::{Placed, Segment};
use crate::walk::Step;

use super::Log;

impl Log {
    /// The offset for the checkpoint: a recovery reports records as lost if the log ends below it.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        let synced = self.unsynced.synced.offset;
        // A flush may have ended after a roll, and left the indexes of the sealed segment to the next one.
        let index = self.segment_index(synced);
        let is_early =
            self.unsynced.has_changes() && index > 0 && self.segments[index].base == synced;
        let synced = Offset(synced - i64::from(is_early && self.config.is_relaxed));
        self.announced_end.map_or(synced, |end| end.min(synced))
    }

    /// Lowers the recovery point for a truncation to `target`. Returns whether it has changed. The caller
    /// must then write the checkpoint first, or a kill after the truncation would look like lost records.
    pub fn announce_truncation(&mut self, target: Offset) -> bool {
        if target.0 >= self.log_end {
            return false;
        }
        // The log can end before `target`, but not before the segment that contains it.
        let end = match target <= self.local_start_offset() {
            true => target.min(Offset(self.log_start)),
            false => Offset(self.segments[self.segment_index(target.0)].base),
        };
        let before = self.recovery_point();
        self.announced_end = Some(self.announced_end.map_or(end, |earlier| earlier.min(end)));
        self.recovery_point() < before
    }

    /// The announced truncation does not take place.
    pub fn cancel_truncation(&mut self) {
        self.announced_end = None;
    }

    /// The offset from which segments have lost bytes since the last call. A copy of such a segment cannot be
    /// continued. Compaction, erasures and repairs do not count: the caller must keep them away.
    ///
    /// # Errors
    /// The disk failed.
    pub fn take_rewritten(&mut self) -> Result<Option<Offset>, StorageError> {
        // Until then, the name of a segment can belong to its former file.
        if self.rewritten_from.is_some() {
            self.home.catch_up()?;
        }
        Ok(self.rewritten_from.take().map(Offset))
    }

    pub(super) fn on_rewritten(&mut self, base: i64) {
        self.rewritten_from = Some(self.rewritten_from.map_or(base, |earlier| earlier.min(base)));
    }

    /// Removes the records from `target` on. A batch that contains `target` is removed as a whole.
    /// Returns the new log end offset: `target`, or less because of such a batch or a gap. Leader
    /// epochs that begin at the end or later are removed, even if they have no records
    /// (KAFKA-10706).
    ///
    /// # Errors
    /// The disk failed. The log refuses all later writes, unless only a resource had run out.
    pub fn truncate_to(&mut self, target: Offset, now_ms: WallMs) -> Result<Offset, StorageError> {
        self.check_health()?;
        if target.0 >= self.log_end {
            self.announced_end = None;
            if self.epochs.truncate_from_end(target) {
                self.unsynced.on_empty_epochs_changed();
            }
            return Ok(Offset(self.log_end));
        }
        if target.0 <= self.log_start {
            self.truncate_fully_and_start_at(target, now_ms)?;
            return Ok(target);
        }
        if target < self.local_start_offset() {
            // The follower gets the state at the end of the tier again, so it keeps its log start offset.
            self.truncate_fully_and_start_at(Offset(self.log_start), now_ms)?;
            return Ok(Offset(self.log_end));
        }
        let truncated = self.truncate(target.0, now_ms);
        truncated.inspect_err(|error| self.note_half_done(error)).map(|()| Offset(self.log_end))
    }

    fn truncate(&mut self, target: i64, now_ms: WallMs) -> Result<(), StorageError> {
        self.home.catch_up()?;
        self.closed_at = None;
        self.drop_resume_point()?;
        self.cut_journal(target);
        // A crash before the cut is durable undoes the truncation. But if the journal lacks some of the removed
        // batches, the later ones would count as lost.
        if target < self.unsynced.synced.offset {
            self.settle_journal()?;
        }
        let keep = self.segment_index(target);
        self.drop_witnesses_from(keep)?;
        self.on_rewritten(self.segments[keep].base);
        // The newest first, so that a crash leaves no gap.
        for segment in self.segments.split_off(keep + 1).into_iter().rev() {
            self.delete_segment(&segment, now_ms)?;
        }
        self.tail.clear();
        let home = self.home.clone();
        let segment = self.active_mut();
        match segment.find(&home, target) {
            Ok(Some(placed)) => {
                let base = placed.header.base_offset.0;
                segment.truncate(&home, placed.position, base.min(target))?;
            }
            Ok(None) => {}
            // Its file may be missing.
            Err(StorageError::Records { positions, .. }) if positions.start == 0 => {
                *segment = Segment::create(&home, segment.base, now_ms)?;
            }
            Err(StorageError::Records { positions, offsets, .. }) => {
                segment.truncate(&home, positions.start, offsets.start.0.min(target))?;
            }
            Err(error) => return Err(error),
        }
        // If compaction left a gap, the log ends before it, as after a recovery.
        let log_end = segment.last_offset(&home)?.map_or(segment.base, |last| last + 1);
        if log_end < self.log_start {
            return self.empty(self.log_start, now_ms);
        }
        // Damage can take batches before the target with it.
        self.cut_journal(log_end);
        (self.log_end, self.announced_end) = (log_end, None);
        self.set_tiered_end(self.tiered_end());
        self.cleaned_upto = self.cleaned_upto.min(log_end);
        self.gaps.retain(|gap| gap.start < log_end);
        self.epochs.truncate_from_end(Offset(log_end));
        self.unsynced.on_truncated(log_end);
        self.check();
        self.drop_snapshots_after(log_end)?;
        self.producers = self.producers_at(log_end)?;
        self.drop_skipped_from(log_end)
    }

    /// Truncates the log to the beginning of the damaged batch with `offset`, and copies this batch
    /// to a `.quarantine` file. Returns the file; `None` if there is no such batch.
    ///
    /// # Errors
    /// The disk failed. The log refuses all later writes, unless only a resource had run out.
    pub fn set_aside_from(
        &mut self,
        offset: Offset,
        now_ms: WallMs,
    ) -> Result<Option<PathBuf>, StorageError> {
        self.check_health()?;
        let index = self.segment_index(offset.0);
        let damaged = match self.segments[index].find(&self.home, offset.0) {
            Ok(Some(placed)) => placed.position..placed.position + placed.header.size as u64,
            Ok(None) => 0..0,
            Err(StorageError::Records { positions, .. }) => positions,
            Err(error) => return Err(error),
        };
        let kept = match damaged.is_empty() {
            true => None,
            false => match self.copy_aside(index, damaged, offset.0, QUARANTINE_SUFFIX) {
                Err(error) if error.is_missing_file() => None,
                kept => Some(kept?),
            },
        };
        self.set_outdated()?;
        self.truncate_to(offset, now_ms)?;
        Ok(kept)
    }

    /// Removes all records. The next one gets the offset `start`.
    ///
    /// # Errors
    /// The disk failed. The log refuses all later writes, unless only a resource had run out.
    pub fn truncate_fully_and_start_at(
        &mut self,
        start: Offset,
        now_ms: WallMs,
    ) -> Result<(), StorageError> {
        self.check_health()?;
        self.empty(start.0, now_ms).inspect_err(|error| self.note_half_done(error))
    }

    fn empty(&mut self, start: i64, now_ms: WallMs) -> Result<(), StorageError> {
        self.home.catch_up()?;
        self.closed_at = None;
        self.drop_resume_point()?;
        // Durable at once: the old batches would not continue the new log, and would count as lost.
        self.cut_journal(i64::MIN);
        self.settle_journal()?;
        self.drop_witnesses_from(0)?;
        self.on_rewritten(0);
        let old = std::mem::take(&mut self.segments);
        // If the records are copied again, a crash must leave their beginning: a follower fetches only what follows.
        let is_copied_again = start <= self.log_start;
        let delete = |segment| self.delete_segment(segment, now_ms);
        let removed = match is_copied_again {
            true => old.iter().rev().try_for_each(delete),
            false => old.iter().try_for_each(delete),
        };
        let removed = removed.and_then(|()| self.drop_snapshots_after(-1));
        match removed.and_then(|()| Segment::create(&self.home, start, now_ms)) {
            Ok(new) => self.segments.push(new),
            Err(error) => {
                // A log must always have a segment, even if the files are read again later.
                self.segments = old;
                return Err(error);
            }
        }
        self.log_start = start;
        (self.log_end, self.announced_end) = (start, None);
        self.tiered_end = None;
        self.cleaned_upto = 0;
        self.gaps.clear();
        self.tail.clear();
        self.epochs.clear();
        self.producers = Producers::default();
        self.unsynced.on_truncated(start);
        self.unsynced.on_started_over(start);
        self.check();
        self.clear_outdated()?;
        self.forget_lack_of_producers()?;
        self.drop_skipped_from(i64::MIN)
    }

    /// Moves the log start offset to `offset`, for DeleteRecords or because the leader's start has
    /// moved. Removes segments that are completely below it. The caller checks the high watermark.
    /// Returns the log start offset.
    ///
    /// # Errors
    /// The disk failed.
    pub fn delete_records_before(
        &mut self,
        offset: Offset,
        now_ms: WallMs,
    ) -> Result<Offset, StorageError> {
        if offset.0 > self.log_start {
            self.log_start = offset.0.min(self.log_end);
            self.drop_before_log_start(now_ms)?;
        }
        Ok(Offset(self.log_start))
    }

    /// The state of the producers at `upto`, from the last snapshot and the batches after it.
    pub(super) fn producers_at(&self, upto: i64) -> Result<Producers, StorageError> {
        let mut saved = None;
        let mut from = self.local_start_offset().0;
        // The batches after an older snapshot are gone, and with them the ends of its open transactions.
        let usable = self.segments[0].base..=upto;
        for offset in self.snapshots()?.into_iter().rev().filter(|offset| usable.contains(offset)) {
            let path = self.home.path(offset, SNAPSHOT);
            match self.read_snapshot(&path)? {
                Some(mut found) => {
                    found.on_snapshot_loaded();
                    (saved, from) = (Some(found), offset);
                    break;
                }
                None => tracing::warn!("{} is damaged; an earlier one is used", path.display()),
            }
        }
        let mut producers = saved.map_or_else(|| self.open_in_tier(), Ok)?;
        self.replay_producers(&mut producers, from, upto, &mut |_| {})?;
        Ok(producers)
    }

    /// Reads a snapshot; `None` if it is damaged.
    pub(super) fn read_snapshot(&self, path: &Path) -> Result<Option<Producers>, StorageError> {
        match self.home.disk.read(path).map_err(StorageError::disk(path)) {
            Ok(bytes) => Ok(snapshot::decode(&bytes).ok()),
            Err(error) if error.blame() == Blame::Files => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Finds up to [`BATCHES_MAX`] batches of a producer, because a snapshot contains only the last
    /// one. A client that had several requests in flight when the broker stopped sends all of them
    /// again. Only the headers of the last two segments are read, because such batches are at the
    /// end. Returns false if all batches were known already.
    pub(super) fn recall_batches(&mut self, id: ProducerId) -> Result<bool, StorageError> {
        let home = self.home.clone();
        let Some(entry) = self.producers.take_half_known(id) else { return Ok(false) };
        let known = entry.batches.front().map_or(i64::MAX, |batch| batch.first_offset().0);
        let mut found = VecDeque::new();
        let newest = self.segments.len().saturating_sub(2);
        for segment in &self.segments[newest..] {
            let mut walk = segment.walk(&home, 0)?;
            while let Some(step) = walk.next()? {
                let Step::Batch(Placed { header, .. }) = step else { continue };
                if header.base_offset.0 >= known {
                    break;
                }
                let is_its = header.producer_id == id && header.producer_epoch == entry.epoch;
                if is_its && !header.is_control() && header.base_sequence != NO_SEQUENCE {
                    found.push_back(RememberedBatch::of(&header));
                }
            }
        }
        while entry.batches.len() < BATCHES_MAX
            && let Some(batch) = found.pop_back()
        {
            entry.batches.push_front(batch);
        }
        Ok(true)
    }

    /// Updates the producers with the batches from `from` to `upto`. Reads their headers only, and
    /// passes the aborted transactions that end there to `on_aborted`.
    pub(super) fn replay_producers(
        &self,
        producers: &mut Producers,
        from: i64,
        upto: i64,
        on_aborted: &mut dyn FnMut(AbortedTxn),
    ) -> Result<(), StorageError> {
        if from >= upto {
            return Ok(());
        }
        for segment in &self.segments[self.segment_index(from)..] {
            if segment.base >= upto {
                // Recovery has not checked this segment yet.
                return Ok(());
            }
            let first = match segment.find(&self.home, from) {
                Ok(Some(first)) => first.position,
                Ok(None) => continue,
                Err(StorageError::Records { .. }) => 0,
                Err(error) => return Err(error),
            };
            let mut walk = segment.walk(&self.home, first)?;
            while let Some(step) = walk.next()? {
                let Step::Batch(placed) = step else { continue };
                let header = &placed.header;
                if header.base_offset.0 >= upto {
                    return Ok(());
                }
                if header.producer_id.0 < 0 || header.last_offset().0 < from {
                    continue;
                }
                if !header.is_control() {
                    producers.on_batch(header);
                } else if let Some(marker) = self.marker_at(segment, &placed)?
                    && let Some(txn) = producers.on_marker(header, marker)
                    && let Some(aborted) = producers.aborted(&txn)
                {
                    on_aborted(aborted);
                }
            }
        }
        Ok(())
    }

    /// Reads a transaction marker; `None` if the batch has none or is damaged.
    fn marker_at(
        &self,
        segment: &Segment,
        placed: &Placed,
    ) -> Result<Option<EndTxnMarker>, StorageError> {
        let mut bytes = vec![0; placed.header.size];
        let read = segment.file(&self.home)?.read_exact_at(&mut bytes, placed.position);
        match read.map_err(|error| self.home.at(segment.base, LOG).failed(error)) {
            Ok(()) => Ok(super::append::marker_of_bytes(&bytes)),
            Err(error) if error.blame() == Blame::Files => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The offsets of the snapshot files, in ascending order.
    pub(super) fn snapshots(&self) -> Result<Vec<i64>, StorageError> {
        let dir = &self.home.dir;
        let entries = self.home.disk.list(dir).map_err(StorageError::disk(dir))?;
        let mut offsets: Vec<i64> =
            entries.iter().filter_map(|entry| parse(&entry.name, SNAPSHOT)).collect();
        offsets.sort_unstable();
        Ok(offsets)
    }

    pub(super) fn drop_snapshots_after(&mut self, offset: i64) -> Result<(), StorageError> {
        for stale in self.snapshots()?.into_iter().filter(|other| *other > offset) {
            let path = self.home.path(stale, SNAPSHOT);
            self.home.disk.remove_file(&path).map_err(StorageError::disk(&path))?;
        }
        Ok(())
    }
}

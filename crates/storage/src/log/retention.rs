//! Retention: removes segments by age, by size, or below the log start offset.
//!
//! The files are renamed to `.deleted` first, and removed after `file.delete.delay.ms` by a later
//! call. Readers can continue with their open files.

use std::fmt;
use std::path::{Path, PathBuf};

use kalda_model::{Offset, WallMs};

use crate::error::StorageError;
use crate::names::{DELETED_SUFFIX, INDEX, LOG, SNAPSHOT, TIME_INDEX, TXN_INDEX, with_suffix};
use crate::segment::Segment;

use super::{Log, SegmentInfo};

/// A renamed file that has to be removed.
#[derive(Debug)]
pub(super) struct DeletedFile {
    path: PathBuf,
    due_ms: WallMs,
}

/// Why a segment was removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retained {
    /// All its records are older than `retention.ms`.
    Time,
    /// The rest of the log has at least `retention.bytes`.
    Size,
    /// It is below the log start offset.
    LogStart,
    /// It is in the tier, and beyond `local.retention.ms` or `local.retention.bytes`.
    Tiered,
}

/// A segment that gets no more records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sealed {
    /// The timestamp of its newest record.
    pub newest_ms: WallMs,
    /// The size of the log file in bytes.
    pub size: u64,
}

impl fmt::Display for Retained {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::Time => "its records are older than retention.ms",
            Self::Size => "the log is larger than retention.bytes",
            Self::LogStart => "it is below the log start offset",
            Self::Tiered => "it is in the object store, and beyond the local retention",
        })
    }
}

impl Log {
    /// Removes the segments that the settings do not keep, and moves the log start offset. Segments
    /// with records above `high_watermark` are kept, and those that wait for their copy. Returns the removed segments with the reasons.
    ///
    /// # Errors
    /// The disk failed.
    pub fn retain(
        &mut self,
        now_ms: WallMs,
        high_watermark: Offset,
    ) -> Result<Vec<(SegmentInfo, Retained)>, StorageError> {
        let mut gone = Vec::new();
        while let Some(reason) = self.breach(now_ms, high_watermark.0)? {
            // Only a sealed segment can be copied (KAFKA-15047).
            if self.segments.len() == 1 {
                self.roll_at(self.log_end, now_ms)?;
            }
            let end = self.segments[1].base;
            if reason == Retained::Tiered
                && !(self.is_in_tier(end) && self.secure_transactions_at(end)?)
            {
                break;
            }
            let segment = self.drop_oldest(now_ms)?;
            if matches!(reason, Retained::Time | Retained::Size) || self.config.tiering.is_none() {
                self.on_front_moved(self.segments[0].base);
            }
            let base_offset = Offset(segment.base);
            gone.push((SegmentInfo { base_offset, size: segment.size }, reason));
        }
        Ok(gone)
    }

    /// The oldest segment, if all its records are below `high_watermark` and others follow it. In a
    /// tiered log, it must have a copy.
    ///
    /// # Errors
    /// The disk failed.
    pub fn oldest_sealed(&self, high_watermark: Offset) -> Result<Option<Sealed>, StorageError> {
        let [oldest, next, ..] = &self.segments[..] else { return Ok(None) };
        let lacks_copy = self.config.tiering.is_some() && !self.is_in_tier(next.base);
        if next.base > high_watermark.0 || lacks_copy {
            return Ok(None);
        }
        Ok(Some(Sealed { newest_ms: self.newest_ms(oldest)?, size: oldest.size }))
    }

    /// The timestamp that decides about the age of a segment.
    pub(super) fn newest_ms(&self, segment: &Segment) -> Result<WallMs, StorageError> {
        Ok(match segment.newest(&self.home)?.timestamp {
            timestamp if timestamp >= 0 => WallMs(timestamp),
            _ => segment.created_ms,
        })
    }

    /// Removes the segment that [`Log::oldest_sealed`] finds now, whatever the topic's retention. Its
    /// files are due for removal at once, because their space is needed.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_oldest_sealed(
        &mut self,
        now_ms: WallMs,
        high_watermark: Offset,
    ) -> Result<Option<SegmentInfo>, StorageError> {
        if self.oldest_sealed(high_watermark)?.is_none()
            || self.config.tiering.is_some()
                && !self.secure_transactions_at(self.segments[1].base)?
        {
            return Ok(None);
        }
        let known = self.deleted_files.len();
        let segment = self.drop_oldest(now_ms)?;
        self.deleted_files[known..].iter_mut().for_each(|file| file.due_ms = now_ms);
        if self.config.tiering.is_none() {
            self.on_front_moved(self.segments[0].base);
        }
        Ok(Some(SegmentInfo { base_offset: Offset(segment.base), size: segment.size }))
    }

    /// Why the oldest segment must be removed, if it must.
    fn breach(
        &self,
        now_ms: WallMs,
        high_watermark: i64,
    ) -> Result<Option<Retained>, StorageError> {
        let oldest = &self.segments[0];
        let end = self.segments.get(1).map_or(self.log_end, |next| next.base);
        let is_last = self.segments.len() == 1;
        if end > high_watermark || is_last && oldest.size == 0 {
            return Ok(None);
        }
        if end <= self.log_start {
            return Ok(Some(Retained::LogStart));
        }
        let is_large = |max_bytes: i64| {
            let rest = || self.segments[1..].iter().map(Segment::weight).sum::<u64>();
            u64::try_from(max_bytes).is_ok_and(|kept| rest() >= kept)
        };
        let is_old = |max_ms: i64| -> Result<bool, StorageError> {
            Ok(max_ms >= 0 && now_ms - self.newest_ms(oldest)? > max_ms)
        };
        if let Some(local) = self.copying() {
            // KAFKA-20609: a timestamp in the future must not keep the segment, and all later ones, on the disk.
            let (newest_ms, max_ms) = (self.newest_ms(oldest)?, local.local_retention_ms);
            let sealed_ms =
                self.segments.get(1).filter(|_| newest_ms > now_ms).map(|next| next.created_ms);
            let is_due = is_large(local.local_retention_bytes)
                || max_ms >= 0 && now_ms - sealed_ms.unwrap_or(newest_ms) > max_ms;
            return Ok(is_due.then_some(Retained::Tiered));
        }
        if !self.config.cleanup_policy.delete {
            return Ok(None);
        }
        if is_large(self.config.retention_bytes) {
            return Ok(Some(Retained::Size));
        }
        Ok(is_old(self.config.retention_ms)?.then_some(Retained::Time))
    }

    /// Removes the segments below the log start offset, and the active one if it has `bytes_min` and no record is left.
    ///
    /// # Errors
    /// The disk failed.
    pub fn drop_deleted(&mut self, bytes_min: u64, now_ms: WallMs) -> Result<(), StorageError> {
        if self.log_start == self.log_end {
            self.roll_from_size(bytes_min, now_ms)?;
        }
        self.drop_before_log_start(now_ms)
    }

    /// The first segment, and the size of its batches below the log start offset.
    ///
    /// # Errors
    /// The disk failed.
    pub fn deleted_front(&self) -> Result<(SegmentInfo, u64), StorageError> {
        let first = &self.segments[0];
        let deleted = match self.log_start > first.base {
            true => first.find(&self.home, self.log_start)?.map_or(first.size, |it| it.position),
            false => 0,
        };
        Ok((SegmentInfo { base_offset: Offset(first.base), size: first.size }, deleted))
    }

    pub(super) fn drop_before_log_start(&mut self, now_ms: WallMs) -> Result<(), StorageError> {
        while self.segments.len() > 1 && self.segments[1].base <= self.log_start {
            self.drop_oldest(now_ms)?;
        }
        self.on_front_moved(self.log_start);
        Ok(())
    }

    pub(super) fn on_front_moved(&mut self, log_start: i64) {
        self.log_start = self.log_start.max(log_start);
        if self.epochs.truncate_from_start(Offset(self.log_start)) {
            self.unsynced.on_epochs_changed();
        }
        self.producers.on_log_start(Offset(self.log_start));
        self.check();
    }

    /// Removes the first segment, unless its files cannot be renamed.
    fn drop_oldest(&mut self, now_ms: WallMs) -> Result<Segment, StorageError> {
        let segment = self.segments.remove(0);
        match self.retire_segment(&segment, self.segments[0].base, now_ms) {
            Ok(()) => Ok(segment),
            Err(error) => {
                self.segments.insert(0, segment);
                Err(error)
            }
        }
    }

    /// Like [`Log::delete_segment`], through the backlog if this thread must not wait. `successor` is the base
    /// offset of the next segment.
    pub(super) fn retire_segment(
        &mut self,
        segment: &Segment,
        successor: i64,
        now_ms: WallMs,
    ) -> Result<(), StorageError> {
        if kalda_env::blocking::is_allowed() {
            self.home.catch_up()?;
            return self.delete_segment(segment, now_ms);
        }
        let successor = self.home.path(successor, LOG);
        for path in self.files_of(segment) {
            self.remove_later(&path, now_ms);
            self.home.backlog.queue_delete(path, &successor);
        }
        self.unsynced.on_backlog();
        Ok(())
    }

    /// Schedules the removal of a file that the backlog renames.
    pub(super) fn remove_later(&mut self, path: &Path, now_ms: WallMs) {
        let due_ms = now_ms + self.config.file_delete_delay_ms;
        self.deleted_files.push(DeletedFile { path: with_suffix(path, DELETED_SUFFIX), due_ms });
    }

    /// Renames the files of a segment, which are removed later. The backlog must be empty.
    pub(super) fn delete_segment(
        &mut self,
        segment: &Segment,
        now_ms: WallMs,
    ) -> Result<(), StorageError> {
        self.files_of(segment).iter().try_for_each(|path| self.delete_file(path, now_ms))
    }

    /// The files that go with a segment that has left the list.
    fn files_of(&self, segment: &Segment) -> Vec<PathBuf> {
        // After a truncation, the snapshot at the base offset of a removed segment is still needed.
        let was_first = segment.base <= self.segments.first().map_or(0, |first| first.base);
        let kinds =
            [LOG, INDEX, TIME_INDEX, TXN_INDEX].into_iter().chain(was_first.then_some(SNAPSHOT));
        // The witness goes first, or a crash would leave it without its segment.
        let witness = segment.witness.iter().map(|witness| witness.path(&self.home));
        witness.chain(kinds.map(|kind| self.home.path(segment.base, kind))).collect()
    }

    /// Renames a file if it exists, so that it is removed later.
    pub(super) fn delete_file(&mut self, path: &Path, now_ms: WallMs) -> Result<(), StorageError> {
        let due_ms = now_ms + self.config.file_delete_delay_ms;
        let renamed = with_suffix(path, DELETED_SUFFIX);
        match self.home.disk.rename(path, &renamed) {
            Ok(()) => self.deleted_files.push(DeletedFile { path: renamed, due_ms }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(StorageError::disk(path)(error)),
        }
        Ok(())
    }

    /// When the next renamed file is due for removal.
    #[must_use]
    pub fn next_removal_ms(&self) -> Option<WallMs> {
        self.deleted_files.iter().map(|file| file.due_ms).min()
    }

    /// The renamed files that are due for removal with
    /// [`LogDirectory::remove_due_file`](crate::LogDirectory::remove_due_file). Files that are left at
    /// the end of the process are removed at the next open.
    pub fn take_due_files(&mut self, now_ms: WallMs) -> Vec<PathBuf> {
        let pending = self.home.backlog.pending_deletions();
        let is_due =
            |file: &mut DeletedFile| file.due_ms <= now_ms && !pending.contains(&file.path);
        let due = self.deleted_files.extract_if(.., is_due);
        due.map(|file| file.path).collect()
    }
}

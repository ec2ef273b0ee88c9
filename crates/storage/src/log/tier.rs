//! The local part of a tiered log (KIP-405).
//!
//! The log start offset of such a log can be below its first segment, and its leader epochs reach back
//! to it. This module never talks to an object store: the caller copies what [`Log::next_copy`] returns,
//! and reports with [`Log::set_tiered_end`] what is safely there.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use kalda_env::DiskFile;
use kalda_model::{LeaderEpoch, Offset, WallMs};

use super::Log;
use super::unsynced::Unsynced;
use crate::checkpoint::write_epochs;
use crate::config::Tiering;
use crate::epochs::EpochCache;
use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::names::{LEADER_EPOCH_CHECKPOINT, LOG, SNAPSHOT};
use crate::producers::{Producers, snapshot};
use crate::segment::Segment;

/// A sealed segment, with the state that a replica needs to continue after it.
#[derive(Clone, Debug)]
pub struct SegmentCopy {
    /// The log file. It can be read without the partition's lock.
    pub file: Arc<dyn DiskFile>,
    /// The path of the file, for errors.
    pub path: PathBuf,
    /// The size of the file in bytes.
    pub size: u64,
    /// From its base offset to that of the next segment.
    pub offsets: Range<Offset>,
    /// The timestamp of its newest record.
    pub newest_ms: WallMs,
    /// The leader epochs from the log start offset to its end.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The transactions whose abort markers it contains.
    pub aborted: Vec<AbortedTxn>,
    /// The snapshot of the producers at its end.
    pub snapshot: Vec<u8>,
}

/// The state of a log at the end of a tiered segment.
#[derive(Debug)]
pub struct Continuation {
    /// The leader's log start offset.
    pub log_start: Offset,
    /// The offset after the segment.
    pub end: Offset,
    /// The leader epochs up to there.
    pub epochs: EpochCache,
    /// The producers at that offset.
    pub producers: Producers,
}

/// The segments that have no copy in the tier.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Untiered {
    /// The number of sealed segments.
    pub segments: u64,
    /// Their size in bytes.
    pub sealed_bytes: u64,
    /// The size of the segments of which no record is in the tier, with the active one.
    pub bytes: u64,
}

impl Log {
    /// The first offset on this disk. It is above the log start offset if older records are only in the
    /// tier.
    #[must_use]
    pub fn local_start_offset(&self) -> Offset {
        Offset(self.log_start.max(self.segments[0].base))
    }

    /// The offset below which all records are in the tier, as far as this replica knows.
    #[must_use]
    pub fn tiered_end(&self) -> Option<Offset> {
        self.tiered_end.map(Offset)
    }

    /// Allows retention to remove the local segments below `end`.
    pub fn set_tiered_end(&mut self, end: Option<Offset>) {
        self.tiered_end = end.map(|end| end.0.min(self.log_end));
    }

    /// What is left to copy.
    #[must_use]
    pub fn untiered(&self) -> Untiered {
        let from = self.copy_from();
        let sealed = &self.segments[self.segment_index(from)..self.segments.len() - 1];
        let whole = self.segments.iter().filter(|it| self.tiered_end <= Some(it.base));
        Untiered {
            segments: sealed.len() as u64,
            sealed_bytes: sealed.iter().map(Segment::weight).sum(),
            bytes: whole.map(Segment::weight).sum(),
        }
    }

    /// The offset after the sealed segments that `retention.ms` has passed.
    ///
    /// # Errors
    /// The disk failed.
    pub fn expired_end(
        &self,
        high_watermark: Offset,
        now_ms: WallMs,
    ) -> Result<Offset, StorageError> {
        let (config, mut end) = (&self.config, self.local_start_offset());
        for (segment, next) in self.segments.iter().zip(&self.segments[1..]) {
            let is_old =
                config.retention_ms >= 0 && now_ms - self.newest_ms(segment)? > config.retention_ms;
            if !config.cleanup_policy.delete || next.base > high_watermark.0 || !is_old {
                break;
            }
            end = end.max(Offset(next.base));
        }
        Ok(end)
    }

    /// Whether [`Log::next_copy`] finds a segment.
    ///
    /// # Errors
    /// The disk failed.
    pub fn is_copy_due(
        &self,
        high_watermark: Offset,
        now_ms: WallMs,
    ) -> Result<bool, StorageError> {
        let Some(tiering) = self.copying() else { return Ok(false) };
        let [segment, next, later @ ..] = &self.segments[self.segment_index(self.copy_from())..]
        else {
            return Ok(false);
        };
        if next.base > self.last_stable_offset(high_watermark).0 {
            return Ok(false);
        }
        let after = next.weight() + later.iter().map(Segment::weight).sum::<u64>();
        let is_behind = u64::try_from(tiering.copy_lag_bytes).is_ok_and(|lag| after >= lag);
        // A record from the future must not keep its segment here.
        let is_old =
            |age_ms| tiering.copy_lag_ms > 0 && !(0..tiering.copy_lag_ms).contains(&age_ms);
        Ok(tiering.copy_lag_ms == 0 || is_behind || is_old(now_ms - self.newest_ms(segment)?))
    }

    /// The oldest segment that is not completely in the tier, if it is due. All its transactions have
    /// ended.
    ///
    /// # Errors
    /// The disk failed.
    pub fn next_copy(
        &self,
        high_watermark: Offset,
        now_ms: WallMs,
    ) -> Result<Option<SegmentCopy>, StorageError> {
        if !self.is_copy_due(high_watermark, now_ms)? {
            return Ok(None);
        }
        let index = self.segment_index(self.copy_from());
        self.check_whole(index)?;
        let (segment, end) = (&self.segments[index], self.segments[index + 1].base);
        let epochs = self.epochs.entries().iter().take_while(|(_, start)| start.0 < end);
        Ok(Some(SegmentCopy {
            file: Arc::clone(segment.file(&self.home)?),
            path: self.home.path(segment.base, LOG),
            size: segment.size,
            offsets: Offset(segment.base)..Offset(end),
            newest_ms: self.newest_ms(segment)?,
            epochs: epochs.copied().collect(),
            aborted: self.aborted_of(index)?,
            snapshot: snapshot::encode(&self.producers_at(end)?),
        }))
    }

    /// Removes all records, and continues after a tiered segment. No flush may be running. The new state
    /// is durable on return.
    ///
    /// # Errors
    /// The disk failed. The log refuses all later writes, unless only a resource had run out.
    pub fn continue_after_tier(
        &mut self,
        at: Continuation,
        now_ms: WallMs,
    ) -> Result<(), StorageError> {
        self.truncate_fully_and_start_at(at.log_start, now_ms)?;
        self.continue_at(at, now_ms).inspect_err(|error| self.note_half_done(error))
    }

    /// The new segment is created last. Without it, the log opens empty at its log start offset.
    fn continue_at(&mut self, mut at: Continuation, now_ms: WallMs) -> Result<(), StorageError> {
        let home = self.home.clone();
        let sync_dir = || home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir));
        let replace = |path: PathBuf, content: &[u8]| {
            home.disk.replace(&path, content).map_err(StorageError::disk(&path))
        };
        self.delete_file(&home.path(self.log_start, LOG), now_ms)?;
        sync_dir()?;
        at.epochs.truncate_from_start(at.log_start);
        at.epochs.truncate_from_end(at.end);
        replace(home.path(at.end.0, SNAPSHOT), &snapshot::encode(&at.producers))?;
        replace(
            home.dir.join(LEADER_EPOCH_CHECKPOINT),
            write_epochs(at.epochs.entries()).as_bytes(),
        )?;
        let segment = Segment::create(&home, at.end.0, now_ms)?;
        sync_dir()?;
        self.segments = vec![segment];
        self.log_end = at.end.0;
        self.tiered_end = Some(at.end.0);
        self.epochs = at.epochs;
        self.producers = at.producers;
        self.producers.on_snapshot_loaded();
        self.unsynced = Unsynced::after(&self.unsynced, self.log_end);
        self.check();
        Ok(())
    }

    /// The settings of the tier, unless it is off or read-only.
    pub(super) fn copying(&self) -> Option<Tiering> {
        self.config.tiering.filter(|tiering| tiering.is_copying)
    }

    /// Whether the next flush stores leader epochs. Until then, no segment leaves the disk for the tier.
    #[must_use]
    pub fn has_unsaved_epochs(&self) -> bool {
        self.unsynced.has_new_epochs()
    }

    /// Whether the records below `end` may leave this disk without being lost. Their leader epochs lead to the copies,
    /// and a recovery finds only the epochs of local segments again. Only a patch corrects the transactions after damage.
    pub(super) fn is_in_tier(&self, end: i64) -> bool {
        self.tiered_end >= Some(end) && !self.has_unsaved_epochs() && !self.awaits_patch_below(end)
    }

    /// Returns whether the transactions that are open at `base` are in a synced snapshot. If they are not, this writes the
    /// snapshot and requests a flush.
    ///
    /// The segment before `base` must stay until then. A recovery that lacks both would not list these transactions as
    /// aborted, and consumers would get their records from the tier.
    pub(super) fn secure_transactions_at(&mut self, base: i64) -> Result<bool, StorageError> {
        let producers = self.producers_at(base)?;
        if producers.first_ongoing_offset().is_none() {
            return Ok(true);
        }
        let path = self.home.path(base, SNAPSHOT);
        if self.read_snapshot(&path)?.is_none() {
            self.queue_create(base, SNAPSHOT)?;
            self.unsynced.on_backlog();
            self.write_snapshot(base, &snapshot::encode(&producers))?;
        }
        let is_unsynced = self.unsynced.small_files.iter().any(|(file, _)| *file == path);
        self.unsynced.wants_flush |= is_unsynced;
        Ok(!is_unsynced)
    }

    /// Replaces a missing or damaged snapshot at the first local segment, before a recovery rebuilds the transaction
    /// indexes from it.
    pub(super) fn mend_first_snapshot(&self) -> Result<(), StorageError> {
        let base = self.segments[0].base;
        let path = self.home.path(base, SNAPSHOT);
        if base <= self.log_start || self.read_snapshot(&path)?.is_some() {
            return Ok(());
        }
        let producers = self.open_in_tier()?;
        if producers.is_empty() {
            return Ok(());
        }
        let content = snapshot::encode(&producers);
        self.home.disk.replace(&path, &content).map_err(StorageError::disk(&path))
    }

    /// Stands in for the snapshot at the first local segment. The transaction indexes still name the aborted
    /// transactions that began in the tier.
    pub(super) fn open_in_tier(&self) -> Result<Producers, StorageError> {
        let (base, mut producers) = (self.segments[0].base, Producers::default());
        if base <= self.log_start {
            return Ok(producers);
        }
        for segment in &self.segments {
            let aborted = segment.aborted(&self.home)?.into_iter().flatten();
            for txn in aborted.filter(|txn| txn.first_offset.0 < base) {
                producers.restore_open(txn.producer_id, txn.first_offset);
            }
        }
        Ok(producers)
    }

    fn copy_from(&self) -> i64 {
        self.local_start_offset().0.max(self.tiered_end.unwrap_or(0))
    }
}

//! The log of a partition.
//!
//! The owner holds the partition's lock for every call. A [`LogSlice`] and a [`FlushWork`] are used
//! without the lock. Both keep their files open, so they remain valid when retention or a deletion
//! removes the files. The log does not read a clock: the caller passes `now_ms`.
//!
//! Modules: `open`, `recovery` and `torn` (start), `append`, `last_page`, `roll`, `read`, `lookup` (by time),
//! `check`, `transactions`, `truncate`, `retention`, `compact`, `indexes` (repair), `outdated`, `keys`, `tier`,
//! `placeholders`, for missing files `witnesses`, `gaps` and `refill`, and for durability `unsynced`, `flush`, `journaled`, `background` and `resume`.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_env::Disk;
use kalda_model::{LeaderEpoch, Offset, TopicId};

use crate::config::LogConfig;
use crate::epochs::EpochCache;
use crate::error::{Blame, StorageError};
use crate::names::Home;
use crate::producers::Producers;
use crate::segment::Segment;
use crate::tail::Tail;

mod aborted_check;
mod append;
mod background;
mod check;
mod compact;
mod flush;
mod gaps;
mod indexes;
mod journaled;
mod keys;
mod last_page;
mod lookup;
mod open;
mod outdated;
mod patch;
mod placeholders;
mod read;
mod recovery;
mod refill;
mod resume;
mod retention;
mod roll;
mod route;
mod skipped;
mod tier;
mod torn;
mod transactions;
mod truncate;
mod unsynced;
mod witnesses;

pub use aborted_check::AbortedCheck;
pub use append::Appended;
pub use background::{BackgroundSync, Reach};
pub use compact::{CompactError, Compaction, LogLife, Pace, Rewriting, Rewritten};
pub use compact::{FollowerClock, Pressure, Replacement, SideFiles, Split, Sweep};
pub(crate) use flush::BULK_LEN_MIN;
pub use flush::{FlushWork, perform_all};
pub use journaled::Taken;
pub use keys::{KeyAbsence, KeyIndexes, Keyless};
pub use last_page::LastPage;
pub use lookup::{FoundTimestamp, first_record_at};
pub use open::{OpenOptions, Replay};
pub use patch::{DamagedBytes, DamagedSegment, Patch};
pub(crate) use placeholders::Tallied;
pub use placeholders::{Tally, TallyWork};
pub use read::{LogSlice, ReadOptions};
pub use recovery::{Quarantined, RecoveryReport, TornTail};
pub use refill::{Refill, replay_batches};
pub(crate) use resume::RESUME_BYTES_MIN;
pub use retention::{Retained, Sealed};
pub use skipped::Copies;
pub use tier::{Continuation, SegmentCopy, Untiered};
pub use unsynced::Flushed;
pub use witnesses::Unwitnessed;

use journaled::Attachment;
use retention::DeletedFile;
use skipped::Skipped;
use unsynced::Unsynced;

/// The log of a partition.
#[derive(Debug)]
pub struct Log {
    home: Home,
    config: Arc<LogConfig>,
    topic_id: Option<TopicId>,
    /// In order of their base offsets, at least one. The last one is the active segment.
    segments: Vec<Segment>,
    /// The log start offset. It is below the first segment only in a tiered log.
    log_start: i64,
    /// The offset below which all records are in the tier.
    tiered_end: Option<i64>,
    /// Whether the directory has the mark of a log with placeholders.
    has_placeholders: bool,
    /// See [`Log::is_outdated`].
    is_outdated: bool,
    /// The log end offset.
    log_end: i64,
    /// The offset below which the log is compacted.
    cleaned_upto: i64,
    epochs: EpochCache,
    producers: Producers,
    tail: Tail,
    unsynced: Unsynced,
    attachment: Option<Attachment>,
    /// If the log has a resume point: the number of bytes that were appended before it since the log was
    /// opened.
    resumes_at: Option<u64>,
    /// Renamed files that are removed after `file.delete.delay.ms`.
    deleted_files: Vec<DeletedFile>,
    health: Health,
    /// The damage that the recovery has left in the log, in ascending order.
    skipped: Vec<Skipped>,
    /// See [`Log::gaps`]. Some may have been deleted since.
    gaps: Vec<Range<i64>>,
    /// The first local offset when the log was opened, if it [lacks the producers](Log::lacks_producers_at).
    lacks_producers: Option<i64>,
    /// Whether a flush has completed changes of the files since the last [`Log::plan_witnesses`].
    may_lack_witnesses: bool,
    /// The log end offset at the last clean close, if nothing has changed since.
    closed_at: Option<i64>,
    /// The lowest end that the log can have after an announced truncation.
    announced_end: Option<Offset>,
    /// The base offset of a segment that is too old, until the owner comes to roll it.
    postponed_roll: Option<i64>,
    /// For [`Log::take_rewritten`].
    rewritten_from: Option<i64>,
    /// Set when the partition is deleted: a flush may then find no directory.
    is_gone: Arc<AtomicBool>,
}

/// Whether the files match the state in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Health {
    Whole,
    /// A resource ran out in the middle of a change, a file was missing, or skipped damage was patched.
    /// The files are read again before the next change.
    Interrupted,
    /// A failed write could not be undone, or a sync failed.
    Poisoned,
}

/// A segment in a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentInfo {
    /// The base offset.
    pub base_offset: Offset,
    /// The size of the log file in bytes.
    pub size: u64,
}

impl Log {
    /// The directory of the partition.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.home.dir
    }

    /// The topic id, if `partition.metadata` contains it.
    #[must_use]
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// The current settings.
    #[must_use]
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// Replaces the settings. If they end tiering, the log begins at its first local record.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        let was_tiered = std::mem::replace(&mut self.config, config).tiering.is_some();
        if was_tiered && self.config.tiering.is_none() {
            self.tiered_end = None;
            self.on_front_moved(self.segments[0].base);
        }
    }

    /// The first offset that can be read.
    #[must_use]
    pub fn log_start_offset(&self) -> Offset {
        Offset(self.log_start)
    }

    /// The offset of the next record.
    #[must_use]
    pub fn log_end_offset(&self) -> Offset {
        Offset(self.log_end)
    }

    /// The size of all segments in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum()
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> impl ExactSizeIterator<Item = SegmentInfo> {
        self.segments
            .iter()
            .map(|segment| SegmentInfo { base_offset: Offset(segment.base), size: segment.size })
    }

    /// The base offset of the active segment.
    #[must_use]
    pub fn active_base_offset(&self) -> Offset {
        Offset(self.active().base)
    }

    /// The leader epochs and their start offsets.
    #[must_use]
    pub fn epochs(&self) -> &EpochCache {
        &self.epochs
    }

    /// The last leader epoch in the log, with or without records.
    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// The last epoch that is not above `epoch`, with its end offset (`OffsetsForLeaderEpoch`).
    /// `None` if it is unknown.
    #[must_use]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, Offset(self.log_end))
    }

    /// Adds `epoch` with the log end offset as its start, when this replica becomes the leader. This
    /// becomes durable with the first record.
    pub fn assign_epoch_start(&mut self, epoch: LeaderEpoch) {
        if self.epochs.assign(epoch, Offset(self.log_end)) {
            self.unsynced.on_empty_epochs_changed();
        }
    }

    /// Closes the files of old segments, and those of the active one if it needs no sync. They are
    /// opened again when needed.
    pub fn close_idle_files(&mut self) {
        self.close_sealed_files();
        if self.unsynced.has_no_files(self.log_end) {
            self.active_mut().close();
        }
    }

    /// Closes the files of all segments but the active one. They are opened again when needed.
    pub fn close_sealed_files(&mut self) {
        self.segments.iter_mut().rev().skip(1).for_each(Segment::close);
    }

    /// Closes all files, because the process has no descriptors left. If some of them need a sync,
    /// the next flush syncs the whole file system instead. Where that is not safe, the
    /// files are synced now.
    ///
    /// # Errors
    /// The disk failed.
    pub fn close_files(&mut self) -> Result<(), StorageError> {
        if !self.home.disk.can_sync_filesystem(&self.home.dir) {
            self.flush()?;
        }
        if !self.unsynced.has_no_files(self.log_end) {
            self.unsynced.on_closed(self.log_end);
        }
        self.home.backlog.close_files();
        self.segments.iter_mut().for_each(Segment::close);
        Ok(())
    }

    /// Must be called before the partition's directory is renamed or removed for deletion. A
    /// concurrent flush then does not report the missing directory as a disk error.
    pub fn on_deleted(&mut self) {
        self.is_gone.store(true, Ordering::Release);
        // A new partition may get the name of this directory.
        self.home.backlog.abandon();
        self.attachment.iter().for_each(|it| it.journal.on_departed(it.key));
    }

    fn active(&self) -> &Segment {
        self.segments.last().expect("a log has a segment")
    }

    fn active_mut(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log has a segment")
    }

    /// The index of the segment that contains `offset`, or would contain it.
    fn segment_index(&self, offset: i64) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    /// Whether the log file of the active segment is open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.active().is_open()
    }

    /// Whether a change was interrupted, or a lookup has found a damaged index. Call
    /// [`Self::resume`] before the next access.
    #[must_use]
    pub fn is_interrupted(&self) -> bool {
        self.health == Health::Interrupted || self.home.has_flaws()
    }

    /// Whether the log can be used before [`Self::resume`], because only indexes are damaged.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        self.health != Health::Interrupted
    }

    /// Completes an interrupted change, and rebuilds damaged indexes. The log end offset may
    /// change.
    ///
    /// # Errors
    /// The resource is still missing, or the disk failed.
    pub fn resume(&mut self) -> Result<(), StorageError> {
        if self.home.has_flaws() && self.home.catch_up().is_ok() {
            self.rebuild_indexes();
        }
        match self.health {
            Health::Interrupted => self.reopen(),
            Health::Whole | Health::Poisoned => Ok(()),
        }
    }

    /// Reads the files again, as after a crash of the process, if the log is closed after a failed
    /// write. The log end offset may change.
    ///
    /// # Errors
    /// The disk failed.
    pub fn revive(&mut self) -> Result<(), StorageError> {
        match self.health {
            Health::Whole => Ok(()),
            Health::Interrupted | Health::Poisoned => self.reopen(),
        }
    }

    /// Called before each write. Completes an interrupted change, and returns an error after a
    /// permanent failure.
    fn check_health(&mut self) -> Result<(), StorageError> {
        match self.health {
            Health::Whole => Ok(()),
            Health::Interrupted if kalda_env::blocking::is_allowed() => self.reopen(),
            Health::Interrupted => Err(self.await_flusher()),
            Health::Poisoned => Err(StorageError::Poisoned { path: self.home.dir.clone() }),
        }
    }

    /// Handles a failed write or sync that changed no file. After a failed sync the log is
    /// unusable.
    fn note_failure(&mut self, error: &StorageError) {
        if error.blame() == Blame::Disk {
            self.health = Health::Poisoned;
        }
    }

    /// Handles an error in the middle of a change.
    fn note_half_done(&mut self, error: &StorageError) {
        self.health = match error.blame() {
            Blame::Disk => Health::Poisoned,
            Blame::Shortage(_) | Blame::Files => Health::Interrupted,
        };
    }

    fn home(disk: &Arc<dyn Disk>, dir: &Path) -> Home {
        Home::new(Arc::clone(disk), PathBuf::from(dir))
    }
}

#[cfg(test)]
pub(crate) mod tests;

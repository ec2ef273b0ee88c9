//! What a log has changed since its last sync.
//!
//! A log has two marks. Records below `durable` survive a power failure, in synced files or in the journal.
//! Records below `synced` are in synced files.

use std::path::PathBuf;
use std::sync::Arc;

use kalda_env::DiskFile;
use kalda_model::Offset;

/// A segment is synced in the background after about this much has gone through the journal. A disk of a cloud
/// writes it in 2 ms, and counts it as one write.
const BUSY_BYTES: u64 = 256 << 10;

/// A place in a log: an offset, and the number of bytes that were appended before it since the log was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Mark {
    pub(super) offset: i64,
    pub(super) bytes: u64,
}

/// The changes of a log that are not in synced files yet.
#[derive(Debug, Default)]
pub(super) struct Unsynced {
    pub(super) synced: Mark,
    pub(super) durable: Mark,
    /// The end of the batches that the journal has taken. Their group may not be durable yet.
    pub(super) journaled_end: i64,
    /// The number of bytes that were appended since the log was opened.
    pub(super) bytes: u64,
    /// Files to sync besides the active log file, with the value of `changes` that they belong to.
    pub(super) files: Vec<(Arc<dyn DiskFile>, u64)>,
    /// The same for small files. They are not kept open, because they can be rebuilt after a crash.
    pub(super) small_files: Vec<(PathBuf, u64)>,
    /// The log end offset and the value of `changes` when files were closed that needed a sync.
    closed_at: Option<(i64, u64)>,
    /// Whether the log needs a flush that no append will request.
    pub(super) wants_flush: bool,
    /// Increases with every truncation.
    generation: u64,
    /// Increases with every change of leader epochs or directory entries.
    changes: u64,
    /// The value of `changes` that is durable.
    changes_saved: u64,
    /// The value of `changes` after the last change of leader epochs.
    epochs_changed: u64,
    /// Whether the leader epochs on disk differ only in those without records. Opening a log drops
    /// these, so they need no sync before the next record.
    epochs_wait: bool,
    /// Whether the partition's directory itself is new.
    pub(super) is_new: bool,
    /// Increases whenever a file is truncated: the disk may still have the old bytes.
    cuts: u64,
    /// The value of `cuts` that is durable.
    cuts_settled: u64,
}

/// What is durable after a flush.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flushed {
    /// The offset below which all records are durable.
    pub upto: Offset,
    bytes: u64,
    /// Those of them that were not durable before.
    pub(super) new_bytes: u64,
    generation: u64,
    changes: u64,
    cuts: u64,
    pub(super) place: SyncedIn,
    /// The number of bytes behind the log's resume point.
    pub(crate) unchecked_bytes: u64,
    /// Whether the segment should be synced before the next checkpoint.
    pub(crate) is_busy: bool,
}

/// Where a flush puts the records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SyncedIn {
    Journal,
    /// The active segment. Other changes stay unsynced.
    Segment,
    /// All files of the log.
    Files,
}

impl Flushed {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Unsynced {
    pub(super) fn flushed_up_to(offset: i64) -> Self {
        let mark = Mark { offset, bytes: 0 };
        Self { synced: mark, durable: mark, ..Self::default() }
    }

    /// The file of the leader epochs comes with the first record, which saves a sync for each new log.
    pub(super) fn of_new_directory() -> Self {
        Self { is_new: true, changes: 1, epochs_wait: true, ..Self::default() }
    }

    /// The state after the log was opened again in the same process. A running flush of `before`
    /// does not count.
    pub(super) fn after(before: &Self, flushed: i64) -> Self {
        let changes = before.changes + 1;
        Self {
            generation: before.generation + 1,
            changes,
            epochs_changed: changes,
            cuts: before.cuts,
            cuts_settled: before.cuts,
            is_new: before.is_new,
            ..Self::flushed_up_to(flushed)
        }
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    pub(super) fn on_epochs_changed(&mut self) {
        self.changes += 1;
        self.epochs_changed = self.changes;
        self.epochs_wait = false;
    }

    /// Leader epochs without records were added or removed at the end of the log.
    pub(super) fn on_empty_epochs_changed(&mut self) {
        self.epochs_wait = true;
    }

    /// Whether the next record makes a change of leader epochs relevant.
    pub(super) fn epochs_wait(&self) -> bool {
        self.epochs_wait
    }

    /// Files were created or renamed.
    pub(super) fn on_names_changed(&mut self) {
        self.changes += 1;
    }

    /// The backlog has new steps, which the next flush performs.
    pub(super) fn on_backlog(&mut self) {
        self.changes += 1;
        self.wants_flush = true;
    }

    pub(super) fn on_files(&mut self, files: Vec<Arc<dyn DiskFile>>) {
        self.changes += 1;
        self.files.extend(files.into_iter().map(|file| (file, self.changes)));
    }

    pub(super) fn on_small_file(&mut self, path: PathBuf) {
        self.changes += 1;
        self.small_files.push((path, self.changes));
    }

    pub(super) fn on_closed(&mut self, log_end: i64) {
        self.files.clear();
        self.closed_at = Some((log_end, self.changes));
    }

    pub(super) fn on_truncated(&mut self, log_end: i64) {
        self.generation += 1;
        self.on_epochs_changed();
        for mark in [&mut self.synced, &mut self.durable] {
            mark.offset = mark.offset.min(log_end);
        }
        self.journaled_end = self.journaled_end.min(log_end);
        // The next flush covers them, even if they were closed at a higher offset.
        self.closed_at = self.closed_at.map(|(end, changes)| (end.min(log_end), changes));
        self.cuts += 1;
    }

    /// A failed write was undone.
    pub(super) fn on_taken_back(&mut self) {
        self.cuts += 1;
    }

    pub(super) fn on_cuts_settled(&mut self) {
        self.cuts_settled = self.cuts;
    }

    /// The log is empty and begins at `start`, so there is nothing to sync.
    pub(super) fn on_started_over(&mut self, start: i64) {
        self.synced = Mark { offset: start, bytes: self.bytes };
        self.durable = self.synced;
        self.files.clear();
        self.small_files.clear();
        self.closed_at = None;
    }

    /// What will be durable after a flush to `place` that begins now.
    pub(super) fn plan(&self, place: SyncedIn, log_end: i64, unchecked_bytes: u64) -> Flushed {
        let is_all = place == SyncedIn::Files;
        // New records may be in a segment whose name is not durable yet.
        let mark = match is_all || self.has_only_records() {
            true => Mark { offset: log_end, bytes: self.bytes },
            false => self.durable,
        };
        Flushed {
            upto: Offset(mark.offset),
            bytes: mark.bytes,
            new_bytes: mark.bytes.saturating_sub(self.durable.bytes),
            generation: self.generation,
            changes: if is_all { self.changes } else { self.changes_saved },
            cuts: if is_all { self.cuts } else { self.cuts_settled },
            place,
            unchecked_bytes,
            // Only the flush that passes a multiple asks for the sync, and not those that run beside it.
            is_busy: place == SyncedIn::Journal
                && self.bytes / BUSY_BYTES > self.durable.bytes / BUSY_BYTES
                && self.bytes - self.synced.bytes >= BUSY_BYTES / 2,
        }
    }

    /// Returns whether the flush counts: not if the log was truncated meanwhile.
    pub(super) fn on_flushed(&mut self, done: Flushed) -> bool {
        self.cuts_settled = self.cuts_settled.max(done.cuts);
        if done.generation != self.generation {
            return false;
        }
        let advance = |mark: &mut Mark| {
            (mark.offset, mark.bytes) = (mark.offset.max(done.upto.0), mark.bytes.max(done.bytes));
        };
        advance(&mut self.durable);
        if done.place == SyncedIn::Journal {
            return true;
        }
        advance(&mut self.synced);
        self.files.retain(|(_, changes)| *changes > done.changes);
        self.small_files.retain(|(_, changes)| *changes > done.changes);
        // Most logs never need this list again.
        self.small_files.shrink_to_fit();
        self.closed_at.take_if(|(end, changes)| *end <= done.upto.0 && *changes <= done.changes);
        self.changes_saved = self.changes_saved.max(done.changes);
        self.is_new &= done.place != SyncedIn::Files;
        true
    }

    /// Whether nothing but appends to the active segment waits for a sync.
    pub(super) fn has_only_records(&self) -> bool {
        !self.has_changes() && !self.has_cuts()
    }

    /// Whether leader epochs or directory entries have changed.
    pub(super) fn has_changes(&self) -> bool {
        self.changes != self.changes_saved
    }

    pub(super) fn has_new_epochs(&self) -> bool {
        self.epochs_changed > self.changes_saved
    }

    pub(super) fn has_cuts(&self) -> bool {
        self.cuts != self.cuts_settled
    }

    /// Whether files were closed that need a sync. Only a sync of the file system covers them.
    pub(super) fn has_closed_files(&self) -> bool {
        self.closed_at.is_some()
    }

    /// Whether no file needs a sync.
    pub(super) fn is_clean(&self, log_end: i64) -> bool {
        self.has_no_files(log_end) && !self.has_changes()
    }

    /// Whether no open file needs a sync.
    pub(super) fn has_no_files(&self, log_end: i64) -> bool {
        self.synced.offset == log_end
            && self.files.is_empty()
            && !self.has_closed_files()
            && !self.has_cuts()
    }
}

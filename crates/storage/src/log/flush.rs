//! How the changes of a log become durable in its own files.
//!
//! [`Log::take_dirty`] lists the work under the lock, [`FlushWork::perform`] does it without the
//! lock, and [`Log::on_flushed`] updates the state. If the log was truncated in between, the result
//! does not count, and the next flush repeats the work. Only one `FlushWork` of a log may run at a
//! time.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_env::{Disk, DiskFile, OpenMode};
use kalda_model::Offset;

use crate::backlog::{Backlog, Position, Syncs};
use crate::checkpoint::write_epochs;
use crate::error::StorageError;
use crate::journal::Journal;
use crate::names::LEADER_EPOCH_CHECKPOINT;

use super::resume::RESUME_BYTES_MIN;
use super::unsynced::SyncedIn;
use super::{Flushed, Health, Log};

/// The syncs of one flush. They run without the partition's lock.
#[derive(Debug)]
pub struct FlushWork {
    /// Its steps before `backlog_end` come first.
    backlog: Arc<Backlog>,
    backlog_end: Position,
    files: Vec<Arc<dyn DiskFile>>,
    small_files: Vec<PathBuf>,
    /// Whether to sync the whole file system instead of these files.
    is_whole: bool,
    replacements: Vec<(PathBuf, String)>,
    dirs: Vec<PathBuf>,
    dir: PathBuf,
    /// Set after a truncation, which must be durable in the journal too.
    journal: Option<Arc<Journal>>,
    done: Flushed,
    is_gone: Arc<AtomicBool>,
}

impl FlushWork {
    /// The offset below which the log will be durable.
    #[must_use]
    pub fn upto(&self) -> Offset {
        self.done.upto
    }

    /// The size of the batches that become durable.
    pub(crate) fn new_bytes(&self) -> u64 {
        self.done.new_bytes
    }

    /// The files to sync.
    #[must_use]
    pub fn files(&self) -> &[Arc<dyn DiskFile>] {
        &self.files
    }

    /// Closes the files and syncs the whole file system instead. Otherwise the flush of many logs
    /// would keep too many files open.
    pub fn leave_files(&mut self) {
        self.is_whole = true;
        self.files.clear();
        self.small_files.clear();
    }

    /// Performs the syncs.
    ///
    /// # Errors
    /// The first operation that failed. If a resource ran out, the work can be repeated from the
    /// beginning. After any other error, do not retry: the log directory must go offline.
    pub fn perform(&self, disk: &dyn Disk) -> Result<Flushed, StorageError> {
        self.settle_journal()?;
        self.unless_gone(self.sync(disk)).map(|_| self.done)
    }

    fn settle_journal(&self) -> Result<(), StorageError> {
        self.journal.iter().try_for_each(|journal| journal.commit_cuts())
    }

    /// `None` instead of an error if the partition was deleted: it need not be durable.
    fn unless_gone<T>(&self, result: Result<T, StorageError>) -> Result<Option<T>, StorageError> {
        match result {
            Err(_) if self.is_gone.load(Ordering::Acquire) => Ok(None),
            result => result.map(Some),
        }
    }

    fn sync(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        self.backlog.perform(&self.dir, self.backlog_end, Syncs::Own)?;
        if self.is_whole {
            disk.sync_filesystem(&self.dir).map_err(StorageError::disk(&self.dir))?;
        }
        for file in &self.files {
            file.sync_data().map_err(StorageError::disk(&self.dir))?;
        }
        for path in &self.small_files {
            let synced = disk.open(path, OpenMode::Read).and_then(|file| file.sync_data());
            match synced {
                // Retention has removed it.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                synced => synced.map_err(StorageError::disk(path))?,
            }
        }
        for (path, content) in &self.replacements {
            disk.replace(path, content.as_bytes()).map_err(StorageError::disk(path))?;
        }
        for dir in &self.dirs {
            disk.sync_dir(dir).map_err(StorageError::disk(dir))?;
        }
        Ok(())
    }
}

/// From this number of logs on, one sync of the whole file system is faster than one for each file.
pub(crate) const BULK_LEN_MIN: usize = 32;

/// Performs the work of several logs in one log directory. After an error, none of it counts.
///
/// # Errors
/// As [`FlushWork::perform`].
pub fn perform_all(works: &[FlushWork], disk: &dyn Disk) -> Result<Vec<Flushed>, StorageError> {
    let is_whole = works.len() > 1 && works.iter().any(|work| work.is_whole);
    let is_bulk = is_whole || works.len() >= BULK_LEN_MIN;
    let Some(first) = works.first().filter(|it| is_bulk && disk.can_sync_filesystem(&it.dir))
    else {
        return works.iter().map(|work| work.perform(disk)).collect();
    };
    let sync = || disk.sync_filesystem(&first.dir).map_err(StorageError::disk(&first.dir));
    perform_backlogs(works.iter().filter(|work| work.dir.parent() == first.dir.parent()), sync)?;
    let mut renames = Vec::new();
    for work in works {
        // Its partition has moved to another log directory since it was marked.
        if work.dir.parent() != first.dir.parent() {
            work.perform(disk)?;
            continue;
        }
        work.settle_journal()?;
        for (path, content) in &work.replacements {
            let written = disk.write_aside(path, content.as_bytes());
            if let Some((aside, _)) = work.unless_gone(written.map_err(StorageError::disk(path)))? {
                renames.push((work, aside, path));
            }
        }
    }
    sync()?;
    // A file is renamed only when its content is durable.
    for (work, aside, path) in &renames {
        work.unless_gone(disk.rename(aside, path).map_err(StorageError::disk(*path)))?;
    }
    if !renames.is_empty() {
        sync()?;
    }
    Ok(works.iter().map(|work| work.done).collect())
}

/// Performs the backlogs of many logs, which share each `sync` of their file system.
fn perform_backlogs<'a>(
    works: impl Iterator<Item = &'a FlushWork> + Clone,
    sync: impl Fn() -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    loop {
        let mut waiting = Vec::new();
        for work in works.clone() {
            let performed = work.backlog.perform(&work.dir, work.backlog_end, Syncs::Shared);
            waiting.extend(work.unless_gone(performed)?.flatten().map(|at| (work, at)));
        }
        if waiting.is_empty() {
            return Ok(());
        }
        sync()?;
        waiting.into_iter().for_each(|(work, at)| work.backlog.on_done(at));
    }
}

impl Log {
    /// Whether the log has left work to the flusher since the last call. The owner must then queue a flush.
    #[inline]
    pub fn take_flush_request(&mut self) -> bool {
        std::mem::take(&mut self.unsynced.wants_flush)
    }

    /// Whether the newest records may be only in the memory of this process, until the next flush.
    #[inline]
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.home.backlog.has_steps()
    }

    /// Whether a truncation must be flushed before the next append.
    #[must_use]
    pub fn has_unflushed_truncation(&self) -> bool {
        self.unsynced.has_cuts()
    }

    /// Called before new bytes or a new segment. Fails while the flusher has to go first.
    #[inline]
    pub(super) fn check_backlog(&mut self) -> Result<(), StorageError> {
        if self.has_backlog() && self.home.backlog.is_overfull() {
            return Err(self.await_flusher());
        }
        self.settle_cut()
    }

    /// The error for a change that can be repeated after the next flush.
    #[cold]
    pub(super) fn await_flusher(&mut self) -> StorageError {
        self.unsynced.wants_flush = true;
        StorageError::Interrupted { path: self.home.dir.clone() }
    }

    /// Lists the unsynced changes; `None` if there are none or the partition is being deleted.
    ///
    /// # Errors
    /// A file of the log could not be opened.
    pub fn take_dirty(&mut self) -> Result<Option<FlushWork>, StorageError> {
        self.check_health()?;
        if self.unsynced.is_clean(self.log_end) || self.is_gone.load(Ordering::Acquire) {
            return Ok(None);
        }
        let unsynced = &self.unsynced;
        let mut files: Vec<_> = unsynced.files.iter().map(|(file, _)| Arc::clone(file)).collect();
        let small_files = unsynced.small_files.iter().map(|(path, _)| path.clone()).collect();
        let is_whole = unsynced.has_closed_files();
        if !is_whole && !unsynced.has_no_files(self.log_end) {
            files.push(Arc::clone(self.active().file(&self.home)?));
        }
        let mut replacements = Vec::new();
        let mut dirs = Vec::new();
        if self.unsynced.has_new_epochs() {
            let epochs = write_epochs(self.epochs.entries());
            replacements.push((self.home.dir.join(LEADER_EPOCH_CHECKPOINT), epochs));
        }
        if self.unsynced.has_changes() {
            dirs.push(self.home.dir.clone());
        }
        if let (true, Some(parent)) = (self.unsynced.is_new, self.home.dir.parent()) {
            dirs.push(parent.to_owned());
        }
        let attachment = self.attachment.as_ref().filter(|_| self.unsynced.has_cuts());
        let mut work = FlushWork {
            backlog: Arc::clone(&self.home.backlog),
            backlog_end: self.home.backlog.end(),
            files,
            small_files,
            is_whole,
            replacements,
            dirs,
            dir: self.home.dir.clone(),
            journal: attachment.map(|it| Arc::clone(&it.journal)),
            done: self.plan_flush(SyncedIn::Files),
            is_gone: Arc::clone(&self.is_gone),
        };
        if is_whole {
            work.leave_files();
        }
        Ok(Some(work))
    }

    /// What will be durable after a flush that begins now.
    pub(super) fn plan_flush(&self, place: SyncedIn) -> Flushed {
        self.unsynced.plan(place, self.log_end, self.unchecked_bytes())
    }

    /// Updates the state after a flush. Returns the offset below which all records are durable.
    pub fn on_flushed(&mut self, done: Flushed) -> Offset {
        let bytes = done.bytes().saturating_sub(self.unsynced.durable.bytes);
        self.attachment.iter_mut().for_each(|it| it.on_flushed(bytes, done.place));
        let had_changes = self.unsynced.has_changes();
        self.unsynced.on_flushed(done);
        self.may_lack_witnesses |= had_changes && !self.unsynced.has_changes();
        self.check();
        self.flushed_offset()
    }

    /// Makes a truncation durable before new records are written at the same position. Otherwise a
    /// power cut could leave a mix of old and new bytes that looks like damage. Does nothing if a
    /// flush has followed the last truncation.
    pub(super) fn settle_cut(&mut self) -> Result<(), StorageError> {
        if !self.unsynced.has_cuts() {
            return Ok(());
        }
        if !kalda_env::blocking::is_allowed() {
            return Err(self.await_flusher());
        }
        self.settle_journal().inspect_err(|error| self.note_failure(error))?;
        let (file, dir) = (self.active().file(&self.home)?, &self.home.dir);
        let synced = file.sync_data().and_then(|()| self.home.disk.sync_dir(dir));
        synced.map_err(StorageError::disk(dir)).inspect_err(|error| self.note_failure(error))?;
        self.unsynced.on_cuts_settled();
        Ok(())
    }

    /// The offset below which all records are durable.
    #[must_use]
    pub fn flushed_offset(&self) -> Offset {
        Offset(self.unsynced.durable.offset)
    }

    /// The number of appended bytes that are not durable.
    #[must_use]
    pub fn unflushed_bytes(&self) -> u64 {
        self.unsynced.bytes - self.unsynced.durable.bytes
    }

    /// Whether everything is durable: records, leader epochs and truncations.
    #[must_use]
    pub fn is_flushed(&self) -> bool {
        self.unsynced.durable.offset == self.log_end && self.unsynced.has_only_records()
    }

    /// Makes everything durable on this thread, for callers without a [`crate::Flusher`].
    ///
    /// # Errors
    /// The disk failed. The log refuses all later writes, unless only a resource had run out.
    pub fn flush(&mut self) -> Result<Offset, StorageError> {
        if let Some(work) = self.take_dirty()? {
            match work.perform(&*self.home.disk) {
                Ok(done) => self.on_flushed(done),
                Err(error) => {
                    self.note_failure(&error);
                    return Err(error);
                }
            };
        }
        Ok(self.flushed_offset())
    }

    /// Handles a failed sync of this log's files. After an error of the disk, the log refuses all
    /// later writes. If files are missing, they are read again before the next access.
    pub fn on_flush_error(&mut self, error: &StorageError) {
        self.note_half_done(error);
    }

    /// Refuses all later writes, until [`Log::revive`].
    pub fn refuse_writes(&mut self) {
        self.health = Health::Poisoned;
    }

    /// Writes and syncs the indexes, the producers' state and the leader epochs, so that the next
    /// open needs no recovery.
    ///
    /// # Errors
    /// The disk failed. The shutdown is not clean and must not be marked as clean.
    pub fn close_clean(&mut self) -> Result<(), StorageError> {
        if let Some(work) = self.begin_close()? {
            let done = work.perform(&*self.home.disk);
            let done = done.inspect_err(|error| self.note_failure(error))?;
            self.end_close(done);
        }
        Ok(())
    }

    /// The first half of [`Log::close_clean`], without the syncs, which the caller can do for
    /// several logs together. `None` if the log is closed already.
    ///
    /// # Errors
    /// The disk failed.
    pub fn begin_close(&mut self) -> Result<Option<FlushWork>, StorageError> {
        self.postponed_roll = None;
        self.check_health()?;
        if self.closed_at == Some(self.log_end) && self.unsynced.is_clean(self.log_end) {
            return Ok(None);
        }
        if self.active().size > 0 {
            let home = self.home.clone();
            let files = self.active_mut().seal(&home)?;
            self.unsynced.on_files(files);
        }
        self.take_snapshot()?;
        let work = self.take_dirty()?;
        if work.is_none() {
            self.note_closed();
        }
        Ok(work)
    }

    /// The second half, after the work of [`Log::begin_close`] was performed.
    pub fn end_close(&mut self, done: Flushed) {
        self.on_flushed(done);
        // A crash of the next run must not make it read the whole segment.
        if self.unchecked_bytes() >= RESUME_BYTES_MIN
            && self.unsynced.is_clean(self.log_end)
            && let Ok((resume, _synced)) = self.prepare_resume_point()
        {
            self.store_resume_point(&resume, self.unsynced.bytes);
        }
        self.note_closed();
    }

    fn note_closed(&mut self) {
        self.write_witnesses();
        for segment in &mut self.segments {
            segment.close();
        }
        self.closed_at = Some(self.log_end);
    }
}

//! A sync of the active segment that no request waits for: for a checkpoint of the journal, and for a new
//! resume point. It may run beside a flush.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_env::{Disk, DiskFile};

use super::resume::RESUME_BYTES_MIN;
use super::unsynced::SyncedIn;
use super::{Flushed, Health, Log};
use crate::error::{Blame, StorageError};
use crate::names::Home;

/// What the caller of [`Log::begin_background`] will sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reach {
    /// The records of this log. Its resume point stays.
    Segment,
    /// The files of this log.
    Log,
    /// The whole file system, once for many logs. No file is kept open for that.
    FileSystem,
}

/// The syncs. They run without the partition's lock.
#[derive(Debug)]
pub struct BackgroundSync {
    /// `None` if only a sync of the file system covers the log.
    files: Option<Vec<Arc<dyn DiskFile>>>,
    home: Home,
    done: Flushed,
    /// The resume point to store afterwards.
    resume: Option<Vec<u8>>,
    /// Identifies the log: its partition may get another one meanwhile.
    is_gone: Arc<AtomicBool>,
}

impl BackgroundSync {
    /// Whether it syncs the whole file system.
    pub(crate) fn is_whole(&self) -> bool {
        self.files.is_none()
    }

    /// # Errors
    /// The disk failed.
    pub(crate) fn perform(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        let dir = &self.home.dir;
        let Some(files) = &self.files else {
            return disk.sync_filesystem(dir).map_err(StorageError::disk(dir));
        };
        // The backlog syncs the earlier segments.
        self.home.catch_up()?;
        match files.iter().try_for_each(|file| file.sync_data()) {
            Err(_) if self.is_gone.load(Ordering::Acquire) => Ok(()),
            synced => synced.map_err(StorageError::disk(dir)),
        }
    }
}

impl Log {
    /// Lists what to sync so that the journal's copy of this log is not needed any more. `None` if nothing.
    ///
    /// # Errors
    /// A file could not be opened.
    pub fn begin_background(
        &mut self,
        reach: Reach,
    ) -> Result<Option<BackgroundSync>, StorageError> {
        let is_plain = self.health == Health::Whole && self.unsynced.has_only_records();
        let wants_resume =
            is_plain && reach != Reach::Segment && self.unchecked_bytes() >= RESUME_BYTES_MIN;
        let is_synced = self.unsynced.synced.offset == self.log_end;
        if self.is_gone.load(Ordering::Acquire) {
            return Ok(None);
        }
        let (resume, mut files) = match wants_resume.then(|| self.prepare_resume_point()) {
            Some(Ok((resume, indexes))) => (Some(resume), indexes),
            Some(Err(error)) if error.blame() == Blame::Disk => return Err(error),
            // Without a resume point, a recovery only reads more.
            Some(Err(_)) | None => (None, Vec::new()),
        };
        if is_synced && resume.is_none() {
            return Ok(None);
        }
        let is_whole = reach == Reach::FileSystem || self.unsynced.has_closed_files();
        if !is_whole {
            files.push(Arc::clone(self.active().file(&self.home)?));
        }
        Ok(Some(BackgroundSync {
            files: (!is_whole).then_some(files),
            home: self.home.clone(),
            done: self.plan_flush(SyncedIn::Segment),
            resume,
            is_gone: Arc::clone(&self.is_gone),
        }))
    }

    /// Updates the state after the syncs. More records may be durable now.
    pub fn end_background(&mut self, work: BackgroundSync) {
        let is_same = Arc::ptr_eq(&work.is_gone, &self.is_gone) && self.health == Health::Whole;
        if is_same
            && self.unsynced.on_flushed(work.done)
            && let Some(resume) = work.resume
        {
            self.store_resume_point(&resume, work.done.bytes());
        }
        self.check();
    }
}

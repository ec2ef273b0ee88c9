//! A compacted log that has gone back in time, for example with a snapshot of its volume.
//!
//! The other replicas keep tombstones and markers only while they know that this one is behind. So such a log must not
//! continue over offsets that its leader has compacted. A file in its directory remembers that until it has caught up.

use std::io::ErrorKind;

use kalda_env::OpenMode;
use kalda_records::BatchIter;

use super::Log;
use crate::error::StorageError;
use crate::names::OUTDATED;

impl Log {
    /// Whether the log has gone back in time, and has not caught up since.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Stores that the log has gone back in time, if it is compacted and has records. Waits for the disk.
    ///
    /// # Errors
    /// The disk failed.
    pub fn set_outdated(&mut self) -> Result<(), StorageError> {
        // The policy may have changed since.
        let is_compacted = self.config.cleanup_policy.compact || self.cleaned_upto > 0;
        if is_compacted && self.log_end > self.log_start {
            let (home, path) = (&self.home, self.home.dir.join(OUTDATED));
            home.disk.open(&path, OpenMode::Create).map_err(StorageError::disk(&path))?;
            home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir))?;
            self.is_outdated = true;
        }
        Ok(())
    }

    /// The log has caught up, or has no old record left. Waits for the disk.
    ///
    /// # Errors
    /// The disk failed.
    pub fn clear_outdated(&mut self) -> Result<(), StorageError> {
        if !self.is_outdated {
            return Ok(());
        }
        // No removed segment may come back after a crash.
        self.home.catch_up()?;
        let (home, path) = (&self.home, self.home.dir.join(OUTDATED));
        home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir))?;
        match home.disk.remove_file(&path) {
            Err(source) if source.kind() != ErrorKind::NotFound => {
                return Err(StorageError::Disk { path, source });
            }
            _ => self.is_outdated = false,
        }
        Ok(())
    }

    /// Whether an offset would be without a record if these batches were appended.
    #[must_use]
    pub fn would_skip_offsets(&self, batches: &[u8]) -> bool {
        let mut next = self.log_end;
        BatchIter::new(batches).map_while(Result::ok).any(|batch| {
            next += i64::from(batch.header().count);
            next < batch.next_offset().0
        })
    }
}

//! Switching a partition to another log directory, under its lock.

use std::sync::Arc;

use kalda_env::Disk;
use kalda_model::{Offset, TopicPartition, WallMs};
use kalda_storage::{Log, OpenOptions, StorageError};

use super::HostedPartition;
use crate::directory::DataDirectory;

/// The result of [`HostedPartition::switch_directory`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Switch {
    /// The partition is in the new directory.
    Done,
    /// The partition was deleted.
    Deleted,
    /// The log was truncated. The segments from this base offset on must be copied again.
    Outdated(Offset),
}

impl HostedPartition {
    /// Closes the log, calls `copy` to complete the copy and put it in place, and continues with
    /// the copy. Then `retire` removes the old directory, before any append or the deletion of the
    /// topic. If an earlier step fails, the partition stays in its directory.
    pub fn switch_directory(
        &self,
        target: &Arc<DataDirectory>,
        disk: &dyn Disk,
        now_ms: WallMs,
        copy: &dyn Fn() -> Result<(), StorageError>,
        retire: &dyn Fn() -> Result<(), StorageError>,
    ) -> Result<Switch, StorageError> {
        self.switch_gate.close_for(|| self.switch_to(target, disk, now_ms, copy, retire))
    }

    fn switch_to(
        &self,
        target: &Arc<DataDirectory>,
        disk: &dyn Disk,
        now_ms: WallMs,
        copy: &dyn Fn() -> Result<(), StorageError>,
        retire: &dyn Fn() -> Result<(), StorageError>,
    ) -> Result<Switch, StorageError> {
        let mut state = self.state.lock();
        while state.is_flushing {
            state.wait(&self.flush_ended);
        }
        if state.gone.is_some() {
            return Ok(Switch::Deleted);
        }
        let _at_disk = self.state.at_disk(&state);
        state.log.close_clean()?;
        if let Some(base) = state.log.take_rewritten()? {
            return Ok(Switch::Outdated(base));
        }
        target.journal.forget((self.topic_id, self.index))?;
        copy()?;
        let name = TopicPartition::new(Arc::clone(&self.topic), self.index);
        let path = target.storage.partition_dir(&name);
        let options = OpenOptions {
            clean_shutdown: true,
            recovery_point: state.log.log_end_offset(),
            log_start: state.log.log_start_offset(),
            now_ms,
            is_synced: false,
        };
        let config = Arc::clone(state.log.config());
        let files = Arc::clone(&self.files) as Arc<dyn Disk>;
        let opened = Log::open(&files, &path, config, options).and_then(|(log, _)| {
            match log.log_end_offset() == state.log.log_end_offset() {
                true => Ok(log),
                false => Err(StorageError::corrupt(state.log.dir(), "its last batch is damaged")),
            }
        });
        let mut log = match opened {
            Ok(opened) => opened,
            Err(error) => {
                // Do not leave two directories of one partition.
                let _kept = disk.remove_dir_all(&path);
                return Err(error);
            }
        };

        log.set_cleaner_offset(state.log.cleaner_offset());
        self.attach(&mut log, target);
        state.log.on_deleted();
        state.log = log;
        let source = std::mem::replace(&mut *self.directory.write(), Arc::clone(target));
        // All records were synced while they were copied.
        let end = state.log.log_end_offset();
        let effects = state.partition.on_flushed(end);
        self.perform(&mut state, effects);
        retire()?;
        // A start must not take the records there for those of a lost replica.
        source.journal.forget((self.topic_id, self.index))?;
        Ok(Switch::Done)
    }
}

//! Errors of the files of one partition: who must stop because of them, and what clients get.
//!
//! This is the only place that decides it. Other code accesses the log through [`HostedPartition::try_log`]
//! and never sees the error.

use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_protocol::ErrorCode;
use kalda_replication::Partition;
use kalda_storage::{Blame, Log, Rewritten, StorageError};

use super::{HostedPartition, State, refused};

impl HostedPartition {
    /// Runs `work` on the log. An error of the disk takes the log directory offline. Damaged or
    /// missing files concern only this partition. Returns the error for the client.
    pub fn try_log<T>(
        &self,
        work: impl FnOnce(&mut Log, &Partition) -> Result<T, StorageError>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.serving()?;
        state.with_log(work).map_err(|error| self.on_error(&mut state, &error))
    }

    /// Like [`HostedPartition::try_log`], for work that waits for the disk. Not for event loops.
    pub fn try_log_at_disk<T>(
        &self,
        work: impl FnOnce(&mut Log) -> Result<T, StorageError>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.serving()?;
        let at_disk = self.state.at_disk(&state);
        let done = state.with_log(|log, _| work(log));
        drop(at_disk);
        done.map_err(|error| self.on_error(&mut state, &error))
    }

    /// [`Log::swap_in`], with its renames and syncs outside of the lock. The caller holds [`HostedPartition::rewrite`].
    pub fn swap_in(&self, rewritten: &Rewritten, now_ms: WallMs) -> Result<bool, ErrorCode> {
        let files = self.with_log(|log, _| log.side_files())?;
        files.catch_up().map_err(|error| self.on_storage_error(&error))?;
        if !self.with_log(|log, _| log.queue_swap(rewritten, now_ms))? {
            files.discard(rewritten);
            return Ok(false);
        }
        files.catch_up().map(|()| true).map_err(|error| self.on_storage_error(&error))
    }

    /// Splits the last piece off the sealed segment `base`, as large as the disk allows. Returns whether there was
    /// one. The caller holds [`HostedPartition::rewrite`].
    pub fn split_off(&self, base: Offset) -> Result<bool, ErrorCode> {
        let bytes_max = self.directory().plan().rewrite_bytes_max();
        let Some(mut split) = self.try_log(|log, _| log.plan_split(base, bytes_max))? else {
            return Ok(false);
        };
        if let Err(error) = split.write() {
            // A truncation may have cut the file meanwhile. Readers and the scrub find real damage.
            self.directory().fail(&error);
            return Err(ErrorCode::KafkaStorageError);
        }
        self.try_log_at_disk(|log| log.split_in(&split))
    }

    /// Like [`HostedPartition::try_log`], but only on the leader.
    pub fn try_leader_log<T>(
        &self,
        known: LeaderEpoch,
        work: impl FnOnce(&mut Log, &Partition) -> Result<T, StorageError>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.serving()?;
        state.partition.check_leader(known).map_err(refused)?;
        state.with_log(work).map_err(|error| self.on_error(&mut state, &error))
    }

    /// Like [`HostedPartition::try_leader_log`], on any replica.
    ///
    /// # Errors
    /// The epochs differ, or the partition or its log cannot be used.
    pub fn try_replica_log<T>(
        &self,
        known: LeaderEpoch,
        work: impl FnOnce(&mut Log, &Partition) -> Result<T, StorageError>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.serving()?;
        state.partition.check_epoch(known).map_err(refused)?;
        state.with_log(work).map_err(|error| self.on_error(&mut state, &error))
    }

    /// Reads the state in memory, also if the files cannot be used. `None` for a deleted partition or
    /// one in a failed directory. Not for event loops, because it may wait for the disk.
    #[track_caller]
    pub fn with_state<T>(&self, read: impl FnOnce(&Log, &Partition) -> T) -> Option<T> {
        self.state.lock().unless_gone(read)
    }

    /// [`HostedPartition::with_state`] for a task that may wait for this partition's disk.
    pub async fn with_state_async<T>(&self, read: impl FnOnce(&Log, &Partition) -> T) -> Option<T> {
        self.state.lock_async().await.unless_gone(read)
    }

    /// [`HostedPartition::with_state`] for an event loop, which gets an error instead of waiting for a slow disk.
    pub fn try_state<T>(
        &self,
        read: impl FnOnce(&Log, &Partition) -> T,
    ) -> Result<Option<T>, ErrorCode> {
        Ok(self.state.lock_soon().ok_or(ErrorCode::KafkaStorageError)?.unless_gone(read))
    }

    /// Handles an error of work that ran without the lock, such as a compaction.
    pub fn on_storage_error(&self, error: &StorageError) -> ErrorCode {
        let Some(mut state) = self.state.lock_soon() else {
            // The files are changing. If damage remains, the next read finds it again.
            self.directory().fail(error);
            return ErrorCode::KafkaStorageError;
        };
        match state.gone {
            // The files of a deleted partition may disappear at any time.
            Some(gone) => gone,
            None => self.on_error(&mut state, error),
        }
    }

    /// Handles an error of the log. Returns the error for the client.
    pub(super) fn on_error(&self, state: &mut State, error: &StorageError) -> ErrorCode {
        let directory = self.directory();
        if error.blame() != Blame::Files || !directory.storage.is_there() {
            directory.fail(error);
            return ErrorCode::KafkaStorageError;
        }
        match error {
            StorageError::Records { offsets, .. } => {
                self.on_damaged(state, offsets.start, error);
                state.damaged()
            }
            error => {
                self.on_unusable(state, error);
                ErrorCode::KafkaStorageError
            }
        }
    }
}

impl State {
    pub(super) fn unless_gone<T>(&self, read: impl FnOnce(&Log, &Partition) -> T) -> Option<T> {
        self.gone.is_none().then(|| read(&self.log, &self.partition))
    }
}

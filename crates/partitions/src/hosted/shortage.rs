//! Resource shortages in one partition: closing its files for other partitions, and finishing
//! interrupted changes.

use kalda_env::Disk as _;
use kalda_env::blocking::Context;
use kalda_protocol::ErrorCode;
use kalda_storage::StorageError;

use super::{HostedPartition, State};
use crate::open_files::Closing;

impl HostedPartition {
    /// Closes the files, unless the partition is busy. Returns whether they are closed. Never
    /// waits for the lock, because the caller may hold that of another partition.
    pub fn close_files(&self, which: Closing) -> bool {
        let may_wait = kalda_env::blocking::is_allowed();
        let Some(mut state) = self.state.try_lock() else { return false };
        let must_flush = !self.files.can_sync_filesystem(state.log.dir());
        if must_flush && (state.is_flushing || state.log.has_backlog()) {
            // Only one flush may run at a time.
            return false;
        }
        match which {
            Closing::Synced => state.log.close_idle_files(),
            Closing::All if must_flush && !may_wait => {
                // A later call closes what the flusher has synced.
                state.must_sync_files = true;
                self.me.upgrade().inspect(Self::queue_flush);
            }
            Closing::All => {
                let _at_disk = must_flush.then(|| self.state.at_disk(&state));
                if let Err(error) = state.log.close_files() {
                    self.on_error(&mut state, &error);
                }
            }
        }
        let is_closed = !state.log.is_open();
        if is_closed {
            self.files.on_closed();
        }
        is_closed
    }

    /// Continues a change of the log that was interrupted. Returns the error for the client.
    pub(super) fn resume(&self, state: &mut State) -> Result<(), ErrorCode> {
        if Context::current() == Context::EventLoop {
            // The flusher does it.
            self.me.upgrade().inspect(Self::queue_flush);
            return if state.log.is_usable() { Ok(()) } else { Err(ErrorCode::KafkaStorageError) };
        }
        self.try_resume(state).map_err(|error| self.on_error(state, &error))
    }

    /// Continues a change of the log that was interrupted.
    pub(super) fn try_resume(&self, state: &mut State) -> Result<(), StorageError> {
        let _at_disk = self.state.at_disk(state);
        let before = state.log.log_end_offset();
        state.log.resume()?;
        let end = state.log.log_end_offset();
        if !state.partition.is_leader() {
            state.partition.on_truncated(end, state.log.flushed_offset().min(end));
        } else if end < before {
            // The truncation began as a follower, and this replica leads now. Other replicas may
            // have seen the higher end offset, so this log must not accept appends.
            state.log.refuse_writes();
        }
        Ok(())
    }
}

//! A partition at the end of a shrink: it changes its name, and serves consumers that still have an
//! old position. See `docs/decisions/0045-a-shrink-renames-a-copy.md`.

use kalda_model::Offset;
use kalda_protocol::ErrorCode;
use kalda_storage::{Log, StorageError};

use super::{FetchedRecords, HostedPartition, ReadLimits, Reading, Wanted, Who};

/// The offsets of a log that is closed, and all of whose records are on disk.
#[derive(Clone, Copy, Debug)]
pub struct Closed {
    /// The log start offset.
    pub start: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The first offset of the oldest transaction without a marker.
    pub open_from: Option<Offset>,
    /// The size of its segments.
    pub bytes: u64,
}

impl Closed {
    /// The offsets of this log.
    #[must_use]
    pub fn of(log: &Log, high_watermark: Offset) -> Self {
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        Self {
            start,
            high_watermark,
            end,
            open_from: log.first_unstable_offset(end),
            bytes: log.size_bytes(),
        }
    }
}

impl HostedPartition {
    /// Whether [`Self::close_for_rename`] would have to wait.
    pub fn is_flushing(&self) -> bool {
        self.state.lock().is_flushing
    }

    /// Serves nothing from now on, and closes the log so that its directory can be renamed. Returns
    /// `None` while a flush runs. No further one begins.
    ///
    /// # Errors
    /// The disk failed.
    pub fn close_for_rename(&self) -> Result<Option<Closed>, StorageError> {
        self.retire(ErrorCode::NotLeaderOrFollower);
        let mut state = self.state.lock();
        if state.is_flushing {
            return Ok(None);
        }
        let _at_disk = self.state.at_disk(&state);
        state.log.close_clean()?;
        state.log.on_deleted();
        Ok(Some(Closed::of(&state.log, state.partition.high_watermark())))
    }

    /// Serves a fetch outside of the log. A consumer at the end of the old partition gets the empty
    /// batch that ends the copied records, and so continues behind them. One in the middle gets them
    /// all again: with `auto.offset.reset=latest`, an error would make it skip the rest.
    #[cold]
    pub(super) fn read_out_of_range(
        &self,
        want: &Wanted,
        reading: &Reading<'_>,
        limits: ReadLimits,
    ) -> Result<FetchedRecords, ErrorCode> {
        // A consumer that requests offset 0 wants the beginning.
        let may_be_old = matches!(reading.who, Who::Consumer { .. }) && want.fetch_offset > 0;
        let shrunk = self.settings.read().shrunk.clone().filter(|_| may_be_old);
        let shrunk = shrunk.ok_or(ErrorCode::OffsetOutOfRange)?;
        let start = self.serving()?.log.log_start_offset().0;
        let is_unfinished = shrunk.is_unfinished(self.index, want.fetch_offset);
        let fetch_offset = match shrunk.continuation(self.index, want.fetch_offset) {
            Some(end) if start == end => end,
            Some(end) => end - 1,
            None if is_unfinished && start == shrunk.first_offset => start,
            None => return Err(ErrorCode::OffsetOutOfRange),
        };
        self.read(&Wanted { fetch_offset, last_fetched_epoch: -1, ..want.clone() }, reading, limits)
    }
}

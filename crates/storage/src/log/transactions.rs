//! The producers and transactions of a log, for readers and tools.

use kalda_model::{Offset, WallMs};

use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::producers::Producers;

use super::Log;

impl Log {
    /// The known producers.
    #[must_use]
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Removes producers that have not written for `producer.id.expiration.ms`.
    pub fn expire_producers(&mut self, now_ms: WallMs) {
        self.producers.expire(now_ms, self.config.producer_id_expiration_ms);
    }

    /// Removes the producers without an open transaction, also for the next start.
    ///
    /// # Errors
    /// The disk failed.
    pub fn forget_producers(&mut self) -> Result<(), crate::StorageError> {
        self.producers.keep_only_open();
        self.take_snapshot()
    }

    /// The first offset of a transaction that is open, or whose marker is not below the high
    /// watermark yet, or may be damaged.
    #[must_use]
    pub fn first_unstable_offset(&self, high_watermark: Offset) -> Option<Offset> {
        if self.lacks_producers_at().is_some() {
            return Some(Offset(self.log_start));
        }
        let first = self.producers.first_unstable_offset(high_watermark);
        let first = first.into_iter().chain(self.first_doubtful_offset()).min()?;
        Some(first.max(Offset(self.log_start)))
    }

    /// The offset up to which a `read_committed` consumer can read.
    #[must_use]
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        self.first_unstable_offset(high_watermark)
            .map_or(high_watermark, |first| first.min(high_watermark))
    }

    /// Handles a new high watermark: completes transactions whose markers are below it.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.producers.on_high_watermark(high_watermark);
    }

    /// The aborted transactions that a `read_committed` consumer needs for the records between
    /// `from` and `upto`, by first offset.
    ///
    /// # Errors
    /// The disk failed, or some of them are unknown until a gap is refilled.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        upto: Offset,
    ) -> Result<Vec<AbortedTxn>, StorageError> {
        let mut found = Vec::new();
        'segments: for index in self.segment_index(from.0)..self.segments.len() {
            let aborted = self.aborted_of(index)?;
            self.check_aborted_of_gap(index, aborted.len())?;
            for txn in aborted {
                if txn.last_offset >= from && txn.first_offset < upto {
                    found.push(txn);
                }
                // Transactions that were open below `upto` cannot have a later marker.
                if txn.last_stable_offset >= upto {
                    break 'segments;
                }
            }
        }
        found.sort_by_key(|txn| txn.first_offset);
        Ok(found)
    }

    /// The aborted transactions whose markers are in a segment.
    pub(super) fn aborted_of(&self, index: usize) -> Result<Vec<AbortedTxn>, StorageError> {
        self.segments[index].aborted(&self.home)?.map_or_else(|| self.aborted_in(index), Ok)
    }
}

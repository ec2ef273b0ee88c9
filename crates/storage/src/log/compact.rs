//! Compaction: only the last record of each key is kept (`cleanup.policy=compact`).
//!
//! Four steps:
//! 1. [`Log::plan_compaction`] selects the range, under the partition's lock.
//! 2. [`Compaction::map_keys`] reads the dirty part and collects the last offset of each key,
//!    without the lock.
//! 3. [`Rewriting::rewrite_next`] writes the remaining records of some segments to a new one,
//!    without the lock.
//! 4. [`Log::swap_in`] replaces the old segments under the lock. If the range has changed in the
//!    meantime, the new segment is dropped.
//!
//! The server's cleaner thread runs one compaction of a log at a time. The rules are those of
//! Kafka's `LogCleaner`. Records above the high watermark or the last stable offset are not
//! touched.

use std::ops::ControlFlow;

use kalda_env::Shortage;
use kalda_model::Offset;
use thiserror::Error;

use crate::error::StorageError;

mod clock;
mod erase;
mod group;
mod key_map;
mod key_table;
mod plan;
mod replace;
mod retain;
mod rewrite;
mod split;
mod swap;
mod transactions;
mod write;

pub use clock::FollowerClock;
pub use erase::{SideFiles, Sweep};
pub(super) use key_map::{each_record, next_batch, open_scan};
pub(super) use plan::Source;
pub use plan::{Compaction, LogLife, Pressure};
pub use replace::Replacement;
pub use rewrite::{Rewriting, Rewritten};
pub use split::Split;
pub(super) use swap::{remove as remove_file, settle_swaps};

/// Called with the number of bytes that were read or written. It may block to limit the rate, or
/// stop the compaction.
pub type Pace<'a> = dyn FnMut(u64) -> ControlFlow<()> + 'a;

/// Why a compaction ended early. The log is unchanged and usable.
#[derive(Debug, Error)]
pub enum CompactError {
    /// The [`Pace`] stopped it.
    #[error("compaction was stopped")]
    Stopped,
    /// There is no space for the new segment.
    #[error("no room to compact: {0}")]
    NoRoom(StorageError),
    /// The rest of this segment is larger than [`Rewriting::set_bytes_max`] allows. A [`Split`] helps.
    #[error("no room to compact the segment {0} in one piece")]
    TooLarge(Offset),
    /// The disk failed or a batch is damaged. If [`crate::Log::is_current`] returns false, ignore
    /// the error: files may be removed during a read without the lock.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl CompactError {
    fn of_writing(error: StorageError) -> Self {
        match error {
            error if error.shortage() == Some(Shortage::Space) => Self::NoRoom(error),
            error => Self::Storage(error),
        }
    }
}

pub(super) fn keep_pace(pace: &mut Pace<'_>, bytes: usize) -> Result<(), CompactError> {
    match pace(bytes as u64) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(()) => Err(CompactError::Stopped),
    }
}

//! Whether new batches are cheaper in the journal or with a sync of their segment.
//!
//! The journal needs one write for all logs, but the batches are written twice. A direct sync needs two or three
//! writes in a row. The sizes of recent flushes tell whether time or bandwidth is scarce, because they grow while
//! the disk is behind.

use crate::flusher::Route;

/// What a disk of a cloud can transfer in the time of one write. With less to do, it has bandwidth to spare.
const LIGHT_BYTES: u64 = 128 << 10;
/// From these sizes on, writing the batches twice costs more than a sync of their segment: under a light load,
/// and under a heavy one.
const LIGHT_PIECE_BYTES_MAX: u64 = 256 << 10;
const HEAVY_PIECE_BYTES_MAX: u64 = 32 << 10;
/// The number of flushes that the average roughly covers.
const FLUSHES: u64 = 8;

/// The load of the disk, as one log has seen it.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    /// What all logs of the directory flush on average from one flush of this log to the next.
    average_bytes: u64,
    /// What they had flushed in total at the last one.
    total_bytes: u64,
}

impl History {
    /// The load counts as heavy until some flushes have shown otherwise.
    pub(super) const NEW: Self = Self { average_bytes: 2 * LIGHT_BYTES, total_bytes: 0 };

    /// `total_bytes` is what the directory has flushed so far, with this flush.
    pub(super) fn on_flushed(&mut self, total_bytes: u64) {
        // One huge flush must not decide for long.
        let bytes = (total_bytes - self.total_bytes).min(4 * LIGHT_BYTES);
        self.average_bytes = (self.average_bytes * (FLUSHES - 1) + bytes) / FLUSHES;
        self.total_bytes = total_bytes;
    }

    /// The route for this number of new bytes.
    pub(super) fn route(&self, bytes: u64) -> Route {
        let is_light = self.average_bytes < LIGHT_BYTES;
        let bytes_max = if is_light { LIGHT_PIECE_BYTES_MAX } else { HEAVY_PIECE_BYTES_MAX };
        if bytes < bytes_max { Route::Journal } else { Route::Direct }
    }
}

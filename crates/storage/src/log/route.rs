//! Whether new batches are cheaper in the journal or with a sync of their segment.
//!
//! The journal needs one write for all logs, but the batches are written twice. A direct sync needs two or three
//! writes in a row. The sizes of recent flushes tell whether time or bandwidth is scarce, because they grow while
//! the disk is behind.

use super::unsynced::SyncedIn;
use crate::flusher::Route;

/// What a disk of a cloud can transfer in the time of one write. With less to do, it has bandwidth to spare.
const LIGHT_BYTES: u64 = 128 << 10;
/// From these sizes on, writing the batches twice costs more than a sync of their segment: under a light load,
/// and under a heavy one.
const LIGHT_PIECE_BYTES_MAX: u64 = 256 << 10;
const HEAVY_PIECE_BYTES_MAX: u64 = 32 << 10;
/// Under a heavy load, a log that usually has this much for the journal gathers enough while it waits for a round.
const USUAL_PIECE_BYTES_MAX: u64 = 20 << 10;
/// The number of flushes that the average roughly covers.
const FLUSHES: u64 = 8;

/// The load of the disk, as one log has seen it.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    /// What all logs of the directory flush on average from one flush of this log to the next.
    average_bytes: u64,
    /// What they had flushed in total at the last one.
    total_bytes: u64,
    /// What this log would have for the journal, on average.
    piece_bytes: u64,
}

impl History {
    /// The load counts as heavy until some flushes have shown otherwise.
    pub(super) const NEW: Self =
        Self { average_bytes: 2 * LIGHT_BYTES, total_bytes: 0, piece_bytes: 0 };

    /// `total_bytes` is what the directory has flushed so far, with this flush.
    pub(super) fn on_flushed(&mut self, total_bytes: u64) {
        // One huge flush must not decide for long.
        let bytes = (total_bytes - self.total_bytes).min(4 * LIGHT_BYTES);
        self.average_bytes = (self.average_bytes * (FLUSHES - 1) + bytes) / FLUSHES;
        self.total_bytes = total_bytes;
    }

    /// This log has flushed `bytes`.
    pub(super) fn on_piece(&mut self, bytes: u64, place: SyncedIn) {
        // A direct sync takes about twice as long, so twice as much has gathered.
        let bytes = if place == SyncedIn::Journal { bytes } else { bytes / 2 };
        self.piece_bytes = (self.piece_bytes * (FLUSHES - 1) + bytes.min(LIGHT_BYTES)) / FLUSHES;
    }

    /// The route for this number of new bytes.
    pub(super) fn route(&self, bytes: u64) -> Route {
        let is_small = match self.average_bytes < LIGHT_BYTES {
            true => bytes < LIGHT_PIECE_BYTES_MAX,
            false => bytes < HEAVY_PIECE_BYTES_MAX && self.piece_bytes < USUAL_PIECE_BYTES_MAX,
        };
        if is_small { Route::Journal } else { Route::Round }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: u64 = 16_000;

    /// Each of `logs` flushes `bytes` for a while.
    fn flush(history: &mut History, logs: u64, bytes: u64, place: SyncedIn) {
        for _ in 0..4 * FLUSHES {
            history.on_flushed(history.total_bytes + logs * bytes);
            history.on_piece(bytes, place);
        }
    }

    #[test]
    fn a_busy_log_stays_out_of_the_journal_only_while_its_syncs_are_large() {
        let mut history = History::NEW;
        for (logs, batches, place, route) in [
            (100, 1, SyncedIn::Journal, Route::Journal),
            (100, 2, SyncedIn::Journal, Route::Round),
            (100, 4, SyncedIn::Files, Route::Round),
            (300, 2, SyncedIn::Files, Route::Journal),
            (1, 5, SyncedIn::Journal, Route::Journal),
        ] {
            flush(&mut history, logs, batches * BATCH, place);
            assert_eq!(history.route(BATCH), route, "{logs} logs with {batches} batches");
        }
    }
}

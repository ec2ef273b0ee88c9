//! The invariants of a log, asserted after every change, also in release builds.

use super::Log;

impl Log {
    pub(super) fn check(&self) {
        assert!(self.log_start <= self.log_end, "the log starts before it ends");
        let first = self.segments.first().expect("a log has a segment");
        let is_tiered = self.config.tiering.is_some();
        assert!(first.base <= self.log_start || is_tiered, "the first record is in a segment");
        assert!(self.tiered_end <= Some(self.log_end), "tiered records are in the log");
        assert!(self.active().base <= self.log_end, "the active segment contains the log end");
        let (synced, durable) = (self.unsynced.synced.offset, self.unsynced.durable.offset);
        assert!(synced <= durable && durable <= self.log_end, "durable records are in the log");
        if let Some((_, start)) = self.epochs.entries().last() {
            assert!(start.0 <= self.log_end, "every leader epoch begins in the log");
        }
    }
}

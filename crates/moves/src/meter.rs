//! How far a backup, a restore or a verification has come. A tool shows it on a terminal.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Counts offsets during a backup, and stored bytes otherwise.
#[derive(Debug, Default)]
pub struct Meter {
    done: AtomicU64,
    total: AtomicU64,
}

impl Meter {
    /// What is done, and all that is known to be due.
    #[must_use]
    pub fn read(&self) -> (u64, u64) {
        (self.done.load(Relaxed), self.total.load(Relaxed))
    }

    pub(crate) fn on_due(&self, amount: u64) {
        self.total.fetch_add(amount, Relaxed);
    }

    pub(crate) fn on_done(&self, amount: u64) {
        self.done.fetch_add(amount, Relaxed);
    }
}

//! Finds the logs in which an append would wait for the disk, because their [`LastPage`] was evicted.

use std::sync::atomic::Ordering;

use kalda_model::MonotonicMs;
use kalda_storage::LastPage;

use super::HostedPartition;

/// A probe is a system call, and the kernel rarely evicts a page that was used so recently.
const PROBE_INTERVAL_MS: i64 = 1_000;

impl HostedPartition {
    /// The page to load before the next append, if there is one.
    #[inline]
    pub fn evicted_page(&self, now_ms: MonotonicMs) -> Option<LastPage> {
        let is_due = now_ms.0 >= self.next_probe_ms.load(Ordering::Relaxed);
        if is_due { self.probe(now_ms) } else { None }
    }

    #[cold]
    fn probe(&self, now_ms: MonotonicMs) -> Option<LastPage> {
        let page = self.state.lock_unless_at_disk()?.log.last_page()?;
        if !page.is_cached() {
            // The next request must probe again, because it needs the page too.
            return Some(page);
        }
        self.next_probe_ms.store(now_ms.0 + PROBE_INTERVAL_MS, Ordering::Relaxed);
        None
    }
}

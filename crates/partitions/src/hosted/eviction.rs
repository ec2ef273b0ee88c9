//! Finds the logs in which an append would wait for the disk, because their [`LastPage`] was evicted.
//!
//! A probe that misses begins the read itself, and sleeps if the queue of the disk is full. So no log is probed while a
//! page of its directory is missing. See `filemap_get_pages` in <https://github.com/torvalds/linux/blob/v6.12/mm/filemap.c>.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kalda_env::Clock;
use kalda_model::MonotonicMs;
use kalda_storage::LastPage;

use super::HostedPartition;

/// A probe is a system call, and the kernel rarely evicts a page that was used so recently.
const PROBE_INTERVAL_MS: i64 = 1_000;

/// A page that may be missing from the page cache.
pub struct EvictedPage {
    page: LastPage,
    partition: Arc<HostedPartition>,
    /// Counts it among the missing pages of its directory.
    _missing: Arc<()>,
}

impl EvictedPage {
    /// Reads the pages in parallel, and waits for all.
    pub fn load(pages: Vec<Self>, clock: &dyn Clock) {
        LastPage::load(pages.iter().map(|it| &it.page));
        let now_ms = clock.monotonic_ms();
        pages.iter().for_each(|it| it.partition.on_page_cached(now_ms));
    }
}

impl HostedPartition {
    /// The page to load before the next append, if there is one.
    #[inline]
    pub fn evicted_page(self: &Arc<Self>, now_ms: MonotonicMs) -> Option<EvictedPage> {
        let is_due = now_ms.0 >= self.next_probe_ms.load(Ordering::Relaxed);
        if is_due { self.probe(now_ms) } else { None }
    }

    #[cold]
    fn probe(self: &Arc<Self>, now_ms: MonotonicMs) -> Option<EvictedPage> {
        let page = self.state.lock_unless_at_disk()?.log.last_page()?;
        let missing = &self.directory().missing_pages;
        if Arc::strong_count(missing) == 1 && page.is_cached() {
            self.on_page_cached(now_ms);
            return None;
        }
        Some(EvictedPage { page, partition: Arc::clone(self), _missing: Arc::clone(missing) })
    }

    fn on_page_cached(&self, now_ms: MonotonicMs) {
        self.next_probe_ms.store(now_ms.0 + PROBE_INTERVAL_MS, Ordering::Relaxed);
    }
}

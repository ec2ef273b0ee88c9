//! The last page of a log, which the kernel evicts when a partition is quiet and memory is scarce.
//!
//! An append to a partly filled block that is not cached first reads the block, and waits for the disk. See
//! `__iomap_write_begin` in <https://github.com/torvalds/linux/blob/v6.12/fs/iomap/buffered-io.c>.

use std::sync::Arc;

use kalda_env::DiskFile;

use super::Log;

/// The page in which the next append begins. It is used without the lock of the log.
#[derive(Debug)]
pub struct LastPage {
    file: Arc<dyn DiskFile>,
    /// The last byte of the last batch.
    position: u64,
}

impl Log {
    /// `None` if the active segment is empty. Also if its file is closed, as after a start or when descriptors are scarce.
    #[must_use]
    pub fn last_page(&self) -> Option<LastPage> {
        let segment = self.active();
        let position = segment.size.checked_sub(1)?;
        Some(LastPage { file: Arc::clone(segment.file_if_open()?), position })
    }
}

impl LastPage {
    /// Whether an append would find it in the page cache.
    #[must_use]
    pub fn is_cached(&self) -> bool {
        self.file.is_cached(self.position)
    }

    /// Reads the pages in parallel, and waits for all.
    pub fn load<'a>(pages: impl Iterator<Item = &'a Self> + Clone) {
        pages.clone().for_each(|page| page.file.prefetch(page.position, 1));
        for page in pages {
            // The append meets the same error, and handles it.
            let _ = page.file.read_at(&mut [0], page.position);
        }
    }
}

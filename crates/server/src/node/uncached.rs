//! Lets a read on an event loop wait for the pages that it needs from the disk, while the loop serves the other clients.

use std::time::Duration;

use kalda_storage::Uncached;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Node;

/// A disk that hangs loses its leaders. The reader learns of that after at most this time.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// A read needs fewer, unless an index is damaged or the kernel evicts each page at once. A lookup by time needs
/// some for each segment.
const LOADS_MAX: usize = 256;

/// Which pages a read may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pages {
    Cached,
    /// The read waits for the disk, and misses nothing.
    All,
}

impl Pages {
    /// Runs `read`, and ends it at the first page that it may not use.
    pub(crate) fn allow<T>(self, read: impl FnOnce() -> T) -> Result<T, Box<Uncached>> {
        match self {
            Self::Cached => kalda_storage::only_cached(read),
            Self::All => Ok(read()),
        }
    }
}

/// Exchanges the outer and the inner error: a miss must pass the code that handles errors of the log.
pub(crate) fn swap_errors<T, A, B>(result: Result<Result<T, A>, B>) -> Result<Result<T, B>, A> {
    match result {
        Ok(inner) => inner.map(Ok),
        Err(outer) => Ok(Err(outer)),
    }
}

impl Node {
    /// Repeats `read` until it misses nothing.
    pub(crate) async fn read_cached<T>(
        &self,
        mut read: impl FnMut(Pages) -> Result<T, Box<Uncached>>,
    ) -> T {
        match read(Pages::Cached) {
            Ok(found) => found,
            // Boxed because it is rare: a waiting request needs no memory for it.
            Err(missed) => Box::pin(self.read_after(missed, read)).await,
        }
    }

    /// Like [`Node::read_cached`], after a first miss.
    pub(crate) async fn read_after<T>(
        &self,
        mut missed: Box<Uncached>,
        mut read: impl FnMut(Pages) -> Result<T, Box<Uncached>>,
    ) -> T {
        for _ in 0..LOADS_MAX {
            let mut load = spawn_blocking(move || missed.load());
            let is_loaded = loop {
                if let Ok(ended) = timeout(LOOK_AGAIN, &mut load).await {
                    break ended.unwrap_or(false);
                }
                if let Ok(found) = read(Pages::Cached) {
                    return found;
                }
            };
            // Only a read that waits meets the error of the disk, and reports it.
            if !is_loaded {
                break;
            }
            match read(Pages::Cached) {
                Ok(found) => return found,
                Err(next) => missed = next,
            }
        }
        read(Pages::All).unwrap_or_else(|_| unreachable!("a read that waits misses nothing"))
    }
}

//! Lets a fetch wait for the index entries, headers and few records that it needs from the disk, while the event loop
//! serves the other clients.

use std::time::Duration;

use kalda_partitions::hosted::ReadLimits;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Fetched;
use crate::node::Node;

/// A disk that hangs loses its leaders. The reader learns of that after at most this time.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// A lookup needs far fewer, unless its index is damaged or the kernel evicts each page at once.
const LOADS_MAX: usize = 32;

/// Repeats `read` until it misses nothing. `found` is its first result.
pub(super) async fn complete(
    node: &Node,
    mut found: Fetched,
    limits: ReadLimits,
    mut read: impl FnMut(ReadLimits) -> Fetched,
) -> Fetched {
    for _ in 0..LOADS_MAX {
        let Some(uncached) = found.records.uncached.take() else { return found };
        let mut load = spawn_blocking(move || uncached.load());
        let is_loaded = loop {
            if let Ok(ended) = timeout(LOOK_AGAIN, &mut load).await {
                break ended.unwrap_or(false);
            }
            found = read(limits);
            if found.records.uncached.is_none() || node.is_stopping() {
                return found;
            }
        };
        if !is_loaded {
            // Only a read that waits meets the error of the disk, and reports it.
            break;
        }
        found = read(limits);
    }
    read(ReadLimits { is_only_cached: false, ..limits })
}

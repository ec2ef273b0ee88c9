//! Brings old records into the page cache before a connection sends them, so that its event loop does not wait for
//! the disk.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use kalda_env::DiskFile;

/// The distance between the bytes that stand for a range: what Linux reads ahead by default.
const PROBE_DISTANCE: usize = 128 << 10;
/// What one reader asks of the disk at a time. The syncs of producers queue behind it.
const STEP_LEN: usize = 256 << 10;
/// How far behind such a reader its pages are dropped. Other readers may follow closely.
const FORGOTTEN_BEHIND: u64 = 8 << 20;

/// Whether the range seems to be cached.
pub(super) fn has(file: &dyn DiskFile, range: &Range<u64>) -> bool {
    probes(range).all(|position| file.is_cached(position))
}

/// The bytes that stand for a range. Its ends alone prove nothing: the search for whole batches has read them.
fn probes(range: &Range<u64>) -> impl Iterator<Item = u64> {
    let half_step = (range.end - range.start).min(PROBE_DISTANCE as u64) / 2;
    let inside = (range.start + half_step..range.end).step_by(PROBE_DISTANCE);
    inside.chain(range.clone().next_back())
}

/// Reads the range on another thread. Drops the pages far behind it, so that they do not displace the data of other
/// readers.
pub(super) async fn load(file: Arc<dyn DiskFile>, range: Range<u64>) -> io::Result<()> {
    let load = move || {
        if let Some(behind) = range.start.checked_sub(FORGOTTEN_BEHIND) {
            file.forget(behind, range.end - range.start);
        }
        let mut scratch = vec![0; STEP_LEN];
        for position in range.clone().step_by(STEP_LEN) {
            let len = (range.end - position).min(STEP_LEN as u64);
            file.read_ahead(position, len)?;
            // Pages arrive in any order, so only a read of all waits for all.
            file.read_at(&mut scratch[..len as usize], position)?;
        }
        Ok(())
    };
    tokio::task::spawn_blocking(load).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_anywhere_in_a_range_is_found() {
        let (range, gap_len) = (1000..1_000_000, PROBE_DISTANCE as u64);
        for start in (range.start..range.end).step_by(4096) {
            assert!(probes(&range).any(|it| (start..start + gap_len).contains(&it)), "{start}");
        }
    }

    #[test]
    fn a_short_range_is_probed_in_its_middle_and_at_its_end() {
        assert_eq!(Vec::from_iter(probes(&(0..20_000))), [10_000, 19_999]);
        assert_eq!(probes(&(7..7)).count(), 0);
    }
}

//! The last offset of each key, in a limited amount of memory.
//!
//! The map contains whole keys instead of hashes, so two keys are never confused. It has room for
//! fewer keys, so a log with many keys needs several rounds.

use std::collections::HashMap;
use std::io;

use kalda_env::OpenMode;
use kalda_model::Offset;
use kalda_records::{BatchView, RecordStream, RecordView, UnreadableBatch};

use crate::error::StorageError;
use crate::hop::Scan;
use crate::names::{Home, LOG};

use super::plan::{Compaction, Source};
use super::rewrite::Rewriting;
use super::transactions::Transactions;
use super::{CompactError, Pace, keep_pace};

/// The largest size of an entry without its key: its slots in a table that has just grown, the old
/// table during the growth, and the allocator's overhead.
const ENTRY_BYTES: usize = 96;

/// Maps each key to its last offset.
#[derive(Debug)]
pub(super) struct KeyMap {
    latest: HashMap<Box<[u8]>, i64>,
    bytes: usize,
    bytes_max: usize,
}

impl KeyMap {
    fn new(bytes_max: usize) -> Self {
        Self { latest: HashMap::new(), bytes: 0, bytes_max }
    }

    fn note(&mut self, key: &[u8], offset: i64) {
        if let Some(latest) = self.latest.get_mut(key) {
            *latest = offset;
        } else {
            self.bytes += key.len() + ENTRY_BYTES;
            self.latest.insert(key.into(), offset);
        }
    }

    fn is_full(&self) -> bool {
        // Each round maps a key, so that the next one begins later.
        self.bytes >= self.bytes_max.max(1)
    }

    /// The last offset of `key` in the dirty part, if it occurs there.
    pub(super) fn latest(&self, key: &[u8]) -> Option<i64> {
        self.latest.get(key).copied()
    }
}

impl Compaction {
    /// Reads the dirty part without the lock. The map uses at most `bytes_max` bytes, plus one
    /// key. If it is full earlier, this round ends there, also within a batch.
    ///
    /// # Errors
    /// See [`CompactError`].
    pub fn map_keys(
        mut self,
        bytes_max: usize,
        pace: &mut Pace<'_>,
    ) -> Result<Rewriting, CompactError> {
        let mut map = KeyMap::new(bytes_max);
        let mut transactions = Transactions::new(&self.aborted);
        for source in self.sources.iter().filter(|source| source.end > self.start) {
            let full_at = map_segment(&self, source, &mut map, &mut transactions, pace)?;
            if let Some(end) = full_at {
                self.end = end;
                break;
            }
        }
        Ok(Rewriting::new(self, map))
    }

    pub(super) fn each_record(
        &self,
        view: &BatchView<'_>,
        source: &Source,
        show: impl FnMut(&RecordView<'_>) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        each_record(view, &self.home, source, self.config.record_bytes_max(), show)
    }
}

/// Returns the offset at which the map was full, if it was.
fn map_segment(
    compaction: &Compaction,
    source: &Source,
    map: &mut KeyMap,
    transactions: &mut Transactions,
    pace: &mut Pace<'_>,
) -> Result<Option<i64>, CompactError> {
    let mut scan = open_scan(&compaction.home, source)?;
    let mut next = source.base;
    while let Some(view) = next_batch(&mut scan, &compaction.home, source, next)? {
        let size = view.size();
        next = view.next_offset().0;
        let mut unmapped = None;
        if view.is_control() {
            transactions.on_control(&view);
        } else if !transactions.on_batch(&view) && next > compaction.start {
            compaction.each_record(&view, source, |record| {
                match record.key.filter(|_| record.offset.0 >= compaction.start) {
                    Some(_) if map.is_full() => _ = unmapped.get_or_insert(record.offset.0),
                    Some(key) => map.note(key, record.offset.0),
                    None => {}
                }
                Ok(())
            })?;
        }
        scan.advance(size as u64);
        keep_pace(pace, size)?;
        if map.is_full() {
            return Ok(Some(unmapped.unwrap_or(next)));
        }
    }
    Ok(None)
}

/// Opens a segment to read all of it, without the lock.
pub(crate) fn open_scan<'a>(home: &'a Home, source: &Source) -> Result<Scan<'a>, StorageError> {
    let at = home.at(source.base, LOG);
    let file = home.disk.open(&at.path(), OpenMode::Read).map_err(|error| at.failed(error))?;
    Ok(Scan::new(home, source.base, file, 0, source.size))
}

/// The validated batch at the current position. `expected` is the offset after the last one.
pub(crate) fn next_batch<'s>(
    scan: &'s mut Scan<'_>,
    home: &Home,
    source: &Source,
    expected: i64,
) -> Result<Option<BatchView<'s>>, StorageError> {
    let position = scan.position;
    match scan.peek(expected)? {
        None => Ok(None),
        Some(Ok(view)) => Ok(Some(view)),
        Some(Err(damage)) => Err(StorageError::Records {
            path: home.path(source.base, LOG),
            positions: position..source.size,
            offsets: Offset(expected)..Offset(source.end),
            reason: damage.to_string(),
        }),
    }
}

/// Calls `show` for each record of a batch.
pub(crate) fn each_record(
    view: &BatchView<'_>,
    home: &Home,
    source: &Source,
    record_bytes_max: usize,
    mut show: impl FnMut(&RecordView<'_>) -> io::Result<()>,
) -> Result<(), StorageError> {
    let at = home.at(source.base, LOG);
    let unreadable = |error| match error {
        UnreadableBatch::Damaged(reason) => StorageError::Records {
            path: at.path(),
            positions: 0..source.size,
            offsets: view.base_offset()..view.next_offset(),
            reason,
        },
        // No repair helps, and a broker with more memory can read it.
        error => at.failed(io::Error::new(io::ErrorKind::OutOfMemory, error)),
    };
    let mut records = RecordStream::new(view, record_bytes_max).map_err(unreadable)?;
    while let Some(record) = records.read().map_err(unreadable)? {
        show(&record).map_err(|error| at.failed(error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_map_counts_its_bytes() {
        let mut map = KeyMap::new(2 * (ENTRY_BYTES + 3));
        map.note(b"one", 1);
        map.note(b"one", 5);
        assert!(!map.is_full());
        map.note(b"two", 2);
        assert!(map.is_full());
        assert_eq!((map.latest(b"one"), map.latest(b"two")), (Some(5), Some(2)));
        assert_eq!(map.latest(b"three"), None);
    }
}

//! The last offset of each key, in a limited amount of memory.
//!
//! The map contains whole keys instead of hashes, so two keys are never confused. It has room for
//! fewer keys, so a log with many keys needs several rounds.

use std::io;

use hashbrown::HashTable;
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

/// An entry of the arena has the offset, then the length of the key, then the key.
const OFFSET_BYTES: usize = 6;
/// A length from this on follows in four more bytes.
const LONG_KEY: u8 = u8::MAX;
/// The table has positions of 32 bits.
const ARENA_BYTES_MAX: usize = 1 << 31;
/// A compacted log can have far more offsets than records.
const BITS_BYTES_MAX: usize = 16 << 20;

/// Maps each key to its last offset.
#[derive(Debug)]
pub(super) struct KeyMap {
    /// The entries, one after the other. An allocation for each key would cost more than the key.
    arena: Vec<u8>,
    /// The position of each entry.
    table: HashTable<u32>,
    /// Keyed, because producers choose the keys.
    hasher: ahash::RandomState,
    /// The offsets in the arena count from this one.
    first_offset: i64,
    /// The offset after the last record that was noted.
    end: i64,
    /// A bit for each offset from the first on, as far as its share of the memory reaches. It says that a later record
    /// has the key. Reading it in order is much quicker than looking up each key again.
    replaced: Vec<u8>,
    bytes_max: usize,
}

impl KeyMap {
    fn new(bytes_max: usize) -> Self {
        let (arena, table, hasher, replaced) = Default::default();
        Self { arena, table, hasher, first_offset: 0, end: 0, replaced, bytes_max }
    }

    /// Returns false if there is no room. The first key has room, so that the next round begins later.
    fn note(&mut self, key: &[u8], offset: i64) -> bool {
        if self.table.is_empty() {
            self.first_offset = offset;
        }
        let distance = (offset - self.first_offset).to_le_bytes();
        let (stored, overflow) = distance.split_at(OFFSET_BYTES);
        if overflow != [0, 0] {
            return false;
        }
        let hash = self.hasher.hash_one(key);
        if let Some(at) = self.find(hash, key) {
            if let Some((byte, bit)) = self.bit_of(self.offset_at(at)) {
                self.replaced.resize(self.replaced.len().max(byte + 1), 0);
                self.replaced[byte] |= bit;
            }
            self.arena[at..at + OFFSET_BYTES].copy_from_slice(stored);
            self.end = offset + 1;
            return true;
        }
        if !self.has_room() {
            return false;
        }
        let position = self.arena.len() as u32;
        self.arena.extend_from_slice(stored);
        match u8::try_from(key.len()) {
            Ok(len) if len < LONG_KEY => self.arena.push(len),
            _ => self.arena.extend([LONG_KEY].into_iter().chain((key.len() as u32).to_le_bytes())),
        }
        self.arena.extend_from_slice(key);
        let rehash = |at: &u32| self.hasher.hash_one(key_at(&self.arena, *at));
        self.table.insert_unique(hash, position, rehash);
        self.end = offset + 1;
        true
    }

    fn has_room(&self) -> bool {
        // While the table grows, it exists beside one of twice its size.
        let tables = if self.table.len() == self.table.capacity() { 3 } else { 1 };
        let bytes =
            self.arena.len() + self.bits_bytes_max() + tables * self.table.allocation_size();
        self.table.is_empty() || bytes < self.bytes_max && self.arena.len() < ARENA_BYTES_MAX
    }

    fn find(&self, hash: u64, key: &[u8]) -> Option<usize> {
        self.table.find(hash, |at| key_at(&self.arena, *at) == key).map(|at| *at as usize)
    }

    /// Whether no later record in the dirty part has this key.
    pub(super) fn is_latest(&self, key: &[u8], offset: i64) -> bool {
        match self.bit_of(offset) {
            Some((byte, bit)) => self.replaced.get(byte).is_none_or(|bits| bits & bit == 0),
            None => self.latest(key).is_none_or(|latest| offset >= latest),
        }
    }

    fn latest(&self, key: &[u8]) -> Option<i64> {
        self.find(self.hasher.hash_one(key), key).map(|at| self.offset_at(at))
    }

    fn offset_at(&self, position: usize) -> i64 {
        let mut distance = [0; 8];
        distance[..OFFSET_BYTES].copy_from_slice(&self.arena[position..position + OFFSET_BYTES]);
        self.first_offset + i64::from_le_bytes(distance)
    }

    fn bits_bytes_max(&self) -> usize {
        BITS_BYTES_MAX.min(self.bytes_max / 16)
    }

    /// The byte and the bit of an offset in `replaced`.
    fn bit_of(&self, offset: i64) -> Option<(usize, u8)> {
        let distance =
            usize::try_from(offset - self.first_offset).ok().filter(|_| offset < self.end)?;
        (distance / 8 < self.bits_bytes_max()).then_some((distance / 8, 1 << (distance % 8)))
    }
}

fn key_at(arena: &[u8], position: u32) -> &[u8] {
    match &arena[position as usize + OFFSET_BYTES..] {
        [LONG_KEY, a, b, c, d, rest @ ..] => &rest[..u32::from_le_bytes([*a, *b, *c, *d]) as usize],
        entry => &entry[1..][..usize::from(entry[0])],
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
                    Some(key) if unmapped.is_none() && !map.note(key, record.offset.0) => {
                        unmapped = Some(record.offset.0);
                    }
                    _ => {}
                }
                Ok(())
            })?;
        }
        scan.advance(size as u64);
        keep_pace(pace, size)?;
        if unmapped.is_some() {
            return Ok(unmapped);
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
    fn the_map_stays_within_its_bytes_and_updates_known_keys_when_it_is_full() {
        let (mut map, key) =
            (KeyMap::new(1 << 20), |number: i64| format!("customer-{number}").into_bytes());
        let count = (0..).take_while(|number| map.note(&key(*number), 7 + number)).count() as i64;
        assert!(
            count > 25_000 && map.arena.len() + map.table.allocation_size() < (1 << 20) + 32,
            "{count}"
        );
        assert!(map.note(&key(0), 1 << 40) && !map.note(&key(1), 1 << 50));
        let found = [0, 1, count - 1, count].map(|number| map.latest(&key(number)));
        assert_eq!(found, [Some(1 << 40), Some(8), Some(6 + count), None]);
    }

    #[test]
    fn the_bits_and_the_keys_agree_on_the_latest_record() {
        // The bits of this map end after 2,048 offsets.
        let (mut map, key) = (KeyMap::new(4_096), |offset: i64| (offset * 7 % 13).to_be_bytes());
        assert!((100..3_000).all(|offset| map.note(&key(offset), offset)));
        assert!(map.note(b"once", 3_000));
        let latest = (0..3_000).filter(|offset| map.is_latest(&key(*offset), *offset));
        assert_eq!(Vec::from_iter(latest), Vec::from_iter(2_987..3_000));
        assert!(map.is_latest(b"other", 5) && map.is_latest(b"once", 3_001));
    }

    #[test]
    fn keys_of_any_length_are_kept_whole() {
        let (mut map, keys) =
            (KeyMap::new(1 << 20), [0, 1, 254, 255, 256, 70_000].map(|len| vec![u8::MAX; len]));
        assert!((0..).zip(&keys).all(|(offset, key)| map.note(key, offset)));
        assert!((0..).zip(&keys).all(|(offset, key)| map.latest(key) == Some(offset)));
    }
}

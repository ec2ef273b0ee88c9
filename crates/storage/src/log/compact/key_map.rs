//! The last offset of each key, in a limited amount of memory.
//!
//! The map contains whole keys instead of hashes, so two keys are never confused. It has room for
//! fewer keys, so a log with many keys needs several rounds.

use std::io;
use std::ops::Range;

use kalda_env::OpenMode;
use kalda_model::Offset;
use kalda_records::{BatchView, RecordStream, RecordView, UnreadableBatch};

use crate::error::StorageError;
use crate::hop::Scan;
use crate::names::{Home, LOG};

use super::key_table::{KeyTable, WARMED_KEYS};
use super::plan::{Compaction, Source};
use super::rewrite::Rewriting;
use super::transactions::Transactions;
use super::{CompactError, Pace, keep_pace};

/// A compacted log can have far more offsets than records.
const BITS_BYTES_MAX: usize = 16 << 20;
const QUEUED_BYTES_MAX: usize = 16 << 10;

/// Maps each key to its last offset.
#[derive(Debug)]
pub(super) struct KeyMap {
    /// Its numbers are the distances from the first offset.
    table: KeyTable,
    /// From the first record that was noted to the one after the last.
    offsets: Range<i64>,
    /// A bit for each offset from the first on, as far as its share of the memory reaches. It says that a later record
    /// has the key. Reading it in order is much quicker than looking up each key again.
    replaced: Vec<u8>,
    bits_bytes_max: usize,
}

/// Keys that wait for the table, which is quicker with many at once. Each comes with a `T`.
#[derive(Debug, Default)]
pub(super) struct Queue<T> {
    keys: Vec<u8>,
    /// The hash and the bytes of each key.
    entries: Vec<(u64, Range<usize>, T)>,
}

impl<T> Queue<T> {
    /// Returns whether the queue is full.
    #[inline]
    fn push(&mut self, table: &KeyTable, key: &[u8], with: T) -> bool {
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        self.entries.push((table.hash(key), start..self.keys.len(), with));
        self.entries.len() >= WARMED_KEYS || self.keys.len() >= QUEUED_BYTES_MAX
    }

    fn warm(&self, table: &KeyTable) {
        table.warm(self.entries.iter().map(|(hash, ..)| *hash));
    }

    fn clear(&mut self) {
        self.keys.clear();
        self.entries.clear();
    }
}

impl KeyMap {
    fn new(bytes_max: usize) -> Self {
        let bits_bytes_max = BITS_BYTES_MAX.min(bytes_max / 64);
        let table = KeyTable::new(bytes_max - bits_bytes_max);
        Self { table, offsets: 0..0, replaced: Vec::new(), bits_bytes_max }
    }

    /// Notes the keys with their offsets, and empties the queue. The error is the first offset without room. The first key
    /// has room, so that the next round begins later.
    fn note(&mut self, queue: &mut Queue<i64>) -> Result<(), i64> {
        queue.warm(&self.table);
        for (hash, key, offset) in queue.entries.iter().cloned() {
            if self.offsets.is_empty() {
                self.offsets.start = offset;
            }
            let distance = u32::try_from(offset - self.offsets.start).map_err(|_| offset)?;
            let earlier =
                self.table.insert(hash, &queue.keys[key], distance).map_err(|_| offset)?;
            if let Some((byte, bit)) = earlier.and_then(|distance| self.bit_of(distance as usize)) {
                self.replaced.resize(self.replaced.len().max(byte + 1), 0);
                self.replaced[byte] |= bit;
            }
            self.offsets.end = offset + 1;
        }
        queue.clear();
        Ok(())
    }

    /// Calls `replaced` with `index` if a later record in the dirty part has this key: now, or when the queue is
    /// [settled](Self::settle).
    #[inline]
    pub(super) fn ask(
        &self,
        queue: &mut Queue<(i64, usize)>,
        key: &[u8],
        (offset, index): (i64, usize),
        mut replaced: impl FnMut(usize),
    ) {
        let distance =
            self.offsets.contains(&offset).then(|| (offset - self.offsets.start) as usize);
        match distance.and_then(|distance| self.bit_of(distance)) {
            Some((byte, bit)) if self.replaced.get(byte).is_some_and(|bits| bits & bit != 0) => {
                replaced(index)
            }
            None if queue.push(&self.table, key, (offset, index)) => self.settle(queue, replaced),
            Some(_) | None => {}
        }
    }

    /// Answers the questions that are left.
    pub(super) fn settle(&self, queue: &mut Queue<(i64, usize)>, mut replaced: impl FnMut(usize)) {
        if queue.entries.is_empty() {
            return;
        }
        queue.warm(&self.table);
        for (hash, key, (offset, index)) in queue.entries.iter().cloned() {
            let latest = self.table.get(hash, &queue.keys[key]);
            if latest.is_some_and(|distance| self.offsets.start + i64::from(distance) > offset) {
                replaced(index);
            }
        }
        queue.clear();
    }

    /// The byte and the bit in `replaced`, for this distance from the first offset.
    #[inline]
    fn bit_of(&self, distance: usize) -> Option<(usize, u8)> {
        (distance / 8 < self.bits_bytes_max).then_some((distance / 8, 1 << (distance % 8)))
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
    let (mut next, mut queue) = (source.base, Queue::default());
    while let Some(view) = next_batch(&mut scan, &compaction.home, source, next)? {
        let size = view.size();
        next = view.next_offset().0;
        let mut unmapped = None;
        if view.is_control() {
            transactions.on_control(&view);
        } else if !transactions.on_batch(&view) && next > compaction.start {
            compaction.each_record(&view, source, |record| {
                match record.key.filter(|_| record.offset.0 >= compaction.start) {
                    Some(key)
                        if unmapped.is_none() && queue.push(&map.table, key, record.offset.0) =>
                    {
                        unmapped = map.note(&mut queue).err();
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
    Ok(map.note(&mut queue).err())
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

    fn note(map: &mut KeyMap, key: &[u8], offset: i64) -> bool {
        let mut queue = Queue::default();
        queue.push(&map.table, key, offset);
        map.note(&mut queue).is_ok()
    }

    /// Those of the records that no later one replaces.
    fn latest<K: AsRef<[u8]>>(
        map: &KeyMap,
        records: impl IntoIterator<Item = (K, i64)>,
    ) -> Vec<i64> {
        let (mut offsets, mut queue) = (Vec::new(), Queue::default());
        for (index, (key, offset)) in records.into_iter().enumerate() {
            offsets.push(Some(offset));
            map.ask(&mut queue, key.as_ref(), (offset, index), |index| offsets[index] = None);
        }
        map.settle(&mut queue, |index| offsets[index] = None);
        offsets.into_iter().flatten().collect()
    }

    #[test]
    fn the_map_stays_within_its_bytes_and_updates_known_keys_when_it_is_full() {
        let (mut map, key) =
            (KeyMap::new(1 << 20), |number: i64| format!("customer-{number}").into_bytes());
        let count =
            (0..).take_while(|number| note(&mut map, &key(*number), 7 + number)).count() as i64;
        assert!(
            count > 40_000 && map.table.bytes() + map.bits_bytes_max < (1 << 20) + 32,
            "{count}"
        );
        assert!(note(&mut map, &key(0), 1 << 32) && !note(&mut map, &key(1), 1 << 33));
        let asked = [(0, 7), (0, 1 << 32), (1, 6), (1, 8), (count - 1, 5), (count, 4)];
        assert_eq!(
            latest(&map, asked.map(|(number, offset)| (key(number), offset))),
            [1 << 32, 8, 4]
        );
    }

    #[test]
    fn the_bits_and_the_keys_agree_on_the_latest_record() {
        // The bits of this map end after 512 offsets.
        let (mut map, key) = (KeyMap::new(4_096), |offset: i64| (offset * 7 % 13).to_be_bytes());
        assert!((100..3_000).all(|offset| note(&mut map, &key(offset), offset)));
        assert!(note(&mut map, b"once", 3_000));
        let all = (0..3_000).map(|offset| (key(offset), offset));
        assert_eq!(latest(&map, all), Vec::from_iter(2_987..3_000));
        assert_eq!(latest(&map, [("other", 5), ("once", 3_001)]), [5, 3_001]);
    }

    #[test]
    fn keys_of_any_length_are_kept_whole() {
        let (mut map, keys) =
            (KeyMap::new(1 << 20), [0, 1, 254, 255, 256, 70_000].map(|len| vec![u8::MAX; len]));
        assert!((0..).zip(&keys).all(|(offset, key)| note(&mut map, key, offset)));
        assert!(
            (0..)
                .zip(&keys)
                .all(|(offset, key)| map.table.get(map.table.hash(key), key) == Some(offset))
        );
    }
}

//! Divides a tiered segment into blocks of whole batches, with the help of its indexes.
//!
//! All readers get the same blocks, so one request serves them all.

use std::ops::Range;

use kalda_model::Offset;
use kalda_storage::{AbortedTxn, OffsetEntry, TimeEntry};

use crate::manifest::Unreadable;
use crate::segment::Segment;

/// The size of a block, up to the next batch in the index. Each costs one request.
pub const BLOCK_BYTES: u64 = 8 << 20;

/// The beginnings of the blocks of one segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outline {
    size: u64,
    /// In ascending order: a position, and an offset of the batch there. The first position is 0.
    starts: Vec<(u64, Offset)>,
}

/// The place of a block in the log file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockRange {
    /// The bytes to read.
    pub bytes: Range<u64>,
    /// The position of the next known block. If the index has too few entries, `bytes` ends before it,
    /// probably within a batch.
    pub limit: u64,
}

impl Outline {
    /// A damaged index counts as empty. The blocks are then found by reading them (KAFKA-15511).
    #[must_use]
    pub fn new(segment: &Segment, offset_index: &[u8]) -> Self {
        let size = u64::from(segment.size);
        let entries = offset_index.as_chunks().0.iter().map(OffsetEntry::decode).map(|entry| {
            let position = u64::from(entry.position.cast_unsigned());
            (position, segment.start.plus(entry.relative_offset.into()))
        });
        let is_inside =
            |(position, offset)| position < size && (segment.start..segment.end).contains(&offset);
        let is_whole = entries.clone().all(is_inside)
            && entries.clone().is_sorted_by(|one, next| one.0 < next.0 && one.1 < next.1);
        let mut starts = vec![(0, segment.start)];
        for entry in entries.filter(|_| is_whole) {
            if starts.last().is_some_and(|(last, _)| entry.0 >= last + BLOCK_BYTES) {
                starts.push(entry);
            }
        }
        Self { size, starts }
    }

    /// The position of the block with `offset`. The first batches of the next block may have it instead,
    /// because an index entry names the last offset of its batch.
    #[must_use]
    pub fn position_of(&self, offset: Offset) -> u64 {
        self.starts[self.starts.partition_point(|(_, first)| *first <= offset).saturating_sub(1)].0
    }

    /// The block at `position`. `None` at the end of the segment.
    #[must_use]
    pub fn place(&self, position: u64) -> Option<BlockRange> {
        let next = self.starts.partition_point(|(start, _)| *start <= position);
        let limit = self.starts.get(next).map_or(self.size, |(start, _)| *start);
        let bytes = position..limit.min(position + 2 * BLOCK_BYTES);
        (position < self.size).then_some(BlockRange { bytes, limit })
    }

    /// Adds a block that the index does not show. No earlier batch has `offset`.
    pub fn learn(&mut self, position: u64, offset: Offset) {
        if let Err(at) = self.starts.binary_search_by_key(&position, |(start, _)| *start) {
            self.starts.insert(at, (position, offset));
        }
    }
}

/// An offset below which the segment has no record at or after `timestamp`.
#[must_use]
pub fn offset_before_timestamp(segment: &Segment, time_index: &[u8], timestamp: i64) -> Offset {
    let entries = time_index.as_chunks().0.iter().map(TimeEntry::decode);
    let is_whole = entries.clone().is_sorted_by(|one, next| {
        one.timestamp <= next.timestamp && one.relative_offset <= next.relative_offset
    });
    let last = entries.take_while(|entry| is_whole && entry.timestamp < timestamp).last();
    let offset = last.map(|entry| segment.start.plus(entry.relative_offset.into()));
    offset.filter(|offset| (segment.start..segment.end).contains(offset)).unwrap_or(segment.start)
}

/// The entries of a transaction index.
///
/// # Errors
/// It is damaged. A reader must not guess, or it would deliver aborted records.
pub fn aborted_entries(segment: &Segment, index: &[u8]) -> Result<Vec<AbortedTxn>, Unreadable> {
    let (entries, rest) = index.as_chunks();
    let is_possible = |txn: &AbortedTxn| {
        (segment.start..segment.end).contains(&txn.last_offset)
            && (Offset::ZERO..=txn.last_offset).contains(&txn.first_offset)
    };
    let decoded: Option<Vec<_>> =
        entries.iter().map(|entry| AbortedTxn::decode(entry).filter(is_possible)).collect();
    let damaged = || Unreadable("its transaction index is damaged".to_owned());
    decoded.filter(|_| rest.is_empty()).ok_or_else(damaged)
}

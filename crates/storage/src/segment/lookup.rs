//! Finds batches by offset, position and timestamp, with the help of the indexes.
//!
//! The indexes have no checksums, so a lookup verifies each entry that it uses with the batch to
//! which it points. If they contradict each other, the lookup reads the headers of the whole
//! segment, and the index is rebuilt later ([`crate::Log::resume`]).

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use kalda_model::Offset;
use kalda_records::NO_TIMESTAMP;

use super::{Newest, Placed, Segment};
use crate::error::{Blame, StorageError};
use crate::index::{AbortedTxn, OffsetEntry, TimeEntry};
use crate::names::{Home, INDEX, LOG, TIME_INDEX, TXN_INDEX};
use crate::walk::{Step, Walk, is_intact};

/// An entry of the offset index.
#[derive(Clone, Copy, Debug)]
struct Indexed {
    /// The last offset of the batch at `position`.
    last_offset: i64,
    position: u64,
}

impl Segment {
    /// Notes that the batches at these positions were read, from `offset` on.
    pub(crate) fn note_read(&self, offset: i64, positions: Range<u64>) {
        /// No record is smaller.
        const RECORD_LEN_MIN: u64 = 7;
        let records = (positions.end - positions.start) / RECORD_LEN_MIN;
        let [first, last] = &self.last_read.offsets;
        self.last_read.end.store(positions.end, Relaxed);
        first.store(offset, Relaxed);
        last.store(offset.saturating_add_unsigned(records), Relaxed);
    }

    /// A damaged batch is intact again. Indexes that were built without it must be built again.
    pub(crate) fn on_patched(&mut self, home: &Home) {
        if std::mem::take(&mut self.is_rebuilt) {
            self.note_flaw(home);
        }
    }

    /// Reads the batches from `position` on, also after damage. A missing file is one hole.
    pub(crate) fn walk<'a>(&self, home: &'a Home, position: u64) -> Result<Walk<'a>, StorageError> {
        if position >= self.size {
            return Ok(Walk::new(home, self.base, None, position, self.size));
        }
        let file = match self.file(home) {
            Ok(file) => Some(Arc::clone(file)),
            Err(error) if error.is_missing_file() => None,
            Err(error) => return Err(error),
        };
        Ok(Walk::new(home, self.base, file, position, self.size))
    }

    /// The first batch with a last offset at or after `offset`.
    ///
    /// # Errors
    /// [`StorageError::Records`] if this batch is damaged, or the disk failed.
    pub(crate) fn find(&self, home: &Home, offset: i64) -> Result<Option<Placed>, StorageError> {
        if let Some(position) = self.last_read.position_of(offset)
            && let Ok(Some(placed)) = self.hops(home, position).and_then(|mut hops| hops.next())
            && (placed.header.base_offset.0..=placed.header.last_offset().0).contains(&offset)
        {
            return Ok(Some(placed));
        }
        let indexed = self.entry_before(home, offset);
        let found = indexed.and_then(|indexed| self.find_after(home, indexed, offset));
        match found {
            Err(error) if error.blame() == Blame::Files => self.find_in_all(home, offset),
            found => found,
        }
    }

    /// As [`Segment::find`]. `end` is the end of the segment: a batch beyond it has a damaged header.
    pub(crate) fn find_below(
        &self,
        home: &Home,
        offset: i64,
        end: i64,
    ) -> Result<Option<Placed>, StorageError> {
        let is_beyond = |found: &Option<Placed>| {
            found.is_some_and(|placed| placed.header.last_offset().0 >= end)
        };
        let found = self.find(home, offset)?;
        if !is_beyond(&found) {
            return Ok(found);
        }
        let found = self.find_in_all(home, offset)?;
        match found.filter(|_| is_beyond(&found)) {
            Some(placed) => Err(StorageError::Records {
                path: home.path(self.base, LOG),
                positions: placed.position..placed.position + placed.header.size as u64,
                offsets: Offset(placed.header.base_offset.0.min(offset))..Offset(end),
                reason: "its offsets reach into the next segment".to_owned(),
            }),
            None => Ok(found),
        }
    }

    /// Reads headers from an index entry on, up to the batch with `offset`.
    fn find_after(
        &self,
        home: &Home,
        indexed: Option<Indexed>,
        offset: i64,
    ) -> Result<Option<Placed>, StorageError> {
        let mut hops = self.hops(home, indexed.map_or(0, |indexed| indexed.position))?;
        let mut next = hops.next()?;
        if let Some(indexed) = indexed
            && next.is_none_or(|placed| placed.header.last_offset().0 > indexed.last_offset)
        {
            let path = home.path(self.base, INDEX);
            return Err(StorageError::corrupt(path, "an entry points to another batch"));
        }
        while let Some(placed) = next {
            if placed.header.last_offset().0 >= offset {
                return Ok(Some(placed));
            }
            next = hops.next()?;
        }
        Ok(None)
    }

    /// As [`Segment::find`], without the index. Finds out whether the index or a batch is damaged.
    fn find_in_all(&self, home: &Home, offset: i64) -> Result<Option<Placed>, StorageError> {
        let indexed = self.entry_before(home, offset).ok().flatten();
        let mut is_index_right = indexed.is_none();
        let mut walk = self.walk(home, 0)?;
        let mut found = None;
        while let Some(step) = walk.next()? {
            match step {
                Step::Batch(placed) => {
                    let last_offset = placed.header.last_offset().0;
                    is_index_right |= indexed.is_some_and(|indexed| {
                        indexed.position == placed.position && last_offset <= indexed.last_offset
                    });
                    if last_offset >= offset {
                        found = Some(placed);
                        break;
                    }
                }
                Step::Hole(hole) => {
                    is_index_right |=
                        indexed.is_some_and(|indexed| hole.positions.contains(&indexed.position));
                    if offset < hole.offsets.end {
                        return Err(hole.into_error(home, self.base));
                    }
                }
            }
        }
        if !is_index_right {
            self.note_flaw(home);
        }
        Ok(found)
    }

    /// The last offset in the segment.
    pub(crate) fn last_offset(&self, home: &Home) -> Result<Option<i64>, StorageError> {
        let indexed = self.entry_before(home, i64::MAX)?;
        let mut hops = self.hops(home, indexed.map_or(0, |indexed| indexed.position))?;
        let mut last = None;
        while let Some(placed) = hops.next()? {
            last = Some(placed.header.last_offset().0);
        }
        Ok(last)
    }

    /// The index entry of a batch that ends at or before `offset`.
    fn entry_before(&self, home: &Home, offset: i64) -> Result<Option<Indexed>, StorageError> {
        let at = home.at(self.base, INDEX);
        let relative = offset - self.base;
        let guess = relative as f64 / self.length_guess(home)? as f64;
        let (_, entry) = self.offsets.last_before(at, guess, |entry| {
            i64::from(OffsetEntry::decode(entry).relative_offset) <= relative
        })?;
        if self.size > 0 && self.offsets.is_missing() {
            self.note_flaw(home);
        }
        Ok(entry.map(|entry| {
            let OffsetEntry { relative_offset, position } = OffsetEntry::decode(&entry);
            // A negative position is invalid. No batch is there.
            let position = u64::try_from(position).unwrap_or(u64::MAX);
            Indexed { last_offset: self.base + i64::from(relative_offset), position }
        }))
    }

    /// The approximate number of offsets in the segment, at least 1.
    fn length_guess(&self, home: &Home) -> Result<i64, StorageError> {
        if self.appended > self.base {
            return Ok(self.appended - self.base);
        }
        if let Some(length) = self.length_guess.get() {
            return Ok(*length);
        }
        let at = home.at(self.base, INDEX);
        let length = match self.offsets.len(at)?.checked_sub(1) {
            Some(last) => OffsetEntry::decode(&self.offsets.entry(at, last)?).relative_offset,
            None => 1,
        };
        Ok(*self.length_guess.get_or_init(|| i64::from(length.max(1))))
    }

    /// The end of the last complete batch that ends at or before `limit`. Reads headers from
    /// `start` or the last index entry before `limit`. If these headers are not in the page cache,
    /// the position of the index entry is good enough.
    pub(crate) fn boundary_before(
        &self,
        home: &Home,
        start: u64,
        limit: u64,
    ) -> Result<u64, StorageError> {
        let at = home.at(self.base, INDEX);
        let guess = limit as f64 / self.size.max(1) as f64;
        let (_, entry) = self
            .offsets
            .last_before(at, guess, |entry| OffsetEntry::decode(entry).position as u64 <= limit)?;
        let indexed = entry.map_or(0, |entry| OffsetEntry::decode(&entry).position as u64);
        let mut end = start.max(indexed);
        if end > start && !self.file(home)?.is_cached(end) {
            return Ok(end);
        }
        let mut hops = self.hops(home, end)?;
        while end < limit {
            match hops.next() {
                Ok(Some(placed)) if placed.position + placed.header.size as u64 <= limit => {
                    end = placed.position + placed.header.size as u64;
                }
                Ok(_) => break,
                // The reader gets the batches before the damage.
                Err(error) if error.blame() == Blame::Files => break,
                Err(error) => return Err(error),
            }
        }
        Ok(end)
    }

    /// The record with the largest timestamp, read from the time index at the first call.
    pub(crate) fn newest(&self, home: &Home) -> Result<Newest, StorageError> {
        self.newest.get().map_or_else(|| self.read_newest(home), |newest| Ok(*newest))
    }

    #[cold]
    fn read_newest(&self, home: &Home) -> Result<Newest, StorageError> {
        let newest = match self.confirmed_newest(home)? {
            Some((newest, _)) if newest != Newest::NONE => newest,
            // A crash may have left an empty index.
            Some(_) | None => self.newest_from(home, Newest::NONE, 0)?,
        };
        Ok(*self.newest.get_or_init(|| newest))
    }

    /// The last entry of the time index, and the position of its batch. `None` if the index is
    /// damaged or missing.
    pub(super) fn confirmed_newest(
        &self,
        home: &Home,
    ) -> Result<Option<(Newest, u64)>, StorageError> {
        let at = home.at(self.base, TIME_INDEX);
        let last = self.times.len(at).and_then(|len| match len.checked_sub(1) {
            None => Ok(None),
            Some(last) => self.times.entry(at, last).map(|entry| Some(TimeEntry::decode(&entry))),
        });
        let confirmed = match last {
            Ok(Some(entry)) => self.confirm(home, entry)?.map(|position| {
                let TimeEntry { timestamp, relative_offset } = entry;
                let offset = self.base + i64::from(relative_offset);
                (Newest { timestamp, offset, indexed: timestamp }, position)
            }),
            Ok(None) if self.size == 0 || !self.times.is_missing() => Some((Newest::NONE, 0)),
            Err(error) if error.blame() != Blame::Files => return Err(error),
            Ok(None) | Err(_) => None,
        };
        if confirmed.is_none() {
            self.note_flaw(home);
        }
        Ok(confirmed)
    }

    /// The position of the batch to which an entry of the time index points; `None` if the entry is
    /// damaged.
    fn confirm(&self, home: &Home, entry: TimeEntry) -> Result<Option<u64>, StorageError> {
        let offset = self.base + i64::from(entry.relative_offset);
        let placed = match self.find(home, offset) {
            Ok(Some(placed)) => placed,
            Ok(None) => return Ok(None),
            // The batch is damaged, so the entry is all that is left.
            Err(StorageError::Records { .. }) => return Ok(Some(0)),
            Err(error) => return Err(error),
        };
        let is_right = placed.header.max_timestamp == entry.timestamp
            || !is_intact(&**self.file(home)?, &placed)
                .map_err(|error| home.at(self.base, LOG).failed(error))?;
        Ok(is_right.then_some(placed.position))
    }

    /// The newest of `newest` and the batches from `position` on.
    pub(super) fn newest_from(
        &self,
        home: &Home,
        mut newest: Newest,
        position: u64,
    ) -> Result<Newest, StorageError> {
        let mut walk = self.walk(home, position)?;
        while let Some(step) = walk.next()? {
            if let Step::Batch(placed) = step
                && placed.header.count > 0
                && placed.header.max_timestamp > newest.timestamp
            {
                newest.timestamp = placed.header.max_timestamp;
                newest.offset = placed.header.last_offset().0;
            }
        }
        Ok(newest)
    }

    /// The position from which to search for the first record at or after `timestamp`.
    pub(crate) fn position_before_timestamp(
        &self,
        home: &Home,
        timestamp: i64,
    ) -> Result<u64, StorageError> {
        let at = home.at(self.base, TIME_INDEX);
        let before =
            |entry: &[u8; TimeEntry::BYTES]| TimeEntry::decode(entry).timestamp < timestamp;
        let entry = match self.times.last_before(at, 0.5, before) {
            Ok((_, entry)) => entry,
            Err(error) if error.blame() == Blame::Files => None,
            Err(error) => return Err(error),
        };
        let Some(entry) = entry.map(|entry| TimeEntry::decode(&entry)) else { return Ok(0) };
        let position = self.confirm(home, entry)?;
        if position.is_none() {
            self.note_flaw(home);
        }
        Ok(position.unwrap_or(0))
    }

    /// The timestamp for the segment's age: the largest one in the first batch.
    pub(crate) fn first_timestamp(&self, home: &Home) -> Result<i64, StorageError> {
        self.first_timestamp.get().map_or_else(|| self.read_first_timestamp(home), |it| Ok(*it))
    }

    #[cold]
    fn read_first_timestamp(&self, home: &Home) -> Result<i64, StorageError> {
        let first = match self.walk(home, 0)?.next()? {
            Some(Step::Batch(first)) => first.header.max_timestamp,
            Some(Step::Hole(_)) => NO_TIMESTAMP,
            None => return Ok(NO_TIMESTAMP),
        };
        Ok(*self.first_timestamp.get_or_init(|| first))
    }

    /// The aborted transactions whose markers are in this segment. `None` if the index is damaged.
    pub(crate) fn aborted(&self, home: &Home) -> Result<Option<Vec<AbortedTxn>>, StorageError> {
        let at = home.at(self.base, TXN_INDEX);
        let aborted: Option<Vec<AbortedTxn>> = match self.txns.all(at) {
            Ok(entries) => entries.iter().map(AbortedTxn::decode).collect(),
            Err(error) if StorageError::blame(&error) == Blame::Files => None,
            Err(error) => return Err(error),
        };
        let aborted = aborted.filter(|aborted| {
            // In the order of their markers.
            let is_in_order = aborted.is_sorted_by(|one, next| one.last_offset < next.last_offset);
            is_in_order && aborted.iter().all(|txn| self.is_possible(txn))
        });
        if aborted.is_none() {
            self.note_flaw(home);
        }
        Ok(aborted)
    }

    fn is_possible(&self, txn: &AbortedTxn) -> bool {
        let AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset } = *txn;
        producer_id.0 >= 0
            && (0..last_offset.0).contains(&first_offset.0)
            && (0..=last_offset.0 + 1).contains(&last_stable_offset.0)
            && last_offset.0 >= self.base
    }
}

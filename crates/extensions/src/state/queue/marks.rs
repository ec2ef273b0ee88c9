//! A sorted list of marks, which takes about six bytes for each. A partition can have millions.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kalda_records::varint;
use serde::{Deserialize, Serialize};

/// The valid offsets, times and counts. No sum of two overflows.
pub(super) const NUMBERS: Range<i64> = 0..1 << 60;
/// A change decodes and encodes about so many marks.
const CHUNK_LEN: usize = 64;

/// What a [`Mark`] says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// Only in a change: the records lose their mark.
    Cleared,
    /// They get another attempt at the mark's time, even if Kafka's state calls them finished.
    Waiting,
    /// They were rejected at the mark's time, or have used up their attempts.
    Failed,
}

/// Neighbouring records with the same fate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mark {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// What has become of them.
    pub fate: Fate,
    /// How often they were delivered.
    pub deliveries: i16,
    /// In milliseconds since 1970.
    pub at_ms: i64,
}

impl Mark {
    /// The change that removes the marks of these offsets.
    #[must_use]
    pub fn cleared(first: i64, last: i64) -> Self {
        Self { first, last, fate: Fate::Cleared, deliveries: 0, at_ms: 0 }
    }

    /// The number of its offsets.
    #[must_use]
    pub fn count(&self) -> i64 {
        self.last - self.first + 1
    }

    /// Failures keep only their latest time, so that a broken worker needs one mark.
    fn takes(&self, next: &Self) -> bool {
        (self.last, self.fate, self.deliveries) == (next.first - 1, next.fate, next.deliveries)
            && (self.fate == Fate::Failed || self.at_ms == next.at_ms)
    }

    /// Appends its variable-length numbers. The offsets and the time count from those of the previous mark.
    fn write(&self, previous: Option<Self>, bytes: &mut Vec<u8>) {
        let (next, at_ms) = previous.map_or((0, 0), |mark| (mark.last + 1, mark.at_ms));
        let both = i64::from(self.deliveries) * 4 + self.fate as i64;
        for number in
            [self.first - next, self.last - self.first, both, self.at_ms.wrapping_sub(at_ms)]
        {
            varint::put_i64(bytes, number);
        }
    }

    fn read(previous: Option<Self>, bytes: &mut &[u8]) -> Option<Self> {
        let (next, at_ms) = previous.map_or((0, 0), |mark| (mark.last + 1, mark.at_ms));
        let first = next.wrapping_add(varint::take_i64(bytes)?);
        let (last, both) = (first.wrapping_add(varint::take_i64(bytes)?), varint::take_i64(bytes)?);
        let fate = *[Fate::Cleared, Fate::Waiting, Fate::Failed].get((both & 3) as usize)?;
        let at_ms = at_ms.wrapping_add(varint::take_i64(bytes)?);
        Some(Self { first, last, fate, deliveries: (both >> 2).try_into().ok()?, at_ms })
    }
}

/// The marks of a share partition, or changes of them. They are in order, and do not overlap.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Marks {
    chunks: Vec<Chunk>,
    /// The numbers of marks and of their records, by fate.
    sums: [(usize, i64); 3],
    /// The number of failed records whose marks had to give way.
    pub forgotten: i64,
}

/// Encoded marks, and what a search needs to skip them.
#[derive(Clone)]
struct Chunk {
    bytes: Vec<u8>,
    len: usize,
    first: i64,
    tail: Mark,
    /// Where the bytes of the tail begin.
    tail_start: usize,
    earliest_ms: i64,
    has_fate: [bool; 3],
}

impl Chunk {
    fn of(mark: Mark) -> Self {
        let (bytes, has_fate) = Default::default();
        let mut chunk = Self {
            bytes,
            len: 0,
            first: mark.first,
            tail: mark,
            tail_start: 0,
            earliest_ms: mark.at_ms,
            has_fate,
        };
        chunk.push(mark);
        chunk
    }

    fn push(&mut self, mark: Mark) {
        self.tail_start = self.bytes.len();
        mark.write((self.len > 0).then_some(self.tail), &mut self.bytes);
        (self.len, self.tail) = (self.len + 1, mark);
        self.earliest_ms = self.earliest_ms.min(mark.at_ms);
        self.has_fate[mark.fate as usize] = true;
        if self.len == CHUNK_LEN {
            self.bytes.shrink_to_fit();
        }
    }

    /// Lets the tail take the mark after it.
    fn extend_tail(&mut self, next: &Mark) {
        let later_ms = (next.at_ms - self.tail.at_ms).max(0);
        // Without its predecessor, a mark is read and written as its distances from that one.
        let mut distances =
            Mark::read(None, &mut &self.bytes[self.tail_start..]).expect("`push` wrote it");
        for mark in [&mut distances, &mut self.tail] {
            (mark.last, mark.at_ms) = (mark.last + next.count(), mark.at_ms.wrapping_add(later_ms));
        }
        self.bytes.truncate(self.tail_start);
        distances.write(None, &mut self.bytes);
    }

    fn marks(&self) -> impl Iterator<Item = Mark> {
        let (mut bytes, mut previous) = (&self.bytes[..], None);
        (0..self.len).map_while(move |_| {
            previous = Mark::read(previous, &mut bytes);
            previous
        })
    }
}

impl Marks {
    /// All of them.
    pub fn all(&self) -> impl Iterator<Item = Mark> {
        self.chunks.iter().flat_map(Chunk::marks)
    }

    /// Whether there is no mark.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The number of marks with this fate.
    #[must_use]
    pub fn ranges(&self, fate: Fate) -> usize {
        self.sums[fate as usize].0
    }

    /// The number of their records.
    #[must_use]
    pub fn records(&self, fate: Fate) -> i64 {
        self.sums[fate as usize].1
    }

    /// The first offset with a mark.
    #[must_use]
    pub fn first(&self) -> Option<i64> {
        self.chunks.first().map(|chunk| chunk.first)
    }

    /// The earliest time of a mark.
    #[must_use]
    pub fn earliest_ms(&self) -> Option<i64> {
        self.chunks.iter().map(|chunk| chunk.earliest_ms).min()
    }

    /// Those whose time is not after `now_ms`.
    pub fn due(&self, now_ms: i64) -> impl Iterator<Item = Mark> {
        let chunks = self.chunks.iter().filter(move |chunk| chunk.earliest_ms <= now_ms);
        chunks.flat_map(Chunk::marks).filter(move |mark| mark.at_ms <= now_ms)
    }

    /// Those with this fate from `first` to `last`, cut at both ends.
    pub fn within(&self, fate: Fate, first: i64, last: i64) -> impl Iterator<Item = Mark> {
        let from = self.chunks.partition_point(|chunk| chunk.tail.last < first);
        let chunks = self.chunks[from..].iter();
        let chunks = chunks.take_while(move |chunk| first <= last && chunk.first <= last);
        let all = chunks.filter(move |chunk| chunk.has_fate[fate as usize]).flat_map(Chunk::marks);
        all.take_while(move |mark| mark.first <= last)
            .filter(move |mark| mark.fate == fate && first <= mark.last)
            .map(move |mark| Mark {
                first: mark.first.max(first),
                last: mark.last.min(last),
                ..mark
            })
    }

    /// The failed records.
    pub fn failed(&self) -> impl Iterator<Item = Mark> {
        self.within(Fate::Failed, 0, i64::MAX).take(self.ranges(Fate::Failed))
    }

    /// Adds a change to other changes.
    pub fn add_change(&mut self, mark: Mark) {
        self.replace(mark, Some(mark));
    }

    /// Makes a change.
    pub fn set(&mut self, mark: Mark) {
        self.replace(mark, Some(mark).filter(|mark| mark.fate != Fate::Cleared));
    }

    fn replace(&mut self, Mark { first, last, .. }: Mark, new: Option<Mark>) {
        // Most marks come in order.
        match (self.chunks.last_mut(), new) {
            (Some(chunk), _) if first <= chunk.tail.last => {}
            (Some(chunk), Some(mark)) if chunk.tail.takes(&mark) => {
                self.sums[mark.fate as usize].1 += mark.count();
                return chunk.extend_tail(&mark);
            }
            (_, Some(mark)) => return self.push(mark),
            (_, None) => return,
        }
        // With the neighbours, which may join the new mark.
        let mut from = self.chunks.partition_point(|chunk| chunk.tail.last < first - 1);
        let to = self.chunks.partition_point(|chunk| chunk.first - 1 <= last);
        // Small chunks would take more memory than their marks.
        if from > 0 && self.chunks[from - 1].len < CHUNK_LEN / 2 {
            from -= 1;
        }
        let old = Vec::from_iter(self.chunks[from..to].iter().flat_map(Chunk::marks));
        let before = old.iter().filter(|mark| mark.first < first);
        let before = before.map(|mark| Mark { last: mark.last.min(first - 1), ..*mark });
        let after = old.iter().filter(|mark| mark.last > last);
        let after = after.map(|mark| Mark { first: mark.first.max(last + 1), ..*mark });
        let mut marks = Vec::from_iter(before.chain(new).chain(after));
        marks.dedup_by(|next, kept| {
            let joins = kept.takes(next);
            if joins {
                (kept.last, kept.at_ms) = (next.last, kept.at_ms.max(next.at_ms));
            }
            joins
        });
        for mark in &old {
            let (ranges, records) = &mut self.sums[mark.fate as usize];
            (*ranges, *records) = (*ranges - 1, *records - mark.count());
        }
        marks.iter().for_each(|mark| self.count_in(mark));
        let len = marks.len().div_ceil(marks.len().div_ceil(CHUNK_LEN).max(1)).max(1);
        let chunks = marks.chunks(len).map(|some| {
            let mut chunk = Chunk::of(some[0]);
            some[1..].iter().for_each(|mark| chunk.push(*mark));
            chunk
        });
        self.chunks.splice(from..to, chunks);
    }

    fn push(&mut self, mark: Mark) {
        self.count_in(&mark);
        match self.chunks.last_mut().filter(|chunk| chunk.len < CHUNK_LEN) {
            Some(chunk) => chunk.push(mark),
            None => self.chunks.push(Chunk::of(mark)),
        }
    }

    fn count_in(&mut self, mark: &Mark) {
        let (ranges, records) = &mut self.sums[mark.fate as usize];
        (*ranges, *records) = (*ranges + 1, *records + mark.count());
    }

    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut bytes, mut previous) = (Vec::new(), None);
        varint::put_i64(&mut bytes, self.forgotten);
        for chunk in &self.chunks {
            // Only the first mark of a chunk has another predecessor here.
            let mut rest = &chunk.bytes[..];
            if let Some(head) = Mark::read(None, &mut rest) {
                head.write(previous.replace(chunk.tail), &mut bytes);
            }
            bytes.extend_from_slice(rest);
        }
        bytes
    }

    /// The reverse of [`Self::encode`]. `None` for no bytes, and for invalid ones.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let forgotten = varint::take_i64(&mut bytes).filter(|count| NUMBERS.contains(count))?;
        let (mut marks, mut previous) = (Self { forgotten, ..Self::default() }, None::<Mark>);
        while !bytes.is_empty() {
            let mark = Mark::read(previous, &mut bytes)?;
            let is_in_order =
                previous.is_none_or(|before| before.last < mark.first) && mark.first <= mark.last;
            let numbers = [mark.first, mark.last, mark.at_ms, mark.deliveries.into()];
            if !is_in_order || !numbers.iter().all(|number| NUMBERS.contains(number)) {
                return None;
            }
            marks.push(mark);
            previous = Some(mark);
        }
        Some(marks)
    }
}

impl FromIterator<Mark> for Marks {
    fn from_iter<I: IntoIterator<Item = Mark>>(all: I) -> Self {
        let mut marks = Self::default();
        all.into_iter().for_each(|mark| marks.set(mark));
        marks
    }
}

impl PartialEq for Marks {
    fn eq(&self, other: &Self) -> bool {
        (self.forgotten, self.sums) == (other.forgotten, other.sums) && self.all().eq(other.all())
    }
}

impl Eq for Marks {}

impl std::fmt::Debug for Marks {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_list().entries(self.all()).entry(&self.forgotten).finish()
    }
}

impl From<Marks> for String {
    fn from(marks: Marks) -> Self {
        STANDARD.encode(marks.encode())
    }
}

impl TryFrom<String> for Marks {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        STANDARD.decode(text).ok().and_then(|bytes| Self::decode(&bytes)).ok_or("invalid marks")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_mark_replaces_what_it_covers_and_survives_its_encoding() {
        let failed =
            |first, last, at_ms| Mark { first, last, fate: Fate::Failed, deliveries: 5, at_ms };
        let waiting = Mark { fate: Fate::Waiting, ..failed(8, 20, 1) };
        let changes =
            [failed(0, 4, 1_800_000_000_000), failed(5, 9, 7), Mark::cleared(2, 2), waiting];
        let marks = Marks { forgotten: 3, ..Marks::from_iter(changes) };
        assert_eq!(
            Vec::from_iter(marks.all()),
            [failed(0, 1, 1_800_000_000_000), failed(3, 7, 1_800_000_000_000), waiting]
        );
        let bytes = marks.encode();
        assert_eq!(Marks::decode(&bytes), Some(marks));
        assert_eq!(
            [&bytes[..bytes.len() - 1], &[], &[0xff; 30]].map(Marks::decode),
            [None, None, None]
        );
    }

    #[test]
    fn failures_in_order_extend_the_last_mark() {
        let failed =
            |first, last, at_ms| Mark { first, last, fate: Fate::Failed, deliveries: 1, at_ms };
        let marks = Marks::from_iter([
            failed(0, 0, 900),
            failed(5, 5, 10),
            failed(6, 300, 700),
            failed(301, 301, 20),
        ]);
        assert_eq!(Vec::from_iter(marks.all()), [failed(0, 0, 900), failed(5, 301, 700)]);
        assert_eq!((marks.ranges(Fate::Failed), marks.records(Fate::Failed)), (2, 298));
    }

    #[test]
    fn many_chunks_behave_like_a_mark_for_each_offset() {
        let (mut marks, mut each, mut random) = (Marks::default(), BTreeMap::new(), 1_u64);
        let mut below = |end: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            ((random >> 33) % end).cast_signed()
        };
        for round in 0..3_000 {
            let (first, len) = (below(2_000), below(if round % 100 == 0 { 400 } else { 3 }));
            let fate = [Fate::Cleared, Fate::Waiting, Fate::Waiting][below(3) as usize];
            let mark = Mark { first, last: first + len, fate, deliveries: 1, at_ms: below(3) };
            marks.set(mark);
            each.extend((first..=mark.last).map(|offset| (offset, (fate, mark.at_ms))));
            let (from, to) = (below(2_000), below(2_500));
            let found = marks.within(Fate::Waiting, from, to);
            let found = found
                .flat_map(|mark| (mark.first..=mark.last).map(move |offset| (offset, mark.at_ms)));
            let wanted = each
                .range(from..)
                .filter(|(offset, (fate, _))| **offset <= to && *fate == Fate::Waiting);
            assert!(
                found.eq(wanted.map(|(offset, (_, at_ms))| (*offset, *at_ms))),
                "round {round}"
            );
        }
        let waiting = Vec::from_iter(each.values().filter(|(fate, _)| *fate == Fate::Waiting));
        assert_eq!(marks.records(Fate::Waiting), waiting.len() as i64);
        let due = waiting.iter().filter(|(_, at_ms)| *at_ms <= 1).count();
        assert_eq!(marks.due(1).map(|mark| mark.count()).sum::<i64>(), due as i64);
        assert!(marks.chunks.len() > 5 && marks.ranges(Fate::Waiting) == marks.all().count());
        assert_eq!(Marks::decode(&marks.encode()), Some(marks));
    }
}

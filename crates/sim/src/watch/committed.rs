//! The committed part of a log, byte for byte. It must only grow and never change.

use std::collections::BTreeMap;

use kalda_records::BatchIter;

/// The committed part of a log, from the first node that reported each batch as committed.
#[derive(Debug)]
pub(crate) struct Committed {
    bytes: Vec<u8>,
    /// The end of each batch: the next offset and the position in `bytes`.
    ends: BTreeMap<i64, usize>,
}

impl Default for Committed {
    fn default() -> Self {
        Self { bytes: Vec::new(), ends: [(0, 0)].into() }
    }
}

/// A node's log, or a part of it.
#[derive(Clone, Copy)]
pub(crate) struct Held<'a> {
    /// Its base offset.
    pub(crate) base: i64,
    pub(crate) bytes: &'a [u8],
}

impl Committed {
    /// The offset after the last committed batch.
    pub(crate) fn end(&self) -> i64 {
        self.ends.last_key_value().map_or(0, |(end, _)| *end)
    }

    /// The position after the last batch that ends at or before `offset`.
    pub(crate) fn position(&self, offset: i64) -> usize {
        self.ends.range(..=offset).next_back().map_or(0, |(_, position)| *position)
    }

    /// The bytes from this position on.
    pub(crate) fn from(&self, position: usize) -> &[u8] {
        &self.bytes[position..]
    }

    /// Adds the records below `end`, which a node reports as committed, from the node's log.
    pub(crate) fn grow(&mut self, end: i64, held: Held<'_>) -> Result<(), String> {
        let begin = self.end();
        if end <= begin {
            return Ok(());
        }
        let Some(start) = self.start(held) else {
            return Err(format!("it begins at {}, but {begin} is committed", held.base));
        };
        let known =
            self.bytes.len().checked_sub(start).ok_or("it begins after the committed end")?;
        let more = held.bytes.get(known..);
        let more = more.ok_or_else(|| format!("it lacks committed records below {begin}"))?;
        let mut at = 0;
        for batch in BatchIter::new(more) {
            let batch = batch.map_err(|error| format!("after {}: {error}", self.end()))?;
            let (base, next) = (batch.base_offset().0, batch.next_offset().0);
            if next > end {
                break;
            }
            if base != self.end() {
                return Err(format!("found offset {base}, expected {}", self.end()));
            }
            self.bytes.extend_from_slice(&more[at..at + batch.size()]);
            at += batch.size();
            self.ends.insert(next, self.bytes.len());
            if next == end {
                return Ok(());
            }
        }
        Err(format!("it reports {end} as committed, but ends at {}", self.end()))
    }

    /// Whether a log contains the committed bytes between two positions.
    pub(crate) fn check(&self, held: Held<'_>, from: usize, to: usize) -> Result<(), String> {
        let Some(start) = self.start(held) else {
            return Err(format!("it begins at {}, where no batch begins", held.base));
        };
        // Earlier records are in a snapshot.
        let from = from.max(start);
        if to <= from {
            return Ok(());
        }
        let expected = &self.bytes[from..to];
        let found = held.bytes.get(from - start..to - start);
        if found == Some(expected) {
            return Ok(());
        }
        let held = &held.bytes[held.bytes.len().min(from - start)..];
        let same = expected.iter().zip(held).take_while(|(expected, its)| expected == its).count();
        let offset = self.ends.iter().find(|(_, end)| **end > from + same);
        let offset = offset.map_or(0, |(offset, _)| *offset);
        Err(match found {
            Some(_) => format!("the batch before {offset} differs"),
            None if same == held.len() => format!("it ends in the batch before {offset}"),
            None => format!("the batch before {offset} differs, and the log ends too early"),
        })
    }

    /// The end of the batches that a log has, as an offset and a position. It is compared from `from` on.
    pub(crate) fn shared_end(&self, held: Held<'_>, from: usize) -> (i64, usize) {
        let start = self.start(held).unwrap_or(usize::MAX);
        let from = from.max(start).min(start.saturating_add(held.bytes.len()));
        let (own, its) = (self.bytes.get(from..).unwrap_or_default(), &held.bytes[from - start..]);
        let same = from + own.iter().zip(its).take_while(|(own, its)| own == its).count();
        let end = self.ends.iter().rfind(|(_, end)| **end <= same);
        end.map_or((0, 0), |(offset, position)| (*offset, *position))
    }

    /// The position where a log begins.
    fn start(&self, held: Held<'_>) -> Option<usize> {
        self.ends.get(&held.base).copied()
    }
}

#[cfg(test)]
mod tests {
    use kalda_model::Offset;
    use kalda_records::{BatchBuilder, BatchOptions};

    use super::*;

    fn batch(base_offset: i64) -> Vec<u8> {
        let base_offset = Offset(base_offset);
        let mut batch = BatchBuilder::new(BatchOptions { base_offset, ..BatchOptions::default() });
        batch.append(1, None, Some(b"value"), &[]);
        batch.build().unwrap().to_vec()
    }

    #[test]
    fn committed_records_are_compared_byte_by_byte() {
        let whole: Vec<u8> = (0..3).flat_map(batch).collect();
        let (len, held) = (whole.len() / 3, |base, bytes| Held { base, bytes });
        let mut log = Committed::default();
        log.grow(2, held(0, &whole)).unwrap();
        assert_eq!((log.end(), log.position(2)), (2, 2 * len));
        assert_eq!(log.check(held(0, &whole), 0, 2 * len), Ok(()));
        assert_eq!(
            log.check(held(1, &whole[len..]), 0, 2 * len),
            Ok(()),
            "the rest is in a snapshot"
        );
        assert!(log.check(held(0, &whole[..2 * len - 1]), 0, 2 * len).is_err(), "truncated");
        assert!(log.check(held(5, &whole), 0, 2 * len).is_err(), "other offsets");
        let mut other = whole.clone();
        other[len + 5] ^= 1;
        assert!(log.check(held(0, &other), 0, 2 * len).is_err(), "another byte");
        assert_eq!(log.check(held(0, &other), 0, len), Ok(()), "outside of the compared range");
        assert!(log.grow(4, held(0, &whole)).is_err(), "more than the log has");
    }
}

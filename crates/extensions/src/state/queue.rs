//! What a share partition stores beyond Kafka's state: its failed records, and those that wait for another attempt.
//! See `docs/decisions/0063-a-queue-marks-its-records.md`.

use serde::{Deserialize, Serialize};

/// The group setting for [`Pauses`].
pub const PAUSES: &str = "kalda.share.retry.pauses";
/// The group setting that allows one unfinished record of each key.
pub const ORDER_BY_KEY: &str = "kalda.share.order.by.key";

/// Kafka allows no more deliveries.
const PAUSES_MAX: usize = 24;
const UNITS: [(&str, i32); 6] =
    [("", 1), ("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// How long a record waits after each failed attempt. The last pause repeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Pauses {
    all_ms: [i32; PAUSES_MAX],
    count: usize,
}

impl Pauses {
    /// No record waits.
    pub const NONE: Self = Self { all_ms: [0; PAUSES_MAX], count: 0 };

    /// Reads a text such as `1s,30s,10m`.
    ///
    /// # Errors
    /// It has another form. The text says which.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut pauses = Self::NONE;
        for pause in text.split(',').map(str::trim).filter(|pause| !pause.is_empty()) {
            let unit = pause.trim_start_matches(|char: char| char.is_ascii_digit());
            let number = pause[..pause.len() - unit.len()].parse::<i32>().ok();
            let unit = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit.trim()));
            let ms = number.zip(unit).and_then(|(number, (_, ms))| number.checked_mul(*ms));
            let place = pauses
                .all_ms
                .get_mut(pauses.count)
                .ok_or(format!("it has more than {PAUSES_MAX} pauses"))?;
            *place = ms.ok_or(format!("{pause} is no pause. Write whole numbers with ms, s, m, h or d, up to 24d, as in 1s,30s,10m"))?;
            pauses.count += 1;
        }
        Ok(pauses)
    }

    /// Their number.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// The pause after so many deliveries. `None` without any pauses.
    #[must_use]
    pub fn after_ms(&self, deliveries: i16) -> Option<i64> {
        let at = usize::try_from(deliveries).unwrap_or(0).min(self.count);
        self.all_ms[..self.count].get(at.saturating_sub(1)).map(|ms| (*ms).into())
    }
}

/// What a [`Mark`] says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Fate {
    /// Only in a change: the records lose their mark.
    Cleared,
    /// They get another attempt at the mark's time, even if Kafka's state calls them finished.
    Waiting,
    /// They were rejected at the mark's time, or have used up their attempts.
    Failed,
}

/// Neighbouring records with the same fate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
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
        (self.last + 1, self.fate, self.deliveries) == (next.first, next.fate, next.deliveries)
            && (self.fate == Fate::Failed || self.at_ms == next.at_ms)
    }
}

/// The marks of a share partition, or changes of them. They are in order, and do not overlap.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Marks {
    all: Vec<Mark>,
    /// The number of failed records whose marks had to give way.
    pub forgotten: i64,
}

impl Marks {
    /// All of them.
    #[must_use]
    pub fn all(&self) -> &[Mark] {
        &self.all
    }

    /// Those with this fate from `first` to `last`, cut at both ends.
    pub fn within(&self, fate: Fate, first: i64, last: i64) -> impl Iterator<Item = Mark> {
        let from = self.all.partition_point(|mark| mark.last < first);
        let all =
            self.all[from..].iter().take_while(move |mark| first <= last && mark.first <= last);
        all.filter(move |mark| mark.fate == fate).map(move |mark| Mark {
            first: mark.first.max(first),
            last: mark.last.min(last),
            ..*mark
        })
    }

    /// The failed records.
    pub fn failed(&self) -> impl Iterator<Item = Mark> {
        self.within(Fate::Failed, 0, i64::MAX)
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
        // With the neighbours, which may join the new mark.
        let from = self.all.partition_point(|mark| mark.last < first - 1);
        let to = self.all.partition_point(|mark| mark.first - 1 <= last);
        let old = &self.all[from..to];
        let before = old
            .first()
            .filter(|mark| mark.first < first)
            .map(|mark| Mark { last: first - 1, ..*mark });
        let after = old
            .last()
            .filter(|mark| mark.last > last)
            .map(|mark| Mark { first: last + 1, ..*mark });
        let mut pieces = Vec::from_iter([before, new, after].into_iter().flatten());
        pieces.dedup_by(|next, kept| {
            let joins = kept.takes(next);
            if joins {
                (kept.last, kept.at_ms) = (next.last, kept.at_ms.max(next.at_ms));
            }
            joins
        });
        self.all.splice(from..to, pieces);
    }

    /// The stored form: variable-length numbers, of which offsets and times count from those of the previous mark.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut bytes, mut next, mut at_ms) = (Vec::new(), 0, 0);
        let mut write = |number: i64| {
            let mut rest = (number << 1 ^ number >> 63).cast_unsigned();
            while rest >= 0x80 {
                bytes.push(rest as u8 | 0x80);
                rest >>= 7;
            }
            bytes.push(rest as u8);
        };
        write(self.forgotten);
        for mark in &self.all {
            [
                mark.first - next,
                mark.last - mark.first,
                i64::from(mark.deliveries) * 4 + mark.fate as i64,
                mark.at_ms - at_ms,
            ]
            .into_iter()
            .for_each(&mut write);
            (next, at_ms) = (mark.last + 1, mark.at_ms);
        }
        bytes
    }

    /// The reverse of [`Self::encode`]. `None` for no bytes, and for invalid ones.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let read = |bytes: &mut &[u8]| {
            let end = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
            let number = bytes
                .split_off(..=end)?
                .iter()
                .rev()
                .fold(0, |sum: u64, byte| sum << 7 | u64::from(byte & 0x7f));
            Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
        };
        // No sum of them overflows.
        let add =
            |base: i64, more: i64| base.checked_add(more).filter(|sum| (0..1 << 60).contains(sum));
        let (mut marks, mut next, mut at_ms) =
            (Self { all: Vec::new(), forgotten: add(0, read(&mut bytes)?)? }, 0, 0);
        while !bytes.is_empty() {
            let first = add(next, add(0, read(&mut bytes)?)?)?;
            let (last, both) =
                (add(first, add(0, read(&mut bytes)?)?)?, add(0, read(&mut bytes)?)?);
            (next, at_ms) = (last + 1, add(at_ms, read(&mut bytes)?)?);
            let fate = *[Fate::Cleared, Fate::Waiting, Fate::Failed].get((both % 4) as usize)?;
            marks.all.push(Mark {
                first,
                last,
                fate,
                deliveries: (both / 4).try_into().ok()?,
                at_ms,
            });
        }
        Some(marks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_pause_repeats() {
        let pauses = Pauses::parse("500, 30S,10 m").unwrap();
        assert_eq!(
            [1, 2, 3, 9].map(|count| pauses.after_ms(count).unwrap()),
            [500, 30_000, 600_000, 600_000]
        );
        assert_eq!(Pauses::parse("").unwrap().after_ms(1), None);
        for invalid in ["soon", "-1s", "1.5s", "25d", "1s;2s", &"1,".repeat(25)] {
            assert!(Pauses::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_mark_replaces_what_it_covers_and_survives_its_encoding() {
        let failed =
            |first, last, at_ms| Mark { first, last, fate: Fate::Failed, deliveries: 5, at_ms };
        let mut marks = Marks { forgotten: 3, ..Marks::default() };
        let waiting = Mark { fate: Fate::Waiting, ..failed(8, 20, 1) };
        for mark in [failed(0, 4, 1_800_000_000_000), failed(5, 9, 7), Mark::cleared(2, 2), waiting]
        {
            marks.set(mark);
        }
        assert_eq!(
            marks.all(),
            [failed(0, 1, 1_800_000_000_000), failed(3, 7, 1_800_000_000_000), waiting]
        );
        let bytes = marks.encode();
        assert_eq!(Marks::decode(&bytes), Some(marks));
        assert_eq!(
            [&bytes[..bytes.len() - 1], &[], &[0xff; 30]].map(Marks::decode),
            [None, None, None]
        );
    }
}

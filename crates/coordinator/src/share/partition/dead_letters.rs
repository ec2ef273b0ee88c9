//! Records that go to the dead letter topic of the group (KIP-1191).
//!
//! In Kafka a record is archived even if its dead letter could not be written. Here it stays until it
//! is written, also after a leader change.

use kalda_model::Offset;

use super::runs::State;
use super::{SharePartition, ShareSettings};

/// Records for the dead letter topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeadLetters {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// How often the records were delivered.
    pub deliveries: i16,
}

impl DeadLetters {
    fn count(&self) -> i64 {
        self.last.0 - self.first.0 + 1
    }

    /// Divides letters into two parts of about the same size. `None` if there is only one letter.
    #[must_use]
    pub fn halves(letters: &[Self]) -> Option<(Vec<Self>, Vec<Self>)> {
        let mut left = letters.iter().map(Self::count).sum::<i64>() / 2;
        if left == 0 {
            return None;
        }
        let (mut first, mut second) = (Vec::new(), Vec::new());
        for letters in letters {
            let taken = left.min(letters.count());
            left -= taken;
            if taken > 0 {
                first.push(Self { last: letters.first.plus(taken - 1), ..*letters });
            }
            if taken < letters.count() {
                second.push(Self { first: letters.first.plus(taken), ..*letters });
            }
        }
        Some((first, second))
    }
}

impl SharePartition {
    /// Whether there may be records for the dead letter topic.
    #[must_use]
    pub fn has_archiving(&self) -> bool {
        self.has_archiving
    }

    /// Up to `max` records that must be written to the dead letter topic next.
    pub fn dead_letters(&mut self, settings: &ShareSettings, max: i64) -> Vec<DeadLetters> {
        if !self.has_archiving {
            return Vec::new();
        }
        let mut left = max;
        let mut letters = Vec::new();
        for (first, run) in self.runs.iter().filter(|(_, run)| run.state == State::Archiving) {
            if left <= 0 {
                return letters;
            }
            let last = run.last.min(first.plus(left - 1));
            left -= last.0 - first.0 + 1;
            letters.push(DeadLetters { first, last, deliveries: run.deliveries });
        }
        self.has_archiving = !letters.is_empty();
        if !settings.has_dead_letters {
            // The group no longer has a dead letter topic.
            for DeadLetters { first, last, .. } in letters.drain(..) {
                self.runs.update(first, last, |_, run| run.state = State::Failing);
                self.unwritten.push((first, last));
            }
        }
        letters
    }

    /// Called when records are in the dead letter topic.
    pub fn on_dead_letters(&mut self, written: &DeadLetters) {
        self.runs.update(written.first.max(self.start), written.last, |_, run| {
            if run.state == State::Archiving {
                run.state = State::Done;
            }
        });
        self.unwritten.push((written.first, written.last));
        self.advance_start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letters(ranges: &[(i64, i64)]) -> Vec<DeadLetters> {
        let letters = |(first, last): &(i64, i64)| DeadLetters {
            first: Offset(*first),
            last: Offset(*last),
            deliveries: 1,
        };
        ranges.iter().map(letters).collect()
    }

    #[test]
    fn letters_are_divided_down_to_one() {
        let halves = DeadLetters::halves(&letters(&[(0, 4), (7, 7), (9, 10)]));
        assert_eq!(halves, Some((letters(&[(0, 3)]), letters(&[(4, 4), (7, 7), (9, 10)]))));
        let halves = DeadLetters::halves(&letters(&[(3, 3), (5, 5)]));
        assert_eq!(halves, Some((letters(&[(3, 3)]), letters(&[(5, 5)]))));
        assert_eq!(DeadLetters::halves(&letters(&[(3, 3)])), None);
    }
}

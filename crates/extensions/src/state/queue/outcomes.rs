//! How the last attempts of jobs have ended, as far as their marks do not say.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The most ranges with a reason. Those with the lowest offsets give way.
const REASONS_MAX: usize = 1_000;

/// A longer reason is cut.
const REASON_BYTES_MAX: usize = 200;

/// The reasons that the broker gives.
pub mod reason {
    /// A worker has rejected the job, and has not said why.
    pub const REJECTED: &str = "rejected";
    /// A worker has released the job in its last attempt, and has not said why.
    pub const RELEASED: &str = "released";
    /// The last attempt took too long.
    pub const LOCK_EXPIRED: &str = "lock expired";
    /// The worker of the last attempt has ended without an acknowledgement.
    pub const WORKER_LOST: &str = "worker lost";
    /// The topic has lost the job before it was finished.
    pub const DELETED: &str = "deleted from the topic";
}

/// The outcomes in one share partition, or changes of them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Outcomes {
    /// Why records have failed: the first offset of each range, with its last offset and the text.
    reasons: BTreeMap<i64, (i64, String)>,
    /// The end of the longest delay that a worker has chosen, in milliseconds since 1970.
    pub delayed_until_ms: i64,
}

impl Outcomes {
    /// Why this record has failed, if that is known.
    #[must_use]
    pub fn reason(&self, offset: i64) -> Option<&str> {
        self.within(offset, offset).next().map(|(.., text)| text)
    }

    /// The reasons from `first` to `last`, cut at both ends.
    pub fn within(&self, first: i64, last: i64) -> impl Iterator<Item = (i64, i64, &str)> {
        let from = self.reasons.range(..=first).next_back().map_or(first, |(from, _)| *from);
        let ranges = self.reasons.range(from..).take_while(move |(from, _)| **from <= last);
        let cut =
            ranges.map(move |(from, (to, text))| (first.max(*from), last.min(*to), text.as_str()));
        cut.filter(|(from, to, _)| from <= to)
    }

    /// Gives these records a reason. Control characters become spaces.
    pub fn set(&mut self, mut first: i64, last: i64, text: &str) {
        let text =
            text[..text.floor_char_boundary(REASON_BYTES_MAX)].replace(char::is_control, " ");
        self.clear(first, last);
        // A broken worker needs one entry.
        if let Some((from, (to, before))) = self.reasons.range(..first).next_back()
            && *to == first - 1
            && *before == text
        {
            first = *from;
        }
        self.reasons.insert(first, (last, text));
        while self.reasons.len() > REASONS_MAX {
            self.reasons.pop_first();
        }
    }

    /// Removes the reasons of these records.
    pub fn clear(&mut self, first: i64, last: i64) {
        while let Some((&from, (to, _))) = self.reasons.range(..=last).next_back()
            && *to >= first
            && let Some((to, text)) = self.reasons.remove(&from)
        {
            self.reasons.extend((from < first).then(|| (from, (first - 1, text.clone()))));
            self.reasons.extend((to > last).then(|| (last + 1, (to, text))));
        }
    }

    /// Applies changes.
    pub fn add(&mut self, changes: &Self) {
        changes.within(0, i64::MAX - 1).for_each(|(first, last, text)| self.set(first, last, text));
        self.delayed_until_ms = self.delayed_until_ms.max(changes.delayed_until_ms);
    }

    /// The most memory that it points to.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.reasons.len() * (REASON_BYTES_MAX + 2 * size_of::<(i64, i64, String)>())
    }

    /// The stored form. It is empty if there is nothing to say.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        if *self == Self::default() {
            Vec::new()
        } else {
            serde_json::json!(self).to_string().into()
        }
    }

    /// The reverse of [`Self::encode`]. No delivery depends on a reason, so invalid bytes count as none.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        let mut bounded = Self::default();
        if !bytes.is_empty() {
            bounded.add(&serde_json::from_slice(bytes).unwrap_or_default());
        }
        bounded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_replaces_those_that_it_overlaps_and_joins_its_like() {
        let mut outcomes = Outcomes::default();
        outcomes.set(0, 4, "a");
        outcomes.set(5, 9, "a");
        outcomes.set(3, 3, "two\nlines");
        outcomes.clear(8, 20);
        assert_eq!(
            Vec::from_iter(outcomes.within(1, 99)),
            [(1, 2, "a"), (3, 3, "two lines"), (4, 7, "a")]
        );
        assert_eq!((outcomes.reason(7), outcomes.reason(8)), (Some("a"), None));
        assert_eq!(Outcomes::decode(&outcomes.encode()), outcomes);
        assert!(Outcomes::default().encode().is_empty());
    }

    #[test]
    fn texts_and_their_number_are_bounded() {
        let mut outcomes = Outcomes::default();
        (0..2_000).for_each(|at| outcomes.set(2 * at, 2 * at, &"€".repeat(100)));
        assert_eq!(outcomes.within(0, i64::MAX).count(), REASONS_MAX);
        assert_eq!((outcomes.reason(0), outcomes.reason(3_998).map(str::len)), (None, Some(198)));
    }
}

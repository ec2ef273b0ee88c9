//! The offsets that a copier still needs, and for which compaction waits. They are notes on broker -1.

use std::collections::BTreeMap;

use kalda_model::TopicId;
use serde::{Deserialize, Serialize};

/// The setting with which a broker sends a [`StoredHold`] to the controller. The name of each note begins with it.
pub const NOTE: &str = "compaction.hold";
/// So many partitions fit into a metadata record, even if each is of another topic.
pub const PARTITIONS_MAX: usize = 500;
/// The longest time for which a hold lasts without a renewal.
pub const DURATION_MS_MAX: i64 = 86_400_000;

/// The offset in a hold that an operator has released.
pub const RELEASED: i64 = i64::MAX;

/// No partition has this index. In its place a mirror notes how far it has followed the [erasures](super::ledger) in a topic.
pub const ERASURES: i32 = -1;

/// What a copier needs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hold {
    /// The name of the copier.
    pub copier: String,
    /// A copier with more than [`PARTITIONS_MAX`] has several holds.
    pub part: usize,
    /// It expires after this time.
    pub duration_ms: i64,
    /// The first needed offset, by topic id and partition. A hold without any is released.
    pub offsets: BTreeMap<String, BTreeMap<i32, i64>>,
}

/// A hold that a broker has accepted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredHold {
    /// Only this principal can change it. Empty for brokers, which take over each other's work.
    pub principal: String,
    /// The time on that broker's clock.
    pub renewed_ms: i64,
    /// What the copier has sent.
    pub hold: Hold,
}

/// The name of the copier that writes the table of this topic or view.
#[must_use]
pub fn table_writer(topic: TopicId) -> String {
    format!("table-{topic}")
}

/// The beginning of the name under which brokers hold the jobs of a queue. Retention obeys these holds too.
pub const QUEUE_PREFIX: &str = "queue-";

impl StoredHold {
    /// The queue for which a broker has stated this hold.
    #[must_use]
    pub fn queue(&self) -> Option<&str> {
        self.hold.copier.strip_prefix(QUEUE_PREFIX).filter(|_| self.principal.is_empty())
    }

    /// `None` for another note.
    #[must_use]
    pub fn parse(name: &str, text: &str) -> Option<Self> {
        name.starts_with(NOTE).then(|| serde_json::from_str(text).ok())?
    }

    /// The name of its note.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{NOTE} {} {:?} {}", self.hold.part, self.hold.copier, self.principal)
    }

    /// The value of its note.
    #[must_use]
    pub fn text(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// When it expires.
    #[must_use]
    pub fn until_ms(&self) -> i64 {
        self.renewed_ms.saturating_add(self.hold.duration_ms.min(DURATION_MS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use kalda_model::Uuid;

    use super::*;

    #[test]
    fn the_largest_hold_fits_into_a_record() {
        let topic = |id| (Uuid(id as u128).to_string(), [(i32::MAX, i64::MAX)].into());
        let offsets = (0..PARTITIONS_MAX).map(topic).collect();
        let hold = Hold { copier: "c".repeat(100), part: 0, duration_ms: i64::MAX, offsets };
        let stored = StoredHold { principal: "p".repeat(1000), renewed_ms: 1, hold };
        assert!(i16::try_from(stored.text().len()).is_ok());
        assert_eq!(stored.until_ms(), DURATION_MS_MAX + 1);
        assert_eq!(StoredHold::parse(&stored.name(), &stored.text()), Some(stored));
    }
}

//! Which records to read, and the offsets that follow from that. Pure.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::ConsumedRecord;

use super::{Gap, Position};
use crate::RecordFilter;
use crate::schemas::Schemas;

/// The first offset of each partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    /// The first record, or the first one since [`Selection::since_ms`].
    Beginning,
    /// This offset, or the end if that comes first.
    Offset(i64),
    /// So many offsets before the end.
    BeforeEnd(i64),
    /// Where an earlier read has ended. Other partitions start at their beginning.
    Position(Position),
}

/// The first offset of each partition that is not read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The end when the read begins.
    Now,
    /// This offset, or that end if it comes first.
    Offset(i64),
    /// The reader waits for new records and new partitions.
    Never,
}

/// The keys of the wanted records. The indexes of the leaders find them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Keys {
    /// Also records without a key.
    All,
    /// A key as a user sees it, in all its [spellings](crate::keys).
    Shown(String),
    /// Each of these.
    Exactly(Vec<Vec<u8>>),
}

impl From<Option<&str>> for Keys {
    fn from(shown: Option<&str>) -> Self {
        shown.map_or(Self::All, |text| Self::Shown(text.to_owned()))
    }
}

/// Records of one topic.
#[derive(Debug)]
pub struct Selection {
    /// Its name.
    pub topic: String,
    /// The only partition to read.
    pub partition: Option<i32>,
    /// Where to start.
    pub start: Start,
    /// Where to end.
    pub end: End,
    /// Leaves out records with an earlier timestamp, wherever they are.
    pub since_ms: Option<i64>,
    /// Leaves out records with this timestamp or a later one. No index knows where the last earlier one is.
    pub until_ms: Option<i64>,
    /// Leaves out records with another key.
    pub keys: Keys,
    /// Leaves out records that do not match.
    pub filter: RecordFilter,
    /// For the keys and the filter.
    pub schemas: Arc<Schemas>,
    /// Whether to load the schemas of the records even without a filter.
    pub loads_schemas: bool,
    /// How long to wait for a partition to get a leader.
    pub patience: Duration,
    /// In place of the client's `isolation.level`.
    pub isolation_level: Option<&'static str>,
}

impl Selection {
    /// All records that the topic has now.
    #[must_use]
    pub fn of(topic: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            partition: None,
            start: Start::Beginning,
            end: End::Now,
            since_ms: None,
            until_ms: None,
            keys: Keys::All,
            filter: RecordFilter::default(),
            schemas: Arc::default(),
            loads_schemas: false,
            isolation_level: None,
            // Longer than the controller needs to replace a frozen leader.
            patience: Duration::from_secs(30),
        }
    }

    /// Whether only some records between start and end are wanted, apart from their time.
    #[must_use]
    pub fn is_search(&self) -> bool {
        self.keys != Keys::All || !self.filter.is_empty()
    }

    pub(super) fn has_time_and_key(&self, record: &ConsumedRecord) -> bool {
        let is_its = |key: &Vec<u8>| record.key.as_deref() == Some(key);
        self.since_ms.is_none_or(|since| record.timestamp >= since)
            && self.until_ms.is_none_or(|until| record.timestamp < until)
            && match &self.keys {
                Keys::All | Keys::Shown(_) => true,
                Keys::Exactly(keys) => keys.iter().any(is_its),
            }
    }
}

impl Start {
    /// The first offset to read in a partition whose log has the offsets `log`, and what the log lacks of the wanted
    /// records. No record before `recent` is young enough.
    pub(super) fn within(
        &self,
        partition: i32,
        log: Range<i64>,
        recent: i64,
    ) -> (i64, Option<Gap>) {
        let wanted = match self {
            Self::Beginning | Self::Offset(0) => None,
            Self::Offset(offset) => Some(log.end.min(*offset)),
            Self::BeforeEnd(count) => Some(log.end.saturating_sub(*count).max(log.start)),
            Self::Position(position) => position.offsets.get(&partition).copied(),
        };
        let (first, gap) = match wanted {
            None => (log.start, None),
            Some(Position::UNKNOWN_END) => {
                (log.end, Some(Gap::JoinedLate { partition, from: log.end }))
            }
            Some(wanted) if wanted < log.start => {
                (log.start, Some(Gap::Deleted { partition, offsets: wanted..log.start }))
            }
            // New records have taken the place of lost ones, so only the whole log is sure to have them.
            Some(wanted) if wanted > log.end => {
                (log.start, Some(Gap::Truncated { partition, from: log.end }))
            }
            Some(wanted) => (wanted, None),
        };
        (first.max(recent), gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_outside_the_log_is_a_gap_if_the_reader_has_named_it() {
        let position = |text: &str| Start::Position(text.parse().unwrap());
        let deleted = Some(Gap::Deleted { partition: 0, offsets: 4..10 });
        for (start, recent, expected) in [
            (Start::Beginning, 0, (10, None)),
            (Start::Beginning, 15, (15, None)),
            (Start::Offset(0), 0, (10, None)),
            (Start::Offset(4), 0, (10, deleted.clone())),
            (Start::Offset(99), 0, (20, None)),
            (Start::BeforeEnd(3), 0, (17, None)),
            (Start::BeforeEnd(99), 0, (10, None)),
            (position("0:4"), 0, (10, deleted)),
            (position("0:20"), 15, (20, None)),
            (position("0:21"), 0, (10, Some(Gap::Truncated { partition: 0, from: 20 }))),
            (position("0:-1"), 0, (20, Some(Gap::JoinedLate { partition: 0, from: 20 }))),
            (position("1:4"), 0, (10, None)),
        ] {
            assert_eq!(start.within(0, 10..20, recent), expected, "{start:?}");
        }
    }
}

//! The lag of a group: the records that it still has to read. Pure.
//!
//! Kalda's commands, the console and the broker's metrics all count with this. Kafka's tools and metrics keep
//! Kafka's definition, the end minus the committed offset.

use std::ops::Range;

/// The group setting that says where a share group starts.
pub const SHARE_RESET: &str = "share.auto.offset.reset";

/// Where a group continues in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// At a committed offset, or at the start offset of a share group.
    At {
        /// The first unfinished record.
        offset: i64,
        /// The later records that a share group has finished.
        finished: i64,
    },
    /// At the first record.
    First,
    /// With the next record that is written.
    End,
}

impl Next {
    /// For a consumer or streams group. No broker knows its `auto.offset.reset`, so without a commit all records count.
    #[must_use]
    pub fn of_commit(offset: Option<i64>) -> Self {
        offset.map_or(Self::First, |offset| Self::At { offset, finished: 0 })
    }

    /// For a share group that has not fetched from the partition yet, by its [`SHARE_RESET`]. `None` for a duration,
    /// which counts from the first fetch.
    #[must_use]
    pub fn of_share_reset(reset: &str) -> Option<Self> {
        match &*reset.trim().to_ascii_lowercase() {
            "latest" => Some(Self::End),
            "earliest" => Some(Self::First),
            _ => None,
        }
    }

    /// The offset of the next record in a log with these offsets.
    #[must_use]
    pub fn offset(self, log: &Range<i64>) -> i64 {
        match self {
            Self::At { offset, .. } => offset.max(log.start),
            Self::First => log.start,
            Self::End => log.end,
        }
    }

    /// The records to read in a log with these offsets. Deleted records do not count.
    #[must_use]
    pub fn lag(self, log: &Range<i64>) -> i64 {
        let passed = match self {
            Self::At { offset, finished } => offset.saturating_add(finished),
            Self::First | Self::End => self.offset(log),
        };
        (log.end - passed.max(log.start)).max(0)
    }
}

/// The lag of a group in several partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Total {
    /// The sum of the known lags.
    pub at_least: i64,
    /// The number of partitions whose lag is unknown.
    pub unknown: usize,
    known: usize,
}

impl Total {
    /// The lag, unless a part is unknown: a smaller number would look like progress. A group without any
    /// partition is not up to date either.
    #[must_use]
    pub fn exact(self) -> Option<i64> {
        (self.known > 0 && self.unknown == 0).then_some(self.at_least)
    }
}

impl FromIterator<Option<i64>> for Total {
    fn from_iter<I: IntoIterator<Item = Option<i64>>>(lags: I) -> Self {
        lags.into_iter().fold(Self::default(), |total, lag| match lag {
            Some(lag) => Self {
                at_least: total.at_least.saturating_add(lag),
                known: total.known + 1,
                ..total
            },
            None => Self { unknown: total.unknown + 1, ..total },
        })
    }
}

/// The limits that a group has set for its lag. They replace the built-in ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Threshold {
    /// For the records in all its partitions.
    pub records: Option<i64>,
    /// For the age of the oldest of them.
    pub ms: Option<i64>,
}

impl Threshold {
    /// The group setting for [`Self::records`].
    pub const RECORDS: &str = "kalda.lag.alert.records";
    /// The group setting for [`Self::ms`].
    pub const MS: &str = "kalda.lag.alert.ms";
    /// How long a group without a threshold may be behind.
    pub const DEFAULT_MS: i64 = 300_000;

    /// From the settings of a group.
    #[must_use]
    pub fn of<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Self {
        let number = |name| setting(name)?.trim().parse().ok();
        Self { records: number(Self::RECORDS), ms: number(Self::MS) }
    }

    /// Whether the group has set a limit.
    #[must_use]
    pub fn is_set(self) -> bool {
        self != Self::default()
    }

    /// The limit for the records, if a part of the lag is enough to exceed it.
    #[must_use]
    pub fn exceeded_by(self, lag: Total) -> Option<i64> {
        self.records.filter(|records| lag.at_least > *records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_counts_the_records_that_exist_and_are_unread() {
        let shared = |offset, finished| Next::At { offset, finished };
        for (next, lag) in [
            (Next::of_commit(None), 90),
            (Next::of_commit(Some(40)), 60),
            (Next::of_commit(Some(3)), 90),
            (Next::of_commit(Some(i64::MAX)), 0),
            (shared(40, 5), 55),
            (shared(3, 5), 90),
            (Next::of_share_reset("earliest").unwrap(), 90),
            (Next::of_share_reset("latest").unwrap(), 0),
        ] {
            assert_eq!(next.lag(&(10..100)), lag, "{next:?}");
        }
        assert_eq!(Next::of_share_reset("by_duration:PT1H"), None);
    }

    #[test]
    fn a_total_with_an_unknown_part_is_unknown() {
        assert_eq!(Total::from_iter([Some(2), Some(0)]).exact(), Some(2));
        assert_eq!(Total::from_iter([]).exact(), None);
        let partial = Total::from_iter([Some(2), None]);
        assert_eq!((partial.exact(), partial.at_least), (None, 2));
        assert_eq!(Threshold { records: Some(1), ms: None }.exceeded_by(partial), Some(1));
    }
}

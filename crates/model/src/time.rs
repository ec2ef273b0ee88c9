//! Points in time. The two clocks have types of their own, because a time of one means nothing on
//! the other.

use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

/// A time of the wall clock: milliseconds since 1970-01-01 UTC. For timestamps that are stored or
/// sent. The clock may be set forward or back, so it must not measure intervals.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WallMs(pub i64);

/// A time of the monotonic clock: milliseconds since a moment that differs for each process. For
/// intervals and timeouts. Never goes back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct MonotonicMs(pub i64);

impl WallMs {
    /// `yyyy-MM-dd HH:mm:ss,SSS` in UTC, as in the log files of Apache Kafka.
    #[must_use]
    pub fn as_text(self) -> String {
        let (days, of_day) = (self.0.div_euclid(86_400_000), self.0.rem_euclid(86_400_000));
        let (year, month, day) = civil(days);
        let (hours, minutes) = (of_day / 3_600_000, of_day / 60_000 % 60);
        let (seconds, millis) = (of_day / 1000 % 60, of_day % 1000);
        format!("{year:04}-{month:02}-{day:02} {hours:02}:{minutes:02}:{seconds:02},{millis:03}")
    }

    /// The form of RFC 3339, such as `2026-12-24T10:00:00.000Z`.
    #[must_use]
    pub fn as_rfc3339(self) -> String {
        self.as_text().replace(' ', "T").replace(',', ".") + "Z"
    }
}

/// The date `days` after 1970-01-01 (Howard Hinnant's `civil_from_days`).
fn civil(days: i64) -> (i64, i64, i64) {
    let z = days + 719_468;
    let (era, of_era) = (z.div_euclid(146_097), z.rem_euclid(146_097));
    let year_of_era = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * of_year + 2) / 153;
    let day = of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

/// The days from 1970-01-01 to a year, month and day (Howard Hinnant's `days_from_civil`).
#[must_use]
pub fn days_since_1970([year, month, day]: [i64; 3]) -> i64 {
    // Years that begin in March have the leap day at their end.
    let year = if month <= 2 { year - 1 } else { year };
    let (era, of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let of_year = (153 * (if month > 2 { month - 3 } else { month + 9 }) + 2) / 5 + day - 1;
    era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
}

impl MonotonicMs {
    /// A time that never comes.
    pub const NEVER: Self = Self(i64::MAX);

    /// The time from now until this moment; zero if it has passed.
    #[must_use]
    pub fn after(self, now: Self) -> Duration {
        Duration::from_millis(u64::try_from(self - now).unwrap_or(0))
    }
}

/// Adds and subtracts milliseconds. The results stay within the range of the type, so a time that
/// is too far away is one that never comes.
macro_rules! arithmetic {
    ($time:ident) => {
        impl Add<i64> for $time {
            type Output = Self;

            fn add(self, ms: i64) -> Self {
                Self(self.0.saturating_add(ms))
            }
        }

        impl AddAssign<i64> for $time {
            fn add_assign(&mut self, ms: i64) {
                *self = *self + ms;
            }
        }

        impl Add<Duration> for $time {
            type Output = Self;

            fn add(self, duration: Duration) -> Self {
                self + i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
            }
        }

        impl Sub<i64> for $time {
            type Output = Self;

            fn sub(self, ms: i64) -> Self {
                Self(self.0.saturating_sub(ms))
            }
        }

        impl Sub for $time {
            type Output = i64;

            fn sub(self, earlier: Self) -> i64 {
                self.0.saturating_sub(earlier.0)
            }
        }
    };
}

arithmetic!(WallMs);
arithmetic!(MonotonicMs);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_stay_within_their_range() {
        let now = MonotonicMs(5);
        assert_eq!((now + i64::MAX, now + Duration::MAX), (MonotonicMs::NEVER, MonotonicMs::NEVER));
        assert_eq!((now + Duration::from_secs(1)) - now, 1000);
        assert_eq!((now + 7).after(now), Duration::from_millis(7));
        assert_eq!((now - 7).after(now), Duration::ZERO);
    }

    #[test]
    fn dates_match_log4j() {
        let text = |ms| WallMs(ms).as_text();
        assert_eq!(text(0), "1970-01-01 00:00:00,000");
        assert_eq!(text(1_795_217_030_755), "2026-11-20 23:23:50,755");
        assert_eq!(text(951_782_399_999), "2000-02-28 23:59:59,999");
        assert_eq!(text(951_782_400_000), "2000-02-29 00:00:00,000");
    }
}

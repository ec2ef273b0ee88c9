//! When a disk will be full, from the growth of its logs and their retention. Pure.
//!
//! Each log goes on at its measured rate, until retention deletes as much as arrives. Segments go as a whole, so its size
//! then is a sawtooth, whose phase follows from the active segment.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_extensions::calls::forecast::{Forecast, HORIZON_MS, KNOWN_MS_MIN};
use kalda_model::TopicId;

const DAY_MS: i64 = 86_400_000;
/// The rate of one or two days evens out the hours of a day. That of the last hour shows a sudden flood.
const PERIODS_MS: [i64; 2] = [DAY_MS, KNOWN_MS_MIN];
/// The forecast tries times that are so much apart.
const STEP: f64 = 1.05;
const FIRST_STEP_MS: f64 = 60_000.0;
/// The most topics in a forecast.
const NAMED_MAX: usize = 5;

/// A log directory at one moment.
#[derive(Debug)]
pub(super) struct Disk {
    pub(super) used: u64,
    /// What it can take until it refuses producers.
    pub(super) spare: u64,
    /// `log.retention.total.bytes`.
    pub(super) logs_max: Option<u64>,
    pub(super) logs: Vec<Log>,
}

/// A replica at one moment.
#[derive(Clone, Debug)]
pub(super) struct Log {
    pub(super) topic: Arc<str>,
    pub(super) key: (TopicId, i32),
    pub(super) size: u64,
    pub(super) active_size: u64,
    /// The offsets in its segments.
    pub(super) offsets: std::ops::Range<i64>,
    /// A replica that catches up grows faster than its topic.
    pub(super) is_in_sync: bool,
    /// Then only its net growth is known.
    pub(super) is_compacted: bool,
    pub(super) retention_ms: Option<i64>,
    pub(super) retention_bytes: Option<i64>,
    pub(super) segment_ms: i64,
    pub(super) segment_bytes: u64,
}

/// What a directory has measured.
#[derive(Debug, Default)]
pub(super) struct Growth {
    logs: BTreeMap<(TopicId, i32), Measured>,
    /// The used bytes at the last look, and the growth that no log explains.
    other: Option<(u64, Measured)>,
    /// The largest growth of those files between two looks, and when it was.
    step: (f64, i64),
}

/// A count of bytes that grows, with its earlier values.
#[derive(Clone, Copy, Debug)]
struct Measured {
    bytes: f64,
    size: u64,
    end: i64,
    /// For each period, two times with the count at each. The newer one replaces the older when it is a period old.
    earlier: [[(i64, f64); 2]; 2],
}

impl Measured {
    fn new(now_ms: i64, size: u64, end: i64) -> Self {
        Self { bytes: 0.0, size, end, earlier: [[(now_ms, 0.0); 2]; 2] }
    }

    fn add(&mut self, bytes: f64, now_ms: i64) {
        self.bytes += bytes;
        for (earlier, period_ms) in self.earlier.iter_mut().zip(PERIODS_MS) {
            if now_ms - earlier[1].0 >= period_ms {
                *earlier = [earlier[1], (now_ms, self.bytes)];
            }
        }
    }

    /// Bytes per millisecond. The first seconds of a new log say little about a week.
    fn rate(&self, period: usize, now_ms: i64) -> f64 {
        let (at_ms, bytes) = self.earlier[period][0];
        (self.bytes - bytes).max(0.0) / (now_ms - at_ms).max(KNOWN_MS_MIN) as f64
    }
}

impl Growth {
    /// Measures the directory, and returns its forecast without the path.
    pub(super) fn look(&mut self, disk: &Disk, now_ms: i64) -> Forecast {
        let (mut before, mut of_logs) = (std::mem::take(&mut self.logs), 0.0);
        for log in &disk.logs {
            let known = before.remove(&log.key);
            of_logs += log.size as f64 - known.map_or(0.0, |known| known.size as f64);
            let new = Measured::new(now_ms, log.size, log.offsets.end);
            let mut known = known.filter(|_| log.is_in_sync).unwrap_or(new);
            known.add(log.added_since(&known), now_ms);
            self.logs.insert(log.key, Measured { size: log.size, end: log.offsets.end, ..known });
        }
        // The logs of a deleted topic stay for a while. They are no growth of other files.
        let mut other = Measured::new(now_ms, 0, 0);
        if let Some((used, known)) = self.other {
            other = known;
            let mut added = disk.used as f64 - used as f64 - of_logs;
            if now_ms - self.step.1 >= DAY_MS {
                self.step = (0.0, now_ms);
            }
            // One new file is no rate, so the largest step of a day does not count.
            if added > self.step.0 {
                added = std::mem::replace(&mut self.step.0, added);
            }
            other.add(added, now_ms);
        }
        self.other = Some((disk.used, other));
        let [of_days, of_hour] = [0, 1].map(|period| self.forecast(disk, &other, period, now_ms));
        let is_sooner = |ms: i64| ms < of_days.full_in_ms.unwrap_or(DAY_MS).min(DAY_MS);
        if of_hour.full_in_ms.is_some_and(is_sooner) { of_hour } else { of_days }
    }

    fn forecast(&self, disk: &Disk, other: &Measured, period: usize, now_ms: i64) -> Forecast {
        let unknown =
            Forecast { known_ms: now_ms - other.earlier[period][0].0, ..Forecast::default() };
        if !unknown.is_known() {
            return unknown;
        }
        let rates = disk.logs.iter().map(|log| (log, self.logs[&log.key].rate(period, now_ms)));
        let growing = Vec::from_iter(rates.filter(|(_, rate)| *rate > 0.0));
        let sizes: u64 = disk.logs.iter().map(|log| log.size).sum();
        let room = disk.logs_max.map_or(f64::MAX, |max| max.saturating_sub(sizes) as f64);
        let other_rate = other.rate(period, now_ms);
        let added = |ms: f64| {
            let of_logs: f64 = growing.iter().map(|(log, rate)| log.added_in(ms, *rate)).sum();
            of_logs.min(room) + other_rate * ms
        };
        // Nothing can happen before the disk would be full without retention.
        let rate = growing.iter().map(|(_, rate)| rate).sum::<f64>() + other_rate;
        let first_ms = (disk.spare as f64 / rate).max(FIRST_STEP_MS);
        let mut times = std::iter::successors(Some(first_ms), |ms| Some(ms * STEP))
            .take_while(|ms| *ms <= HORIZON_MS as f64);
        let Some(ms) = times.find(|ms| rate > 0.0 && added(*ms) >= disk.spare as f64 - 1.0) else {
            return unknown;
        };
        let mut by_topic = BTreeMap::<&str, f64>::new();
        for (log, rate) in &growing {
            *by_topic.entry(&log.topic).or_default() += log.added_in(ms, *rate);
        }
        let mut topics = Vec::from_iter(
            by_topic.into_iter().map(|(name, bytes)| (name.to_owned(), bytes as u64)),
        );
        topics.retain(|(_, bytes)| *bytes > disk.spare / 20);
        topics.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        topics.truncate(NAMED_MAX);
        Forecast {
            full_in_ms: Some(ms as i64),
            topics,
            other_bytes: (other_rate * ms) as u64,
            ..unknown
        }
    }
}

impl Log {
    /// Retention may have deleted segments meanwhile, so the offsets tell how much was appended.
    fn added_since(&self, known: &Measured) -> f64 {
        if self.is_compacted {
            return self.size as f64 - known.size as f64;
        }
        let per_offset = self.size as f64 / (self.offsets.end - self.offsets.start).max(1) as f64;
        (self.offsets.end - known.end).max(0) as f64 * per_offset
    }

    /// How much larger the log will be in `ms`, at `rate` bytes per millisecond.
    fn added_in(&self, ms: f64, rate: f64) -> f64 {
        let by_time = self.retention_ms.map(|kept_ms| rate * kept_ms as f64);
        let Some(kept) = by_time
            .into_iter()
            .chain(self.retention_bytes.map(|bytes| bytes as f64))
            .reduce(f64::min)
        else {
            return rate * ms;
        };
        let segment = (self.segment_bytes as f64).min(rate * self.segment_ms as f64).max(1.0);
        let steady =
            |ms: f64| kept + (self.active_size as f64 + rate * ms - kept).rem_euclid(segment);
        // The records of a busier past stay until they are old enough.
        let size = self.size as f64;
        let surplus = if rate * ms < kept { (size - steady(0.0)).max(0.0) } else { 0.0 };
        (rate * ms).min(steady(ms) + surplus - size)
    }
}

#[cfg(test)]
mod tests {
    use kalda_model::Uuid;

    use super::*;

    const HOUR_MS: i64 = DAY_MS / 24;
    const GB: u64 = 1_000_000_000;

    /// A log that gets one gigabyte a day, in records of a kilobyte and segments of a tenth, and has lost none yet.
    fn log(at_ms: i64, retention_days: Option<i64>) -> Log {
        let size = (GB as f64 * at_ms as f64 / DAY_MS as f64) as u64;
        Log {
            topic: "orders".into(),
            key: (Uuid::ONE, 0),
            size,
            active_size: size % (GB / 10),
            offsets: 0..(size / 1_000) as i64,
            is_in_sync: true,
            is_compacted: false,
            retention_ms: retention_days.map(|days| days * DAY_MS),
            retention_bytes: None,
            segment_ms: 7 * DAY_MS,
            segment_bytes: GB / 10,
        }
    }

    /// The forecast after a look every minute at a disk of five gigabytes, with its logs and other bytes at each time.
    fn after(hours: f64, at: impl Fn(i64) -> (Vec<Log>, u64)) -> Forecast {
        let mut growth = Growth::default();
        let look = |now_ms| {
            let (logs, other) = at(now_ms);
            let used = logs.iter().map(|log| log.size).sum::<u64>() + other;
            growth.look(&Disk { used, spare: 5 * GB - used, logs_max: None, logs }, now_ms)
        };
        (0..=(hours * HOUR_MS as f64) as i64)
            .step_by(60_000)
            .map(look)
            .reduce(|_, last| last)
            .unwrap()
    }

    fn hours(forecast: &Forecast) -> Option<i64> {
        forecast.full_in_ms.map(|ms| (ms + HOUR_MS / 2) / HOUR_MS)
    }

    #[test]
    fn a_young_broker_says_that_it_knows_too_little() {
        let forecast = after(0.4, |ms| (vec![log(ms, None)], 0));
        assert_eq!(forecast.to_string(), "has no forecast until its broker has run for 30 min");
    }

    #[test]
    fn a_disk_is_full_only_if_the_retention_keeps_more_than_fits() {
        let forecast = after(24.0, |ms| (vec![log(ms, Some(7))], 0));
        assert_eq!(
            (hours(&forecast), &*forecast.topics[0].0, forecast.other_bytes),
            (Some(96), "orders", 0)
        );
        assert!(forecast.is_warning());
        let forecast = after(24.0, |ms| (vec![log(ms, Some(4))], 0));
        assert_eq!(
            forecast.to_string(),
            "lasts more than 30 days, if it grows as in the last 24 h"
        );
        let limited = |ms| (vec![Log { retention_bytes: Some(4 * GB as i64), ..log(ms, None) }], 0);
        assert_eq!(hours(&after(24.0, limited)), None);
    }

    #[test]
    fn a_segment_stays_until_its_last_record_is_old() {
        let whole =
            |ms| Log { segment_bytes: 2 * GB, active_size: log(ms, None).size, ..log(ms, Some(4)) };
        assert_eq!(hours(&after(24.0, |ms| (vec![whole(ms)], 0))), Some(96));
    }

    #[test]
    fn other_files_count_but_the_kept_logs_of_a_deleted_topic_do_not() {
        let forecast = after(24.0, |ms| (Vec::new(), log(ms, None).size));
        assert_eq!((hours(&forecast), forecast.other_bytes.div_ceil(10_000_000)), (Some(96), 400));
        let reserve = |ms| (Vec::new(), if ms > 0 { GB } else { 0 });
        assert_eq!(hours(&after(0.6, reserve)), None);
        let large = Log { size: 3 * GB, ..log(0, None) };
        let deleted =
            |ms| if ms < HOUR_MS { (vec![large.clone()], 0) } else { (Vec::new(), 3 * GB) };
        assert_eq!(hours(&after(2.0, deleted)), None);
    }

    #[test]
    fn a_sudden_flood_counts_but_a_replica_that_catches_up_does_not() {
        let flood = |ms: i64| log((ms - 23 * HOUR_MS).max(0) * 24, None);
        assert_eq!(hours(&after(24.0, |ms| (vec![flood(ms)], 0))), Some(4));
        assert_eq!(
            hours(&after(24.0, |ms| (vec![Log { is_in_sync: false, ..flood(ms) }], 0))),
            None
        );
    }
}

//! How many jobs of a queue a worker gets at a time, and how long it may keep them.
//!
//! Clients fetch hundreds of records and acknowledge them together, so a broker sees no progress within a fetch. A
//! worker therefore begins with one job, and then gets as many as it has lately finished in a second.

use std::collections::BTreeMap;

use kalda_model::{MonotonicMs, Offset, TopicId};

/// A worker gets jobs for this long.
const FETCH_MS: i64 = 1_000;

/// A few quick jobs prove little, so a fetch is at most so many times as large as the one before.
const GROWTH_MAX: i64 = 8;

/// Each job that a worker has may take one lock's time, but a worker that hangs loses all after so many.
const LOCKS_MAX: i64 = 10;

/// For each job that it has lost by an expiry, a worker must finish so many in small fetches.
const CAUTION: i64 = 2;

/// A partition of a topic.
type Partition = (TopicId, i32);

/// One worker, as one broker sees it.
#[derive(Debug)]
pub struct Pace {
    window: i64,
    /// After its locks have expired, it gets small fetches for so many jobs. A large one would meet the same slow jobs.
    cautious_for: i64,
    /// The jobs without an acknowledgement.
    held: BTreeMap<Partition, Held>,
    /// When the worker has begun with them, or has last acknowledged some.
    since_ms: MonotonicMs,
    /// When their locks end.
    until_ms: MonotonicMs,
    /// Where it has a job that other workers have died of. Jobs behind that one would share its fate.
    suspect: Option<Partition>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    first: Offset,
    last: Offset,
    count: i64,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            window: 1,
            cautious_for: 0,
            held: BTreeMap::new(),
            since_ms: MonotonicMs(0),
            until_ms: MonotonicMs(0),
            suspect: None,
        }
    }
}

impl Pace {
    /// The most jobs for the next fetch.
    pub fn allowance(&mut self, now_ms: MonotonicMs) -> i64 {
        self.expire(now_ms);
        match (self.suspect, self.cautious_for) {
            (Some(_), _) => 0,
            (None, 0) => self.window,
            (None, _) => self.window.min(LOCKS_MAX / 2),
        }
    }

    fn expire(&mut self, now_ms: MonotonicMs) {
        if !self.held.is_empty() && now_ms >= self.until_ms {
            *self = Self { cautious_for: CAUTION * self.held(), ..Self::default() };
        }
    }

    /// The number of jobs that the worker has.
    #[must_use]
    pub fn held(&self) -> i64 {
        self.held.values().map(|held| held.count).sum()
    }

    /// The worker has got the jobs from `first` to `last`.
    pub fn on_acquired(
        &mut self,
        partition: Partition,
        (first, last): (Offset, Offset),
        now_ms: MonotonicMs,
    ) {
        if self.held.is_empty() {
            self.since_ms = now_ms;
        }
        let held = self.held.entry(partition).or_insert(Held { first, last, count: 0 });
        *held = Held {
            first: held.first.min(first),
            last: held.last.max(last),
            count: held.count + last.0 - first.0 + 1,
        };
    }

    /// One of its jobs in this partition must stay the last one until it is acknowledged.
    pub fn on_suspect(&mut self, partition: Partition) {
        self.suspect = Some(partition);
    }

    /// The worker has finished with so many jobs in each of these partitions.
    pub fn on_acknowledged(
        &mut self,
        counts: impl Iterator<Item = (Partition, i64)>,
        now_ms: MonotonicMs,
    ) {
        self.expire(now_ms);
        let mut finished = 0;
        for (partition, count) in counts {
            let Some(held) = self.held.get_mut(&partition) else { continue };
            finished += count.min(held.count);
            held.count -= count;
            if held.count <= 0 {
                self.held.remove(&partition);
                self.suspect.take_if(|suspect| *suspect == partition);
            }
        }
        if finished > 0 {
            self.cautious_for = (self.cautious_for - finished).max(0);
            let taken_ms = (now_ms - std::mem::replace(&mut self.since_ms, now_ms)).max(1);
            self.window =
                (finished * FETCH_MS / taken_ms).clamp(1, self.window.max(finished * GROWTH_MAX));
        }
    }

    /// Called after each sign of progress. Returns the new end of the locks, and the offsets between which the jobs lie.
    /// Each of the `leaders` gives the worker jobs, and these may come first.
    pub fn renew(
        &mut self,
        lock_ms: i32,
        leaders: i64,
        now_ms: MonotonicMs,
    ) -> (MonotonicMs, Vec<(Partition, Offset, Offset)>) {
        self.until_ms =
            self.until_ms.max(now_ms + i64::from(lock_ms) * (self.held() * leaders).min(LOCKS_MAX));
        if self.held.is_empty() {
            self.until_ms = now_ms;
        }
        (
            self.until_ms,
            self.held.iter().map(|(partition, held)| (*partition, held.first, held.last)).collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: Partition = (TopicId::ONE, 0);

    /// Fetches and finishes jobs of this length. Returns the sizes of the fetches.
    fn work(pace: &mut Pace, now_ms: &mut i64, job_ms: i64) -> [i64; 4] {
        [(); 4].map(|()| {
            let count = pace.allowance(MonotonicMs(*now_ms));
            pace.on_acquired(PARTITION, (Offset(1), Offset(count)), MonotonicMs(*now_ms));
            pace.renew(30_000, 1, MonotonicMs(*now_ms));
            *now_ms += count * job_ms;
            pace.on_acknowledged([(PARTITION, count)].into_iter(), MonotonicMs(*now_ms));
            count
        })
    }

    #[test]
    fn a_worker_gets_what_it_finishes_in_a_second() {
        let (mut pace, mut now_ms) = (Pace::default(), 0);
        assert_eq!(work(&mut pace, &mut now_ms, 2_000), [1, 1, 1, 1]);
        assert_eq!(work(&mut pace, &mut now_ms, 10), [1, 8, 64, 100]);
        assert_eq!(work(&mut pace, &mut now_ms, 500), [100, 2, 2, 2]);
    }

    #[test]
    fn a_worker_gets_the_jobs_of_an_expired_fetch_in_small_ones() {
        let (mut pace, mut now_ms) = (Pace::default(), 1_000_000);
        pace.on_acquired(PARTITION, (Offset(1), Offset(10)), MonotonicMs(0));
        pace.renew(30_000, 1, MonotonicMs(0));
        pace.on_acknowledged([(PARTITION, 10)].into_iter(), MonotonicMs(now_ms));
        assert_eq!(
            [(); 2].map(|()| work(&mut pace, &mut now_ms, 1)),
            [[1, 5, 5, 5], [5, 40, 320, 1_000]]
        );
    }

    #[test]
    fn the_locks_grow_with_the_jobs_and_the_leaders_up_to_a_bound() {
        let until_ms = |count, leaders| {
            let mut pace = Pace::default();
            pace.on_acquired(PARTITION, (Offset(1), Offset(count)), MonotonicMs(0));
            pace.renew(1_000, leaders, MonotonicMs(0)).0.0
        };
        assert_eq!([until_ms(1, 1), until_ms(2, 3), until_ms(500, 1)], [1_000, 6_000, 10_000]);
    }

    #[test]
    fn no_job_follows_a_suspect_until_it_is_acknowledged_or_its_lock_ends() {
        let mut pace = Pace::default();
        pace.on_acquired(PARTITION, (Offset(1), Offset(1)), MonotonicMs(0));
        pace.on_suspect(PARTITION);
        pace.renew(1_000, 1, MonotonicMs(0));
        assert_eq!([pace.allowance(MonotonicMs(999)), pace.allowance(MonotonicMs(1_000))], [0, 1]);
    }
}

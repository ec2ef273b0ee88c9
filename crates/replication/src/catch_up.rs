//! How much a follower fetches at once for replicas that are far behind.
//!
//! The writes of producers queue behind such a fetch at the disks. So a round, from one fetch to the next, may take
//! only about twice as long as the smallest one. That keeps the queues short, and still gives about half of the
//! highest rate or more, whatever the disks and the network are. The rounds get longer until the follower copies twice as
//! fast as producers write.
//!
//! A follower has a fetcher for each leader, and all of them write to its disks. They share the extra time, and they
//! measure their smallest rounds together. Otherwise each would count the others' queue as the latency of the disks, and
//! add to it.

const BYTES_MIN: i32 = 128 << 10;
/// A round may always take this much longer than the smallest one, so fast disks lose little of their rate.
const SLACK_US_MIN: i64 = 4_000;
/// At each multiple of this time, the follower looks at the lag, and measures the smallest round again.
const PERIOD_US: i64 = 5_000_000;
/// The time of the smallest round is the median of this many. With the fastest one, a disk whose times vary would
/// seem to have a queue all the time.
const PROBES: usize = 9;
/// The limit needs 30 rounds to grow again, which must be a small part of a period.
const PERIOD_ROUNDS_MIN: i64 = 200;
const URGENCY_MAX: i64 = 64;

/// What one response has brought a replica.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The size of the batches.
    pub bytes: usize,
    /// How far the end of its log has moved.
    pub copied_records: i64,
    /// How far the leader's high watermark has moved since the previous response.
    pub produced_records: i64,
}

/// The pace of one fetcher.
#[derive(Clone, Debug)]
pub struct CatchUp {
    /// The limit of the running fetch.
    bytes: i32,
    /// When that fetch began, and what it has brought.
    begun_us: i64,
    copied_bytes: usize,
    /// The time of the smallest round, and the measurements that it comes from.
    base_us: i64,
    probes_us: Vec<i64>,
    /// Multiplies the time that a round may take beyond that.
    urgency: i64,
    /// The beginning of the period, and the records that were copied in it beyond twice the produced ones.
    period_begun_us: Option<i64>,
    surplus: i64,
}

impl Default for CatchUp {
    fn default() -> Self {
        Self {
            bytes: BYTES_MIN,
            begun_us: 0,
            copied_bytes: 0,
            base_us: 0,
            probes_us: Vec::new(),
            urgency: 1,
            period_begun_us: None,
            surplus: 0,
        }
    }
}

impl CatchUp {
    /// The previous response is on disk. Returns the limit of the next one. `fetchers` is the number of this
    /// broker's fetchers that catch up.
    pub fn next_fetch(&mut self, bytes_max: i32, fetchers: u16, now_us: i64) -> i32 {
        // If each of n fetchers transfers for 1 / (2n - 1) of its smallest round, the disks are busy half of the time.
        // Many fetchers keep them busier, because each requests at least `BYTES_MIN`.
        let shares = 2 * i64::from(fetchers.max(1)) - 1;
        let took_us = now_us - self.begun_us;
        // A response with little data says nothing about the limit.
        if std::mem::take(&mut self.copied_bytes) >= self.bytes.unsigned_abs() as usize / 2 {
            self.on_round(took_us, shares);
        }
        // A period that is doubled still ends together with those of the other fetchers.
        let mut period_us = PERIOD_US;
        while period_us < PERIOD_ROUNDS_MIN * self.base_us.min(took_us) {
            period_us *= 2;
        }
        if now_us / period_us != *self.period_begun_us.get_or_insert(now_us) / period_us {
            let is_too_slow = std::mem::take(&mut self.surplus) < 0;
            let urgency = if is_too_slow { self.urgency * 2 } else { self.urgency / 2 };
            self.urgency = urgency.clamp(1, URGENCY_MAX * shares);
            self.period_begun_us = Some(now_us);
            // Growing again takes time, which an urgent copy does not have.
            if (self.urgency == 1 || self.bytes <= BYTES_MIN) && self.probes_us.len() == PROBES {
                self.bytes = BYTES_MIN;
                self.probes_us.clear();
            }
        }
        (self.begun_us, self.bytes) = (now_us, self.bytes.min(bytes_max));
        self.bytes
    }

    /// Counts the response for one replica.
    pub fn on_copied(&mut self, progress: Progress) {
        self.copied_bytes += progress.bytes;
        let needed = progress.produced_records.saturating_mul(2);
        self.surplus = self.surplus.saturating_add(progress.copied_records).saturating_sub(needed);
    }

    fn on_round(&mut self, took_us: i64, shares: i64) {
        if self.probes_us.len() < PROBES {
            self.probes_us.push(took_us);
            self.probes_us.sort_unstable();
            self.base_us = self.probes_us[self.probes_us.len() / 2];
            return;
        }
        let allowed_us = self.base_us + self.urgency * self.base_us.max(SLACK_US_MIN) / shares;
        let change = if took_us <= allowed_us { self.bytes / 4 } else { -self.bytes / 5 };
        self.bytes = self.bytes.saturating_add(change).max(BYTES_MIN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: i32 = 10 << 20;
    const MINUTE_US: i64 = 60_000_000;

    struct Path {
        latency_us: i64,
        mb_per_s: i64,
        /// What producers add meanwhile.
        produced_mb_per_s: i64,
    }

    #[derive(Debug)]
    struct Minute {
        mb_per_s: i64,
        longest_round_us: i64,
    }

    /// Copies records of one byte during this minute.
    fn copy(pace: &mut CatchUp, minute: i64, path: &Path) -> Minute {
        let (mut now_us, mut total, mut longest_round_us) = (minute * MINUTE_US, 0, 0);
        while now_us < (minute + 1) * MINUTE_US {
            let bytes = i64::from(pace.next_fetch(BYTES_MAX, 1, now_us));
            assert!(bytes <= BYTES_MAX.into());
            let took_us = path.latency_us + bytes / path.mb_per_s;
            pace.on_copied(Progress {
                bytes: bytes.try_into().unwrap(),
                copied_records: bytes,
                produced_records: took_us * path.produced_mb_per_s,
            });
            (now_us, total) = (now_us + took_us, total + bytes);
            longest_round_us = longest_round_us.max(took_us);
        }
        Minute { mb_per_s: total / MINUTE_US, longest_round_us }
    }

    #[test]
    fn rounds_stay_short_and_use_about_half_of_any_path() {
        // A local disk, two disks of a cloud, another region, and a sick disk.
        for (latency_us, mb_per_s) in
            [(300, 2_000), (3_000, 125), (9_000, 125), (40_000, 100), (250_000, 20)]
        {
            let path = Path { latency_us, mb_per_s, produced_mb_per_s: 1 };
            let copied = copy(&mut CatchUp::default(), 0, &path);
            assert!(copied.mb_per_s * 10 >= mb_per_s * 4, "{copied:?}");
            assert!(copied.longest_round_us < 5 * latency_us / 2 + 6_000, "{copied:?}");
        }
    }

    /// Copies from several leaders to one disk, which writes one response after the other. Each round takes up to
    /// `jitter_us` longer.
    fn copy_together(fetchers: u16, path: &Path, jitter_us: i64) -> Minute {
        let mut paces = vec![CatchUp::default(); fetchers.into()];
        // The leaders join one after the other.
        let mut next_us = Vec::from_iter((0..fetchers).map(|it| i64::from(it) * 700_000));
        let (mut disk_free_us, mut total, mut longest_round_us) = (0, 0, 0);
        let mut random: i64 = 1;
        loop {
            let (pace, now_us) = paces.iter_mut().zip(&mut next_us).min_by_key(|it| *it.1).unwrap();
            if *now_us >= 2 * MINUTE_US {
                return Minute { mb_per_s: total / MINUTE_US, longest_round_us };
            }
            let bytes = i64::from(pace.next_fetch(BYTES_MAX, fetchers, *now_us));
            disk_free_us = disk_free_us.max(*now_us + path.latency_us) + bytes / path.mb_per_s;
            pace.on_copied(Progress {
                bytes: bytes.try_into().unwrap(),
                copied_records: bytes,
                produced_records: 0,
            });
            random = random * 48_271 % i64::from(i32::MAX);
            let ended_us = disk_free_us + random % (jitter_us + 1);
            if *now_us >= MINUTE_US {
                total += bytes;
                longest_round_us = longest_round_us.max(ended_us - *now_us);
            }
            *now_us = ended_us;
        }
    }

    #[test]
    fn rounds_stay_short_when_several_leaders_fill_one_disk() {
        let path = Path { latency_us: 9_000, mb_per_s: 125, produced_mb_per_s: 0 };
        for fetchers in [2, 3, 5, 10] {
            let copied = copy_together(fetchers, &path, 0);
            assert!(copied.mb_per_s * 2 >= path.mb_per_s, "{fetchers}: {copied:?}");
            assert!(copied.longest_round_us < 2 * path.latency_us, "{fetchers}: {copied:?}");
        }
        // The smallest responses of so many take 21 ms together, so they must hardly grow.
        let copied = copy_together(20, &path, 0);
        assert!(copied.longest_round_us < 30_000, "{copied:?}");
    }

    #[test]
    fn rounds_of_varying_length_do_not_slow_the_copy() {
        let path = Path { latency_us: 3_000, mb_per_s: 125, produced_mb_per_s: 0 };
        for (fetchers, jitter_us) in [(1, 10_000), (2, 10_000), (1, 25_000), (2, 25_000)] {
            let copied = copy_together(fetchers, &path, jitter_us);
            assert!(copied.mb_per_s * 10 >= path.mb_per_s * 4, "{fetchers}: {copied:?}");
        }
    }

    #[test]
    fn a_replica_gains_on_producers_that_use_most_of_the_path() {
        let path = Path { latency_us: 3_000, mb_per_s: 125, produced_mb_per_s: 110 };
        let mut pace = CatchUp::default();
        copy(&mut pace, 0, &path);
        assert!(copy(&mut pace, 1, &path).mb_per_s > path.produced_mb_per_s);

        let calm = Path { produced_mb_per_s: 1, ..path };
        copy(&mut pace, 2, &calm);
        assert!(copy(&mut pace, 3, &calm).longest_round_us < 12_000);
    }

    #[test]
    fn the_pace_follows_a_disk_that_gets_slow_and_recovers() {
        let path = |latency_us| Path { latency_us, mb_per_s: 125, produced_mb_per_s: 0 };
        let mut pace = CatchUp::default();
        copy(&mut pace, 0, &path(3_000));
        assert!(copy(&mut pace, 1, &path(30_000)).mb_per_s >= 50);
        copy(&mut pace, 2, &path(3_000));
        assert!(copy(&mut pace, 3, &path(3_000)).longest_round_us < 12_000);
    }
}

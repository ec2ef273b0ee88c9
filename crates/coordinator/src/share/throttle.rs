//! The limit of jobs per second for all workers of a queue.
//!
//! The leaders of the queue's partitions exchange no message for it. They divide the wall clock into slots and take
//! turns, so jobs are evenly spaced. A slot that its leader does not use is lost.

use kalda_model::WallMs;

/// A shorter slot would be over before a waiting fetch has woken up.
const SLOT_MS_MIN: f64 = 20.0;

/// The brokers that lead partitions of a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leaders {
    /// Their number, at least one.
    pub count: i64,
    /// How many of them have a lower id than this broker.
    pub before: i64,
}

/// The jobs that one broker has given out in its last slot.
#[derive(Clone, Copy, Debug, Default)]
pub struct Throttle {
    slot: i64,
    used: i64,
}

impl Throttle {
    /// Takes up to `wanted` jobs, at least one.
    ///
    /// # Errors
    /// None may begin now. The error is the number of milliseconds until the next slot of this broker.
    pub fn take(
        &mut self,
        per_second: f64,
        leaders: Leaders,
        now_ms: WallMs,
        wanted: i64,
    ) -> Result<i64, i64> {
        let jobs = (per_second * SLOT_MS_MIN / 1_000.0).ceil();
        let slot_ms = jobs * 1_000.0 / per_second;
        let slot = (now_ms.0 as f64 / slot_ms) as i64;
        if slot != self.slot {
            *self = Self { slot, used: 0 };
        }
        let (others, left) =
            ((leaders.before - slot).rem_euclid(leaders.count), jobs as i64 - self.used);
        if others == 0 && left > 0 {
            self.used += left.min(wanted);
            return Ok(left.min(wanted));
        }
        let next = slot + if others == 0 { leaders.count } else { others };
        Err(((next as f64 * slot_ms).ceil() as i64 - now_ms.0).max(1))
    }

    /// So many of the jobs that were taken have not begun.
    pub fn give_back(&mut self, count: i64) {
        self.used = (self.used - count).max(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_leaders_with_greedy_workers_keep_the_rate_together() {
        for per_second in [0.5, 5.0, 7.0, 1_000.0] {
            let (mut throttles, mut times) = ([Throttle::default(); 3], Vec::new());
            for now_ms in 1_800_000_000_000..1_800_000_060_000 {
                for (before, throttle) in (0..).zip(&mut throttles) {
                    let taken =
                        throttle.take(per_second, Leaders { count: 3, before }, WallMs(now_ms), 7);
                    times.extend((0..taken.unwrap_or(0)).map(|_| now_ms));
                }
            }
            assert!(
                (times.len() as f64 - 60.0 * per_second).abs() <= 1.0,
                "{} of {per_second}",
                times.len()
            );
            let second = per_second.ceil() as usize;
            assert!(
                times[1..].windows(second + 1).all(|some| some[second] - some[0] >= 998),
                "{per_second}"
            );
        }
    }

    #[test]
    fn a_fetch_waits_for_the_next_slot_of_its_broker() {
        let (mut throttle, leaders) = (Throttle::default(), Leaders { count: 3, before: 1 });
        let mut take = |now_ms| throttle.take(5.0, leaders, WallMs(now_ms), 9);
        assert_eq!([take(50), take(250), take(300)], [Err(150), Ok(1), Err(500)]);
        throttle.give_back(1);
        assert_eq!(throttle.take(5.0, leaders, WallMs(310), 9), Ok(1));
    }
}

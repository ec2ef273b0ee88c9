//! The order in which logs with large appends are synced.
//!
//! A sync that begins at the first new batch covers little, and needs its own write of the file system's log. So while
//! many logs are busy, their next syncs begin together, when the last ones have ended. They then share that write.
//!
//! A pause follows such a round. Producers limit their requests in flight, and send the next ones only after the
//! round's responses. Without the pause these would miss the next round, which would need as many writes for half of
//! the bytes. ext4 delays its commits for the same reason: `max_batch_time` in
//! <https://docs.kernel.org/admin-guide/ext4.html>.

use std::collections::VecDeque;
use std::time::Duration;

use indexmap::{IndexMap, IndexSet};

/// Fewer logs leave the disk idle between two rounds, and do not wait for each other.
const LOGS_MIN: usize = 5;
/// More logs are faster with one sync of the file system.
const LOGS_MAX: usize = 256;
/// A pause takes half the time of its round, but no more than this.
const PAUSE_US_MAX: i64 = 25_000;
/// With this much for each log, a longer round would save no writes: a disk of a cloud counts each 256 KiB as one.
/// <https://docs.aws.amazon.com/ebs/latest/userguide/ebs-io-characteristics.html>
const FULL_WRITE_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// No pause runs or is due.
    Free,
    /// A round of many logs runs. `synced` of them have ended, with `bytes` in total.
    Running {
        begun_us: i64,
        synced: u64,
        bytes: u64,
    },
    Paused {
        until_us: i64,
    },
}

/// The logs, by their addresses.
pub(super) struct Rounds<T> {
    /// Those that a thread syncs.
    running: IndexSet<usize>,
    /// Those of the same round that wait for a thread.
    rest: VecDeque<T>,
    next: IndexMap<usize, T>,
    phase: Phase,
    now_us: i64,
}

impl<T> Default for Rounds<T> {
    fn default() -> Self {
        Self {
            running: IndexSet::new(),
            rest: VecDeque::new(),
            next: IndexMap::new(),
            phase: Phase::Free,
            now_us: 0,
        }
    }
}

impl<T> Rounds<T> {
    pub(super) fn has_room(&self) -> bool {
        self.next.len() < LOGS_MAX
    }

    pub(super) fn add(&mut self, address: usize, log: T) {
        self.next.insert(address, log);
    }

    /// The number of logs that threads can take now.
    pub(super) fn ready(&self) -> usize {
        if self.is_next_due() { self.next.len() } else { self.rest.len() }
    }

    /// Ends a pause whose time is over. Some thread must call this when [`Rounds::pause`] has passed.
    pub(super) fn on_time(&mut self, now_us: i64) {
        self.now_us = now_us;
        if matches!(self.phase, Phase::Paused { until_us } if until_us <= now_us) {
            self.end_pause();
        }
    }

    /// What is left of the pause.
    pub(super) fn pause(&self) -> Option<Duration> {
        let Phase::Paused { until_us } = self.phase else { return None };
        Some(Duration::from_micros(until_us.abs_diff(self.now_us)))
    }

    pub(super) fn end_pause(&mut self) {
        if self.pause().is_some() {
            self.phase = Phase::Free;
        }
    }

    pub(super) fn take(&mut self) -> Option<T> {
        if self.is_next_due() && !self.next.is_empty() {
            self.phase = match self.next.len() >= LOGS_MIN {
                true => Phase::Running { begun_us: self.now_us, synced: 0, bytes: 0 },
                false => Phase::Free,
            };
            self.rest.extend(self.next.drain(..).map(|(_, log)| log));
        }
        self.rest.pop_front()
    }

    pub(super) fn on_begun(&mut self, address: usize) {
        self.running.insert(address);
    }

    /// The caller must look for work afterwards, because no other thread begins the next round.
    pub(super) fn on_ended(&mut self, address: usize, new_bytes: u64) {
        let is_of_round = self.running.swap_remove(&address);
        let Phase::Running { begun_us, synced, bytes } = self.phase else { return };
        if !is_of_round {
            return;
        }
        let (synced, bytes) = (synced + 1, bytes + new_bytes);
        let pause_us = ((self.now_us - begun_us) / 2).min(PAUSE_US_MAX);
        self.phase = if !self.is_over() {
            Phase::Running { begun_us, synced, bytes }
        } else if pause_us > 0 && bytes < synced * FULL_WRITE_BYTES {
            Phase::Paused { until_us: self.now_us + pause_us }
        } else {
            Phase::Free
        };
    }

    /// One log may be late: its partition can be locked for a move to a disk that hangs.
    fn is_over(&self) -> bool {
        self.rest.is_empty() && self.running.len() <= 1
    }

    fn is_next_due(&self) -> bool {
        let are_few = self.rest.is_empty() && self.running.len() + self.next.len() < LOGS_MIN;
        self.pause().is_none() && (self.is_over() || are_few)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(count: usize) -> Rounds<usize> {
        let mut rounds = Rounds::default();
        (0..count).for_each(|log| rounds.add(log, log));
        while let Some(log) = rounds.take() {
            rounds.on_begun(log);
        }
        rounds
    }

    #[test]
    fn many_logs_wait_for_all_but_one_of_their_round() {
        let mut rounds = running(LOGS_MIN);
        for log in 1..LOGS_MIN {
            assert_eq!((rounds.ready(), rounds.take()), (0, None));
            rounds.on_ended(log, 0);
            rounds.add(log, log);
        }
        assert_eq!(rounds.ready(), LOGS_MIN - 1);
        assert!(std::iter::from_fn(|| rounds.take()).eq(1..LOGS_MIN));
    }

    #[test]
    fn a_pause_follows_only_a_round_of_many_small_syncs() {
        let small = FULL_WRITE_BYTES - 1;
        for (logs, bytes, round_us, pause_us) in [
            (LOGS_MIN, small, 10_000, Some(5_000)),
            (LOGS_MIN, small, 3_000_000, Some(25_000)),
            (LOGS_MIN, FULL_WRITE_BYTES, 10_000, None),
            (LOGS_MIN - 1, small, 10_000, None),
        ] {
            let mut rounds = running(logs);
            rounds.on_time(round_us);
            (0..logs).for_each(|log| rounds.on_ended(log, bytes));
            assert_eq!(rounds.pause(), pause_us.map(Duration::from_micros), "{logs} × {bytes}");
        }
    }

    #[test]
    fn few_logs_do_not_wait_for_each_other() {
        let mut rounds = running(LOGS_MIN - 1);
        rounds.on_ended(0, 0);
        rounds.add(0, 0);
        assert_eq!((rounds.ready(), rounds.take()), (1, Some(0)));
    }
}

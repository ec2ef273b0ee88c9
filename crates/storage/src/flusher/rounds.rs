//! The order in which logs with large appends are synced.
//!
//! A sync that begins at the first new batch covers little, and needs its own write of the file system's log. So while
//! many logs are busy, their next syncs begin together, when the last ones have ended. They then share that write.

use std::collections::VecDeque;

use indexmap::{IndexMap, IndexSet};

/// Fewer logs leave the disk idle between two rounds, and do not wait for each other.
const LOGS_MIN: usize = 8;
/// More logs are faster with one sync of the file system.
const LOGS_MAX: usize = 256;

/// The logs, by their addresses.
pub(super) struct Rounds<T> {
    /// Those that a thread syncs.
    running: IndexSet<usize>,
    /// Those of the same round that wait for a thread.
    rest: VecDeque<T>,
    next: IndexMap<usize, T>,
}

impl<T> Default for Rounds<T> {
    fn default() -> Self {
        Self { running: IndexSet::new(), rest: VecDeque::new(), next: IndexMap::new() }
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

    pub(super) fn take(&mut self) -> Option<T> {
        if self.is_next_due() {
            self.rest.extend(self.next.drain(..).map(|(_, log)| log));
        }
        self.rest.pop_front()
    }

    pub(super) fn on_begun(&mut self, address: usize) {
        self.running.insert(address);
    }

    /// The caller must look for work afterwards, because no other thread begins the next round.
    pub(super) fn on_ended(&mut self, address: usize) {
        self.running.swap_remove(&address);
    }

    /// One log may be late: its partition can be locked for a move to a disk that hangs.
    fn is_next_due(&self) -> bool {
        self.rest.is_empty()
            && (self.running.len() <= 1 || self.running.len() + self.next.len() < LOGS_MIN)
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
            rounds.on_ended(log);
            rounds.add(log, log);
        }
        assert_eq!(rounds.ready(), LOGS_MIN - 1);
        assert!(std::iter::from_fn(|| rounds.take()).eq(1..LOGS_MIN));
    }

    #[test]
    fn few_logs_do_not_wait_for_each_other() {
        let mut rounds = running(LOGS_MIN - 1);
        rounds.on_ended(0);
        rounds.add(0, 0);
        assert_eq!((rounds.ready(), rounds.take()), (1, Some(0)));
    }
}

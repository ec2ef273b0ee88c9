//! The delivery states of the records of a share partition, as runs of equal states.
//!
//! The runs cover all offsets between the start and the end of the partition's window without gaps.

use std::collections::VecDeque;

use kalda_model::{MonotonicMs, Offset};

use super::{Member, WriteId};

/// The delivery state of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    /// It can be delivered.
    Available,
    /// It can be delivered later.
    Delayed { until_ms: MonotonicMs },
    /// It waits for another record of its key.
    Blocked,
    /// A member has it, until the lock ends.
    Acquired { member: Member, until_ms: MonotonicMs },
    /// The acknowledgement of a member is being written.
    Settling { member: Member, until_ms: MonotonicMs, to: Settled, write: WriteId },
    /// It goes to the dead letter topic, and is done when it is there.
    Archiving,
    /// It has failed, and is done when its mark is stored.
    Failing,
    /// It is never delivered again, unless it is parked, or it has failed and an operator retries it.
    Done,
}

/// The state after an acknowledgement is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Settled {
    Available,
    Accepted,
    Archiving,
    Archived,
    Failed,
}

impl Settled {
    /// Whether no member gets the record after it.
    pub(super) fn is_done(self) -> bool {
        matches!(self, Self::Accepted | Self::Archived | Self::Failed)
    }

    pub(super) fn state(self) -> State {
        match self {
            Self::Available => State::Available,
            Self::Archiving => State::Archiving,
            Self::Failed => State::Failing,
            Self::Accepted | Self::Archived => State::Done,
        }
    }
}

/// Numbers the fetches from a partition in their order. The numbers wrap around.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FetchId(pub(super) u32);

/// Neighbouring records with the same state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    /// The last offset.
    pub(super) last: Offset,
    pub(super) state: State,
    /// How often the records were delivered.
    pub(super) deliveries: i16,
    /// The fetch in which a member got the records. It has no meaning while no member has them.
    pub(super) fetch: FetchId,
    /// How often members have lost the records without losing an attempt. Only queues count that.
    pub(super) excuses: u8,
    /// Whether the member has got nothing else to work on before them.
    pub(super) is_first: bool,
}

impl Run {
    /// A run that no member has.
    pub(super) fn new(last: Offset, state: State, deliveries: i16) -> Self {
        Self { last, state, deliveries, fetch: FetchId(0), excuses: 0, is_first: false }
    }

    /// Whether the records count as in flight. Those that a member has finished with do not, even before
    /// that is stored: its next request shall get as many new ones. Neither do those that wait.
    fn is_open(&self) -> bool {
        match self.state {
            State::Done | State::Failing | State::Delayed { .. } | State::Blocked => false,
            State::Settling { to, .. } => !to.is_done(),
            _ => true,
        }
    }

    fn is_like(&self, other: &Self) -> bool {
        self.state == other.state
            && match self.state {
                State::Done => true,
                State::Acquired { .. } | State::Settling { .. } => {
                    (self.deliveries, self.excuses, self.fetch, self.is_first)
                        == (other.deliveries, other.excuses, other.fetch, other.is_first)
                }
                State::Available
                | State::Delayed { .. }
                | State::Blocked
                | State::Archiving
                | State::Failing => {
                    (self.deliveries, self.excuses) == (other.deliveries, other.excuses)
                }
            }
    }
}

/// A run with its first offset.
pub(super) type At = (Offset, Run);

const _: () = assert!(size_of::<At>() <= 40, "a thousand groups can have millions of runs");

/// A sorted queue needs half the memory of a tree, and a group can have thousands of runs.
#[derive(Clone, Default, Debug)]
pub(super) struct Runs {
    all: VecDeque<At>,
    /// The number of records in flight: those of open runs.
    unfinished: i64,
}

/// The runs that keep their memory when they end.
const KEPT: usize = 64;

fn len(first: Offset, run: &Run) -> i64 {
    run.last.0 - first.0 + 1
}

impl Runs {
    /// The number of records in flight: those of open runs.
    pub(super) fn unfinished(&self) -> i64 {
        self.unfinished
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// The memory that the runs need, and the memory that they have.
    pub(super) fn size_bytes(&self) -> [usize; 2] {
        [self.all.len(), self.all.capacity()].map(|len| len * size_of::<At>())
    }

    pub(super) fn first(&self) -> Option<At> {
        self.all.front().copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = At> {
        self.all.iter().copied()
    }

    /// The index of the run with this offset. Before the first run it is 0.
    fn index_of(&self, offset: Offset) -> usize {
        self.all.partition_point(|(_, run)| run.last < offset)
    }

    /// The runs from `first` to `last`, cut at both ends.
    pub(super) fn within(&self, first: Offset, last: Offset) -> impl Iterator<Item = At> {
        let runs = self.all.range(self.index_of(first)..);
        let runs = runs.take_while(move |(at, _)| first <= last && *at <= last);
        runs.map(move |(at, run)| ((*at).max(first), Run { last: run.last.min(last), ..*run }))
    }

    /// Adds a run after the last one.
    pub(super) fn push(&mut self, first: Offset, run: Run) {
        debug_assert!(run.last >= first, "a run is not empty");
        if run.is_open() {
            self.unfinished += len(first, &run);
        }
        if let Some((_, last)) = self.all.back_mut()
            && last.is_like(&run)
        {
            debug_assert_eq!(last.last.plus(1), first, "the runs have no gaps");
            last.last = run.last;
            return;
        }
        self.all.push_back((first, run));
    }

    /// Adds finished records before the first run.
    pub(super) fn push_done_front(&mut self, first: Offset, last: Offset) {
        self.all.push_front((first, Run::new(last, State::Done, 0)));
        self.join(0, self.all.len().min(2));
    }

    /// Removes all runs before `start`, and cuts the one that contains it.
    pub(super) fn remove_before(&mut self, start: Offset) {
        while let Some((first, run)) = self.all.front_mut()
            && *first < start
        {
            let removed = Run { last: run.last.min(start.plus(-1)), ..*run };
            if run.is_open() {
                self.unfinished -= len(*first, &removed);
            }
            if run.last >= start {
                *first = start;
            } else {
                self.all.pop_front();
            }
        }
        if self.all.capacity() > KEPT.max(self.all.len() * 4) {
            self.all.shrink_to(KEPT.max(self.all.len() * 2));
        }
    }

    /// Changes the runs from `first` to `last`, and joins neighbours that are equal afterwards.
    pub(super) fn update(
        &mut self,
        first: Offset,
        last: Offset,
        mut change: impl FnMut(Offset, &mut Run),
    ) {
        if first > last {
            return;
        }
        self.split_at(first);
        self.split_at(last.plus(1));
        let (from, to) = (self.index_of(first), self.index_of(last.plus(1)));
        for (at, run) in self.all.range_mut(from..to) {
            let was_open = run.is_open();
            change(*at, run);
            match (was_open, run.is_open()) {
                (true, false) => self.unfinished -= len(*at, run),
                (false, true) => self.unfinished += len(*at, run),
                _ => {}
            }
        }
        self.join(from.saturating_sub(1), (to + 1).min(self.all.len()));
    }

    /// Starts a run at `at`, if there is one that contains it.
    fn split_at(&mut self, at: Offset) {
        let index = self.index_of(at);
        let Some((first, run)) = self.all.get_mut(index) else { return };
        if *first < at {
            let rest = *run;
            run.last = at.plus(-1);
            self.all.insert(index + 1, (at, rest));
        }
    }

    /// Joins equal neighbours among the runs with these indexes.
    fn join(&mut self, from: usize, to: usize) {
        let mut kept = from;
        for index in from + 1..to {
            let (first, run) = self.all[index];
            if self.all[kept].1.is_like(&run) {
                self.all[kept].1.last = run.last;
            } else {
                kept += 1;
                self.all[kept] = (first, run);
            }
        }
        self.all.drain((kept + 1).min(to)..to);
    }

    /// Checks the invariants.
    #[cfg(test)]
    pub(super) fn assert_consistent(&self, start: Offset, end: Offset) {
        let mut next = start;
        let mut unfinished = 0;
        for (first, run) in &self.all {
            assert_eq!(*first, next, "the runs cover everything");
            assert!(run.last >= *first);
            next = run.last.plus(1);
            if run.is_open() {
                unfinished += len(*first, run);
            }
        }
        assert!(self.all.is_empty() || next == end, "the runs reach the end");
        assert_eq!(unfinished, self.unfinished);
    }
}

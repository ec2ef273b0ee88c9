//! Keeps waiting records out of the runs, which are too large and too slow for millions of them.
//!
//! A record is parked once its pause is stored. Its run calls it done, and the window does not start after it.

use kalda_extensions::state::queue::{Fate, Mark, Marks};
use kalda_model::{MonotonicMs, Offset};

use super::runs::State;
use super::{SharePartition, ShareSettings};

/// The parked records.
#[derive(Clone, Debug, Default)]
pub(super) struct Parked {
    /// Their times are those of the monotonic clock.
    marks: Marks,
    /// When the next one is due. It may be too early, but not too late.
    due_ms: Option<MonotonicMs>,
    /// Whether some are due, and wait until the group has fewer unfinished records.
    has_overdue: bool,
}

impl Parked {
    pub(super) fn ranges(&self) -> usize {
        self.marks.ranges(Fate::Waiting)
    }

    pub(super) fn size_bytes(&self) -> usize {
        crate::size::marks(&self.marks)
    }

    pub(super) fn records(&self) -> i64 {
        self.marks.records(Fate::Waiting)
    }

    /// The first parked record, or the largest offset.
    pub(super) fn start(&self) -> Offset {
        Offset(self.marks.first().unwrap_or(i64::MAX))
    }

    /// When a waiting fetch must look again. Overdue records need a write, which wakes it.
    pub(super) fn deadline_ms(&self) -> Option<MonotonicMs> {
        self.due_ms.filter(|_| !self.has_overdue)
    }

    pub(super) fn within(&self, first: Offset, last: Offset) -> impl Iterator<Item = Mark> {
        self.marks.within(Fate::Waiting, first.0, last.0)
    }

    pub(super) fn remove_before(&mut self, start: Offset) {
        self.marks.set(Mark::cleared(0, start.0 - 1));
    }
}

impl SharePartition {
    /// Parks the records of a mark, whose time is that of the monotonic clock.
    pub(super) fn park(&mut self, mark: Mark) {
        self.runs.update(Offset(mark.first), Offset(mark.last), |_, run| run.state = State::Done);
        let due_ms = MonotonicMs(mark.at_ms);
        self.parked.due_ms = Some(self.parked.due_ms.map_or(due_ms, |at_ms| at_ms.min(due_ms)));
        self.parked.marks.set(mark);
    }

    /// Parks the records among these that wait for their time.
    pub(super) fn park_delayed(&mut self, first: Offset, last: Offset) {
        for (first, run) in Vec::from_iter(self.runs.within(first, last)) {
            if let State::Delayed { until_ms } = run.state {
                let (fate, deliveries) = (Fate::Waiting, run.deliveries);
                self.park(Mark {
                    first: first.0,
                    last: run.last.0,
                    fate,
                    deliveries,
                    at_ms: until_ms.0,
                });
            }
        }
    }

    /// Gives the parked records among these their runs back. A write would otherwise store them as done.
    pub(super) fn unpark_for_write(&mut self, first: Offset, last: Offset) {
        for mark in Vec::from_iter(self.parked.within(first, last)) {
            self.unpark(mark);
            self.pause(Offset(mark.first), Offset(mark.last), |_| Some(MonotonicMs(mark.at_ms)));
        }
    }

    /// The wall clock has made a step. Pauses keep their lengths, and scheduled records their times.
    pub(super) fn reschedule(&mut self, step_ms: i64) {
        let moved = |mark: Mark| Mark {
            at_ms: if mark.deliveries == 0 { mark.at_ms - step_ms } else { mark.at_ms },
            ..mark
        };
        self.parked.marks = self.parked.marks.all().map(moved).collect();
        self.parked.due_ms = self.parked.marks.earliest_ms().map(MonotonicMs);
        self.runs.update(self.start, self.end.plus(-1), |_, run| {
            if let (State::Delayed { until_ms }, 0) = (&mut run.state, run.deliveries) {
                until_ms.0 -= step_ms;
            }
        });
        self.next_deadline_ms =
            self.next_deadline_ms.map(|at_ms| MonotonicMs(at_ms.0 - step_ms.max(0)));
    }

    /// Makes as many due records available as the group may have unfinished ones.
    pub(super) fn unpark_due(&mut self, settings: &ShareSettings, now_ms: MonotonicMs) {
        let mut room = settings.unfinished_max - self.runs.unfinished();
        if self.parked.due_ms.is_none_or(|at_ms| at_ms > now_ms) {
            return;
        }
        let (mut due, mut taken) = (self.parked.marks.due(now_ms.0), Vec::new());
        while room > 0
            && let Some(mark) = due.next()
        {
            room -= mark.count();
            taken.push(mark);
        }
        drop(due);
        taken.into_iter().for_each(|mark| self.unpark(mark));
        self.parked.has_overdue = room <= 0;
        if room > 0 {
            self.parked.due_ms = self.parked.marks.earliest_ms().map(MonotonicMs);
        }
    }

    fn unpark(&mut self, Mark { first, last, deliveries, .. }: Mark) {
        self.parked.marks.set(Mark::cleared(first, last));
        self.runs.update(Offset(first), Offset(last), |_, run| {
            (run.state, run.deliveries) = (State::Available, deliveries);
        });
        self.available_from = self.available_from.min(Offset(first));
    }
}

//! What an operator does with the unfinished jobs of a queue: count them, and cancel them.

use kalda_extensions::calls::queue::{Cancelled, Counts};
use kalda_extensions::state::queue::{Fate, Mark, reason};
use kalda_model::{MonotonicMs, Offset};

use super::acquire::RUNS_MAX;
use super::runs::State;
use super::{SharePartition, ShareSettings, WriteId};

impl SharePartition {
    /// Whether a member has a record.
    #[must_use]
    pub fn has_locks(&self) -> bool {
        self.runs.iter().any(|(_, run)| matches!(run.state, State::Acquired { .. }))
    }

    /// The jobs in a log that ends at `log_end`, and the offset of the first one that is ready.
    #[must_use]
    pub fn count(&self, log_end: Offset, now_ms: MonotonicMs) -> (Counts, Option<Offset>) {
        let failed = self.marks.records(Fate::Failed) + self.marks.forgotten;
        let (mut counts, mut first_ready) =
            (Counts { failed, ..Counts::default() }, None::<Offset>);
        let runs =
            self.runs.iter().map(|(first, run)| (first, run.last, run.state, run.deliveries));
        let parked = self.parked.within(Offset::ZERO, self.end).map(|mark| {
            (
                Offset(mark.first),
                Offset(mark.last),
                State::Delayed { until_ms: MonotonicMs(mark.at_ms) },
                mark.deliveries,
            )
        });
        let unread =
            (self.end < log_end).then(|| (self.end, log_end.plus(-1), State::Available, 0));
        for (first, last, state, deliveries) in runs.chain(parked).chain(unread) {
            let count = match state {
                State::Delayed { until_ms } if until_ms > now_ms && deliveries == 0 => {
                    &mut counts.scheduled
                }
                State::Delayed { until_ms } if until_ms > now_ms => &mut counts.waiting,
                State::Available | State::Delayed { .. } => {
                    first_ready = Some(first_ready.map_or(first, |known| known.min(first)));
                    &mut counts.ready
                }
                State::Blocked | State::Archiving => &mut counts.waiting,
                State::Acquired { .. } | State::Settling { .. } => &mut counts.running,
                State::Failing => &mut counts.failed,
                State::Done => continue,
            };
            *count += last.0 - first.0 + 1;
        }
        (counts, first_ready)
    }

    /// Ends the unfinished records among these, unless a member has them. Returns the write that stores that.
    pub fn cancel(&mut self, ranges: &[(i64, i64)], log_end: Offset) -> (Cancelled, WriteId) {
        let mut cancelled = Cancelled::default();
        for &(first, last) in ranges {
            let (first, last) = (Offset(first).max(self.start), Offset(last).min(log_end.plus(-1)));
            if first > last {
                continue;
            }
            if self.runs.len() >= RUNS_MAX {
                cancelled.refused += last.0 - first.0 + 1;
                continue;
            }
            self.add_until(last, State::Available, 0);
            self.unpark_for_write(first, last);
            self.runs.update(first, last, |first, run| match run.state {
                State::Available | State::Delayed { .. } | State::Blocked => {
                    cancelled.ended += run.last.0 - first.0 + 1;
                    run.state = State::Done;
                }
                State::Acquired { .. } | State::Settling { .. } => {
                    cancelled.running += run.last.0 - first.0 + 1
                }
                State::Archiving | State::Failing | State::Done => {}
            });
            self.unwritten.push((first, last));
            self.is_unread = false;
        }
        self.advance_start();
        (cancelled, self.next_marks_write())
    }

    /// An operator has removed the records before `log_start`, so they are no failures. Returns the write that stores that.
    pub fn on_removed(&mut self, log_start: Offset, settings: &ShareSettings) -> WriteId {
        let mut earlier = self.failed();
        self.on_log_start(log_start, settings);
        // A fetch may have noticed the new start first.
        let noticed =
            self.outcomes.within(0, log_start.0 - 1).filter(|(.., why)| *why == reason::DELETED);
        noticed.for_each(|(first, last, _)| earlier.set(Mark::cleared(first, last)));
        let mut removed = self.failed();
        earlier.all().for_each(|mark| removed.set(Mark::cleared(mark.first, mark.last)));
        self.drop_failed(&Vec::from_iter(removed.all().map(|mark| (mark.first, mark.last))))
    }

    /// Marks the unfinished jobs before the log's start as failed. A worker may still finish one that it has.
    pub(super) fn fail_lost(&mut self) {
        let last = self.log_start.plus(-1);
        self.add_until(last, State::Available, 0);
        for (first, run) in Vec::from_iter(self.runs.within(self.start, last)) {
            if matches!(run.state, State::Available | State::Delayed { .. } | State::Blocked) {
                let (fate, deliveries) = (Fate::Failed, run.deliveries);
                self.outcomes.set(first.0, run.last.0, reason::DELETED);
                self.change(Mark {
                    first: first.0,
                    last: run.last.0,
                    fate,
                    deliveries,
                    at_ms: self.wall_ms,
                });
            }
        }
    }
}

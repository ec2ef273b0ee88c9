//! Keeps the marks of failed and waiting records, and retries failed ones.
//! See `docs/decisions/0063-a-queue-marks-its-records.md`.

use kalda_extensions::state::queue::{DELAY_MS_MAX, Fate, Mark, Marks, Outcomes, reason};
use kalda_model::{MonotonicMs, Offset, WallMs};

use super::runs::{Settled, State};
use super::{SharePartition, ShareSettings, WriteId};

/// The most marks of failed records. Of older ones, only their number stays.
const FAILED_MAX: usize = 10_000;
/// Two clocks are never read at the same time. Marks join only if their times are equal.
const JITTER_MS: i64 = 20;

/// After a larger step of the wall clock, the scheduled records get their times anew.
const STEP_MS: i64 = 500;

/// Both clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// For locks and pauses.
    pub now_ms: MonotonicMs,
    /// For the times that another leader reads.
    pub wall_ms: WallMs,
}

/// The end of a pause. A long one ends up to 3 % later, so that neighbouring records share their run.
pub(super) fn due(now_ms: MonotonicMs, pause_ms: i64) -> Option<MonotonicMs> {
    // No pause that a setting allows may overflow.
    let pause_ms = pause_ms.min(1 << 50);
    let step_ms = if pause_ms < 1_000 { 1 } else { pause_ms / 32 };
    (pause_ms > 0).then(|| MonotonicMs((now_ms.0 + pause_ms + step_ms - 1) / step_ms * step_ms))
}

/// The end of the pause of a record that a member has released.
pub(super) fn due_after_release(
    now_ms: MonotonicMs,
    deliveries: i16,
    settings: &ShareSettings,
) -> Option<MonotonicMs> {
    due(now_ms, settings.pauses.after_ms(deliveries).unwrap_or(settings.release_delay_ms))
}

impl SharePartition {
    /// Completes [`Self::load`] with the stored marks and outcomes.
    pub fn resume(
        &mut self,
        marks: Marks,
        outcomes: Outcomes,
        settings: &ShareSettings,
        clock: Clock,
    ) {
        self.note_clock(clock);
        let chosen_ms = outcomes
            .delayed_until_ms
            .saturating_sub(self.wall_offset_ms)
            .min(clock.now_ms.0 + DELAY_MS_MAX);
        for mark in marks.within(Fate::Waiting, 0, i64::MAX) {
            self.cover(Offset(mark.first), Offset(mark.last));
            // The clock of an earlier leader may have been ahead. No record waits longer than a whole pause from now,
            // or than the longest delay that a worker has chosen.
            let latest_ms = due_after_release(clock.now_ms, mark.deliveries, settings)
                .filter(|_| mark.deliveries > 0);
            let at_ms = (mark.at_ms - self.wall_offset_ms)
                .min(latest_ms.map_or(i64::MAX, |at_ms| at_ms.0.max(chosen_ms)));
            self.park(Mark { at_ms, ..mark });
        }
        (self.marks, self.outcomes) = (marks, outcomes);
    }

    /// Why the failed records have failed.
    #[must_use]
    pub fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }

    /// The failed records.
    #[must_use]
    pub fn failed(&self) -> Marks {
        let mut failed = Marks::from_iter(self.marks.failed());
        failed.forgotten = self.marks.forgotten;
        failed
    }

    /// Gives the failed records among these new attempts, unless they are deleted. Returns those that stay failed,
    /// and the write that stores the change.
    pub fn retry(&mut self, ranges: &[(i64, i64)], log_start: Offset) -> (Marks, WriteId) {
        for mark in self.failed_in(ranges, log_start).all() {
            let (first, last) = (Offset(mark.first), Offset(mark.last));
            self.cover(first, last);
            self.runs.update(first, last, |_, run| {
                if run.state == State::Done {
                    (run.state, run.deliveries) = (State::Available, 0);
                }
            });
            self.available_from = self.available_from.min(first);
            self.lanes.on_reopened(first);
            self.change(Mark { fate: Fate::Waiting, deliveries: 0, at_ms: 0, ..mark });
        }
        (self.failed_in(ranges, Offset::ZERO), self.next_marks_write())
    }

    /// Forgets the failed records among these. Returns the write that stores that.
    pub fn drop_failed(&mut self, ranges: &[(i64, i64)]) -> WriteId {
        for mark in self.failed_in(ranges, Offset::ZERO).all() {
            self.change(Mark::cleared(mark.first, mark.last));
        }
        self.next_marks_write()
    }

    /// The same for the number of failed records without a mark.
    pub fn drop_forgotten(&mut self) -> WriteId {
        self.marks.forgotten = 0;
        self.next_marks_write()
    }

    /// A write follows even without a change, because an earlier attempt may have made it without one.
    pub(super) fn next_marks_write(&mut self) -> WriteId {
        self.resends_marks = true;
        self.next_write
    }

    fn failed_in(&self, ranges: &[(i64, i64)], from: Offset) -> Marks {
        let within =
            |(first, last): &(i64, i64)| self.marks.within(Fate::Failed, from.0.max(*first), *last);
        ranges.iter().flat_map(within).collect()
    }

    pub(super) fn change(&mut self, mark: Mark) {
        if mark.fate != Fate::Failed {
            self.outcomes.clear(mark.first, mark.last);
        }
        self.marks.set(mark);
        self.unwritten.push((Offset(mark.first), Offset(mark.last)));
        self.resends_marks = true;
    }

    /// Lets the window grow, also backwards, until it contains these records.
    fn cover(&mut self, first: Offset, last: Offset) {
        if first < self.start {
            self.runs.push_done_front(first, self.start.plus(-1));
            self.start = first;
        }
        self.add_until(last, State::Available, 0);
    }

    /// A record that was deleted while it waited for an attempt has failed.
    pub(super) fn fail_deleted(&mut self) {
        for mark in Vec::from_iter(self.marks.within(Fate::Waiting, 0, self.log_start.0 - 1)) {
            self.outcomes.set(mark.first, mark.last, reason::DELETED);
            self.change(Mark { fate: Fate::Failed, ..mark });
        }
    }

    /// Called before the partition is used. A scheduled record follows the wall clock when that is corrected.
    pub fn note_clock(&mut self, Clock { now_ms, wall_ms }: Clock) {
        self.wall_ms = wall_ms.0.max(0);
        let step_ms = wall_ms.0 - now_ms.0 - self.wall_offset_ms;
        if step_ms.abs() <= JITTER_MS {
            return;
        }
        self.wall_offset_ms += step_ms;
        if step_ms.abs() > STEP_MS {
            self.reschedule(step_ms);
        }
    }

    /// What a write with these changes of the marks must say about their records.
    pub(super) fn outcomes_to_write(&self, changes: &Marks) -> Outcomes {
        let mut outcomes = Outcomes::default();
        outcomes.delayed_until_ms = self.outcomes.delayed_until_ms;
        let reasons = changes.failed().flat_map(|mark| self.outcomes.within(mark.first, mark.last));
        reasons.for_each(|(first, last, text)| outcomes.set(first, last, text));
        outcomes
    }

    /// How the marks in these ranges change once the states of their runs are stored.
    pub(super) fn marks_of_runs(
        &self,
        ranges: &[(Offset, Offset)],
        settings: &ShareSettings,
        clock: Clock,
    ) -> Marks {
        let mut changes = Marks::default();
        for &(first, last) in ranges {
            for known in self.marks.within(Fate::Waiting, first.0, last.0) {
                changes.add_change(Mark::cleared(known.first, known.last));
            }
            for (first, run) in self.runs.within(first, last) {
                let (first, last, deliveries) = (first.0, run.last.0, run.deliveries);
                let due_ms = match run.state {
                    State::Failing | State::Settling { to: Settled::Failed, .. } => {
                        changes.add_change(Mark {
                            first,
                            last,
                            fate: Fate::Failed,
                            deliveries,
                            at_ms: clock.wall_ms.0,
                        });
                        continue;
                    }
                    State::Done
                    | State::Settling { to: Settled::Accepted | Settled::Archived, .. } => continue,
                    State::Settling { to: Settled::Available, .. } => {
                        due_after_release(clock.now_ms, deliveries, settings)
                    }
                    State::Delayed { until_ms } => Some(until_ms),
                    _ => None,
                };
                if let Some(due_ms) = due_ms {
                    let at_ms = due_ms.0.saturating_add(self.wall_offset_ms).clamp(0, 1 << 59);
                    changes.add_change(Mark {
                        first,
                        last,
                        fate: Fate::Waiting,
                        deliveries,
                        at_ms,
                    });
                    continue;
                }
                // Only its mark keeps a marked record unfinished. The attempt of a member that has it does not count yet.
                let deliveries =
                    deliveries - i16::from(matches!(run.state, State::Acquired { .. }));
                // A write that has failed may be stored all the same, and call the record finished.
                if self.resends_marks {
                    changes.add_change(Mark {
                        first,
                        last,
                        fate: Fate::Waiting,
                        deliveries,
                        at_ms: 0,
                    });
                }
                self.marks
                    .within(Fate::Waiting, first, last)
                    .for_each(|known| changes.add_change(Mark { deliveries, ..known }));
            }
        }
        changes
    }

    /// What a write must contain, so that the share coordinator has these marks after the changes `of_runs`.
    pub(super) fn marks_to_write(
        &mut self,
        ranges: &[(Offset, Offset)],
        of_runs: &Marks,
    ) -> Option<Marks> {
        let (mut changes, resends) = (Marks::default(), std::mem::take(&mut self.resends_marks));
        for (first, last) in ranges.iter().filter(|_| resends) {
            changes.add_change(Mark::cleared(first.0, last.0));
            self.marks
                .within(Fate::Failed, first.0, last.0)
                .for_each(|mark| changes.add_change(mark));
        }
        of_runs.all().for_each(|mark| changes.add_change(mark));
        changes.forgotten = self.marks.forgotten;
        (resends || !changes.is_empty()).then_some(changes)
    }

    /// Called when the changes of [`Self::marks_of_runs`] are stored.
    pub(super) fn on_marks_stored(&mut self, changes: &Marks) {
        changes.all().for_each(|mark| self.marks.set(mark));
        for mark in changes.within(Fate::Waiting, 0, i64::MAX) {
            self.park_delayed(Offset(mark.first), Offset(mark.last));
        }
        for mark in changes.failed() {
            self.runs.update(Offset(mark.first), Offset(mark.last), |_, run| {
                if run.state == State::Failing {
                    run.state = State::Done;
                }
            });
        }
        self.fail_deleted();
        let excess = self.marks.ranges(Fate::Failed).saturating_sub(FAILED_MAX);
        for mark in Vec::from_iter(self.marks.failed().take(excess)) {
            self.marks.forgotten += mark.count();
            self.change(Mark::cleared(mark.first, mark.last));
        }
    }
}

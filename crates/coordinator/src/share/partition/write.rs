//! Stores the state at the share coordinator. A write contains everything that changed since the previous one.
//!
//! Writes that only accept records may be under way together, because their order does not change the stored states.
//! Any other write is under way alone.

use kalda_extensions::state::queue::{Fate, Marks, Outcomes};
use kalda_model::{MonotonicMs, Offset};

use super::marks::{Clock, due_after_release};
use super::runs::{Run, Settled, State};
use super::{SharePartition, ShareSettings, WriteId, after_attempt};
use crate::share::{DeliveryState, StateBatch};

/// The most writes under way.
const WRITING_MAX: usize = 4;

/// A write of the state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateWrite {
    /// The id of the write.
    pub id: WriteId,
    /// All records before it are done.
    pub start: Offset,
    /// The number of records from `start` on that are done; -1 before the first delivery.
    pub done: i32,
    /// The records whose state has changed.
    pub batches: Vec<StateBatch>,
    /// The marks that have changed.
    pub marks: Option<Marks>,
    /// The outcomes of their records.
    pub outcomes: Outcomes,
}

/// A write without a response of the share coordinator.
#[derive(Clone, Debug)]
pub(super) struct Writing {
    id: WriteId,
    start: Offset,
    ranges: Vec<(Offset, Offset)>,
    /// The changes of the marks that count once it is stored.
    marks: Marks,
    /// The pauses of released records count from here.
    begun_ms: MonotonicMs,
    only_accepts: bool,
    /// Whether a later write has ended first.
    is_overtaken: bool,
}

impl SharePartition {
    /// Whether a write is under way.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        !self.writing.is_empty()
    }

    /// The next write, if one is necessary and need not wait for others.
    pub fn take_write(&mut self, settings: &ShareSettings, clock: Clock) -> Option<StateWrite> {
        let only_accepts = self.only_accepts();
        let may_overlap = only_accepts && self.writing.iter().all(|writing| writing.only_accepts);
        if self.is_writing() && (!may_overlap || self.writing.len() >= WRITING_MAX) {
            return None;
        }
        let id = self.next_write;
        let is_done = |run: &Run| match run.state {
            State::Done | State::Failing => true,
            State::Settling { to, .. } => to.is_done(),
            State::Available
            | State::Delayed { .. }
            | State::Blocked
            | State::Acquired { .. }
            | State::Archiving => false,
        };
        let ranges = merged(std::mem::take(&mut self.unwritten));
        ranges.iter().for_each(|(first, last)| self.unpark_for_write(*first, *last));
        let unfinished = self.runs.iter().find(|(_, run)| !is_done(run));
        let start = unfinished.map_or(self.end, |(first, _)| first).min(self.parked.start());
        if ranges.is_empty() && !self.resends_marks && self.written_start == Some(start) {
            return None;
        }
        let mut batches: Vec<StateBatch> = Vec::new();
        for (first, last) in &ranges {
            for (first, run) in self.runs.within((*first).max(start), *last) {
                let Some((state, deliveries)) = stored(&run) else { continue };
                let next = StateBatch { first, last: run.last, state, deliveries };
                match batches.last_mut() {
                    Some(before) if before.is_followed_by(&next) => before.last = next.last,
                    _ => batches.push(next),
                }
            }
        }
        let after = self.runs.within(start, self.end.plus(-1)).filter(|(_, run)| is_done(run));
        let done: i64 = after.map(|(first, run)| run.last.0 - first.0 + 1).sum();
        let done = done - self.parked.records();
        let done = if self.is_unread { -1 } else { i32::try_from(done).unwrap_or(i32::MAX) };
        self.next_write = WriteId(id.0.wrapping_add(1));
        self.note_clock(clock);
        let of_runs = self.marks_of_runs(&ranges, settings, clock);
        let marks = self.marks_to_write(&ranges, &of_runs);
        self.writing.push(Writing {
            id,
            start,
            ranges,
            marks: of_runs,
            begun_ms: clock.now_ms,
            only_accepts,
            is_overtaken: false,
        });
        let outcomes =
            marks.as_ref().map(|marks| self.outcomes_to_write(marks)).unwrap_or_default();
        Some(StateWrite { id, start, done, batches, marks, outcomes })
    }

    /// Whether the next write would accept records, and change nothing else.
    fn only_accepts(&self) -> bool {
        let is_accepted = |(_, run): (Offset, Run)| {
            matches!(run.state, State::Settling { to: Settled::Accepted, .. })
        };
        let accepts = |&(first, last): &(Offset, Offset)| {
            self.runs.within(first, last).all(is_accepted)
                && self.marks.within(Fate::Waiting, first.0, last.0).next().is_none()
        };
        !self.resends_marks && !self.unwritten.is_empty() && self.unwritten.iter().all(accepts)
    }

    /// Called when the share coordinator has stored a write, or did not do so after all attempts.
    /// After a failure the members have their records again, unless the locks have ended.
    pub fn on_written(
        &mut self,
        id: WriteId,
        is_stored: bool,
        settings: &ShareSettings,
        now_ms: MonotonicMs,
    ) {
        let Some(at) = self.writing.iter().position(|writing| writing.id == id) else { return };
        let writing = self.writing.remove(at);
        self.writing[..at].iter_mut().for_each(|earlier| earlier.is_overtaken = true);
        let mut deadline_ms = self.next_deadline_ms;
        for (first, last) in &writing.ranges {
            self.runs.update((*first).max(self.start), *last, |_, run| {
                let State::Settling { member, until_ms, to, write } = run.state else { return };
                if write != id {
                    return;
                }
                run.state = if is_stored
                    && to == Settled::Available
                    && let Some(until_ms) =
                        due_after_release(writing.begun_ms, run.deliveries, settings)
                {
                    deadline_ms = Some(deadline_ms.map_or(until_ms, |at_ms| at_ms.min(until_ms)));
                    State::Delayed { until_ms }
                } else if is_stored {
                    to.state()
                } else if until_ms <= now_ms {
                    after_attempt(run.deliveries, settings).state()
                } else {
                    deadline_ms = Some(deadline_ms.map_or(until_ms, |at_ms| at_ms.min(until_ms)));
                    State::Acquired { member, until_ms }
                };
            });
            self.available_from = self.available_from.min(*first);
        }
        self.next_deadline_ms = deadline_ms;
        self.has_archiving |= settings.has_dead_letters;
        if is_stored {
            // It may have stored an old number of finished records last. Another write corrects that.
            self.written_start = (!writing.is_overtaken).then_some(writing.start);
            self.on_marks_stored(&writing.marks);
            writing.ranges.iter().for_each(|(first, last)| self.free_keys(*first, *last));
        } else {
            // The share coordinator may have stored it all the same.
            self.resends_marks = true;
            self.unwritten.extend(writing.ranges);
        }
        self.advance_start();
    }
}

/// The state to store. `None` if the stored one is right: the attempt of a member that still has
/// the record does not count yet.
fn stored(run: &Run) -> Option<(DeliveryState, i16)> {
    let (state, deliveries) = match run.state {
        State::Available | State::Delayed { .. } | State::Blocked => {
            (DeliveryState::Available, run.deliveries)
        }
        State::Acquired { .. } => (DeliveryState::Available, run.deliveries - 1),
        State::Archiving => (DeliveryState::Archiving, run.deliveries),
        State::Done | State::Failing => (DeliveryState::Archived, run.deliveries),
        State::Settling { to, .. } => {
            let state = match to {
                Settled::Available => DeliveryState::Available,
                Settled::Accepted => DeliveryState::Acknowledged,
                Settled::Archiving => DeliveryState::Archiving,
                Settled::Archived | Settled::Failed => DeliveryState::Archived,
            };
            (state, run.deliveries)
        }
    };
    (state != DeliveryState::Available || deliveries > 0).then_some((state, deliveries))
}

/// The ranges in order and without overlaps.
fn merged(mut ranges: Vec<(Offset, Offset)>) -> Vec<(Offset, Offset)> {
    ranges.sort_unstable();
    let mut merged: Vec<(Offset, Offset)> = Vec::with_capacity(ranges.len());
    for (first, last) in ranges {
        match merged.last_mut() {
            Some(before) if first <= before.1.plus(1) => before.1 = before.1.max(last),
            _ => merged.push((first, last)),
        }
    }
    merged
}

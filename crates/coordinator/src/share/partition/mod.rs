//! One partition as one share group reads it (KIP-932): which member has which records, how often
//! each was delivered, and which are done.
//!
//! The leader of the partition owns one [`SharePartition`] for each share group. It passes in the
//! requests of the members, the batches that it read, and the results of writes. An acknowledgement
//! counts once the share coordinator has stored it. Until then no other member gets the record, and
//! if the write fails, the member has it again.
//!
//! Finished records behind an unfinished one take no part in the limits: one record without an
//! acknowledgement does not stop the partition.

mod acknowledge;
mod acquire;
mod blame;
mod dead_letters;
mod jobs;
mod marks;
mod memory;
mod order;
mod parked;
mod runs;
#[cfg(test)]
mod tests;
mod write;

use kalda_extensions::state::queue::{Marks, Outcomes, Pauses, reason};
use kalda_model::{MonotonicMs, Offset};

pub use acknowledge::{Acknowledged, Acknowledgement, Manner};
pub use acquire::{Acquired, Acquisition, Fetched, FetchedBatch, Wanted};
pub use blame::Company;
pub use dead_letters::DeadLetters;
pub use marks::Clock;
pub use write::StateWrite;

use super::{DeliveryState, StateBatch};
use blame::Loss;
use order::Lanes;
use parked::Parked;
use runs::{FetchId, Run, Runs, Settled, State};
use write::Writing;

/// A member of the group. The server uses each number for one member id only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Member(pub u32);

/// A write of the state. The numbers repeat, but only a few are in use at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteId(pub u16);

/// The settings of the group. They may change at any time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareSettings {
    /// `share.record.lock.duration.ms`.
    pub lock_ms: i32,
    /// `share.delivery.count.limit`.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`: the maximum number of records that were delivered, and that no
    /// member has finished with.
    pub unfinished_max: i64,
    /// Whether records go to a dead letter topic after the last attempt.
    pub has_dead_letters: bool,
    /// `kalda.share.release.delay.ms`: how long a released record waits, unless the group has pauses.
    pub release_delay_ms: i64,
    /// `kalda.share.retry.pauses`.
    pub pauses: Pauses,
    /// `kalda.share.order.by.key`.
    pub is_ordered: bool,
    /// Whether each share coordinator stores marks. Without them, its record has room for few waiting ranges.
    pub stores_marks: bool,
    /// Whether a record that no handler may have seen keeps its attempt, and a deleted one counts as failed.
    pub is_queue: bool,
}

/// The state of one partition for one share group.
#[derive(Clone, Debug)]
pub struct SharePartition {
    /// All records before it are done.
    start: Offset,
    /// No record from here on was delivered.
    end: Offset,
    /// The records between the two.
    runs: Runs,
    /// No record before it is available.
    available_from: Offset,
    /// When the next lock may end. It may be too early, but not too late.
    next_deadline_ms: Option<MonotonicMs>,
    /// Whether there may be records on their way to the dead letter topic.
    has_archiving: bool,
    /// Records whose stored state is out of date.
    unwritten: Vec<(Offset, Offset)>,
    /// The start in the stored state.
    written_start: Option<Offset>,
    /// Whether the group is new and got no record yet.
    is_unread: bool,
    /// The writes without a response, the oldest first.
    writing: Vec<Writing>,
    next_write: WriteId,
    next_fetch: FetchId,
    /// The stored marks, with the changes that no delivery has caused.
    marks: Marks,
    outcomes: Outcomes,
    /// The last reading of the wall clock.
    wall_ms: i64,
    /// Whether the stored marks may differ from these in the unwritten ranges.
    resends_marks: bool,
    /// The wall clock minus the monotonic clock.
    wall_offset_ms: i64,
    /// As far as it is known.
    log_start: Offset,
    lanes: Lanes,
    parked: Parked,
    /// The most memory for what the group has begun to read.
    bytes_max: usize,
}

impl SharePartition {
    /// Creates the state from what the share coordinator has stored. Without a stored start, the
    /// group begins at `start`.
    #[must_use]
    pub fn load(stored_start: Option<Offset>, start: Offset, batches: &[StateBatch]) -> Self {
        let start = stored_start.unwrap_or(start);
        let mut partition = Self {
            start,
            end: start,
            runs: Runs::default(),
            available_from: start,
            next_deadline_ms: None,
            has_archiving: true,
            unwritten: Vec::new(),
            written_start: stored_start,
            is_unread: stored_start.is_none(),
            writing: Vec::new(),
            // Every test sees that the numbers repeat.
            next_write: WriteId(u16::MAX),
            next_fetch: FetchId(u32::MAX),
            marks: Marks::default(),
            outcomes: Outcomes::default(),
            wall_ms: 0,
            resends_marks: false,
            wall_offset_ms: 0,
            log_start: Offset::ZERO,
            lanes: Lanes::default(),
            parked: Parked::default(),
            bytes_max: usize::MAX,
        };
        let mut batches = batches.to_vec();
        batches.sort_by_key(|batch| batch.first);
        for batch in batches {
            let (first, last) = (batch.first.max(partition.end), batch.last);
            if last < first {
                continue;
            }
            // What lies between was delivered and never acknowledged.
            partition.add_until(first.plus(-1), State::Available, 0);
            let state = match batch.state {
                DeliveryState::Available => State::Available,
                DeliveryState::Archiving => State::Archiving,
                DeliveryState::Acknowledged | DeliveryState::Archived => State::Done,
            };
            partition.add_until(last, state, batch.deliveries);
        }
        partition.advance_start();
        partition
    }

    /// All records before this offset are done.
    #[must_use]
    pub fn start(&self) -> Offset {
        self.start
    }

    /// When to call [`Self::expire`] next.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<MonotonicMs> {
        self.next_deadline_ms.into_iter().chain(self.parked.deadline_ms()).min()
    }

    /// Releases the records whose locks or delays have ended. The end of a lock counts as a delivery.
    pub fn expire(&mut self, settings: &ShareSettings, now_ms: MonotonicMs) {
        self.expire_runs(settings, now_ms);
        self.unpark_due(settings, now_ms);
    }

    fn expire_runs(&mut self, settings: &ShareSettings, now_ms: MonotonicMs) {
        if self.next_deadline_ms.is_none_or(|at_ms| at_ms > now_ms) {
            return;
        }
        self.next_deadline_ms = None;
        let (mut expired, mut delayed) = (Vec::new(), Vec::new());
        for (first, run) in self.runs.iter() {
            let (State::Acquired { until_ms, .. } | State::Delayed { until_ms }) = run.state else {
                continue;
            };
            if until_ms > now_ms {
                self.next_deadline_ms =
                    Some(self.next_deadline_ms.map_or(until_ms, |at_ms| at_ms.min(until_ms)));
            } else if matches!(run.state, State::Delayed { .. }) {
                delayed.push((first, run.last));
            } else {
                expired.push((first, run));
            }
        }
        for (first, run) in expired {
            let last = run.last;
            if settings.is_queue && self.excuse(first, run, Loss::Sudden) {
                continue;
            }
            self.give_up(first, last, settings, reason::LOCK_EXPIRED);
            self.pause(first, last, |deliveries| {
                marks::due(now_ms, settings.pauses.after_ms(deliveries)?)
            });
        }
        for (first, last) in delayed {
            self.runs.update(first, last, |_, run| run.state = State::Available);
            self.available_from = self.available_from.min(first);
        }
        self.advance_start();
    }

    /// Releases the records of a member whose session has ended.
    ///
    /// An application gets the records in the order in which the client acquired them. So only the
    /// ones that were acquired first can have been delivered, and the others lose no attempt. A
    /// member that fails and closes its session costs an attempt too, or it could do so forever.
    pub fn on_session_end(&mut self, member: Member, settings: &ShareSettings) {
        let held = self.held_by(member);
        if settings.is_queue {
            return self.lose(held, Loss::Sudden, settings);
        }
        // The ends of the locks do not give that order: a member can renew a lock.
        let age = |fetch: &FetchId| self.next_fetch.0.wrapping_sub(fetch.0);
        let Some(oldest) = held.iter().map(|(_, run)| run.fetch).max_by_key(age) else { return };
        for (first, Run { last, fetch, .. }) in held {
            if fetch == oldest {
                self.give_up(first, last, settings, reason::WORKER_LOST);
                continue;
            }
            self.take_back(member, first, last);
        }
        self.advance_start();
    }

    /// Releases records that a member has locked and never got. They lose no attempt.
    pub fn take_back(&mut self, member: Member, first: Offset, last: Offset) {
        let is_held = |(_, run): &(Offset, Run)| matches!(run.state, State::Acquired { member: of, .. } if of == member);
        let held: Vec<_> = self.runs.within(first, last).filter(is_held).collect();
        for (first, Run { last, .. }) in held {
            // The stored state still has the number from before this delivery.
            self.runs.update(first, last, |_, run| {
                run.state = State::Available;
                run.deliveries = (run.deliveries - 1).max(0);
            });
            self.available_from = self.available_from.min(first);
        }
        self.free_keys(first, last);
    }

    /// Called when the log starts later than before: the records before `log_start` are gone.
    pub fn on_log_start(&mut self, log_start: Offset, settings: &ShareSettings) {
        if log_start <= self.start {
            return;
        }
        self.log_start = log_start;
        if settings.is_queue {
            self.fail_lost();
        }
        self.runs.remove_before(log_start);
        self.parked.remove_before(log_start);
        self.start = log_start;
        self.end = self.end.max(log_start);
        self.fail_deleted();
        self.free_keys(Offset::ZERO, log_start.plus(-1));
        self.advance_start();
    }

    fn held_by(&self, member: Member) -> Vec<(Offset, Run)> {
        let is_held = |(_, run): &(Offset, Run)| matches!(run.state, State::Acquired { member: of, .. } if of == member);
        self.runs.iter().filter(is_held).collect()
    }

    /// Lets the available records wait until the time that `due` returns for their deliveries.
    fn pause(&mut self, first: Offset, last: Offset, due: impl Fn(i16) -> Option<MonotonicMs>) {
        let mut deadline_ms = self.next_deadline_ms;
        self.runs.update(first, last, |_, run| {
            if let Some(until_ms) = due(run.deliveries).filter(|_| run.state == State::Available) {
                run.state = State::Delayed { until_ms };
                deadline_ms = Some(deadline_ms.map_or(until_ms, |at_ms| at_ms.min(until_ms)));
            }
        });
        self.next_deadline_ms = deadline_ms;
    }

    /// Makes records available again, or ends them after the last attempt.
    fn give_up(&mut self, first: Offset, last: Offset, settings: &ShareSettings, why: &str) {
        self.runs.update(first, last, |first, run| {
            run.state = after_attempt(run.deliveries, settings).state();
            if run.state == State::Failing {
                self.outcomes.set(first.0, run.last.0, why);
            }
        });
        self.available_from = self.available_from.min(first);
        self.has_archiving |= settings.has_dead_letters;
        self.unwritten.push((first, last));
    }

    /// Extends the window up to `last`.
    fn add_until(&mut self, last: Offset, state: State, deliveries: i16) {
        self.add(Run::new(last, state, deliveries));
    }

    fn add(&mut self, run: Run) {
        if run.last >= self.end {
            self.runs.push(self.end, run);
            self.end = run.last.plus(1);
        }
    }

    fn advance_start(&mut self) {
        while let Some((_, run)) = self.runs.first()
            && run.state == State::Done
            && self.start < self.parked.start()
        {
            self.start = run.last.plus(1).min(self.parked.start());
            self.runs.remove_before(self.start);
        }
        self.available_from = self.available_from.max(self.start);
        debug_assert!(self.start <= self.end, "the window does not end before its start");
    }
}

/// What becomes of a record that was delivered `deliveries` times and not finished.
fn after_attempt(deliveries: i16, settings: &ShareSettings) -> Settled {
    if deliveries >= settings.deliveries_max { rejected(settings) } else { Settled::Available }
}

/// What becomes of a record that is not delivered again.
fn rejected(settings: &ShareSettings) -> Settled {
    if settings.has_dead_letters { Settled::Archiving } else { Settled::Failed }
}

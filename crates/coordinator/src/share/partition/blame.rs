//! Decides whether a job of a queue loses an attempt when its worker stops, dies or hangs.
//!
//! Clients fetch ahead, so a broker cannot know which jobs a handler has seen. A job loses an attempt only if its worker
//! had nothing else to do. Other jobs are excused. One that is excused again and again is delivered alone, and so a job
//! that kills its workers still fails in the end. Excuses are not stored: a new leader begins again.

use kalda_extensions::state::queue::reason;
use kalda_model::{MonotonicMs, Offset};

use super::runs::{Run, State};
use super::{Member, SharePartition, ShareSettings};

/// A job with so many excuses is delivered alone, and the next sudden loss counts.
pub(super) const SUSPECT_FROM: u8 = 2;

/// After so many, a clean stop counts too. A handler's exception closes many clients cleanly.
const EXCUSES_MAX: u8 = 3;

/// How a worker has lost a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Loss {
    /// The lock has expired, or the connection has broken.
    Sudden,
    /// The worker has closed its session without an acknowledgement.
    Closed,
    /// The worker has released the job in the request that closes its session.
    Returned,
}

/// What else a worker has beside some jobs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Company {
    /// Other jobs of this broker.
    Jobs,
    /// Maybe jobs of other brokers.
    Unknown,
    /// Nothing.
    None,
}

impl SharePartition {
    /// Lets a member keep its records among these until `until_ms`, unless it may keep them longer.
    pub fn prolong(
        &mut self,
        member: Member,
        (first, last): (Offset, Offset),
        until_ms: MonotonicMs,
        company: Company,
    ) {
        self.runs.update(first.max(self.start), last, |_, run| {
            if let State::Acquired { member: of, until_ms: own_ms } = &mut run.state
                && *of == member
            {
                *own_ms = until_ms.max(*own_ms);
                // A job that has lost an attempt before gets less benefit of the doubt.
                run.is_first |=
                    company == Company::None || company == Company::Unknown && run.deliveries > 1;
            }
        });
    }

    /// Releases the records of a member that has closed its session.
    pub fn on_session_closed(&mut self, member: Member, settings: &ShareSettings) {
        match settings.is_queue {
            true => self.lose(self.held_by(member), Loss::Closed, settings),
            false => self.on_session_end(member, settings),
        }
    }

    pub(super) fn lose(&mut self, held: Vec<(Offset, Run)>, loss: Loss, settings: &ShareSettings) {
        for (first, run) in held {
            if !self.excuse(first, run, loss) {
                self.give_up(first, run.last, settings, reason::WORKER_LOST);
            }
        }
        self.advance_start();
    }

    /// Takes back the jobs of a run without the loss of an attempt. Returns `false` if they are to blame.
    pub(super) fn excuse(&mut self, first: Offset, run: Run, loss: Loss) -> bool {
        let State::Acquired { member, .. } = run.state else { return false };
        let is_blamed = match loss {
            Loss::Sudden => run.is_first || run.excuses >= SUSPECT_FROM,
            Loss::Closed => run.is_first && run.deliveries > 1 || run.excuses >= EXCUSES_MAX,
            Loss::Returned => run.excuses >= EXCUSES_MAX,
        };
        if !is_blamed {
            self.runs.update(first, run.last, |_, run| run.excuses += 1);
            self.take_back(member, first, run.last);
        }
        !is_blamed
    }
}

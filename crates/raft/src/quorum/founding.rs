//! The first election of a cluster. Voters that have lost their disks must not repeat it.
//!
//! A voter with an empty log needs more than a majority of pre-votes: no voter that it can reach may reject it, and no
//! node with committed records may be looking for a leader.
//!
//! The only voter of a quorum elects itself. If the cluster has a quorum already, for example because
//! a replaced disk was formatted with `--standalone`, two quorums would exist side by side. So it
//! first looks for another one at the bootstrap servers, for the time of an election.

use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset};

use super::effect::{Effect, Fault};
use super::message::{FetchRequest, Refusal, VoteRequest};
use super::role::{Election, Role};
use super::{Moment, Quorum};

/// For how many fetch timeouts an objection lasts. A node without a leader repeats it much sooner.
const OBJECTION_TIMEOUTS: i64 = 5;

/// An observer has committed records, so the cluster is not new.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Objection {
    node: BrokerId,
    until: MonotonicMs,
}

impl Quorum {
    /// The node whose committed records keep this voter from beginning a new cluster.
    #[must_use]
    pub fn objector(&self) -> Option<BrokerId> {
        let is_electing = self.is_empty() && matches!(self.role, Role::Prospective(_));
        self.objection.filter(|_| is_electing).map(|it| it.node)
    }

    /// Uncommitted records are no objection: the first leader may have lost them in a crash.
    pub(super) fn note_objection(&mut self, fetch: &FetchRequest, at: Moment<'_>) {
        let node = fetch.replica.id;
        let has_committed = fetch.end.offset.min(fetch.high_watermark) > Offset::ZERO;
        let is_observer = node != BrokerId::NONE && !self.log.voters().contains(&fetch.replica);
        if self.is_empty() && is_observer && has_committed {
            let until = at.now + self.settings.fetch_timeout_ms * OBJECTION_TIMEOUTS;
            self.objection = Some(Objection { node, until });
        }
    }

    pub(super) fn expire_objection(&mut self, at: Moment<'_>) {
        self.objection = self.objection.filter(|it| at.now < it.until);
    }

    pub(super) fn objects_to(&self, vote: &VoteRequest) -> bool {
        self.objection.is_some() && vote.last.offset == Offset::ZERO
    }

    /// With an empty log, silent voters have time to reject until the election ends.
    pub(super) fn is_pre_vote_won(&self, election: &Election, at: Moment<'_>) -> bool {
        let is_won = election.is_won(self.log.voters());
        if !is_won || !self.is_empty() {
            return is_won;
        }
        let consents = |id: &BrokerId| {
            let is_silent = at.now >= election.deadline && !election.rejected.contains(id);
            election.granted.contains(id) || election.absent.contains(id) || is_silent
        };
        self.objection.is_none()
            && self.is_first_start(self.log.end())
            && self.other_voters().iter().all(|voter| consents(&voter.id))
    }

    /// A request has not reached `voter`.
    pub(super) fn on_absent(&mut self, voter: BrokerId, at: Moment<'_>) {
        if let (true, Role::Prospective(election)) = (self.is_empty(), &mut self.role) {
            election.absent.insert(voter);
            self.count_votes(at);
        }
    }

    /// A voter that refuses a pre-vote, as one with another disk does, says nothing about its log.
    pub(super) fn note_refusal(&mut self, voter: BrokerId, refusal: Option<Refusal>) {
        if let (true, Role::Prospective(election)) = (self.is_empty(), &mut self.role) {
            match refusal {
                Some(_) => election.absent.insert(voter),
                None => election.absent.remove(&voter),
            };
        }
    }

    fn is_empty(&self) -> bool {
        self.log.end_offset() == Offset::ZERO
    }

    /// Whether this node is about to begin a new quorum, and must look for an existing one first.
    pub(super) fn looks_around(&self) -> bool {
        let is_new = self.epoch() == LeaderEpoch(0) && self.log.end_offset() == Offset::ZERO;
        is_new && self.is_only_voter() && !self.settings.bootstrap.is_empty()
    }

    /// Handles the epoch of another node of this cluster. Only a quorum with voters has one.
    pub(super) fn note_other_quorum(&mut self, epoch: LeaderEpoch) {
        if epoch > LeaderEpoch(0) && self.looks_around() && !self.is_excluded {
            self.is_excluded = true;
            self.effects.push(Effect::Fault(Fault::SecondQuorum));
        }
    }
}

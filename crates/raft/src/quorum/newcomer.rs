//! A static voter that started with an empty disk: at its first start, or after its disk was
//! replaced.
//!
//! It cannot tell these cases apart, because a static set (`kraft.version` 0) identifies voters by
//! id only. After a replacement it has lost its log and its votes. If it voted by its empty log, it
//! could elect a leader that lacks committed records. If it confirmed records to a leader that was
//! replaced long ago, the two would commit them.
//!
//! So until its log has been complete once, a newcomer fetches without its id, and votes only for a
//! log that is at least as long as those of all other voters. It must have received their log end
//! offsets since its start. One of them has every committed record that the newcomer had
//! acknowledged.
//!
//! While no voter is known to have records, a newcomer votes normally, because a new cluster could
//! not start otherwise. After that vote it is a normal voter. [`founding`](super::founding) keeps two
//! empty disks of three from electing each other while the third voter runs.

use kalda_model::{BrokerId, LeaderEpoch, Offset};

use super::Quorum;
use super::log_view::OffsetAndEpoch;
use super::role::Role;
use super::voters::ReplicaKey;
use crate::quorum_state::QuorumState;

/// What a newcomer knows of another voter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct VoterState {
    epoch: LeaderEpoch,
    end: OffsetAndEpoch,
}

impl Quorum {
    /// Whether it refuses votes because its disk was empty, although other voters have records.
    #[must_use]
    pub fn withholds_votes(&self) -> bool {
        let is_leaderless = !matches!(self.role, Role::Follower(_));
        let mut ends = self.voter_states.values().map(|state| state.end.offset);
        is_leaderless && self.election.is_newcomer && ends.any(|end| end > Offset::ZERO)
    }

    /// Notes the epoch and the log end of another voter, from its Vote or Fetch request.
    pub(super) fn note_end(&mut self, voter: BrokerId, epoch: LeaderEpoch, end: OffsetAndEpoch) {
        let is_other = voter != self.local.id && self.log.voters().voter(voter).is_some();
        if is_other && self.election.is_newcomer {
            let state = self.voter_states.entry(voter).or_insert(VoterState { epoch, end });
            *state = VoterState { epoch: state.epoch.max(epoch), end: state.end.max(end) };
        }
    }

    /// Whether a log that ends at `end` has all records that this voter has acknowledged.
    pub(super) fn is_up_to_date(&self, end: OffsetAndEpoch) -> bool {
        let is_longest = || {
            let others = self.other_voters();
            others
                .iter()
                .all(|other| self.voter_states.get(&other.id).is_some_and(|it| end >= it.end))
        };
        let is_up_to_date = end >= self.log.end();
        is_up_to_date && (!self.election.is_newcomer || self.is_first_start(end) || is_longest())
    }

    /// Whether no voter is known to have records.
    pub(super) fn is_first_start(&self, end: OffsetAndEpoch) -> bool {
        let mut ends =
            self.voter_states.values().map(|state| state.end).chain([end, self.log.end()]);
        ends.all(|end| end.offset == Offset::ZERO)
    }

    /// Whether this voter may have voted in `epoch` before it lost its disk. If it did, the other
    /// candidate knows the epoch.
    pub(super) fn may_have_voted(&self, candidate: BrokerId, epoch: LeaderEpoch) -> bool {
        let mut others = self.voter_states.iter().filter(|(voter, _)| **voter != candidate);
        self.election.is_newcomer && others.any(|(_, state)| state.epoch >= epoch)
    }

    /// The replica key in its fetches. A newcomer omits its id unless it voted in this epoch: the
    /// leader may be outdated, which the newcomer cannot know, and must not count it for commits.
    pub(super) fn fetches_as(&self) -> ReplicaKey {
        let is_anonymous = self.election.is_newcomer && self.elects_in != Some(self.epoch());
        let id = if is_anonymous { BrokerId::NONE } else { self.local.id };
        ReplicaKey { id, ..self.local }
    }

    /// Handles the leader's high watermark. It proves that the leader is current, and so has all
    /// acknowledged records, if the leader committed records of its epoch after `seen_end`, which
    /// this newcomer saw since its start. A leader that this newcomer voted for is current too.
    pub(super) fn note_committed(&mut self, committed: Offset, has_more: bool) {
        let end = self.log.end_offset();
        let (epoch, last) = (self.epoch(), self.log.end_before(committed.min(end)).epoch);
        let Role::Follower(following) = &mut self.role else { return };
        if !self.election.is_newcomer || committed > end {
            return;
        }
        let is_current = following.seen_end.is_some_and(|seen| committed > seen);
        if (is_current || self.elects_in == Some(epoch)) && last == epoch {
            following.complete_at = Some(committed);
        }
        if !has_more {
            following.seen_end = following.seen_end.or(Some(end));
        }
        self.settle_in();
    }

    /// Becomes a normal voter once its log is complete and flushed.
    pub(super) fn settle_in(&mut self) {
        let Role::Follower(following) = &self.role else { return };
        if following.complete_at.is_some_and(|end| self.log.flushed_offset() >= end) {
            self.persist(QuorumState { is_newcomer: false, ..self.election.clone() });
            self.voter_states.clear();
        }
    }
}

//! Changes of role. Each one persists the election state before the first message in the new role.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::{BrokerId, DirectoryId, LeaderEpoch};

use super::effect::{Effect, Fault};
use super::message::{Control, Refusal, ResponseBody};
use super::role::{Election, Following, Leading, Role};
use super::voters::ReplicaKey;
use super::{Moment, Quorum};
use crate::quorum_state::QuorumState;

impl Quorum {
    /// Restores the role from before the restart. A former leader resigns: records that it appended
    /// in its epoch may be lost.
    pub(super) fn resume(&mut self, at: Moment<'_>) {
        let is_own = self.election.leader == Some(self.local.id);
        match self.election.leader {
            Some(_) if is_own => {
                self.role = Role::Resigned {
                    deadline: at.now + self.settings.random_election_ms(at.rng),
                    unacked: BTreeSet::new(),
                    successors: Vec::new(),
                };
            }
            Some(leader) => self.follow(leader, at),
            None => {}
        }
        if self.is_only_voter() && !self.looks_around() {
            self.become_prospective(at);
        }
    }

    pub(super) fn is_only_voter(&self) -> bool {
        self.is_voter() && self.log.voters().len() == 1
    }

    /// Handles an epoch, and perhaps its leader, from another node. Returns whether this changed
    /// the role.
    pub(super) fn learn(
        &mut self,
        epoch: LeaderEpoch,
        leader: Option<BrokerId>,
        at: Moment<'_>,
    ) -> bool {
        // A node can name this one as the leader of an epoch that this one does not know: from
        // before its disk was replaced.
        let leader = leader.filter(|leader| *leader != self.local.id);
        if epoch > self.epoch() {
            match leader {
                Some(leader) => {
                    let leader_known = QuorumState {
                        epoch,
                        leader: Some(leader),
                        voted: None,
                        ..self.election.clone()
                    };
                    self.persist(leader_known);
                    self.follow(leader, at);
                }
                None => self.become_unattached(epoch, at),
            }
            return true;
        }
        let Some(claimant) = leader.filter(|_| epoch == self.epoch()) else { return false };
        match self.election.leader {
            None => {
                let state = QuorumState { leader: Some(claimant), ..self.election.clone() };
                self.persist(state);
                self.follow(claimant, at);
                true
            }
            Some(leader) if leader != claimant => {
                self.effects.push(Effect::Fault(Fault::TwoLeaders { epoch, leader, claimant }));
                true
            }
            Some(_) => false,
        }
    }

    pub(super) fn persist(&mut self, state: QuorumState) {
        assert!(state.epoch >= self.election.epoch, "epochs do not decrease");
        let is_same_epoch = state.epoch == self.election.epoch;
        assert!(
            !is_same_epoch || self.election.voted.is_none() || state.voted == self.election.voted,
            "one vote per epoch"
        );
        if state != self.election {
            self.election = state.clone();
            self.effects.push(Effect::Persist(state));
        }
    }

    /// Adopts a newer epoch without a known leader.
    pub(super) fn become_unattached(&mut self, epoch: LeaderEpoch, at: Moment<'_>) {
        let random = at.now + self.settings.random_election_ms(at.rng);
        // Keep the election deadline. Otherwise a candidate whose log is too short could postpone
        // the elections of the others forever.
        let deadline = match &self.role {
            Role::Unattached { deadline } => *deadline,
            Role::Prospective(election) | Role::Candidate(election) => election.deadline,
            Role::Follower(following) => following.fetch_deadline.min(random),
            // Its longer log keeps it from voting. Without patience, it would in turn depose a slow successor.
            Role::Leader(_) => random + self.patience_ms,
            Role::Resigned { .. } => random,
        };
        self.persist(QuorumState { epoch, leader: None, voted: None, ..self.election.clone() });
        self.enter(Role::Unattached { deadline });
    }

    /// Ends a lost election: follows the known leader, or waits for the next timeout.
    pub(super) fn abandon_election(&mut self, at: Moment<'_>) {
        match self.election.leader {
            Some(leader) if leader != self.local.id => self.follow(leader, at),
            _ => {
                let deadline = at.now + self.settings.random_election_ms(at.rng);
                self.enter(Role::Unattached { deadline });
            }
        }
    }

    pub(super) fn follow(&mut self, leader: BrokerId, at: Moment<'_>) {
        self.enter(Role::Follower(Following {
            leader,
            fetch_deadline: at.now + self.settings.fetch_timeout_ms + self.patience_ms,
            has_fetched: false,
            is_complete: false,
            reported_end: None,
            seen_end: None,
            complete_at: None,
            announce_at: at.now,
            is_replacing_voter: false,
            snapshot: None,
        }));
        self.effects.push(Effect::Following { leader, epoch: self.election.epoch });
    }

    pub(super) fn become_prospective(&mut self, at: Moment<'_>) {
        self.enter(Role::Prospective(self.own_vote(at)));
        self.count_votes(at);
    }

    pub(super) fn become_candidate(&mut self, at: Moment<'_>) {
        let Some(epoch) = self.election.epoch.0.checked_add(1) else { return };
        let directory = self.local.directory.unwrap_or(DirectoryId::ZERO);
        self.persist(QuorumState {
            epoch: LeaderEpoch(epoch),
            leader: None,
            voted: Some((self.local.id, directory)),
            ..self.election.clone()
        });
        let vote = self.own_vote(at);
        self.enter(Role::Candidate(Election {
            deadline: vote.deadline + self.patience_ms,
            ..vote
        }));
        self.count_votes(at);
    }

    fn own_vote(&self, at: Moment<'_>) -> Election {
        Election {
            deadline: at.now + self.settings.random_election_ms(at.rng),
            granted: BTreeSet::from([self.local.id]),
            rejected: BTreeSet::new(),
            absent: BTreeSet::new(),
        }
    }

    /// Becomes the leader and appends a first record. Records of earlier leaders can only be
    /// committed together with a record of this epoch.
    pub(super) fn become_leader(&mut self, granting: Vec<BrokerId>, at: Moment<'_>) {
        let epoch = self.election.epoch;
        assert!(self.log.end().epoch < epoch, "only the leader of an epoch appends in it");
        let leader = Some(self.local.id);
        self.persist(QuorumState { leader, is_newcomer: false, ..self.election.clone() });
        let epoch_start = self.log.end_offset();
        self.enter(Role::Leader(Box::new(Leading {
            epoch_start,
            since: at.now,
            replicas: BTreeMap::new(),
            parked: BTreeMap::new(),
            announced: BTreeMap::new(),
            adding: None,
            removing: None,
            change: None,
            notified_at: BTreeMap::new(),
            resign_requested: false,
        })));
        let voters = self.log.voters().iter().map(|voter| voter.key).collect();
        let change = Control::LeaderChange { leader: self.local.id, voters, granting };
        self.effects.push(Effect::BecameLeader { epoch, epoch_start });
        let mut records = vec![change];
        let is_unwritten = self.log.has_unwritten_voters();
        // New endpoints do not change the majority, so this change need not wait for a commit.
        let moved = self.voters_with_own_endpoints();
        if is_unwritten {
            // The voters are only in the checkpoint of the format command so far.
            records.push(Control::KRaftVersion(self.log.kraft_version()));
        }
        if is_unwritten || moved.is_some() {
            let voters = moved.unwrap_or_else(|| self.log.voters().clone());
            records.push(Control::Voters(voters));
        }
        self.append_control(records);
    }

    /// Resigns. It remains the leader of its epoch in `quorum-state`, so that it does not vote in
    /// it.
    pub(super) fn become_resigned(&mut self, at: Moment<'_>) {
        let successors = self.voters_by_end_offset();
        let unacked = successors.iter().map(|key: &ReplicaKey| key.id).collect();
        let deadline = at.now + self.settings.random_election_ms(at.rng);
        self.enter(Role::Resigned { deadline, unacked, successors });
    }

    fn enter(&mut self, role: Role) {
        self.peers.reset();
        let Role::Leader(leading) = std::mem::replace(&mut self.role, role) else { return };
        // The epoch of the former leadership is that of the last record.
        let epoch = self.log.end().epoch;
        self.effects.push(Effect::Resigned { epoch });
        let parked = leading.parked.values().map(|parked| parked.request);
        let changes = leading.change.iter().filter_map(|change| change.request);
        let adding = leading.adding.iter().map(|adding| adding.request);
        let removing = leading.removing.iter().map(|removing| removing.request);
        for request in parked.chain(changes).chain(adding).chain(removing) {
            self.respond(request, Some(Refusal::NotLeader), ResponseBody::Plain);
        }
    }
}

//! AddRaftVoter, RemoveRaftVoter, UpdateRaftVoter (KIP-853): one voter change at a time, as a
//! record.
//!
//! New voters count as soon as their record is appended. If no majority of them were alive, the quorum could commit
//! nothing more, not even the way back. So the leader refuses such a change.

use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs};

use super::effect::RequestId;
use super::message::{Control, Refusal, Request, ResponseBody};
use super::role::{PendingAdd, PendingChange, PendingRemove, Role};
use super::voters::{ReplicaKey, Voter, VoterSet};
use super::{Moment, Quorum};

/// The longest time for AddRaftVoter.
pub(super) const ADD_MS_MAX: i64 = 3_600_000;
/// The lowest and the highest `kraft.version` that this implementation supports.
const KRAFT_VERSIONS: (i16, i16) = (0, 1);
/// The first `kraft.version` with voters as records.
pub(super) const RECONFIGURATION_VERSION: i16 = 1;

impl Quorum {
    /// Adds a voter once it has caught up, or refuses the request after its timeout.
    pub(super) fn on_add_voter(&mut self, add: PendingAdd, at: Moment<'_>) {
        let refusal = match self.plan_add(&add.voter, at) {
            Ok(_) | Err(Refusal::RequestTimedOut) => None,
            Err(refusal) => Some(refusal),
        };
        match &mut self.role {
            Role::Leader(leading) if refusal.is_none() && leading.adding.is_none() => {
                leading.adding = Some(add);
            }
            _ => {
                let refusal = refusal.unwrap_or(Refusal::RequestTimedOut);
                self.respond(add.request, Some(refusal), ResponseBody::Plain);
            }
        }
    }

    /// Adds the waiting voter if possible. Returns when to check again.
    pub(super) fn poll_add(&mut self, at: Moment<'_>) -> MonotonicMs {
        let Role::Leader(leading) = &self.role else { return MonotonicMs::NEVER };
        let Some(add) = leading.adding.clone() else { return MonotonicMs::NEVER };
        if !self.effects.is_empty() {
            // These effects may commit records with the majority of the old voters. The new voters
            // must come after that.
            return at.now;
        }
        let plan = self.plan_add(&add.voter, at);
        if plan == Err(Refusal::RequestTimedOut) && at.now < add.deadline {
            return add.deadline;
        }
        if let Role::Leader(leading) = &mut self.role {
            leading.adding = None;
        }
        // The new voter does not fetch while it waits for this response.
        let since = MonotonicMs(at.now.0 - self.settings.fetch_timeout_ms);
        if let Some(silent) = plan.as_ref().ok().and_then(|voters| self.too_silent(voters, since)) {
            self.respond(
                add.request,
                Some(Refusal::NoMajority),
                ResponseBody::SilentVoters(silent),
            );
            return MonotonicMs::NEVER;
        }
        match plan {
            Ok(voters) if !add.until_committed => {
                self.respond(add.request, None, ResponseBody::Plain);
                self.append_voters(voters, None);
            }
            plan => self.change_voters(add.request, plan),
        }
        MonotonicMs::NEVER
    }

    /// The voters including `voter`. `RequestTimedOut` if it may be possible later.
    fn plan_add(&self, voter: &Voter, at: Moment<'_>) -> Result<VoterSet, Refusal> {
        if !matches!(self.role, Role::Leader(_)) {
            return Err(Refusal::NotLeader);
        }
        let (lowest, highest) = voter.kraft_versions;
        let version = self.log.kraft_version();
        if version < RECONFIGURATION_VERSION {
            return Err(Refusal::UnsupportedVersion);
        }
        if voter.key.directory.is_none() || !(lowest..=highest).contains(&version) {
            return Err(Refusal::InvalidRequest);
        }
        let voters = self.log.voters().with(voter.clone()).ok_or(Refusal::DuplicateVoter)?;
        self.may_change_voters()?;
        if self.is_caught_up(&voter.key, at) { Ok(voters) } else { Err(Refusal::RequestTimedOut) }
    }

    /// Removes a voter once a majority of the others has fetched, or refuses the request after the fetch timeout.
    pub(super) fn on_remove_voter(&mut self, id: RequestId, voter: ReplicaKey, at: Moment<'_>) {
        let refusal = self.plan_remove(&voter).err();
        match &mut self.role {
            Role::Leader(leading) if refusal.is_none() && leading.removing.is_none() => {
                leading.removing = Some(PendingRemove { request: id, voter, since: at.now });
                self.on_roll_call(at);
            }
            _ => {
                let refusal = refusal.unwrap_or(Refusal::RequestTimedOut);
                self.respond(id, Some(refusal), ResponseBody::Plain);
            }
        }
    }

    /// Removes the waiting voter if possible. Returns when to check again.
    pub(super) fn poll_remove(&mut self, at: Moment<'_>) -> MonotonicMs {
        let Role::Leader(leading) = &self.role else { return MonotonicMs::NEVER };
        let Some(remove) = leading.removing else { return MonotonicMs::NEVER };
        if !self.effects.is_empty() {
            // As for an addition, the new voters must come after these effects.
            return at.now;
        }
        let plan = self.plan_remove(&remove.voter);
        let silent = plan.as_ref().ok().and_then(|voters| self.too_silent(voters, remove.since));
        let deadline = remove.since + self.settings.fetch_timeout_ms;
        if silent.is_some() && at.now < deadline {
            return deadline;
        }
        if let Role::Leader(leading) = &mut self.role {
            leading.removing = None;
        }
        match silent.map(ResponseBody::SilentVoters) {
            Some(body) => self.respond(remove.request, Some(Refusal::NoMajority), body),
            None => self.change_voters(remove.request, plan),
        }
        MonotonicMs::NEVER
    }

    fn plan_remove(&self, voter: &ReplicaKey) -> Result<VoterSet, Refusal> {
        self.may_change_voters()?;
        let voters = self.log.voters().without(voter).ok_or(Refusal::VoterNotFound)?;
        if voters.is_empty() { Err(Refusal::InvalidRequest) } else { Ok(voters) }
    }

    /// The members of `voters` without a fetch from `since` on, if the others are no majority.
    fn too_silent(&self, voters: &VoterSet, since: MonotonicMs) -> Option<Vec<BrokerId>> {
        let Role::Leader(leading) = &self.role else { return None };
        let is_silent = |voter: &&Voter| {
            !voter.is(&self.local)
                && leading.progress_of(voter).is_none_or(|progress| progress.last_fetch_ms < since)
        };
        let silent = Vec::from_iter(voters.iter().filter(is_silent).map(|voter| voter.key.id));
        (voters.len() - silent.len() < voters.majority()).then_some(silent)
    }

    pub(super) fn on_update_voter(
        &mut self,
        id: RequestId,
        epoch: LeaderEpoch,
        voter: Voter,
        _at: Moment<'_>,
    ) {
        let plan = self.leader_refusal(epoch).map_or(Ok(()), Err);
        if self.log.kraft_version() < RECONFIGURATION_VERSION {
            let refusal = plan.and_then(|()| self.note_voter(voter)).err();
            return self.respond(id, refusal, ResponseBody::Plain);
        }
        let plan = plan.and_then(|()| self.may_change_voters()).and_then(|()| {
            let (lowest, highest) = voter.kraft_versions;
            if !(lowest..=highest).contains(&self.log.kraft_version()) {
                return Err(Refusal::InvalidRequest);
            }
            self.log.voters().with_update(voter).ok_or(Refusal::VoterNotFound)
        });
        // Respond before the commit, because the voter does not fetch until it has the response,
        // and its fetch may be needed to commit the change.
        self.respond(id, plan.as_ref().err().copied(), ResponseBody::Plain);
        if let Ok(voters) = plan
            && voters != *self.log.voters()
        {
            self.append_voters(voters, None);
        }
    }

    /// The request that this follower must send about itself: its endpoints differ from the log, or
    /// it wants to become a voter.
    pub(super) fn own_change(&self) -> Option<Request> {
        let Role::Follower(following) = &self.role else { return None };
        let is_settled = following.has_fetched && following.snapshot.is_none();
        if !is_settled || self.settings.endpoints.is_empty() {
            return None;
        }
        if self.log.kraft_version() < RECONFIGURATION_VERSION {
            return self.own_announcement();
        }
        let voter = self.local_voter();
        match self.log.voters().voter(self.local.id) {
            Some(known) if known.key == self.local => {
                (*known != voter).then(|| Request::UpdateVoter { epoch: self.epoch(), voter })
            }
            _ if !self.settings.auto_join => None,
            // The voter with this id is an earlier disk of this node and cannot vote any more.
            Some(known) => Some(Request::RemoveVoter { voter: known.key }),
            None => {
                let timeout_ms = self.settings.request_timeout_ms / 4;
                Some(Request::AddVoter { voter, timeout_ms, until_committed: true })
            }
        }
    }

    /// The voters with the current endpoints of this node, if they differ from the log.
    pub(super) fn voters_with_own_endpoints(&self) -> Option<VoterSet> {
        let is_recorded = self.log.kraft_version() >= RECONFIGURATION_VERSION;
        if !is_recorded || self.settings.endpoints.is_empty() {
            return None;
        }
        let voters = self.log.voters();
        voters.with_update(self.local_voter()).filter(|updated| updated != voters)
    }

    pub(super) fn local_voter(&self) -> Voter {
        Voter {
            key: self.local,
            endpoints: self.settings.endpoints.clone(),
            kraft_versions: KRAFT_VERSIONS,
        }
    }

    /// Two majorities overlap only if their voter sets differ by one voter. This requires that the
    /// last set is committed, and that this leader has committed a record in its epoch, so that no
    /// other set can exist.
    fn may_change_voters(&self) -> Result<(), Refusal> {
        if !matches!(self.role, Role::Leader(_)) {
            return Err(Refusal::NotLeader);
        }
        if self.log.kraft_version() < RECONFIGURATION_VERSION {
            return Err(Refusal::UnsupportedVersion);
        }
        if self.is_settled() { Ok(()) } else { Err(Refusal::RequestTimedOut) }
    }

    /// Whether the last voter change and a record of this leader's epoch are committed.
    pub(super) fn is_settled(&self) -> bool {
        let Role::Leader(leading) = &self.role else { return false };
        let has_own_commit = self.high_watermark > leading.epoch_start;
        let is_committed = self.log.voters_end() <= self.high_watermark;
        has_own_commit && is_committed && leading.change.is_none() && !leading.resign_requested
    }

    /// Whether the replica has recently fetched from the log end offset.
    fn is_caught_up(&self, replica: &ReplicaKey, at: Moment<'_>) -> bool {
        let Role::Leader(leading) = &self.role else { return false };
        let caught_up = leading.replicas.get(replica).and_then(|it| it.last_caught_up_ms);
        caught_up.is_some_and(|last| at.now - last <= self.settings.fetch_timeout_ms)
    }

    fn change_voters(&mut self, request: RequestId, plan: Result<VoterSet, Refusal>) {
        match plan {
            Err(refusal) => self.respond(request, Some(refusal), ResponseBody::Plain),
            Ok(voters) => self.append_voters(voters, Some(request)),
        }
    }

    fn append_voters(&mut self, voters: VoterSet, request: Option<RequestId>) {
        self.append_control(vec![Control::Voters(voters)]);
        let end = self.log.end_offset();
        if let Role::Leader(leading) = &mut self.role {
            leading.change = Some(PendingChange { request, end });
        }
    }
}

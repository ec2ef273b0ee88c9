//! One replica of the quorum, as a pure state machine (KIP-595, KIP-630, KIP-853, KIP-996).
//!
//! The server's quorum loop calls it: inputs and the time go in, and effects come out, in order. It
//! must not read a clock, use its own randomness, or wait. An effect that makes state durable
//! always comes before the effects that reveal this state to other nodes.

mod append;
mod check;
mod effect;
mod election;
mod follow;
mod founding;
mod kraft_version;
mod log_view;
mod message;
mod newcomer;
mod peers;
mod reconfiguration;
mod role;
mod serve_fetch;
mod settings;
mod static_voters;
mod succession;
mod transition;
mod voters;
mod watermark;

use std::collections::{BTreeMap, BTreeSet};

use kalda_env::Rng;
use kalda_model::{BrokerId, DirectoryId, LeaderEpoch, MonotonicMs, Offset};

pub use append::Decision;
pub use effect::{AppendRefused, Correlation, Effect, Fault, Input, ReplicaProgress, RequestId};
use founding::Objection;
pub use kraft_version::UpgradeRefused;
pub use log_view::{LogView, OffsetAndEpoch};
pub use message::{
    Batch, Body, Control, FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse,
    Refusal, Request, Response, ResponseBody, VoteRequest,
};
use newcomer::VoterState;
use peers::Peers;
use reconfiguration::ADD_MS_MAX;
pub use role::RoleName;
use role::{PendingAdd, Role};
pub use settings::QuorumSettings;
pub use static_voters::{OtherVoters, RejectedLeader};
pub use voters::{ReplicaKey, Voter, VoterEndpoint, VoterSet};

use crate::quorum_state::QuorumState;
use crate::snapshot::SnapshotId;

/// The state of a replica on disk when the process starts.
#[derive(Clone, PartialEq, Debug)]
pub struct Restored {
    /// The node's id.
    pub id: BrokerId,
    /// The id of the log directory.
    pub directory: DirectoryId,
    /// The content of `quorum-state`, if the file exists.
    pub quorum_state: Option<QuorumState>,
    /// The content of its copy, which remains when the file is removed.
    pub copied_state: Option<QuorumState>,
    /// The log.
    pub log: LogView,
    /// An earlier run knew that all records below this offset are committed.
    pub committed: Offset,
}

/// The time and the random numbers for one event.
#[derive(Clone, Copy)]
struct Moment<'a> {
    now: MonotonicMs,
    rng: &'a dyn Rng,
}

/// A replica: a voter, or an observer, which fetches and never starts elections. It is a plain
/// value: equal replicas behave equally.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Quorum {
    settings: QuorumSettings,
    local: ReplicaKey,
    /// The content of `quorum-state`.
    election: QuorumState,
    role: Role,
    log: LogView,
    /// All records below it are committed. It never decreases.
    high_watermark: Offset,
    /// Records below it were committed before the start. They are not applied before a leader confirms them.
    committed_before: Offset,
    /// The last node with committed records that fetched from this empty log.
    objection: Option<Objection>,
    peers: Peers,
    /// What this voter knows of the others while it is a newcomer.
    voter_states: BTreeMap<BrokerId, VoterState>,
    /// The epoch in which this newcomer voted since its start.
    elects_in: Option<LeaderEpoch>,
    /// The time of the next request for the leader.
    discover_at: MonotonicMs,
    /// The snapshot that is replacing the log.
    installing: Option<SnapshotId>,
    /// The epoch whose leader has other static voters. This voter does not fetch from that leader.
    rejected_in: Option<LeaderEpoch>,
    /// The voters of this node are not those of the quorum, so it must not vote.
    is_excluded: bool,
    /// See [`Quorum::set_patience`].
    patience_ms: i64,
    wake_at: MonotonicMs,
    effects: Vec<Effect>,
}

impl Quorum {
    /// Starts a replica and returns its first effects.
    #[must_use]
    pub fn new(
        restored: Restored,
        settings: QuorumSettings,
        now_ms: MonotonicMs,
        rng: &dyn Rng,
    ) -> (Self, Vec<Effect>) {
        let log_epoch = restored.log.end().epoch;
        let own = restored.log.voters().voter(restored.id);
        let is_static = own.is_some_and(|voter| voter.key.directory.is_none());
        let is_newcomer = is_static && restored.log.end_offset() == Offset::ZERO;
        let other_voters = restored.check_voters().err();
        let none = QuorumState {
            epoch: LeaderEpoch(0),
            leader: None,
            voted: None,
            is_newcomer,
            static_voters: BTreeSet::new(),
        };
        let known = restored.last_state().unwrap_or(none);
        // The file is older than the log only if it was lost. Its vote was for an earlier epoch.
        let election = if known.epoch < log_epoch {
            QuorumState { epoch: log_epoch, leader: None, voted: None, ..known }
        } else {
            known
        };
        let high_watermark = restored.log.start_offset();
        let mut quorum = Self {
            local: ReplicaKey { id: restored.id, directory: Some(restored.directory) },
            role: Role::Unattached { deadline: now_ms + settings.random_election_ms(rng) },
            settings,
            election,
            committed_before: restored.committed.min(restored.log.end_offset()),
            objection: None,
            log: restored.log,
            high_watermark,
            peers: Peers::default(),
            voter_states: BTreeMap::new(),
            elects_in: None,
            discover_at: now_ms,
            installing: None,
            rejected_in: None,
            is_excluded: other_voters.is_some(),
            patience_ms: 0,
            wake_at: now_ms,
            effects: Vec::new(),
        };
        let at = Moment { now: now_ms, rng };
        match other_voters {
            Some(other) => quorum.effects.push(Effect::Fault(Fault::OtherVoters(other))),
            None => {
                quorum.restore_rejection();
                quorum.resume(at);
            }
        }
        let effects = quorum.finish(at);
        (quorum, effects)
    }

    /// Handles an event and returns the effects, in order.
    pub fn handle(&mut self, input: Input, now_ms: MonotonicMs, rng: &dyn Rng) -> Vec<Effect> {
        let at = Moment { now: now_ms, rng };
        self.expire_objection(at);
        match input {
            Input::Tick => {}
            Input::Request { id, request } => self.on_request(id, request, at),
            Input::Response { from, correlation, response } => {
                self.on_response(from, correlation, response, at);
            }
            Input::SendFailed { to, correlation } => {
                if self.peers.on_response(to, correlation, self.retry_at(at)) {
                    self.on_absent(to, at);
                }
            }
            Input::Gone(node) => self.on_gone(node, at),
            Input::RollCall => self.on_roll_call(at),
            Input::Flushed(up_to) => {
                self.log.on_flushed(up_to);
                self.settle_in();
                self.advance_high_watermark(at);
            }
            Input::SnapshotTaken(id) => self.on_snapshot_taken(id),
            Input::SnapshotInstalled(log) => self.on_snapshot_installed(log),
            Input::SnapshotUnusable(id) => self.on_snapshot_unusable(id, at),
            Input::Resign => self.on_resign(),
        }
        self.finish(at)
    }

    /// Adds this many election timeouts to each step of an election in which a voter waits for its disk. With fixed
    /// times, the next epoch would void every vote of a slow voter before it arrives.
    pub fn set_patience(&mut self, timeouts: i64) {
        self.patience_ms = self.settings.election_timeout_ms * timeouts;
    }

    /// When [`Input::Tick`] is due, unless another event comes first.
    #[must_use]
    pub fn wake_at(&self) -> MonotonicMs {
        self.wake_at
    }

    /// The current role.
    #[must_use]
    pub fn role(&self) -> RoleName {
        self.role.name()
    }

    /// The id and the directory of this replica.
    #[must_use]
    pub fn local(&self) -> ReplicaKey {
        self.local
    }

    /// The current epoch.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.election.epoch
    }

    /// The leader of the current epoch, if known.
    #[must_use]
    pub fn leader(&self) -> Option<BrokerId> {
        self.election.leader
    }

    /// The offset below which all records are committed.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The structure of the log.
    #[must_use]
    pub fn log(&self) -> &LogView {
        &self.log
    }

    /// Whether this replica is a voter.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.log.voters().contains(&self.local)
    }

    /// Whether it follows a leader that has not accepted a fetch yet, or no longer does.
    #[must_use]
    pub fn awaits_leader(&self) -> bool {
        matches!(&self.role, Role::Follower(following) if !following.has_fetched)
    }

    /// Changes [`QuorumSettings::auto_join`].
    pub fn set_auto_join(&mut self, auto_join: bool) {
        self.settings.auto_join = auto_join;
    }

    fn on_request(&mut self, id: RequestId, request: Request, at: Moment<'_>) {
        match request {
            Request::Vote(vote) => self.on_vote(id, &vote, at),
            Request::BeginQuorumEpoch { voter, leader, epoch } => {
                self.on_begin_quorum_epoch(id, voter, (leader, epoch), at);
            }
            Request::EndQuorumEpoch { leader, epoch, preferred_successors } => {
                self.on_end_quorum_epoch(id, (leader, epoch), &preferred_successors, at);
            }
            Request::Fetch(fetch) => self.on_fetch(id, &fetch, at),
            Request::FetchSnapshot(fetch) => self.on_fetch_snapshot(id, &fetch, at),
            Request::AddVoter { voter, timeout_ms, until_committed } => {
                let deadline = at.now + timeout_ms.clamp(0, ADD_MS_MAX);
                self.on_add_voter(PendingAdd { request: id, voter, deadline, until_committed }, at);
            }
            Request::RemoveVoter { voter } => self.on_remove_voter(id, voter, at),
            Request::UpdateVoter { epoch, voter } => self.on_update_voter(id, epoch, voter, at),
        }
    }

    fn on_response(
        &mut self,
        from: BrokerId,
        correlation: Correlation,
        response: Response,
        at: Moment<'_>,
    ) {
        let is_refused = response.refusal.is_some();
        let ready_at = if is_refused { self.retry_at(at) } else { at.now };
        if !self.peers.on_response(from, correlation, ready_at) || response.epoch < self.epoch() {
            return;
        }
        self.note_other_quorum(response.epoch);
        if self.learn(response.epoch, response.leader, at) {
            return;
        }
        match response.body {
            // A voter whose disk was replaced refuses a vote for the old disk. That is not a vote.
            ResponseBody::Vote { granted } => {
                self.note_refusal(from, response.refusal);
                self.on_vote_response(from, granted && !is_refused, at);
            }
            ResponseBody::Fetch(fetch) if !is_refused => self.on_fetch_response(from, fetch, at),
            ResponseBody::FetchSnapshot(piece) if !is_refused => {
                self.on_snapshot_response(from, piece, at);
            }
            ResponseBody::FetchSnapshot(_) => self.restart_snapshot(),
            ResponseBody::Plain if !is_refused => self.on_plain_response(from),
            ResponseBody::Plain if response.refusal == Some(Refusal::VoterNotFound) => {
                self.on_unknown_to_leader(from);
            }
            _ => {}
        }
    }

    /// Performs due actions and returns all effects.
    fn finish(&mut self, at: Moment<'_>) -> Vec<Effect> {
        // The longest chain of transitions is that of a single voter, from unattached to leader.
        for _ in 0..6 {
            let before = (self.role(), self.epoch());
            self.wake_at = self.poll(at);
            if before == (self.role(), self.epoch()) {
                break;
            }
        }
        self.check();
        std::mem::take(&mut self.effects)
    }

    fn poll(&mut self, at: Moment<'_>) -> MonotonicMs {
        match &self.role {
            Role::Unattached { deadline } => {
                let deadline = *deadline;
                self.poll_unattached(deadline, at)
            }
            Role::Prospective(_) | Role::Candidate(_) => self.poll_election(at),
            Role::Follower(_) => self.poll_follower(at),
            Role::Leader(_) => self.poll_leader(at),
            Role::Resigned { .. } => self.poll_resigned(at),
        }
    }

    fn retry_at(&self, at: Moment<'_>) -> MonotonicMs {
        at.now + self.settings.retry_backoff_ms
    }

    fn respond(&mut self, request: RequestId, refusal: Option<Refusal>, body: ResponseBody) {
        let response = self.response(refusal, body);
        self.effects.push(Effect::Respond { request, response });
    }

    fn response(&self, refusal: Option<Refusal>, body: ResponseBody) -> Response {
        Response { refusal, epoch: self.election.epoch, leader: self.election.leader, body }
    }

    /// Sends a request, unless `to` has not responded to the last one or is in its retry backoff.
    /// Returns when to try again.
    fn send(&mut self, to: BrokerId, request: Request, at: Moment<'_>) -> MonotonicMs {
        let ready_at = self.peers.ready_at(to);
        if ready_at > at.now {
            return ready_at;
        }
        let deadline = at.now + self.settings.request_timeout_ms;
        let correlation = self.peers.on_sent(to, deadline);
        self.effects.push(Effect::Send { to, correlation, request });
        deadline
    }

    /// All voters except this one.
    fn other_voters(&self) -> Vec<ReplicaKey> {
        let others = self.log.voters().iter().filter(|voter| !voter.is(&self.local));
        others.map(|voter| voter.key).collect()
    }

    /// A random node that may know the leader.
    fn any_peer(&self, at: Moment<'_>) -> Option<BrokerId> {
        let voters = self.log.voters().iter().map(|voter| voter.key.id);
        let known: BTreeSet<_> = voters.chain(self.settings.bootstrap.iter().copied()).collect();
        let others: Vec<_> = known.into_iter().filter(|id| *id != self.local.id).collect();
        let index = usize::try_from(at.rng.below(others.len() as u64)).unwrap_or(0);
        others.get(index).copied()
    }
}

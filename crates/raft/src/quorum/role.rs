//! The roles of a replica and the state of each role.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::{BrokerId, MonotonicMs, Offset};

use super::effect::RequestId;
use super::voters::{ReplicaKey, Voter, VoterSet};
use crate::snapshot::SnapshotId;

/// The role of a replica, without its state.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RoleName {
    /// It knows no leader.
    Unattached,
    /// It requests pre-votes.
    Prospective,
    /// It requests votes.
    Candidate,
    /// It follows the leader.
    Follower,
    /// It is the leader.
    Leader,
    /// It was the leader of this epoch and has resigned.
    Resigned,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    Unattached { deadline: MonotonicMs },
    Prospective(Election),
    Candidate(Election),
    Follower(Following),
    Leader(Box<Leading>),
    Resigned { deadline: MonotonicMs, unacked: BTreeSet<BrokerId>, successors: Vec<ReplicaKey> },
}

impl Role {
    pub(super) fn name(&self) -> RoleName {
        match self {
            Self::Unattached { .. } => RoleName::Unattached,
            Self::Prospective(_) => RoleName::Prospective,
            Self::Candidate(_) => RoleName::Candidate,
            Self::Follower(_) => RoleName::Follower,
            Self::Leader(_) => RoleName::Leader,
            Self::Resigned { .. } => RoleName::Resigned,
        }
    }
}

/// The votes or pre-votes of an election.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Election {
    pub(super) deadline: MonotonicMs,
    pub(super) granted: BTreeSet<BrokerId>,
    pub(super) rejected: BTreeSet<BrokerId>,
    /// The voters that could not be asked. Only a pre-vote for an empty log collects them.
    pub(super) absent: BTreeSet<BrokerId>,
}

impl Election {
    /// Counts the current voters only, which may differ from those that received a request.
    pub(super) fn is_won(&self, voters: &VoterSet) -> bool {
        let count = voters.iter().filter(|voter| self.granted.contains(&voter.key.id)).count();
        count >= voters.majority()
    }

    pub(super) fn is_lost(&self, voters: &VoterSet) -> bool {
        let against = voters.iter().filter(|voter| self.rejected.contains(&voter.key.id)).count();
        voters.len() - against < voters.majority()
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Following {
    pub(super) leader: BrokerId,
    /// The end of the fetch timeout, after which the leader counts as dead.
    pub(super) fetch_deadline: MonotonicMs,
    /// The leader has responded in this epoch and has not resigned, so this follower rejects
    /// pre-votes.
    pub(super) has_fetched: bool,
    /// The log has all records that the leader had committed at one of its responses.
    pub(super) is_complete: bool,
    /// The log end offset in the last fetch. The leader's response is based on it.
    pub(super) reported_end: Option<Offset>,
    /// For a newcomer: a log end offset of the leader that it saw since its start.
    pub(super) seen_end: Option<Offset>,
    /// A newcomer becomes a normal voter when its log is flushed up to this offset.
    pub(super) complete_at: Option<Offset>,
    /// The earliest time to send this node's own changes to the leader.
    pub(super) announce_at: MonotonicMs,
    /// Whether its last such request was the removal of its earlier disk from the voters.
    pub(super) is_replacing_voter: bool,
    /// The snapshot to fetch and the position of the next part; `None` after the last part, while
    /// the caller installs it.
    pub(super) snapshot: Option<(SnapshotId, Option<u64>)>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Leading {
    pub(super) epoch_start: Offset,
    pub(super) since: MonotonicMs,
    /// The replicas that fetched in this epoch.
    pub(super) replicas: BTreeMap<ReplicaKey, Progress>,
    /// Fetches that wait for new records.
    pub(super) parked: BTreeMap<ReplicaKey, Parked>,
    /// The data that static voters sent in this epoch.
    pub(super) announced: BTreeMap<BrokerId, Voter>,
    /// A voter to add once it has caught up.
    pub(super) adding: Option<PendingAdd>,
    /// A voter to remove once a majority of the others has fetched.
    pub(super) removing: Option<PendingRemove>,
    /// The voter change that is not committed yet.
    pub(super) change: Option<PendingChange>,
    /// The time of the last BeginQuorumEpoch to each voter.
    pub(super) notified_at: BTreeMap<BrokerId, MonotonicMs>,
    /// The leader resigns as soon as possible.
    pub(super) resign_requested: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Progress {
    /// The fetch offset; `None` if the replica has only fetched a snapshot so far.
    pub(super) end: Option<Offset>,
    pub(super) last_fetch_ms: MonotonicMs,
    pub(super) last_caught_up_ms: Option<MonotonicMs>,
    /// The leader's end at the last fetch. A replica that reaches it had caught up at that time.
    pub(super) leader_end: Offset,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Parked {
    pub(super) request: RequestId,
    pub(super) from: Offset,
    pub(super) high_watermark: Offset,
    pub(super) deadline: MonotonicMs,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PendingAdd {
    pub(super) request: RequestId,
    pub(super) voter: Voter,
    pub(super) deadline: MonotonicMs,
    pub(super) until_committed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct PendingRemove {
    pub(super) request: RequestId,
    pub(super) voter: ReplicaKey,
    /// When the request came. An earlier fetch may be the last one of its voter.
    pub(super) since: MonotonicMs,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct PendingChange {
    /// The request that waits for the commit; `None` for UpdateVoter.
    pub(super) request: Option<RequestId>,
    /// The change is committed when the high watermark reaches this offset.
    pub(super) end: Offset,
}

impl Leading {
    /// The progress of a voter. A static voter can return with another directory: the latest one
    /// counts.
    pub(super) fn progress_of(&self, voter: &Voter) -> Option<&Progress> {
        self.newest(voter).map(|(_, progress)| progress)
    }

    /// The key of a voter with its current directory.
    pub(super) fn key_of(&self, voter: &Voter) -> Option<&ReplicaKey> {
        self.newest(voter).map(|(key, _)| key)
    }

    fn newest(&self, voter: &Voter) -> Option<(&ReplicaKey, &Progress)> {
        let of_it = self.replicas.iter().filter(|(key, _)| voter.is(key));
        of_it.max_by_key(|(_, progress)| progress.last_fetch_ms)
    }
}

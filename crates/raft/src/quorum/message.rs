//! The messages between replicas, independent of their encoding.
//!
//! The server converts them to and from Kafka's messages (API keys 1, 52 to 55, 59, 80 to 82).

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, Offset};

use super::log_view::OffsetAndEpoch;
use super::voters::{ReplicaKey, Voter, VoterSet};
use crate::snapshot::SnapshotId;

/// A batch of the metadata log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Batch {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The number of its records and offsets, at least one.
    pub record_count: i64,
    /// The epoch of the leader that appended it.
    pub epoch: LeaderEpoch,
    /// The records.
    pub body: Body,
    /// The original bytes of a control batch, so that all replicas store the same bytes. `None` on
    /// the leader until it encodes the batch.
    pub encoded: Option<Bytes>,
}

/// The records of a batch.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Body {
    /// Encoded records of the controller. The quorum does not decode them.
    Data(Bytes),
    /// The quorum's own records, one offset each.
    Control(Vec<Control>),
}

/// One of the quorum's own records.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Control {
    /// The first record of every epoch.
    LeaderChange {
        /// The leader.
        leader: BrokerId,
        /// The voters.
        voters: Vec<ReplicaKey>,
        /// The voters that voted for the leader.
        granting: Vec<BrokerId>,
    },
    /// The new voters.
    Voters(VoterSet),
    /// The new `kraft.version`.
    KRaftVersion(i16),
}

impl Batch {
    /// The offset after its last record.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.base_offset.plus(self.record_count)
    }
}

/// A request to another replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Request {
    /// Requests a vote or a pre-vote.
    Vote(VoteRequest),
    /// The leader announces its epoch.
    BeginQuorumEpoch {
        /// The receiver.
        voter: ReplicaKey,
        /// The leader.
        leader: BrokerId,
        /// Its epoch.
        epoch: LeaderEpoch,
    },
    /// A leader announces that it resigned.
    EndQuorumEpoch {
        /// The former leader.
        leader: BrokerId,
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The other voters, sorted by log end offset, the highest first.
        preferred_successors: Vec<ReplicaKey>,
    },
    /// Requests records.
    Fetch(FetchRequest),
    /// Requests a part of a snapshot.
    FetchSnapshot(FetchSnapshotRequest),
    /// Adds a voter.
    AddVoter {
        /// The new voter. It is an observer until it is added.
        voter: Voter,
        /// How long to wait until it has caught up.
        timeout_ms: i64,
        /// Whether the response waits for the commit of the change, and not only for its append.
        until_committed: bool,
    },
    /// Removes a voter.
    RemoveVoter {
        /// The voter.
        voter: ReplicaKey,
    },
    /// Updates the endpoints and versions of a voter. The voter sends it for itself.
    UpdateVoter {
        /// The leader epoch that the voter knows.
        epoch: LeaderEpoch,
        /// The voter with its current data.
        voter: Voter,
    },
}

/// See [`Request::Vote`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct VoteRequest {
    /// The receiver.
    pub voter: ReplicaKey,
    /// The candidate.
    pub candidate: ReplicaKey,
    /// The candidate's new epoch; with `pre_vote`, its current epoch.
    pub epoch: LeaderEpoch,
    /// The end of the candidate's log.
    pub last: OffsetAndEpoch,
    /// The candidate only wants to know whether it would win (KIP-996).
    pub pre_vote: bool,
}

/// See [`Request::Fetch`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FetchRequest {
    /// The follower or observer.
    pub replica: ReplicaKey,
    /// The leader epoch that it knows.
    pub epoch: LeaderEpoch,
    /// The end of the flushed part of its log.
    pub end: OffsetAndEpoch,
    /// Its high watermark. The leader responds at once if its own is higher.
    pub high_watermark: Offset,
    /// How long the leader may wait for new records.
    pub wait_ms_max: i64,
}

/// See [`Request::FetchSnapshot`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FetchSnapshotRequest {
    /// The follower or observer.
    pub replica: ReplicaKey,
    /// The leader epoch that it knows.
    pub epoch: LeaderEpoch,
    /// The snapshot.
    pub id: SnapshotId,
    /// The position of the first requested byte.
    pub position: u64,
}

/// Why a replica refused a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Refusal {
    /// `FENCED_LEADER_EPOCH`: the request has an old epoch.
    FencedLeaderEpoch,
    /// `UNKNOWN_LEADER_EPOCH`: the request has a newer epoch than this replica.
    UnknownLeaderEpoch,
    /// `NOT_LEADER_OR_FOLLOWER`.
    NotLeader,
    /// `INVALID_REQUEST`.
    InvalidRequest,
    /// `INVALID_VOTER_KEY`: the request is for another replica.
    InvalidVoterKey,
    /// `SNAPSHOT_NOT_FOUND`.
    SnapshotNotFound,
    /// `POSITION_OUT_OF_RANGE`. Set by the caller, which has the file.
    PositionOutOfRange,
    /// `REQUEST_TIMED_OUT`: another voter change is not committed, or the replica has not caught
    /// up.
    RequestTimedOut,
    /// `INVALID_REQUEST`: after the change, no majority of the voters would be alive. The body names the silent ones.
    NoMajority,
    /// `DUPLICATE_VOTER`.
    DuplicateVoter,
    /// `VOTER_NOT_FOUND`.
    VoterNotFound,
    /// `UNSUPPORTED_VERSION`: the voters are static, or the voter does not support the
    /// `kraft.version`.
    UnsupportedVersion,
}

/// A response.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Response {
    /// The error, if the request was refused.
    pub refusal: Option<Refusal>,
    /// The current epoch of the responding replica.
    pub epoch: LeaderEpoch,
    /// The leader of that epoch, if known.
    pub leader: Option<BrokerId>,
    /// The result.
    pub body: ResponseBody,
}

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ResponseBody {
    /// To a Vote request.
    Vote {
        /// Whether the vote or the pre-vote is granted.
        granted: bool,
    },
    /// To requests that have no other result.
    Plain,
    /// To a change of the voters, with [`Refusal::NoMajority`].
    SilentVoters(Vec<BrokerId>),
    /// To a Fetch request.
    Fetch(FetchResponse),
    /// To a FetchSnapshot request.
    FetchSnapshot(FetchSnapshotResponse),
}

/// See [`ResponseBody::Fetch`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct FetchResponse {
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// Set if the logs diverge: the follower must truncate to this offset or below and fetch again.
    pub diverging: Option<OffsetAndEpoch>,
    /// Set if the leader's log begins later: the follower must fetch this snapshot.
    pub snapshot: Option<SnapshotId>,
    /// Complete batches from the fetch offset.
    pub batches: Vec<Batch>,
}

/// See [`ResponseBody::FetchSnapshot`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FetchSnapshotResponse {
    /// The snapshot.
    pub id: SnapshotId,
    /// The position of `bytes` in the file.
    pub position: u64,
    /// The size of the file in bytes.
    pub size: u64,
    /// A part of the file.
    pub bytes: Bytes,
}

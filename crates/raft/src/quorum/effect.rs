//! The inputs and the effects of the quorum.

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset};

use super::log_view::{LogView, OffsetAndEpoch};
use super::message::{Batch, Request, Response};
use super::static_voters::{OtherVoters, RejectedLeader};
use super::voters::ReplicaKey;
use crate::quorum_state::QuorumState;
use crate::snapshot::SnapshotId;

/// Identifies a received request until its response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// Identifies a request that the quorum sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Correlation(pub u64);

/// An event.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Input {
    /// Time has passed. Due at [`super::Quorum::wake_at`].
    Tick,
    /// A replica or a tool sent a request.
    Request {
        /// Identifies the response.
        id: RequestId,
        /// The request.
        request: Request,
    },
    /// A replica responded.
    Response {
        /// The replica.
        from: BrokerId,
        /// The request.
        correlation: Correlation,
        /// The response.
        response: Response,
    },
    /// The connection broke before the response arrived.
    SendFailed {
        /// The receiver of the request.
        to: BrokerId,
        /// The request.
        correlation: Correlation,
    },
    /// The node has ended, is frozen or cannot be reached. Its followers need not wait for the
    /// fetch timeout. The pre-vote shows whether other voters agree.
    Gone(BrokerId),
    /// Someone watches the voters. The leader ends their waiting fetches, so that the next ones show which of them run.
    RollCall,
    /// A flush is complete. Contains the end of the log at the start of the flush.
    Flushed(OffsetAndEpoch),
    /// A snapshot of committed records is on disk. The log begins at its end now.
    SnapshotTaken(SnapshotId),
    /// The fetched snapshot is complete and on disk. Contains the log after it.
    SnapshotInstalled(LogView),
    /// The fetched snapshot was damaged and is deleted.
    SnapshotUnusable(SnapshotId),
    /// This node must stop leading: it shuts down, or its controller failed.
    Resign,
}

/// What the caller must do. It must finish each effect before the next.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Effect {
    /// Replace `quorum-state` durably. Later effects may reveal it to other nodes.
    Persist(QuorumState),
    /// Append to the log and start a flush. Report [`Input::Flushed`] when it is complete.
    Append(Vec<Batch>),
    /// Truncate the log. This must be durable before the next append.
    Truncate(Offset),
    /// Write a part of a fetched snapshot. After the last part, verify the snapshot, make it
    /// durable, replace the log and report [`Input::SnapshotInstalled`].
    WriteSnapshot {
        /// The snapshot.
        id: SnapshotId,
        /// The byte position in the file.
        position: u64,
        /// The bytes to write.
        bytes: Bytes,
        /// Whether this is the last part.
        is_last: bool,
    },
    /// Send a request.
    Send {
        /// The receiver.
        to: BrokerId,
        /// Identifies the response.
        correlation: Correlation,
        /// The request.
        request: Request,
    },
    /// Respond to a request.
    Respond {
        /// The request.
        request: RequestId,
        /// The response.
        response: Response,
    },
    /// Respond to a fetch. The caller adds as many complete batches from `read_from` as fit.
    RespondRecords {
        /// The request.
        request: RequestId,
        /// The response without batches.
        response: Response,
        /// The first offset to read.
        read_from: Offset,
    },
    /// Respond to a FetchSnapshot request. The caller adds the size and the bytes.
    RespondSnapshot {
        /// The request.
        request: RequestId,
        /// The response without size and bytes.
        response: Response,
    },
    /// The new high watermark. All records below it are committed.
    HighWatermark(Offset),
    /// This node is the leader. The controller can append.
    BecameLeader {
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The offset of its first record.
        epoch_start: Offset,
    },
    /// This node is no longer the leader. Its records above the high watermark may be lost.
    Resigned {
        /// The epoch of the leadership that ended.
        epoch: LeaderEpoch,
    },
    /// This node follows a leader.
    Following {
        /// The leader.
        leader: BrokerId,
        /// Its epoch.
        epoch: LeaderEpoch,
    },
    /// The leader of this epoch was elected by other static voters. This voter does not follow it.
    RejectedLeader(RejectedLeader),
    /// Another node contradicts committed state, so some node lost committed records. The input was
    /// ignored. The process must stop, or an operator must look at it.
    Fault(Fault),
}

/// See [`Effect::Fault`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Fault {
    /// The leader requires a truncation of committed records.
    #[error(
        "truncating the log to {to} would remove records below the high watermark {high_watermark}"
    )]
    BelowHighWatermark {
        /// The new log end offset that the leader requires.
        to: Offset,
        /// The high watermark.
        high_watermark: Offset,
    },
    /// Two nodes claim to lead one epoch.
    #[error("epoch {epoch} is claimed by node {claimant}, but is led by {leader}")]
    TwoLeaders {
        /// The epoch.
        epoch: LeaderEpoch,
        /// Its known leader.
        leader: BrokerId,
        /// The other node.
        claimant: BrokerId,
    },
    /// The configuration of this node names other voters. It must stop.
    #[error(transparent)]
    OtherVoters(OtherVoters),
    /// This node was formatted as the first voter of a new quorum, but its cluster has one. It must
    /// stop.
    #[error(
        "this node was formatted as the only controller of a new cluster, but its cluster has controllers already: empty its log directories and format them with `kalda storage format --no-initial-controllers`"
    )]
    SecondQuorum,
}

/// Why nothing was appended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum AppendRefused {
    /// The epoch has changed, or this node is not the leader.
    #[error("this node does not lead epoch {0}")]
    NotLeader(LeaderEpoch),
    /// The decision is based on another log end offset.
    #[error("the log ends at {end} and not at {expected}")]
    OtherEnd {
        /// The log end offset in the decision.
        expected: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// A batch has no records.
    #[error("a batch needs at least one record")]
    NoRecords,
}

/// The progress of a replica, for DescribeQuorum.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ReplicaProgress {
    /// The replica.
    pub replica: ReplicaKey,
    /// Whether it is a voter.
    pub is_voter: bool,
    /// Its log end offset, if it fetched in this epoch.
    pub end_offset: Option<Offset>,
    /// The time of its last fetch, on the clock of the quorum's inputs.
    pub last_fetch_ms: Option<MonotonicMs>,
    /// The last time when it had all records of the leader.
    pub last_caught_up_ms: Option<MonotonicMs>,
}

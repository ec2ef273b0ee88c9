//! ElectLeaders (key 43, versions 0–2, flexible from 2): elects preferred leaders, or other
//! replicas if no in-sync replica is left (KIP-183, KIP-460).
//!
//! - v1: request adds `election_type`; response adds `error_code` (KIP-460).
//! - v2: flexible.
//!
//! Kalda adds a tagged field for the leader epochs of mirrored topics. Apache Kafka skips it.

use kalda_model::Uuid;

use crate::Message;

/// The kind of election and the partitions; null means all.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 43, versions = 0..=2, flexible = 2.., response = ElectLeadersResponse)]
pub struct ElectLeadersRequest {
    #[versions(1..)]
    pub election_type: i8,
    #[default(empty)]
    pub topic_partitions: Option<Vec<TopicPartitions>>,
    #[default(60000)]
    pub timeout_ms: i32,
    /// With these, the request elects no leader.
    #[tag(10000)]
    pub kalda_raised: Vec<RaisedEpoch>,
}

/// The lowest leader epoch for the partitions of a mirrored topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RaisedEpoch {
    pub topic_id: Uuid,
    pub leader_epoch: i32,
}

impl RaisedEpoch {
    /// A mirror and a shrink raise epochs to a multiple of this. Lower ones may be those of the topic
    /// that was copied.
    pub const STEP: i32 = 1_000_000;
    /// Leaves room for the elections that follow.
    pub const MAX: i32 = 2_000_000_000;

    /// The next multiple of [`Self::STEP`].
    #[must_use]
    pub fn above(epoch: i32) -> i32 {
        (epoch.max(0) / Self::STEP + 1).saturating_mul(Self::STEP)
    }

    /// The multiple of [`Self::STEP`] to which this epoch was last raised, or 0.
    #[must_use]
    pub fn floor(epoch: i32) -> i32 {
        epoch - epoch % Self::STEP
    }
}

/// One of [`ElectLeadersRequest::topic_partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicPartitions {
    pub topic: String,
    pub partitions: Vec<i32>,
}

/// The outcome per partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct ElectLeadersResponse {
    pub throttle_time_ms: i32,
    #[versions(1..)]
    pub error_code: i16,
    pub replica_election_results: Vec<ReplicaElectionResult>,
}

/// One of [`ElectLeadersResponse::replica_election_results`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ReplicaElectionResult {
    pub topic: String,
    pub partition_result: Vec<PartitionResult>,
}

/// One of [`ReplicaElectionResult::partition_result`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionResult {
    pub partition_id: i32,
    pub error_code: i16,
    #[default(empty)]
    pub error_message: Option<String>,
}

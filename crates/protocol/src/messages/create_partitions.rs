//! CreatePartitions (key 37, versions 0–3, flexible from 2): adds partitions to topics (KIP-195).
//!
//! - v1: same layout; the broker responds before it throttles (KIP-219).
//! - v2: flexible.
//! - v3: same layout; may return THROTTLING_QUOTA_EXCEEDED (KIP-599).
//!
//! Kalda adds a tagged field for the steps of a shrink. Apache Kafka skips it.

use kalda_model::Uuid;

use crate::Message;

/// The new numbers of partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 37, versions = 0..=3, flexible = 2.., response = CreatePartitionsResponse)]
pub struct CreatePartitionsRequest {
    pub topics: Vec<CreatePartitionsTopic>,
    pub timeout_ms: i32,
    pub validate_only: bool,
    /// At most one. The request then has no `topics`, and the response has one result.
    #[tag(10000)]
    pub kalda_shrinks: Vec<ShrinkStep>,
}

/// The name of every [`ShrinkStep::staging`] topic begins with this.
pub const STAGING_PREFIX: &str = "__shrink-";

/// A step towards fewer partitions. Each fails with DUPLICATE_RESOURCE once the topic is replaced.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ShrinkStep {
    /// One of the constants of this type.
    pub action: i8,
    pub name: String,
    pub topic_id: Uuid,
    pub count: i32,
    /// The topic that gets the records, and at last the name.
    pub staging: String,
    pub staging_id: Uuid,
    /// It only grows. Producers wait while it is odd.
    pub phase: i32,
    /// This and the following fields become the setting `shrink.offsets`.
    pub first_offset: i64,
    pub read_ends: Vec<i64>,
    pub old_ends: Vec<i64>,
    pub new_ends: Vec<i64>,
    #[tag(0)]
    pub written_ends: Vec<i64>,
}

impl ShrinkStep {
    /// Changes nothing.
    pub const CHECK: i8 = 0;
    /// Creates the staging topic.
    pub const BEGIN: i8 = 1;
    /// Renews the lease, and sets the phase.
    pub const HOLD: i8 = 2;
    /// Deletes the topic, and gives its name to the staging topic.
    pub const REPLACE: i8 = 3;
    /// Deletes the staging topic, and ends a pause.
    pub const CANCEL: i8 = 4;
}

/// One of [`CreatePartitionsRequest::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct CreatePartitionsTopic {
    pub name: String,
    pub count: i32,
    #[default(empty)]
    pub assignments: Option<Vec<CreatePartitionsAssignment>>,
}

/// One of [`CreatePartitionsTopic::assignments`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct CreatePartitionsAssignment {
    pub broker_ids: Vec<i32>,
}

/// The outcome per topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=3, flexible = 2..)]
pub struct CreatePartitionsResponse {
    pub throttle_time_ms: i32,
    pub results: Vec<CreatePartitionsTopicResult>,
}

/// One of [`CreatePartitionsResponse::results`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct CreatePartitionsTopicResult {
    pub name: String,
    pub error_code: i16,
    pub error_message: Option<String>,
}

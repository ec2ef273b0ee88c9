//! DeleteTopics (key 20, versions 0–6, flexible from 4): deletes topics by name or, from version 6
//! on, by id.
//!
//! Kafka 4.0 removed versions below 1. They remain here for old clients.
//!
//! - v1: response adds `throttle_time_ms`.
//! - v2: same layout; the broker responds before it throttles (KIP-219).
//! - v3: same layout; may return TOPIC_DELETION_DISABLED (KIP-322).
//! - v4: flexible.
//! - v5: response adds `error_message`; may return THROTTLING_QUOTA_EXCEEDED (KIP-599).
//! - v6: request adds `topics` and drops `topic_names`; response adds `topic_id` and allows null
//!   `name`.
//!
//! Kalda adds a tagged field that brings a deleted topic back, or purges it. Apache Kafka skips it.

use kalda_model::Uuid;

use crate::Message;

/// The topics to delete.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 20, versions = 0..=6, flexible = 4.., response = DeleteTopicsResponse)]
pub struct DeleteTopicsRequest {
    #[versions(6..)]
    pub topics: Vec<DeleteTopicState>,
    #[versions(0..=5)]
    #[ignorable]
    pub topic_names: Vec<String>,
    pub timeout_ms: i32,
    /// At most one. The request then has no topics, and the response has one result.
    #[tag(10000)]
    #[versions(6..)]
    pub kalda_deleted: Vec<DeletedTopicStep>,
}

/// Ends the time in which a deleted topic is kept.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeletedTopicStep {
    pub topic_id: Uuid,
    /// The name under which the topic comes back. Without one, it is purged.
    pub name: Option<String>,
    pub partitions: Vec<KeptPartition>,
    pub validate_only: bool,
    /// Whether the topic comes back with `retention.ms=-1`.
    #[tag(0)]
    pub keeps_records: bool,
}

/// One of [`DeletedTopicStep::partitions`], by index.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct KeptPartition {
    /// The brokers that have its whole log. Without any, it begins empty.
    pub brokers: Vec<i32>,
    /// The end of that log. Kalda 0.2 leaves it at zero.
    #[tag(0)]
    pub end: i64,
}

/// One of [`DeleteTopicsRequest::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteTopicState {
    pub name: Option<String>,
    pub topic_id: Uuid,
}

/// The outcome per topic.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=6, flexible = 4..)]
pub struct DeleteTopicsResponse {
    #[versions(1..)]
    #[ignorable]
    pub throttle_time_ms: i32,
    pub responses: Vec<DeletableTopicResult>,
}

/// One of [`DeleteTopicsResponse::responses`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeletableTopicResult {
    #[nullable(6..)]
    #[default(empty)]
    pub name: Option<String>,
    #[versions(6..)]
    #[ignorable]
    pub topic_id: Uuid,
    pub error_code: i16,
    #[versions(5..)]
    #[ignorable]
    pub error_message: Option<String>,
}

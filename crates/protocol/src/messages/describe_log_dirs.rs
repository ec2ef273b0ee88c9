//! DescribeLogDirs (key 35, versions 0–5, flexible from 2): shows the log directories of a broker
//! and the sizes of the replicas in them (KIP-113).
//!
//! Kafka 4.0 removed versions below 1. They remain here for old clients.
//!
//! - v1: same layout; the broker responds before it throttles (KIP-219).
//! - v2: flexible.
//! - v3: response adds `error_code`.
//! - v4: response adds `total_bytes`, `usable_bytes`.
//! - v5: response adds `is_cordoned` (KIP-1066).

use crate::Message;

/// The requested partitions; null means all.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 35, versions = 0..=5, flexible = 2.., response = DescribeLogDirsResponse)]
pub struct DescribeLogDirsRequest {
    #[default(empty)]
    pub topics: Option<Vec<DescribableLogDirTopic>>,
    /// Set by the broker that deletes objects of diskless topics.
    #[tag(10000)]
    pub kalda_asks_references: bool,
}

/// One of [`DescribeLogDirsRequest::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribableLogDirTopic {
    pub topic: String,
    pub partitions: Vec<i32>,
}

/// The directories with their replicas.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=5, flexible = 2..)]
pub struct DescribeLogDirsResponse {
    pub throttle_time_ms: i32,
    #[versions(3..)]
    #[ignorable]
    pub error_code: i16,
    pub results: Vec<DescribeLogDirsResult>,
    /// The objects that the broker's replicas refer to. Empty if it does not know all of them.
    #[tag(10000)]
    pub kalda_references: bytes::Bytes,
}

/// One of [`DescribeLogDirsResponse::results`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeLogDirsResult {
    pub error_code: i16,
    pub log_dir: String,
    pub topics: Vec<DescribeLogDirsTopic>,
    #[versions(4..)]
    #[default(-1)]
    #[ignorable]
    pub total_bytes: i64,
    #[versions(4..)]
    #[default(-1)]
    #[ignorable]
    pub usable_bytes: i64,
    #[versions(5..)]
    #[ignorable]
    pub is_cordoned: bool,
}

/// One of [`DescribeLogDirsResult::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeLogDirsTopic {
    pub name: String,
    pub partitions: Vec<DescribeLogDirsPartition>,
}

/// One of [`DescribeLogDirsTopic::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeLogDirsPartition {
    pub partition_index: i32,
    pub partition_size: i64,
    pub offset_lag: i64,
    pub is_future_key: bool,
    /// The size of a tiered partition in the object store; -1 for other partitions.
    #[tag(10000)]
    #[default(-1)]
    pub kalda_tiered_size: i64,
    /// The size of the sealed segments that wait for their copy.
    #[tag(10001)]
    pub kalda_copy_lag: i64,
    /// Why the last copy has failed.
    #[tag(10002)]
    pub kalda_copy_error: String,
    /// The size of the batches that its placeholders stand for; -1 if it has none and gets none.
    #[tag(10010)]
    #[default(-1)]
    pub kalda_diskless_size: i64,
    /// Why the last upload or conversion has failed.
    #[tag(10011)]
    pub kalda_diskless_error: String,
}

//! What a read lacks, and why it fails.

use std::ops::Range;

use kalda_client::Error;

/// Records that belong to a selection, or may, and that the reader does not return.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants and their fields")]
pub enum Gap {
    #[error(
        "offsets {} to {} of partition {partition} were deleted before they were read",
        offsets.start,
        offsets.end - 1
    )]
    Deleted { partition: i32, offsets: Range<i64> },
    #[error("partition {partition} has lost its records from offset {from} on")]
    Truncated { partition: i32, from: i64 },
    #[error(
        "a transaction that is open since offset {from} of partition {partition} holds back the later records"
    )]
    OpenTransaction { partition: i32, from: i64 },
    #[error("partition {partition} has no leader")]
    NoLeader { partition: i32 },
    #[error("the topic was deleted, created again or shrunk")]
    Replaced,
    /// Only the first such record of a read is named.
    #[error(
        "records such as offset {offset} of partition {partition} were not searched, because their schema is not available: {why}"
    )]
    NoSchema { partition: i32, offset: i64, why: String },
    #[error("the key was searched only as text, because its schemas are not available: {why}")]
    NoKeySchemas { why: String },
    #[error("the search could not compare {why}")]
    UndecodedKeys { why: String },
    #[error(
        "partition {partition} had no leader at the start, so its records before offset {from} were not read"
    )]
    JoinedLate { partition: i32, from: i64 },
    #[error(
        "the leader of partition {partition} sends nothing from offset {from} on. If the topic is a view, the broker's log may name a missing schema"
    )]
    Stalled { partition: i32, from: i64 },
    #[error("{offsets} offsets were not read, because the search was stopped")]
    Stopped { offsets: u64 },
}

/// Why a read has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// It has this name.
    #[error("There is no topic {0}")]
    NoTopic(String),
    /// The topic has fewer partitions.
    #[error("The topic {topic} has the partitions 0 to {}", count - 1)]
    NoPartition {
        /// Its name.
        topic: String,
        /// The number of its partitions.
        count: i32,
    },
    /// For callers that need all records.
    #[error("The records are incomplete: {0}")]
    Missing(#[from] Gap),
    /// The cluster refuses the read, or does not respond.
    #[error(transparent)]
    Client(#[from] Error),
}

//! AllocateProducerIds (key 67, versions 0, flexible from 0): returns a block of producer ids to a
//! broker (KIP-730).
//!
//! Kalda adds tagged fields that reserve ids for imported batches. Apache Kafka skips them.

use crate::Message;

/// The broker.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 67, versions = 0..=0, flexible = 0.., response = AllocateProducerIdsResponse)]
pub struct AllocateProducerIdsRequest {
    pub broker_id: i32,
    #[default(-1)]
    pub broker_epoch: i64,
    /// The number of ids to reserve, instead of a block.
    #[tag(10000)]
    pub kalda_count: i64,
    /// The first of them, or -1 for any.
    #[tag(10001)]
    #[default(-1)]
    pub kalda_first: i64,
}

/// The first id and the length of the block.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AllocateProducerIdsResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    pub producer_id_start: i64,
    pub producer_id_len: i32,
    /// The number of reserved ids from `producer_id_start` on.
    #[tag(10000)]
    pub kalda_count: i64,
}

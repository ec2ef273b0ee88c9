//! ReadShareGroupStateSummary (key 87, versions 0-1, flexible from 0): reads the start offsets
//! of share partitions, without the delivery states (KIP-932). v1 adds the number of finished records
//! (KIP-1226).

use kalda_model::Uuid;

use crate::Message;

/// The requested partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 87, versions = 0..=1, flexible = 0.., response = ReadShareGroupStateSummaryResponse)]
pub struct ReadShareGroupStateSummaryRequest {
    pub group_id: String,
    pub topics: Vec<ReadStateSummaryData>,
}

/// One of [`ReadShareGroupStateSummaryRequest::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ReadStateSummaryData {
    pub topic_id: Uuid,
    pub partitions: Vec<PartitionData>,
}

/// One of [`ReadStateSummaryData::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionData {
    pub partition: i32,
    pub leader_epoch: i32,
}

/// Their start offsets and epochs.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct ReadShareGroupStateSummaryResponse {
    pub results: Vec<ReadStateSummaryResult>,
}

/// One of [`ReadShareGroupStateSummaryResponse::results`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ReadStateSummaryResult {
    pub topic_id: Uuid,
    pub partitions: Vec<PartitionResult>,
}

/// One of [`ReadStateSummaryResult::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionResult {
    pub partition: i32,
    pub error_code: i16,
    pub error_message: Option<String>,
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    #[versions(1..)]
    #[default(-1)]
    #[ignorable]
    pub delivery_complete_count: i32,
    /// The number of failed records.
    #[tag(10000)]
    pub kalda_failed: i64,
    /// The offset of the first of them, if there is one.
    #[tag(10001)]
    pub kalda_first_failed: i64,
    /// The number of unfinished records whose time has not come.
    #[tag(10002)]
    pub kalda_not_due: i64,
    /// The first offset that is neither finished nor one of these.
    #[tag(10003)]
    pub kalda_first_due: i64,
    /// The first offset that is unfinished, or has failed recently.
    #[tag(10004)]
    pub kalda_needed_from: i64,
}

//! DescribeShareGroupOffsets (key 90, versions 0-1, flexible from 0): shows the start offsets
//! of share groups (KIP-932). v1 adds the lag (KIP-1226).

use kalda_model::Uuid;

use crate::Message;

/// The requested groups and partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 90, versions = 0..=1, flexible = 0.., response = DescribeShareGroupOffsetsResponse)]
pub struct DescribeShareGroupOffsetsRequest {
    pub groups: Vec<DescribeShareGroupOffsetsRequestGroup>,
    /// Asks for [`DescribeShareGroupOffsetsResponsePartition::kalda_progress`].
    #[tag(10000)]
    pub kalda_wants_progress: bool,
}

/// One of [`DescribeShareGroupOffsetsRequest::groups`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsRequestGroup {
    pub group_id: String,
    #[default(empty)]
    pub topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>>,
}

/// One of [`DescribeShareGroupOffsetsRequestGroup::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsRequestTopic {
    pub topic_name: String,
    pub partitions: Vec<i32>,
}

/// The start offsets.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct DescribeShareGroupOffsetsResponse {
    pub throttle_time_ms: i32,
    pub groups: Vec<DescribeShareGroupOffsetsResponseGroup>,
}

/// One of [`DescribeShareGroupOffsetsResponse::groups`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsResponseGroup {
    pub group_id: String,
    pub topics: Vec<DescribeShareGroupOffsetsResponseTopic>,
    pub error_code: i16,
    pub error_message: Option<String>,
}

/// One of [`DescribeShareGroupOffsetsResponseGroup::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsResponseTopic {
    pub topic_name: String,
    pub topic_id: Uuid,
    pub partitions: Vec<DescribeShareGroupOffsetsResponsePartition>,
}

/// One of [`DescribeShareGroupOffsetsResponseTopic::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribeShareGroupOffsetsResponsePartition {
    pub partition_index: i32,
    pub start_offset: i64,
    pub leader_epoch: i32,
    #[versions(1..)]
    #[default(-1)]
    #[ignorable]
    pub lag: i64,
    pub error_code: i16,
    pub error_message: Option<String>,
    /// Where a group continues that has acknowledged nothing yet. Its `start_offset` is -1, as in Kafka.
    #[tag(10000)]
    #[default(-1)]
    pub kalda_unread_start: i64,
    /// The finished, waiting and failed records, for a copy of the group.
    #[tag(10001)]
    pub kalda_progress: bytes::Bytes,
    /// The part of the lag whose time has not come.
    #[tag(10002)]
    #[ignorable]
    pub kalda_not_due: i64,
}

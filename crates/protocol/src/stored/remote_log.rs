//! The records of `__remote_log_metadata` (KIP-405), with the frame of metadata records.
//!
//! The schemas are `RemoteLogSegmentMetadataRecord.json` and its neighbours in
//! <https://github.com/apache/kafka/tree/4.4/storage/src/main/resources/message>.

use bytes::{Bytes, BytesMut};
use kalda_model::Uuid;

use super::metadata::{read_frame, write_frame};
use crate::{DecodeError, EncodeError, Message};

/// A partition of a tiered topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicIdPartition {
    pub name: String,
    pub id: Uuid,
    pub partition: i32,
}

/// One attempt to copy a segment.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RemoteLogSegmentId {
    pub topic_id_partition: TopicIdPartition,
    pub id: Uuid,
}

/// The first offset of a leader epoch in a segment.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct SegmentLeaderEpoch {
    pub leader_epoch: i32,
    pub offset: i64,
}

/// A leader begins to copy a segment.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RemoteLogSegmentMetadataRecord {
    pub remote_log_segment_id: RemoteLogSegmentId,
    pub start_offset: i64,
    /// Inclusive.
    pub end_offset: i64,
    pub broker_id: i32,
    pub max_timestamp_ms: i64,
    pub event_timestamp_ms: i64,
    pub segment_leader_epochs: Vec<SegmentLeaderEpoch>,
    pub segment_size_in_bytes: i32,
    pub custom_metadata: Option<Bytes>,
    pub remote_log_segment_state: i8,
    #[tag(0)]
    pub txn_index_empty: bool,
}

/// A segment has a new state.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RemoteLogSegmentMetadataUpdateRecord {
    pub remote_log_segment_id: RemoteLogSegmentId,
    pub broker_id: i32,
    pub event_timestamp_ms: i64,
    pub custom_metadata: Option<Bytes>,
    pub remote_log_segment_state: i8,
}

/// The deletion of a whole partition. Kafka defines this record, and never writes it.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RemotePartitionDeleteMetadataRecord {
    pub topic_id_partition: TopicIdPartition,
    pub broker_id: i32,
    pub event_timestamp_ms: i64,
    pub remote_partition_delete_state: i8,
}

/// A record of any type.
#[derive(Clone, Debug, PartialEq)]
pub enum RemoteLogRecord {
    Segment(RemoteLogSegmentMetadataRecord),
    Update(RemoteLogSegmentMetadataUpdateRecord),
    PartitionDelete(RemotePartitionDeleteMetadataRecord),
}

impl RemoteLogRecord {
    /// The value of the log record. It has no key.
    pub fn encode_value(&self) -> Result<Bytes, EncodeError> {
        fn framed(record_type: i16, record: &impl Message) -> Result<Bytes, EncodeError> {
            let mut out = BytesMut::new();
            write_frame(record_type, 0, &mut out);
            record.encode(&mut out, 0)?;
            Ok(out.freeze())
        }
        match self {
            Self::Segment(record) => framed(0, record),
            Self::Update(record) => framed(1, record),
            Self::PartitionDelete(record) => framed(2, record),
        }
    }

    /// Decodes the value of a log record. Unknown tagged fields are left out.
    pub fn decode_value(mut value: Bytes) -> Result<Self, DecodeError> {
        let (record_type, version) = read_frame(&mut value)?;
        let record = match record_type {
            0 => Self::Segment(Message::decode(&mut value, version)?),
            1 => Self::Update(Message::decode(&mut value, version)?),
            2 => Self::PartitionDelete(Message::decode(&mut value, version)?),
            other => {
                let record_type = i32::try_from(other).unwrap_or(i32::MAX);
                return Err(DecodeError::UnknownRecordType { family: "remote log", record_type });
            }
        };
        if value.is_empty() { Ok(record) } else { Err(DecodeError::TrailingBytes(value.len())) }
    }
}

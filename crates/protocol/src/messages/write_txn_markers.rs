//! WriteTxnMarkers (key 27, versions 1–2, flexible from 1): writes the outcome of transactions into
//! the logs they touched; sent by transaction coordinators to leaders (KIP-98).
//!
//! Kalda adds tagged fields for imports and for the time of a decision. Apache Kafka skips them.

use bytes::Bytes;
use kalda_model::Uuid;

use crate::Message;

/// The markers to write.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 27, versions = 1..=2, flexible = 1.., response = WriteTxnMarkersResponse)]
pub struct WriteTxnMarkersRequest {
    pub markers: Vec<WritableTxnMarker>,
    #[tag(10000)]
    pub kalda_imports: Vec<ImportPartition>,
}

/// Batches that keep the offsets, producers and markers of another log.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ImportPartition {
    pub topic_id: Uuid,
    pub partition_index: i32,
    /// The leader appends only if its log ends here.
    pub log_end_offset: i64,
    /// Whole batches. Without any, the request only learns where the log ends.
    pub records: Bytes,
    /// If it is above 0, the log starts here afterwards.
    pub log_start_offset: i64,
    /// The leader accepts such an import, and no other, while the topic follows a source.
    #[tag(0)]
    pub is_mirrored: bool,
}

/// The result of the [`ImportPartition`] at the same index.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ImportResult {
    pub error_code: i16,
    pub error_message: Option<String>,
    /// False if the log had another end offset.
    pub is_appended: bool,
    /// All records below it are committed.
    pub log_end_offset: i64,
}

/// One of [`WriteTxnMarkersRequest::markers`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct WritableTxnMarker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub transaction_result: bool,
    pub topics: Vec<WritableTxnMarkerTopic>,
    pub coordinator_epoch: i32,
    /// The `transaction.version` under which the transaction ended (KIP-1228).
    #[versions(2..)]
    #[ignorable]
    pub transaction_version: i8,
    /// When the coordinator decided, or 0. It becomes the timestamp of the marker.
    #[tag(10000)]
    pub kalda_decided_ms: i64,
}

/// One of [`WritableTxnMarker::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct WritableTxnMarkerTopic {
    pub name: String,
    pub partition_indexes: Vec<i32>,
}

/// One error code per partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 1..=2, flexible = 1..)]
pub struct WriteTxnMarkersResponse {
    pub markers: Vec<WritableTxnMarkerResult>,
    #[tag(10000)]
    pub kalda_imports: Vec<ImportResult>,
}

/// One of [`WriteTxnMarkersResponse::markers`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct WritableTxnMarkerResult {
    pub producer_id: i64,
    pub topics: Vec<WritableTxnMarkerTopicResult>,
}

/// One of [`WritableTxnMarkerResult::topics`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct WritableTxnMarkerTopicResult {
    pub name: String,
    pub partitions: Vec<WritableTxnMarkerPartitionResult>,
}

/// One of [`WritableTxnMarkerTopicResult::partitions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct WritableTxnMarkerPartitionResult {
    pub partition_index: i32,
    pub error_code: i16,
}

//! The records of `__remote_log_metadata`, as the `toString` methods of Kafka's classes print them.

use bytes::Bytes;
use kalda_protocol::DecodeError;
use kalda_protocol::stored::remote_log::{RemoteLogRecord, RemoteLogSegmentId, TopicIdPartition};

const SEGMENT_STATES: [&str; 4] = [
    "COPY_SEGMENT_STARTED",
    "COPY_SEGMENT_FINISHED",
    "DELETE_SEGMENT_STARTED",
    "DELETE_SEGMENT_FINISHED",
];
const PARTITION_STATES: [&str; 3] =
    ["DELETE_PARTITION_MARKED", "DELETE_PARTITION_STARTED", "DELETE_PARTITION_FINISHED"];

/// The text for the value of a record.
pub(crate) fn text(value: &[u8]) -> Result<String, DecodeError> {
    Ok(match RemoteLogRecord::decode_value(Bytes::copy_from_slice(value))? {
        RemoteLogRecord::Segment(it) => {
            let epochs = it.segment_leader_epochs.iter();
            let epochs: Vec<_> =
                epochs.map(|it| format!("{}={}", it.leader_epoch, it.offset)).collect();
            format!(
                "RemoteLogSegmentMetadata{{remoteLogSegmentId={}, startOffset={}, endOffset={}, brokerId={}, maxTimestampMs={}, eventTimestampMs={}, segmentLeaderEpochs={{{}}}, segmentSizeInBytes={}, customMetadata={}, state={}, txnIdxEmpty={}}}",
                segment(&it.remote_log_segment_id),
                it.start_offset,
                it.end_offset,
                it.broker_id,
                it.max_timestamp_ms,
                it.event_timestamp_ms,
                epochs.join(", "),
                it.segment_size_in_bytes,
                custom(it.custom_metadata.as_ref()),
                state(&SEGMENT_STATES, it.remote_log_segment_state),
                it.txn_index_empty
            )
        }
        RemoteLogRecord::Update(it) => format!(
            "RemoteLogSegmentMetadataUpdate{{remoteLogSegmentId={}, customMetadata={}, state={}, eventTimestampMs={}, brokerId={}}}",
            segment(&it.remote_log_segment_id),
            custom(it.custom_metadata.as_ref()),
            state(&SEGMENT_STATES, it.remote_log_segment_state),
            it.event_timestamp_ms,
            it.broker_id
        ),
        RemoteLogRecord::PartitionDelete(it) => format!(
            "RemotePartitionDeleteMetadata{{topicPartition={}, state={}, eventTimestampMs={}, brokerId={}}}",
            partition(&it.topic_id_partition),
            state(&PARTITION_STATES, it.remote_partition_delete_state),
            it.event_timestamp_ms,
            it.broker_id
        ),
    })
}

fn partition(it: &TopicIdPartition) -> String {
    format!("{}:{}-{}", it.id, it.name, it.partition)
}

fn segment(it: &RemoteLogSegmentId) -> String {
    let partition = partition(&it.topic_id_partition);
    format!("RemoteLogSegmentId{{topicIdPartition={partition}, id={}}}", it.id)
}

fn custom(bytes: Option<&Bytes>) -> String {
    let some = |bytes: &Bytes| format!("Optional[CustomMetadata{{{} bytes}}]", bytes.len());
    bytes.map_or_else(|| "Optional.empty".to_owned(), some)
}

fn state(names: &[&'static str], id: i8) -> &'static str {
    usize::try_from(id).ok().and_then(|id| names.get(id)).unwrap_or(&"null")
}

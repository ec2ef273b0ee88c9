//! OffsetCommit and TxnOffsetCommit: validates each partition and creates the offset records. The
//! shard has already checked the membership of the sender.

use kalda_metadata::Image;
use kalda_model::Uuid;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use kalda_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use kalda_protocol::stored::group::{OffsetCommitKey, OffsetCommitValue};

use crate::decision::{CoordinatorRecord, Turn};
use crate::records;

/// An unset timestamp or retention time in a request.
const UNSET: i64 = -1;

/// Whether the sender may commit the offset of a topic's partition.
pub(crate) type Check<'a> = &'a dyn Fn(&str, i32) -> Result<(), ErrorCode>;

/// The common part of all partitions in a request.
struct Commit<'a> {
    group: &'a str,
    check: Check<'a>,
    /// `None` if the broker's retention applies.
    expire_timestamp_ms: Option<i64>,
}

/// One partition of an OffsetCommit or TxnOffsetCommit request.
#[derive(Clone, Copy)]
struct PartitionCommit<'a> {
    /// Empty if the client sent the id of an unknown topic.
    topic: &'a str,
    topic_id: Uuid,
    partition: i32,
    offset: i64,
    leader_epoch: i32,
    timestamp_ms: i64,
    metadata: &'a str,
}

/// Adds a record for each valid partition. The response contains all partitions.
pub(crate) fn commit(
    request: &OffsetCommitRequest,
    check: Check<'_>,
    turn: &mut Turn<'_>,
) -> OffsetCommitResponse {
    let now_ms = turn.wall_ms();
    // For the broker's default, old clients send 0 and newer clients -1.
    let expire_timestamp_ms =
        (request.retention_time_ms > 0).then(|| (now_ms + request.retention_time_ms).0);
    let common = Commit { group: &request.group_id, check, expire_timestamp_ms };
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let error_code = common.take(
                &PartitionCommit {
                    topic: &topic.name,
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    timestamp_ms: match partition.commit_timestamp {
                        UNSET => now_ms.0,
                        given => given,
                    },
                    metadata: partition.committed_metadata.as_deref().unwrap_or_default(),
                },
                turn,
            );
            partitions.push(OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error_code.code(),
            });
        }
        topics.push(OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions,
        });
    }
    OffsetCommitResponse { topics, ..OffsetCommitResponse::default() }
}

/// As [`commit`]. The caller appends the records as part of the producer's transaction.
pub(crate) fn txn_commit(
    request: &TxnOffsetCommitRequest,
    check: Check<'_>,
    turn: &mut Turn<'_>,
) -> TxnOffsetCommitResponse {
    let now_ms = turn.wall_ms();
    let common = Commit { group: &request.group_id, check, expire_timestamp_ms: None };
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let error_code = common.take(
                &PartitionCommit {
                    topic: &topic.name,
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    timestamp_ms: now_ms.0,
                    metadata: partition.committed_metadata.as_deref().unwrap_or_default(),
                },
                turn,
            );
            partitions.push(TxnOffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error_code.code(),
            });
        }
        topics.push(TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions,
        });
    }
    TxnOffsetCommitResponse { topics, ..TxnOffsetCommitResponse::default() }
}

impl Commit<'_> {
    fn take(&self, commit: &PartitionCommit<'_>, turn: &mut Turn<'_>) -> ErrorCode {
        if let Err(error) = (self.check)(commit.topic, commit.partition) {
            return error;
        }
        if commit.topic.is_empty() && commit.topic_id != Uuid::ZERO {
            return ErrorCode::UnknownTopicId;
        }
        let (image, mut commit) = (turn.cx.image, *commit);
        // A running consumer commits its old positions until it has read the new topic.
        let shrunk = image.topics.by_name(commit.topic).and_then(|it| it.shrunk.as_deref());
        let is_known = exists(image, commit.topic, commit.partition);
        if let Some(shrunk) = shrunk {
            if !is_known && shrunk.is_removed(commit.partition, commit.offset) {
                return ErrorCode::None;
            }
            if let Some(offset) = shrunk.continuation(commit.partition, commit.offset) {
                (commit.offset, commit.leader_epoch) = (offset, -1);
            }
        }
        if !is_known {
            return ErrorCode::UnknownTopicOrPartition;
        }
        let expiring_too_long =
            self.expire_timestamp_ms.is_some() && commit.metadata.len() > records::NAME_BYTES_MAX;
        let length = commit.metadata.encode_utf16().count();
        if length > turn.settings.offset_metadata_max_bytes || expiring_too_long {
            return ErrorCode::OffsetMetadataTooLarge;
        }
        turn.out.records.push(self.record(&commit));
        ErrorCode::None
    }

    fn record(&self, commit: &PartitionCommit<'_>) -> CoordinatorRecord {
        let key = OffsetCommitKey {
            group: self.group.to_owned(),
            topic: commit.topic.to_owned(),
            partition: commit.partition,
        };
        let value = OffsetCommitValue {
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            metadata: commit.metadata.to_owned(),
            commit_timestamp: commit.timestamp_ms,
            expire_timestamp: self.expire_timestamp_ms.unwrap_or(UNSET),
            topic_id: commit.topic_id,
        };
        records::offset_record(&key, &value)
    }
}

fn exists(image: &Image, topic: &str, partition: i32) -> bool {
    image.topics.by_name(topic).is_some_and(|topic| topic.partitions.contains_key(&partition))
}

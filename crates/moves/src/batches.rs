//! Reads and writes whole batches, with their markers and aborted records, which the consumer and the producer hide.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::config::IsolationLevel;
use kalda_client::{Admin, BrokerId, TopicPartition, Uuid};
use kalda_model::CollectTree as _;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use kalda_protocol::messages::write_txn_markers::{
    ImportPartition, ImportResult, WriteTxnMarkersRequest,
};
use kalda_records::from_old_log;

use crate::Result;
use crate::error::{check, refuse};

/// The most that a compressed message from before Kafka 0.11 may contain.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// Where a fetch begins in one partition, and how much it reads there.
#[derive(Clone, Debug)]
pub(crate) struct Position {
    pub(crate) name: TopicPartition,
    /// Zero in a cluster without topic ids.
    pub(crate) topic_id: Uuid,
    pub(crate) offset: i64,
    /// The leader epoch of the batch before. With it, the leader reports a truncation.
    pub(crate) last_epoch: Option<i32>,
    /// The first batch may be larger.
    pub(crate) bytes_max: i32,
}

/// What applies to a whole fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchLimits {
    /// How long the leader may wait before it responds without records.
    pub(crate) wait: Duration,
    pub(crate) bytes_max: i32,
    pub(crate) isolation: IsolationLevel,
}

impl FetchLimits {
    /// Everything below the high watermark.
    pub(crate) const fn uncommitted(wait: Duration, bytes_max: i32) -> Self {
        Self { wait, bytes_max, isolation: IsolationLevel::ReadUncommitted }
    }
}

/// Sends one Fetch request. Each partition has its own error code, and its last batch may be incomplete. Messages
/// from before Kafka 0.11 become batches.
pub(crate) async fn fetch(
    admin: &Admin,
    leader: BrokerId,
    positions: &[Position],
    limits: FetchLimits,
) -> Result<BTreeMap<TopicPartition, PartitionData>> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for Position { name, topic_id, offset, last_epoch, bytes_max } in positions {
        if topics.last().is_none_or(|last| last.topic != *name.topic) {
            let (topic, topic_id) = (name.topic.to_string(), *topic_id);
            topics.push(FetchTopic { topic, topic_id, partitions: Vec::new() });
        }
        topics.last_mut().expect("it was added").partitions.push(FetchPartition {
            partition: name.partition,
            fetch_offset: *offset,
            last_fetched_epoch: last_epoch.unwrap_or(-1),
            partition_max_bytes: *bytes_max,
            ..FetchPartition::default()
        });
    }
    let request = FetchRequest {
        topics,
        max_wait_ms: limits.wait.as_millis() as i32,
        min_bytes: i32::from(!limits.wait.is_zero()),
        max_bytes: limits.bytes_max,
        isolation_level: i8::from(limits.isolation == IsolationLevel::ReadCommitted),
        ..FetchRequest::default()
    };
    let response = admin.connection(leader).await?.call(&request).await?;
    check(response.error_code, None)?;
    let names: BTreeMap<_, _> =
        request.topics.iter().map(|it| (it.topic_id, &it.topic)).collect_tree();
    let mut fetched = BTreeMap::new();
    for topic in response.responses {
        // A version has either the name or the id.
        let by_id = names.get(&topic.topic_id).copied().filter(|_| topic.topic.is_empty());
        let name = by_id.unwrap_or(&topic.topic).as_str();
        for mut data in topic.partitions {
            data.records =
                data.records.map(|log| from_old_log(&log, MESSAGE_BYTES_MAX).unwrap_or(log));
            fetched.insert(TopicPartition::new(name, data.partition_index), data);
        }
    }
    Ok(fetched)
}

/// Sends one request that appends batches with their offsets. Returns a result for each import, in their order.
pub(crate) async fn import(
    admin: &Admin,
    leader: BrokerId,
    kalda_imports: Vec<ImportPartition>,
) -> Result<Vec<ImportResult>> {
    let count = kalda_imports.len();
    if count == 0 {
        return Ok(Vec::new());
    }
    let request = WriteTxnMarkersRequest { kalda_imports, ..Default::default() };
    let results = admin.connection(leader).await?.call(&request).await?.kalda_imports;
    if results.len() != count {
        return refuse(format!(
            "broker {leader} cannot import records: it runs Apache Kafka or an earlier release"
        ));
    }
    Ok(results)
}

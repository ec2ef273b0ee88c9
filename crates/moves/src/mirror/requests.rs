//! Requests about many partitions, in which each partition can fail alone.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, BrokerId, OffsetSpec, TopicPartition, Uuid};
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use kalda_protocol::messages::write_txn_markers::{
    ImportPartition, ImportResult, WriteTxnMarkersRequest,
};

use crate::Result;
use crate::error::{check, refuse, waiting_for};
use crate::leaders::Offsets;

const PARTITION_BYTES: i32 = 2 * 1024 * 1024;
/// The leader in the target validates a response at once, on an event loop.
const RESPONSE_BYTES: i32 = 4 * 1024 * 1024;

pub(super) type Topics = BTreeMap<String, TopicDescription>;

/// How long a leader may wait before it responds without records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wait {
    ForNewRecords,
    /// Kafka 3.6 and 3.7 cancel the read of a tiered segment when the wait ends, and return neither
    /// records nor an error: <https://issues.apache.org/jira/browse/KAFKA-15776>.
    ForStoredRecords,
}

impl Wait {
    /// Below the time after which a broker gives up a request to the source.
    pub(super) fn length(self) -> Duration {
        match self {
            Self::ForNewRecords => Duration::from_millis(500),
            Self::ForStoredRecords => Duration::from_secs(10),
        }
    }
}

/// Where a fetch begins.
#[derive(Clone, Debug)]
pub(super) struct Position {
    pub(super) name: TopicPartition,
    /// Zero in a cluster without topic ids.
    pub(super) topic_id: Uuid,
    pub(super) offset: i64,
}

pub(super) async fn topics(admin: &Admin) -> Result<Topics> {
    Ok(admin.describe_all_topics().await?.into_iter().map(|it| (it.name.clone(), it)).collect())
}

pub(super) fn partitions(topic: &TopicDescription) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|it| TopicPartition::new(topic.name.as_str(), it.index))
}

pub(super) fn leader(topic: &TopicDescription, index: i32) -> Option<BrokerId> {
    let at_index = topic.partitions.get(index as usize).filter(|it| it.index == index);
    let found = at_index.or_else(|| topic.partitions.iter().find(|it| it.index == index));
    found?.leader.map(BrokerId)
}

/// Leaves out the partitions that have no leader or another error.
pub(super) async fn offsets(
    admin: &Admin,
    partitions: impl IntoIterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets> {
    let wanted: BTreeMap<_, _> = partitions.into_iter().map(|it| (it, spec)).collect();
    if wanted.is_empty() {
        return Ok(Offsets::new());
    }
    let listed = admin.list_offsets(&wanted).await?.into_iter();
    Ok(listed.filter_map(|(name, listed)| Some((name, listed.ok()?.offset?.0))).collect())
}

/// Fetches committed batches with their markers and aborted records.
pub(super) async fn fetch(
    admin: &Admin,
    leader: BrokerId,
    positions: &[Position],
    wait: Wait,
) -> Result<BTreeMap<TopicPartition, PartitionData>> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for Position { name, topic_id, offset } in positions {
        if topics.last().is_none_or(|last| last.topic != *name.topic) {
            let (topic, topic_id) = (name.topic.to_string(), *topic_id);
            topics.push(FetchTopic { topic, topic_id, partitions: Vec::new() });
        }
        topics.last_mut().expect("it was added").partitions.push(FetchPartition {
            partition: name.partition,
            fetch_offset: *offset,
            partition_max_bytes: PARTITION_BYTES,
            ..FetchPartition::default()
        });
    }
    let (max_wait_ms, max_bytes) = (wait.length().as_millis() as i32, RESPONSE_BYTES);
    let request =
        FetchRequest { topics, max_wait_ms, min_bytes: 1, max_bytes, ..Default::default() };
    let response = admin.connection(leader).await?.call(&request).await?;
    check(response.error_code, None)?;
    let names: BTreeMap<_, _> = request.topics.iter().map(|it| (it.topic_id, &it.topic)).collect();
    let mut fetched = BTreeMap::new();
    for topic in response.responses {
        // A version has either the name or the id.
        let by_id = names.get(&topic.topic_id).copied().filter(|_| topic.topic.is_empty());
        let name = by_id.unwrap_or(&topic.topic).as_str();
        let named = |data: PartitionData| (TopicPartition::new(name, data.partition_index), data);
        fetched.extend(topic.partitions.into_iter().map(named));
    }
    Ok(fetched)
}

/// Records that one partition is known to have. The last batch may be incomplete.
pub(super) async fn fetch_one(admin: &Admin, leader: BrokerId, at: Position) -> Result<Bytes> {
    let name = at.name.clone();
    let mut fetched = fetch(admin, leader, &[at], Wait::ForStoredRecords).await?;
    let data = fetched.remove(&name).ok_or_else(|| waiting_for(name))?;
    check(data.error_code, None)?;
    Ok(data.records.unwrap_or_default())
}

/// Returns a result for each import, in their order.
pub(super) async fn import(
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
        return refuse(format!("broker {leader} runs Apache Kafka or an earlier release"));
    }
    Ok(results)
}

/// An import that only learns where a log ends.
pub(super) fn look(topic_id: Uuid, partition_index: i32) -> ImportPartition {
    ImportPartition { topic_id, partition_index, log_end_offset: -1, ..ImportPartition::default() }
}

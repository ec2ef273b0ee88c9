//! Requests about many partitions, in which each partition can fail alone.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, BrokerId, OffsetSpec, TopicPartition, Uuid};
use kalda_model::CollectTree as _;
use kalda_protocol::messages::fetch::PartitionData;
use kalda_protocol::messages::write_txn_markers::ImportPartition;

use crate::Result;
use crate::batches::{self, FetchLimits, Position};
use crate::error::{check, waiting_for};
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

/// Where a fetch of the mirror begins.
pub(super) fn position(name: TopicPartition, topic_id: Uuid, offset: i64) -> Position {
    Position { name, topic_id, offset, last_epoch: None, bytes_max: PARTITION_BYTES }
}

pub(super) async fn topics(admin: &Admin) -> Result<Topics> {
    Ok(admin
        .describe_all_topics()
        .await?
        .into_iter()
        .map(|it| (it.name.clone(), it))
        .collect_tree())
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
    let wanted: BTreeMap<_, _> = partitions.into_iter().map(|it| (it, spec)).collect_tree();
    if wanted.is_empty() {
        return Ok(Offsets::new());
    }
    let listed = admin.list_offsets(&wanted).await?.into_iter();
    Ok(listed.filter_map(|(name, listed)| Some((name, listed.ok()?.offset?.0))).collect_tree())
}

/// Fetches committed batches with their markers and aborted records.
pub(super) async fn fetch(
    admin: &Admin,
    leader: BrokerId,
    positions: &[Position],
    wait: Wait,
) -> Result<BTreeMap<TopicPartition, PartitionData>> {
    let limits = FetchLimits::uncommitted(wait.length(), RESPONSE_BYTES);
    batches::fetch(admin, leader, positions, limits).await
}

/// Records that one partition is known to have. The last batch may be incomplete.
pub(super) async fn fetch_one(admin: &Admin, leader: BrokerId, at: Position) -> Result<Bytes> {
    let name = at.name.clone();
    let mut fetched = fetch(admin, leader, &[at], Wait::ForStoredRecords).await?;
    let data = fetched.remove(&name).ok_or_else(|| waiting_for(name))?;
    check(data.error_code, None)?;
    Ok(data.records.unwrap_or_default())
}

/// An import that only learns where a log ends.
pub(super) fn look(topic_id: Uuid, partition_index: i32) -> ImportPartition {
    ImportPartition { topic_id, partition_index, log_end_offset: -1, ..ImportPartition::default() }
}

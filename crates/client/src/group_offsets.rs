//! OffsetFetch and OffsetCommit requests, one attempt each.
//!
//! Used by the admin calls about groups and by group consumers, which retry.

use std::collections::BTreeMap;

use kalda_model::{TopicPartition, Uuid};
use kalda_protocol::ApiKey;
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kalda_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};

use crate::connection::Connection;
use crate::{ConsumedRecord, Error, Result};

/// From this version on a request holds several groups (KIP-709).
const BATCHED_SINCE: i16 = 8;
/// From this version on a request can wait for open transactions (KIP-447).
const STABLE_SINCE: i16 = 7;

/// From this version on a commit identifies its topics (KIP-848).
const IDS_SINCE: i16 = 10;

/// An offset that a group has committed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record read, if the consumer knew it.
    pub leader_epoch: Option<i32>,
    /// The text that the consumer committed with it.
    pub metadata: String,
}

impl CommittedOffset {
    /// An offset without leader epoch and metadata.
    #[must_use]
    pub fn at(offset: i64) -> Self {
        Self { offset, ..Self::default() }
    }

    /// The offset after a record, which is to be committed when the record is processed.
    #[must_use]
    pub fn after(record: &ConsumedRecord) -> Self {
        let leader_epoch = Some(record.leader_epoch.0).filter(|epoch| *epoch >= 0);
        Self { leader_epoch, ..Self::at(record.offset.0 + 1) }
    }
}

/// Committed offsets by partition.
pub type CommittedOffsets = BTreeMap<TopicPartition, CommittedOffset>;

/// The member that commits, or none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Committer {
    /// The generation, or -1 without a member.
    pub(crate) generation: i32,
    /// The member id, or empty.
    pub(crate) member_id: String,
    /// The `group.instance.id` of a static member.
    pub(crate) instance_id: Option<String>,
}

impl Committer {
    /// A commit without a member.
    pub(crate) fn without_member() -> Self {
        Self { generation: -1, member_id: String::new(), instance_id: None }
    }
}

/// A group and one of its members, for which a transaction commits offsets (KIP-447).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupMetadata {
    /// The group id.
    pub group_id: String,
    /// The generation of the member, or -1 without one.
    pub generation_id: i32,
    /// The member id; empty without a member.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
}

impl ConsumerGroupMetadata {
    /// A group without members, whose offsets are committed only in transactions.
    #[must_use]
    pub fn without_member(group_id: &str) -> Self {
        Self::of(group_id, Committer::without_member())
    }

    pub(crate) fn of(group_id: &str, committer: Committer) -> Self {
        Self {
            group_id: group_id.to_owned(),
            generation_id: committer.generation,
            member_id: committer.member_id,
            group_instance_id: committer.instance_id,
        }
    }
}

/// The partitions whose offsets are fetched.
pub(crate) enum Selection<'a> {
    /// All partitions that the group has committed.
    All,
    /// These partitions. The broker returns an error while an open transaction may change them.
    Stable(&'a [TopicPartition]),
}

/// The committed offsets of a group. Partitions without one are left out.
pub(crate) async fn fetch(
    connection: &Connection,
    group: &str,
    selection: Selection<'_>,
) -> Result<CommittedOffsets> {
    let version = connection.version::<OffsetFetchRequest>(i16::MAX)?;
    let by_topic = match selection {
        Selection::All => None,
        Selection::Stable(partitions) => Some(group_by_topic(partitions)),
    };
    let mut request = OffsetFetchRequest {
        require_stable: version >= STABLE_SINCE && by_topic.is_some(),
        ..Default::default()
    };
    if version >= BATCHED_SINCE {
        let topic = |(name, partition_indexes)| OffsetFetchRequestTopics {
            name,
            partition_indexes,
            ..Default::default()
        };
        let topics = by_topic.map(|topics| topics.into_iter().map(topic).collect());
        let group_id = group.to_owned();
        request.groups.push(OffsetFetchRequestGroup { group_id, topics, ..Default::default() });
    } else {
        let topic = |(name, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes };
        request.group_id = group.to_owned();
        request.topics = by_topic.map(|topics| topics.into_iter().map(topic).collect());
    }
    let response = connection.start(&request, version)?.response(connection).await?;
    let mut committed = CommittedOffsets::new();
    let mut keep = |topic: &str, partition, offset, epoch: i32, metadata: Option<String>, code| {
        Error::check(code, None)?;
        if offset >= 0 {
            let leader_epoch = Some(epoch).filter(|epoch| *epoch >= 0);
            let metadata = metadata.unwrap_or_default();
            let value = CommittedOffset { offset, leader_epoch, metadata };
            committed.insert(TopicPartition::new(topic, partition), value);
        }
        Ok::<(), Error>(())
    };
    Error::check(response.error_code, None)?;
    for topic in response.topics {
        for at in topic.partitions {
            let (offset, epoch) = (at.committed_offset, at.committed_leader_epoch);
            keep(&topic.name, at.partition_index, offset, epoch, at.metadata, at.error_code)?;
        }
    }
    for group in response.groups {
        Error::check(group.error_code, None)?;
        for topic in group.topics {
            for at in topic.partitions {
                let (offset, epoch) = (at.committed_offset, at.committed_leader_epoch);
                keep(&topic.name, at.partition_index, offset, epoch, at.metadata, at.error_code)?;
            }
        }
    }
    Ok(committed)
}

/// Commits offsets. Returns the first partition's error.
pub(crate) async fn commit(
    connection: &Connection,
    group: &str,
    committer: &Committer,
    offsets: &CommittedOffsets,
) -> Result<()> {
    commit_to(connection, group, committer, offsets, |_| None).await
}

/// As [`commit`], but to the topics with these ids, if all are known and the broker takes ids.
pub(crate) async fn commit_to(
    connection: &Connection,
    group: &str,
    committer: &Committer,
    offsets: &CommittedOffsets,
    topic_id: impl Fn(&TopicPartition) -> Option<Uuid>,
) -> Result<()> {
    let request = OffsetCommitRequest {
        group_id: group.to_owned(),
        generation_id_or_member_epoch: committer.generation,
        member_id: committer.member_id.clone(),
        group_instance_id: committer.instance_id.clone(),
        ..Default::default()
    };
    send_commit(connection, request, offsets, topic_id).await
}

/// Commits without a member. A coordinator of Kalda removes the members of the group in the same step.
pub(crate) async fn seek(
    connection: &Connection,
    group: &str,
    offsets: &CommittedOffsets,
) -> Result<()> {
    let request = OffsetCommitRequest {
        group_id: group.to_owned(),
        kalda_removes_members: true,
        ..Default::default()
    };
    send_commit(connection, request, offsets, |_| None).await
}

async fn send_commit(
    connection: &Connection,
    mut request: OffsetCommitRequest,
    offsets: &CommittedOffsets,
    topic_id: impl Fn(&TopicPartition) -> Option<Uuid>,
) -> Result<()> {
    let versions = connection.versions().range(ApiKey::OffsetCommit);
    let mut has_ids = versions.is_some_and(|(min, max)| (min..=max).contains(&IDS_SINCE));
    let mut topics: BTreeMap<(&str, Uuid), Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, committed) in offsets {
        let id = topic_id(partition).unwrap_or(Uuid::ZERO);
        has_ids &= !id.is_zero();
        topics.entry((&partition.topic, id)).or_default().push(OffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(committed.metadata.clone()),
            ..Default::default()
        });
    }
    let topic = |((name, topic_id), partitions): ((&str, _), _)| OffsetCommitRequestTopic {
        name: name.to_owned(),
        topic_id,
        partitions,
    };
    request.topics = topics.into_iter().map(topic).collect();
    let version =
        if has_ids { IDS_SINCE } else { connection.version::<OffsetCommitRequest>(i16::MAX)? };
    let response = connection.start(&request, version)?.response(connection).await?;
    let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions);
    codes.try_for_each(|partition| Error::check(partition.error_code, None))
}

/// Partition indexes by topic, as requests list them.
pub(crate) fn group_by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> BTreeMap<String, Vec<i32>> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic.to_string()).or_default().push(partition.partition);
    }
    topics
}

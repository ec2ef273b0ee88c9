//! Converts the records of consumer groups to and from [`Change`].

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::{CollectTree as _, WallMs};
use kalda_protocol::stored::group as stored;
use kalda_protocol::stored::group::GroupKey;
use kalda_protocol::stored::group::consumer_group_current_member_assignment::TopicPartitions;
use kalda_protocol::stored::group::consumer_group_target_assignment_member::TopicPartition;

use super::state::{Change, ConsumerChange, Current, ResolvedRegex};
use crate::decision::CoordinatorRecord;
use crate::members::{MemberState, Partitions, by_topic, flat};
use crate::records::{ReplayError, decode_value, encode_value, record};

/// The version of all values of consumer groups.
const VERSION: i16 = 0;

pub(crate) fn consumer_record(group: &str, change: &Change) -> CoordinatorRecord {
    let group_id = group.to_owned();
    match change {
        Change::Group(ConsumerChange::Epoch(value)) => {
            let value = value.map(|(epoch, metadata_hash)| {
                let value = stored::ConsumerGroupMetadataValue { epoch, metadata_hash };
                encode_value(&value, VERSION)
            });
            record(&stored::ConsumerGroupMetadataKey { group_id }, value)
        }
        Change::Member(member, value) => {
            let key =
                stored::ConsumerGroupMemberMetadataKey { group_id, member_id: member.clone() };
            record(&key, value.as_ref().map(|value| encode_value(value, VERSION)))
        }
        Change::TargetEpoch(value) => {
            let value = value.map(|(assignment_epoch, at)| {
                let value = stored::ConsumerGroupTargetAssignmentMetadataValue {
                    assignment_epoch,
                    assignment_timestamp: at.0,
                };
                encode_value(&value, VERSION)
            });
            record(&stored::ConsumerGroupTargetAssignmentMetadataKey { group_id }, value)
        }
        Change::Target(member, value) => {
            let member_id = member.clone();
            let key = stored::ConsumerGroupTargetAssignmentMemberKey { group_id, member_id };
            let value = value.as_ref().map(|partitions| {
                let topic_partitions = by_topic(partitions)
                    .map(|(topic_id, partitions)| TopicPartition { topic_id, partitions })
                    .collect();
                let value = stored::ConsumerGroupTargetAssignmentMemberValue { topic_partitions };
                encode_value(&value, VERSION)
            });
            record(&key, value)
        }
        Change::Current(member, value) => {
            let member_id = member.clone();
            let key = stored::ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id };
            record(&key, value.as_ref().map(encode_current))
        }
        Change::Group(ConsumerChange::Regex(regex, value)) => {
            let regular_expression = regex.clone();
            let key = stored::ConsumerGroupRegularExpressionKey { group_id, regular_expression };
            let value = value.as_ref().map(|resolved| {
                let value = stored::ConsumerGroupRegularExpressionValue {
                    topics: resolved.topics.iter().cloned().collect(),
                    version: resolved.version,
                    timestamp: resolved.timestamp_ms.0,
                };
                encode_value(&value, VERSION)
            });
            record(&key, value)
        }
    }
}

/// Decodes a record of a consumer group to the group id and the change. `None` for other records.
pub(crate) fn decode_consumer(
    key: GroupKey,
    value: Option<&Bytes>,
) -> Result<Option<(String, Change)>, ReplayError> {
    let decoded = match key {
        GroupKey::ConsumerGroupMetadata(key) => {
            let value: Option<stored::ConsumerGroupMetadataValue> =
                decode_value(&key.group_id, value)?;
            let value = value.map(|value| (value.epoch, value.metadata_hash));
            (key.group_id, Change::Group(ConsumerChange::Epoch(value)))
        }
        GroupKey::ConsumerGroupMemberMetadata(key) => {
            let value = decode_value(&key.group_id, value)?;
            (key.group_id, Change::Member(key.member_id, value))
        }
        GroupKey::ConsumerGroupTargetAssignmentMetadata(key) => {
            let value: Option<stored::ConsumerGroupTargetAssignmentMetadataValue> =
                decode_value(&key.group_id, value)?;
            let value =
                value.map(|value| (value.assignment_epoch, WallMs(value.assignment_timestamp)));
            (key.group_id, Change::TargetEpoch(value))
        }
        GroupKey::ConsumerGroupTargetAssignmentMember(key) => {
            let value: Option<stored::ConsumerGroupTargetAssignmentMemberValue> =
                decode_value(&key.group_id, value)?;
            let target = value.map(|value| {
                let topics = value.topic_partitions.into_iter();
                flat(topics.map(|topic| (topic.topic_id, topic.partitions)))
            });
            (key.group_id, Change::Target(key.member_id, target))
        }
        GroupKey::ConsumerGroupCurrentMemberAssignment(key) => {
            let value: Option<stored::ConsumerGroupCurrentMemberAssignmentValue> =
                decode_value(&key.group_id, value)?;
            let current = value.map(|value| decode_current(&key.group_id, value)).transpose()?;
            (key.group_id, Change::Current(key.member_id, current))
        }
        GroupKey::ConsumerGroupRegularExpression(key) => {
            let value: Option<stored::ConsumerGroupRegularExpressionValue> =
                decode_value(&key.group_id, value)?;
            let resolved = value.map(|value| ResolvedRegex {
                topics: value.topics.into_iter().collect_tree(),
                version: value.version,
                timestamp_ms: WallMs(value.timestamp),
            });
            (key.group_id, Change::Group(ConsumerChange::Regex(key.regular_expression, resolved)))
        }
        _ => return Ok(None),
    };
    Ok(Some(decoded))
}

fn encode_current(current: &Current) -> Bytes {
    let topics = |partitions: &Partitions| {
        let topics = by_topic(partitions).map(|(topic_id, partitions)| {
            let since = |index: &i32| current.since.get(&(topic_id, *index)).copied().unwrap_or(0);
            let assignment_epochs = Some(partitions.iter().map(since).collect());
            TopicPartitions { topic_id, partitions, assignment_epochs }
        });
        topics.collect()
    };
    let value = stored::ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: match current.state {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
        },
        assigned_partitions: topics(&current.assigned),
        partitions_pending_revocation: topics(&current.revoking),
    };
    encode_value(&value, VERSION)
}

fn decode_current(
    group: &str,
    value: stored::ConsumerGroupCurrentMemberAssignmentValue,
) -> Result<Current, ReplayError> {
    // Older versions of Kafka do not write the epochs.
    let unknown = value.member_epoch.max(0);
    let mut since = BTreeMap::new();
    let mut topics = |topics: Vec<TopicPartitions>| {
        let mut partitions = Partitions::new();
        for topic in topics {
            let epochs = topic.assignment_epochs.unwrap_or_default().into_iter();
            let epochs = epochs.chain(std::iter::repeat(unknown));
            for (index, epoch) in topic.partitions.into_iter().zip(epochs) {
                since.insert((topic.topic_id, index), epoch);
                partitions.insert((topic.topic_id, index));
            }
        }
        partitions
    };
    Ok(Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: match value.state {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            state => return Err(ReplayError::MemberState { group: group.to_owned(), state }),
        },
        assigned: topics(value.assigned_partitions),
        revoking: topics(value.partitions_pending_revocation),
        since,
    })
}

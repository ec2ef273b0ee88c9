//! OffsetFetch for one group: all offsets, or those of the requested partitions.

use kalda_metadata::Image;
use kalda_model::Uuid;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
};

use super::{CommittedOffset, OffsetStore};

const NO_OFFSET: i64 = -1;
const NO_LEADER_EPOCH: i32 = -1;

/// Reads the offsets. A partition without an offset is not an error. With `require_stable`, a
/// partition with a pending transactional offset is an error.
pub(crate) fn fetch(
    store: &OffsetStore,
    request: &OffsetFetchRequestGroup,
    require_stable: bool,
    image: &Image,
) -> OffsetFetchResponseGroup {
    let group = request.group_id.as_str();
    let read = |topic: &str, partition: i32, committed: Option<&CommittedOffset>| {
        if require_stable && store.is_pending(group, topic, partition) {
            return without_offset(partition, ErrorCode::UnstableOffsetCommit);
        }
        match committed {
            Some(committed) => OffsetFetchResponsePartitions {
                partition_index: partition,
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                metadata: Some(committed.metadata.to_string()),
                error_code: ErrorCode::None.code(),
            },
            None => without_offset(partition, ErrorCode::None),
        }
    };
    let topics = match &request.topics {
        Some(topics) => topics
            .iter()
            .map(|topic| OffsetFetchResponseTopics {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: topic
                    .partition_indexes
                    .iter()
                    .map(|&index| {
                        if topic.name.is_empty() && topic.topic_id != Uuid::ZERO {
                            return without_offset(index, ErrorCode::UnknownTopicId);
                        }
                        let found = store.find(group, &topic.name, topic.topic_id, index);
                        read(&topic.name, index, found)
                    })
                    .collect(),
            })
            .collect(),
        None => store
            .of_group(group)
            .into_iter()
            .flatten()
            .filter(|(topic, _)| !super::is_hidden(topic))
            .filter_map(|(topic, partitions)| {
                // A coordinator that fails just after a topic was deleted keeps its offsets. They are not those of
                // a later topic with the name, and backups and mirrors must not copy them.
                let id = image.topics.by_name(topic).map_or(Uuid::ZERO, |it| it.id);
                let own = partitions.iter().filter(|(_, committed)| committed.is_for(id));
                let partitions = Vec::from_iter(
                    own.map(|(&index, committed)| read(topic, index, Some(committed))),
                );
                (!partitions.is_empty()).then(|| OffsetFetchResponseTopics {
                    name: topic.to_string(),
                    partitions,
                    ..Default::default()
                })
            })
            .collect(),
    };
    OffsetFetchResponseGroup {
        group_id: request.group_id.clone(),
        topics,
        error_code: ErrorCode::None.code(),
    }
}

fn without_offset(partition_index: i32, error: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: NO_OFFSET,
        committed_leader_epoch: NO_LEADER_EPOCH,
        metadata: Some(String::new()),
        error_code: error.code(),
    }
}

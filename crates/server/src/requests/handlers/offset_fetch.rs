//! OffsetFetch (key 9, v0–10): the committed offsets of groups. From v2 on, null topics request all
//! offsets, and the response has an error for the whole group. v7 can require stable offsets
//! (KIP-447), v8 adds several groups (KIP-709), v9 the member, v10 topic ids (KIP-848).

use kalda_coordinator::FetchOffsets;
use kalda_metadata::Image;
use kalda_model::Uuid;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};

use super::group_caller::caller;
use super::repeats::keep_few;
use super::topic_ids;
use crate::node::in_order::in_order;
use crate::requests::dispatch::{Handle, RequestContext};

/// From this version on, the response has an error for the whole group.
const GROUP_ERROR: i16 = 2;
/// From this version on, a request has several groups.
const MANY_GROUPS: i16 = 8;
/// From this version on, topics have an id and no name.
const TOPIC_IDS: i16 = 10;

impl Handle for OffsetFetchRequest {
    fn normalize(&mut self, _version: i16, image: &Image) {
        keep_few(&mut self.groups, |group| group.group_id.clone());
        for topic in self.groups.iter_mut().filter_map(|group| group.topics.as_mut()).flatten() {
            topic_ids::complete(&mut topic.name, &mut topic.topic_id, image);
        }
    }

    async fn handle(self, cx: &RequestContext) -> OffsetFetchResponse {
        if cx.version >= MANY_GROUPS {
            // Concurrently, because the coordinator confirms its leadership for each group.
            let groups = in_order(self.groups, |group| {
                let cx = cx.clone();
                async move { fetch(&cx, group, self.require_stable).await }
            });
            let mut groups = groups.await;
            if cx.version >= TOPIC_IDS {
                let image = cx.broker.node.image();
                for group in &mut groups {
                    // A response with all offsets leaves out deleted topics, which have no id.
                    for topic in &mut group.topics {
                        topic_ids::complete(&mut topic.name, &mut topic.topic_id, &image);
                    }
                    group.topics.retain(|topic| topic.topic_id != Uuid::ZERO);
                }
            }
            return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
        }
        let topics = self.topics.map(|topics| {
            let renamed = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
                name: topic.name,
                partition_indexes: topic.partition_indexes,
                ..OffsetFetchRequestTopics::default()
            });
            renamed.collect()
        });
        let group = OffsetFetchRequestGroup {
            group_id: self.group_id,
            topics,
            ..OffsetFetchRequestGroup::default()
        };
        let requested = group.topics.clone().filter(|_| cx.version < GROUP_ERROR);
        let found = fetch(cx, group, self.require_stable).await;
        if let Some(requested) = requested
            && found.error_code != ErrorCode::None.code()
        {
            let topics = requested.into_iter().map(|topic| failed(topic, found.error_code));
            return OffsetFetchResponse { topics: topics.collect(), ..Default::default() };
        }
        OffsetFetchResponse {
            error_code: found.error_code,
            topics: found.topics.into_iter().map(older_form).collect(),
            ..OffsetFetchResponse::default()
        }
    }
}

async fn fetch(
    cx: &RequestContext,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    if let Some(topics) = &mut group.topics {
        keep_few(topics, |topic| (topic.name.clone(), topic.topic_id));
        topics.iter_mut().for_each(|topic| keep_few(&mut topic.partition_indexes, |index| *index));
    }
    let id = group.group_id.clone();
    let request = FetchOffsets { group, require_stable };
    let response = async {
        cx.broker.coordinators.groups.confirm_leadership(&cx.broker.coordinators, &id).await?;
        cx.broker.coordinators.groups.ask(&cx.broker.coordinators, &id, &caller(cx), request).await
    };
    response.await.unwrap_or_else(|error| OffsetFetchResponseGroup {
        group_id: id,
        error_code: error.code(),
        ..OffsetFetchResponseGroup::default()
    })
}

/// The topic with the error for each of its partitions.
fn failed(topic: OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopic {
    let partitions = topic.partition_indexes.into_iter();
    let partitions = partitions.map(|partition_index| OffsetFetchResponsePartition {
        partition_index,
        committed_offset: -1,
        metadata: Some(String::new()),
        error_code,
        ..OffsetFetchResponsePartition::default()
    });
    OffsetFetchResponseTopic { partitions: partitions.collect(), name: topic.name }
}

fn older_form(
    topic: kalda_protocol::messages::offset_fetch::OffsetFetchResponseTopics,
) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    });
    OffsetFetchResponseTopic { partitions: partitions.collect(), name: topic.name }
}

//! The offsets of share groups (KIP-932): DescribeShareGroupOffsets (key 90, v0–1),
//! AlterShareGroupOffsets (91, v0) and DeleteShareGroupOffsets (92, v0). Version 1 of 90 adds the lag
//! (KIP-1226).

use std::collections::BTreeSet;
use std::sync::Arc;

use kalda_coordinator::share::{
    BeginShareReset, DeleteShareState, ForgetShareTopics, InitializeShareState, ReadShareState,
    ReadShareSummary, ShareGroupTopics, ShareKeyOf, ShareStateInitialized, ShareTopic, ShareTopics,
};
use kalda_extensions::state::queue::Progress;
use kalda_metadata::{Image, TopicImage};
use kalda_model::{CollectTree as _, LeaderEpoch, Offset, TopicId};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kalda_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
};
use kalda_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition, DescribeShareGroupOffsetsResponseTopic,
};
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};

use super::group_caller::caller;
use super::repeats::keep_few;
use crate::coordinators::runtime::remote;
use crate::coordinators::shares::{persister, stores_marks};
use crate::node::in_order::in_order;
use crate::requests::broker::Broker;
use crate::requests::changes::offsets;
use crate::requests::dispatch::{Handle, RequestContext};
use crate::requests::queues;

impl Handle for DescribeShareGroupOffsetsRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.groups, |group| group.group_id.clone());
    }

    async fn handle(self, cx: &RequestContext) -> DescribeShareGroupOffsetsResponse {
        let mut groups = Vec::with_capacity(self.groups.len());
        let wants_progress = self.kalda_wants_progress && stores_marks(&cx.broker.node.image());
        for group in self.groups {
            let id = group.group_id.clone();
            groups.push(match describe(cx, group, wants_progress).await {
                Ok(topics) => DescribeShareGroupOffsetsResponseGroup {
                    group_id: id,
                    topics,
                    error_message: None,
                    ..DescribeShareGroupOffsetsResponseGroup::default()
                },
                Err(error) => DescribeShareGroupOffsetsResponseGroup {
                    group_id: id,
                    error_code: error.code(),
                    error_message: Some(error.message().to_owned()),
                    ..DescribeShareGroupOffsetsResponseGroup::default()
                },
            });
        }
        DescribeShareGroupOffsetsResponse { groups, ..DescribeShareGroupOffsetsResponse::default() }
    }
}

async fn topics_of(cx: &RequestContext, group: &str) -> Result<ShareTopics, ErrorCode> {
    let request = ShareGroupTopics(group.to_owned());
    cx.broker
        .coordinators
        .groups
        .ask(&cx.broker.coordinators, group, &caller(cx), request)
        .await
        .flatten()
}

/// How many topics of a group its offsets leave out, because the client may not describe them.
pub(crate) async fn hidden_topics(cx: &RequestContext, group: &str) -> Result<String, ErrorCode> {
    let (known, image) = (topics_of(cx, group).await?.topics, cx.broker.node.image());
    let existing = known.iter().filter_map(|topic| image.topics.by_id(topic.id));
    Ok(existing
        .filter(|topic| !cx.broker.cluster.access_control.shows_topic(&cx.caller, &topic.name))
        .count()
        .to_string())
}

async fn describe(
    cx: &RequestContext,
    group: DescribeShareGroupOffsetsRequestGroup,
    wants_progress: bool,
) -> Result<Vec<DescribeShareGroupOffsetsResponseTopic>, ErrorCode> {
    let known = topics_of(cx, &group.group_id).await?.topics;
    let image = cx.broker.node.image();
    let topics = match group.topics {
        None => Vec::from_iter(known.into_iter().filter(|topic| !image.is_kept(topic.id))),
        Some(topics) => {
            let asked = topics.into_iter().map(|topic| ShareTopic {
                id: image.topics.by_name(&topic.topic_name).map_or(TopicId::default(), |it| it.id),
                name: topic.topic_name,
                partitions: topic.partitions.into_iter().collect_tree(),
            });
            asked.collect()
        }
    };
    let mut described = Vec::with_capacity(topics.len());
    for topic in topics {
        let keys = topic.partitions.iter().map(|partition| ShareKeyOf {
            group: group.group_id.clone(),
            topic_id: topic.id,
            partition: *partition,
        });
        let is_known = image.topics.by_id(topic.id).is_some();
        let partitions = in_order(keys, |key| {
            let (broker, name) = (Arc::clone(&cx.broker), topic.name.clone());
            async move {
                let partition = key.partition;
                let found = match is_known {
                    true if wants_progress => describe_progress(&broker, &name, key).await,
                    true => describe_partition(&broker, &name, key).await,
                    false => Err(ErrorCode::UnknownTopicOrPartition),
                };
                found.unwrap_or_else(|error| DescribeShareGroupOffsetsResponsePartition {
                    partition_index: partition,
                    error_code: error.code(),
                    error_message: Some(error.message().to_owned()),
                    ..DescribeShareGroupOffsetsResponsePartition::default()
                })
            }
        });
        let partitions = partitions.await;
        described.push(DescribeShareGroupOffsetsResponseTopic {
            topic_id: topic.id,
            topic_name: topic.name,
            partitions,
        });
    }
    Ok(described)
}

async fn describe_partition(
    broker: &Arc<Broker>,
    topic: &str,
    key: ShareKeyOf,
) -> Result<DescribeShareGroupOffsetsResponsePartition, ErrorCode> {
    let partition_index = key.partition;
    let state =
        persister::ask(&broker.coordinators, ReadShareSummary { key }).await?.unwrap_or_default();
    // A group has no offset until it has got a record, as in Kafka.
    let start = state.deliveries.start.filter(|_| state.done >= 0);
    let lag = match start {
        Some(start) => {
            let end = end_offset(broker, topic, partition_index).await;
            end.map_or(-1, |end| (end.0 - start.0 - i64::from(state.done)).max(0))
        }
        None => -1,
    };
    Ok(DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: persister::wire(start),
        leader_epoch: state.leader_epoch,
        lag,
        kalda_not_due: state.due.later.min(lag).max(0),
        error_message: None,
        kalda_unread_start: persister::wire(state.deliveries.start.filter(|_| start.is_none())),
        ..DescribeShareGroupOffsetsResponsePartition::default()
    })
}

/// The same with the group's progress. The start is that of the progress, and the lag is older than both.
async fn describe_progress(
    broker: &Arc<Broker>,
    topic: &str,
    key: ShareKeyOf,
) -> Result<DescribeShareGroupOffsetsResponsePartition, ErrorCode> {
    let mut described = describe_partition(broker, topic, key.clone()).await?;
    if described.start_offset.max(described.kalda_unread_start) < 0 {
        return Ok(described);
    }
    // Without a leader epoch, the read fences no leader.
    let request = ReadShareState { key, leader_epoch: LeaderEpoch::UNKNOWN.0 };
    let deliveries = persister::ask(&broker.coordinators, request).await?.deliveries;
    match described.start_offset >= 0 {
        true => described.start_offset = persister::wire(deliveries.start),
        false => described.kalda_unread_start = persister::wire(deliveries.start),
    }
    described.kalda_progress =
        deliveries.into_progress().map(|progress| progress.encode()).unwrap_or_default().into();
    Ok(described)
}

/// The end of the records that consumers can see, from the leader of the partition.
async fn end_offset(broker: &Arc<Broker>, topic: &str, index: i32) -> Option<Offset> {
    let image = broker.node.image();
    let known = image.source_by_name(topic)?;
    let leader = known.partitions.get(&index)?.leader;
    if leader == broker.node.id {
        let hosted = broker.replicas.partitions.find(known.id, index)?;
        // The high watermark of a new leader may be too low (KIP-207). A backup takes a lag of 0 for the end of the log.
        let end = hosted.with_leader_log(LeaderEpoch::UNKNOWN, |_, state| {
            let end = state.high_watermark();
            state.epoch_start().is_none_or(|start| end >= start).then_some(end)
        });
        return end.ok()?;
    }
    let partition = ListOffsetsPartition {
        partition_index: index,
        timestamp: -1,
        ..ListOffsetsPartition::default()
    };
    // The request names the source: for a view, the leader would return the end of the view's own, empty log.
    let topics =
        vec![ListOffsetsTopic { name: known.name.to_string(), partitions: vec![partition] }];
    let request = ListOffsetsRequest { topics, ..ListOffsetsRequest::default() };
    let response = remote::ask(&broker.coordinators.cluster, leader, &request).await.ok()?;
    let found = response.topics.first()?.partitions.first()?;
    persister::from_wire(found.offset).filter(|_| found.error_code == ErrorCode::None.code())
}

impl Handle for AlterShareGroupOffsetsRequest {
    async fn handle(self, cx: &RequestContext) -> AlterShareGroupOffsetsResponse {
        alter(self, cx).await.unwrap_or_else(|error| AlterShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: Some(error.message().to_owned()),
            ..AlterShareGroupOffsetsResponse::default()
        })
    }
}

async fn alter(
    request: AlterShareGroupOffsetsRequest,
    cx: &RequestContext,
) -> Result<AlterShareGroupOffsetsResponse, ErrorCode> {
    let image = cx.broker.node.image();
    let group = request.group_id;
    let is_known = |name: &str, index: i32| {
        let topic = image.topics.by_name(name)?;
        topic.partitions.contains_key(&index).then_some(topic.id)
    };
    let mut topics = Vec::new();
    for topic in &request.topics {
        let partitions: BTreeSet<i32> = topic
            .partitions
            .iter()
            .map(|partition| partition.partition_index)
            .filter(|index| is_known(&topic.topic_name, *index).is_some())
            .collect_tree();
        if let Some(id) = image.topics.by_name(&topic.topic_name).map(|it| it.id)
            && !partitions.is_empty()
        {
            topics.push(ShareTopic { id, name: topic.topic_name.clone(), partitions });
        }
    }
    let groups = &cx.broker.coordinators.groups;
    let begin = BeginShareReset { group: group.clone(), topics };
    let state_epoch =
        groups.ask(&cx.broker.coordinators, &group, &caller(cx), begin).await.flatten()?;
    let (mut initialized, mut moves) = (Vec::new(), Vec::new());
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let id = image.topics.by_name(&topic.topic_name).map(|it| it.id);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let results = in_order(&topic.partitions, |partition| {
            let index = partition.partition_index;
            let progress = Progress::decode(&partition.kalda_progress);
            let request = match is_known(&topic.topic_name, index) {
                Some(_) if progress.is_none() && !partition.kalda_progress.is_empty() => {
                    Err(ErrorCode::InvalidRequest)
                }
                Some(topic_id) => {
                    let key = ShareKeyOf { group: group.clone(), topic_id, partition: index };
                    let start = Some(Offset(partition.start_offset.max(0)));
                    let progress = progress.filter(|_| stores_marks(&image));
                    Ok(InitializeShareState { key, state_epoch, start, progress })
                }
                None => Err(ErrorCode::UnknownTopicOrPartition),
            };
            let broker = Arc::clone(&cx.broker);
            async move {
                let request = request?;
                persister::ask(&broker.coordinators, request.clone()).await?;
                queues::reload(&broker, request.key).await;
                Ok(())
            }
        });
        for (partition, altered) in topic.partitions.iter().zip(results.await) {
            let (name, index) = (&topic.topic_name, partition.partition_index);
            if let (Ok(()), Some(topic_id)) = (&altered, id) {
                initialized.push((topic_id, index));
                moves.push(format!("{name}-{index} to {}", partition.start_offset));
            }
            let error = altered.err().unwrap_or(ErrorCode::None);
            partitions.push(AlterShareGroupOffsetsResponsePartition {
                partition_index: index,
                error_code: error.code(),
                error_message: (error != ErrorCode::None).then(|| error.message().to_owned()),
            });
        }
        responses.push(AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name,
            topic_id: id.unwrap_or_default(),
            partitions,
        });
    }
    let done = ShareStateInitialized { group: group.clone(), partitions: initialized };
    groups.ask(&cx.broker.coordinators, &group, &caller(cx), done).await.flatten()?;
    if !moves.is_empty() {
        offsets::note_text(cx, &format!("moved the group {group}: {}", moves.join(", "))).await;
    }
    Ok(AlterShareGroupOffsetsResponse {
        error_message: None,
        responses,
        ..AlterShareGroupOffsetsResponse::default()
    })
}

impl Handle for DeleteShareGroupOffsetsRequest {
    async fn handle(self, cx: &RequestContext) -> DeleteShareGroupOffsetsResponse {
        let group = self.group_id.clone();
        let result = delete(self, cx).await;
        let done = result.iter().flat_map(|all| &all.responses).filter(|one| one.error_code == 0);
        let topics = done.map(|topic| topic.topic_name.clone()).collect();
        offsets::note_deletion(cx, &group, topics).await;
        result.unwrap_or_else(|error| DeleteShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: Some(error.message().to_owned()),
            ..DeleteShareGroupOffsetsResponse::default()
        })
    }
}

async fn delete(
    request: DeleteShareGroupOffsetsRequest,
    cx: &RequestContext,
) -> Result<DeleteShareGroupOffsetsResponse, ErrorCode> {
    let group = request.group_id;
    let mut known = topics_of(cx, &group).await?;
    known.topics.retain(|topic| !cx.broker.node.image().is_kept(topic.id));
    if known.has_members {
        return Err(ErrorCode::NonEmptyGroup);
    }
    let mut deleted = Vec::new();
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let topic = known.topics.iter().find(|known| known.name == topic.topic_name).ok_or(topic);
        let (name, id, result) = match topic {
            Ok(topic) => {
                let result = delete_states(&cx.broker, &group, topic).await;
                (topic.name.clone(), topic.id, result)
            }
            Err(topic) => {
                let id = cx.broker.node.image().topics.by_name(&topic.topic_name).map(|it| it.id);
                // A group that never read the topic has nothing to delete.
                let result = id.map(|_| ()).ok_or(ErrorCode::UnknownTopicOrPartition);
                (topic.topic_name, id.unwrap_or_default(), result)
            }
        };
        deleted.extend(result.is_ok().then_some(id));
        let error = result.err().unwrap_or(ErrorCode::None);
        responses.push(DeleteShareGroupOffsetsResponseTopic {
            topic_name: name,
            topic_id: id,
            error_code: error.code(),
            error_message: (error != ErrorCode::None).then(|| error.message().to_owned()),
        });
    }
    let forget = ForgetShareTopics { group: group.clone(), topics: deleted };
    let groups = &cx.broker.coordinators.groups;
    groups.ask(&cx.broker.coordinators, &group, &caller(cx), forget).await.flatten()?;
    Ok(DeleteShareGroupOffsetsResponse {
        error_message: None,
        responses,
        ..DeleteShareGroupOffsetsResponse::default()
    })
}

async fn delete_states(
    broker: &Arc<Broker>,
    group: &str,
    topic: &ShareTopic,
) -> Result<(), ErrorCode> {
    let keys = topic.partitions.iter().map(|partition| ShareKeyOf {
        group: group.to_owned(),
        topic_id: topic.id,
        partition: *partition,
    });
    let deleted = in_order(keys, |key| {
        let broker = Arc::clone(broker);
        async move {
            persister::ask(&broker.coordinators, DeleteShareState { key: key.clone() }).await?;
            queues::reload(&broker, key).await;
            Ok(())
        }
    });
    deleted.await.into_iter().collect()
}

/// Deletes the states of a group that is to be deleted. Does nothing for groups of other types.
pub(super) async fn delete_all(cx: &RequestContext, group: &str) -> Result<(), ErrorCode> {
    let known = match topics_of(cx, group).await {
        Err(ErrorCode::GroupIdNotFound) => return Ok(()),
        known => known?,
    };
    if known.has_members {
        return Err(ErrorCode::NonEmptyGroup);
    }
    for topic in &known.topics {
        delete_states(&cx.broker, group, topic).await?;
    }
    Ok(())
}

/// Whether a group has finished all records of a topic that it has begun to read. `false` if that is not known.
pub(super) async fn has_finished(broker: &Arc<Broker>, group: &str, topic: &TopicImage) -> bool {
    let finished = in_order(topic.partitions.keys(), |partition| {
        let (broker, name) = (Arc::clone(broker), Arc::clone(&topic.name));
        let key = ShareKeyOf { group: group.to_owned(), topic_id: topic.id, partition: *partition };
        async move {
            describe_partition(&broker, &name, key)
                .await
                .is_ok_and(|it| it.lag == 0 || it.start_offset < 0)
        }
    });
    finished.await.into_iter().all(|is_finished| is_finished)
}

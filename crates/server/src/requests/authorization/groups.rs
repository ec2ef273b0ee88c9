//! Requests about groups and their offsets.

use kalda_metadata::Image;
use kalda_model::Uuid;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
    DescribedGroup as DescribedConsumerGroup,
};
use kalda_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use kalda_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};
use kalda_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
};
use kalda_protocol::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use kalda_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use kalda_protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use kalda_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use kalda_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};
use kalda_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchResponse, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kalda_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use kalda_security::{CLUSTER_NAME, Operation, ResourceKind};

use super::{Authorize, Refused, take_refused};
use crate::cluster::security::Access;

/// Requests of a member, which need the right to read the group.
macro_rules! member {
    ($($request:ident => $response:ident,)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<$response> {
                Refused::unless(access.group(Operation::Read, &self.group_id), |error| {
                    $response { error_code: error.code(), ..$response::default() }
                })
            }
        }
    )*};
}

member! {
    JoinGroupRequest => JoinGroupResponse,
    SyncGroupRequest => SyncGroupResponse,
    HeartbeatRequest => HeartbeatResponse,
    LeaveGroupRequest => LeaveGroupResponse,
}

/// The name of a topic that the request names or identifies. The handler refuses unknown ids.
pub(super) fn name_of<'a>(name: &'a str, id: Uuid, image: &'a Image) -> Option<&'a str> {
    if name.is_empty() { image.topics.by_id(id).map(|topic| &*topic.name) } else { Some(name) }
}

impl Authorize for ConsumerGroupHeartbeatRequest {
    fn authorize(
        &mut self,
        access: &Access<'_>,
        _: &Image,
    ) -> Refused<ConsumerGroupHeartbeatResponse> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let allowed = access
            .group(Operation::Read, &self.group_id)
            .and_then(|()| topics.try_for_each(|name| access.topic(Operation::Describe, name)));
        Refused::unless(allowed, |error| ConsumerGroupHeartbeatResponse {
            error_code: error.code(),
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }
}

impl Authorize for ConsumerGroupDescribeRequest {
    fn authorize(
        &mut self,
        access: &Access<'_>,
        _: &Image,
    ) -> Refused<ConsumerGroupDescribeResponse> {
        let refused =
            take_refused(&mut self.group_ids, |group| access.group(Operation::Describe, group));
        Refused::part(refused, |response: &mut ConsumerGroupDescribeResponse, refused| {
            response.groups.extend(refused.into_iter().map(|(group_id, error)| {
                DescribedConsumerGroup {
                    error_code: error.code(),
                    group_id,
                    ..DescribedConsumerGroup::default()
                }
            }));
        })
    }

    /// The assignments name topics, so the client must be allowed to see all of them.
    fn conceal(response: &mut ConsumerGroupDescribeResponse, access: &Access<'_>) {
        for group in &mut response.groups {
            let assignments = group.members.iter().flat_map(|member| {
                member
                    .assignment
                    .topic_partitions
                    .iter()
                    .chain(&member.target_assignment.topic_partitions)
            });
            let mut names = assignments.map(|topic| topic.topic_name.as_str());
            let is_hidden = |name| !access.shows(Operation::Describe, ResourceKind::Topic, name);
            if names.any(is_hidden) {
                let error = ErrorCode::TopicAuthorizationFailed;
                *group = DescribedConsumerGroup {
                    error_code: error.code(),
                    error_message: Some(
                        "The group has described topic(s) that the client is not authorized to describe."
                            .to_owned(),
                    ),
                    group_id: std::mem::take(&mut group.group_id),
                    ..DescribedConsumerGroup::default()
                };
            }
            access.limit(&mut group.authorized_operations, ResourceKind::Group, &group.group_id);
        }
    }
}

impl Authorize for DescribeGroupsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<DescribeGroupsResponse> {
        let refused =
            take_refused(&mut self.groups, |group| access.group(Operation::Describe, group));
        Refused::part(refused, |response: &mut DescribeGroupsResponse, refused| {
            response.groups.extend(refused.into_iter().map(|(group_id, error)| DescribedGroup {
                error_code: error.code(),
                group_id,
                ..DescribedGroup::default()
            }));
        })
    }

    fn conceal(response: &mut DescribeGroupsResponse, access: &Access<'_>) {
        for group in &mut response.groups {
            access.limit(&mut group.authorized_operations, ResourceKind::Group, &group.group_id);
        }
    }
}

impl Authorize for ListGroupsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<ListGroupsResponse> {
        // A request for one group can make its coordinator load again, which interrupts other groups.
        if self.kalda_group.is_empty() || lists(access, &self.kalda_group) {
            return Refused::Nothing;
        }
        Refused::All(ListGroupsResponse::default())
    }

    fn conceal(response: &mut ListGroupsResponse, access: &Access<'_>) {
        response.groups.retain(|group| lists(access, &group.group_id));
    }
}

/// Whether ListGroups shows the group to the client.
fn lists(access: &Access<'_>, group: &str) -> bool {
    access.shows(Operation::Describe, ResourceKind::Cluster, CLUSTER_NAME)
        || access.shows(Operation::Describe, ResourceKind::Group, group)
}

impl Authorize for DeleteGroupsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<DeleteGroupsResponse> {
        let refused =
            take_refused(&mut self.groups_names, |group| access.group(Operation::Delete, group));
        Refused::part(refused, |response: &mut DeleteGroupsResponse, refused| {
            let refused = refused.into_iter();
            response.results.extend(refused.map(|(group_id, error)| DeletableGroupResult {
                group_id,
                error_code: error.code(),
                error_message: None,
            }));
        })
    }
}

impl Authorize for FindCoordinatorRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<FindCoordinatorResponse> {
        let kind = self.key_type;
        let check = |key: &String| match kind {
            0 => access.group(Operation::Describe, key),
            1 => access.transactional_id(Operation::Describe, key),
            _ => access.cluster(Operation::ClusterAction),
        };
        if self.coordinator_keys.is_empty() {
            return Refused::unless(check(&self.key), |error| FindCoordinatorResponse {
                error_code: error.code(),
                error_message: Some(error.message().to_owned()),
                node_id: -1,
                port: -1,
                ..FindCoordinatorResponse::default()
            });
        }
        let refused = take_refused(&mut self.coordinator_keys, check);
        let refused = refused.into_iter().map(|(key, error)| Coordinator {
            key,
            error_code: error.code(),
            error_message: Some(error.message().to_owned()),
            node_id: -1,
            port: -1,
            ..Coordinator::default()
        });
        let coordinators: Vec<_> = refused.collect();
        if self.coordinator_keys.is_empty() {
            return Refused::All(FindCoordinatorResponse { coordinators, ..Default::default() });
        }
        Refused::part(coordinators, |response: &mut FindCoordinatorResponse, refused| {
            response.coordinators.extend(refused);
        })
    }
}

impl Authorize for OffsetCommitRequest {
    fn authorize(&mut self, access: &Access<'_>, image: &Image) -> Refused<OffsetCommitResponse> {
        let allowed = access.group(Operation::Read, &self.group_id);
        let refused = take_refused(&mut self.topics, |topic| {
            let name = name_of(&topic.name, topic.topic_id, image);
            allowed.and_then(|()| name.map_or(Ok(()), |name| access.topic(Operation::Read, name)))
        });
        let refused = refused.into_iter().map(|(topic, error)| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
            });
            OffsetCommitResponseTopic {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        let topics: Vec<_> = refused.collect();
        if allowed.is_err() {
            return Refused::All(OffsetCommitResponse { topics, ..Default::default() });
        }
        Refused::part(topics, |response: &mut OffsetCommitResponse, refused| {
            response.topics.extend(refused);
        })
    }
}

impl Authorize for OffsetFetchRequest {
    /// Topics without the right to describe them are missing if the client requests all offsets,
    /// and have an error if it named them.
    fn authorize(&mut self, access: &Access<'_>, image: &Image) -> Refused<OffsetFetchResponse> {
        if self.groups.is_empty() {
            return self.authorize_one(access);
        }
        let groups =
            take_refused(&mut self.groups, |it| access.group(Operation::Describe, &it.group_id));
        let groups = groups.into_iter().map(|(group, error)| OffsetFetchResponseGroup {
            group_id: group.group_id,
            error_code: error.code(),
            ..OffsetFetchResponseGroup::default()
        });
        let mut refused: Vec<OffsetFetchResponseGroup> = groups.collect();
        for group in &mut self.groups {
            let Some(topics) = &mut group.topics else { continue };
            let topics = take_refused(topics, |topic| {
                let name = name_of(&topic.name, topic.topic_id, image);
                name.map_or(Ok(()), |name| access.topic(Operation::Describe, name))
            });
            let topics = topics.into_iter().map(|(topic, error)| OffsetFetchResponseTopics {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: topic
                    .partition_indexes
                    .iter()
                    .map(|index| OffsetFetchResponsePartitions {
                        partition_index: *index,
                        committed_offset: -1,
                        committed_leader_epoch: -1,
                        metadata: Some(String::new()),
                        error_code: error.code(),
                    })
                    .collect(),
            });
            let topics: Vec<_> = topics.collect();
            if !topics.is_empty() {
                let group_id = group.group_id.clone();
                refused.push(OffsetFetchResponseGroup { group_id, topics, error_code: 0 });
            }
        }
        Refused::part(refused, |response: &mut OffsetFetchResponse, refused| {
            for group in refused {
                let known = response.groups.iter_mut().find(|it| it.group_id == group.group_id);
                match known {
                    Some(known) if known.error_code == 0 => known.topics.extend(group.topics),
                    Some(_) => {}
                    None => response.groups.push(group),
                }
            }
        })
    }

    fn conceal(response: &mut OffsetFetchResponse, access: &Access<'_>) {
        let is_shown = |name: &str, error: Option<i16>| {
            name.is_empty()
                || error == Some(ErrorCode::TopicAuthorizationFailed.code())
                || access.shows(Operation::Describe, ResourceKind::Topic, name)
        };
        response.topics.retain(|topic| {
            is_shown(&topic.name, topic.partitions.first().map(|partition| partition.error_code))
        });
        for group in &mut response.groups {
            group.topics.retain(|topic| {
                let first = topic.partitions.first();
                is_shown(&topic.name, first.map(|partition| partition.error_code))
            });
        }
    }
}

/// The form of the request up to v7.
trait OneGroup {
    fn authorize_one(&mut self, access: &Access<'_>) -> Refused<OffsetFetchResponse>;
}

impl OneGroup for OffsetFetchRequest {
    fn authorize_one(&mut self, access: &Access<'_>) -> Refused<OffsetFetchResponse> {
        let allowed = access.group(Operation::Describe, &self.group_id);
        let mut none = Vec::new();
        let refused = take_refused(self.topics.as_mut().unwrap_or(&mut none), |topic| {
            allowed.and_then(|()| access.topic(Operation::Describe, &topic.name))
        });
        let refused = refused.into_iter().map(|(topic, error)| {
            let partitions = topic.partition_indexes.iter();
            let partitions = partitions.map(|index| OffsetFetchResponsePartition {
                partition_index: *index,
                committed_offset: -1,
                metadata: Some(String::new()),
                error_code: error.code(),
                ..OffsetFetchResponsePartition::default()
            });
            OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
        });
        let topics: Vec<_> = refused.collect();
        if let Err(error) = allowed {
            let error_code = error.code();
            return Refused::All(OffsetFetchResponse { error_code, topics, ..Default::default() });
        }
        Refused::part(topics, |response: &mut OffsetFetchResponse, refused| {
            response.topics.extend(refused);
        })
    }
}

impl Authorize for OffsetDeleteRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<OffsetDeleteResponse> {
        if let Err(error) = access.group(Operation::Delete, &self.group_id) {
            let error_code = error.code();
            return Refused::All(OffsetDeleteResponse { error_code, ..Default::default() });
        }
        let refused =
            take_refused(&mut self.topics, |topic| access.topic(Operation::Read, &topic.name));
        Refused::part(refused, |response: &mut OffsetDeleteResponse, refused| {
            response.topics.extend(refused.into_iter().map(|(topic, error)| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|partition| OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                });
                OffsetDeleteResponseTopic { name: topic.name, partitions: partitions.collect() }
            }));
        })
    }
}

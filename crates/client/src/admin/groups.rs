//! Groups: describe and delete them, and their committed offsets.

use std::collections::BTreeMap;

use kalda_model::{BrokerId, CollectTree as _, TopicPartition};
use kalda_protocol::messages::consumer_group_describe::{self, ConsumerGroupDescribeRequest};
use kalda_protocol::messages::delete_groups::DeleteGroupsRequest;
use kalda_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribedGroup, DescribedGroupMember,
};
use kalda_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use kalda_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kalda_protocol::stored::consumer_protocol::ConsumerProtocolAssignment;
use kalda_protocol::stored::decode_versioned_lenient;
use kalda_protocol::{ApiKey, ErrorCode};

use super::Admin;
use super::topics::incomplete;
use crate::cluster::{AutoCreate, Node};
use crate::connection::Connection;
use crate::coordinator;
use crate::group_offsets::{self, CommittedOffsets, Committer, Selection, group_by_topic};
use crate::{Error, Result};

/// The protocol type of consumer groups.
const CONSUMER_PROTOCOL: &str = "consumer";

/// A group as ListGroups returns it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct GroupListing {
    /// Its id.
    pub group_id: String,
    /// The protocol type: `consumer`, or empty for a group that only has committed offsets.
    pub protocol_type: String,
    /// Kafka's name of its state; empty if the broker does not send it.
    pub state: String,
    /// Kafka's name of its type, in lower case; empty if the broker does not send it.
    pub group_type: String,
}

impl GroupListing {
    /// Whether its members are consumers, in the classic or the consumer protocol.
    #[must_use]
    pub fn is_of_consumers(&self) -> bool {
        let is_type = ["", "classic", "consumer"]
            .iter()
            .any(|name| self.group_type.eq_ignore_ascii_case(name));
        is_type && (self.protocol_type.is_empty() || self.protocol_type == CONSUMER_PROTOCOL)
    }
}

/// A group in detail.
#[derive(Clone, PartialEq, Debug)]
pub struct GroupDescription {
    /// Its id.
    pub group_id: String,
    /// Kafka's name of its state, such as `Stable` or `Empty`.
    pub state: String,
    /// The assignor that the group uses, or empty.
    pub assignor: String,
    /// The broker that coordinates it.
    pub coordinator: Node,
    /// Its epochs, in the consumer protocol (KIP-848).
    pub epochs: Option<GroupEpochs>,
    /// Its members.
    pub members: Vec<GroupMember>,
}

/// The epochs of a group in the consumer protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupEpochs {
    /// The group epoch: grows when members or their subscriptions change.
    pub group: i32,
    /// The group epoch that the target assignment was computed for.
    pub target_assignment: i32,
}

/// A member of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMember {
    /// Its id.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// Its address, as `/127.0.0.1`.
    pub host: String,
    /// Its current partitions.
    pub assignment: Vec<TopicPartition>,
    /// The member epoch, in the consumer protocol.
    pub epoch: Option<i32>,
    /// Its target partitions, in the consumer protocol.
    pub target_assignment: Vec<TopicPartition>,
    /// Whether the member itself uses the consumer protocol; `None` if the broker does not send it.
    pub is_upgraded: Option<bool>,
}

impl Admin {
    /// Describes a consumer group.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time. For a missing group newer brokers
    /// return GROUP_ID_NOT_FOUND; older ones describe it with the state `Dead`.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription> {
        let request =
            DescribeGroupsRequest { groups: vec![group.to_owned()], ..Default::default() };
        self.with_retries("describeGroups", async || {
            let (node, connection) = coordinator::reach(&self.cluster, group).await?;
            if let Some(described) = describe_in_consumer_protocol(&connection, group).await? {
                return Ok(from_consumer_protocol(described, node));
            }
            let response = connection.call(&request).await?;
            let described = response.groups.into_iter().next().ok_or_else(incomplete)?;
            describe(described, node)
        })
        .await
    }

    /// Describes a group in the classic protocol, also one of Kafka Connect. Only the members of consumer
    /// groups have assignments.
    ///
    /// # Errors
    /// As [`Self::describe_group`].
    pub async fn describe_classic_group(&self, group: &str) -> Result<GroupDescription> {
        let request =
            DescribeGroupsRequest { groups: vec![group.to_owned()], ..Default::default() };
        self.with_retries("describeClassicGroups", async || {
            let (node, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            describe_any(response.groups.into_iter().next().ok_or_else(incomplete)?, node)
        })
        .await
    }

    /// Deletes a group that has no members. Works for groups of every type.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn delete_group(&self, group: &str) -> Result<()> {
        let request = DeleteGroupsRequest { groups_names: vec![group.to_owned()] };
        self.with_retries("deleteConsumerGroups", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            let result = response.results.into_iter().next().ok_or_else(incomplete)?;
            Error::check(result.error_code, None)
        })
        .await
    }

    /// Deletes groups that one broker coordinates, in one request. Returns the result for each.
    ///
    /// # Errors
    /// The broker does not respond in time.
    pub async fn delete_groups_at(
        &self,
        broker: BrokerId,
        groups: &[String],
    ) -> Result<Vec<(String, Result<()>)>> {
        let request = DeleteGroupsRequest { groups_names: groups.to_vec() };
        self.with_retries("deleteConsumerGroups", async || {
            let results = self.connection(broker).await?.call(&request).await?.results.into_iter();
            Ok(results.map(|it| (it.group_id, Error::check(it.error_code, None))).collect())
        })
        .await
    }

    /// Removes all members from a group of the classic protocol, and those that use the classic protocol
    /// from a consumer group.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn remove_group_members(&self, group: &str) -> Result<()> {
        let members = self.describe_group(group).await?.members.into_iter();
        let members = members.map(|member| MemberIdentity {
            member_id: member.member_id,
            group_instance_id: member.instance_id,
            ..MemberIdentity::default()
        });
        self.remove(group, members.collect()).await
    }

    /// Removes the static members with these instance ids from a group. The other members get their
    /// partitions at once.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID if there is no such member, another error of the broker, or no response in time.
    pub async fn remove_static_members(&self, group: &str, instances: &[String]) -> Result<()> {
        let member = |id: &String| MemberIdentity {
            group_instance_id: Some(id.clone()),
            ..MemberIdentity::default()
        };
        self.remove(group, instances.iter().map(member).collect()).await
    }

    async fn remove(&self, group: &str, members: Vec<MemberIdentity>) -> Result<()> {
        let group_id = group.to_owned();
        let request = LeaveGroupRequest { group_id, members, ..LeaveGroupRequest::default() };
        self.with_retries("removeMembersFromConsumerGroup", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            Error::check(response.error_code, None)?;
            let mut results = response.members.iter().map(|it| Error::check(it.error_code, None));
            results.find(Result::is_err).unwrap_or(Ok(()))
        })
        .await
    }

    /// The committed offsets of a group; none for a group that does not exist.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn list_group_offsets(&self, group: &str) -> Result<CommittedOffsets> {
        self.with_retries("listConsumerGroupOffsets", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            group_offsets::fetch(&connection, group, Selection::All).await
        })
        .await
    }

    /// Commits offsets for a group that has no members.
    ///
    /// # Errors
    /// The broker returns an error (UNKNOWN_MEMBER_ID if the group has members), or does not
    /// respond in time.
    pub async fn alter_group_offsets(&self, group: &str, offsets: &CommittedOffsets) -> Result<()> {
        self.with_retries("offsetCommit", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            group_offsets::commit(&connection, group, &Committer::without_member(), offsets).await
        })
        .await
    }

    /// As [`alter_group_offsets`](Self::alter_group_offsets), also for a consumer group with members. Kalda removes
    /// them in the same step. They rejoin, and continue at the committed offsets.
    ///
    /// # Errors
    /// Those of `alter_group_offsets`. Apache Kafka refuses a group with members with `UNKNOWN_MEMBER_ID`.
    pub async fn seek_group(&self, group: &str, offsets: &CommittedOffsets) -> Result<()> {
        self.with_retries("offsetCommit", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            group_offsets::seek(&connection, group, offsets).await
        })
        .await
    }

    /// Deletes committed offsets and returns the result for each partition.
    ///
    /// # Errors
    /// The broker refuses the whole request, or does not respond in time.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
        let topic = |(name, partitions): (String, Vec<i32>)| OffsetDeleteRequestTopic {
            name,
            partitions: partitions.into_iter().map(partition).collect(),
        };
        let request = OffsetDeleteRequest {
            group_id: group.to_owned(),
            topics: group_by_topic(partitions).into_iter().map(topic).collect(),
        };
        self.with_retries("offsetDelete", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            Error::check(response.error_code, None)?;
            let mut results = BTreeMap::new();
            for topic in response.topics {
                for result in topic.partitions {
                    let partition =
                        TopicPartition::new(topic.name.as_str(), result.partition_index);
                    results.insert(partition, Error::check(result.error_code, None));
                }
            }
            Ok(results)
        })
        .await
    }

    /// Refreshes the metadata of these partitions. Returns those that exist, and whether each has a
    /// leader.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn partition_leaders(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, bool>> {
        let topics: Vec<String> = group_by_topic(partitions).into_keys().collect();
        self.with_retries("describeTopics", async || {
            self.cluster.refresh(Some(topics.clone()), AutoCreate::Forbidden).await?;
            let known = partitions.iter().filter_map(|partition| {
                let count = self.cluster.with_metadata(|metadata| {
                    metadata.topic(&partition.topic).map(|topic| topic.partition_count())
                })?;
                let exists = (0..count).contains(&partition.partition);
                exists.then(|| (partition.clone(), self.cluster.leader(partition).is_some()))
            });
            Ok(known.collect_tree())
        })
        .await
    }
}

/// A group in the consumer protocol (KIP-848). `None` if the group uses another protocol or the
/// broker does not support this one.
async fn describe_in_consumer_protocol(
    connection: &Connection,
    group: &str,
) -> Result<Option<consumer_group_describe::DescribedGroup>> {
    if connection.versions().pick(ApiKey::ConsumerGroupDescribe, i16::MAX).is_none() {
        return Ok(None);
    }
    let group_ids = vec![group.to_owned()];
    let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
    let response = connection.call(&request).await?;
    let mut described = response.groups.into_iter().next().ok_or_else(incomplete)?;
    match Error::check(described.error_code, described.error_message.take()) {
        Ok(()) => Ok(Some(described)),
        Err(error) => match error.code() {
            Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) => Ok(None),
            _ => Err(error),
        },
    }
}

pub(super) fn from_consumer_protocol(
    group: consumer_group_describe::DescribedGroup,
    coordinator: Node,
) -> GroupDescription {
    let partitions = |assignment: consumer_group_describe::Assignment| {
        let topics = assignment.topic_partitions.into_iter();
        let mut partitions: Vec<TopicPartition> = topics
            .flat_map(|topic| {
                let name: std::sync::Arc<str> = topic.topic_name.into();
                let partition = move |index| TopicPartition::new(name.clone(), index);
                topic.partitions.into_iter().map(partition)
            })
            .collect();
        partitions.sort();
        partitions
    };
    let members = group.members.into_iter().map(|member| GroupMember {
        member_id: member.member_id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.client_host,
        assignment: partitions(member.assignment),
        epoch: Some(member.member_epoch),
        target_assignment: partitions(member.target_assignment),
        // Type 0 is a classic member in a group of the consumer protocol (KIP-1099).
        is_upgraded: (member.member_type >= 0).then_some(member.member_type == 1),
    });
    let mut members: Vec<GroupMember> = members.collect();
    members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
    GroupDescription {
        group_id: group.group_id,
        state: group.group_state,
        assignor: group.assignor_name,
        coordinator,
        epochs: Some(GroupEpochs {
            group: group.group_epoch,
            target_assignment: group.assignment_epoch,
        }),
        members,
    }
}

fn describe(group: DescribedGroup, coordinator: Node) -> Result<GroupDescription> {
    if !group.protocol_type.is_empty() && group.protocol_type != CONSUMER_PROTOCOL {
        let (id, protocol) = (&group.group_id, &group.protocol_type);
        let message = format!("GroupId {id} is not a consumer group ({protocol}).");
        return Err(Error::InvalidArgument(message));
    }
    describe_any(group, coordinator)
}

/// A group in the classic protocol, with members of any type.
pub(super) fn describe_any(
    mut group: DescribedGroup,
    coordinator: Node,
) -> Result<GroupDescription> {
    Error::check(group.error_code, group.error_message)?;
    if group.protocol_type != CONSUMER_PROTOCOL {
        group.members.iter_mut().for_each(|member| member.member_assignment.clear());
    }
    let mut members =
        group.members.into_iter().map(member).collect::<Result<Vec<GroupMember>>>()?;
    members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
    Ok(GroupDescription {
        group_id: group.group_id,
        state: group.group_state,
        assignor: group.protocol_data,
        coordinator,
        epochs: None,
        members,
    })
}

fn member(member: DescribedGroupMember) -> Result<GroupMember> {
    let mut assignment = Vec::new();
    // The assignment is empty until the group's leader has sent it.
    if !member.member_assignment.is_empty() {
        let decoded: ConsumerProtocolAssignment =
            decode_versioned_lenient(member.member_assignment)?;
        for topic in decoded.assigned_partitions {
            let partition = |partition| TopicPartition::new(topic.topic.as_str(), partition);
            assignment.extend(topic.partitions.into_iter().map(partition));
        }
    }
    assignment.sort();
    Ok(GroupMember {
        member_id: member.member_id,
        instance_id: member.group_instance_id,
        client_id: member.client_id,
        host: member.client_host,
        assignment,
        epoch: None,
        target_assignment: Vec::new(),
        is_upgraded: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use kalda_protocol::stored::consumer_protocol::assignment::TopicPartition as Assigned;
    use kalda_protocol::stored::encode_versioned;

    use crate::bootstrap::HostPort;

    fn node() -> Node {
        let address = HostPort { host: "h".to_owned(), port: 9092 };
        Node { id: BrokerId(1), address, rack: None }
    }

    fn described(assignment: Bytes) -> DescribedGroup {
        DescribedGroup {
            group_id: "g".into(),
            group_state: "Stable".into(),
            protocol_type: "consumer".into(),
            protocol_data: "range".into(),
            members: vec![DescribedGroupMember {
                member_id: "m".into(),
                client_host: "/127.0.0.1".into(),
                member_assignment: assignment,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn assignments_are_decoded_and_sorted() {
        let value = ConsumerProtocolAssignment {
            assigned_partitions: vec![
                Assigned { topic: "t".into(), partitions: vec![2, 0] },
                Assigned { topic: "a".into(), partitions: vec![1] },
            ],
            user_data: None,
        };
        let bytes = encode_versioned(&value, 1).unwrap();
        let group = describe(described(bytes), node()).unwrap();
        let names: Vec<String> =
            group.members[0].assignment.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["a-1", "t-0", "t-2"]);
        assert!(
            describe(described(Bytes::new()), node()).unwrap().members[0].assignment.is_empty()
        );
    }

    #[test]
    fn a_malformed_assignment_and_another_protocol_are_errors() {
        assert!(describe(described(Bytes::from_static(&[0, 1, 0xff])), node()).is_err());
        let connect = DescribedGroup { protocol_type: "connect".into(), ..described(Bytes::new()) };
        let error = describe(connect, node()).unwrap_err();
        assert_eq!(error.to_string(), "GroupId g is not a consumer group (connect).");
    }

    #[test]
    fn groups_in_the_consumer_protocol_have_epochs_and_targets() {
        use consumer_group_describe::{Assignment, Member, TopicPartitions};
        let assignment = |partitions: &[i32]| {
            let (topic_name, partitions) = ("t".to_owned(), partitions.to_vec());
            let topic = TopicPartitions { topic_name, partitions, ..Default::default() };
            Assignment { topic_partitions: vec![topic] }
        };
        let member = Member {
            member_epoch: 3,
            assignment: assignment(&[1]),
            target_assignment: assignment(&[1, 0]),
            member_type: 1,
            ..Default::default()
        };
        let group = consumer_group_describe::DescribedGroup {
            group_epoch: 4,
            assignment_epoch: 4,
            members: vec![member],
            ..Default::default()
        };
        let described = from_consumer_protocol(group, node());
        assert_eq!(described.epochs, Some(GroupEpochs { group: 4, target_assignment: 4 }));
        let member = &described.members[0];
        assert_eq!((member.epoch, member.is_upgraded), (Some(3), Some(true)));
        assert_eq!(member.assignment, [TopicPartition::new("t", 1)]);
        let target = [TopicPartition::new("t", 0), TopicPartition::new("t", 1)];
        assert_eq!(member.target_assignment, target);
    }

    #[test]
    fn share_and_connect_groups_are_not_consumer_groups() {
        let listing = |protocol: &str, kind: &str| GroupListing {
            group_id: "g".into(),
            protocol_type: protocol.into(),
            state: "Stable".into(),
            group_type: kind.into(),
        };
        assert!(listing("consumer", "classic").is_of_consumers());
        assert!(listing("", "Classic").is_of_consumers());
        assert!(!listing("connect", "classic").is_of_consumers());
        assert!(!listing("share", "share").is_of_consumers());
    }
}

//! Share groups: describe them, and change where they start (KIP-932).

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use kalda_protocol::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use kalda_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use kalda_protocol::messages::share_group_describe::{self, ShareGroupDescribeRequest};

use super::Admin;
use super::topics::incomplete;
use crate::cluster::Node;
use crate::{Error, Result, coordinator};

/// A share group in detail.
#[derive(Clone, PartialEq, Debug)]
pub struct ShareGroupDescription {
    /// Its id.
    pub group_id: String,
    /// Kafka's name of its state: `Stable` or `Empty`.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: Node,
    /// The group epoch: grows when members, subscriptions or topics change.
    pub group_epoch: i32,
    /// The group epoch that the assignment was computed for.
    pub assignment_epoch: i32,
    /// Its members.
    pub members: Vec<ShareGroupMember>,
}

/// A member of a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareGroupMember {
    /// Its id.
    pub member_id: String,
    /// The client id.
    pub client_id: String,
    /// Its address, as `/127.0.0.1`.
    pub host: String,
    /// The member epoch.
    pub epoch: i32,
    /// Its partitions. Other members can have them too.
    pub assignment: Vec<TopicPartition>,
}

/// How far a share group is in a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareOffset {
    /// The partition.
    pub partition: TopicPartition,
    /// All records before it are finished; `None` before the first fetch.
    pub start_offset: Option<i64>,
    /// The number of records that are not finished, if the broker knows it.
    pub lag: Option<i64>,
    /// How many of them wait for a later time. Only Kalda says that.
    pub not_due: i64,
    /// The leader epoch that the share coordinator knows.
    pub leader_epoch: i32,
}

/// What a description of the offsets includes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Offset,
    Start,
    Progress,
}

impl Admin {
    /// Describes a share group.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if there is no such share group, another error of the broker, or no
    /// response in time.
    pub async fn describe_share_group(&self, group: &str) -> Result<ShareGroupDescription> {
        let group_ids = vec![group.to_owned()];
        let request = ShareGroupDescribeRequest { group_ids, ..Default::default() };
        self.with_retries("describeShareGroups", async || {
            let (coordinator, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            let described = response.groups.into_iter().next().ok_or_else(incomplete)?;
            Error::check(described.error_code, described.error_message)?;
            Ok(ShareGroupDescription {
                group_id: described.group_id,
                state: described.group_state,
                coordinator,
                group_epoch: described.group_epoch,
                assignment_epoch: described.assignment_epoch,
                members: described.members.into_iter().map(member).collect(),
            })
        })
        .await
    }

    /// How far a share group is in its partitions.
    ///
    /// # Errors
    /// As [`Self::describe_share_group`].
    pub async fn list_share_group_offsets(&self, group: &str) -> Result<Vec<ShareOffset>> {
        Ok(self
            .share_offsets(group, Detail::Offset)
            .await?
            .into_iter()
            .map(|(offset, _)| offset)
            .collect())
    }

    /// Where a share group continues. Unlike [`Self::list_share_group_offsets`], it also has the start offset
    /// of a group that has acknowledged nothing yet, if the broker runs Kalda.
    ///
    /// # Errors
    /// As [`Self::describe_share_group`].
    pub async fn list_share_group_starts(&self, group: &str) -> Result<Vec<ShareOffset>> {
        Ok(self
            .share_offsets(group, Detail::Start)
            .await?
            .into_iter()
            .map(|(offset, _)| offset)
            .collect())
    }

    /// As [`Self::list_share_group_starts`], with what the group has done beyond each start. That is empty unless all
    /// brokers run Kalda.
    ///
    /// # Errors
    /// As [`Self::describe_share_group`].
    #[doc(hidden)]
    pub async fn list_share_group_progress(
        &self,
        group: &str,
    ) -> Result<Vec<(ShareOffset, Bytes)>> {
        self.share_offsets(group, Detail::Progress).await
    }

    async fn share_offsets(
        &self,
        group: &str,
        detail: Detail,
    ) -> Result<Vec<(ShareOffset, Bytes)>> {
        let asked =
            DescribeShareGroupOffsetsRequestGroup { group_id: group.to_owned(), topics: None };
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![asked],
            kalda_wants_progress: detail == Detail::Progress,
        };
        self.with_retries("listShareGroupOffsets", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            let described = response.groups.into_iter().next().ok_or_else(incomplete)?;
            Error::check(described.error_code, described.error_message)?;
            let mut offsets = Vec::new();
            for topic in described.topics {
                for found in topic.partitions {
                    let known = |number: i64| (number >= 0).then_some(number);
                    let unread =
                        known(found.kalda_unread_start).filter(|_| detail != Detail::Offset);
                    let start_offset = known(found.start_offset).or(unread);
                    Error::check(found.error_code, found.error_message)?;
                    let offset = ShareOffset {
                        partition: TopicPartition::new(
                            topic.topic_name.as_str(),
                            found.partition_index,
                        ),
                        start_offset,
                        lag: known(found.lag),
                        not_due: found.kalda_not_due,
                        leader_epoch: found.leader_epoch,
                    };
                    offsets.push((offset, found.kalda_progress));
                }
            }
            offsets.sort_by(|(a, _), (b, _)| a.partition.cmp(&b.partition));
            Ok(offsets)
        })
        .await
    }

    /// Lets a share group without members start at these offsets. Creates the group if necessary.
    ///
    /// # Errors
    /// NON_EMPTY_GROUP if the group has members, another error of the broker, or no response in time.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<()> {
        let plain =
            offsets.iter().map(|(partition, start)| (partition.clone(), (*start, Bytes::new())));
        self.alter_share_group_progress(group, &plain.collect_tree()).await
    }

    /// The same, with what [`Self::list_share_group_progress`] has returned. Apache Kafka stores only the offsets.
    ///
    /// # Errors
    /// As [`Self::alter_share_group_offsets`].
    #[doc(hidden)]
    pub async fn alter_share_group_progress(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, (i64, Bytes)>,
    ) -> Result<()> {
        let mut topics: BTreeMap<&str, Vec<AlterShareGroupOffsetsRequestPartition>> =
            BTreeMap::new();
        for (partition, (start_offset, progress)) in offsets {
            let (partition_index, start_offset) = (partition.partition, *start_offset);
            let altered = AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset,
                kalda_progress: progress.clone(),
            };
            topics.entry(&partition.topic).or_default().push(altered);
        }
        let topics = topics.into_iter().map(|(name, partitions)| {
            AlterShareGroupOffsetsRequestTopic { topic_name: name.to_owned(), partitions }
        });
        let request =
            AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.collect() };
        self.with_retries("alterShareGroupOffsets", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
            let mut results = partitions.map(|it| Error::check(it.error_code, it.error_message));
            results.find(Result::is_err).unwrap_or(Ok(()))
        })
        .await
    }

    /// Lets a share group without members forget topics. Returns the result for each.
    ///
    /// # Errors
    /// As [`Self::alter_share_group_offsets`].
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: &[String],
    ) -> Result<BTreeMap<String, Result<()>>> {
        let topic =
            |name: &String| DeleteShareGroupOffsetsRequestTopic { topic_name: name.clone() };
        let request = DeleteShareGroupOffsetsRequest {
            group_id: group.to_owned(),
            topics: topics.iter().map(topic).collect(),
        };
        self.with_retries("deleteShareGroupOffsets", async || {
            let (_, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            let results = response.responses.into_iter();
            let result = |it: kalda_protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic| {
                (it.topic_name, Error::check(it.error_code, it.error_message))
            };
            Ok(results.map(result).collect_tree())
        })
        .await
    }
}

fn member(member: share_group_describe::Member) -> ShareGroupMember {
    let mut assignment = Vec::new();
    for topic in member.assignment.topic_partitions {
        let partition = |index| TopicPartition::new(topic.topic_name.as_str(), index);
        assignment.extend(topic.partitions.into_iter().map(partition));
    }
    assignment.sort();
    ShareGroupMember {
        member_id: member.member_id,
        client_id: member.client_id,
        host: member.client_host,
        epoch: member.member_epoch,
        assignment,
    }
}

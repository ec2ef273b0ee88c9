//! Streams groups: describe them (KIP-1071). The calls for other groups delete them, and list, change
//! and delete their committed offsets.

use std::collections::BTreeSet;

use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::messages::streams_group_describe::{
    DescribedGroup, Member, StreamsGroupDescribeRequest, Subtopology,
};

use super::Admin;
use super::topics::incomplete;
use crate::cluster::Node;
use crate::{Error, Result, coordinator};

/// A streams group in detail.
#[derive(Clone, PartialEq, Debug)]
pub struct StreamsGroupDescription {
    /// The broker that coordinates it.
    pub coordinator: Node,
    /// The group, with its members, tasks and topology.
    pub group: DescribedGroup,
}

impl StreamsGroupDescription {
    fn subtopologies(&self) -> impl Iterator<Item = &Subtopology> {
        self.group.topology.iter().flat_map(|topology| &topology.subtopologies).flatten()
    }

    /// The topics that the application reads and does not write itself.
    #[must_use]
    pub fn input_topics(&self) -> BTreeSet<&str> {
        self.subtopologies().flat_map(|it| &it.source_topics).map(String::as_str).collect_tree()
    }

    /// All topics that the application reads.
    #[must_use]
    pub fn source_topics(&self) -> BTreeSet<&str> {
        self.subtopologies().flat_map(sources).collect_tree()
    }

    /// The topics that the coordinator has created for the application.
    #[must_use]
    pub fn internal_topics(&self) -> BTreeSet<&str> {
        let inputs = self.input_topics();
        let topics = self
            .subtopologies()
            .flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics));
        topics.map(|topic| topic.name.as_str()).filter(|name| !inputs.contains(name)).collect_tree()
    }

    /// The partitions that the active tasks of a member read.
    #[must_use]
    pub fn partitions_of(&self, member: &Member) -> BTreeSet<TopicPartition> {
        let mut partitions = BTreeSet::new();
        for tasks in &member.assignment.active_tasks {
            let of_tasks =
                self.subtopologies().filter(|it| it.subtopology_id == tasks.subtopology_id);
            for topic in of_tasks.flat_map(sources) {
                let indexes = tasks.partitions.iter();
                partitions.extend(indexes.map(|index| TopicPartition::new(topic, *index)));
            }
        }
        partitions
    }
}

fn sources(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| topic.name.as_str());
    subtopology.source_topics.iter().map(String::as_str).chain(repartition)
}

impl Admin {
    /// Describes a streams group. `group.topology_description` is set if a member has sent it.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if there is no such streams group, another error of the broker, or no
    /// response in time.
    pub async fn describe_streams_group(&self, group: &str) -> Result<StreamsGroupDescription> {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![group.to_owned()],
            include_topology_description: true,
            ..StreamsGroupDescribeRequest::default()
        };
        self.with_retries("describeStreamsGroups", async || {
            let (coordinator, connection) = coordinator::reach(&self.cluster, group).await?;
            let response = connection.call(&request).await?;
            let group = response.groups.into_iter().next().ok_or_else(incomplete)?;
            Error::check(group.error_code, group.error_message.clone())?;
            Ok(StreamsGroupDescription { coordinator, group })
        })
        .await
    }
}

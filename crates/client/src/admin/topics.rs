//! Topics: create, delete, list and describe them, and add partitions.

use std::collections::BTreeMap;

use kalda_model::{CollectTree as _, Uuid};
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use kalda_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kalda_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use kalda_protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponseTopic, TopicRequest,
};
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponseTopic,
};
use kalda_protocol::{ApiKey, ErrorCode};

use super::Admin;
use crate::cluster::{AutoCreate, Node};
use crate::{Error, Result};

/// A topic to be created.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// The number of partitions; `None` is the cluster's default.
    pub partitions: Option<i32>,
    /// The replication factor; `None` is the cluster's default.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition. If set, the two numbers above must be `None`.
    pub assignments: Vec<Vec<i32>>,
    /// Its configs.
    pub configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// A topic with this number of partitions, and the cluster's defaults for everything else.
    #[must_use]
    pub fn new(name: impl Into<String>, partitions: i32) -> Self {
        Self { name: name.into(), partitions: Some(partitions), ..Self::default() }
    }
}

/// A topic as Metadata lists it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicListing {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// Whether the topic is internal to the brokers.
    pub is_internal: bool,
}

/// The name or id of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TopicRef {
    /// Its name.
    Name(String),
    /// Its id.
    Id(Uuid),
}

impl From<&str> for TopicRef {
    fn from(name: &str) -> Self {
        Self::Name(name.to_owned())
    }
}

impl From<&String> for TopicRef {
    fn from(name: &String) -> Self {
        Self::Name(name.clone())
    }
}

impl From<Uuid> for TopicRef {
    fn from(id: Uuid) -> Self {
        Self::Id(id)
    }
}

/// A topic in detail.
#[derive(Clone, PartialEq, Debug)]
pub struct TopicDescription {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// Whether the topic is internal to the brokers.
    pub is_internal: bool,
    /// Its partitions by index.
    pub partitions: Vec<PartitionDescription>,
}

/// A partition in detail.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionDescription {
    /// Its index.
    pub index: i32,
    /// The leader, if there is one.
    pub leader: Option<i32>,
    /// The replicas, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The eligible leader replicas (KIP-966); `None` if the broker does not send them.
    pub elr: Option<Vec<i32>>,
    /// The last members of the ELR that shut down uncleanly.
    pub last_known_elr: Option<Vec<i32>>,
}

impl Admin {
    /// Creates a topic, or only validates the request.
    ///
    /// # Errors
    /// The controller returns an error, or no node responds in time.
    pub async fn create_topic(&self, topic: &NewTopic, validate_only: bool) -> Result<()> {
        let assignments = (0..).zip(&topic.assignments).map(|(partition_index, brokers)| {
            CreatableReplicaAssignment { partition_index, broker_ids: brokers.clone() }
        });
        let configs = topic.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: name.clone(),
            value: Some(value.clone()),
        });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: topic.name.clone(),
                num_partitions: topic.partitions.unwrap_or(-1),
                replication_factor: topic.replication_factor.unwrap_or(-1),
                assignments: assignments.collect(),
                configs: configs.collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: self.server_timeout_ms(),
            validate_only,
        };
        self.with_retries("createTopics", async || {
            let response = self.cluster.controller().await?.call(&request).await?;
            let result = response.topics.into_iter().next().ok_or_else(incomplete)?;
            Error::check(result.error_code, result.error_message)
        })
        .await
    }

    /// Deletes a topic, by name or by id.
    ///
    /// # Errors
    /// The controller returns an error, or no node responds in time.
    pub async fn delete_topic(&self, topic: impl Into<TopicRef>) -> Result<()> {
        let topic = topic.into();
        self.with_retries("deleteTopics", async || {
            let connection = self.cluster.controller().await?;
            let version = connection.version::<DeleteTopicsRequest>(i16::MAX)?;
            let mut request =
                DeleteTopicsRequest { timeout_ms: self.server_timeout_ms(), ..Default::default() };
            match &topic {
                TopicRef::Name(name) if version < 6 => request.topic_names.push(name.clone()),
                TopicRef::Name(name) => request
                    .topics
                    .push(DeleteTopicState { name: Some(name.clone()), topic_id: Uuid::ZERO }),
                TopicRef::Id(topic_id) => {
                    request.topics.push(DeleteTopicState { name: None, topic_id: *topic_id });
                }
            }
            let response = connection.start(&request, version)?.response(&connection).await?;
            let result = response.responses.into_iter().next().ok_or_else(incomplete)?;
            unless_absent(Error::check(result.error_code, result.error_message))
        })
        .await?
    }

    /// Increases the number of partitions to `count`. `assignments` are the replicas of the new
    /// partitions, or empty.
    ///
    /// # Errors
    /// The controller returns an error, or no node responds in time.
    pub async fn create_partitions(
        &self,
        name: &str,
        count: i32,
        assignments: &[Vec<i32>],
    ) -> Result<()> {
        self.partitions(name, count, assignments, false).await
    }

    /// Lets the controller check [`Self::create_partitions`] without doing it.
    ///
    /// # Errors
    /// The same.
    pub async fn check_partitions(
        &self,
        name: &str,
        count: i32,
        assignments: &[Vec<i32>],
    ) -> Result<()> {
        self.partitions(name, count, assignments, true).await
    }

    async fn partitions(
        &self,
        name: &str,
        count: i32,
        assignments: &[Vec<i32>],
        validate_only: bool,
    ) -> Result<()> {
        let assignment =
            |brokers: &Vec<i32>| CreatePartitionsAssignment { broker_ids: brokers.clone() };
        let by_hand =
            (!assignments.is_empty()).then(|| assignments.iter().map(assignment).collect());
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: name.to_owned(),
                count,
                assignments: by_hand,
            }],
            timeout_ms: self.server_timeout_ms(),
            validate_only,
            ..CreatePartitionsRequest::default()
        };
        self.with_retries("createPartitions", async || {
            let response = self.cluster.controller().await?.call(&request).await?;
            let result = response.results.into_iter().next().ok_or_else(incomplete)?;
            unless_absent(Error::check(result.error_code, result.error_message))
        })
        .await?
    }

    /// All topics, internal ones included, in the broker's order.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn list_topics(&self) -> Result<Vec<TopicListing>> {
        self.with_retries("listTopics", async || {
            let response = self.cluster.refresh(None, AutoCreate::Forbidden).await?;
            Ok(response.topics.into_iter().filter_map(listing).collect())
        })
        .await
    }

    /// The topics with these names, or all topics if a name is missing, so that the caller can suggest a similar one.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn list_named_or_all_topics(&self, names: &[String]) -> Result<Vec<TopicListing>> {
        let named = self.with_retries("listTopics", async || {
            let connection = self.cluster.any().await?;
            // Before version 4, the request would create a missing topic.
            if connection.version::<MetadataRequest>(i16::MAX)? < 4 {
                return Ok(Vec::new());
            }
            let names = Some(names.to_vec());
            let response =
                self.cluster.refresh_at(connection, names, AutoCreate::Forbidden).await?;
            let existing = response.topics.into_iter().filter(|topic| topic.error_code == 0);
            Ok(Vec::from_iter(existing.filter_map(listing)))
        });
        let named = named.await?;
        if named.len() == names.len() { Ok(named) } else { self.list_topics().await }
    }

    /// The number of partitions of each topic. Topics that do not exist are left out.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn partition_counts(&self, topics: &[String]) -> Result<BTreeMap<String, i32>> {
        self.with_retries("describeTopics", async || {
            self.cluster.refresh(Some(topics.to_vec()), AutoCreate::Forbidden).await?;
            Ok(self.cluster.with_metadata(|metadata| {
                let count = |name: &String| {
                    let topic = metadata.topic(name)?;
                    Some((name.clone(), topic.partition_count()))
                };
                topics.iter().filter_map(count).collect_tree()
            }))
        })
        .await
    }

    /// Describes a topic. `partition_limit` is the most partitions in one response.
    ///
    /// # Errors
    /// The topic does not exist, or no broker responds in time.
    pub async fn describe_topic(
        &self,
        topic: &TopicRef,
        partition_limit: i32,
    ) -> Result<TopicDescription> {
        self.with_retries("describeTopics", async || {
            let connection = self.cluster.any().await?;
            let has_elr =
                connection.versions().pick(ApiKey::DescribeTopicPartitions, i16::MAX).is_some();
            match topic {
                TopicRef::Name(name) if has_elr => {
                    self.describe_in_pages(name, partition_limit).await
                }
                _ => self.describe_by_metadata(topic).await,
            }
        })
        .await
        .map_err(|error| match topic {
            TopicRef::Name(name) => add_topic_name(error, name),
            TopicRef::Id(_) => error,
        })
    }

    async fn describe_in_pages(&self, name: &str, limit: i32) -> Result<TopicDescription> {
        let connection = self.cluster.any().await?;
        let mut request = DescribeTopicPartitionsRequest {
            topics: vec![TopicRequest { name: name.to_owned() }],
            response_partition_limit: limit,
            cursor: None,
        };
        let mut described: Option<TopicDescription> = None;
        loop {
            let response = connection.call(&request).await?;
            let topic = response.topics.into_iter().next().ok_or_else(incomplete)?;
            final_check(topic.error_code)?;
            let mut page = from_page(topic);
            match &mut described {
                None => described = Some(page),
                Some(described) => described.partitions.append(&mut page.partitions),
            }
            let got_more = response.next_cursor != request.cursor;
            request.cursor = response.next_cursor;
            if request.cursor.is_none() || !got_more {
                return described.ok_or_else(incomplete);
            }
        }
    }

    async fn describe_by_metadata(&self, topic: &TopicRef) -> Result<TopicDescription> {
        let connection = self.cluster.any().await?;
        let version = connection.version::<MetadataRequest>(i16::MAX)?;
        let requested = match topic {
            TopicRef::Name(name) => {
                MetadataRequestTopic { name: Some(name.clone()), ..Default::default() }
            }
            TopicRef::Id(topic_id) => MetadataRequestTopic { topic_id: *topic_id, name: None },
        };
        let request = MetadataRequest {
            topics: Some(vec![requested]),
            allow_auto_topic_creation: version < 4,
            ..Default::default()
        };
        let response = connection.start(&request, version)?.response(&connection).await?;
        let topic = response.topics.into_iter().next().ok_or_else(incomplete)?;
        final_check(topic.error_code)?;
        from_metadata(topic)
    }

    /// Describes all topics, internal ones included, without their eligible leader replicas.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn describe_all_topics(&self) -> Result<Vec<TopicDescription>> {
        self.with_retries("describeTopics", async || {
            let response = self.cluster.refresh(None, AutoCreate::Forbidden).await?;
            // A topic that is being deleted has an error and no partitions.
            let whole = response.topics.into_iter().filter(|topic| topic.name.is_some());
            let exists =
                |topic: &MetadataResponseTopic| Error::from_code(topic.error_code, None).is_none();
            whole.filter(exists).map(from_metadata).collect()
        })
        .await
    }

    /// Describes these topics in one request. Those that do not exist are left out, and each other has its own error.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn describe_topics(
        &self,
        names: &[String],
    ) -> Result<BTreeMap<String, Result<TopicDescription>>> {
        let call = async || self.cluster.refresh(Some(names.to_vec()), AutoCreate::Forbidden).await;
        let topics = self.with_retries("describeTopics", call).await?.topics.into_iter();
        let existing =
            topics.filter(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code());
        let described = existing.filter_map(|topic| {
            let (name, checked) = (topic.name.clone()?, Error::check(topic.error_code, None));
            Some((name, checked.and_then(|()| from_metadata(topic))))
        });
        Ok(described.collect_tree())
    }

    /// The brokers, as they advertise themselves.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn nodes(&self) -> Result<Vec<Node>> {
        self.with_retries("describeCluster", async || {
            self.cluster.refresh(Some(Vec::new()), AutoCreate::Forbidden).await?;
            Ok(self.cluster.with_metadata(|metadata| metadata.nodes.values().cloned().collect()))
        })
        .await
    }
}

/// Ends the retries if the topic does not exist. Kafka calls the code retriable, because brokers learn of a
/// new topic later, but the controller knows all topics.
fn unless_absent(checked: Result<()>) -> Result<Result<()>> {
    let is_absent = |error: &Error| {
        let code = error.code();
        matches!(code, Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId))
    };
    match checked {
        Err(error) if !is_absent(&error) => Err(error),
        checked => Ok(checked),
    }
}

/// Makes a missing topic a final error. Kafka calls the code retriable, which suits callers that
/// wait for a new topic, but not a description.
pub(super) fn final_check(code: i16) -> Result<()> {
    match Error::from_code(code, None) {
        Some(Error::Api {
            code: code @ (ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId),
            message,
        }) => Err(Error::InvalidArgument(format!("{}: {message}", code.name()))),
        Some(error) => Err(error),
        None => Ok(()),
    }
}

fn add_topic_name(error: Error, name: &str) -> Error {
    match error {
        Error::InvalidArgument(_) => {
            Error::InvalidArgument(format!("Topic '{name}' does not exist as expected"))
        }
        other => other,
    }
}

fn listing(topic: MetadataResponseTopic) -> Option<TopicListing> {
    Some(TopicListing { name: topic.name?, id: topic.topic_id, is_internal: topic.is_internal })
}

fn from_page(topic: DescribeTopicPartitionsResponseTopic) -> TopicDescription {
    let partitions = topic.partitions.into_iter().map(|partition| PartitionDescription {
        index: partition.partition_index,
        leader: Some(partition.leader_id).filter(|leader| *leader >= 0),
        replicas: partition.replica_nodes,
        isr: partition.isr_nodes,
        elr: partition.eligible_leader_replicas,
        last_known_elr: partition.last_known_elr,
    });
    TopicDescription {
        name: topic.name.unwrap_or_default(),
        id: topic.topic_id,
        is_internal: topic.is_internal,
        partitions: partitions.collect(),
    }
}

fn from_metadata(topic: MetadataResponseTopic) -> Result<TopicDescription> {
    let mut partitions: Vec<PartitionDescription> = topic
        .partitions
        .into_iter()
        .map(|partition| PartitionDescription {
            index: partition.partition_index,
            leader: Some(partition.leader_id).filter(|leader| *leader >= 0),
            replicas: partition.replica_nodes,
            isr: partition.isr_nodes,
            elr: None,
            last_known_elr: None,
        })
        .collect();
    partitions.sort_by_key(|partition| partition.index);
    Ok(TopicDescription {
        name: topic.name.ok_or_else(incomplete)?,
        id: topic.topic_id,
        is_internal: topic.is_internal,
        partitions,
    })
}

pub(super) fn incomplete() -> Error {
    Error::Protocol("the response is incomplete".to_owned())
}

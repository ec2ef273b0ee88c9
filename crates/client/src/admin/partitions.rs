//! Partitions: list offsets, describe producers, delete records.

use std::collections::BTreeMap;

use kalda_model::{CollectTree as _, Offset, TopicPartition};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::Admin;
use super::topics::incomplete;
use crate::cluster::AutoCreate;
use crate::config::IsolationLevel;
use crate::offsets::{self, Listed, ListedOffset, OffsetSpec};
use crate::{Error, Result};

/// An idempotent or transactional producer in a partition leader's state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerState {
    /// Its id.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i32,
    /// The last sequence that was appended.
    pub last_sequence: i32,
    /// The timestamp of that append, in milliseconds.
    pub last_timestamp: i64,
    /// The epoch of the coordinator that wrote its last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction, or -1.
    pub current_txn_start_offset: i64,
}

impl Admin {
    /// The requested offsets by partition. Each partition has its own error.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn list_offsets(
        &self,
        specs: &BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Result<BTreeMap<TopicPartition, Result<ListedOffset>>> {
        self.list_offsets_as(specs, IsolationLevel::ReadUncommitted).await
    }

    /// The offsets that a consumer with this isolation level sees.
    ///
    /// # Errors
    /// As [`Admin::list_offsets`].
    pub async fn list_offsets_as(
        &self,
        specs: &BTreeMap<TopicPartition, OffsetSpec>,
        isolation: IsolationLevel,
    ) -> Result<BTreeMap<TopicPartition, Result<ListedOffset>>> {
        let topics: std::collections::BTreeSet<String> =
            specs.keys().map(|partition| partition.topic.to_string()).collect_tree();
        let topics: Vec<String> = topics.into_iter().collect();
        self.with_retries("listOffsets", async || {
            self.cluster.refresh(Some(topics.clone()), AutoCreate::Forbidden).await?;
            let listed: Listed = offsets::list(&self.cluster, specs, isolation).await;
            // Retry if a leader moved, but not if the topic does not exist.
            let moved = listed.values().find_map(|outcome| match outcome {
                Err(error) if error.is_retriable() && !is_absent(error) => Some(error.clone()),
                _ => None,
            });
            moved.map_or(Ok(listed), Err)
        })
        .await
    }

    /// Like [`Admin::list_offsets`], from the leaders in the last description of the topics. It asks all leaders at
    /// once, and one that does not respond fails only its own partitions.
    pub async fn list_offsets_of_leaders(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> BTreeMap<TopicPartition, Result<ListedOffset>> {
        let mut by_leader = BTreeMap::<_, BTreeMap<_, _>>::new();
        for partition in partitions {
            let leader = self.cluster.leader(partition).map(|leader| leader.id);
            by_leader.entry(leader).or_default().insert(partition.clone(), spec);
        }
        let mut asked = JoinSet::new();
        for specs in by_leader.into_values() {
            let admin = self.clone();
            asked.spawn(async move { admin.list_offsets_of_leader(specs).await });
        }
        asked.join_all().await.into_iter().flatten().collect_tree()
    }

    async fn list_offsets_of_leader(
        &self,
        mut specs: BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Listed {
        let deadline = Instant::now() + self.timeout;
        let first = offsets::list(&self.cluster, &specs, IsolationLevel::ReadUncommitted);
        let mut listed = timeout_at(deadline, first).await.unwrap_or_default();
        specs.retain(|partition, _| match listed.get(partition) {
            Some(Ok(_)) => false,
            Some(Err(error)) => error.is_retriable() && self.cluster.leader(partition).is_some(),
            None => true,
        });
        if !specs.is_empty() {
            let rest = self.with_timeout(deadline.saturating_duration_since(Instant::now()));
            match rest.list_offsets(&specs).await {
                Ok(retried) => listed.extend(retried),
                Err(error) => listed.extend(specs.into_keys().map(|at| (at, Err(error.clone())))),
            }
        }
        listed
    }

    /// Deletes the records before an offset (-1: all up to the high watermark). Returns the new log
    /// start offset.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn delete_records(&self, partition: &TopicPartition, before: i64) -> Result<Offset> {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: partition.topic.to_string(),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: partition.partition,
                    offset: before,
                }],
            }],
            timeout_ms: self.server_timeout_ms(),
        };
        self.with_retries("deleteRecords", async || {
            let connection = self.leader_of(partition).await?;
            let response = connection.call(&request).await?;
            let topic = response.topics.into_iter().next().ok_or_else(incomplete)?;
            let result = topic.partitions.into_iter().next().ok_or_else(incomplete)?;
            Error::check(result.error_code, None)?;
            Ok(Offset(result.low_watermark))
        })
        .await
    }

    pub(super) async fn leader_of(
        &self,
        partition: &TopicPartition,
    ) -> Result<std::sync::Arc<crate::connection::Connection>> {
        let topics = Some(vec![partition.topic.to_string()]);
        self.cluster.refresh(topics, AutoCreate::Forbidden).await?;
        let leader = self.cluster.leader(partition).ok_or_else(|| {
            let exists =
                self.cluster.with_metadata(|metadata| metadata.topic(&partition.topic).is_some());
            // Retry while a leader is being elected, but not if the topic does not exist.
            if exists { Error::from(ErrorCode::LeaderNotAvailable) } else { absent(partition) }
        })?;
        self.cluster.node(leader.id).await
    }
}

fn absent(partition: &TopicPartition) -> Error {
    Error::InvalidArgument(format!("Topic '{}' does not exist as expected", partition.topic))
}

fn is_absent(error: &Error) -> bool {
    matches!(error.code(), Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable))
}

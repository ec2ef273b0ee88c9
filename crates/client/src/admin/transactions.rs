//! Transactions: list, describe and abort them (KIP-664).

use std::collections::BTreeMap;

use kalda_model::{BrokerId, TopicPartition};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use kalda_protocol::messages::describe_transactions::DescribeTransactionsRequest;
use kalda_protocol::messages::init_producer_id::InitProducerIdRequest;
use kalda_protocol::messages::list_transactions::ListTransactionsRequest;
use kalda_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};

use super::Admin;
use super::partitions::ProducerState;
use super::topics::incomplete;
use crate::connection::Connection;
use crate::coordinator;
use crate::group_offsets::group_by_topic;
use crate::{Error, Result};

/// The first versions of ListTransactions with a filter for the running time and for a pattern.
const DURATION_SINCE: i16 = 1;
const PATTERN_SINCE: i16 = 2;

/// Which transactions to list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TransactionFilter {
    /// Only transactions of these producers; all if empty.
    pub producer_ids: Vec<i64>,
    /// Only transactions that have been running for longer than this, in milliseconds.
    pub running_longer_than_ms: Option<i64>,
    /// Only transactional ids that match this regular expression.
    pub id_pattern: Option<String>,
}

/// A transactional id as ListTransactions returns it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionListing {
    /// The transactional id.
    pub transactional_id: String,
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
    /// Its producer id.
    pub producer_id: i64,
    /// Kafka's name of its state.
    pub state: String,
}

/// A transactional id in detail.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionDescription {
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
    /// Its producer id.
    pub producer_id: i64,
    /// Its producer epoch.
    pub producer_epoch: i16,
    /// Kafka's name of its state.
    pub state: String,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
    /// When the open transaction began, in milliseconds since 1970; `None` without one.
    pub start_time_ms: Option<i64>,
    /// The partitions of the transaction that have no marker yet.
    pub partitions: Vec<TopicPartition>,
}

/// A transaction to abort in one partition without its coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AbortTransaction {
    /// The partition.
    pub partition: TopicPartition,
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The epoch of the coordinator that wrote the producer's last marker.
    pub coordinator_epoch: i32,
}

impl Admin {
    /// The transactional ids of all coordinators.
    ///
    /// # Errors
    /// A broker does not respond in time, or does not support a filter.
    pub async fn list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>> {
        // Brokers count ended transactions too.
        let is_running = filter.running_longer_than_ms.is_some_and(|ms| ms >= 0);
        let request = ListTransactionsRequest {
            state_filters: is_running.then(|| "Ongoing".to_owned()).into_iter().collect(),
            producer_id_filters: filter.producer_ids.clone(),
            duration_filter: filter.running_longer_than_ms.unwrap_or(-1),
            transactional_id_pattern: filter.id_pattern.clone(),
        };
        let needed = match filter {
            TransactionFilter { id_pattern: Some(_), .. } => PATTERN_SINCE,
            TransactionFilter { running_longer_than_ms: Some(_), .. } => DURATION_SINCE,
            _ => 0,
        };
        let mut all = Vec::new();
        for node in self.nodes().await? {
            let listed = self.with_retries("listTransactions", async || {
                let connection = self.cluster.node(node.id).await?;
                let version = connection.version::<ListTransactionsRequest>(i16::MAX)?;
                if version < needed {
                    let text = "the broker does not support this filter";
                    return Err(Error::InvalidArgument(text.to_owned()));
                }
                let response = connection.call(&request).await?;
                Error::check(response.error_code, None)?;
                Ok(response.transaction_states)
            });
            all.extend(listed.await?.into_iter().map(|listed| TransactionListing {
                transactional_id: listed.transactional_id,
                coordinator: node.id,
                producer_id: listed.producer_id,
                state: listed.transaction_state,
            }));
        }
        Ok(all)
    }

    /// Describes a transactional id; `None` if it does not exist.
    ///
    /// # Errors
    /// The coordinator returns an error, or does not respond in time.
    pub async fn describe_transaction(
        &self,
        transactional_id: &str,
    ) -> Result<Option<TransactionDescription>> {
        let request =
            DescribeTransactionsRequest { transactional_ids: vec![transactional_id.to_owned()] };
        self.with_retries("describeTransactions", async || {
            let (node, connection) =
                coordinator::reach_of_transactions(&self.cluster, transactional_id).await?;
            let response = connection.call(&request).await?;
            let state = response.transaction_states.into_iter().next().ok_or_else(incomplete)?;
            if state.error_code == ErrorCode::TransactionalIdNotFound.code() {
                return Ok(None);
            }
            Error::check(state.error_code, None)?;
            let partitions = state.topics.iter().flat_map(|topic| {
                let of = |index: &i32| TopicPartition::new(topic.topic.as_str(), *index);
                topic.partitions.iter().map(of)
            });
            Ok(Some(TransactionDescription {
                coordinator: node.id,
                producer_id: state.producer_id,
                producer_epoch: state.producer_epoch,
                partitions: partitions.collect(),
                state: state.transaction_state,
                timeout_ms: state.transaction_timeout_ms,
                start_time_ms: Some(state.transaction_start_time_ms).filter(|start| *start >= 0),
            }))
        })
        .await
    }

    /// The producers in a partition's state on `broker`, or on its leader.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn describe_producers(
        &self,
        partition: &TopicPartition,
        broker: Option<BrokerId>,
    ) -> Result<Vec<ProducerState>> {
        self.with_retries("describeProducers", async || {
            let connection = match broker {
                Some(broker) => self.connection(broker).await?,
                None => self.leader_of(partition).await?,
            };
            let described = producers(&connection, std::slice::from_ref(partition)).await?;
            described.into_values().next().ok_or_else(incomplete)?
        })
        .await
    }

    /// The producers in the states of these partitions on `broker`. Each partition has its own error.
    ///
    /// # Errors
    /// The broker does not respond in time.
    pub async fn describe_producers_at(
        &self,
        broker: BrokerId,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Result<Vec<ProducerState>>>> {
        let call = async || producers(&*self.connection(broker).await?, partitions).await;
        self.with_retries("describeProducers", call).await
    }

    /// Aborts a transaction in one partition without its coordinator.
    ///
    /// # Errors
    /// The leader returns an error, for example because it knows a newer producer or coordinator
    /// epoch, or does not respond in time.
    pub async fn abort_transaction(&self, abort: &AbortTransaction) -> Result<()> {
        let request = WriteTxnMarkersRequest {
            markers: vec![WritableTxnMarker {
                producer_id: abort.producer_id,
                producer_epoch: abort.producer_epoch,
                transaction_result: false,
                topics: vec![WritableTxnMarkerTopic {
                    name: abort.partition.topic.to_string(),
                    partition_indexes: vec![abort.partition.partition],
                }],
                coordinator_epoch: abort.coordinator_epoch,
                // Version 0 accepts the producer's current epoch; version 2 needs a higher one.
                transaction_version: 0,
                ..WritableTxnMarker::default()
            }],
            ..WriteTxnMarkersRequest::default()
        };
        self.with_retries("abortTransaction", async || {
            let connection = self.leader_of(&abort.partition).await?;
            let response = connection.call(&request).await?;
            let marker = response.markers.into_iter().next().ok_or_else(incomplete)?;
            let topic = marker.topics.into_iter().next().ok_or_else(incomplete)?;
            let partition = topic.partitions.into_iter().next().ok_or_else(incomplete)?;
            Error::check(partition.error_code, None)
        })
        .await
    }

    /// Fences the producers with these transactional ids, which aborts their open transactions.
    /// Returns the new producer id and epoch of each.
    ///
    /// # Errors
    /// The coordinator returns an error, or does not respond in time.
    pub async fn fence_producers(
        &self,
        transactional_ids: &[String],
    ) -> Result<BTreeMap<String, (i64, i16)>> {
        let mut fenced = BTreeMap::new();
        for id in transactional_ids {
            let request = InitProducerIdRequest {
                transactional_id: Some(id.clone()),
                transaction_timeout_ms: self.server_timeout_ms(),
                ..InitProducerIdRequest::default()
            };
            let producer = self.with_retries("fenceProducer", async || {
                let (_, connection) = coordinator::reach_of_transactions(&self.cluster, id).await?;
                let response = connection.call(&request).await?;
                Error::check(response.error_code, None)?;
                Ok((response.producer_id, response.producer_epoch))
            });
            fenced.insert(id.clone(), producer.await?);
        }
        Ok(fenced)
    }
}

async fn producers(
    connection: &Connection,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Result<Vec<ProducerState>>>> {
    let topics = group_by_topic(partitions).into_iter();
    let topics = topics.map(|(name, partition_indexes)| TopicRequest { name, partition_indexes });
    let response = connection.call(&DescribeProducersRequest { topics: topics.collect() }).await?;
    let mut all = BTreeMap::new();
    for topic in response.topics {
        for result in topic.partitions {
            let states = result.active_producers.into_iter().map(|state| ProducerState {
                producer_id: state.producer_id,
                producer_epoch: state.producer_epoch,
                last_sequence: state.last_sequence,
                last_timestamp: state.last_timestamp,
                coordinator_epoch: state.coordinator_epoch,
                current_txn_start_offset: state.current_txn_start_offset,
            });
            all.insert(
                TopicPartition::new(topic.name.as_str(), result.partition_index),
                Error::check(result.error_code, result.error_message).map(|()| states.collect()),
            );
        }
    }
    Ok(all)
}

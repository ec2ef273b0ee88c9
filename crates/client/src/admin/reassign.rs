//! Moves replicas: to other brokers (KIP-455), and between the log directories of a broker
//! (KIP-113).

use std::collections::BTreeMap;

use kalda_model::{BrokerId, TopicPartition};
use kalda_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use kalda_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use kalda_protocol::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;

use super::Admin;
use crate::{Error, Result};

/// A partition that is being reassigned.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reassignment {
    /// All current replicas, including `adding` and `removing`.
    pub replicas: Vec<i32>,
    /// The replicas that are being added.
    pub adding: Vec<i32>,
    /// The replicas that will be removed.
    pub removing: Vec<i32>,
}

/// Whether a reassignment may change the replication factor (KIP-860).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FactorChange {
    /// It may.
    Allowed,
    /// It may not. Clusters before 4.1 ignore this.
    Forbidden,
}

impl Admin {
    /// The partitions that are being reassigned.
    ///
    /// # Errors
    /// The controller returns an error or does not support the API, or no node responds in time.
    pub async fn reassignments(&self) -> Result<BTreeMap<TopicPartition, Reassignment>> {
        let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
        self.with_retries("listPartitionReassignments", async || {
            let response = self.cluster.controller().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            let mut all = BTreeMap::new();
            for topic in response.topics {
                for moving in topic.partitions {
                    let partition =
                        TopicPartition::new(topic.name.as_str(), moving.partition_index);
                    let reassignment = Reassignment {
                        replicas: moving.replicas,
                        adding: moving.adding_replicas,
                        removing: moving.removing_replicas,
                    };
                    all.insert(partition, reassignment);
                }
            }
            Ok(all)
        })
        .await
    }

    /// The plan and the moves of Kalda's balancer, as JSON. Returns an empty text if the active
    /// controller has no balancer.
    ///
    /// # Errors
    /// The controller returns an error, or no node responds in time.
    pub async fn describe_balance(&self) -> Result<String> {
        let request = ListPartitionReassignmentsRequest {
            topics: Some(Vec::new()),
            kalda_wants_balance: true,
            ..Default::default()
        };
        self.with_retries("describeBalance", async || {
            let response = self.cluster.controller().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            Ok(response.kalda_balance)
        })
        .await
    }

    /// Starts moving each partition to these brokers, or cancels its reassignment with `None`.
    /// Returns the result of each.
    ///
    /// # Errors
    /// The controller refuses the whole request, or no node responds in time.
    pub async fn alter_reassignments(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
        factor: FactorChange,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let mut topics: BTreeMap<String, Vec<ReassignablePartition>> = BTreeMap::new();
        for (partition, replicas) in targets {
            let target = ReassignablePartition {
                partition_index: partition.partition,
                replicas: replicas.clone(),
            };
            topics.entry(partition.topic.to_string()).or_default().push(target);
        }
        let topics = topics.into_iter();
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: self.server_timeout_ms(),
            allow_replication_factor_change: factor == FactorChange::Allowed,
            topics: topics
                .map(|(name, partitions)| ReassignableTopic { name, partitions })
                .collect(),
        };
        self.with_retries("alterPartitionReassignments", async || {
            let response = self.cluster.controller().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            let mut outcomes = BTreeMap::new();
            for topic in response.responses {
                for result in topic.partitions {
                    let partition =
                        TopicPartition::new(topic.name.as_str(), result.partition_index);
                    let outcome = Error::check(result.error_code, result.error_message);
                    outcomes.insert(partition, outcome);
                }
            }
            Ok(outcomes)
        })
        .await
    }

    /// Asks a broker to move its replicas of these partitions to these directories. Returns the
    /// result of each; the copying goes on in the background.
    ///
    /// # Errors
    /// The broker does not respond in time.
    pub async fn alter_replica_log_dirs(
        &self,
        broker: BrokerId,
        targets: &BTreeMap<TopicPartition, String>,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let mut dirs: BTreeMap<String, BTreeMap<String, Vec<i32>>> = BTreeMap::new();
        for (partition, dir) in targets {
            let topics = dirs.entry(dir.clone()).or_default();
            topics.entry(partition.topic.to_string()).or_default().push(partition.partition);
        }
        let topics = |topics: BTreeMap<String, Vec<i32>>| {
            let topic = |(name, partitions)| AlterReplicaLogDirTopic { name, partitions };
            topics.into_iter().map(topic).collect()
        };
        let dirs =
            dirs.into_iter().map(|(path, of)| AlterReplicaLogDir { path, topics: topics(of) });
        let request = AlterReplicaLogDirsRequest { dirs: dirs.collect() };
        self.with_retries("alterReplicaLogDirs", async || {
            let response = self.connection(broker).await?.call(&request).await?;
            let mut outcomes = BTreeMap::new();
            for topic in response.results {
                for result in topic.partitions {
                    let partition =
                        TopicPartition::new(topic.topic_name.as_str(), result.partition_index);
                    outcomes.insert(partition, Error::check(result.error_code, None));
                }
            }
            Ok(outcomes)
        })
        .await
    }
}

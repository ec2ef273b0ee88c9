//! Describes the cluster, the API versions of its brokers and their log directories.

use std::collections::BTreeMap;

use kalda_model::{BrokerId, CollectTree as _, TopicPartition};
use kalda_protocol::ApiKey;
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_protocol::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};

use super::Admin;
use crate::cluster::{AutoCreate, Node};
use crate::versions::ApiVersionTable;
use crate::{Error, Result};

/// The cluster.
#[derive(Clone, PartialEq, Debug)]
pub struct ClusterDescription {
    /// Its id, if the broker sends it.
    pub cluster_id: Option<String>,
    /// The active controller, or a broker that forwards to it.
    pub controller: Option<BrokerId>,
    /// Its brokers.
    pub nodes: Vec<Node>,
}

/// A broker and its API versions.
#[derive(Clone, PartialEq, Debug)]
pub struct BrokerVersions {
    /// The broker.
    pub node: Node,
    /// The versions, or why they could not be fetched.
    pub versions: Result<ApiVersionTable>,
    /// The end of the validity of its TLS certificate, in milliseconds.
    pub certificate_valid_until_ms: Option<i64>,
}

/// A log directory of a broker.
#[derive(Clone, PartialEq, Debug)]
pub struct LogDir {
    /// Its path.
    pub path: String,
    /// The error of the directory, if it has one.
    pub error: Option<Error>,
    /// The replicas in it, in the broker's order.
    pub replicas: Vec<LogDirReplica>,
    /// The size of its disk, if the broker sends it (KIP-827).
    pub total_bytes: Option<i64>,
    /// The free space on its disk, if the broker sends it.
    pub usable_bytes: Option<i64>,
}

/// A replica in a directory.
#[derive(Clone, PartialEq, Debug)]
pub struct LogDirReplica {
    /// The partition.
    pub partition: TopicPartition,
    /// Its size in bytes.
    pub size: i64,
    /// How far it is behind the high watermark, or a future replica behind the current one.
    pub offset_lag: i64,
    /// Whether it is being copied from another directory to replace the current replica.
    pub is_future: bool,
}

/// The place of a replica on its broker.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReplicaLogDirs {
    /// The directory; `None` if the broker has no such replica.
    pub current: Option<String>,
    /// The directory to which the replica is being moved.
    pub future: Option<String>,
    /// How many offsets the replica in `future` is behind.
    pub future_lag: i64,
}

impl Admin {
    /// The cluster's id, controller and brokers.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription> {
        self.with_retries("listNodes", async || {
            let connection = self.cluster.any().await?;
            self.cluster.refresh(Some(Vec::new()), AutoCreate::Forbidden).await?;
            let nodes =
                self.cluster.with_metadata(|metadata| metadata.nodes.values().cloned().collect());
            if connection.versions().pick(ApiKey::DescribeCluster, i16::MAX).is_some() {
                let endpoint_type = self.endpoint_type();
                let request = DescribeClusterRequest { endpoint_type, ..Default::default() };
                let response = connection.call(&request).await?;
                Error::check(response.error_code, response.error_message)?;
                return Ok(ClusterDescription {
                    cluster_id: Some(response.cluster_id),
                    controller: Some(BrokerId(response.controller_id)).filter(|id| id.0 >= 0),
                    nodes,
                });
            }
            Ok(self.cluster.with_metadata(|metadata| ClusterDescription {
                cluster_id: metadata.cluster_id.clone(),
                controller: metadata.controller_id.map(BrokerId),
                nodes,
            }))
        })
        .await
    }

    /// The API versions of each broker.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn api_versions(&self) -> Result<Vec<BrokerVersions>> {
        let mut all = Vec::new();
        for node in self.nodes().await? {
            let connection = self.cluster.node(node.id).await;
            let opened = connection.as_ref().ok();
            let certificate_valid_until_ms =
                opened.and_then(|opened| opened.certificate_valid_until_ms());
            let versions = connection.map(|connection| connection.versions().clone());
            all.push(BrokerVersions { node, versions, certificate_valid_until_ms });
        }
        Ok(all)
    }

    /// The log directories of these brokers.
    ///
    /// # Errors
    /// A broker does not respond in time.
    pub async fn describe_log_dirs(
        &self,
        brokers: &[BrokerId],
    ) -> Result<BTreeMap<BrokerId, Vec<LogDir>>> {
        let mut all = BTreeMap::new();
        for &broker in brokers {
            all.insert(broker, self.log_dirs_of(broker).await?.into_iter().map(log_dir).collect());
        }
        Ok(all)
    }

    pub(super) async fn log_dirs_of(&self, broker: BrokerId) -> Result<Vec<DescribeLogDirsResult>> {
        let dirs = self.with_retries("describeLogDirs", async || {
            let connection = self.connection(broker).await?;
            let response = connection
                .call(&DescribeLogDirsRequest { topics: None, ..Default::default() })
                .await?;
            Error::check(response.error_code, None)?;
            Ok(response.results)
        });
        dirs.await
    }

    /// The directories in which a broker has the replicas of these partitions.
    ///
    /// # Errors
    /// The broker does not respond in time.
    pub async fn describe_replica_log_dirs(
        &self,
        broker: BrokerId,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, ReplicaLogDirs>> {
        let described = self.describe_log_dirs(&[broker]).await?;
        let mut places: BTreeMap<TopicPartition, ReplicaLogDirs> = partitions
            .iter()
            .map(|partition| (partition.clone(), Default::default()))
            .collect_tree();
        for directory in described.into_values().flatten() {
            for replica in directory.replicas {
                let Some(place) = places.get_mut(&replica.partition) else { continue };
                let path = Some(directory.path.clone());
                match replica.is_future {
                    true => (place.future, place.future_lag) = (path, replica.offset_lag),
                    false => place.current = path,
                }
            }
        }
        Ok(places)
    }
}

fn log_dir(result: DescribeLogDirsResult) -> LogDir {
    let replicas = result.topics.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |partition| LogDirReplica {
            partition: TopicPartition::new(topic.name.as_str(), partition.partition_index),
            size: partition.partition_size,
            offset_lag: partition.offset_lag,
            is_future: partition.is_future_key,
        })
    });
    // Apache Kafka sends 0 for a file system that reports no size.
    let has_size = result.total_bytes > 0;
    LogDir {
        path: result.log_dir,
        error: Error::from_code(result.error_code, None),
        replicas: replicas.collect(),
        total_bytes: has_size.then_some(result.total_bytes),
        usable_bytes: (has_size && result.usable_bytes >= 0).then_some(result.usable_bytes),
    }
}

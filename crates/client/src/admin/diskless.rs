//! The replicas whose logs have placeholders, or get them. Only Kalda reports them.

use kalda_model::{BrokerId, TopicPartition};

use super::Admin;
use crate::Result;

/// A replica of a topic that has `diskless.enable`, or is not yet converted. All sizes are in bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DisklessReplica {
    /// The broker that has it.
    pub broker: BrokerId,
    /// The partition.
    pub partition: TopicPartition,
    /// The size on the broker's disk.
    pub local_size: i64,
    /// The size of the batches that its placeholders stand for.
    pub stored_size: i64,
    /// Why the last upload or conversion has failed.
    pub error: Option<String>,
}

impl Admin {
    /// The replicas on these brokers that Apache Kafka could not read.
    ///
    /// # Errors
    /// A broker does not respond in time.
    pub async fn describe_diskless_replicas(
        &self,
        brokers: &[BrokerId],
    ) -> Result<Vec<DisklessReplica>> {
        let mut all = Vec::new();
        for &broker in brokers {
            for topic in self.log_dirs_of(broker).await?.into_iter().flat_map(|it| it.topics) {
                let diskless =
                    topic.partitions.into_iter().filter(|it| it.kalda_diskless_size >= 0);
                all.extend(diskless.map(|it| DisklessReplica {
                    broker,
                    partition: TopicPartition::new(topic.name.as_str(), it.partition_index),
                    local_size: it.partition_size,
                    stored_size: it.kalda_diskless_size,
                    error: Some(it.kalda_diskless_error).filter(|why| !why.is_empty()),
                }));
            }
        }
        Ok(all)
    }
}

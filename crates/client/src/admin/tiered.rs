//! How much of each tiered replica is local, and how much in the object store. Only Kalda reports it.

use kalda_model::{BrokerId, TopicPartition};

use super::Admin;
use crate::Result;

/// A replica of a topic with `remote.storage.enable`. All sizes are in bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TieredReplica {
    /// The broker that has it.
    pub broker: BrokerId,
    /// The partition.
    pub partition: TopicPartition,
    /// The size on the broker's disk.
    pub local_size: i64,
    /// The size in the object store. The newest of these records are also local.
    pub tiered_size: i64,
    /// The size of the sealed segments that wait for their copy.
    pub copy_lag: i64,
    /// Why the last copy has failed, on the leader.
    pub copy_error: Option<String>,
}

impl Admin {
    /// The tiered replicas on these brokers. Those on brokers of Apache Kafka are missing.
    ///
    /// # Errors
    /// A broker does not respond in time.
    pub async fn describe_tiered_replicas(
        &self,
        brokers: &[BrokerId],
    ) -> Result<Vec<TieredReplica>> {
        let mut all = Vec::new();
        for &broker in brokers {
            for topic in self.log_dirs_of(broker).await?.into_iter().flat_map(|it| it.topics) {
                let tiered = topic.partitions.into_iter().filter(|it| it.kalda_tiered_size >= 0);
                all.extend(tiered.map(|it| TieredReplica {
                    broker,
                    partition: TopicPartition::new(topic.name.as_str(), it.partition_index),
                    local_size: it.partition_size,
                    tiered_size: it.kalda_tiered_size,
                    copy_lag: it.kalda_copy_lag,
                    copy_error: Some(it.kalda_copy_error).filter(|why| !why.is_empty()),
                }));
            }
        }
        Ok(all)
    }
}

//! Why a node cannot start or continue, with the texts that several parts need.

use crate::config::BrokerConfig;

/// Why a broker cannot start or continue. The text is one line that says what to do.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub String);

/// The error if a new cluster would start in directories with the partitions of an old one.
pub(crate) fn missing_metadata(config: &BrokerConfig, partitions: usize) -> String {
    format!(
        "log.dirs contain {partitions} partitions, but the metadata of their cluster is missing from {}: restore __cluster_metadata-0, or set metadata.log.dir to where it is",
        config.metadata_log_dir.display()
    )
}

/// The error if the metadata is still in ZooKeeper.
pub(crate) const MIGRATING: &str = "the migration of the cluster from ZooKeeper is not complete: finish the migration with Kafka 3.9 first, then start Kalda (docs/migrating-from-kafka.md)";

/// Where an operator reads what to do if nodes have different histories.
pub(crate) const RUNBOOK: &str = "docs/recovery.md#nodes-have-different-histories";

//! The log directories after they were opened, with what the previous run left in them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::{BrokerEpoch, ClusterId, Offset, TopicPartition};
use kalda_partitions::directory::DataDirectory;
use kalda_storage::journal;

/// All log directories of a broker.
pub(crate) struct OpenedDirectories {
    pub(crate) cluster_id: ClusterId,
    pub(crate) all: Vec<OpenedDirectory>,
}

/// A log directory, with the checkpoints of the previous run.
pub(crate) struct OpenedDirectory {
    pub(crate) directory: Arc<DataDirectory>,
    pub(crate) clean_epoch: Option<BrokerEpoch>,
    pub(crate) recovery_points: BTreeMap<TopicPartition, Offset>,
    pub(crate) log_starts: BTreeMap<TopicPartition, Offset>,
    pub(crate) high_watermarks: BTreeMap<TopicPartition, Offset>,
    pub(crate) cleaner_offsets: BTreeMap<TopicPartition, Offset>,
    /// The records in the journal of the previous run.
    pub(crate) journaled: journal::Found,
    /// Whether it is in `log.dirs`, and not only `metadata.log.dir`.
    pub(crate) is_for_partitions: bool,
}

impl OpenedDirectories {
    /// The directories in `log.dirs`. Some may be offline.
    pub(crate) fn for_partitions(&self) -> impl Iterator<Item = &OpenedDirectory> {
        self.all.iter().filter(|one| one.is_for_partitions)
    }

    /// The broker epoch of the previous run, if it closed all directories cleanly. Kafka does not
    /// mark a separate metadata directory.
    pub(crate) fn previous_epoch(&self) -> Option<BrokerEpoch> {
        let usable = self.for_partitions().filter(|one| !one.directory.storage.is_offline());
        let epochs: Option<Vec<_>> = usable.map(|one| one.clean_epoch).collect();
        epochs?.into_iter().max()
    }
}

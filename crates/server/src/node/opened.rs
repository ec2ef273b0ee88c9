//! The log directories after they were opened, with what the previous run left in them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_env::Disk;
use kalda_model::{BrokerEpoch, ClusterId, Offset, TopicPartition};
use kalda_partitions::directory::DataDirectory;
use kalda_partitions::verdict::{DirectoryEvidence, DirectoryHistory, LastRun};
use kalda_storage::journal;

use super::history_file::{HistoryFile, boot_id};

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
    pub(crate) has_partitions: bool,
    pub(crate) history_file: HistoryFile,
    /// Known once the broker has the current metadata.
    pub(crate) history: DirectoryHistory,
}

impl OpenedDirectory {
    /// What it tells about each of its replicas.
    pub(crate) fn evidence(&self, disk: &dyn Disk) -> DirectoryEvidence {
        let last_run = match (self.clean_epoch, &self.history_file.boot_id, boot_id(disk)) {
            (Some(_), ..) => LastRun::Closed,
            (None, Some(then), Some(now)) if *then == now => LastRun::Killed,
            (None, Some(_), Some(_)) => LastRun::Rebooted,
            (None, ..) => LastRun::Crashed,
        };
        let has_damaged_journal = self.journaled.damage().is_some();
        DirectoryEvidence { history: self.history, last_run, has_damaged_journal }
    }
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

    /// The broker epoch of the run whose acknowledged records the directories have, unless the recovery of their logs
    /// finds otherwise. `registered` is the last one that the cluster knows.
    pub(crate) fn complete_for(&self, registered: Option<BrokerEpoch>) -> Option<BrokerEpoch> {
        let mut epochs = Vec::new();
        for one in self.for_partitions().filter(|one| !one.directory.storage.is_offline()) {
            match one.history {
                DirectoryHistory::Current => epochs.push(one.clean_epoch),
                // The runs since its own have written nothing to it.
                DirectoryHistory::Returned => {}
                DirectoryHistory::OldCopy
                | DirectoryHistory::Doubted
                | DirectoryHistory::Abandoned => return None,
            }
        }
        let closed = epochs.into_iter().collect::<Option<Vec<_>>>().into_iter().flatten().max();
        closed.filter(|epoch| epoch.0 >= 0).or(registered)
    }
}

//! Opens the metadata log.

use std::path::Path;
use std::sync::Arc;

use kalda_metadata::MetadataLoader;
use kalda_model::{Offset, TopicPartition};
use kalda_partitions::DataDirectory;
use kalda_raft::quorum::{ReplicaKey, Restored, Voter, VoterSet};
use kalda_raft::{MetadataLog, OpenError, Opening, QuorumStateError};
use kalda_storage::{AppendError, StorageError};

use super::directories::unusable;
use super::full_disk::release_reserves;
use super::restored;
use crate::config::BrokerConfig;
use crate::node::Environment;
use crate::node::history_file::HistoryFile;
use crate::node::opened::OpenedDirectories;
use crate::node::start_error::StartError;

/// The metadata log, the restored state of the quorum, and the newest snapshot.
pub(super) struct OpenedMetadata {
    pub(super) log: MetadataLog,
    pub(super) restored: Restored,
    pub(super) directory: Arc<DataDirectory>,
    pub(super) loader: MetadataLoader,
    pub(super) history: HistoryFile,
}

/// Opens the metadata log.
pub(super) fn open(
    config: &BrokerConfig,
    environment: &Environment,
    opened: &OpenedDirectories,
) -> Result<OpenedMetadata, StartError> {
    let home = opened
        .all
        .iter()
        .find(|one| one.directory.path() == config.metadata_log_dir)
        .expect("the directory of the metadata is opened with the others");
    let opening = Opening {
        disk: &environment.disk,
        log_dir: home.directory.path(),
        directory_id: home.directory.id,
        node: config.node_id,
        clean_shutdown: home.clean_epoch.is_some(),
        recovery_point: home
            .recovery_points
            .get(&metadata_partition())
            .copied()
            .unwrap_or(Offset::ZERO),
        now_ms: environment.clock.wall_ms(),
        static_voters: static_voters(config),
    };
    let cannot = |error| cannot_open(home.directory.path(), error);
    let (log, mut restored) = match MetadataLog::open(&opening) {
        Err(_) if release_reserves(config, &*environment.disk) => MetadataLog::open(&opening),
        opened => opened,
    }
    .map_err(cannot)?;
    let history = restored::with_history(config, &*environment.disk, &mut restored)?;
    let mut loader = MetadataLoader::default();
    if let Some((id, records)) = log.newest_snapshot_records().map_err(cannot)? {
        loader.replay(&records, id.end_offset, id.epoch).map_err(|error| {
            StartError(format!("snapshot {id} of the metadata cannot be replayed: {error}"))
        })?;
    }
    check_voters(config, &restored)?;
    restored.check_voters().map_err(|other| StartError(other.to_string()))?;
    Ok(OpenedMetadata { log, restored, directory: Arc::clone(&home.directory), loader, history })
}

/// The voters if the metadata log does not contain them: the configured ones, or this node if it is
/// alone.
fn static_voters(config: &BrokerConfig) -> VoterSet {
    let ids = config.quorum.voters.keys().copied();
    let alone = (config.quorum.voters.is_empty() && config.is_alone()).then_some(config.node_id);
    VoterSet::new(ids.chain(alone).map(|id| Voter {
        key: ReplicaKey { id, directory: None },
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    }))
}

/// A controller that knows no voters, not even itself, would wait forever.
fn check_voters(config: &BrokerConfig, restored: &Restored) -> Result<(), StartError> {
    let is_lost = restored.log.voters().is_empty() && config.quorum.bootstrap.is_empty();
    if config.roles.controller && is_lost {
        return Err(StartError(
            "there are no voters: set controller.quorum.voters, or format the directories with `kalda storage format --initial-controllers`".to_owned(),
        ));
    }
    if config.roles.controller && restored.log.voters().is_empty() {
        tracing::warn!(
            "this controller knows no voters, and waits for a leader among controller.quorum.bootstrap.servers. If all controllers are new, none can be elected: empty their directories, and format them with --initial-controllers (KAFKA_INITIAL_CONTROLLERS in a container)"
        );
    }
    Ok(())
}

/// `__cluster_metadata-0`.
fn metadata_partition() -> TopicPartition {
    TopicPartition::new(kalda_model::CLUSTER_METADATA_TOPIC, 0)
}

/// Distinguishes disk errors from a damaged log.
fn cannot_open(log_dir: &Path, error: OpenError) -> StartError {
    match error {
        OpenError::Storage(error @ StorageError::Disk { .. })
        | OpenError::Append(AppendError::Storage(error)) => unusable(log_dir, &error),
        OpenError::QuorumState(QuorumStateError::Disk(path, source)) => {
            unusable(log_dir, &StorageError::Disk { path: path.into(), source })
        }
        error => StartError(format!(
            "{error}; the broker cannot continue without this data: restore the directory from a backup"
        )),
    }
}

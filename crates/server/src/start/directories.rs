//! Locks, identifies and opens the directories in `log.dirs`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use kalda_env::{Shortage, random_uuid_bytes};
use kalda_model::{BrokerEpoch, ClusterId, Offset, TopicPartition, Uuid};
use kalda_partitions::directory::{DataDirectory, DirectoryParts, OnOffline};
use kalda_partitions::verdict::DirectoryHistory;
use kalda_storage::{Checkpoint, Inspection, LogDirectory, MetaProperties, StorageError};
use kalda_storage::{Journal, JournalParts, journal};

use super::{full_disk, owner};
use crate::cluster::broker_lifecycle::Lifecycle;
use crate::config::BrokerConfig;
use crate::node::history_file::HistoryFile;
use crate::node::opened::{OpenedDirectories, OpenedDirectory};
use crate::node::start_error::StartError;
use crate::node::{Environment, Stop};

/// Opens the directories and assigns ids to new ones. Nothing is changed before all of them are
/// readable and known to belong to this node.
pub(super) fn open(
    config: &BrokerConfig,
    environment: &Environment,
    stop: &Stop,
    lifecycle: &Arc<Lifecycle>,
) -> Result<OpenedDirectories, StartError> {
    full_disk::release_reserves(config, &*environment.disk);
    let mut found = Vec::new();
    for (path, inspected) in config.directories().zip(owner::check(config, &*environment.disk)?) {
        match inspected.and_then(|inspection| Found::open(environment, path, &inspection)) {
            Ok(one) => {
                owner::check_node(config, path, one.meta.as_ref())?;
                found.push(one);
            }
            Err(error) if owner::is_dispensable(config, path, &error) => {
                let StartError(why) = unusable(path, &error);
                tracing::error!("{why}. The broker starts without this directory");
                found.push(Found::failed(environment, path));
            }
            Err(error) => return Err(unusable(path, &error)),
        }
    }
    let cluster_id = cluster_id(config, environment, &found)?;
    let is_live = |one: &&Found| {
        !one.storage.is_offline() && config.log_dirs.iter().any(|path| path == one.storage.path())
    };
    let live = Arc::new(std::sync::atomic::AtomicUsize::new(found.iter().filter(is_live).count()));
    let mut all = Vec::new();
    for Found { storage, meta, previous, has_partitions } in found {
        let path = storage.path().to_owned();
        let id = match storage.is_offline() {
            true => Uuid::ZERO,
            false => identify(config, environment, &storage, meta, &cluster_id)
                .map_err(|error| unusable(&path, &error))?,
        };
        let (journal, journaled) = open_journal(config, environment, &storage)?;
        let on_offline = on_offline(config, stop, lifecycle, &live, &path);
        let directory = DataDirectory::start(DirectoryParts {
            disk: Arc::clone(&environment.disk),
            threads: Arc::clone(&environment.threads),
            clock: Arc::clone(&environment.clock),
            storage,
            journal,
            id,
            clean_epoch: previous.clean_epoch,
            on_offline,
        })
        .map_err(|error| StartError(format!("cannot start a flusher thread: {error}")))?;
        if !has_partitions {
            directory.set_loaded();
        }
        all.push(OpenedDirectory {
            is_for_partitions: config.log_dirs.contains(&path),
            directory,
            clean_epoch: previous.clean_epoch,
            recovery_points: previous.recovery_points,
            log_starts: previous.log_starts,
            high_watermarks: previous.high_watermarks,
            cleaner_offsets: previous.cleaner_offsets,
            journaled,
            has_partitions,
            history_file: previous.history,
            history: DirectoryHistory::Current,
        });
    }
    Ok(OpenedDirectories { cluster_id, all })
}

/// Reads the journal that the previous run has left.
fn open_journal(
    config: &BrokerConfig,
    environment: &Environment,
    storage: &LogDirectory,
) -> Result<(Arc<Journal>, journal::Found), StartError> {
    let parts = JournalParts {
        disk: Arc::clone(&environment.disk),
        rng: Arc::clone(&environment.rng),
        dir: storage.path().to_owned(),
        bytes_max: config.settings.housekeeping.journal_bytes_max,
    };
    if storage.is_offline() {
        return Ok((Journal::without_files(parts), journal::Found::default()));
    }
    let (journal, found) = Journal::open(parts).map_err(|error| match error {
        StorageError::Corrupt { path, reason } => {
            StartError(format!("{} cannot be replayed: {reason}", path.display()))
        }
        error => unusable(storage.path(), &error),
    })?;
    if let Some(why) = found.damage() {
        tracing::error!(
            "the journal in {} is damaged: {why}. After a power failure, the newest records of any partition may be missing",
            storage.path().display()
        );
    }
    Ok((journal, found))
}

/// A locked directory, or one that has failed.
struct Found {
    storage: LogDirectory,
    meta: Option<MetaProperties>,
    previous: PreviousRun,
    has_partitions: bool,
}

impl Found {
    fn open(
        environment: &Environment,
        path: &Path,
        inspection: &Inspection,
    ) -> Result<Self, StorageError> {
        let storage = LogDirectory::open(Arc::clone(&environment.disk), path)?;
        // Read again under the lock: another process may have formatted the directory.
        let meta = storage.meta_properties()?;
        let previous = PreviousRun::read(&storage)?;
        Ok(Self { storage, meta, previous, has_partitions: inspection.partitions > 0 })
    }

    fn failed(environment: &Environment, path: &Path) -> Self {
        let storage = LogDirectory::failed(Arc::clone(&environment.disk), path);
        Self { storage, meta: None, previous: PreviousRun::default(), has_partitions: false }
    }
}

/// The state that the previous run left in a directory.
#[derive(Default)]
struct PreviousRun {
    clean_epoch: Option<BrokerEpoch>,
    recovery_points: BTreeMap<TopicPartition, Offset>,
    log_starts: BTreeMap<TopicPartition, Offset>,
    high_watermarks: BTreeMap<TopicPartition, Offset>,
    cleaner_offsets: BTreeMap<TopicPartition, Offset>,
    history: HistoryFile,
}

impl PreviousRun {
    fn read(storage: &LogDirectory) -> Result<Self, StorageError> {
        let has_journal = journal::is_in(&**storage.disk(), storage.path())?;
        Ok(Self {
            clean_epoch: storage.clean_shutdown()?.filter(|_| !has_journal),
            recovery_points: storage.checkpoint(Checkpoint::RecoveryPoint)?,
            log_starts: storage.checkpoint(Checkpoint::LogStart)?,
            high_watermarks: storage.checkpoint(Checkpoint::HighWatermark)?,
            cleaner_offsets: storage.checkpoint(Checkpoint::Cleaner)?,
            history: HistoryFile::load(&**storage.disk(), storage.path())
                .map_err(|source| StorageError::Disk { path: storage.path().into(), source })?,
        })
    }
}

/// Handles a failed directory: reports it to the controller at once. A broker without any
/// directory, or without its metadata, must stop.
fn on_offline(
    config: &BrokerConfig,
    stop: &Stop,
    lifecycle: &Arc<Lifecycle>,
    live: &Arc<std::sync::atomic::AtomicUsize>,
    path: &Path,
) -> OnOffline {
    let (stop, lifecycle, live) = (stop.clone(), Arc::clone(lifecycle), Arc::clone(live));
    let holds_metadata = path == config.metadata_log_dir;
    Arc::new(move |_directory: &DataDirectory, line: String| {
        let left = live.fetch_sub(1, std::sync::atomic::Ordering::AcqRel) - 1;
        if left == 0 || holds_metadata {
            // The process ends with this message.
            stop.ask(Some(line));
        } else {
            tracing::error!("{line}");
            lifecycle.hurry();
        }
    })
}

fn cluster_id(
    config: &BrokerConfig,
    environment: &Environment,
    found: &[Found],
) -> Result<ClusterId, StartError> {
    let mut known: Option<(&Path, &ClusterId)> = None;
    for Found { storage: directory, meta, .. } in found {
        let Some(meta) = meta else { continue };
        match known {
            Some((first, id)) if *id != meta.cluster_id => {
                return Err(StartError(format!(
                    "{} belongs to cluster {} and {} to cluster {id}: remove one of them from log.dirs",
                    directory.path().display(),
                    meta.cluster_id,
                    first.display()
                )));
            }
            _ => known = Some((directory.path(), &meta.cluster_id)),
        }
    }
    match (config.separation(), known) {
        (Some(why), None) => return Err(StartError(why)),
        // Its records must stay within reach.
        (Some(why), Some(_)) => tracing::warn!("{why}"),
        (None, _) => {}
    }
    match (known, &config.cluster_id) {
        (Some((path, id)), Some(wanted)) if id != wanted && !config.keeps_cluster_id => {
            Err(StartError(format!(
                "{} belongs to cluster {id}, but CLUSTER_ID is {wanted}: set CLUSTER_ID to {id} (clusterId in the Helm chart), or choose other log.dirs for a new cluster",
                path.display()
            )))
        }
        (Some((_, id)), _) => Ok(id.clone()),
        (None, Some(wanted)) if config.keeps_cluster_id => {
            let running = super::cluster_id::of_running(config, &*environment.net)?;
            Ok(running.unwrap_or_else(|| wanted.clone()))
        }
        (None, Some(wanted)) => Ok(wanted.clone()),
        (None, None) => {
            let known = super::cluster_id::of_new_node(config, &*environment.net)?;
            Ok(known.unwrap_or_else(|| random_id(environment).to_string()))
        }
    }
}

/// The directory id. A new one is written to `meta.properties` first.
fn identify(
    config: &BrokerConfig,
    environment: &Environment,
    directory: &LogDirectory,
    meta: Option<MetaProperties>,
    cluster_id: &ClusterId,
) -> Result<Uuid, StorageError> {
    if let Some(id) = meta.and_then(|meta| meta.directory_id) {
        return Ok(id);
    }
    let id = random_id(environment);
    directory.store_meta_properties(&MetaProperties {
        cluster_id: cluster_id.clone(),
        node_id: config.node_id,
        directory_id: Some(id),
    })?;
    // The directory may be new, and a power failure would remove it with all its records.
    let above = directory.path().ancestors().skip(1);
    for parent in above.map(|it| if it.as_os_str().is_empty() { Path::new(".") } else { it }) {
        if let Err(error) = environment.disk.sync_dir(parent) {
            tracing::debug!("cannot sync {}: {error}", parent.display());
        }
    }
    Ok(id)
}

fn random_id(environment: &Environment) -> Uuid {
    loop {
        if let Some(id) = Uuid::from_random(random_uuid_bytes(&*environment.rng)) {
            return id;
        }
    }
}

/// One line for the operator: the directory, the problem, and what to do.
pub(super) fn unusable(path: &Path, error: &StorageError) -> StartError {
    let shown = path.display();
    StartError(match error {
        StorageError::Disk { source, .. } => match source.kind() {
            std::io::ErrorKind::PermissionDenied | std::io::ErrorKind::ReadOnlyFilesystem => {
                format!(
                    "log directory {shown} cannot be written: {source}; make it writable for user {} or choose another in log.dirs",
                    rustix::process::geteuid().as_raw()
                )
            }
            _ if error.shortage() == Some(Shortage::Space) => format!(
                "log directory {shown} is full: {source}; free space or inodes on its file system, or choose another in log.dirs"
            ),
            _ if error.shortage() == Some(Shortage::Descriptors) => format!(
                "log directory {shown} cannot be opened: {source}; raise the limit of open files (`ulimit -n`, LimitNOFILE)"
            ),
            _ => format!("log directory {shown} cannot be used: {error}; see log.dirs"),
        },
        StorageError::Corrupt { .. } => format!(
            "{error}; restore that file from a backup, and keep {shown}: its records are not lost"
        ),
        other => other.to_string(),
    })
}

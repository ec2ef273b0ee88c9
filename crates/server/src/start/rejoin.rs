//! Prepares the directories of a stopped node for another history of its cluster (`kalda storage rejoin`).
//!
//! It deletes nothing, and can be repeated after an interruption.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kalda_env::{Disk, OpenMode};
use kalda_model::{CLUSTER_METADATA_TOPIC, TopicPartition, Uuid};
use kalda_storage::{Checkpoint, LogDirectory, StorageError};

use crate::config::BrokerConfig;
use crate::node::history_file::{HistoryFile, RejoinPartitions};
use crate::node::start_error::StartError;

/// The number of bytes that are copied at a time.
const PIECE_LEN: usize = 1024 * 1024;

/// What an operator has decided for a node.
#[derive(Clone, Debug)]
pub struct Rejoin {
    /// What replaces its metadata log.
    pub metadata: Option<RejoinMetadata>,
    /// What its next start does with partitions of another history.
    pub partitions: Option<RejoinPartitions>,
}

/// Where a node gets the metadata from.
#[derive(Clone, Debug)]
pub enum RejoinMetadata {
    /// From the controllers, when it starts.
    Fetch,
    /// From this copy of the `__cluster_metadata-0` of a stopped node.
    Copy(PathBuf),
}

impl Rejoin {
    /// Changes the directories of a node. Returns where its old metadata log is now, whose name contains `unique`.
    ///
    /// # Errors
    /// The node runs, the copy is no metadata log of its cluster, or the disk has failed.
    pub fn perform(
        &self,
        config: &BrokerConfig,
        disk: &Arc<dyn Disk>,
        unique: Uuid,
    ) -> Result<Option<PathBuf>, StartError> {
        let failed = |error: StorageError| StartError(error.to_string());
        let locked = config.directories().map(|path| LogDirectory::open(Arc::clone(disk), path));
        let locked = locked.collect::<Result<Vec<_>, _>>().map_err(failed)?;
        let home = locked.iter().find(|it| it.path() == config.metadata_log_dir);
        let home = home.expect("the directory of the metadata is opened with the others");
        let mut kept = None;
        if let Some(source) = &self.metadata {
            if let Some(line) = refusal(config, home, source).map_err(failed)? {
                return Err(StartError(line));
            }
            kept = replace_metadata(home, source, unique).map_err(failed)?;
        }
        for dir in config.log_dirs.iter().filter(|_| self.partitions.is_some()) {
            let stored = HistoryFile::load(&**disk, dir).and_then(|file| {
                HistoryFile { rejoin: self.partitions, ..file }.store(&**disk, dir)
            });
            stored.map_err(at(dir)).map_err(failed)?;
        }
        Ok(kept)
    }
}

fn refusal(
    config: &BrokerConfig,
    home: &LogDirectory,
    source: &RejoinMetadata,
) -> Result<Option<String>, StorageError> {
    let RejoinMetadata::Copy(from) = source else {
        let is_only = config.roles.controller && config.quorum.voters.len() == 1;
        let line = "this node is the only controller, so it has no other to fetch the metadata from: name a copy";
        return Ok((is_only || config.is_alone()).then(|| line.to_owned()));
    };
    let (disk, shown) = (&**home.disk(), from.display());
    let files = disk.list(from).map_err(at(from))?;
    let has_records = |name: &str| {
        let is_filled = || disk.len(&from.join(name)).is_ok_and(|len| len > 0);
        (name.ends_with(".log") || name.ends_with(".checkpoint")) && is_filled()
    };
    let id = disk.read(&from.join("partition.metadata")).unwrap_or_default();
    let is_metadata = String::from_utf8_lossy(&id).contains(&Uuid::METADATA_TOPIC.to_string());
    if !is_metadata || !files.iter().any(|file| has_records(&file.name)) {
        return Ok(Some(format!(
            "{shown} has no metadata: name a copy of the directory {CLUSTER_METADATA_TOPIC}-0"
        )));
    }
    let theirs = HistoryFile::load(disk, from).map_err(at(from))?.cluster_id;
    let own = home.meta_properties()?.map(|meta| meta.cluster_id);
    let other = own.filter(|own| !theirs.is_empty() && *own != theirs);
    Ok(other.map(|own| format!("{shown} belongs to cluster {theirs}, and this node to {own}")))
}

fn replace_metadata(
    home: &LogDirectory,
    source: &RejoinMetadata,
    unique: Uuid,
) -> Result<Option<PathBuf>, StorageError> {
    let (disk, name) = (&**home.disk(), TopicPartition::new(CLUSTER_METADATA_TOPIC, 0));
    let draft = home.draft_dir(&name, unique);
    if let RejoinMetadata::Copy(from) = source {
        copy_log(disk, from, &draft).map_err(at(&draft))?;
        // The node of the copy may have crashed, so the next start must check the end of the log.
        home.begin_use()?;
    }
    let mut recovery_points = home.checkpoint(Checkpoint::RecoveryPoint)?;
    if recovery_points.remove(&name).is_some() {
        home.store_checkpoint(Checkpoint::RecoveryPoint, &recovery_points)?;
    }
    let has_own = disk.exists(&home.partition_dir(&name));
    let kept = has_own.then(|| home.rename_stray(&name, unique)).transpose()?;
    if matches!(source, RejoinMetadata::Copy(_)) {
        home.put_in_place(&draft, &name)?;
    }
    Ok(kept)
}

/// The vote of the other node stays behind.
fn copy_log(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.create_dir_all(to)?;
    let mut piece = vec![0; PIECE_LEN];
    for file in disk.list(from)? {
        if file.is_dir || file.name.starts_with("quorum-state") {
            continue;
        }
        let source = disk.open(&from.join(&file.name), OpenMode::Read)?;
        let target = disk.open(&to.join(&file.name), OpenMode::Create)?;
        let mut position = 0;
        while let count @ 1.. = source.read_at(&mut piece, position)? {
            target.write_all_at(&piece[..count], position)?;
            position += count as u64;
        }
        target.sync_data()?;
    }
    disk.sync_dir(to)
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> StorageError {
    move |source| StorageError::Disk { path: path.to_owned(), source }
}

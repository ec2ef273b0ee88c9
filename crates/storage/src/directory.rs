//! One entry of `log.dirs`: its lock, its identity, its checkpoints, its partitions.
//!
//! The server owns it, and the partitions' logs do not know it. A disk error takes it offline until
//! the next start: [`LogDirectory::set_offline`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_env::disk::Space;
use kalda_env::{Disk, DiskFile};
use kalda_model::{BrokerEpoch, Offset, TopicPartition, Uuid};

use crate::checkpoint::{read_offsets, rescue_offsets, write_offsets};
use crate::error::StorageError;
use crate::log::BULK_LEN_MIN;
use crate::names;

mod clean_shutdown;
mod inspection;
mod meta_properties;
mod strays;

pub use inspection::{Inspection, inspect};
pub use meta_properties::{MalformedMeta, MetaProperties};
pub use strays::Stray;

const LOCK: &str = ".lock";
const META_PROPERTIES: &str = "meta.properties";
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// The suffix of a deleted partition's directory until it is removed.
const DELETE_SUFFIX: &str = "-delete";
/// The suffix of a replica that is being moved to another log directory.
const FUTURE_SUFFIX: &str = "-future";
/// The suffix of a replica whose topic does not exist any more.
const STRAY_SUFFIX: &str = "-stray";
/// The maximum length of a directory name.
const NAME_LEN_MAX: usize = 255;

/// The offset checkpoints of a log directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Checkpoint {
    /// The offset below which each log is durable.
    RecoveryPoint,
    /// The high watermarks.
    HighWatermark,
    /// The log start offsets, where they differ from the first segment's base offset.
    LogStart,
    /// The offset up to which each log is compacted.
    Cleaner,
}

impl Checkpoint {
    /// The file name.
    #[must_use]
    pub fn file_name(self) -> &'static str {
        match self {
            Self::RecoveryPoint => "recovery-point-offset-checkpoint",
            Self::HighWatermark => "replication-offset-checkpoint",
            Self::LogStart => "log-start-offset-checkpoint",
            Self::Cleaner => "cleaner-offset-checkpoint",
        }
    }
}

/// A locked log directory.
#[derive(Debug)]
pub struct LogDirectory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Keeps the directory locked. `None` if it could not be opened.
    _lock: Option<Arc<dyn DiskFile>>,
    is_offline: AtomicBool,
}

/// The partition directories in a log directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Partitions {
    /// The partitions, sorted.
    pub present: Vec<TopicPartition>,
    /// Directories of deleted partitions, still to be removed.
    pub deleted: Vec<PathBuf>,
    /// Directories of stray replicas and of replicas that were being moved.
    pub set_aside: Vec<PathBuf>,
}

impl LogDirectory {
    /// Creates the directory if necessary, and locks it.
    ///
    /// # Errors
    /// The disk failed, or another process holds the lock.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, StorageError> {
        disk.create_dir_all(path).map_err(StorageError::disk(path))?;
        let lock_path = path.join(LOCK);
        let lock = disk.lock(&lock_path).map_err(StorageError::disk(&lock_path))?;
        let lock = lock.ok_or_else(|| StorageError::Locked { path: path.to_owned() })?;
        let is_offline = AtomicBool::new(false);
        Ok(Self { disk, path: path.to_owned(), _lock: Some(lock), is_offline })
    }

    /// A directory that could not be opened. It is offline.
    #[must_use]
    pub fn failed(disk: Arc<dyn Disk>, path: &Path) -> Self {
        Self { disk, path: path.to_owned(), _lock: None, is_offline: AtomicBool::new(true) }
    }

    /// The path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The disk that contains it.
    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Whether a disk error took it offline.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.is_offline.load(Ordering::Acquire)
    }

    /// Takes the directory offline. Returns whether it was online.
    pub fn set_offline(&self) -> bool {
        !self.is_offline.swap(true, Ordering::AcqRel)
    }

    /// The total and the usable space of its file system.
    ///
    /// # Errors
    /// The disk failed.
    pub fn space(&self) -> Result<Space, StorageError> {
        self.disk.space(&self.path).map_err(StorageError::disk(&self.path))
    }

    /// Reads `meta.properties`. `None` if the directory was never formatted.
    ///
    /// # Errors
    /// The disk failed, or the file is damaged.
    pub fn meta_properties(&self) -> Result<Option<MetaProperties>, StorageError> {
        let Some(bytes) = self.read(META_PROPERTIES)? else { return Ok(None) };
        let text = String::from_utf8(bytes).map_err(|_| {
            StorageError::corrupt(self.path.join(META_PROPERTIES), "it is not text")
        })?;
        let parsed = MetaProperties::parse(&text).map_err(|error| {
            StorageError::corrupt(self.path.join(META_PROPERTIES), error.to_string())
        })?;
        Ok(Some(parsed))
    }

    /// Writes `meta.properties` durably.
    ///
    /// # Errors
    /// The disk failed.
    pub fn store_meta_properties(&self, meta: &MetaProperties) -> Result<(), StorageError> {
        self.replace(META_PROPERTIES, &meta.to_text())
    }

    /// The broker epoch of the last shutdown if it was clean; otherwise `None`.
    ///
    /// # Errors
    /// The disk failed.
    pub fn clean_shutdown(&self) -> Result<Option<BrokerEpoch>, StorageError> {
        let content = self.read(CLEAN_SHUTDOWN)?;
        Ok(content.map(|bytes| clean_shutdown::parse(&String::from_utf8_lossy(&bytes))))
    }

    /// Removes the marker of the clean shutdown durably. Call it directly before the first write to
    /// any log, so that an aborted start does not cause a recovery.
    ///
    /// # Errors
    /// The disk failed.
    pub fn begin_use(&self) -> Result<(), StorageError> {
        let path = self.path.join(CLEAN_SHUTDOWN);
        if !self.disk.exists(&path) {
            return Ok(());
        }
        self.disk.remove_file(&path).map_err(StorageError::disk(&path))?;
        self.disk.sync_dir(&self.path).map_err(StorageError::disk(&self.path))
    }

    /// After a crash, syncs the whole file system if that is faster than syncing this number of
    /// logs one by one. Returns whether it did.
    ///
    /// # Errors
    /// The disk failed.
    pub fn sync_after_crash(&self, logs: usize) -> Result<bool, StorageError> {
        if logs < BULK_LEN_MIN || !self.disk.can_sync_filesystem(&self.path) {
            return Ok(false);
        }
        self.disk.sync_filesystem(&self.path).map_err(StorageError::disk(&self.path))?;
        Ok(true)
    }

    /// Marks the shutdown as clean. Call it after all logs are closed and all checkpoints are
    /// written.
    ///
    /// # Errors
    /// The disk failed.
    pub fn mark_clean_shutdown(&self, epoch: BrokerEpoch) -> Result<(), StorageError> {
        self.replace(CLEAN_SHUTDOWN, &clean_shutdown::to_text(epoch))
    }

    /// Reads a checkpoint. Empty if the file does not exist. If it is damaged, the lines that can be
    /// read count: opening a log restores the rest from the records.
    ///
    /// # Errors
    /// The disk failed.
    pub fn checkpoint(
        &self,
        which: Checkpoint,
    ) -> Result<BTreeMap<TopicPartition, Offset>, StorageError> {
        let bytes = self.read(which.file_name())?.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let entries = read_offsets(&text).unwrap_or_else(|error| {
            let path = self.path.join(which.file_name());
            tracing::warn!("{} is damaged: {error}; the other lines are used", path.display());
            rescue_offsets(&text)
        });
        Ok(entries.into_iter().collect())
    }

    /// Writes a checkpoint durably.
    ///
    /// # Errors
    /// The disk failed.
    pub fn store_checkpoint(
        &self,
        which: Checkpoint,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), StorageError> {
        let text = write_offsets(offsets.iter().map(|(partition, offset)| (partition, *offset)));
        self.replace(which.file_name(), &text)
    }

    /// The directory of a partition.
    #[must_use]
    pub fn partition_dir(&self, partition: &TopicPartition) -> PathBuf {
        self.path.join(partition.to_string())
    }

    /// Whether the directory of a partition exists and contains records.
    ///
    /// # Errors
    /// The disk failed.
    pub fn has_records(&self, partition: &TopicPartition) -> Result<bool, StorageError> {
        let dir = self.partition_dir(partition);
        if !self.disk.exists(&dir) {
            return Ok(false);
        }
        let files = self.disk.list(&dir).map_err(StorageError::disk(&dir))?;
        let mut logs = files.iter().filter(|file| names::parse(&file.name, names::LOG).is_some());
        Ok(logs.any(|log| self.disk.len(&dir.join(&log.name)).is_ok_and(|len| len > 0)))
    }

    /// Lists the partitions. Other directories are ignored.
    ///
    /// # Errors
    /// The disk failed.
    pub fn partitions(&self) -> Result<Partitions, StorageError> {
        let mut found = Partitions::default();
        for entry in self.disk.list(&self.path).map_err(StorageError::disk(&self.path))? {
            let name = entry.name.as_str();
            if !entry.is_dir {
                continue;
            }
            if is_marked(name, DELETE_SUFFIX) {
                found.deleted.push(self.path.join(name));
            } else if is_marked(name, FUTURE_SUFFIX) || is_marked(name, STRAY_SUFFIX) {
                found.set_aside.push(self.path.join(name));
            } else if let Some(partition) = TopicPartition::from_directory_name(name) {
                found.present.push(partition);
            }
        }
        found.present.sort_unstable();
        found.deleted.sort_unstable();
        found.set_aside.sort_unstable();
        Ok(found)
    }

    /// Renames a partition's directory to `<topic>-<partition>.<unique>-delete` durably, so that
    /// the topic can be created again at once. Readers can continue with their open files. Call
    /// [`crate::Log::on_deleted`] first. Returns the new path.
    ///
    /// # Errors
    /// The disk failed.
    pub fn rename_for_delete(
        &self,
        partition: &TopicPartition,
        unique: Uuid,
    ) -> Result<PathBuf, StorageError> {
        let to = self.mark_deleted(partition, unique)?;
        self.disk.sync_dir(&self.path).map_err(StorageError::disk(&self.path))?;
        Ok(to)
    }

    /// The same for all directories of a topic, with one sync.
    ///
    /// # Errors
    /// The disk failed.
    pub fn rename_topic_for_delete(
        &self,
        topic: &str,
        unique: Uuid,
    ) -> Result<Vec<PathBuf>, StorageError> {
        let own = self.partitions()?.present.into_iter().filter(|it| &*it.topic == topic);
        let paths = own.map(|it| self.mark_deleted(&it, unique)).collect();
        self.disk.sync_dir(&self.path).map_err(StorageError::disk(&self.path))?;
        paths
    }

    fn mark_deleted(
        &self,
        partition: &TopicPartition,
        unique: Uuid,
    ) -> Result<PathBuf, StorageError> {
        let from = self.partition_dir(partition);
        let to = self.path.join(marked_name(partition, unique, DELETE_SUFFIX));
        // An operator may have removed it.
        unless_gone(self.disk.rename(&from, &to)).map_err(StorageError::disk(&from))?;
        Ok(to)
    }

    /// Renames the directory of a replica that the metadata does not contain to
    /// `<topic>-<partition>.<unique>-stray`, so that an operator can decide what to do. Returns the
    /// new path.
    ///
    /// # Errors
    /// The disk failed.
    pub fn rename_stray(
        &self,
        partition: &TopicPartition,
        unique: Uuid,
    ) -> Result<PathBuf, StorageError> {
        let from = self.partition_dir(partition);
        let to = self.path.join(marked_name(partition, unique, STRAY_SUFFIX));
        self.disk.rename(&from, &to).map_err(StorageError::disk(&from))?;
        self.disk.sync_dir(&self.path).map_err(StorageError::disk(&self.path))?;
        Ok(to)
    }

    /// Gives a partition's directory the name of another one durably, unless it has that already. A
    /// directory that is in the way is set aside like a stray one.
    ///
    /// # Errors
    /// The disk failed.
    pub fn rename_to_other_topic(
        &self,
        from: &TopicPartition,
        to: &TopicPartition,
        unique: Uuid,
    ) -> Result<(), StorageError> {
        let exists = |path: &Path| match self.disk.list(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
            listed => listed.map(|_| true).map_err(StorageError::disk(path)),
        };
        let (old, new) = (self.partition_dir(from), self.partition_dir(to));
        if exists(&old)? {
            if exists(&new)? {
                self.rename_stray(to, unique)?;
            }
            self.disk.rename(&old, &new).map_err(StorageError::disk(&old))?;
        }
        self.disk.sync_dir(&self.path).map_err(StorageError::disk(&self.path))
    }

    /// A directory in which a log is prepared. The next start removes it, unless [`Self::put_in_place`] was called.
    #[must_use]
    pub fn draft_dir(&self, partition: &TopicPartition, unique: Uuid) -> PathBuf {
        self.path.join(marked_name(partition, unique, DELETE_SUFFIX))
    }

    /// Makes a draft the directory of its partition, durably.
    ///
    /// # Errors
    /// The disk failed.
    pub fn put_in_place(
        &self,
        draft: &Path,
        partition: &TopicPartition,
    ) -> Result<(), StorageError> {
        self.disk
            .rename(draft, &self.partition_dir(partition))
            .map_err(StorageError::disk(draft))?;
        self.disk.sync_dir(&self.path).map_err(StorageError::disk(&self.path))
    }

    /// The directory for the copy of a partition that is being moved here:
    /// `<topic>-<partition>.<unique>-future`.
    #[must_use]
    pub fn future_dir(&self, partition: &TopicPartition, unique: Uuid) -> PathBuf {
        self.path.join(marked_name(partition, unique, FUTURE_SUFFIX))
    }

    /// Removes a directory that [`LogDirectory::rename_for_delete`] returned, if it still exists.
    ///
    /// # Errors
    /// The disk failed.
    ///
    /// # Panics
    /// The path is not such a directory. The check protects logs from a bug in the caller.
    pub fn remove_deleted(&self, path: &Path) -> Result<(), StorageError> {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        assert!(
            path.parent() == Some(&*self.path) && is_marked(name, DELETE_SUFFIX),
            "only the directories of deleted partitions are removed"
        );
        unless_gone(self.disk.remove_dir_all(path)).map_err(StorageError::disk(path))
    }

    /// Makes the renames of these files of one log durable, so that no power failure brings their segments back.
    ///
    /// # Errors
    /// The disk failed.
    pub fn sync_renames(&self, files: &[PathBuf]) -> Result<(), StorageError> {
        let Some(dir) = files.first().and_then(|file| file.parent()) else { return Ok(()) };
        unless_gone(self.disk.sync_dir(dir)).map_err(StorageError::disk(dir))
    }

    /// Removes a file that [`crate::Log::take_due_files`] returned.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_due_file(&self, path: &Path) -> Result<(), StorageError> {
        unless_gone(self.disk.remove_file(path)).map_err(StorageError::disk(path))
    }

    /// Whether the directory itself exists. If its disk was removed, it does not.
    #[must_use]
    pub fn is_there(&self) -> bool {
        [LOCK, META_PROPERTIES].iter().any(|name| self.disk.exists(&self.path.join(name)))
    }

    /// Reads a small file; `None` if it does not exist.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let path = self.path.join(name);
        match self.disk.read(&path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::Disk { path, source: error }),
        }
    }

    fn replace(&self, name: &str, content: &str) -> Result<(), StorageError> {
        let path = self.path.join(name);
        self.disk.replace(&path, content.as_bytes()).map_err(StorageError::disk(&path))
    }
}

/// The partition and the unique part in the name of a deleted directory. A long name of a topic is cut.
#[must_use]
pub fn parse_deleted(path: &Path) -> Option<(TopicPartition, Uuid)> {
    let (name, unique) =
        path.file_name()?.to_str()?.strip_suffix(DELETE_SUFFIX)?.rsplit_once('.')?;
    Some((TopicPartition::from_directory_name(name)?, Uuid(u128::from_str_radix(unique, 16).ok()?)))
}

/// The result of a removal. A file that does not exist is removed.
fn unless_gone(removed: std::io::Result<()>) -> std::io::Result<()> {
    match removed {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Whether `name` is `<topic>-<partition>.<32 hex digits><suffix>`.
fn is_marked(name: &str, suffix: &str) -> bool {
    let unique = name.strip_suffix(suffix).and_then(|rest| rest.rsplit_once('.'));
    unique.is_some_and(|(rest, unique)| {
        unique.len() == 32
            && unique.bytes().all(|byte| byte.is_ascii_hexdigit())
            && rest.rsplit_once('-').is_some_and(|(_, index)| index.parse::<u32>().is_ok())
    })
}

/// The name of a renamed partition directory. A long topic name is shortened to fit.
fn marked_name(partition: &TopicPartition, unique: Uuid, suffix: &str) -> String {
    let tail = format!("-{}.{:032x}{suffix}", partition.partition, unique.0);
    let topic = &partition.topic[..partition.topic.len().min(NAME_LEN_MAX - tail.len())];
    format!("{topic}{tail}")
}

#[cfg(test)]
mod tests;

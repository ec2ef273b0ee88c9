//! A log directory of this broker: its state, its partitions and its flusher.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use kalda_env::disk::Space;
use kalda_env::{Clock, Disk, LogLimit, Shortage, Threads};
use kalda_metrics::{Counter, Durations};
use kalda_model::{
    BrokerEpoch, CLUSTER_METADATA_TOPIC, DirectoryId, MonotonicMs, Offset, TopicPartition,
};
use kalda_protocol::ErrorCode;
use kalda_storage::{Blame, Checkpoint, Flusher, Journal, LogDirectory, StorageError};
use parking_lot::Mutex;

use crate::hosted::HostedPartition;
use crate::roller::Roller;
use crate::room::{DiskPlan, Room};

/// One entry of `log.dirs`.
pub struct DataDirectory {
    /// The files that belong to no partition, and the paths of the partitions.
    pub storage: LogDirectory,
    /// The id in its `meta.properties`.
    pub id: DirectoryId,
    /// Syncs the logs in this directory.
    pub flusher: Flusher,
    /// Makes their small appends durable together.
    pub journal: Arc<Journal>,
    /// Locked while the offsets of the partitions are collected and written to a checkpoint.
    /// Contains the high watermarks of the last checkpoint.
    pub checkpoints: Mutex<BTreeMap<TopicPartition, Offset>>,
    /// The absolute path of the directory, as clients see it.
    shown_path: String,
    on_offline: OnOffline,
    /// Partitions in page-cache mode with records that are not flushed.
    relaxed: Mutex<Vec<Weak<HostedPartition>>>,
    /// Directories of deleted partitions, and when to remove them.
    deleted: Mutex<Vec<(MonotonicMs, PathBuf)>>,
    /// Whether a partition has files to remove later.
    has_removals: AtomicBool,
    /// Whether a follower has moved its log start offset since the last checkpoint.
    has_unsaved_start: AtomicBool,
    /// Whether the checkpoints may name deleted partitions.
    has_outdated_names: AtomicBool,
    /// Whether a flush has begun since the disk was last measured.
    is_used: AtomicBool,
    is_cordoned: AtomicBool,
    /// The room and the plan at the last look.
    room: Mutex<(Room, DiskPlan)>,
    /// Bytes that were deleted before the retention of their topics.
    pub early_deleted: Counter,
    /// Set if the metadata log is in this directory.
    metadata_flushed: OnceLock<MetadataFlushed>,
    /// The broker epoch of the previous run, if it closed the directory cleanly.
    clean_epoch: Option<BrokerEpoch>,
    /// Whether the logs of all partitions in the directory are open. Until then, the state that the
    /// previous run left for the others must be kept: their checkpoints, and whether the shutdown
    /// was clean.
    is_loaded: AtomicBool,
    shortages: Shortages,
    pub(crate) roller: Arc<Roller>,
    /// Each [`crate::hosted::EvictedPage`] of its logs has a clone.
    pub(crate) missing_pages: Arc<()>,
    /// How long the syncs of its logs took.
    pub flushes: Durations,
    pub(crate) clock: Arc<dyn Clock>,
    threads: Arc<dyn Threads>,
    shared: Arc<Shared>,
}

/// Called once, with a line for the operator.
pub type OnOffline = Arc<dyn Fn(&DataDirectory, String) + Send + Sync>;

/// Returns the offset below which the metadata log is durable.
pub type MetadataFlushed = Box<dyn Fn() -> Offset + Send + Sync>;

/// The parts of a new [`DataDirectory`].
pub struct DirectoryParts {
    /// The disk that the flusher syncs.
    pub disk: Arc<dyn Disk>,
    /// Starts the flusher.
    pub threads: Arc<dyn Threads>,
    /// Tells how long ago a write failed.
    pub clock: Arc<dyn Clock>,
    /// The open and locked directory.
    pub storage: LogDirectory,
    /// Its journal.
    pub journal: Arc<Journal>,
    /// The id in its `meta.properties`.
    pub id: DirectoryId,
    /// The broker epoch of the previous run, if it closed the directory cleanly.
    pub clean_epoch: Option<BrokerEpoch>,
    /// Called when the directory goes offline.
    pub on_offline: OnOffline,
}

/// Resource shortages. They end without a restart.
#[derive(Debug, Default)]
struct Shortages {
    /// When a write failed last because the disk was full.
    full_ms: Mutex<Option<MonotonicMs>>,
    log_limit: LogLimit,
}

/// For how long a disk counts as full after a failed write.
const FULL_MS: i64 = 5_000;

/// What the flusher's thread needs when the disk fails.
#[derive(Debug, Default)]
struct Shared {
    /// The partitions to close.
    hosted: Mutex<Vec<Weak<HostedPartition>>>,
    directory: OnceLock<Weak<DataDirectory>>,
}

impl fmt::Debug for DataDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DataDirectory").field(&self.shown_path).finish()
    }
}

impl DataDirectory {
    /// Takes an open directory and starts its flusher.
    pub fn start(parts: DirectoryParts) -> std::io::Result<Arc<Self>> {
        let DirectoryParts { disk, threads, storage, .. } = parts;
        let shared = Arc::new(Shared::default());
        let for_flusher = Arc::clone(&shared);
        let clock = Arc::clone(&parts.clock);
        let flusher =
            Flusher::start(disk, storage.path(), Arc::clone(&threads), clock, move |error| {
                if let Some(directory) = for_flusher.directory.get().and_then(Weak::upgrade) {
                    directory.fail(error);
                }
            })?;
        flusher.start_journal(Arc::clone(&parts.journal))?;
        let shown_path = std::path::absolute(storage.path()).map_or_else(
            |_| storage.path().display().to_string(),
            |path| path.display().to_string(),
        );
        let directory = Arc::new(Self {
            storage,
            id: parts.id,
            flusher,
            journal: parts.journal,
            checkpoints: Mutex::default(),
            shown_path,
            on_offline: parts.on_offline,
            relaxed: Mutex::default(),
            deleted: Mutex::default(),
            has_removals: AtomicBool::new(false),
            has_unsaved_start: AtomicBool::new(false),
            // The previous run may have left some.
            has_outdated_names: AtomicBool::new(true),
            is_used: AtomicBool::new(false),
            is_cordoned: AtomicBool::new(false),
            room: Mutex::default(),
            early_deleted: Counter::default(),
            metadata_flushed: OnceLock::new(),
            clean_epoch: parts.clean_epoch,
            is_loaded: AtomicBool::new(false),
            shortages: Shortages::default(),
            missing_pages: Arc::default(),
            roller: Roller::new(Arc::clone(&parts.clock), Arc::clone(&threads)),
            flushes: Durations::default(),
            clock: parts.clock,
            threads,
            shared,
        });
        let _set_once = directory.shared.directory.set(Arc::downgrade(&directory));
        Ok(directory)
    }

    /// Called if the metadata log is in this directory.
    pub fn set_metadata_flushed(&self, flushed: MetadataFlushed) {
        let _set_once = self.metadata_flushed.set(flushed);
    }

    /// The offset below which the metadata log is durable, if it is in this directory.
    pub fn metadata_flushed(&self) -> Option<Offset> {
        self.metadata_flushed.get().map(|flushed| flushed())
    }

    /// All partitions in the directory are open or were quarantined.
    pub fn set_loaded(&self) {
        self.is_loaded.store(true, Ordering::Release);
        self.journal.on_loaded();
    }

    /// The number of partitions of the previous run that are not open yet.
    pub fn unopened_partitions(&self) -> usize {
        let is_loaded = self.is_loaded.load(Ordering::Acquire);
        let found = (!is_loaded).then(|| self.storage.partitions().ok()).flatten();
        let is_topic = |name: &&TopicPartition| &*name.topic != CLUSTER_METADATA_TOPIC;
        found.map_or(0, |found| found.present.iter().filter(is_topic).count())
    }

    /// The previous run's checkpoint, while some partitions are not open yet. Empty after that.
    pub fn previous_checkpoint(
        &self,
        which: Checkpoint,
    ) -> Result<BTreeMap<TopicPartition, Offset>, StorageError> {
        match self.is_loaded.load(Ordering::Acquire) {
            true => Ok(BTreeMap::new()),
            false => self.storage.checkpoint(which),
        }
    }

    /// Marks the shutdown as clean. If this run never opened all partitions, the directory keeps
    /// the state of the previous run. A journal that could not be removed must be replayed, so it
    /// prevents the mark.
    pub fn mark_clean_shutdown(&self, epoch: BrokerEpoch) -> Result<(), StorageError> {
        let epoch = match self.is_loaded.load(Ordering::Acquire) {
            true => Some(epoch),
            false => self.clean_epoch,
        };
        let epoch = epoch.filter(|_| self.journal.is_removed());
        epoch.map_or(Ok(()), |epoch| self.storage.mark_clean_shutdown(epoch))
    }

    /// Whether the directory gets no new replicas (`cordoned.log.dirs`).
    pub fn is_cordoned(&self) -> bool {
        self.is_cordoned.load(Ordering::Relaxed)
    }

    /// Applies `cordoned.log.dirs`. Returns whether the directory has changed.
    pub fn set_cordoned(&self, is_cordoned: bool) -> bool {
        self.is_cordoned.swap(is_cordoned, Ordering::Relaxed) != is_cordoned
    }

    /// How much room its disk has. There may be more than at the last look.
    pub fn room(&self) -> Room {
        match self.last_room() {
            Room::Enough => Room::Enough,
            last => self.plan().room(last, false).min(last),
        }
    }

    /// The plan for the present free space.
    pub fn plan(&self) -> DiskPlan {
        let (_, last) = *self.room.lock();
        let now = |Space { total, usable, inodes }| DiskPlan { total, usable, inodes, ..last };
        self.storage.space().map_or(last, now)
    }

    /// The room at the last look.
    pub fn last_room(&self) -> Room {
        self.room.lock().0
    }

    /// Takes a look at the free space. Returns the room before and now.
    pub fn look_at_room(&self, plan: DiskPlan) -> (Room, Room) {
        self.journal.on_space(plan.usable, plan.min);
        let mut last = self.room.lock();
        let before = last.0;
        *last = (plan.room(before, self.is_full()), plan);
        (before, last.0)
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        self.storage.path()
    }

    /// The absolute path, as clients see it.
    pub fn shown_path(&self) -> &str {
        &self.shown_path
    }

    /// Adds a partition to this directory.
    pub fn add(&self, partition: &Arc<HostedPartition>) {
        self.shared.hosted.lock().push(Arc::downgrade(partition));
    }

    /// The partitions in this directory.
    pub fn hosted(&self) -> Vec<Arc<HostedPartition>> {
        self.shared.hosted()
    }

    /// Removes a partition that moved to another directory.
    pub fn remove(&self, partition: &Arc<HostedPartition>) {
        let is_other = |other: &Weak<HostedPartition>| other.as_ptr() != Arc::as_ptr(partition);
        self.shared.hosted.lock().retain(is_other);
    }

    /// Adds a partition in page-cache mode that must be flushed within `flush.ms`.
    pub fn add_relaxed(&self, partition: &Arc<HostedPartition>) {
        self.relaxed.lock().push(Arc::downgrade(partition));
    }

    /// Takes the partitions in page-cache mode that must be flushed.
    pub fn take_relaxed(&self) -> Vec<Arc<HostedPartition>> {
        let taken = std::mem::take(&mut *self.relaxed.lock());
        taken.iter().filter_map(Weak::upgrade).collect()
    }

    /// Notes that a partition has files to remove later.
    pub fn note_removal(&self) {
        self.has_removals.store(true, Ordering::Release);
    }

    pub(crate) fn note_use(&self) {
        self.is_used.store(true, Ordering::Relaxed);
    }

    /// Whether a flush has begun since the last call.
    pub fn take_use(&self) -> bool {
        self.is_used.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn note_unsaved_start(&self) {
        self.has_unsaved_start.store(true, Ordering::Release);
    }

    /// Whether a follower waits for the checkpoint of log start offsets. Clears the note.
    pub fn take_unsaved_start(&self) -> bool {
        self.has_unsaved_start.load(Ordering::Relaxed)
            && self.has_unsaved_start.swap(false, Ordering::AcqRel)
    }

    /// Whether a partition has files to remove. Clears the note.
    pub fn take_removal_note(&self) -> bool {
        self.has_removals.swap(false, Ordering::AcqRel)
    }

    /// Notes that the checkpoints may name deleted partitions.
    pub fn note_outdated_names(&self) {
        self.has_outdated_names.store(true, Ordering::Release);
    }

    /// Whether the checkpoints may name deleted partitions. Clears the note.
    pub fn take_outdated_names(&self) -> bool {
        self.has_outdated_names.swap(false, Ordering::AcqRel)
    }

    /// The time for intervals.
    pub(crate) fn now_ms(&self) -> MonotonicMs {
        self.clock.monotonic_ms()
    }

    /// Adds the directory of a deleted partition, to be removed at `due_ms`.
    pub fn add_deleted(&self, path: PathBuf, due_ms: MonotonicMs) {
        self.deleted.lock().push((due_ms, path));
    }

    /// Leaves out the directories that this run has marked as deleted.
    pub fn without_deleted(&self, mut paths: Vec<PathBuf>) -> Vec<PathBuf> {
        let deleted = self.deleted.lock();
        paths.retain(|path| !deleted.iter().any(|(_, deleted)| deleted == path));
        paths
    }

    /// Takes the directories that are due for removal.
    pub fn take_deleted_before(&self, now_ms: MonotonicMs) -> Vec<PathBuf> {
        let mut deleted = self.deleted.lock();
        let due = deleted.extract_if(.., |(due_ms, _)| *due_ms <= now_ms);
        due.map(|(_, path)| path).collect()
    }

    /// The number of partitions in this directory.
    pub fn partition_count(&self) -> usize {
        self.shared.hosted.lock().len()
    }

    /// Handles an error of the files. After a shortage of resources, clients retry. If single files
    /// are damaged or missing, the others are served. After an error of the disk, the directory goes
    /// offline.
    pub fn fail(&self, error: &StorageError) {
        match error.blame() {
            Blame::Shortage(shortage) => {
                if shortage == Shortage::Space {
                    *self.shortages.full_ms.lock() = Some(self.clock.monotonic_ms());
                }
                self.log_shortage(shortage, error);
            }
            Blame::Files if self.storage.is_there() => {
                tracing::error!("log directory {} stays online after: {error}", self.shown_path);
            }
            Blame::Files | Blame::Disk => self.give_up(error),
        }
    }

    /// Whether a write failed a moment ago because the disk is full.
    pub fn is_full(&self) -> bool {
        let full_ms = *self.shortages.full_ms.lock();
        full_ms.is_some_and(|full_ms| self.clock.monotonic_ms() - full_ms < FULL_MS)
    }

    fn log_shortage(&self, shortage: Shortage, error: &StorageError) {
        let Some(left_out) = self.shortages.log_limit.due(self.clock.monotonic_ms()) else {
            return;
        };
        let lacks_inodes = shortage == Shortage::Space && self.plan().scarce_inodes().is_some();
        let lacking = if lacks_inodes { "inodes".to_owned() } else { shortage.to_string() };
        let remedy = match shortage {
            Shortage::Descriptors => {
                "raise the limit of open files of the broker (`ulimit -n`, LimitNOFILE)"
            }
            Shortage::Space if lacks_inodes => {
                "delete topics or other files on its file system; new files wait until then"
            }
            Shortage::Space => "free space on its file system; writes wait until there is some",
            Shortage::Memory | Shortage::Other => "the broker will retry",
        };
        tracing::warn!(
            "log directory {} is short of {lacking}: {error}; {remedy} ({left_out} more since the last such line)",
            self.shown_path
        );
    }

    /// Takes the directory offline and logs why, once. For errors while the broker runs, use
    /// [`DataDirectory::fail`], which first finds out whether that is necessary.
    pub fn give_up(&self, error: &StorageError) {
        if !self.storage.set_offline() {
            return;
        }
        self.flusher.refuse(self.path());
        let line = format!(
            "log directory {} goes offline: {error}. Free or repair the disk, then restart the broker",
            self.shown_path
        );
        (self.on_offline)(self, line);
        let partitions = self.shared.hosted();
        // Closing a partition takes its lock, which the caller may hold. So another thread does it.
        let retire = move || {
            for partition in partitions {
                partition.retire(ErrorCode::KafkaStorageError);
            }
        };
        let spawned = self.threads.run("kalda-offline", Box::new(retire));
        if let Err(error) = spawned {
            tracing::error!(%error, "cannot start a thread to close the partitions of the failed directory");
        }
    }
}

impl Shared {
    fn hosted(&self) -> Vec<Arc<HostedPartition>> {
        self.hosted.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

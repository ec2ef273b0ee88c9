//! The thread for periodic work: retention, rolling by age, removing deleted files, checkpoints,
//! and flushes in page-cache mode. All of this waits for the disk, and removing a large file can
//! take more than 0.1 s.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kalda_env::{Ended, Next, Worker};
use kalda_model::Offset;
use kalda_model::{MonotonicMs, WallMs};
use kalda_partitions::hosted::{HostedPartition, retention_end};
use kalda_partitions::{Claim, DataDirectory};
use kalda_protocol::ErrorCode;
use kalda_storage::Checkpoint;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::node::Node;
use crate::node::{checkpoints, heap};
use crate::replicas::scrub::Scrub;
use crate::replicas::{Replicas, space};

/// How often the thread checks whether work is due. It accesses partitions only if it is.
const TICK: Duration = Duration::from_secs(1);
/// How often the total size of the logs is compared with its limit, and retention runs on a nearly full disk.
const TOTAL_EVERY_MS: i64 = 5_000;
/// How often a node that is short of memory returns its free pages.
const HEAP_EVERY_MS: i64 = 2_000;
/// A smaller active segment whose records are all deleted waits for the next retention check.
const EMPTIED_BYTES_MIN: u64 = 1 << 20;

/// When each kind of work is due next, on the monotonic clock.
struct Due {
    retention_ms: MonotonicMs,
    checkpoint_ms: MonotonicMs,
    high_watermarks_ms: MonotonicMs,
    producers_ms: MonotonicMs,
    heap_ms: MonotonicMs,
    total_ms: MonotonicMs,
    scrub_ms: MonotonicMs,
    retry_ms: MonotonicMs,
}

/// The handle of the housekeeping thread.
#[derive(Debug, Default)]
pub(crate) struct Housekeeper {
    worker: Mutex<Option<Box<dyn Worker>>>,
    /// Requests that wait until the log start offsets are on disk.
    waiting: Mutex<Vec<oneshot::Sender<Unwritten>>>,
    /// Whether that write has failed. The thread then repeats it at its own pace, because a leader may wait for it.
    has_unwritten: AtomicBool,
}

/// The log directories whose checkpoint could not be written. A full one stays online.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unwritten(Vec<Arc<DataDirectory>>);

impl Unwritten {
    /// Fails for a partition in one of them. The client can repeat its request when retention has freed the space.
    pub(crate) fn check(&self, hosted: &HostedPartition) -> Result<(), ErrorCode> {
        let own = hosted.directory();
        match self.0.iter().any(|it| Arc::ptr_eq(it, &own)) {
            true => Err(ErrorCode::KafkaStorageError),
            false => Ok(()),
        }
    }
}

impl Housekeeper {
    /// Writes the current log start offsets to disk. Concurrent callers share the next write.
    pub(crate) async fn write_log_starts(&self, node: &Node) -> Unwritten {
        let written = self.request_log_starts();
        let outcome = tokio::select! {
            biased;
            written = written => written.ok(),
            () = node.stopping() => None,
        };
        // The thread may have ended.
        outcome.unwrap_or_else(|| Unwritten(node.directories.clone()))
    }

    /// Starts the same write for followers that have moved their start, and does not wait.
    pub(crate) fn save_followed_starts(&self, node: &Node) {
        if !self.has_unwritten.load(Ordering::Relaxed)
            && node.directories.iter().filter(|it| it.take_unsaved_start()).count() > 0
        {
            drop(self.request_log_starts());
        }
    }

    fn request_log_starts(&self) -> oneshot::Receiver<Unwritten> {
        let (sender, written) = oneshot::channel();
        self.waiting.lock().push(sender);
        self.wake();
        written
    }

    /// Begins the next round now.
    pub(crate) fn wake(&self) {
        if let Some(worker) = &*self.worker.lock() {
            worker.waker().wake();
        }
    }

    pub(super) fn serve_waiting(&self, node: &Node) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        if waiting.is_empty() {
            return;
        }
        let unwritten = self.save_starts(node);
        for written in waiting {
            // The request may have ended.
            let _gone = written.send(unwritten.clone());
        }
    }

    fn save_starts(&self, node: &Node) -> Unwritten {
        let unwritten = write_everywhere(node, Checkpoint::LogStart);
        self.has_unwritten.store(!unwritten.0.is_empty(), Ordering::Relaxed);
        unwritten
    }

    /// Stops the thread and waits for it. It must not overwrite the final checkpoints with older
    /// offsets.
    pub(crate) fn finish(&self) {
        let Some(worker) = self.worker.lock().take() else { return };
        worker.waker().wake();
        if worker.join() == Ended::Panicked {
            tracing::error!("the housekeeping panicked");
        }
    }

    fn has_ended(&self) -> bool {
        self.worker.lock().as_ref().is_some_and(|worker| worker.is_finished())
    }
}

/// Starts the thread and monitors it until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    // The first producers must not fill the disk.
    space::watch(&replicas);
    let mut rounds = Rounds::new(Arc::clone(&replicas));
    match replicas.node.threads.repeat("kalda-housekeeping", Box::new(move || rounds.pass())) {
        Ok(worker) => *replicas.housekeeper.worker.lock() = Some(worker),
        Err(error) => {
            return replicas
                .node
                .stop
                .ask(Some(format!("no thread for the housekeeping: {error}")));
        }
    }
    loop {
        tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            () = tokio::time::sleep(TICK) => {}
        }
        assert!(!replicas.housekeeper.has_ended(), "the housekeeping has panicked");
    }
}

/// The state of the thread.
struct Rounds {
    replicas: Arc<Replicas>,
    due: Due,
    scrub: Scrub,
    has_begun: bool,
}

impl Rounds {
    fn new(replicas: Arc<Replicas>) -> Self {
        let now_ms = replicas.node.clock.monotonic_ms();
        let settings = &replicas.node.config.settings.housekeeping;
        let due = Due {
            // A starting broker has more urgent work.
            retention_ms: now_ms + settings.first_delay_ms.min(settings.retention_interval_ms),
            checkpoint_ms: now_ms + settings.checkpoint_interval_ms,
            high_watermarks_ms: now_ms + settings.high_watermarks_interval_ms,
            heap_ms: now_ms,
            producers_ms: now_ms + settings.producers_interval_ms,
            total_ms: now_ms,
            scrub_ms: now_ms,
            retry_ms: now_ms,
        };
        Self { replicas, due, scrub: Scrub::new(now_ms), has_begun: false }
    }

    fn pass(&mut self) -> Next {
        let replicas = &self.replicas;
        if replicas.node.is_stopping() {
            return Next::Never;
        }
        replicas.housekeeper.serve_waiting(&replicas.node);
        let mut pause = TICK;
        if std::mem::replace(&mut self.has_begun, true) {
            tick(replicas, &mut self.due);
            // Requests wake this thread more often.
            let now_ms = replicas.node.clock.monotonic_ms();
            if now_ms >= self.due.scrub_ms {
                self.due.scrub_ms = now_ms + TICK;
                self.scrub.take_turn(replicas, now_ms);
            }
        } else {
            remove_deleted(replicas);
            // With a short `log.initial.task.delay.ms`, retention must have run before clients write old timestamps.
            let delay_ms = replicas.node.config.settings.housekeeping.first_delay_ms;
            pause = pause.min(Duration::from_millis(delay_ms.unsigned_abs()));
        }
        let left = self.due.high_watermarks_ms.after(replicas.node.clock.monotonic_ms());
        Next::After(pause.min(left))
    }
}

fn tick(replicas: &Arc<Replicas>, due: &mut Due) {
    let settings = &replicas.node.config.settings.housekeeping;
    let now_ms = replicas.node.clock.monotonic_ms();
    flush_relaxed(&replicas.node);
    space::watch(replicas);
    if now_ms >= due.retry_ms && replicas.housekeeper.has_unwritten.load(Ordering::Relaxed) {
        due.retry_ms = now_ms + TICK;
        replicas.housekeeper.save_starts(&replicas.node);
    }
    if now_ms >= due.total_ms {
        due.total_ms = now_ms + TOTAL_EVERY_MS;
        if space::is_any_tight(&replicas.node) {
            clean(replicas);
        }
        space::trim(replicas);
    }
    if now_ms >= due.retention_ms {
        due.retention_ms = now_ms + settings.retention_interval_ms;
        clean(replicas);
        space::keep_reserve(&replicas.node);
    }
    if now_ms >= due.checkpoint_ms {
        due.checkpoint_ms = now_ms + settings.checkpoint_interval_ms;
        for which in [Checkpoint::RecoveryPoint, Checkpoint::LogStart, Checkpoint::Cleaner] {
            write_everywhere(&replicas.node, which);
        }
    }
    if now_ms >= due.high_watermarks_ms {
        due.high_watermarks_ms = now_ms + settings.high_watermarks_interval_ms;
        write_everywhere(&replicas.node, Checkpoint::HighWatermark);
    }
    if now_ms >= due.producers_ms {
        due.producers_ms = now_ms + settings.producers_interval_ms;
        let now_ms = replicas.node.clock.wall_ms();
        for partition in replicas.partitions.all() {
            partition.expire_producers(now_ms);
        }
    }
    super::producer_state::watch(replicas);
    if now_ms >= due.heap_ms {
        due.heap_ms = now_ms + HEAP_EVERY_MS;
        // Returned pages cost time when they are needed again, so a node with room keeps them.
        let roomy_bytes = replicas.node.config.settings.memory.bytes() / 8;
        if heap::Resident::now().is_some_and(|resident| resident.anonymous > roomy_bytes) {
            heap::return_free_pages();
        }
    }
    remove_files(replicas);
}

fn write_everywhere(node: &Node, which: Checkpoint) -> Unwritten {
    let mut unwritten = Unwritten::default();
    for directory in &node.directories {
        if let Err(error) = checkpoints::write_checkpoint(directory, which) {
            directory.fail(&error);
            unwritten.0.push(Arc::clone(directory));
        }
    }
    unwritten
}

/// In page-cache mode: flushes records that are older than `flush.ms`.
fn flush_relaxed(node: &Node) {
    let now_ms = node.clock.monotonic_ms();
    for directory in &node.directories {
        for partition in directory.take_relaxed() {
            if partition.flush_if_due(now_ms).is_some() {
                directory.add_relaxed(&partition);
            }
        }
    }
}

/// Applies retention by time, size and start offset, and rolls old segments, in every partition.
fn clean(replicas: &Arc<Replicas>) {
    let now_ms = replicas.node.clock.wall_ms();
    for partition in replicas.partitions.all() {
        if replicas.node.is_stopping() {
            return;
        }
        let held = replicas.retention.spares_from(&replicas.node, &partition);
        let cleaned = partition.try_log(|log, state| {
            log.roll_if_needed(now_ms)?;
            if !log.config().cleanup_policy.delete && log.config().tiering.is_none() {
                // Compacted logs remove only the segments that DeleteRecords has made obsolete.
                return Ok(Vec::new());
            }
            // The local copy of a tiered segment may go, because the queue can read the other one.
            let is_tiered = log.config().tiering.is_some_and(|it| it.is_copying);
            let held = if is_tiered { Offset(i64::MAX) } else { held.max(log.log_start_offset()) };
            log.retain(now_ms, retention_end(log, state).min(held))
        });
        // Deleted partitions and those of failed directories are left out.
        let Ok(gone) = cleaned else { continue };
        for (segment, reason) in gone {
            tracing::info!(
                "deleted segment {} of {}-{} ({} bytes): {reason}",
                segment.base_offset,
                partition.topic,
                partition.index,
                segment.size
            );
        }
        partition.directory().note_removal();
    }
}

/// Removes files after `file.delete.delay.ms`, and the directories of deleted topics. On a nearly full
/// disk, it does not wait.
fn remove_files(replicas: &Arc<Replicas>) {
    for directory in
        replicas.node.directories.iter().filter(|directory| directory.take_removal_note())
    {
        for partition in directory.hosted() {
            let now_ms = replicas.node.clock.wall_ms();
            let _retried = partition.try_log(|log, _| match log.log_start_offset() {
                start if start == log.log_end_offset() => {
                    log.drop_deleted(EMPTIED_BYTES_MIN, now_ms)
                }
                _ => Ok(()),
            });
            remove_due_files(replicas, &partition);
        }
    }
    for directory in &replicas.node.directories {
        let may_wait = directory.room().allows(Claim::Delay);
        if !may_wait {
            replicas.kept.give_inodes(directory);
            replicas.kept.give_way(directory, 0);
        }
        let now_ms = if may_wait { replicas.node.clock.monotonic_ms() } else { MonotonicMs::NEVER };
        for path in directory.take_deleted_before(now_ms) {
            replicas.housekeeper.serve_waiting(&replicas.node);
            remove_directory(directory, &path);
        }
    }
    replicas.kept.remove_doomed(&replicas.node, |directory, path| {
        replicas.housekeeper.serve_waiting(&replicas.node);
        remove_directory(directory, path);
    });
}

/// Removes the files of a partition's deleted segments that are due.
pub(super) fn remove_due_files(replicas: &Replicas, partition: &HostedPartition) {
    let directory = partition.directory();
    let may_wait = directory.room().allows(Claim::Delay);
    let now_ms = if may_wait { replicas.node.clock.wall_ms() } else { WallMs(i64::MAX) };
    let due_files = partition.with_log(|log, _| {
        let due = log.take_due_files(now_ms);
        if log.next_removal_ms().is_some() {
            directory.note_removal();
        }
        due
    });
    // From now on, the checkpoint may leave out the start of this log.
    let due_files = due_files.unwrap_or_default();
    if let Err(error) = directory.storage.sync_renames(&due_files) {
        directory.fail(&error);
    }
    // Without the partition's lock, because removing a large file takes time.
    for path in due_files {
        replicas.housekeeper.serve_waiting(&replicas.node);
        if let Err(error) = directory.storage.remove_due_file(&path) {
            directory.fail(&error);
        }
    }
}

/// Removes directories that an earlier run had marked as deleted.
fn remove_deleted(replicas: &Arc<Replicas>) {
    let directories = replicas.node.directories.iter();
    for directory in directories.filter(|directory| !directory.storage.is_offline()) {
        let leftover: Vec<PathBuf> = match directory.storage.partitions() {
            Ok(found) => replicas.kept.without_own(directory.without_deleted(found.deleted)),
            Err(error) => {
                directory.fail(&error);
                continue;
            }
        };
        for path in leftover {
            replicas.housekeeper.serve_waiting(&replicas.node);
            remove_directory(directory, &path);
        }
    }
}

pub(crate) fn remove_directory(directory: &DataDirectory, path: &Path) {
    // A start takes a name in the checkpoint without any directory for a loss. A full disk must still be freed.
    if let Err(error) = checkpoints::forget_deleted(directory) {
        tracing::debug!("the checkpoints are written later: {error}");
    }
    if let Err(error) = directory.storage.remove_deleted(path) {
        directory.fail(&error);
    }
}

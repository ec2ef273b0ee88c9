//! Moves a partition to another log directory of this broker (KIP-113).
//!
//! Most of the log is copied while the partition continues to serve requests. Only the rest is
//! copied under its lock, together with the switch. Until then the copy is a `-future` directory,
//! which is harmless after a crash.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kalda_env::{Disk, Ended, OpenMode, Worker};
use kalda_model::{Offset, TopicPartition};
use kalda_partitions::hosted::Switch;
use kalda_partitions::{DataDirectory, HostedPartition};
use kalda_storage::config::PREALLOCATED_BYTES;
use kalda_storage::{Checkpoint, Log, StorageError};
use parking_lot::{Condvar, Mutex};

use crate::node::Node;
use crate::node::checkpoints;
use crate::replicas::Replicas;

/// The size of one copy step in bytes.
const COPY_LEN: usize = 1024 * 1024;
/// The number of copy rounds without the lock. Each leaves less for the next.
const ROUNDS: usize = 3;
/// The longest pause of a throttled move. After it, the move checks whether it was cancelled.
const REST_MS_MAX: u64 = 500;

/// A running move.
#[derive(Debug)]
pub(crate) struct Move {
    pub(crate) partition: Arc<HostedPartition>,
    pub(crate) target: Arc<DataDirectory>,
    copied: AtomicU64,
    is_cancelled: AtomicBool,
}

impl Move {
    /// The number of bytes that are in the new directory.
    pub(crate) fn copied(&self) -> u64 {
        self.copied.load(Ordering::Relaxed)
    }

    fn is_of(&self, partition: &Arc<HostedPartition>) -> bool {
        Arc::ptr_eq(&self.partition, partition)
    }

    fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }
}

/// Starts a move on its own thread. Cancels a running move of the partition to another directory.
/// Does nothing else if the partition already is in `target`.
pub(crate) fn start(
    replicas: &Arc<Replicas>,
    partition: &Arc<HostedPartition>,
    target: &Arc<DataDirectory>,
) {
    let Some(begun) = replicas.moves.begin(partition, target) else { return };
    let moving = Arc::clone(replicas);
    let (partition, target) = (Arc::clone(partition), Arc::clone(target));
    let name = format!("{}-{}", partition.topic, partition.index);
    let this = Arc::clone(&begun);
    let run = move || {
        let moved = relocate(&moving, &this);
        moving.moves.end(&this);
        moving.node.announce();
        let (from, to) = (partition.directory(), target.shown_path());
        match moved {
            Ok(true) => {
                let (topic, directory) = (partition.topic_id, partition.directory().id);
                moving.directory_assignments.add(topic, partition.index, directory);
                tracing::info!("{name} moved to {to}");
            }
            Ok(false) => tracing::info!("{name} was deleted while it moved to {to}"),
            Err(_) if this.is_cancelled() => tracing::info!(
                "{name} stays in {}: its move to {to} was cancelled",
                from.shown_path()
            ),
            Err(error) => tracing::error!(
                "{name} stays in {}: it could not be copied to {to}: {error}",
                from.shown_path()
            ),
        }
    };
    match replicas.node.threads.run("kalda-move", Box::new(run)) {
        Ok(thread) => replicas.moves.add(thread),
        Err(error) => {
            replicas.moves.end(&begun);
            tracing::error!(%error, "no thread to move a partition between directories");
        }
    }
}

/// The running moves. A shutdown waits for them, because a log must not be closed by two threads.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    threads: Mutex<Vec<Box<dyn Worker>>>,
    under_way: Mutex<Vec<Arc<Move>>>,
    /// Written under the lock of `under_way`.
    has_any: AtomicBool,
    /// Notified when all moves must stop.
    ending: Condvar,
    is_ending: Mutex<bool>,
}

impl Moves {
    fn add(&self, thread: Box<dyn Worker>) {
        let mut threads = self.threads.lock();
        threads.retain(|thread| !thread.is_finished());
        threads.push(thread);
    }

    /// The moves that are neither complete nor failed.
    pub(crate) fn under_way(&self) -> Vec<Arc<Move>> {
        self.under_way.lock().clone()
    }

    /// Whether requests must [pin](kalda_partitions::hosted::Pinned) their partitions.
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Registers a move, unless the partition is already in `target` or moving there.
    fn begin(
        &self,
        partition: &Arc<HostedPartition>,
        target: &Arc<DataDirectory>,
    ) -> Option<Arc<Move>> {
        let mut under_way = self.under_way.lock();
        let current = under_way.iter().find(|it| it.is_of(partition) && !it.is_cancelled());
        if let Some(current) = current {
            if Arc::ptr_eq(&current.target, target) {
                return None;
            }
            current.is_cancelled.store(true, Ordering::Relaxed);
        }
        if Arc::ptr_eq(&partition.directory(), target) {
            return None;
        }
        let begun = Arc::new(Move {
            partition: Arc::clone(partition),
            target: Arc::clone(target),
            copied: AtomicU64::new(0),
            is_cancelled: AtomicBool::new(false),
        });
        under_way.push(Arc::clone(&begun));
        self.has_any.store(true, Ordering::Relaxed);
        Some(begun)
    }

    fn end(&self, ended: &Arc<Move>) {
        let mut under_way = self.under_way.lock();
        under_way.retain(|it| !Arc::ptr_eq(it, ended));
        self.has_any.store(!under_way.is_empty(), Ordering::Relaxed);
    }

    /// Pauses a move, but not during a shutdown.
    fn rest(&self, time: Duration) {
        let mut is_ending = self.is_ending.lock();
        if !*is_ending {
            self.ending.wait_for(&mut is_ending, time);
        }
    }

    /// Waits for the running moves. They stop when they notice the shutdown.
    pub(crate) fn finish(&self) {
        *self.is_ending.lock() = true;
        self.ending.notify_all();
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            if thread.join() == Ended::Panicked {
                tracing::error!("a move between directories panicked");
            }
        }
    }
}

fn relocate(replicas: &Replicas, this: &Move) -> Result<bool, StorageError> {
    let Move { partition, target, .. } = this;
    let name = TopicPartition::new(Arc::clone(&partition.topic), partition.index);
    let unique = kalda_model::Uuid::from_bytes(kalda_env::random_uuid_bytes(&*replicas.node.rng));
    let source = partition.directory();
    let from = source.storage.partition_dir(&name);
    let future = target.storage.future_dir(&name, unique);
    let disk = &replicas.node.disk;
    // No segment may be replaced meanwhile: the copy rounds only add what was appended.
    let _one_at_a_time = partition.rewrite();
    let failed = |source| StorageError::Disk { path: future.clone(), source };
    disk.create_dir_all(&future).map_err(failed)?;
    // Earlier truncations do not concern this copy. After an error, the switch reports them.
    let _earlier = partition.try_log_at_disk(Log::take_rewritten);
    let copied = (|| loop {
        for _ in 0..ROUNDS {
            copy_files(&**disk, &from, &future, Which::Logs, &|bytes| pace(replicas, this, bytes))
                .map_err(failed)?;
        }
        check_wanted(&replicas.node, this).map_err(failed)?;
        let now_ms = replicas.node.clock.wall_ms();
        let copy = || {
            // Little is left to copy, and the partition is locked for it.
            copy_files(&**disk, &from, &future, Which::All, &|_| Ok(())).map_err(failed)?;
            disk.rename(&future, &target.storage.partition_dir(&name)).map_err(failed)?;
            disk.sync_dir(target.path()).map_err(failed)
        };
        let retire = || {
            source.remove(partition);
            target.add(partition);
            let removed = source.storage.rename_for_delete(&name, unique)?;
            // The old files are not needed any more: running reads keep them open.
            source.add_deleted(removed, replicas.node.clock.monotonic_ms());
            Ok(())
        };
        match partition.switch_directory(target, &**disk, now_ms, &copy, &retire)? {
            Switch::Outdated(base) => discard(&**disk, &future, base, this).map_err(failed)?,
            switch => return Ok(switch == Switch::Done),
        }
    })();
    match copied {
        Ok(true) => {
            // A log start offset from DeleteRecords is only in the checkpoint of the old directory.
            checkpoints::write_checkpoint(target, Checkpoint::LogStart)?;
        }
        // A leftover copy is harmless: it is quarantined at the next start.
        Ok(false) | Err(_) => drop(disk.remove_dir_all(&future)),
    }
    copied
}

/// Removes the copies of the segments from `base` on.
fn discard(disk: &dyn Disk, future: &Path, base: Offset, this: &Move) -> std::io::Result<()> {
    let mut kept = 0;
    for entry in disk.list(future)? {
        let path = future.join(&entry.name);
        match entry.name.split('.').next().and_then(|it| it.parse().ok()) {
            Some(own) if Offset(own) < base => kept += disk.open(&path, OpenMode::Read)?.len()?,
            _ => disk.remove_file(&path)?,
        }
    }
    this.copied.store(kept, Ordering::Relaxed);
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Which {
    /// Only segments, to their current end, and key indexes. They are synced, so that little is left
    /// to sync under the lock.
    Logs,
    /// All files but key indexes, synced. Files that no longer exist in the log are removed from the copy.
    All,
}

/// Returns an error if the move must stop.
fn check_wanted(node: &Node, this: &Move) -> std::io::Result<()> {
    if node.is_stopping() {
        return Err(std::io::Error::other("the broker is stopping"));
    }
    if this.is_cancelled() { Err(std::io::Error::other("it was cancelled")) } else { Ok(()) }
}

/// Limits the move to `replica.alter.log.dirs.io.max.bytes.per.second`, after `bytes` were copied.
fn pace(replicas: &Replicas, this: &Move, bytes: usize) -> std::io::Result<()> {
    this.copied.fetch_add(bytes as u64, Ordering::Relaxed);
    let quota = &replicas.replication_quotas.directory_moves;
    quota.on_passed(bytes, replicas.node.clock.monotonic_ms());
    while quota.available(replicas.node.clock.monotonic_ms()) == Some(0) {
        check_wanted(&replicas.node, this)?;
        let ms = quota.ready_in_ms(replicas.node.clock.monotonic_ms());
        let ms = u64::try_from(ms).unwrap_or(0).clamp(1, REST_MS_MAX);
        replicas.moves.rest(Duration::from_millis(ms));
    }
    check_wanted(&replicas.node, this)
}

fn copy_files(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    which: Which,
    on_copied: &dyn Fn(usize) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let names = |dir: &Path| -> std::io::Result<Vec<String>> {
        let files = disk.list(dir)?.into_iter().filter(|entry| !entry.is_dir);
        Ok(files.map(|entry| entry.name).collect())
    };
    let present = names(from)?;
    // Key indexes are large, and do not change during a move.
    let is_due = |name: &&String| match which {
        Which::Logs => name.ends_with(".log") || name.ends_with(".keys"),
        Which::All => !name.ends_with(".keys"),
    };
    for name in present.iter().filter(is_due) {
        copy_rest(disk, &from.join(name), &to.join(name), on_copied)?;
    }
    if which == Which::All {
        for stale in names(to)?.iter().filter(|name| !present.contains(name)) {
            disk.remove_file(&to.join(stale))?;
        }
        disk.sync_dir(to)?;
    }
    Ok(())
}

/// Appends to `to` what it lacks. Files other than segments are copied from the beginning.
fn copy_rest(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    on_copied: &dyn Fn(usize) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let source = match disk.open(from, OpenMode::Read) {
        Ok(source) => source,
        // Retention has removed the segment in the meantime.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let target = disk.open(to, OpenMode::Create)?;
    let is_log = from.extension().is_some_and(|extension| extension == "log");
    // Records may have replaced the zeros at the end of a preallocated segment since the last round.
    let mut position = if is_log { target.len()?.saturating_sub(PREALLOCATED_BYTES) } else { 0 };
    let mut buffer = vec![0; COPY_LEN];
    loop {
        let read = source.read_at(&mut buffer, position)?;
        if read == 0 {
            break;
        }
        target.write_all_at(&buffer[..read], position)?;
        position += read as u64;
        on_copied(read)?;
    }
    target.set_len(position)?;
    target.sync_data()
}

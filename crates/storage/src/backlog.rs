//! The syncs, new files and renames that a log leaves to its flusher.
//!
//! A roll must sync the old segment before the new one exists, but it runs on an event loop. So the log changes
//! its state at once, and queues the steps here in their order. Until a new file exists, its content is
//! in memory (`held`). The log opens all its files through the backlog, and so does not see the difference.
//! Records in a held file do not count as written, in either mode of durability.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kalda_env::{Disk, DiskFile, OpenMode};

use crate::error::StorageError;
use crate::names::{DELETED_SUFFIX, with_suffix};

mod disk;
mod held;

use held::HeldFile;

/// With this number of bytes in memory, a log refuses appends until its disk has caught up.
const HELD_BYTES_MAX: u64 = 64 << 20;

/// The queued steps of one log.
#[derive(Debug)]
pub(crate) struct Backlog {
    disk: Arc<dyn Disk>,
    /// Never locked during a system call.
    queue: Mutex<Queue>,
    /// Whether `queue.steps` has any. Each append reads it.
    has_steps: AtomicBool,
    /// Locked by the one thread that performs steps.
    performing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Queue {
    /// A step stays here until it has succeeded.
    steps: VecDeque<Step>,
    /// The number of steps that have left the queue.
    done: u64,
    /// Files to rename that need not wait for `steps`, so that retention can free a full disk.
    deletions: VecDeque<PathBuf>,
    /// Whether the last attempt at a step has failed.
    is_stuck: bool,
}

#[derive(Clone, Debug)]
enum Step {
    Sync(Vec<Arc<dyn DiskFile>>),
    /// Replaces a `Sync` whose files had to be closed.
    SyncFileSystem,
    SyncDir,
    Create(PathBuf, Arc<HeldFile>),
    Delete(PathBuf),
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
}

/// A position in the steps of a log: the number of steps before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Position(u64);

/// Who performs the syncs among the steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Syncs {
    Own,
    /// The caller syncs the file system once for many logs.
    Shared,
}

impl Backlog {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Arc<Self> {
        let (queue, performing) = (Mutex::default(), Mutex::default());
        Arc::new(Self { disk, queue, has_steps: AtomicBool::new(false), performing })
    }

    /// Whether a new file has to wait behind other steps.
    #[inline]
    pub(crate) fn has_steps(&self) -> bool {
        self.has_steps.load(Ordering::Acquire)
    }

    /// Whether the log must refuse appends.
    pub(crate) fn is_overfull(&self) -> bool {
        let queue = self.queue();
        let bytes = |step: &Step| match step {
            Step::Create(_, file) => file.held_bytes(),
            _ => 0,
        };
        queue.is_stuck || queue.steps.iter().map(bytes).sum::<u64>() >= HELD_BYTES_MAX
    }

    /// Makes `files` durable before the later steps.
    pub(crate) fn queue_sync(&self, files: Vec<Arc<dyn DiskFile>>) {
        self.push(Step::Sync(files));
    }

    /// Makes the names in the log's directory durable before the later steps.
    pub(crate) fn queue_sync_dir(&self) {
        self.push(Step::SyncDir);
    }

    /// From now on, `path` opens as an empty file.
    pub(crate) fn queue_create(&self, path: PathBuf) {
        self.push(Step::Create(path, Arc::default()));
    }

    /// From now on, `to` opens the file that has the name `from`.
    pub(crate) fn queue_rename(&self, from: PathBuf, to: PathBuf) {
        self.push(Step::Rename { from, to });
    }

    /// Whether a file still has an earlier name.
    pub(crate) fn has_renames(&self) -> bool {
        self.queue().steps.iter().any(|step| matches!(step, Step::Rename { .. }))
    }

    /// Renames a file of a deleted segment, after the segment's `successor` exists and its predecessor is gone.
    pub(crate) fn queue_delete(&self, path: PathBuf, successor: &Path) {
        let must_wait = self.held(successor).is_some()
            || self.has_renames()
            || self.queue().steps.iter().any(|step| matches!(step, Step::Delete(_)));
        match must_wait {
            true => self.push(Step::Delete(path)),
            false => self.queue().deletions.push_back(path),
        }
    }

    /// Renames a file of a replaced segment, after all earlier steps.
    pub(crate) fn queue_delete_in_order(&self, path: PathBuf) {
        self.push(Step::Delete(path));
    }

    /// The names that deleted files do not have yet.
    pub(crate) fn pending_deletions(&self) -> BTreeSet<PathBuf> {
        let queue = self.queue();
        let waiting = queue.steps.iter().filter_map(|step| match step {
            Step::Delete(path) => Some(path),
            _ => None,
        });
        waiting.chain(&queue.deletions).map(|path| with_suffix(path, DELETED_SUFFIX)).collect()
    }

    /// Closes the files that wait for a sync. A sync of the file system will cover them.
    pub(crate) fn close_files(&self) {
        for step in self.queue().steps.iter_mut().filter(|step| matches!(step, Step::Sync(_))) {
            *step = Step::SyncFileSystem;
        }
    }

    /// The position after the steps that are queued now.
    pub(crate) fn end(&self) -> Position {
        let queue = self.queue();
        Position(queue.done + queue.steps.len() as u64)
    }

    /// Performs the steps before `end` for the log in `dir`. With [`Syncs::Shared`], it stops at the first sync
    /// and returns its position for [`Backlog::on_done`].
    pub(crate) fn perform(
        &self,
        dir: &Path,
        end: Position,
        syncs: Syncs,
    ) -> Result<Option<Position>, StorageError> {
        let _alone = lock(&self.performing);
        loop {
            let queue = self.queue();
            if let Some(path) = queue.deletions.front().cloned() {
                drop(queue);
                self.delete(&path).map_err(StorageError::disk(path))?;
                self.queue().deletions.pop_front();
                continue;
            }
            let at = Position(queue.done);
            let Some(step) = queue.steps.front().filter(|_| at.0 < end.0).cloned() else {
                return Ok(None);
            };
            drop(queue);
            let performed = match &step {
                Step::Create(path, held) => {
                    self.disk.open(path, OpenMode::Create).and_then(|file| held.move_to(file))
                }
                Step::Delete(path) => self.delete(path),
                Step::Rename { from, to } => self.disk.rename(from, to),
                _ if syncs == Syncs::Shared => return Ok(Some(at)),
                Step::Sync(files) => files.iter().try_for_each(|file| file.sync_data()),
                Step::SyncFileSystem => self.disk.sync_filesystem(dir),
                Step::SyncDir => self.disk.sync_dir(dir),
            };
            self.queue().is_stuck = performed.is_err();
            performed.map_err(StorageError::disk(dir))?;
            self.on_done(at);
        }
    }

    /// Removes the step at this position, unless another thread was faster.
    pub(crate) fn on_done(&self, at: Position) {
        let mut queue = self.queue();
        if queue.done != at.0 {
            return;
        }
        let step = queue.steps.pop_front();
        queue.done += 1;
        if queue.steps.is_empty() {
            (queue.steps, queue.is_stuck) = (VecDeque::new(), false);
            self.has_steps.store(false, Ordering::Release);
        }
        // Closing a file can wait for the disk.
        drop((queue, step));
    }

    /// Forgets all steps, as the end of the process would. Waits for the one that is running.
    pub(crate) fn abandon(&self) {
        let _alone = lock(&self.performing);
        let done = self.end().0;
        *self.queue() = Queue { done, ..Queue::default() };
        self.has_steps.store(false, Ordering::Release);
    }

    fn delete(&self, path: &Path) -> io::Result<()> {
        match self.disk.rename(path, &with_suffix(path, DELETED_SUFFIX)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            renamed => renamed,
        }
    }

    /// Calls `access` with the name under which the disk has the file that the log calls `path`.
    fn by_name<T>(&self, path: &Path, access: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
        if !self.has_steps() {
            return access(path);
        }
        let mut earlier: Vec<PathBuf> = Vec::new();
        for step in self.queue().steps.iter().rev() {
            let name = earlier.last().map_or(path, PathBuf::as_path);
            match step {
                Step::Rename { from, to } if to == name => earlier.push(from.clone()),
                Step::Delete(gone) if gone == name => return Err(ErrorKind::NotFound.into()),
                _ => {}
            }
        }
        // The oldest name comes first, because another thread may rename the file meanwhile.
        let is_gone = |error: &io::Error| error.kind() == ErrorKind::NotFound;
        let mut tried = earlier.iter().rev().map(|name| access(name));
        tried.find(|it| !it.as_ref().is_err_and(is_gone)).unwrap_or_else(|| access(path))
    }

    fn held(&self, path: &Path) -> Option<Arc<HeldFile>> {
        if !self.has_steps() {
            return None;
        }
        self.queue().steps.iter().rev().find_map(|step| match step {
            Step::Create(held, file) if held.as_os_str() == path.as_os_str() => {
                Some(Arc::clone(file))
            }
            _ => None,
        })
    }

    fn push(&self, step: Step) {
        let mut queue = self.queue();
        queue.steps.push_back(step);
        self.has_steps.store(true, Ordering::Release);
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

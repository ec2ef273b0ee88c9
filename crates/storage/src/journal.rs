//! The journal of a log directory: a short-lived copy of the ends of its logs.
//!
//! Small appends to all logs become durable with one write and one sync of the journal. A checkpoint
//! syncs the segments later, and frees the journal's files. After a power failure, each log copies its
//! missing end from the journal. See `docs/decisions/0049-one-journal-for-each-log-directory.md`.
//!
//! Locks are taken in this order: a partition, the writer, the state. The writer is locked during a
//! sync; the state never is.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::Waker;

use kalda_env::{Disk, Rng};
use kalda_model::{MonotonicMs, Offset, TopicId};

use crate::error::StorageError;
use crate::flusher::Flushable;

pub mod contents;
mod files;
mod format;
mod found;
mod state;
mod writer;

pub use files::{FileName, QuarantinedJournal, is_in};
pub(crate) use format::Piece;
pub use found::Found;
pub(crate) use found::Saved;
pub(crate) use state::{Chore, PACED_LOGS_MAX, PACED_MS};

use state::State;
use writer::Writer;

/// A log, by its topic's id and its partition. A topic that is created again has another id.
pub type Key = (TopicId, i32);

/// The parts of a [`Journal`].
#[derive(Debug)]
pub struct JournalParts {
    /// The disk of the log directory.
    pub disk: Arc<dyn Disk>,
    /// Draws the salts of the files.
    pub rng: Arc<dyn Rng>,
    /// The locked log directory.
    pub dir: PathBuf,
    /// The size of all files together. With 0, the journal takes no records, and only replays old files.
    pub bytes_max: u64,
}

/// The journal of one log directory.
#[derive(Debug)]
pub struct Journal {
    disk: Arc<dyn Disk>,
    rng: Arc<dyn Rng>,
    dir: PathBuf,
    writer: Mutex<Writer>,
    state: Mutex<State>,
    /// A copy of [`State::is_open`], which the event loops read without the lock.
    is_open: AtomicBool,
    /// What the logs of the directory have made durable so far, also without the journal.
    flushed_bytes: AtomicU64,
    /// The thread that prepares and frees the files.
    keeper: OnceLock<Waker>,
}

impl Journal {
    /// Reads the files that the previous run has left. Open the logs with the [`Found`] records, and then
    /// call [`Journal::on_loaded`]: until then, the journal keeps these files and takes no records.
    ///
    /// # Errors
    /// The disk failed, or a later release wrote the files.
    pub fn open(mut parts: JournalParts) -> Result<(Arc<Self>, Found), StorageError> {
        if parts.disk.has_free_syncs(&parts.dir) {
            parts.bytes_max = 0;
        }
        let journal = Self::without_files(parts);
        let found = journal.take_over_files()?;
        Ok((journal, found))
    }

    /// A journal that does not read the directory, for one that is offline.
    #[must_use]
    pub fn without_files(parts: JournalParts) -> Arc<Self> {
        Arc::new(Self {
            disk: parts.disk,
            rng: parts.rng,
            dir: parts.dir,
            writer: Mutex::default(),
            state: Mutex::new(State::new(parts.bytes_max)),
            is_open: AtomicBool::new(false),
            flushed_bytes: AtomicU64::new(0),
            keeper: OnceLock::new(),
        })
    }

    /// The logs have copied their records from the old files.
    pub fn on_loaded(&self) {
        self.change(|state| state.is_loaded = true);
    }

    /// A log could not be opened. If the journal has records of it, the old files stay for the next start.
    /// Returns whether it has.
    pub fn on_unopened(&self, key: Key) -> bool {
        self.state().await_log(key)
    }

    /// One of the logs for which the old files stay.
    #[must_use]
    pub fn unopened(&self) -> Option<Key> {
        self.state().awaited()
    }

    /// Stops waiting for such logs if this broker is no longer their replica. The old files are then renamed
    /// for the operator.
    pub fn retain_unopened(&self, is_replica: impl Fn(Key) -> bool) {
        self.change_if(|state| state.retain_awaited(is_replica));
    }

    /// The old files have records that no log could take. They are renamed instead of removed.
    pub fn keep_old_files(&self) {
        self.state().keep_old_files();
    }

    /// Call it before a log is created in this directory, or moves here. A replay must not give it the
    /// records of an earlier replica.
    ///
    /// # Errors
    /// The disk failed.
    pub fn forget(&self, key: Key) -> Result<(), StorageError> {
        self.cut(key, i64::MIN);
        self.retain_unopened(|other| other != key);
        self.commit_cuts()
    }

    /// Reports the free space of the disk, of which `min` bytes must stay free. The journal gives its space
    /// back long before producers are refused.
    pub fn on_space(&self, usable: u64, min: u64) {
        self.change_if(|state| state.on_space(usable, min));
    }

    /// Whether the files may contain bytes of a record of this log below `end`, also of a truncated one, or
    /// of any deleted log. If so, the journal syncs its logs and removes its files; look again soon.
    #[must_use]
    pub fn purge(&self, key: Key, end: Offset) -> bool {
        self.change_if(|state| state.purge(key, end.0))
    }

    /// As [`Self::purge`], for deleted logs only.
    #[must_use]
    pub fn purge_deleted(&self) -> bool {
        self.change_if(State::purge_deleted)
    }

    /// The size of its files in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.state().size_bytes()
    }

    /// Whether it has no file. Only then may the shutdown count as clean.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        !self.state().has_files()
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether it takes records.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// Whether the keeper must hurry: the files are nearly full, or must be removed.
    pub(crate) fn is_short(&self) -> bool {
        self.state().is_short()
    }

    /// Adds a flush to the total of the directory. Returns the new total.
    pub(crate) fn count_flushed(&self, bytes: u64) -> u64 {
        self.flushed_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// A small append is synced directly. If that is frequent, the journal creates its files.
    pub(crate) fn on_missed(&self, now_ms: MonotonicMs) {
        self.change_if(|state| state.on_missed(now_ms));
    }

    /// Adds batches to the next group; `read` fills their place. Returns `false` if there is no room, or
    /// if `read` does. The caller holds the lock of the log, so its entries are in order.
    pub(crate) fn add(
        &self,
        piece: Piece,
        owner: &Weak<dyn Flushable>,
        read: impl FnOnce(&mut [u8]) -> bool,
    ) -> bool {
        self.state().add(piece, owner, read)
    }

    /// Whether the next group should be written before more is added.
    pub(crate) fn is_group_full(&self) -> bool {
        self.state().is_group_full()
    }

    /// Voids the batches of a log with `from` or later offsets. The next commit makes this durable.
    pub(crate) fn cut(&self, key: Key, from: i64) {
        self.state().cut(key, from);
    }

    /// A log was deleted, or has moved to another directory.
    pub(crate) fn on_departed(&self, key: Key) {
        self.cut(key, i64::MIN);
        self.change_if(|state| state.on_departed(key));
    }

    /// Makes all cuts durable. Returns at once if they are.
    pub(crate) fn commit_cuts(&self) -> Result<(), StorageError> {
        let is_pending = self.state().has_pending_cuts();
        if is_pending { self.commit() } else { Ok(()) }
    }

    pub(crate) fn set_keeper(&self, keeper: Waker) {
        let _set_once = self.keeper.set(keeper);
    }

    /// What the keeper must do next.
    pub(crate) fn next_chore(&self, now_ms: MonotonicMs) -> Chore {
        let mut state = self.state();
        let chore = state.next_chore(now_ms);
        self.is_open.store(state.is_open(), Ordering::Relaxed);
        chore
    }

    /// Takes no more records, until the keeper has removed the files.
    pub(crate) fn close(&self) {
        self.change(|state| state.is_closing = true);
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.change_if(|state| {
            change(state);
            true
        });
    }

    /// Wakes the keeper if `change` returns `true`.
    fn change_if(&self, change: impl FnOnce(&mut State) -> bool) -> bool {
        let mut state = self.state();
        let has_changed = change(&mut state);
        self.is_open.store(state.is_open(), Ordering::Relaxed);
        drop(state);
        if has_changed {
            self.wake_keeper();
        }
        has_changed
    }

    fn wake_keeper(&self) {
        self.keeper.get().inspect(|keeper| keeper.wake_by_ref());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn failed(&self, source: io::Error) -> StorageError {
        StorageError::Disk { path: self.dir.clone(), source }
    }
}

#[cfg(test)]
mod tests;

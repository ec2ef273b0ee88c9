//! Group commit: the threads of a log directory that sync appended records.
//!
//! While a log is synced, its next group forms. Small appends go through the journal (`journaling`, `keeper`).
//! Other logs are synced directly (`queue`, `syncer`): each thread takes one log at a time, or many together if
//! many are waiting. These threads are started when logs have to wait, and end when there is no work for them;
//! the first one remains. A sync is delayed on purpose only while many logs have large appends (`rounds`).
//!
//! If a resource such as descriptors or space runs out, the sync is retried. If files of a log are
//! missing, only this log gets the error. After an error of the disk nothing counts as synced any
//! more: the log directory must go offline, and all logs that are marked later get the error.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;
use std::{fmt, io};

use kalda_env::{Clock, Disk, Ended, Next, Threads, Worker};

use crate::error::{Blame, StorageError};
use crate::journal::Journal;
use crate::log::{BackgroundSync, FlushWork, Flushed, Reach, Taken};

mod journaling;
mod keeper;
mod queue;
mod rounds;
mod syncer;

pub use journaling::{Together, Turns};

use journaling::{Journaling, Waiting};
use keeper::{Inbox, Keeper};
use queue::{Done, Queue};
use syncer::Syncer;

/// How the records of a log become durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// Through the journal, if it takes them.
    Journal,
    /// With a sync of the log's own files.
    Direct,
    /// The same, in a round with the other logs that have large appends.
    Round,
}

/// A log behind its owner's lock. The flusher holds no lock when it calls these methods.
pub trait Flushable: Send + Sync {
    /// Lists the unsynced files: [`crate::Log::take_dirty`] under the lock.
    ///
    /// # Errors
    /// A file could not be opened. Treated like a failed sync.
    fn take_dirty(&self) -> Result<Option<FlushWork>, StorageError>;
    /// The sync succeeded: call [`crate::Log::on_flushed`] under the lock, then notify waiting
    /// requests.
    fn on_flushed(&self, done: Flushed);
    /// Nothing was synced. It will be tried again.
    fn on_put_off(&self);
    /// The sync failed for good: call [`crate::Log::on_flush_error`], then notify waiting requests.
    /// [`StorageError::blame`] tells whether the disk failed or only files of this log.
    fn on_flush_error(&self, error: &StorageError);

    /// [`crate::Log::take_for_journal`] under the lock. The methods above report the result.
    fn take_for_journal(&self, _journal: &Journal) -> Taken {
        Taken::Refused
    }

    /// [`crate::Log::begin_background`] under the lock, unless the log has moved out of the directory of
    /// `journal`: syncs there do not cover it any more. A log that uses a journal must have this method.
    ///
    /// # Errors
    /// A file could not be opened.
    fn begin_background(
        &self,
        _journal: &Journal,
        _reach: Reach,
    ) -> Result<Option<BackgroundSync>, StorageError> {
        Ok(None)
    }

    /// Call [`crate::Log::end_background`] under the lock, then notify waiting requests.
    fn end_background(&self, _work: BackgroundSync) {}

    /// The log itself calls this, under the lock, when its segment is too old. Returns whether the owner will call
    /// [`crate::Log::roll_postponed`] soon. If not, the log rolls now.
    fn postpone_roll(&self) -> bool {
        false
    }
}

/// A marked log.
type Log = Arc<dyn Flushable>;

type OnError = Box<dyn Fn(&StorageError) + Send + Sync>;

/// The group commit of one log directory. Dropping it syncs the marked logs and ends the threads.
pub struct Flusher {
    shared: Arc<Shared>,
}

/// What the threads share.
struct Shared {
    disk: Arc<dyn Disk>,
    /// Whether one sync of the file system can cover many logs.
    can_bulk: bool,
    threads: Arc<dyn Threads>,
    clock: Arc<dyn Clock>,
    on_error: OnError,
    queue: Mutex<Queue>,
    waiting: Mutex<Waiting>,
    inbox: Mutex<Inbox>,
    journaled: OnceLock<Journaled>,
    /// The first error of the disk. No sync that ends later counts.
    failed: OnceLock<StorageError>,
}

/// The journal and its two threads.
struct Journaled {
    journal: Arc<Journal>,
    writer: Waker,
    keeper: Waker,
    /// The same threads, until they have ended.
    workers: Mutex<Option<[Box<dyn Worker>; 2]>>,
}

impl Flusher {
    /// Starts the first thread for the locked directory `dir`. The threads call `on_error` when a
    /// resource runs out, and for the first error of the disk.
    ///
    /// # Errors
    /// The system could not create a thread.
    pub fn start(
        disk: Arc<dyn Disk>,
        dir: &Path,
        threads: Arc<dyn Threads>,
        clock: Arc<dyn Clock>,
        on_error: impl Fn(&StorageError) + Send + Sync + 'static,
    ) -> std::io::Result<Self> {
        let shared = Arc::new(Shared {
            can_bulk: disk.can_sync_filesystem(dir),
            disk,
            threads,
            clock,
            on_error: Box::new(on_error),
            queue: Mutex::default(),
            waiting: Mutex::default(),
            inbox: Mutex::default(),
            journaled: OnceLock::new(),
            failed: OnceLock::new(),
        });
        shared.start_thread(&mut shared.lock(), 0)?;
        Ok(Self { shared })
    }

    /// Starts the threads that write the directory's journal and sync logs in the background.
    ///
    /// # Errors
    /// The system could not create a thread.
    pub fn start_journal(&self, journal: Arc<Journal>) -> io::Result<()> {
        let shared = &self.shared;
        let mut journaling = Journaling::new(Arc::clone(shared), Arc::clone(&journal));
        let mut keeping = Keeper::new(Arc::clone(shared), Arc::clone(&journal));
        let writing =
            shared.threads.repeat("kalda-journal", Box::new(move || journaling.pass()))?;
        let keeping =
            shared.threads.repeat("kalda-checkpoint", Box::new(move || keeping.pass()))?;
        let (writer, keeper) = (writing.waker(), keeping.waker());
        journal.set_keeper(keeper.clone());
        let workers = Mutex::new(Some([writing, keeping]));
        let _set_once = shared.journaled.set(Journaled { journal, writer, keeper, workers });
        Ok(())
    }

    /// Marks `log` for the next sync of its own files. Cheap if it is marked already.
    pub fn mark_dirty(&self, log: Arc<dyn Flushable>) {
        self.shared.queue_sync(&log, Route::Direct);
    }

    /// Marks `log` for the next sync on this route.
    pub fn mark(&self, log: Arc<dyn Flushable>, route: Route) {
        let shared = &self.shared;
        match shared.journaled.get().filter(|_| route == Route::Journal) {
            Some(it) if it.journal.is_open() => {
                let mut waiting = shared.waiting();
                if !waiting.is_stopping {
                    waiting.logs.push(log);
                    drop(waiting);
                    // Also after other marks: the event loop that has made them may be slow to end its turn.
                    return journaling::wake(&it.writer);
                }
            }
            Some(it) => it.journal.on_missed(shared.clock.monotonic_ms()),
            None => {}
        }
        shared.queue_sync(&log, route);
    }

    /// The log directory `dir` has gone offline. From here on, no sync counts.
    pub fn refuse(&self, dir: &Path) {
        let source = io::Error::other("the log directory is offline");
        let _known = self.shared.failed.set(StorageError::Disk { path: dir.to_owned(), source });
    }

    /// Syncs the marked logs, removes the journal, and ends the threads. Call it before closing the logs,
    /// which syncs them on the caller's thread. Logs that are marked later are ignored.
    pub fn finish(&self) {
        let shared = &self.shared;
        let journaled = shared.journaled.get();
        let taken = journaled.and_then(|it| Some((it, lock(&it.workers).take()?)));
        if let Some((journaled, [writer, keeper])) = taken {
            shared.waiting().is_stopping = true;
            end(writer);
            journaled.journal.close();
            shared.inbox().is_stopping = true;
            end(keeper);
        }
        let workers = shared.lock().stop();
        workers.into_iter().for_each(end);
    }
}

/// Waits for a thread that must stop.
fn end(worker: Box<dyn Worker>) {
    worker.waker().wake();
    if worker.join() == Ended::Panicked {
        tracing::error!("a flusher thread panicked");
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.finish();
    }
}

impl fmt::Debug for Flusher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flusher").finish_non_exhaustive()
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        lock(&self.waiting)
    }

    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        lock(&self.inbox)
    }

    fn queue_sync(&self, log: &Log, route: Route) {
        let called = self.lock().mark(log, route);
        called.inspect(Waker::wake_by_ref);
    }

    /// Notifies a log. If it has grown much, the keeper will sync its segment or move its resume point.
    fn on_flushed(&self, log: &Log, done: Flushed) {
        log.on_flushed(done);
        if done.is_busy
            && let Some(journaled) = self.journaled.get()
        {
            self.inbox().on_busy(log);
            journaled.keeper.wake_by_ref();
        }
        if Inbox::takes(done.unchecked_bytes)
            && let Some(journaled) = self.journaled.get()
            && self.inbox().on_grown(log, done.unchecked_bytes)
        {
            journaled.keeper.wake_by_ref();
        }
    }

    /// Handles an error that belongs to no single log.
    fn report(&self, error: StorageError) {
        match error.blame() {
            Blame::Disk => self.fail(error),
            Blame::Shortage(_) | Blame::Files => (self.on_error)(&error),
        }
    }

    /// Starts the thread at `place`. It waits for the lock that the caller holds.
    fn start_thread(self: &Arc<Self>, queue: &mut Queue, place: usize) -> std::io::Result<()> {
        let mut syncer = Syncer::new(Arc::clone(self), place);
        let worker = self.threads.repeat("kalda-flusher", Box::new(move || syncer.pass()))?;
        queue.on_started(place, worker);
        Ok(())
    }

    /// The thread at `place` is done with some logs and takes others. If there are none, returns when
    /// it looks again.
    fn next(self: &Arc<Self>, place: usize, done: &Done, taken: &mut Vec<Log>) -> Option<Next> {
        let mut queue = self.lock();
        queue.release(done, self.clock.monotonic_us());
        let next = queue.take(place, self.can_bulk, taken);
        let called = if next.is_none() { queue.call_thread() } else { None };
        if let Some(place) = queue.wanted_place()
            && let Err(error) = self.start_thread(&mut queue, place)
        {
            tracing::debug!("no further thread syncs logs: {error}");
        }
        drop(queue);
        called.inspect(Waker::wake_by_ref);
        next
    }
}

#[cfg(test)]
pub(crate) mod tests;

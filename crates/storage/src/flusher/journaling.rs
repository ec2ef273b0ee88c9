//! The thread that makes small appends durable through the journal. A group is what was marked during the
//! last sync.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::Waker;

use kalda_env::Next;

use super::{Log, Route, Shared};
use crate::journal::Journal;
use crate::log::{Flushed, Taken};

/// The logs that wait for the journal's thread.
#[derive(Default)]
pub(super) struct Waiting {
    pub(super) logs: Vec<Log>,
    /// Set when the thread ends. Logs are synced directly from then on.
    pub(super) is_stopping: bool,
}

/// The state of the thread.
pub(super) struct Journaling {
    shared: Arc<Shared>,
    journal: Arc<Journal>,
    /// Marked logs that are not in a group yet.
    next: VecDeque<Log>,
    /// The logs of the group that the next pass writes.
    group: Vec<(Log, Flushed)>,
}

impl Journaling {
    pub(super) fn new(shared: Arc<Shared>, journal: Arc<Journal>) -> Self {
        Self { shared, journal, next: VecDeque::new(), group: Vec::new() }
    }

    /// Writes the group that the previous pass has formed, and forms the next one.
    pub(super) fn pass(&mut self) -> Next {
        if !self.group.is_empty() {
            self.commit();
        }
        let mut waiting = self.shared.waiting();
        self.next.extend(waiting.logs.drain(..));
        let is_stopping = waiting.is_stopping;
        drop(waiting);
        while let Some(log) = self.next.pop_front() {
            match log.take_for_journal(&self.journal) {
                Taken::Copied(done) => self.group.push((log, done)),
                Taken::Refused => self.shared.queue_sync(&log, Route::Direct),
                Taken::TooLarge => self.shared.queue_sync(&log, Route::Round),
                Taken::Nothing => {}
            }
            if !self.group.is_empty() && self.journal.is_group_full() {
                break;
            }
        }
        match (self.group.is_empty(), is_stopping) {
            (false, _) => Next::Now,
            (true, false) => Next::WhenWoken,
            (true, true) => Next::Never,
        }
    }

    fn commit(&mut self) {
        let shared = &self.shared;
        let is_written = self.journal.commit().map_err(|error| shared.report(error)).is_ok();
        for (log, done) in self.group.drain(..) {
            match shared.failed.get() {
                Some(error) => log.on_flush_error(error),
                None if is_written => shared.on_flushed(&log, done),
                None => {
                    log.on_put_off();
                    shared.queue_sync(&log, Route::Direct);
                }
            }
        }
    }
}

thread_local! {
    /// The number of [`Together`] values on this thread, and the journals' threads that they hold back.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
    static HELD: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
    /// The task with the [`Turns`] of this thread.
    static TURNS: RefCell<Option<Waker>> = const { RefCell::new(None) };
}

/// While it exists, the marks of this thread wake no journal. So the partitions of one request share a group,
/// and do not wait for a sync of the first one alone. Never hold it during an await.
#[derive(Debug)]
#[must_use]
pub struct Together(PhantomData<*const ()>);

impl Together {
    /// Begins to collect marks.
    pub fn begin() -> Self {
        DEPTH.set(DEPTH.get() + 1);
        Self(PhantomData)
    }
}

impl Drop for Together {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
        if DEPTH.get() == 0 {
            pass_on();
        }
    }
}

/// While it exists, the marks of an event loop wake no journal until a task of that loop calls [`Turns::end`]. So all
/// requests that were ready share a group and a wake-up.
#[derive(Debug)]
pub struct Turns(PhantomData<*const ()>);

impl Turns {
    /// `task` is woken at the first mark of each turn.
    #[must_use]
    pub fn begin(task: Waker) -> Self {
        TURNS.set(Some(task));
        Self(PhantomData)
    }

    /// Whether a journal waits for the end of this turn.
    #[must_use]
    pub fn has_marks(&self) -> bool {
        HELD.with_borrow(|held| !held.is_empty())
    }

    /// Wakes the journals.
    pub fn end(&self) {
        wake_held();
    }
}

impl Drop for Turns {
    fn drop(&mut self) {
        TURNS.set(None);
        wake_held();
    }
}

/// Wakes a journal's thread, now or at the end of a [`Together`] or a turn.
pub(super) fn wake(thread: &Waker) {
    HELD.with_borrow_mut(|held| {
        if !held.iter().any(|known| known.will_wake(thread)) {
            held.push(thread.clone());
        }
    });
    if DEPTH.get() == 0 {
        pass_on();
    }
}

fn pass_on() {
    if HELD.with_borrow(|held| !held.is_empty()) {
        TURNS.with_borrow(|task| task.as_ref().map_or_else(wake_held, Waker::wake_by_ref));
    }
}

fn wake_held() {
    HELD.with_borrow_mut(|held| held.drain(..).for_each(Waker::wake));
}

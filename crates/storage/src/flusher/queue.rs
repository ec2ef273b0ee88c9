//! The logs that wait for a sync, and the threads that are free to do it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use indexmap::IndexMap;
use indexmap::map::Entry;
use kalda_env::{Next, Worker};

use super::rounds::Rounds;
use super::{Log, Route};

/// The largest number of threads. If a sync takes 10 ms, they sync 3,200 logs per second.
const THREADS_MAX: usize = 32;
/// From this number of waiting logs on, they are synced together. Fewer are synced one by one, so
/// that each log is notified as soon as possible.
const TOGETHER_LEN_MIN: usize = 64;
/// The largest number of logs that are synced together, so that the first ones do not wait for all.
const TOGETHER_LEN_MAX: usize = 512;
/// How long a thread waits for work before it ends.
const IDLE: Duration = Duration::from_secs(10);

/// The queue of one log directory.
#[derive(Default)]
pub(super) struct Queue {
    /// Logs that were marked since the last group began, each once. The key is the address.
    marked: IndexMap<usize, Log>,
    /// The group from which the threads take, in the order of the marks.
    group: VecDeque<Log>,
    /// The logs with large appends, which wait apart from the others.
    rounds: Rounds<Log>,
    /// Both kinds take turns, so that neither starves when threads are short.
    is_round_first: bool,
    /// The place of the thread that wakes when the pause between two rounds ends.
    timer: Option<usize>,
    /// The logs that a thread syncs, with the route if they were marked again. No other thread may take
    /// them.
    syncing: IndexMap<usize, Option<Route>>,
    /// The threads by their places. The first one ends only after [`Queue::stop`].
    workers: Vec<Option<Box<dyn Worker>>>,
    /// One bit for each thread that waits for work.
    idle: u32,
    /// One bit for each thread that was started or woken and has not looked for work yet.
    coming: u32,
    /// Whether a log was marked when no thread was free.
    is_short: bool,
    is_stopping: bool,
}

/// The logs that a thread gives back, and the new bytes that it has synced for them.
#[derive(Default)]
pub(super) struct Done {
    pub(super) logs: Vec<Log>,
    pub(super) bytes: u64,
}

const _: () = assert!(THREADS_MAX <= u32::BITS as usize);

/// The identity of a log.
pub(super) fn address(log: &Log) -> usize {
    Arc::as_ptr(log).cast::<()>() as usize
}

// The last reference to a log may own the flusher, so it must not be dropped under the lock of the
// queue. No method takes the ownership of a log from its caller.
impl Queue {
    /// Marks a log. Returns the thread to wake.
    pub(super) fn mark(&mut self, log: &Log, route: Route) -> Option<Waker> {
        // After the stop no thread takes it out again, and a log that refers to its flusher would
        // never be freed.
        if self.is_stopping {
            return None;
        }
        self.add(log, route);
        self.call_thread()
    }

    /// Adds a log that was marked before.
    pub(super) fn add(&mut self, log: &Log, route: Route) {
        let address = address(log);
        if let Some(again) = self.syncing.get_mut(&address) {
            *again = Some(route);
        } else if route == Route::Round && self.rounds.has_room() {
            self.rounds.add(address, Arc::clone(log));
        } else {
            self.marked.entry(address).or_insert_with(|| Arc::clone(log));
        }
    }

    fn waiting(&self) -> usize {
        self.marked.len() + self.group.len()
    }

    /// The rest of the pause between two rounds, if no thread waits for its end.
    fn unwatched_pause(&self) -> Option<Duration> {
        self.rounds.pause().filter(|_| self.timer.is_none())
    }

    /// The thread to wake, if fewer are coming than there is work for.
    pub(super) fn call_thread(&mut self) -> Option<Waker> {
        let timers = usize::from(self.unwatched_pause().is_some());
        if self.waiting() + self.rounds.ready() + timers <= self.coming.count_ones() as usize {
            return None;
        }
        if self.idle == 0 {
            self.is_short = true;
            return None;
        }
        // Always the first one, so that the others can end.
        let place = self.idle.trailing_zeros() as usize;
        self.idle &= !(1 << place);
        self.coming |= 1 << place;
        self.workers[place].as_ref().map(|worker| worker.waker())
    }

    /// Takes logs for the thread at `place`. If there are none, returns when it looks again.
    pub(super) fn take(
        &mut self,
        place: usize,
        can_bulk: bool,
        taken: &mut Vec<Log>,
    ) -> Option<Next> {
        self.coming &= !(1 << place);
        if self.timer.take_if(|timer| *timer == place).is_some() {
            // The thread has waited only for the pause, so `rest` must not end it as idle.
            self.idle &= !(1 << place);
        }
        if self.is_stopping {
            self.rounds.end_pause();
        }
        self.is_round_first = !self.is_round_first;
        if self.is_round_first {
            self.take_of_round(taken);
        }
        let is_bulk = taken.is_empty() && can_bulk && self.waiting() >= TOGETHER_LEN_MIN;
        let len_max = if is_bulk { TOGETHER_LEN_MAX } else { 1 };
        while taken.len() < len_max {
            if self.group.is_empty() {
                self.group.extend(self.marked.drain(..).map(|(_, log)| log));
            }
            let Some(log) = self.group.pop_front() else { break };
            match self.syncing.entry(address(&log)) {
                // It was marked while it was in the group, and another thread was faster.
                Entry::Occupied(mut again) => *again.get_mut() = Some(Route::Direct),
                Entry::Vacant(free) => {
                    free.insert(None);
                    taken.push(log);
                }
            }
        }
        if taken.is_empty() {
            self.take_of_round(taken);
        }
        if taken.is_empty() {
            return Some(self.rest(place));
        }
        self.idle &= !(1 << place);
        None
    }

    /// A sync of the file system would also write the logs that use the journal, so a round takes one log at a time.
    fn take_of_round(&mut self, taken: &mut Vec<Log>) {
        while let Some(log) = self.rounds.take() {
            let address = address(&log);
            let Some(again) = self.syncing.get_mut(&address) else {
                self.syncing.insert(address, None);
                self.rounds.on_begun(address);
                return taken.push(log);
            };
            *again = Some(Route::Round);
        }
    }

    fn rest(&mut self, place: usize) -> Next {
        let this = 1 << place;
        if self.is_stopping {
            return Next::Never;
        }
        if let Some(pause) = self.unwatched_pause() {
            self.timer = Some(place);
            self.idle |= this;
            return Next::After(pause);
        }
        if place > 0 && self.idle & this != 0 {
            // No log has called this thread, so its time has passed.
            self.idle &= !this;
            self.workers[place] = None;
            return Next::Never;
        }
        self.idle |= this;
        if place == 0 { Next::WhenWoken } else { Next::After(IDLE) }
    }

    /// These logs are synced. Those that were marked meanwhile wait again. Call it before each [`Queue::take`].
    pub(super) fn release(&mut self, done: &Done, now_us: i64) {
        self.rounds.on_time(now_us);
        for log in &done.logs {
            // A thread takes a log of a round alone.
            self.rounds.on_ended(address(log), done.bytes);
            if let Some(Some(route)) = self.syncing.swap_remove(&address(log)) {
                self.add(log, route);
            }
        }
    }

    /// The place for another thread, if logs had to wait for one.
    pub(super) fn wanted_place(&mut self) -> Option<usize> {
        let is_wanted = std::mem::take(&mut self.is_short) && self.idle == 0 && !self.is_stopping;
        is_wanted.then(|| self.free_place()).flatten()
    }

    /// The first place without a thread.
    pub(super) fn free_place(&mut self) -> Option<usize> {
        let free = self.workers.iter().position(Option::is_none);
        free.or_else(|| (self.workers.len() < THREADS_MAX).then_some(self.workers.len()))
    }

    /// A thread was started. It will look for work.
    pub(super) fn on_started(&mut self, place: usize, worker: Box<dyn Worker>) {
        if place == self.workers.len() {
            self.workers.push(None);
        }
        self.workers[place] = Some(worker);
        self.coming |= 1 << place;
    }

    /// Ends the threads when no marked log is left. Returns them.
    pub(super) fn stop(&mut self) -> Vec<Box<dyn Worker>> {
        // All threads are woken here, and cannot be called afterwards.
        (self.is_stopping, self.idle) = (true, 0);
        let workers: Vec<_> = std::mem::take(&mut self.workers).into_iter().flatten().collect();
        workers.iter().for_each(|worker| worker.waker().wake());
        workers
    }
}

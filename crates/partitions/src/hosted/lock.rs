//! The lock of a partition, which event loops take for every request.
//!
//! Its holder must not wait for a sync, so the log queues that work, and the end of the lock tells the flusher.
//! Repairs, truncations and moves do need the disk under the lock. They run on other threads, and announce it
//! with [`StateLock::at_disk`]. So an event loop must not call [`StateLock::lock`], and has to choose:
//!
//! | Method | While the holder is at the disk |
//! |---|---|
//! | [`StateLock::lock_soon`] | A request gives up, on a leader after [`PATIENCE`], and its client retries. |
//! | [`StateLock::lock_async`] | The task waits, and the event loop goes on. |
//! | [`HostedPartition::apply`] | The holder applies the change before it unlocks. |
//! | [`HostedPartition::size`], [`HostedPartition::led_epoch`] | The caller gets the value from before the wait. |

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use kalda_env::blocking::{Context, Entered};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;

use super::before_disk::BeforeDisk;
use super::{HostedPartition, State};

/// How long event loops wait for a leader at the disk, in all. That spares clients an error if the disk is
/// healthy. Followers get none, because hundreds may truncate after one election.
const PATIENCE: Duration = Duration::from_millis(100);

/// How often a waiting thread looks whether the holder has gone to the disk.
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// What the holder does.
const IN_MEMORY: u8 = 0;
const AT_DISK: u8 = 1;
const OVERDUE: u8 = 2;

type Change = Box<dyn FnOnce(&HostedPartition, &mut State) + Send>;

pub(super) struct StateLock {
    state: Mutex<State>,
    /// Returns to `IN_MEMORY` under the lock of `changes`, so that none is added too late.
    holder: AtomicU8,
    /// What other threads have left to a holder at the disk.
    changes: Mutex<Vec<Change>>,
    has_changes: AtomicBool,
    before_disk: Mutex<BeforeDisk>,
    back_from_disk: Notify,
    owner: Weak<HostedPartition>,
}

pub(super) struct StateGuard<'a> {
    state: MutexGuard<'a, State>,
    lock: &'a StateLock,
    _context: Option<Entered>,
}

/// While it exists, the holder of the lock may wait for the disk. Drop it before the guard.
#[must_use]
pub(super) struct AtDisk<'a> {
    /// `None` within another one, and on an event loop, which never gets this permission.
    lock: Option<&'a StateLock>,
    _context: Option<Entered>,
}

impl HostedPartition {
    /// Whether this follower waits for its disk under the lock, as in a truncation.
    pub fn is_follower_at_disk(&self) -> bool {
        self.followed().is_some() && self.state.is_at_disk()
    }

    /// Changes the state without waiting for the disk. The next holder of the lock sees the change.
    pub(super) fn apply(&self, change: impl FnOnce(&Self, &mut State) + Send + 'static) {
        loop {
            if let Some(mut state) = self.state.lock_unless_at_disk() {
                return change(self, &mut state);
            }
            let mut changes = self.state.changes.lock();
            if self.state.is_at_disk() {
                changes.push(Box::new(change));
                return self.state.has_changes.store(true, Ordering::Release);
            }
        }
    }
}

impl StateLock {
    pub(super) fn new(state: State, owner: Weak<HostedPartition>) -> Self {
        Self {
            state: Mutex::new(state),
            holder: AtomicU8::new(IN_MEMORY),
            changes: Mutex::default(),
            has_changes: AtomicBool::new(false),
            before_disk: Mutex::default(),
            back_from_disk: Notify::new(),
            owner,
        }
    }

    /// Waits as long as it takes. A call on an event loop fails every test, even if the lock is free.
    #[inline]
    #[track_caller]
    pub(super) fn lock(&self) -> StateGuard<'_> {
        debug_assert_ne!(Context::current(), Context::EventLoop, "it must not wait for this lock");
        self.guard(self.state.lock())
    }

    #[inline]
    pub(super) fn try_lock(&self) -> Option<StateGuard<'_>> {
        self.state.try_lock().map(|state| self.guard(state))
    }

    /// Like [`StateLock::lock`], but an event loop gets `None` instead of waiting for a slow disk.
    #[inline]
    pub(super) fn lock_soon(&self) -> Option<StateGuard<'_>> {
        self.try_lock().or_else(|| self.contend())
    }

    #[cold]
    fn contend(&self) -> Option<StateGuard<'_>> {
        if Context::current() != Context::EventLoop {
            return Some(self.lock());
        }
        if self.owner.upgrade().is_some_and(|owner| owner.followed().is_some()) {
            return self.lock_unless_at_disk();
        }
        while self.holder.load(Ordering::Acquire) != OVERDUE {
            if let Some(state) = self.state.try_lock_for(PATIENCE) {
                return Some(self.guard(state));
            }
            let _only_lacks_cpu =
                self.holder.compare_exchange(AT_DISK, OVERDUE, Ordering::AcqRel, Ordering::Acquire);
        }
        None
    }

    /// Waits only for a holder that works in memory.
    pub(super) fn lock_unless_at_disk(&self) -> Option<StateGuard<'_>> {
        while !self.is_at_disk() {
            if let Some(state) = self.state.try_lock_for(LOOK_AGAIN) {
                return Some(self.guard(state));
            }
        }
        None
    }

    pub(super) async fn lock_async(&self) -> StateGuard<'_> {
        loop {
            let back = self.back_from_disk.notified();
            if let Some(state) = self.lock_unless_at_disk() {
                return state;
            }
            back.await;
        }
    }

    /// The caller holds the lock.
    pub(super) fn at_disk(&self, state: &State) -> AtDisk<'_> {
        let lock = (Context::current() == Context::ShortLock).then_some(self);
        if lock.is_some() {
            *self.before_disk.lock() = state.before_disk();
            self.holder.store(AT_DISK, Ordering::Release);
        }
        AtDisk { lock, _context: lock.map(|_| Context::Worker.enter()) }
    }

    pub(super) fn before_disk(&self) -> BeforeDisk {
        *self.before_disk.lock()
    }

    fn is_at_disk(&self) -> bool {
        self.holder.load(Ordering::Acquire) != IN_MEMORY
    }

    #[inline]
    fn guard<'a>(&'a self, state: MutexGuard<'a, State>) -> StateGuard<'a> {
        let context = (Context::current() == Context::Worker).then(|| Context::ShortLock.enter());
        StateGuard { state, lock: self, _context: context }
    }
}

impl fmt::Debug for StateLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.state.fmt(f)
    }
}

impl StateGuard<'_> {
    pub(super) fn wait(&mut self, condition: &Condvar) {
        condition.wait(&mut self.state);
    }

    #[cold]
    fn apply_changes(&mut self) {
        self.lock.has_changes.store(false, Ordering::Release);
        let changes = std::mem::take(&mut *self.lock.changes.lock());
        if let Some(owner) = self.lock.owner.upgrade() {
            changes.into_iter().for_each(|change| change(&owner, &mut self.state));
        }
    }
}

impl Drop for StateGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.lock.has_changes.load(Ordering::Acquire) {
            self.apply_changes();
        }
        self.state.count_producers();
        if self.state.log.take_flush_request()
            && let Some(owner) = self.lock.owner.upgrade()
        {
            if self.state.log.config().is_relaxed && self.state.log.has_backlog() {
                owner.directory().roller.queue_creation(&self.lock.owner);
            }
            owner.queue_flush();
        }
    }
}

impl Drop for AtDisk<'_> {
    fn drop(&mut self) {
        let Some(lock) = self.lock else { return };
        let changes = lock.changes.lock();
        lock.holder.store(IN_MEMORY, Ordering::Release);
        drop(changes);
        lock.back_from_disk.notify_waiters();
    }
}

impl Deref for StateGuard<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl DerefMut for StateGuard<'_> {
    fn deref_mut(&mut self) -> &mut State {
        &mut self.state
    }
}

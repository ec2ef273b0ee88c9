//! The lock of a partition, which event loops take for every request.
//!
//! Its holder must not wait for a sync, so the log queues that work, and the end of the lock tells the flusher.
//! Repairs, truncations and moves do need the disk under the lock. They run on other threads, and announce it
//! with [`StateLock::at_disk`]. An event loop then gives up after [`PATIENCE`], and its client retries.

use std::ops::{Deref, DerefMut};
use std::sync::Weak;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use kalda_env::blocking::{Context, Entered};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{HostedPartition, State};

/// How long event loops wait for a holder at the disk, in all. A healthy disk needs less.
const PATIENCE: Duration = Duration::from_millis(100);

/// What the holder does.
const IN_MEMORY: u8 = 0;
const AT_DISK: u8 = 1;
const OVERDUE: u8 = 2;

#[derive(Debug)]
pub(super) struct StateLock {
    state: Mutex<State>,
    holder: AtomicU8,
    owner: Weak<HostedPartition>,
}

pub(super) struct StateGuard<'a> {
    state: MutexGuard<'a, State>,
    owner: &'a Weak<HostedPartition>,
    _context: Option<Entered>,
}

/// While it exists, the holder of the lock may wait for the disk. Drop it before the guard.
#[must_use]
pub(super) struct AtDisk<'a> {
    /// `None` within another one, and on an event loop, which never gets this permission.
    holder: Option<&'a AtomicU8>,
    _context: Option<Entered>,
}

impl StateLock {
    pub(super) fn new(state: State, owner: Weak<HostedPartition>) -> Self {
        Self { state: Mutex::new(state), holder: AtomicU8::new(IN_MEMORY), owner }
    }

    #[inline]
    pub(super) fn lock(&self) -> StateGuard<'_> {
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
        while self.holder.load(Ordering::Acquire) != OVERDUE {
            if let Some(state) = self.state.try_lock_for(PATIENCE) {
                return Some(self.guard(state));
            }
            let _only_lacks_cpu =
                self.holder.compare_exchange(AT_DISK, OVERDUE, Ordering::AcqRel, Ordering::Acquire);
        }
        None
    }

    /// The caller holds the lock.
    pub(super) fn at_disk(&self) -> AtDisk<'_> {
        let holder = (Context::current() == Context::ShortLock).then_some(&self.holder);
        holder.inspect(|holder| holder.store(AT_DISK, Ordering::Release));
        AtDisk { holder, _context: holder.map(|_| Context::Worker.enter()) }
    }

    #[inline]
    fn guard<'a>(&'a self, state: MutexGuard<'a, State>) -> StateGuard<'a> {
        let context = (Context::current() == Context::Worker).then(|| Context::ShortLock.enter());
        StateGuard { state, owner: &self.owner, _context: context }
    }
}

impl StateGuard<'_> {
    pub(super) fn wait(&mut self, condition: &Condvar) {
        condition.wait(&mut self.state);
    }
}

impl Drop for StateGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.state.log.take_flush_request()
            && let Some(owner) = self.owner.upgrade()
        {
            owner.queue_flush();
        }
    }
}

impl Drop for AtDisk<'_> {
    fn drop(&mut self) {
        self.holder.inspect(|holder| holder.store(IN_MEMORY, Ordering::Release));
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

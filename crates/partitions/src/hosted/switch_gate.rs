//! Lets producers and consumers await the end of a move between log directories.
//!
//! The switch holds the partition's lock through several syncs. A request that met this lock would block its event
//! loop, and then get an error. So a request first pins the directories of its partitions, and no switch begins
//! until the request has appended or read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

use super::HostedPartition;

/// After this time, requests get the error. A disk that hangs must not stop the other partitions of a connection.
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct SwitchGate {
    lock: RwLock<()>,
    is_overdue: AtomicBool,
    ended: Notify,
}

/// While it exists, the partitions stay in their directories. Drop it before the next await.
#[must_use]
pub struct Pinned<'a> {
    _guards: Vec<RwLockReadGuard<'a, ()>>,
}

impl<'a> Pinned<'a> {
    /// `None` if the request must wait.
    pub fn now(partitions: &'a [Arc<HostedPartition>]) -> Option<Self> {
        Self::attempt(partitions).ok()
    }

    /// Waits until none of the partitions switches, or the switch is overdue.
    pub async fn after_switches(partitions: &'a [Arc<HostedPartition>]) -> Self {
        loop {
            let closed = match Self::attempt(partitions) {
                Ok(pinned) => return pinned,
                Err(closed) => closed,
            };
            closed.until_open().await;
        }
    }

    fn attempt(partitions: &'a [Arc<HostedPartition>]) -> Result<Self, &'a SwitchGate> {
        let mut guards = Vec::new();
        for gate in partitions.iter().map(|it| &it.switch_gate) {
            match gate.lock.try_read() {
                None if !gate.is_overdue.load(Ordering::Relaxed) => return Err(gate),
                guard => guards.extend(guard),
            }
        }
        Ok(Self { _guards: guards })
    }
}

impl SwitchGate {
    /// Runs `switch` when no request pins the directory.
    pub(super) fn close_for<T>(&self, switch: impl FnOnce() -> T) -> T {
        self.is_overdue.store(false, Ordering::Relaxed);
        let closed = self.lock.write();
        let outcome = switch();
        drop(closed);
        self.ended.notify_waiters();
        outcome
    }

    async fn until_open(&self) {
        let ended = self.ended.notified();
        if self.lock.is_locked_exclusive() && tokio::time::timeout(WAIT_MAX, ended).await.is_err() {
            self.is_overdue.store(true, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Builder;
    use tokio::time::Instant;

    use super::*;

    #[test]
    fn a_switch_that_hangs_becomes_overdue_and_the_next_one_is_awaited_again() {
        let runtime =
            Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let gate = SwitchGate::default();
        let waited = || {
            runtime.block_on(async {
                let begun = Instant::now();
                gate.until_open().await;
                begun.elapsed()
            })
        };
        let is_overdue = || gate.is_overdue.load(Ordering::Relaxed);
        assert_eq!(gate.close_for(|| (waited(), is_overdue())), (WAIT_MAX, true));
        assert_eq!(waited(), Duration::ZERO);
        assert!(!gate.close_for(is_overdue));
    }
}

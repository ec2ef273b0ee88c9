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
use tokio::time::{Instant, timeout_at};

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

/// Limits the time for which one request awaits switches, however many there are.
#[derive(Default)]
pub struct SwitchWait {
    deadline: Option<Instant>,
}

impl<'a> Pinned<'a> {
    /// `None` if the request must wait.
    pub fn now(partitions: &'a [Arc<HostedPartition>]) -> Option<Self> {
        Self::attempt(partitions).ok()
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

impl SwitchWait {
    /// Waits until none of the partitions switches. Pins nothing if the request has waited too long.
    pub async fn pin<'a>(&mut self, partitions: &'a [Arc<HostedPartition>]) -> Pinned<'a> {
        loop {
            let closed = match Pinned::attempt(partitions) {
                Ok(pinned) => return pinned,
                Err(closed) => closed,
            };
            if !self.until_open(closed).await {
                return Pinned { _guards: Vec::new() };
            }
        }
    }

    /// Returns `false` if the time is over.
    async fn until_open(&mut self, gate: &SwitchGate) -> bool {
        let ended = gate.ended.notified();
        if !gate.lock.is_locked_exclusive() {
            return true;
        }
        let is_first = self.deadline.is_none();
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + WAIT_MAX);
        let has_ended = timeout_at(deadline, ended).await.is_ok();
        // Otherwise several switches have shared the time.
        if is_first && !has_ended {
            gate.is_overdue.store(true, Ordering::Relaxed);
        }
        has_ended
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
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Builder;

    use super::*;

    /// How long `request` waits for a switch that hangs, and whether later requests would skip the wait.
    fn beside_hanging(gate: &SwitchGate, request: &mut SwitchWait) -> (Duration, bool) {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let waiting = async {
            let begun = Instant::now();
            assert!(!request.until_open(gate).await);
            (begun.elapsed(), gate.is_overdue.load(Ordering::Relaxed))
        };
        gate.close_for(|| runtime.unwrap().block_on(waiting))
    }

    #[test]
    fn a_switch_that_hangs_becomes_overdue_and_the_next_one_is_awaited_again() {
        let gate = SwitchGate::default();
        assert_eq!(beside_hanging(&gate, &mut SwitchWait::default()), (WAIT_MAX, true));
        assert!(!gate.close_for(|| gate.is_overdue.load(Ordering::Relaxed)));
    }

    #[test]
    fn a_request_that_has_used_up_its_time_awaits_no_further_switch() {
        let mut request = SwitchWait { deadline: Some(Instant::now() - WAIT_MAX) };
        assert_eq!(beside_hanging(&SwitchGate::default(), &mut request), (Duration::ZERO, false));
    }
}

//! The memory budget for requests. A request is accounted for before its memory is allocated.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// The budget for all requests that are being read or served.
#[derive(Debug)]
pub(crate) struct RequestMemory {
    limit: usize,
    used: AtomicUsize,
    released: Notify,
}

/// A part of the budget, released when dropped.
#[derive(Debug)]
pub(crate) struct MemoryGrant {
    memory: Arc<RequestMemory>,
    bytes: usize,
}

impl RequestMemory {
    /// A budget of `limit` bytes.
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0), released: Notify::new() })
    }

    /// Waits until `bytes` fit. A request that is larger than the whole budget is admitted when it
    /// is the only one; its size was checked against `socket.request.max.bytes`.
    pub(crate) async fn take(self: &Arc<Self>, bytes: usize) -> MemoryGrant {
        loop {
            let released = self.released.notified();
            if let Some(grant) = self.try_take(bytes) {
                return grant;
            }
            released.await;
        }
    }

    /// Takes `bytes` if they fit now.
    pub(crate) fn try_take(self: &Arc<Self>, bytes: usize) -> Option<MemoryGrant> {
        let fits = |used: usize| {
            let after = used + bytes;
            (after <= self.limit || used == 0).then_some(after)
        };
        self.used.try_update(Ordering::SeqCst, Ordering::SeqCst, fits).ok()?;
        Some(MemoryGrant { memory: Arc::clone(self), bytes })
    }
}

impl Drop for MemoryGrant {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Ordering::SeqCst);
        self.memory.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_waits_until_enough_memory_is_released() {
        let memory = RequestMemory::new(100);
        let first = memory.try_take(60).unwrap();
        assert!(memory.try_take(60).is_none());
        drop(first);
        assert!(memory.try_take(60).is_some());
    }

    #[test]
    fn a_request_above_the_budget_is_admitted_alone() {
        let memory = RequestMemory::new(100);
        let alone = memory.try_take(500).unwrap();
        assert!(memory.try_take(1).is_none());
        drop(alone);
        assert!(memory.try_take(1).is_some());
    }
}

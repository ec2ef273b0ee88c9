//! A share of a process's memory for data that comes from the network or waits for it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use tokio::sync::Notify;

/// Counts bytes against a limit.
#[derive(Debug)]
pub struct Budget {
    limit: usize,
    used: AtomicUsize,
    /// The number of calls of [`Budget::take`] that wait.
    waiting: AtomicUsize,
    released: Notify,
}

/// A part of a budget, released when dropped.
#[derive(Debug)]
pub struct Grant {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    /// A budget of `limit` bytes.
    #[must_use]
    pub fn new(limit: usize) -> Arc<Self> {
        let (used, waiting) = Default::default();
        Arc::new(Self { limit, used, waiting, released: Notify::new() })
    }

    /// Waits until `bytes` fit. More than the whole budget fits while nothing else is granted.
    pub async fn take(self: &Arc<Self>, bytes: usize) -> Grant {
        self.waiting.fetch_add(1, SeqCst);
        let _until_the_end = std::mem::DropGuard::new((), |()| {
            self.waiting.fetch_sub(1, SeqCst);
        });
        loop {
            let released = self.released.notified();
            if let Some(grant) = self.try_take(bytes) {
                return grant;
            }
            released.await;
        }
    }

    /// Takes `bytes` if they fit now.
    pub fn try_take(self: &Arc<Self>, bytes: usize) -> Option<Grant> {
        let fits = |used: usize| (used + bytes <= self.limit || used == 0).then_some(used + bytes);
        self.used.try_update(SeqCst, SeqCst, fits).ok()?;
        Some(Grant { budget: Arc::clone(self), bytes })
    }

    /// Counts memory that is allocated already, also beyond the limit.
    #[must_use]
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Grant {
        self.used.fetch_add(bytes, SeqCst);
        Grant { budget: Arc::clone(self), bytes }
    }

    /// Its size in bytes.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// The bytes of all grants.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    /// Whether more than the limit is charged.
    #[inline]
    #[must_use]
    pub fn is_overdrawn(&self) -> bool {
        self.used() > self.limit
    }

    /// Whether a call of [`Budget::take`] waits.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.waiting.load(SeqCst) > 0
    }
}

impl Grant {
    /// Its size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Follows memory that has grown or shrunk, also beyond the limit. Wakes no call of [`Budget::take`].
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.budget.used.fetch_add(bytes.wrapping_sub(self.bytes), SeqCst);
            self.bytes = bytes;
        }
    }

    /// Keeps the grant until the last slice of `data` is dropped.
    #[must_use]
    pub fn attach(self, data: Bytes) -> Bytes {
        struct Granted {
            data: Bytes,
            _grant: Grant,
        }
        impl AsRef<[u8]> for Granted {
            fn as_ref(&self) -> &[u8] {
                &self.data
            }
        }
        Bytes::from_owner(Granted { data, _grant: self })
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, SeqCst);
        self.budget.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_waits_until_enough_memory_is_released() {
        let budget = Budget::new(100);
        let first = budget.take(60).await;
        assert!(budget.try_take(60).is_none() && !budget.is_awaited());
        let release = async {
            assert!(budget.is_awaited());
            drop(first);
        };
        let (_second, ()) = tokio::join!(biased; budget.take(60), release);
        assert_eq!((budget.used(), budget.is_awaited()), (60, false));
    }

    #[test]
    fn a_request_above_the_budget_is_admitted_alone() {
        let budget = Budget::new(100);
        let alone = budget.try_take(500).unwrap();
        assert!(budget.try_take(1).is_none());
        drop(alone);
        assert!(budget.try_take(1).is_some());
    }

    #[test]
    fn a_charge_lasts_as_long_as_a_slice_of_its_data() {
        let budget = Budget::new(100);
        let slice = budget.charge(500).attach(Bytes::from_static(b"data")).slice(1..);
        assert!(budget.is_overdrawn());
        drop(slice);
        assert_eq!(budget.used(), 0);
    }
}

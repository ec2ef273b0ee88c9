//! The memory of producer ids in all partitions of a broker, compared with `producer.state.max.bytes`.
//!
//! Above the limit, only partitions with more than an equal share refuse new producers. So an application
//! that creates a producer for each record stops its own topics, and not the others.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The sum over all partitions. Each updates it before it releases its lock.
#[derive(Debug)]
pub struct ProducerBudget {
    bytes_max: AtomicUsize,
    bytes: AtomicUsize,
    /// The partitions that have producers.
    partitions: AtomicUsize,
}

/// The part of one partition.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<ProducerBudget>,
    bytes: usize,
}

impl ProducerBudget {
    /// An unused budget.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max: bytes_max.into(), bytes: 0.into(), partitions: 0.into() })
    }

    /// Changes the limit.
    pub fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Relaxed);
    }

    /// Whether the producers need more than the limit.
    pub fn is_exceeded(&self) -> bool {
        self.bytes.load(Relaxed) > self.bytes_max.load(Relaxed)
    }

    /// Whether a partition whose producers need `bytes` refuses new ones.
    #[inline]
    pub fn refuses(&self, bytes: usize) -> bool {
        self.is_exceeded()
            && bytes > self.bytes_max.load(Relaxed) / self.partitions.load(Relaxed).max(1)
    }
}

impl Share {
    pub(crate) fn of(budget: Arc<ProducerBudget>) -> Self {
        Self { budget, bytes: 0 }
    }

    #[inline]
    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes != before {
            // The additions wrap, so they subtract too.
            self.budget.bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
            self.budget.partitions.fetch_add(bytes.min(1).wrapping_sub(before.min(1)), Relaxed);
        }
    }

    #[inline]
    pub(crate) fn is_used_up(&self) -> bool {
        self.budget.refuses(self.bytes)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_shares_are_refused_and_only_above_the_limit() {
        let budget = ProducerBudget::new(100);
        let (mut busy, mut quiet) = (Share::of(Arc::clone(&budget)), Share::of(budget));
        busy.set(90);
        quiet.set(10);
        assert!(!busy.is_used_up());
        quiet.set(50);
        assert!(busy.is_used_up() && !quiet.is_used_up());
        drop(quiet);
        assert!(!busy.is_used_up());
    }
}

//! The memory of the share partitions that this broker leads: the keys that queues read ahead, and the states of records.

use std::sync::Arc;

use kalda_net::memory::{Budget, Grant};

/// The most that a partition may take while the budget is used up. It is enough for about 300 keys.
const SHORT_BYTES: usize = 16 << 10;

/// The budget of all share partitions.
#[derive(Debug)]
pub(crate) struct QueueMemory {
    budget: Arc<Budget>,
}

impl QueueMemory {
    pub(super) fn new(limit: usize) -> Self {
        Self { budget: Budget::new(limit) }
    }

    pub(crate) fn used(&self) -> usize {
        self.budget.used()
    }

    /// An empty grant for a new share partition.
    pub(super) fn grant(&self) -> Grant {
        self.budget.charge(0)
    }

    /// Partitions stop reading ahead at the limit, so only their number or their stored states can take twice as much.
    pub(super) fn admits_partition(&self) -> bool {
        self.budget.used() < 2 * self.budget.limit()
    }

    /// The limit for one of `count` partitions, which has `own` bytes. Half of the budget goes to those that come first.
    /// The other half lets each have an equal share.
    pub(super) fn bytes_max(&self, own: usize, count: usize) -> usize {
        let used = self.budget.used();
        let half = self.budget.limit() / 2;
        let equal = half / count.max(1);
        if used >= self.budget.limit() {
            equal.min(SHORT_BYTES)
        } else if used >= half {
            equal
        } else {
            equal.max(own + half - used)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_that_never_finish_a_record_stay_near_the_limit_and_each_can_read() {
        let limit = 32 << 20;
        let memory = QueueMemory::new(limit);
        let mut grants = Vec::new();
        for count in 1..=1_000 {
            let mut grant = memory.grant();
            grant.resize(memory.bytes_max(0, count));
            assert!(grant.bytes() >= SHORT_BYTES);
            grants.push(grant);
        }
        assert_eq!(grants[0].bytes(), limit / 2);
        assert!(memory.used() < limit / 5 * 8, "{}", memory.used());
        assert!(memory.admits_partition());
    }
}

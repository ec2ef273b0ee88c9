//! Invariants between the nodes, checked with access to all processes and disks.
//!
//! Read-only. [`crate::oracle`] checks what the clients see.

mod committed;
mod metadata;
mod partitions;

use crate::machine::Machine;
use metadata::MetadataWatch;
use partitions::PartitionWatch;

/// The time between two checks of the partitions. The metadata is checked in every tick, and the
/// members of ISR and ELR after every change of the metadata.
const LOOK_MS: u64 = 20;
/// How often all logs are compared from their beginning.
const LOOK_AT_ALL_MS: u64 = 2_000;

/// The state of all checks.
#[derive(Debug)]
pub(crate) struct Watch {
    metadata: MetadataWatch,
    partitions: PartitionWatch,
    /// Whether stored bytes never change. `false` if a disk flips bits.
    trusts_disks: bool,
}

impl Watch {
    pub(crate) fn new(trusts_disks: bool) -> Self {
        let (metadata, partitions) = Default::default();
        Self { metadata, partitions, trusts_disks }
    }

    /// Runs the checks that are due after a tick.
    ///
    /// # Panics
    /// An invariant is violated.
    pub(crate) fn check(&mut self, machines: &[Machine], now_ms: u64) {
        let has_grown = self.metadata.check(machines);
        if now_ms.is_multiple_of(LOOK_AT_ALL_MS) {
            self.metadata.check_all(machines);
            self.partitions.reset_compared();
        }
        let is_due = now_ms.is_multiple_of(LOOK_MS);
        if is_due && self.trusts_disks {
            self.partitions.check(machines);
        }
        // A replica that joins an ISR too early may have caught up a moment later, so check at
        // once.
        if (is_due || has_grown) && self.trusts_disks {
            self.partitions.check_trusted(machines, self.metadata.image());
        }
    }

    /// Whether the cluster is idle: no open transactions, and all replicas are in sync.
    pub(crate) fn check_idle(&self, machines: &[Machine]) -> Result<(), String> {
        self.metadata.check_idle(machines)?;
        // The balancer can begin a move after the clients have ended.
        for topic in self.metadata.image().topics.iter() {
            if topic.partitions.values().any(|it| !it.adding_replicas.is_empty()) {
                return Err(format!("a partition of {} is moving", topic.name));
            }
            if topic.partitions.values().any(|it| it.isr.len() < it.replicas.len()) {
                return Err(format!("a replica of {} is not in sync", topic.name));
            }
        }
        self.partitions.check_idle(machines)
    }

    /// Final checks of an idle cluster.
    ///
    /// # Panics
    /// The nodes have different logs.
    pub(crate) fn check_end(&mut self, machines: &[Machine]) {
        self.metadata.check_end(machines);
        // A flipped bit stays undetected in a replica that no client reads.
        if self.trusts_disks {
            self.partitions.check(machines);
            self.partitions.check_end(machines, self.metadata.image());
        }
    }
}

//! What an event loop can learn about a partition while the holder of its lock waits for the disk.
//!
//! Callers would take an error for a replica that is gone or deposed. So they get the state from before that wait.

use kalda_model::LeaderEpoch;

use super::{HostedPartition, State};

/// The size of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaSize {
    /// The bytes of its segments.
    pub local_bytes: u64,
    /// The bytes that its placeholders stand for. `None` if the log has no placeholders.
    pub stored_bytes: Option<u64>,
    /// The offsets above the high watermark.
    pub offset_lag: i64,
}

/// The state when the holder of the lock went to the disk.
#[derive(Clone, Copy, Default)]
pub(super) struct BeforeDisk {
    size: Option<ReplicaSize>,
    led_epoch: Option<LeaderEpoch>,
}

impl HostedPartition {
    /// The leader epoch, if this replica leads.
    pub fn led_epoch(&self) -> Option<LeaderEpoch> {
        match self.state.lock_unless_at_disk() {
            Some(state) => state.led_epoch(),
            None => self.state.before_disk().led_epoch,
        }
    }

    /// Its size, or `None` for a deleted partition or one in a failed directory.
    pub fn size(&self) -> Option<ReplicaSize> {
        match self.state.lock_unless_at_disk() {
            Some(state) => state.size(),
            None => self.state.before_disk().size,
        }
    }
}

impl State {
    pub(super) fn before_disk(&self) -> BeforeDisk {
        BeforeDisk { size: self.size(), led_epoch: self.led_epoch() }
    }

    fn led_epoch(&self) -> Option<LeaderEpoch> {
        self.unless_gone(|_, partition| partition.is_leader().then(|| partition.leader_epoch()))?
    }

    fn size(&self) -> Option<ReplicaSize> {
        self.unless_gone(|log, partition| ReplicaSize {
            local_bytes: log.size_bytes(),
            stored_bytes: log.has_placeholders().then(|| log.stored_bytes()),
            offset_lag: (log.log_end_offset().0 - partition.high_watermark().0).max(0),
        })
    }
}

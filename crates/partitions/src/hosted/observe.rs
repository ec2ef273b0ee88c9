//! The state of a partition at one moment, for simulations that check invariants between nodes.

use std::sync::Arc;

use kalda_model::{LeaderEpoch, Offset};

use super::HostedPartition;

/// The state of a partition on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObservedPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// The index of the partition.
    pub index: i32,
    /// Whether this node considers itself the leader.
    pub is_leader: bool,
    /// The leader epoch that this node knows.
    pub leader_epoch: LeaderEpoch,
    /// The high watermark that this node knows.
    pub high_watermark: Offset,
    /// The offset below which no transaction is open.
    pub last_stable_offset: Offset,
    /// The end of this node's log.
    pub log_end_offset: Offset,
    /// Whether the newest segment may be in memory only.
    pub has_backlog: bool,
}

impl HostedPartition {
    /// The state for observers such as tests, while the partition is served.
    pub fn observe(&self) -> Option<ObservedPartition> {
        let state = self.serving().ok()?;
        let high_watermark = state.partition.high_watermark();
        Some(ObservedPartition {
            topic: Arc::clone(&self.topic),
            index: self.index,
            is_leader: state.partition.is_leader(),
            leader_epoch: state.partition.leader_epoch(),
            high_watermark,
            last_stable_offset: state.log.last_stable_offset(high_watermark),
            log_end_offset: state.log.log_end_offset(),
            has_backlog: state.log.has_backlog(),
        })
    }
}

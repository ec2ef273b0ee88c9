//! Moves a replica that is far behind to a fetcher of its own, and back when it has caught up. Otherwise
//! producers would wait for its large responses, which come from the leader's disk.

use kalda_model::Offset;
use kalda_partitions::hosted::{Copied, HostedPartition};
use kalda_records::BatchIter;
use kalda_replication::Progress;

use super::Fetcher;
use crate::replicas::replica_fetcher::{Key, Lane};

/// A replica is far behind if it lacks this number of records, or still lacks some after a response with this part of
/// `replica.fetch.max.bytes`. After a restart, most partitions lack less, and moving them would cost more.
const FAR_RECORDS: i64 = 10_000;
const FAR_DIVISOR: usize = 8;

impl Fetcher {
    /// The log has taken this response.
    pub(super) fn choose_lane(&mut self, key: Key, copied: &Copied<'_>) {
        let Some(partition) = self.partitions.get_mut(&key) else { return };
        let lane = if let Some(catch_up) = &mut self.catch_up {
            let (end, goal) = (end_after(copied), copied.high_watermark);
            let previous_goal = partition.high_watermark.replace(goal).unwrap_or(goal);
            catch_up.on_copied(Progress {
                bytes: copied.records.len(),
                copied_records: end.0 - copied.asked.offset.0,
                produced_records: goal.0.saturating_sub(previous_goal.0),
            });
            if end < goal { Lane::CatchUp } else { Lane::InSync }
        } else if copied.asked.offset >= copied.high_watermark {
            partition.has_changed_lanes = false;
            Lane::InSync
        } else {
            let lag = copied.high_watermark.0 - end_after(copied).0;
            let settings = &self.replicas.node.config.settings.fetcher;
            let large = usize::try_from(settings.partition_bytes_max).unwrap_or(0) / FAR_DIVISOR;
            let is_far = lag >= FAR_RECORDS || lag > 0 && copied.records.len() >= large;
            // A busy partition falls behind during each change of lanes, and would never join the ISR.
            if is_far && !partition.has_changed_lanes { Lane::CatchUp } else { Lane::InSync }
        };
        // Below `min.insync.replicas`, producers are refused until this replica is back.
        let is_needed = || partition.hosted.with_log(|_, it| it.is_under_min_isr()) == Ok(true);
        let lane = if lane == Lane::CatchUp && is_needed() { Lane::InSync } else { lane };
        if lane != self.slot.lane {
            self.replicas.fetchers.change_lane(&partition.hosted, self.slot, lane);
        }
    }
}

/// Whether a replica changes lanes before its first fetch. Producers would wait while the leader's disk reads a
/// full response for it. A successor in a handover is in the ISR, so it is never paced.
pub(super) fn begins_far_behind(hosted: &HostedPartition) -> bool {
    hosted.with_log(|_, it| it.is_empty_and_spare()) == Ok(true)
}

/// Where the log ends with this response.
fn end_after(copied: &Copied<'_>) -> Offset {
    let last = BatchIter::new(copied.records).map_while(Result::ok).last();
    last.map_or(copied.asked.offset, |batch| batch.next_offset())
}

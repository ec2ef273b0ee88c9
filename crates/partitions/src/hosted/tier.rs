//! What tiered storage needs from a hosted partition.

use std::sync::Arc;

use kalda_model::WallMs;
use kalda_replication::{FetchPosition, NextStep, OutOfRange};
use kalda_storage::Continuation;

use super::{FollowError, Followed, HostedPartition, State, watch};

impl HostedPartition {
    /// Whether the topic has `remote.storage.enable`.
    pub fn is_tiered(&self) -> bool {
        self.settings.read().log.tiering.is_some()
    }

    /// The name of its topic in the keys of the object store.
    pub fn stored_name(&self) -> String {
        self.settings.read().stored_name.as_ref().unwrap_or(&self.topic).to_string()
    }

    /// Whether tiering is off, and the topic's segments in the store must go.
    pub fn deletes_tier(&self) -> bool {
        self.settings.read().deletes_tier
    }

    /// A read from the store has ended. Wakes the consumers that may wait for it.
    pub fn on_tier_read(&self) {
        self.apply(|_, state| {
            state.tier_reads = state.tier_reads.wrapping_add(1);
            let State { fetch_waits, committed_waits, watches, .. } = &mut *state;
            fetch_waits.drain(..).chain(committed_waits.drain(..)).for_each(|parked| parked.wake());
            watch::on_change(watches);
        });
    }

    /// The leader has the records of the fetch `asked` only in the tier. Replaces the log by an empty one
    /// that continues after them.
    pub fn on_moved_to_tier(
        self: &Arc<Self>,
        asked: &FetchPosition,
        at: Continuation,
        now_ms: WallMs,
    ) -> Result<Followed, FollowError> {
        let mut state = self.serving().map_err(FollowError::Gone)?;
        let (end, latest) = (at.end, state.log.latest_epoch());
        // A flush would overwrite the new leader epochs.
        if state.is_flushing || end <= asked.offset {
            return Ok(Followed::Stale);
        }
        let found = OutOfRange { leader_start: end, leader_end: end };
        if state.partition.on_out_of_range(asked, latest, found)? != NextStep::StartOver(end) {
            return Ok(Followed::Stale);
        }
        let _at_disk = self.state.at_disk(&state);
        let continued = state.log.continue_after_tier(at, now_ms);
        // After an error the log is empty at its start.
        let begins = state.log.log_end_offset();
        state.partition.on_started_over(begins);
        continued.map_err(|error| self.not_written(&mut state, &error))?;
        tracing::info!(
            "{}-{}: continues at offset {end}, after its tiered records",
            self.topic,
            self.index
        );
        Ok(self.on_log_replaced(&mut state))
    }
}

//! Decides whether a compacted log can catch up with its leader, or must be copied again.
//!
//! A leader may have removed tombstones and markers for the records of a log that has gone back in time
//! (`Log::is_outdated`), or that is an unfinished copy of another leader. Such a log stays as it is until the leader
//! shows a gap after its end, because until then it may have the only copy of committed records. The repair in
//! `damage.rs` does the work on the disk.

use kalda_model::{BrokerId, LeaderEpoch};
use kalda_storage::StorageError;

use super::{Copied, HostedPartition, State};

/// What the responses have shown about a log on its way into the ISR.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Approach {
    #[default]
    Unknown,
    /// It was empty, and has all its records from this leader.
    CopyOf(BrokerId),
    /// It must not skip an offset.
    AtRisk,
    /// The leader of this epoch has compacted records that the log lacks.
    CopyAgain(LeaderEpoch),
    /// The repair may clear `Log::is_outdated`.
    Joined,
}

impl HostedPartition {
    /// Whether the response may lack a tombstone or a marker for the records in the log.
    pub(super) fn must_copy_again(&self, state: &mut State, copied: &Copied<'_>) -> bool {
        let (asked, log) = (copied.asked, &state.log);
        if !log.is_outdated() && !log.config().cleanup_policy.compact {
            return false;
        }
        // Both are needed: the ISR can be that of before a loss, and a restarted leader has an old high watermark.
        if state.partition.is_in_isr() && asked.offset >= copied.high_watermark {
            self.on_joined(state);
            return false;
        }
        let is_at_risk = match state.approach {
            _ if log.log_start_offset() == asked.offset && !log.is_outdated() => {
                state.approach = Approach::CopyOf(asked.leader);
                false
            }
            Approach::Unknown => log.is_outdated(),
            Approach::CopyOf(leader) => leader != asked.leader,
            Approach::AtRisk | Approach::CopyAgain(_) => true,
            Approach::Joined => false,
        };
        let has_gap = is_at_risk && log.would_skip_offsets(copied.records);
        let again = Approach::CopyAgain(asked.leader_epoch);
        if has_gap {
            if std::mem::replace(&mut state.approach, again) != again {
                tracing::warn!(
                    "{}-{} is copied again: its leader has compacted records after offset {}, which may include tombstones",
                    self.topic,
                    self.index,
                    asked.offset
                );
            }
            self.queue_repair();
        } else if is_at_risk && state.approach != again {
            state.approach = Approach::AtRisk;
        }
        has_gap
    }

    /// The metadata has added this replica to the ISR. An idle partition gets no further response.
    pub(super) fn on_added_to_isr(&self, state: &mut State) {
        // A leader may still turn out to lack committed records.
        if state.approach != Approach::Unknown && !state.partition.is_leader() {
            self.on_joined(state);
        }
    }

    fn on_joined(&self, state: &mut State) {
        let is_new = std::mem::replace(&mut state.approach, Approach::Joined) != Approach::Joined;
        if is_new && state.log.is_outdated() {
            self.queue_repair();
        }
    }
}

impl State {
    /// Waits for the disk.
    pub(super) fn clear_outdated_if_joined(&mut self) -> Result<(), StorageError> {
        if self.approach == Approach::Joined { self.log.clear_outdated() } else { Ok(()) }
    }
}

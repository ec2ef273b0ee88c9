//! Decides whether an outdated compacted log (`Log::is_outdated`) can catch up, or must be copied again.
//!
//! The log stays as it is until a leader shows a gap after its end, because until then it may have the only copy of
//! committed records. The repair in `damage.rs` does the work on the disk.

use kalda_model::LeaderEpoch;

use super::{Copied, HostedPartition, State};

/// What the leader's responses have shown about an outdated log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Verdict {
    #[default]
    Open,
    /// The leader of this epoch has compacted records that the log lacks.
    CopyAgain(LeaderEpoch),
    CaughtUp,
}

impl HostedPartition {
    /// Whether the response may lack a tombstone or a marker for the records in the log.
    pub(super) fn must_copy_again(&self, state: &mut State, copied: &Copied<'_>) -> bool {
        // Compaction ends at the high watermark. Later gaps come from a mirror or an import.
        let has_gap = state.is_outdated()
            && copied.asked.offset < copied.high_watermark
            && state.log.would_skip_offsets(copied.records);
        if has_gap {
            let verdict = Verdict::CopyAgain(copied.asked.leader_epoch);
            if std::mem::replace(&mut state.damage.outdated, verdict) == Verdict::Open {
                tracing::warn!(
                    "{}-{} is copied again: its leader has compacted records after offset {}, which may include tombstones",
                    self.topic,
                    self.index,
                    copied.asked.offset
                );
            }
            self.queue_repair();
        }
        has_gap
    }

    /// The log has taken this response.
    pub(super) fn check_caught_up(&self, state: &mut State, copied: &Copied<'_>) {
        if state.is_outdated() && state.log.log_end_offset() >= copied.high_watermark {
            state.damage.outdated = Verdict::CaughtUp;
            self.queue_repair();
        }
    }
}

impl State {
    fn is_outdated(&self) -> bool {
        self.log.is_outdated() && self.damage.outdated != Verdict::CaughtUp
    }
}

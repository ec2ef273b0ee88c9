//! Retention of a tiered log, which its leader decides.
//!
//! The log start offset moves first. Objects go only when all in-sync replicas have that start
//! (KAFKA-15352).

use kalda_model::{LeaderEpoch, Offset, WallMs};

use crate::catalog::PartitionTier;
use crate::lineage::Lineage;
use crate::segment::{Segment, State};

/// The limits of the whole log. -1 means "no limit".
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// `retention.ms`.
    pub ms: i64,
    /// `retention.bytes`.
    pub bytes: i64,
}

/// The local part of the log.
#[derive(Clone, Copy, Debug)]
pub struct Local {
    /// The first local offset.
    pub start: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The size of the segments that are not in the tier. The others must not count twice (KAFKA-20732).
    pub untiered_bytes: u64,
}

impl PartitionTier {
    /// Whether a leader with a later epoch has copied a segment.
    #[must_use]
    pub fn deposes(&self, leader_epoch: LeaderEpoch) -> bool {
        self.segments.iter().any(|segment| segment.last_epoch() > leader_epoch)
    }

    /// The log start offset after retention. It passes only records that are in the tier, or nowhere.
    #[must_use]
    pub fn plan_start(
        &self,
        lineage: Lineage<'_>,
        local: Local,
        retention: Retention,
        now_ms: WallMs,
    ) -> Offset {
        let first = self.pieces(lineage).next().map(|piece| piece.offsets.start);
        // A checkpoint can be older than the last deletion.
        let mut start = first.map_or(local.start, |first| first.min(local.start));
        let tiered_bytes: u64 = self.pieces(lineage).map(|piece| piece.size()).sum();
        let mut total = tiered_bytes + local.untiered_bytes;
        for piece in self.pieces(lineage) {
            total -= piece.size();
            let is_large = u64::try_from(retention.bytes).is_ok_and(|kept| total >= kept);
            let is_old = retention.ms >= 0 && now_ms - piece.segment.newest_ms > retention.ms;
            let skips_local = piece.offsets.start > start.max(local.start);
            if !(is_large || is_old) || skips_local || piece.offsets.end > local.high_watermark {
                break;
            }
            start = piece.offsets.end;
        }
        start
    }

    /// The segments to delete: those below `start`, the log start offset of all in-sync replicas;
    /// interrupted deletions (KAFKA-17428); and attempts that another copy has replaced. An attempt
    /// without such a copy stays, because its writer may still finish it, and replicas then rely on it.
    pub fn removals(
        &self,
        start: Offset,
        tiered_end: Option<Offset>,
    ) -> impl Iterator<Item = &Segment> {
        self.segments.iter().filter(move |segment| {
            segment.end <= start
                || segment.state == State::DeleteStarted
                || segment.state == State::CopyStarted && Some(segment.end) <= tiered_end
        })
    }
}

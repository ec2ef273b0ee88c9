//! Retention of a tiered log, which its leader decides.
//!
//! The log start offset moves first. Objects go only when all in-sync replicas have that start
//! (KAFKA-15352).

use std::ops::Range;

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

    /// The start of a log whose checkpoint may be older than its last deletion. Only the record of a deletion or the
    /// leader epochs prove one. That segments are missing does not.
    fn proven_start(&self, lineage: Lineage<'_>, local_start: Offset) -> Offset {
        let first = self.pieces(lineage).next().map_or(local_start, |piece| piece.offsets.start);
        let proven = self.deleted_end.max(lineage.epochs.first().map(|(_, start)| *start));
        proven.map_or(lineage.log_start, |it| it.min(first).min(local_start).max(lineage.log_start))
    }

    /// The first offsets of the log that neither the tier nor this disk has. That is damage.
    #[must_use]
    pub fn gap(&self, lineage: Lineage<'_>, local_start: Offset) -> Option<Range<Offset>> {
        let wanted = self.proven_start(lineage, local_start)..local_start;
        holes(wanted, self.pieces(lineage).map(|piece| piece.offsets)).into_iter().next()
    }

    /// The parts of `wanted` that no complete segment has, whichever leader has written it.
    #[must_use]
    pub fn lacks(&self, wanted: Range<Offset>) -> Vec<Range<Offset>> {
        let complete = self.segments.iter().filter(|it| it.state == State::CopyFinished);
        holes(wanted, complete.map(|it| it.start..it.end))
    }

    /// The log start offset after retention. It passes missing records only when later ones are due.
    #[must_use]
    pub fn plan_start(
        &self,
        lineage: Lineage<'_>,
        local: Local,
        retention: Retention,
        now_ms: WallMs,
    ) -> Offset {
        let mut start = self.proven_start(lineage, local.start);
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

/// The parts of `wanted` outside of the `ranges`, which are in the order of their starts.
fn holes(wanted: Range<Offset>, ranges: impl Iterator<Item = Range<Offset>>) -> Vec<Range<Offset>> {
    let (mut holes, mut covered) = (Vec::new(), wanted.start);
    for range in
        ranges.take_while(|it| it.start < wanted.end).chain(std::iter::once(wanted.end..wanted.end))
    {
        if range.start > covered {
            holes.push(covered..range.start);
        }
        covered = covered.max(range.end);
    }
    holes
}

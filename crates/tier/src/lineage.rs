//! Which tiered segments belong to a replica's log.
//!
//! Two logs with the same leader epoch at an offset are equal up to there. So a segment counts up to its
//! last offset whose epoch the replica has too. The rest is from a leader that lost an unclean election.

use std::ops::Range;

use kalda_model::{LeaderEpoch, Offset};
use kalda_storage::Log;

use crate::catalog::PartitionTier;
use crate::segment::{Segment, State};

/// The history of a log.
#[derive(Clone, Copy, Debug)]
pub struct Lineage<'a> {
    /// The leader epochs and their start offsets, oldest first.
    pub epochs: &'a [(LeaderEpoch, Offset)],
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
}

/// The offsets for which one segment is read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece<'a> {
    /// The segment.
    pub segment: &'a Segment,
    /// Not empty.
    pub offsets: Range<Offset>,
}

impl<'a> Lineage<'a> {
    /// The history of `log`.
    #[must_use]
    pub fn of(log: &'a Log) -> Self {
        let (log_start, log_end) = (log.log_start_offset(), log.log_end_offset());
        Self { epochs: log.epochs().entries(), log_start, log_end }
    }

    /// The offset up to which a complete segment equals this log.
    fn agreed_end(&self, segment: &Segment) -> Option<Offset> {
        if segment.state != State::CopyFinished {
            return None;
        }
        segment.epochs().rev().find_map(|(epoch, offsets)| {
            let own = self.offsets_of(epoch)?;
            let end = offsets.end.min(own.end);
            (end > offsets.start.max(own.start)).then_some(end)
        })
    }

    /// A log that has lost its epoch checkpoint knows only the epochs of its local records. Any
    /// earlier epoch may have written what is below them.
    fn offsets_of(&self, epoch: LeaderEpoch) -> Option<Range<Offset>> {
        let after = self.epochs.partition_point(|(other, _)| *other <= epoch);
        let end = self.epochs.get(after).map_or(self.log_end, |(_, start)| *start);
        match after.checked_sub(1).map(|index| self.epochs[index]) {
            Some((found, _)) if found != epoch => None,
            Some((_, start)) if after > 1 => Some(start..end),
            _ => Some(self.log_start..end),
        }
    }
}

impl Piece<'_> {
    /// Its share of the segment's size, so that overlapping segments count once (KAFKA-15479).
    #[must_use]
    pub fn size(&self) -> u64 {
        let count = |start: Offset, end: Offset| u128::from(end.0.abs_diff(start.0));
        let (own, all) = (
            count(self.offsets.start, self.offsets.end),
            count(self.segment.start, self.segment.end),
        );
        (u128::from(self.segment.size) * own / all) as u64
    }
}

impl PartitionTier {
    /// The pieces of the log in the tier, in order. They do not overlap.
    pub fn pieces<'a>(&'a self, lineage: Lineage<'a>) -> impl Iterator<Item = Piece<'a>> {
        let mut covered = lineage.log_start;
        self.segments.iter().filter_map(move |segment| {
            let offsets = covered.max(segment.start)..lineage.agreed_end(segment)?;
            (!offsets.is_empty()).then(|| {
                covered = offsets.end;
                Piece { segment, offsets }
            })
        })
    }

    /// The piece that begins with `offset`.
    #[must_use]
    pub fn find(&self, lineage: Lineage<'_>, offset: Offset) -> Option<Piece<'_>> {
        let after = self.segments.partition_point(|segment| segment.start <= offset);
        self.segments.range(..after).rev().filter(|it| it.end > offset).find_map(|segment| {
            let end = lineage.agreed_end(segment).filter(|end| *end > offset)?;
            Some(Piece { segment, offsets: offset..end })
        })
    }

    /// The offset at which copying continues. All local records below it are in the tier, whatever is
    /// there beyond a gap.
    #[must_use]
    pub fn tiered_end(&self, lineage: Lineage<'_>, local_start: Offset) -> Option<Offset> {
        let mut end = None;
        for piece in self.pieces(lineage) {
            if Some(piece.offsets.start) > end.max(Some(local_start)) {
                break;
            }
            end = Some(piece.offsets.end);
        }
        end
    }
}

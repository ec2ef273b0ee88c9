//! Repairs what can be derived from the records: indexes and leader epochs. Finds the extent of
//! damaged records.

use std::ops::Range;

use kalda_model::Offset;

use crate::epochs::EpochCache;
use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::producers::Producers;
use crate::segment::Segment;
use crate::walk::Step;

use super::Log;

impl Log {
    /// Rebuilds the indexes that a lookup has found to be damaged or missing. If that fails, lookups
    /// read more headers.
    pub(super) fn rebuild_indexes(&mut self) {
        self.home.set_flaws(false);
        let home = self.home.clone();
        let interval = self.config.index_interval_bytes;
        for index in 0..self.segments.len() {
            // The indexes of a gap may be all that is left of its records.
            if !self.segments[index].is_flawed() || self.gap_in(index).is_some() {
                continue;
            }
            let aborted = self.drop_resume_point().and_then(|()| self.aborted_in(index));
            let rebuilt = aborted.and_then(|aborted| {
                self.segments[index].rebuild_indexes(&home, interval, &aborted)
            });
            let (dir, base) = (home.dir.display(), self.segments[index].base);
            match rebuilt {
                Ok(()) => tracing::warn!("rebuilt the damaged indexes of segment {base} in {dir}"),
                Err(error) => {
                    tracing::warn!(
                        "cannot rebuild the indexes of segment {base} in {dir}: {error}"
                    );
                }
            }
        }
    }

    /// Writes the transaction indexes of the segments at `bases` from their records. Operators remove `*index` to have
    /// Kafka rebuild them all, and a reader would take a missing file for a segment without aborted transactions.
    /// See `loadSegmentFiles` in
    /// <https://github.com/apache/kafka/blob/trunk/storage/src/main/java/org/apache/kafka/storage/internals/log/LogLoader.java>.
    pub(super) fn restore_aborted(&mut self, bases: &[i64]) -> Result<(), StorageError> {
        let is_lost = |it: &Segment| it.size > 0 && bases.binary_search(&it.base).is_ok();
        let Some(first) = self.segments.iter().position(is_lost) else { return Ok(()) };
        let last = self.segments.iter().rposition(is_lost).unwrap_or(first);
        let dir = self.home.dir.display();
        tracing::warn!("indexes are missing in {dir}; reading its transactions");
        let mut producers = self.producers_at(self.segments[first].base)?;
        for index in first..=last {
            let aborted = self.replay_segment(&mut producers, index)?;
            if is_lost(&self.segments[index]) && self.gap_in(index).is_none() {
                self.replace_aborted(index, &aborted)?;
            }
        }
        Ok(())
    }

    /// The aborted transactions whose markers are in a segment, from the records instead of the
    /// index.
    pub(super) fn aborted_in(&self, index: usize) -> Result<Vec<AbortedTxn>, StorageError> {
        self.replay_segment(&mut self.producers_at(self.segments[index].base)?, index)
    }

    /// Advances `producers` from the start of a segment to its end. Returns the transactions that it aborts.
    pub(super) fn replay_segment(
        &self,
        producers: &mut Producers,
        index: usize,
    ) -> Result<Vec<AbortedTxn>, StorageError> {
        let base = self.segments[index].base;
        let end = self.segments.get(index + 1).map_or(self.log_end, |next| next.base);
        let mut aborted = Vec::new();
        self.replay_producers(producers, base, end, &mut |txn| aborted.push(txn))?;
        Ok(aborted)
    }

    /// The offsets of the damaged batch that contains `at`, up to the next batch.
    ///
    /// # Errors
    /// The disk failed.
    pub fn damage_around(&self, at: Offset) -> Result<Range<Offset>, StorageError> {
        let index = self.segment_index(at.0);
        if let Some(gap) = self.gap_in(index).filter(|gap| gap.contains(&at)) {
            return Ok(gap);
        }
        let end = self.segments.get(index + 1).map_or(self.log_end, |next| next.base);
        let mut walk = self.segments[index].walk(&self.home, 0)?;
        let mut start = self.segments[index].base;
        while let Some(step) = walk.next()? {
            let first = match step {
                Step::Batch(placed) => placed.header.base_offset.0,
                Step::Hole(hole) => hole.offsets.start,
            };
            if first > at.0 {
                return Ok(Offset(start)..Offset(first));
            }
            start = first;
        }
        Ok(Offset(start)..Offset(end.max(at.0 + 1)))
    }

    /// The leader epochs of all batches, from their headers.
    pub(super) fn epochs_of_batches(&self) -> Result<EpochCache, StorageError> {
        let mut epochs = EpochCache::default();
        for segment in &self.segments {
            let mut walk = segment.walk(&self.home, 0)?;
            while let Some(step) = walk.next()? {
                if let Step::Batch(placed) = step {
                    epochs.assign(placed.header.leader_epoch, placed.header.base_offset);
                }
            }
        }
        Ok(epochs)
    }
}

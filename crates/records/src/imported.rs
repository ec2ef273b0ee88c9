//! Validation of batches that come from the log of another cluster. The log only imports
//! [`ImportedBatches`].
//!
//! Unlike a producer's batch, such a batch has its offsets already. It may be a transaction marker,
//! and compaction may have removed any of its records. The rules of a topic for new records, such
//! as its limits for timestamps, do not apply: the source has accepted the batch.

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset, ProducerId};

use crate::validate::{BatchError, walk_with_gaps};
use crate::{BatchIter, BatchView, Compression, EndTxnMarker, stamp};

/// The most offsets from the end of one batch to the end of the next. The index of a segment
/// cannot span more.
pub const IMPORT_STEP_MAX: i64 = i32::MAX as i64;

/// Whole and intact batches whose offsets increase.
#[derive(Clone, Debug)]
pub struct ImportedBatches {
    bytes: Vec<u8>,
    after: Offset,
    end: Offset,
    count: usize,
    producer_id_max: ProducerId,
}

/// Why batches cannot be imported.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the batch after offset {after} cannot be imported: {problem}")]
pub struct InvalidImport {
    after: i64,
    problem: String,
}

impl ImportedBatches {
    /// Validates batches that continue a log whose end offset is `after`.
    ///
    /// # Errors
    /// The first batch that is damaged, malformed or out of order.
    pub fn validate(
        bytes: &[u8],
        after: Offset,
        decompressed_bytes_max: usize,
    ) -> Result<Self, InvalidImport> {
        Self::check(bytes, after, Some(decompressed_bytes_max))
    }

    /// Like [`Self::validate`], for batches that a broker has fetched itself. As in a follower, their
    /// checksum stands for the records, so nothing is decompressed.
    ///
    /// # Errors
    /// The first batch that is damaged or out of order, or whose header is malformed.
    pub fn validate_fetched(bytes: &[u8], after: Offset) -> Result<Self, InvalidImport> {
        Self::check(bytes, after, None)
    }

    fn check(
        bytes: &[u8],
        after: Offset,
        decompressed_bytes_max: Option<usize>,
    ) -> Result<Self, InvalidImport> {
        let (mut end, mut count, mut producer_id_max) = (after, 0, ProducerId::NONE);
        for batch in BatchIter::new(bytes) {
            let invalid = |problem: String| InvalidImport { after: end.0, problem };
            let view = batch.map_err(|error| invalid(error.to_string()))?;
            check_offsets(&view, end).map_err(|problem| invalid(problem.to_owned()))?;
            check_content(&view, decompressed_bytes_max).map_err(|it| invalid(it.to_string()))?;
            if view.is_control() && !is_marker(&view) {
                return Err(invalid("a control batch must be a transaction marker".to_owned()));
            }
            end = view.next_offset();
            count += view.count() as usize;
            producer_id_max = producer_id_max.max(view.producer_id().own());
        }
        Ok(Self { bytes: bytes.to_vec(), after, end, count, producer_id_max })
    }

    /// The end offset that the log must have.
    #[must_use]
    pub fn after(&self) -> Offset {
        self.after
    }

    /// The end offset of the log with these batches.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The number of records.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// The highest id that a cluster has given to one of the producers.
    #[must_use]
    pub fn producer_id_max(&self) -> ProducerId {
        self.producer_id_max
    }

    /// The batches.
    pub fn views(&self) -> impl Iterator<Item = BatchView<'_>> {
        BatchIter::new(&self.bytes).map_while(Result::ok)
    }

    /// Puts placeholders in the place of batches. `placeholder` gets the index of each batch.
    pub fn replace(&mut self, mut placeholder: impl FnMut(usize) -> Option<Bytes>) {
        let mut bytes = Vec::new();
        for (at, view) in self.views().enumerate() {
            bytes.extend_from_slice(placeholder(at).as_deref().unwrap_or(view.bytes()));
        }
        self.bytes = bytes;
    }

    /// The batches with this leader epoch, which their CRC does not cover. Replicas find their common
    /// history by epochs, so those of another cluster must not enter the log.
    pub fn stamped(&mut self, leader_epoch: LeaderEpoch) -> &[u8] {
        let mut rest = &mut self.bytes[..];
        while let Ok(view) = BatchView::new(rest) {
            let (base_offset, size) = (view.base_offset(), view.size());
            stamp(rest, base_offset, leader_epoch);
            rest = &mut rest[size..];
        }
        &self.bytes
    }
}

fn check_offsets(view: &BatchView<'_>, end: Offset) -> Result<(), &'static str> {
    let (base, delta) = (view.base_offset().0, i64::from(view.last_offset_delta()));
    if end.0 < 0 || base < end.0 || delta < 0 {
        return Err("its offsets do not increase");
    }
    if base > i64::MAX / 2 || base - end.0 + delta >= IMPORT_STEP_MAX {
        return Err("it skips too many offsets; empty batches must fill such a gap");
    }
    Ok(())
}

/// Reads the records only with a limit for their size.
fn check_content(
    view: &BatchView<'_>,
    decompressed_bytes_max: Option<usize>,
) -> Result<(), BatchError> {
    if !view.is_intact() {
        return Err(BatchError::CorruptMessage {
            stored: view.crc(),
            computed: view.computed_crc(),
        });
    }
    let compression = view.compression().ok_or(BatchError::UnknownCompression)?;
    if view.header().is_placeholder() {
        return Err(BatchError::Placeholder);
    }
    if view.count() < 0 {
        let (count, last_offset_delta) = (view.count(), view.last_offset_delta());
        return Err(BatchError::Count { count, last_offset_delta });
    }
    if view.is_transactional() && view.producer_id().0 < 0 {
        return Err(BatchError::TransactionalWithoutProducer);
    }
    let (producer, sequence) = (view.producer_id(), view.base_sequence());
    if producer.0 >= 0 && !view.is_control() && sequence < crate::NO_SEQUENCE {
        return Err(BatchError::Sequence { producer, sequence });
    }
    decompressed_bytes_max.map_or(Ok(()), |max| walk_with_gaps(view, compression, max))
}

/// Whether a control batch is a marker, or the header that compaction has left of one.
fn is_marker(view: &BatchView<'_>) -> bool {
    let is_plain = view.is_transactional() && view.compression() == Some(Compression::None);
    is_plain && (view.count() == 0 || view.count() == 1 && EndTxnMarker::of(view).is_some())
}

#[cfg(test)]
mod tests {
    use kalda_model::ProducerEpoch;

    use super::*;
    use crate::{BatchBuilder, BatchOptions, Producer};

    fn batch(base: i64, deltas: &[i32], options: BatchOptions) -> Bytes {
        let mut batch = BatchBuilder::new(BatchOptions { base_offset: Offset(base), ..options });
        for delta in deltas {
            batch.append_at(*delta, 5, Some(b"key"), Some(b"value"), &[]);
        }
        batch.build().unwrap()
    }

    fn validate(batches: &[Bytes], after: i64) -> Result<ImportedBatches, InvalidImport> {
        ImportedBatches::validate(&batches.concat(), Offset(after), 1000)
    }

    #[test]
    fn gaps_and_empty_batches_are_accepted_and_get_the_epoch() {
        let plain = BatchOptions::default();
        let batches = [batch(7, &[1, 4], plain), batch(20, &[], plain), batch(30, &[0], plain)];
        let mut imported = validate(&batches, 5).unwrap();
        assert_eq!((imported.end(), imported.count()), (Offset(31), 3));
        let views = BatchIter::new(imported.stamped(LeaderEpoch(9))).map(Result::unwrap);
        let seen = views.map(|it| (it.base_offset().0, it.leader_epoch().0, it.is_intact()));
        assert_eq!(seen.collect::<Vec<_>>(), [(7, 9, true), (20, 9, true), (30, 9, true)]);
    }

    #[test]
    fn what_could_harm_a_log_or_its_readers_is_refused() {
        let plain = BatchOptions::default();
        let good = batch(10, &[0, 1], plain);
        let mut flipped = good.to_vec();
        *flipped.last_mut().unwrap() ^= 1;
        // The last offset delta is below that of the last record.
        let mut beyond = good.to_vec();
        beyond[26] = 0;
        let beyond = crate::with_producer(&beyond, Producer::NONE);
        let producer = Producer { id: ProducerId(1), epoch: ProducerEpoch(0), base_sequence: -1 };
        let control = BatchOptions { producer, is_control: true, is_transactional: true, ..plain };
        for batches in [
            vec![batch(9, &[0], plain)],
            vec![good.clone(), batch(11, &[0], plain)],
            vec![batch(10 + IMPORT_STEP_MAX, &[0], plain)],
            vec![batch(i64::MAX, &[0, 1], plain)],
            vec![good.slice(..good.len() - 1)],
            vec![flipped.into()],
            vec![beyond],
            vec![batch(10, &[0], control)],
            vec![batch(10, &[0], BatchOptions { is_transactional: true, ..plain })],
        ] {
            assert!(validate(&batches, 10).is_err(), "{batches:?}");
        }
        assert!(validate(&[good], 10).is_ok());
    }
}

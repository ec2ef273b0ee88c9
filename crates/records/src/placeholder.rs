//! Placeholders: what the log of a diskless topic has in place of a producer's batch.
//!
//! A placeholder is a valid batch with the offsets, the producer and the largest timestamp of the stored
//! one. So replication, idempotence and transactions need not know the difference. It has one record,
//! whose value is the [`Reference`]. In a compacted topic it has a record for each key instead, with the
//! reference in a header, and the cleaner removes them as usual.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;

use crate::builder::{BatchBuilder, BatchOptions, NewHeader};
use crate::compression::{Compression, decompress};
use crate::header::{
    ATTRIBUTES_AT, BatchView, CRC_AT, LOG_APPEND_TIME_BIT, MAX_TIMESTAMP_AT, stamp,
};
use crate::record::{RecordIter, RecordView};
use crate::{crc32c, varint};

/// The first byte of a reference.
const FORMAT: u8 = 1;
/// The leader has accepted the batch, so this limit only stops damaged data.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// An object with batches of many partitions. No two objects of a cluster have the same id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ObjectId {
    /// The broker that has written it.
    pub broker: i32,
    /// The broker epoch at that time.
    pub epoch: i64,
    /// Counts the objects of one process.
    pub number: i64,
}

/// Where a batch is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reference {
    /// The object.
    pub object: ObjectId,
    /// The first byte in the object.
    pub position: u32,
    /// The number of bytes.
    pub len: u32,
}

/// What a placeholder keeps of the records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Keeps {
    /// Nothing.
    Nothing,
    /// Their keys, their timestamps, and whether they are tombstones.
    Keys,
}

/// Why a placeholder or a stored batch cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unrestorable(pub String);

impl Reference {
    /// The reference in a batch. `None` if it is no placeholder.
    #[must_use]
    pub fn of(batch: &BatchView<'_>) -> Option<Self> {
        if !batch.header().is_placeholder() {
            return None;
        }
        let payload = plain(batch).ok()?;
        let first = RecordIter::new(&payload, &batch.header()).next()?.ok()?;
        Self::decode(match first.key {
            None => first.value?,
            Some(_) => first.headers().next()?.ok()?.value?,
        })
    }

    /// The positions of the bytes in the object.
    #[must_use]
    pub fn range(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.len)
    }

    fn encode(&self) -> Vec<u8> {
        let ObjectId { broker, epoch, number } = self.object;
        let mut bytes = vec![FORMAT];
        for field in [broker.into(), epoch, number, self.position.into(), self.len.into()] {
            varint::put_i64(&mut bytes, field);
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&[FORMAT])?.iter();
        let mut next = || varint::read_i64(|| rest.next().copied().ok_or(())).ok()?;
        let object = ObjectId { broker: next()?.try_into().ok()?, epoch: next()?, number: next()? };
        let (position, len) = (next()?.try_into().ok()?, next()?.try_into().ok()?);
        (rest.len() == 0 && object.number >= 0).then_some(Self { object, position, len })
    }
}

/// The placeholder of a batch that is stored at `reference`.
///
/// # Errors
/// The records cannot be read, or one lacks the key to keep.
pub fn placeholder(
    batch: &BatchView<'_>,
    reference: &Reference,
    keeps: Keeps,
) -> Result<Bytes, Unrestorable> {
    let reference = reference.encode();
    // The log sets the append time.
    let mut options = BatchOptions { append_time: None, ..BatchOptions::like(batch) };
    options.compression = match (keeps, options.compression) {
        (Keeps::Keys, Compression::None) if batch.count() > 1 => Compression::Lz4,
        (Keeps::Keys, codec) => codec,
        (Keeps::Nothing, _) => Compression::None,
    };
    let mut builder = BatchBuilder::new(options);
    builder.set_placeholder(true);
    if keeps == Keeps::Nothing {
        let (delta, timestamp) = (batch.last_offset_delta(), batch.max_timestamp());
        builder.append_at(delta, timestamp, None, Some(&reference), &[]);
    } else {
        let header = [NewHeader { key: "", value: Some(&reference) }];
        for record in RecordIter::new(&plain(batch)?, &batch.header()) {
            let record = record.map_err(failed)?;
            let key = record.key.ok_or_else(|| failed("a record has no key"))?;
            // Compaction may have left gaps in a restored batch.
            let delta = i32::try_from(record.offset.0 - batch.base_offset().0).map_err(failed)?;
            builder.append_at(
                delta,
                record.timestamp,
                Some(key),
                record.value.and(Some(&[])),
                &header,
            );
        }
        builder.set_last_offset_delta(batch.last_offset_delta());
    }
    builder.build().map_err(failed)
}

/// Whether a batch is a placeholder that the cleaner must keep, because its keys are unknown.
#[must_use]
pub fn hides_keys(batch: &BatchView<'_>) -> bool {
    batch.header().is_placeholder()
        && batch.compression() == Some(Compression::None)
        && matches!(batch.records().next(), Some(Ok(RecordView { key: None, .. })))
}

/// Adds to `out` the batch that the log would have in place of `placeholder`.
///
/// # Errors
/// One of the two is damaged, or they do not belong together.
pub fn restore(
    placeholder: &BatchView<'_>,
    stored: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), Unrestorable> {
    let batch = BatchView::new(stored).map_err(failed)?;
    if !batch.is_intact() || !placeholder.is_intact() {
        return Err(failed("the checksum does not match"));
    }
    let identity =
        |it: &BatchView<'_>| (it.last_offset_delta(), it.producer_id(), it.base_sequence());
    if identity(&batch) != identity(placeholder) || batch.size() != stored.len() {
        return Err(failed("the object has another batch"));
    }
    let is_whole = hides_keys(placeholder)
        || placeholder.count() == batch.count() && placeholder.delete_horizon_ms().is_none();
    if !is_whole {
        out.extend_from_slice(&compacted(placeholder, &batch)?);
        return Ok(());
    }
    let start = out.len();
    out.extend_from_slice(stored);
    let bytes = &mut out[start..];
    stamp(bytes, placeholder.base_offset(), placeholder.leader_epoch());
    if let Some(time) = placeholder.header().append_time() {
        let attributes = batch.attributes() | LOG_APPEND_TIME_BIT;
        bytes[ATTRIBUTES_AT..][..2].copy_from_slice(&attributes.to_be_bytes());
        bytes[MAX_TIMESTAMP_AT..][..8].copy_from_slice(&time.to_be_bytes());
        let crc = crc32c(&bytes[ATTRIBUTES_AT..]);
        bytes[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
    }
    Ok(())
}

/// The stored records whose keys the cleaner has left in the placeholder.
fn compacted(placeholder: &BatchView<'_>, batch: &BatchView<'_>) -> Result<Bytes, Unrestorable> {
    let compression = batch.compression().unwrap_or_default();
    let mut builder =
        BatchBuilder::new(BatchOptions { compression, ..BatchOptions::like(placeholder) });
    let (keys, payload, mut header) = (plain(placeholder)?, plain(batch)?, batch.header());
    header.base_offset = placeholder.base_offset();
    let mut records = RecordIter::new(&payload, &header).map_while(Result::ok);
    let mut room = placeholder.base_offset()..placeholder.next_offset();
    for kept in RecordIter::new(&keys, &placeholder.header()) {
        let kept = kept.map_err(failed)?;
        if !room.contains(&kept.offset) {
            return Err(failed("the offsets of its records are out of order"));
        }
        room.start = kept.offset.plus(1);
        let record = records.find(|it| it.offset == kept.offset).filter(|it| it.key == kept.key);
        let mut record = record.ok_or_else(|| failed("the object has other records"))?;
        record.timestamp = kept.timestamp;
        builder.append_record(&record);
    }
    builder.set_last_offset_delta(placeholder.last_offset_delta());
    builder.build().map_err(failed)
}

fn plain<'a>(batch: &BatchView<'a>) -> Result<Cow<'a, [u8]>, Unrestorable> {
    match batch.compression().ok_or_else(|| failed("unknown compression"))? {
        Compression::None => Ok(batch.payload().into()),
        codec => {
            Ok(decompress(codec, batch.payload(), DECOMPRESSED_BYTES_MAX).map_err(failed)?.into())
        }
    }
}

fn failed(why: impl ToString) -> Unrestorable {
    Unrestorable(why.to_string())
}

#[cfg(test)]
mod tests {
    use kalda_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, WallMs};

    use super::*;
    use crate::{BatchError, BatchRules, ImportedBatches, Producer, ValidBatch, emptied};

    const PLACE: Reference = Reference {
        object: ObjectId { broker: 3, epoch: 70_000, number: 9 },
        position: 20,
        len: 99,
    };

    fn produced(compression: Compression) -> Bytes {
        let producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(2), base_sequence: 40 };
        let options = BatchOptions { compression, producer, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        let header = [NewHeader { key: "h", value: Some(b"1") }];
        builder.append(5, Some(b"a"), Some(&[1; 300]), &header);
        builder.append(9, Some(b"b"), None, &header);
        builder.append(7, Some(b"c"), Some(b"last"), &[]);
        builder.build().unwrap()
    }

    fn view(bytes: &[u8]) -> BatchView<'_> {
        BatchView::new(bytes).unwrap()
    }

    /// As the leader writes it.
    fn appended(batch: Bytes, append_time: Option<i64>) -> Bytes {
        let mut batch = ValidBatch::own(batch).unwrap();
        append_time.into_iter().for_each(|time| batch.stamp_append_time(WallMs(time)));
        batch.stamp(Offset(100), LeaderEpoch(4));
        batch.to_bytes()
    }

    fn restored(placeholder: &[u8], stored: &[u8]) -> Result<Vec<u8>, Unrestorable> {
        let mut out = Vec::new();
        restore(&view(placeholder), stored, &mut out).map(|()| out)
    }

    /// As the cleaner leaves it.
    fn without_first(batch: &[u8]) -> Bytes {
        let batch = view(batch);
        let options = BatchOptions { delete_horizon_ms: Some(50), ..BatchOptions::like(&batch) };
        let mut builder = BatchBuilder::new(options);
        builder.set_placeholder(batch.header().is_placeholder());
        let payload = plain(&batch).unwrap();
        let records = RecordIter::new(&payload, &batch.header()).skip(1);
        records.for_each(|record| builder.append_record(&record.unwrap()));
        builder.build().unwrap()
    }

    #[test]
    fn a_consumer_gets_the_bytes_that_an_ordinary_log_has() {
        for compression in Compression::ALL {
            for (keeps, time) in [Keeps::Nothing, Keeps::Keys]
                .into_iter()
                .flat_map(|keeps| [None, Some(1234)].map(|time| (keeps, time)))
            {
                let stored = produced(compression);
                let ordinary = appended(stored.clone(), time);
                let local = appended(placeholder(&view(&stored), &PLACE, keeps).unwrap(), time);
                assert_eq!(Reference::of(&view(&local)), Some(PLACE));
                assert_eq!(view(&local).max_timestamp(), view(&ordinary).max_timestamp());
                assert_eq!(restored(&local, &stored).unwrap(), ordinary);
                assert_eq!(hides_keys(&view(&local)), keeps == Keeps::Nothing);
                if keeps == Keeps::Keys {
                    let local = without_first(&local);
                    assert_eq!(restored(&local, &stored).unwrap(), without_first(&ordinary));
                }
            }
        }
    }

    #[test]
    fn other_bytes_are_not_served() {
        let stored = produced(Compression::None);
        let local = placeholder(&view(&stored), &PLACE, Keeps::Nothing).unwrap();
        assert!(local.len() < 90, "{}", local.len());
        let mut flipped = stored.to_vec();
        flipped[100] ^= 1;
        for other in [&flipped, &stored[..100], &crate::with_producer(&stored, Producer::NONE)[..]]
        {
            assert!(restored(&local, other).is_err());
        }
    }

    #[test]
    fn a_record_before_its_batch_is_refused() {
        let options = BatchOptions { delete_horizon_ms: Some(0), ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.append(0, Some(b"k"), None, &[]);
        let mut batch = builder.build().unwrap().to_vec();
        // The offset delta, as a varint of -1.
        batch[crate::BATCH_OVERHEAD + 3] = 1;
        let crc = crc32c(&batch[ATTRIBUTES_AT..]);
        batch[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
        assert!(restored(&batch, &batch).is_err());
    }

    #[test]
    fn a_client_cannot_write_a_reference() {
        let stored = produced(Compression::None);
        let forged = placeholder(&view(&stored), &PLACE, Keeps::Keys).unwrap();
        let refused = ValidBatch::validate(&forged, &BatchRules::default());
        assert!(matches!(refused, Err(BatchError::Placeholder)));
        assert!(ImportedBatches::validate(&forged, Offset::ZERO, 1000).is_err());
        assert!(!view(&emptied(&view(&forged))).header().is_placeholder());
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_a_reference_or_none(bytes: Vec<u8>) {
            if let Some(reference) = Reference::decode(&[&[FORMAT], &bytes[..]].concat()) {
                assert_eq!(Reference::decode(&reference.encode()), Some(reference));
            }
        }
    }
}

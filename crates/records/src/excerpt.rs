//! Cuts neighbouring records out of a batch, for a member of a share group that gets only these.
//!
//! The excerpt keeps the offsets of the batch, as after a compaction.

use std::ops::Range;

use bytes::Bytes;
use kalda_model::Offset;

use crate::compression::{Compression, decompress};
use crate::crc32c;
use crate::header::{
    ATTRIBUTES_AT, BATCH_OVERHEAD, BatchView, COMPRESSION_MASK, COUNT_AT, CRC_AT, LENGTH_AT,
    LOG_OVERHEAD, PLACEHOLDER_BIT,
};

/// A compressed batch whose records take more is not cut.
const DECOMPRESSED_BYTES_MAX: usize = 4 << 20;

/// Where the records of one batch are. With it, an excerpt costs only as much as its own records.
#[derive(Debug)]
pub struct RecordPlaces {
    header: Vec<u8>,
    /// Each record's offset, and its end in the batch.
    ends: Vec<(Offset, usize)>,
    /// The batch without its compression, if it has one. The ends are those in here.
    plain: Option<Vec<u8>>,
}

impl RecordPlaces {
    /// The memory that it points to.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.header.capacity()
            + self.ends.capacity() * size_of::<(Offset, usize)>()
            + self.plain.as_ref().map_or(0, Vec::capacity)
    }

    /// Whether the batch with this header has its records in it.
    #[must_use]
    pub fn can_cut(header: &[u8]) -> bool {
        let attributes = header.get(ATTRIBUTES_AT..).and_then(<[u8]>::first_chunk);
        attributes.is_some_and(|bits| i16::from_be_bytes(*bits) & PLACEHOLDER_BIT == 0)
    }

    /// `None` for a batch that cannot be cut. Also for a damaged one, to which an excerpt would give a valid checksum.
    #[must_use]
    pub fn of(batch: &BatchView<'_>) -> Option<Self> {
        if !Self::can_cut(batch.bytes()) || !batch.is_intact() {
            return None;
        }
        let header = batch.bytes()[..BATCH_OVERHEAD].to_vec();
        let codec = Compression::from_id(header[ATTRIBUTES_AT + 1] & COMPRESSION_MASK as u8)?;
        let mut plain = None;
        if codec != Compression::None {
            let records =
                decompress(codec, &batch.bytes()[BATCH_OVERHEAD..], DECOMPRESSED_BYTES_MAX).ok()?;
            let bytes = plain.insert([&header[..], &records].concat());
            bytes[ATTRIBUTES_AT + 1] &= !(COMPRESSION_MASK as u8);
            set_length(bytes);
        }
        let batch = BatchView::new(plain.as_deref().unwrap_or(batch.bytes())).ok()?;
        let (mut records, mut ends) = (batch.records(), Vec::new());
        while let Some(record) = records.next() {
            ends.push((record.ok()?.offset, batch.size() - records.rest().len()));
        }
        Some(Self { header, ends, plain })
    }

    /// Whether these are the places in the batch with this header, which has its offsets and its checksum.
    #[must_use]
    pub fn is_of(&self, header: &[u8]) -> bool {
        self.header == header
    }

    /// The batch with only the records from `first` to `last`, without compression. `read` returns a range of the whole batch.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn excerpt<E>(
        &self,
        (first, last): (Offset, Offset),
        read: impl FnOnce(Range<usize>) -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        let from = self.ends.partition_point(|(offset, _)| *offset < first);
        let to = self.ends.partition_point(|(offset, _)| *offset <= last).max(from);
        let start_of =
            |index: usize| self.ends[..index].last().map_or(BATCH_OVERHEAD, |(_, end)| *end);
        let range = start_of(from)..start_of(to);
        let mut bytes = match &self.plain {
            Some(plain) => [&plain[..BATCH_OVERHEAD], &plain[range]].concat(),
            None => [&self.header[..], &read(range)?].concat(),
        };
        set_length(&mut bytes);
        bytes[COUNT_AT..COUNT_AT + 4].copy_from_slice(&((to - from) as i32).to_be_bytes());
        let crc = crc32c(&bytes[ATTRIBUTES_AT..]);
        bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        Ok(bytes.into())
    }
}

fn set_length(batch: &mut [u8]) {
    let len = (batch.len() - LOG_OVERHEAD) as i32;
    batch[LENGTH_AT..LENGTH_AT + 4].copy_from_slice(&len.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, BatchOptions};

    #[test]
    fn an_excerpt_is_an_intact_batch_unless_its_origin_is_damaged() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for (timestamp, value) in (10..).zip(["a", "bb", "ccc", "dddd"]) {
            builder.append(timestamp, None, Some(value.as_bytes()), &[]);
        }
        let whole = builder.build().unwrap();
        let places = RecordPlaces::of(&BatchView::new(&whole).unwrap()).unwrap();
        for (first, last) in [(0, 0), (1, 2), (3, 9)] {
            let read = |range| Ok::<_, ()>(whole.slice(range));
            let bytes = places.excerpt((Offset(first), Offset(last)), read).unwrap();
            let batch = BatchView::new(&bytes).unwrap();
            assert!(batch.is_intact() && !places.is_of(&bytes[..BATCH_OVERHEAD]));
            let found = batch.records().map(Result::unwrap);
            let found = found
                .map(|record| (record.offset.0, record.timestamp, record.value.unwrap().len()));
            assert!(found.eq((first..=last.min(3)).map(|at| (at, at + 10, at as usize + 1))));
        }
        let mut damaged = whole.to_vec();
        damaged[whole.len() - 2] ^= 1;
        assert!(RecordPlaces::of(&BatchView::new(&damaged).unwrap()).is_none());
    }
}

//! Builds v2 batches, for the client's accumulator, the coordinators, raft and compaction.
//!
//! Records are encoded as they are appended; the payload is compressed once, at the end.

use std::io;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::compression::{Compression, Compressor, compress};
use crate::crc32c;
use crate::header::{
    ATTRIBUTES_AT, BASE_SEQUENCE_AT, BASE_TIMESTAMP_AT, BATCH_OVERHEAD, BatchView, CONTROL_BIT,
    COUNT_AT, CRC_AT, DELETE_HORIZON_BIT, LAST_OFFSET_DELTA_AT, LENGTH_AT, LOG_APPEND_TIME_BIT,
    LOG_OVERHEAD, MAGIC_AT, MAGIC_V2, MAX_TIMESTAMP_AT, NO_SEQUENCE, NO_TIMESTAMP, PLACEHOLDER_BIT,
    PRODUCER_EPOCH_AT, PRODUCER_ID_AT, TRANSACTIONAL_BIT, stamp,
};
use crate::record::RecordView;
use crate::varint;

/// The producer id, epoch and base sequence of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Producer {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The sequence of the first record; [`NO_SEQUENCE`] for transaction markers.
    pub base_sequence: i32,
}

impl Producer {
    /// The values of a producer that is not idempotent.
    pub const NONE: Self =
        Self { id: ProducerId::NONE, epoch: ProducerEpoch::NONE, base_sequence: NO_SEQUENCE };
}

/// The settings of a batch to build.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct BatchOptions {
    /// The codec of the payload.
    pub compression: Compression,
    /// Its level; `None` is the codec's default.
    pub level: Option<i32>,
    /// The producer.
    pub producer: Producer,
    /// Whether the batch is part of a transaction.
    pub is_transactional: bool,
    /// Whether it holds control records.
    pub is_control: bool,
    /// The offset of the first record. The broker replaces it.
    pub base_offset: Offset,
    /// The leader epoch. The broker replaces it.
    pub leader_epoch: LeaderEpoch,
    /// The broker's append time, which replaces the timestamps of all records. `None` keeps them.
    pub append_time: Option<i64>,
    /// The time from which on compaction may drop the tombstones or the marker (KIP-534). Stored in
    /// place of the base timestamp.
    pub delete_horizon_ms: Option<i64>,
}

impl Default for BatchOptions {
    fn default() -> Self {
        Self {
            compression: Compression::None,
            level: None,
            producer: Producer::NONE,
            is_transactional: false,
            is_control: false,
            base_offset: Offset::ZERO,
            leader_epoch: LeaderEpoch::UNKNOWN,
            append_time: None,
            delete_horizon_ms: None,
        }
    }
}

impl BatchOptions {
    /// The options for a batch that takes the place of `batch`, with some of its records.
    #[must_use]
    pub fn like(batch: &BatchView<'_>) -> Self {
        Self {
            compression: batch.compression().unwrap_or_default(),
            level: None,
            producer: Producer {
                id: batch.producer_id(),
                epoch: batch.producer_epoch(),
                base_sequence: batch.base_sequence(),
            },
            is_transactional: batch.is_transactional(),
            is_control: batch.is_control(),
            base_offset: batch.base_offset(),
            leader_epoch: batch.leader_epoch(),
            append_time: batch.header().append_time(),
            delete_horizon_ms: batch.delete_horizon_ms(),
        }
    }
}

/// A header of a record to be written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NewHeader<'a> {
    /// Its key.
    pub key: &'a str,
    /// Its value; `None` is null.
    pub value: Option<&'a [u8]>,
}

/// A batch that is being built.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    options: BatchOptions,
    /// The encoded records, after [`BATCH_OVERHEAD`] reserved bytes for the header.
    bytes: Vec<u8>,
    base_timestamp: i64,
    max_timestamp: i64,
    count: i32,
    last_offset_delta: i32,
    is_placeholder: bool,
}

impl BatchBuilder {
    /// An empty batch.
    #[must_use]
    pub fn new(options: BatchOptions) -> Self {
        Self {
            options,
            bytes: vec![0; BATCH_OVERHEAD],
            base_timestamp: options.delete_horizon_ms.unwrap_or(NO_TIMESTAMP),
            max_timestamp: NO_TIMESTAMP,
            count: 0,
            last_offset_delta: -1,
            is_placeholder: false,
        }
    }

    /// Reserves memory for a batch of this size without compression.
    pub fn reserve(&mut self, size: usize) {
        self.bytes.reserve_exact(size.saturating_sub(self.bytes.len()));
    }

    /// Appends a record at the next offset.
    pub fn append(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[NewHeader<'_>],
    ) {
        self.append_at(self.last_offset_delta + 1, timestamp, key, value, headers);
    }

    /// Appends a record with a given offset delta. Compaction leaves gaps between offsets.
    ///
    /// # Panics
    /// If the offset delta is not larger than the last one.
    pub fn append_at(
        &mut self,
        offset_delta: i32,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[NewHeader<'_>],
    ) {
        let timestamp_delta = self.prepare(offset_delta, timestamp);
        let len = body_len(timestamp_delta, offset_delta, key, value, headers);
        varint::put_i32(&mut self.bytes, len as i32);
        self.bytes.push(0);
        varint::put_i64(&mut self.bytes, timestamp_delta);
        varint::put_i32(&mut self.bytes, offset_delta);
        put_nullable(&mut self.bytes, key);
        put_nullable(&mut self.bytes, value);
        varint::put_i32(&mut self.bytes, headers.len() as i32);
        for header in headers {
            put_nullable(&mut self.bytes, Some(header.key.as_bytes()));
            put_nullable(&mut self.bytes, header.value);
        }
    }

    /// Appends a record of another batch at its own offset, with its headers as encoded. For
    /// compaction.
    ///
    /// # Panics
    /// If the offset is not larger than the last one, or too far from the base offset.
    pub fn append_record(&mut self, record: &RecordView<'_>) {
        let delta = record.offset.0 - self.options.base_offset.0;
        let offset_delta = i32::try_from(delta).expect("a record lies within its batch");
        let timestamp_delta = self.prepare(offset_delta, record.timestamp);
        let (header_count, headers) = record.encoded_headers();
        // `body_len` has already counted one byte for an empty header count.
        let len = body_len(timestamp_delta, offset_delta, record.key, record.value, &[]) - 1
            + varint::len_i32(header_count)
            + headers.len();
        varint::put_i32(&mut self.bytes, len as i32);
        self.bytes.push(0);
        varint::put_i64(&mut self.bytes, timestamp_delta);
        varint::put_i32(&mut self.bytes, offset_delta);
        put_nullable(&mut self.bytes, record.key);
        put_nullable(&mut self.bytes, record.value);
        varint::put_i32(&mut self.bytes, header_count);
        self.bytes.extend_from_slice(headers);
    }

    /// Updates the batch's fields for the next record. Returns its timestamp delta.
    fn prepare(&mut self, offset_delta: i32, timestamp: i64) -> i64 {
        assert!(offset_delta > self.last_offset_delta, "offsets grow within a batch");
        if self.count == 0 && self.options.delete_horizon_ms.is_none() {
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.last_offset_delta = offset_delta;
        self.count += 1;
        timestamp.wrapping_sub(self.base_timestamp)
    }

    /// Sets the producer, which the client knows only when it sends the batch.
    pub fn set_producer(&mut self, producer: Producer) {
        self.options.producer = producer;
    }

    /// Marks the batch as a [`crate::placeholder`].
    pub fn set_placeholder(&mut self, is_placeholder: bool) {
        self.is_placeholder = is_placeholder;
    }

    /// Lets the batch end after its last record, or contain no record. Compaction keeps the
    /// original offsets and sequences.
    pub fn set_last_offset_delta(&mut self, delta: i32) {
        self.last_offset_delta = self.last_offset_delta.max(delta);
    }

    /// The number of records.
    #[must_use]
    pub fn count(&self) -> i32 {
        self.count
    }

    /// The size in bytes without compression. In practice an upper bound.
    #[must_use]
    pub fn size_uncompressed(&self) -> usize {
        self.bytes.len()
    }

    /// The most bytes that this record can add to a batch.
    #[must_use]
    pub fn record_size_max(
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[NewHeader<'_>],
    ) -> usize {
        5 + body_len(i64::MIN, i32::MAX, key, value, headers)
    }

    /// Encodes the batch.
    ///
    /// # Errors
    /// The codec fails.
    pub fn build(mut self) -> io::Result<Bytes> {
        let bytes = match self.options.compression {
            Compression::None => std::mem::take(&mut self.bytes),
            codec => {
                let mut bytes = vec![0; BATCH_OVERHEAD];
                bytes.reserve(self.bytes.len() / 2);
                compress(codec, self.options.level, &self.bytes[BATCH_OVERHEAD..], &mut bytes)?;
                bytes
            }
        };
        Ok(self.seal(bytes))
    }

    /// Moves the encoded records to `compressor`.
    pub(crate) fn drain_into(&mut self, compressor: &mut Compressor) -> io::Result<()> {
        compressor.write(&self.bytes[BATCH_OVERHEAD..])?;
        self.bytes.truncate(BATCH_OVERHEAD);
        Ok(())
    }

    /// Writes the header into the gap before the payload.
    pub(crate) fn seal(&self, mut bytes: Vec<u8>) -> Bytes {
        let options = &self.options;
        let mut attributes = i16::from(options.compression.id());
        for (bit, is_set) in [
            (LOG_APPEND_TIME_BIT, options.append_time.is_some()),
            (TRANSACTIONAL_BIT, options.is_transactional),
            (CONTROL_BIT, options.is_control),
            (DELETE_HORIZON_BIT, options.delete_horizon_ms.is_some()),
            (PLACEHOLDER_BIT, self.is_placeholder),
        ] {
            attributes |= if is_set { bit } else { 0 };
        }
        let len = (bytes.len() - LOG_OVERHEAD) as i32;
        let max_timestamp = options.append_time.unwrap_or(self.max_timestamp);
        let mut put = |at: usize, value: &[u8]| bytes[at..at + value.len()].copy_from_slice(value);
        put(LENGTH_AT, &len.to_be_bytes());
        put(MAGIC_AT, &MAGIC_V2.to_be_bytes());
        put(ATTRIBUTES_AT, &attributes.to_be_bytes());
        put(LAST_OFFSET_DELTA_AT, &self.last_offset_delta.max(0).to_be_bytes());
        put(BASE_TIMESTAMP_AT, &self.base_timestamp.to_be_bytes());
        put(MAX_TIMESTAMP_AT, &max_timestamp.to_be_bytes());
        put(PRODUCER_ID_AT, &options.producer.id.0.to_be_bytes());
        put(PRODUCER_EPOCH_AT, &options.producer.epoch.0.to_be_bytes());
        put(BASE_SEQUENCE_AT, &options.producer.base_sequence.to_be_bytes());
        put(COUNT_AT, &self.count.to_be_bytes());
        stamp(&mut bytes, options.base_offset, options.leader_epoch);
        let crc = crc32c(&bytes[ATTRIBUTES_AT..]);
        bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        Bytes::from(bytes)
    }
}

/// A copy of a batch that comes from another producer, or from the same one in another epoch.
///
/// # Panics
/// If the batch is shorter than its header.
#[must_use]
pub fn with_producer(batch: &[u8], producer: Producer) -> Bytes {
    let mut bytes = batch.to_vec();
    let mut put = |at: usize, value: &[u8]| bytes[at..at + value.len()].copy_from_slice(value);
    put(PRODUCER_ID_AT, &producer.id.0.to_be_bytes());
    put(PRODUCER_EPOCH_AT, &producer.epoch.0.to_be_bytes());
    put(BASE_SEQUENCE_AT, &producer.base_sequence.to_be_bytes());
    let crc = crc32c(&bytes[ATTRIBUTES_AT..]);
    bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(bytes)
}

#[inline]
fn body_len(
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[NewHeader<'_>],
) -> usize {
    let of_headers: usize = headers
        .iter()
        .map(|header| nullable_len(Some(header.key.as_bytes())) + nullable_len(header.value))
        .sum();
    1 + varint::len_i64(timestamp_delta)
        + varint::len_i32(offset_delta)
        + nullable_len(key)
        + nullable_len(value)
        + varint::len_i32(headers.len() as i32)
        + of_headers
}

#[inline]
fn nullable_len(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint::len_i32(bytes.len() as i32) + bytes.len())
}

#[inline]
fn put_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => varint::put_i32(out, -1),
        Some(bytes) => {
            varint::put_i32(out, bytes.len() as i32);
            out.extend_from_slice(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_gets_another_producer_as_if_it_were_built_for_it() {
        let build = |producer| {
            let mut builder = BatchBuilder::new(BatchOptions { producer, ..Default::default() });
            builder.append(5, Some(b"k"), Some(b"v"), &[]);
            builder.build().unwrap()
        };
        let producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(2), base_sequence: 9 };
        assert_eq!(with_producer(&build(Producer::NONE), producer), build(producer));
    }
}

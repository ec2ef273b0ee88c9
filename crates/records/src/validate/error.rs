//! Why a batch is refused. The server maps each variant to one Kafka error code.

use std::fmt;

use kalda_model::ProducerId;

use super::HEADERS_MAX;
use crate::compression::CompressionError;
use crate::header::MalformedBatch;

/// Why a batch is refused. Each variant's comment has the Kafka error code.
#[derive(Debug)]
pub enum BatchError {
    /// `INVALID_RECORD`: the request has no batch for the partition.
    NoBatch,
    /// `INVALID_RECORD`: bytes follow the first batch.
    MoreThanOneBatch,
    /// `INVALID_RECORD`: message format v0 or v1 in a request that must carry v2.
    OldFormat,
    /// `CORRUPT_MESSAGE`: the bytes are not a whole batch.
    Malformed(MalformedBatch),
    /// `CORRUPT_MESSAGE`: the CRC does not match.
    CorruptMessage {
        /// The CRC in the batch.
        stored: u32,
        /// The CRC of its bytes.
        computed: u32,
    },
    /// `MESSAGE_TOO_LARGE`: more than `max.message.bytes`.
    MessageTooLarge {
        /// The size of the batch as it would be written.
        size: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// `MESSAGE_TOO_LARGE`: the decompressed records exceed the limit.
    DecompressedTooLarge {
        /// The limit in bytes.
        max: usize,
    },
    /// `INVALID_RECORD`: the codec id is unknown.
    UnknownCompression,
    /// `UNSUPPORTED_COMPRESSION_TYPE`: Zstandard in a Produce request before v7.
    UnsupportedCompressionType,
    /// `INVALID_RECORD`: the payload cannot be decompressed.
    Undecodable(std::io::Error),
    /// `INVALID_RECORD`: the record count does not match the offsets or the payload.
    Count {
        /// The header's count.
        count: i32,
        /// The header's last offset delta.
        last_offset_delta: i32,
    },
    /// `INVALID_RECORD`: bytes remain after the last record.
    TrailingBytes,
    /// `INVALID_RECORD`: clients do not write control records.
    ControlBatch,
    /// `INVALID_RECORD`: only a leader writes placeholders.
    Placeholder,
    /// `INVALID_RECORD`: a producer id without a sequence.
    Sequence {
        /// The producer id.
        producer: ProducerId,
        /// The base sequence.
        sequence: i32,
    },
    /// `INVALID_RECORD`: transactional without a producer id.
    TransactionalWithoutProducer,
    /// `INVALID_TIMESTAMP`: the producer set the timestamp type `LogAppendTime`.
    ProducerSetAppendTime,
    /// `INVALID_RECORD`: these records are invalid.
    InvalidRecord(Vec<RecordError>),
    /// `INVALID_TIMESTAMP`: the timestamps of these records are out of range.
    InvalidTimestamp(Vec<RecordError>),
}

/// The error of one record in a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordError {
    /// Its index in the batch, from 0.
    pub index: i32,
    /// The error.
    pub fault: RecordFault,
}

/// An error of a single record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordFault {
    /// Its lengths do not match its bytes.
    Malformed,
    /// Its offset does not follow the previous record's.
    OffsetDelta(i32),
    /// It has this many headers, which is more than [`HEADERS_MAX`].
    Headers(i32),
    /// It has no key, but the topic is compacted.
    NoKey,
    /// Its timestamp is too far from the broker's time.
    Timestamp {
        /// The record's timestamp.
        timestamp: i64,
        /// The lowest valid timestamp.
        min: i64,
        /// The highest valid timestamp.
        max: i64,
    },
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.index;
        match self.fault {
            RecordFault::Malformed => write!(f, "Record {index} is malformed."),
            RecordFault::OffsetDelta(delta) => {
                write!(f, "Record {index} has offset delta {delta}, expected {index}.")
            }
            RecordFault::Headers(count) => {
                write!(f, "Record {index} has {count} headers. The limit is {HEADERS_MAX}.")
            }
            RecordFault::NoKey => {
                write!(f, "Compacted topic cannot accept message without key: record {index}.")
            }
            RecordFault::Timestamp { timestamp, min, max } => write!(
                f,
                "Timestamp {timestamp} of message with offset {index} is out of range. The timestamp should be within [{min}, {max}]."
            ),
        }
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoBatch => f.write_str("The request has no record batch for the partition."),
            Self::MoreThanOneBatch => {
                f.write_str("The request has more than one record batch for the partition.")
            }
            Self::OldFormat => f.write_str("Record batches must have magic version 2."),
            Self::Malformed(error) => error.fmt(f),
            Self::CorruptMessage { stored, computed } => {
                write!(f, "Record is corrupt (stored crc = {stored}, computed crc = {computed})")
            }
            Self::MessageTooLarge { size, max } => write!(
                f,
                "The record batch size is {size} bytes which exceeds the maximum configured value of {max}."
            ),
            Self::DecompressedTooLarge { max } => {
                write!(
                    f,
                    "The decompressed records are larger than {max} bytes. The limit is max.decompressed.message.bytes, and at most a sixteenth of the broker's memory.max.bytes."
                )
            }
            Self::UnknownCompression => f.write_str("The batch names an unknown compression type."),
            Self::UnsupportedCompressionType => {
                f.write_str("This version of Produce is not allowed to use ZStandard compression.")
            }
            Self::Undecodable(error) => write!(f, "Failed to decompress record stream: {error}"),
            Self::Count { count, last_offset_delta } => write!(
                f,
                "Inconsistent batch: {count} records with a last offset delta of {last_offset_delta}."
            ),
            Self::TrailingBytes => {
                f.write_str("Incorrect declared batch size, bytes remain after the last record.")
            }
            Self::Placeholder => f.write_str("Bit 14 of the attributes of a batch must be 0."),
            Self::ControlBatch => f.write_str("Clients are not allowed to write control records."),
            Self::Sequence { producer, sequence } => write!(
                f,
                "Invalid sequence number {sequence} in record batch with producerId {producer}."
            ),
            Self::TransactionalWithoutProducer => {
                f.write_str("A transactional batch needs a producer id.")
            }
            Self::ProducerSetAppendTime => {
                f.write_str("Producer should not set timestamp type to LogAppendTime.")
            }
            // The response also lists the errors.
            Self::InvalidTimestamp(_) => {
                f.write_str("One or more records have been rejected due to invalid timestamp")
            }
            Self::InvalidRecord(errors) => {
                let shown = errors.iter().take(3).map(|error| {
                    format!("RecordError(batchIndex={}, message='{error}')", error.index)
                });
                write!(
                    f,
                    "One or more records have been rejected due to {} record errors in total, and only showing the first three errors at most: [{}]",
                    errors.len(),
                    shown.collect::<Vec<_>>().join(", ")
                )
            }
        }
    }
}

impl std::error::Error for BatchError {}

impl From<CompressionError> for BatchError {
    fn from(error: CompressionError) -> Self {
        match error {
            CompressionError::Corrupt(error) => Self::Undecodable(error),
            CompressionError::TooLarge { limit } => Self::DecompressedTooLarge { max: limit },
        }
    }
}

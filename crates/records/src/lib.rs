//! Record batches (message format v2): read without decoding, validate, stamp, build, compress.
//!
//! Used by storage, the server's produce path, raft and the client. Pure: no disk, no clock, no
//! Kafka requests.

mod committed;
mod emptied;
mod excerpt;
mod header;
mod imported;
mod message_set;
mod record;
mod stream;

pub mod builder;
pub mod compression;
pub mod control;
pub mod erase;
pub mod placeholder;
pub mod validate;
pub mod varint;

pub use builder::{BatchBuilder, BatchOptions, NewHeader, Producer, with_producer};
pub use committed::CommittedFilter;
pub use compression::{Compression, CompressionError, CompressionType};
pub use control::{ControlType, EndTxnMarker};
pub use emptied::emptied;
pub use excerpt::RecordPlaces;
pub use header::{
    BATCH_OVERHEAD, BatchHeader, BatchIter, BatchView, LOG_OVERHEAD, MAGIC_V2, MalformedBatch,
    NO_SEQUENCE, NO_TIMESTAMP, TimestampType, claimed_size, sequence_plus, stamp,
};
pub use imported::{IMPORT_STEP_MAX, ImportedBatches, InvalidImport};
pub use message_set::{
    InvalidMessageSet, MessageFormat, from_message_set, from_old_log, to_message_set,
};
pub use record::{HeaderIter, MalformedRecord, RecordHeader, RecordIter, RecordView};
pub use stream::{Rebuilder, RecordStream, UnreadableBatch};
pub use validate::{BatchError, BatchFacts, BatchRules, RecordError, RecordFault, ValidBatch};
pub use validate::{HEADERS_MAX, find_record};

/// The CRC-32 of zlib, which message sets and librdkafka's partitioner use.
#[must_use]
pub fn crc32(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, bytes) as u32
}

/// The CRC32C (Castagnoli) of batches and producer snapshots.
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    // The crate returns the 32 bits in a `u64`.
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

//! Removes selected records from batches. Logs, the tier and backups use it for an erasure.
//!
//! Every batch stays, with its offsets, its producer and its sequences. So transactions and the state
//! of producers do not change.

use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset};

use crate::{
    BatchIter, BatchOptions, BatchView, MalformedBatch, Rebuilder, RecordStream, RecordView,
    UnreadableBatch, crc32c, emptied,
};

/// An erasure is a promise, so it reads a record of any size that a broker has accepted.
const RECORD_BYTES_MAX: usize = 1 << 30;

/// The records of one partition that an erasure removes.
pub trait Selection: Debug + Send + Sync {
    /// No other offset has a selected record.
    fn offsets(&self) -> Range<Offset>;

    /// The [`key_hash`] of all selected records, if they have one key.
    fn key_hash(&self) -> Option<u32>;

    /// Whether a record within [`Selection::offsets`] is selected. `epoch` is that of its batch.
    fn has(&self, epoch: LeaderEpoch, record: &RecordView<'_>) -> bool;

    /// Whether [`Selection::has`] was asked about a key with a [`KeyMark`]. That may be the selected key in other bytes.
    fn has_met_mark(&self) -> bool {
        false
    }
}

/// The records that an erasure has removed from one log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Erased {
    /// Their number.
    pub count: u64,
    /// The first [`Erased::OFFSETS_MAX`] of their offsets.
    pub offsets: Vec<i64>,
    /// The offset after the last one.
    pub end: i64,
}

impl Erased {
    /// The number of offsets that a report lists.
    pub const OFFSETS_MAX: usize = 100;

    /// Offsets come in ascending order. One that comes again after an interruption counts once.
    fn add(&mut self, offset: Offset) {
        if offset.0 < self.end {
            return;
        }
        (self.count, self.end) = (self.count + 1, offset.0 + 1);
        if self.offsets.len() < Self::OFFSETS_MAX {
            self.offsets.push(offset.0);
        }
    }
}

/// The hash of a key in key indexes and in erasures. It is stored, so it must never change.
#[must_use]
pub fn key_hash(key: &[u8]) -> u32 {
    // The last step of MurmurHash3 spreads the checksums of similar keys.
    let mut hash = crc32c(key);
    hash = (hash ^ hash >> 16).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ hash >> 13).wrapping_mul(0xc2b2_ae35);
    hash ^ hash >> 16
}

/// What a key index notes beside the hash of a key, because the bytes alone do not say which key it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyMark {
    /// The key begins like a schema id, or a header has one.
    Schema,
    /// The same with eight bytes, which are more often a long.
    SchemaOrLong,
}

impl KeyMark {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Schema, Self::SchemaOrLong];

    /// The mark of a record, if it needs one.
    #[must_use]
    pub fn of(record: &RecordView<'_>) -> Option<Self> {
        let key = record.key?;
        // Confluent's wire format, with an id that registries give out.
        let has_id = matches!(key, [0, 0, a, b, c, ..] if a | b | c != 0);
        if record.headers().map_while(Result::ok).any(|header| header.key == b"__key_schema_id") {
            return Some(Self::Schema);
        }
        has_id.then_some(if key.len() == 8 { Self::SchemaOrLong } else { Self::Schema })
    }

    /// The hash under which an index has it. It is stored, so it must never change.
    #[must_use]
    pub fn hash(self) -> u32 {
        match self {
            Self::Schema => u32::MAX,
            Self::SchemaOrLong => u32::MAX - 1,
        }
    }
}

/// The batch without the selected records; `None` if it has none of them, or is a placeholder.
///
/// # Errors
/// The batch is damaged.
pub fn from_batch(
    batch: &BatchView<'_>,
    selection: &dyn Selection,
    erased: &mut Erased,
) -> Result<Option<Bytes>, UnreadableBatch> {
    let offsets = selection.offsets();
    // A new checksum would hide the damage.
    if !batch.is_intact() {
        return Err(UnreadableBatch::damaged("the checksum does not match"));
    }
    let overlaps = batch.base_offset() < offsets.end && batch.next_offset() > offsets.start;
    if !overlaps || batch.is_control() || batch.count() == 0 || batch.header().is_placeholder() {
        return Ok(None);
    }
    let is_selected = |record: &RecordView<'_>| {
        offsets.contains(&record.offset) && selection.has(batch.leader_epoch(), record)
    };
    let (mut records, mut has_selected) = (RecordStream::new(batch, RECORD_BYTES_MAX)?, false);
    while let Some(record) = records.read()? {
        has_selected |= is_selected(&record);
    }
    if !has_selected {
        return Ok(None);
    }
    let mut rest = Rebuilder::new(BatchOptions::like(batch));
    records = RecordStream::new(batch, RECORD_BYTES_MAX)?;
    while let Some(record) = records.read()? {
        match is_selected(&record) {
            true => erased.add(record.offset),
            false => rest.append(&record).map_err(UnreadableBatch::damaged)?,
        }
    }
    if rest.builder().count() == 0 {
        return Ok(Some(emptied(batch)));
    }
    rest.builder().set_last_offset_delta(batch.last_offset_delta());
    rest.build().map(Some).map_err(UnreadableBatch::damaged)
}

/// Whole batches after an erasure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rest {
    /// The size of these batches before. An incomplete batch may follow them.
    pub len: usize,
    /// The batches; `None` if they are unchanged.
    pub changed: Option<Vec<u8>>,
}

/// Applies [`from_batch`] to the whole batches in `bytes`.
///
/// # Errors
/// A batch is damaged.
pub fn from_batches(
    bytes: &[u8],
    selection: &dyn Selection,
    erased: &mut Erased,
) -> Result<Rest, UnreadableBatch> {
    let mut rest = Rest { len: 0, changed: None };
    for batch in BatchIter::new(bytes) {
        let batch = match batch {
            Err(MalformedBatch::Incomplete { .. }) => break,
            batch => batch.map_err(UnreadableBatch::damaged)?,
        };
        match (from_batch(&batch, selection, erased)?, &mut rest.changed) {
            (Some(new), all) => all.get_or_insert_with(|| bytes[..rest.len].to_vec()).extend(new),
            (None, Some(all)) => all.extend_from_slice(batch.bytes()),
            (None, None) => {}
        }
        rest.len += batch.size();
    }
    Ok(rest)
}

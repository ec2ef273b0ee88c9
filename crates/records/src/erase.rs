//! Removes selected records from batches. Logs, the tier and backups use it for an erasure.
//!
//! Every batch stays, with its offsets, its producer and its sequences. So transactions and the state
//! of producers do not change.

use std::borrow::Cow;
use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset};

use crate::compression::decompress;
use crate::{
    BatchBuilder, BatchIter, BatchOptions, BatchView, Compression, MalformedBatch, RecordIter,
    RecordView, crc32c, emptied,
};

/// The largest size of a batch after decompression.
const PLAIN_BYTES_MAX: usize = 1 << 30;

/// The records of one partition that an erasure removes.
pub trait Selection: Debug + Send + Sync {
    /// No other offset has a selected record.
    fn offsets(&self) -> Range<Offset>;

    /// The [`key_hash`] of all selected records, if they have one key.
    fn key_hash(&self) -> Option<u32>;

    /// Whether a record within [`Selection::offsets`] is selected. `epoch` is that of its batch.
    fn has(&self, epoch: LeaderEpoch, record: &RecordView<'_>) -> bool;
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

/// A batch is damaged, so its records are unknown.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the batch cannot be read: {0}")]
pub struct UnreadableBatch(String);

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
        return Err(unreadable("the checksum does not match"));
    }
    let overlaps = batch.base_offset() < offsets.end && batch.next_offset() > offsets.start;
    if !overlaps || batch.is_control() || batch.count() == 0 || batch.header().is_placeholder() {
        return Ok(None);
    }
    let compression = batch.compression().ok_or_else(|| unreadable("its codec is unknown"))?;
    let plain: Cow<'_, [u8]> = match compression {
        Compression::None => batch.payload().into(),
        codec => decompress(codec, batch.payload(), PLAIN_BYTES_MAX).map_err(unreadable)?.into(),
    };
    let is_selected = |record: &RecordView<'_>| {
        offsets.contains(&record.offset) && selection.has(batch.leader_epoch(), record)
    };
    let mut has_selected = false;
    for record in RecordIter::new(&plain, &batch.header()) {
        has_selected |= is_selected(&record.map_err(unreadable)?);
    }
    if !has_selected {
        return Ok(None);
    }
    let mut rest = BatchBuilder::new(BatchOptions::like(batch));
    for record in RecordIter::new(&plain, &batch.header()).flatten() {
        if is_selected(&record) { erased.add(record.offset) } else { rest.append_record(&record) }
    }
    if rest.count() == 0 {
        return Ok(Some(emptied(batch)));
    }
    rest.set_last_offset_delta(batch.last_offset_delta());
    rest.build().map(Some).map_err(unreadable)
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
            batch => batch.map_err(unreadable)?,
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

fn unreadable(why: impl ToString) -> UnreadableBatch {
    UnreadableBatch(why.to_string())
}

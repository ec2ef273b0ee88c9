//! Decides whether damage above the recovery point is a torn write or real damage.
//!
//! Recovery calls it. `docs/decisions/0016-torn-writes-and-damaged-records.md` has the full argument.
//! A power cut does not change synced bytes. Each later sector is either written as a whole or not at
//! all, and then reads as zeros; truncations are durable before new bytes are written at the same
//! position (see [`Log::settle_cut`]). So a torn batch has a sector that is zeros up to its end, or
//! the file ends within the batch. If every sector of the batch has other bytes, it was written
//! completely and was damaged later.

use std::ops::Range;

use kalda_records::{BATCH_OVERHEAD, BatchView, LOG_OVERHEAD, MalformedBatch, claimed_size};

use crate::error::StorageError;
use crate::hop::Damage;
use crate::names::LOG;

use super::Log;

/// The smallest unit that a disk writes as a whole.
const SECTOR: u64 = 512;
/// The number of bytes that are read at once: a multiple of the sector size.
const PIECE_BYTES: usize = 1 << 20;
/// The size of the first header field, the base offset.
const BASE_OFFSET_BYTES: usize = 8;

/// The position of damage.
#[derive(Clone, Copy, Debug)]
pub(super) struct DamagePosition {
    /// The index of the segment.
    pub(super) index: usize,
    /// The position in the file, in bytes.
    pub(super) position: u64,
    /// The kind of damage.
    pub(super) damage: Damage,
    /// The position of the next intact batch in this segment, if there is one.
    pub(super) good_at: Option<u64>,
}

impl Log {
    /// Whether the batch at the end of the log was not written completely.
    pub(super) fn is_torn(&self, place: DamagePosition) -> Result<bool, StorageError> {
        let is_cut_short =
            matches!(place.damage, Damage::Malformed(MalformedBatch::Incomplete { .. }));
        if is_cut_short && place.good_at.is_none() {
            return Ok(!self.is_whole_but_for_its_length(place)?);
        }
        let damaged = place.position..self.damaged_end(place)?;
        self.has_unwritten_sector(place.index, damaged)
    }

    /// Whether the batch is intact except for its length field, and ends with the file.
    fn is_whole_but_for_its_length(&self, place: DamagePosition) -> Result<bool, StorageError> {
        let segment = &self.segments[place.index];
        let mut batch = vec![0; (segment.size - place.position) as usize];
        if batch.len() < BATCH_OVERHEAD {
            return Ok(false);
        }
        let Ok(len) = i32::try_from(batch.len() - LOG_OVERHEAD) else { return Ok(false) };
        let read = segment.file(&self.home)?.read_exact_at(&mut batch, place.position);
        read.map_err(|error| self.home.at(segment.base, LOG).failed(error))?;
        batch[BASE_OFFSET_BYTES..LOG_OVERHEAD].copy_from_slice(&len.to_be_bytes());
        Ok(BatchView::new(&batch).is_ok_and(|view| view.is_intact()))
    }

    /// The end of the damaged batch, or the last possible end.
    fn damaged_end(&self, place: DamagePosition) -> Result<u64, StorageError> {
        let segment = &self.segments[place.index];
        let most = place.good_at.unwrap_or(segment.size);
        let mut head = [0; BATCH_OVERHEAD];
        let len = head.len().min((segment.size - place.position) as usize);
        let file = segment.file(&self.home)?;
        let read = file.read_exact_at(&mut head[..len], place.position);
        read.map_err(|error| self.home.at(segment.base, LOG).failed(error))?;
        Ok(claimed_size(&head[..len]).map_or(most, |size| most.min(place.position + size as u64)))
    }

    /// Whether the batch has a sector that is zeros: from the beginning of the sector or of the
    /// batch, to the end of the sector or of the file.
    fn has_unwritten_sector(&self, index: usize, batch: Range<u64>) -> Result<bool, StorageError> {
        let segment = &self.segments[index];
        let at = self.home.at(segment.base, LOG);
        let file = segment.file(&self.home)?;
        let end = batch.end.next_multiple_of(SECTOR).min(segment.size);
        let mut buffer = vec![0; PIECE_BYTES.min((end - batch.start) as usize)];
        let mut start = batch.start;
        while start < end {
            let next = (start - start % SECTOR).saturating_add(PIECE_BYTES as u64).min(end);
            let piece = &mut buffer[..(next - start) as usize];
            file.read_exact_at(piece, start).map_err(|error| at.failed(error))?;
            let (first, whole) =
                piece.split_at(piece.len().min((SECTOR - start % SECTOR) as usize));
            let is_first = start == batch.start;
            if is_zero(first) && (!is_first || self.is_start_missing(first.len()))
                || whole.chunks(SECTOR as usize).any(is_zero)
            {
                return Ok(true);
            }
            start = next;
        }
        Ok(false)
    }

    /// Whether `bytes` zeros at the start of the next batch show that they were not written. The
    /// first bytes of a small base offset are always zeros.
    fn is_start_missing(&self, bytes: usize) -> bool {
        bytes >= BASE_OFFSET_BYTES || !is_zero(&self.log_end.to_be_bytes()[..bytes])
    }
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

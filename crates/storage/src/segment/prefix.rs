//! The beginning of a segment as a resume point describes it.

use std::sync::{Arc, OnceLock};

use kalda_env::DiskFile;
use kalda_records::{BATCH_OVERHEAD, crc32c};

use super::{Newest, Segment};
use crate::entry_file::Fingerprint;
use crate::error::StorageError;
use crate::names::{Home, INDEX, LOG, TIME_INDEX, TXN_INDEX};

/// The batches of a segment up to a position, and their index entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Prefix {
    /// The offset after the last batch, and the position behind it.
    pub(crate) end_offset: i64,
    pub(crate) size: u64,
    /// The position of the last batch, and the checksum of its header: its offset, epoch and content.
    last_position: u64,
    last_crc: u32,
    /// The offset index, the time index and the transaction index.
    indexes: [Fingerprint; 3],
    newest: Newest,
}

impl Prefix {
    pub(crate) const NUMBERS: usize = 13;

    pub(crate) fn to_numbers(self) -> [i64; Self::NUMBERS] {
        let [offsets, times, txns] = self.indexes;
        [
            self.end_offset,
            self.size.cast_signed(),
            self.last_position.cast_signed(),
            self.last_crc.into(),
            offsets.len.into(),
            offsets.crc.into(),
            times.len.into(),
            times.crc.into(),
            txns.len.into(),
            txns.crc.into(),
            self.newest.timestamp,
            self.newest.offset,
            self.newest.indexed,
        ]
    }

    pub(crate) fn from_numbers(numbers: [i64; Self::NUMBERS]) -> Option<Self> {
        let [end_offset, size, last_position, last_crc, .., timestamp, offset, indexed] = numbers;
        let index = |at: usize| {
            Some(Fingerprint {
                len: numbers[at].try_into().ok()?,
                crc: numbers[at + 1].try_into().ok()?,
            })
        };
        Some(Self {
            end_offset,
            size: size.try_into().ok()?,
            last_position: last_position.try_into().ok()?,
            last_crc: last_crc.try_into().ok()?,
            indexes: [index(4)?, index(6)?, index(8)?],
            newest: Newest { timestamp, offset, indexed },
        })
    }
}

impl Segment {
    /// Writes the index entries in memory, and describes the whole segment, which ends at `end_offset`.
    /// Returns the index files too.
    pub(crate) fn prefix(
        &mut self,
        home: &Home,
        end_offset: i64,
    ) -> Result<(Prefix, Vec<Arc<dyn DiskFile>>), StorageError> {
        let last = self.find(home, end_offset - 1)?;
        let last =
            last.ok_or_else(|| StorageError::corrupt(&home.dir, "it lacks its last batch"))?;
        let [offsets, times, txns] =
            [INDEX, TIME_INDEX, TXN_INDEX].map(|kind| home.at(self.base, kind));
        let prefix = Prefix {
            end_offset,
            size: self.size,
            last_position: last.position,
            last_crc: self.header_crc(home, last.position)?,
            indexes: [
                self.offsets.store(offsets)?,
                self.times.store(times)?,
                self.txns.store(txns)?,
            ],
            newest: self.newest(home)?,
        };
        let files = [self.offsets.file(offsets)?, self.times.file(times)?, self.txns.file(txns)?];
        Ok((prefix, files.into_iter().flatten().cloned().collect()))
    }

    /// If the segment begins with `prefix`, removes all later index entries, so that a scan can continue there.
    pub(crate) fn resume_at(&mut self, home: &Home, prefix: &Prefix) -> Result<bool, StorageError> {
        let [offsets, times, txns] =
            [INDEX, TIME_INDEX, TXN_INDEX].map(|kind| home.at(self.base, kind));
        let is_same = prefix.size <= self.size
            && self.header_crc(home, prefix.last_position)? == prefix.last_crc
            && self.offsets.begins_with(offsets, prefix.indexes[0])?
            && self.times.begins_with(times, prefix.indexes[1])?
            && self.txns.begins_with(txns, prefix.indexes[2])?;
        if is_same {
            self.offsets.truncate(offsets, prefix.indexes[0].len as usize)?;
            self.times.truncate(times, prefix.indexes[1].len as usize)?;
            self.txns.truncate(txns, prefix.indexes[2].len as usize)?;
            self.newest = OnceLock::from(prefix.newest);
            self.appended = prefix.end_offset - 1;
        }
        Ok(is_same)
    }

    fn header_crc(&self, home: &Home, position: u64) -> Result<u32, StorageError> {
        let mut header = [0; BATCH_OVERHEAD];
        let read = self.file(home)?.read_exact_at(&mut header, position);
        read.map_err(|error| home.at(self.base, LOG).failed(error))?;
        Ok(crc32c(&header))
    }
}

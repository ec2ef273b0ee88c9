//! Finds offsets by timestamp (ListOffsets). Besides compaction, this is the only code that decodes
//! records.

use kalda_model::{LeaderEpoch, Offset};
use kalda_records::{BatchView, NO_TIMESTAMP, find_record};

use crate::cached;
use crate::error::StorageError;
use crate::names::LOG;
use crate::segment::{Placed, Segment};
use crate::walk::Step;

use super::Log;

/// The result of a lookup by timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundTimestamp {
    /// The timestamp of the record in ms.
    pub timestamp: i64,
    /// The offset of the record.
    pub offset: Offset,
    /// The leader epoch of the record.
    pub leader_epoch: LeaderEpoch,
}

impl Log {
    /// The first record with a timestamp at or after `timestamp`.
    ///
    /// # Errors
    /// The disk failed, or a batch is damaged.
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
    ) -> Result<Option<FoundTimestamp>, StorageError> {
        for segment in &self.segments {
            if segment.newest(&self.home)?.timestamp < timestamp {
                continue;
            }
            let found = self.find_in(segment, timestamp)?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The first record with the largest timestamp in the log (KIP-734).
    ///
    /// # Errors
    /// The disk failed, or a batch is damaged.
    pub fn max_timestamp(&self) -> Result<Option<FoundTimestamp>, StorageError> {
        self.newest_timestamp()?.map_or(Ok(None), |newest| self.offset_for_timestamp(newest))
    }

    /// The largest timestamp in the log.
    ///
    /// # Errors
    /// The disk failed, or a batch is damaged.
    pub fn newest_timestamp(&self) -> Result<Option<i64>, StorageError> {
        let mut newest = NO_TIMESTAMP;
        for segment in &self.segments {
            newest = newest.max(segment.newest(&self.home)?.timestamp);
        }
        Ok((newest != NO_TIMESTAMP).then_some(newest))
    }

    fn find_in(
        &self,
        segment: &Segment,
        timestamp: i64,
    ) -> Result<Option<FoundTimestamp>, StorageError> {
        let start = segment.position_before_timestamp(&self.home, timestamp)?;
        let mut walk = segment.walk(&self.home, start)?;
        while let Some(step) = walk.next()? {
            let placed = match step {
                Step::Batch(placed) => placed,
                Step::Hole(hole) if hole.offsets.end <= self.log_start => continue,
                // The record may be there.
                Step::Hole(hole) => return Err(hole.into_error(&self.home, segment.base)),
            };
            let is_readable = placed.header.last_offset().0 >= self.log_start;
            if is_readable && placed.header.max_timestamp >= timestamp {
                let found = self.find_record(segment, placed, timestamp)?;
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    fn find_record(
        &self,
        segment: &Segment,
        placed: Placed,
        timestamp: i64,
    ) -> Result<Option<FoundTimestamp>, StorageError> {
        let path = self.home.path(segment.base, LOG);
        let mut bytes = vec![0; placed.header.size];
        let file = segment.file(&self.home)?;
        cached::read(file, &mut bytes, placed.position).map_err(StorageError::disk(&path))?;
        first_record_at(&bytes, timestamp, Offset(self.log_start)).map_err(|reason| {
            StorageError::Records {
                path,
                positions: placed.position..placed.position + placed.header.size as u64,
                offsets: placed.header.base_offset..placed.header.last_offset().plus(1),
                reason,
            }
        })
    }
}

/// The first record of a batch from the offset `from` on, with a timestamp at or after `timestamp`.
///
/// # Errors
/// What is damaged in the batch.
pub fn first_record_at(
    batch: &[u8],
    timestamp: i64,
    from: Offset,
) -> Result<Option<FoundTimestamp>, String> {
    let view = BatchView::new(batch).map_err(|error| error.to_string())?;
    if !view.is_intact() {
        return Err("the checksum does not match".to_owned());
    }
    let found = find_record(&view, |offset, at| at >= timestamp && offset >= from);
    let (found, leader_epoch) = (found.map_err(|error| error.to_string())?, view.leader_epoch());
    Ok(found.map(|(offset, timestamp)| FoundTimestamp { timestamp, offset, leader_epoch }))
}

//! Reading: finds the range of a file for an offset, without decoding batches.
//!
//! The positions of the last batches are in memory. For older ones, a read needs an index lookup
//! and some batch headers.

use std::sync::Arc;

use bytes::Bytes;
use kalda_env::DiskFile;
use kalda_model::Offset;

use crate::cached;
use crate::error::{ReadError, StorageError};

use super::Log;

/// Complete batches in a log file. The slice can be read without the lock, even after the segment
/// was deleted. It never contains bytes above the log end offset at the time of the read.
#[derive(Clone, Debug)]
pub struct LogSlice {
    /// The log file.
    pub file: Arc<dyn DiskFile>,
    /// The position in the file, in bytes.
    pub position: u64,
    /// The length in bytes.
    pub len: usize,
    /// The base offset of the first batch, which may be below the requested offset.
    pub base_offset: Offset,
    /// The base offset of the segment.
    pub segment_base_offset: Offset,
    /// Whether it is among the last batches of the log.
    is_recent: bool,
}

impl LogSlice {
    /// Reads the slice into memory.
    ///
    /// # Errors
    /// The disk failed.
    pub fn read_bytes(&self) -> std::io::Result<Bytes> {
        let mut bytes = vec![0; self.len];
        let read = if self.is_recent { cached::read } else { cached::peek };
        read(&self.file, &mut bytes, self.position)?;
        Ok(bytes.into())
    }
}

/// The limits of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadOptions {
    /// The largest number of bytes.
    pub max_bytes: usize,
    /// The first offset that must not be returned: the high watermark, the last stable offset or
    /// the log end offset.
    pub upper: Offset,
    /// Whether to return the first batch even if it is larger than `max_bytes` (KIP-74).
    pub min_one_batch: bool,
}

impl Log {
    /// Finds complete batches of one segment. The first batch contains `from` or is the next one
    /// after it. `None` if there are no batches below the limit.
    ///
    /// # Errors
    /// `from` is outside the local log, or the disk failed.
    pub fn read(&self, from: Offset, options: ReadOptions) -> Result<Option<LogSlice>, ReadError> {
        let (log_start, log_end) = (self.local_start_offset(), Offset(self.log_end));
        if from < log_start || from > log_end {
            return Err(ReadError::OutOfRange { from, log_start, log_end });
        }
        let upper = options.upper.0.min(self.log_end);
        if from.0 >= upper {
            return Ok(None);
        }
        if let Some(range) = self.find_in_tail(from.0, upper, options) {
            return Ok(self.slice(self.segments.len() - 1, range, true)?);
        }
        let mut index = self.segment_index(from.0);
        loop {
            if let Some(range) = self.find_in_segment(index, from.0, upper, options)? {
                return Ok(self.slice(index, range, false)?);
            }
            // Compaction can remove the last batches of a segment.
            index += 1;
            if index == self.segments.len() || self.segments[index].base >= upper {
                return Ok(None);
            }
        }
    }

    /// Whether a slice is not from the active segment.
    #[must_use]
    pub fn is_on_older_segment(&self, slice: &LogSlice) -> bool {
        slice.segment_base_offset.0 < self.active().base
    }

    fn slice(
        &self,
        index: usize,
        range: Range,
        is_recent: bool,
    ) -> Result<Option<LogSlice>, StorageError> {
        if range.end == range.start {
            return Ok(None);
        }
        let segment = &self.segments[index];
        Ok(Some(LogSlice {
            file: Arc::clone(segment.file(&self.home)?),
            position: range.start,
            len: (range.end - range.start) as usize,
            base_offset: Offset(range.base_offset),
            segment_base_offset: Offset(segment.base),
            is_recent,
        }))
    }

    fn find_in_tail(&self, from: i64, upper: i64, options: ReadOptions) -> Option<Range> {
        let mut batches = self.tail.from(from)?;
        let first = batches.next()?;
        let mut range =
            Range { start: first.position, end: first.position, base_offset: first.base };
        let fits = |end: u64| end - first.position <= options.max_bytes as u64;
        if first.last >= upper || !fits(first.end()) && !options.min_one_batch {
            return Some(range);
        }
        range.end = first.end();
        for batch in batches.take_while(|batch| batch.last < upper && fits(batch.end())) {
            range.end = batch.end();
        }
        Some(range)
    }

    /// `None` if all batches of the segment end before `from`.
    fn find_in_segment(
        &self,
        index: usize,
        from: i64,
        upper: i64,
        options: ReadOptions,
    ) -> Result<Option<Range>, StorageError> {
        let (home, segment) = (&self.home, &self.segments[index]);
        let next_base = self.segments.get(index + 1).map_or(self.log_end, |next| next.base);
        let Some(first) = segment.find_below(home, from, next_base)? else { return Ok(None) };
        let start = first.position;
        let base_offset = first.header.base_offset.0;
        let mut range = Range { start, end: start, base_offset };
        if first.header.last_offset().0 >= upper {
            return Ok(Some(range));
        }
        let bound = if upper >= next_base {
            segment.size
        } else {
            match segment.find(home, upper) {
                Ok(placed) => placed.map_or(segment.size, |placed| placed.position),
                // The reader gets the batches before the damage.
                Err(StorageError::Records { positions, .. }) => positions.start,
                Err(error) => return Err(error),
            }
        };
        let wanted = start.saturating_add(options.max_bytes as u64);
        range.end =
            if wanted >= bound { bound } else { segment.boundary_before(home, start, wanted)? };
        if range.end == start && options.min_one_batch {
            range.end = start + first.header.size as u64;
        }
        segment.note_read(from, range.start..range.end);
        Ok(Some(range))
    }
}

#[derive(Clone, Copy)]
struct Range {
    start: u64,
    end: u64,
    base_offset: i64,
}

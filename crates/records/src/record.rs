//! The records of an uncompressed payload, borrowed.
//!
//! Used by consumers, compaction, coordinators and tools. The broker's produce and fetch paths do
//! not decode records.

use std::fmt;

use kalda_model::Offset;

use crate::header::BatchHeader;
use crate::varint;

/// The lengths in a record do not match its bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedRecord;

impl fmt::Display for MalformedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the lengths in a record do not match its bytes")
    }
}

impl std::error::Error for MalformedRecord {}

/// One record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp in milliseconds: the producer's, or the batch's append time.
    pub timestamp: i64,
    /// Its key; `None` is null.
    pub key: Option<&'a [u8]>,
    /// Its value; `None` is null, a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    header_count: i32,
    headers: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// A record without a value and without headers.
    #[must_use]
    pub fn tombstone(offset: Offset, timestamp: i64, key: Option<&'a [u8]>) -> Self {
        Self { offset, timestamp, key, value: None, header_count: 0, headers: &[] }
    }

    /// The bytes of its key, its value and its headers.
    #[must_use]
    pub fn size(&self) -> usize {
        self.key.map_or(0, <[u8]>::len) + self.value.map_or(0, <[u8]>::len) + self.headers.len()
    }

    /// The number of headers.
    #[must_use]
    pub fn header_count(&self) -> usize {
        self.header_count as usize
    }

    /// The number of headers, and the encoded headers.
    pub(crate) fn encoded_headers(&self) -> (i32, &'a [u8]) {
        (self.header_count, self.headers)
    }

    /// Its headers.
    #[must_use]
    pub fn headers(&self) -> HeaderIter<'a> {
        HeaderIter { rest: self.headers, left: self.header_count }
    }
}

/// One header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader<'a> {
    /// Its key. It should be UTF-8, but is not checked.
    pub key: &'a [u8],
    /// Its value; `None` is null.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record.
#[derive(Clone, Debug)]
pub struct HeaderIter<'a> {
    rest: &'a [u8],
    left: i32,
}

impl<'a> Iterator for HeaderIter<'a> {
    type Item = Result<RecordHeader<'a>, MalformedRecord>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        let header = read_header(&mut self.rest);
        if header.is_err() {
            self.left = 0;
        }
        Some(header)
    }
}

/// The records of a payload. Ends after the first error.
#[derive(Clone, Debug)]
pub struct RecordIter<'a> {
    rest: &'a [u8],
    left: i32,
    base_offset: Offset,
    base_timestamp: i64,
    append_time: Option<i64>,
}

impl<'a> RecordIter<'a> {
    /// The records of `payload`, which must not be compressed, in a batch with this header.
    #[must_use]
    pub fn new(payload: &'a [u8], header: &BatchHeader) -> Self {
        Self {
            rest: payload,
            left: header.count,
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            append_time: header.append_time(),
        }
    }

    /// The bytes of the records that are left.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    fn read(&mut self) -> Result<RecordView<'a>, MalformedRecord> {
        let len = take_i32(&mut self.rest)?;
        let mut body = take(&mut self.rest, len)?;
        take(&mut body, 1)?; // attributes: unused
        let timestamp_delta = take_i64(&mut body)?;
        let offset_delta = take_i32(&mut body)?;
        let key = take_nullable(&mut body)?;
        let value = take_nullable(&mut body)?;
        let header_count = take_i32(&mut body)?;
        // A header has at least two bytes, so a larger count is invalid.
        if header_count < 0 || header_count as usize > body.len() / 2 {
            return Err(MalformedRecord);
        }
        Ok(RecordView {
            offset: Offset(self.base_offset.0.saturating_add(i64::from(offset_delta))),
            // The sum wraps, as in the leader's validation and in Kafka's `DefaultRecord.readFrom`.
            timestamp: self
                .append_time
                .unwrap_or_else(|| self.base_timestamp.wrapping_add(timestamp_delta)),
            key,
            value,
            header_count,
            headers: body,
        })
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<RecordView<'a>, MalformedRecord>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        let record = self.read();
        if record.is_err() {
            self.left = 0;
        }
        Some(record)
    }
}

fn read_header<'a>(rest: &mut &'a [u8]) -> Result<RecordHeader<'a>, MalformedRecord> {
    let key = take_nullable(rest)?.ok_or(MalformedRecord)?;
    Ok(RecordHeader { key, value: take_nullable(rest)? })
}

#[inline(always)]
fn take<'a>(rest: &mut &'a [u8], len: i32) -> Result<&'a [u8], MalformedRecord> {
    let len = usize::try_from(len).map_err(|_| MalformedRecord)?;
    let (taken, after) = rest.split_at_checked(len).ok_or(MalformedRecord)?;
    *rest = after;
    Ok(taken)
}

#[inline(always)]
fn take_nullable<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, MalformedRecord> {
    match take_i32(rest)? {
        -1 => Ok(None),
        len => take(rest, len).map(Some),
    }
}

#[inline(always)]
fn take_byte(rest: &mut &[u8]) -> Result<u8, MalformedRecord> {
    let (first, after) = rest.split_first().ok_or(MalformedRecord)?;
    *rest = after;
    Ok(*first)
}

#[inline(always)]
fn take_i32(rest: &mut &[u8]) -> Result<i32, MalformedRecord> {
    varint::read_i32(|| take_byte(rest))?.ok_or(MalformedRecord)
}

#[inline(always)]
fn take_i64(rest: &mut &[u8]) -> Result<i64, MalformedRecord> {
    varint::read_i64(|| take_byte(rest))?.ok_or(MalformedRecord)
}

#[cfg(test)]
mod tests {
    use crate::{BatchBuilder, BatchOptions, BatchView};

    #[test]
    fn timestamps_are_read_as_they_were_written_however_far_apart() {
        for times in [[i64::MAX, -2], [i64::MIN, 5]] {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            times.iter().for_each(|time| batch.append(*time, None, None, &[]));
            let batch = batch.build().unwrap();
            let records = BatchView::new(&batch).unwrap().records();
            assert_eq!(Vec::from_iter(records.map(|it| it.unwrap().timestamp)), times);
        }
    }
}

//! Checks the records of a batch one by one, from its bytes or from the decompressed stream,
//! without keeping them.

use kalda_model::Offset;

use crate::compression::{Compression, Decompressor, lz4};
use crate::header::{BatchView, NO_TIMESTAMP, TimestampType};
use crate::varint;

use super::{BatchError, BatchRules, HEADERS_MAX, RecordError, RecordFault};

/// The most faulty records of a batch that an error lists.
const FAULTS_MAX: usize = 10_000;

/// The results of the check.
pub(super) struct Walked {
    pub(super) max_timestamp: i64,
    pub(super) max_timestamp_delta: i32,
}

pub(super) fn walk(
    view: &BatchView<'_>,
    compression: Compression,
    rules: &BatchRules,
) -> Result<Walked, BatchError> {
    match compression {
        Compression::None => walk_source(view, Plain { rest: view.payload(), at: 0 }, rules),
        codec => {
            if codec == Compression::Lz4 {
                lz4::check_for_java(view.payload()).map_err(BatchError::Undecodable)?;
            }
            let bytes_max = rules.decompressed_bytes_max.min(rules.payload_bytes_max);
            let stream = Decompressor::new(codec, view.payload(), bytes_max)?;
            walk_source(view, Streamed::new(stream), rules)
        }
    }
}

/// Checks the structure of a batch from which compaction may have removed records.
pub(crate) fn walk_with_gaps(
    view: &BatchView<'_>,
    compression: Compression,
    decompressed_bytes_max: usize,
) -> Result<(), BatchError> {
    match compression {
        Compression::None => check_with_gaps(view, Plain { rest: view.payload(), at: 0 }),
        codec => {
            let stream = Decompressor::new(codec, view.payload(), decompressed_bytes_max)?;
            check_with_gaps(view, Streamed::new(stream))
        }
    }
}

/// The offset and the timestamp of the first record for which `is_sought` holds. Keeps no record in memory.
///
/// # Errors
/// The batch is damaged.
pub fn find_record(
    view: &BatchView<'_>,
    is_sought: impl Fn(Offset, i64) -> bool,
) -> Result<Option<(Offset, i64)>, BatchError> {
    let codec = view.compression().ok_or(BatchError::UnknownCompression)?;
    let mut source = Streamed::new(Decompressor::new(codec, view.payload(), usize::MAX)?);
    for index in 0..view.count() {
        let record = next_record(&mut source, index)?;
        let offset = Offset(view.base_offset().0.saturating_add(record.offset_delta.into()));
        let created_ms = view.base_timestamp().wrapping_add(record.timestamp_delta);
        let timestamp = view.header().append_time().unwrap_or(created_ms);
        if is_sought(offset, timestamp) {
            return Ok(Some((offset, timestamp)));
        }
    }
    Ok(None)
}

#[inline]
fn next_record(source: &mut impl Source, index: i32) -> Result<Record, BatchError> {
    match read_record(source) {
        Ok(Some(record)) => Ok(record),
        Ok(None) | Err(Stop::End) => Err(malformed(index)),
        Err(Stop::Batch(error)) => Err(error),
    }
}

fn check_with_gaps(view: &BatchView<'_>, mut source: impl Source) -> Result<(), BatchError> {
    let mut last_delta = -1;
    for index in 0..view.count() {
        let delta = next_record(&mut source, index)?.offset_delta;
        if delta <= last_delta || delta > view.last_offset_delta() {
            let fault = RecordFault::OffsetDelta(delta);
            return Err(BatchError::InvalidRecord(vec![RecordError { index, fault }]));
        }
        last_delta = delta;
    }
    match source.byte() {
        Err(Stop::End) => Ok(()),
        Ok(_) => Err(BatchError::TrailingBytes),
        Err(Stop::Batch(error)) => Err(error),
    }
}

/// Why a source has no next byte.
enum Stop {
    /// It has ended.
    End,
    Batch(BatchError),
}

/// A stream of bytes that counts how many were read.
trait Source {
    fn byte(&mut self) -> Result<u8, Stop>;
    fn skip(&mut self, len: usize) -> Result<(), Stop>;
    fn passed(&self) -> u64;
}

struct Plain<'a> {
    rest: &'a [u8],
    at: usize,
}

impl Source for Plain<'_> {
    fn byte(&mut self) -> Result<u8, Stop> {
        let byte = *self.rest.get(self.at).ok_or(Stop::End)?;
        self.at += 1;
        Ok(byte)
    }

    fn skip(&mut self, len: usize) -> Result<(), Stop> {
        if len > self.rest.len() - self.at {
            return Err(Stop::End);
        }
        self.at += len;
        Ok(())
    }

    fn passed(&self) -> u64 {
        self.at as u64
    }
}

const CHUNK_BYTES: usize = 8 * 1024;

struct Streamed<'a> {
    stream: Decompressor<'a>,
    chunk: Box<[u8; CHUNK_BYTES]>,
    at: usize,
    len: usize,
    before: u64,
}

impl<'a> Streamed<'a> {
    fn new(stream: Decompressor<'a>) -> Self {
        Self { stream, chunk: Box::new([0; CHUNK_BYTES]), at: 0, len: 0, before: 0 }
    }

    fn fill(&mut self) -> Result<(), Stop> {
        self.before += self.len as u64;
        self.at = 0;
        self.len = 0;
        let read = self.stream.read(&mut self.chunk[..]);
        self.len = read.map_err(|error| Stop::Batch(error.into()))?;
        if self.len == 0 { Err(Stop::End) } else { Ok(()) }
    }
}

impl Source for Streamed<'_> {
    fn byte(&mut self) -> Result<u8, Stop> {
        if self.at == self.len {
            self.fill()?;
        }
        self.at += 1;
        Ok(self.chunk[self.at - 1])
    }

    fn skip(&mut self, mut len: usize) -> Result<(), Stop> {
        while len > self.len - self.at {
            len -= self.len - self.at;
            self.fill()?;
        }
        self.at += len;
        Ok(())
    }

    fn passed(&self) -> u64 {
        self.before + self.at as u64
    }
}

fn walk_source(
    view: &BatchView<'_>,
    mut source: impl Source,
    rules: &BatchRules,
) -> Result<Walked, BatchError> {
    let mut walked = Walked { max_timestamp: NO_TIMESTAMP, max_timestamp_delta: 0 };
    let mut faulty = Vec::new();
    let mut untimely = Vec::new();
    let range = timestamp_range(rules);
    for index in 0..view.count() {
        let record = next_record(&mut source, index)?;
        if record.headers as usize > HEADERS_MAX {
            let fault = RecordFault::Headers(record.headers);
            return Err(BatchError::InvalidRecord(vec![RecordError { index, fault }]));
        }
        if record.offset_delta != index {
            let fault = RecordFault::OffsetDelta(record.offset_delta);
            return Err(BatchError::InvalidRecord(vec![RecordError { index, fault }]));
        }
        if rules.is_compacted && !record.has_key && faulty.len() < FAULTS_MAX {
            faulty.push(RecordError { index, fault: RecordFault::NoKey });
        }
        let timestamp = view.base_timestamp().wrapping_add(record.timestamp_delta);
        if let Some((min, max)) = range
            && timestamp != NO_TIMESTAMP
            && !(min..=max).contains(&timestamp)
            && untimely.len() < FAULTS_MAX
        {
            let fault = RecordFault::Timestamp { timestamp, min, max };
            untimely.push(RecordError { index, fault });
        }
        if timestamp > walked.max_timestamp {
            walked = Walked { max_timestamp: timestamp, max_timestamp_delta: index };
        }
    }
    match source.byte() {
        Err(Stop::End) => {}
        Ok(_) => return Err(BatchError::TrailingBytes),
        Err(Stop::Batch(error)) => return Err(error),
    }
    match (faulty.is_empty(), untimely.is_empty()) {
        (true, true) => Ok(walked),
        (true, false) => Err(BatchError::InvalidTimestamp(untimely)),
        (false, _) => Err(BatchError::InvalidRecord(faulty)),
    }
}

fn malformed(index: i32) -> BatchError {
    BatchError::InvalidRecord(vec![RecordError { index, fault: RecordFault::Malformed }])
}

fn timestamp_range(rules: &BatchRules) -> Option<(i64, i64)> {
    match rules.timestamp_type {
        TimestampType::LogAppendTime => None,
        TimestampType::CreateTime => Some((
            (rules.now_ms - rules.timestamp_before_max_ms).0,
            (rules.now_ms + rules.timestamp_after_max_ms).0,
        )),
    }
}

struct Record {
    timestamp_delta: i64,
    offset_delta: i32,
    has_key: bool,
    headers: i32,
}

/// The next record; `None` if its lengths are inconsistent.
#[inline]
fn read_record(source: &mut impl Source) -> Result<Option<Record>, Stop> {
    let Some(len) = varint::read_i32(|| source.byte())? else { return Ok(None) };
    let start = source.passed();
    source.byte()?; // attributes: unused
    let Some(timestamp_delta) = varint::read_i64(|| source.byte())? else { return Ok(None) };
    let Some(offset_delta) = varint::read_i32(|| source.byte())? else { return Ok(None) };
    let Some(has_key) = skip_nullable(source)? else { return Ok(None) };
    if skip_nullable(source)?.is_none() {
        return Ok(None);
    }
    let Some(headers) = varint::read_i32(|| source.byte())? else { return Ok(None) };
    if headers < 0 {
        return Ok(None);
    }
    for _ in 0..headers {
        // The key of a header is never null.
        if skip_nullable(source)? != Some(true) || skip_nullable(source)?.is_none() {
            return Ok(None);
        }
    }
    let is_whole = i64::try_from(source.passed() - start) == Ok(i64::from(len));
    Ok(is_whole.then_some(Record { timestamp_delta, offset_delta, has_key, headers }))
}

/// Skips a length and its bytes. `Some(false)` for null, `None` for an invalid length.
#[inline]
fn skip_nullable(source: &mut impl Source) -> Result<Option<bool>, Stop> {
    match varint::read_i32(|| source.byte())? {
        Some(-1) => Ok(Some(false)),
        Some(len) if len >= 0 => {
            source.skip(len as usize)?;
            Ok(Some(true))
        }
        _ => Ok(None),
    }
}

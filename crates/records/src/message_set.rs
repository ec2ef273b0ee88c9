//! Message sets: the formats v0 and v1 of clients before Kafka 0.11.
//!
//! The log contains only batches (v2). The server converts what old clients send, and what they read.

use std::borrow::Cow;

use bytes::Bytes;
use kalda_model::Offset;

use crate::builder::{BatchBuilder, BatchOptions};
#[cfg(feature = "lz4")]
use crate::compression::lz4;
use crate::compression::{Compression, CompressionError, decompress};
use crate::crc32;
use crate::header::{BatchIter, BatchView, MalformedBatch, NO_TIMESTAMP};
use crate::record::RecordView;
use crate::stream::{RecordStream, UnreadableBatch};

/// The bytes before a message: its offset and its size.
const PREFIX_LEN: usize = 12;
/// The codec in the attributes of a message.
const CODEC_BITS: u8 = 0b111;
/// The attribute of a message whose timestamp is that of its append.
const APPEND_TIME_BIT: u8 = 0b1000;

/// The format of messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageFormat {
    /// Without timestamps.
    V0,
    /// With timestamps (KIP-32).
    V1,
}

/// Why records cannot be converted.
#[derive(Debug, thiserror::Error)]
pub enum InvalidMessageSet {
    /// A length does not match the bytes.
    #[error("a message of the set is incomplete")]
    Incomplete,
    /// The checksum does not match.
    #[error("the checksum of a message does not match")]
    Checksum,
    /// The magic byte or the codec is unknown.
    #[error("a message has the unknown format {0}")]
    Format(u8),
    /// The compressed messages cannot be read.
    #[error(transparent)]
    Compressed(#[from] CompressionError),
    /// A batch cannot be read.
    #[error(transparent)]
    Batch(#[from] UnreadableBatch),
}

/// A message, borrowed.
struct Message<'a> {
    offset: i64,
    has_append_time: bool,
    codec: Compression,
    timestamp: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

/// Converts a message set to one batch with the same codec. The offsets start at 0. Decompresses at most
/// `limit` bytes.
///
/// # Errors
/// The message set is damaged or too large.
pub fn from_message_set(set: &[u8], limit: usize) -> Result<Bytes, InvalidMessageSet> {
    let mut messages = Messages { rest: set };
    let mut compression = Compression::None;
    let mut unpacked = Vec::new();
    let mut left = limit;
    while let Some(message) = messages.next()? {
        if message.codec != Compression::None {
            compression = message.codec;
        }
        unpacked.push(match message.codec {
            Compression::None => Unpacked::One(message),
            codec => {
                let value = repaired(codec, message.value.unwrap_or_default());
                let set = decompress(codec, &value, left)?;
                left -= set.len();
                Unpacked::Set(set)
            }
        });
    }
    let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
    let mut append = |one: &Message<'_>| batch.append(one.timestamp, one.key, one.value, &[]);
    for part in &unpacked {
        match part {
            Unpacked::One(message) => append(message),
            Unpacked::Set(inner) => {
                let mut inner = Messages { rest: inner };
                while let Some(message) = inner.next()? {
                    if message.codec != Compression::None {
                        return Err(InvalidMessageSet::Format(message.codec.id()));
                    }
                    append(&message);
                }
            }
        }
    }
    Ok(batch.build().map_err(CompressionError::Corrupt)?)
}

/// Replaces each message in a part of a log by a batch with the same offsets. It ends before the first that is
/// incomplete, damaged, or decompresses to more than `limit` bytes. `None` if there is nothing to replace.
#[must_use]
pub fn from_old_log(mut log: &[u8], limit: usize) -> Option<Bytes> {
    if !BatchIter::new(log).any(|it| matches!(it, Err(MalformedBatch::Magic(0 | 1)))) {
        return None;
    }
    let mut batches = Vec::new();
    loop {
        if let Ok(batch) = BatchView::new(log) {
            batches.extend_from_slice(batch.bytes());
            log = &log[batch.size()..];
            continue;
        }
        let mut messages = Messages { rest: log };
        let batch = match messages.next() {
            Ok(Some(message)) => stored_batch(&message, limit),
            Ok(None) | Err(InvalidMessageSet::Incomplete) => return Some(batches.into()),
            Err(_) => None,
        };
        // The reader meets the damage when it comes first.
        let Some(batch) = batch else { return (!batches.is_empty()).then(|| batches.into()) };
        batches.extend_from_slice(&batch);
        log = messages.rest;
    }
}

/// A compressed message has the offset of its last inner one. In v1, the inner offsets are relative (KIP-31), and an
/// append time replaces the inner timestamps (KIP-32).
fn stored_batch(outer: &Message<'_>, limit: usize) -> Option<Bytes> {
    let (set, mut inner);
    let messages = if outer.codec == Compression::None {
        std::slice::from_ref(outer)
    } else {
        set = decompress(outer.codec, &repaired(outer.codec, outer.value?), limit).ok()?;
        inner = Vec::new();
        let mut all = Messages { rest: &set };
        while let Some(message) = all.next().ok()? {
            inner.push(message);
        }
        &inner
    };
    let first = messages.first()?.offset;
    let span = i32::try_from(messages.last()?.offset.checked_sub(first)?).ok()?;
    let base = outer.offset.checked_sub(span.into())?;
    if !messages.is_sorted_by(|one, next| one.offset < next.offset)
        || messages.iter().any(|message| message.codec != Compression::None)
    {
        return None;
    }
    let mut batch = BatchBuilder::new(BatchOptions {
        compression: outer.codec,
        base_offset: Offset(base),
        append_time: outer.has_append_time.then_some(outer.timestamp),
        ..BatchOptions::default()
    });
    for message in messages {
        let offset = Offset(base + (message.offset - first));
        let mut record = RecordView::tombstone(offset, message.timestamp, message.key);
        record.value = message.value;
        batch.append_record(&record);
    }
    batch.build().ok()
}

/// The compressed value of a message, without a fault of old clients.
fn repaired(codec: Compression, value: &[u8]) -> Cow<'_, [u8]> {
    match codec {
        #[cfg(feature = "lz4")]
        Compression::Lz4 => lz4::with_right_checksum(value),
        _ => Cow::Borrowed(value),
    }
}

enum Unpacked<'a> {
    One(Message<'a>),
    Set(Vec<u8>),
}

struct Messages<'a> {
    rest: &'a [u8],
}

impl<'a> Messages<'a> {
    fn next(&mut self) -> Result<Option<Message<'a>>, InvalidMessageSet> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let offset = i64::from_be_bytes(take_array(&mut self.rest)?);
        let size = take_i32(&mut self.rest)?;
        let mut body = take(&mut self.rest, usize::try_from(size).unwrap_or(usize::MAX))?;
        let checksum = take_i32(&mut body)?.cast_unsigned();
        if checksum != crc32(body) {
            return Err(InvalidMessageSet::Checksum);
        }
        let [magic, attributes] = take_array(&mut body)?;
        let timestamp = match magic {
            0 => NO_TIMESTAMP,
            1 => i64::from_be_bytes(take_array(&mut body)?),
            other => return Err(InvalidMessageSet::Format(other)),
        };
        let codec = attributes & CODEC_BITS;
        let codec = Compression::from_id(codec).ok_or(InvalidMessageSet::Format(codec))?;
        let (key, value) = (take_nullable(&mut body)?, take_nullable(&mut body)?);
        let has_append_time = magic > 0 && attributes & APPEND_TIME_BIT != 0;
        Ok(Some(Message { offset, has_append_time, codec, timestamp, key, value }))
    }
}

/// Converts batches to uncompressed messages, from the offset `from` on. Leaves out headers and control
/// records, which old clients do not know. After `limit` bytes the rest is left out.
///
/// # Errors
/// A batch is damaged, or a compressed record is larger than `limit`.
pub fn to_message_set(
    batches: &[u8],
    from: Offset,
    format: MessageFormat,
    limit: usize,
) -> Result<Vec<u8>, InvalidMessageSet> {
    let mut set = Vec::new();
    // The last batch can be incomplete.
    for batch in BatchIter::new(batches).map_while(Result::ok) {
        if batch.is_control() || batch.last_offset() < from {
            continue;
        }
        let mut records = RecordStream::new(&batch, limit)?;
        while set.len() < limit
            && let Some(record) = records.read()?
        {
            if record.offset >= from {
                put_message(&mut set, &record, format);
            }
        }
        if set.len() >= limit {
            break;
        }
    }
    Ok(set)
}

fn put_message(set: &mut Vec<u8>, record: &RecordView<'_>, format: MessageFormat) {
    let start = set.len();
    set.extend_from_slice(&record.offset.0.to_be_bytes());
    // The size and the checksum.
    set.extend_from_slice(&[0; 8]);
    match format {
        MessageFormat::V0 => set.extend_from_slice(&[0, 0]),
        MessageFormat::V1 => {
            set.extend_from_slice(&[1, 0]);
            set.extend_from_slice(&record.timestamp.to_be_bytes());
        }
    }
    for part in [record.key, record.value] {
        let len = part.map_or(-1, |part| i32::try_from(part.len()).unwrap_or(i32::MAX));
        set.extend_from_slice(&len.to_be_bytes());
        set.extend_from_slice(part.unwrap_or_default());
    }
    let size = i32::try_from(set.len() - start - PREFIX_LEN).unwrap_or(i32::MAX);
    set[start + 8..start + PREFIX_LEN].copy_from_slice(&size.to_be_bytes());
    let checksum = crc32(&set[start + PREFIX_LEN + 4..]);
    set[start + PREFIX_LEN..start + PREFIX_LEN + 4].copy_from_slice(&checksum.to_be_bytes());
}

fn take<'a>(rest: &mut &'a [u8], len: usize) -> Result<&'a [u8], InvalidMessageSet> {
    let (taken, left) = rest.split_at_checked(len).ok_or(InvalidMessageSet::Incomplete)?;
    *rest = left;
    Ok(taken)
}

fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], InvalidMessageSet> {
    take(rest, N)?.try_into().map_err(|_| InvalidMessageSet::Incomplete)
}

fn take_i32(rest: &mut &[u8]) -> Result<i32, InvalidMessageSet> {
    Ok(i32::from_be_bytes(take_array(rest)?))
}

fn take_nullable<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, InvalidMessageSet> {
    match take_i32(rest)? {
        -1 => Ok(None),
        len => take(rest, usize::try_from(len).unwrap_or(usize::MAX)).map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RecordIter;
    use std::io::Write as _;

    use crate::compression::compress;

    const LIMIT: usize = 1 << 20;

    fn batch(compression: Compression) -> Vec<u8> {
        let mut batch = BatchBuilder::new(BatchOptions {
            compression,
            base_offset: Offset(10),
            ..BatchOptions::default()
        });
        for (key, value) in [(Some("a"), Some("1")), (None, Some("2")), (Some("c"), None)] {
            batch.append(7, key.map(str::as_bytes), value.map(str::as_bytes), &[]);
        }
        batch.build().unwrap().to_vec()
    }

    /// Timestamp, key and value.
    type Content = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

    fn contents(batch: &[u8]) -> Vec<Content> {
        let batch = BatchIter::new(batch).next().unwrap().unwrap();
        let codec = batch.compression().unwrap();
        let payload = decompress(codec, batch.payload(), LIMIT).unwrap();
        let records = RecordIter::new(&payload, &batch.header()).map(|record| {
            let record = record.unwrap();
            (record.timestamp, record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec))
        });
        records.collect()
    }

    #[test]
    fn an_old_log_keeps_its_offsets_up_to_a_cut_or_a_damage() {
        let mut log = Vec::new();
        for (offset, format) in [(3, MessageFormat::V0), (7, MessageFormat::V1)] {
            put_message(&mut log, &RecordView::tombstone(Offset(offset), 5, Some(b"k")), format);
        }
        let read = |log: &[u8]| {
            let batches = from_old_log(log, LIMIT)?;
            let batches = BatchIter::new(&batches).map(Result::unwrap);
            Some(Vec::from_iter(batches.map(|it| (it.base_offset().0, it.max_timestamp()))))
        };
        assert_eq!(read(&log), Some(vec![(3, NO_TIMESTAMP), (7, 5)]));
        assert_eq!(read(&log[..log.len() - 1]), Some(vec![(3, NO_TIMESTAMP)]));
        log[PREFIX_LEN] ^= 1;
        assert_eq!((read(&log), read(&batch(Compression::None))), (None, None));
    }

    #[test]
    fn records_are_the_same_after_both_conversions() {
        for codec in Compression::ALL {
            let original = batch(codec);
            let set = to_message_set(&original, Offset(0), MessageFormat::V1, LIMIT).unwrap();
            let back = from_message_set(&set, LIMIT).unwrap();
            assert_eq!(contents(&back), contents(&original), "{codec:?}");
            let old = to_message_set(&original, Offset(11), MessageFormat::V0, LIMIT).unwrap();
            assert!(old.starts_with(&11_i64.to_be_bytes()), "earlier records are left out");
            assert_eq!(contents(&from_message_set(&old, LIMIT).unwrap()).len(), 2);
        }
    }

    #[test]
    fn the_wrong_checksum_of_old_clients_is_corrected() {
        let mut frame = Vec::new();
        compress(Compression::Lz4, None, b"text", &mut frame).unwrap();
        assert_eq!(frame[4..6], [0x60, 0x40], "the header of the Java client");
        // kafka-python writes the size of the content, too.
        let info = lz4_flex::frame::FrameInfo::new().content_size(Some(4));
        let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(b"text").unwrap();
        let sized = encoder.finish().unwrap();
        for (mut frame, checksum_at) in [(frame, 6), (sized, 14)] {
            frame[checksum_at] ^= 1;
            assert!(decompress(Compression::Lz4, &frame, LIMIT).is_err());
            let read = decompress(Compression::Lz4, &repaired(Compression::Lz4, &frame), LIMIT);
            assert_eq!(read.unwrap(), b"text");
        }
    }

    #[test]
    fn compressed_messages_keep_their_codec() {
        let inner = to_message_set(&batch(Compression::None), Offset(0), MessageFormat::V0, LIMIT);
        let (inner, mut value) = (inner.unwrap(), Vec::new());
        compress(Compression::Gzip, None, &inner, &mut value).unwrap();
        let mut body = vec![0, Compression::Gzip.id()];
        body.extend_from_slice(&(-1_i32).to_be_bytes());
        body.extend_from_slice(&(value.len() as i32).to_be_bytes());
        body.extend_from_slice(&value);
        let mut set = 12_i64.to_be_bytes().to_vec();
        set.extend_from_slice(&(body.len() as i32 + 4).to_be_bytes());
        set.extend_from_slice(&crc32(&body).to_be_bytes());
        set.extend_from_slice(&body);
        let converted = from_message_set(&set, LIMIT).unwrap();
        let read = BatchIter::new(&converted).next().unwrap().unwrap();
        assert_eq!((read.count(), read.compression()), (3, Some(Compression::Gzip)));
        let (twice, size) = (set.repeat(2), 2 * inner.len());
        assert!(from_message_set(&twice, size).is_ok());
        assert!(from_message_set(&twice, size - 1).is_err(), "the limit is for all messages");
        let last = set.len() - 1;
        set[last] ^= 1;
        assert!(matches!(from_message_set(&set, LIMIT), Err(InvalidMessageSet::Checksum)));
        assert!(matches!(
            from_message_set(&set[..last], LIMIT),
            Err(InvalidMessageSet::Incomplete)
        ));
    }
}

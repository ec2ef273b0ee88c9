//! Reads and rebuilds a batch one record at a time, so that the memory does not grow with what the batch expands to.

use std::io;

use bytes::Bytes;

use crate::builder::{BatchBuilder, BatchOptions};
use crate::compression::{Compression, CompressionError, Compressor, Decompressor};
use crate::header::{BATCH_OVERHEAD, BatchHeader, BatchView};
use crate::record::{MalformedRecord, RecordIter, RecordView};
use crate::varint;

/// How much is decompressed, or collected for the codec, at a time.
const STEP_BYTES: usize = 32 << 10;
/// The longest encoding of a record's length.
const LENGTH_BYTES_MAX: usize = 5;

/// Why the records of a batch are unknown.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnreadableBatch {
    /// The batch is damaged.
    #[error("the batch cannot be read: {0}")]
    Damaged(String),
    /// A compressed record has more bytes than the reader allows.
    #[error("a compressed record has {0} bytes, which is too much for the memory of this broker")]
    RecordTooLarge(usize),
}

impl UnreadableBatch {
    pub(crate) fn damaged(why: impl ToString) -> Self {
        Self::Damaged(why.to_string())
    }
}

/// The records of a batch with any codec.
#[derive(Debug)]
pub struct RecordStream<'a>(Source<'a>);

#[derive(Debug)]
enum Source<'a> {
    Plain(RecordIter<'a>),
    Compressed(Window<'a>),
}

/// The decompressed bytes around the current record.
#[derive(Debug)]
struct Window<'a> {
    stream: Decompressor<'a>,
    /// Its count is that of the records that are left.
    header: BatchHeader,
    bytes: Vec<u8>,
    start: usize,
    record_bytes_max: usize,
}

impl<'a> RecordStream<'a> {
    /// Does not verify the checksum.
    ///
    /// # Errors
    /// The codec is unknown, or cannot begin.
    pub fn new(batch: &BatchView<'a>, record_bytes_max: usize) -> Result<Self, UnreadableBatch> {
        let header = batch.header();
        let codec = batch.compression();
        Ok(Self(match codec.ok_or_else(|| UnreadableBatch::damaged("its codec is unknown"))? {
            codec if codec != Compression::None && header.count > 0 => {
                let stream = Decompressor::new(codec, batch.payload(), usize::MAX);
                let stream = stream.map_err(UnreadableBatch::damaged)?;
                let bytes = Vec::new();
                Source::Compressed(Window { stream, header, bytes, start: 0, record_bytes_max })
            }
            _ => Source::Plain(RecordIter::new(batch.payload(), &header)),
        }))
    }

    /// The next record; `None` at the end.
    ///
    /// # Errors
    /// See [`UnreadableBatch`].
    #[inline]
    pub fn read(&mut self) -> Result<Option<RecordView<'_>>, UnreadableBatch> {
        let record = match &mut self.0 {
            Source::Plain(records) => records.next(),
            Source::Compressed(window) if window.header.count <= 0 => None,
            Source::Compressed(window) => {
                let (len, header) = (window.load_record()?, window.header);
                (window.start, window.header.count) = (window.start + len, header.count - 1);
                RecordIter::new(&window.bytes[window.start - len..window.start], &header).next()
            }
        };
        record.transpose().map_err(UnreadableBatch::damaged)
    }
}

impl Window<'_> {
    /// Decompresses the next record. Returns its size, with its length field.
    fn load_record(&mut self) -> Result<usize, UnreadableBatch> {
        let malformed = || UnreadableBatch::damaged(MalformedRecord);
        self.load(LENGTH_BYTES_MAX).map_err(UnreadableBatch::damaged)?;
        let mut rest = self.bytes[self.start..].iter();
        let body = varint::read_i32(|| rest.next().copied().ok_or_else(malformed))?;
        let body = body.and_then(|len| usize::try_from(len).ok()).ok_or_else(malformed)?;
        if body > self.record_bytes_max {
            return Err(UnreadableBatch::RecordTooLarge(body));
        }
        let len = self.bytes.len() - self.start - rest.len() + body;
        self.load(len).map_err(UnreadableBatch::damaged)?;
        if self.bytes.len() - self.start < len { Err(malformed()) } else { Ok(len) }
    }

    /// Decompresses until `len` bytes follow the start, or the payload ends.
    fn load(&mut self, len: usize) -> Result<(), CompressionError> {
        while self.bytes.len() - self.start < len {
            self.bytes.drain(..std::mem::take(&mut self.start));
            let filled = self.bytes.len();
            self.bytes.resize(filled + STEP_BYTES, 0);
            let read = self.stream.read(&mut self.bytes[filled..])?;
            self.bytes.truncate(filled + read);
            if read == 0 {
                break;
            }
        }
        Ok(())
    }
}

/// Builds a batch from records of another one, and compresses them as they come.
#[derive(Debug)]
pub struct Rebuilder {
    builder: BatchBuilder,
    options: BatchOptions,
    /// Most batches are small, and are compressed at the end.
    compressor: Option<Compressor>,
}

impl Rebuilder {
    /// An empty batch.
    #[must_use]
    pub fn new(options: BatchOptions) -> Self {
        Self { builder: BatchBuilder::new(options), options, compressor: None }
    }

    /// For the fields of the header.
    pub fn builder(&mut self) -> &mut BatchBuilder {
        &mut self.builder
    }

    /// See [`BatchBuilder::append_record`].
    ///
    /// # Errors
    /// The codec fails.
    pub fn append(&mut self, record: &RecordView<'_>) -> io::Result<()> {
        self.builder.append_record(record);
        let BatchOptions { compression, level, .. } = self.options;
        if compression == Compression::None || self.builder.size_uncompressed() < 8 * STEP_BYTES {
            return Ok(());
        }
        let compressor = match &mut self.compressor {
            Some(compressor) => compressor,
            none => none.insert(Compressor::new(compression, level, vec![0; BATCH_OVERHEAD])?),
        };
        self.builder.drain_into(compressor)
    }

    /// Encodes the batch.
    ///
    /// # Errors
    /// The codec fails.
    pub fn build(mut self) -> io::Result<Bytes> {
        let Some(mut compressor) = self.compressor else { return self.builder.build() };
        self.builder.drain_into(&mut compressor)?;
        Ok(self.builder.seal(compressor.finish()?))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::compression::decompress;

    fn batch(compression: Compression, lens: &[usize]) -> Bytes {
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
        for (index, len) in lens.iter().enumerate() {
            builder.append(index as i64, Some(b"key"), Some(&vec![index as u8; *len]), &[]);
        }
        builder.build().unwrap()
    }

    fn plain(batch: &[u8]) -> Vec<u8> {
        let view = BatchView::new(batch).unwrap();
        assert!(view.is_intact());
        decompress(view.compression().unwrap(), view.payload(), usize::MAX).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]
        #[test]
        fn a_streamed_copy_has_the_same_records(
            lens in prop::collection::vec(prop_oneof![0..40usize, 30_000..150_000usize], 1..9),
        ) {
            for codec in Compression::ALL {
                let original = batch(codec, &lens);
                let view = BatchView::new(&original).unwrap();
                let mut records = RecordStream::new(&view, 200_000).unwrap();
                let mut copy = Rebuilder::new(BatchOptions::like(&view));
                while let Some(record) = records.read().unwrap() {
                    copy.append(&record).unwrap();
                }
                prop_assert!(plain(&copy.build().unwrap()) == plain(&original));
            }
        }
    }

    #[test]
    fn only_one_record_is_in_memory() {
        let many = batch(Compression::Zstd, &[100_000; 100]);
        let mut records = RecordStream::new(&BatchView::new(&many).unwrap(), 101_000).unwrap();
        while records.read().unwrap().is_some() {}
        let Source::Compressed(window) = records.0 else { panic!("it has a codec") };
        assert!(window.bytes.capacity() < 400_000, "{}", window.bytes.capacity());

        let mut records = RecordStream::new(&BatchView::new(&many).unwrap(), 99_000).unwrap();
        assert!(matches!(records.read(), Err(UnreadableBatch::RecordTooLarge(_))));
    }
}

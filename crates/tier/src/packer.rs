//! Turns a local segment into its objects.
//!
//! Every batch is checked on its way out. The offset index and the time index are built from these
//! batches, so damage on the leader's disk never reaches the store (KAFKA-15401).

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use kalda_model::{LeaderEpoch, Offset};
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_records::{BatchView, MalformedBatch, NO_TIMESTAMP};
use kalda_storage::checkpoint::write_epochs;
use kalda_storage::{AbortedTxn, OffsetEntry, TimeEntry};

use crate::block::is_within;
use crate::layout::{IndexKind, Objects};
use crate::manifest::{CHUNK_BYTES_MAX, Manifest, compress};
use crate::segment::{Author, Segment};

/// The distance of index entries. It is fixed, so that a repeated upload has the same bytes.
const INDEX_INTERVAL_BYTES: u64 = 4096;

/// The settings of the plugin that concern the content of objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Packing {
    /// `chunk.size`, at least 1.
    pub chunk_bytes: u64,
    /// `compression.enabled`.
    pub compresses: bool,
    /// `compression.heuristic.enabled`: a segment whose first batch is compressed stays as it is.
    pub skips_compressed: bool,
}

impl Packing {
    /// The largest `chunk.size` with compression.
    pub const CHUNK_BYTES_MAX: u64 = CHUNK_BYTES_MAX;
}

impl Default for Packing {
    fn default() -> Self {
        Self { chunk_bytes: 4 << 20, compresses: false, skips_compressed: false }
    }
}

/// A batch of the local segment is not what the log says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damaged {
    /// Its position in the file.
    pub position: u64,
    /// The first offset that cannot be read.
    pub offset: Offset,
    /// What is wrong.
    pub reason: String,
}

/// The state of one upload.
#[derive(Debug)]
pub struct Packer {
    segment: Segment,
    packing: Packing,
    /// The beginning of a batch whose end has not come yet.
    unchecked: Vec<u8>,
    /// The position and the lowest offset of the next batch.
    position: u64,
    next: Offset,
    indexed_position: u64,
    /// The largest timestamp so far, and the last one in the time index.
    newest: TimeEntry,
    indexed_timestamp: i64,
    offset_index: Vec<u8>,
    time_index: Vec<u8>,
    /// With compression: the bytes of an incomplete chunk, and the ends of the complete ones.
    unpacked: Vec<u8>,
    packed_ends: Vec<u64>,
}

/// The indexes that only the log knows, as in [`kalda_storage::SegmentCopy`].
#[derive(Clone, Copy, Debug)]
pub struct Ending<'a> {
    /// The leader epochs up to the end of the segment.
    pub epochs: &'a [(LeaderEpoch, Offset)],
    /// The transactions whose abort markers it contains.
    pub aborted: &'a [AbortedTxn],
    /// The snapshot of the producers at its end.
    pub snapshot: &'a [u8],
}

/// The objects of a segment besides its log, in the order in which they are written.
pub type Packed = Vec<(String, Bytes)>;

impl Packer {
    /// Begins with the first byte of `segment`.
    #[must_use]
    pub fn new(segment: Segment, packing: Packing) -> Self {
        Self {
            next: segment.start,
            segment,
            packing,
            unchecked: Vec::new(),
            position: 0,
            indexed_position: 0,
            newest: TimeEntry { timestamp: NO_TIMESTAMP, relative_offset: 0 },
            indexed_timestamp: NO_TIMESTAMP,
            offset_index: Vec::new(),
            time_index: Vec::new(),
            unpacked: Vec::new(),
            packed_ends: Vec::new(),
        }
    }

    /// Takes the next bytes of the log file, and returns the next bytes of its object.
    ///
    /// # Errors
    /// A batch is damaged, or the file ends within one.
    pub fn add(&mut self, bytes: Bytes) -> Result<Bytes, Damaged> {
        let is_first = self.position == 0 && self.unchecked.is_empty();
        if is_first && self.packing.skips_compressed {
            let first = kalda_records::BatchHeader::peek(&bytes);
            self.packing.compresses &= first.is_ok_and(|header| header.attributes & 7 == 0);
        }
        self.check(&bytes)?;
        let is_last = self.position + self.unchecked.len() as u64 >= u64::from(self.segment.size);
        if is_last && !self.unchecked.is_empty() {
            return Err(self.damaged("the file ends within the batch"));
        }
        if !self.packing.compresses {
            return Ok(bytes);
        }
        self.unpacked.extend_from_slice(&bytes);
        let (chunk_bytes, all) = (self.packing.chunk_bytes as usize, self.unpacked.len());
        let complete = if is_last { all } else { all - all % chunk_bytes };
        let mut out = BytesMut::new();
        for chunk in self.unpacked[..complete].chunks(chunk_bytes) {
            let packed = compress(chunk);
            self.packed_ends.push(self.packed_ends.last().unwrap_or(&0) + packed.len() as u64);
            out.extend_from_slice(&packed);
        }
        self.unpacked.drain(..complete);
        Ok(out.freeze())
    }

    /// The other objects, after the last byte of the log file.
    #[must_use]
    pub fn finish(
        mut self,
        ending: Ending<'_>,
        objects: &Objects,
        partition: &TopicIdPartition,
        author: Author,
    ) -> Packed {
        self.index_time();
        let aborted: Vec<u8> = ending.aborted.iter().flat_map(|txn| txn.encode()).collect();
        let indexes = [
            Some(self.offset_index),
            Some(self.time_index),
            Some(ending.snapshot.to_vec()),
            Some(write_epochs(ending.epochs).into_bytes()),
            (!aborted.is_empty()).then_some(aborted),
        ];
        let Some(manifest_key) = objects.manifest() else {
            let files = IndexKind::ALL.into_iter().zip(indexes);
            return files
                .filter_map(|(kind, it)| Some((objects.index(kind), it?.into())))
                .collect();
        };
        let mut joined = Vec::new();
        let mut join = |index: Vec<u8>| -> Range<u64> {
            joined.extend_from_slice(&index);
            (joined.len() - index.len()) as u64..joined.len() as u64
        };
        let manifest = Manifest {
            size: self.segment.size.into(),
            chunk_bytes: self.packing.chunk_bytes,
            packed_ends: self.packing.compresses.then_some(self.packed_ends),
            indexes: indexes.map(|index| index.map(&mut join)),
        };
        vec![
            (objects.index(IndexKind::Offset), joined.into()),
            (manifest_key, manifest.encode(partition, &self.segment, author)),
        ]
    }

    /// Only a batch that continues in the next bytes is copied.
    fn check(&mut self, mut bytes: &[u8]) -> Result<(), Damaged> {
        while !bytes.is_empty() || !self.unchecked.is_empty() {
            let mut begun = std::mem::take(&mut self.unchecked);
            match BatchView::new(if begun.is_empty() { bytes } else { &begun }) {
                Ok(batch) => {
                    self.on_batch(&batch)?;
                    if begun.is_empty() {
                        bytes = &bytes[batch.size()..];
                    }
                }
                Err(MalformedBatch::Incomplete { needed }) => {
                    if self.position + needed as u64 > u64::from(self.segment.size) {
                        return Err(self.damaged("the file ends within the batch"));
                    }
                    let (more, rest) = bytes.split_at((needed - begun.len()).min(bytes.len()));
                    begun.extend_from_slice(more);
                    (self.unchecked, bytes) = (begun, rest);
                    if self.unchecked.len() < needed {
                        break;
                    }
                }
                Err(error) => return Err(self.damaged(&error.to_string())),
            }
        }
        Ok(())
    }

    fn on_batch(&mut self, batch: &BatchView<'_>) -> Result<(), Damaged> {
        if !batch.is_intact() {
            return Err(self.damaged("the checksum does not match"));
        }
        // The checksum does not cover the base offset.
        if !is_within(batch, &(self.next..self.segment.end)) {
            return Err(self.damaged("its offsets are out of order"));
        }
        let relative_offset = (batch.last_offset().0 - self.segment.start.0) as i32;
        if batch.count() > 0 && batch.max_timestamp() > self.newest.timestamp {
            self.newest = TimeEntry { timestamp: batch.max_timestamp(), relative_offset };
        }
        if self.position - self.indexed_position > INDEX_INTERVAL_BYTES {
            let entry = OffsetEntry { relative_offset, position: self.position as i32 };
            self.offset_index.extend_from_slice(&entry.encode());
            self.indexed_position = self.position;
            self.index_time();
        }
        self.position += batch.size() as u64;
        self.next = batch.next_offset();
        Ok(())
    }

    fn index_time(&mut self) {
        if self.newest.timestamp > self.indexed_timestamp {
            self.time_index.extend_from_slice(&self.newest.encode());
            self.indexed_timestamp = self.newest.timestamp;
        }
    }

    fn damaged(&self, reason: &str) -> Damaged {
        Damaged { position: self.position, offset: self.next, reason: reason.to_owned() }
    }
}

//! The manifest of Aiven's plugin, version 1: where the chunks and the indexes of a segment are.
//!
//! The format is that of `SegmentManifestV1` and `ChunkSizesBinaryCodec` in
//! <https://github.com/Aiven-Open/tiered-storage-for-apache-kafka>. A manifest comes from the store, so
//! nothing in it is trusted.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::{Buf as _, BufMut as _, Bytes};
use kalda_model::WallMs;
use kalda_protocol::stored::remote_log::{
    RemoteLogSegmentId, RemoteLogSegmentMetadataRecord, SegmentLeaderEpoch, TopicIdPartition,
};
use serde_json::{Map, Value, json};

use crate::layout::{IndexKind, Named};
use crate::segment::{Author, Segment, State};

/// The largest compressed chunk that a reader unpacks.
pub(crate) const CHUNK_BYTES_MAX: u64 = 64 << 20;
/// More than a Zstandard frame adds to a small chunk. To a large one it adds less than its size.
const FRAME_BYTES_MAX: u64 = 1024;
/// The plugin's limit for the list of chunk sizes.
const SIZES_BYTES_MAX: usize = 10 << 20;

/// Why an object cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

/// How one segment is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Manifest {
    /// The size of the log file.
    pub(crate) size: u64,
    /// The number of its bytes in one chunk.
    pub(crate) chunk_bytes: u64,
    /// With compression: where each chunk ends in the object.
    pub(crate) packed_ends: Option<Vec<u64>>,
    /// The places of the indexes in their object, by [`IndexKind`].
    pub(crate) indexes: [Option<Range<u64>>; 5],
}

impl Manifest {
    /// Decodes the manifest of `segment`.
    ///
    /// # Errors
    /// It is damaged, belongs to another segment, or describes encrypted objects.
    pub fn decode(text: &[u8], segment: &Segment) -> Result<Self, Unreadable> {
        let json: Value = serde_json::from_slice(text)
            .map_err(|error| Unreadable(format!("the manifest is not JSON: {error}")))?;
        if !json["encryption"].is_null() {
            return Err(Unreadable("it is encrypted, and Kalda cannot decrypt it".to_owned()));
        }
        let manifest = Self::of_json(&json).filter(|it| it.size == u64::from(segment.size));
        manifest.ok_or_else(|| Unreadable("the manifest does not describe it".to_owned()))
    }

    /// The complete segment that the manifest with this name describes, and when it was written.
    ///
    /// # Errors
    /// It is damaged, or lacks the metadata of the segment.
    pub fn segment(text: &[u8], named: &Named) -> Result<(Segment, WallMs), Unreadable> {
        let read = || {
            let json: Value = serde_json::from_slice(text).ok()?;
            let (manifest, about) = (Self::of_json(&json)?, &json["remoteLogSegmentMetadata"]);
            let epochs = about["segmentLeaderEpochs"].as_object()?.iter().map(|(epoch, offset)| {
                Some(SegmentLeaderEpoch {
                    leader_epoch: epoch.parse().ok()?,
                    offset: offset.as_i64()?,
                })
            });
            let topic_id_partition = named.partition.clone();
            let segment = Segment::of_record(&RemoteLogSegmentMetadataRecord {
                remote_log_segment_id: RemoteLogSegmentId { topic_id_partition, id: named.id },
                start_offset: about["startOffset"].as_i64().filter(|it| *it == named.start.0)?,
                end_offset: about["endOffset"].as_i64()?,
                max_timestamp_ms: about["maxTimestampMs"].as_i64()?,
                segment_leader_epochs: epochs.collect::<Option<_>>()?,
                segment_size_in_bytes: manifest.size.try_into().ok()?,
                remote_log_segment_state: State::CopyFinished as i8,
                txn_index_empty: manifest
                    .index(IndexKind::Transaction)
                    .is_none_or(|it| it.is_empty()),
                ..RemoteLogSegmentMetadataRecord::default()
            })?;
            Some((segment, WallMs(about["eventTimestampMs"].as_i64()?)))
        };
        let found =
            read().ok_or_else(|| Unreadable("the manifest does not describe it".to_owned()))?;
        Self::decode(text, &found.0).map(|_| found)
    }

    fn of_json(json: &Value) -> Option<Self> {
        let chunks = &json["chunkIndex"];
        let size = chunks["originalFileSize"].as_u64()?;
        let chunk_bytes = chunks["originalChunkSize"].as_u64().filter(|bytes| *bytes > 0)?;
        let packed_ends = match json["compression"].as_bool()? {
            false => None,
            true => {
                let plain = Some(chunk_bytes.min(size)).filter(|it| *it <= CHUNK_BYTES_MAX)?;
                let text = chunks["transformedChunks"].as_str()?;
                let ends = decode_ends(text, 2 * plain + FRAME_BYTES_MAX)?;
                (ends.len() as u64 == size.div_ceil(chunk_bytes)).then_some(Some(ends))?
            }
        };
        let place = |kind: IndexKind| {
            let index = &json["segmentIndexes"][kind.names().0];
            let position = index["position"].as_u64()?;
            Some(position..position.checked_add(index["size"].as_u64()?)?)
        };
        let indexes = IndexKind::ALL.map(place);
        let is_whole = json["version"] == "1" && indexes[..4].iter().all(Option::is_some);
        is_whole.then_some(Self { size, chunk_bytes, packed_ends, indexes })
    }

    /// The JSON text.
    pub(crate) fn encode(
        &self,
        partition: &TopicIdPartition,
        segment: &Segment,
        author: Author,
    ) -> Bytes {
        let mut chunks =
            json!({ "originalChunkSize": self.chunk_bytes, "originalFileSize": self.size });
        match &self.packed_ends {
            Some(ends) => {
                chunks["type"] = "variable".into();
                chunks["transformedChunks"] = encode_ends(ends).into();
            }
            None => {
                let before_last = self.size.saturating_sub(1) / self.chunk_bytes * self.chunk_bytes;
                chunks["type"] = "fixed".into();
                chunks["transformedChunkSize"] = self.chunk_bytes.into();
                chunks["finalTransformedChunkSize"] = (self.size - before_last).into();
            }
        }
        let indexes = IndexKind::ALL.iter().map(|kind| {
            let place = self.index(*kind);
            let place = place.map(|it| json!({ "position": it.start, "size": it.end - it.start }));
            (kind.names().0.to_owned(), place.into())
        });
        let epochs = segment.epochs().map(|(epoch, it)| (epoch.to_string(), it.start.0.into()));
        let manifest = json!({
            "version": "1",
            "chunkIndex": chunks,
            "segmentIndexes": indexes.collect::<Map<_, _>>(),
            "compression": self.packed_ends.is_some(),
            "remoteLogSegmentMetadata": {
                "remoteLogSegmentId": {
                    "topicIdPartition": {
                        "topicId": partition.id.to_string(),
                        "topicPartition": { "topic": partition.name, "partition": partition.partition },
                    },
                    "id": segment.id.to_string(),
                },
                "startOffset": segment.start.0,
                "endOffset": segment.end.0 - 1,
                "maxTimestampMs": segment.newest_ms.0,
                "brokerId": author.broker.0,
                "eventTimestampMs": author.now_ms.0,
                "segmentLeaderEpochs": epochs.collect::<Map<_, _>>(),
            },
        });
        manifest.to_string().into()
    }

    /// The place of an index in its object. It may be empty.
    #[must_use]
    pub fn index(&self, kind: IndexKind) -> Option<Range<u64>> {
        self.indexes[kind as usize].clone()
    }

    /// The part of the object that contains these bytes of the log file.
    #[must_use]
    pub fn stored(&self, wanted: &Range<u64>) -> Range<u64> {
        let Some(ends) = &self.packed_ends else { return wanted.clone() };
        let chunks = self.chunks_of(wanted);
        start_of(ends, chunks.start)..start_of(ends, chunks.end)
    }

    /// The wanted bytes of the log file, from the part that [`Manifest::stored`] names.
    ///
    /// # Errors
    /// A chunk is damaged.
    pub fn unpack(&self, mut stored: Bytes, wanted: &Range<u64>) -> Result<Bytes, Unreadable> {
        let Some(ends) = &self.packed_ends else { return Ok(stored) };
        let mut plain = Vec::with_capacity((wanted.end - wanted.start) as usize);
        for chunk in self.chunks_of(wanted) {
            let damaged = || Unreadable(format!("its chunk {chunk} cannot be decompressed"));
            let packed_len = (ends[chunk] - start_of(ends, chunk)) as usize;
            let packed = (packed_len <= stored.len()).then(|| stored.split_to(packed_len));
            let start = chunk as u64 * self.chunk_bytes;
            let len = self.chunk_bytes.min(self.size - start);
            let bytes = packed.and_then(|it| zstd::bulk::decompress(&it, len as usize).ok());
            let bytes = bytes.filter(|bytes| bytes.len() as u64 == len).ok_or_else(damaged)?;
            let part =
                wanted.start.saturating_sub(start) as usize..len.min(wanted.end - start) as usize;
            plain.extend_from_slice(&bytes[part]);
        }
        Ok(plain.into())
    }

    fn chunks_of(&self, wanted: &Range<u64>) -> Range<usize> {
        (wanted.start / self.chunk_bytes) as usize..wanted.end.div_ceil(self.chunk_bytes) as usize
    }
}

fn start_of(ends: &[u64], chunk: usize) -> u64 {
    chunk.checked_sub(1).map_or(0, |before| ends[before])
}

/// The sizes are a count, a base, a width, each size but the last as its distance from the base, and the
/// last size. A single size has no base and no width.
fn decode_ends(text: &str, packed_max: u64) -> Option<Vec<u64>> {
    let bytes = zstd::bulk::decompress(&BASE64.decode(text).ok()?, SIZES_BYTES_MAX).ok()?;
    let mut rest = &bytes[..];
    let count = rest.try_get_u32().ok()?;
    let (mut ends, mut end) = (Vec::new(), 0);
    if count > 1 {
        let base = u64::from(rest.try_get_u32().ok()?);
        let width = usize::from(rest.try_get_u8().ok().filter(|width| (1..=4).contains(width))?);
        for _ in 1..count {
            end += base + rest.try_get_uint(width).ok()?;
            ends.push(end);
        }
    }
    if count > 0 {
        ends.push(end + u64::from(rest.try_get_u32().ok()?));
    }
    let is_possible = |chunk| (1..=packed_max).contains(&(ends[chunk] - start_of(&ends, chunk)));
    (0..ends.len()).all(is_possible).then_some(ends)
}

fn encode_ends(ends: &[u64]) -> String {
    let sizes: Vec<u64> =
        (0..ends.len()).map(|chunk| ends[chunk] - start_of(ends, chunk)).collect();
    let mut bytes = Vec::new();
    bytes.put_u32(sizes.len() as u32);
    if let Some((last, others)) = sizes.split_last() {
        if let (Some(base), Some(largest)) = (others.iter().min(), others.iter().max()) {
            let width = (largest - base).max(1).ilog2() as usize / 8 + 1;
            bytes.put_u32(*base as u32);
            bytes.put_u8(width as u8);
            others.iter().for_each(|size| bytes.put_uint(size - base, width));
        }
        bytes.put_u32(*last as u32);
    }
    BASE64.encode(compress(&bytes))
}

/// One frame with the size of its content, which the plugin needs.
pub(crate) fn compress(bytes: &[u8]) -> Vec<u8> {
    zstd::bulk::compress(bytes, 0).expect("the buffer has the largest possible size")
}

//! The names of a segment's objects.
//!
//! Aiven's plugin defines them in `ObjectKeyFactory`
//! (<https://github.com/Aiven-Open/tiered-storage-for-apache-kafka>), and Kafka's `LocalTieredStorage` in
//! `RemoteLogSegmentFileset`.

use bytes::{BufMut as _, Bytes, BytesMut};
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_protocol::wire::{read_uvarint, take, write_uvarint};

use crate::segment::Segment;

/// How segments are stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Layout {
    /// The log, all indexes in one object, and a manifest.
    Plugin(PluginLayout),
    /// The log and each index as a file of its own.
    Files,
}

/// The settings of the plugin that concern names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PluginLayout {
    /// `key.prefix`.
    pub prefix: String,
    /// `custom.metadata.fields.include`, sorted.
    pub custom_fields: Vec<CustomField>,
}

/// What the plugin can note in the record of a segment. The number is the tag.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CustomField {
    /// The size of all objects.
    RemoteSize = 0,
    /// The prefix at the time of the copy.
    ObjectPrefix = 1,
    /// The key without prefix and suffix.
    ObjectKey = 2,
}

/// The indexes of a segment, in the order in which the plugin joins them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IndexKind {
    /// From offsets to positions.
    Offset,
    /// From timestamps to offsets.
    Timestamp,
    /// The producers at the end of the segment.
    ProducerSnapshot,
    /// The leader epochs of the log, up to the end of the segment.
    LeaderEpoch,
    /// The aborted transactions. It may be missing.
    Transaction,
}

impl IndexKind {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::Offset,
        Self::Timestamp,
        Self::ProducerSnapshot,
        Self::LeaderEpoch,
        Self::Transaction,
    ];

    /// The name in a manifest, and the suffix of the file.
    pub(crate) fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Offset => ("offset", "index"),
            Self::Timestamp => ("timestamp", "timeindex"),
            Self::ProducerSnapshot => ("producerSnapshot", "snapshot"),
            Self::LeaderEpoch => ("leaderEpoch", "leader_epoch_checkpoint"),
            Self::Transaction => ("transaction", "txnindex"),
        }
    }
}

/// The keys of one segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Objects {
    stem: String,
    has_manifest: bool,
}

impl Layout {
    /// The keys of a segment. Those that its record notes win, so a changed prefix loses nothing.
    #[must_use]
    pub fn objects(&self, partition: &TopicIdPartition, segment: &Segment) -> Objects {
        let TopicIdPartition { name, id, partition: index } = partition;
        let Self::Plugin(plugin) = self else {
            let stem = format!("kafka-tiered-storage/{name}-{index}-{id}/{}", file_stem(segment));
            return Objects { stem, has_manifest: false };
        };
        let noted = |field| noted_text(segment.custom()?.clone(), field);
        let prefix = noted(CustomField::ObjectPrefix).unwrap_or_else(|| plugin.prefix.clone());
        let key = noted(CustomField::ObjectKey).unwrap_or_else(|| main_key(partition, segment));
        Objects { stem: prefix + &key, has_manifest: true }
    }

    /// The note for the record that finishes a copy: tagged fields (`SegmentCustomMetadataSerde`).
    #[must_use]
    pub fn custom(
        &self,
        partition: &TopicIdPartition,
        segment: &Segment,
        stored_bytes: u64,
    ) -> Option<Bytes> {
        let Self::Plugin(plugin) = self else { return None };
        let mut out = BytesMut::new();
        write_uvarint(plugin.custom_fields.len() as u32, &mut out);
        for field in &plugin.custom_fields {
            let value = match field {
                CustomField::RemoteSize => varlong(stored_bytes),
                CustomField::ObjectPrefix => compact(&plugin.prefix),
                CustomField::ObjectKey => compact(&main_key(partition, segment)),
            };
            write_uvarint(*field as u32, &mut out);
            write_uvarint(value.len() as u32, &mut out);
            out.put_slice(&value);
        }
        (!plugin.custom_fields.is_empty()).then(|| out.freeze())
    }
}

impl Objects {
    /// The records.
    #[must_use]
    pub fn log(&self) -> String {
        format!("{}.log", self.stem)
    }

    /// The manifest, if the layout has one.
    #[must_use]
    pub fn manifest(&self) -> Option<String> {
        self.has_manifest.then(|| format!("{}.rsm-manifest", self.stem))
    }

    /// The object that contains an index.
    #[must_use]
    pub fn index(&self, kind: IndexKind) -> String {
        format!("{}.{}", self.stem, if self.has_manifest { "indexes" } else { kind.names().1 })
    }

    /// All keys that the segment can have.
    #[must_use]
    pub fn all(&self) -> Vec<String> {
        let mut keys = vec![self.log()];
        keys.extend(IndexKind::ALL.map(|kind| self.index(kind)));
        keys.dedup();
        keys.extend(self.manifest());
        keys
    }
}

fn file_stem(segment: &Segment) -> String {
    format!("{:020}-{}", segment.start.0, segment.id)
}

fn main_key(partition: &TopicIdPartition, segment: &Segment) -> String {
    let TopicIdPartition { name, id, partition } = partition;
    format!("{name}-{id}/{partition}/{}", file_stem(segment))
}

fn noted_text(mut fields: Bytes, wanted: CustomField) -> Option<String> {
    for _ in 0..read_uvarint(&mut fields).ok()? {
        let tag = read_uvarint(&mut fields).ok()?;
        let size = read_uvarint(&mut fields).ok()?;
        let mut value = take(&mut fields, size as usize).ok()?;
        if tag == wanted as u32 {
            read_uvarint(&mut value).ok()?;
            return String::from_utf8(value.to_vec()).ok();
        }
    }
    None
}

fn compact(text: &str) -> BytesMut {
    let mut out = BytesMut::new();
    write_uvarint(text.len() as u32 + 1, &mut out);
    out.put_slice(text.as_bytes());
    out
}

/// Kafka's signed variable-length number, of a value that is not negative.
fn varlong(value: u64) -> BytesMut {
    let (mut out, mut rest) = (BytesMut::new(), value << 1);
    while rest >= 0x80 {
        out.put_u8(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
    out
}

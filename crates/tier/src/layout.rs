//! The names of a segment's objects.
//!
//! Aiven's plugin defines them in `ObjectKeyFactory`
//! (<https://github.com/Aiven-Open/tiered-storage-for-apache-kafka>), and Kafka's `LocalTieredStorage` in
//! `RemoteLogSegmentFileset`.

use bytes::{BufMut as _, Bytes, BytesMut};
use kalda_model::{Offset, TopicId, Uuid};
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

/// What the key of a segment's object says.
#[derive(Clone, PartialEq, Debug)]
pub struct Named {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The base offset.
    pub start: Offset,
    /// The id of the attempt.
    pub id: Uuid,
    /// The keys of that attempt.
    pub objects: Objects,
}

impl Layout {
    /// The beginning of all keys.
    #[must_use]
    pub fn prefix(&self) -> &str {
        match self {
            Self::Plugin(plugin) => &plugin.prefix,
            Self::Files => "",
        }
    }

    /// The key of the [`Mark`](crate::Mark).
    #[must_use]
    pub fn mark(&self) -> String {
        self.own("owner.json")
    }

    /// The key of the mark as the last claim has written it. No renewal writes there.
    #[must_use]
    pub fn claim(&self) -> String {
        self.own("claim.json")
    }

    /// The key of the object that proves that the mark has had this id.
    #[must_use]
    pub fn receipt(&self, mark_id: &str) -> String {
        self.own(&format!("receipt-{mark_id}.json"))
    }

    /// If this is the key of the mark of a longer prefix: what that prefix adds to this one.
    #[must_use]
    pub fn neighbour_at<'a>(&self, key: &'a str) -> Option<&'a str> {
        let mark = self.mark();
        let rest = key.strip_prefix(self.prefix())?.strip_suffix(&mark[self.prefix().len()..])?;
        (!rest.is_empty()).then_some(rest)
    }

    /// The key of an object that exists while the store has records that a start from a snapshot has undone.
    #[must_use]
    pub fn undone(&self) -> String {
        self.own("undone")
    }

    /// The folder with an object that was written when an operator last kept a snapshot.
    #[must_use]
    pub fn kept_snapshot(&self) -> String {
        self.own("snapshot")
    }

    /// The folder with the [`Index`](crate::diskless::Index) of each partition of a diskless topic.
    #[must_use]
    pub fn indexes(&self, topic: TopicId) -> String {
        self.own(&format!("indexes/{topic}"))
    }

    /// The key of a topic's [`Description`](crate::Description).
    #[must_use]
    pub fn description(&self, topic: TopicId) -> String {
        self.own(&format!("topics/{topic}.json"))
    }

    /// The topic whose description has this key.
    #[must_use]
    pub fn described_at(&self, key: &str) -> Option<TopicId> {
        key.strip_prefix(&self.own("topics/"))?.strip_suffix(".json")?.parse().ok()
    }

    /// The key of a partition's log start offset. Segments below it wait for their deletion.
    #[must_use]
    pub fn log_start(&self, (topic, index): (TopicId, i32)) -> String {
        self.own(&format!("starts/{topic}/{index}"))
    }

    /// The folder with the conversions of a diskless partition.
    #[must_use]
    pub fn conversions(&self, (topic, index): (TopicId, i32)) -> String {
        self.own(&format!("conversions/{topic}/{index}"))
    }

    /// The key of the highest offset up to which a conversion has brought a diskless partition to the disks.
    #[must_use]
    pub fn converted_end(&self, (topic, index): (TopicId, i32)) -> String {
        format!("{}/{index}", self.converted_ends(topic))
    }

    /// The folder with these objects of a topic.
    #[must_use]
    pub fn converted_ends(&self, topic: TopicId) -> String {
        self.own(&format!("converted/{topic}"))
    }

    /// The key of an object that Kafka's plug-ins do not have.
    #[must_use]
    pub fn own(&self, name: &str) -> String {
        format!("{}kalda/{name}", self.prefix())
    }

    /// The folder with the manifests of a partition. `None` in the layout without manifests.
    #[must_use]
    pub fn folder(&self, partition: &TopicIdPartition) -> Option<String> {
        let (Self::Plugin(plugin), TopicIdPartition { name, id, partition }) = (self, partition)
        else {
            return None;
        };
        Some(format!("{}{name}-{id}/{partition}", plugin.prefix))
    }

    /// `None` for a key that no segment has with the present prefix.
    #[must_use]
    pub fn named(&self, key: &str) -> Option<Named> {
        let (folder, file) = key.strip_prefix(self.prefix())?.rsplit_once('/')?;
        let (stem, _) = file.split_once('.')?;
        let (start, id) = before_id(stem)?;
        let ((name, topic), index) = match self {
            Self::Plugin(_) => folder
                .split_once('/')
                .and_then(|(topic, index)| Some((before_id(topic)?, index)))?,
            Self::Files => {
                let (partition, topic) = before_id(folder.strip_prefix("kafka-tiered-storage/")?)?;
                partition.rsplit_once('-').map(|(name, index)| ((name, topic), index))?
            }
        };
        let index = index.parse().ok().filter(|index| *index >= 0)?;
        let partition = TopicIdPartition { name: name.to_owned(), id: topic, partition: index };
        let stem = key[..key.len() - file.len() + stem.len()].to_owned();
        let objects = Objects { stem, has_manifest: *self != Self::Files };
        let start = Offset(start.parse().ok()?);
        objects.all().iter().any(|it| it == key).then_some(Named { partition, start, id, objects })
    }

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

    /// The keys that a complete segment must have.
    #[must_use]
    pub fn required(&self) -> Vec<String> {
        let mut keys = self.all();
        keys.retain(|key| self.has_manifest || *key != self.index(IndexKind::Transaction));
        keys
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

/// Splits `text-ID`. An id has 22 characters, and dashes among them.
fn before_id(text: &str) -> Option<(&str, Uuid)> {
    let (before, id) = text.split_at_checked(text.len().checked_sub(22)?)?;
    Some((before.strip_suffix('-')?, id.parse().ok()?))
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

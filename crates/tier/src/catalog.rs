//! The tiered segments of all partitions that one partition of `__remote_log_metadata` describes.
//!
//! It changes only by replaying committed records. It also keeps partitions that the broker does not
//! host, so a new replica needs no second reading (KAFKA-16105).

use std::collections::{BTreeMap, VecDeque};

use kalda_model::{Offset, TopicId, Uuid};
use kalda_protocol::stored::remote_log::{
    RemoteLogRecord, RemoteLogSegmentMetadataUpdateRecord, TopicIdPartition,
};

use crate::segment::{Segment, State};

/// The topic with the records about tiered segments.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";

/// A partition, by the id of its topic and its index.
pub type PartitionKey = (TopicId, i32);

/// The partitions that have or had segments.
#[derive(Debug, Default)]
pub struct Catalog {
    partitions: BTreeMap<PartitionKey, PartitionTier>,
}

/// The segments of one partition, in any state but the last.
#[derive(Debug, Default)]
pub struct PartitionTier {
    /// The name of the topic.
    pub topic: String,
    /// In the order of their base offsets. They overlap, because replicas roll at different offsets.
    pub(crate) segments: VecDeque<Segment>,
    /// A leader has given up the records below this offset.
    pub(crate) deleted_end: Option<Offset>,
}

static EMPTY: PartitionTier =
    PartitionTier { topic: String::new(), segments: VecDeque::new(), deleted_end: None };

/// The bytes whose murmur2 hash selects the partition of `__remote_log_metadata`: Java's
/// `Objects.hash` of both halves of the id and the index (`RemoteLogMetadataTopicPartitioner`).
#[must_use]
pub fn partition_hash((topic, index): PartitionKey) -> [u8; 4] {
    let of_long = |long: u64| (long ^ long >> 32) as i32;
    let parts = [of_long(topic.0 as u64), of_long((topic.0 >> 64) as u64), index];
    parts.iter().fold(1_i32, |hash, part| hash.wrapping_mul(31).wrapping_add(*part)).to_be_bytes()
}

impl Catalog {
    /// Applies a record. One that is repeated, late or impossible changes nothing (KAFKA-15632).
    pub fn replay(&mut self, record: RemoteLogRecord) {
        match record {
            RemoteLogRecord::Segment(record) => {
                let segment = Segment::of_record(&record);
                let Some(segment) = segment.filter(|it| it.state == State::CopyStarted) else {
                    return;
                };
                let TopicIdPartition { name, id, partition } =
                    record.remote_log_segment_id.topic_id_partition;
                let new = || PartitionTier { topic: name, ..PartitionTier::default() };
                self.partitions.entry((id, partition)).or_insert_with(new).add(segment);
            }
            RemoteLogRecord::Update(record) => {
                let partition = &record.remote_log_segment_id.topic_id_partition;
                let key = (partition.id, partition.partition);
                let Some(tier) = self.partitions.get_mut(&key) else { return };
                tier.update(&record);
                if tier.segments.is_empty() {
                    tier.segments = VecDeque::new();
                }
            }
            // Its segments get records of their own.
            RemoteLogRecord::PartitionDelete(_) => {}
        }
    }

    /// The segments of a partition.
    #[must_use]
    pub fn of(&self, key: PartitionKey) -> &PartitionTier {
        self.partitions.get(&key).unwrap_or(&EMPTY)
    }

    /// All partitions with segments.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        self.partitions.iter().filter(|(_, it)| !it.segments.is_empty()).map(|(key, _)| *key)
    }

    /// Whether a leader has ever begun to copy a segment of this partition.
    #[must_use]
    pub fn has_had(&self, key: PartitionKey) -> bool {
        self.partitions.contains_key(&key)
    }
}

impl PartitionTier {
    /// All segments, in the order of their base offsets.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &Segment> + ExactSizeIterator {
        self.segments.iter()
    }

    /// The state of an attempt, unless it is unknown or deleted.
    #[must_use]
    pub fn state_of(&self, id: Uuid) -> Option<State> {
        self.index_of(id).map(|index| self.segments[index].state)
    }

    /// The attempt with this base offset and this id.
    #[must_use]
    pub fn at(&self, start: Offset, id: Uuid) -> Option<&Segment> {
        self.starting_at(start).find(|it| it.id == id)
    }

    /// Whether a leader has given up the segment with this offset, or a later one.
    #[must_use]
    pub fn has_deleted(&self, offset: Offset) -> bool {
        Some(offset) < self.deleted_end
    }

    fn starting_at(&self, start: Offset) -> impl Iterator<Item = &Segment> {
        let first = self.segments.partition_point(|other| other.start < start);
        self.segments.range(first..).take_while(move |it| it.start == start)
    }

    fn add(&mut self, segment: Segment) {
        let at = self.segments.partition_point(|other| other.start <= segment.start);
        let mut same = self.segments.range(..at).rev().take_while(|it| it.start == segment.start);
        if same.all(|other| other.id != segment.id) {
            self.segments.insert(at, segment);
        }
    }

    fn update(&mut self, record: &RemoteLogSegmentMetadataUpdateRecord) {
        let Some(index) = self.index_of(record.remote_log_segment_id.id) else { return };
        let segment = &mut self.segments[index];
        match State::from_id(record.remote_log_segment_state).filter(|it| segment.state.allows(*it))
        {
            None => {}
            Some(State::DeleteFinished) => drop(self.segments.remove(index)),
            Some(state) => {
                let was = std::mem::replace(&mut segment.state, state);
                if record.custom_metadata.is_some() {
                    segment.set_custom(record.custom_metadata.as_ref());
                }
                if state == State::DeleteStarted {
                    let seconds = record.event_timestamp_ms.saturating_add(999) / 1000;
                    segment.delete_started_s = u32::try_from(seconds).unwrap_or(0);
                }
                // An erasure deletes a segment after it has added one with the same offsets.
                let (start, end) = (segment.start, segment.end);
                let is_twin = |it: &Segment| it.state == State::CopyFinished && it.end == end;
                if was == State::CopyFinished && !self.starting_at(start).any(is_twin) {
                    self.deleted_end = self.deleted_end.max(Some(end));
                }
            }
        }
    }

    /// Copies finish at the end and deletions at the beginning, so both ends are searched at once.
    fn index_of(&self, id: Uuid) -> Option<usize> {
        let count = self.segments.len();
        let mut order = (0..count.div_ceil(2)).flat_map(|step| [count - 1 - step, step]);
        order.find(|index| self.segments[*index].id == id)
    }
}

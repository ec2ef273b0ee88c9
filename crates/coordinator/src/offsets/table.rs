//! Offsets by group, topic and partition, and their memory.
//!
//! The offsets of a group are in sorted vectors. Most groups have only a few, and each tree would take a kilobyte.

use std::collections::BTreeMap;

use kalda_protocol::stored::group::OffsetCommitKey;
use litemap::LiteMap;

use super::CommittedOffset;
use crate::size;

/// The offsets of a group by topic and partition.
pub(crate) type TopicOffsets = LiteMap<Box<str>, PartitionOffsets>;
type PartitionOffsets = LiteMap<i32, CommittedOffset>;

/// What an offset is for.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    group: &'a str,
    topic: &'a str,
    partition: i32,
}

impl<'a> Place<'a> {
    pub(super) fn of(key: &'a OffsetCommitKey) -> Self {
        Self { group: &key.group, topic: &key.topic, partition: key.partition }
    }
}

/// Every group and every topic in it has an offset.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Table {
    groups: BTreeMap<Box<str>, TopicOffsets>,
    bytes: usize,
}

impl Table {
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn group_bytes(&self, group: &str) -> usize {
        let Some(topics) = self.groups.get(group) else { return 0 };
        let of_topics = topics.iter().map(|(topic, partitions)| {
            let metadata = partitions.values().map(|offset| size::text(&offset.metadata));
            topic_frame(topic, partitions) + metadata.sum::<usize>()
        });
        group_frame(group, topics) + of_topics.sum::<usize>()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn get(&self, group: &str) -> Option<&TopicOffsets> {
        self.groups.get(group)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &TopicOffsets)> {
        self.groups.iter().map(|(group, topics)| (&**group, topics))
    }

    pub(super) fn offsets(&self) -> impl Iterator<Item = (Place<'_>, &CommittedOffset)> {
        self.iter().flat_map(|(group, topics)| {
            topics.iter().flat_map(move |(topic, partitions)| {
                let place = move |partition: &i32| Place { group, topic, partition: *partition };
                partitions.iter().map(move |(partition, offset)| (place(partition), offset))
            })
        })
    }

    /// Applies an offset unless the current one has a higher log offset. Live processing and loading
    /// use the same rule.
    pub(super) fn put(&mut self, place: Place<'_>, offset: CommittedOffset) {
        let Place { group, topic, partition } = place;
        let partitions = self.groups.get_mut(group).and_then(|topics| topics.get_mut(topic));
        if let Some(standing) = partitions.and_then(|partitions| partitions.get_mut(&partition)) {
            if standing.record_offset < offset.record_offset {
                self.bytes =
                    self.bytes + size::text(&offset.metadata) - size::text(&standing.metadata);
                *standing = offset;
            }
            return;
        }
        self.bytes = self.bytes + size::text(&offset.metadata) - self.frames(place);
        let topics = self.groups.entry(group.into()).or_insert_with(|| LiteMap::with_capacity(1));
        let partitions = topics.entry(topic.into()).or_insert_with(|| LiteMap::with_capacity(1));
        partitions.insert(partition, offset);
        self.bytes += self.frames(place);
    }

    pub(super) fn remove(&mut self, place: Place<'_>) {
        let before = self.frames(place);
        let Some(topics) = self.groups.get_mut(place.group) else { return };
        let Some(partitions) = topics.get_mut(place.topic) else { return };
        let Some(removed) = partitions.remove(&place.partition) else { return };
        if partitions.is_empty() {
            topics.remove(place.topic);
        }
        if topics.is_empty() {
            self.groups.remove(place.group);
        }
        self.bytes = self.bytes + self.frames(place) - before - size::text(&removed.metadata);
    }

    /// The memory of the group and the topic of an offset, which changes when the offset comes or goes.
    fn frames(&self, Place { group, topic, .. }: Place<'_>) -> usize {
        let Some(topics) = self.groups.get(group) else { return 0 };
        group_frame(group, topics) + topics.get(topic).map_or(0, |all| topic_frame(topic, all))
    }
}

fn group_frame(group: &str, topics: &TopicOffsets) -> usize {
    size::entry::<(Box<str>, TopicOffsets)>()
        + size::text(group)
        + size::list::<(Box<str>, PartitionOffsets)>(topics.len())
}

fn topic_frame(topic: &str, partitions: &PartitionOffsets) -> usize {
    size::text(topic) + size::list::<(i32, CommittedOffset)>(partitions.len())
}

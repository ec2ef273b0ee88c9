//! The groups that this broker coordinates.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_coordinator::{AssignedTopic, GroupSummary};
use kalda_metadata::Image;
use kalda_metrics::{Family, Labels, Page};
use kalda_model::{Offset, TopicId};

use super::families::{
    GROUP_GENERATION, GROUP_LAG, GROUP_LAG_SECONDS, GROUP_LAG_SUM, GROUP_MEMBERS, GROUP_OFFSET,
    GROUP_OFFSET_SUM, GROUP_STATE, GROUP_UNREAD,
};
use super::lag::{Lags, Position};
use crate::requests::broker::Broker;

/// A topic of a group, and its part of the positions.
struct OfTopic {
    labels: Labels,
    positions: std::ops::Range<usize>,
}

/// The groups of this broker and their positions.
pub(super) struct Groups {
    groups: Vec<(Labels, GroupSummary)>,
    topics: Vec<OfTopic>,
    /// Those of committed offsets, and then those of `unread`.
    positions: Vec<Position>,
    /// The number of committed offsets.
    committed: usize,
    /// The topics of groups that have never committed.
    unread: Vec<OfTopic>,
}

impl Groups {
    /// Reads the state of all groups. Deleted topics are skipped.
    pub(super) async fn collect(broker: &Arc<Broker>, image: &Image, lags: &Lags) -> Self {
        let mut seen = Self {
            groups: Vec::new(),
            topics: Vec::new(),
            positions: Vec::new(),
            committed: 0,
            unread: Vec::new(),
        };
        for shard in broker.coordinators.groups.all() {
            // The coordinator serves requests between two groups.
            for id in shard.observe(|shard| shard.group_ids()).unwrap_or_default() {
                if let Some(group) = shard.observe(|shard| shard.summary(&id)).flatten() {
                    seen.add(image, &id, group);
                }
            }
        }
        seen.committed = seen.positions.len();
        for at in 0..seen.groups.len() {
            seen.add_unread(image, at);
        }
        lags.find(broker, image, &mut seen.positions).await;
        seen
    }

    fn add(&mut self, image: &Image, id: &str, group: GroupSummary) {
        let labels = Labels::new([("consumergroup", id)]);
        for (name, offsets) in &group.offsets {
            let Some(topic) = image.topics.by_name(name) else { continue };
            let labels = labels.with("topic", name);
            let from = self.positions.len();
            self.positions.extend(offsets.iter().map(|(index, offset)| Position {
                labels: labels.with_number("partition", (*index).into()),
                place: (image.source_of(topic).id, *index),
                offset: *offset,
                lag: None,
                lag_ms: None,
            }));
            self.topics.push(OfTopic { labels, positions: from..self.positions.len() });
        }
        self.groups.push((labels, group));
    }

    /// Adds the first offsets of partitions whose members have committed none.
    fn add_unread(&mut self, image: &Image, group: usize) {
        let (labels, group) = &self.groups[group];
        let mut by_topic: BTreeMap<&str, (TopicId, Vec<i32>)> = BTreeMap::new();
        for (topic, index) in &group.unread {
            let topic = match topic {
                AssignedTopic::Id(id) => image.topics.by_id(*id),
                AssignedTopic::Name(name) => image.topics.by_name(name),
            };
            let Some(topic) = topic else { continue };
            by_topic
                .entry(&topic.name)
                .or_insert((image.source_of(topic).id, Vec::new()))
                .1
                .push(*index);
        }
        for (name, (id, partitions)) in by_topic {
            let labels = labels.with("topic", name);
            let from = self.positions.len();
            self.positions.extend(partitions.into_iter().map(|index| Position {
                labels: labels.clone(),
                place: (id, index),
                offset: Offset(0),
                lag: None,
                lag_ms: None,
            }));
            self.unread.push(OfTopic { labels, positions: from..self.positions.len() });
        }
    }

    /// Writes the metrics of all groups.
    pub(super) fn write(&self, page: &mut Page) {
        page.family(&GROUP_MEMBERS);
        self.groups.iter().for_each(|(labels, group)| page.value(labels, group.members));
        page.family(&GROUP_STATE);
        for (labels, group) in &self.groups {
            page.value(&labels.with("type", group.group_type).with("state", group.state), 1_u64);
        }
        page.family(&GROUP_GENERATION);
        for (labels, group) in &self.groups {
            page.value(labels, i64::from(group.generation));
        }
        let mut each = |family: &Family, value: fn(&Position) -> Option<i64>| {
            page.family(family);
            for position in &self.positions[..self.committed] {
                value(position).into_iter().for_each(|value| page.value(&position.labels, value));
            }
        };
        each(&GROUP_OFFSET, |it| Some(it.offset.0));
        each(&GROUP_LAG, |it| it.lag);
        page.family(&GROUP_LAG_SECONDS);
        for position in &self.positions[..self.committed] {
            if let Some(ms) = position.lag_ms {
                page.value(&position.labels, ms as f64 / 1e3);
            }
        }
        let mut sums = |family: &Family, value: fn(&Position) -> i64| {
            page.family(family);
            for topic in &self.topics {
                let positions = &self.positions[topic.positions.clone()];
                page.value(&topic.labels, positions.iter().map(value).sum::<i64>());
            }
        };
        sums(&GROUP_OFFSET_SUM, |it| it.offset.0);
        sums(&GROUP_LAG_SUM, |it| it.lag.unwrap_or(0));
        page.family(&GROUP_UNREAD);
        for topic in &self.unread {
            // Without an age there is no record, because all were deleted.
            let positions = self.positions[topic.positions.clone()].iter();
            let unread = positions.filter(|it| it.lag_ms.is_some()).filter_map(|it| it.lag);
            page.value(&topic.labels, unread.sum::<i64>());
        }
    }
}

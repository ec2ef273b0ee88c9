//! The groups that this broker coordinates.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kalda_coordinator::{AssignedTopic, GroupSummary};
use kalda_extensions::state::queue::FAILED_HELD_MS;
use kalda_inspect::lag::{Next, Threshold, Total};
use kalda_metadata::{ConfigResource, Image, ResourceType, TopicImage};
use kalda_metrics::{Family, Labels, Page, Value};
use kalda_model::{CollectTree as _, TopicId};
use kalda_partitions::TopicSettings;

use super::families::{
    GROUP_GENERATION, GROUP_LAG, GROUP_LAG_RECORDS, GROUP_LAG_SECONDS, GROUP_LAG_SUM,
    GROUP_LAG_UNKNOWN, GROUP_MEMBERS, GROUP_OFFSET, GROUP_OFFSET_SUM, GROUP_STATE,
    GROUP_THRESHOLD_RECORDS, GROUP_THRESHOLD_SECONDS, GROUP_UNREAD, GROUPS_LEFT_OUT, SHARE_FAILED,
    SHARE_FAILED_LEFT, SHARE_START,
};
use super::lag::{Lags, Position};
use super::shares;
use crate::requests::broker::Broker;

/// What a group costs on the page and in the alerts, and what each of its partitions adds.
const GROUP_BYTES: usize = 4 << 10;
const POSITION_BYTES: usize = 1 << 10;
/// The most groups without members on a page. They must leave series for the topics.
const IDLE_MAX: usize = 10_000;

/// A group, and its part of the positions.
struct Group {
    id: String,
    labels: Labels,
    summary: GroupSummary,
    threshold: Threshold,
    positions: Range<usize>,
    topics: Vec<(Labels, Range<usize>)>,
}

/// The groups of this broker and their positions.
#[derive(Default)]
pub(super) struct Groups {
    groups: Vec<Group>,
    positions: Vec<Position>,
    failed: Vec<Failed>,
    left_out: usize,
}

/// The failed records of a share group in a partition.
struct Failed {
    /// The position of the first of them, which follows those of all groups.
    position: usize,
    count: i64,
    retention_ms: Option<i64>,
}

/// The topics of a group by name, with the place of the group in each partition that it reads.
type Reading<'a> = BTreeMap<&'a str, (&'a Arc<TopicImage>, BTreeMap<i32, Option<Next>>)>;

impl Groups {
    /// Reads the state of all groups. Deleted topics are skipped.
    pub(super) async fn collect(broker: &Arc<Broker>, image: &Image, lags: &Lags) -> Self {
        let (summaries, left_out) = summaries(broker, image);
        let (starts, failed) = shares::starts(broker, image, &lags.peers, &summaries).await;
        let mut seen = Self { left_out, ..Self::default() };
        let ids = Vec::from_iter(summaries.iter().map(|(id, _)| id.to_string()));
        for (at, (id, summary)) in summaries.into_iter().enumerate() {
            let reading =
                reading(image, &summary, |topic, index| starts.get(&(at, topic, index)).copied());
            seen.add(image, &id, summary, reading);
        }
        for ((group, topic, index), shares::Failed { count, first }) in failed {
            let Some(topic) = image.topics.by_id(topic) else { continue };
            let (source, next) = (image.source_of(topic), Next::At { offset: first, finished: 0 });
            let labels = seen.groups[group]
                .labels
                .with("topic", &topic.name)
                .with_number("partition", index.into());
            let (sources, wide) =
                (broker.node.config_sources(image), broker.node.config.settings.broker_wide);
            let retention_ms =
                Some(TopicSettings::resolve(image, sources, &source.name, wide).log.retention_ms)
                    .filter(|ms| *ms >= 0);
            let is_held = image.queues_of(topic).any(|queue| queue == ids[group]);
            let retention_ms =
                retention_ms.map(|ms| if is_held { ms.max(FAILED_HELD_MS) } else { ms });
            seen.failed.push(Failed { position: seen.positions.len(), count, retention_ms });
            seen.positions.push(Position::new(labels, (source.id, index), Some(next)));
        }
        lags.find(broker, image, &mut seen.positions).await;
        let consumers = seen.groups.iter().filter(|group| !group.is_share());
        let positions =
            consumers.map(|group| (&*group.id, &seen.positions[group.positions.clone()]));
        lags.overtaken.look(&broker.node, image, positions);
        seen
    }

    fn add(&mut self, image: &Image, id: &str, summary: GroupSummary, reading: Reading<'_>) {
        let (labels, first) = (Labels::new([("consumergroup", id)]), self.positions.len());
        let mut topics = Vec::new();
        for (name, (topic, partitions)) in reading {
            let (labels, from) = (labels.with("topic", name), self.positions.len());
            let source = image.source_of(topic).id;
            self.positions.extend(partitions.into_iter().map(|(index, next)| {
                Position::new(labels.with_number("partition", index.into()), (source, index), next)
            }));
            topics.push((labels, from..self.positions.len()));
        }
        let resource = ConfigResource { kind: ResourceType::Group, name: id.into() };
        let threshold = Threshold::of(|name| image.configs.value(&resource, name));
        let positions = first..self.positions.len();
        self.groups.push(Group {
            id: id.to_owned(),
            labels,
            summary,
            threshold,
            positions,
            topics,
        });
    }

    /// Writes the metrics of all groups. Those that the alerts need come first.
    pub(super) fn write(&self, page: &mut Page) {
        page.single(&GROUPS_LEFT_OUT, self.left_out);
        page.family(&GROUP_STATE);
        for Group { labels, summary, .. } in &self.groups {
            page.value(
                &labels.with("type", summary.group_type).with("state", summary.state),
                1_u64,
            );
        }
        self.of_groups(page, &GROUP_MEMBERS, |group| Some(group.summary.members));
        self.of_groups(page, &GROUP_GENERATION, |group| Some(i64::from(group.summary.generation)));
        self.of_groups(page, &GROUP_THRESHOLD_RECORDS, |group| group.threshold.records);
        self.of_groups(page, &GROUP_THRESHOLD_SECONDS, |group| group.threshold.ms.map(seconds));
        self.of_groups(page, &GROUP_LAG_UNKNOWN, |group| {
            Some(total(&self.positions[group.positions.clone()]).unknown)
        });
        self.write_failed(page);
        let committed = |group: &Group, at: &Position| at.stored().filter(|_| !group.is_share());
        // As in kafka_exporter: only from a commit, and with the records that are deleted.
        let after_commit =
            |group: &Group, at: &Position| Some((at.end? - committed(group, at)?).max(0));
        self.of_partitions(page, &GROUP_LAG_RECORDS, |_, at| at.lag);
        self.of_partitions(page, &GROUP_OFFSET, committed);
        self.of_partitions(page, &SHARE_START, |group, at| {
            at.stored().filter(|_| group.is_share())
        });
        self.of_partitions(page, &GROUP_LAG_SECONDS, |_, at| at.lag_ms.map(seconds));
        self.of_partitions(page, &GROUP_LAG, after_commit);
        self.of_topics(page, &GROUP_OFFSET_SUM, |group, all| {
            all.iter().filter_map(|at| committed(group, at)).reduce(i64::saturating_add)
        });
        self.of_topics(page, &GROUP_LAG_SUM, |group, all| {
            all.iter().filter_map(|at| after_commit(group, at)).reduce(i64::saturating_add)
        });
        self.of_topics(page, &GROUP_UNREAD, |group, all| {
            total(all).exact().filter(|_| !group.is_share() && group.summary.offsets.is_empty())
        });
    }

    fn write_failed(&self, page: &mut Page) {
        page.family(&SHARE_FAILED);
        for Failed { position, count, .. } in &self.failed {
            page.value(&self.positions[*position].labels, *count);
        }
        page.family(&SHARE_FAILED_LEFT);
        for Failed { position, retention_ms, .. } in &self.failed {
            let first = &self.positions[*position];
            let left_ms = retention_ms
                .zip(first.lag_ms)
                .map(|(retention_ms, age_ms)| (retention_ms - age_ms).max(0));
            let is_gone = first.stored().is_some_and(|offset| offset < first.offset.0);
            is_gone
                .then_some(0)
                .or(left_ms)
                .into_iter()
                .for_each(|ms| page.value(&first.labels, seconds(ms)));
        }
    }

    fn of_groups<V: Into<Value>>(
        &self,
        page: &mut Page,
        family: &Family,
        value: impl Fn(&Group) -> Option<V>,
    ) {
        page.family(family);
        for group in &self.groups {
            value(group).into_iter().for_each(|value| page.value(&group.labels, value));
        }
    }

    fn of_topics(
        &self,
        page: &mut Page,
        family: &Family,
        value: impl Fn(&Group, &[Position]) -> Option<i64>,
    ) {
        page.family(family);
        for group in &self.groups {
            for (labels, positions) in &group.topics {
                let value = value(group, &self.positions[positions.clone()]);
                value.into_iter().for_each(|value| page.value(labels, value));
            }
        }
    }

    fn of_partitions<V: Into<Value>>(
        &self,
        page: &mut Page,
        family: &Family,
        value: impl Fn(&Group, &Position) -> Option<V>,
    ) {
        page.family(family);
        for group in &self.groups {
            for position in &self.positions[group.positions.clone()] {
                value(group, position)
                    .into_iter()
                    .for_each(|value| page.value(&position.labels, value));
            }
        }
    }
}

impl Group {
    fn is_share(&self) -> bool {
        self.summary.group_type == "share"
    }
}

/// The groups that fit into their memory, and the number of the others.
fn summaries(broker: &Broker, image: &Image) -> (Vec<(String, GroupSummary)>, usize) {
    let mut room = broker.node.config.settings.memory.for_group_metrics();
    let idle_max = IDLE_MAX.min(room / 8 / GROUP_BYTES);
    let shards = broker.coordinators.groups.all();
    let (mut active, mut idle, mut count) = (Vec::new(), Vec::new(), 0);
    for shard in &shards {
        let found = shard.observe(|shard| shard.in_use(idle_max)).unwrap_or_default();
        count += found.count + shard.left_out();
        active.extend(found.active.into_iter().map(|id| (id, shard)));
        idle.extend(found.idle.into_iter().map(|(at_ms, id)| (Reverse(at_ms), id, shard)));
        idle.sort_by_key(|(at_ms, ..)| *at_ms);
        idle.truncate(idle_max);
    }
    let mut summaries = Vec::new();
    for (id, shard) in active.into_iter().chain(idle.into_iter().map(|(_, id, shard)| (id, shard)))
    {
        // The coordinator serves requests between two groups.
        let Some(summary) = shard.observe(|shard| shard.summary(&id)).flatten() else {
            count -= 1;
            continue;
        };
        let positions: usize =
            reading(image, &summary, |_, _| None).values().map(|(_, all)| all.len()).sum();
        // Each series repeats the id.
        let bytes = GROUP_BYTES + positions * POSITION_BYTES + (positions + 1) * 8 * id.len();
        if bytes <= room {
            room -= bytes;
            summaries.push((id, summary));
        }
    }
    summaries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    let left_out = count - summaries.len();
    (summaries, left_out)
}

fn reading<'a>(
    image: &'a Image,
    group: &GroupSummary,
    share_start: impl Fn(TopicId, i32) -> Option<Next>,
) -> Reading<'a> {
    let mut reading = Reading::new();
    let mut add = |topic: &'a Arc<TopicImage>,
                   places: &mut dyn Iterator<Item = (i32, Option<Next>)>| {
        let (_, partitions) = reading.entry(&topic.name).or_insert_with(|| {
            // Members share all partitions of their topics. Who only commits may have chosen a few.
            let all =
                topic.partitions.keys().filter(|_| !group.is_simple && group.shared.is_empty());
            (topic, all.map(|index| (*index, Some(Next::of_commit(None)))).collect_tree())
        });
        partitions.extend(places.filter(|(index, _)| topic.partitions.contains_key(index)));
    };
    for (name, offsets) in &group.offsets {
        let mut places =
            offsets.iter().map(|(index, at)| (*index, Some(Next::of_commit(Some(at.0)))));
        image.topics.by_name(name).into_iter().for_each(|topic| add(topic, &mut places));
    }
    for topic in &group.assigned {
        let topic = match topic {
            AssignedTopic::Id(id) => image.topics.by_id(*id),
            AssignedTopic::Name(name) => image.topics.by_name(name),
        };
        topic.into_iter().for_each(|topic| add(topic, &mut std::iter::empty()));
    }
    for (id, index) in &group.shared {
        let mut place = std::iter::once((*index, share_start(*id, *index)));
        image.topics.by_id(*id).into_iter().for_each(|topic| add(topic, &mut place));
    }
    reading
}

fn total(positions: &[Position]) -> Total {
    positions.iter().map(|position| position.lag).collect()
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1e3
}

//! What a topology needs in the cluster: the partitions of its internal topics, the topics that are
//! missing, and the number of tasks (`InternalTopicManager`).

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::{Image, TopicImage};
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use kalda_protocol::messages::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};
use kalda_protocol::stored::group::StreamsGroupTopologyValue;

use super::status::{INCORRECTLY_PARTITIONED, MISSING_INTERNAL, MISSING_SOURCES};
use crate::refusal::Refusal;

/// The most subtopologies. Deciding the partition counts takes the square of their number.
const SUBTOPOLOGIES_MAX: usize = 1_000;
/// The most topics that a text names.
const NAMED_MAX: usize = 3;

/// A topology in a cluster.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Configured {
    /// The number of tasks of each subtopology. Empty until all topics are correct.
    pub(super) tasks: BTreeMap<String, i32>,
    /// The number of partitions that each internal topic has or must get.
    pub(super) partitions: BTreeMap<String, i32>,
    /// The internal topics that do not exist.
    pub(super) to_create: Vec<CreatableTopic>,
    /// Why there are no tasks: the code and the text of the status.
    pub(super) problem: Option<(i8, String)>,
}

/// The topics that a subtopology reads.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &String> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition)
}

/// The topics that the coordinator makes sure of.
fn internal(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics)
}

/// The existing topics of a topology, ordered by name.
pub(super) fn existing<'a>(
    topology: &StreamsGroupTopologyValue,
    image: &'a Image,
) -> Vec<&'a TopicImage> {
    let all = topology.subtopologies.iter();
    let names: BTreeSet<&String> =
        all.flat_map(|it| inputs(it).chain(internal(it).map(|topic| &topic.name))).collect_tree();
    names.into_iter().filter_map(|name| image.topics.by_name(name)).map(AsRef::as_ref).collect()
}

/// Checks the topology of a joining member.
pub(super) fn check(topology: &Topology) -> Result<(), Refusal> {
    let invalid = |text: String| Err((ErrorCode::StreamsInvalidTopology, text));
    if topology.subtopologies.len() > SUBTOPOLOGIES_MAX {
        return invalid(format!("The topology has more than {SUBTOPOLOGIES_MAX} subtopologies."));
    }
    let mut ids = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        let id = &subtopology.subtopology_id;
        if !subtopology.source_topic_regex.is_empty() {
            let text = "Regular expressions for source topics are not supported yet.";
            return Err((ErrorCode::InvalidRequest, text.to_owned()));
        }
        if !ids.insert(id) {
            return invalid(format!("Subtopology {id} occurs twice."));
        }
        if inputs(subtopology).next().is_none() {
            return invalid(format!("No source topics found for subtopology {id}"));
        }
        let changelog = subtopology.state_changelog_topics.iter().find(|it| it.partitions != 0);
        if let Some(TopicInfo { name, partitions, .. }) = changelog {
            return invalid(format!(
                "Changelog topic {name} must have an undefined partition count, but it is set to {partitions}."
            ));
        }
        let is_known = |indexes: &[i16], count: usize| {
            indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < count))
        };
        let are_known = subtopology.copartition_groups.iter().all(|group| {
            is_known(&group.source_topics, subtopology.source_topics.len())
                && is_known(
                    &group.repartition_source_topics,
                    subtopology.repartition_source_topics.len(),
                )
        });
        let has_count = |topic: &TopicInfo| topic.partitions >= 0;
        if !are_known || !subtopology.repartition_source_topics.iter().all(has_count) {
            return invalid(format!("Subtopology {id} names topics or partitions that it lacks."));
        }
    }
    Ok(())
}

/// Compares a topology with the topics of the cluster.
pub(super) fn configure(topology: &StreamsGroupTopologyValue, image: &Image) -> Configured {
    let problem = |code, text| Configured { problem: Some((code, text)), ..Configured::default() };
    let mut counts = Counts::new(topology, image);
    if !counts.missing.is_empty() {
        let names = summary(&counts.missing);
        return problem(MISSING_SOURCES, format!("Source topics {names} are missing."));
    }
    if let Err(text) = counts.decide() {
        return problem(INCORRECTLY_PARTITIONED, text);
    }
    let mut to_create = Vec::new();
    for topic in topology.subtopologies.iter().flat_map(internal) {
        let wanted = counts.internal.get(&topic.name).copied().unwrap_or_default();
        match image.topics.by_name(&topic.name) {
            None => to_create.push(creatable(topic, wanted)),
            Some(existing) => {
                let found = existing.partitions.len();
                if i32::try_from(found) != Ok(wanted) {
                    return problem(
                        INCORRECTLY_PARTITIONED,
                        format!(
                            "Existing topic {} has different number of partitions: expected {wanted}, found {found}",
                            topic.name
                        ),
                    );
                }
            }
        }
    }
    let missing: BTreeSet<&String> = to_create.iter().map(|topic| &topic.name).collect_tree();
    let text = format!("Internal topics are missing: {}", summary(&missing));
    let tasks = topology.subtopologies.iter();
    let tasks = tasks.map(|it| (it.subtopology_id.clone(), counts.largest_input(it).unwrap_or(0)));
    Configured {
        tasks: if missing.is_empty() { tasks.collect_tree() } else { BTreeMap::new() },
        problem: (!missing.is_empty()).then_some((MISSING_INTERNAL, text)),
        partitions: counts.internal,
        to_create,
    }
}

/// Decides the partition counts of the internal topics.
struct Counts<'a> {
    topology: &'a StreamsGroupTopologyValue,
    /// The topics that the application did not create.
    external: BTreeMap<&'a String, i32>,
    missing: BTreeSet<&'a String>,
    internal: BTreeMap<String, i32>,
    /// Repartition topics whose count the application has chosen.
    fixed: BTreeSet<&'a String>,
}

impl<'a> Counts<'a> {
    fn new(topology: &'a StreamsGroupTopologyValue, image: &Image) -> Self {
        let repartition =
            topology.subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
        let fixed = repartition.clone().filter(|topic| topic.partitions != 0);
        let fixed: BTreeMap<&String, i32> =
            fixed.map(|topic| (&topic.name, topic.partitions)).collect_tree();
        let repartition: BTreeSet<&String> = repartition.map(|topic| &topic.name).collect_tree();
        let (mut external, mut missing) = (BTreeMap::new(), BTreeSet::new());
        let sources = topology.subtopologies.iter().flat_map(|it| &it.source_topics);
        for name in sources.filter(|name| !repartition.contains(name)) {
            match image.topics.by_name(name) {
                Some(topic) => {
                    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                    external.insert(name, count);
                }
                None => {
                    missing.insert(name);
                }
            }
        }
        let internal = fixed.iter().map(|(name, count)| ((*name).clone(), *count)).collect_tree();
        let fixed = fixed.into_keys().collect_tree();
        Self { topology, external, missing, internal, fixed }
    }

    fn of(&self, topic: &String) -> Option<i32> {
        self.external.get(topic).or_else(|| self.internal.get(topic)).copied()
    }

    fn largest_input(&self, subtopology: &Subtopology) -> Option<i32> {
        inputs(subtopology).filter_map(|topic| self.of(topic)).max()
    }

    fn decide(&mut self) -> Result<(), String> {
        let topology = self.topology;
        self.decide_repartition_topics();
        let repartition =
            topology.subtopologies.iter().flat_map(|it| &it.repartition_source_topics);
        if let Some(unwritten) = repartition.into_iter().find(|it| self.of(&it.name).is_none()) {
            let name = &unwritten.name;
            return Err(format!("No subtopology writes to the repartition topic {name}."));
        }
        for subtopology in &topology.subtopologies {
            for group in &subtopology.copartition_groups {
                let index = |index: &i16| usize::try_from(*index).unwrap_or(usize::MAX);
                let sources = group.source_topics.iter();
                let sources = sources.filter_map(|at| subtopology.source_topics.get(index(at)));
                let repartition = group.repartition_source_topics.iter();
                let repartition = repartition
                    .filter_map(|at| subtopology.repartition_source_topics.get(index(at)));
                self.align(&sources.chain(repartition.map(|it| &it.name)).collect::<Vec<_>>())?;
            }
        }
        for subtopology in &topology.subtopologies {
            let count = self.largest_input(subtopology).unwrap_or(0);
            let changelogs = subtopology.state_changelog_topics.iter();
            self.internal.extend(changelogs.map(|topic| (topic.name.clone(), count)));
        }
        Ok(())
    }

    /// A repartition topic gets as many partitions as the largest input of those who write to it.
    /// Inputs can be repartition topics too, so this repeats until nothing changes. Counts only grow,
    /// and only to counts of other topics.
    fn decide_repartition_topics(&mut self) {
        loop {
            let mut has_changed = false;
            for subtopology in &self.topology.subtopologies {
                let Some(count) = self.largest_input(subtopology) else { continue };
                for sink in &subtopology.repartition_sink_topics {
                    let is_larger = self.internal.get(sink).is_none_or(|known| *known < count);
                    if is_larger && !self.fixed.contains(sink) {
                        self.internal.insert(sink.clone(), count);
                        has_changed = true;
                    }
                }
            }
            if !has_changed {
                return;
            }
        }
    }

    /// Gives the topics of a join the same number of partitions, or returns why that is impossible.
    fn align(&mut self, topics: &[&String]) -> Result<(), String> {
        let is_given =
            |topic: &&&String| self.external.contains_key(**topic) || self.fixed.contains(**topic);
        let given: BTreeMap<&String, i32> = topics
            .iter()
            .filter(is_given)
            .filter_map(|it| Some((*it, self.of(it)?)))
            .collect_tree();
        let count = match given.values().next() {
            Some(count) => *count,
            None => topics.iter().filter_map(|topic| self.of(topic)).max().unwrap_or(0),
        };
        if given.values().any(|other| *other != count) {
            let given = given.iter().map(|(name, count)| format!("{name}={count}"));
            let given = given.collect::<Vec<_>>().join(", ");
            return Err(format!(
                "Following topics do not have the same number of partitions: [{{{given}}}]"
            ));
        }
        for topic in topics {
            if let Some(known) = self.internal.get_mut(*topic) {
                *known = count;
            }
        }
        Ok(())
    }
}

fn creatable(topic: &TopicInfo, num_partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|config| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        replication_factor: if topic.replication_factor == 0 {
            -1
        } else {
            topic.replication_factor
        },
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}

fn summary(names: &BTreeSet<&String>) -> String {
    let named: Vec<&str> = names.iter().take(NAMED_MAX).map(|name| name.as_str()).collect();
    let text = named.join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}

//! Replicas that the broker leaves closed, because it has no memory for them. Kalda 0.1.1 and Apache Kafka accept any
//! number of partitions, and the broker must start, so that the operator can delete such a topic.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::OnceLock;

use kalda_metadata::{Image, TopicImage};
use kalda_model::{CollectTree as _, TopicId, Uuid};

use crate::node::Node;

/// The partitions of such a topic that the broker still serves. They have the records from before a mistaken increase.
const LOADED_PARTITIONS: i32 = 1000;

/// The topics that are too large, as the start has found them.
#[derive(Debug, Default)]
pub(crate) struct Unloaded(OnceLock<BTreeSet<TopicId>>);

impl Unloaded {
    pub(crate) fn on_start(&self, node: &Node, image: &Image) {
        let limit = node.config.settings.memory.loadable_replicas();
        let own = |topic: &TopicImage| {
            topic.partitions.values().filter(|it| it.replicas.contains(&node.id)).count()
        };
        let chosen = largest(image.topics.iter().map(|it| (it, own(it))).collect(), limit);
        for topic in &chosen {
            tracing::error!(
                "the memory allows {limit} replicas, so this broker serves only the first {LOADED_PARTITIONS} of the {} partitions of {name}. Run `kalda topic delete {name}`, or give the broker more memory and restart it",
                topic.partitions.len(),
                name = topic.name
            );
        }
        self.0.get_or_init(|| chosen.iter().map(|topic| topic.id).collect_tree());
    }

    fn has(&self, topic: TopicId) -> bool {
        self.0.get().is_some_and(|topics| topics.contains(&topic))
    }

    pub(crate) fn contains(&self, topic: TopicId, index: i32) -> bool {
        index >= LOADED_PARTITIONS && self.has(topic)
    }

    /// The topics that still exist, with the number of their closed replicas.
    pub(crate) fn topics<'a>(&self, node: &Node, image: &'a Image) -> Vec<(&'a str, usize)> {
        let topics = self.0.get().into_iter().flatten().filter_map(|id| image.topics.by_id(*id));
        let closed = topics.map(|topic| {
            let own = topic
                .partitions
                .iter()
                .filter(|(_, partition)| partition.replicas.contains(&node.id));
            (&*topic.name, own.filter(|(index, _)| self.contains(topic.id, **index)).count())
        });
        closed.filter(|(_, count)| *count > 0).collect()
    }

    /// Deletes the directories that remain of a deleted topic.
    pub(crate) fn on_deleted(&self, node: &Node, topic: &TopicImage) {
        for directory in node.directories.iter().filter(|_| self.has(topic.id)) {
            let unique = Uuid::from_bytes(kalda_env::random_uuid_bytes(&*node.rng));
            directory.note_outdated_names();
            match directory.storage.rename_topic_for_delete(&topic.name, unique) {
                Ok(paths) => {
                    let now_ms = node.clock.monotonic_ms();
                    paths.into_iter().for_each(|path| directory.add_deleted(path, now_ms));
                }
                Err(error) => directory.fail(&error),
            }
        }
    }
}

/// The largest topics, until the replicas of the others fit.
fn largest<T>(mut replicas: Vec<(T, usize)>, limit: usize) -> Vec<T> {
    let mut total: usize = replicas.iter().map(|(_, count)| count).sum();
    replicas.sort_by_key(|(_, count)| Reverse(*count));
    let is_too_many = |(_, count): &(T, usize)| {
        let saved = count.saturating_sub(LOADED_PARTITIONS as usize);
        let is_needed = total > limit && saved > 0;
        total -= saved;
        is_needed
    };
    replicas.into_iter().take_while(is_too_many).map(|(topic, _)| topic).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_as_many_topics_as_needed_stay_closed() {
        let replicas = vec![("small", 900), ("typo", 300_000), ("large", 20_000)];
        assert_eq!(largest(replicas.clone(), 320_900), [""; 0]);
        assert_eq!(largest(replicas.clone(), 21_900), ["typo"]);
        assert_eq!(largest(replicas, 100), ["typo", "large"]);
    }
}

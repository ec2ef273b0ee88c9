//! Partitions grouped by topic, as messages and records have them.

use std::collections::BTreeSet;

use kalda_model::{CollectTree as _, TopicId};

use super::state::Assigned;

/// Partitions of any topics.
pub(crate) type Partitions = BTreeSet<(TopicId, i32)>;

impl Assigned for Partitions {
    type Part = (TopicId, i32);

    fn is_empty(&self) -> bool {
        Self::is_empty(self)
    }

    fn size_bytes(&self) -> usize {
        crate::size::tree::<Self::Part>(self.len())
    }
}

/// The partitions grouped by topic, or the tasks grouped by subtopology.
pub(crate) fn by_topic<K: Clone + PartialEq>(
    partitions: &BTreeSet<(K, i32)>,
) -> impl Iterator<Item = (K, Vec<i32>)> {
    let mut topics: Vec<(K, Vec<i32>)> = Vec::new();
    for (topic, partition) in partitions {
        match topics.last_mut().filter(|(last, _)| last == topic) {
            Some((_, indexes)) => indexes.push(*partition),
            None => topics.push((topic.clone(), vec![*partition])),
        }
    }
    topics.into_iter()
}

/// The reverse of [`by_topic`].
pub(crate) fn flat<K: Clone + Ord>(
    topics: impl Iterator<Item = (K, Vec<i32>)>,
) -> BTreeSet<(K, i32)> {
    let topics =
        topics.flat_map(|(id, indexes)| indexes.into_iter().map(move |index| (id.clone(), index)));
    topics.collect_tree()
}

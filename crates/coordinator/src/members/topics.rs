//! The topics that members subscribe to.

use std::collections::BTreeSet;

use kalda_metadata::{Image, TopicImage};
use kalda_model::CollectTree as _;

use crate::hash::Fnv;

/// Sorts the names and removes duplicates.
pub(crate) fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}

/// FNV-1a over topic ids, partition counts and racks.
pub(crate) fn hash_topics(topics: &[&TopicImage], image: &Image) -> i64 {
    let mut hash = Fnv::new();
    let with_racks = have_racks(image);
    for topic in topics {
        hash.add(&topic.id.0.to_be_bytes());
        hash.add(&(topic.partitions.len() as u64).to_be_bytes());
        if !with_racks {
            continue;
        }
        for partition in topic.partitions.keys() {
            hash.add(&partition.to_be_bytes());
            for rack in racks_of(topic, *partition, image) {
                hash.add_text(rack);
            }
        }
    }
    hash.value().cast_signed()
}

/// The racks of the partition's replicas. Brokers without a rack are skipped.
pub(crate) fn racks_of<'a>(
    topic: &TopicImage,
    partition: i32,
    image: &'a Image,
) -> BTreeSet<&'a str> {
    let replicas = topic.partitions.get(&partition).into_iter().flat_map(|at| &at.replicas);
    replicas.filter_map(|id| image.brokers.get(id)?.rack.as_deref()).collect_tree()
}

/// Whether any broker has a rack.
pub(crate) fn have_racks(image: &Image) -> bool {
    image.brokers.values().any(|broker| broker.rack.is_some())
}

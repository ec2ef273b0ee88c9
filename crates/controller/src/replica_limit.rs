//! Refuses new replicas that a broker has no memory for. It would run out of memory at every start.

use std::collections::BTreeMap;

use kalda_metadata::Image;
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;

use crate::Refusal;

/// The replicas of each broker, with those that one request has added.
pub(crate) struct ReplicaCounts<'a> {
    image: &'a Image,
    /// No broker has more replicas in the image.
    partitions: Option<usize>,
    /// Counted only near a limit, because that reads every partition.
    stored: Option<BTreeMap<BrokerId, usize>>,
    added: BTreeMap<BrokerId, usize>,
}

impl<'a> ReplicaCounts<'a> {
    pub(crate) fn of(image: &'a Image) -> Self {
        Self { image, partitions: None, stored: None, added: BTreeMap::new() }
    }

    /// Adds all of these replicas, or none.
    pub(crate) fn add(&mut self, replicas: impl Iterator<Item = BrokerId>) -> Result<(), Refusal> {
        let (image, new) = (self.image, count(replicas));
        let partitions = *self.partitions.get_or_insert_with(|| image.topics.partition_count());
        for (id, more) in &new {
            let added = more + self.added.get(id).unwrap_or(&0);
            let limit = image.brokers.get(id).and_then(|broker| broker.replicas_max());
            let Some(limit) = limit.filter(|limit| partitions + added > *limit) else { continue };
            let stored = self.stored.get_or_insert_with(|| {
                let all = image.topics.iter().flat_map(|topic| topic.partitions.values());
                count(all.flat_map(|partition| partition.replicas.iter().copied()))
            });
            let total = added + stored.get(id).unwrap_or(&0);
            if total > limit {
                let text = format!(
                    "Broker {id} would have {total} replicas, and its memory allows {limit}. Use fewer partitions, or give the brokers more memory (memory.max.bytes)."
                );
                return Err(Refusal::new(ErrorCode::PolicyViolation, text));
            }
        }
        new.into_iter().for_each(|(id, more)| *self.added.entry(id).or_default() += more);
        Ok(())
    }
}

fn count(replicas: impl Iterator<Item = BrokerId>) -> BTreeMap<BrokerId, usize> {
    let mut counts = BTreeMap::new();
    replicas.for_each(|id| *counts.entry(id).or_default() += 1);
    counts
}

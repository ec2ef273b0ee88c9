//! Chooses the replicas of a topic for another replication factor. Pure.

use std::collections::BTreeMap;

use kalda_client::TopicPartition;
use kalda_client::admin::TopicDescription;

/// The live brokers with their racks.
pub(super) type Racks = BTreeMap<i32, Option<String>>;

/// The new replicas of the partitions that have another number of them. A partition keeps its leader,
/// and loses replicas only if all that remain are in sync.
pub(super) fn resized(
    topic: &TopicDescription,
    factor: usize,
    racks: &Racks,
) -> Result<BTreeMap<TopicPartition, Option<Vec<i32>>>, String> {
    let (mut targets, mut chosen) = (BTreeMap::new(), BTreeMap::<i32, usize>::new());
    // Small topics must not all choose the same broker.
    let turn = topic.name.bytes().map(usize::from).sum::<usize>();
    for it in topic.partitions.iter().filter(|it| it.replicas.len() != factor) {
        let Some(leader) = it.leader else {
            return Err(format!(
                "replicas cannot change while partition {} has no leader",
                it.index
            ));
        };
        let (mut replicas, mut candidates, which) = match factor < it.replicas.len() {
            true => (vec![leader], it.isr.clone(), "in sync"),
            false => (it.replicas.clone(), racks.keys().copied().collect(), "running"),
        };
        let count = candidates.len();
        candidates.rotate_left(turn % count.max(1));
        while replicas.len() < factor {
            let in_rack = |id: &i32| {
                replicas.iter().filter(|other| racks.get(*other) == racks.get(id)).count()
            };
            let free = candidates.iter().copied().filter(|id| !replicas.contains(id));
            let Some(next) = free.min_by_key(|id| (in_rack(id), chosen.get(id).copied())) else {
                return Err(format!(
                    "{factor} replicas need more brokers than the {count} {which}"
                ));
            };
            *chosen.entry(next).or_default() += 1;
            replicas.push(next);
        }
        targets.insert(TopicPartition::new(topic.name.as_str(), it.index), Some(replicas));
    }
    Ok(targets)
}

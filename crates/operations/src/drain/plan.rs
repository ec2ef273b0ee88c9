//! Plans the new locations of a broker's leaderships and replicas. Pure.

use std::collections::BTreeMap;

use kalda_client::admin::TopicDescription;
use kalda_model::{BrokerId, TopicPartition};

/// A broker that can take replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Receiver {
    pub(super) id: i32,
    pub(super) rack: Option<String>,
}

/// The current state of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Placed {
    pub(super) partition: TopicPartition,
    pub(super) leader: Option<i32>,
    pub(super) replicas: Vec<i32>,
    pub(super) isr: Vec<i32>,
}

/// The state of all partitions.
pub(super) fn placed(topics: &[TopicDescription]) -> Vec<Placed> {
    let of_topic = |topic: &TopicDescription| {
        let name = topic.name.clone();
        let placed = |it: &kalda_client::admin::PartitionDescription| Placed {
            partition: TopicPartition::new(name.as_str(), it.index),
            leader: it.leader,
            replicas: it.replicas.clone(),
            isr: it.isr.clone(),
        };
        topic.partitions.iter().map(placed).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of_topic).collect()
}

/// The new replicas of each partition.
pub(super) type Orders = BTreeMap<TopicPartition, Vec<i32>>;

/// The partitions that the broker leads: those with another in-sync replica, and those without.
pub(super) fn led_by(
    all: &[Placed],
    broker: BrokerId,
) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
    let led = all.iter().filter(|it| it.leader == Some(broker.0));
    let (others, stuck): (Vec<&Placed>, Vec<&Placed>) =
        led.partition(|it| it.isr.iter().any(|id| *id != broker.0));
    let names = |of: Vec<&Placed>| of.into_iter().map(|it| it.partition.clone()).collect();
    (names(others), names(stuck))
}

/// For every partition with a replica on the broker, replaces it with another broker. Prefers
/// another rack, then the broker with the fewest replicas. If there are too few brokers, returns
/// how many are needed.
pub(super) fn without_replicas(
    all: &[Placed],
    broker: BrokerId,
    targets: &[Receiver],
) -> Result<Orders, usize> {
    let mut holds = count(all.iter().flat_map(|it| it.replicas.iter().copied()));
    let mut orders = Orders::new();
    let needed = all.iter().filter(|it| it.replicas.contains(&broker.0));
    let needed = needed.map(|it| it.replicas.len()).max().unwrap_or(0);
    for it in all.iter().filter(|it| it.replicas.contains(&broker.0)) {
        let rack_of = |id: i32| targets.iter().find(|it| it.id == id)?.rack.clone();
        let kept = it.replicas.iter().copied().filter(|id| *id != broker.0);
        let racks: Vec<Option<String>> = kept.map(rack_of).collect();
        let free = targets.iter().filter(|target| !it.replicas.contains(&target.id));
        let rank = |target: &&Receiver| {
            let shares_rack = target.rack.is_some() && racks.contains(&target.rack);
            (shares_rack, holds.get(&target.id).copied().unwrap_or(0), target.id)
        };
        let Some(target) = free.min_by_key(rank) else { return Err(needed) };
        *holds.entry(target.id).or_default() += 1;
        let put = |id: &i32| if *id == broker.0 { target.id } else { *id };
        orders.insert(it.partition.clone(), it.replicas.iter().map(put).collect());
    }
    Ok(orders)
}

fn count(ids: impl Iterator<Item = i32>) -> BTreeMap<i32, usize> {
    let mut counts = BTreeMap::new();
    for id in ids {
        *counts.entry(id).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(index: i32, leader: i32, replicas: &[i32], isr: &[i32]) -> Placed {
        Placed {
            partition: TopicPartition::new("t", index),
            leader: Some(leader),
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
        }
    }

    fn t(index: i32) -> TopicPartition {
        TopicPartition::new("t", index)
    }

    #[test]
    fn only_partitions_with_another_in_sync_replica_are_moved() {
        let all = [
            placed(0, 1, &[1, 2, 3], &[1, 2, 3]),
            placed(1, 2, &[1, 2], &[1, 2]),
            placed(2, 1, &[1, 2], &[1]),
        ];
        assert_eq!(led_by(&all, BrokerId(1)), (vec![t(0)], vec![t(2)]));
        assert_eq!(led_by(&all, BrokerId(3)), (vec![], vec![]));
    }

    #[test]
    fn replicas_move_to_another_rack_and_the_broker_with_the_fewest_replicas() {
        let target = |id, rack: &str| Receiver { id, rack: Some(rack.to_owned()) };
        let targets = [target(2, "a"), target(3, "a"), target(4, "b"), target(5, "b")];
        let all = [
            placed(0, 1, &[1, 2], &[1, 2]),
            placed(1, 4, &[4, 1], &[1, 4]),
            placed(2, 1, &[1, 2], &[1, 2]),
            placed(3, 2, &[2, 3], &[2, 3]),
        ];
        let orders = without_replicas(&all, BrokerId(1), &targets).unwrap();
        assert_eq!(orders.len(), 3);
        assert_eq!(orders[&t(0)], [5, 2], "rack b, and 5 has nothing yet");
        assert_eq!(orders[&t(1)], [4, 3], "rack a, and 3 has fewer than 2");
        assert_eq!(orders[&t(2)][1], 2);
    }

    #[test]
    fn too_few_brokers_are_an_error() {
        let targets = [Receiver { id: 2, rack: None }];
        let all = [placed(0, 1, &[1, 2], &[1, 2])];
        assert_eq!(without_replicas(&all, BrokerId(1), &targets), Err(2));
    }
}

//! The `simple` assignor: every partition has a member, and the members have equally many. If there
//! are more members than partitions, members share partitions.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::Image;
use kalda_model::CollectTree as _;

use super::state::ShareState;
use crate::members::Partitions;

/// The name of the assignor, the only one in Kafka.
pub(super) const SIMPLE: &str = "simple";

/// Computes the target of each member.
pub(super) fn plan(state: &ShareState, image: &Image) -> BTreeMap<String, Partitions> {
    let mut plan: BTreeMap<String, Partitions> =
        state.members.keys().map(|id| (id.clone(), Partitions::new())).collect_tree();
    let topics = state.subscribed(image);
    // Members with the same subscription share all their topics, so that the sum is balanced.
    let mut subscribers: BTreeMap<Vec<&str>, Partitions> = BTreeMap::new();
    for topic in &topics {
        let members = state.members.iter();
        let members = members.filter(|(_, member)| {
            member.metadata.subscribed_topic_names.iter().any(|name| **name == *topic.name)
        });
        let members: Vec<&str> = members.map(|(id, _)| id.as_str()).collect();
        subscribers.entry(members).or_default().extend(state.assignable(topic));
    }
    for (members, partitions) in subscribers {
        let partitions: Vec<_> = partitions.into_iter().collect();
        let has = |member: &str, partition| {
            state.targets.get(member).is_some_and(|target| target.contains(&partition))
        };
        let pairs = if members.len() <= partitions.len() {
            let owner = |partition: &_| members.iter().position(|id| has(id, *partition));
            let spread = spread(&partitions, members.len(), owner);
            partitions.iter().zip(spread).map(|(partition, at)| (members[at], *partition)).collect()
        } else if partitions.is_empty() {
            Vec::new()
        } else {
            let owned = |id: &&str| partitions.iter().position(|partition| has(id, *partition));
            let spread = spread(&members, partitions.len(), owned);
            members.iter().zip(spread).map(|(id, at)| (*id, partitions[at])).collect::<Vec<_>>()
        };
        for (member, partition) in pairs {
            plan.entry(member.to_owned()).or_default().insert(partition);
        }
    }
    plan
}

/// Puts each item into one of `places`, so that their sizes differ by at most one. An item stays
/// where it is if the size allows it.
fn spread<T>(items: &[T], places: usize, current: impl Fn(&T) -> Option<usize>) -> Vec<usize> {
    let (size, mut larger) = (items.len() / places, items.len() % places);
    let mut sizes = vec![0; places];
    let mut at: Vec<Option<usize>> = vec![None; items.len()];
    for (item, at) in items.iter().zip(&mut at) {
        let Some(place) = current(item) else { continue };
        let fits = sizes[place] < size || sizes[place] == size && larger > 0;
        if fits {
            larger -= usize::from(sizes[place] == size);
            sizes[place] += 1;
            *at = Some(place);
        }
    }
    let mut by_size: BTreeSet<(usize, usize)> =
        sizes.into_iter().enumerate().map(|(place, size)| (size, place)).collect_tree();
    at.into_iter()
        .map(|at| {
            at.unwrap_or_else(|| {
                let (size, place) = by_size.pop_first().expect("there is at least one place");
                by_size.insert((size + 1, place));
                place
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn places_are_even_and_items_stay(
            before in proptest::collection::vec(proptest::option::of(0..6_usize), 0..40),
            places in 1..6_usize,
        ) {
            let items: Vec<usize> = (0..before.len()).collect();
            let current = |item: &usize| before[*item].filter(|at| *at < places);
            let spread_once = spread(&items, places, current);
            let mut sizes = vec![0; places];
            spread_once.iter().for_each(|at| sizes[*at] += 1);
            let (least, most) = (sizes.iter().min().unwrap(), sizes.iter().max().unwrap());
            prop_assert!(most - least <= 1, "{sizes:?}");
            let again = spread(&items, places, |item| Some(spread_once[*item]));
            prop_assert_eq!(again, spread_once, "nothing moves without a reason");
        }
    }
}

//! The sticky assignors: balanced assignments that change as little as possible (KIP-54, KIP-429).
//!
//! An assignment is balanced if no member could take a partition of another one that has at least
//! two more. Every move makes the assignment more balanced, so the algorithm ends.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::{CollectTree as _, TopicPartition};

use super::{Assignments, PartitionCounts, Subscriber};

/// The members that subscribe to each topic, by index.
type Readers<'a> = BTreeMap<&'a str, Vec<usize>>;

/// Assigns all partitions. Members keep theirs unless others have too few.
pub(super) fn assign(members: &[&Subscriber], counts: &PartitionCounts) -> Assignments {
    let readers: Readers<'_> = counts
        .keys()
        .map(|topic| {
            let subscribed =
                (0..members.len()).filter(|&index| members[index].subscribes_to(topic));
            (topic.as_str(), subscribed.collect())
        })
        .collect_tree();
    let mut owners = claims(members, counts);
    let mut loads = vec![0_usize; members.len()];
    owners.values().for_each(|owner| loads[*owner] += 1);
    for (topic, count) in counts {
        for partition in 0..*count {
            let partition = TopicPartition::new(topic.as_str(), partition);
            if !owners.contains_key(&partition)
                && let Some(least) = least_loaded(&readers[topic.as_str()], &loads)
            {
                loads[least] += 1;
                owners.insert(partition, least);
            }
        }
    }
    balance(&readers, &mut owners, &mut loads);
    let mut assignments: Assignments =
        members.iter().map(|member| (member.member_id.clone(), Vec::new())).collect_tree();
    for (partition, owner) in owners {
        assignments.entry(members[owner].member_id.clone()).or_default().push(partition);
    }
    assignments
}

/// The owner of each partition that a member had. The newest generation wins. If two members claim
/// a partition in the same generation, none of them keeps it.
fn claims(members: &[&Subscriber], counts: &PartitionCounts) -> BTreeMap<TopicPartition, usize> {
    let mut claims: BTreeMap<&TopicPartition, (i32, Option<usize>)> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        let generation = member.previous.generation;
        for partition in &member.previous.partitions {
            let claim = claims.entry(partition).or_insert((i32::MIN, None));
            if generation > claim.0 {
                *claim = (generation, Some(index));
            } else if generation == claim.0 {
                claim.1 = None;
            }
        }
    }
    let still_valid = |(partition, (_, owner)): (&TopicPartition, (i32, Option<usize>))| {
        let owner = owner?;
        let exists =
            counts.get(&*partition.topic).is_some_and(|count| partition.partition < *count);
        let is_read = members[owner].subscribes_to(&partition.topic);
        (exists && is_read).then(|| (partition.clone(), owner))
    };
    claims.into_iter().filter_map(still_valid).collect_tree()
}

fn least_loaded(readers: &[usize], loads: &[usize]) -> Option<usize> {
    readers.iter().copied().min_by_key(|reader| loads[*reader])
}

fn balance(
    readers: &Readers<'_>,
    owners: &mut BTreeMap<TopicPartition, usize>,
    loads: &mut [usize],
) {
    let mut has_moved = true;
    while has_moved {
        has_moved = false;
        for (partition, owner) in &mut *owners {
            let Some(least) = least_loaded(&readers[&*partition.topic], loads) else { continue };
            if loads[*owner] > loads[least] + 1 {
                loads[*owner] -= 1;
                loads[least] += 1;
                *owner = least;
                has_moved = true;
            }
        }
    }
}

/// Leaves out the partitions that another member still reads. It revokes them and rejoins, and the
/// next assignment contains them.
pub(super) fn without_moving(members: &[&Subscriber], assignments: Assignments) -> Assignments {
    let held: BTreeSet<&TopicPartition> =
        members.iter().flat_map(|member| &member.previous.partitions).collect_tree();
    let mut settled = Assignments::new();
    for (member_id, mut partitions) in assignments {
        let own = members.iter().find(|member| member.member_id == member_id);
        let own: BTreeSet<&TopicPartition> =
            own.into_iter().flat_map(|member| &member.previous.partitions).collect_tree();
        partitions.retain(|partition| own.contains(partition) || !held.contains(partition));
        settled.insert(member_id, partitions);
    }
    settled
}

#[cfg(test)]
mod tests {
    use super::super::{Assignor, Previous};
    use super::*;

    fn member(id: &str, topics: &[&str], previous: &[(&str, i32)], generation: i32) -> Subscriber {
        let partitions = previous.iter().map(|(topic, index)| TopicPartition::new(*topic, *index));
        Subscriber {
            member_id: id.to_owned(),
            instance_id: None,
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            previous: Previous { partitions: partitions.collect(), generation },
        }
    }

    fn counts(counts: &[(&str, i32)]) -> PartitionCounts {
        counts.iter().map(|(topic, count)| ((*topic).to_owned(), *count)).collect()
    }

    fn sizes(assignments: &Assignments) -> Vec<usize> {
        assignments.values().map(Vec::len).collect()
    }

    const SIX: &[(&str, i32)] = &[("t", 6)];

    #[test]
    fn a_new_member_gets_its_share_and_the_others_keep_the_rest() {
        let old = [("t", 0), ("t", 1), ("t", 2)];
        let other = [("t", 3), ("t", 4), ("t", 5)];
        let members = [
            member("a", &["t"], &old, 1),
            member("b", &["t"], &other, 1),
            member("c", &["t"], &[], -1),
        ];
        let assigned = Assignor::Sticky.assign(&members, &counts(SIX));
        assert_eq!(sizes(&assigned), [2, 2, 2]);
        for (id, before) in [("a", old), ("b", other)] {
            let before = before.map(|(topic, index)| TopicPartition::new(topic, index));
            assert!(assigned[id].iter().all(|partition| before.contains(partition)));
        }
    }

    #[test]
    fn cooperative_members_get_a_moving_partition_after_its_owner_has_revoked_it() {
        let all: Vec<_> = (0..6).map(|index| ("t", index)).collect();
        let before = [member("a", &["t"], &all, 1), member("b", &["t"], &[], -1)];
        let first = Assignor::CooperativeSticky.assign(&before, &counts(SIX));
        assert_eq!(sizes(&first), [3, 0]);
        let kept: Vec<_> = first["a"].iter().map(|at| ("t", at.partition)).collect();
        let after = [member("a", &["t"], &kept, 2), member("b", &["t"], &[], 2)];
        let second = Assignor::CooperativeSticky.assign(&after, &counts(SIX));
        assert_eq!(sizes(&second), [3, 3]);
        assert_eq!(first["a"], second["a"]);
    }

    #[test]
    fn the_newest_generation_keeps_a_partition() {
        let two = &[("t", 0), ("t", 1)];
        let members = [member("a", &["t"], two, 3), member("b", &["t"], two, 4)];
        let assigned = Assignor::Sticky.assign(&members, &counts(&[("t", 2)]));
        assert_eq!(sizes(&assigned), [1, 1]);
        let zombie = [member("a", &["t"], two, 3), member("b", &["u"], two, 4)];
        assert_eq!(sizes(&Assignor::Sticky.assign(&zombie, &counts(&[("t", 2)]))), [2, 0]);
    }

    #[test]
    fn different_subscriptions_are_balanced_as_far_as_possible() {
        let members = [member("a", &["t", "u"], &[], -1), member("b", &["u"], &[], -1)];
        let assigned = Assignor::Sticky.assign(&members, &counts(&[("t", 4), ("u", 3), ("v", 9)]));
        assert_eq!(assigned["a"].len(), 4);
        assert!(assigned["b"].iter().all(|partition| &*partition.topic == "u"));
    }
}

//! Assignors: how the leader of a classic group divides partitions among the members.
//!
//! Called by the membership. Pure. The rules are those of Kafka's assignors with the same names, so
//! that a member with another client can become the leader.

mod sticky;
mod user_data;

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::{CollectTree as _, TopicPartition};

pub(super) use user_data::Previous;

/// A group member and its subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Subscriber {
    /// The member id.
    pub(crate) member_id: String,
    /// The `group.instance.id` of a static member.
    pub(crate) instance_id: Option<String>,
    /// The topics that it subscribes to.
    pub(crate) topics: Vec<String>,
    /// Its earlier assignment, for the sticky assignors.
    pub(crate) previous: Previous,
}

/// The number of partitions by topic. Topics that do not exist are left out.
pub(crate) type PartitionCounts = BTreeMap<String, i32>;

/// The assigned partitions by member id.
pub(crate) type Assignments = BTreeMap<String, Vec<TopicPartition>>;

/// An assignment strategy (`partition.assignment.strategy`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Assignor {
    /// Assigns consecutive ranges of each topic; the first members get the remainder.
    Range,
    /// Assigns all partitions in turn.
    RoundRobin,
    /// Balances the numbers of partitions, and moves as few partitions as possible.
    Sticky,
    /// As [`Sticky`](Self::Sticky), and members keep reading the partitions that do not move
    /// (KIP-429). Members rebalance in this way if it is their only assignor.
    CooperativeSticky,
}

impl Assignor {
    const ALL: [Self; 4] = [Self::Range, Self::RoundRobin, Self::Sticky, Self::CooperativeSticky];

    /// The protocol name in JoinGroup.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// The assignor with this protocol name or Java class.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let class = name.strip_prefix("org.apache.kafka.clients.consumer.").unwrap_or(name);
        let short = class.strip_suffix("Assignor").unwrap_or(class);
        let is_named = |assignor: &Self| {
            assignor.name().eq_ignore_ascii_case(short)
                || assignor.name().replace('-', "").eq_ignore_ascii_case(short)
        };
        Self::ALL.into_iter().find(is_named)
    }

    /// What a member sends to the leader besides its subscription.
    pub(super) fn user_data(self, previous: &Previous) -> Option<Bytes> {
        match self {
            Self::Range | Self::RoundRobin => None,
            Self::Sticky => Some(previous.to_sticky()),
            Self::CooperativeSticky => Some(previous.to_cooperative()),
        }
    }

    /// Assigns the partitions of all subscribed topics.
    pub(crate) fn assign(self, members: &[Subscriber], counts: &PartitionCounts) -> Assignments {
        let mut sorted: Vec<&Subscriber> = members.iter().collect();
        // Static members come first, sorted by instance id, so that they get the same partitions
        // after a restart.
        sorted.sort_by_key(|member| {
            let instance = member.instance_id.as_deref();
            (instance.is_none(), instance.unwrap_or(&member.member_id))
        });
        let mut assignments: Assignments =
            members.iter().map(|member| (member.member_id.clone(), Vec::new())).collect_tree();
        let mut give = |member: &Subscriber, topic: &str, partition| {
            if let Some(assigned) = assignments.get_mut(&member.member_id) {
                assigned.push(TopicPartition::new(topic, partition));
            }
        };
        match self {
            Self::Range => range(&sorted, counts, &mut give),
            Self::RoundRobin => round_robin(&sorted, counts, &mut give),
            Self::Sticky => return sticky::assign(&sorted, counts),
            Self::CooperativeSticky => {
                return sticky::without_moving(&sorted, sticky::assign(&sorted, counts));
            }
        }
        assignments
    }
}

impl Subscriber {
    fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.iter().any(|name| name == topic)
    }
}

fn range(
    members: &[&Subscriber],
    counts: &PartitionCounts,
    give: &mut impl FnMut(&Subscriber, &str, i32),
) {
    for (topic, &count) in counts {
        let subscribers: Vec<&&Subscriber> =
            members.iter().filter(|member| member.subscribes_to(topic)).collect();
        let Ok(readers) = i32::try_from(subscribers.len()) else { continue };
        if readers == 0 {
            continue;
        }
        let (share, left_over) = (count / readers, count % readers);
        let mut next = 0;
        for (index, member) in (0..).zip(subscribers) {
            let end = next + share + i32::from(index < left_over);
            (next..end).for_each(|partition| give(member, topic, partition));
            next = end;
        }
    }
}

fn round_robin(
    members: &[&Subscriber],
    counts: &PartitionCounts,
    give: &mut impl FnMut(&Subscriber, &str, i32),
) {
    let mut turn = 0;
    for (topic, &count) in counts {
        if !members.iter().any(|member| member.subscribes_to(topic)) {
            continue;
        }
        for partition in 0..count {
            while !members[turn % members.len()].subscribes_to(topic) {
                turn += 1;
            }
            give(members[turn % members.len()], topic, partition);
            turn += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, topics: &[&str]) -> Subscriber {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        let (member_id, previous) = (id.to_owned(), Previous::default());
        Subscriber { member_id, instance_id: None, topics, previous }
    }

    fn counts(counts: &[(&str, i32)]) -> PartitionCounts {
        counts.iter().map(|(topic, count)| ((*topic).to_owned(), *count)).collect()
    }

    fn of(assignments: &Assignments, member: &str) -> Vec<String> {
        assignments[member].iter().map(ToString::to_string).collect()
    }

    /// Topics with one, two and three partitions, and consumers of one, two and three of them.
    #[test]
    fn round_robin_skips_members_without_a_subscription() {
        let members =
            [member("C0", &["t0"]), member("C1", &["t0", "t1"]), member("C2", &["t0", "t1", "t2"])];
        let counts = counts(&[("t0", 1), ("t1", 2), ("t2", 3)]);
        let assigned = Assignor::RoundRobin.assign(&members, &counts);
        assert_eq!(of(&assigned, "C0"), ["t0-0"]);
        assert_eq!(of(&assigned, "C1"), ["t1-0"]);
        assert_eq!(of(&assigned, "C2"), ["t1-1", "t2-0", "t2-1", "t2-2"]);
    }

    /// Two topics of three partitions each, and two consumers of both.
    #[test]
    fn range_gives_the_remainder_to_the_first_member() {
        let members = [member("C1", &["t0", "t1"]), member("C0", &["t1", "t0"])];
        let counts = counts(&[("t0", 3), ("t1", 3)]);
        let assigned = Assignor::Range.assign(&members, &counts);
        assert_eq!(of(&assigned, "C0"), ["t0-0", "t0-1", "t1-0", "t1-1"]);
        assert_eq!(of(&assigned, "C1"), ["t0-2", "t1-2"]);
    }

    #[test]
    fn surplus_members_get_no_partitions() {
        let members = [member("a", &["t"]), member("b", &["t"]), member("c", &["t"])];
        for assignor in Assignor::ALL {
            let assigned = assignor.assign(&members, &counts(&[("t", 2)]));
            assert_eq!(of(&assigned, "a"), ["t-0"]);
            assert_eq!(of(&assigned, "b"), ["t-1"]);
            assert!(of(&assigned, "c").is_empty());
        }
    }

    #[test]
    fn static_members_come_first_and_missing_topics_are_ignored() {
        let mut fixed = member("z", &["t", "gone"]);
        fixed.instance_id = Some("i".to_owned());
        let members = [member("a", &["t"]), fixed];
        let assigned = Assignor::Range.assign(&members, &counts(&[("t", 1), ("other", 4)]));
        assert_eq!(of(&assigned, "z"), ["t-0"]);
        assert!(of(&assigned, "a").is_empty());
    }

    #[test]
    fn names_are_protocol_names_or_java_classes() {
        let range = Some(Assignor::Range);
        assert_eq!(Assignor::from_name("range"), range);
        assert_eq!(Assignor::from_name("org.apache.kafka.clients.consumer.RangeAssignor"), range);
        let class = "org.apache.kafka.clients.consumer.RoundRobinAssignor";
        assert_eq!(Assignor::from_name(class), Some(Assignor::RoundRobin));
        let class = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
        assert_eq!(Assignor::from_name(class), Some(Assignor::CooperativeSticky));
        assert_eq!(Assignor::from_name("sticky"), Some(Assignor::Sticky));
        assert_eq!(Assignor::from_name("uniform"), None);
    }
}

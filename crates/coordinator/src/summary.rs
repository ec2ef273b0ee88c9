//! What the metrics show of a group. Reading it changes nothing.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kalda_model::{CollectTree as _, Offset, TopicId, WallMs};
use kalda_protocol::stored::consumer_protocol::ConsumerProtocolAssignment;
use kalda_protocol::stored::decode_versioned_lenient;

use crate::shard::GroupShard;

/// A group at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupSummary {
    /// Kafka's name of the type: classic, consumer, share or streams.
    pub group_type: &'static str,
    /// Kafka's name of the state.
    pub state: &'static str,
    /// The number of members.
    pub members: usize,
    /// The generation of a classic group, the epoch of another group.
    pub generation: i32,
    /// The committed offsets by topic and partition.
    pub offsets: Vec<(String, Vec<(i32, Offset)>)>,
    /// The topics in which the members of a consumer or streams group have partitions.
    pub assigned: BTreeSet<AssignedTopic>,
    /// Whether only commits have created the group, so that it may read just some partitions of a topic.
    pub is_simple: bool,
    /// The partitions in which a share group has a state.
    pub shared: Vec<(TopicId, i32)>,
}

/// The groups that matter most, if the metrics cannot show all.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupsInUse {
    /// The groups with members, and the share groups.
    pub active: Vec<String>,
    /// Other groups, each with the time of its last commit.
    pub idle: Vec<(Option<WallMs>, String)>,
    /// The number of all groups.
    pub count: usize,
}

/// A topic as members of the two group protocols get it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AssignedTopic {
    /// By id.
    Id(TopicId),
    /// By name.
    Name(String),
}

impl GroupShard {
    /// The ids of the groups with members and of the share groups, and of the `idle_max` others that have committed last.
    #[must_use]
    pub fn in_use(&self, idle_max: usize) -> GroupsInUse {
        let mut found = GroupsInUse::default();
        let mut idle = Vec::new();
        for id in self.ids() {
            if self.shares.contains_key(id) || self.has_members(id) {
                found.active.push(id.to_owned());
            } else {
                idle.push((Reverse(self.offsets.last_commit_ms(id)), id));
            }
        }
        found.count = found.active.len() + idle.len();
        if idle.len() > idle_max {
            idle.select_nth_unstable(idle_max);
            idle.truncate(idle_max);
        }
        found.idle.extend(idle.into_iter().map(|(Reverse(at_ms), id)| (at_ms, id.to_owned())));
        found
    }

    fn has_members(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|group| group.member_count() > 0)
            || self.consumers.get(id).is_some_and(|group| !group.state.members.is_empty())
            || self.streams.get(id).is_some_and(|group| !group.state.members.is_empty())
    }

    /// The group, if it still exists.
    #[must_use]
    pub fn summary(&self, id: &str) -> Option<GroupSummary> {
        let dormant = self.dormant(id);
        let (group_type, state, members, generation) = if let Some(dormant) = dormant {
            (dormant.group_type(), "Empty", 0, dormant.generation())
        } else if let Some(group) = self.consumers.get(id) {
            let state = &group.state;
            ("consumer", state.name(), state.members.len(), state.group.epoch)
        } else if let Some(group) = self.groups.get(id) {
            ("classic", group.state().name(), group.member_count(), group.generation())
        } else if let Some(group) = self.shares.get(id) {
            let state = &group.state;
            ("share", state.name(), state.members.len(), state.group.epoch)
        } else {
            let state = &self.streams.get(id)?.state;
            ("streams", state.name(), state.members.len(), state.group.metadata.epoch)
        };
        let topics = self.offsets.of_group(id).into_iter().flatten();
        let topics = topics.filter(|(topic, _)| !crate::offsets::is_hidden(topic));
        let offsets = topics.map(|(topic, partitions)| {
            let offsets = partitions.iter().map(|(index, it)| (*index, Offset(it.offset)));
            (topic.to_string(), offsets.collect())
        });
        let shared = self.shares.get(id).into_iter().flat_map(|group| &group.state.group.topics);
        let shared = shared.flat_map(|(id, topic)| {
            topic.initialized.union(&topic.initializing).map(|index| (*id, *index))
        });
        Some(GroupSummary {
            group_type,
            state,
            members,
            generation,
            offsets: offsets.collect(),
            assigned: self.assigned(id),
            is_simple: dormant.is_some_and(|it| it.protocol_type().is_empty())
                || self.groups.get(id).is_some_and(|it| it.is_simple()),
            shared: shared.collect(),
        })
    }

    fn assigned(&self, id: &str) -> BTreeSet<AssignedTopic> {
        if let Some(group) = self.consumers.get(id) {
            let members = group.state.members.values();
            let partitions = members.flat_map(|member| &member.current.assigned);
            return partitions.map(|(topic, _)| AssignedTopic::Id(*topic)).collect_tree();
        }
        if let Some(group) = self.streams.get(id) {
            return group.state.subscribed().cloned().map(AssignedTopic::Name).collect_tree();
        }
        let assignments = self.groups.get(id).into_iter().flat_map(|group| group.assignments());
        // Connect and others have formats of their own.
        let decoded = assignments.filter_map(|assignment| {
            decode_versioned_lenient::<ConsumerProtocolAssignment>(assignment.clone()).ok()
        });
        let topics = decoded.flat_map(|assignment| assignment.assigned_partitions);
        let assigned = topics.filter(|topic| !topic.partitions.is_empty());
        assigned.map(|topic| AssignedTopic::Name(topic.topic)).collect_tree()
    }
}

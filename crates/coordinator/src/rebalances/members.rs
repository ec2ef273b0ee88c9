//! What a rebalance has left, for each protocol: the owners of the partitions, and members that differ.

use std::collections::BTreeSet;

use kalda_extensions::events::{Actor, Event, Kind, NAMED_MAX, Subject, short, some_of};
use kalda_model::CollectTree as _;
use kalda_protocol::stored::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use kalda_protocol::stored::decode_versioned_lenient;

use super::hash;
use crate::classic::{ClassicGroup, GroupState};
use crate::consumer::ConsumerState;
use crate::shard::GroupShard;

/// The member that owns each partition or task.
#[derive(Debug, Default)]
pub(super) struct Owners {
    /// A hash of each owner with its partition, sorted.
    pairs: Vec<u64>,
    /// Classic groups know topics by name, and the others by id.
    is_classic: bool,
}

/// What a member has asked for.
struct Wish {
    member: Actor,
    topics: BTreeSet<String>,
    pattern: Option<String>,
    assignor: Option<String>,
}

impl Owners {
    fn new(mut pairs: Vec<u64>, is_classic: bool) -> Self {
        pairs.sort_unstable();
        Self { pairs, is_classic }
    }

    /// How many partitions have a new owner. `None` if the group has changed its protocol.
    pub(super) fn moved_since(&self, before: &Self) -> Option<usize> {
        let is_comparable = self.is_classic == before.is_classic || before.pairs.is_empty();
        let moved = self.pairs.iter().filter(|pair| before.pairs.binary_search(pair).is_err());
        is_comparable.then(|| moved.count())
    }
}

impl GroupShard {
    /// The consumer group. During a conversion to this protocol it is empty, and the classic group counts.
    fn logged_consumers(&self, id: &str) -> Option<&ConsumerState> {
        self.consumers.get(id).map(|group| &group.state).filter(|state| state.group.epoch > 0)
    }

    pub(super) fn logged_generation(&self, id: &str) -> i32 {
        let of_consumers = self.logged_consumers(id).map(|state| state.group.epoch);
        let of_streams = || Some(self.streams.get(id)?.state.group.metadata.epoch);
        let of_classic = || Some(self.groups.get(id)?.logged()?.generation);
        of_consumers.or_else(of_streams).or_else(of_classic).unwrap_or(0)
    }

    /// The number of members, unless the group is still rebalancing.
    pub(super) fn settled_members(&self, id: &str) -> Option<usize> {
        if let Some(state) = self.logged_consumers(id) {
            return (state.members.is_empty() || state.is_settled()).then_some(state.members.len());
        }
        if let Some(group) = self.streams.get(id) {
            return matches!(group.state.name(), "Empty" | "Stable")
                .then_some(group.state.members.len());
        }
        let Some(group) = self.groups.get(id) else { return Some(0) };
        matches!(group.state(), GroupState::Empty | GroupState::Stable)
            .then_some(group.member_count())
    }

    /// `None` if the assignments have a format of their own, as those of Connect. A static member is known by its
    /// instance id.
    pub(super) fn owners(&self, id: &str) -> Option<Owners> {
        let mut pairs = Vec::new();
        if let Some(state) = self.logged_consumers(id) {
            for (member_id, member) in &state.members {
                let owner = member.metadata.instance_id.as_ref().unwrap_or(member_id);
                pairs.extend(member.current.assigned.iter().map(|at| hash((owner, at))));
            }
        } else if let Some(group) = self.streams.get(id) {
            for (member_id, member) in &group.state.members {
                let owner = member.metadata.instance_id.as_ref().unwrap_or(member_id);
                pairs.extend(member.current.assigned.active.iter().map(|task| hash((owner, task))));
            }
        } else if let Some(group) = self.groups.get(id) {
            return classic_owners(group);
        }
        Some(Owners::new(pairs, false))
    }

    /// An event if the members do not all ask for the same.
    pub(super) fn difference(&self, id: &str) -> Option<Event> {
        let wishes = match self.logged_consumers(id) {
            Some(state) => consumer_wishes(state),
            None => classic_wishes(self.groups.get(id)?),
        };
        let (first, others) = wishes.split_first()?;
        let event = |cause, text: String| {
            Event::new(Kind::MembersDiffer, Subject::Group(id.to_owned()), cause, &text)
        };
        let differs =
            |other: &&Wish| other.topics != first.topics || other.pattern != first.pattern;
        if let Some(other) = others.iter().find(differs) {
            let text = format!(
                "subscribes to {}, but {} to {}",
                other.shown(),
                first.member,
                first.shown()
            );
            let topics =
                [first, other].into_iter().flat_map(|wish| wish.topics.iter().take(NAMED_MAX));
            let event = Event { topics: topics.cloned().collect(), ..event("subscriptions", text) };
            return Some(event.by(other.member.clone()).advising(
                "Unless a deployment is under way, give each application its own group.id, so that they do not rebalance each other.",
            ));
        }
        let other = others.iter().find(|other| other.assignor != first.assignor)?;
        let [own, theirs] =
            [other, first].map(|wish| short(wish.assignor.as_deref().unwrap_or("the default")));
        let text = format!("prefers the assignor {own}, but {} prefers {theirs}", first.member);
        Some(event("assignors", text).by(other.member.clone()).advising(
            "The majority decides. Give all members the same partition.assignment.strategy or group.remote.assignor.",
        ))
    }
}

impl Wish {
    fn shown(&self) -> String {
        match &self.pattern {
            Some(pattern) => format!("the pattern {}", short(pattern)),
            None if self.topics.is_empty() => "nothing".to_owned(),
            None => some_of(self.topics.iter().map(|topic| short(topic))),
        }
    }
}

fn classic_owners(group: &ClassicGroup) -> Option<Owners> {
    let mut pairs = Vec::new();
    let members = group.logged().into_iter().flat_map(|logged| &logged.members);
    for member in members.filter(|member| !member.assignment.is_empty()) {
        let assignment =
            decode_versioned_lenient::<ConsumerProtocolAssignment>(member.assignment.clone());
        let owner = member.group_instance_id.as_ref().unwrap_or(&member.member_id);
        for topic in assignment.ok().filter(|_| group.is_consumer_group())?.assigned_partitions {
            pairs.extend(topic.partitions.iter().map(|index| hash((owner, &topic.topic, index))));
        }
    }
    Some(Owners::new(pairs, true))
}

fn classic_wishes(group: &ClassicGroup) -> Vec<Wish> {
    let wishes =
        group.offers().filter(|_| group.is_consumer_group()).filter_map(|(member, protocols)| {
            let (assignor, metadata) = protocols.first()?;
            let subscription: ConsumerProtocolSubscription =
                decode_versioned_lenient(metadata.clone()).ok()?;
            let topics = subscription.topics.into_iter().collect_tree();
            Some(Wish { member, topics, pattern: None, assignor: Some(assignor.clone()) })
        });
    wishes.collect()
}

fn consumer_wishes(state: &ConsumerState) -> Vec<Wish> {
    let wishes = state.members.values().map(|member| Wish {
        member: Actor::new("", &member.metadata.client_id, &member.metadata.client_host),
        topics: member.metadata.subscribed_topic_names.iter().cloned().collect_tree(),
        pattern: member.regex().map(str::to_owned),
        assignor: member.metadata.server_assignor.clone(),
    });
    wishes.collect()
}

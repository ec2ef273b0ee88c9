//! The logged state of a consumer group.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::{Image, TopicImage};
use kalda_model::{CollectTree as _, WallMs};
use kalda_protocol::stored::group::ConsumerGroupMemberMetadataValue;
use kalda_protocol::stored::group::consumer_group_member_metadata::ClassicMemberMetadata;

use super::records::consumer_record;
use super::views::Views;
use crate::decision::CoordinatorRecord;
use crate::members::{self, GroupState, Member, MemberState, Partitions, Protocol};
use crate::size;

/// What the coordinator keeps about the rights of a member.
const RIGHTS_BYTES: usize = 250;

/// What only consumer groups have.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Consumer {
    /// The group epoch.
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics at that epoch.
    pub(crate) metadata_hash: i64,
    /// The regular expressions of the members. An unresolved one is missing and matches nothing.
    pub(crate) regexes: BTreeMap<String, ResolvedRegex>,
    /// What members see of these topics. Not logged.
    pub(crate) views: Views,
}

/// A change of what only consumer groups have.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum ConsumerChange {
    Epoch(Option<(i32, i64)>),
    Regex(String, Option<ResolvedRegex>),
}

impl Protocol for Consumer {
    type Metadata = ConsumerGroupMemberMetadataValue;
    type Target = Partitions;
    type Current = Current;
    type Change = ConsumerChange;

    fn apply(&mut self, change: ConsumerChange) {
        match change {
            ConsumerChange::Epoch(value) => {
                (self.epoch, self.metadata_hash) = value.unwrap_or_default();
            }
            ConsumerChange::Regex(regex, Some(resolved)) => {
                self.regexes.insert(regex, resolved);
            }
            ConsumerChange::Regex(regex, None) => {
                self.regexes.remove(&regex);
            }
        }
    }

    fn is_tombstone(change: &ConsumerChange) -> bool {
        matches!(change, ConsumerChange::Epoch(None) | ConsumerChange::Regex(_, None))
    }

    fn on_removed(&mut self, member: &str) {
        self.views.remove(member);
    }

    fn size_bytes(&self) -> usize {
        let matched = self.regexes.values().map(|it| size::by_name::<()>(it.topics.iter()));
        size::by_name::<ResolvedRegex>(self.regexes.keys()) + matched.sum::<usize>()
    }

    fn member_bytes(Member { metadata, current }: &ConsumerMember) -> usize {
        let ConsumerGroupMemberMetadataValue { instance_id, rack_id, server_assignor, .. } =
            metadata;
        let optional = [instance_id, rack_id, server_assignor, &metadata.subscribed_topic_regex];
        let classic = metadata.classic_member_metadata.as_ref();
        let offered = classic.into_iter().flat_map(|classic| &classic.supported_protocols);
        RIGHTS_BYTES
            + optional.into_iter().map(|text| size::optional(text.as_ref())).sum::<usize>()
            + size::text(&metadata.client_id)
            + size::text(&metadata.client_host)
            + size::names(&metadata.subscribed_topic_names)
            + offered
                .map(|it| size_of_val(it) + size::text(&it.name) + it.metadata.len())
                .sum::<usize>()
            + current.size_bytes()
    }

    fn record(group: &str, change: &Change) -> CoordinatorRecord {
        consumer_record(group, change)
    }
}

pub(crate) type ConsumerState = GroupState<Consumer>;
pub(crate) type ConsumerMember = Member<Consumer>;
pub(crate) type Change = members::Change<Consumer>;
pub(crate) type Current = members::Current<Partitions>;

impl Current {
    /// An assignment whose partitions the member has since `epoch`.
    pub(crate) fn since(epoch: i32, assigned: Partitions) -> Self {
        let since = assigned.iter().map(|partition| (*partition, epoch)).collect_tree();
        Self { epoch, previous_epoch: epoch, assigned, since, ..Self::default() }
    }
}

impl ConsumerMember {
    /// The classic protocol's metadata; `None` for a member of the consumer protocol.
    pub(crate) fn classic(&self) -> Option<&ClassicMemberMetadata> {
        self.metadata.classic_member_metadata.as_ref()
    }

    /// The regular expression of its subscription.
    pub(crate) fn regex(&self) -> Option<&str> {
        self.metadata.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty())
    }
}

/// The topics that match a regular expression.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ResolvedRegex {
    pub(crate) topics: BTreeSet<String>,
    /// The end offset of the metadata that was used.
    pub(crate) version: i64,
    /// The wall-clock time of the resolution.
    pub(crate) timestamp_ms: WallMs,
}

impl ConsumerState {
    /// The member id of a static member.
    pub(crate) fn instance(&self, instance: &str) -> Option<&str> {
        self.members
            .iter()
            .find(|(_, member)| member.metadata.instance_id.as_deref() == Some(instance))
            .map(|(id, _)| id.as_str())
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribers(topic).next().is_some()
    }

    /// The topics that the member subscribes to, by name or by regular expression.
    pub(crate) fn subscription<'a>(
        &'a self,
        id: &str,
        member: &'a ConsumerMember,
    ) -> impl Iterator<Item = &'a str> {
        let matched = self.matched(id, member).into_iter().flatten();
        member.metadata.subscribed_topic_names.iter().chain(matched).map(String::as_str)
    }

    /// The topics that match the member's regular expression and that it may describe.
    fn matched(&self, id: &str, member: &ConsumerMember) -> Option<&BTreeSet<String>> {
        let resolved = self.group.regexes.get(member.regex()?)?;
        Some(self.group.views.get(id).map_or(&resolved.topics, |view| &**view))
    }

    fn wants(&self, id: &str, member: &ConsumerMember, topic: &str) -> bool {
        self.matched(id, member).is_some_and(|matched| matched.contains(topic))
            || member.metadata.subscribed_topic_names.iter().any(|name| name == topic)
    }

    /// Whether the member subscribes to the topic.
    pub(crate) fn reads(&self, member_id: &str, topic: &str) -> bool {
        self.members.get(member_id).is_some_and(|member| self.wants(member_id, member, topic))
    }

    /// The subscribed topics that exist, ordered by name.
    pub(crate) fn topics<'a>(&self, image: &'a Image) -> Vec<&'a TopicImage> {
        let members = self.members.iter();
        let names: BTreeSet<&str> =
            members.flat_map(|(id, member)| self.subscription(id, member)).collect_tree();
        names.into_iter().filter_map(|name| image.topics.by_name(name)).map(AsRef::as_ref).collect()
    }

    pub(crate) fn subscribers<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a str> {
        self.members
            .iter()
            .filter(move |(id, member)| self.wants(id, member, topic))
            .map(|(id, _)| id.as_str())
    }

    /// The regular expressions of all members, including unresolved ones.
    pub(crate) fn subscribed_regexes(&self) -> BTreeSet<&str> {
        self.members.values().filter_map(ConsumerMember::regex).collect_tree()
    }

    /// Whether all members have their target assignments.
    pub(crate) fn is_settled(&self) -> bool {
        self.are_settled(self.members.iter())
    }

    /// [`Self::is_settled`] without one member.
    pub(crate) fn is_settled_without(&self, member_id: &str) -> bool {
        self.are_settled(self.members.iter().filter(|(id, _)| *id != member_id))
    }

    fn are_settled<'a>(
        &self,
        mut members: impl Iterator<Item = (&'a String, &'a ConsumerMember)>,
    ) -> bool {
        self.group.epoch == self.target_epoch
            && members.all(|(id, member)| {
                member.current.state == MemberState::Stable
                    && member.current.epoch == self.target_epoch
                    && self.targets.get(id).map_or(member.current.assigned.is_empty(), |target| {
                        *target == member.current.assigned
                    })
            })
    }

    /// Kafka's name of the state, which tools print.
    pub(crate) fn name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.group.epoch > self.target_epoch {
            "Assigning"
        } else if self.is_settled() {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}

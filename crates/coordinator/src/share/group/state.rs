//! The logged state of a share group.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::{Image, TopicImage};
use kalda_model::{CollectTree as _, TopicId};
use kalda_protocol::stored::group::ShareGroupMemberMetadataValue;

use super::records::share_record;
use crate::decision::CoordinatorRecord;
use crate::members::{self, Assigned, GroupState, Member, Partitions, Protocol};
use crate::size;

/// The current assignment of a member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) assigned: Partitions,
}

/// The partitions of a topic that have a state at the share coordinator.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TopicState {
    pub(crate) name: String,
    /// The state is being created.
    pub(crate) initializing: BTreeSet<i32>,
    pub(crate) initialized: BTreeSet<i32>,
}

/// The topics of a group with their states.
pub(crate) type Topics = BTreeMap<TopicId, TopicState>;

/// What only share groups have.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Share {
    /// The group epoch.
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics at that epoch.
    pub(crate) metadata_hash: i64,
    pub(crate) topics: Topics,
}

/// A change of what only share groups have.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum ShareChange {
    Epoch(Option<(i32, i64)>),
    Topics(Option<Topics>),
}

impl Protocol for Share {
    type Metadata = ShareGroupMemberMetadataValue;
    type Target = Partitions;
    type Current = Current;
    type Change = ShareChange;

    fn apply(&mut self, change: ShareChange) {
        match change {
            ShareChange::Epoch(value) => {
                (self.epoch, self.metadata_hash) = value.unwrap_or_default();
            }
            ShareChange::Topics(topics) => self.topics = topics.unwrap_or_default(),
        }
    }

    fn is_tombstone(change: &ShareChange) -> bool {
        matches!(change, ShareChange::Epoch(None) | ShareChange::Topics(None))
    }

    fn size_bytes(&self) -> usize {
        let of_topic = |topic: &TopicState| {
            size::text(&topic.name)
                + size::tree::<i32>(topic.initializing.len())
                + size::tree::<i32>(topic.initialized.len())
        };
        size::tree::<(TopicId, TopicState)>(self.topics.len())
            + self.topics.values().map(of_topic).sum::<usize>()
    }

    fn member_bytes(Member { metadata, current }: &Member<Self>) -> usize {
        size::optional(metadata.rack_id.as_ref())
            + size::text(&metadata.client_id)
            + size::text(&metadata.client_host)
            + size::names(&metadata.subscribed_topic_names)
            + 2 * current.assigned.size_bytes()
    }

    fn record(group: &str, change: &Change) -> CoordinatorRecord {
        share_record(group, change)
    }
}

pub(crate) type ShareState = GroupState<Share>;
pub(crate) type Change = members::Change<Share>;

impl ShareState {
    /// Kafka's name of the state, which tools print.
    pub(crate) fn name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// The subscribed topics that exist, ordered by name.
    pub(crate) fn subscribed<'a>(&self, image: &'a Image) -> Vec<&'a TopicImage> {
        let members = self.members.values();
        let names: BTreeSet<&String> =
            members.flat_map(|member| &member.metadata.subscribed_topic_names).collect_tree();
        names.into_iter().filter_map(|name| image.topics.by_name(name)).map(AsRef::as_ref).collect()
    }

    /// The partitions that members of these topics can get: those with a state.
    pub(crate) fn assignable(&self, topic: &TopicImage) -> impl Iterator<Item = (TopicId, i32)> {
        let known =
            self.group.topics.get(&topic.id).into_iter().flat_map(|known| &known.initialized);
        let existing = known.filter(|index| topic.partitions.contains_key(index));
        existing.map(|index| (topic.id, *index))
    }
}

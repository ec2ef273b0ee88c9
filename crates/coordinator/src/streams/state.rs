//! The logged state of a streams group.

use kalda_protocol::stored::group::{
    StreamsGroupMemberMetadataValue, StreamsGroupMetadataValue, StreamsGroupTopologyValue,
};

use super::records::streams_record;
use super::tasks::{Assignment, Task};
use crate::assignment_interval::FIRST_EPOCH;
use crate::decision::CoordinatorRecord;
use crate::members::{self, Assigned, GroupState, Member, MemberState, Protocol};
use crate::size;

/// What only streams groups have.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Streams {
    /// The group epoch, and what it was started for. The epoch is 0 until it is logged.
    pub(crate) metadata: StreamsGroupMetadataValue,
    /// The topology of the first member.
    pub(crate) topology: Option<StreamsGroupTopologyValue>,
}

/// A change of what only streams groups have.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum StreamsChange {
    Metadata(Option<StreamsGroupMetadataValue>),
    Topology(Option<StreamsGroupTopologyValue>),
}

impl Protocol for Streams {
    type Metadata = StreamsGroupMemberMetadataValue;
    type Target = Assignment;
    type Current = Current;
    type Change = StreamsChange;

    const NO_TARGET_EPOCH: i32 = FIRST_EPOCH;

    fn apply(&mut self, change: StreamsChange) {
        match change {
            StreamsChange::Metadata(value) => self.metadata = value.unwrap_or_default(),
            StreamsChange::Topology(value) => self.topology = value,
        }
    }

    fn is_tombstone(change: &StreamsChange) -> bool {
        matches!(change, StreamsChange::Metadata(None) | StreamsChange::Topology(None))
    }

    fn size_bytes(&self) -> usize {
        size::decoded(&self.metadata) + self.topology.as_ref().map_or(0, size::decoded)
    }

    /// The offsets that the member reports count as one more assignment.
    fn member_bytes(Member { metadata, current }: &StreamsMember) -> usize {
        size::decoded(metadata) + current.size_bytes() + current.assigned.size_bytes()
    }

    fn record(group: &str, change: &Change) -> CoordinatorRecord {
        streams_record(group, change)
    }
}

impl Assigned for Assignment {
    type Part = Task;

    fn is_empty(&self) -> bool {
        Self::is_empty(self)
    }

    fn size_bytes(&self) -> usize {
        let of = |len: usize| size::tree::<Task>(len) + len * size::block(1);
        self.kinds().into_iter().map(|tasks| of(tasks.len())).sum()
    }
}

pub(crate) type StreamsState = GroupState<Streams>;
pub(crate) type StreamsMember = Member<Streams>;
pub(crate) type Change = members::Change<Streams>;
pub(crate) type Current = members::Current<Assignment>;

impl StreamsState {
    pub(super) fn epoch(&self) -> i32 {
        self.group.metadata.epoch.max(FIRST_EPOCH)
    }

    /// The member with this instance id.
    pub(super) fn instance(&self, instance: &str) -> Option<&str> {
        let has = |member: &StreamsMember| member.metadata.instance_id.as_deref() == Some(instance);
        self.members.iter().find(|(_, member)| has(member)).map(|(id, _)| id.as_str())
    }

    /// Kafka's name of the state, which tools print.
    pub(crate) fn name(&self) -> &'static str {
        let topology_epoch = self.group.topology.as_ref().map(|topology| topology.epoch);
        let is_settled = |member: &StreamsMember| {
            member.current.state == MemberState::Stable && member.current.epoch == self.target_epoch
        };
        if self.members.is_empty() {
            "Empty"
        } else if topology_epoch != Some(self.group.metadata.validated_topology_epoch) {
            "NotReady"
        } else if self.epoch() > self.target_epoch {
            "Assigning"
        } else if self.members.values().all(is_settled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether a subtopology reads this topic.
    /// The topics that the members read.
    pub(crate) fn subscribed(&self) -> impl Iterator<Item = &String> {
        let topology = self.group.topology.iter().filter(|_| !self.members.is_empty());
        topology.flat_map(|topology| &topology.subtopologies).flat_map(super::topology::inputs)
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.readers(topic).next().is_some()
    }

    /// The ids of the subtopologies that read this topic.
    pub(super) fn readers<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a String> {
        let all = self.group.topology.iter().flat_map(|topology| &topology.subtopologies);
        let readers = all.filter(move |it| super::topology::inputs(it).any(|name| name == topic));
        readers.map(|subtopology| &subtopology.subtopology_id)
    }
}

//! The logged state of a group, and the changes that its records make. Drafts, live groups and loading
//! all apply changes with the same function.

use std::collections::BTreeMap;
use std::fmt::Debug;

use kalda_model::WallMs;

use crate::decision::CoordinatorRecord;
use crate::size::{self, free_if_empty};

/// A protocol of groups. The type itself is the part of the state that only its groups have.
pub(crate) trait Protocol: Clone + PartialEq + Debug + Default {
    /// What a member says about itself.
    type Metadata: Clone + PartialEq + Debug + Default;
    /// What a member should have.
    type Target: Clone + PartialEq + Debug + Default;
    /// What a member has.
    type Current: Clone + PartialEq + Debug + Default;
    /// A change of the protocol's own part.
    type Change: Clone + PartialEq + Debug;

    /// The target epoch of a group without targets.
    const NO_TARGET_EPOCH: i32 = 0;

    /// Applies a change to the protocol's own part.
    fn apply(&mut self, change: Self::Change);

    /// Whether the record of the change has no value.
    fn is_tombstone(change: &Self::Change) -> bool;

    /// Called when a member is removed.
    fn on_removed(&mut self, _member: &str) {}

    /// The memory that the protocol's own part points to.
    fn size_bytes(&self) -> usize;

    /// The same for a member, with its target.
    fn member_bytes(member: &Member<Self>) -> usize;

    /// The record of a change.
    fn record(group: &str, change: &Change<Self>) -> CoordinatorRecord;
}

/// A member's progress towards its target assignment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum MemberState {
    /// It has the assignment of its epoch.
    #[default]
    Stable,
    /// It must revoke partitions before it moves to the next epoch.
    UnrevokedPartitions,
    /// It waits for partitions that other members have not revoked yet.
    UnreleasedPartitions,
}

/// What a member can have that only one member may have at a time: partitions or tasks.
pub(crate) trait Assigned: Clone + PartialEq + Debug + Default {
    /// One partition or task.
    type Part: Clone + Ord + Debug;

    fn is_empty(&self) -> bool;

    /// The memory that it points to.
    fn size_bytes(&self) -> usize;
}

/// The current assignment of a member that must revoke before others can have the same.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Current<A: Assigned> {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: A,
    pub(crate) revoking: A,
    /// The epoch in which the member got each of these. Commits with an older epoch are refused.
    pub(crate) since: BTreeMap<A::Part, i32>,
}

impl<A: Assigned> Current<A> {
    /// The memory of the assignment, of a target of the same size, and of what is revoked.
    pub(crate) fn size_bytes(&self) -> usize {
        2 * self.assigned.size_bytes()
            + self.revoking.size_bytes()
            + size::tree::<(A::Part, i32)>(self.since.len())
    }

    /// What the member must revoke, if there is anything.
    pub(crate) fn owed(&self) -> Option<&A> {
        Some(&self.revoking).filter(|revoking| !revoking.is_empty())
    }
}

/// One member.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Member<P: Protocol> {
    pub(crate) metadata: P::Metadata,
    pub(crate) current: P::Current,
}

/// The logged state of a group.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct GroupState<P: Protocol> {
    /// The protocol's own part, with the group epoch. Each change of members, subscriptions or topics
    /// increases it.
    pub(crate) group: P,
    /// The group epoch that `targets` was computed for.
    pub(crate) target_epoch: i32,
    /// When `targets` was computed. 0 if it is unknown.
    pub(crate) targeted_at: WallMs,
    pub(crate) members: BTreeMap<String, Member<P>>,
    /// The target assignment of each member.
    pub(crate) targets: BTreeMap<String, P::Target>,
}

impl<P: Protocol> Default for GroupState<P> {
    fn default() -> Self {
        Self {
            group: P::default(),
            target_epoch: P::NO_TARGET_EPOCH,
            targeted_at: WallMs::default(),
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
        }
    }
}

/// The content of a group's record; `None` is a tombstone.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Change<P: Protocol> {
    Group(P::Change),
    Member(String, Option<P::Metadata>),
    TargetEpoch(Option<(i32, WallMs)>),
    Target(String, Option<P::Target>),
    Current(String, Option<P::Current>),
}

impl<P: Protocol> Change<P> {
    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            Self::Group(change) => P::is_tombstone(change),
            Self::Member(_, value) => value.is_none(),
            Self::TargetEpoch(value) => value.is_none(),
            Self::Target(_, value) => value.is_none(),
            Self::Current(_, value) => value.is_none(),
        }
    }
}

impl<P: Protocol> GroupState<P> {
    pub(crate) fn apply(&mut self, change: Change<P>) {
        match change {
            Change::Group(change) => self.group.apply(change),
            Change::Member(id, Some(metadata)) => {
                self.members.entry(id).or_default().metadata = metadata;
            }
            Change::Member(id, None) => {
                self.members.remove(&id);
                self.group.on_removed(&id);
                free_if_empty(&mut self.members);
            }
            Change::TargetEpoch(value) => {
                (self.target_epoch, self.targeted_at) =
                    value.unwrap_or((P::NO_TARGET_EPOCH, WallMs::default()));
            }
            Change::Target(id, Some(target)) => {
                self.targets.insert(id, target);
            }
            Change::Target(id, None) => {
                self.targets.remove(&id);
                free_if_empty(&mut self.targets);
            }
            // After compaction, this record may precede the member's metadata record.
            Change::Current(id, Some(current)) => {
                self.members.entry(id).or_default().current = current;
            }
            Change::Current(id, None) => {
                if let Some(member) = self.members.get_mut(&id) {
                    member.current = P::Current::default();
                }
            }
        }
    }

    /// The memory that the group points to. A target counts as much as the member's current assignment.
    pub(crate) fn size_bytes(&self) -> usize {
        self.group.size_bytes()
            + size::by_name::<Member<P>>(self.members.keys())
            + size::by_name::<P::Target>(self.targets.keys())
            + self.members.values().map(P::member_bytes).sum::<usize>()
    }

    pub(crate) fn target_of(&self, member: &str) -> P::Target {
        self.targets.get(member).cloned().unwrap_or_default()
    }
}

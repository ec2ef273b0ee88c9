//! The state of a classic group.
//!
//! The other files of this folder implement its transitions. Only [`ClassicGroup::replay`] changes
//! `logged`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kalda_extensions::events::Actor;
use kalda_model::{MonotonicMs, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::join_group::JoinGroupRequestProtocol;
use kalda_protocol::stored::consumer_protocol::ConsumerProtocolSubscription;
use kalda_protocol::stored::decode_versioned_lenient;
use kalda_protocol::stored::group::GroupMetadataValue;
use kalda_protocol::stored::group::group_metadata::MemberMetadata;

use super::member::Member;
use crate::decision::CoordinatorRecord;
use crate::offsets::Expiry;
use crate::records;

/// The protocol type of Kafka's consumers. The broker reads the metadata of this type only.
pub(crate) const CONSUMER: &str = "consumer";

/// The state of a group. The shard removes dead groups, so there is no such state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GroupState {
    /// No members; the group may have offsets.
    Empty,
    /// Waiting for members to join.
    PreparingRebalance,
    /// Waiting for the leader's assignment.
    CompletingRebalance,
    /// All members have their assignments.
    Stable,
}

impl GroupState {
    /// Kafka's name of the state, which tools print.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// The identity that a request claims.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Membership<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) instance_id: Option<&'a str>,
    pub(crate) generation: i32,
}

/// The timer that ends the join phase.
#[derive(Clone, Copy, Debug)]
pub(crate) enum JoinTimer {
    /// The first join of an empty group. New members extend the delay while time remains.
    Initial { at_ms: MonotonicMs, delay_ms: i32, remaining_ms: i32 },
    /// The rebalance timeout.
    Rebalance { at_ms: MonotonicMs },
}

/// A classic group, or a simple group, which has only offsets.
#[derive(Clone, Debug)]
pub(crate) struct ClassicGroup {
    pub(crate) id: String,
    /// The group's last record.
    pub(super) logged: Option<GroupMetadataValue>,
    pub(super) state: GroupState,
    /// Whether the join phase started from Empty, with the initial delay.
    pub(super) joining_from_empty: bool,
    /// When the group entered its state, as wall-clock time. `None` for a simple group and for old
    /// records without this field.
    pub(super) state_since_ms: Option<WallMs>,
    pub(super) generation: i32,
    /// The protocol type of the first member; `None` for a simple group.
    pub(super) protocol_type: Option<String>,
    /// The assignor, which is selected at the end of the join phase.
    pub(super) protocol: Option<String>,
    pub(super) leader: Option<String>,
    pub(super) members: BTreeMap<String, Member>,
    /// Member ids by instance id.
    pub(super) static_members: BTreeMap<String, String>,
    /// Member ids that the coordinator assigned but that have not joined yet, with their expiry
    /// time.
    pub(super) pending_joins: BTreeMap<String, MonotonicMs>,
    /// Members that have joined the generation but have not sent SyncGroup yet.
    pub(super) pending_syncs: BTreeSet<String>,
    pub(super) join_timer: Option<JoinTimer>,
    /// When the members in `pending_syncs` are removed.
    pub(super) sync_deadline_ms: Option<MonotonicMs>,
    /// Whether a member joined since the initial delay was last extended.
    pub(super) new_member_added: bool,
    /// The topics that the members subscribe to; `None` if they are unknown.
    pub(super) subscribed_topics: Option<BTreeSet<String>>,
}

impl ClassicGroup {
    pub(crate) fn new(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            logged: None,
            state: GroupState::Empty,
            joining_from_empty: false,
            state_since_ms: None,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_joins: BTreeMap::new(),
            pending_syncs: BTreeSet::new(),
            join_timer: None,
            sync_deadline_ms: None,
            new_member_added: false,
            subscribed_topics: None,
        }
    }

    pub(crate) fn state(&self) -> GroupState {
        self.state
    }

    pub(crate) fn logged(&self) -> Option<&GroupMetadataValue> {
        self.logged.as_ref()
    }

    /// Whether the group has no members, joined or pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.state == GroupState::Empty && self.pending_joins.is_empty()
    }

    #[cfg(test)]
    pub(crate) fn member_ids(&self) -> impl Iterator<Item = &str> {
        self.members.keys().chain(self.pending_joins.keys()).map(String::as_str)
    }

    /// Whether the member has joined, or has got its id to do so.
    pub(crate) fn expects(&self, member_id: &str) -> bool {
        self.members.contains_key(member_id) || self.pending_joins.contains_key(member_id)
    }

    /// Empty for a simple group.
    pub(crate) fn protocol_type(&self) -> &str {
        self.protocol_type.as_deref().unwrap_or_default()
    }

    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    /// The assignments of a group of consumers, in the format of its assignor.
    pub(crate) fn assignments(&self) -> impl Iterator<Item = &Bytes> {
        let is_of_consumers = self.protocol_type.as_deref() == Some(CONSUMER);
        self.members
            .values()
            .map(|member| &member.assignment)
            .filter(move |it| is_of_consumers && !it.is_empty())
    }

    /// Each member with its assignors and their metadata.
    pub(crate) fn offers(&self) -> impl Iterator<Item = (Actor, &[(String, Bytes)])> {
        self.members.values().map(|member| (member.actor(), &*member.protocols))
    }

    /// The member with this instance id.
    pub(crate) fn holder(&self, instance_id: &str) -> Option<Actor> {
        self.members.get(self.static_members.get(instance_id)?).map(Member::actor)
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Checks the invariants that hold between events.
    #[cfg(test)]
    pub(crate) fn assert_consistent(&self) {
        let known = |id: &String| self.members.contains_key(id);
        assert!(self.leader.as_ref().is_none_or(known), "the leader is a member");
        assert!(self.pending_syncs.iter().all(known), "a pending sync has a member");
        assert!(self.static_members.values().all(known), "a static member is a member");
        assert_eq!(self.state == GroupState::Empty, self.members.is_empty() && !self.is_joining());
        assert_eq!(self.join_timer.is_some(), self.is_joining(), "a join phase has a timer");
        for member in self.members.values() {
            assert!(
                member.waiting_join.is_none() || self.is_joining(),
                "joins wait only in the join phase"
            );
            let syncing = self.state == GroupState::CompletingRebalance;
            assert!(member.waiting_sync.is_none() || syncing, "syncs wait only for the leader");
        }
    }

    #[cfg(test)]
    fn is_joining(&self) -> bool {
        self.state == GroupState::PreparingRebalance
    }

    /// Whether the group never had a generation.
    pub(crate) fn has_no_history(&self) -> bool {
        self.generation == 0
    }

    pub(super) fn transition(&mut self, state: GroupState, wall_ms: WallMs) {
        self.state = state;
        self.state_since_ms = Some(wall_ms);
    }

    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(crate) fn is_consumer_group(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Whether only commits have created the group.
    pub(crate) fn is_simple(&self) -> bool {
        self.protocol_type.is_none()
    }

    /// The longest rebalance timeout of the members.
    pub(super) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0).max(0)
    }

    /// Checks the member id and the instance id. A static member with another member id was
    /// replaced, so the request is fenced.
    pub(super) fn check_member(&self, sender: Membership<'_>) -> Result<(), ErrorCode> {
        if let Some(instance) = sender.instance_id {
            match self.static_members.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(holder) if holder != sender.member_id => {
                    return Err(ErrorCode::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        if self.members.contains_key(sender.member_id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// As [`Self::check_member`], and checks the generation.
    pub(super) fn check_generation(&self, sender: Membership<'_>) -> Result<(), ErrorCode> {
        self.check_member(sender)?;
        if sender.generation == self.generation {
            Ok(())
        } else {
            Err(ErrorCode::IllegalGeneration)
        }
    }

    /// Checks whether the sender may commit offsets. Without a member id, a commit is allowed only
    /// for an empty group. A transactional commit without one is always allowed, because old
    /// producers do not send it.
    pub(crate) fn check_commit(
        &self,
        sender: Membership<'_>,
        kind: CommitKind,
    ) -> Result<(), ErrorCode> {
        if sender.generation < 0 && self.state == GroupState::Empty {
            return Ok(());
        }
        if sender.generation >= 0 || !sender.member_id.is_empty() || sender.instance_id.is_some() {
            self.check_generation(sender)?;
        } else if kind == CommitKind::Plain {
            return Err(ErrorCode::UnknownMemberId);
        }
        // The member must finish joining before it commits.
        if kind == CommitKind::Plain && self.state == GroupState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// A commit renews the member's session.
    pub(crate) fn on_commit(&mut self, member_id: &str, now_ms: MonotonicMs) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.renew_session(now_ms);
        }
    }

    /// Whether the group supports a member with these protocols.
    pub(super) fn supports(
        &self,
        protocol_type: &str,
        protocols: &[JoinGroupRequestProtocol],
    ) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols
                .iter()
                .any(|offer| self.members.values().all(|member| member.supports(&offer.name)))
    }

    /// Selects the protocol with the most votes. Each member votes for the first protocol on its
    /// list that all members support. If several have the most votes, the leader's preference
    /// decides.
    pub(super) fn vote(&self) -> Option<String> {
        let common = |name: &str| self.members.values().all(|member| member.supports(name));
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some((choice, _)) = member.protocols.iter().find(|(name, _)| common(name)) {
                *votes.entry(choice).or_default() += 1;
            }
        }
        let most = votes.values().max().copied()?;
        let leader = self.leader.as_ref().and_then(|id| self.members.get(id));
        let preferred = leader
            .iter()
            .flat_map(|leader| &leader.protocols)
            .map(|(name, _)| name.as_str())
            .find(|name| votes.get(name) == Some(&most));
        let winner = preferred
            .or_else(|| votes.iter().find(|(_, count)| **count == most).map(|(name, _)| *name));
        winner.map(str::to_owned)
    }

    /// The topics that the members subscribe to. `None` if this is not a consumer group or the
    /// metadata is not in Kafka's format.
    pub(super) fn subscriptions(&self) -> Option<BTreeSet<String>> {
        if !self.is_consumer_group() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let subscription: ConsumerProtocolSubscription =
                decode_versioned_lenient(member.metadata(protocol)).ok()?;
            topics.extend(subscription.topics);
        }
        Some(topics)
    }

    /// Whether the group subscribes to the topic. If the subscription of a consumer group is
    /// unknown, it may include any topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.is_consumer_group(),
        }
    }

    /// Whether single offsets may be deleted. With members, only consumer groups allow it, because
    /// the subscription of others is unknown.
    pub(crate) fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        if self.state == GroupState::Empty || self.is_consumer_group() {
            Ok(())
        } else {
            Err(ErrorCode::NonEmptyGroup)
        }
    }

    /// When the retention time of the group's offsets starts.
    pub(crate) fn expiry(&self) -> Expiry {
        if self.protocol_type.is_none() {
            return Expiry::SinceCommit;
        }
        match self.state {
            GroupState::Empty => {
                self.state_since_ms.map_or(Expiry::SinceCommit, Expiry::SinceEmpty)
            }
            GroupState::Stable if self.is_consumer_group() && self.subscribed_topics.is_some() => {
                Expiry::SinceCommit
            }
            _ => Expiry::Never,
        }
    }

    /// Creates the group's record with the given assignments.
    pub(super) fn record(&self, assignment: impl Fn(&Member) -> Bytes) -> CoordinatorRecord {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self
            .members
            .values()
            .map(|member| MemberMetadata {
                member_id: member.id.clone(),
                group_instance_id: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout: member.rebalance_timeout_ms,
                session_timeout: member.session_timeout_ms,
                subscription: member.metadata(protocol),
                assignment: assignment(member),
            })
            .collect();
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_since_ms.map_or(-1, |since_ms| since_ms.0),
            members,
        };
        records::group_record(&self.id, &value)
    }

    /// Applies the group's record. If it completes the current sync, the members get their
    /// assignments and the group becomes stable.
    pub(crate) fn replay(&mut self, value: GroupMetadataValue) {
        let completes_sync = self.state == GroupState::CompletingRebalance
            && self.generation == value.generation
            && !value.members.is_empty();
        if completes_sync {
            for logged in &value.members {
                if let Some(member) = self.members.get_mut(&logged.member_id) {
                    member.assignment = logged.assignment.clone();
                }
            }
            self.state = GroupState::Stable;
        }
        self.logged = Some(value);
    }

    /// Restores the group from its record. Every member gets a full session.
    pub(crate) fn on_loaded(&mut self, now_ms: MonotonicMs) {
        let Some(value) = &self.logged else { return };
        self.generation = value.generation;
        self.protocol_type = (!value.protocol_type.is_empty()).then(|| value.protocol_type.clone());
        self.protocol.clone_from(&value.protocol);
        self.leader.clone_from(&value.leader);
        self.state_since_ms =
            (value.current_state_timestamp >= 0).then_some(WallMs(value.current_state_timestamp));
        let protocol = value.protocol.clone().unwrap_or_default();
        for logged in &value.members {
            let mut member = Member {
                id: logged.member_id.clone(),
                instance_id: logged.group_instance_id.clone(),
                user: std::sync::Arc::default(),
                client_id: logged.client_id.clone(),
                client_host: logged.client_host.clone(),
                // Version 0 has one timeout for both.
                rebalance_timeout_ms: match logged.rebalance_timeout {
                    -1 => logged.session_timeout,
                    timeout => timeout,
                },
                session_timeout_ms: logged.session_timeout,
                protocols: vec![(protocol.clone(), logged.subscription.clone())],
                assignment: logged.assignment.clone(),
                is_new: false,
                waiting_join: None,
                waiting_sync: None,
                session_deadline_ms: MonotonicMs(0),
            };
            member.renew_session(now_ms);
            if let Some(instance) = &member.instance_id {
                self.static_members.insert(instance.clone(), member.id.clone());
            }
            self.members.insert(member.id.clone(), member);
        }
        self.state = if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable };
        self.subscribed_topics = self.subscriptions();
        if !self.members.is_empty() && self.leader.is_none() {
            self.resume_conversion(now_ms);
        }
    }
}

/// The type of an offset commit request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommitKind {
    Plain,
    Transactional,
}

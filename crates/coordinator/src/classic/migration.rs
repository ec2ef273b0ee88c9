//! Converts a classic group with members to the consumer protocol and back (KIP-848). The shard
//! decides whether a conversion is allowed.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kalda_metadata::Image;
use kalda_model::{CollectTree as _, MonotonicMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::join_group::JoinGroupResponse;
use kalda_protocol::stored::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use kalda_protocol::stored::decode_versioned_lenient;
use kalda_protocol::stored::group::consumer_group_member_metadata::{
    ClassicMemberMetadata, ClassicProtocol,
};
use kalda_protocol::stored::group::{ClassicMember, ConsumerGroupMemberMetadataValue};

use super::group::{CONSUMER, ClassicGroup, GroupState, JoinTimer};
use super::join::{Join, MEMBER_ID_REQUIRED_SINCE, join_error};
use super::member::Member;
use crate::consumer::{ConsumerMember, ConsumerState, Current, client_assignment};
use crate::decision::{CoordinatorRecord, Turn};
use crate::members::Partitions;
use crate::members::sorted;
use crate::rebalances::Reason;

const OTHER_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default assignor before re-attempting the upgrade";

/// A classic member that replaces a static member of the consumer protocol.
#[derive(Clone, Copy)]
pub(crate) struct Successor<'a> {
    pub(crate) join: Join<'a>,
    pub(crate) old_id: &'a str,
    pub(crate) new_id: &'a str,
}

impl ClassicGroup {
    /// The state of the group after its conversion to the consumer protocol. The generation becomes
    /// the epoch of the group and of all members. The metadata hash is 0, so that the coordinator
    /// computes a new assignment.
    ///
    /// # Errors
    /// The reason why the group cannot be converted.
    pub(crate) fn to_consumer_state(&self, image: &Image) -> Result<ConsumerState, &'static str> {
        if !self.is_consumer_group() {
            return Err("the group does not use the consumer embedded protocol");
        }
        let mut state = ConsumerState { target_epoch: self.generation, ..ConsumerState::default() };
        state.group.epoch = self.generation;
        let mut taken = Partitions::new();
        for member in self.members.values().filter(|member| !member.has_unassigned_id()) {
            let metadata = self.subscription_of(member);
            let subscription: ConsumerProtocolSubscription = decode_versioned_lenient(metadata)
                .map_err(|_| "the embedded consumer protocol is malformed")?;
            let mut assigned = self.assigned_to(&member.id, image)?;
            // If the leader assigned a partition to two members, only the first keeps it.
            assigned.retain(|partition| taken.insert(*partition));
            let current = Current::since(self.generation, assigned.clone());
            let metadata = member.to_consumer_metadata(subscription);
            state.targets.insert(member.id.clone(), assigned);
            state.members.insert(member.id.clone(), ConsumerMember { metadata, current });
        }
        Ok(state)
    }

    /// Before the first generation no protocol is selected. All protocols of a consumer have the
    /// same subscription.
    fn subscription_of(&self, member: &Member) -> Bytes {
        let chosen = self.protocol.as_deref().filter(|name| member.supports(name));
        match chosen.or(member.protocols.first().map(|(name, _)| name.as_str())) {
            Some(name) => member.metadata(name),
            None => Bytes::new(),
        }
    }

    /// The member's partitions from the last sync. It may still own them, whatever happened since.
    fn assigned_to(&self, member_id: &str, image: &Image) -> Result<Partitions, &'static str> {
        let mut members = self.logged.iter().flat_map(|logged| &logged.members);
        let found = members.find(|member| member.member_id == member_id);
        let Some(blob) = found.map(|member| &member.assignment).filter(|blob| !blob.is_empty())
        else {
            return Ok(Partitions::new());
        };
        let assignment: ConsumerProtocolAssignment = decode_versioned_lenient(blob.clone())
            .map_err(|_| "the embedded consumer protocol is malformed")?;
        if assignment.user_data.is_some_and(|data| !data.is_empty()) {
            return Err(OTHER_ASSIGNOR);
        }
        let mut partitions = Partitions::new();
        for assigned in assignment.assigned_partitions {
            let Some(topic) = image.topics.by_name(&assigned.topic) else { continue };
            let known = assigned.partitions.into_iter();
            let known = known.filter(|partition| topic.partitions.contains_key(partition));
            partitions.extend(known.map(|partition| (topic.id, partition)));
        }
        Ok(partitions)
    }

    /// The members and their session timeouts in milliseconds.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (&str, i32)> {
        self.members.values().map(|member| (member.id.as_str(), member.session_timeout_ms))
    }

    /// Called when the group is converted. Members that wait for a join or sync response must
    /// rejoin.
    pub(crate) fn require_rejoin(&mut self, turn: &mut Turn<'_>) {
        let error = ErrorCode::RebalanceInProgress;
        for member in self.members.values_mut() {
            if let Some(waiting) = member.waiting_join.take() {
                let response = join_error(waiting.api_version, error, &member.id);
                member.renew_session(turn.cx.now_ms);
                turn.respond(waiting.token, response);
            }
            if let Some(token) = member.waiting_sync.take() {
                member.renew_session(turn.cx.now_ms);
                turn.respond(token, super::sync_error(error));
            }
        }
    }

    /// Creates a classic group from the classic members of a consumer group, without the `removed`
    /// ones. The group epoch becomes the generation.
    fn of_consumer_state(
        id: &str,
        state: &ConsumerState,
        removed: &BTreeSet<&str>,
        turn: &Turn<'_>,
    ) -> Self {
        let mut group = Self::new(id);
        group.generation = state.group.epoch;
        group.protocol_type = Some(CONSUMER.to_owned());
        for (member_id, known) in &state.members {
            let classic = known.classic().filter(|_| !removed.contains(member_id.as_str()));
            if let Some(classic) = classic {
                let member = Member::of_consumer(member_id, &known.metadata, classic, turn);
                group.add_converted(member);
            }
        }
        group
    }

    fn add_converted(&mut self, member: Member) {
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(instance.clone(), member.id.clone());
        }
        self.members.insert(member.id.clone(), member);
    }

    /// Selects the protocol and returns the group's record. `target_of` returns the target
    /// assignment of a member.
    fn settle_converted(
        &mut self,
        target_of: impl Fn(&str) -> Partitions,
        turn: &mut Turn<'_>,
    ) -> CoordinatorRecord {
        self.protocol = self.vote();
        self.subscribed_topics = self.subscriptions();
        self.transition(GroupState::Stable, turn.wall_ms());
        let protocol = self.protocol.clone().unwrap_or_default();
        for member in self.members.values_mut() {
            let subscription = member.metadata(&protocol);
            member.assignment =
                client_assignment(&target_of(&member.id), &subscription, turn.cx.image);
        }
        self.record(|member| member.assignment.clone())
    }

    /// Converts a consumer group to a classic group when its last member of the consumer protocol
    /// leaves. Adds the group's record to the decision and starts a rebalance, because the
    /// partitions of that member have no owner.
    ///
    /// The record has no leader. A coordinator that loads it therefore knows that a rebalance is
    /// due.
    pub(crate) fn without_consumers(
        id: &str,
        state: &ConsumerState,
        removed: &[String],
        turn: &mut Turn<'_>,
    ) -> Self {
        let removed: BTreeSet<&str> = removed.iter().map(String::as_str).collect_tree();
        let mut group = Self::of_consumer_state(id, state, &removed, turn);
        let record = group.settle_converted(|member| state.target_of(member), turn);
        turn.out.records.push(record);
        group.leader = group.members.keys().next().cloned();
        group.prepare_rebalance(turn);
        group
    }

    /// As [`Self::without_consumers`], if a classic member replaces the last member of the consumer
    /// protocol. There is no rebalance if the subscription is the same and all members have their
    /// target assignments.
    pub(crate) fn with_successor(
        id: &str,
        state: &ConsumerState,
        successor: Successor<'_>,
        turn: &mut Turn<'_>,
    ) -> Self {
        let Successor { join, old_id, new_id } = successor;
        let mut group = Self::of_consumer_state(id, state, &BTreeSet::from([old_id]), turn);
        let member = Member::joining(join, new_id, turn);
        let wanted = member.protocols.first().map(|(_, metadata)| metadata.clone());
        group.add_converted(member);
        let target_of =
            |member: &str| state.target_of(if member == new_id { old_id } else { member });
        let moves = !state.is_settled_without(old_id)
            || !state.members.get(old_id).is_some_and(|old| has_same_subscription(old, wanted));
        group.leader = group.members.keys().next().cloned();
        let record = group.settle_converted(target_of, turn);
        turn.out.records.push(record);
        // As leader, the member would compute an assignment that is not needed.
        let response = JoinGroupResponse {
            leader: String::new(),
            members: Vec::new(),
            ..group.join_response(new_id)
        };
        turn.respond(join.token, response);
        // The member learns from its next request that it must rejoin, like all others.
        if moves {
            turn.cause(id, Reason::Restarted);
            group.prepare_rebalance(turn);
        }
        group
    }

    /// The log ends with the conversion of the group, so its rebalance is still due.
    pub(super) fn resume_conversion(&mut self, now_ms: MonotonicMs) {
        self.leader = self.members.keys().next().cloned();
        self.state = GroupState::PreparingRebalance;
        let timeout_ms = i64::from(self.rebalance_timeout_ms().max(1));
        self.join_timer = Some(JoinTimer::Rebalance { at_ms: now_ms + timeout_ms });
    }
}

/// Whether `subscription` has the same topics as before.
fn has_same_subscription(old: &ConsumerMember, subscription: Option<Bytes>) -> bool {
    let subscription: Option<ConsumerProtocolSubscription> =
        subscription.and_then(|metadata| decode_versioned_lenient(metadata).ok());
    let topics = subscription.map(|subscription| sorted(subscription.topics));
    old.regex().is_none() && topics.as_ref() == Some(&old.metadata.subscribed_topic_names)
}

impl Member {
    /// Whether the first join of the member has no response yet and the client does not know its
    /// member id. The client will rejoin with a new one.
    fn has_unassigned_id(&self) -> bool {
        self.is_new
            && self.instance_id.is_none()
            && self.waiting_join.is_some_and(|join| join.api_version < MEMBER_ID_REQUIRED_SINCE)
    }

    fn to_consumer_metadata(
        &self,
        subscription: ConsumerProtocolSubscription,
    ) -> ConsumerGroupMemberMetadataValue {
        let protocols = self.protocols.iter().map(|(name, metadata)| ClassicProtocol {
            name: name.clone(),
            metadata: metadata.clone(),
        });
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.clone(),
            rack_id: subscription.rack_id,
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: sorted(subscription.topics),
            subscribed_topic_regex: None,
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: None,
            classic_member_metadata: ClassicMember::Yes(ClassicMemberMetadata {
                session_timeout_ms: self.session_timeout_ms,
                supported_protocols: protocols.collect(),
            }),
        }
    }

    fn of_consumer(
        member_id: &str,
        metadata: &ConsumerGroupMemberMetadataValue,
        classic: &ClassicMemberMetadata,
        turn: &Turn<'_>,
    ) -> Self {
        let protocols = classic.supported_protocols.iter();
        let mut member = Self {
            id: member_id.to_owned(),
            instance_id: metadata.instance_id.clone(),
            user: Arc::default(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            rebalance_timeout_ms: metadata.rebalance_timeout_ms,
            session_timeout_ms: classic.session_timeout_ms,
            protocols: protocols
                .map(|protocol| (protocol.name.clone(), protocol.metadata.clone()))
                .collect(),
            assignment: Bytes::new(),
            is_new: false,
            waiting_join: None,
            waiting_sync: None,
            session_deadline_ms: MonotonicMs(0),
        };
        member.renew_session(turn.now_ms());
        member
    }

    fn joining(join: Join<'_>, member_id: &str, turn: &Turn<'_>) -> Self {
        let request = join.request;
        let mut member = Self {
            id: member_id.to_owned(),
            instance_id: request.group_instance_id.clone(),
            user: Arc::clone(&join.caller.user),
            client_id: join.caller.client_id.clone(),
            client_host: join.caller.client_host.clone(),
            rebalance_timeout_ms: join.rebalance_timeout_ms(),
            session_timeout_ms: request.session_timeout_ms,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            is_new: false,
            waiting_join: None,
            waiting_sync: None,
            session_deadline_ms: MonotonicMs(0),
        };
        member.offer(&request.protocols);
        member.renew_session(turn.now_ms());
        member
    }
}

//! Classic members of a consumer group during a migration: their JoinGroup, SyncGroup and Heartbeat
//! requests.
//!
//! The coordinator assigns their partitions too, so there is no leader. A member must rejoin
//! whenever it has partitions to revoke or to take. The responses never wait for other members.

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_metadata::Image;
use kalda_model::{CollectTree as _, MonotonicMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::heartbeat::HeartbeatRequest;
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use kalda_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use kalda_protocol::stored::consumer_protocol::assignment::TopicPartition;
use kalda_protocol::stored::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use kalda_protocol::stored::group::consumer_group_member_metadata::{
    ClassicMemberMetadata, ClassicProtocol,
};
use kalda_protocol::stored::group::{ClassicMember, ConsumerGroupMemberMetadataValue};
use kalda_protocol::stored::{decode_versioned_lenient, encode_versioned};

use super::state::{ConsumerMember, ConsumerState};
use super::{ConsumerGroup, Draft, subscription};
use crate::classic::{CONSUMER, Join, MEMBER_ID_REQUIRED_SINCE, Membership, sync_error};
use crate::decision::Turn;
use crate::members;
use crate::members::{MemberState, Partitions};
use crate::settings::{GroupSettings, MigrationPolicy};

/// The newest version of the assignment format.
const ASSIGNMENT_VERSION_MAX: i16 = 3;

/// The result of a JoinGroup request.
#[derive(Debug)]
pub(crate) enum ClassicJoin {
    Response(JoinGroupResponse),
    /// The member replaces the last member of the consumer protocol, so the group becomes a classic
    /// group.
    ReplacesLast {
        old_id: String,
        new_id: String,
    },
}

/// Why a member cannot join.
#[derive(Debug)]
pub(crate) enum Refused {
    /// An error without a member id, as in Kafka.
    Error(ErrorCode),
    /// The member must rejoin with this new member id.
    MemberIdRequired(String),
}

impl From<ErrorCode> for Refused {
    fn from(error: ErrorCode) -> Self {
        Self::Error(error)
    }
}

impl ConsumerGroup {
    /// Adds a new classic member, or handles the rejoin of a known one.
    pub(crate) fn on_classic_join(
        &mut self,
        id: &str,
        join: Join<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<ClassicJoin, Refused> {
        let request = join.request;
        let instance = request.group_instance_id.as_deref();
        let holder = instance.and_then(|id| self.state.instance(id)).map(str::to_owned);
        self.check_join(join, holder.is_some(), turn.settings)?;
        if turn.settings.consumer_migration_policy == MigrationPolicy::Disabled {
            return Err(ErrorCode::InconsistentGroupProtocol.into());
        }
        let is_unknown = request.member_id.is_empty();
        let member_id =
            if is_unknown { join.new_member_id(turn) } else { request.member_id.clone() };
        if is_unknown && instance.is_none() && join.caller.api_version >= MEMBER_ID_REQUIRED_SINCE {
            return Err(Refused::MemberIdRequired(member_id));
        }
        if instance.is_some() && !is_unknown {
            match holder.as_deref() {
                None => return Err(ErrorCode::UnknownMemberId.into()),
                Some(holder) if holder != member_id => {
                    return Err(ErrorCode::FencedInstanceId.into());
                }
                Some(_) => {}
            }
        }
        // All protocols of a consumer have the same subscription.
        let metadata = request.protocols.first().map(|protocol| protocol.metadata.clone());
        let subscription: ConsumerProtocolSubscription =
            decode_versioned_lenient(metadata.unwrap_or_default())
                .map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let mut draft = Draft::new(id, &self.state);
        if let Some(old_id) = holder.filter(|holder| *holder != member_id) {
            if self.is_last_consumer(&old_id, turn.settings) {
                return Ok(ClassicJoin::ReplacesLast { old_id, new_id: member_id });
            }
            draft.replace_member(&old_id, &member_id);
            self.deadlines.forget(&old_id);
        }
        let owned = owned_partitions(&subscription, turn.cx.image);
        let old = draft.state.members.get(&member_id).map(|member| member.metadata.clone());
        let metadata = joined_metadata(join, subscription, old.unwrap_or_else(subscription::blank));
        let change = subscription::put(&mut draft, &member_id, metadata);
        let now = self.advance(&mut draft, &member_id, change, Some(&owned), turn);
        self.deadlines.renew_session(&member_id, turn.now_ms(), request.session_timeout_ms);
        self.deadlines.set_user(&member_id, &join.caller.user);
        self.deadlines.on_joined(&member_id, turn.now_ms(), join.rebalance_timeout_ms());
        turn.out.records.extend(draft.into_records());
        Ok(ClassicJoin::Response(JoinGroupResponse {
            generation_id: now.epoch,
            protocol_type: Some(CONSUMER.to_owned()),
            protocol_name: request.protocols.first().map(|protocol| protocol.name.clone()),
            member_id,
            ..JoinGroupResponse::default()
        }))
    }

    /// Checks whether the group has room for the member and supports its protocols.
    fn check_join(
        &self,
        join: Join<'_>,
        has_holder: bool,
        settings: &GroupSettings,
    ) -> Result<(), ErrorCode> {
        let request = join.request;
        let is_known = self.state.members.contains_key(&request.member_id) || has_holder;
        if !is_known && self.state.members.len() >= settings.consumer_max_group_size {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        if request.protocol_type != CONSUMER || !supports(&self.state, request) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Whether all other members are classic, and the group may become a classic group.
    fn is_last_consumer(&self, member_id: &str, settings: &GroupSettings) -> bool {
        let mut others = self.state.members.iter().filter(|(id, _)| *id != member_id);
        let member = self.state.members.get(member_id);
        member.is_some_and(|member| member.classic().is_none())
            && others.all(|(_, member)| member.classic().is_some())
            && settings.consumer_migration_policy.allows_downgrade()
            && self.state.members.len() <= settings.max_group_size
    }

    /// Returns the assignment of a classic member.
    pub(crate) fn on_classic_sync(
        &mut self,
        request: &SyncGroupRequest,
        turn: &Turn<'_>,
    ) -> SyncGroupResponse {
        match self.sync(request, turn) {
            Ok(response) => response,
            Err(error) => sync_error(error),
        }
    }

    fn sync(
        &mut self,
        request: &SyncGroupRequest,
        turn: &Turn<'_>,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let sender = Membership {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        let (member, classic) = self.classic_member(sender)?;
        let protocol = classic.supported_protocols.first();
        let name = protocol.map(|protocol| protocol.name.as_str());
        let other_type = request.protocol_type.as_deref().is_some_and(|sent| sent != CONSUMER);
        let other_name = request.protocol_name.as_deref().is_some_and(|sent| Some(sent) != name);
        if other_type || other_name {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let behind = member.current.epoch < self.state.target_epoch;
        // The member must rejoin, unless it must revoke partitions first.
        if behind && member.current.state != MemberState::UnrevokedPartitions {
            let timeout_ms = member.metadata.rebalance_timeout_ms;
            self.deadlines.expect_join(sender.member_id, turn.now_ms(), timeout_ms);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let metadata = protocol.map(|protocol| protocol.metadata.clone()).unwrap_or_default();
        let assignment = client_assignment(&member.current.assigned, &metadata, turn.cx.image);
        let session_ms = classic.session_timeout_ms;
        self.deadlines.on_synced(sender.member_id);
        self.deadlines.renew_session(sender.member_id, turn.now_ms(), session_ms);
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
            ..SyncGroupResponse::default()
        })
    }

    /// Renews the session of a classic member, and reports when it must rejoin.
    pub(crate) fn on_classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        now_ms: MonotonicMs,
    ) -> ErrorCode {
        let sender = Membership {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        let (member, classic) = match self.classic_member(sender) {
            Ok(found) => found,
            Err(error) => return error,
        };
        let joins = member.current.epoch < self.state.group.epoch
            || match member.current.state {
                MemberState::Stable => false,
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => {
                    !waits_for_others(&self.state, sender.member_id, member)
                }
            };
        let timeout_ms = member.metadata.rebalance_timeout_ms;
        let session_ms = classic.session_timeout_ms;
        self.deadlines.renew_session(sender.member_id, now_ms, session_ms);
        if joins {
            self.deadlines.expect_join(sender.member_id, now_ms, timeout_ms);
            return ErrorCode::RebalanceInProgress;
        }
        ErrorCode::None
    }

    /// Finds the classic member that sent a request, and checks its identity and generation.
    fn classic_member(
        &self,
        sender: Membership<'_>,
    ) -> Result<(&ConsumerMember, &ClassicMemberMetadata), ErrorCode> {
        self.check_identity(sender.member_id, sender.instance_id)?;
        let member = self.state.members.get(sender.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let classic = member.classic().ok_or(ErrorCode::UnknownMemberId)?;
        if member.current.epoch == sender.generation {
            Ok((member, classic))
        } else {
            Err(ErrorCode::IllegalGeneration)
        }
    }

    /// Checks the member id and the instance id. A static member with another member id was
    /// replaced, so the request is fenced.
    pub(crate) fn check_identity(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance) = instance_id {
            let holder = self.state.instance(instance).ok_or(ErrorCode::UnknownMemberId)?;
            if holder != member_id {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        let is_member = self.state.members.contains_key(member_id);
        if is_member { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }
}

/// Whether all classic members support one of the protocols.
fn supports(state: &ConsumerState, request: &JoinGroupRequest) -> bool {
    let offers = |classic: &ClassicMemberMetadata, name: &str| {
        classic.supported_protocols.iter().any(|protocol| protocol.name == name)
    };
    request.protocols.iter().any(|offer| {
        state
            .members
            .values()
            .all(|member| member.classic().is_none_or(|classic| offers(classic, &offer.name)))
    })
}

/// The member's record after its join.
fn joined_metadata(
    join: Join<'_>,
    subscription: ConsumerProtocolSubscription,
    old: ConsumerGroupMemberMetadataValue,
) -> ConsumerGroupMemberMetadataValue {
    let request = join.request;
    let protocols = request.protocols.iter().map(|protocol| ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
    });
    ConsumerGroupMemberMetadataValue {
        instance_id: request.group_instance_id.clone().or(old.instance_id),
        rack_id: subscription.rack_id.or(old.rack_id),
        client_id: join.caller.client_id.clone(),
        client_host: join.caller.client_host.clone(),
        subscribed_topic_names: members::sorted(subscription.topics),
        subscribed_topic_regex: None,
        rebalance_timeout_ms: join.rebalance_timeout_ms(),
        server_assignor: old.server_assignor,
        classic_member_metadata: ClassicMember::Yes(ClassicMemberMetadata {
            session_timeout_ms: request.session_timeout_ms,
            supported_protocols: protocols.collect(),
        }),
    }
}

/// The partitions that the member reports as owned. Deleted topics are skipped.
fn owned_partitions(subscription: &ConsumerProtocolSubscription, image: &Image) -> Partitions {
    let known = subscription.owned_partitions.iter().filter_map(|owned| {
        let id = image.topics.by_name(&owned.topic)?.id;
        Some(owned.partitions.iter().map(move |partition| (id, *partition)))
    });
    known.flatten().collect_tree()
}

/// Whether another member still owns a partition that this member lacks.
fn waits_for_others(state: &ConsumerState, member_id: &str, member: &ConsumerMember) -> bool {
    let Some(target) = state.targets.get(member_id) else { return false };
    let mut missing = target.difference(&member.current.assigned);
    missing.any(|partition| {
        state.members.iter().any(|(id, other)| {
            let current = &other.current;
            id != member_id
                && (current.assigned.contains(partition) || current.revoking.contains(partition))
        })
    })
}

/// The assignment in the format of the classic protocol, in the version of the member's
/// subscription.
pub(crate) fn client_assignment(
    partitions: &Partitions,
    subscription: &Bytes,
    image: &Image,
) -> Bytes {
    let version = match subscription.first_chunk() {
        Some(version) => i16::from_be_bytes(*version).clamp(0, ASSIGNMENT_VERSION_MAX),
        None => 0,
    };
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic_id, partition) in partitions {
        // Deleted topics are skipped, because their names are unknown.
        if let Some(topic) = image.topics.by_id(*topic_id) {
            topics.entry(&topic.name).or_default().push(*partition);
        }
    }
    let assigned_partitions = topics
        .into_iter()
        .map(|(topic, partitions)| TopicPartition { topic: topic.to_owned(), partitions })
        .collect();
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
    encode_versioned(&assignment, version).expect("topic names are short")
}

//! JoinGroup (v0–9): adds a member to the group. The response is sent when the join phase ends.
//!
//! Called by the shard. New members wait in the group; `rebalance` returns their responses.

use std::sync::Arc;

use bytes::Bytes;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember,
};
use kalda_protocol::stored::consumer_protocol::ConsumerProtocolSubscription;
use kalda_protocol::stored::decode_versioned_lenient;

use super::group::{ClassicGroup, GroupState, Membership};
use super::member::{Member, WaitingJoin};
use crate::decision::Turn;
use crate::members::sorted;
use crate::rebalances::Reason;
use crate::records::NAME_BYTES_MAX;
use crate::request::{Caller, ReplyTo};

/// From this version on, a new member gets its id first and joins with it (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// From this version on, the protocol name may be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// Reserved bytes for the random part of a member id.
const MEMBER_ID_SUFFIX_BYTES: usize = 64;

/// A JoinGroup request with its sender.
#[derive(Clone, Copy)]
pub(crate) struct Join<'a> {
    pub(crate) token: ReplyTo<JoinGroupResponse>,
    pub(crate) caller: &'a Caller,
    pub(crate) request: &'a JoinGroupRequest,
}

impl Join<'_> {
    pub(super) fn refuse(&self, error: ErrorCode, member_id: &str, turn: &mut Turn<'_>) {
        let response = join_error(self.caller.api_version, error, member_id);
        turn.respond(self.token, response);
    }

    pub(super) fn waiting(&self) -> WaitingJoin {
        WaitingJoin { token: self.token, api_version: self.caller.api_version }
    }

    /// Version 0 has one timeout for both.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        if self.caller.api_version == 0 {
            self.request.session_timeout_ms
        } else {
            self.request.rebalance_timeout_ms
        }
    }

    /// A new member id in Kafka's format, which starts with the client id or instance id.
    pub(crate) fn new_member_id(&self, turn: &Turn<'_>) -> String {
        let owner = self.request.group_instance_id.as_deref().unwrap_or(&self.caller.client_id);
        format!("{owner}-{}", (turn.cx.new_member_id)())
    }
}

/// An error response.
pub(crate) fn join_error(api_version: i16, error: ErrorCode, member_id: &str) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error.code(),
        member_id: member_id.to_owned(),
        protocol_name: (api_version < NULL_PROTOCOL_SINCE).then(String::new),
        ..JoinGroupResponse::default()
    }
}

/// Whether a name in the request is too long for the group's record.
pub(crate) fn has_long_names(request: &JoinGroupRequest, caller: &Caller) -> bool {
    let limit = NAME_BYTES_MAX - MEMBER_ID_SUFFIX_BYTES;
    let names = [
        request.member_id.as_str(),
        request.protocol_type.as_str(),
        request.group_instance_id.as_deref().unwrap_or_default(),
        caller.client_id.as_str(),
        caller.client_host.as_str(),
    ];
    names.iter().any(|name| name.len() > limit)
        || request.protocols.iter().any(|protocol| protocol.name.len() > limit)
}

impl ClassicGroup {
    /// Adds a new member, or handles the rejoin of a known one.
    pub(crate) fn on_join(
        &mut self,
        token: ReplyTo<JoinGroupResponse>,
        caller: &Caller,
        request: &JoinGroupRequest,
        turn: &mut Turn<'_>,
    ) {
        let join = Join { token, caller, request };
        if !self.has_room_for(&request.member_id, turn.settings.max_group_size) {
            if self.members.contains_key(&request.member_id) {
                self.remove_member(&request.member_id, turn);
                turn.cause(&self.id, Reason::rejoined(request.reason.as_deref()));
                self.rebalance_or_complete_join(turn);
            }
            return join.refuse(ErrorCode::GroupMaxSizeReached, "", turn);
        }
        if !self.supports(&request.protocol_type, &request.protocols) {
            return join.refuse(ErrorCode::InconsistentGroupProtocol, &request.member_id, turn);
        }
        if request.member_id.is_empty() {
            self.join_new(join, turn)
        } else {
            self.rejoin(join, turn)
        }
    }

    /// In the join phase only waiting members count, because only they join the next generation.
    fn has_room_for(&self, member_id: &str, max_size: usize) -> bool {
        let known = self.members.get(member_id);
        match self.state {
            GroupState::Empty => true,
            GroupState::PreparingRebalance => {
                known.is_some_and(|member| member.waiting_join.is_some())
                    || self.waiting_joins() < max_size
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                known.is_some() || self.members.len() < max_size
            }
        }
    }

    fn join_new(&mut self, join: Join<'_>, turn: &mut Turn<'_>) {
        let member_id = join.new_member_id(turn);
        if let Some(instance) = &join.request.group_instance_id {
            return match self.static_members.get(instance).cloned() {
                Some(holder) => self.replace_static_member(join, &holder, &member_id, turn),
                None => self.add_member(join, member_id, turn),
            };
        }
        if join.caller.api_version >= MEMBER_ID_REQUIRED_SINCE {
            let lapses_ms = turn.now_ms() + i64::from(join.request.session_timeout_ms);
            self.pending_joins.insert(member_id.clone(), lapses_ms);
            return join.refuse(ErrorCode::MemberIdRequired, &member_id, turn);
        }
        self.add_member(join, member_id, turn);
    }

    fn rejoin(&mut self, join: Join<'_>, turn: &mut Turn<'_>) {
        let request = join.request;
        let member_id = request.member_id.as_str();
        if request.group_instance_id.is_none() && self.pending_joins.contains_key(member_id) {
            return self.add_member(join, member_id.to_owned(), turn);
        }
        let sender = Membership {
            member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: self.generation,
        };
        if let Err(error) = self.check_member(sender) {
            return join.refuse(error, member_id, turn);
        }
        let unchanged =
            self.members.get(member_id).is_some_and(|member| member.offers(&request.protocols));
        let is_leader = self.is_leader(member_id);
        match self.state {
            // The member may have missed the first response.
            GroupState::CompletingRebalance if unchanged => self.repeat_response(join, turn),
            // Nothing changes for the other members. A leader that rejoins requests a rebalance,
            // for example because topics have changed.
            GroupState::Stable if unchanged && !is_leader => self.repeat_response(join, turn),
            GroupState::Empty => join.refuse(ErrorCode::UnknownMemberId, member_id, turn),
            GroupState::PreparingRebalance
            | GroupState::CompletingRebalance
            | GroupState::Stable => {
                // The others follow a rebalance that has begun.
                if self.state != GroupState::PreparingRebalance {
                    turn.cause(&self.id, self.why_rejoined(request));
                }
                self.update_member(join, member_id, turn);
                self.rebalance_or_complete_join(turn);
            }
        }
    }

    /// The metadata of a consumer also has the partitions that it owns, so only its topics are compared.
    fn why_rejoined(&self, request: &JoinGroupRequest) -> Reason {
        let topics = |metadata: &Bytes| {
            let subscription =
                decode_versioned_lenient::<ConsumerProtocolSubscription>(metadata.clone());
            subscription.ok().filter(|_| self.is_consumer_group()).map(|it| sorted(it.topics))
        };
        let known =
            self.members.get(&request.member_id).and_then(|member| member.protocols.first());
        let wanted = request.protocols.first().and_then(|offer| topics(&offer.metadata));
        if known.and_then(|(_, metadata)| topics(metadata)) == wanted {
            Reason::rejoined(request.reason.as_deref())
        } else {
            Reason::Subscribed
        }
    }

    fn repeat_response(&mut self, join: Join<'_>, turn: &mut Turn<'_>) {
        let member_id = join.request.member_id.as_str();
        let response = self.join_response(member_id);
        turn.respond(join.token, response);
        if let Some(member) = self.members.get_mut(member_id) {
            member.renew_session(turn.cx.now_ms);
        }
    }

    fn add_member(&mut self, join: Join<'_>, member_id: String, turn: &mut Turn<'_>) {
        let request = join.request;
        self.pending_joins.remove(&member_id);
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member_id.clone());
        }
        if let Some(instance) = &request.group_instance_id {
            self.static_members.insert(instance.clone(), member_id.clone());
        }
        if self.state == GroupState::PreparingRebalance && self.joining_from_empty {
            self.new_member_added = true;
        }
        let join_timeout_ms = i64::from(turn.settings.new_member_join_timeout_ms);
        let mut member = Member {
            id: member_id.clone(),
            instance_id: request.group_instance_id.clone(),
            user: Arc::clone(&join.caller.user),
            client_id: join.caller.client_id.clone(),
            client_host: join.caller.client_host.clone(),
            rebalance_timeout_ms: join.rebalance_timeout_ms(),
            session_timeout_ms: request.session_timeout_ms,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            is_new: true,
            waiting_join: Some(join.waiting()),
            waiting_sync: None,
            session_deadline_ms: turn.now_ms() + join_timeout_ms,
        };
        member.offer(&request.protocols);
        self.members.insert(member_id, member);
        turn.cause(&self.id, Reason::Joined);
        self.rebalance_or_complete_join(turn);
    }

    /// Updates a known member, which then waits for the end of the join phase.
    pub(super) fn update_member(&mut self, join: Join<'_>, member_id: &str, turn: &mut Turn<'_>) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        member.offer(&join.request.protocols);
        member.user = Arc::clone(&join.caller.user);
        member.rebalance_timeout_ms = join.rebalance_timeout_ms();
        member.session_timeout_ms = join.request.session_timeout_ms;
        if let Some(earlier) = member.waiting_join.replace(join.waiting()) {
            // The client no longer waits for the earlier request, but its connection needs a
            // response.
            let error = join_error(earlier.api_version, ErrorCode::RebalanceInProgress, member_id);
            turn.respond(earlier.token, error);
        }
    }

    pub(super) fn waiting_joins(&self) -> usize {
        self.members.values().filter(|member| member.waiting_join.is_some()).count()
    }

    /// The JoinGroup response for a member. Only the leader gets the list of members.
    pub(super) fn join_response(&self, member_id: &str) -> JoinGroupResponse {
        JoinGroupResponse {
            error_code: ErrorCode::None.code(),
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: Some(self.protocol.clone().unwrap_or_default()),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: member_id.to_owned(),
            members: if self.is_leader(member_id) { self.member_list() } else { Vec::new() },
            ..JoinGroupResponse::default()
        }
    }

    /// All members with their metadata for the selected protocol.
    pub(super) fn member_list(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        self.members
            .values()
            .map(|member| JoinGroupResponseMember {
                member_id: member.id.clone(),
                group_instance_id: member.instance_id.clone(),
                metadata: member.metadata(protocol),
            })
            .collect()
    }
}

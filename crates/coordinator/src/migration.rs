//! Converts groups from one protocol to the other while they have members, if the migration policy
//! allows it. Called by the handlers and the timers of the shard.
//!
//! One batch converts a group: the tombstones of the old state and the records of the new one.
//! Until the batch is replayed, the shard has both. If the append fails, it removes the new one.

use std::collections::BTreeMap;

use kalda_metadata::Image;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use kalda_protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};

use crate::classic::{ClassicGroup, GroupState, Join, Successor, join_error, leave_with};
use crate::consumer::{
    self, ClassicJoin, ConsumerGroup, ConsumerMember, ConsumerState, Draft, HeartbeatOutcome,
    Refused,
};
use crate::decision::{Context, Decision, Turn};
use crate::rebalances::Reason;
use crate::records;
use crate::request::{Caller, ReplyTo};
use crate::settings::GroupSettings;
use crate::shard::GroupShard;

impl GroupShard {
    /// Handles a heartbeat of the consumer protocol. It replaces an empty classic group, and
    /// converts a classic group with members.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        token: ReplyTo<ConsumerGroupHeartbeatResponse>,
        caller: &Caller,
        request: &ConsumerGroupHeartbeatRequest,
        cx: &Context<'_>,
    ) -> Decision {
        let id = request.group_id.as_str();
        let classic = self.groups.get(id);
        let upgraded = match self.check_consumer_heartbeat(request, cx.image) {
            Ok(upgraded) => upgraded,
            Err((error, message)) => {
                let response = consumer::refuse(error, &message);
                return self.reply(token, response, cx);
            }
        };
        let replaces_classic =
            upgraded.is_some() || classic.is_some_and(|group| group.logged().is_some());
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        if replaces_classic {
            turn.out.records.push(records::group_tombstone(id));
        }
        let is_upgrade = upgraded.is_some();
        let draft = upgraded.map(|state| Draft::creating(id, state));
        let existed = self.consumers.contains_key(id);
        let group = self.consumers.entry(id.to_owned()).or_default();
        let response = match group.on_heartbeat(id, caller, request, draft, &mut turn) {
            HeartbeatOutcome::Response(response) => response,
            HeartbeatOutcome::Leaves { member_id, response } => {
                turn.cause(id, group.why_left(&member_id, None));
                fence(&mut self.groups, group, id, &[member_id], &mut turn);
                response
            }
        };
        if response.error_code != ErrorCode::None.code() {
            turn.out.records.clear();
        } else if is_upgrade && let Some(classic) = self.groups.get_mut(id) {
            group.start_sessions(classic, turn.now_ms());
            classic.require_rejoin(&mut turn);
        }
        turn.respond(token, response);
        let out = turn.out;
        if !existed && out.records.is_empty() {
            self.consumers.remove(id);
        }
        self.rearm(id);
        out
    }

    /// Checks whether the group can use the consumer protocol. Returns the converted state if it is
    /// a classic group with members.
    fn check_consumer_heartbeat(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        image: &Image,
    ) -> Result<Option<ConsumerState>, (ErrorCode, String)> {
        let id = request.group_id.as_str();
        if !records::is_group_id(id) {
            return Err((ErrorCode::InvalidRequest, "GroupId can't be empty.".to_owned()));
        }
        let joins = request.member_epoch == 0;
        let missing = |message: String| Err((ErrorCode::GroupIdNotFound, message));
        if self.is_of_other_type(id) {
            return missing(format!("Group {id} is not a consumer group."));
        }
        let members = self.groups.get(id).filter(|group| group.state() != GroupState::Empty);
        match members {
            Some(_) if !joins => missing(format!("Group {id} is not a consumer group.")),
            Some(classic) => match self.upgraded(classic, image) {
                Ok(state) => Ok(Some(state)),
                Err(reason) => missing(format!(
                    "Cannot upgrade classic group {id} to consumer group because {reason}."
                )),
            },
            None if !joins && self.has_only_offsets(id) => {
                Err((ErrorCode::UnknownMemberId, format!("Group {id} has no members.")))
            }
            None if !joins && !self.consumers.contains_key(id) => {
                missing(format!("Group {id} not found."))
            }
            None => Ok(None),
        }
    }

    /// Whether the group has never had a member here. A member that has moved from the source of a
    /// mirror meets such a group. It joins again after UNKNOWN_MEMBER_ID, and GROUP_ID_NOT_FOUND would
    /// end it.
    pub(crate) fn has_only_offsets(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(ClassicGroup::is_simple) && self.offsets.has_offsets(id)
    }

    fn upgraded(
        &self,
        classic: &ClassicGroup,
        image: &Image,
    ) -> Result<ConsumerState, &'static str> {
        if !self.settings.consumer_migration_policy.allows_upgrade() {
            return Err("online upgrade is disabled");
        }
        let state = classic.to_consumer_state(image)?;
        if state.members.len() > self.settings.consumer_max_group_size {
            return Err("the group size exceeds the consumer group maximum size");
        }
        Ok(state)
    }

    /// JoinGroup for a consumer group with members.
    pub(crate) fn join_consumer_group(
        &mut self,
        token: ReplyTo<JoinGroupResponse>,
        caller: &Caller,
        request: &JoinGroupRequest,
        cx: &Context<'_>,
    ) -> Decision {
        let id = request.group_id.as_str();
        let join = Join { token, caller, request };
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        let Some(group) = self.consumers.get_mut(id) else { return turn.out };
        match group.on_classic_join(id, join, &mut turn) {
            Ok(ClassicJoin::Response(response)) => turn.respond(token, response),
            Ok(ClassicJoin::ReplacesLast { old_id, new_id }) => {
                let mut draft = Draft::new(id, &group.state);
                draft.delete();
                turn.out.records.extend(draft.into_records());
                let successor = Successor { join, old_id: &old_id, new_id: &new_id };
                let classic = ClassicGroup::with_successor(id, &group.state, successor, &mut turn);
                self.groups.insert(id.to_owned(), classic);
            }
            Err(refused) => {
                let (error, member_id) = match refused {
                    Refused::Error(error) => (error, String::new()),
                    Refused::MemberIdRequired(member_id) => {
                        (ErrorCode::MemberIdRequired, member_id)
                    }
                };
                let response = join_error(caller.api_version, error, &member_id);
                turn.respond(token, response);
            }
        }
        let out = turn.out;
        self.rearm(id);
        out
    }

    /// LeaveGroup for a consumer group. An operator may name members of either protocol.
    pub(crate) fn leave_consumer_group(
        &mut self,
        token: ReplyTo<LeaveGroupResponse>,
        caller: &Caller,
        request: LeaveGroupRequest,
        cx: &Context<'_>,
    ) -> Decision {
        let id = request.group_id.clone();
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        let Some(group) = self.consumers.get_mut(&id) else { return turn.out };
        let mut removed: Vec<String> = Vec::new();
        let response: LeaveGroupResponse = leave_with(caller.api_version, request, |identity| {
            let instance = identity.group_instance_id.as_deref();
            let named = match (identity.member_id.as_str(), instance) {
                ("", Some(instance)) => group.state.instance(instance).map(str::to_owned),
                (member_id, _) => Some(member_id.to_owned()),
            };
            let Some(member_id) = named else { return ErrorCode::UnknownMemberId };
            match group.check_identity(&member_id, instance) {
                Ok(()) if removed.contains(&member_id) => ErrorCode::UnknownMemberId,
                Ok(()) => {
                    let left = group.why_left(&member_id, identity.reason.as_deref());
                    turn.cause(
                        &id,
                        if identity.member_id.is_empty() { Reason::Evicted } else { left },
                    );
                    removed.push(member_id);
                    ErrorCode::None
                }
                Err(error) => error,
            }
        });
        if !removed.is_empty() {
            fence(&mut self.groups, group, &id, &removed, &mut turn);
        }
        turn.respond(token, response);
        let out = turn.out;
        self.rearm(&id);
        out
    }
}

/// Removes members from a consumer group. If only classic members remain and the policy allows it,
/// the group becomes a classic group.
pub(crate) fn fence(
    classic_groups: &mut BTreeMap<String, ClassicGroup>,
    group: &mut ConsumerGroup,
    id: &str,
    removed: &[String],
    turn: &mut Turn<'_>,
) {
    for member in removed {
        group.forget(member);
    }
    let mut draft = Draft::new(id, &group.state);
    if !is_downgraded(&group.state, removed, turn.settings) {
        draft.fence(removed, turn.cx.image);
        turn.out.records.extend(draft.into_records());
        return;
    }
    draft.delete();
    turn.out.records.extend(draft.into_records());
    let classic = ClassicGroup::without_consumers(id, &group.state, removed, turn);
    classic_groups.insert(id.to_owned(), classic);
}

fn is_downgraded(state: &ConsumerState, removed: &[String], settings: &GroupSettings) -> bool {
    let stays = |(id, _): &(&String, &ConsumerMember)| !removed.contains(id);
    let count = state.members.iter().filter(stays).count();
    let mut staying = state.members.iter().filter(stays);
    count > 0
        && count <= settings.max_group_size
        && settings.consumer_migration_policy.allows_downgrade()
        && staying.all(|(_, member)| member.classic().is_some())
}

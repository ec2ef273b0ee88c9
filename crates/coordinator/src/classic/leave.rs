//! LeaveGroup (v0–5): removes one or more members. Operators use it to remove static members by
//! instance id.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};

use super::group::{ClassicGroup, GroupState, Membership};
use crate::decision::Turn;
use crate::rebalances::Reason;

/// From this version on, a request names several members, each with its own error code.
const BATCH_SINCE: i16 = 3;

/// The response for a missing group: all members are unknown.
pub(crate) fn leave_missing_group(
    request: LeaveGroupRequest,
    api_version: i16,
) -> LeaveGroupResponse {
    if request.group_id.is_empty() {
        return leave_error(ErrorCode::InvalidGroupId);
    }
    if api_version < BATCH_SINCE {
        return leave_error(ErrorCode::UnknownMemberId);
    }
    let unknown = |identity: MemberIdentity| MemberResponse {
        member_id: identity.member_id,
        group_instance_id: identity.group_instance_id,
        error_code: ErrorCode::UnknownMemberId.code(),
    };
    let members = request.members.into_iter().map(unknown).collect();
    LeaveGroupResponse { members, ..LeaveGroupResponse::default() }
}

fn leave_error(error: ErrorCode) -> LeaveGroupResponse {
    LeaveGroupResponse { error_code: error.code(), ..LeaveGroupResponse::default() }
}

/// Calls `leave_one` for each member of the request and builds the response.
pub(crate) fn leave_with(
    api_version: i16,
    request: LeaveGroupRequest,
    mut leave_one: impl FnMut(&MemberIdentity) -> ErrorCode,
) -> LeaveGroupResponse {
    if api_version < BATCH_SINCE {
        let lone = MemberIdentity { member_id: request.member_id, ..MemberIdentity::default() };
        return leave_error(leave_one(&lone));
    }
    let one = |identity: MemberIdentity| {
        let error_code = leave_one(&identity).code();
        MemberResponse {
            member_id: identity.member_id,
            group_instance_id: identity.group_instance_id,
            error_code,
        }
    };
    let members = request.members.into_iter().map(one).collect();
    LeaveGroupResponse { members, ..LeaveGroupResponse::default() }
}

impl ClassicGroup {
    /// Removes the members and starts a rebalance.
    pub(crate) fn on_leave(
        &mut self,
        api_version: i16,
        request: LeaveGroupRequest,
        turn: &mut Turn<'_>,
    ) -> LeaveGroupResponse {
        let mut left = false;
        let response = leave_with(api_version, request, |identity| {
            let error = self.leave_one(identity, turn);
            left |= error == ErrorCode::None;
            error
        });
        if left && self.state != GroupState::Empty {
            self.rebalance_or_complete_join(turn);
        }
        response
    }

    /// Removes all members, so that the group is empty at once. Returns the client id, the host and the rebalance timeout of each.
    pub(crate) fn remove_all(&mut self, turn: &mut Turn<'_>) -> Vec<([String; 2], i32)> {
        let all = self.members.values();
        let clients = all.map(|member| {
            ([member.client_id.clone(), member.client_host.clone()], member.rebalance_timeout_ms)
        });
        let clients = clients.collect();
        for member_id in Vec::from_iter(self.members.keys().cloned()) {
            self.remove_member(&member_id, turn);
        }
        if self.state != GroupState::Empty {
            self.sync_deadline_ms = None;
            self.complete_join(turn);
        }
        clients
    }

    fn leave_one(&mut self, identity: &MemberIdentity, turn: &mut Turn<'_>) -> ErrorCode {
        let instance_id = identity.group_instance_id.as_deref();
        if identity.member_id.is_empty() {
            let holder = instance_id.and_then(|id| self.static_members.get(id)).cloned();
            let Some(holder) = holder else { return ErrorCode::UnknownMemberId };
            self.remove_member(&holder, turn);
            turn.cause(&self.id, Reason::Evicted);
            return ErrorCode::None;
        }
        if self.pending_joins.remove(&identity.member_id).is_some() {
            return ErrorCode::None;
        }
        let sender =
            Membership { member_id: &identity.member_id, instance_id, generation: self.generation };
        match self.check_member(sender) {
            Ok(()) => {
                let member = self.members.get(&identity.member_id);
                let interval_ms = member.map_or(0, |member| member.rebalance_timeout_ms);
                turn.cause(&self.id, Reason::left(identity.reason.as_deref(), interval_ms));
                self.remove_member(&identity.member_id, turn);
                ErrorCode::None
            }
            Err(error) => error,
        }
    }
}

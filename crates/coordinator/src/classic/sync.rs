//! SyncGroup (v0–5): the leader sends the assignments, and the other members wait for theirs.

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::group::{ClassicGroup, GroupState, Membership};
use crate::decision::Turn;
use crate::rebalances::Reason;
use crate::request::ReplyTo;

/// An error response.
pub(crate) fn sync_error(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..SyncGroupResponse::default() }
}

impl ClassicGroup {
    /// Handles the leader's assignments. Other members wait for them.
    pub(crate) fn on_sync(
        &mut self,
        token: ReplyTo<SyncGroupResponse>,
        request: SyncGroupRequest,
        turn: &mut Turn<'_>,
    ) {
        let member_id = request.member_id.as_str();
        if let Err(error) = self.check_sync(&request) {
            return turn.respond(token, sync_error(error));
        }
        if self.state == GroupState::Stable {
            self.pending_syncs.remove(member_id);
            let now_ms = turn.now_ms();
            let Some(member) = self.members.get_mut(member_id) else { return };
            member.renew_session(now_ms);
            let assignment = member.assignment.clone();
            return turn.respond(token, self.sync_response(assignment));
        }
        self.pending_syncs.remove(member_id);
        if let Some(member) = self.members.get_mut(member_id)
            && let Some(earlier) = member.waiting_sync.replace(token)
        {
            // The client no longer waits for the earlier request, but its connection needs a
            // response.
            let error = sync_error(ErrorCode::RebalanceInProgress);
            turn.respond(earlier, error);
        }
        if self.is_leader(member_id) {
            self.assign(request, turn);
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        self.check_generation(Membership {
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        })?;
        let differs = |sent: &Option<String>, ours: &Option<String>| {
            sent.as_ref().is_some_and(|sent| Some(sent) != ours.as_ref())
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.state {
            GroupState::Empty => Err(ErrorCode::UnknownMemberId),
            GroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            GroupState::CompletingRebalance | GroupState::Stable => Ok(()),
        }
    }

    /// Adds the record with the assignments, and responses for all waiting members. They are sent
    /// once the record is committed. Replaying the record updates the group.
    fn assign(&mut self, request: SyncGroupRequest, turn: &mut Turn<'_>) {
        let given: BTreeMap<String, Bytes> = request
            .assignments
            .into_iter()
            .map(|assigned| (assigned.member_id, assigned.assignment))
            .collect_tree();
        let assignment = |id: &str| given.get(id).cloned().unwrap_or_default();
        turn.out.records.push(self.record(|member| assignment(&member.id)));
        let responses: Vec<(ReplyTo<SyncGroupResponse>, SyncGroupResponse)> = self
            .members
            .values()
            .filter_map(|member| {
                Some((member.waiting_sync?, self.sync_response(assignment(&member.id))))
            })
            .collect();
        for member in self.members.values_mut() {
            if member.waiting_sync.take().is_some() {
                member.renew_session(turn.cx.now_ms);
            }
        }
        for (token, response) in responses {
            turn.respond(token, response);
        }
    }

    /// Called when the record of the generation could not be appended. The members must rejoin.
    pub(crate) fn on_append_failed(&mut self, turn: &mut Turn<'_>) {
        match self.state {
            GroupState::CompletingRebalance | GroupState::Stable => {
                turn.cause(&self.id, Reason::AppendFailed);
                self.prepare_rebalance(turn);
            }
            GroupState::Empty | GroupState::PreparingRebalance => {}
        }
    }

    fn sync_response(&self, assignment: Bytes) -> SyncGroupResponse {
        SyncGroupResponse {
            error_code: ErrorCode::None.code(),
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment,
            ..SyncGroupResponse::default()
        }
    }
}

//! A static member that rejoins without its member id (KIP-345). It gets a new member id and
//! replaces the old member, including the assignment. The old member id is fenced.

use kalda_protocol::ErrorCode;

use super::group::{ClassicGroup, GroupState};
use super::join::{Join, join_error};
use super::sync::sync_error;
use crate::decision::Turn;
use crate::rebalances::{Reason, fenced, resumed};

/// From this version on, the response can tell the leader to skip the assignment.
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

impl ClassicGroup {
    /// Replaces the member `old_id` with `new_id`.
    pub(super) fn replace_static_member(
        &mut self,
        join: Join<'_>,
        old_id: &str,
        new_id: &str,
        turn: &mut Turn<'_>,
    ) {
        let old_leader = self.leader.clone();
        if let Some(old) = self.members.get(old_id) {
            let (caller, instance_id) =
                (join.caller, old.instance_id.as_deref().unwrap_or_default());
            if old.waiting_join.is_some() || old.waiting_sync.is_some() {
                turn.out.events.push(fenced(&self.id, instance_id, old.actor(), caller.actor()));
            } else if old.actor() == caller.actor() {
                turn.out.events.extend(resumed(
                    &self.id,
                    caller,
                    old.rebalance_timeout_ms,
                    turn.now_ms(),
                ));
            }
        }
        self.rename_member(old_id, new_id, turn);
        self.update_member(join, new_id, turn);
        if let Some(member) = self.members.get_mut(new_id) {
            member.client_id.clone_from(&join.caller.client_id);
            member.client_host.clone_from(&join.caller.client_host);
        }
        if self.state == GroupState::Stable && self.protocol == self.vote() {
            return self.respond_in_stable(join, new_id, old_leader, turn);
        }
        // During a sync, the leader may be assigning partitions to the old member id. The new one would get none.
        turn.cause(&self.id, Reason::Restarted);
        self.rebalance_or_complete_join(turn);
    }

    fn rename_member(&mut self, old_id: &str, new_id: &str, turn: &mut Turn<'_>) {
        let Some(mut member) = self.members.remove(old_id) else { return };
        if let Some(waiting) = member.waiting_join.take() {
            let fenced = join_error(waiting.api_version, ErrorCode::FencedInstanceId, old_id);
            turn.respond(waiting.token, fenced);
        }
        if let Some(token) = member.waiting_sync.take() {
            let fenced = sync_error(ErrorCode::FencedInstanceId);
            turn.respond(token, fenced);
        }
        if self.pending_syncs.remove(old_id) {
            self.pending_syncs.insert(new_id.to_owned());
        }
        if self.is_leader(old_id) {
            self.leader = Some(new_id.to_owned());
        }
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(instance.clone(), new_id.to_owned());
        }
        member.id = new_id.to_owned();
        member.is_new = false;
        member.renew_session(turn.now_ms());
        self.members.insert(new_id.to_owned(), member);
    }

    /// Only the member id changes, so there is no rebalance. The response waits until the record is
    /// committed.
    fn respond_in_stable(
        &mut self,
        join: Join<'_>,
        new_id: &str,
        old_leader: Option<String>,
        turn: &mut Turn<'_>,
    ) {
        let mut response = self.join_response(new_id);
        if join.caller.api_version >= SKIP_ASSIGNMENT_SINCE {
            response.skip_assignment = self.is_leader(new_id);
        } else {
            // An old client that is the leader would compute an assignment and fail to sync it.
            // With the old member id as leader, it acts as a follower and only syncs.
            response.leader = old_leader.unwrap_or_default();
            response.members.clear();
        }
        turn.out.records.push(self.record(|member| member.assignment.clone()));
        let Some(member) = self.members.get_mut(new_id) else { return };
        member.waiting_join = None;
        member.renew_session(turn.cx.now_ms);
        turn.respond(join.token, response);
    }
}

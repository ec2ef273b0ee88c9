//! The join phase of a rebalance. Called by everything that changes the members of the group.

use kalda_protocol::ErrorCode;

use super::group::{ClassicGroup, GroupState, JoinTimer};
use super::join::join_error;
use super::member::Member;
use super::sync::sync_error;
use crate::decision::Turn;
use crate::rebalances::Reason;

impl ClassicGroup {
    /// Called when the members change: starts a join phase, or ends the current one if all members
    /// have joined.
    pub(super) fn rebalance_or_complete_join(&mut self, turn: &mut Turn<'_>) {
        match self.state {
            GroupState::PreparingRebalance => self.complete_join_if_all_joined(turn),
            GroupState::Empty | GroupState::CompletingRebalance | GroupState::Stable => {
                self.prepare_rebalance(turn);
            }
        }
    }

    /// Starts a join phase if the leader may have assigned partitions of one of these topics.
    pub(crate) fn rebalance_if_subscribed(&mut self, topics: &[String], turn: &mut Turn<'_>) {
        let is_assigned =
            matches!(self.state, GroupState::CompletingRebalance | GroupState::Stable);
        if is_assigned && topics.iter().any(|topic| self.is_subscribed_to(topic)) {
            turn.cause(&self.id, Reason::Topics);
            self.prepare_rebalance(turn);
        }
    }

    /// Starts a join phase.
    pub(super) fn prepare_rebalance(&mut self, turn: &mut Turn<'_>) {
        if self.state == GroupState::CompletingRebalance {
            self.refuse_syncs(ErrorCode::RebalanceInProgress, turn);
        }
        self.sync_deadline_ms = None;
        self.joining_from_empty = self.state == GroupState::Empty;
        self.transition(GroupState::PreparingRebalance, turn.wall_ms());
        if self.joining_from_empty {
            let delay_ms = turn.settings.initial_rebalance_delay_ms;
            self.new_member_added = false;
            self.join_timer = Some(JoinTimer::Initial {
                at_ms: turn.now_ms() + i64::from(delay_ms),
                delay_ms,
                remaining_ms: self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0),
            });
        } else if self.all_joined() {
            self.complete_join(turn);
        } else {
            self.arm_rebalance_timeout(turn);
        }
    }

    /// The initial delay always runs to its end, because more members may join.
    pub(super) fn complete_join_if_all_joined(&mut self, turn: &mut Turn<'_>) {
        let joining = self.state == GroupState::PreparingRebalance && !self.joining_from_empty;
        if joining && self.all_joined() {
            self.complete_join(turn);
        }
    }

    fn all_joined(&self) -> bool {
        self.pending_joins.is_empty() && self.waiting_joins() == self.members.len()
    }

    fn arm_rebalance_timeout(&mut self, turn: &Turn<'_>) {
        // At least one millisecond, so that a timeout of 0 does not fire again and again at the
        // same time.
        let timeout_ms = self.rebalance_timeout_ms().max(1);
        let at_ms = turn.now_ms() + i64::from(timeout_ms);
        self.join_timer = Some(JoinTimer::Rebalance { at_ms });
    }

    /// Ends the join phase, after the timeout or when all members have joined. The members that
    /// joined form the next generation.
    pub(super) fn complete_join(&mut self, turn: &mut Turn<'_>) {
        self.join_timer = None;
        let absent: Vec<String> = self
            .members
            .values()
            .filter(|member| member.waiting_join.is_none() && member.instance_id.is_none())
            .map(|member| member.id.clone())
            .collect();
        for member_id in absent {
            self.expel(&member_id, late, turn);
        }
        if !self.members.is_empty() && !self.elect_joined_leader() {
            // Only static members are left, and none has rejoined. Wait until one does or its
            // session expires.
            return self.arm_rebalance_timeout(turn);
        }
        self.start_generation(turn);
    }

    /// Makes a member that joined the leader. Returns whether there is one.
    fn elect_joined_leader(&mut self) -> bool {
        let joined =
            |id: &String| self.members.get(id).is_some_and(|member| member.waiting_join.is_some());
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let next = self.members.values().find(|member| member.waiting_join.is_some());
        let Some(next) = next.map(|member| member.id.clone()) else { return false };
        self.leader = Some(next);
        true
    }

    fn start_generation(&mut self, turn: &mut Turn<'_>) {
        self.generation = self.generation.wrapping_add(1).max(0);
        self.pending_syncs.clear();
        self.joining_from_empty = false;
        if self.members.is_empty() {
            self.protocol = None;
            self.leader = None;
            self.subscribed_topics = self.subscriptions();
            self.transition(GroupState::Empty, turn.wall_ms());
            turn.out.records.push(self.record(|member| member.assignment.clone()));
            return;
        }
        self.protocol = self.vote();
        self.subscribed_topics = self.subscriptions();
        self.transition(GroupState::CompletingRebalance, turn.wall_ms());
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for member_id in ids {
            let response = self.join_response(&member_id);
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            member.renew_session(turn.cx.now_ms);
            member.is_new = false;
            if let Some(waiting) = member.waiting_join.take() {
                turn.respond(waiting.token, response);
            }
            self.pending_syncs.insert(member_id);
        }
        let timeout_ms = i64::from(self.rebalance_timeout_ms().max(1));
        self.sync_deadline_ms = Some(turn.now_ms() + timeout_ms);
    }

    /// Removes a member that has missed a deadline.
    pub(super) fn expel(
        &mut self,
        member_id: &str,
        why: fn(&Member) -> Reason,
        turn: &mut Turn<'_>,
    ) {
        if let Some(member) = self.members.get(member_id) {
            turn.cause_by(&self.id, Some(member.actor()), why(member));
        }
        self.remove_member(member_id, turn);
    }

    /// Removes a member and returns errors for its waiting requests. The caller starts the
    /// rebalance.
    pub(super) fn remove_member(&mut self, member_id: &str, turn: &mut Turn<'_>) {
        let Some(mut member) = self.members.remove(member_id) else { return };
        if let Some(waiting) = member.waiting_join.take() {
            // If the client is still there, it rejoins as a new member.
            let removed = join_error(waiting.api_version, ErrorCode::UnknownMemberId, "");
            turn.respond(waiting.token, removed);
        }
        if let Some(token) = member.waiting_sync.take() {
            turn.respond(token, sync_error(ErrorCode::UnknownMemberId));
        }
        self.pending_syncs.remove(member_id);
        if let Some(instance) = &member.instance_id {
            self.static_members.remove(instance);
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    /// Returns an error to the members that wait for their assignments, so that they rejoin.
    pub(super) fn refuse_syncs(&mut self, error: ErrorCode, turn: &mut Turn<'_>) {
        for member in self.members.values_mut() {
            member.assignment.clear();
            if let Some(token) = member.waiting_sync.take() {
                member.renew_session(turn.cx.now_ms);
                turn.respond(token, sync_error(error));
            }
        }
    }
}

pub(super) fn late(member: &Member) -> Reason {
    Reason::Late { interval_ms: member.rebalance_timeout_ms }
}

pub(super) fn silent(member: &Member) -> Reason {
    let (timeout_ms, is_static) = (member.session_timeout_ms, member.instance_id.is_some());
    Reason::Silent { timeout_ms, setting: "session.timeout.ms", is_static }
}

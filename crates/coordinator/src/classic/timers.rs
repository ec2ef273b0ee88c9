//! The timers of a classic group: sessions, pending members, the join phase and missing syncs.

use kalda_model::MonotonicMs;
use kalda_protocol::ErrorCode;

use super::group::{ClassicGroup, GroupState, JoinTimer};
use super::join::join_error;
use super::rebalance::{late, silent};
use super::sync::sync_error;
use crate::decision::Turn;
use crate::request::Reply;

impl ClassicGroup {
    /// The time of the earliest timer.
    pub(crate) fn next_deadline_ms(&self) -> Option<MonotonicMs> {
        let sessions = self.members.values().filter_map(|member| member.expires_at_ms());
        let join = self.join_timer.map(|timer| match timer {
            JoinTimer::Initial { at_ms, .. } | JoinTimer::Rebalance { at_ms } => at_ms,
        });
        sessions
            .chain(self.pending_joins.values().copied())
            .chain(join)
            .chain(self.sync_deadline_ms)
            .min()
    }

    /// Handles all timers that are due.
    pub(crate) fn on_timer(&mut self, turn: &mut Turn<'_>) {
        self.expire_pending_joins(turn);
        self.expire_sessions(turn);
        self.on_join_timer(turn);
        self.expire_pending_syncs(turn);
    }

    /// Returns NOT_COORDINATOR for all waiting requests, because another broker becomes the
    /// coordinator.
    pub(crate) fn unload(&mut self, responses: &mut Vec<Reply>) {
        let error = ErrorCode::NotCoordinator;
        for member in self.members.values_mut() {
            if let Some(waiting) = member.waiting_join.take() {
                let response = join_error(waiting.api_version, error, &member.id);
                responses.push(waiting.token.with(response));
            }
            if let Some(token) = member.waiting_sync.take() {
                responses.push(token.with(sync_error(error)));
            }
        }
    }

    fn expire_pending_joins(&mut self, turn: &mut Turn<'_>) {
        let now_ms = turn.now_ms();
        let before = self.pending_joins.len();
        self.pending_joins.retain(|_, lapses_ms| *lapses_ms > now_ms);
        if self.pending_joins.len() < before {
            self.complete_join_if_all_joined(turn);
        }
    }

    fn expire_sessions(&mut self, turn: &mut Turn<'_>) {
        let now_ms = turn.now_ms();
        let removed: Vec<String> = self
            .members
            .values()
            .filter(|member| member.expires_at_ms().is_some_and(|at_ms| at_ms <= now_ms))
            .map(|member| member.id.clone())
            .collect();
        if removed.is_empty() {
            return;
        }
        for member_id in removed {
            self.expel(&member_id, silent, turn);
        }
        self.rebalance_or_complete_join(turn);
    }

    fn on_join_timer(&mut self, turn: &mut Turn<'_>) {
        let now_ms = turn.now_ms();
        match self.join_timer {
            Some(JoinTimer::Initial { at_ms, delay_ms, remaining_ms }) if at_ms <= now_ms => {
                if !self.new_member_added || remaining_ms == 0 {
                    return self.complete_join(turn);
                }
                self.new_member_added = false;
                let next_ms = turn.settings.initial_rebalance_delay_ms.min(remaining_ms);
                self.join_timer = Some(JoinTimer::Initial {
                    at_ms: now_ms + i64::from(next_ms),
                    delay_ms: next_ms,
                    remaining_ms: remaining_ms.saturating_sub(delay_ms).max(0),
                });
            }
            Some(JoinTimer::Rebalance { at_ms }) if at_ms <= now_ms => self.complete_join(turn),
            _ => {}
        }
    }

    /// Removes members that joined but never sent SyncGroup. Their partitions have no consumer.
    fn expire_pending_syncs(&mut self, turn: &mut Turn<'_>) {
        if self.sync_deadline_ms.is_none_or(|at_ms| at_ms > turn.now_ms()) {
            return;
        }
        self.sync_deadline_ms = None;
        let settled = matches!(self.state, GroupState::CompletingRebalance | GroupState::Stable);
        let missing = std::mem::take(&mut self.pending_syncs);
        if !settled || missing.is_empty() {
            return;
        }
        for member_id in missing {
            self.expel(&member_id, late, turn);
        }
        self.prepare_rebalance(turn);
    }
}

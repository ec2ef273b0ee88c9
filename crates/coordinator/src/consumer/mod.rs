//! Groups of the consumer protocol (KIP-848): the coordinator assigns the partitions, and members
//! get their assignments in heartbeat responses. During a migration, a group also has classic
//! members.
//!
//! Owned by the shard. A handler changes a [`Draft`] of the group, and each change is also a
//! record. Replaying the records changes the group. Only deadlines are kept in memory alone.

mod assignor;
mod classic_member;
mod describe;
mod draft;
mod heartbeat;
mod racks;
mod reconcile;
mod records;
mod regex;
mod state;
mod subscription;
mod views;

use kalda_extensions::events::Actor;
use kalda_model::{MonotonicMs, Offset, TopicId};
use kalda_protocol::ErrorCode;

use crate::classic::{ClassicGroup, Membership};
use crate::deadlines::{Deadlines, Expired};
use crate::decision::Turn;
use crate::rebalances::Reason;
use regex::RegexChecks;

pub(crate) use assignor::ASSIGNORS;
pub(crate) use classic_member::{ClassicJoin, Refused, client_assignment};
pub(crate) use describe::describe_missing;
pub(crate) use draft::Draft;
pub(crate) use heartbeat::{HeartbeatOutcome, refuse};
pub(crate) use records::decode_consumer;
pub(crate) use state::{Change, ConsumerChange, ConsumerMember, ConsumerState, Current};

use crate::members::{OffsetRequest, Partitions};

/// A consumer group with its deadlines.
#[derive(Clone, Default, Debug)]
pub(crate) struct ConsumerGroup {
    /// The logged state.
    pub(crate) state: ConsumerState,
    /// The session, revocation and join deadlines of the members.
    deadlines: Deadlines<Partitions>,
    /// The end offset of the metadata that the subscriptions were last compared with.
    seen_metadata: Option<Offset>,
    /// When the regular expressions were last resolved.
    regex_checks: RegexChecks,
}

impl ConsumerGroup {
    /// The memory that the group points to.
    pub(crate) fn size_bytes(&self) -> usize {
        self.state.size_bytes() + Deadlines::<Partitions>::size_bytes(self.state.members.keys())
    }

    pub(crate) fn next_deadline_ms(&self) -> Option<MonotonicMs> {
        self.deadlines.next_ms().into_iter().chain(self.regex_checks.due_ms()).min()
    }

    /// Starts a full session for every member, and the full revocation timeout for members that
    /// must revoke partitions.
    pub(crate) fn on_loaded(&mut self, now_ms: MonotonicMs, session_timeout_ms: i32) {
        self.complete_deadlines(now_ms, session_timeout_ms);
    }

    /// Called when the records of a decision could not be appended. Members that were to be removed
    /// are still there. The next heartbeat checks metadata and regular expressions again.
    pub(crate) fn on_append_failed(&mut self, now_ms: MonotonicMs, session_timeout_ms: i32) {
        self.complete_deadlines(now_ms, session_timeout_ms);
        self.seen_metadata = None;
        self.regex_checks.reset();
        self.state.group.views.clear();
    }

    /// Starts a full session for each member without deadlines, and the full revocation timeout if
    /// it must revoke partitions.
    fn complete_deadlines(&mut self, now_ms: MonotonicMs, session_ms: i32) {
        for (id, member) in &self.state.members {
            if self.deadlines.has_session(id) {
                continue;
            }
            // A classic member has its own session timeout, and until its rejoin to revoke
            // partitions.
            let session_ms = member.classic().map_or(session_ms, |own| own.session_timeout_ms);
            self.deadlines.renew_session(id, now_ms, session_ms);
            if member.classic().is_none() {
                let timeout_ms = member.metadata.rebalance_timeout_ms;
                self.deadlines.expect_revocation(id, member.current.owed(), now_ms, timeout_ms);
            }
        }
    }

    /// Starts the sessions of the members after a conversion from a classic group.
    pub(crate) fn start_sessions(&mut self, classic: &ClassicGroup, now_ms: MonotonicMs) {
        for (member_id, timeout_ms) in classic.sessions() {
            self.deadlines.renew_session(member_id, now_ms, timeout_ms);
        }
    }

    /// Returns the members with an expired deadline. The caller removes them from the group.
    pub(crate) fn take_expired(&mut self, id: &str, turn: &mut Turn<'_>) -> Vec<String> {
        let members = &self.state.members;
        let owed_by = |id: &str| members.get(id).map(|it| it.current.owed());
        let expired = self.deadlines.take_expired(owed_by, turn.now_ms());
        for Expired { member_id, user, is_silent } in &expired {
            let Some(member) = members.get(member_id) else { continue };
            let (own, is_static) = (&member.metadata, member.metadata.instance_id.is_some());
            let (timeout_ms, setting) = match member.classic() {
                Some(classic) => (classic.session_timeout_ms, "session.timeout.ms"),
                None => (
                    turn.settings.session_timeout_ms(turn.cx.image, id),
                    "the group's consumer.session.timeout.ms",
                ),
            };
            let reason = match is_silent {
                true => Reason::Silent { timeout_ms, setting, is_static },
                false => Reason::Late { interval_ms: own.rebalance_timeout_ms },
            };
            turn.cause_by(id, Some(Actor::new(user, &own.client_id, &own.client_host)), reason);
        }
        expired.into_iter().map(|expired| expired.member_id).collect()
    }

    /// A member in an event.
    pub(crate) fn actor(&self, member_id: &str) -> Option<Actor> {
        let own = &self.state.members.get(member_id)?.metadata;
        Some(Actor::new(self.deadlines.user(member_id), &own.client_id, &own.client_host))
    }

    /// Why a member leaves. `said` is its own reason.
    pub(crate) fn why_left(&self, member_id: &str, said: Option<&str>) -> Reason {
        let member = self.state.members.get(member_id);
        Reason::left(said, member.map_or(0, |member| member.metadata.rebalance_timeout_ms))
    }

    /// Removes the deadlines of a member.
    pub(crate) fn forget(&mut self, member_id: &str) {
        self.deadlines.forget(member_id);
    }

    #[cfg(test)]
    pub(crate) fn logged_state(&self) -> ConsumerState {
        let mut state = self.state.clone();
        state.group.views.clear();
        state
    }

    /// Checks the invariants that hold between events.
    #[cfg(test)]
    pub(crate) fn assert_consistent(&self) {
        let state = &self.state;
        assert!(state.target_epoch <= state.group.epoch, "the target is not newer than the group");
        let used = state.subscribed_regexes();
        assert!(
            state.group.regexes.keys().all(|regex| used.contains(regex.as_str())),
            "every regex is used"
        );
        let mut held = Partitions::new();
        for (id, member) in &state.members {
            assert!(member.current.epoch <= state.target_epoch, "{id} is ahead of the target");
            assert!(self.deadlines.has_session(id), "{id} has no session");
            for partition in member.current.assigned.iter().chain(&member.current.revoking) {
                assert!(held.insert(*partition), "{partition:?} has two owners");
            }
        }
    }

    /// Resolves the regular expressions if their timer is due.
    pub(crate) fn on_regex_timer(&mut self, id: &str, turn: &mut Turn<'_>) {
        if self.regex_checks.due_ms().is_none_or(|at_ms| at_ms > turn.now_ms()) {
            return;
        }
        let mut draft = Draft::new(id, &self.state);
        if self.refresh_regexes(&mut draft, turn) {
            draft.bump_epoch(turn.cx.image);
            turn.cause(id, Reason::Topics);
        }
        turn.out.records.extend(draft.into_records());
    }

    fn refresh_regexes(&mut self, draft: &mut Draft<'_>, turn: &Turn<'_>) -> bool {
        let interval_ms = turn.settings.consumer_regex_refresh_interval_ms;
        let changed = self.regex_checks.refresh(draft, turn.cx, interval_ms);
        self.state.group.views.clone_from(&draft.state.group.views);
        changed
    }

    /// Checks whether the sender may commit the offset of a partition. The member may not know its
    /// newest epoch yet. Then it must have had the partition already (KIP-1251).
    pub(crate) fn check_commit(
        &self,
        sender: Membership<'_>,
        request: OffsetRequest,
        partition: Option<(TopicId, i32)>,
    ) -> Result<(), ErrorCode> {
        let checked = self.check_offsets(sender, request);
        let outdated = Err(ErrorCode::StaleMemberEpoch);
        if checked != outdated && checked != Err(ErrorCode::IllegalGeneration) {
            return checked;
        }
        let current = self.state.members.get(sender.member_id).map(|member| &member.current);
        let has_partition = current.is_some_and(|current| {
            let since = partition.and_then(|partition| current.since.get(&partition));
            since.is_some_and(|since| (*since..current.epoch).contains(&sender.generation))
        });
        if has_partition { Ok(()) } else { checked }
    }

    /// Checks whether the sender may fetch offsets.
    pub(crate) fn check_offsets(
        &self,
        sender: Membership<'_>,
        request: OffsetRequest,
    ) -> Result<(), ErrorCode> {
        let transactional = request == OffsetRequest::Transactional;
        if sender.generation < 0 && self.state.members.is_empty() {
            return Ok(());
        }
        // Old producers send no membership.
        let has_no_membership = sender.member_id.is_empty() && sender.instance_id.is_none();
        if transactional && sender.generation < 0 && has_no_membership {
            return Ok(());
        }
        let Some(member) = self.state.members.get(sender.member_id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        let is_classic = member.classic().is_some();
        if request == OffsetRequest::WithoutEpochs && !is_classic {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if member.current.epoch == sender.generation {
            Ok(())
        } else if is_classic {
            Err(ErrorCode::IllegalGeneration)
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }
}

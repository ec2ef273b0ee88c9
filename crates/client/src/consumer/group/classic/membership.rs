//! A consumer's membership in a classic group, as a state machine.
//!
//! With eager rebalancing the member revokes all partitions before it joins again. With cooperative
//! rebalancing (KIP-429) it keeps reading, and revokes only what the new assignment lacks.
//!
//! Pure. One task calls [`Membership::next`], performs the returned [`Step`] and reports the result
//! with an `on_…` method, one step at a time. Times are milliseconds of a monotonic clock.

use std::collections::BTreeSet;

use bytes::Bytes;
use kalda_model::{CollectTree as _, MonotonicMs, TopicPartition};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::heartbeat::HeartbeatRequest;
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use kalda_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use kalda_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};

use super::subscriptions::{decode_assignment, encode_assignment, join_protocols, subscribers};
use crate::config::GroupConfig;
use crate::consumer::group::Revocation;
use crate::consumer::group::assignor::{Assignor, PartitionCounts, Previous, Subscriber};
use crate::consumer::group::subscription::Topics;
use crate::group_offsets::Committer;
use crate::{Error, Result};

/// The protocol type of consumer groups.
const PROTOCOL_TYPE: &str = "consumer";
/// The generation of a consumer that is not in the group.
const NO_GENERATION: i32 = -1;
/// How soon the leader looks again for a subscribed topic that does not exist.
const ABSENT_TOPIC_RECHECK_MS: i64 = 1000;

/// What the task has to do next.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Step {
    /// Find the coordinator, then call [`Membership::on_found`].
    FindCoordinator,
    /// Get the names of all topics, then call [`Membership::on_listed`].
    List,
    /// Send JoinGroup, then call [`Membership::on_joined`].
    Join(JoinGroupRequest),
    /// Get the partition counts of these topics, then call [`Membership::on_counts`].
    Count(Vec<String>),
    /// Send SyncGroup, then call [`Membership::on_synced`].
    Sync(SyncGroupRequest),
    /// Send a heartbeat, then call [`Membership::on_heartbeat`].
    Heartbeat(HeartbeatRequest),
    /// Make the consumer revoke all partitions. Take further steps in the meantime, and call
    /// [`Membership::on_applied`] when it is done.
    Revoke(Revocation),
    /// Make the consumer read these partitions and no others, as [`Step::Revoke`].
    Assign(Vec<TopicPartition>),
    /// Send LeaveGroup because the application stopped polling. There is no result to report.
    Leave(LeaveGroupRequest),
    /// Wait for the retry backoff after this many failures.
    BackOff(u32),
    /// Wait until this time, unless the consumer sends a notice.
    Wait(MonotonicMs),
    /// The membership has failed. There are no further steps.
    Fail(Error),
}

#[derive(Clone, PartialEq, Debug)]
enum Phase {
    /// The application does not poll. The next poll joins again.
    Idle,
    /// Must join.
    Joining,
    /// This member leads the group and needs the partition counts before it can assign.
    Counting(Vec<Subscriber>, Assignor),
    /// Must sync, with these assignments if it leads.
    Syncing(Vec<SyncGroupRequestAssignment>),
    /// Has an assignment that the consumer does not know yet.
    Assigning(Vec<TopicPartition>),
    /// In the group, reading.
    Stable,
    /// The consumer must revoke its partitions.
    MustRevoke(Revocation),
    /// The consumer is revoking partitions. Then the member joins again.
    Revoking,
    /// Failed for good.
    Failed(Error),
}

/// The state of one member.
#[derive(Debug)]
pub(in crate::consumer::group) struct Membership {
    config: GroupConfig,
    topics: Topics,
    rack: Option<String>,
    metadata_max_age_ms: i64,
    phase: Phase,
    /// The last assignment, for the sticky assignors.
    assigned: Previous,
    /// Whether the consumer reads the partitions of the last assignment.
    is_reading: bool,
    has_coordinator: bool,
    member_id: String,
    generation: i32,
    protocol: Option<String>,
    /// When the next heartbeat is due.
    heartbeat_at: MonotonicMs,
    /// When the application last polled.
    polled_at: MonotonicMs,
    /// The topics and counts of the last assignment that this member made, and when to check the
    /// counts again. `None` for members that do not lead.
    counted: Option<(Vec<String>, PartitionCounts, MonotonicMs)>,
    /// The counts of the last call of [`Self::on_metadata`].
    fetched_counts: PartitionCounts,
    /// Failures in a row, and whether the backoff after the last one is still due.
    failures: u32,
    needs_backoff: bool,
}

impl Membership {
    pub(in crate::consumer::group) fn new(
        config: GroupConfig,
        topics: Topics,
        rack: Option<String>,
        metadata_max_age_ms: i64,
    ) -> Self {
        Self {
            config,
            topics,
            rack,
            metadata_max_age_ms,
            phase: Phase::Joining,
            assigned: Previous::default(),
            is_reading: false,
            has_coordinator: false,
            member_id: String::new(),
            generation: NO_GENERATION,
            protocol: None,
            heartbeat_at: MonotonicMs(0),
            polled_at: MonotonicMs(0),
            counted: None,
            fetched_counts: PartitionCounts::new(),
            failures: 0,
            needs_backoff: false,
        }
    }

    /// The member for which the consumer commits.
    pub(super) fn committer(&self) -> Committer {
        Committer {
            generation: self.generation,
            member_id: self.member_id.clone(),
            instance_id: self.config.instance_id.clone(),
        }
    }

    /// The next step.
    pub(super) fn next(&mut self, now: MonotonicMs) -> Step {
        if let Phase::Failed(error) = &self.phase {
            return Step::Fail(error.clone());
        }
        if self.needs_backoff {
            self.needs_backoff = false;
            return Step::BackOff(self.failures);
        }
        if self.phase == Phase::Idle {
            return Step::Wait(MonotonicMs::NEVER);
        }
        if !self.has_coordinator {
            return Step::FindCoordinator;
        }
        match &self.phase {
            Phase::Idle | Phase::Failed(_) => Step::Wait(MonotonicMs::NEVER),
            Phase::Joining if now >= self.topics.list_at() => Step::List,
            Phase::Joining => match self.join_request() {
                Ok(request) => Step::Join(request),
                Err(error) => self.fail(error),
            },
            Phase::Counting(members, _) => Step::Count(topics_of(members)),
            Phase::Syncing(assignments) => Step::Sync(self.sync_request(assignments.clone())),
            Phase::Assigning(partitions) => {
                let partitions = partitions.clone();
                self.assign(partitions)
            }
            Phase::MustRevoke(revocation) => {
                let revocation = *revocation;
                self.phase = Phase::Revoking;
                self.is_reading = false;
                if self.is_cooperative() {
                    self.assigned = Previous::default();
                }
                Step::Revoke(revocation)
            }
            // Without a generation there is no session to keep alive.
            Phase::Revoking if self.generation == NO_GENERATION => Step::Wait(MonotonicMs::NEVER),
            Phase::Stable | Phase::Revoking => self.next_in_group(now),
        }
    }

    fn assign(&mut self, partitions: Vec<TopicPartition>) -> Step {
        let kept: BTreeSet<&TopicPartition> = partitions.iter().collect_tree();
        let before = &self.assigned.partitions;
        let revokes = self.is_reading && before.iter().any(|partition| !kept.contains(partition));
        self.phase = if revokes { Phase::Revoking } else { Phase::Stable };
        self.assigned = Previous { partitions: partitions.clone(), generation: self.generation };
        self.is_reading = true;
        Step::Assign(partitions)
    }

    /// The next step of a member with an assignment. Heartbeats come first, because the others can
    /// fail repeatedly.
    fn next_in_group(&mut self, now: MonotonicMs) -> Step {
        let allowed = i64::try_from(self.config.max_poll_interval_ms).unwrap_or(i64::MAX);
        if now - self.polled_at > allowed {
            return self.go_idle();
        }
        if now >= self.heartbeat_at {
            return self.heartbeat();
        }
        let mut until = self.heartbeat_at.min(self.polled_at + allowed + 1);
        if self.phase == Phase::Stable {
            if now >= self.topics.list_at() {
                return Step::List;
            }
            until = until.min(self.topics.list_at());
            if let Some((topics, _, recheck_at)) = &self.counted {
                if now >= *recheck_at {
                    return Step::Count(topics.clone());
                }
                until = until.min(*recheck_at);
            }
        }
        Step::Wait(until)
    }

    /// Leaves the group until the next poll. A static member only stops its heartbeats; the
    /// coordinator keeps its assignment until the session times out.
    fn go_idle(&mut self) -> Step {
        self.phase = Phase::Idle;
        self.generation = NO_GENERATION;
        self.counted = None;
        if self.config.instance_id.is_some() {
            return Step::Wait(MonotonicMs::NEVER);
        }
        let request = self.leave_request("consumer poll timeout has expired.");
        self.member_id.clear();
        Step::Leave(request)
    }

    /// Whether only a poll can lead to another step.
    pub(super) fn is_idle(&self) -> bool {
        self.phase == Phase::Idle
    }

    fn heartbeat(&self) -> Step {
        Step::Heartbeat(HeartbeatRequest {
            group_id: self.config.group_id.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.config.instance_id.clone(),
        })
    }

    /// The application polls now, or last polled at `at`.
    pub(super) fn on_poll(&mut self, at: MonotonicMs) {
        if self.phase == Phase::Idle && at > self.polled_at {
            // Another member may already have the partitions of the earlier generation.
            self.phase = Phase::MustRevoke(Revocation::Lost);
        }
        self.polled_at = self.polled_at.max(at);
    }

    /// The result of finding the coordinator.
    pub(super) fn on_found(&mut self, outcome: Result<()>) {
        match outcome {
            Ok(()) => self.has_coordinator = true,
            Err(error) if error.is_retriable() => self.back_off(),
            Err(error) => drop(self.fail(error)),
        }
    }

    /// The names of all topics that are not internal.
    pub(super) fn on_listed(&mut self, now: MonotonicMs, outcome: Result<Vec<String>>) {
        match outcome {
            Ok(all) => {
                if self.topics.on_listed(now, all) && self.phase == Phase::Stable {
                    self.rebalance();
                }
            }
            Err(error) if error.is_retriable() => self.back_off(),
            Err(error) => drop(self.fail(error)),
        }
    }

    /// The member must join again.
    fn rebalance(&mut self) {
        self.phase = match self.is_cooperative() {
            true => Phase::Joining,
            false => Phase::MustRevoke(Revocation::Graceful),
        };
    }

    fn is_cooperative(&self) -> bool {
        self.config.assignors == [Assignor::CooperativeSticky]
    }

    /// Whether the consumer reads while the members join. Its commits can fail in the meantime.
    pub(super) fn is_rebalancing(&self) -> bool {
        let has_joined = matches!(self.phase, Phase::Stable | Phase::Revoking);
        self.is_reading && !has_joined
    }

    /// The response to JoinGroup.
    pub(super) fn on_joined(&mut self, now: MonotonicMs, outcome: Result<JoinGroupResponse>) {
        let response = match outcome.and_then(|response| match ErrorCode::MemberIdRequired {
            required if response.error_code == required.code() => Ok(response),
            _ => Error::check(response.error_code, None).map(|()| response),
        }) {
            Ok(response) => response,
            Err(error) => return self.on_refused(error),
        };
        self.member_id = response.member_id;
        if response.error_code != 0 {
            // The coordinator assigned a member id. Join again with it (KIP-394).
            return;
        }
        self.failures = 0;
        self.generation = response.generation_id;
        self.protocol = response.protocol_name;
        self.heartbeat_at = now + self.heartbeat_ms();
        self.counted = None;
        let leads = response.leader == self.member_id && !response.skip_assignment;
        self.phase = if leads {
            let assignor = self.protocol.as_deref().and_then(Assignor::from_name);
            let unknown = "the group uses an assignor that this client does not support";
            let assignor = assignor.ok_or_else(|| Error::Protocol(unknown.to_owned()));
            let read = assignor.and_then(|it| Ok((subscribers(response.members, it)?, it)));
            match read {
                Ok((members, assignor)) => Phase::Counting(members, assignor),
                Err(error) => Phase::Failed(error),
            }
        } else {
            Phase::Syncing(Vec::new())
        };
    }

    /// The partition counts of the requested topics.
    pub(super) fn on_counts(&mut self, now: MonotonicMs, outcome: Result<PartitionCounts>) {
        let counts = match outcome {
            Ok(counts) => counts,
            Err(error) if error.is_retriable() => return self.back_off(),
            Err(error) => return drop(self.fail(error)),
        };
        self.failures = 0;
        match std::mem::replace(&mut self.phase, Phase::Stable) {
            Phase::Counting(members, assignor) => {
                let topics = topics_of(&members);
                let assignments = assignor.assign(&members, &counts).into_iter();
                let encoded: Result<Vec<_>> = assignments.map(encode_assignment).collect();
                self.remember_counts(now, topics, counts);
                match encoded {
                    Ok(assignments) => self.phase = Phase::Syncing(assignments),
                    Err(error) => drop(self.fail(error)),
                }
            }
            Phase::Stable => {
                let Some((topics, before, _)) = self.counted.take() else { return };
                if before != counts {
                    self.rebalance();
                }
                self.remember_counts(now, topics, counts);
            }
            other => self.phase = other,
        }
    }

    /// The partition counts with which the consumer fetches. After a shrink, they change long before `metadata.max.age.ms`.
    pub(super) fn on_metadata(&mut self, now: MonotonicMs, count_of: impl Fn(&str) -> Option<i32>) {
        let Some((_, counts, recheck_at)) = &mut self.counted else { return };
        let known = |topic: &String| Some((topic.clone(), count_of(topic)?));
        let known: PartitionCounts = counts.keys().filter_map(known).collect_tree();
        // They may also be older than those of the last count, so only a change is a reason to count again.
        if known != self.fetched_counts && known.iter().any(|(topic, it)| counts[topic] != *it) {
            *recheck_at = now;
        }
        self.fetched_counts = known;
    }

    fn remember_counts(&mut self, now: MonotonicMs, topics: Vec<String>, counts: PartitionCounts) {
        let is_whole = topics.iter().all(|topic| counts.contains_key(topic));
        let wait = if is_whole { self.metadata_max_age_ms } else { ABSENT_TOPIC_RECHECK_MS };
        self.counted = Some((topics, counts, now + wait));
    }

    /// The response to SyncGroup, which holds this member's assignment.
    pub(super) fn on_synced(&mut self, now: MonotonicMs, outcome: Result<Bytes>) {
        match outcome.and_then(decode_assignment) {
            Ok(partitions) => {
                self.failures = 0;
                self.heartbeat_at = now + self.heartbeat_ms();
                self.phase = Phase::Assigning(partitions);
            }
            Err(Error::Api { code: ErrorCode::RebalanceInProgress, .. }) => {
                self.phase = Phase::Joining;
            }
            Err(error) => {
                self.phase = Phase::Joining;
                self.on_refused(error);
            }
        }
    }

    /// The response to a heartbeat.
    pub(super) fn on_heartbeat(&mut self, now: MonotonicMs, outcome: Result<()>) {
        self.heartbeat_at = now + self.heartbeat_ms();
        match outcome {
            Ok(()) => self.failures = 0,
            Err(Error::Api { code: ErrorCode::RebalanceInProgress, .. }) => {
                if self.phase != Phase::Revoking {
                    self.rebalance();
                }
            }
            Err(error) => self.on_refused(error),
        }
    }

    /// The consumer has applied the last [`Step::Revoke`] or [`Step::Assign`].
    pub(super) fn on_applied(&mut self) {
        if self.phase == Phase::Revoking {
            self.phase = Phase::Joining;
        }
    }

    /// Handles an error code that any of the group requests can return.
    fn on_refused(&mut self, error: Error) {
        match error.code() {
            Some(ErrorCode::UnknownMemberId) => {
                self.member_id.clear();
                self.lose_generation();
            }
            Some(ErrorCode::IllegalGeneration) => self.lose_generation(),
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                self.has_coordinator = false;
                self.back_off();
            }
            Some(ErrorCode::CoordinatorLoadInProgress | ErrorCode::RebalanceInProgress) => {
                self.back_off();
            }
            _ if error.is_retriable() => {
                self.has_coordinator = false;
                self.back_off();
            }
            _ => drop(self.fail(error)),
        }
    }

    /// Other members may already read the partitions of this one.
    fn lose_generation(&mut self) {
        self.generation = NO_GENERATION;
        if self.is_reading {
            self.phase = Phase::MustRevoke(Revocation::Lost);
        }
    }

    fn back_off(&mut self) {
        self.failures = self.failures.saturating_add(1);
        self.needs_backoff = true;
    }

    fn fail(&mut self, error: Error) -> Step {
        self.phase = Phase::Failed(error.clone());
        Step::Fail(error)
    }

    fn heartbeat_ms(&self) -> i64 {
        i64::try_from(self.config.heartbeat_interval_ms).unwrap_or(i64::MAX)
    }

    fn join_request(&self) -> Result<JoinGroupRequest> {
        // A member that revokes everything before it joins owns nothing.
        let owned: &[TopicPartition] =
            if self.is_cooperative() { &self.assigned.partitions } else { &[] };
        let (names, rack) = (self.topics.names(), self.rack.clone());
        let assignors = &self.config.assignors;
        let protocols = join_protocols(assignors, names, rack, owned, &self.assigned)?;
        let wire_ms = |ms: u64| i32::try_from(ms).unwrap_or(i32::MAX);
        Ok(JoinGroupRequest {
            group_id: self.config.group_id.clone(),
            session_timeout_ms: wire_ms(self.config.session_timeout_ms),
            rebalance_timeout_ms: wire_ms(self.config.max_poll_interval_ms),
            member_id: self.member_id.clone(),
            group_instance_id: self.config.instance_id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols,
            reason: None,
        })
    }

    fn sync_request(&self, assignments: Vec<SyncGroupRequestAssignment>) -> SyncGroupRequest {
        SyncGroupRequest {
            group_id: self.config.group_id.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.config.instance_id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: self.protocol.clone(),
            assignments,
        }
    }

    /// The request to leave the group. `None` for a consumer that is not in it, and for static
    /// members: the coordinator keeps their assignment until the session times out.
    pub(super) fn leave(&self) -> Option<LeaveGroupRequest> {
        let is_member = !self.member_id.is_empty() && self.config.instance_id.is_none();
        is_member.then(|| self.leave_request("the consumer is being closed"))
    }

    fn leave_request(&self, reason: &str) -> LeaveGroupRequest {
        LeaveGroupRequest {
            group_id: self.config.group_id.clone(),
            member_id: self.member_id.clone(),
            members: vec![MemberIdentity {
                member_id: self.member_id.clone(),
                group_instance_id: self.config.instance_id.clone(),
                reason: Some(reason.to_owned()),
            }],
        }
    }
}

fn topics_of(members: &[Subscriber]) -> Vec<String> {
    let mut topics: Vec<String> =
        members.iter().flat_map(|member| member.topics.iter().cloned()).collect();
    topics.sort();
    topics.dedup();
    topics
}

#[cfg(test)]
mod tests;

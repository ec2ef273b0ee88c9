//! A consumer's membership under the consumer protocol, as a state machine.
//!
//! The member reports the partitions that it reads. The coordinator assigns a partition only after
//! the member that had it no longer reports it, so members never stop reading what they keep.
//!
//! Pure, and used like the classic membership: one task calls [`Membership::next`], performs the
//! returned [`Step`] and reports the result.

use std::collections::BTreeMap;

use kalda_model::{CollectTree as _, MonotonicMs, TopicPartition, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};

use crate::config::GroupConfig;
use crate::consumer::group::Revocation;
use crate::consumer::group::subscription::Subscription;
use crate::group_offsets::Committer;
use crate::{Error, Result};

/// The epoch of a member that joins.
const JOIN: i32 = 0;
/// The epoch of a member that leaves.
const LEAVE: i32 = -1;
/// The epoch of a static member that leaves and keeps its partitions for a while.
const LEAVE_STATIC: i32 = -2;

/// Partitions by the id of their topic, in the order of the wire.
pub(super) type Assigned = BTreeMap<Uuid, Vec<i32>>;

/// What the task has to do next.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Step {
    /// Find the coordinator, then call [`Membership::on_found`].
    FindCoordinator,
    /// Send a heartbeat, then call [`Membership::on_heartbeat`].
    Heartbeat(ConsumerGroupHeartbeatRequest),
    /// Find the names of these topics, then call [`Membership::on_named`].
    Name(Assigned),
    /// Make the consumer revoke all partitions, because another member may already read them. Take
    /// further steps in the meantime, and call [`Membership::on_applied`] when it is done.
    Revoke(Revocation),
    /// Make the consumer read these partitions and no others, as [`Step::Revoke`].
    Assign(Vec<TopicPartition>),
    /// Leave the group because the application stopped polling. There is no result to report.
    Leave(ConsumerGroupHeartbeatRequest),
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
    /// In the group, or joining it. There is nothing to change.
    Settled,
    /// Has an assignment whose topics need names.
    Naming(Assigned),
    /// Has an assignment that the consumer does not know yet.
    Assigning(Assigned, Vec<TopicPartition>),
    /// The consumer applies this assignment.
    Applying(Assigned),
    /// The member was removed from the group, and the consumer must revoke everything.
    Removed,
    /// The consumer revokes everything. Then the member joins again.
    Losing,
    /// Failed for good.
    Failed(Error),
}

/// The state of one member.
#[derive(Debug)]
pub(in crate::consumer::group) struct Membership {
    config: GroupConfig,
    subscription: Subscription,
    rack: Option<String>,
    member_id: String,
    epoch: i32,
    phase: Phase,
    has_coordinator: bool,
    /// What the consumer reads.
    reading: Assigned,
    /// What the coordinator knows that it reads. `None` if the next heartbeat must contain
    /// everything.
    reported: Option<Assigned>,
    heartbeat_at: MonotonicMs,
    /// When the application last polled.
    polled_at: MonotonicMs,
    failures: u32,
    needs_backoff: bool,
}

impl Membership {
    pub(in crate::consumer::group) fn new(
        config: GroupConfig,
        subscription: Subscription,
        rack: Option<String>,
        member_id: String,
    ) -> Self {
        Self {
            config,
            subscription,
            rack,
            member_id,
            epoch: JOIN,
            phase: Phase::Settled,
            has_coordinator: false,
            reading: Assigned::new(),
            reported: None,
            heartbeat_at: MonotonicMs(0),
            polled_at: MonotonicMs(0),
            failures: 0,
            needs_backoff: false,
        }
    }

    /// The member for which the consumer commits.
    pub(super) fn committer(&self) -> Committer {
        Committer {
            generation: self.epoch,
            member_id: self.member_id.clone(),
            instance_id: self.config.instance_id.clone(),
        }
    }

    /// Whether the member has joined.
    pub(super) fn is_member(&self) -> bool {
        self.epoch > JOIN
    }

    /// Whether only a poll can lead to another step.
    pub(super) fn is_idle(&self) -> bool {
        self.phase == Phase::Idle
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
        match &self.phase {
            Phase::Idle | Phase::Losing | Phase::Failed(_) => {
                return Step::Wait(MonotonicMs::NEVER);
            }
            Phase::Removed => {
                self.phase = Phase::Losing;
                return Step::Revoke(Revocation::Lost);
            }
            _ if !self.has_coordinator => return Step::FindCoordinator,
            _ => {}
        }
        let allowed = i64::try_from(self.config.max_poll_interval_ms).unwrap_or(i64::MAX);
        if self.is_member() && now - self.polled_at > allowed {
            self.phase = Phase::Idle;
            return Step::Leave(self.leave_request());
        }
        if now >= self.heartbeat_at {
            return Step::Heartbeat(self.heartbeat());
        }
        match &self.phase {
            Phase::Naming(assigned) => Step::Name(assigned.clone()),
            Phase::Assigning(assigned, partitions) => {
                let partitions = partitions.clone();
                self.phase = Phase::Applying(assigned.clone());
                Step::Assign(partitions)
            }
            _ => Step::Wait(self.heartbeat_at.min(self.polled_at + allowed + 1)),
        }
    }

    /// The fields that the coordinator does not know yet.
    fn heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.config.group_id.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: self.config.instance_id.clone(),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let has_news = self.reported.as_ref() != Some(&self.reading);
        let topic_partitions = has_news.then(|| wire(&self.reading));
        if self.reported.is_some() {
            return ConsumerGroupHeartbeatRequest { topic_partitions, ..request };
        }
        let (names, pattern) = match &self.subscription {
            Subscription::Topics(names) => (Some(names.clone()), None),
            Subscription::Pattern(pattern) => (None, Some(pattern.clone())),
        };
        ConsumerGroupHeartbeatRequest {
            rack_id: self.rack.clone(),
            rebalance_timeout_ms: i32::try_from(self.config.max_poll_interval_ms)
                .unwrap_or(i32::MAX),
            subscribed_topic_names: names,
            subscribed_topic_regex: pattern,
            server_assignor: self.config.remote_assignor.clone(),
            topic_partitions,
            ..request
        }
    }

    /// The application polls now, or last polled at `at`.
    pub(super) fn on_poll(&mut self, at: MonotonicMs) {
        if self.phase == Phase::Idle && at > self.polled_at {
            self.lose();
        }
        self.polled_at = self.polled_at.max(at);
    }

    /// The result of finding the coordinator.
    pub(super) fn on_found(&mut self, outcome: Result<()>) {
        match outcome {
            Ok(()) => self.has_coordinator = true,
            Err(error) if error.is_retriable() => self.back_off(),
            Err(error) => self.phase = Phase::Failed(error),
        }
    }

    /// The response to a heartbeat.
    pub(super) fn on_heartbeat(
        &mut self,
        now: MonotonicMs,
        outcome: Result<ConsumerGroupHeartbeatResponse>,
    ) {
        let checked = outcome.and_then(|response| {
            Error::check(response.error_code, response.error_message.clone()).map(|()| response)
        });
        let response = match checked {
            Ok(response) => response,
            Err(error) => return self.on_refused(error),
        };
        self.failures = 0;
        self.epoch = response.member_epoch;
        self.reported = Some(self.reading.clone());
        self.heartbeat_at = now + i64::from(response.heartbeat_interval_ms);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let assigned = topics.map(|topic| (topic.topic_id, topic.partitions)).collect_tree();
            self.phase = Phase::Naming(assigned);
        }
    }

    fn on_refused(&mut self, error: Error) {
        match error.code() {
            Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => self.lose(),
            Some(ErrorCode::CoordinatorLoadInProgress) => self.back_off(),
            _ if error.is_retriable() => {
                self.has_coordinator = false;
                // The coordinator may have got the request or not, and another one knows less.
                self.reported = None;
                self.back_off();
            }
            Some(code @ ErrorCode::UnsupportedVersion) => {
                self.phase = Phase::Failed(unsupported(code))
            }
            _ if matches!(error, Error::UnsupportedApi { .. }) => {
                self.phase = Phase::Failed(unsupported(ErrorCode::UnsupportedVersion));
            }
            _ => self.phase = Phase::Failed(error),
        }
    }

    /// The known names of the assigned topics. The member tries again until all are known, or until
    /// it gets another assignment, because a topic was deleted.
    pub(super) fn on_named(&mut self, outcome: Result<BTreeMap<Uuid, String>>) {
        let Phase::Naming(assigned) = &self.phase else { return };
        let names = match outcome {
            Ok(names) if assigned.keys().all(|id| names.contains_key(id)) => names,
            Ok(_) => return self.back_off(),
            Err(error) if error.is_retriable() => return self.back_off(),
            Err(error) => return self.phase = Phase::Failed(error),
        };
        self.failures = 0;
        let partitions = assigned.iter().flat_map(|(id, partitions)| {
            let name = names[id].as_str();
            partitions.iter().map(move |partition| TopicPartition::new(name, *partition))
        });
        self.phase = Phase::Assigning(assigned.clone(), partitions.collect());
    }

    /// The consumer has applied the last [`Step::Revoke`] or [`Step::Assign`].
    pub(super) fn on_applied(&mut self) {
        match std::mem::replace(&mut self.phase, Phase::Settled) {
            Phase::Applying(assigned) => {
                self.reading = assigned;
                // The coordinator waits for the revoked partitions.
                self.heartbeat_at = MonotonicMs(0);
            }
            Phase::Losing => {}
            other => self.phase = other,
        }
    }

    /// The member is no longer in the group. It joins again when the consumer has revoked all
    /// partitions.
    fn lose(&mut self) {
        self.epoch = JOIN;
        self.reading.clear();
        self.reported = None;
        self.heartbeat_at = MonotonicMs(0);
        self.phase = Phase::Removed;
    }

    fn back_off(&mut self) {
        self.failures = self.failures.saturating_add(1);
        self.needs_backoff = true;
    }

    /// The last heartbeat of a member that leaves.
    pub(super) fn leave_request(&self) -> ConsumerGroupHeartbeatRequest {
        let instance_id = self.config.instance_id.clone();
        ConsumerGroupHeartbeatRequest {
            group_id: self.config.group_id.clone(),
            member_id: self.member_id.clone(),
            member_epoch: if instance_id.is_some() { LEAVE_STATIC } else { LEAVE },
            instance_id,
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }
}

fn unsupported(code: ErrorCode) -> Error {
    let message = "The cluster does not support group.protocol=consumer. Set group.protocol=classic, or raise the cluster's feature group.version to 1 (Kafka 4.0 and later).";
    Error::Api { code, message: message.to_owned() }
}

fn wire(assigned: &Assigned) -> Vec<TopicPartitions> {
    let topic = |(id, partitions): (&Uuid, &Vec<i32>)| TopicPartitions {
        topic_id: *id,
        partitions: partitions.clone(),
    };
    assigned.iter().map(topic).collect()
}

#[cfg(test)]
mod tests;

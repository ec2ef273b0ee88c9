//! ConsumerGroupHeartbeat (v0–1): members join, report their partitions and leave. Version 1 added
//! regular expressions and client-generated member ids.

use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest as Request,
    ConsumerGroupHeartbeatResponse as Response, TopicPartitions,
};
use kalda_protocol::stored::group::{ClassicMember, ConsumerGroupMemberMetadataValue};

use super::regex::Pattern;
use super::state::{ConsumerState, Current};
use super::subscription::{self, SubscriptionChange};
use super::{ConsumerGroup, Draft, reconcile};
use crate::decision::Turn;
use crate::members;
use crate::members::{MemberState, Partitions};
use crate::rebalances::resumed;
use crate::records::NAME_BYTES_MAX;
use crate::refusal::{
    Refusal, check_instance, fenced, group_full, instance_fenced, instance_in_use, not_a_member,
};
use crate::request::Caller;

const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// A static member leaves temporarily. Its instance id keeps the partitions.
const LEAVE_STATIC: i32 = -2;

/// The result of a heartbeat.
#[derive(Debug)]
pub(crate) enum HeartbeatOutcome {
    Response(Response),
    /// The member leaves, which may convert the group to a classic one.
    Leaves {
        member_id: String,
        response: Response,
    },
}

/// An error response.
pub(crate) fn refuse(error: ErrorCode, message: &str) -> Response {
    Response {
        error_code: error.code(),
        error_message: Some(message.to_owned()),
        ..Response::default()
    }
}

impl ConsumerGroup {
    /// Handles a heartbeat of a member of group `id`. If this heartbeat converts the group,
    /// `upgraded` is the converted group.
    pub(crate) fn on_heartbeat(
        &mut self,
        id: &str,
        caller: &Caller,
        request: &Request,
        upgraded: Option<Draft<'_>>,
        turn: &mut Turn<'_>,
    ) -> HeartbeatOutcome {
        match self.take(id, caller, request, upgraded, turn) {
            Ok(outcome) => outcome,
            Err((error, message)) => HeartbeatOutcome::Response(refuse(error, &message)),
        }
    }

    fn take(
        &mut self,
        id: &str,
        caller: &Caller,
        request: &Request,
        upgraded: Option<Draft<'_>>,
        turn: &mut Turn<'_>,
    ) -> Result<HeartbeatOutcome, Refusal> {
        check_request(request, caller.api_version, &self.state, &turn.settings.consumer_assignors)?;
        let mut request = request.clone();
        if request.member_id.is_empty() {
            // In version 0 the coordinator generates the member id.
            request.member_id = (turn.cx.new_member_id)();
        }
        if matches!(request.member_epoch, LEAVE | LEAVE_STATIC) {
            return self.leave(id, &request, turn);
        }
        let member_id = request.member_id.as_str();
        let session_ms = turn.settings.session_timeout_ms(turn.cx.image, id);
        let mut heartbeat_interval_ms = turn.settings.heartbeat_interval_ms(turn.cx.image, id);
        if let Some(epoch) = self.unchanged_epoch(&request, caller, turn) {
            self.deadlines.renew_session(member_id, turn.now_ms(), session_ms);
            return Ok(HeartbeatOutcome::Response(Response {
                member_id: Some(request.member_id),
                member_epoch: epoch,
                heartbeat_interval_ms,
                ..Response::default()
            }));
        }
        let mut draft = upgraded.unwrap_or_else(|| Draft::new(id, &self.state));
        let owned = request.topic_partitions.as_deref().map(partitions);
        let holder =
            request.instance_id.as_deref().and_then(|instance| self.state.instance(instance));
        // A consumer keeps its member id for as long as it lives.
        if let Some(member) =
            self.state.members.get(member_id).filter(|_| holder == Some(member_id))
            && (request.member_epoch, member.current.epoch) == (JOIN, LEAVE_STATIC)
        {
            turn.out.events.extend(resumed(
                id,
                caller,
                member.metadata.rebalance_timeout_ms,
                turn.now_ms(),
            ));
        }
        if let Some(replaced) = admit(&request, owned.as_ref(), turn, &mut draft)? {
            self.deadlines.forget(&replaced);
        }
        let before = current(&self.state, member_id).assigned;
        let old = draft.state.members.get(member_id).map(|member| member.metadata.clone());
        let old = old.unwrap_or_else(subscription::blank);
        let metadata = updated_metadata(&request, caller, old);
        let timeout_ms = metadata.rebalance_timeout_ms;
        let change = subscription::put(&mut draft, member_id, metadata);
        self.deadlines.renew_session(member_id, turn.now_ms(), session_ms);
        self.deadlines.set_user(member_id, &caller.user);
        self.regex_checks.rights.put(member_id, caller.topics.clone());
        let now = self.advance(&mut draft, member_id, change, owned.as_ref(), turn);
        self.deadlines.expect_revocation(member_id, now.owed(), turn.now_ms(), timeout_ms);

        let subscribes =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let is_full = request.rebalance_timeout_ms != -1 && subscribes && owned.is_some();
        let has_assignment = request.member_epoch == JOIN || is_full || now.assigned != before;
        if let Some(wait_ms) = wait_ms(&draft.state, id, turn) {
            // The member learns its partitions as soon as they are decided.
            heartbeat_interval_ms = heartbeat_interval_ms.min(wait_ms);
        }
        turn.out.records.extend(draft.into_records());
        Ok(HeartbeatOutcome::Response(Response {
            member_id: Some(request.member_id.clone()),
            member_epoch: now.epoch,
            heartbeat_interval_ms,
            assignment: has_assignment.then(|| wire(&now.assigned)),
            ..Response::default()
        }))
    }

    /// Updates the group and then the member as far as possible. Returns the member's new
    /// assignment.
    pub(super) fn advance(
        &mut self,
        draft: &mut Draft<'_>,
        member_id: &str,
        change: SubscriptionChange,
        owned: Option<&Partitions>,
        turn: &mut Turn<'_>,
    ) -> Current {
        let image = turn.cx.image;
        draft.drop_unused_regexes();
        let resolved = self.refresh_regexes(draft, turn);
        let changed = self.seen_metadata != Some(image.end_offset)
            && subscription::metadata_hash(&draft.state, image) != draft.state.group.metadata_hash;
        if resolved || changed || change.needs_epoch(&draft.state, member_id) {
            draft.bump_epoch(image);
            turn.cause(draft.group, change.reason());
        }
        self.seen_metadata = Some(image.end_offset);
        if wait_ms(&draft.state, draft.group, turn).is_none() {
            subscription::retarget(draft, turn);
        }
        if let Some(next) = reconcile::next(&draft.state, member_id, owned, image) {
            draft.put_current(member_id, next);
        }
        current(&draft.state, member_id)
    }

    /// The member's epoch, if nothing has changed for it or the group. This common case must not
    /// copy the group.
    fn unchanged_epoch(&self, request: &Request, caller: &Caller, turn: &Turn<'_>) -> Option<i32> {
        let member = self.state.members.get(&request.member_id)?;
        let current = &member.current;
        let has_no_changes = request.subscribed_topic_names.is_none()
            && request.subscribed_topic_regex.is_none()
            && request.topic_partitions.is_none()
            && request.server_assignor.is_none()
            && request.rack_id.is_none()
            && request.instance_id.is_none()
            && request.rebalance_timeout_ms == -1;
        let interval_ms = turn.settings.consumer_regex_refresh_interval_ms;
        let settled = current.state == MemberState::Stable
            && member.classic().is_none()
            && current.epoch == request.member_epoch
            && current.epoch == self.state.target_epoch
            && current.epoch == self.state.group.epoch
            && self.seen_metadata == Some(turn.cx.image.end_offset)
            && !self.regex_checks.is_stale(turn.wall_ms(), interval_ms)
            && (member.regex().is_none()
                || self.regex_checks.rights.has(&request.member_id, &caller.topics));
        (has_no_changes && settled).then_some(current.epoch)
    }

    fn leave(
        &mut self,
        id: &str,
        request: &Request,
        turn: &mut Turn<'_>,
    ) -> Result<HeartbeatOutcome, Refusal> {
        let member_id = request.member_id.as_str();
        if let Some(instance) = request.instance_id.as_deref() {
            check_instance(member_id, instance, self.state.instance(instance))?;
        }
        let member = self.state.members.get(member_id);
        let member = member.ok_or_else(|| not_a_member(member_id, id))?;
        let response = Response {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Response::default()
        };
        if request.member_epoch == LEAVE {
            return Ok(HeartbeatOutcome::Leaves { member_id: request.member_id.clone(), response });
        }
        // The member that replaces it has the partitions from its first epoch on.
        let away = Current {
            epoch: LEAVE_STATIC,
            previous_epoch: member.current.previous_epoch,
            state: member.current.state,
            ..Current::since(0, member.current.assigned.clone())
        };
        self.deadlines.expect_revocation(&request.member_id, away.owed(), turn.now_ms(), 0);
        let mut draft = Draft::new(id, &self.state);
        draft.put_current(&request.member_id, away);
        turn.out.records.extend(draft.into_records());
        Ok(HeartbeatOutcome::Response(response))
    }
}

/// How long the next target assignment has to wait, in milliseconds.
fn wait_ms(state: &ConsumerState, id: &str, turn: &Turn<'_>) -> Option<i32> {
    let interval = &turn.settings.consumer_assignment_interval_ms;
    let is_outdated = state.target_epoch < state.group.epoch;
    is_outdated.then(|| turn.assignment_wait_ms(interval, id, state.targeted_at)).flatten()
}

/// Checks whether the sender is a member or may join. Returns the member that it replaces.
fn admit(
    request: &Request,
    owned: Option<&Partitions>,
    turn: &Turn<'_>,
    draft: &mut Draft<'_>,
) -> Result<Option<String>, Refusal> {
    let member_id = request.member_id.as_str();
    let joins = request.member_epoch == JOIN;
    let instance = request.instance_id.as_deref().unwrap_or_default();
    let holder = draft.state.instance(instance);
    if let Some(holder) = holder.filter(|holder| *holder != member_id).map(str::to_owned) {
        if !joins {
            return Err(instance_fenced(member_id, instance, &holder));
        }
        let member = draft.state.members.get(&holder);
        // A classic member cannot announce a temporary leave: it just restarts.
        let is_released = member.is_some_and(|member| {
            member.current.epoch == LEAVE_STATIC || member.classic().is_some()
        });
        if !is_released {
            return Err(instance_in_use(member_id, instance, &holder));
        }
        draft.replace_member(&holder, member_id);
        return Ok(Some(holder));
    }
    if !draft.state.members.contains_key(member_id) {
        if !joins {
            return Err(not_a_member(member_id, &request.group_id));
        }
        let size_max = turn.settings.consumer_max_group_size;
        if draft.state.members.len() >= size_max {
            return Err(group_full("consumer", size_max));
        }
        return Ok(None);
    }
    if joins {
        return Ok(None);
    }
    let standing = current(&draft.state, member_id);
    let missed_response = request.member_epoch == standing.previous_epoch
        && owned.is_some_and(|owned| owned.is_subset(&standing.assigned));
    if request.member_epoch == standing.epoch
        || (request.member_epoch < standing.epoch && missed_response)
    {
        return Ok(None);
    }
    Err(fenced("consumer", request.member_epoch, standing.epoch))
}

fn refusal(error: ErrorCode, message: &str) -> Refusal {
    (error, message.to_owned())
}

/// Validates the fields of a request. A regular expression that the group already has is not
/// compiled again.
fn check_request(
    request: &Request,
    api_version: i16,
    state: &ConsumerState,
    offered: &[&'static str],
) -> Result<(), Refusal> {
    let invalid = |message: &str| Err(refusal(ErrorCode::InvalidRequest, message));
    if request.member_id.is_empty() && (api_version > 0 || request.member_epoch != JOIN) {
        return invalid("MemberId can't be empty.");
    }
    if request.instance_id.as_deref() == Some("") {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_deref() == Some("") {
        return invalid("RackId can't be empty.");
    }
    if request.member_id.len() > NAME_BYTES_MAX {
        return invalid("MemberId is too long.");
    }
    match request.member_epoch {
        JOIN => {
            if request.rebalance_timeout_ms <= 0 {
                return invalid("RebalanceTimeoutMs must be provided in first request.");
            }
            if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
                return invalid("TopicPartitions must be empty when (re-)joining.");
            }
            if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none()
            {
                return invalid(
                    "SubscribedTopicNames or SubscribedTopicRegex must be set in first request.",
                );
            }
        }
        LEAVE_STATIC if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        epoch if epoch < LEAVE_STATIC => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    if let Some(regex) = request.subscribed_topic_regex.as_deref()
        && !regex.is_empty()
        && !state.group.regexes.contains_key(regex)
        && let Err(reason) = Pattern::compile(regex)
    {
        let message =
            format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}.");
        return Err(refusal(ErrorCode::InvalidRegularExpression, &message));
    }
    match request.server_assignor.as_deref() {
        None => Ok(()),
        Some(requested) if offered.contains(&requested) => Ok(()),
        Some(other) => {
            let message = format!(
                "ServerAssignor {other} is not supported. Supported assignors: {}.",
                offered.join(", ")
            );
            Err(refusal(ErrorCode::UnsupportedAssignor, &message))
        }
    }
}

/// The member's record after a heartbeat. Fields that the request omits stay the same.
fn updated_metadata(
    request: &Request,
    caller: &Caller,
    old: ConsumerGroupMemberMetadataValue,
) -> ConsumerGroupMemberMetadataValue {
    let regex = request.subscribed_topic_regex.clone().or(old.subscribed_topic_regex);
    let names = request.subscribed_topic_names.clone().map(members::sorted);
    let sent_timeout_ms = Some(request.rebalance_timeout_ms).filter(|sent| *sent != -1);
    ConsumerGroupMemberMetadataValue {
        instance_id: request.instance_id.clone().or(old.instance_id),
        rack_id: request.rack_id.clone().or(old.rack_id),
        client_id: caller.client_id.clone(),
        client_host: caller.client_host.clone(),
        subscribed_topic_names: names.unwrap_or(old.subscribed_topic_names),
        subscribed_topic_regex: regex.filter(|regex| !regex.is_empty()),
        rebalance_timeout_ms: sent_timeout_ms.unwrap_or(old.rebalance_timeout_ms),
        server_assignor: request.server_assignor.clone().or(old.server_assignor),
        // Kafka takes a member without this field for a classic one.
        classic_member_metadata: ClassicMember::No,
    }
}

fn current(state: &ConsumerState, member_id: &str) -> Current {
    state.members.get(member_id).map(|member| member.current.clone()).unwrap_or_default()
}

fn partitions(topics: &[TopicPartitions]) -> Partitions {
    let one = |topic: &TopicPartitions| {
        let id = topic.topic_id;
        topic.partitions.iter().map(move |partition| (id, *partition)).collect::<Vec<_>>()
    };
    topics.iter().flat_map(one).collect_tree()
}

fn wire(partitions: &Partitions) -> Assignment {
    let mut topics: Vec<TopicPartitions> = Vec::new();
    for (topic_id, partition) in partitions {
        match topics.last_mut().filter(|last| last.topic_id == *topic_id) {
            Some(last) => last.partitions.push(*partition),
            None => {
                topics.push(TopicPartitions { topic_id: *topic_id, partitions: vec![*partition] })
            }
        }
    }
    Assignment { topic_partitions: topics }
}

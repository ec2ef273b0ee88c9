//! StreamsGroupHeartbeat (v0-1): members join, stay and leave.

use kalda_metadata::Image;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::CreatableTopic;
use kalda_protocol::messages::streams_group_heartbeat::{
    Status, StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response,
    Topology,
};
use kalda_protocol::stored::group::StreamsGroupTopologyValue;

use super::draft::Draft;
use super::members::{self, JOIN, LEAVE, LEAVE_STATIC};
use super::state::{Current, StreamsMember, StreamsState};
use super::status::{
    ASSIGNMENT_DELAYED, MISSING_CLIENT_TAGS, SHUTDOWN_APPLICATION, STALE_TOPOLOGY, status,
};
use super::tasks::{Assignment, wire};
use super::topology::{self, Configured};
use super::{StreamsGroup, endpoints, reconcile};
use crate::classic::GroupState;
use crate::decision::{Context, Decision, Turn};
use crate::group_request::{Beat, GroupRequest};
use crate::members::MemberState;
use crate::rebalances::Reason;
use crate::records;
use crate::refusal::{Refusal, not_a_member};
use crate::request::{Asked, Caller, Growth, ReplyTo, ShardResponse, fail};
use crate::shard::GroupShard;

/// From this version on, clients know the status for missing tags (KAFKA-20744).
const TAGS_STATUS_SINCE: i16 = 1;

/// The response to a heartbeat.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct StreamsHeartbeat {
    /// The response for the member.
    pub response: Response,
    /// The internal topics that the application needs. If the server creates them, it repeats the
    /// heartbeat.
    pub to_create: Vec<CreatableTopic>,
}

impl ShardResponse for StreamsHeartbeat {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.response.error_code, error);
        let response = &mut self.response;
        (response.active_tasks, response.standby_tasks, response.warmup_tasks) = (None, None, None);
        self.to_create.clear();
    }
}

impl GroupRequest for Request {
    type Response = StreamsHeartbeat;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        shard.growth_by_heartbeat(Beat {
            group: &self.group_id,
            member: &self.member_id,
            epoch: self.member_epoch,
            describes_member: self.topology.is_some() || self.client_tags.is_some(),
        })
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, StreamsHeartbeat>) -> Decision {
        shard.streams_heartbeat(asked.to, asked.caller, self, asked.cx)
    }
}

impl GroupShard {
    fn streams_heartbeat(
        &mut self,
        to: ReplyTo<StreamsHeartbeat>,
        caller: &Caller,
        request: Request,
        cx: &Context<'_>,
    ) -> Decision {
        let id = request.group_id.clone();
        let checked =
            members::check_request(&request).and_then(|()| self.check_streams_group(&request));
        let existed = self.streams.contains_key(&id);
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        // A streams group replaces an empty classic group, whose offsets stay.
        if !existed && self.groups.get(&id).is_some_and(|group| group.logged().is_some()) {
            turn.out.records.push(records::group_tombstone(&id));
        }
        let outcome = checked.and_then(|()| {
            self.streams.entry(id.clone()).or_default().on_heartbeat(caller, &request, &mut turn)
        });
        let response = outcome.unwrap_or_else(|(error, message)| {
            turn.out.records.clear();
            let response = Response {
                error_code: error.code(),
                error_message: Some(message),
                status: Some(Vec::new()),
                ..Response::default()
            };
            StreamsHeartbeat { response, ..StreamsHeartbeat::default() }
        });
        turn.respond(to, response);
        let out = turn.out;
        if !existed && out.records.is_empty() {
            self.streams.remove(&id);
        }
        self.rearm(&id);
        out
    }

    fn check_streams_group(&self, request: &Request) -> Result<(), Refusal> {
        let id = request.group_id.as_str();
        if self.streams.contains_key(id) {
            return Ok(());
        }
        let missing = |text: &str| Err((ErrorCode::GroupIdNotFound, format!("Group {id} {text}.")));
        match self.groups.get(id) {
            _ if request.member_epoch != JOIN && self.has_only_offsets(id) => {
                Err((ErrorCode::UnknownMemberId, format!("Group {id} has no members.")))
            }
            _ if request.member_epoch != JOIN => missing("not found"),
            Some(classic) if classic.state() == GroupState::Empty => Ok(()),
            None if !self.is_known(id) => Ok(()),
            _ => missing("is not a streams group"),
        }
    }
}

/// A member that may stay or join, and what its topology needs.
struct Admitted {
    configured: Configured,
    /// The static member that it replaces.
    replaced: Option<String>,
    /// Its tasks before this heartbeat.
    before: Assignment,
    /// Whether it is new or different.
    is_new: bool,
}

impl StreamsGroup {
    fn on_heartbeat(
        &mut self,
        caller: &Caller,
        request: &Request,
        turn: &mut Turn<'_>,
    ) -> Result<StreamsHeartbeat, Refusal> {
        if matches!(request.member_epoch, LEAVE | LEAVE_STATIC) {
            return self.leave(request, turn);
        }
        let (id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        let (image, now_ms) = (turn.cx.image, turn.now_ms());
        let session_ms = turn.settings.streams.session_timeout_ms.of(image, id);
        let mut response = first_response(request, turn);
        response.topology_description_required = self.wants_description(member_id);
        if let Some(epoch) = self.unchanged_epoch(request, image) {
            self.deadlines.renew_session(member_id, now_ms, session_ms);
            response.member_epoch = epoch;
            response.endpoint_information_epoch = request.endpoint_information_epoch;
            return Ok(StreamsHeartbeat { response, ..StreamsHeartbeat::default() });
        }
        let mut draft = Draft::new(id, &self.state);
        let owned = members::owned(request);
        let admitted = admit(caller, request, owned.as_ref(), turn, &mut draft)?;
        if let Some(replaced) = &admitted.replaced {
            self.forget(replaced);
        }
        self.deadlines.renew_session(member_id, now_ms, session_ms);
        self.deadlines.set_user(member_id, &caller.user);
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| member_id.to_owned());
        }
        self.advance(&mut draft, request, &admitted, owned.as_ref(), turn);
        let wait_ms = self.wait_ms(&draft.state, id, turn);

        let Some(member) = draft.state.members.get(member_id) else {
            return Err(not_a_member(member_id, id));
        };
        let (tasks, epoch) = (&member.current.assigned, member.current.epoch);
        if let Some(wait_ms) = wait_ms {
            // The member learns its tasks as soon as they are decided.
            response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(wait_ms);
        }
        // A member whose last response was lost has an old epoch, or reports other tasks.
        let is_informed = request.member_epoch == epoch
            && admitted.before == *tasks
            && owned.is_none_or(|owned| owned == *tasks);
        if request.member_epoch == JOIN || !is_informed {
            response.active_tasks = Some(wire(&tasks.active));
            response.standby_tasks = Some(wire(&tasks.standby));
            response.warmup_tasks = Some(wire(&tasks.warmup));
        }
        response.member_epoch = epoch;
        let mut statuses = self.statuses(&draft.state, member, caller.api_version, id, turn);
        // Members with tasks continue.
        if wait_ms.is_some() && tasks.is_empty() {
            let setting = match self.first_target_at.is_some_and(|at_ms| at_ms > turn.now_ms()) {
                true => "initial rebalance delay",
                false => "assignment interval",
            };
            let text = format!("Assignment delayed due to the configured {setting}.");
            statuses.push(status(ASSIGNMENT_DELAYED, text));
        }
        statuses.extend(admitted.configured.problem.map(|(code, text)| status(code, text)));
        response.status = Some(statuses);
        let endpoints = endpoints::endpoints(&draft.state, image);
        response.endpoint_information_epoch = endpoints::epoch(&endpoints);
        self.endpoints_epoch = Some(response.endpoint_information_epoch);
        if response.endpoint_information_epoch != request.endpoint_information_epoch {
            response.partitions_by_user_endpoint = Some(endpoints);
        }
        turn.out.records.extend(draft.into_records());
        Ok(StreamsHeartbeat { response, to_create: admitted.configured.to_create })
    }

    /// Updates the group, and then the member as far as possible.
    fn advance(
        &mut self,
        draft: &mut Draft<'_>,
        request: &Request,
        admitted: &Admitted,
        owned: Option<&Assignment>,
        turn: &mut Turn<'_>,
    ) {
        let (id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        let (settings, image, now_ms) = (&turn.settings.streams, turn.cx.image, turn.now_ms());
        let rules = settings.rules(image, id);
        self.seen_metadata = Some(image.end_offset);
        let (restored, ends) =
            (request.task_offsets.as_deref(), request.task_end_offsets.as_deref());
        self.offsets.update(member_id, restored, ends);
        let has_reason =
            admitted.is_new || self.has_warmed_up(&draft.state, member_id, rules.acceptable_lag);
        draft.refresh(&admitted.configured, rules.recorded(), has_reason, image);
        if draft.state.epoch() != self.state.epoch() {
            let reason = match (self.state.members.contains_key(member_id), admitted.is_new) {
                (false, _) => Reason::Joined,
                (true, true) => Reason::rejoined(None),
                (true, false) if has_reason => Reason::WarmedUp,
                (true, false) => Reason::Topics,
            };
            turn.cause(id, reason);
        }
        if self.state.members.is_empty() {
            let delay_ms = settings.initial_rebalance_delay_ms.of(image, id);
            self.first_target_at = Some(now_ms + i64::from(delay_ms));
        }
        let is_outdated = draft.state.target_epoch < draft.state.epoch();
        if is_outdated && self.wait_ms(&draft.state, id, turn).is_none() {
            draft.retarget(&admitted.configured, &self.offsets, &rules, turn.wall_ms());
        }
        if let Some(next) = reconcile::next(&draft.state, member_id, owned) {
            let member = draft.state.members.get(member_id);
            let timeout_ms = member.map_or(0, |member| member.metadata.rebalance_timeout_ms);
            self.deadlines.expect_revocation(member_id, next.owed(), now_ms, timeout_ms);
            draft.put_current(member_id, next);
        }
    }

    /// How long the next target assignment has to wait for more members, in milliseconds.
    fn wait_ms(&self, state: &StreamsState, id: &str, turn: &Turn<'_>) -> Option<i32> {
        if state.target_epoch == state.epoch() {
            return None;
        }
        let first_ms = self.first_target_at.map(|at| at - turn.now_ms()).filter(|ms| *ms > 0);
        let first_ms = first_ms.map(|ms| i32::try_from(ms).unwrap_or(i32::MAX));
        let interval = &turn.settings.streams.assignment_interval_ms;
        first_ms.max(turn.assignment_wait_ms(interval, id, state.targeted_at))
    }

    /// The member's epoch, if nothing has changed for it or the group. This common case must not
    /// copy the group.
    fn unchanged_epoch(&self, request: &Request, image: &Image) -> Option<i32> {
        let member = self.state.members.get(&request.member_id)?;
        let (current, metadata) = (&member.current, &self.state.group.metadata);
        let has_no_changes = request.topology.is_none()
            && request.active_tasks.is_none()
            && request.process_id.is_none()
            && request.user_endpoint.is_none()
            && request.client_tags.is_none()
            && request.rack_id.is_none()
            && request.task_offsets.is_none()
            && request.task_end_offsets.is_none()
            && !request.shutdown_application
            && (request.instance_id.is_none()
                || request.instance_id == member.metadata.instance_id);
        let is_settled = current.state == MemberState::Stable
            && current.epoch == request.member_epoch
            && current.epoch == self.state.target_epoch
            && current.epoch == metadata.epoch
            && metadata.validated_topology_epoch == member.metadata.topology_epoch
            && self.shutdown_by.is_none()
            && self.seen_metadata == Some(image.end_offset)
            && self.endpoints_epoch == Some(request.endpoint_information_epoch);
        (has_no_changes && is_settled).then_some(current.epoch)
    }

    /// Whether the member has restored a state, so that it can get the active task.
    fn has_warmed_up(&self, state: &StreamsState, member_id: &str, acceptable_lag: i64) -> bool {
        let Some(member) = state.members.get(member_id) else { return false };
        let process = member.metadata.process_id.as_str();
        let is_warm = |task| self.offsets.lag(state, process, task) <= acceptable_lag;
        let warming = &member.current.assigned.warmup & &state.target_of(member_id).warmup;
        let is_settled = state.target_epoch == state.epoch();
        is_settled && warming.iter().any(is_warm)
    }

    /// What the member should know of the application, besides its tasks.
    fn statuses(
        &self,
        state: &StreamsState,
        member: &StreamsMember,
        api_version: i16,
        id: &str,
        turn: &Turn<'_>,
    ) -> Vec<Status> {
        let mut statuses = Vec::new();
        let own = member.metadata.topology_epoch;
        let of_group = state.group.topology.as_ref().map_or(0, |topology| topology.epoch);
        if own < of_group {
            let text = format!(
                "The member's topology epoch {own} is behind the group's topology epoch {of_group}."
            );
            statuses.push(status(STALE_TOPOLOGY, text));
        }
        if let Some(by) = &self.shutdown_by {
            let text = format!(
                "Streams group member {by} encountered a fatal error and requested a shutdown for the entire application."
            );
            statuses.push(status(SHUTDOWN_APPLICATION, text));
        }
        let rules = turn.settings.streams.rules(turn.cx.image, id);
        let has = |tag: &String| member.metadata.client_tags.iter().any(|it| it.key == *tag);
        let missing: Vec<String> = rules.tags.into_iter().filter(|tag| !has(tag)).collect();
        if !missing.is_empty() && api_version >= TAGS_STATUS_SINCE {
            let text = format!(
                "Missing client tags: {}. Set client.tag.NAME in the settings of the application.",
                missing.join(", ")
            );
            statuses.push(status(MISSING_CLIENT_TAGS, text));
        }
        statuses
    }

    fn leave(
        &mut self,
        request: &Request,
        turn: &mut Turn<'_>,
    ) -> Result<StreamsHeartbeat, Refusal> {
        members::check_leave(&self.state, request)?;
        let (id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| member_id.to_owned());
        }
        if request.member_epoch == LEAVE {
            let member = self.state.members.get(member_id);
            let interval_ms = member.map_or(0, |member| member.metadata.rebalance_timeout_ms);
            turn.cause(id, Reason::left(None, interval_ms));
            self.remove(id, &[member_id.to_owned()], turn);
        } else if let Some(member) = self.state.members.get(member_id) {
            let mut away = Current {
                epoch: LEAVE_STATIC,
                revoking: Assignment::default(),
                ..member.current.clone()
            };
            away.since.retain(|task, _| away.assigned.active.contains(task));
            self.deadlines.expect_revocation(member_id, None, turn.now_ms(), 0);
            let mut draft = Draft::new(id, &self.state);
            draft.put_current(member_id, away);
            turn.out.records.extend(draft.into_records());
        }
        let response = Response {
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Response::default()
        };
        Ok(StreamsHeartbeat { response, ..StreamsHeartbeat::default() })
    }
}

/// The part of the response that is the same for all members.
fn first_response(request: &Request, turn: &Turn<'_>) -> Response {
    let (id, settings, image) = (&request.group_id, &turn.settings.streams, turn.cx.image);
    let acceptable_recovery_lag = settings.acceptable_recovery_lag.of(image, id);
    Response {
        member_id: request.member_id.clone(),
        heartbeat_interval_ms: settings.heartbeat_interval_ms.of(image, id),
        task_offset_interval_ms: settings.task_offset_interval_ms.of(image, id),
        acceptable_recovery_lag,
        acceptable_recovery_lag_legacy: i32::try_from(acceptable_recovery_lag).unwrap_or(i32::MAX),
        status: Some(Vec::new()),
        ..Response::default()
    }
}

/// Checks everything that can be wrong with a heartbeat. Afterwards the draft contains the member.
fn admit(
    caller: &Caller,
    request: &Request,
    owned: Option<&Assignment>,
    turn: &Turn<'_>,
    draft: &mut Draft<'_>,
) -> Result<Admitted, Refusal> {
    let member_id = request.member_id.as_str();
    let replaced = members::admit(request, owned, turn.settings.streams.group_size_max, draft)?;
    let member = draft.state.members.get(member_id);
    let before = member.map(|member| member.current.assigned.clone()).unwrap_or_default();
    let metadata = members::metadata(request, caller, &draft.state);
    let is_new = draft.put_member(member_id, metadata);
    if let Some(topology) = &request.topology {
        put_topology(draft, topology)?;
    }
    let topology = draft.state.group.topology.as_ref();
    let configured = topology.map(|topology| topology::configure(topology, turn.cx.image));
    let configured = configured.unwrap_or_default();
    check_tasks(owned, &configured)?;
    Ok(Admitted { configured, replaced, before, is_new })
}

/// The first member decides the topology. Later ones must have the same, or an older one.
fn put_topology(draft: &mut Draft<'_>, sent: &Topology) -> Result<(), Refusal> {
    let (epoch, mut subtopologies) = (sent.epoch, sent.subtopologies.clone());
    subtopologies.sort_by(|one, other| one.subtopology_id.cmp(&other.subtopology_id));
    match &draft.state.group.topology {
        None => {
            let kalda_description = None;
            let new = StreamsGroupTopologyValue { epoch, subtopologies, kalda_description };
            draft.put_topology(new);
        }
        Some(known) if known.epoch > epoch => {}
        Some(known) if known.epoch == epoch && known.subtopologies == subtopologies => {}
        Some(_) => {
            let text = "Topology updates are not supported yet. A changed topology needs a new application.id.";
            return Err((ErrorCode::InvalidRequest, text.to_owned()));
        }
    }
    Ok(())
}

/// The reported tasks must exist, if it is known which do.
fn check_tasks(owned: Option<&Assignment>, configured: &Configured) -> Result<(), Refusal> {
    let exists = |(subtopology, index): &&(String, i32)| {
        configured.tasks.get(subtopology).is_some_and(|count| (0..*count).contains(index))
    };
    let unknown = owned.into_iter().flat_map(Assignment::all).find(|task| !exists(task));
    match unknown {
        Some((subtopology, index)) if configured.problem.is_none() => {
            let text = format!("Task {index} for subtopology {subtopology} is invalid.");
            Err((ErrorCode::InvalidRequest, text))
        }
        _ => Ok(()),
    }
}

//! ShareGroupHeartbeat (v1): members join, stay and leave.

use kalda_metadata::Image;
use kalda_model::{Offset, TopicId};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest as Request, ShareGroupHeartbeatResponse as Response,
    TopicPartitions,
};
use kalda_protocol::stored::group::ShareGroupMemberMetadataValue;

use super::draft::Draft;
use super::{INITIALIZE_RETRY_MS, ShareGroup};
use crate::decision::{Context, Decision, Turn};
use crate::group_request::{Beat, GroupRequest};
use crate::members::{Partitions, by_topic};
use crate::members::{hash_topics, sorted};
use crate::records::{NAME_BYTES_MAX, is_group_id};
use crate::refusal::{Refusal, fenced, group_full, not_a_member};
use crate::request::{Asked, Caller, Growth, ReplyTo, ShardResponse, fail};
use crate::shard::GroupShard;

const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// The longest member id: the text of a UUID.
const MEMBER_ID_LEN_MAX: usize = 36;

/// The response to a heartbeat.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ShareHeartbeat {
    /// The response for the member.
    pub response: Response,
    /// Partitions that the member could get if they had a state: with the first record, if the
    /// leader does not choose it. The server initializes them, reports it with
    /// [`ShareStateInitialized`](super::ShareStateInitialized), and repeats the heartbeat.
    pub to_initialize: Vec<(TopicId, i32, Option<Offset>)>,
    /// Whether such partitions are being initialized for another member.
    pub is_initializing: bool,
    /// The epoch of the new states.
    pub state_epoch: i32,
}

impl ShardResponse for ShareHeartbeat {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.response.error_code, error);
        self.response.assignment = None;
        self.to_initialize.clear();
    }
}

impl GroupRequest for Request {
    type Response = ShareHeartbeat;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        shard.growth_by_heartbeat(Beat {
            group: &self.group_id,
            member: &self.member_id,
            epoch: self.member_epoch,
            describes_member: self.subscribed_topic_names.is_some() || self.rack_id.is_some(),
        })
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, ShareHeartbeat>) -> Decision {
        shard.share_heartbeat(asked.to, asked.caller, &self, asked.cx)
    }
}

impl GroupShard {
    fn share_heartbeat(
        &mut self,
        to: ReplyTo<ShareHeartbeat>,
        caller: &Caller,
        request: &Request,
        cx: &Context<'_>,
    ) -> Decision {
        let id = request.group_id.as_str();
        let checked = check_request(request).and_then(|()| self.check_share_group(request));
        let existed = self.shares.contains_key(id);
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        let outcome = checked.and_then(|()| {
            self.shares.entry(id.to_owned()).or_default().on_heartbeat(caller, request, &mut turn)
        });
        let response = outcome.unwrap_or_else(|(error, message)| {
            let response = Response {
                error_code: error.code(),
                error_message: Some(message),
                ..Response::default()
            };
            ShareHeartbeat { response, ..ShareHeartbeat::default() }
        });
        turn.respond(to, response);
        let out = turn.out;
        if !existed && out.records.is_empty() {
            self.shares.remove(id);
        }
        self.rearm(id);
        out
    }

    fn check_share_group(&self, request: &Request) -> Result<(), Refusal> {
        let id = request.group_id.as_str();
        if self.shares.contains_key(id) {
            return Ok(());
        }
        let missing = |text: &str| Err((ErrorCode::GroupIdNotFound, format!("Group {id} {text}.")));
        if request.member_epoch != JOIN {
            return missing("not found");
        }
        if self.is_known(id) { missing("is not a share group") } else { Ok(()) }
    }
}

fn refusal(error: ErrorCode, message: &str) -> Refusal {
    (error, message.to_owned())
}

fn check_request(request: &Request) -> Result<(), Refusal> {
    let invalid = |message| Err(refusal(ErrorCode::InvalidRequest, message));
    let is_name = |name: &String| !name.is_empty() && name.len() <= NAME_BYTES_MAX;
    let names = request.subscribed_topic_names.as_ref();
    if !is_group_id(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.member_id.is_empty() || request.member_id.len() > MEMBER_ID_LEN_MAX {
        return invalid("MemberId must have 1 to 36 characters.");
    }
    if request.member_epoch < LEAVE {
        return invalid("MemberEpoch is less than -1.");
    }
    let has_long_rack = request.rack_id.as_ref().is_some_and(|rack| rack.len() > NAME_BYTES_MAX);
    if request.rack_id.as_ref().is_some_and(String::is_empty) || has_long_rack {
        return invalid("RackId can't be empty.");
    }
    if names.is_some_and(|names| !names.iter().all(is_name)) {
        return invalid("SubscribedTopicNames has an invalid name.");
    }
    if request.member_epoch == JOIN && names.is_none_or(Vec::is_empty) {
        return invalid("SubscribedTopicNames must be set in first request.");
    }
    Ok(())
}

impl ShareGroup {
    fn on_heartbeat(
        &mut self,
        caller: &Caller,
        request: &Request,
        turn: &mut Turn<'_>,
    ) -> Result<ShareHeartbeat, Refusal> {
        let (id, member_id) = (request.group_id.as_str(), request.member_id.as_str());
        self.check_member(request, turn)?;
        if request.member_epoch == LEAVE {
            self.sessions.forget(member_id);
            let mut draft = Draft::new(id, &self.state);
            draft.remove_members(&[member_id.to_owned()], turn.cx);
            turn.out.records.extend(draft.into_records());
            let response = Response {
                member_id: Some(request.member_id.clone()),
                member_epoch: LEAVE,
                ..Response::default()
            };
            return Ok(ShareHeartbeat { response, ..ShareHeartbeat::default() });
        }
        let image = turn.cx.image;
        let session_ms = turn.settings.share.session_timeout_ms.of(image, id);
        self.sessions.renew_session(member_id, turn.now_ms(), session_ms);
        let mut response = Response {
            member_id: Some(request.member_id.clone()),
            heartbeat_interval_ms: turn.settings.share.heartbeat_interval_ms.of(image, id),
            ..Response::default()
        };
        if let Some(epoch) = self.unchanged_epoch(request, image) {
            response.member_epoch = epoch;
            return Ok(ShareHeartbeat { response, ..ShareHeartbeat::default() });
        }
        let mut draft = Draft::new(id, &self.state);
        let is_new_subscription = subscribe(&mut draft, caller, request);
        let hash = hash_topics(&draft.state.subscribed(image), image);
        if is_new_subscription || hash != draft.state.group.metadata_hash {
            draft.bump_epoch(image);
        }
        let to_initialize = self.start_initializing(&mut draft, turn);
        // Until all partitions have a state, each heartbeat looks for missing ones.
        let has_all = draft.state.group.topics.values().all(|topic| topic.initializing.is_empty());
        self.seen_metadata = has_all.then_some(image.end_offset);
        let is_initializing = !has_all && to_initialize.is_empty();
        let is_outdated = draft.state.target_epoch < draft.state.group.epoch;
        let interval = &turn.settings.share.assignment_interval_ms;
        let wait_ms = turn.assignment_wait_ms(interval, id, draft.state.targeted_at);
        match wait_ms.filter(|_| is_outdated) {
            // The member learns its partitions as soon as they are decided.
            Some(wait_ms) => {
                response.heartbeat_interval_ms = response.heartbeat_interval_ms.min(wait_ms);
            }
            None => draft.retarget(turn.cx),
        }
        draft.advance(member_id, image);
        let before = self.state.members.get(member_id).map(|member| &member.current.assigned);
        let current = draft.state.members.get(member_id).map(|member| &member.current);
        let current = current.cloned().unwrap_or_default();
        let is_asked = request.member_epoch == JOIN || request.subscribed_topic_names.is_some();
        let is_changed = before != Some(&current.assigned) || request.member_epoch != current.epoch;
        response.member_epoch = current.epoch;
        response.assignment = (is_asked || is_changed).then(|| wire(&current.assigned));
        let state_epoch = draft.state.group.epoch;
        turn.out.records.extend(draft.into_records());
        Ok(ShareHeartbeat { response, to_initialize, is_initializing, state_epoch })
    }

    fn check_member(&self, request: &Request, turn: &Turn<'_>) -> Result<(), Refusal> {
        let member = self.state.members.get(&request.member_id);
        let size_max = turn.settings.share.group_size_max;
        match member {
            // A fenced member joins again with its id.
            Some(_) if matches!(request.member_epoch, JOIN | LEAVE) => Ok(()),
            Some(member) => {
                let current = &member.current;
                let is_known = request.member_epoch == current.epoch
                    || request.member_epoch == current.previous_epoch;
                let fenced = || fenced("share", request.member_epoch, current.epoch);
                if is_known { Ok(()) } else { Err(fenced()) }
            }
            None if request.member_epoch != JOIN => {
                Err(not_a_member(&request.member_id, &request.group_id))
            }
            None if self.state.members.len() >= size_max => Err(group_full("share", size_max)),
            None => Ok(()),
        }
    }

    /// The member's epoch, if nothing has changed for it or the group. This common case must not
    /// copy the group.
    fn unchanged_epoch(&self, request: &Request, image: &Image) -> Option<i32> {
        let epoch = self.state.members.get(&request.member_id)?.current.epoch;
        let is_settled = request.member_epoch == epoch
            && epoch == self.state.target_epoch
            && epoch == self.state.group.epoch
            && self.seen_metadata == Some(image.end_offset);
        let has_changes = request.subscribed_topic_names.is_some() || request.rack_id.is_some();
        (is_settled && !has_changes).then_some(epoch)
    }

    /// The subscribed partitions without a state, unless the server is already creating them.
    fn start_initializing(
        &mut self,
        draft: &mut Draft<'_>,
        turn: &Turn<'_>,
    ) -> Vec<(TopicId, i32, Option<Offset>)> {
        let now_ms = turn.now_ms();
        if self.initializing_since.is_some_and(|since_ms| now_ms < since_ms + INITIALIZE_RETRY_MS) {
            return Vec::new();
        }
        let image = turn.cx.image;
        let mut topics = draft.state.group.topics.clone();
        let mut wanted = Vec::new();
        for topic in draft.state.subscribed(image) {
            let known = topics.entry(topic.id).or_default();
            known.name = topic.name.to_string();
            let is_new = |index: &&i32| !known.initialized.contains(index);
            let missing: Vec<i32> = topic.partitions.keys().filter(is_new).copied().collect();
            // The group must not miss the first records of a partition that is added to a topic.
            let start = (!known.initialized.is_empty()).then_some(Offset::ZERO);
            wanted.extend(missing.iter().map(|index| (topic.id, *index, start)));
            known.initializing.extend(missing);
        }
        topics.retain(|_, topic| !topic.initializing.is_empty() || !topic.initialized.is_empty());
        draft.put_topics(topics);
        self.initializing_since = (!wanted.is_empty()).then_some(now_ms);
        wanted
    }

    /// The server has created the states, or could not do so.
    pub(super) fn on_initialized(&mut self) {
        self.initializing_since = None;
        self.seen_metadata = None;
    }
}

/// Updates the member. Returns whether its subscription is new.
fn subscribe(draft: &mut Draft<'_>, caller: &Caller, request: &Request) -> bool {
    let known = draft.state.members.get(&request.member_id).map(|member| &member.metadata);
    let mut metadata = known.cloned().unwrap_or_else(|| ShareGroupMemberMetadataValue {
        rack_id: None,
        ..ShareGroupMemberMetadataValue::default()
    });
    metadata.client_id.clone_from(&caller.client_id);
    metadata.client_host.clone_from(&caller.client_host);
    if request.rack_id.is_some() {
        metadata.rack_id.clone_from(&request.rack_id);
    }
    if let Some(names) = &request.subscribed_topic_names {
        metadata.subscribed_topic_names = sorted(names.clone());
    }
    let names = known.map(|known| &known.subscribed_topic_names);
    let is_new = names != Some(&metadata.subscribed_topic_names);
    if known != Some(&metadata) {
        draft.put_member(&request.member_id, metadata);
    }
    is_new
}

fn wire(assigned: &Partitions) -> Assignment {
    let topics = by_topic(assigned);
    let topics = topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
    Assignment { topic_partitions: topics.collect() }
}

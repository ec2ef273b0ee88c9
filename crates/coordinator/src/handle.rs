//! Decides the requests about groups: their members, and their administration.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_describe as consumer_describe;
use kalda_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use kalda_protocol::messages::delete_groups::DeletableGroupResult;
use kalda_protocol::messages::describe_groups::DescribedGroup;
use kalda_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use kalda_protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use kalda_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use crate::classic::{
    ClassicGroup, GroupState, describe_dead, has_long_names, heartbeat_response, join_error,
    leave_missing_group, sync_error,
};
use crate::consumer;
use crate::decision::{Context, Decision, Turn};
use crate::group_request::{Beat, GroupRequest};
use crate::rebalances::Refused;
use crate::records::{self, is_group_id};
use crate::request::{Asked, Caller, Growth, ReplyTo, ShardResponse, fail};
use crate::shard::GroupShard;

/// Describes a group.
#[derive(Clone, Debug)]
pub struct DescribeGroup(pub String);

/// Describes a group of the consumer protocol.
#[derive(Clone, Debug)]
pub struct DescribeConsumerGroup(pub String);

/// Deletes an empty group and its offsets.
#[derive(Clone, Debug)]
pub struct DeleteGroup(pub String);

impl GroupRequest for JoinGroupRequest {
    type Response = JoinGroupResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        shard.growth_by_join(&self.group_id, &self.member_id)
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, JoinGroupResponse>) -> Decision {
        let out = shard.join(asked.to, asked.caller, &self, asked.cx);
        if let Some(error) =
            out.response(asked.to).and_then(|it| ErrorCode::from_code(it.error_code))
        {
            shard.explain_join(&self, error, asked.caller);
        }
        out
    }
}

impl ShardResponse for JoinGroupResponse {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
        self.generation_id = -1;
        self.protocol_type = None;
        self.protocol_name = self.protocol_name.take().map(|_| String::new());
        self.leader.clear();
        self.skip_assignment = false;
        self.members.clear();
    }
}

impl GroupRequest for SyncGroupRequest {
    type Response = SyncGroupResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, _shard: &GroupShard) -> Growth {
        if self.assignments.is_empty() { Growth::None } else { Growth::Change }
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, SyncGroupResponse>) -> Decision {
        shard.sync(asked.to, self, asked.cx)
    }
}

impl ShardResponse for SyncGroupResponse {
    fn refuse(&mut self, error: ErrorCode) {
        *self = sync_error(error);
    }
}

impl GroupRequest for HeartbeatRequest {
    type Response = HeartbeatResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, HeartbeatResponse>) -> Decision {
        let error = shard.heartbeat(&self, asked.cx);
        let (group, instance_id) = (&*self.group_id, self.group_instance_id.as_deref());
        shard.explain(Refused { group, instance_id, error, caller: asked.caller }, None);
        shard.reply(asked.to, heartbeat_response(error), asked.cx)
    }
}

impl ShardResponse for HeartbeatResponse {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
    }
}

impl GroupRequest for LeaveGroupRequest {
    type Response = LeaveGroupResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, LeaveGroupResponse>) -> Decision {
        shard.leave(asked.to, asked.caller, self, asked.cx)
    }
}

impl ShardResponse for LeaveGroupResponse {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
    }
}

impl GroupRequest for ConsumerGroupHeartbeatRequest {
    type Response = ConsumerGroupHeartbeatResponse;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        shard.growth_by_heartbeat(Beat {
            group: &self.group_id,
            member: &self.member_id,
            epoch: self.member_epoch,
            describes_member: self.subscribed_topic_names.is_some()
                || self.subscribed_topic_regex.is_some()
                || self.rack_id.is_some(),
        })
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Self::Response>) -> Decision {
        let out = shard.consumer_heartbeat(asked.to, asked.caller, &self, asked.cx);
        if let Some(response) = out.response(asked.to).filter(|it| it.error_code != 0)
            && let Some(error) = ErrorCode::from_code(response.error_code)
        {
            let (group, instance_id) = (&*self.group_id, self.instance_id.as_deref());
            let refused = Refused { group, instance_id, error, caller: asked.caller };
            shard.explain(refused, response.error_message.as_deref());
        }
        out
    }
}

impl ShardResponse for ConsumerGroupHeartbeatResponse {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
        self.assignment = None;
    }
}

impl GroupRequest for DescribeGroup {
    type Response = DescribedGroup;

    fn group_id(&self) -> &str {
        &self.0
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, DescribedGroup>) -> Decision {
        let Self(id) = &self;
        let described = match shard.groups.get(id) {
            Some(group) => group.describe(),
            None => {
                let version = asked.caller.api_version;
                describe_dead(id, shard.is_known(id), version)
            }
        };
        shard.reply(asked.to, described, asked.cx)
    }
}

impl ShardResponse for DescribedGroup {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
    }
}

impl GroupRequest for DescribeConsumerGroup {
    type Response = consumer_describe::DescribedGroup;

    fn group_id(&self) -> &str {
        &self.0
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Self::Response>) -> Decision {
        let Self(id) = &self;
        let described = match shard.consumers.get(id) {
            Some(group) => group.describe(id, asked.cx.image, &shard.settings.consumer_assignors),
            None => consumer::describe_missing(id, shard.is_known(id)),
        };
        shard.reply(asked.to, described, asked.cx)
    }
}

impl ShardResponse for consumer_describe::DescribedGroup {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
    }
}

impl GroupRequest for DeleteGroup {
    type Response = DeletableGroupResult;

    fn group_id(&self) -> &str {
        &self.0
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, DeletableGroupResult>) -> Decision {
        let Self(id) = self;
        let is_empty = if let Some(group) = shard.groups.get(&id) {
            Ok(group.state() == GroupState::Empty)
        } else if let Some(group) = shard.consumers.get(&id) {
            Ok(group.state.members.is_empty())
        } else if let Some(group) = shard.shares.get(&id) {
            Ok(group.state.members.is_empty())
        } else if let Some(group) = shard.streams.get(&id) {
            Ok(group.state.members.is_empty())
        } else {
            Err(ErrorCode::GroupIdNotFound)
        };
        let mut turn = shard.turn(asked.cx);
        let error = match is_empty {
            Ok(true) => {
                turn.out.records = shard.tombstones(&id);
                ErrorCode::None
            }
            Ok(false) => ErrorCode::NonEmptyGroup,
            Err(error) => error,
        };
        turn.respond(
            asked.to,
            DeletableGroupResult { group_id: id, error_code: error.code(), error_message: None },
        );
        turn.out
    }
}

impl ShardResponse for DeletableGroupResult {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
    }
}

impl GroupShard {
    pub(crate) fn reply<R: ShardResponse>(
        &self,
        token: ReplyTo<R>,
        response: R,
        cx: &Context<'_>,
    ) -> Decision {
        let mut turn = self.turn(cx);
        turn.respond(token, response);
        turn.out
    }

    fn join(
        &mut self,
        token: ReplyTo<JoinGroupResponse>,
        caller: &Caller,
        request: &JoinGroupRequest,
        cx: &Context<'_>,
    ) -> Decision {
        let sessions = self.settings.min_session_timeout_ms..=self.settings.max_session_timeout_ms;
        let id = request.group_id.as_str();
        let consumers = self.consumers.get(id);
        // A classic member replaces an empty group of another protocol, except a share group.
        let streams = self.streams.get(id);
        let is_replaced =
            consumers.is_some() || streams.is_some_and(|group| group.state.members.is_empty());
        let refusal = if !is_group_id(id) {
            Some((ErrorCode::InvalidGroupId, ""))
        } else if !sessions.contains(&request.session_timeout_ms) {
            Some((ErrorCode::InvalidSessionTimeout, request.member_id.as_str()))
        } else if has_long_names(request, caller) {
            Some((ErrorCode::InvalidRequest, ""))
        } else if consumers.is_some_and(|group| !group.state.members.is_empty()) {
            return self.join_consumer_group(token, caller, request, cx);
        } else if self.is_of_other_type(id) && !is_replaced {
            Some((ErrorCode::InconsistentGroupProtocol, request.member_id.as_str()))
        } else if !request.member_id.is_empty() && !self.groups.contains_key(id) {
            Some((ErrorCode::UnknownMemberId, request.member_id.as_str()))
        } else {
            None
        };
        if let Some((error, member_id)) = refusal {
            let response = join_error(caller.api_version, error, member_id);
            return self.reply(token, response, cx);
        }
        let ended = if is_replaced { self.group_tombstones(id) } else { Vec::new() };
        let is_new = !self.groups.contains_key(id);
        let group = self.groups.entry(id.to_owned()).or_insert_with(|| ClassicGroup::new(id));
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        turn.out.records = ended;
        group.on_join(token, caller, request, &mut turn);
        if is_new && !group.is_idle() {
            turn.out.records.push(records::new_group_record(id, cx.wall_ms));
        }
        let out = turn.out;
        self.rearm(id);
        out
    }

    fn sync(
        &mut self,
        token: ReplyTo<SyncGroupResponse>,
        request: SyncGroupRequest,
        cx: &Context<'_>,
    ) -> Decision {
        let id = request.group_id.clone();
        let missing = missing_group(&id);
        if let Some(group) = self.consumers.get_mut(&id) {
            let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
            let response = group.on_classic_sync(&request, &turn);
            turn.respond(token, response);
            let out = turn.out;
            self.rearm(&id);
            return out;
        }
        match self.with_group(&id, cx, |group, turn| group.on_sync(token, request, turn)) {
            Some(((), decision)) => decision,
            None => self.reply(token, sync_error(missing), cx),
        }
    }

    /// Does not update the timer of a classic group. A heartbeat only delays the deadline, and a
    /// timer that fires early does nothing.
    fn heartbeat(&mut self, request: &HeartbeatRequest, cx: &Context<'_>) -> ErrorCode {
        if let Some(group) = self.consumers.get_mut(&request.group_id) {
            let error = group.on_classic_heartbeat(request, cx.now_ms);
            self.rearm(&request.group_id);
            return error;
        }
        match self.groups.get_mut(&request.group_id) {
            Some(group) => group.on_heartbeat(request, cx.now_ms),
            None => missing_group(&request.group_id),
        }
    }

    fn leave(
        &mut self,
        token: ReplyTo<LeaveGroupResponse>,
        caller: &Caller,
        request: LeaveGroupRequest,
        cx: &Context<'_>,
    ) -> Decision {
        let id = request.group_id.clone();
        if self.consumers.contains_key(&id) {
            return self.leave_consumer_group(token, caller, request, cx);
        }
        if !self.groups.contains_key(&id) {
            let response = leave_missing_group(request, caller.api_version);
            return self.reply(token, response, cx);
        }
        let step = self.with_group(&id, cx, |group, turn| {
            let response = group.on_leave(caller.api_version, request, turn);
            turn.respond(token, response);
        });
        step.map(|((), decision)| decision).unwrap_or_default()
    }
}

/// The error for members of a missing group.
fn missing_group(id: &str) -> ErrorCode {
    if id.is_empty() { ErrorCode::InvalidGroupId } else { ErrorCode::UnknownMemberId }
}

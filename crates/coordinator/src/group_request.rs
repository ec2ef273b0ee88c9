//! What all requests about one group share: the group is awake while they are decided, and the server can ask before
//! whether they need more memory.

use std::fmt::Debug;

use crate::decision::Decision;
use crate::request::{Asked, Growth, ShardRequest, ShardResponse};
use crate::shard::GroupShard;

/// A request about one group.
pub trait GroupRequest: Debug + Send + 'static {
    /// The response to this request.
    type Response: ShardResponse;

    /// The group.
    fn group_id(&self) -> &str;

    /// As [`ShardRequest::growth`].
    fn growth_in(&self, _shard: &GroupShard) -> Growth {
        Growth::None
    }

    /// As [`ShardRequest::decide`]. The group is not dormant.
    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Self::Response>) -> Decision;
}

impl<R: GroupRequest> ShardRequest<GroupShard> for R {
    type Response = R::Response;

    fn growth(&self, shard: &GroupShard) -> Growth {
        self.growth_in(shard)
    }

    fn decide(self, shard: &mut GroupShard, asked: Asked<'_, R::Response>) -> Decision {
        shard.wake(self.group_id());
        let (caller, cx) = (asked.caller, asked.cx);
        let mut out = self.handle(shard, asked);
        shard.follow(&mut out, Some(caller), cx);
        out
    }
}

impl GroupShard {
    /// Whether there is a group with this id, awake or dormant.
    pub(crate) fn exists(&self, id: &str) -> bool {
        self.is_known(id) || self.dormant(id).is_some()
    }

    /// The growth by a member or an offset that the group lacks.
    pub(crate) fn growth_by_addition(&self, id: &str) -> Growth {
        if self.exists(id) {
            Growth::Addition { held_bytes: self.group_bytes(id) }
        } else {
            Growth::New
        }
    }

    /// The growth by a JoinGroup request, or by the first heartbeat of a member.
    pub(crate) fn growth_by_join(&self, id: &str, member: &str) -> Growth {
        let is_member = self.groups.get(id).is_some_and(|group| group.expects(member))
            || self.consumers.get(id).is_some_and(|group| group.state.members.contains_key(member))
            || self.shares.get(id).is_some_and(|group| group.state.members.contains_key(member))
            || self.streams.get(id).is_some_and(|group| group.state.members.contains_key(member));
        if is_member { Growth::Change } else { self.growth_by_addition(id) }
    }

    /// The growth by a heartbeat of the protocols since KIP-848. A member joins with the epoch 0, and leaves with a
    /// negative one.
    pub(crate) fn growth_by_heartbeat(&self, beat: Beat<'_>) -> Growth {
        match beat.epoch {
            0 => self.growth_by_join(beat.group, beat.member),
            1.. if beat.describes_member => Growth::Change,
            _ => Growth::None,
        }
    }
}

/// What a heartbeat says about its growth.
#[derive(Clone, Copy)]
pub(crate) struct Beat<'a> {
    pub(crate) group: &'a str,
    pub(crate) member: &'a str,
    pub(crate) epoch: i32,
    /// Whether it has a subscription, or other fields that the coordinator keeps.
    pub(crate) describes_member: bool,
}

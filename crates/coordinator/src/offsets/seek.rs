//! Moves the offsets of a running group. One decision stores the offsets and removes all members, so none of them can
//! commit in between. They rejoin as after an expired session, and fetch the new offsets.

use std::collections::BTreeMap;

use kalda_model::MonotonicMs;
use kalda_protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};

use crate::decision::{Decision, Turn};
use crate::migration::fence;
use crate::request::{Asked, Caller};
use crate::shard::GroupShard;

/// How long a removed member may still be busy with its last records.
const REMEMBERED_MS: i64 = 60 * 60 * 1000;

/// The clients whose members a seek has removed, by group, client id and host, with the time at which each is
/// forgotten. Such a client may commit without a generation before it rejoins, and an empty group would accept that.
#[derive(Debug, Default)]
pub(crate) struct RemovedClients(BTreeMap<[String; 3], MonotonicMs>);

impl RemovedClients {
    pub(crate) fn contains(&self, group: &str, caller: &Caller) -> bool {
        let key = || [group, &caller.client_id, &caller.client_host].map(str::to_owned);
        !self.0.is_empty() && self.0.contains_key(&key())
    }

    pub(crate) fn forget_old(&mut self, now_ms: MonotonicMs) {
        self.0.retain(|_, until_ms| *until_ms > now_ms);
    }
}

impl GroupShard {
    /// Whether the members of this group fetch their offsets when they rejoin, and keep no other state.
    pub(super) fn is_of_consumers(&self, id: &str) -> bool {
        self.consumers.contains_key(id)
            || self.groups.get(id).is_some_and(|group| group.is_consumer_group())
    }

    /// Stores the offsets. The members stay if no offset is valid.
    pub(super) fn seek(
        &mut self,
        request: &OffsetCommitRequest,
        asked: &Asked<'_, OffsetCommitResponse>,
    ) -> Decision {
        let id = request.group_id.as_str();
        let mut turn = Turn::new(asked.cx, &self.settings, self.last_replayed);
        let response = super::commit(request, &|_, _| Ok(()), &mut turn);
        let is_moved = !turn.out.records.is_empty();
        let mut clients = Vec::new();
        if let Some(group) = self.groups.get_mut(id).filter(|_| is_moved) {
            clients = group.remove_all(&mut turn);
        }
        let has_members = |members: usize| is_moved && members > 0;
        if let Some(group) =
            self.consumers.get_mut(id).filter(|group| has_members(group.state.members.len()))
        {
            let all = group.state.members.values().map(|member| &member.metadata);
            clients.extend(all.map(|own| [own.client_id.clone(), own.client_host.clone()]));
            let members = Vec::from_iter(group.state.members.keys().cloned());
            fence(&mut self.groups, group, id, &members, &mut turn);
        }
        for [client_id, host] in clients {
            let until_ms = asked.cx.now_ms + REMEMBERED_MS;
            self.removed_clients.0.insert([id.to_owned(), client_id, host], until_ms);
        }
        turn.respond(asked.to, response);
        let out = turn.out;
        self.rearm(id);
        out
    }
}

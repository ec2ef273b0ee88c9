//! Moves the offsets of a running group. One decision stores the offsets and removes all members, so none of them can
//! commit in between. They rejoin as after an expired session, and fetch the new offsets.
//!
//! Many clients rejoin in the background while the application still works on old records, and then commit those as a
//! valid member. So the coordinator remembers the seek, in its memory, and refuses such commits.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::calls::groups::Unfollowed;
use kalda_model::{MonotonicMs, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use kalda_protocol::messages::offset_fetch::OffsetFetchResponseGroup;

use crate::classic::{CommitKind, GroupState, Membership};
use crate::decision::{Decision, Turn};
use crate::group_request::GroupRequest;
use crate::migration::fence;
use crate::rebalances::Reason;
use crate::request::{Asked, Caller, ShardResponse};
use crate::shard::GroupShard;

/// A removed member may be busy with its last records for its rebalance timeout, within these bounds.
const GUARDED_MS_MIN: i64 = 5 * 60 * 1000;
const GUARDED_MS_MAX: i64 = 60 * 60 * 1000;

/// The latest seeks that have removed members, by group.
#[derive(Debug, Default)]
pub(crate) struct Seeks(BTreeMap<String, Seek>);

#[derive(Debug, Default)]
struct Seek {
    at_ms: MonotonicMs,
    until_ms: MonotonicMs,
    /// The client ids and hosts of the removed members.
    clients: BTreeSet<[String; 2]>,
    partitions: BTreeMap<(String, i32), Moved>,
}

#[derive(Debug, Default)]
struct Moved {
    offset: i64,
    is_forward: bool,
    /// Whether any client has asked for the offset of this partition, as a member does.
    is_fetched: bool,
    /// Whether one of the removed clients has.
    is_known_to_removed: bool,
    /// The member id and the client of the first commit that was refused before that.
    refused: Option<[String; 2]>,
    is_overwritten: bool,
}

/// Asks in which partitions the members of a group have not followed a seek yet.
#[derive(Clone, Debug)]
pub struct DescribeSeek(pub String);

impl Seeks {
    pub(crate) fn forget_old(&mut self, now_ms: MonotonicMs) {
        self.0.retain(|_, seek| seek.until_ms > now_ms);
    }

    pub(super) fn has(&self, group: &str) -> bool {
        self.0.contains_key(group)
    }

    /// Called for a request that names its partitions.
    pub(super) fn on_fetched(&mut self, response: &OffsetFetchResponseGroup, caller: &Caller) {
        let Some(seek) = self.0.get_mut(&response.group_id) else { return };
        let is_removed = seek.has_removed(caller);
        for topic in &response.topics {
            for found in topic.partitions.iter().filter(|found| found.error_code == 0) {
                if let Some(moved) =
                    seek.partitions.get_mut(&(topic.name.clone(), found.partition_index))
                {
                    moved.is_fetched = true;
                    moved.is_known_to_removed |= is_removed;
                }
            }
        }
    }
}

impl Seek {
    fn has_removed(&self, caller: &Caller) -> bool {
        self.clients.contains(&[caller.client_id.clone(), caller.client_host.clone()])
    }

    /// Whether the sender may still have records from before the seek.
    fn suspects(&self, caller: &Caller, sender: Membership<'_>, kind: CommitKind) -> bool {
        if sender.generation >= 0 {
            // The producer of a transaction has a client id of its own.
            kind == CommitKind::Transactional || self.has_removed(caller)
        } else if kind == CommitKind::Transactional {
            true
        } else {
            // Other programs on that host can have the same client id, but they connect later.
            self.has_removed(caller) && caller.connected_ms <= self.at_ms
        }
    }
}

impl Moved {
    /// `stored` is the committed offset now. Another one than the seek has left shows that the group has gone on.
    fn refuses(
        &mut self,
        offset: i64,
        stored: i64,
        member_id: &str,
        caller: &Caller,
        kind: CommitKind,
    ) -> bool {
        let is_known =
            if kind == CommitKind::Plain { self.is_known_to_removed } else { self.is_fetched };
        if offset == self.offset || stored < self.offset || self.is_overwritten {
            return false;
        }
        if is_known || stored > self.offset {
            return self.is_forward && offset < self.offset;
        }
        if !member_id.is_empty() {
            let client = || {
                format!("{} at {}", caller.client_id, caller.client_host.trim_start_matches('/'))
            };
            // The refusal has made it join once more. It does not read committed offsets, and must not be locked out.
            self.is_overwritten =
                self.refused.get_or_insert_with(|| [member_id.to_owned(), client()])[0]
                    != member_id;
        }
        !self.is_overwritten
    }
}

impl GroupRequest for DescribeSeek {
    type Response = Vec<Unfollowed>;

    fn group_id(&self) -> &str {
        &self.0
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Vec<Unfollowed>>) -> Decision {
        let all = shard.seeks.0.get(&self.0).into_iter().flat_map(|seek| &seek.partitions);
        let unfollowed = all.filter(|(_, moved)| !moved.is_fetched || moved.is_overwritten).map(
            |((topic, index), moved)| Unfollowed {
                topic: topic.clone(),
                partition: *index,
                ignored_by: moved.refused.as_ref().map(|[_, client]| client.clone()),
                is_overwritten: moved.is_overwritten,
            },
        );
        let response = unfollowed.collect();
        shard.reply(asked.to, response, asked.cx)
    }
}

/// It reports no stored state, so it holds even if earlier records fail.
impl ShardResponse for Vec<Unfollowed> {
    fn refuse(&mut self, _: ErrorCode) {}
}

impl GroupShard {
    /// Whether the members of this group fetch their offsets when they rejoin, and keep no other state.
    pub(super) fn is_of_consumers(&self, id: &str) -> bool {
        self.consumers.contains_key(id)
            || self.groups.get(id).is_some_and(|group| group.is_consumer_group())
    }

    /// The partitions in which a commit that is valid otherwise would undo a seek.
    pub(super) fn stale_commits<'a>(
        &mut self,
        id: &str,
        (caller, sender, kind): (&Caller, Membership<'_>, CommitKind),
        offsets: Vec<(&'a str, i32, i64)>,
    ) -> BTreeSet<(&'a str, i32)> {
        let mut stale = BTreeSet::new();
        let Some(seek) =
            self.seeks.0.get_mut(id).filter(|seek| seek.suspects(caller, sender, kind))
        else {
            return stale;
        };
        for (topic, index, offset) in offsets {
            if let Some(moved) = seek.partitions.get_mut(&(topic.to_owned(), index))
                && let Some(stored) = self.offsets.find(id, topic, Uuid::ZERO, index)
                && moved.refuses(offset, stored.offset, sender.member_id, caller, kind)
            {
                stale.insert((topic, index));
            }
        }
        stale
    }

    /// Stores the offsets. The members stay if no offset is valid.
    pub(super) fn seek(
        &mut self,
        request: &OffsetCommitRequest,
        asked: &Asked<'_, OffsetCommitResponse>,
    ) -> Decision {
        let id = request.group_id.as_str();
        // Some clients keep their positions if they learn of their removal from a join.
        let is_rebalancing = self.groups.get(id).is_some_and(|group| {
            matches!(
                group.state(),
                GroupState::PreparingRebalance | GroupState::CompletingRebalance
            )
        });
        let check = if is_rebalancing { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) };
        let mut turn = Turn::new(asked.cx, &self.settings, self.last_replayed);
        let response = super::commit(request, &|_, _| check, &mut turn);
        let is_moved = !turn.out.records.is_empty();
        let mut removed = Vec::new();
        if let Some(group) = self.groups.get_mut(id).filter(|_| is_moved) {
            removed = group.remove_all(&mut turn);
        }
        if let Some(group) =
            self.consumers.get_mut(id).filter(|group| is_moved && !group.state.members.is_empty())
        {
            let all = group.state.members.values().map(|member| &member.metadata);
            removed.extend(all.map(|own| {
                ([own.client_id.clone(), own.client_host.clone()], own.rebalance_timeout_ms)
            }));
            let members = Vec::from_iter(group.state.members.keys().cloned());
            fence(&mut self.groups, group, id, &members, &mut turn);
        }
        if !removed.is_empty() {
            turn.cause(id, Reason::Seek);
        }
        let results = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|result| result.error_code == 0);
        let stored = Vec::from_iter(results);
        turn.respond(asked.to, response);
        let out = turn.out;
        if is_moved && (!removed.is_empty() || self.seeks.has(id)) {
            self.remember_seek(request, &stored, removed, asked.cx.now_ms);
        }
        self.rearm(id);
        out
    }

    /// `stored` says of each partition of the request whether its offset is valid.
    fn remember_seek(
        &mut self,
        request: &OffsetCommitRequest,
        stored: &[bool],
        removed: Vec<([String; 2], i32)>,
        now_ms: MonotonicMs,
    ) {
        let (id, longest_ms) =
            (&request.group_id, removed.iter().map(|(_, ms)| i64::from(*ms)).max());
        let seek = self.seeks.0.entry(id.clone()).or_default();
        if let Some(longest_ms) = longest_ms {
            (seek.at_ms, seek.until_ms) =
                (now_ms, now_ms + longest_ms.clamp(GUARDED_MS_MIN, GUARDED_MS_MAX));
        }
        seek.clients.extend(removed.into_iter().map(|(client, _)| client));
        let all = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |one| (&topic.name, one)));
        for ((topic, one), _) in all.zip(stored).filter(|(_, is_stored)| **is_stored) {
            let (index, offset) = (one.partition_index, one.committed_offset);
            let is_forward = self
                .offsets
                .find(id, topic, Uuid::ZERO, index)
                .is_none_or(|old| old.offset < offset);
            seek.partitions
                .insert((topic.clone(), index), Moved { offset, is_forward, ..Moved::default() });
        }
    }
}

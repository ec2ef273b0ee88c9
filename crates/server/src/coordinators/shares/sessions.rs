//! Share sessions: a member names its partitions once for each broker. After that, its requests
//! contain only changes.
//!
//! A session belongs to the connection that created it. When the connection ends, the member loses
//! its records at once, and others can get them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use indexmap::IndexSet;
use kalda_coordinator::share::partition::{Member, SharePartition};
use kalda_coordinator::share::{Pace, ShareKeyOf};
use kalda_env::Rng;
use kalda_model::TopicId;
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;

use super::rules::GroupRules;
use crate::coordinators::Coordinators;

/// The epoch of a request that creates a session.
pub(crate) const INITIAL: i32 = 0;
/// The epoch of a request that closes its session.
pub(crate) const FINAL: i32 = -1;

/// A partition of a topic.
pub(crate) type Partition = (TopicId, i32);

/// A member of a group: the ids of both.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct MemberOf {
    pub(crate) group: Arc<str>,
    pub(crate) member: Arc<str>,
}

/// Identifies a session. A member that creates a new one keeps its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SessionId(u64);

#[derive(Debug)]
struct Session {
    id: SessionId,
    number: Member,
    /// The expected epoch of the next request.
    next_epoch: i32,
    partitions: IndexSet<Partition>,
    /// The partition that comes first in the next response, so that each gets its turn.
    first: usize,
    pace: Arc<Mutex<Pace>>,
}

/// A session while a request uses it.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) number: Member,
    /// The partitions to fetch from, in the order of this request.
    pub(crate) partitions: Vec<Partition>,
    /// `None` without a session.
    pub(crate) pace: Option<Arc<Mutex<Pace>>>,
}

/// The changes of a request to the partitions of its session.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) added: Vec<Partition>,
    pub(crate) removed: Vec<Partition>,
}

/// The share sessions that end with a connection.
#[derive(Debug, Default)]
pub(crate) struct OfConnection(Mutex<Vec<(MemberOf, SessionId)>>);

/// All share sessions of this broker.
#[derive(Debug)]
pub(crate) struct ShareSessions {
    max: usize,
    all: Mutex<Sessions>,
}

#[derive(Debug, Default)]
struct Sessions {
    by_member: HashMap<MemberOf, Session>,
    next_number: u32,
    next_id: u64,
}

impl Sessions {
    /// Zero stands for no holder in a request.
    fn take_number(&mut self) -> Member {
        self.next_number = self.next_number.wrapping_add(1).max(1);
        Member(self.next_number)
    }
}

impl ShareSessions {
    pub(super) fn new(max: usize, rng: &dyn Rng) -> Self {
        // A receipt has such a number, and must not fit a job of another broker, or of this one after a restart.
        let next_number = rng.below(u32::MAX.into()) as u32;
        Self { max, all: Mutex::new(Sessions { next_number, ..Sessions::default() }) }
    }

    /// A new holder of records in these partitions, without a session.
    pub(crate) fn open_once(&self, mut partitions: Vec<Partition>) -> Opened {
        let number = self.all.lock().take_number();
        let first = (number.0 as usize).checked_rem(partitions.len()).unwrap_or(0);
        partitions.rotate_left(first);
        Opened { number, partitions, pace: None }
    }

    /// The groups that have a session.
    pub(super) fn groups(&self) -> HashSet<Arc<str>> {
        self.all.lock().by_member.keys().map(|member| Arc::clone(&member.group)).collect()
    }

    /// Finds or creates the session of a request, and applies its changes.
    pub(crate) fn open(
        &self,
        of_connection: &OfConnection,
        member: &MemberOf,
        epoch: i32,
        changes: Changes,
    ) -> Result<Opened, ErrorCode> {
        let mut all = self.all.lock();
        if epoch == INITIAL {
            if all.by_member.len() >= self.max && !all.by_member.contains_key(member) {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let known = all
                .by_member
                .get(member)
                .map(|session| (session.number, Arc::clone(&session.pace)));
            let (number, pace) = known.unwrap_or_else(|| (all.take_number(), Arc::default()));
            let id = SessionId(all.next_id);
            all.next_id += 1;
            let partitions = IndexSet::new();
            let session = Session { id, number, next_epoch: 1, partitions, first: 0, pace };
            all.by_member.insert(member.clone(), session);
            let mut of_connection = of_connection.0.lock();
            of_connection.retain(|(known, _)| known != member);
            of_connection.push((member.clone(), id));
        }
        let session = all.by_member.get_mut(member).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != INITIAL {
            if epoch != FINAL && epoch != session.next_epoch {
                return Err(ErrorCode::InvalidShareSessionEpoch);
            }
            session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        }
        session.partitions.extend(changes.added);
        for partition in &changes.removed {
            session.partitions.shift_remove(partition);
        }
        let mut partitions: Vec<Partition> = session.partitions.iter().copied().collect();
        if !partitions.is_empty() {
            let first = session.first % partitions.len();
            partitions.rotate_left(first);
            session.first = first + 1;
        }
        Ok(Opened { number: session.number, partitions, pace: Some(Arc::clone(&session.pace)) })
    }

    /// Whether a member of the group has a session.
    pub(super) fn has_group(&self, group: &str) -> bool {
        self.all.lock().by_member.keys().any(|member| *member.group == *group)
    }

    /// Removes the session of a member: any, or only the one with this id. Returns the number of the
    /// member, and whether the group has other sessions on this broker.
    fn remove(&self, member: &MemberOf, id: Option<SessionId>) -> Option<(Member, bool)> {
        let mut all = self.all.lock();
        let session = all.by_member.get(member)?;
        if id.is_some_and(|id| id != session.id) {
            return None;
        }
        let number = session.number;
        all.by_member.remove(member);
        let has_others = all.by_member.keys().any(|other| other.group == member.group);
        Some((number, has_others))
    }
}

/// Ends the session of a member: its records are available for others. Without `id`, the member has asked for it.
pub(crate) fn end(coordinators: &Arc<Coordinators>, member: &MemberOf, id: Option<SessionId>) {
    let shares = &coordinators.share_groups;
    let Some((number, has_others)) = shares.sessions.remove(member, id) else { return };
    let rules = GroupRules::of(coordinators, &coordinators.node.image(), &member.group);
    let end = if id.is_none() {
        SharePartition::on_session_closed
    } else {
        SharePartition::on_session_end
    };
    // The member may have records of partitions that it has removed from its session.
    for partition in shares.partitions.of_group(&member.group) {
        partition.on_session_end(coordinators, &rules, number, end);
        if !has_others {
            partition.retire(coordinators);
        }
    }
}

/// Ends the sessions of a connection that was closed.
pub(crate) fn on_disconnected(coordinators: &Arc<Coordinators>, of_connection: &OfConnection) {
    let sessions = std::mem::take(&mut *of_connection.0.lock());
    for (member, id) in sessions {
        end(coordinators, &member, Some(id));
    }
}

/// The share partition for a member.
pub(crate) fn key(member: &MemberOf, (topic_id, partition): Partition) -> ShareKeyOf {
    ShareKeyOf { group: member.group.to_string(), topic_id, partition }
}

//! The deadlines of a group's members, for all types of groups except classic ones. They are in memory
//! only: a new coordinator starts them again.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::MonotonicMs;

use crate::size::{self, free_if_empty};

/// The deadlines of one member. `P` is what members revoke: partitions or tasks.
#[derive(Clone, Debug)]
struct Expected<P> {
    /// A new coordinator knows it only after a heartbeat that changes something.
    user: Arc<str>,
    /// When the session expires.
    session_ms: Option<MonotonicMs>,
    /// When the member must have revoked this.
    revoked: Option<(MonotonicMs, P)>,
    /// When a classic member must have rejoined.
    join_ms: Option<MonotonicMs>,
    /// When a classic member that joined must have synced.
    sync_ms: Option<MonotonicMs>,
}

impl<P> Expected<P> {
    fn with_session(session_ms: MonotonicMs) -> Self {
        Self {
            user: Arc::default(),
            session_ms: Some(session_ms),
            revoked: None,
            join_ms: None,
            sync_ms: None,
        }
    }

    fn all(&self) -> impl Iterator<Item = MonotonicMs> {
        let revoked_ms = self.revoked.as_ref().map(|(at_ms, _)| *at_ms);
        [self.session_ms, revoked_ms, self.join_ms, self.sync_ms].into_iter().flatten()
    }
}

/// A member that has missed a deadline.
pub(crate) struct Expired {
    pub(crate) member_id: String,
    pub(crate) user: Arc<str>,
    /// Whether that is the end of its session. Otherwise it is late in a rebalance.
    pub(crate) is_silent: bool,
}

/// The deadlines of all members of a group.
#[derive(Clone, Debug)]
pub(crate) struct Deadlines<P> {
    members: BTreeMap<String, Expected<P>>,
}

impl<P> Default for Deadlines<P> {
    fn default() -> Self {
        Self { members: BTreeMap::new() }
    }
}

impl<P: Clone + PartialEq> Deadlines<P> {
    /// The memory for a group with these members. They get their deadlines before or after their records.
    pub(crate) fn size_bytes<'a>(members: impl ExactSizeIterator<Item = &'a String>) -> usize {
        size::by_name::<Expected<P>>(members)
    }

    pub(crate) fn next_ms(&self) -> Option<MonotonicMs> {
        self.members.values().flat_map(Expected::all).min()
    }

    /// Starts the member's session again.
    pub(crate) fn renew_session(&mut self, member_id: &str, now_ms: MonotonicMs, timeout_ms: i32) {
        let at_ms = after(now_ms, timeout_ms);
        match self.members.get_mut(member_id) {
            Some(member) => member.session_ms = Some(at_ms),
            None => {
                self.members.insert(member_id.to_owned(), Expected::with_session(at_ms));
            }
        }
    }

    /// Remembers the user of a member with a session.
    pub(crate) fn set_user(&mut self, member_id: &str, user: &Arc<str>) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.user = Arc::clone(user);
        }
    }

    /// Empty if it is unknown.
    pub(crate) fn user(&self, member_id: &str) -> &str {
        self.members.get(member_id).map_or("", |member| &member.user)
    }

    /// Sets the deadline for revoking `owed`. It stays the same until the member must revoke
    /// something else.
    pub(crate) fn expect_revocation(
        &mut self,
        member_id: &str,
        owed: Option<&P>,
        now_ms: MonotonicMs,
        timeout_ms: i32,
    ) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        if member.revoked.as_ref().map(|(_, known)| known) != owed {
            member.revoked = owed.map(|owed| (after(now_ms, timeout_ms), owed.clone()));
        }
    }

    /// Sets the deadline for a classic member to rejoin. A repeated call does not extend it.
    pub(crate) fn expect_join(&mut self, member_id: &str, now_ms: MonotonicMs, timeout_ms: i32) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.join_ms.get_or_insert(after(now_ms, timeout_ms));
        }
    }

    /// Called when a classic member has joined. It must send SyncGroup next.
    pub(crate) fn on_joined(&mut self, member_id: &str, now_ms: MonotonicMs, timeout_ms: i32) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.join_ms = None;
            member.revoked = None;
            member.sync_ms = Some(after(now_ms, timeout_ms));
        }
    }

    pub(crate) fn on_synced(&mut self, member_id: &str) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.sync_ms = None;
        }
    }

    pub(crate) fn has_session(&self, member_id: &str) -> bool {
        self.members.get(member_id).is_some_and(|member| member.session_ms.is_some())
    }

    pub(crate) fn forget(&mut self, member_id: &str) {
        self.members.remove(member_id);
        free_if_empty(&mut self.members);
    }

    /// Removes and returns the members with an expired deadline. `owed_by` returns what a member must
    /// revoke, and the outer `None` for those who are no longer members.
    pub(crate) fn take_expired<'a>(
        &mut self,
        owed_by: impl Fn(&str) -> Option<Option<&'a P>>,
        now_ms: MonotonicMs,
    ) -> Vec<Expired>
    where
        P: 'a,
    {
        let mut removed = Vec::new();
        self.members.retain(|id, expected| {
            let Some(owed) = owed_by(id) else { return false };
            expected.revoked = expected.revoked.take().filter(|(_, known)| Some(known) == owed);
            let over = expected.all().any(|at_ms| at_ms <= now_ms);
            if over {
                let is_silent = expected.session_ms.is_some_and(|at_ms| at_ms <= now_ms);
                removed.push(Expired {
                    member_id: id.clone(),
                    user: Arc::clone(&expected.user),
                    is_silent,
                });
            }
            !over
        });
        free_if_empty(&mut self.members);
        removed
    }
}

fn after(now_ms: MonotonicMs, timeout_ms: i32) -> MonotonicMs {
    // At least one millisecond, so that a timeout of 0 does not fire again and again at the same
    // time.
    now_ms + i64::from(timeout_ms.max(1))
}

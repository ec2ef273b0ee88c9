//! The members of share groups. They get their partitions in heartbeat responses, as consumers do
//! since KIP-848, but several members can have one partition, so none must give one up first.
//!
//! A partition is assigned once the share coordinator has its state. The server initializes the state
//! during the heartbeat that first needs it ([`ShareHeartbeat::to_initialize`]).

mod admin;
mod assignor;
mod describe;
mod draft;
mod heartbeat;
mod records;
mod state;

use kalda_model::{MonotonicMs, Offset};

use crate::deadlines::Deadlines;
use crate::decision::{CoordinatorRecord, Turn};
use draft::Draft;

pub use admin::{
    BeginShareReset, ForgetShareTopics, ShareGroupTopics, ShareStateInitialized, ShareTopic,
    ShareTopics,
};
pub use describe::DescribeShareGroup;
pub use heartbeat::ShareHeartbeat;

pub(crate) use records::decode_share;
pub(crate) use state::{Change, ShareChange, ShareState};

/// How long the server has to initialize the state of new partitions before the next heartbeat
/// requests it again (`group.share.initialize.retry.interval.ms`).
const INITIALIZE_RETRY_MS: i64 = 30_000;

/// A share group with its sessions.
#[derive(Clone, Default, Debug)]
pub(crate) struct ShareGroup {
    /// The logged state.
    pub(crate) state: ShareState,
    /// When the session of each member ends. Members revoke nothing.
    sessions: Deadlines<()>,
    /// The end offset of the metadata that the subscriptions were last compared with.
    seen_metadata: Option<Offset>,
    /// When the server was last asked to initialize partitions, if it has not done so yet.
    initializing_since: Option<MonotonicMs>,
}

impl ShareGroup {
    /// The memory that the group points to.
    pub(crate) fn size_bytes(&self) -> usize {
        self.state.size_bytes() + Deadlines::<()>::size_bytes(self.state.members.keys())
    }

    pub(crate) fn next_deadline_ms(&self) -> Option<MonotonicMs> {
        self.sessions.next_ms()
    }

    /// Starts a full session for every member. Also called when records could not be appended:
    /// members that were to be removed are still there.
    pub(crate) fn restart(&mut self, now_ms: MonotonicMs, session_timeout_ms: i32) {
        for id in self.state.members.keys() {
            if !self.sessions.has_session(id) {
                self.sessions.renew_session(id, now_ms, session_timeout_ms);
            }
        }
        self.seen_metadata = None;
        self.initializing_since = None;
    }

    /// The records that delete the group.
    pub(crate) fn tombstones(&self, id: &str) -> Vec<CoordinatorRecord> {
        let mut draft = Draft::new(id, &self.state);
        draft.delete();
        draft.into_records()
    }

    /// The records that remove deleted topics.
    pub(crate) fn without_topics(
        &self,
        id: &str,
        gone: &[kalda_model::TopicId],
    ) -> Vec<CoordinatorRecord> {
        let mut draft = Draft::new(id, &self.state);
        let mut topics = draft.state.group.topics.clone();
        topics.retain(|topic, _| !gone.contains(topic));
        draft.put_topics(topics);
        draft.into_records()
    }

    /// Removes the members whose sessions have ended.
    pub(crate) fn on_timer(&mut self, id: &str, turn: &mut Turn<'_>) {
        let members = &self.state.members;
        let ended = self.sessions.take_expired(|id| members.get(id).map(|_| None), turn.now_ms());
        let ended = Vec::from_iter(ended.into_iter().map(|expired| expired.member_id));
        if !ended.is_empty() {
            let mut draft = Draft::new(id, &self.state);
            draft.remove_members(&ended, turn.cx);
            turn.out.records.extend(draft.into_records());
        }
    }
}

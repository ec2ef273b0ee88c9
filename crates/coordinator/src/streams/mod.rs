//! Streams groups (KIP-1071): the members of a Kafka Streams application. The coordinator knows the
//! topology of the application, and assigns its tasks.
//!
//! The server creates the internal topics of the topology
//! ([`StreamsHeartbeat::to_create`]), with the rights of the member that needs them.

mod assignor;
mod describe;
mod description;
mod draft;
mod endpoints;
mod heartbeat;
mod members;
mod offsets;
mod reconcile;
mod records;
mod rules;
mod state;
mod status;
mod tasks;
mod topology;

use kalda_extensions::events::Actor;
use kalda_model::{MonotonicMs, Offset};
use kalda_protocol::ErrorCode;

use crate::classic::Membership;
use crate::deadlines::{Deadlines, Expired};
use crate::decision::{CoordinatorRecord, Turn};
use crate::members::OffsetRequest;
use crate::rebalances::Reason;
use draft::Draft;
use offsets::TaskOffsets;
use tasks::Assignment;

pub use describe::DescribeStreamsGroup;
pub use heartbeat::StreamsHeartbeat;
pub use status::MISSING_INTERNAL;

pub(crate) use records::decode_streams;
pub(crate) use state::{Change, StreamsChange, StreamsState};

/// A streams group. Everything except `state` is in memory only.
#[derive(Clone, Default, Debug)]
pub(crate) struct StreamsGroup {
    /// The logged state.
    pub(crate) state: StreamsState,
    /// The session and revocation deadlines of the members.
    deadlines: Deadlines<Assignment>,
    /// The end offset of the metadata that the topology was last compared with.
    seen_metadata: Option<Offset>,
    /// When a new group may get its first target assignment, so that members that start together
    /// share it.
    first_target_at: Option<MonotonicMs>,
    /// How far the members have restored the states of their tasks.
    offsets: TaskOffsets,
    /// The member that ends the application. The others learn it until the group is empty.
    shutdown_by: Option<String>,
    /// The identifier of the endpoints and their partitions, if it is known.
    endpoints_epoch: Option<i32>,
    /// Whether the description of the topology is too large to keep.
    has_large_description: bool,
}

impl StreamsGroup {
    /// The memory that the group points to.
    pub(crate) fn size_bytes(&self) -> usize {
        self.state.size_bytes() + Deadlines::<Assignment>::size_bytes(self.state.members.keys())
    }

    pub(crate) fn next_deadline_ms(&self) -> Option<MonotonicMs> {
        self.deadlines.next_ms()
    }

    /// Starts a full session for every member without one. Also called when records could not be
    /// appended: members that were to be removed are still there.
    pub(crate) fn restart(&mut self, now_ms: MonotonicMs, session_timeout_ms: i32) {
        for (id, member) in &self.state.members {
            if !self.deadlines.has_session(id) {
                let timeout_ms = member.metadata.rebalance_timeout_ms;
                self.deadlines.renew_session(id, now_ms, session_timeout_ms);
                self.deadlines.expect_revocation(id, member.current.owed(), now_ms, timeout_ms);
            }
        }
        self.seen_metadata = None;
        self.endpoints_epoch = None;
    }

    /// The records that delete the group.
    pub(crate) fn tombstones(&self, id: &str) -> Vec<CoordinatorRecord> {
        let mut draft = Draft::new(id, &self.state);
        draft.delete();
        draft.into_records()
    }

    /// Removes the members with an expired deadline.
    pub(crate) fn on_timer(&mut self, id: &str, turn: &mut Turn<'_>) {
        let members = &self.state.members;
        let owed_by = |id: &str| members.get(id).map(|member| member.current.owed());
        let ended = self.deadlines.take_expired(owed_by, turn.now_ms());
        for Expired { member_id, user, is_silent } in &ended {
            let Some(own) = members.get(member_id).map(|member| &member.metadata) else { continue };
            let timeout_ms = turn.settings.streams.session_timeout_ms.of(turn.cx.image, id);
            let setting = "the group's streams.session.timeout.ms";
            let reason = match is_silent {
                true => {
                    Reason::Silent { timeout_ms, setting, is_static: own.instance_id.is_some() }
                }
                false => Reason::Late { interval_ms: own.rebalance_timeout_ms },
            };
            turn.cause_by(id, Some(Actor::new(user, &own.client_id, &own.client_host)), reason);
        }
        if !ended.is_empty() {
            self.remove(id, &Vec::from_iter(ended.into_iter().map(|it| it.member_id)), turn);
        }
    }

    fn remove(&mut self, id: &str, members: &[String], turn: &mut Turn<'_>) {
        members.iter().for_each(|member| self.forget(member));
        let mut draft = Draft::new(id, &self.state);
        draft.remove_members(members);
        if draft.state.members.is_empty() {
            self.shutdown_by = None;
        }
        self.endpoints_epoch = None;
        turn.out.records.extend(draft.into_records());
    }

    /// Drops what is in memory only.
    fn forget(&mut self, member: &str) {
        self.deadlines.forget(member);
        self.offsets.members.remove(member);
    }

    /// Checks whether the sender may commit the offset of a partition.
    pub(crate) fn check_commit(
        &self,
        sender: Membership<'_>,
        request: OffsetRequest,
        topic: &str,
        partition: i32,
    ) -> Result<(), ErrorCode> {
        let is_transactional = request == OffsetRequest::Transactional;
        let has_no_membership = sender.member_id.is_empty() && sender.instance_id.is_none();
        let is_outsider = sender.generation < 0
            && (self.state.members.is_empty() || is_transactional && has_no_membership);
        if is_outsider {
            return Ok(());
        }
        let member = self.state.members.get(sender.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if request == OffsetRequest::WithoutEpochs {
            return Err(ErrorCode::UnsupportedVersion);
        }
        // The member may not know its newest epoch yet. Then it must have had the task already
        // (KAFKA-19779).
        let has_task = |epoch: i32| {
            let mut subtopologies = self.state.readers(topic);
            subtopologies.any(|id| {
                member.current.since.get(&(id.clone(), partition)).is_some_and(|it| *it <= epoch)
            })
        };
        let (epoch, known) = (sender.generation, member.current.epoch);
        if epoch == known || (0..known).contains(&epoch) && has_task(epoch) {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    /// Checks whether the sender may fetch offsets.
    pub(crate) fn check_fetch(&self, member_id: &str, epoch: i32) -> Result<(), ErrorCode> {
        match self.state.members.get(member_id) {
            _ if member_id.is_empty() && epoch < 0 => Ok(()),
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.current.epoch == epoch => Ok(()),
            Some(_) => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}

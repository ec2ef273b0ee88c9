//! The contract between a coordinator and the server: a state machine over the log of one
//! partition. The group shard and the transaction shard implement it; one runtime of the server
//! drives both.

use std::fmt::Debug;

use kalda_extensions::events::Event;
use kalda_model::{MonotonicMs, Offset, ProducerEpoch, ProducerId};
use kalda_protocol::ErrorCode;

use crate::decision::{Context, CoordinatorRecord, Decision};
use crate::records::ReplayError;
use crate::request::Reply;

/// The coordinator of one partition. Requests ([`ShardRequest`](crate::ShardRequest)) and other
/// events return decisions based on the current state. Only replaying records changes the logged
/// state.
pub trait Coordinator: Debug + Send + Sized + 'static {
    /// Applies a record that is not part of a transaction.
    ///
    /// # Errors
    /// The record cannot be decoded. The coordinator must not serve requests then.
    fn replay(&mut self, offset: Offset, record: &CoordinatorRecord) -> Result<(), ReplayError>;

    /// Applies a record of a producer's transaction.
    ///
    /// # Errors
    /// As [`Self::replay`].
    fn replay_transactional(
        &mut self,
        producer_id: ProducerId,
        offset: Offset,
        record: &CoordinatorRecord,
    ) -> Result<(), ReplayError>;

    /// Applies the marker that ends a producer's transaction. The log has checked the producer
    /// epoch.
    fn replay_marker(
        &mut self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        commit: bool,
        offset: Offset,
    );

    /// What a record is about; `None` if the coordinator skips it.
    ///
    /// The state of each subject depends only on its own records and on the markers. So a server that is short of memory
    /// may replay the log several times, each time with the records of other subjects, and may leave subjects out.
    ///
    /// # Errors
    /// As [`Self::replay`].
    fn subject_of(record: &CoordinatorRecord) -> Result<Option<Subject>, ReplayError>;

    /// Whether the coordinator has any state for this [`Subject::key`].
    fn holds(&self, key: &str) -> bool;

    /// Called after a decision or a batch is replayed. Returns the memory of the state, in bytes.
    fn settle(&mut self) -> usize;

    /// What an operator should know of the decisions since the last call. Called after their records are replayed.
    fn take_events(&mut self) -> Vec<Event> {
        Vec::new()
    }

    /// Called when the whole log is replayed. The coordinator serves requests from now on.
    fn on_loaded(&mut self, cx: &Context<'_>) -> Decision;

    /// When to call [`Self::on_timer`], on the clock of [`Context::now_ms`].
    fn next_timer_ms(&self) -> Option<MonotonicMs>;

    /// Handles all timers that are due.
    fn on_timer(&mut self, cx: &Context<'_>) -> Decision;

    /// Called when the records of a decision could not be appended. Returns the responses of that
    /// decision as errors, and any further records.
    fn on_append_failed(
        &mut self,
        failed: Decision,
        error: ErrorCode,
        cx: &Context<'_>,
    ) -> Decision;

    /// Called when another broker becomes the leader of the partition. Returns NOT_COORDINATOR for
    /// all waiting requests.
    fn unload(&mut self) -> Vec<Reply>;
}

/// A group, a transactional id or a share partition, as a record names it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subject {
    /// The text whose hash selects the coordinator.
    pub key: String,
    /// Whether the record leaves work that the coordinator must finish without a request, such as an open transaction.
    pub is_unfinished: bool,
}

/// The error that clients get when the log does not accept or commit records.
#[must_use]
pub fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::KafkaStorageError
        // The log's end or leader epoch is not what this coordinator expects.
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::OffsetOutOfRange => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        other => other,
    }
}

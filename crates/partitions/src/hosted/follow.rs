//! The follower role: the next fetch from the leader, and the leader's response, under the
//! partition's lock.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use kalda_model::{BrokerId, LeaderEpoch, Offset, WallMs};
use kalda_protocol::ErrorCode;
use kalda_replication::{CommittedAtRisk, Durability, FetchPosition, NextStep, OutOfRange};
use kalda_storage::{AppendError, StorageError};

use super::append::FlushTime;
use super::{HostedPartition, State};
use crate::fetcher_inbox::Inbox;

/// The position of the next fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ToFetch {
    /// The fetch offset, with the epochs that belong to it.
    pub position: FetchPosition,
    /// The first offset that this replica would have after a crash.
    pub log_start: Offset,
    /// Whether the log has a later start, which is not on disk yet. The leader may wait for the fetch that confirms it.
    pub is_saving_start: bool,
    /// Whether there is space for records. Without, the fetch still gets the leader's log start offset, so
    /// that deleted records free space here, too.
    pub has_room: bool,
}

/// The next step for a partition that this broker follows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NextFetch {
    /// Fetch from this position.
    Ask(ToFetch),
    /// Wait for a flush: with its offset, a fetch confirms that all records below are on disk.
    Flushing,
    /// There is no leader to fetch from.
    Nothing,
}

/// The leader's response for one partition.
#[derive(Clone, Copy, Debug)]
pub struct Copied<'a> {
    /// The position in the request.
    pub asked: &'a FetchPosition,
    /// Set if the logs diverge: the largest epoch that both have, and its end in the leader's log.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start offset.
    pub log_start: Offset,
    /// Whole batches.
    pub records: &'a [u8],
    /// The wall clock.
    pub now_ms: WallMs,
}

impl Copied<'_> {
    /// Whether the response may truncate the log or begin it again, which no event loop may do.
    pub fn may_truncate(&self) -> bool {
        let first = kalda_records::BatchIter::new(self.records).next().and_then(Result::ok);
        self.diverging.is_some()
            || first.is_some_and(|batch| batch.base_offset() < self.asked.offset)
    }
}

/// The result of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Followed {
    /// Its records are in the log, or there were none.
    Done,
    /// It belongs to an outdated request. Fetch again.
    Stale,
    /// The log must be truncated to this offset. Write the recovery points of its directory, and then call
    /// [`HostedPartition::truncate`].
    MustTruncate(Offset),
    /// The log was truncated. Its recovery point on disk is outdated now.
    Truncated,
}

/// Why a response could not be applied.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// The replica would have to truncate committed records.
    #[error(transparent)]
    CommittedAtRisk(#[from] CommittedAtRisk),
    /// The records do not continue the log.
    #[error("the leader's records do not continue the log: {0}")]
    Unusable(AppendError),
    /// The records belong to a later leader epoch than the request.
    #[error("the records have a later leader epoch than the request")]
    LaterEpoch,
    /// The leader has compacted records that the log needs. A repair empties the log.
    #[error("the log must be copied again")]
    Outdated,
    /// The partition was deleted, or its directory is offline.
    #[error("{0}")]
    Gone(ErrorCode),
    /// The write failed. The error was handled.
    #[error("the write failed")]
    NotWritten,
}

impl HostedPartition {
    /// The leader that this replica follows, if any.
    pub fn followed(&self) -> Option<BrokerId> {
        Some(BrokerId(self.followed.load(Ordering::Acquire))).filter(|id| *id != BrokerId::NONE)
    }

    pub(super) fn note_followed(&self, state: &State) {
        let follows = state.gone.is_none() && !state.partition.is_leader();
        let leader = if follows { state.partition.leader() } else { BrokerId::NONE };
        self.followed.store(leader.0, Ordering::Release);
    }

    /// Follows a leader that lacks committed records, if the topic now allows that. Returns whether it does.
    pub async fn resume_if_loss_is_allowed(&self) -> bool {
        self.state.lock_async().await.partition.resume_if_loss_is_allowed()
    }

    /// Sets the fetcher that copies for this partition and is notified after each flush.
    pub fn set_fetcher(&self, fetcher: Weak<Inbox>) {
        self.apply(|_, state| state.fetcher = fetcher);
    }

    /// Whether `follower.replication.throttled.rate` applies while the replica is not in sync.
    pub fn is_throttled_follower(&self) -> bool {
        self.settings.read().throttled_followers.contains(self.index)
    }

    /// The next fetch.
    pub fn next_fetch(self: &Arc<Self>) -> NextFetch {
        let Ok(mut state) = self.serving() else {
            // The end of the flush brings the fetcher here again, unless the partition is gone.
            self.queue_flush();
            return NextFetch::Nothing;
        };
        let is_relaxed = state.partition.durability() == Durability::PageCache;
        let is_settled =
            is_relaxed && !state.log.has_unflushed_truncation() || state.log.is_flushed();
        match state.partition.fetch_position(state.log.latest_epoch()) {
            _ if state.damage.is_cut() => NextFetch::Nothing,
            // A fetch at the log end would bring it into the ISR, and so let it lead.
            _ if state.log.is_incomplete() => NextFetch::Nothing,
            Some(position) if is_settled => {
                // A truncation can move the start back.
                let log_start = state.saved_start.min(state.log.log_start_offset());
                state.saved_start = log_start;
                let is_saving_start = log_start < state.log.log_start_offset();
                if is_saving_start {
                    self.directory().note_unsaved_start();
                }
                NextFetch::Ask(ToFetch { position, log_start, is_saving_start, has_room: true })
            }
            None if is_settled || !state.partition.is_following() => NextFetch::Nothing,
            _ => {
                // The end of a running flush brings the fetcher here again.
                let next = if state.is_flushing { FlushTime::None } else { state.flush_soon() };
                drop(state);
                self.start_flush(next);
                NextFetch::Flushing
            }
        }
    }

    /// Applies the leader's response.
    pub fn on_copied(self: &Arc<Self>, copied: &Copied<'_>) -> Result<Followed, FollowError> {
        let mut state = self.serving().map_err(FollowError::Gone)?;
        state.on_leader_responded(copied.asked);
        let State { log, partition, .. } = &mut *state;
        let own_end = |epoch| log.end_offset_for_epoch(epoch);
        let step =
            partition.on_fetched(copied.asked, log.latest_epoch(), copied.diverging, own_end)?;
        match step {
            NextStep::Append => {}
            step => return self.step(&mut state, step, copied.now_ms),
        }
        if self.must_copy_again(&mut state, copied) {
            return Err(FollowError::Outdated);
        }
        let before = state.log.log_end_offset();
        let epoch = copied.asked.leader_epoch;
        let at_disk = copied.may_truncate().then(|| self.state.at_disk(&state));
        let appended = if state.erasures.is_empty() {
            state.log.append_fetched(copied.records, epoch, copied.now_ms)
        } else {
            let records = state.without_erased(copied.records);
            state.log.append_fetched(&records, epoch, copied.now_ms)
        };
        drop(at_disk);
        // If the disk fills up between two segments, the log contains the first records.
        let end = state.log.log_end_offset();
        let has_grown = end > before;
        if has_grown {
            let effects = state.on_grown(copied.records.len());
            self.perform(&mut state, effects);
        } else if end < before {
            // The log was restarted for a batch around its start offset, and the batch is missing.
            let flushed = state.log.flushed_offset().min(end);
            state.partition.on_truncated(end, flushed);
        }
        appended.map_err(|error| self.not_appended(&mut state, error))?;
        let start = state.log.local_start_offset();
        let effects = state.partition.on_leader_high_watermark(copied.high_watermark, start);
        self.perform(&mut state, effects);
        self.follow_log_start(&mut state, copied)?;
        let next = if has_grown {
            state.plan_flush(|| self.directory().now_ms())
        } else {
            FlushTime::None
        };
        drop(state);
        self.start_flush(next);
        if has_grown || copied.records.is_empty() {
            Ok(Followed::Done)
        } else {
            Err(FollowError::LaterEpoch)
        }
    }

    /// The leader does not have the requested offset.
    pub fn on_out_of_range(
        self: &Arc<Self>,
        asked: &FetchPosition,
        found: OutOfRange,
        now_ms: WallMs,
    ) -> Result<Followed, FollowError> {
        let mut state = self.serving().map_err(FollowError::Gone)?;
        state.on_leader_responded(asked);
        let State { log, partition, .. } = &mut *state;
        let step = partition.on_out_of_range(asked, log.latest_epoch(), found)?;
        self.step(&mut state, step, now_ms)
    }

    /// Completes a [`Followed::MustTruncate`] after the fetch `asked`.
    pub fn truncate(
        self: &Arc<Self>,
        asked: &FetchPosition,
        to: Offset,
        now_ms: WallMs,
    ) -> Result<Followed, FollowError> {
        let mut state = self.serving().map_err(FollowError::Gone)?;
        if !state.partition.is_current(asked, state.log.latest_epoch()) {
            state.log.cancel_truncation();
            return Ok(Followed::Stale);
        }
        self.step(&mut state, NextStep::Truncate(to), now_ms)
    }

    /// Truncates or restarts the log after it diverged from the leader's.
    fn step(
        self: &Arc<Self>,
        state: &mut State,
        step: NextStep,
        now_ms: WallMs,
    ) -> Result<Followed, FollowError> {
        let _at_disk = self.state.at_disk(state);
        let name = format!("{}-{}", self.topic, self.index);
        match step {
            NextStep::Stale => return Ok(Followed::Stale),
            NextStep::Append | NextStep::FetchAgain => return Ok(Followed::Done),
            NextStep::Truncate(to) if state.log.announce_truncation(to) => {
                return Ok(Followed::MustTruncate(to));
            }
            NextStep::Truncate(to) => {
                let before = state.log.log_end_offset();
                let end = state.log.truncate_to(to, now_ms);
                let end = end.map_err(|error| self.not_written(state, &error))?;
                tracing::debug!(
                    "{name}: truncated from offset {before} to {end}, like its leader's log"
                );
                state.partition.on_truncated(end, state.log.flushed_offset().min(end));
            }
            NextStep::StartOver(start) => {
                let emptied = state.log.truncate_fully_and_start_at(start, now_ms);
                emptied.map_err(|error| self.not_written(state, &error))?;
                tracing::debug!(
                    "{name}: deleted the log and continues at offset {start}, where the leader's log starts"
                );
                state.partition.on_started_over(start);
            }
        }
        Ok(self.on_log_replaced(state))
    }

    /// The log has lost records at its end, or all of them.
    pub(super) fn on_log_replaced(self: &Arc<Self>, state: &mut State) -> Followed {
        state.unseen.clear();
        state.on_change();
        self.directory().note_removal();
        self.queue_flush();
        Followed::Truncated
    }

    /// Deletes records that the leader has deleted, up to the high watermark.
    fn follow_log_start(&self, state: &mut State, copied: &Copied<'_>) -> Result<(), FollowError> {
        let start = copied.log_start.min(state.partition.high_watermark());
        if start <= state.log.log_start_offset() {
            return Ok(());
        }
        self.directory().note_unsaved_start();
        let moved = state.log.delete_records_before(start, copied.now_ms);
        moved.map_err(|error| self.not_written(state, &error))?;
        self.directory().note_removal();
        Ok(())
    }

    /// The checkpoint has this log start offset, so the next fetch confirms it.
    pub fn on_start_saved(&self, start: Offset) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.saved_start, start) != start {
            state.notify_fetcher(self);
        }
    }

    fn not_appended(&self, state: &mut State, error: AppendError) -> FollowError {
        match error {
            AppendError::Storage(error) => self.not_written(state, &error),
            error => FollowError::Unusable(error),
        }
    }

    pub(super) fn not_written(&self, state: &mut State, error: &StorageError) -> FollowError {
        self.on_error(state, error);
        FollowError::NotWritten
    }
}

impl State {
    /// Notifies the fetcher that a flush has ended. It may wait for it.
    pub(super) fn notify_fetcher(&self, hosted: &HostedPartition) {
        if !self.partition.is_leader()
            && let Some(inbox) = self.fetcher.upgrade()
        {
            inbox.on_flushed(hosted.topic_id, hosted.index);
        }
    }
}

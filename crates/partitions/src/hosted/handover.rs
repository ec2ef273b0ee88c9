//! A planned change of leader: the successor copies the rest of the former leader's log before it leads,
//! so that no record is lost that only the former leader had (`acks=1`).
//!
//! The former leader follows at once, and thus appends nothing more. But it still serves the successor in
//! the old leader epoch, and refuses it only when the successor has the whole log. The successor keeps
//! its old role until that refusal. To the rest of the cluster this is a broker that learns of its
//! election late, so the rules of replication do not change. See
//! `docs/decisions/0047-a-successor-copies-before-it-leads.md`.

use std::ops::Range;

use kalda_metadata::PartitionRegistration;
use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset};
use kalda_protocol::ErrorCode;
use kalda_replication::{Acks, FetchPosition};

use super::waits::ProduceWait;
use super::{HostedPartition, State, Wanted, Who};

/// How long one side waits while the other one copies or serves nothing.
const SILENCE_MS_MAX: i64 = 3_000;

/// How a partition gets the leader of a registration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Succession {
    /// The former leader has failed, one of the two brokers knows no handover, or the leader stays.
    Abrupt,
    /// Another broker takes over from a leader that still runs.
    Planned,
}

/// The part of one replica in handovers. A leadership that returns at once gives it both parts.
#[derive(Debug, Default)]
pub(super) struct Handover {
    giving: Option<Box<Giving>>,
    taking: Option<Box<Taking>>,
    /// A leader epoch that its leader has declared over, before this follower had the metadata.
    ended_epoch: Option<LeaderEpoch>,
}

/// The state of a former leader whose log is as it was at the end of its leadership.
#[derive(Debug)]
struct Giving {
    successor: BrokerId,
    /// The epochs in which the successor may fetch.
    epochs: Range<LeaderEpoch>,
    /// Producers with `acks=1`. They would send their records again after an error, although the successor
    /// gets them.
    waits: Vec<ProduceWait>,
    progress: Progress,
}

/// The state of a successor that does not lead yet.
#[derive(Debug)]
struct Taking {
    election: PartitionRegistration,
    /// The registrations that have arrived since, in order.
    later: Vec<(PartitionRegistration, Succession)>,
    progress: Progress,
}

/// How far the successor has copied, and when.
#[derive(Clone, Copy, Debug)]
struct Progress {
    end: Offset,
    begun_ms: MonotonicMs,
    moved_ms: MonotonicMs,
}

impl HostedPartition {
    /// Like [`HostedPartition::on_metadata`]. After a planned succession, the caller must call
    /// [`HostedPartition::on_handover_tick`] regularly while [`HostedPartition::is_in_handover`].
    pub fn on_succession(
        &self,
        registration: &PartitionRegistration,
        succession: Succession,
        now_ms: MonotonicMs,
    ) {
        // After a disk error, clients must get that error, not the controller's reaction to it.
        if !self.directory().storage.is_offline() {
            self.succeed(&mut self.state.lock(), registration, succession, now_ms);
        }
    }

    /// Whether this replica waits for its successor or for its predecessor.
    pub fn is_in_handover(&self) -> bool {
        let state = self.state.lock_soon();
        state.is_none_or(|state| state.handover.giving.is_some() || state.handover.taking.is_some())
    }

    /// Whether this replica is elected, and still copies from the former leader.
    pub fn is_taking_over(&self) -> bool {
        self.state.lock_soon().is_some_and(|state| state.handover.taking.is_some())
    }

    /// Handles the leader's error for the fetch `asked`. Returns whether the role has changed.
    pub fn on_fetch_refused(
        &self,
        asked: &FetchPosition,
        error: ErrorCode,
        now_ms: MonotonicMs,
    ) -> bool {
        let Some(mut state) = self.state.lock_soon() else { return false };
        // A leader that does not know the epoch yet will know it soon.
        if asked.leader_epoch != state.partition.leader_epoch()
            || error == ErrorCode::UnknownLeaderEpoch
        {
            return false;
        }
        if error == ErrorCode::FencedLeaderEpoch {
            state.handover.ended_epoch = Some(asked.leader_epoch);
        }
        self.take_over(&mut state, now_ms)
    }

    /// Stops waiting for `broker`, which cannot be reached. Returns whether the role has changed.
    pub fn on_unreachable(&self, broker: BrokerId, now_ms: MonotonicMs) -> bool {
        let Some(mut state) = self.state.lock_soon() else { return false };
        state.handover.giving.take_if(|giving| giving.successor == broker);
        state.partition.leader() == broker && self.give_up(&mut state, now_ms)
    }

    /// Stops waiting for a broker that is silent or too slow. Returns whether the role has changed.
    /// `lease_ms` is how long a silent leader may still acknowledge records alone.
    pub fn on_handover_tick(&self, now_ms: MonotonicMs, lease_ms: i64) -> bool {
        let silence_ms = lease_ms.max(SILENCE_MS_MAX);
        // An in-sync replica lags by at most this time.
        let longest_ms = self.settings.read().replication.lag_time_max_ms.max(silence_ms);
        let is_overdue = |progress: &Progress| {
            now_ms - progress.moved_ms >= silence_ms || now_ms - progress.begun_ms >= longest_ms
        };
        let Some(mut state) = self.state.lock_soon() else { return false };
        state.handover.giving.take_if(|giving| is_overdue(&giving.progress));
        let log_end = state.log.log_end_offset();
        let Some(taking) = &mut state.handover.taking else { return false };
        taking.progress.on_copied(log_end, now_ms);
        is_overdue(&taking.progress) && self.give_up(&mut state, now_ms)
    }

    fn succeed(
        &self,
        state: &mut State,
        registration: &PartitionRegistration,
        succession: Succession,
        now_ms: MonotonicMs,
    ) {
        if let Some(taking) = &mut state.handover.taking {
            return taking.later.push((registration.clone(), succession));
        }
        let epochs = state.partition.leader_epoch()..registration.leader_epoch;
        let is_planned = succession == Succession::Planned && !epochs.is_empty();
        let is_elected = registration.leader == state.partition.local();
        let progress = Progress { end: Offset(-1), begun_ms: now_ms, moved_ms: now_ms };
        if is_planned && is_elected && state.partition.is_following() {
            let last_epoch = LeaderEpoch(epochs.end.0 - 1);
            state.partition.follow_in(last_epoch);
            if state.handover.ended_epoch != Some(last_epoch) {
                let taking = Taking { election: registration.clone(), later: Vec::new(), progress };
                state.handover.taking = Some(Box::new(taking));
                return;
            }
        }
        if is_planned && !is_elected && state.partition.is_leader() {
            let waits =
                state.produce_waits.extract_if(.., |wait| wait.acks == Acks::Leader).collect();
            let giving = Giving { successor: registration.leader, epochs, waits, progress };
            state.handover.giving = Some(Box::new(giving));
        }
        self.take_role(state, registration, now_ms);
        if state.partition.is_leader() {
            state.handover.giving = None;
        }
    }

    /// Begins to lead, if this replica is elected. Returns whether it was.
    fn take_over(&self, state: &mut State, now_ms: MonotonicMs) -> bool {
        let Some(taking) = state.handover.taking.take() else { return false };
        self.succeed(state, &taking.election, Succession::Abrupt, now_ms);
        for (registration, succession) in &taking.later {
            self.succeed(state, registration, *succession, now_ms);
        }
        true
    }

    fn give_up(&self, state: &mut State, now_ms: MonotonicMs) -> bool {
        if state.handover.taking.is_some() {
            tracing::warn!(
                "{}-{}: broker {} did not hand over the rest of its log. Records that only it has acknowledged (acks=1) may be lost",
                self.topic,
                self.index,
                state.partition.leader()
            );
        }
        self.take_over(state, now_ms)
    }
}

impl State {
    /// Whether a fetch comes from the successor of this former leader.
    pub(super) fn is_successor(&self, who: Who<'_>, want: &Wanted) -> bool {
        let (Some(giving), Who::Replica { id, .. }) = (&self.handover.giving, who) else {
            return false;
        };
        id == giving.successor && giving.epochs.contains(&LeaderEpoch(want.current_leader_epoch))
    }

    /// Handles a fetch of the successor, which has all records below the fetch offset.
    ///
    /// # Errors
    /// It has the whole log, or no space for the rest. The error lets it lead.
    pub(super) fn on_successor_fetch(
        &mut self,
        want: &Wanted,
        now_ms: MonotonicMs,
    ) -> Result<(), ErrorCode> {
        let Some(giving) = &mut self.handover.giving else { return Ok(()) };
        let copied = Offset(want.fetch_offset);
        giving.progress.on_copied(copied, now_ms);
        giving.waits.extract_if(.., |wait| wait.end <= copied).for_each(|wait| wait.complete());
        if copied < self.log.log_end_offset() && want.max_bytes > 0 {
            return Ok(());
        }
        self.handover.giving = None;
        Err(ErrorCode::FencedLeaderEpoch)
    }

    /// A new leader serves the fetch `asked`. So it needs no more records, and this log may change.
    pub(super) fn on_leader_responded(&mut self, asked: &FetchPosition) {
        self.handover.giving.take_if(|giving| asked.leader_epoch >= giving.epochs.end);
    }
}

impl Drop for Giving {
    fn drop(&mut self) {
        self.waits.drain(..).for_each(|wait| wait.fail(ErrorCode::NotLeaderOrFollower));
    }
}

impl Progress {
    fn on_copied(&mut self, end: Offset, now_ms: MonotonicMs) {
        if end > self.end {
            (self.end, self.moved_ms) = (end, now_ms);
        }
    }
}

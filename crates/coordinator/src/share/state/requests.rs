//! Decides the requests about the state of one share partition.

use kalda_extensions::state::queue::{Fate, Marks, Outcomes, Progress};
use kalda_model::Offset;
use kalda_protocol::ErrorCode;

use super::deliveries::BATCHES_MAX;
use super::records::{self, Update};
use super::{Deliveries, Due, Entry, ShareKeyOf, ShareState, ShareStateShard};
use crate::decision::{CoordinatorRecord, Decision};
use crate::request::{Asked, Growth, ReplyTo, ShardRequest};
use crate::share::StateBatch;

/// An epoch of which the sender knows nothing matches all.
const UNKNOWN: i32 = -1;
/// A snapshot follows at most one update for so many marks, or a large one would cost more than the updates.
const MARKS_PER_UPDATE: usize = 100;

/// Creates the state of a share partition, or replaces it by one without deliveries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InitializeShareState {
    /// The share partition.
    pub key: ShareKeyOf,
    /// The epoch of the new state.
    pub state_epoch: i32,
    /// The first record for the group; `None` if the leader chooses it.
    pub start: Option<Offset>,
    /// What a group that is copied has done from there on.
    pub progress: Option<Progress>,
}

/// Reads the state for the leader of the partition. Fences earlier leaders.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadShareState {
    /// The share partition.
    pub key: ShareKeyOf,
    /// The leader epoch of the sender.
    pub leader_epoch: i32,
}

/// Reads the state without its batches. Fences no leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadShareSummary {
    /// The share partition.
    pub key: ShareKeyOf,
}

/// Stores changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteShareState {
    /// The share partition.
    pub key: ShareKeyOf,
    /// The epoch of the state that the leader has read.
    pub state_epoch: i32,
    /// The leader epoch of the sender.
    pub leader_epoch: i32,
    /// All records before it are done; `None` if that has not changed.
    pub start: Option<Offset>,
    /// The number of records from there on that are done; -1 if unknown.
    pub done: i32,
    /// The changed states.
    pub batches: Vec<StateBatch>,
    /// The changed marks.
    pub marks: Option<Marks>,
    /// The outcomes of their records.
    pub outcomes: Outcomes,
}

/// Deletes the state of a share partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeleteShareState {
    /// The share partition.
    pub key: ShareKeyOf,
}

/// The state in a response.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredShareState {
    /// The epoch of the state.
    pub state_epoch: i32,
    /// The last leader epoch.
    pub leader_epoch: i32,
    /// A summary has only their start.
    pub deliveries: Deliveries,
    /// The number of records from the start on that are done; -1 if unknown.
    pub done: i32,
    /// The number of failed records. Only a summary needs it.
    pub failed: i64,
    /// The offset of the first of them.
    pub first_failed: i64,
    /// Only a summary needs it.
    pub due: Due,
}

type Outcome<T> = Result<T, ErrorCode>;

impl ShardRequest<ShareStateShard> for InitializeShareState {
    type Response = Outcome<()>;

    /// The group exists already, because its coordinator has admitted it.
    fn growth(&self, shard: &ShareStateShard) -> Growth {
        if shard.entries.contains_key(&self.key) {
            Growth::Change
        } else {
            Growth::Addition { held_bytes: 0 }
        }
    }

    fn decide(self, shard: &mut ShareStateShard, asked: Asked<'_, Outcome<()>>) -> Decision {
        let known = shard.entries.get(&self.key).map(|entry| &entry.state);
        if known.is_some_and(|state| self.state_epoch < state.state_epoch) {
            return shard.respond(asked.to, Err(ErrorCode::FencedStateEpoch));
        }
        let (deliveries, done) = match (self.start, self.progress) {
            (None, _) => (Deliveries::default(), -1),
            (Some(start), Some(progress)) => Deliveries::of_copy(start, progress),
            (Some(start), None) => {
                let none = Deliveries::default();
                let before = known.map_or(&none, |state| &state.deliveries);
                before.moved_to(start, asked.cx.image.is_queue(&self.key.group))
            }
        };
        let state = ShareState {
            snapshot_epoch: known.map_or(0, |state| state.snapshot_epoch.saturating_add(1)),
            state_epoch: self.state_epoch,
            leader_epoch: known.map_or(UNKNOWN, |state| state.leader_epoch),
            deliveries,
            done: i32::try_from(done).unwrap_or(i32::MAX),
            created_ms: asked.cx.wall_ms.0,
        };
        let record = records::snapshot(&self.key, &state, asked.cx.wall_ms);
        shard.write(asked.to, Ok(()), vec![record])
    }
}

impl ShardRequest<ShareStateShard> for ReadShareState {
    type Response = Outcome<StoredShareState>;

    fn decide(
        self,
        shard: &mut ShareStateShard,
        asked: Asked<'_, Outcome<StoredShareState>>,
    ) -> Decision {
        let Some(Entry { state, .. }) = shard.entries.get(&self.key) else {
            return shard.respond(asked.to, Err(ErrorCode::InvalidRequest));
        };
        if self.leader_epoch != UNKNOWN && self.leader_epoch < state.leader_epoch {
            return shard.respond(asked.to, Err(ErrorCode::FencedLeaderEpoch));
        }
        let response = StoredShareState {
            leader_epoch: state.leader_epoch.max(self.leader_epoch),
            deliveries: state.deliveries.clone(),
            state_epoch: state.state_epoch,
            done: state.done,
            ..StoredShareState::default()
        };
        if self.leader_epoch <= state.leader_epoch {
            return shard.respond(asked.to, Ok(response));
        }
        // From now on, writes of the previous leader are refused.
        let update = Update {
            snapshot_epoch: state.snapshot_epoch,
            leader_epoch: self.leader_epoch,
            start: None,
            done: -1,
            batches: Vec::new(),
            marks: None,
            outcomes: Outcomes::default(),
        };
        let record = records::update(&self.key, &update);
        shard.write(asked.to, Ok(response), vec![record])
    }
}

impl ShardRequest<ShareStateShard> for ReadShareSummary {
    type Response = Outcome<Option<StoredShareState>>;

    fn decide(self, shard: &mut ShareStateShard, asked: Asked<'_, Self::Response>) -> Decision {
        shard.respond(asked.to, Ok(shard.summary(&self.key, asked.cx.wall_ms)))
    }
}

impl ShardRequest<ShareStateShard> for WriteShareState {
    type Response = Outcome<()>;

    /// Only waiting records can pile up.
    fn growth(&self, _shard: &ShareStateShard) -> Growth {
        let adds_waiting = self.marks.as_ref().is_some_and(|marks| marks.ranges(Fate::Waiting) > 0);
        if adds_waiting { Growth::Change } else { Growth::None }
    }

    fn decide(self, shard: &mut ShareStateShard, asked: Asked<'_, Outcome<()>>) -> Decision {
        let Some(Entry { state, updates, batches, .. }) = shard.entries.get(&self.key) else {
            return shard.respond(asked.to, Err(ErrorCode::InvalidRequest));
        };
        if self.leader_epoch != UNKNOWN && self.leader_epoch < state.leader_epoch {
            return shard.respond(asked.to, Err(ErrorCode::FencedLeaderEpoch));
        }
        if self.state_epoch != UNKNOWN && self.state_epoch < state.state_epoch {
            return shard.respond(asked.to, Err(ErrorCode::FencedStateEpoch));
        }
        let update = Update {
            snapshot_epoch: state.snapshot_epoch,
            leader_epoch: state.leader_epoch.max(self.leader_epoch),
            start: self.start,
            done: self.done,
            batches: self.batches,
            marks: self.marks,
            outcomes: self.outcomes,
        };
        let updates_min = state.deliveries.marks.ranges(Fate::Waiting) / MARKS_PER_UPDATE;
        let needs_snapshot = *updates >= shard.settings.updates_max
            && *updates as usize >= updates_min
            || *batches + update.batches.len() > BATCHES_MAX
            || update
                .marks
                .as_ref()
                .is_some_and(|changes| state.deliveries.are_reopened_by(changes));
        let record = if needs_snapshot {
            let mut next = state.next_snapshot();
            next.apply(&update);
            records::snapshot(&self.key, &next, asked.cx.wall_ms)
        } else {
            records::update(&self.key, &update)
        };
        shard.write(asked.to, Ok(()), vec![record])
    }
}

impl ShardRequest<ShareStateShard> for DeleteShareState {
    type Response = Outcome<()>;

    fn decide(self, shard: &mut ShareStateShard, asked: Asked<'_, Outcome<()>>) -> Decision {
        let is_known = shard.entries.contains_key(&self.key);
        let tombstone = is_known.then(|| records::tombstone(&self.key));
        shard.write(asked.to, Ok(()), tombstone.into_iter().collect())
    }
}

impl ShareStateShard {
    fn respond<T: std::fmt::Debug + Send + 'static>(
        &self,
        to: ReplyTo<Outcome<T>>,
        response: Outcome<T>,
    ) -> Decision {
        self.write(to, response, Vec::new())
    }

    fn write<T: std::fmt::Debug + Send + 'static>(
        &self,
        to: ReplyTo<Outcome<T>>,
        response: Outcome<T>,
        records: Vec<CoordinatorRecord>,
    ) -> Decision {
        let responses = vec![to.with(response)];
        Decision { records, responses, after: self.last_replayed, ..Decision::default() }
    }
}

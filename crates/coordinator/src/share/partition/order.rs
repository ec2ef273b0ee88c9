//! Order by key: a record is delivered only when the earlier ones of its key are finished.
//!
//! Nothing of this is stored. A new leader reads the keys of the unfinished records before it delivers any.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::state::queue::Fate;
use kalda_model::{MonotonicMs, Offset};

use super::runs::State;
use super::{SharePartition, ShareSettings};
use crate::size;

/// The most unfinished records with a key. They take about 11 MiB.
const RECORDS_MAX: usize = 200_000;
/// What one of them takes.
const RECORD_BYTES: usize = size::entry::<(Offset, u64)>() + size::entry::<(u64, Offset)>();

/// The unfinished records that have a key. Two keys with the same hash wait for each other.
#[derive(Clone, Debug, Default)]
pub(super) struct Lanes {
    key_of: BTreeMap<Offset, u64>,
    by_key: BTreeSet<(u64, Offset)>,
    /// The keys of all unfinished records before it are known.
    known_end: Offset,
    /// Whether the key at `known_end` has found no room. No record from there on is delivered meanwhile.
    is_full: bool,
}

impl Lanes {
    pub(super) fn size_bytes(&self) -> usize {
        self.key_of.len() * RECORD_BYTES
    }

    pub(super) fn knows(&self, offset: Offset) -> bool {
        offset < self.known_end
    }

    /// The records before this offset may be delivered.
    pub(super) fn horizon(&self) -> Offset {
        if self.is_full { self.known_end } else { Offset(i64::MAX) }
    }

    /// Called when a finished record gets new attempts.
    pub(super) fn on_reopened(&mut self, offset: Offset) {
        self.known_end = self.known_end.min(offset);
    }

    /// The oldest unfinished record always gets its key, because no other record could finish and free memory.
    fn needs_room(&self, offset: Offset) -> bool {
        self.key_of.first_key_value().is_some_and(|(first, _)| *first < offset)
    }

    fn of(&self, key: u64) -> impl Iterator<Item = Offset> {
        self.by_key.range((key, Offset::ZERO)..=(key, Offset(i64::MAX))).map(|(_, offset)| *offset)
    }
}

impl SharePartition {
    /// The first unfinished record whose key has not been read.
    pub(super) fn first_without_key(&mut self, settings: &ShareSettings) -> Option<Offset> {
        if !settings.is_ordered {
            std::mem::take(&mut self.lanes)
                .key_of
                .into_keys()
                .for_each(|offset| self.unblock(offset));
            return None;
        }
        if self.lanes.is_full {
            // A quarter must be free, because the leader decodes a whole batch to read a few more keys.
            let is_roomy = self.lanes.key_of.len() <= RECORDS_MAX / 4 * 3
                && self.held_bytes() <= self.bytes_max / 4 * 3;
            if !is_roomy && self.lanes.needs_room(self.lanes.known_end) {
                return None;
            }
            self.lanes.is_full = false;
        }
        let mut unknown = self.runs.within(self.lanes.known_end, self.end.plus(-1));
        let first = unknown.find(|(_, run)| run.state != State::Done).map(|(first, _)| first);
        let parked = self.parked.within(self.lanes.known_end, self.end).next();
        let first = first.into_iter().chain(parked.map(|mark| Offset(mark.first))).min();
        self.lanes.known_end = first.unwrap_or(self.lanes.known_end.max(self.end));
        first
    }

    /// If the group orders by key: the batches that end before this offset need not be searched for keys.
    #[must_use]
    pub fn keys_known_end(&self) -> Offset {
        if self.lanes.is_full { Offset(i64::MAX) } else { self.lanes.known_end }
    }

    /// Notes the keys of a batch, as far as they fit. Returns the last offset that may be delivered.
    pub(super) fn note_keys(
        &mut self,
        first: Offset,
        last: Offset,
        keys: &[(Offset, u64)],
    ) -> Offset {
        if self.lanes.is_full {
            return last.min(self.lanes.known_end.plus(-1));
        }
        let from = keys.partition_point(|(offset, _)| *offset < first);
        for &(offset, key) in keys[from..].iter().take_while(|(offset, _)| *offset <= last) {
            if self.state_of(offset) == State::Done || self.lanes.key_of.contains_key(&offset) {
                continue;
            }
            let has_room =
                self.lanes.key_of.len() < RECORDS_MAX && self.held_bytes() < self.bytes_max;
            if !has_room && self.lanes.needs_room(offset) {
                self.lanes.known_end = offset;
                self.lanes.is_full = true;
                return offset.plus(-1);
            }
            self.lanes.key_of.insert(offset, key);
            self.lanes.by_key.insert((key, offset));
        }
        self.lanes.known_end = self.lanes.known_end.max(last.plus(1));
        last
    }

    /// Blocks the available records that must wait, until `wanted` others have passed.
    pub(super) fn block_waiting(&mut self, first: Offset, last: Offset, mut wanted: i64) {
        let mut next = first;
        while wanted > 0
            && let Some(offset) = self.first_available(next, last)
        {
            if self.lanes.key_of.get(&offset).is_some_and(|key| self.must_wait(offset, *key)) {
                self.add_until(offset, State::Available, 0);
                self.runs.update(offset, offset, |_, run| run.state = State::Blocked);
            } else {
                wanted -= 1;
            }
            next = offset.plus(1);
        }
    }

    fn first_available(&self, first: Offset, last: Offset) -> Option<Offset> {
        let known = self.runs.within(first, last).find(|(_, run)| run.state == State::Available);
        Some(known.map_or(first.max(self.end), |(offset, _)| offset))
            .filter(|offset| *offset <= last)
    }

    /// A record that an operator has retried can be older than the one of its key that a member has.
    fn must_wait(&self, offset: Offset, key: u64) -> bool {
        let is_out =
            |other| matches!(self.state_of(other), State::Acquired { .. } | State::Settling { .. });
        let mut lane = self.lanes.of(key);
        lane.next() != Some(offset)
            || self.marks.within(Fate::Waiting, offset.0, offset.0).next().is_some()
                && lane.any(is_out)
    }

    /// Called when records have changed their state. The first unfinished record of each of their keys may go on.
    pub(super) fn free_keys(&mut self, first: Offset, last: Offset) {
        let changed = self.lanes.key_of.range(first..).take_while(|(offset, _)| **offset <= last);
        for (offset, key) in Vec::from_iter(changed.map(|(offset, key)| (*offset, *key))) {
            if self.state_of(offset) == State::Done {
                self.lanes.key_of.remove(&offset);
                self.lanes.by_key.remove(&(key, offset));
            }
            let next = self.lanes.of(key).next();
            next.into_iter().for_each(|next| self.unblock(next));
        }
    }

    fn unblock(&mut self, offset: Offset) {
        if self.state_of(offset) == State::Blocked {
            self.runs.update(offset, offset, |_, run| run.state = State::Available);
            self.available_from = self.available_from.min(offset);
        }
    }

    pub(super) fn state_of(&self, offset: Offset) -> State {
        let outside = if offset < self.start { State::Done } else { State::Available };
        match self.runs.within(offset, offset).next().map_or(outside, |(_, run)| run.state) {
            State::Done if let Some(mark) = self.parked.within(offset, offset).next() => {
                State::Delayed { until_ms: MonotonicMs(mark.at_ms) }
            }
            state => state,
        }
    }
}

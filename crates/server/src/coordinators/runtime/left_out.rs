//! Chooses what a coordinator loads if its log has more groups, transactional ids or share partitions than fit.
//!
//! Once the memory is used up, the load leaves out each key of which it has nothing yet, and keeps only its hash. The
//! records stay in the log. A request for such a key gets a retriable error, and the next load takes that key first.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use kalda_coordinator::{Coordinator, CoordinatorRecord, ReplayError, Subject};
use kalda_net::memory::{Budget, Grant};

use crate::coordinators::memory::StateMemory;

/// Hashes of keys.
pub(super) type Keys = HashSet<u64>;

/// What a coordinator that lacks keys hands to its next load.
#[derive(Debug, Default)]
pub(super) struct Reload {
    /// The keys to take first.
    pub(super) wanted: Keys,
    /// How many loads clients have caused in quick succession.
    pub(super) streak: u32,
}

/// What a loaded coordinator lacks.
#[derive(Debug, Default)]
pub(super) struct LeftOut {
    keys: Keys,
    /// The keys that clients use, as far as they are in the log. Empty if nothing is left out.
    wanted: Keys,
    /// Whether one of them is left out.
    is_missed: bool,
}

/// Decides about each record of a load.
pub(super) struct Selection {
    budget: Arc<Budget>,
    /// The memory of what is loaded so far.
    memory: Grant,
    /// The most of that in this pass.
    peak_bytes: usize,
    load_max: usize,
    wanted_max: usize,
    left_out: LeftOut,
    /// In a further pass: what the previous one has left out.
    only: Option<Keys>,
    /// The keys among the left out whose last record leaves work to do.
    unfinished: Keys,
}

impl LeftOut {
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn is_missed(&self) -> bool {
        self.is_missed
    }

    pub(super) fn size_bytes(&self) -> usize {
        (self.keys.capacity() + self.wanted.capacity()) * 10
    }

    /// Notes that a client uses the key. Returns whether the coordinator lacks it.
    pub(super) fn on_request(&mut self, shard: &impl Coordinator, key: &str) -> bool {
        if self.keys.is_empty() {
            return false;
        }
        let hash = hash(key);
        let is_lacking = self.keys.contains(&hash);
        if is_lacking || shard.holds(key) {
            self.wanted.insert(hash);
        }
        self.is_missed |= is_lacking;
        is_lacking
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        !self.keys.is_empty() && self.keys.contains(&hash(key))
    }

    /// What the next load should take first.
    pub(super) fn wanted(&self) -> Keys {
        self.wanted.clone()
    }
}

impl Selection {
    pub(super) fn new(memory: &StateMemory, wanted: Keys, is_of_groups: bool) -> Self {
        // An operator can delete only groups, and only loaded ones. So the other coordinators leave them some room.
        let load_max = if is_of_groups { memory.load_max } else { memory.load_max / 16 * 15 };
        Self {
            budget: Arc::clone(&memory.budget),
            memory: memory.budget.charge(0),
            peak_bytes: 0,
            load_max,
            // The rest is for the members that join these groups.
            wanted_max: memory.load_max.midpoint(memory.growth_max),
            left_out: LeftOut { wanted, ..LeftOut::default() },
            only: None,
            unfinished: Keys::new(),
        }
    }

    /// Whether to replay the record.
    pub(super) fn takes<C: Coordinator>(
        &mut self,
        shard: &C,
        record: &CoordinatorRecord,
    ) -> Result<bool, ReplayError> {
        let used = self.budget.used();
        if used < self.load_max && self.only.is_none() && self.left_out.keys.is_empty() {
            return Ok(true);
        }
        let Some(Subject { key, is_unfinished }) = C::subject_of(record)? else { return Ok(true) };
        let hash = hash(&key);
        if self.only.as_ref().is_some_and(|only| !only.contains(&hash)) {
            return Ok(false);
        }
        if !self.left_out.keys.contains(&hash) {
            let max =
                if self.left_out.wanted.contains(&hash) { self.wanted_max } else { self.load_max };
            if used < max || record.value.is_none() || shard.holds(&key) {
                return Ok(true);
            }
            self.left_out.keys.insert(hash);
        }
        if is_unfinished {
            self.unfinished.insert(hash);
        } else {
            self.unfinished.remove(&hash);
        }
        Ok(false)
    }

    /// Called after each batch.
    pub(super) fn settle(&mut self, shard: &mut impl Coordinator) {
        self.memory.resize(shard.settle() + self.left_out.size_bytes());
        self.peak_bytes = self.peak_bytes.max(self.memory.bytes());
    }

    /// Whether to replay the log again, for what is left out. Tombstones at its end may have freed much memory, and an
    /// open transaction must end even if its producer is gone.
    pub(super) fn begins_pass(&mut self) -> bool {
        let used = self.budget.used();
        // Other coordinators may leave this one only a little, which deleted groups have taken during the pass.
        let has_shrunk = self.memory.bytes() < std::mem::take(&mut self.peak_bytes) / 2;
        let has_room = used < self.load_max / 8 * 7 || (has_shrunk && used < self.load_max);
        let LeftOut { keys, wanted, .. } = &self.left_out;
        let has_work = (self.only.is_none() && !self.unfinished.is_empty())
            || (used < self.wanted_max && !keys.is_disjoint(wanted));
        if self.left_out.keys.is_empty() || !has_room && !has_work {
            return false;
        }
        self.left_out.wanted.extend(self.unfinished.drain());
        self.only = Some(std::mem::take(&mut self.left_out.keys));
        true
    }

    pub(super) fn finish(self) -> (Grant, LeftOut) {
        let is_whole = self.left_out.keys.is_empty();
        (self.memory, if is_whole { LeftOut::default() } else { self.left_out })
    }
}

/// The same in every run. If two keys shared it, both would wait, and both would be loaded together.
fn hash(key: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(key)
}

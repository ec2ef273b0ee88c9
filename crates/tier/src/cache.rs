//! What a broker keeps of the objects that it has read, and which reads may begin.
//!
//! An entry that a consumer still reads is not replaced. Further consumers wait instead, or each would
//! fetch a block and lose it before its second request.
//!
//! Most old records are read once. So a few entries may pass: they have no weight, and go when their
//! readers are done. An entry that is wanted again after that is kept like any other.

use std::collections::{BTreeMap, VecDeque};

use kalda_model::MonotonicMs;

/// After this time without a read, an entry may be replaced.
const IN_USE_MS: i64 = 2_000;
/// How long readers get an error before the store gets another request.
const FAILED_MS: i64 = 1_000;
/// The entries that pass at a time: enough for one consumer, with those that are read ahead.
const PASSING_MAX: usize = 5;
/// The number of keys that are remembered after their entries have passed.
const PASSED_MAX: usize = 256;

/// Entries up to a total weight.
#[derive(Debug)]
pub struct Cache<K, V, E> {
    capacity: u64,
    entries: BTreeMap<K, Entry<V, E>>,
    /// Oldest first.
    passed: VecDeque<K>,
}

/// The room that an entry takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Weight {
    /// This part of the capacity.
    Kept(u64),
    /// One of the places of [`Cache::can_pass`].
    Passing,
}

/// The state of an entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cached<V, E> {
    /// A request is under way.
    Loading,
    /// It can be read.
    Ready(V),
    /// The last request has failed.
    Failed(E),
}

/// Why an entry is wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Urgency {
    /// A reader waits for it.
    Now,
    /// A reader will probably want it. Such entries leave half of the cache to the others.
    Ahead,
}

#[derive(Debug)]
struct Entry<V, E> {
    state: Cached<V, E>,
    weight: Weight,
    used_ms: MonotonicMs,
    /// Its last reader has reached its end.
    is_spent: bool,
}

impl<V, E> Entry<V, E> {
    fn kept_weight(&self) -> u64 {
        match self.weight {
            Weight::Kept(weight) => weight,
            Weight::Passing => 0,
        }
    }

    fn is_in_use(&self, now_ms: MonotonicMs) -> bool {
        match self.state {
            Cached::Loading => true,
            Cached::Ready(_) => !self.is_spent && now_ms - self.used_ms < IN_USE_MS,
            Cached::Failed(_) => false,
        }
    }
}

impl<K: Ord + Clone, V: Clone, E: Clone> Cache<K, V, E> {
    /// An empty cache.
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        Self { capacity, entries: BTreeMap::new(), passed: VecDeque::new() }
    }

    /// The state of an entry, which stays as it is.
    pub fn peek(&self, key: &K, now_ms: MonotonicMs) -> Option<Cached<V, E>> {
        let entry = self.entries.get(key)?;
        let is_over =
            matches!(entry.state, Cached::Failed(_)) && now_ms - entry.used_ms >= FAILED_MS;
        (!is_over).then(|| entry.state.clone())
    }

    /// Notes that a reader has used an entry, and will come back for more.
    pub fn on_read(&mut self, key: &K, now_ms: MonotonicMs) {
        if let Some(entry) = self.entries.get_mut(key) {
            (entry.used_ms, entry.is_spent) = (now_ms, false);
        }
    }

    /// Notes that a reader has reached the end of an entry.
    pub fn on_spent(&mut self, key: &K, now_ms: MonotonicMs) {
        if let Some(entry) = self.entries.get_mut(key) {
            (entry.used_ms, entry.is_spent) = (now_ms, true);
        }
    }

    /// Whether an entry is wanted for the first time, and a place for passing entries is free.
    pub fn can_pass(&self, key: &K, now_ms: MonotonicMs) -> bool {
        let passing = self.entries.values().filter(|entry| entry.weight == Weight::Passing);
        passing.filter(|entry| entry.is_in_use(now_ms)).count() < PASSING_MAX
            && !self.passed.contains(key)
    }

    /// Makes room for an entry. If it returns `true`, the caller must load it and call
    /// [`Cache::on_loaded`].
    pub fn admit(&mut self, key: K, weight: Weight, urgency: Urgency, now_ms: MonotonicMs) -> bool {
        let in_use = self.entries.values().filter(|entry| entry.is_in_use(now_ms));
        let in_use: u64 = in_use.map(Entry::kept_weight).sum();
        let has_room = match (weight, urgency) {
            (Weight::Passing, _) => self.can_pass(&key, now_ms),
            (Weight::Kept(weight), Urgency::Now) => in_use == 0 || in_use + weight <= self.capacity,
            (Weight::Kept(weight), Urgency::Ahead) => in_use + weight <= self.capacity / 2,
        };
        if !has_room {
            return false;
        }
        let entry = Entry { state: Cached::Loading, weight, used_ms: now_ms, is_spent: false };
        self.entries.insert(key, entry);
        let is_passing = |entry: &Entry<V, E>| entry.weight == Weight::Passing;
        if self.entries.values().filter(|entry| is_passing(entry)).count() > PASSING_MAX
            && let Some((key, _)) = self.remove_oldest(is_passing, now_ms)
        {
            self.passed.drain(..self.passed.len().saturating_sub(PASSED_MAX - 1));
            self.passed.push_back(key);
        }
        let mut total: u64 = self.entries.values().map(Entry::kept_weight).sum();
        while total > self.capacity {
            let Some((_, removed)) = self.remove_oldest(|it| !is_passing(it), now_ms) else {
                break;
            };
            total -= removed.kept_weight();
        }
        true
    }

    fn remove_oldest(
        &mut self,
        is_of_kind: impl Fn(&Entry<V, E>) -> bool,
        now_ms: MonotonicMs,
    ) -> Option<(K, Entry<V, E>)> {
        let unused = self.entries.iter().filter(|(_, it)| is_of_kind(it) && !it.is_in_use(now_ms));
        let oldest = unused.min_by_key(|(_, entry)| entry.used_ms)?.0.clone();
        self.entries.remove_entry(&oldest)
    }

    /// Stores the result of a request.
    pub fn on_loaded(&mut self, key: &K, result: Result<V, E>, now_ms: MonotonicMs) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.state = result.map_or_else(Cached::Failed, Cached::Ready);
            entry.used_ms = now_ms;
        }
    }

    /// Removes the entries that were last used before `since_ms`.
    pub fn expire(&mut self, since_ms: MonotonicMs) {
        self.entries
            .retain(|_, entry| matches!(entry.state, Cached::Loading) || entry.used_ms >= since_ms);
    }
}

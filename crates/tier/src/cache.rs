//! What a broker keeps of the objects that it has read, and which reads may begin.
//!
//! An entry that a consumer still reads is not replaced. Further consumers wait instead, or each would
//! fetch a block and lose it before its second request.

use std::collections::BTreeMap;

use kalda_model::MonotonicMs;

/// After this time without a read, an entry may be replaced.
const IN_USE_MS: i64 = 2_000;
/// How long readers get an error before the store gets another request.
const FAILED_MS: i64 = 1_000;

/// Entries up to a total weight.
#[derive(Debug)]
pub struct Cache<K, V, E> {
    capacity: u64,
    entries: BTreeMap<K, Entry<V, E>>,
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
    weight: u64,
    used_ms: MonotonicMs,
    /// Its last reader has reached its end.
    is_spent: bool,
}

impl<V, E> Entry<V, E> {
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
        Self { capacity, entries: BTreeMap::new() }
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

    /// Makes room for an entry. If it returns `true`, the caller must load it and call
    /// [`Cache::on_loaded`].
    pub fn admit(&mut self, key: K, weight: u64, urgency: Urgency, now_ms: MonotonicMs) -> bool {
        let in_use = self.entries.values().filter(|entry| entry.is_in_use(now_ms));
        let in_use: u64 = in_use.map(|entry| entry.weight).sum();
        let has_room = match urgency {
            Urgency::Now => in_use == 0 || in_use + weight <= self.capacity,
            Urgency::Ahead => in_use + weight <= self.capacity / 2,
        };
        if !has_room {
            return false;
        }
        let entry = Entry { state: Cached::Loading, weight, used_ms: now_ms, is_spent: false };
        self.entries.insert(key, entry);
        let mut total: u64 = self.entries.values().map(|entry| entry.weight).sum();
        while total > self.capacity {
            let unused = self.entries.iter().filter(|(_, entry)| !entry.is_in_use(now_ms));
            let oldest = unused.min_by_key(|(_, entry)| entry.used_ms).map(|(key, _)| key.clone());
            let Some(removed) = oldest.and_then(|key| self.entries.remove(&key)) else { break };
            total -= removed.weight;
        }
        true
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

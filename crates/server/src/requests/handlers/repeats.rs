//! Leaves repeated entries out of a request, because the response to each of them can be large.

use std::collections::BTreeMap;

/// How often an entry is served where Kafka serves every repetition. No client repeats one on purpose.
const SERVED_MAX: usize = 3;

/// Keeps the first entry with each key, where Kafka does so too.
pub(super) fn keep_first<T, K: Ord>(entries: &mut Vec<T>, key: impl Fn(&T) -> K) {
    keep(entries, 1, key);
}

/// Keeps the first few entries with each key.
pub(super) fn keep_few<T, K: Ord>(entries: &mut Vec<T>, key: impl Fn(&T) -> K) {
    keep(entries, SERVED_MAX, key);
}

fn keep<T, K: Ord>(entries: &mut Vec<T>, count_max: usize, key: impl Fn(&T) -> K) {
    if entries.len() <= count_max {
        return;
    }
    let mut counts = BTreeMap::<K, usize>::new();
    entries.retain(|entry| {
        let count = counts.entry(key(entry)).or_default();
        *count += 1;
        *count <= count_max
    });
}

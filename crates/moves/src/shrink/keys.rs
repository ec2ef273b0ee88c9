//! Watches the records as a merge takes them, and finds keys whose order it breaks. It sends nothing.
//!
//! A key is in several old partitions if the topic has grown, or if producers place it differently.
//! Within a partition the offset tells which record is newer. Between partitions the timestamp does,
//! and then the higher partition, as in `kalda consume --key`.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::ops::RangeInclusive;

use kalda_operations::Partitioner;
use kalda_records::RecordView;

/// The most keys in memory, about 200 MB. A topic with more may need several passes.
pub(super) const KEYS_MAX: usize = 2_000_000;

/// The timestamp of a record, and its old partition.
type Age = (i64, usize);

/// One pass over the records.
pub(super) struct Keys {
    old_count: usize,
    keys_max: usize,
    /// The partitioners that would have put every key where it is.
    fitting: Vec<Partitioner>,
    /// The digests of the keys that this pass watches.
    watched: RangeInclusive<u64>,
    seen: BTreeMap<u64, Seen>,
}

/// What a pass has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Disorder {
    /// The number of keys that are out of order.
    pub(super) keys: u64,
    /// The old partition and the offset of one such record.
    pub(super) example: Option<(usize, i64)>,
}

struct Seen {
    newest: Age,
    /// The newest record from any other partition than that of `newest`.
    rival: Option<Age>,
    last: Age,
    last_value: u64,
    /// The partition and the offset of a record that follows a newer one.
    reversed: Option<(usize, i64)>,
    /// The same of a record that has the last timestamp in common with another value.
    tied: Option<(usize, i64)>,
}

impl Keys {
    /// Watches the digests from `first` on, as far as there is room.
    pub(super) fn new(old_count: usize, first: u64, keys_max: usize) -> Self {
        let (fitting, seen) = (Partitioner::HASHES.to_vec(), BTreeMap::new());
        Self { old_count, keys_max, fitting, watched: first..=u64::MAX, seen }
    }

    /// A record of the partition `old` is appended to the partition `new`.
    pub(super) fn on_record(&mut self, [old, new]: [usize; 2], record: &RecordView<'_>) {
        let Some(key) = record.key else { return };
        self.fitting.retain(|it| it.place(Some(key), self.old_count) == Some(old));
        let key = digest((new, key));
        if !self.watched.contains(&key) {
            return;
        }
        let (age, value) = ((record.timestamp, old), digest(record.value));
        let first = || Seen {
            newest: age,
            rival: None,
            last: age,
            last_value: value,
            reversed: None,
            tied: None,
        };
        self.seen.entry(key).or_insert_with(first).on_record(age, record.offset.0, value);
        if self.seen.len() > self.keys_max
            && let Some((highest, _)) = self.seen.pop_last()
        {
            self.watched = *self.watched.start()..=highest - 1;
        }
    }

    /// Where the next pass begins, unless all keys are covered or none can be in two partitions.
    pub(super) fn rest(&self) -> Option<u64> {
        self.watched.end().checked_add(1).filter(|_| self.fitting.is_empty())
    }

    /// Adds the keys that follow a newer record of theirs.
    pub(super) fn add_reversed(&self, found: &mut Disorder) {
        self.seen.values().filter_map(|it| it.reversed).for_each(|place| found.add(place));
    }

    /// Adds the other keys of which no timestamp tells the current value. Compaction would guess.
    pub(super) fn add_tied(&self, found: &mut Disorder) {
        let others = self.seen.values().filter(|it| it.reversed.is_none());
        others.filter_map(|it| it.tied).for_each(|place| found.add(place));
    }
}

impl Disorder {
    fn add(&mut self, place: (usize, i64)) {
        self.keys += 1;
        self.example.get_or_insert(place);
    }
}

impl Seen {
    fn on_record(&mut self, age: Age, offset: i64, value: u64) {
        let (time, old) = age;
        let is_beside_newest = self.newest.1 == old;
        let elsewhere = if is_beside_newest { self.rival } else { Some(self.newest) };
        if elsewhere > Some(age) {
            self.reversed.get_or_insert((old, offset));
        }
        if !is_beside_newest {
            self.rival = self.rival.max(Some(age.min(self.newest)));
        }
        self.newest = self.newest.max(age);
        if time != self.last.0 {
            self.tied = None;
        } else if old != self.last.1 && value != self.last_value {
            self.tied = Some((old, offset));
        }
        (self.last, self.last_value) = (age, value);
    }
}

fn digest(of: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use kalda_records::{BatchBuilder, BatchOptions};

    use super::*;
    use crate::import::view;
    use crate::restore::each_record;

    /// The old partition, the key and the time of each record. Returns also the number of passes.
    fn reversed(records: &[(usize, String, i64)], keys_max: usize) -> (u64, usize) {
        let (mut found, mut next, mut passes) = (Disorder::default(), Some(0), 0);
        while let Some(first) = next {
            let mut keys = Keys::new(3, first, keys_max);
            for (old, key, time) in records {
                let mut batch = BatchBuilder::new(BatchOptions::default());
                batch.append(*time, Some(key.as_bytes()), None, &[]);
                each_record(&view(&batch.build().unwrap()), |record| {
                    keys.on_record([*old, 0], &record);
                    Ok(true)
                })
                .unwrap();
            }
            keys.add_reversed(&mut found);
            (next, passes) = (keys.rest(), passes + 1);
        }
        (found.keys, passes)
    }

    #[test]
    fn only_a_newer_record_of_another_partition_reverses_a_key() {
        let of = |ages: &[(usize, i64)]| {
            let records = ages.iter().map(|(old, time)| (*old, "k".to_owned(), *time));
            reversed(&Vec::from_iter(records), KEYS_MAX).0
        };
        assert_eq!(of(&[(0, 9), (0, 1), (1, 9), (0, 10)]), 0);
        assert_eq!(of(&[(1, 5), (0, 5)]), 1);
        assert_eq!(of(&[(0, 9), (0, 1), (1, 5)]), 1);
        assert_eq!(of(&[(1, 5), (0, 9), (0, 1)]), 1);
    }

    #[test]
    fn keys_beyond_the_room_get_further_passes_unless_a_partitioner_has_placed_all() {
        let keys = || (0..40).map(|it| format!("key-{it}"));
        let twice = keys().map(|it| (1, it, 2)).chain(keys().map(|it| (0, it, 1)));
        assert_eq!(reversed(&Vec::from_iter(twice), 10), (40, 4));
        let at_home =
            |it: String| (Partitioner::Crc32.place(Some(it.as_bytes()), 3).unwrap(), it, 1);
        assert_eq!(reversed(&Vec::from_iter(keys().map(at_home)), 10), (0, 1));
    }
}

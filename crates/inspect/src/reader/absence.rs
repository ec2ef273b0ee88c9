//! The offsets at which a key is not, as the indexes of the leaders know them.
//!
//! The reader fetches the rest. So the result is the same with a broker that says nothing, and only takes longer. See
//! `docs/decisions/0043-an-index-says-where-a-key-is-not.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, BrokerId, Error};
use kalda_model::CollectTree as _;
use kalda_records::erase::{KeyMark, key_hash};

use crate::calls::{ask, questions};

/// After this time, the partitions of a leader are read without its index.
const QUERY_WAIT: Duration = Duration::from_secs(20);

/// The offsets without a key, by partition, in ascending order. A leader responds with this as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Absence(BTreeMap<i32, Vec<(i64, i64)>>);

impl Absence {
    /// The offsets without any of the keys and marks. A leader that fails says nothing.
    pub(super) async fn of(
        admin: &Admin,
        topic: &TopicDescription,
        keys: &[Vec<u8>],
        marks: &[KeyMark],
    ) -> Result<Self, Error> {
        // The client learns the addresses of the leaders.
        admin.nodes().await?;
        let mut leaders: BTreeSet<i32> =
            topic.partitions.iter().filter_map(|it| it.leader).collect_tree();
        let mut common = None::<Self>;
        let of_keys = keys.iter().map(|key| questions::without_key(key_hash(key), &topic.name));
        let of_marks = marks.iter().map(|mark| questions::without_mark(*mark, &topic.name));
        for query in Vec::from_iter(of_keys.chain(of_marks)) {
            let mut own = Self::default();
            for leader in leaders.clone() {
                let asked = tokio::time::timeout(QUERY_WAIT, ask(admin, BrokerId(leader), &query));
                match asked.await {
                    Ok(Ok(ranges)) => own.0.extend(ranges.into_iter().flatten()),
                    _ => _ = leaders.remove(&leader),
                }
            }
            common = Some(common.map_or_else(|| own.clone(), |common| common.and(&own)));
        }
        Ok(common.unwrap_or_default())
    }

    fn and(mut self, other: &Self) -> Self {
        for (partition, ranges) in &mut self.0 {
            let others = other.0.get(partition).map_or(&[][..], Vec::as_slice);
            let overlaps = |&(start, end): &(i64, i64)| {
                let later = others[others.partition_point(|it| it.1 <= start)..].iter();
                later
                    .take_while(move |it| it.0 < end)
                    .map(move |it| (it.0.max(start), it.1.min(end)))
            };
            *ranges = ranges.iter().flat_map(overlaps).collect();
        }
        self
    }

    /// The first offset from `offset` on that may have the key.
    pub(super) fn next(&self, partition: i32, offset: i64) -> i64 {
        self.around(partition, offset).map_or(offset, |(_, end)| end)
    }

    /// A range without the offsets at its two ends that lack the key.
    pub(super) fn trim(&self, partition: i32, range: &Range<i64>) -> Range<i64> {
        let start = self.next(partition, range.start).min(range.end);
        start..self.before(partition, range.end).max(start)
    }

    /// The offset after the last one below `end` that may have the key.
    fn before(&self, partition: i32, end: i64) -> i64 {
        self.around(partition, end - 1).map_or(end, |(start, _)| start)
    }

    fn around(&self, partition: i32, offset: i64) -> Option<(i64, i64)> {
        let ranges = self.0.get(&partition)?;
        let range = ranges.get(ranges.partition_point(|(_, end)| *end <= offset))?;
        (range.0..range.1).contains(&offset).then_some(*range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_offsets_are_skipped() {
        let absence = Absence([(0, vec![(0, 10), (20, 30)])].into());
        assert_eq!([0, 9, 10, 19, 20, 30].map(|at| absence.next(0, at)), [10, 10, 10, 19, 30, 30]);
        assert_eq!([10, 11, 20, 21, 31].map(|at| absence.before(0, at)), [0, 11, 20, 20, 31]);
        assert_eq!((absence.next(1, 5), absence.before(1, 5)), (5, 5));
    }

    #[test]
    fn several_keys_are_absent_where_each_is() {
        let one = Absence([(0, vec![(0, 10), (20, 30)]), (1, vec![(0, 5)])].into());
        let other = Absence([(0, vec![(5, 22), (25, 27), (30, 40)])].into());
        let both = Absence([(0, vec![(5, 10), (20, 22), (25, 27)]), (1, vec![])].into());
        assert_eq!(one.and(&other), both);
    }
}

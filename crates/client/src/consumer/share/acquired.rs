//! The records that a member has acquired, and their acknowledgements.

use std::collections::BTreeMap;

use kalda_model::TopicPartition;
use kalda_protocol::messages::share_fetch::PartitionData;

use super::SharedRecord;
use crate::Result;
use crate::config::IsolationLevel;
use crate::consumer::fetcher::FetchedPartition;
use crate::consumer::records::Fetched;

/// The acquired records of one partition in a response.
#[derive(Debug, Default)]
pub(super) struct Acquired {
    pub(super) records: Vec<SharedRecord>,
    /// Acquired offsets without a record.
    pub(super) gaps: Vec<i64>,
}

impl Acquired {
    /// Decodes the records. The batches can contain others, which other members have.
    pub(super) fn decode(
        partition: TopicPartition,
        data: PartitionData,
        check_crcs: bool,
    ) -> Result<Self> {
        let Some(first) = data.acquired_records.first() else { return Ok(Self::default()) };
        let fetched = FetchedPartition {
            high_watermark: -1,
            aborted: Vec::new(),
            records: data.records,
            preferred: None,
        };
        let isolation = IsolationLevel::ReadUncommitted;
        let mut fetched =
            Fetched::new(partition, first.first_offset, fetched, isolation, check_crcs);
        let mut all = Vec::new();
        let _without_a_budget = fetched.take(usize::MAX / 2, &mut all)?;
        let mut all = all.into_iter().peekable();
        let mut acquired = Self::default();
        for range in data.acquired_records {
            while all.next_if(|record| record.offset.0 < range.first_offset).is_some() {}
            let mut next = range.first_offset;
            while let Some(record) = all.next_if(|record| record.offset.0 <= range.last_offset) {
                acquired.gaps.extend(next..record.offset.0);
                next = record.offset.0 + 1;
                let delivery_count = range.delivery_count;
                acquired.records.push(SharedRecord { record, delivery_count });
            }
            acquired.gaps.extend(next..=range.last_offset);
        }
        Ok(acquired)
    }
}

/// Acknowledgements of one partition, by offset.
#[derive(Clone, Debug, Default)]
pub(super) struct Acks {
    by_offset: BTreeMap<i64, i8>,
}

impl Acks {
    pub(super) fn add(&mut self, offset: i64, kind: i8) {
        self.by_offset.insert(offset, kind);
    }

    /// The first and the last offset of each run with the same kind.
    pub(super) fn batches(self) -> impl Iterator<Item = (i64, i64, i8)> {
        let mut offsets = self.by_offset.into_iter().peekable();
        std::iter::from_fn(move || {
            let (first, kind) = offsets.next()?;
            let mut last = first;
            while offsets.next_if(|(next, other)| *next == last + 1 && *other == kind).is_some() {
                last += 1;
            }
            Some((first, last, kind))
        })
    }
}

#[cfg(test)]
mod tests {
    use kalda_protocol::messages::share_fetch::AcquiredRecords;
    use kalda_records::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn only_acquired_records_are_returned_and_gaps_are_known() {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for value in [b"a", b"b", b"c", b"d"] {
            batch.append(0, None, Some(value), &[]);
        }
        let range = |first_offset, last_offset, delivery_count| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count,
        };
        let data = PartitionData {
            records: batch.build().unwrap(),
            acquired_records: vec![range(1, 1, 2), range(3, 5, 1)],
            ..PartitionData::default()
        };
        let acquired = Acquired::decode(TopicPartition::new("t", 0), data, true).unwrap();
        let records = acquired.records.iter();
        let found: Vec<_> = records.map(|it| (it.record.offset.0, it.delivery_count)).collect();
        assert_eq!((found, acquired.gaps), (vec![(1, 2), (3, 1)], vec![4, 5]));
    }

    #[test]
    fn equal_acknowledgements_become_one_batch() {
        let mut acks = Acks::default();
        for (offset, kind) in [(4, 1), (1, 1), (2, 1), (3, 2), (7, 1)] {
            acks.add(offset, kind);
        }
        let batches: Vec<_> = acks.batches().collect();
        assert_eq!(batches, [(1, 2, 1), (3, 3, 2), (4, 4, 1), (7, 7, 1)]);
    }
}

//! Splits what was read from a log into batches, and finds those that a share group does not get.

use std::collections::HashSet;
use std::io;
use std::ops::Range;

use kalda_coordinator::share::partition::{Clock, FetchedBatch};
use kalda_model::{Offset, ProducerId};
use kalda_partitions::hosted::{FetchedRecords, Records};
use kalda_records::{BatchView, ControlType};
use kalda_storage::Placed;

use super::GroupRules;
use super::waits::Waits;

/// The most that is read at once.
const READ_BYTES_MAX: usize = 1024 * 1024;

/// Batches with their places in the records.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    pub(crate) batches: Vec<FetchedBatch>,
    places: Vec<Range<usize>>,
}

/// The average sizes of records and batches, to read only as much as a member wants.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    record: usize,
    batch: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Self { record: 512, batch: 0 }
    }
}

impl Sizes {
    /// The bytes to read for this many records. They can begin and end within a batch.
    pub(crate) fn of(self, records: i64) -> usize {
        let records = usize::try_from(records).unwrap_or(0);
        records.saturating_mul(self.record).saturating_add(self.batch).min(READ_BYTES_MAX)
    }
}

impl Batches {
    /// Finds the batches that were read, from their headers. Those of aborted transactions are hidden
    /// from groups that read only committed records.
    pub(crate) fn of(read: &FetchedRecords) -> io::Result<Self> {
        let mut found = Self::default();
        let aborted = read.aborted_transactions.as_deref().unwrap_or_default();
        let mut aborted = aborted.iter().peekable();
        let mut aborting: HashSet<ProducerId> = HashSet::new();
        for Placed { position, header } in read.records().headers()? {
            let (first, last) = (header.base_offset, header.last_offset());
            let start = usize::try_from(position).map_err(io::Error::other)?;
            let place = start..start + header.size;
            while let Some((id, _)) = aborted.next_if(|(_, begins)| *begins <= last) {
                aborting.insert(*id);
            }
            let is_aborting = aborting.contains(&header.producer_id);
            if header.is_control() && is_aborting && is_abort(&read.records().slice(place.clone()))?
            {
                aborting.remove(&header.producer_id);
            }
            let is_hidden = header.is_control() || header.is_transactional() && is_aborting;
            found.batches.push(FetchedBatch { first, last, is_hidden });
            found.places.push(place);
        }
        Ok(found)
    }

    /// The sizes in this read, which must not be empty.
    pub(crate) fn sizes(&self) -> Sizes {
        let bytes = self.places.last().map_or(0, |place| place.end);
        let records = self.batches.iter().map(|batch| batch.last.0 - batch.first.0 + 1);
        let records = usize::try_from(records.sum::<i64>()).unwrap_or(1);
        Sizes { record: bytes.div_ceil(records), batch: bytes.div_ceil(self.batches.len()) }
    }

    /// The place of the batches from the one with `first` to the one with `last`.
    pub(crate) fn range(&self, first: Offset, last: Offset) -> Range<usize> {
        let from = self.batches.partition_point(|batch| batch.last < first);
        let to = self.batches.partition_point(|batch| batch.first <= last);
        match self.places.get(from..to) {
            Some([only]) => only.clone(),
            Some([begin, .., end]) => begin.start..end.end,
            _ => 0..0,
        }
    }
}

/// The batches that were read, and what their records may have to wait for.
pub(super) fn look_into(
    read: &FetchedRecords,
    rules: &GroupRules,
    clock: Clock,
) -> io::Result<(Batches, Waits)> {
    let batches = Batches::of(read)?;
    let waits = match rules.has_delayed_records || rules.partition.is_ordered {
        true => Waits::of(&read.records().read()?, rules.has_delayed_records, clock),
        false => Waits::default(),
    };
    Ok((batches, waits))
}

fn is_abort(marker: &Records) -> io::Result<bool> {
    let bytes = marker.read()?;
    let batch = BatchView::new(&bytes).map_err(io::Error::other)?;
    let marker = batch.records().next().and_then(Result::ok);
    Ok(marker.and_then(|record| ControlType::from_key(record.key?)) == Some(ControlType::Abort))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_much_is_read_as_a_member_wants() {
        let batch = |first, last| FetchedBatch {
            first: Offset(first),
            last: Offset(last),
            is_hidden: false,
        };
        let read = Batches {
            batches: vec![batch(0, 99), batch(100, 199)],
            places: vec![0..1_000, 1_000..2_000],
        };
        assert_eq!((read.sizes().of(1), read.sizes().of(500)), (1_010, 6_000));
        assert_eq!(read.sizes().of(i64::MAX), READ_BYTES_MAX);
    }
}

//! Splits what was read from a log into batches, and finds those that a share group does not get.

use std::collections::HashSet;
use std::io;
use std::ops::Range;

use kalda_coordinator::share::partition::{Clock, FetchedBatch};
use kalda_model::{Offset, ProducerId};
use kalda_partitions::hosted::{FetchedRecords, Records};
use kalda_records::{BATCH_OVERHEAD, BatchView, ControlType, RecordPlaces};
use kalda_storage::Placed;

use super::GroupRules;
use super::waits::Waits;
use crate::node::uncached::Pages;

/// The most that is read at once.
const READ_BYTES_MAX: usize = 1024 * 1024;
/// After decoding so many records, a fetch begins no further batch. A backlog of a few keys can have 200,000 that must wait.
pub(super) const DECODED_MAX: usize = 2_000;
/// A smaller batch is cheaper to send than to cut.
const CUT_BYTES_MIN: usize = 4 * 1024;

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

    /// Keeps the batches from `index` on only until they have [`DECODED_MAX`] records. Returns their place.
    fn keep_to_decode(&mut self, index: usize) -> Range<usize> {
        let mut records = 0;
        let last = self.batches[index..].iter().position(|batch| {
            records += batch.last.0 - batch.first.0 + 1;
            records >= DECODED_MAX as i64
        });
        let len = last.map_or(self.batches.len(), |last| index + last + 1);
        self.batches.truncate(len);
        self.places.truncate(len);
        self.places[index].start..self.places[len - 1].end
    }

    /// The sizes in this read, which must not be empty.
    pub(crate) fn sizes(&self) -> Sizes {
        let bytes = self.places.last().map_or(0, |place| place.end);
        let records = self.batches.iter().map(|batch| batch.last.0 - batch.first.0 + 1);
        let records = usize::try_from(records.sum::<i64>()).unwrap_or(1);
        Sizes { record: bytes.div_ceil(records), batch: bytes.div_ceil(self.batches.len()) }
    }

    /// The parts of `read` with the records from `first` to `last`. Of a large batch at either end, a member gets
    /// only its own records if they are the smaller half. `places` is kept for the next member.
    pub(crate) fn parts(
        &self,
        read: &Records,
        (first, last): (Offset, Offset),
        places: &mut Option<RecordPlaces>,
        pages: Pages,
    ) -> Vec<Records> {
        let from = self.batches.partition_point(|batch| batch.last < first);
        let to = self.batches.partition_point(|batch| batch.first <= last);
        let (mut parts, mut whole) = (Vec::new(), None::<Range<usize>>);
        for (batch, place) in self.batches.iter().zip(&self.places).take(to).skip(from) {
            let own = (first.max(batch.first), last.min(batch.last));
            let is_few = 2 * (own.1.0 - own.0.0 + 1) <= batch.last.0 - batch.first.0 + 1;
            let cut = || pages.allow(|| excerpt(&read.slice(place.clone()), own, places)).ok()?;
            match (is_few && !batch.is_hidden && place.len() >= CUT_BYTES_MIN).then(cut).flatten() {
                Some(excerpt) => parts.extend(
                    whole.take().map(|range| read.slice(range)).into_iter().chain([excerpt]),
                ),
                None => whole.get_or_insert(place.clone()).end = place.end,
            }
            if own.1 == batch.last {
                *places = None;
            }
        }
        parts.extend(whole.map(|range| read.slice(range)));
        parts
    }
}

/// `None` if the member must get the whole batch.
fn excerpt(
    batch: &Records,
    own: (Offset, Offset),
    places: &mut Option<RecordPlaces>,
) -> Option<Records> {
    let header = batch.slice(0..BATCH_OVERHEAD).read().ok()?;
    if !places.as_ref().is_some_and(|known| known.is_of(&header)) {
        if !RecordPlaces::can_cut(&header) {
            return None;
        }
        *places = RecordPlaces::of(&BatchView::new(&batch.read().ok()?).ok()?);
    }
    places.as_ref()?.excerpt(own, |range| batch.slice(range).read()).ok().map(Records::Bytes)
}

/// The batches that were read, and what their records may have to wait for. No record in `timeless` waits for a time.
/// That range follows the reads, so that workers who take one job at a time do not decode its batch for each.
pub(super) fn look_into(
    read: &FetchedRecords,
    rules: &GroupRules,
    (keys_known_end, timeless): (Offset, &mut Range<Offset>),
    clock: Clock,
) -> io::Result<(Batches, Waits)> {
    let mut batches = Batches::of(read)?;
    let has_waits = |batch: &FetchedBatch| {
        rules.has_delayed_records
            && !(timeless.contains(&batch.first) && timeless.contains(&batch.last))
            || rules.partition.is_ordered && batch.last >= keys_known_end
    };
    let Some(index) = batches.batches.iter().position(has_waits) else {
        return Ok((batches, Waits::default()));
    };
    let bytes = read.records().slice(batches.keep_to_decode(index)).read()?;
    let waits = Waits::of(&bytes, rules.has_delayed_records, clock);
    if rules.has_delayed_records && waits.delayed.is_empty() && waits.unreadable.is_empty() {
        let (first, end) =
            (batches.batches[index].first, batches.batches[batches.batches.len() - 1].last.plus(1));
        let is_adjacent = first <= timeless.end && timeless.start <= end;
        *timeless =
            if is_adjacent { first.min(timeless.start)..end.max(timeless.end) } else { first..end };
    }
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

    fn batch(first: i64, last: i64) -> FetchedBatch {
        FetchedBatch { first: Offset(first), last: Offset(last), is_hidden: false }
    }

    #[test]
    fn a_read_ends_with_the_last_batch_that_is_decoded() {
        let mut read = Batches {
            batches: vec![
                batch(0, 8_999),
                batch(9_000, 9_999),
                batch(10_000, 19_999),
                batch(20_000, 20_000),
            ],
            places: vec![0..10, 10..20, 20..30, 30..40],
        };
        assert_eq!((read.keep_to_decode(3), read.batches.len()), (30..40, 4));
        assert_eq!((read.keep_to_decode(1), read.batches.len()), (10..30, 3));
        assert_eq!((read.keep_to_decode(0), read.batches.len()), (0..10, 1));
    }

    #[test]
    fn as_much_is_read_as_a_member_wants() {
        let read = Batches {
            batches: vec![batch(0, 99), batch(100, 199)],
            places: vec![0..1_000, 1_000..2_000],
        };
        assert_eq!((read.sizes().of(1), read.sizes().of(500)), (1_010, 6_000));
        assert_eq!(read.sizes().of(i64::MAX), READ_BYTES_MAX);
    }
}

//! Puts the log of a partition together from the lists of its objects, when all disks are lost.
//!
//! An object is written before its batches are accepted. So the lists also have batches that no producer got an
//! acknowledgement for, some of them twice, and no transaction marker. The log is exact as far as its index reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_records::{BatchHeader, ValidBatch, stamp};

use super::Conversion;
use super::index::{Address, Content, Entry, Index};
use super::object::Listed;

/// Sequence numbers wrap here.
const SEQUENCES: i64 = 1 << 31;
/// The number of batches that an idempotent producer can have in flight.
const IN_FLIGHT_MAX: usize = 5;
/// More markers than a partition gets during one upload.
const MARKERS_MAX: i64 = 1000;

/// The part of the log that is in the tier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tiered {
    /// The offset after its last record.
    pub end: Offset,
    /// The highest timestamp of its segments.
    pub newest_ms: WallMs,
    /// Its last leader epoch.
    pub leader_epoch: LeaderEpoch,
}

/// The placeholders that continue a log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Salvaged {
    /// The batches, with ascending offsets and leader epochs.
    pub batches: Vec<u8>,
    /// From the first offset to the one after the last. `None` without a batch.
    pub offsets: Option<(Offset, Offset)>,
    /// The offsets after the tier, in the index, or between two batches, that no batch has.
    pub missing: i64,
    /// The records of transactions.
    pub transactional: i64,
    /// The highest timestamp.
    pub newest_ms: Option<WallMs>,
    /// The last leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The highest producer id.
    pub producer_max: Option<i64>,
}

struct Upload {
    header: BatchHeader,
    listed: Listed,
}

impl Salvaged {
    /// Like [`Salvaged::with_index`], without an index and conversions.
    #[must_use]
    pub fn of(found: Vec<Listed>, start: Offset, tiered: Option<Tiered>) -> Self {
        Self::with_index(found, None, |_| false, start, &[], tiered)
    }

    /// The log with these batches of one partition, in any order. Those below `start` were deleted.
    /// A batch that `needs_entry` counts only if the index has it.
    #[must_use]
    pub fn with_index(
        found: Vec<Listed>,
        index: Option<&Index>,
        needs_entry: impl Fn(&Listed) -> bool,
        start: Offset,
        conversions: &[Conversion],
        tiered: Option<Tiered>,
    ) -> Self {
        let read = |listed: Listed| {
            Some(Upload { header: BatchHeader::peek(&listed.placeholder).ok()?, listed })
        };
        let mut uploads: Vec<_> = found.into_iter().filter_map(read).collect();
        uploads.sort_by_key(|Upload { header, listed }| {
            (header.leader_epoch, listed.reference.object, listed.reference.position)
        });
        let last = uploads.iter().rfind(|it| !needs_entry(&it.listed));
        let start = last.map_or(start, |last| last.listed.start.max(start));
        let start_for =
            |it: &BatchHeader| start.max(Conversion::end_for(conversions, it.leader_epoch));
        let mut log = Self { leader_epoch: tiered.map(|it| it.leader_epoch), ..Self::default() };
        let mut next = tiered.map(|it| it.end);
        if let Some(index) = index {
            let first = index.start.max(next.unwrap_or(Offset::ZERO));
            next = Some(log.push_indexed(
                take_indexed(index, &mut uploads),
                first..index.end,
                start_for,
            ));
        }
        uploads.retain(|it| !needs_entry(&it.listed));
        let has_markers = uploads.iter().any(|it| it.header.is_transactional());
        let mut uploads = without_repeats(uploads);
        uploads.retain(|Upload { header, .. }| {
            let (start, end) = (start_for(header), header.base_offset.plus(count(header)));
            // A marker during its upload may have moved a batch beyond the tier. Then it is newer than all of that.
            let has_moved = |it: Tiered| {
                has_markers
                    && end.0 > it.end.0 - MARKERS_MAX
                    && header.max_timestamp > it.newest_ms.0
            };
            end > start.max(tiered.map_or(start, |it| it.end))
                || tiered.is_some_and(|it| start <= it.end && has_moved(it))
        });
        for (place, batch) in uploads.iter().zip(in_order_of_producers(&uploads)) {
            let offset = place.header.base_offset.max(next.unwrap_or(Offset::ZERO));
            log.missing += next.map_or(0, |next| offset.0 - next.0);
            next = Some(log.push(
                &batch.header,
                &batch.listed.placeholder,
                offset,
                place.header.leader_epoch,
            ));
        }
        log
    }

    /// Adds the batches with the `wanted` offsets, unless they end at their start or before. Returns the next offset.
    fn push_indexed(
        &mut self,
        batches: Vec<(Entry, Bytes)>,
        wanted: Range<Offset>,
        start_for: impl Fn(&BatchHeader) -> Offset,
    ) -> Offset {
        let mut next = wanted.start;
        for (entry, batch) in batches {
            let Ok(header) = BatchHeader::peek(&batch) else { continue };
            let offset = Offset(entry.offset);
            // Only the log start can be within a batch. A log with a tier or a batch has a leader epoch.
            let is_free = offset >= next || self.leader_epoch.is_none();
            // A marker below the start may end a transaction in the tier.
            let lowest = if header.is_control() { next } else { next.max(start_for(&header)) };
            if is_free && offset.plus(count(&header)) > lowest {
                self.missing += (offset.0 - next.0).max(0);
                next = self.push(&header, &batch, offset, LeaderEpoch(entry.leader_epoch));
            }
        }
        self.missing += (wanted.end.0 - next.0).max(0);
        next.max(wanted.end)
    }

    /// Returns the next offset.
    fn push(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> Offset {
        let (at, end) = (self.batches.len(), offset.plus(count(header)));
        let epoch = *self.leader_epoch.insert(self.leader_epoch.unwrap_or(epoch).max(epoch));
        self.batches.extend_from_slice(batch);
        stamp(&mut self.batches[at..], offset, epoch);
        self.offsets = Some((self.offsets.map_or(offset, |(first, _)| first), end));
        self.transactional += if header.is_transactional() { count(header) } else { 0 };
        self.newest_ms = self.newest_ms.max(Some(WallMs(header.max_timestamp)));
        self.producer_max =
            self.producer_max.max(Some(header.producer_id.own().0).filter(|id| *id >= 0));
        end
    }
}

/// The batch of each entry whose object exists. Leaves the `uploads` that the leader may have accepted later.
fn take_indexed(index: &Index, uploads: &mut Vec<Upload>) -> Vec<(Entry, Bytes)> {
    let ranks: BTreeMap<_, usize> =
        uploads.iter().map(|it| Address::of(it.listed.reference)).zip(0..).collect();
    let (mut settled, mut accepted) = (0_usize, BTreeSet::new());
    let mut batch_of = |content| match content {
        Content::Marker(marker) => Some(marker.batch()),
        Content::Batch { at, append_ms } => {
            let rank = *ranks.get(&at)?;
            let Upload { header, listed } = &uploads[rank];
            // Placeholders are appended in the order of their uploads.
            settled = settled.max(rank + 1);
            accepted.extend(identity(header));
            let Some(append_ms) = append_ms else { return Some(listed.placeholder.clone()) };
            let mut batch = ValidBatch::own(listed.placeholder.clone()).ok()?;
            batch.stamp_append_time(WallMs(append_ms));
            Some(batch.to_bytes())
        }
    };
    let batches =
        index.entries.iter().filter_map(|it| Some((*it, batch_of(it.content)?))).collect();
    uploads.drain(..settled);
    uploads.retain(|it| identity(&it.header).is_none_or(|it| !accepted.contains(&it)));
    batches
}

fn count(header: &BatchHeader) -> i64 {
    i64::from(header.last_offset_delta) + 1
}

/// The producer of a batch, if it is idempotent.
fn producer(header: &BatchHeader) -> Option<(i64, i16)> {
    (header.producer_id.0 >= 0).then_some((header.producer_id.0, header.producer_epoch.0))
}

/// What the copies of an idempotent producer's batch share.
fn identity(it: &BatchHeader) -> Option<[i64; 5]> {
    let (id, epoch) = producer(it)?;
    Some([id, epoch.into(), it.base_sequence.into(), it.last_offset_delta.into(), it.max_timestamp])
}

/// Of the copies of a batch, the last one with the lowest offset was most likely accepted.
fn without_repeats(uploads: Vec<Upload>) -> Vec<Upload> {
    let mut chosen = BTreeMap::new();
    for (at, Upload { header, .. }) in uploads.iter().enumerate() {
        let Some(identity) = identity(header) else { continue };
        let best = chosen.entry(identity).or_insert((header.base_offset, at));
        if header.base_offset <= best.0 {
            *best = (header.base_offset, at);
        }
    }
    let is_chosen =
        |(at, it): &(usize, Upload)| identity(&it.header).is_none_or(|it| chosen[&it].1 == *at);
    uploads.into_iter().enumerate().filter(is_chosen).map(|(_, it)| it).collect()
}

/// The batches of each idempotent producer change places among themselves, until their sequences ascend.
fn in_order_of_producers(uploads: &[Upload]) -> Vec<&Upload> {
    let (mut producers, mut ended) = (BTreeMap::<_, Vec<(i64, usize)>>::new(), Vec::new());
    for (at, Upload { header, .. }) in uploads.iter().enumerate() {
        let Some(producer) = producer(header) else { continue };
        let (own, sequence) =
            (producers.entry(producer).or_default(), i64::from(header.base_sequence));
        let before = own.last().map_or(sequence, |(unwrapped, _)| *unwrapped);
        let step = (sequence - before + SEQUENCES / 2).rem_euclid(SEQUENCES) - SEQUENCES / 2;
        // No retry repeats a sequence or goes back further. Another life of the cluster has given out the id again.
        let recent = &own[own.len().saturating_sub(IN_FLIGHT_MAX)..];
        let is_behind_all =
            recent.len() == IN_FLIGHT_MAX && recent.iter().all(|it| it.0 > before + step);
        if is_behind_all || recent.iter().any(|it| it.0 == before + step) {
            ended.push(std::mem::take(own));
        }
        own.push((before + step, at));
    }
    let mut ordered: Vec<_> = uploads.iter().collect();
    for places in producers.values().chain(&ended) {
        let mut sorted = places.clone();
        sorted.sort_unstable();
        places.iter().zip(sorted).for_each(|((_, place), (_, at))| ordered[*place] = &uploads[at]);
    }
    ordered
}

#[cfg(test)]
mod tests {
    use kalda_model::{ProducerEpoch, ProducerId, Uuid};
    use kalda_records::placeholder::{Keeps, ObjectId};
    use kalda_records::{BatchBuilder, BatchIter, BatchOptions, BatchView, Producer};

    use proptest::prelude::*;

    use super::super::IndexPart;
    use super::super::object::{Expected, ObjectWriter, list};
    use super::*;

    /// The list of an object with one batch of ten records.
    fn upload(
        number: i64,
        (epoch, offset): (i32, i64),
        (base_sequence, time_ms): (i32, i64),
        start: i64,
    ) -> Vec<Listed> {
        let producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence };
        let mut batch = BatchBuilder::new(BatchOptions { producer, ..BatchOptions::default() });
        (0..10).for_each(|_| batch.append(time_ms, None, Some(b"value"), &[]));
        // The later leader has the lower numbers.
        let id = ObjectId { broker: 9 - epoch, epoch: 1, number };
        let (start, offset, leader_epoch) = (Offset(start), Offset(offset), LeaderEpoch(epoch));
        let mut writer = ObjectWriter::new(id, Keeps::Nothing, 0);
        writer
            .add(
                Expected { partition: (Uuid(5), 0), start, offset, leader_epoch },
                &batch.build().unwrap(),
            )
            .unwrap();
        list(id, &writer.finish()).unwrap()
    }

    /// The offset and the sequence of each batch. An upload is the leader epoch, the expected offset, and the
    /// sequence, which is also its timestamp.
    fn log(
        uploads: &[(i32, i64, i32)],
        start: i64,
        tiered: Option<Tiered>,
    ) -> (Vec<(i64, i32)>, i64) {
        let lists = (0..)
            .zip(uploads)
            .flat_map(|(number, it)| upload(number, (it.0, it.1), (it.2, it.2.into()), start));
        let log = Salvaged::of(
            lists.collect::<Vec<_>>().into_iter().rev().collect(),
            Offset::ZERO,
            tiered,
        );
        (
            BatchIter::new(&log.batches)
                .flatten()
                .map(|it| (it.base_offset().0, it.base_sequence()))
                .collect(),
            log.missing,
        )
    }

    #[test]
    fn batches_that_were_sent_again_come_back_once_and_in_order() {
        let whole = (vec![(100, 0), (110, 10)], 0);
        assert_eq!(
            log(&[(0, 110, 10), (0, 100, 0), (0, 110, 10)], 0, None),
            whole,
            "the first upload failed"
        );
        assert_eq!(
            log(&[(0, 100, 0), (0, 110, 10), (0, 120, 0)], 0, None),
            whole,
            "a response was lost"
        );
        assert_eq!(
            log(&[(0, 100, 10), (1, 100, 0), (1, 110, 10)], 0, None),
            whole,
            "the leader changed"
        );
        let last = i32::MAX - 9;
        assert_eq!(
            log(&[(0, 0, last), (0, 10, 0)], 0, None).0,
            [(0, last), (10, 0)],
            "sequences wrap"
        );
    }

    #[test]
    fn deleted_and_tiered_batches_stay_out_and_lost_ones_are_counted() {
        let uploads = [(0, 0, 0), (0, 10, 10), (0, 30, 30)];
        assert_eq!(log(&uploads, 10, None), (vec![(10, 10), (30, 30)], 10));
        let tier = |end, newest_ms| {
            Some(Tiered {
                end: Offset(end),
                newest_ms: WallMs(newest_ms),
                leader_epoch: LeaderEpoch(0),
            })
        };
        assert_eq!(log(&uploads, 10, tier(20, 10)), (vec![(30, 30)], 10));
        assert_eq!(
            log(&uploads, 10, tier(20, 5)),
            (vec![(30, 30)], 10),
            "the tier ends with older timestamps"
        );
    }

    #[test]
    fn an_index_decides_which_batches_count_and_where_they_are() {
        // The second is refused, the fourth is a retry of the third, and the last comes after the index.
        let uploads = [(0, 0), (10, 90), (20, 10), (20, 10), (20, 20)].into_iter().zip(0..);
        let lists = Vec::from_iter(uploads.flat_map(|((offset, sequence), number)| {
            upload(number, (0, offset), (sequence, 0), 0)
        }));
        let (mut parts, mut part) = (Vec::new(), IndexPart::default());
        part.is_complete = true;
        for (at, offset) in [(0, 0), (2, 10)] {
            let mut batch = lists[at].placeholder.to_vec();
            stamp(&mut batch, Offset(offset), LeaderEpoch(0));
            part.add(&BatchView::new(&batch).unwrap());
            parts.push(part.clone());
            part = part.following();
        }
        assert_eq!(Index::of(parts[1..].to_vec()), None);
        let index = Index::of(parts).unwrap();
        let log = |lists: &[Listed]| {
            let log = Salvaged::with_index(
                lists.to_vec(),
                Some(&index),
                |_| false,
                Offset::ZERO,
                &[],
                None,
            );
            let batches = BatchIter::new(&log.batches).flatten();
            (
                Vec::from_iter(batches.map(|it| (it.base_offset().0, it.base_sequence()))),
                log.missing,
            )
        };
        assert_eq!(log(&lists), (vec![(0, 0), (10, 10), (20, 20)], 0));
        assert_eq!(log(&lists[1..]), (vec![(10, 10), (20, 20)], 10), "the first object is lost");
        assert_eq!(log(&lists[..1]), (vec![(0, 0)], 10), "the last ones are lost");
    }

    #[test]
    fn a_conversion_covers_no_upload_of_a_later_epoch() {
        let uploads = [(0, 0, 0), (1, 10, 10), (2, 0, 20), (2, 10, 30)].into_iter().zip(0..);
        let lists = Vec::from_iter(uploads.flat_map(|((epoch, offset, sequence), number)| {
            upload(number, (epoch, offset), (sequence, 0), 0)
        }));
        let log = |keys: &[&str]| {
            let all = Vec::from_iter(keys.iter().map(|key| Conversion::at(key).unwrap()));
            let log =
                Salvaged::with_index(lists.clone(), None, |_| false, Offset::ZERO, &all, None);
            let batches = BatchIter::new(&log.batches).flatten();
            Vec::from_iter(batches.map(|it| (it.base_offset().0, it.base_sequence())))
        };
        assert_eq!(log(&["0/1-20"]), [(0, 20), (10, 30)]);
        assert_eq!(log(&["0/1-20", "0/2-10"]), [(10, 30)], "the second ends below the first");
        assert_eq!(log(&["0/2-20"]), []);
    }

    #[test]
    fn two_producers_with_one_id_keep_their_order() {
        let lists = [(0, 0, 0), (0, 10, 10), (1, 20, 0), (1, 30, 10)]
            .into_iter()
            .zip(0..)
            .flat_map(|((epoch, offset, sequence), number)| {
                upload(number, (epoch, offset), (sequence, offset), 0)
            });
        let log = Salvaged::of(lists.collect(), Offset::ZERO, None);
        assert_eq!(
            Vec::from_iter(BatchIter::new(&log.batches).flatten().map(|it| it.max_timestamp())),
            [0, 10, 20, 30]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

        /// In each round, a producer sends up to five batches from its first unacknowledged one on. Some uploads arrive,
        /// the leader accepts some of those, the producer gets some of the responses, and another broker may lead.
        #[test]
        fn every_accepted_batch_comes_back_once_and_in_order(
            rounds in prop::collection::vec((prop::collection::vec(any::<bool>(), 1..=5), 0..=5i32, 0..=5i32, any::<bool>()), 1..9),
        ) {
            let (mut uploads, mut accepted, mut acknowledged, mut epoch) = (Vec::new(), 0, 0, 0);
            for (arrives, taken, told, is_last_of_leader) in rounds {
                let arrived = (0..).zip(&arrives).filter(|(_, has_arrived)| **has_arrived);
                uploads.extend(arrived.map(|(at, _)| (epoch, i64::from(accepted + at) * 10, (acknowledged + at) * 10)));
                let taken = taken.min(arrives.iter().take_while(|it| **it).count() as i32);
                accepted = accepted.max(acknowledged + taken);
                acknowledged += told.min(taken);
                epoch += i32::from(is_last_of_leader);
            }
            let (log, _) = log(&uploads, 0, None);
            prop_assert!(log.is_sorted_by(|a, b| a.0 + 10 <= b.0 && a.1 < b.1), "{log:?}");
            prop_assert!(log.iter().map(|it| it.1).take(accepted as usize).eq((0..accepted).map(|it| it * 10)), "{log:?}");
        }
    }
}

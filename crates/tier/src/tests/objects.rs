//! From a segment to its objects and back, also with damage.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;

use kalda_records::{BatchBuilder, BatchIter, BatchOptions};
use kalda_storage::{Placed, ReadOptions};
use proptest::prelude::*;

use super::*;

/// A log file with two records in each batch, from offset 100 on.
fn log_of(value_lens: &[usize]) -> (Segment, Vec<u8>) {
    let mut log = Vec::new();
    for (number, len) in (0..).zip(value_lens) {
        let base_offset = Offset(100 + 2 * number);
        let mut batch = BatchBuilder::new(BatchOptions { base_offset, ..BatchOptions::default() });
        (0..2)
            .for_each(|_| batch.append(1000 + number, None, Some(&vec![number as u8; *len]), &[]));
        log.extend_from_slice(&batch.build().unwrap());
    }
    let mut segment = segment(1, 100..100 + 2 * value_lens.len() as i64, &[(0, 100)]);
    segment.size = log.len() as u32;
    (segment, log)
}

/// The stored log, its manifest and all indexes.
fn pack(
    segment: &Segment,
    log: &[u8],
    packing: Packing,
    step: usize,
) -> Result<(Bytes, Manifest, Bytes), Damaged> {
    let mut packer = Packer::new(segment.clone(), packing);
    let mut stored = Vec::new();
    for part in log.chunks(step) {
        stored.extend_from_slice(&packer.add(Bytes::copy_from_slice(part))?);
    }
    let objects = Layout::Plugin(PluginLayout::default()).objects(&name(), segment);
    let state = Ending { epochs: &history(&[(0, 0)]), aborted: &[], snapshot: b"state" };
    let mut others: BTreeMap<_, _> =
        packer.finish(state, &objects, &name(), AUTHOR).into_iter().collect();
    let manifest = Manifest::decode(&others[&objects.manifest().unwrap()], segment).unwrap();
    Ok((stored.into(), manifest, others.remove(&objects.index(IndexKind::Offset)).unwrap()))
}

fn part(bytes: &Bytes, range: Range<u64>) -> Bytes {
    bytes.slice(range.start as usize..range.end as usize)
}

fn select(block: &Block, log: &[u8], from: i64, options: ReadOptions) -> Selected {
    let headers = |part: Range<usize>| {
        let mut next = 0;
        let placed = BatchIter::new(&log[part]).map(|batch| {
            let (header, position) = (batch.unwrap().header(), next);
            next += header.size as u64;
            Placed { position, header }
        });
        Ok::<_, Infallible>(placed.collect())
    };
    block.select(Offset(from), options, headers).unwrap()
}

const ALL: ReadOptions =
    ReadOptions { max_bytes: usize::MAX, upper: Offset(i64::MAX), min_one_batch: true };

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_range_comes_back(
        lens in prop::collection::vec(0..3000usize, 1..20),
        (step, chunk_bytes, compresses) in (1..9000usize, 200..70_000u64, any::<bool>()),
        ends: (u32, u32),
    ) {
        let (segment, log) = log_of(&lens);
        let packing = Packing { chunk_bytes, compresses, skips_compressed: false };
        let (stored, manifest, indexes) = pack(&segment, &log, packing, step).unwrap();
        let [one, other] = [ends.0, ends.1].map(|end| u64::from(end % segment.size));
        let wanted = one.min(other)..one.max(other) + 1;
        let unpacked = manifest.unpack(part(&stored, manifest.stored(&wanted)), &wanted).unwrap();
        prop_assert_eq!(unpacked, part(&log.into(), wanted));
        prop_assert_eq!(part(&indexes, manifest.index(IndexKind::ProducerSnapshot).unwrap()), "state");
    }

    /// The limits hold as in a local read (KAFKA-19795, KAFKA-19462).
    #[test]
    fn a_read_returns_the_longest_run_within_its_limits(
        lens in prop::collection::vec(0..5000usize, 1..40),
        (from, upper, max_bytes, min_one_batch) in (100..180i64, 100..190i64, 0..60_000usize, any::<bool>()),
    ) {
        let (segment, log) = log_of(&lens);
        let block = Block::check(&log, &(segment.start..segment.end), log.len());
        let (mut start, mut len) = (0, 0);
        for batch in BatchIter::new(&log).map(Result::unwrap) {
            let fits = len + batch.size() <= max_bytes || len == 0 && min_one_batch;
            match batch.last_offset().0 {
                last if last < from => start += batch.size(),
                last if last < upper && fits => len += batch.size(),
                _ => break,
            }
        }
        match select(&block, &log, from, ReadOptions { max_bytes, upper: Offset(upper), min_one_batch }) {
            Selected::Batches { bytes, .. } => prop_assert_eq!(bytes, start..start + len),
            Selected::Nothing => prop_assert!(len == 0 && from < segment.end.0),
            other => prop_assert_eq!((other, start), (Selected::Beyond, log.len())),
        }
    }

    /// A reader gets the right bytes or an error, and the leader copies no damage (KAFKA-15401).
    #[test]
    fn a_flipped_bit_is_never_served_or_skipped(
        lens in prop::collection::vec(0..300usize, 1..12),
        (at, bit) in (any::<usize>(), 0..8),
    ) {
        let (segment, whole) = log_of(&lens);
        let (mut log, at) = (whole.clone(), at % whole.len());
        log[at] ^= 1_u8 << bit;
        let ends: Vec<usize> = BatchIter::new(&whole).scan(0, |end, batch| {
            *end += batch.unwrap().size();
            Some(*end)
        }).collect();
        let hit = ends.partition_point(|end| *end <= at);
        let begin = |batch: usize| batch.checked_sub(1).map_or(0, |before| ends[before]);
        // Nothing protects the leader epoch, in Kafka's format as on a disk.
        prop_assume!(!(12..16).contains(&(at - begin(hit))));
        prop_assert!(pack(&segment, &log, Packing::default(), 100).is_err());
        let block = Block::check(&log, &(segment.start..segment.end), log.len());
        for batch in 0..lens.len() {
            match select(&block, &log, 100 + 2 * batch as i64, ALL) {
                Selected::Batches { bytes, .. } => {
                    prop_assert!(bytes.start == begin(batch) && !bytes.contains(&at), "{batch}: {bytes:?}");
                }
                other => prop_assert!(other == Selected::Damaged && batch + 1 >= hit, "{batch}: {other:?}"),
            }
        }
    }

    #[test]
    fn no_manifest_or_index_panics(text in "[{}\":,0-9a-z]{0,60}", bytes: Vec<u8>, timestamp: i64) {
        let (segment, _) = log_of(&[1]);
        prop_assert!(Manifest::decode(text.as_bytes(), &segment).is_err());
        prop_assert!(Outline::new(&segment, &bytes).place(0).is_some());
        prop_assert!(offset_before_timestamp(&segment, &bytes, timestamp) < segment.end);
        let _either = aborted_entries(&segment, &bytes);
        let _checked = Block::check(&bytes, &(segment.start..segment.end), usize::MAX);
    }
}

#[test]
fn blocks_begin_at_batches_with_or_without_an_index_15511() {
    let (segment, log) = log_of(&[400_000; 45]);
    let (_, manifest, indexes) = pack(&segment, &log, Packing::default(), 1 << 20).unwrap();
    let index = part(&indexes, manifest.index(IndexKind::Offset).unwrap());
    for (index, requests) in [(&index[..], 5), (&[0xff; 80], 3)] {
        let mut outline = Outline::new(&segment, index);
        let (mut position, mut next, mut count) = (0, segment.start, 0);
        while let Some(BlockRange { bytes, limit }) = outline.place(position) {
            let bytes = &log[bytes.start as usize..bytes.end as usize];
            let block =
                Block::check(bytes, &(segment.start..segment.end), (limit - position) as usize);
            assert_eq!(block.start(), Some(next));
            assert_eq!(outline.position_of(next.plus(1)), position);
            (position, next, count) =
                (position + block.len as u64, block.end().unwrap(), count + 1);
            outline.learn(position, next);
        }
        assert_eq!((next, count), (segment.end, requests));
    }
    let times = part(&indexes, manifest.index(IndexKind::Timestamp).unwrap());
    assert_eq!(offset_before_timestamp(&segment, &times, 1010), Offset(119));
}

#[test]
fn the_keys_in_a_record_outlast_a_new_prefix() {
    let custom_fields =
        vec![CustomField::RemoteSize, CustomField::ObjectPrefix, CustomField::ObjectKey];
    let old = Layout::Plugin(PluginLayout { prefix: "old/".to_owned(), custom_fields });
    let mut segment = segment(1, 100..200, &[(0, 100)]);
    let key = old.objects(&name(), &segment).log();
    assert_eq!(key, format!("old/t-{}/0/00000000000000000100-{}.log", KEY.0, segment.id));
    segment.set_custom(old.custom(&name(), &segment, 300).as_ref());
    assert_eq!(Layout::Plugin(PluginLayout::default()).objects(&name(), &segment).log(), key);
}

#[test]
fn a_key_names_its_segment_and_no_other_prefix() {
    let plugin =
        |prefix: &str| Layout::Plugin(PluginLayout { prefix: prefix.into(), ..Default::default() });
    let partition =
        TopicIdPartition { name: "a.b-1".to_owned(), id: Uuid(u128::MAX / 3), partition: 4 };
    let one = segment(0xfb_efbe << 104, 70..80, &[(0, 70)]);
    for layout in [plugin(""), plugin("eu/x-"), Layout::Files] {
        let objects = layout.objects(&partition, &one);
        let named = Named { partition: partition.clone(), start: one.start, id: one.id, objects };
        assert!(named.objects.all().iter().all(|key| layout.named(key).as_ref() == Some(&named)));
        assert_eq!(layout.named(&format!("other/{}", named.objects.log())), None);
        assert_eq!(layout.named(&format!("{}.bak", named.objects.log())), None);
    }
}

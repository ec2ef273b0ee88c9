//! Wrong numbers in what the store and `__remote_log_metadata` say. No checksum covers a manifest or a mark.

use kalda_extensions::state::life::Life;
use kalda_records::{BatchBuilder, BatchOptions, crc32c};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;

const LINEAGE: Lineage<'static> =
    Lineage { epochs: &[(LeaderEpoch(0), Offset(0))], log_start: Offset(0), log_end: Offset(500) };

/// The text of a manifest for 200 bytes in two compressed chunks, and what its key says.
fn manifest(packed_ends: [u64; 2]) -> (String, Named) {
    let segment = segment(1, 100..120, &[(0, 100), (2, 110)]);
    let (packed_ends, indexes) = (Some(packed_ends.into()), [(); 5].map(|()| Some(0..8)));
    let text = Manifest { size: 200, chunk_bytes: 100, packed_ends, indexes }.encode(
        &name(),
        &segment,
        AUTHOR,
    );
    let layout = Layout::Plugin(PluginLayout::default());
    let named = layout.named(&layout.objects(&name(), &segment).log()).unwrap();
    (String::from_utf8(text.into()).unwrap(), named)
}

/// Otherwise a leader would delete local records that the store lacks.
fn assert_within_segments(tier: &PartitionTier) {
    for piece in tier.pieces(LINEAGE) {
        assert!(piece.segment.start <= piece.offsets.start, "{piece:?}");
        assert!(piece.offsets.end <= piece.segment.end, "{piece:?}");
    }
}

#[test]
fn a_leader_epoch_beyond_a_segment_does_not_extend_it() {
    let catalog = finished(&[segment(1, 100..120, &[(0, 100), (2, 910)])]);
    assert_eq!(catalog.of(KEY).tiered_end(LINEAGE, Offset(100)), Some(Offset(120)));
}

#[test]
fn a_chunk_is_not_much_larger_than_its_content() {
    let read = |(text, named): (String, Named)| Manifest::segment(text.as_bytes(), &named);
    assert!(read(manifest([120, 240])).is_ok());
    assert!(read(manifest([120, 100 << 20])).is_err());
}

#[test]
fn a_batch_that_ends_before_it_begins_is_damaged() {
    let mut batch =
        BatchBuilder::new(BatchOptions { base_offset: Offset(121), ..BatchOptions::default() });
    batch.append(1, None, None, &[]);
    let mut batch = batch.build().unwrap().to_vec();
    batch[23..27].copy_from_slice(&(-5_i32).to_be_bytes());
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    let segment = segment(1, 100..120, &[(0, 100)]);
    assert_eq!(Block::check(&batch, &(segment.start..segment.end), batch.len()).start(), None);
    assert!(Packer::new(segment, Packing::default()).add(batch.into()).is_err());
}

#[test]
fn a_segment_leaves_room_for_the_sums_of_its_indexes() {
    let RemoteLogRecord::Segment(record) = segment(1, 0..1, &[(0, 0)]).started(&name(), AUTHOR)
    else {
        unreachable!("it begins the attempt");
    };
    let at = |start_offset| {
        Segment::of_record(&RemoteLogSegmentMetadataRecord {
            start_offset,
            end_offset: start_offset,
            ..record.clone()
        })
    };
    assert!(at(1 << 62).is_some() && at(i64::MAX - 1).is_none());
}

#[test]
fn any_number_in_a_manifest_is_refused_or_harmless() {
    let (text, named) = manifest([50, 90]);
    let read = |text: String| {
        let (segment, written_ms) = Manifest::segment(text.as_bytes(), &named).ok()?;
        let (manifest, wanted) =
            (Manifest::decode(text.as_bytes(), &segment).unwrap(), 0..segment.size.into());
        assert_eq!(manifest.stored(&wanted), 0..90);
        assert!(manifest.unpack(vec![0; 90].into(), &wanted).is_err());
        Some(PartitionTier::of_found(vec![(segment, written_ms)]))
    };
    assert!(with_extremes(&text).filter_map(read).inspect(assert_within_segments).count() > 50);
}

#[test]
fn a_claim_replaces_any_mark() {
    let mut life = Life::new("a".to_owned(), false);
    life.begin_term(10, 1);
    life.offset = 20;
    let own = Claimant { cluster_id: "c", life: Some(&life) };
    let text = serde_json::to_string(&Mark::new("m".to_owned(), own)).unwrap();
    let marks =
        Vec::from_iter(with_extremes(&text).flat_map(|it| serde_json::from_str::<Mark>(&it)));
    assert!(marks.iter().any(|mark| mark.objection(own).is_some()));
    for mark in marks {
        let claimed = mark.clone().claimed(own);
        assert!(claimed.objection(own).is_none() && claimed.tenure() != mark.tenure());
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::with_cases(1000) })]

    #[test]
    fn a_changed_record_stands_only_for_its_own_offsets(
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let segment = segment(1, 100..120, &[(0, 100), (2, 110)]);
        let mut value = segment.started(&name(), AUTHOR).encode_value().unwrap().to_vec();
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut value) = *byte);
        let mut catalog = Catalog::default();
        RemoteLogRecord::decode_value(value.into()).into_iter().for_each(|it| catalog.replay(it));
        update(&mut catalog, &segment, State::CopyFinished);
        assert_within_segments(catalog.of(KEY));
    }
}

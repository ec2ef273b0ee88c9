//! What a broker reads about tiered topics: manifests with their lists of chunks, the records of
//! `__remote_log_metadata`, indexes and blocks, marks, descriptions and keys. The first byte chooses among them.
#![no_main]

mod batches;
mod mutation;

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use kalda_extensions::state::life::Life;
use kalda_model::{BrokerId, LeaderEpoch, Offset, Uuid, WallMs};
use kalda_protocol::stored::remote_log::{
    RemoteLogRecord, RemoteLogSegmentId, RemoteLogSegmentMetadataRecord, SegmentLeaderEpoch,
    TopicIdPartition,
};
use kalda_records::compression::{compress, decompress};
use kalda_records::{BatchIter, Compression};
use kalda_storage::{AbortedTxn, Placed, ReadOptions};
use kalda_tier::{
    Author, Block, Catalog, Claimant, CustomField, Description, Ending, IndexKind, Layout, Lineage,
    Local, Manifest, Mark, Outline, Packer, Packing, PartitionTier, PluginLayout, Retention,
    Segment, Selected, State, aborted_entries, offset_before_timestamp,
};
use serde_json::Value;

const AUTHOR: Author = Author { broker: BrokerId(1), now_ms: WallMs(50) };
const LINEAGE: Lineage<'static> = Lineage {
    epochs: &[(LeaderEpoch(0), Offset(0)), (LeaderEpoch(2), Offset(106))],
    log_start: Offset(0),
    log_end: Offset(500),
};
/// Stands for the list of chunks in a manifest. The list is a part of its own, so that it is not compressed.
const CHUNKS: &str = "CHUNKS";

mutation::start_from!(samples);

fn layout() -> Layout {
    let custom_fields = vec![CustomField::RemoteSize, CustomField::ObjectKey];
    Layout::Plugin(PluginLayout { prefix: "p/".to_owned(), custom_fields })
}

fn name() -> TopicIdPartition {
    TopicIdPartition { name: "t".to_owned(), id: Uuid(7), partition: 0 }
}

fn life() -> Life {
    let mut life = Life::new("a".to_owned(), false);
    life.begin_term(10, 1);
    life.begin_term(20, 2);
    life.offset = 30;
    life
}

fn segment(record: &[u8]) -> Option<Segment> {
    let mut catalog = Catalog::default();
    catalog.replay(RemoteLogRecord::decode_value(Bytes::copy_from_slice(record)).ok()?);
    catalog.of(catalog.partitions().next()?).segments().next().cloned()
}

fn samples() -> Vec<Vec<u8>> {
    let plain = batches::samples(100);
    let (log, epoch) =
        (plain.concat(), |leader_epoch, offset| SegmentLeaderEpoch { leader_epoch, offset });
    let started = RemoteLogRecord::Segment(RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: RemoteLogSegmentId { topic_id_partition: name(), id: Uuid(9) },
        start_offset: 100,
        end_offset: 106,
        segment_leader_epochs: vec![epoch(0, 100), epoch(2, 106)],
        segment_size_in_bytes: log.len() as i32,
        ..RemoteLogSegmentMetadataRecord::default()
    });
    let started = started.encode_value().unwrap();
    let mut segment = segment(&started).unwrap();
    segment.set_custom(layout().custom(&name(), &segment, 300).as_ref());
    let objects = layout().objects(&name(), &segment);
    let (key, mut samples) = (objects.manifest().unwrap(), Vec::new());
    for compresses in [false, true] {
        let packing = Packing { chunk_bytes: 100, compresses, skips_compressed: false };
        let mut packer = Packer::new(segment.clone(), packing);
        let stored = packer.add(log.clone().into()).unwrap();
        let ending = Ending { epochs: LINEAGE.epochs, aborted: &[], snapshot: b"" };
        let (_, text) = packer.finish(ending, &objects, &name(), AUTHOR).pop().unwrap();
        let mut json: Value = serde_json::from_slice(&text).unwrap();
        let list = std::mem::replace(&mut json["chunkIndex"]["transformedChunks"], CHUNKS.into());
        let list = list.as_str().map(|it| BASE64.decode(it).unwrap());
        let list = list.map(|it| decompress(Compression::Zstd, &it, 1000).unwrap());
        let (json, list) = (json.to_string(), list.unwrap_or_default());
        samples.push(mutation::join(0, &[key.as_bytes(), json.as_bytes(), &list, &stored]));
    }
    let mut records = vec![started.clone()];
    for state in [State::CopyFinished, State::DeleteStarted, State::DeleteFinished] {
        records.push(segment.update(&name(), state, AUTHOR).encode_value().unwrap());
        samples.push(mutation::join(1, &records));
    }
    let aborted = [0, 7, 100, 106, 107].map(i64::to_be_bytes).concat();
    assert!(AbortedTxn::decode(aborted[6..].try_into().unwrap()).is_some());
    for index in
        [&[0, 0, 0, 5, 0, 0, 0, 150][..], &[0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 2], &aborted[6..]]
    {
        samples.push(mutation::join(2, &[&started, index, &plain[0], &plain[1], &plain[2]]));
    }
    let mark = Mark::new("m".to_owned(), Claimant { cluster_id: "c", life: Some(&life()) });
    let description = r#"{"name":"t","cluster_id":"c","partitions":2,"replicas":1,"settings":{"diskless.enable":"true"},"inherited":{}}"#;
    let file = Layout::Files.objects(&name(), &segment).log();
    let texts = [&serde_json::to_string(&mark).unwrap(), description, &key, &file];
    samples.extend(texts.map(|text| mutation::join(3, &[text])));
    samples
}

/// A segment stands for no offset outside of itself. Otherwise a leader would delete local records that the store lacks.
fn check_tier(tier: &PartitionTier) {
    for segment in tier.segments() {
        let end = segment.epochs().fold(segment.start, |next, (_, offsets)| {
            assert!(offsets.start == next && next <= offsets.end, "{segment:?}");
            offsets.end
        });
        assert_eq!(end, segment.end);
        let _any = (layout().objects(&name(), segment).all(), segment.has_waited(5, WallMs(9)));
    }
    let mut next = LINEAGE.log_start;
    for piece in tier.pieces(LINEAGE) {
        assert!(next.max(piece.segment.start) <= piece.offsets.start);
        assert!(
            piece.offsets.end <= piece.segment.end && piece.size() <= piece.segment.size.into()
        );
        assert!(tier.find(LINEAGE, piece.offsets.start).is_some());
        next = piece.offsets.end;
    }
    let local = Local { start: Offset(103), high_watermark: Offset(400), untiered_bytes: 5 };
    let start = tier.plan_start(LINEAGE, local, Retention { ms: 1, bytes: 1 }, WallMs(99));
    assert!(start <= local.start.max(next).min(local.high_watermark));
    assert!(tier.gap(LINEAGE, local.start).is_none_or(|gap| !gap.is_empty()));
}

fn manifest(key: &[u8], text: &[u8], chunks: &[u8], object: &[u8]) -> Option<()> {
    let mut list = Vec::new();
    compress(Compression::Zstd, Some(1), chunks, &mut list).unwrap();
    let text = str::from_utf8(text).ok()?.replacen(CHUNKS, &BASE64.encode(list), 1);
    let named = layout().named(str::from_utf8(key).ok()?)?;
    let (segment, written_ms) = Manifest::segment(text.as_bytes(), &named).ok()?;
    let manifest = Manifest::decode(text.as_bytes(), &segment).expect("it describes its segment");
    check_tier(&PartitionTier::of_found(vec![(segment.clone(), written_ms)]));
    assert!(IndexKind::ALL.iter().flat_map(|it| manifest.index(*it)).all(|it| it.start <= it.end));
    let (first, size) = (Outline::new(&segment, &[]).place(0)?.bytes, u64::from(segment.size));
    // The broker charges these bytes to the quota of all readers before it asks the store.
    assert!(manifest.stored(&(0..size)).end <= 1026 * size);
    for wanted in [first, size / 2..size / 2 + 1, size - 1..size] {
        let Range { start, end } = manifest.stored(&wanted);
        assert!(start < end);
        let Some(stored) = object.get(start as usize..end as usize) else { continue };
        let plain = manifest.unpack(Bytes::copy_from_slice(stored), &wanted);
        assert!(plain.ok().is_none_or(|it| it.len() as u64 == wanted.end - wanted.start));
    }
    Some(())
}

fn records(values: &[&[u8]]) {
    let mut catalog = Catalog::default();
    for value in values {
        let Ok(record) = RemoteLogRecord::decode_value(Bytes::copy_from_slice(value)) else {
            continue;
        };
        let written = record.encode_value().expect("a decoded record encodes");
        assert_eq!(RemoteLogRecord::decode_value(written).as_ref(), Ok(&record));
        catalog.replay(record.clone());
        let once = format!("{catalog:?}");
        catalog.replay(record);
        assert_eq!(format!("{catalog:?}"), once, "a repeated record changes nothing");
    }
    catalog.partitions().for_each(|key| check_tier(catalog.of(key)));
}

fn indexes(segment: &Segment, index: &[u8]) {
    let (outline, offsets) = (Outline::new(segment, index), segment.start..segment.end);
    for offset in [segment.start, segment.end.plus(-1)] {
        let place = outline.place(outline.position_of(offset));
        assert_eq!(place.is_some(), segment.size > 0);
        assert!(place.is_none_or(|it| !it.bytes.is_empty() && it.limit <= segment.size.into()));
    }
    assert!(offsets.contains(&offset_before_timestamp(segment, index, 8)));
    let aborted = aborted_entries(segment, index).unwrap_or_default();
    assert!(aborted.iter().all(|txn| offsets.contains(&txn.last_offset)));
}

/// A reader gets only intact batches of the segment, in order.
fn block(segment: &Segment, log: &[u8]) {
    let block = Block::check(log, &(segment.start..segment.end), log.len() + 100);
    let headers = |part: Range<usize>| {
        let placed = BatchIter::new(&log[part]).scan(0, |next, batch| {
            let (header, position) = (batch.expect("a stretch has whole batches").header(), *next);
            *next += header.size as u64;
            Some(Placed { position, header })
        });
        Ok::<_, ()>(placed.collect())
    };
    for (delta, max_bytes) in [(0, usize::MAX), (4, 250), (6, 1)] {
        let from = Offset(segment.start.0.saturating_add(delta));
        let options = ReadOptions { max_bytes, upper: Offset(i64::MAX), min_one_batch: true };
        let Ok(Selected::Batches { bytes, offsets }) = block.select(from, options, headers) else {
            continue;
        };
        let end =
            BatchIter::new(&log[bytes]).map(Result::unwrap).fold(offsets.start, |next, it| {
                assert!(it.is_intact() && next <= it.base_offset());
                assert!(it.next_offset() > it.base_offset().max(from));
                it.next_offset()
            });
        assert!(segment.start <= offsets.start && end == offsets.end && end <= segment.end);
    }
}

fn small_object(text: &str) {
    if let Ok(mark) = serde_json::from_str::<Mark>(text) {
        assert_eq!(
            serde_json::from_str::<Mark>(&serde_json::to_string(&mark).unwrap()).unwrap(),
            mark
        );
        let life = life();
        let own = Claimant { cluster_id: "c", life: Some(&life) };
        let _any = (mark.objection(own), mark.lacks_term_of(own), mark.clone().renewed(own));
        let claimed = mark.clone().claimed(own);
        assert!(claimed.objection(own).is_none() && claimed.tenure() != mark.tenure());
        assert!(claimed.objection(Claimant { cluster_id: "d", life: None }).is_some());
    }
    if let Ok(description) = serde_json::from_str::<Description>(text) {
        let written = serde_json::to_string(&description).unwrap();
        assert_eq!(serde_json::from_str::<Description>(&written).unwrap(), description);
    }
    for layout in [layout(), Layout::Files] {
        assert!(layout.named(text).is_none_or(|it| it.objects.all().iter().any(|key| key == text)));
        let _any = layout.described_at(text);
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else { return };
    match (choice % 4, &mutation::split(rest)[..]) {
        (0, [key, text, chunks, object]) => drop(manifest(key, text, chunks, object)),
        (1, values) => records(&values[..values.len().min(16)]),
        (2, [record, index, plain @ ..]) => {
            let Some(segment) = segment(record) else { return };
            indexes(&segment, index);
            block(&segment, &Vec::from_iter(plain.iter().flat_map(|it| batches::repair(it))));
            block(&segment, &plain.concat());
        }
        _ => small_object(&String::from_utf8_lossy(rest)),
    }
});

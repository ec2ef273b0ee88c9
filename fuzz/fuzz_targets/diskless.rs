//! What a broker reads about diskless topics: the lists and batches in objects, the inventory, the reports of other
//! brokers, and keys. The first byte chooses among them.
#![no_main]

mod batches;
mod mutation;

use kalda_model::{LeaderEpoch, Offset, Uuid, WallMs};
use kalda_records::placeholder::{Keeps, ObjectId};
use kalda_records::{BatchIter, BatchView, crc32c};
use kalda_storage::ObjectSet;
use kalda_tier::diskless::{
    Expected, Inventory, Keys, LISTED_FROM, LogState, ObjectReport, ObjectWriter, Round, Salvaged,
    Tiered, Writer, joined, list, restore,
};

const ID: ObjectId = ObjectId { broker: 1, epoch: 10, number: LISTED_FROM };
const OWNER_LEN: usize = 20;
/// What an entry of a list has before its placeholder.
const FIELDS_LEN: usize = OWNER_LEN + 8;
const DELAY_MS: i64 = 1000;
/// The sweeper believes another broker how many objects it has written, and notes each of them.
const WRITTEN_MAX: u64 = 10_000;

mutation::start_from!(samples);

/// A broker that has written `count` objects, and needs the last one.
fn report(count: i64) -> ObjectReport {
    let mut objects = ObjectSet::default();
    objects.insert(ObjectId { number: ID.number + count - 1, ..ID });
    let log = LogState {
        topic: "t".to_owned(),
        topic_id: "id".to_owned(),
        has_placeholders: true,
        high_watermark: count,
        end: count,
        epochs: vec![(0, 0)],
        partition: 0,
    };
    let writer = Writer { broker: 1, epoch: 10, first: ID.number, settled: ID.number + count };
    ObjectReport { writer, assignment: 7, objects, logs: vec![log], ..ObjectReport::default() }
}

fn samples() -> Vec<Vec<u8>> {
    let mut samples = Vec::new();
    for keeps in [Keeps::Nothing, Keeps::Keys] {
        let (mut writer, mut parts) = (ObjectWriter::new(ID, keeps, 0), Vec::new());
        for batch in &batches::samples(100)[..2] {
            let (start, offset) = (Offset(100), BatchView::new(batch).unwrap().base_offset());
            let at =
                Expected { partition: (Uuid(7), 0), start, offset, leader_epoch: LeaderEpoch(0) };
            let mut placeholder = writer.add(at, batch).unwrap().0;
            placeholder.stamp(offset, LeaderEpoch(0));
            let fields = [&Uuid(7).to_bytes()[..], &[0; 4], &start.0.to_be_bytes()].concat();
            parts.extend([[fields, plain(&placeholder.to_bytes())].concat(), batch.clone()]);
        }
        samples.extend([mutation::join(0, &parts), mutation::join(1, &[writer.finish()])]);
    }
    let mut inventory = Inventory::new("m/0".to_owned());
    sweep(&mut inventory, report(3), 0);
    samples.push(mutation::join(2, &[serde_json::to_vec(&inventory).unwrap()]));
    samples.push(mutation::join(3, &[serde_json::to_vec(&report(3)).unwrap()]));
    samples.push(mutation::join(4, &[Keys::new("p/", "c").object(ID)]));
    samples
}

/// The batch as [`batches::repair`] takes it.
fn plain(batch: &[u8]) -> Vec<u8> {
    let view = BatchView::new(batch).unwrap();
    let payload = match view.compression().unwrap() {
        kalda_records::Compression::None => view.payload().to_vec(),
        codec => kalda_records::compression::decompress(codec, view.payload(), 10_000).unwrap(),
    };
    [&batch[..kalda_records::BATCH_OVERHEAD], &payload].concat()
}

/// The parts are entries of the list, each followed by its stored batch.
fn object(parts: &[&[u8]]) {
    let pairs = parts.as_chunks::<2>().0.iter().filter(|[entry, _]| entry.len() > FIELDS_LEN);
    let (mut tail, mut stored) = (Vec::new(), Vec::new());
    for [entry, batch] in pairs {
        tail.extend([&entry[..FIELDS_LEN], &batches::repair(&entry[FIELDS_LEN..])].concat());
        stored.push([&entry[..OWNER_LEN], &batches::repair(batch)].concat());
    }
    tail.extend([tail.len() as u32, crc32c(&tail)].map(u32::to_be_bytes).concat());
    let Some(listed) = list(ID, &tail) else { return };
    for (entry, stored) in listed.iter().zip(&stored) {
        let (placeholder, mut out) = (BatchView::new(&entry.placeholder).unwrap(), Vec::new());
        if restore(entry.partition, &placeholder, stored, &mut out).is_ok() {
            let batch = BatchView::new(&out).expect("a consumer gets a whole batch");
            assert!(batch.is_intact() && batch.size() == out.len());
            assert_eq!(batch.base_offset(), placeholder.base_offset());
            assert_eq!(batch.next_offset(), placeholder.next_offset());
        }
    }
    let requested: u64 =
        joined(listed.iter().map(|it| it.reference)).iter().map(|(_, it)| it.end - it.start).sum();
    assert_eq!(requested, listed.iter().map(|it| u64::from(it.reference.len)).sum::<u64>());
    let tiered = Tiered { end: Offset(103), newest_ms: WallMs(6), leader_epoch: LeaderEpoch(1) };
    for tiered in [None, Some(tiered)] {
        let log = Salvaged::of(listed.clone(), Offset::ZERO, tiered);
        let mut last = (tiered.map_or(Offset::ZERO, |it| it.end), LeaderEpoch(i32::MIN));
        for batch in BatchIter::new(&log.batches).map(Result::unwrap) {
            assert!(batch.is_intact() && batch.base_offset() >= last.0);
            assert!(batch.leader_epoch() >= last.1);
            last = (batch.next_offset(), batch.leader_epoch());
        }
        assert!(log.missing >= 0 && log.offsets.is_none_or(|(_, end)| end == last.0));
    }
}

/// Whatever the inventory says, no object goes that a log needs.
fn sweep(inventory: &mut Inventory, report: ObjectReport, now_ms: i64) {
    let round = Round::of(vec![Some(report.clone())], 7, 100);
    let _any = (inventory.unreported(&round), inventory.waiting(), round.is_of_running(ID));
    let due = inventory.on_round(&round, |_| true, (WallMs(now_ms), DELAY_MS));
    assert!(due.iter().all(|id| !report.objects.contains(id) && !report.set_aside.contains(id)));
    inventory.on_deleted(&due);
    let emptied = inventory.take_empty_shelf(&round);
    assert!(
        emptied.is_none_or(|shelf| report
            .objects
            .iter()
            .all(|id| kalda_storage::Shelf::of(id) != shelf))
    );
    let written = serde_json::to_vec(inventory).unwrap();
    assert_eq!(serde_json::from_slice::<Inventory>(&written).unwrap(), *inventory);
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else { return };
    match choice % 5 {
        0 => object(&mutation::split(rest)),
        1 => assert!(list(ID, rest).iter().flatten().all(|it| it.reference.object == ID)),
        2 => {
            let Ok(mut inventory) = serde_json::from_slice(rest) else { return };
            [5, 6]
                .into_iter()
                .for_each(|count| sweep(&mut inventory, report(count), count * DELAY_MS));
        }
        3 => {
            let Ok(report) = serde_json::from_slice::<ObjectReport>(rest) else { return };
            if report.writer.settled.abs_diff(report.writer.first) <= WRITTEN_MAX {
                let mut inventory = Inventory::default();
                [0, DELAY_MS].into_iter().for_each(|ms| sweep(&mut inventory, report.clone(), ms));
            }
        }
        _ => {
            let (keys, key) = (Keys::new("p/", "c"), String::from_utf8_lossy(rest));
            assert!(keys.object_at(&key).is_none_or(|id| keys.object(id) == key));
            assert!(keys.shelf_at(&key).is_none_or(|shelf| keys.shelf(shelf) == key));
        }
    }
});

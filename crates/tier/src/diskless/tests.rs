//! The decisions about diskless topics.

use bytes::Bytes;
use kalda_model::{LeaderEpoch, MonotonicMs, Offset, Uuid, WallMs};
use kalda_records::placeholder::{Keeps, ObjectId, Reference};
use kalda_records::{BatchBuilder, BatchOptions, BatchView};
use kalda_storage::{ObjectSet, Shelf};
use proptest::prelude::*;

use super::*;
use crate::Cached;

fn id(broker: i32, epoch: i64, number: i64) -> ObjectId {
    ObjectId { broker, epoch, number }
}

const DAY: i64 = 86_400_000;

fn set(numbers: &[i64]) -> ObjectSet {
    let mut objects = ObjectSet::default();
    numbers.iter().for_each(|number| objects.insert(id(1, 10, *number)));
    objects
}

/// The process with `epoch` has written five objects. Its log ends at `end`, and has one leader epoch.
fn report(epoch: i64, used: &[i64], (leader_epoch, end): (i32, i64)) -> ObjectReport {
    let log = LogState {
        topic: "t".into(),
        topic_id: "id".into(),
        has_placeholders: end > 0,
        high_watermark: end,
        end,
        epochs: vec![(leader_epoch, 0)],
        partition: 0,
    };
    let writer = Writer { broker: 1, epoch, first: 0, settled: if epoch == 10 { 5 } else { 0 } };
    ObjectReport {
        writer,
        assignment: 7,
        objects: set(used),
        logs: vec![log],
        ..ObjectReport::default()
    }
}

/// The numbers of the objects that are deleted. The inventory goes through its text.
fn sweep(inventory: &mut Inventory, reports: &[Option<ObjectReport>], now_ms: i64) -> Vec<i64> {
    let due =
        inventory.on_round(&Round::of(reports.to_vec(), 7, 100), |_| true, (WallMs(now_ms), DAY));
    inventory.on_deleted(&due);
    *inventory = serde_json::from_str(&serde_json::to_string(inventory).unwrap()).unwrap();
    due.iter().map(|id| id.number).collect()
}

#[test]
fn an_unused_object_waits_for_the_delay_and_for_every_broker() {
    let mut inventory = Inventory::default();
    let own = |used| Some(report(10, used, (0, 5)));
    assert_eq!(sweep(&mut inventory, &[own(&[3, 4])], 0), [0; 0]);
    assert_eq!((sweep(&mut inventory, &[own(&[3, 4])], DAY - 1), inventory.waiting()), (vec![], 3));
    assert_eq!(sweep(&mut inventory, &[own(&[3, 4]), None], DAY), [0; 0]);
    let moved = ObjectReport { assignment: 8, ..report(10, &[4], (0, 5)) };
    assert_eq!(sweep(&mut inventory, &[Some(moved)], DAY), [0; 0], "a replica may have moved");
    assert_eq!(sweep(&mut inventory, &[own(&[2, 4])], DAY), [0, 1], "2 is needed again");
    let stray = ObjectReport { set_aside: set(&[2]), ..report(20, &[], (0, 5)) };
    assert_eq!(sweep(&mut inventory, &[Some(stray.clone())], 2 * DAY), [3]);
    assert_eq!(sweep(&mut inventory, &[Some(stray)], 9 * DAY), [4]);
}

#[test]
fn a_log_that_is_empty_cut_or_filled_again_frees_nothing() {
    for log in [(1, 0), (0, 3), (1, 50)] {
        let mut inventory = Inventory::default();
        sweep(&mut inventory, &[Some(report(10, &[0, 1, 2, 3, 4], (0, 5)))], 0);
        for day in 1..4 {
            assert_eq!(sweep(&mut inventory, &[Some(report(20, &[], log))], day * DAY), [0; 0]);
            assert_eq!(inventory.lost().map(|it| it.end).collect::<Vec<_>>(), [5], "{log:?}");
        }
        let back = [Some(report(30, &[2, 3, 4], (0, 5)))];
        sweep(&mut inventory, &back, 4 * DAY);
        assert_eq!(sweep(&mut inventory, &back, 5 * DAY), [0, 1]);
    }
}

#[test]
fn objects_that_no_round_has_seen_stay() {
    let mut inventory = Inventory::default();
    for day in 0..3 {
        assert_eq!(sweep(&mut inventory, &[Some(report(20, &[], (1, 0)))], day * DAY), [0; 0]);
    }
}

#[test]
fn a_topic_and_a_shelf_are_forgotten_with_their_last_object() {
    let mut inventory = Inventory::default();
    sweep(&mut inventory, &[Some(report(10, &[0], (0, 5)))], 0);
    let mut converted = report(20, &[], (0, 5));
    converted.logs[0].has_placeholders = false;
    let (reports, shelf) = (vec![Some(converted)], Shelf::of(id(1, 10, 0)));
    let round = Round::of(reports.clone(), 7, 100);
    sweep(&mut inventory, &reports, DAY);
    assert_eq!((inventory.take_empty_shelf(&round), inventory.topics().count()), (None, 1));
    assert_eq!(sweep(&mut inventory, &reports, 2 * DAY), [0]);
    assert_eq!(inventory.take_empty_shelf(&round), Some(shelf));
    assert!(inventory.is_empty(), "{inventory:?}");
}

#[test]
fn a_wrong_count_in_the_inventory_adds_no_objects() {
    let (mut inventory, reports) = (Inventory::default(), [Some(report(10, &[4], (0, 5)))]);
    sweep(&mut inventory, &reports, 0);
    let text =
        serde_json::to_string(&inventory).unwrap().replace(r#""settled":5"#, r#""settled":-9"#);
    let mut inventory: Inventory = serde_json::from_str(&text).unwrap();
    sweep(&mut inventory, &reports, 1);
    assert!(!inventory.has(id(1, 10, -1)));
}

#[test]
fn no_number_in_the_inventory_frees_a_used_object() {
    let (mut inventory, reports) = (Inventory::default(), [Some(report(10, &[4], (0, 5)))]);
    sweep(&mut inventory, &reports, 0);
    let text = serde_json::to_string(&inventory).unwrap();
    let changed = crate::tests::with_extremes(&text).flat_map(|it| serde_json::from_str(&it));
    let deleted = Vec::from_iter(changed.flat_map(|mut it| sweep(&mut it, &reports, DAY)));
    assert!(deleted.contains(&3) && !deleted.contains(&4));
}

#[test]
fn the_last_number_of_a_writer_is_running() {
    let writer = Writer { broker: 1, epoch: 10, first: i64::MAX - 1, settled: i64::MAX - 1 };
    let round = Round::of(vec![Some(ObjectReport { writer, ..ObjectReport::default() })], 0, 100);
    assert!(round.is_of_running(id(1, 10, i64::MAX - 1)));
}

#[test]
fn only_own_keys_are_recognised() {
    let (keys, object) = (Keys::new("eu/", "a-b"), id(1, 10, 4097));
    let shelf = Shelf::of(object);
    assert_eq!(keys.object(object), "eu/diskless/a-b/1_10_4096/4097.batches");
    assert_eq!(keys.object_at(&keys.object(object)), Some(object));
    assert_eq!(keys.shelf_at(&keys.shelf(shelf)), Some(shelf));
    assert_eq!(keys.object_at("eu/diskless/a-b/1_10_4096/7.batches"), None);
    assert_eq!(keys.shelf_at("eu/diskless/a-b/shelves/1_10_5"), None);
}

#[test]
fn a_reference_yields_only_records_of_its_partition() {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1, None, Some(b"v"), &[]);
    let (batch, own) = (batch.build().unwrap(), (Uuid::ONE, 3));
    let mut writer = ObjectWriter::new(id(1, 1, 1), Keeps::Nothing, 0);
    let at = |partition| Expected {
        partition,
        start: Offset::ZERO,
        offset: Offset::ZERO,
        leader_epoch: LeaderEpoch(0),
    };
    let added =
        [own, own, (Uuid::ONE, 4)].map(|partition| writer.add(at(partition), &batch).unwrap());
    let (object, len) = (writer.finish(), u64::from(added[0].1.len));
    assert_eq!(joined([added[0].1, added[1].1]), [(id(1, 1, 1), 0..2 * len)]);
    assert_eq!(joined([added[0].1, added[2].1]).len(), 2);
    let restored = added.map(|(placeholder, reference)| {
        let (mut out, placeholder) = (Vec::new(), placeholder.to_bytes());
        let stored = &object[reference.position as usize..][..reference.len as usize];
        restore(own, &BatchView::new(&placeholder).unwrap(), stored, &mut out).ok().map(|()| out)
    });
    assert_eq!(restored, [Some(batch.to_vec()), Some(batch.to_vec()), None]);
}

#[test]
fn pieces_are_bounded_and_errors_pass() {
    let (mut pieces, now) = (Pieces::<u8>::new(3000), MonotonicMs(0));
    let at = |number, position| Reference { object: id(1, 1, number), position, len: 10 };
    let piece = |number| (id(1, 1, number), 100..1100);
    assert!(pieces.admit(&piece(0), now) && !pieces.admit(&piece(1), now));
    assert_eq!(pieces.find(&at(0, 100), now), Some(Cached::Loading));
    pieces.on_loaded(&piece(0), Err(9), now);
    assert_eq!(pieces.find(&at(0, 500), now), Some(Cached::Failed(9)));
    assert_eq!(pieces.find(&at(0, 500), MonotonicMs(1000)), None);
    (1..4).for_each(|number| pieces.on_written(id(1, 1, number), vec![7; 1000].into(), now));
    assert_eq!(pieces.find(&at(3, 990), now), Some(Cached::Ready(Bytes::from(vec![7; 10]))));
    assert_eq!([at(3, 991), at(1, 0)].map(|it| pieces.find(&it, now)), [None, None]);
    pieces.expire(MonotonicMs(1));
    assert_eq!(pieces.find(&at(3, 0), now), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    /// A change is noticed. With a matching checksum it may pass, and then a log can be made of it.
    #[test]
    fn a_changed_list_is_refused_or_harmless(changes in prop::collection::vec((any::<prop::sample::Index>(), 1..=255u8), 1..4), cut in 0..40usize) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(1, Some(b"k"), Some(b"v"), &[]);
        let (batch, id) = (batch.build().unwrap(), id(1, 1, LISTED_FROM));
        let mut writer = ObjectWriter::new(id, Keeps::Keys, 0);
        for offset in [Offset(7), Offset(8)] {
            writer.add(Expected { partition: (Uuid::ONE, 0), start: Offset(7), offset, leader_epoch: LeaderEpoch(0) }, &batch).unwrap();
        }
        let whole = writer.finish();
        let intact = &whole[whole.len() - list_len(&whole).unwrap() as usize..];
        prop_assert_eq!(list(id, intact).map(|it| it.len()), Some(2));
        prop_assert!(list(id, &intact[cut + 1..]).is_none());
        let mut tail = intact.to_vec();
        changes.iter().for_each(|(at, bits)| *at.get_mut(&mut tail) ^= bits);
        prop_assert!(tail == intact || list(id, &tail).is_none());
        let end = tail.len() - 8;
        let checksum = kalda_records::crc32c(&tail[..end]);
        tail[end + 4..].copy_from_slice(&checksum.to_be_bytes());
        let log = Salvaged::of(list(id, &tail).unwrap_or_default(), Offset::ZERO, None);
        prop_assert!(log.offsets.is_none_or(|(first, end)| Offset::ZERO <= first && first < end));
    }

    #[test]
    fn a_key_of_another_program_names_no_object(key in "(diskless/c/|kalda/topics/|t-)?[-_/.0-9a-zA-Zé]{0,70}(.batches|.log|.json)?") {
        let (keys, layout) = (Keys::new("", "c"), crate::Layout::Plugin(crate::PluginLayout::default()));
        prop_assert!(keys.object_at(&key).is_none_or(|id| keys.object(id) == key));
        prop_assert!(layout.named(&key).is_none_or(|it| it.objects.all().contains(&key)));
    }
}

//! The decisions about diskless topics.

use bytes::Bytes;
use kalda_model::{MonotonicMs, Uuid};
use kalda_records::placeholder::{Keeps, ObjectId, Reference};
use kalda_records::{BatchBuilder, BatchOptions, BatchView};
use kalda_storage::{ObjectSet, Shelf};

use super::*;
use crate::Cached;

fn id(broker: i32, epoch: i64, number: i64) -> ObjectId {
    ObjectId { broker, epoch, number }
}

fn report(settled: ObjectId, used: &[ObjectId]) -> Report {
    let mut objects = ObjectSet::default();
    used.iter().for_each(|object| objects.insert(*object));
    Report::decode(settled.broker, &Report { settled, assignment: 7, objects }.encode()).unwrap()
}

fn round(reports: &[Report]) -> Round {
    Round::of(reports, 7, 100).unwrap()
}

#[test]
fn an_object_goes_after_two_rounds_without_a_reference() {
    let (mut sweeper, of_follower) = (Sweeper::default(), id(1, 10, 2));
    let first = [report(id(1, 10, 5), &[id(1, 10, 0)]), report(id(2, 11, 0), &[of_follower])];
    assert!(!sweeper.on_round(round(&first)) && !sweeper.is_unused(id(1, 10, 1)));
    let second = [report(id(1, 10, 9), &[id(1, 10, 3)]), report(id(2, 11, 0), &[of_follower])];
    assert!(sweeper.on_round(round(&second)));
    let unused: Vec<_> = (0..10).filter(|number| sweeper.is_unused(id(1, 10, *number))).collect();
    assert_eq!(unused, [1, 4]);
    assert!(sweeper.is_unused(id(1, 9, 50)), "an earlier process of the writer");
    assert!(sweeper.is_unused(id(3, 99, 0)), "an unregistered writer");
    assert!(!sweeper.is_unused(id(3, 100, 0)) && !sweeper.is_unused(id(1, 12, 0)), "newer writers");
    assert!(Round::of(&second, 8, 100).is_none(), "a replica may have moved");
}

#[test]
fn logs_that_stay_the_same_cause_no_request() {
    let (mut sweeper, shelf) = (Sweeper::default(), Shelf::of(id(1, 10, 0)));
    let same = || round(&[report(id(1, 10, 5), &[id(1, 10, 0)])]);
    assert_eq!([(); 3].map(|()| sweeper.on_round(same())), [false, true, true], "it has failed");
    assert!(sweeper.is_due(shelf) && !sweeper.is_over(shelf));
    sweeper.on_swept(shelf);
    sweeper.on_finished();
    assert!(!sweeper.on_round(same()) && !sweeper.is_due(shelf));
    let restarted = || round(&[report(id(1, 20, 0), &[])]);
    assert!(sweeper.on_round(restarted()) && !sweeper.is_due(shelf));
    sweeper.on_finished();
    assert!(sweeper.on_round(restarted()) && sweeper.is_due(shelf) && sweeper.is_over(shelf));
}

#[test]
fn only_own_keys_are_recognised() {
    let (keys, object) = (Keys::new("eu/", "a-b"), id(1, 10, 4097));
    let shelf = Shelf::of(object);
    assert_eq!(keys.object(object), "eu/diskless/a-b/1_10_4096/4097.batches");
    assert_eq!(keys.object_at(shelf, &keys.object(object)), Some(object));
    assert_eq!(keys.shelf_at(&keys.shelf(shelf)), Some(shelf));
    assert_eq!(keys.object_at(shelf, "eu/diskless/a-b/1_10_4096/7.batches"), None);
    assert_eq!(keys.shelf_at("eu/diskless/a-b/shelves/1_10_5"), None);
}

#[test]
fn a_reference_yields_only_records_of_its_partition() {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(1, None, Some(b"v"), &[]);
    let (batch, own) = (batch.build().unwrap(), (Uuid::ONE, 3));
    let mut writer = ObjectWriter::new(id(1, 1, 1), Keeps::Nothing, 0);
    let added = [own, own, (Uuid::ONE, 4)].map(|partition| writer.add(partition, &batch).unwrap());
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

//! A full disk ends without a restart. It is neither a failed disk nor a damaged log.

use kalda_model::{MonotonicMs, Offset, ProducerEpoch, ProducerId, WallMs};
use kalda_partitions::hosted::{Followed, MarkerToAppend, ProduceWaits};
use kalda_protocol::ErrorCode;
use kalda_records::{EndTxnMarker, Producer};
use kalda_replication::Acks;
use kalda_storage::fault_disk::Faults;

use crate::replica::{ONE, Replica, TWO, led_by, values};

const FULL: Faults =
    Faults { write: Some(0), sync: None, set_len: None, any: None, short: None, usable: None };

#[test]
fn an_append_on_a_full_disk_fails_and_the_next_one_succeeds() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    leader.store(b"a");
    leader.disk.set_faults(FULL);
    let refused = leader.produce(b"b", Acks::Leader).err().unwrap();
    leader.work();
    assert_eq!(refused.error, ErrorCode::KafkaStorageError);
    assert!(leader.directory.is_full());
    assert_eq!(values(&leader.consume(0).unwrap()), ["a"], "consumers are still served");

    leader.disk.set_faults(Faults::default());
    leader.store(b"c");
    assert_eq!(values(&leader.consume(0).unwrap()), ["a", "c"]);
    assert_eq!(*leader.offline.lock().unwrap(), [""; 0]);
    assert!(leader.damages.take().is_empty());
}

#[test]
fn a_flush_that_a_shortage_interrupts_is_repeated() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    leader.hosted.on_metadata(&led_by(ONE, 2, &[ONE]), MonotonicMs(0));
    let produced = leader.produce(b"a", Acks::Leader).unwrap();
    // The flusher cannot create the next checkpoint of the leader epochs.
    leader.disk.set_faults(Faults { short: Some(0), ..Faults::default() });
    leader.work();
    assert!(!produced.is_done());
    leader.work();
    assert!(produced.is_done());
    assert_eq!(produced.failures(), []);
    assert_eq!(*leader.offline.lock().unwrap(), [""; 0]);
}

#[test]
fn a_disk_that_fills_during_a_roll_fails_the_producers_at_once() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    leader.set_small_segments();
    leader.store(b"a");
    let held = leader.produce(b"b", Acks::All).unwrap();
    leader.disk.set_faults(FULL);
    leader.work();
    assert!(held.is_done());
    assert_eq!(held.failures(), [(0, ErrorCode::KafkaStorageError)]);
    assert_eq!(leader.produce(b"c", Acks::All).err().unwrap().error, ErrorCode::KafkaStorageError);
    leader.disk.set_faults(Faults::default());
    leader.work();
    leader.store(b"d");
    assert_eq!(values(&leader.consume(1).unwrap()), ["b"]);
    assert_eq!(values(&leader.consume(2).unwrap()), ["d"]);
}

#[test]
fn a_disk_that_stays_full_stays_online() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    leader.disk.set_faults(FULL);
    for _ in 0..100 {
        assert!(leader.produce(b"a", Acks::Leader).is_err());
        leader.work();
        leader.clock.advance(4_000);
    }
    assert!(leader.directory.is_full());
    leader.clock.advance(4_000);
    assert!(!leader.directory.is_full());
    leader.disk.set_faults(Faults::default());
    leader.store(b"a");
    assert_eq!(*leader.offline.lock().unwrap(), [""; 0]);
}

#[test]
fn a_failed_sync_takes_the_directory_offline_and_fails_the_producers() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    let produced = leader.produce(b"a", Acks::Leader).unwrap();
    leader.disk.set_faults(Faults { sync: Some(0), ..Faults::default() });
    leader.work();
    assert!(produced.is_done());
    assert_eq!(produced.failures(), [(0, ErrorCode::KafkaStorageError)]);
    assert_eq!(leader.offline.lock().unwrap().len(), 1);
}

/// The disk is full for one operation, at each possible moment of a fetch.
#[test]
fn a_follower_continues_after_the_records_that_fit_on_its_disk() {
    let registration = led_by(ONE, 1, &[ONE, TWO]);
    let leader = Replica::new(ONE, &registration);
    for value in [b"a", b"b", b"c"] {
        leader.store(value);
    }
    let mut in_flusher = 0;
    for full_at in 0..64 {
        let follower = Replica::new(TWO, &registration);
        follower.set_small_segments();
        follower.disk.set_faults(Faults { short: Some(full_at), ..Faults::default() });
        let first = follower.copy_from(&leader);
        let flushed = || follower.hosted.with_state(|log, _| log.flushed_offset().0).unwrap();
        follower.work();
        while follower.offsets().2 < 3 {
            assert_eq!(follower.copy_from(&leader).unwrap(), Followed::Done);
        }
        in_flusher += usize::from(first.is_ok() && flushed() < 3);
        follower.work();
        assert_eq!(*follower.offline.lock().unwrap(), [""; 0]);
        assert_eq!(flushed(), 3);
    }
    assert!((1..32).contains(&in_flusher), "{in_flusher} faults are between two segments");
}

#[test]
fn the_marker_of_an_aborted_transaction_is_repeated_when_the_disk_was_full() {
    let (id, epoch) = (ProducerId(9), ProducerEpoch(0));
    let marker = MarkerToAppend {
        producer_id: id,
        producer_epoch: epoch,
        marker: EndTxnMarker { committed: false, coordinator_epoch: 0 },
        transaction_version: 1,
        now_ms: WallMs(0),
    };
    for full_at in 0.. {
        let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
        leader.begin_transaction(Producer { id, epoch, base_sequence: 0 });
        leader.disk.set_faults(Faults { short: Some(full_at), ..Faults::default() });
        let append = || leader.hosted.append_marker(None, &marker, &ProduceWaits::default(), 0);
        let first = append();
        leader.disk.set_faults(Faults::default());
        leader.work();
        if first.is_ok() {
            break;
        }
        assert_eq!(append(), Ok(Some(Offset(1))));
        assert_eq!(*leader.offline.lock().unwrap(), [""; 0]);
    }
}

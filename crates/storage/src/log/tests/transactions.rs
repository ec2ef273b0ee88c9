//! Tests of transactions in the log: open, completed, aborted, and after restarts.

use super::*;
use crate::error::AppendError;

fn end(rig: &mut Rig, id: i64, committed: bool) -> Appended {
    rig.log.append_control(marker(id, 0, committed, 0), LeaderEpoch(0), WallMs(0)).unwrap()
}

#[test]
fn the_last_stable_offset_waits_for_markers_and_the_high_watermark() {
    let mut rig = Rig::new(LogConfig::default());
    rig.append(&batch(2, 10, 0));
    rig.append(&transactional(1, 0, 0, 3)); // 2..=4
    rig.append(&transactional(2, 0, 0, 1)); // 5
    let stable = |rig: &Rig, high_watermark| rig.log.last_stable_offset(Offset(high_watermark)).0;
    assert_eq!(stable(&rig, 1), 1);
    assert_eq!(stable(&rig, 6), 2);
    end(&mut rig, 1, true); // 6
    assert_eq!(stable(&rig, 6), 2, "the marker is above the high watermark");
    assert_eq!(stable(&rig, 7), 5);
    end(&mut rig, 2, false); // 7
    assert_eq!(stable(&rig, 8), 8);
    rig.log.on_high_watermark(Offset(8));
    assert_eq!(rig.log.first_unstable_offset(Offset(8)), None);
}

/// A recovery that was interrupted can leave the snapshot of a clean shutdown as the only one.
#[test]
fn a_snapshot_from_before_the_first_segment_opens_no_transaction() {
    let mut rig = Rig::new(small_segments());
    rig.append(&transactional(1, 0, 0, 1));
    rig.close_and_reopen();
    end(&mut rig, 1, true);
    rig.log.roll_at(2, WallMs(0)).unwrap();
    rig.append(&batch(1, 10, 0));
    rig.log.flush().unwrap();
    rig.log.remove_oldest_sealed(WallMs(0), Offset(3)).unwrap().unwrap();
    as_disk(&rig.disk).remove_file(&rig.path(2, crate::names::SNAPSHOT)).unwrap();
    rig.reopen(Cut::Kill, after_crash(3));
    assert_eq!(rig.log.producers().first_ongoing_offset(), None);
}

#[test]
fn transactions_stay_aborted_after_all_indexes_were_removed() {
    let indexes = ["index", "timeindex", "txnindex"].as_slice();
    for removed in [indexes, &[indexes, &["snapshot"]].concat()] {
        for clean_shutdown in [true, false] {
            let mut rig = Rig::new(small_segments());
            for producer in 1..=3 {
                rig.append(&transactional(producer, 0, 0, 1));
                rig.log.flush().unwrap();
                rig.log.roll_at(producer * 2 - 1, WallMs(0)).unwrap();
                end(&mut rig, producer, producer == 2);
            }
            rig.close_and_reopen();
            rig.remove_files(removed);
            rig.reopen(Cut::Kill, OpenOptions { clean_shutdown, ..after_crash(6) });
            let aborted = rig.log.aborted_transactions(Offset(0), Offset(6)).unwrap();
            let firsts = Vec::from_iter(aborted.iter().map(|it| it.first_offset.0));
            assert_eq!(firsts, [0, 4], "without {removed:?}, clean: {clean_shutdown}");
        }
    }
}

#[test]
fn open_and_aborted_transactions_survive_restarts() {
    let mut rig = Rig::new(small_segments());
    rig.append(&transactional(1, 0, 0, 1)); // 0
    rig.append(&transactional(2, 0, 0, 2)); // 1..=2
    end(&mut rig, 2, false); // 3
    for index in 0..10 {
        rig.append(&batch(1, 300, index)); // 4..=13, several segments
    }
    end(&mut rig, 1, false); // 14
    rig.append(&transactional(3, 0, 0, 1)); // 15
    for restart in 0..4 {
        let aborted = rig.log.aborted_transactions(Offset(0), Offset(16)).unwrap();
        let found: Vec<_> = aborted
            .iter()
            .map(|txn| (txn.producer_id.0, txn.first_offset.0, txn.last_offset.0))
            .collect();
        assert_eq!(found, [(1, 0, 14), (2, 1, 3)], "restart {restart}");
        assert_eq!(aborted[1].last_stable_offset, Offset(0));
        let late = rig.log.aborted_transactions(Offset(4), Offset(5)).unwrap();
        assert_eq!(late.len(), 1, "one transaction was open at these offsets");
        assert_eq!(rig.log.last_stable_offset(Offset(16)), Offset(15));
        match restart {
            0 => rig.close_and_reopen(),
            1 => drop(rig.reopen(Cut::Kill, after_crash(0))),
            _ => drop(rig.reopen(Cut::Kill, after_crash(15))),
        }
    }
    rig.log.truncate_to(Offset(14), WallMs(0)).unwrap();
    assert_eq!(rig.log.last_stable_offset(Offset(14)), Offset(0), "its marker is truncated");
    assert_eq!(rig.log.aborted_transactions(Offset(0), Offset(14)).unwrap().len(), 1);
}

#[test]
fn markers_fence_old_epochs_and_can_be_fenced() {
    let mut rig = Rig::new(LogConfig::default());
    rig.append(&transactional(1, 3, 0, 1));
    let refused = |rig: &mut Rig, bytes| {
        rig.log.append_control(bytes, LeaderEpoch(0), WallMs(0)).unwrap_err()
    };
    let error = refused(&mut rig, marker(1, 2, true, 5));
    assert!(matches!(error, AppendError::InvalidProducerEpoch { .. }));
    rig.log.append_control(marker(1, 4, true, 5), LeaderEpoch(0), WallMs(0)).unwrap();
    let error = refused(&mut rig, marker(1, 4, true, 4));
    assert!(matches!(error, AppendError::TransactionCoordinatorFenced { .. }));
    let own = ValidBatch::own(transactional(1, 3, 1, 1)).unwrap();
    let error = rig.log.append_as_leader(own, LeaderEpoch(0), WallMs(0)).unwrap_err();
    assert!(
        matches!(error, AppendError::InvalidProducerEpoch { .. }),
        "the marker increased the epoch"
    );
    rig.append(&transactional(1, 4, 0, 1));
}

#[test]
fn a_batch_without_a_transaction_is_an_error_while_one_is_open() {
    let mut rig = Rig::new(LogConfig::default());
    rig.append(&transactional(1, 0, 0, 1));
    let own = ValidBatch::own(idempotent(1, 0, 1, 1)).unwrap();
    let error = rig.log.append_as_leader(own, LeaderEpoch(0), WallMs(0)).unwrap_err();
    assert!(matches!(error, AppendError::InvalidTxnState { .. }));
}

#[test]
fn producers_expire_unless_they_have_an_open_transaction() {
    let mut rig = Rig::new(LogConfig::default());
    rig.append(&idempotent(1, 0, 0, 1));
    rig.append(&transactional(2, 0, 0, 1));
    rig.log.expire_producers(WallMs(1000 + 86_399_999));
    assert_eq!(rig.log.producers().iter().len(), 2);
    rig.log.expire_producers(WallMs(1000 + 86_400_000));
    let left: Vec<_> = rig.log.producers().iter().map(|(id, _)| id.0).collect();
    assert_eq!(left, [2]);
    assert!(
        !rig.append(&idempotent(1, 0, 44, 1)).is_duplicate,
        "an unknown producer can start at any sequence"
    );
}

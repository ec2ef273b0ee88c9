//! Tests of the local part of a tiered log. The numbers are bugs of Kafka.

use super::*;
use crate::config::Tiering;

const TIERING: Tiering = Tiering {
    is_copying: true,
    local_retention_ms: 0,
    local_retention_bytes: -1,
    copy_lag_ms: 0,
    copy_lag_bytes: -1,
};
const LATER: WallMs = WallMs(1_000_000);
const END: Offset = Offset(10);

/// Five segments with two records each. Record `n` has the timestamp `1000 * n`.
fn filled(tiering: Tiering) -> Rig {
    let config = LogConfig { tiering: Some(tiering), retention_ms: 0, ..small_segments() };
    let mut rig = Rig::new(config);
    for index in 0..END.0 {
        rig.append(&batch(1, 300, 1000 * index));
    }
    rig.log.flush().unwrap();
    rig
}

fn starts(log: &Log) -> (i64, i64) {
    (log.log_start_offset().0, log.local_start_offset().0)
}

fn trimmed() -> Rig {
    let mut rig = filled(TIERING);
    rig.log.set_tiered_end(Some(Offset(5)));
    rig.log.retain(LATER, END).unwrap();
    rig
}

fn next(log: &Log, high_watermark: Offset, now_ms: WallMs) -> Option<(i64, i64)> {
    let copy = log.next_copy(high_watermark, now_ms).unwrap()?;
    Some((copy.offsets.start.0, copy.offsets.end.0))
}

#[test]
fn only_copied_segments_leave_the_disk() {
    let mut rig = filled(TIERING);
    assert_eq!(rig.log.retain(LATER, END).unwrap(), []);
    assert_eq!(rig.log.remove_oldest_sealed(LATER, END).unwrap(), None);
    rig.log.set_tiered_end(Some(Offset(5)));
    assert!(rig.log.remove_oldest_sealed(LATER, END).unwrap().is_some());
    assert_eq!(rig.log.retain(LATER, END).unwrap().len(), 1);
    assert_eq!(starts(&rig.log), (0, 4));
    assert_eq!(rig.log.epochs().epoch_at(Offset(0)), Some(LeaderEpoch(0)));
    assert_eq!(next(&rig.log, END, LATER), Some((4, 6)));
}

#[test]
fn an_idle_segment_is_rolled_and_copied_15047_15272() {
    let mut rig = filled(TIERING);
    rig.log.set_tiered_end(Some(Offset(8)));
    assert_eq!(next(&rig.log, END, LATER), None);
    rig.log.retain(LATER, END).unwrap();
    assert_eq!(next(&rig.log, END, LATER), Some((8, 10)));
    rig.log.set_tiered_end(Some(END));
    rig.log.retain(LATER, END).unwrap();
    assert_eq!((starts(&rig.log), rig.log.size_bytes()), ((0, 10), 0));
}

#[test]
fn a_segment_waits_for_its_commit_and_its_transactions() {
    let mut rig = Rig::new(LogConfig { tiering: Some(TIERING), ..small_segments() });
    rig.append(&transactional(7, 0, 0, 1));
    for _ in 0..3 {
        rig.append(&batch(1, 800, 0));
    }
    assert_eq!(next(&rig.log, Offset(4), LATER), None);
    rig.log.append_control(marker(7, 0, false, 0), LeaderEpoch(0), WallMs(0)).unwrap();
    assert_eq!(next(&rig.log, Offset(4), LATER), None);
    let copy = rig.log.next_copy(Offset(5), LATER).unwrap().unwrap();
    let producers = crate::producers::snapshot::decode(&copy.snapshot).unwrap();
    assert_eq!(producers.first_unstable_offset(Offset(5)), Some(Offset(0)), "open at its end");
}

/// A transaction at offset 0, whose abort marker is in the next segment.
fn aborted_across_segments() -> Rig {
    let mut rig = Rig::new(LogConfig { tiering: Some(TIERING), ..small_segments() });
    rig.append(&transactional(7, 0, 0, 1));
    rig.log.flush().unwrap();
    rig.log.roll_at(1, WallMs(0)).unwrap();
    rig.log.append_control(marker(7, 0, false, 0), LeaderEpoch(0), WallMs(0)).unwrap();
    rig
}

#[test]
fn a_tiered_transaction_stays_aborted_after_two_crashes() {
    type Removal = fn(&mut Log) -> bool;
    let removals: [Removal; 2] = [
        |log| !log.retain(LATER, Offset(2)).unwrap().is_empty(),
        |log| log.remove_oldest_sealed(LATER, Offset(2)).unwrap().is_some(),
    ];
    for remove in removals {
        let mut rig = aborted_across_segments();
        rig.reopen(Cut::Kill, after_crash(0));
        rig.log.set_tiered_end(Some(Offset(1)));
        assert!((0..2).any(|_| rig.log.flush().is_ok() && remove(&mut rig.log)));
        rig.reopen(Cut::Kill, after_crash(0));
        assert_eq!(starts(&rig.log), (0, 1));
        let aborted = rig.log.aborted_transactions(Offset(0), Offset(1)).unwrap();
        assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.first_offset)), [Offset(0)]);
    }
}

#[test]
fn a_tiered_transaction_stays_aborted_with_a_damaged_snapshot() {
    let mut rig = aborted_across_segments();
    rig.log.flush().unwrap();
    rig.log.set_tiered_end(Some(Offset(1)));
    rig.log.retain(LATER, Offset(2)).unwrap();
    rig.disk.damage(&rig.path(1, crate::names::SNAPSHOT), 12, |byte| byte ^ 1);
    for _ in 0..2 {
        rig.reopen(Cut::Kill, after_crash(0));
        assert_eq!(starts(&rig.log), (0, 1));
        let aborted = rig.log.aborted_transactions(Offset(0), Offset(1)).unwrap();
        assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.first_offset)), [Offset(0)]);
        assert_eq!(rig.log.last_stable_offset(Offset(2)), Offset(2));
    }
}

#[test]
fn a_tiered_transaction_stays_aborted_if_indexes_are_rebuilt_without_snapshots() {
    let mut rig = aborted_across_segments();
    rig.log.flush().unwrap();
    rig.log.set_tiered_end(Some(Offset(1)));
    rig.log.retain(LATER, Offset(2)).unwrap();
    rig.close_and_reopen();
    rig.remove_files(&["snapshot", "index", "timeindex"]);
    rig.reopen(Cut::Kill, OpenOptions { clean_shutdown: true, ..after_crash(2) });
    rig.log.segments[0].note_flaw(&rig.log.home);
    rig.log.resume().unwrap();
    let aborted = rig.log.aborted_transactions(Offset(0), Offset(1)).unwrap();
    assert_eq!(Vec::from_iter(aborted.iter().map(|it| it.first_offset)), [Offset(0)]);
    assert_eq!(rig.log.last_stable_offset(Offset(2)), Offset(2));
}

#[test]
fn a_segment_stays_until_the_snapshot_with_its_open_transaction_is_synced() {
    let mut rig = aborted_across_segments();
    rig.log.set_tiered_end(Some(Offset(1)));
    assert_eq!(rig.log.retain(LATER, Offset(2)).unwrap(), []);
    assert!(rig.log.take_flush_request());
    rig.log.flush().unwrap();
    assert_eq!(rig.log.retain(LATER, Offset(2)).unwrap().len(), 1);
}

#[test]
fn a_copy_can_wait_for_an_age_or_a_size() {
    let rig = filled(Tiering { copy_lag_ms: 5_000, ..TIERING });
    assert_eq!([5_999, 6_000].map(|now| next(&rig.log, END, WallMs(now))), [None, Some((0, 2))]);
    let newer = i64::try_from(rig.log.size_bytes() * 4 / 5).unwrap();
    for (copy_lag_bytes, is_due) in [(newer, true), (newer + 1, false), (-1, false)] {
        let rig = filled(Tiering { copy_lag_ms: -1, copy_lag_bytes, ..TIERING });
        assert_eq!(rig.log.is_copy_due(END, LATER).unwrap(), is_due);
    }
}

#[test]
fn a_read_only_tier_lets_local_segments_expire_17236() {
    let mut rig = filled(Tiering { is_copying: false, ..TIERING });
    assert_eq!(next(&rig.log, END, LATER), None);
    rig.log.retain(LATER, END).unwrap();
    assert_eq!(starts(&rig.log), (10, 10));
}

#[test]
fn the_start_survives_restarts_until_tiering_ends_15351() {
    let mut rig = trimmed();
    rig.close_and_reopen();
    assert_eq!(starts(&rig.log), (0, 4));
    rig.reopen(Cut::Kill, OpenOptions { log_start: Offset(1), ..after_crash(0) });
    assert_eq!((starts(&rig.log), rig.log.log_end_offset()), ((1, 4), END));
    rig.log.set_config(Arc::new(small_segments()));
    assert_eq!(starts(&rig.log), (4, 4));
}

#[test]
fn a_truncation_into_the_tier_keeps_the_start() {
    let mut rig = trimmed();
    assert_eq!(rig.log.truncate_to(Offset(4), LATER).unwrap(), Offset(4));
    assert_eq!(rig.log.tiered_end(), Some(Offset(4)));
    assert_eq!(rig.log.truncate_to(Offset(3), LATER).unwrap(), Offset(0));
    assert_eq!((starts(&rig.log), rig.log.tiered_end()), ((0, 0), None));
}

/// A log that ends at the new offset without its epochs or producers would serve wrong results.
#[test]
fn a_follower_continues_completely_or_not_at_all_15695() {
    let continuation = || {
        let mut leader = Rig::new(small_segments());
        leader.append(&idempotent(7, 0, 0, 1));
        let epochs =
            EpochCache::new(vec![(LeaderEpoch(0), Offset(0)), (LeaderEpoch(3), Offset(40))]);
        let producers = std::mem::take(&mut leader.log.producers);
        Continuation { log_start: Offset(20), end: Offset(50), epochs, producers }
    };
    for steps in 0.. {
        let mut is_done = false;
        for cut in [Cut::Kill, Cut::Forget] {
            let mut rig = filled(TIERING);
            rig.log.flush().unwrap();
            rig.disk.set_faults(Faults { any: Some(steps), ..Faults::default() });
            is_done = rig.log.continue_after_tier(continuation(), LATER).is_ok();
            rig.reopen(cut, after_crash(0));
            assert!(!is_done || rig.log.log_end_offset() == Offset(50));
            if rig.log.log_end_offset() == Offset(50) {
                assert_eq!(
                    (starts(&rig.log), rig.log.latest_epoch()),
                    ((0, 50), Some(LeaderEpoch(3)))
                );
                assert!(!rig.log.producers().is_empty());
            }
        }
        if is_done {
            return;
        }
    }
}

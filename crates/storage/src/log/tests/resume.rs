//! A recovery begins at the resume point, and ends with what a scan of the whole segment would have found.

use super::*;
use crate::names::{INDEX, LOG, RESUME_POINT, TIME_INDEX, TXN_INDEX};

const LARGE: usize = 900_000;

/// A log with a resume point behind an aborted and an open transaction, and a few batches after it.
fn with_resume_point() -> (Rig, u64) {
    let mut rig = Rig::new(LogConfig::default());
    for batch in [transactional(1, 0, 0, 2), marker(1, 0, false, 0), transactional(2, 0, 0, 1)] {
        rig.append(&batch);
    }
    for timestamp in [5_000, 9_000, 6_000, 7_000, 8_000] {
        rig.append(&batch(1, LARGE, timestamp));
    }
    rig.log.flush().unwrap();
    let work = rig.log.begin_background(Reach::Log).unwrap().unwrap();
    work.perform(&rig.disk).unwrap();
    rig.log.end_background(work);
    let size = rig.log.size_bytes();
    for batch in [batch(1, 5_000, 3_000), marker(2, 0, false, 0), idempotent(3, 0, 0, 1)] {
        rig.append(&batch);
    }
    rig.log.flush().unwrap();
    (rig, size)
}

fn resume_point() -> PathBuf {
    Path::new(DIR).join(RESUME_POINT)
}

/// What readers and producers see of a log.
fn state(log: &Log) -> impl PartialEq + std::fmt::Debug + use<> {
    let aborted = log.aborted_of(0).unwrap();
    let newest = log.newest_ms(log.active()).unwrap();
    (log.log_end_offset(), aborted, newest, crate::producers::snapshot::encode(&log.producers))
}

#[test]
fn a_recovery_reads_only_what_is_behind_the_resume_point() {
    let (mut rig, size) = with_resume_point();
    let (before, bytes) = (state(&rig.log), read_all(&rig.log, 0));
    let report = rig.reopen(Cut::Kill, after_crash(0));
    assert_eq!(report.scanned_bytes, rig.log.size_bytes() - size);
    assert_eq!(state(&rig.log), before);
    assert!(read_all(&rig.log, 0) == bytes && !rig.log.is_interrupted());
}

#[test]
fn a_resume_point_that_does_not_fit_the_files_is_ignored() {
    let (rig, size) = with_resume_point();
    let before = state(&rig.log);
    let last_epoch = size as usize - batch(1, LARGE, 0).len() + 15;
    let changes: [&dyn Fn(&FaultDisk); 5] = [
        &|disk| disk.damage(&resume_point(), 30, |byte| byte ^ 1),
        &|disk| disk.damage(&rig.path(0, LOG), last_epoch, |_| 1),
        &|disk| disk.remove_file(&rig.path(0, INDEX)).unwrap(),
        &|disk| disk.replace(&rig.path(0, TIME_INDEX), &[0; 1200]).unwrap(),
        &|disk| disk.replace(&rig.path(0, TXN_INDEX), &[]).unwrap(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let disk = rig.disk.after(Cut::Kill);
        change(&disk);
        let opened = Log::open(&as_disk(&disk), DIR.as_ref(), Arc::default(), after_crash(0));
        let (log, report) = opened.unwrap();
        assert_eq!(report.scanned_bytes, log.size_bytes(), "{number}");
        assert_eq!(state(&log), before, "{number}");
    }
}

#[test]
fn a_truncation_removes_the_resume_point() {
    let (mut rig, _) = with_resume_point();
    rig.log.truncate_to(Offset(5), WallMs(0)).unwrap();
    assert!(!rig.disk.exists(&resume_point()));
}

#[test]
fn a_clean_stop_and_a_long_recovery_leave_a_resume_point() {
    for is_clean in [true, false] {
        let mut rig = Rig::new(LogConfig::default());
        for _ in 0..5 {
            rig.append(&batch(1, LARGE, 1));
        }
        rig.log.flush().unwrap();
        match is_clean {
            true => rig.close_and_reopen(),
            false => assert!(rig.reopen(Cut::Kill, after_crash(0)).scanned_bytes > 0),
        }
        assert_eq!(rig.reopen(Cut::Kill, after_crash(0)).scanned_bytes, 0);
        assert_eq!(rig.log.log_end_offset(), Offset(5));
    }
}

/// The sync of a flush can end after a roll that it does not cover.
#[test]
fn a_flush_that_began_before_a_roll_leaves_its_indexes_to_the_next() {
    let mut rig = Rig::new(small_segments());
    for timestamp in 1..4 {
        rig.append(&batch(1, 200, timestamp));
    }
    let work = rig.log.take_dirty().unwrap().unwrap();
    rig.log.roll_at(3, WallMs(0)).unwrap();
    rig.log.on_flushed(work.perform(&rig.disk).unwrap());
    rig.log.flush().unwrap();
    assert!(rig.disk.after(Cut::Forget).len(&rig.path(0, TIME_INDEX)).unwrap() > 0);
}

/// A sealed segment with an aborted transaction, whose end is the recovery point.
fn sealed_at_recovery_point() -> Rig {
    let mut rig = Rig::new(small_segments());
    for batch in [transactional(1, 0, 0, 2), marker(1, 0, false, 0), batch(1, 300, 9_000)] {
        rig.append(&batch);
    }
    rig.log.flush().unwrap();
    rig.log.roll_at(4, WallMs(0)).unwrap();
    // Any sync of another log can make the new names durable.
    rig.disk.sync_dir(DIR.as_ref()).unwrap();
    rig
}

fn sealed_state(log: &Log) -> (usize, WallMs) {
    (log.aborted_of(0).unwrap().len(), log.newest_ms(&log.segments[0]).unwrap())
}

#[test]
fn a_power_cut_right_after_a_roll_leaves_the_sealed_indexes_whole() {
    let mut rig = sealed_at_recovery_point();
    rig.reopen(Cut::Forget, after_crash(4));
    assert_eq!(sealed_state(&rig.log), (1, WallMs(9_000)));
}

#[test]
fn rebuilt_indexes_survive_a_power_cut() {
    let mut rig = sealed_at_recovery_point();
    rig.close_and_reopen();
    rig.disk.remove_file(&rig.path(0, TIME_INDEX)).unwrap();
    sealed_state(&rig.log);
    let disk = rig.disk.clone();
    disk.before_each_change(|disk| {
        let after = as_disk(&disk.after(Cut::Kill));
        let (log, _) = Log::open(&after, DIR.as_ref(), Arc::default(), after_crash(4)).unwrap();
        assert_eq!(sealed_state(&log), (1, WallMs(9_000)));
    });
    assert!(rig.log.is_interrupted());
    rig.log.resume().unwrap();
    disk.sync_dir(DIR.as_ref()).unwrap();
    assert!(disk.after(Cut::Forget).len(&rig.path(0, TIME_INDEX)).unwrap() > 0);
}

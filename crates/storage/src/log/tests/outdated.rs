//! Logs that go back in time.

use std::sync::Mutex;

use super::*;

fn compacted() -> Rig {
    let cleanup_policy = crate::CleanupPolicy { delete: false, compact: true };
    let mut rig = Rig::new(LogConfig { cleanup_policy, ..small_segments() });
    for timestamp in 0..5 {
        rig.append(&batch(2, 300, timestamp));
    }
    rig.close_and_reopen();
    rig
}

/// Checks the log that a crash leaves at each moment of `change`.
fn after_each_crash(mut rig: Rig, change: impl FnOnce(&mut Log), check: impl Fn(&Log)) {
    let disks = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&disks);
    rig.disk.before_each_change(move |disk| {
        seen.lock().unwrap().extend([Cut::Kill, Cut::Forget].map(|cut| disk.after(cut)));
    });
    change(&mut rig.log);
    let disks = std::mem::take(&mut *disks.lock().unwrap());
    assert!(disks.len() > 10);
    for disk in disks {
        rig.disk = disk;
        rig.reopen(Cut::Kill, after_crash(0));
        let bases = Vec::from_iter(rig.log.segments().map(|it| it.base_offset.0));
        assert!([0, 2, 4, 6, 8].starts_with(&bases), "{bases:?}");
        check(&rig.log);
    }
}

#[test]
fn an_interrupted_emptying_leaves_the_beginning_of_an_outdated_log() {
    let mut rig = compacted();
    rig.log.set_outdated().unwrap();
    let empty = |log: &mut Log| {
        log.truncate_fully_and_start_at(Offset(0), WallMs(0)).unwrap();
        assert!(!log.is_outdated());
    };
    after_each_crash(rig, empty, |log| assert!(log.is_outdated() || log.size_bytes() == 0));
}

#[test]
fn a_log_is_outdated_before_a_repair_shortens_it() {
    let cut = |log: &mut Log| drop(log.set_aside_from(Offset(2), WallMs(0)).unwrap());
    after_each_crash(compacted(), cut, |log| {
        assert!(log.is_outdated() || log.log_end_offset() == Offset(10));
    });
}

#[test]
fn gaps_count_before_between_and_inside_of_batches() {
    const LAST_OFFSET_DELTA: usize = 23;
    let two_records = |offsets: &[i64; 2]| {
        let mut bytes = batch(2, 1, 0).to_vec();
        bytes[..8].copy_from_slice(&offsets[0].to_be_bytes());
        let delta = i32::try_from(offsets[1] - offsets[0]).unwrap();
        bytes[LAST_OFFSET_DELTA..][..4].copy_from_slice(&delta.to_be_bytes());
        bytes
    };
    let log = compacted().log;
    let skips = |batches: &[[i64; 2]]| {
        log.would_skip_offsets(&Vec::from_iter(batches.iter().flat_map(two_records)))
    };
    assert!(!skips(&[]));
    assert!(!skips(&[[10, 11], [12, 13]]));
    assert!(skips(&[[11, 12]]));
    assert!(skips(&[[10, 11], [13, 14]]));
    assert!(skips(&[[10, 11], [12, 14]]));
}

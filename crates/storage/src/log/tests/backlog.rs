//! Rolls and retention on a thread that must not wait for the disk.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kalda_env::blocking::Context;
use proptest::prelude::*;

use super::*;

fn on_event_loop<T>(work: impl FnOnce() -> T) -> T {
    let _context = Context::EventLoop.enter();
    work()
}

fn names(disk: &FaultDisk) -> BTreeSet<String> {
    disk.list(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name).collect()
}

#[test]
fn rolls_and_deletions_reach_the_disk_with_the_flush() {
    let work = |rig: &mut Rig| {
        for index in 0..9 {
            rig.append(&batch(1, 600, index));
        }
        rig.log.delete_records_before(Offset(4), WallMs(0)).unwrap();
    };
    let (mut waiting, mut queuing) = (Rig::new(small_segments()), Rig::new(small_segments()));
    work(&mut waiting);
    let before = names(&queuing.disk);
    queuing.disk.set_faults(Faults { sync: Some(0), ..Faults::default() });
    on_event_loop(|| work(&mut queuing));
    assert_eq!(names(&queuing.disk), before);
    assert!(queuing.log.take_flush_request() && queuing.log.has_backlog());
    queuing.log.close_files().unwrap();
    assert_eq!(read_all(&queuing.log, 4), read_all(&waiting.log, 4));
    assert_eq!(queuing.remove_due_files(WallMs(i64::MAX)), 0, "they have their old names");

    queuing.disk.set_faults(Faults::default());
    assert_eq!(queuing.log.flush().unwrap(), waiting.log.flush().unwrap());
    assert_eq!(names(&queuing.disk), names(&waiting.disk));
    for path in names(&waiting.disk).iter().map(|name| Path::new(DIR).join(name)) {
        assert_eq!(
            queuing.disk.read(&path).unwrap(),
            waiting.disk.read(&path).unwrap(),
            "{path:?}"
        );
    }
}

#[test]
fn jitter_differs_between_the_partitions_of_a_topic() {
    let config =
        Arc::new(LogConfig { segment_ms: 100, segment_jitter_ms: 90, ..LogConfig::default() });
    let first_roll = |index: i32| {
        let (disk, dir) = (as_disk(&FaultDisk::default()), format!("/data/t-{index}"));
        let mut log =
            Log::create(&disk, Path::new(&dir), Arc::clone(&config), None, WallMs(0)).unwrap();
        for ms in 0..=101 {
            log.append_as_leader(
                ValidBatch::own(batch(1, 1, ms)).unwrap(),
                LeaderEpoch(0),
                WallMs(0),
            )
            .unwrap();
        }
        log.segments().nth(1).unwrap().base_offset.0
    };
    let offsets: BTreeSet<i64> = (0..12).map(first_roll).collect();
    assert!(offsets.len() > 6 && offsets.iter().all(|offset| *offset > 10), "{offsets:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, ..ProptestConfig::default() })]

    /// At every step of a flush, a crash leaves the earlier records and a prefix of the new ones.
    #[test]
    fn a_crash_during_the_backlog_leaves_no_gap(
        lens in prop::collection::vec(0..700usize, 1..10),
        seed: u64,
        preallocate: bool,
    ) {
        let mut rig = Rig::new(LogConfig { preallocate, ..small_segments() });
        rig.append(&batch(1, 10, 0));
        rig.log.flush().unwrap();
        for len in &lens {
            on_event_loop(|| rig.append(&batch(1, *len, 1)));
        }
        let (whole, crashes) = (read_all(&rig.log, 0), Arc::new(Mutex::new(Vec::new())));
        let seen = Arc::clone(&crashes);
        rig.disk.before_each_change(move |disk| {
            seen.lock().unwrap().extend([Cut::Kill, Cut::TearBlocks(seed)].map(|cut| disk.after(cut)));
        });
        rig.log.flush().unwrap();
        let crashes = std::mem::take(&mut *crashes.lock().unwrap());
        rig.reopen(Cut::Forget, after_crash(1));
        prop_assert_eq!(&read_all(&rig.log, 0), &whole);
        for disk in crashes {
            rig.disk = disk;
            let report = rig.reopen(Cut::Kill, after_crash(1));
            prop_assert_eq!((&report.quarantined, &report.missing), (&vec![], &None));
            let after = read_all(&rig.log, 0);
            prop_assert!(whole.starts_with(&after));
            prop_assert_eq!(BatchIter::new(&after).count() as i64, rig.log.log_end_offset().0);
        }
    }
}

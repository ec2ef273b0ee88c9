//! Files that are removed or replaced while a log is closed.

use std::ops::Range;
use std::sync::Mutex;

use kalda_env::OpenMode;

use super::compact::{UNBOUNDED, compact, compacted};
use super::*;
use crate::config::Tiering;
use crate::names::{DELETED_SUFFIX, INDEX, LOG, SNAPSHOT, TIME_INDEX, TXN_INDEX};

const ALL: [&str; 5] = [LOG, INDEX, TIME_INDEX, TXN_INDEX, SNAPSHOT];
const END: Offset = Offset(10);

/// A closed log of five segments with two records each. `salt` changes the records, but not their size.
fn closed(config: LogConfig, salt: i64) -> Rig {
    let mut rig = Rig::new(config);
    for number in 0..END.0 {
        rig.append(&batch(1, 300, salt + number));
    }
    rig.log.close_clean().unwrap();
    rig
}

/// A closed log with a segment for each batch. The transaction at offset 0 is aborted at offset 2.
fn with_abort(config: LogConfig) -> Rig {
    let mut rig = Rig::new(config);
    for bytes in [transactional(7, 0, 0, 1), batch(1, 10, 0), marker(7, 0, false, 0)] {
        rig.log.roll_at(rig.log.log_end, WallMs(0)).unwrap();
        rig.append(&bytes);
    }
    rig.log.close_clean().unwrap();
    rig
}

impl Rig {
    fn remove(&self, base: i64, kinds: &[&str]) {
        kinds.iter().for_each(|kind| drop(self.disk.remove_file(&self.path(base, kind))));
    }

    fn segment(&self, base: i64) -> Vec<u8> {
        self.disk.read(&self.path(base, LOG)).unwrap()
    }

    fn put_segment(&self, base: i64, bytes: &[u8]) {
        let file = self.disk.open(&self.path(base, LOG), OpenMode::Create).unwrap();
        file.set_len(0).and_then(|()| file.write_all_at(bytes, 0)).unwrap();
    }

    fn names_ending(&self, suffix: &str) -> Vec<PathBuf> {
        let names = self.disk.list(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name);
        names.filter(|name| name.ends_with(suffix)).map(|name| Path::new(DIR).join(name)).collect()
    }

    fn start_clean(&mut self) -> RecoveryReport {
        let options = OpenOptions { clean_shutdown: true, ..after_crash(self.log.log_end) };
        self.reopen(Cut::Kill, options)
    }

    fn try_refill(&mut self, first: i64, batches: &[u8]) -> bool {
        let mut copy = self.log.plan_refill(Offset(first)).unwrap();
        copy.extend(batches).unwrap();
        copy.finish().unwrap() && self.log.refill(&mut copy).unwrap().is_some()
    }

    /// The first and the last offset of each aborted transaction.
    fn aborted(&self) -> Vec<(i64, i64)> {
        let all = self.log.aborted_transactions(Offset::ZERO, self.log.log_end_offset()).unwrap();
        all.iter().map(|txn| (txn.first_offset.0, txn.last_offset.0)).collect()
    }
}

fn gaps(report: &RecoveryReport) -> Vec<(i64, i64)> {
    report.gaps.iter().map(|Range { start, end }| (start.0, end.0)).collect()
}

#[test]
fn a_missing_segment_is_a_gap_until_it_is_refilled() {
    for (base, is_clean) in [0, 4, 6].into_iter().flat_map(|base| [(base, true), (base, false)]) {
        let mut rig = closed(small_segments(), 0);
        let (whole, lost) = (read_all(&rig.log, 0), rig.segment(base));
        rig.remove(base, &ALL);
        for _start in 0..2 {
            let report =
                if is_clean { rig.start_clean() } else { rig.reopen(Cut::Kill, after_crash(0)) };
            assert_eq!(gaps(&report), [(base, base + 2)]);
            assert!(report.quarantined.is_empty() && report.missing.is_none());
            assert_eq!((rig.log.log_start_offset(), rig.log.log_end_offset()), (Offset(0), END));
        }
        let options = ReadOptions { max_bytes: 1, upper: END, min_one_batch: true };
        assert!(rig.log.read(Offset(base), options).is_err(), "no reader skips it");
        assert!(!rig.try_refill(base, &closed(small_segments(), 1).segment(base)));
        assert!(!rig.try_refill(base, &lost[..lost.len() / 2]));
        assert!(rig.log.is_incomplete() && rig.try_refill(base, &lost));
        assert!(!rig.log.is_incomplete());
        assert_eq!(read_all(&rig.log, 0), whole);
        rig.close_and_reopen();
    }
}

#[test]
fn a_foreign_file_is_set_aside() {
    let own = closed(small_segments(), 0);
    let longer = [own.segment(4), own.segment(6)].concat();
    for foreign in [closed(small_segments(), 1).segment(4), longer] {
        let mut rig = closed(small_segments(), 0);
        rig.put_segment(4, &foreign);
        assert_eq!(gaps(&rig.start_clean()), [(4, 6)]);
        assert_eq!(rig.disk.read(&rig.names_ending(".quarantine")[0]).unwrap(), foreign);
    }
}

#[test]
fn a_segment_from_before_a_compaction_is_set_aside() {
    let mut rig = closed(LogConfig { segment_bytes: 1000, ..compacted() }, 0);
    let old = rig.segment(2);
    // The second round merges what the first has left.
    for round in 0..2 {
        rig.append(&batch(2, 300, round));
        compact(&mut rig.log, UNBOUNDED, WallMs(0)).unwrap();
    }
    rig.log.close_clean().unwrap();
    assert!(rig.log.segments().all(|segment| segment.base_offset != Offset(2)));
    let whole = read_all(&rig.log, 0);
    rig.put_segment(2, &old);
    assert_eq!(rig.start_clean(), RecoveryReport::default());
    assert_eq!((read_all(&rig.log, 0), rig.names_ending(".quarantine").len()), (whole, 1));
}

#[test]
fn a_segment_that_is_cut_between_two_batches_lacks_its_end() {
    let mut rig = closed(small_segments(), 0);
    let whole = rig.segment(4);
    rig.put_segment(4, &whole[..whole.len() / 2]);
    assert_eq!(gaps(&rig.start_clean()), [(5, 6)]);
    assert!(rig.try_refill(5, &whole));
    assert_eq!(rig.segment(4), whole);
}

#[test]
fn the_last_segments_are_missed_without_a_recovery_point() {
    let mut rig = closed(small_segments(), 0);
    [6, 8].iter().for_each(|base| rig.remove(*base, &ALL));
    let report = rig.reopen(Cut::Kill, after_crash(0));
    assert_eq!((gaps(&report), report.lacks_last_segment), (vec![(6, 8)], true));
    assert_eq!(rig.log.log_end_offset(), Offset(8));

    let mut rig = Rig::new(small_segments());
    rig.append(&batch(1, 10, 0));
    rig.log.flush().unwrap();
    assert_eq!(rig.names_ending(DELETED_SUFFIX).len(), 0, "one segment needs no witness");
    rig.remove(0, &ALL);
    assert!(rig.reopen(Cut::Kill, after_crash(0)).lacks_last_segment);
}

#[test]
fn a_gap_that_is_given_up_keeps_its_aborted_transactions() {
    let mut rig = with_abort(small_segments());
    rig.append(&batch(1, 900, 0));
    rig.log.close_clean().unwrap();
    rig.remove(2, &[LOG]);
    assert_eq!(gaps(&rig.start_clean()), [(2, 3)]);
    rig.log.give_up_gaps().unwrap();
    rig.close_and_reopen();
    assert_eq!(read(&rig.log, 2, 1, i64::MAX).unwrap().base_offset, Offset(3));
    assert_eq!(rig.aborted(), [(0, 2)]);
}

#[test]
fn a_missing_transaction_index_is_rebuilt() {
    for is_sealed in [false, true] {
        let mut rig = with_abort(small_segments());
        if is_sealed {
            rig.append(&batch(1, 900, 0));
            rig.log.close_clean().unwrap();
        }
        rig.remove_files(&[TXN_INDEX, SNAPSHOT]);
        assert_eq!(rig.start_clean(), RecoveryReport::default());
        assert_eq!(rig.aborted(), [(0, 2)]);
    }
}

/// [`with_abort`] after the first two segments have left for the tier, and their batches.
fn tiered() -> (Rig, Vec<u8>) {
    let tiering = Tiering {
        is_copying: true,
        local_retention_ms: -1,
        local_retention_bytes: 0,
        copy_lag_ms: 0,
        copy_lag_bytes: -1,
    };
    let mut rig = with_abort(LogConfig { tiering: Some(tiering), ..small_segments() });
    let tiered = [rig.segment(0), rig.segment(1)].concat();
    rig.log.set_tiered_end(Some(Offset(2)));
    assert_eq!(rig.log.retain(WallMs(0), Offset(2)).unwrap().len(), 2);
    rig.log.close_clean().unwrap();
    (rig, tiered)
}

impl Rig {
    fn restore_producers(&mut self, tiered: &[u8]) {
        let mut producers = Producers::default();
        assert_eq!(replay_batches(&mut producers, tiered, Offset(2)), Some(Offset(2)));
        assert!(self.log.restore_producers(Offset(2), producers).unwrap());
    }
}

#[test]
fn a_tiered_log_without_its_only_segment_continues_after_the_tier() {
    let (mut rig, tiered) = tiered();
    let lost = rig.segment(2);
    rig.remove(2, &ALL);
    let report = rig.start_clean();
    assert_eq!(report.missing, Some((Offset(2), Offset(3))));
    assert_eq!((rig.log.log_start_offset(), rig.log.log_end_offset()), (Offset(0), Offset(2)));
    rig.restore_producers(&tiered);
    rig.log.append_as_follower(&lost, WallMs(0)).unwrap();
    assert_eq!(rig.aborted(), [(0, 2)]);
}

#[test]
fn a_refilled_segment_aborts_the_transactions_that_began_in_the_tier() {
    let (mut rig, tiered) = tiered();
    rig.append(&batch(1, 900, 0));
    rig.log.close_clean().unwrap();
    let lost = rig.segment(2);
    rig.remove(2, &ALL);
    assert_eq!(gaps(&rig.start_clean()), [(2, 3)]);
    assert!(rig.log.aborted_transactions(Offset(0), Offset(1)).is_err(), "they are unknown");
    assert!(rig.try_refill(2, &lost) && rig.log.is_incomplete());
    rig.restore_producers(&tiered);
    assert_eq!(rig.aborted(), [(0, 2)]);
}

#[test]
fn a_tiered_log_without_its_first_snapshot_waits_for_the_producers_of_the_tier() {
    let (mut rig, tiered) = tiered();
    rig.remove(2, &[SNAPSHOT, TXN_INDEX]);
    assert!(rig.start_clean().lacks_producers);
    assert!(rig.reopen(Cut::Forget, after_crash(3)).lacks_producers);
    assert_eq!(rig.log.last_stable_offset(Offset(3)), Offset(0));

    rig.restore_producers(&tiered);
    rig.close_and_reopen();
    assert_eq!((rig.aborted(), rig.log.last_stable_offset(Offset(3))), (vec![(0, 2)], Offset(3)));
}

#[test]
fn what_another_program_has_done_is_no_gap() {
    let mut rig = closed(small_segments(), 0);
    // Apache Kafka begins with this.
    rig.names_ending(DELETED_SUFFIX).iter().for_each(|path| rig.disk.remove_file(path).unwrap());
    [0, 4].iter().for_each(|base| rig.remove(*base, &ALL));
    assert_eq!(rig.start_clean(), RecoveryReport::default());
    rig.remove(6, &ALL);
    assert_eq!(gaps(&rig.start_clean()), [(6, 8)], "the start has written new witnesses");
}

#[test]
fn no_crash_looks_like_a_missing_file() {
    let changes: [fn(&mut Rig); 6] = [
        |rig| (0..3).for_each(|number| _ = rig.append(&batch(1, 600, number))),
        |rig| _ = rig.log.delete_records_before(Offset(7), WallMs(0)).unwrap(),
        |rig| assert!(compact(&mut rig.log, UNBOUNDED, WallMs(0)).unwrap() > 0),
        |rig| _ = rig.log.truncate_to(Offset(3), WallMs(0)).unwrap(),
        |rig| rig.log.truncate_fully_and_start_at(Offset(0), WallMs(0)).unwrap(),
        |rig| rig.log.truncate_fully_and_start_at(Offset(20), WallMs(0)).unwrap(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut rig = closed(compacted(), 0);
        rig.close_and_reopen();
        let disks = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&disks);
        rig.disk.before_each_change(move |disk| {
            let cuts = [Cut::Kill, Cut::Forget, Cut::TearBlocks(1)];
            seen.lock().unwrap().extend(cuts.map(|cut| disk.after(cut)));
        });
        change(&mut rig);
        rig.log.close_clean().unwrap();
        let disks = std::mem::take(&mut *disks.lock().unwrap());
        assert!(disks.len() > 10);
        for (step, disk) in disks.into_iter().enumerate() {
            rig.disk = disk;
            let report = rig.reopen(Cut::Kill, after_crash(0));
            let is_whole = report.gaps.is_empty() && !report.lacks_last_segment;
            assert!(is_whole, "change {number}, step {step}: {report:?}");
            assert_eq!(rig.names_ending(".quarantine").len(), 0, "change {number}, step {step}");
        }
    }
}

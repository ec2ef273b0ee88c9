//! One flipped bit, at every position of every file of a closed segment and of the partition. The
//! log stays usable, and no error blames the disk.

use super::compact::{UNBOUNDED, compact};
use super::*;
use crate::error::{Blame, ReadError};
use crate::names::{INDEX, LOG, SKIPPED, SNAPSHOT, TIME_INDEX, TXN_INDEX};

/// A log of several segments with idempotent, transactional and aborted records.
fn filled() -> Rig {
    let config = LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 150,
        min_cleanable_dirty_ratio: 0,
        ..LogConfig::default()
    };
    let mut rig = Rig::new(config);
    rig.log.set_topic_id("mpav7dCVQWSJYovnmjBlpw".parse().unwrap()).unwrap();
    for round in 0..6 {
        rig.append(&batch(2, 40, 1000 + 100 * i64::from(round)));
        rig.append(&idempotent(7, 0, 3 * round, 3));
        rig.append(&transactional(8, 0, round, 1));
        let committed = round % 2 == 0;
        rig.log.append_control(marker(8, 0, committed, 0), LeaderEpoch(0), WallMs(0)).unwrap();
    }
    rig.log.close_clean().unwrap();
    rig
}

/// The state of a log as readers see it: its batches from each offset, by timestamp, and the aborted transactions.
#[derive(PartialEq, Debug)]
struct Found {
    /// The base offset of the batch for each offset; `None` if it is damaged.
    batches: Vec<Option<i64>>,
    timestamps: Vec<Option<Option<i64>>>,
    aborted: Vec<i64>,
}

/// `None` for damaged records. Panics if the disk is blamed.
fn unless_damaged<T>(result: Result<T, StorageError>) -> Option<T> {
    match result {
        Ok(found) => Some(found),
        Err(error) => {
            assert_eq!(error.blame(), Blame::Files, "{error}");
            None
        }
    }
}

fn ask(log: &mut Log) -> Found {
    let end = log.log_end_offset();
    let options = ReadOptions { max_bytes: 1, upper: end, min_one_batch: true };
    let read = |offset: i64| {
        let slice = match log.read(Offset(offset), options) {
            Err(ReadError::Storage(error)) => unless_damaged(Err(error))?,
            slice => slice.unwrap(),
        };
        slice.map(|slice| slice.base_offset.0)
    };
    let batches = (log.log_start_offset().0..end.0).map(read).collect();
    let timestamps = (900..2200).step_by(100).map(|timestamp| {
        let found = unless_damaged(log.offset_for_timestamp(timestamp))?;
        Some(found.map(|found| found.offset.0))
    });
    let timestamps = timestamps.collect();
    let aborted = log.aborted_transactions(Offset(0), end).unwrap();
    let aborted = aborted.iter().map(|txn| txn.last_offset.0).collect();
    Found { batches, timestamps, aborted }
}

impl Rig {
    /// A copy of the log with a flipped bit in a file, opened again after a clean shutdown.
    fn flipped(&self, path: &Path, at: usize, bit: u8) -> Self {
        let disk = self.disk.after(Cut::Kill);
        disk.damage(path, at, |byte| byte ^ bit);
        let options = OpenOptions {
            clean_shutdown: true,
            recovery_point: self.log.log_end_offset(),
            log_start: Offset(0),
            now_ms: WallMs(0),
            is_synced: false,
        };
        let config = Arc::clone(&self.config);
        let (log, _) = Log::open(&as_disk(&disk), Path::new(DIR), config, options).unwrap();
        Self { disk, config: Arc::clone(&self.config), log }
    }

    fn compact(&mut self) {
        let cleanup_policy = crate::CleanupPolicy { delete: false, compact: true };
        self.log.set_config(Arc::new(LogConfig { cleanup_policy, ..*self.config }));
        match compact(&mut self.log, UNBOUNDED, WallMs(0)) {
            Ok(_) => {}
            Err(CompactError::Storage(error)) => drop(unless_damaged::<()>(Err(error))),
            Err(error) => panic!("{error}"),
        }
        self.log.set_config(Arc::clone(&self.config));
    }

    /// Everything that can happen to the log after that.
    fn live_on(mut self) {
        self.compact();
        self.append(&batch(1, 10, 3000));
        let end = self.log.log_end_offset();
        self.log.delete_records_before(Offset(9), WallMs(0)).unwrap();
        ask(&mut self.log);
        for clean_shutdown in [true, false] {
            if clean_shutdown {
                self.log.close_clean().unwrap();
            }
            let options = OpenOptions {
                clean_shutdown,
                recovery_point: end,
                log_start: Offset(9),
                now_ms: WallMs(0),
                is_synced: false,
            };
            self.reopen(Cut::Kill, options);
            ask(&mut self.log);
        }
        self.log.truncate_to(Offset(20), WallMs(0)).unwrap();
        self.log.retain(WallMs(i64::MAX / 2), self.log.log_end_offset()).unwrap();
        self.append(&batch(1, 10, 3000));
    }
}

#[test]
fn a_flipped_bit_in_an_index_changes_no_result() {
    let mut whole = filled();
    let expected = ask(&mut whole.log);
    assert!(expected.aborted.len() > 1 && whole.log.segments().len() > 3);
    let second = whole.log.segments().nth(1).unwrap().base_offset.0;
    for kind in [INDEX, TIME_INDEX, TXN_INDEX, SNAPSHOT] {
        let path = whole.path(second, kind);
        let len = whole.disk.len(&path).unwrap() as usize;
        assert!(len > 0, "{kind}");
        for (at, bit) in (0..len).flat_map(|at| [1, 64, 128].map(|bit| (at, bit))) {
            let mut rig = whole.flipped(&path, at, bit);
            // Only the scrub can verify possible values of the transaction index.
            if kind != TXN_INDEX {
                assert_eq!(ask(&mut rig.log), expected, "bit {bit} of byte {at} of the {kind}");
                rig.log.resume().unwrap();
                assert_eq!(ask(&mut rig.log), expected, "{kind}, rebuilt");
            }
            rig.live_on();
        }
    }
}

/// Scrubs the log. Returns the transactional batches that a `read_committed` reader then skips.
fn hidden_after_scrub(log: &mut Log) -> Vec<Offset> {
    let (mut check, mut from, mut data) = (crate::AbortedCheck::default(), Offset(0), Vec::new());
    let end = log.log_end_offset();
    while let Some(slice) = read(log, from.0, 1, end.0) {
        let bytes = slice.read_bytes().unwrap();
        log.check_aborted(&mut check, from, &bytes).unwrap();
        let batch = BatchIter::new(&bytes).next().unwrap().unwrap();
        data.extend((batch.is_transactional() && !batch.is_control()).then_some(from));
        from = batch.next_offset();
    }
    log.resume().unwrap();
    data.retain(|at| {
        let aborted = log.aborted_transactions(*at, end).unwrap();
        aborted.iter().any(|txn| txn.producer_id.0 == 8 && txn.first_offset <= *at)
    });
    data
}

#[test]
fn the_scrub_mends_a_flipped_bit_in_the_transaction_index() {
    let mut whole = filled();
    let expected = hidden_after_scrub(&mut whole.log);
    assert_eq!(expected.len(), 3);
    let path = whole.path(whole.log.segments().nth(1).unwrap().base_offset.0, TXN_INDEX);
    for bit in 0..8 * whole.disk.len(&path).unwrap() as usize {
        let mut rig = whole.flipped(&path, bit / 8, 1 << (bit % 8));
        assert_eq!(hidden_after_scrub(&mut rig.log), expected, "bit {bit}");
    }
}

#[test]
fn a_flipped_bit_in_records_costs_one_batch() {
    let mut whole = filled();
    let expected = ask(&mut whole.log);
    let second = whole.log.segments().nth(1).unwrap();
    let path = whole.path(second.base_offset.0, LOG);
    let mut lost = 0;
    for at in 0..second.size as usize {
        let mut rig = whole.flipped(&path, at, 1 << (at % 8));
        let found = ask(&mut rig.log);
        let differs = |(found, expected): (&Option<i64>, &Option<i64>)| found != expected;
        let differ = found.batches.iter().zip(&expected.batches).filter(|pair| differs(*pair));
        assert!(differ.count() <= 5, "byte {at}: {:?}", found.batches);
        lost += found.batches.iter().filter(|batch| batch.is_none()).count();
        rig.live_on();
    }
    assert!(lost > 0);
}

#[test]
fn damaged_files_of_the_partition_are_restored() {
    let mut whole = filled();
    let (expected, epochs) = (ask(&mut whole.log), whole.log.epochs().clone());
    let id = whole.log.topic_id().unwrap();
    for name in [crate::names::LEADER_EPOCH_CHECKPOINT, crate::names::PARTITION_METADATA] {
        let path = Path::new(DIR).join(name);
        for at in 0..whole.disk.len(&path).unwrap() as usize {
            let mut rig = whole.flipped(&path, at, 128);
            assert!(rig.log.belongs_to(id));
            assert_eq!(*rig.log.epochs(), epochs);
            assert_eq!(ask(&mut rig.log), expected);
        }
    }
}

#[test]
fn missing_files_cost_only_what_was_in_them() {
    let mut whole = filled();
    let expected = ask(&mut whole.log);
    let second = whole.log.segments().nth(1).unwrap().base_offset.0;
    for kind in [LOG, INDEX, TIME_INDEX, TXN_INDEX, SNAPSHOT] {
        // Removed before the start, and while the log is in use.
        for is_open in [false, true] {
            let mut rig = whole.flipped(&whole.path(second, INDEX), 0, 0);
            rig.disk.remove_file(&rig.path(second, kind)).unwrap();
            if !is_open {
                rig.reopen(
                    Cut::Kill,
                    OpenOptions {
                        clean_shutdown: true,
                        ..after_crash(expected.batches.len() as i64)
                    },
                );
            }
            let found = ask(&mut rig.log);
            if kind != LOG && kind != TXN_INDEX {
                assert_eq!(found, expected, "{kind}");
            }
            rig.live_on();
        }
    }
}

#[test]
fn a_patch_restores_a_batch_with_any_flipped_byte() {
    let rig = filled();
    let path = rig.path(0, LOG);
    let whole = rig.disk.read(&path).unwrap();
    let mut position = 0;
    for batch in BatchIter::new(&whole).map(Result::unwrap) {
        let offsets = batch.base_offset()..batch.next_offset();
        // A wrong base offset can put the blame on a neighbour.
        for at in position + 8..position + batch.size() {
            let mut flipped = rig.flipped(&path, at, 4);
            let segment = flipped.log.damaged_segment(offsets.start).unwrap().unwrap();
            let (damaged, mut patch) =
                (segment.locate(&offsets).unwrap().unwrap(), Patch::default());
            assert!(flipped.log.patch(&damaged, &patch).unwrap().is_none());
            assert!(damaged.extend(&mut patch, &whole[position..]), "{at}");
            assert!(flipped.log.patch(&damaged, &patch).unwrap().is_some(), "{at}");
            assert_eq!(flipped.disk.read(&path).unwrap(), whole, "{at}");
        }
        position += batch.size();
    }
}

#[test]
fn a_patch_takes_no_other_history_and_no_damage_and_leaves_a_truncated_log_alone() {
    let rig = filled();
    let path = rig.path(0, LOG);
    let whole = rig.disk.read(&path).unwrap();
    let mut rig = rig.flipped(&path, 70, 1);
    let segment = rig.log.damaged_segment(Offset(0)).unwrap().unwrap();
    let damaged = segment.locate(&(Offset(0)..Offset(2))).unwrap().unwrap();
    let mut patch = Patch::default();
    for (what, at) in [("base offset", 7), ("leader epoch", 15), ("record", 80)] {
        let mut other = whole.clone();
        other[at] ^= 1;
        assert!(!damaged.extend(&mut patch, &other), "{what}");
    }
    assert!(damaged.extend(&mut patch, &whole));
    rig.log.truncate_to(Offset(0), WallMs(0)).unwrap();
    rig.append(&batch(2, 40, 5));
    assert!(rig.log.patch(&damaged, &patch).unwrap().is_none());
}

/// The last segment has more than one batch.
fn filled_further() -> Rig {
    let mut rig = filled();
    rig.append(&batch(1, 10, 3000));
    rig.log.close_clean().unwrap();
    rig
}

impl Rig {
    /// A copy of the log with a flipped bit in a file, opened again after a crash.
    fn recovered(&self, path: &Path, at: usize, copies: Copies) -> Self {
        let disk = self.disk.after(Cut::Kill);
        disk.damage(path, at, |byte| byte ^ 1);
        let (found, config) = (&crate::journal::Found::default(), Arc::clone(&self.config));
        let replay = Replay { found, topic_id: None, partition: 0, copies };
        let opened =
            Log::open_and_replay(&as_disk(&disk), DIR.as_ref(), config, after_crash(0), replay);
        Self { disk, config: Arc::clone(&self.config), log: opened.unwrap().0 }
    }

    fn reopen_clean(&mut self) -> RecoveryReport {
        let end = self.log.log_end_offset().0;
        self.reopen(Cut::Kill, OpenOptions { clean_shutdown: true, ..after_crash(end) })
    }
}

#[test]
fn recovery_keeps_damage_that_may_have_a_copy() {
    let rig = filled_further();
    let is_kept = |base, copies| {
        let recovered = rig.recovered(&rig.path(base, LOG), 65, copies);
        recovered.log.log_end_offset() == rig.log.log_end_offset()
    };
    let all = [Copies::None, Copies::OfSealed, Copies::OfAll];
    assert_eq!(all.map(|it| is_kept(0, it)), [false, true, true]);
    assert_eq!(all.map(|it| is_kept(rig.log.active().base, it)), [false, false, true]);
}

#[test]
fn transactions_around_damage_are_undecided_until_the_patch_and_right_after_it() {
    let mut whole = filled();
    let (expected, end) = (ask(&mut whole.log), whole.log.log_end_offset());
    for base in whole.log.segments().take(2).map(|it| it.base_offset.0) {
        let path = whole.path(base, LOG);
        let (bytes, mut position) = (whole.disk.read(&path).unwrap(), 0);
        for batch in BatchIter::new(&bytes).map(Result::unwrap) {
            position += batch.size();
            let offsets = batch.base_offset()..batch.next_offset();
            let mut rig = whole.recovered(&path, position - 2, Copies::OfAll);
            rig.log.close_clean().unwrap();
            assert_eq!(rig.reopen_clean().damaged, [offsets.start]);
            let stable = if batch.header().is_control() { offsets.start.plus(-1) } else { end };
            assert_eq!(rig.log.last_stable_offset(end), stable);
            let segment = rig.log.damaged_segment(offsets.start).unwrap().unwrap();
            let (damaged, mut patch) =
                (segment.locate(&offsets).unwrap().unwrap(), Patch::default());
            assert!(damaged.extend(&mut patch, batch.bytes()));
            rig.log.patch(&damaged, &patch).unwrap().unwrap();
            rig.log.resume().unwrap();
            assert_eq!(ask(&mut rig.log), expected, "{offsets:?}");
            assert_eq!(rig.log.last_stable_offset(end), end);
            assert!(!rig.disk.exists(&rig.path(offsets.start.0, SKIPPED)));

            let mut rig = whole.recovered(&path, position - 2, Copies::OfAll);
            rig.log.set_aside_from(offsets.start, WallMs(0)).unwrap();
            assert_eq!(rig.log.first_doubtful_offset(), None);
        }
    }
}

#[test]
fn a_segment_that_is_cut_after_a_clean_shutdown_is_reported() {
    let whole = filled_further();
    let path = whole.path(whole.log.active().base, LOG);
    let bytes = whole.disk.read(&path).unwrap();
    let first = BatchIter::new(&bytes).next().unwrap().unwrap().size();
    for len in [0, first, first + 5, bytes.len() - 1] {
        let mut rig = filled_further();
        rig.disk.replace(&path, &bytes[..len]).unwrap();
        let end = whole.log.log_end_offset();
        for _start in 0..2 {
            let options = OpenOptions { clean_shutdown: true, ..after_crash(end.0) };
            let missing = rig.reopen(Cut::Kill, options).missing;
            assert_eq!(missing, Some((rig.log.log_end_offset(), end)), "{len}");
        }
    }
}

#[test]
fn damage_that_is_deleted_before_its_patch_is_remembered_until_the_log_is_replaced() {
    let whole = filled();
    let mut rig = whole.recovered(&whole.path(0, LOG), 65, Copies::OfAll);
    let second = rig.log.segments[1].base;
    assert!(rig.log.awaits_patch_below(second) && !rig.log.has_deleted_damage());
    rig.log.delete_records_before(Offset(second), WallMs(0)).unwrap();
    rig.log.close_clean().unwrap();
    rig.reopen_clean();
    assert!(!rig.log.awaits_patch_below(second) && rig.log.has_deleted_damage());
    rig.log.truncate_fully_and_start_at(Offset(second), WallMs(0)).unwrap();
    assert!(!rig.log.has_deleted_damage() && !rig.disk.exists(&rig.path(0, SKIPPED)));
}

#[test]
fn a_segment_does_not_leave_for_the_tier_before_its_patch() {
    let mut whole = filled();
    let mut damaged = whole.recovered(&whole.path(0, LOG), 65, Copies::OfSealed);
    let may_leave = |log: &mut Log| {
        log.flush().unwrap();
        log.tiered_end = Some(log.active().base);
        log.is_in_tier(log.segments[1].base)
    };
    assert!(may_leave(&mut whole.log) && !may_leave(&mut damaged.log));
}

#[test]
fn damage_below_the_log_start_costs_an_only_replica_no_later_record() {
    let mut rig = filled();
    let (path, end) = (rig.path(0, LOG), rig.log.log_end_offset());
    let bytes = rig.disk.read(&path).unwrap();
    let log_start = BatchIter::new(&bytes).next().unwrap().unwrap().next_offset();
    rig.disk.damage(&path, 65, |byte| byte ^ 1);
    rig.reopen(Cut::Kill, OpenOptions { log_start, ..after_crash(0) });
    assert_eq!(rig.log.log_end_offset(), end);
}

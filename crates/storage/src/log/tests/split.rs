//! Tests of splits, and of compaction with little room on the disk.

use kalda_model::WallMs;

use super::compact::{UNBOUNDED, compacted, keyed, proceed, seen};
use super::*;

/// One sealed segment with twelve batches of about 150 bytes, and two aborted transactions.
fn one_large_segment(key_of: fn(i64) -> String) -> Rig {
    let mut rig = Rig::new(LogConfig { segment_bytes: 1 << 20, ..compacted() });
    for round in 0..12 {
        let is_transactional = round % 5 == 4;
        let producer =
            Producer { id: ProducerId(round), epoch: ProducerEpoch(0), base_sequence: 0 };
        let options = BatchOptions { producer, is_transactional, ..BatchOptions::default() };
        rig.append(&keyed(options, &[(&key_of(round), Some(&format!("{round:080}")))], round));
        if is_transactional {
            rig.log.append_control(marker(round, 0, false, 0), LeaderEpoch(0), WallMs(0)).unwrap();
        }
    }
    rig.log.roll_from_size(0, WallMs(0)).unwrap();
    rig.log.flush().unwrap();
    rig.log.write_witnesses();
    rig
}

fn split(log: &mut Log, base: Offset, bytes_max: u64) -> Result<(), StorageError> {
    while let Some(mut split) = log.plan_split(base, bytes_max)? {
        split.write()?;
        assert!(log.split_in(&split)?);
    }
    Ok(())
}

/// The batches, the aborted transactions, and the offset for each timestamp.
fn content(log: &Log) -> (Vec<u8>, Vec<crate::AbortedTxn>, Vec<Option<FoundTimestamp>>) {
    let aborted = log.aborted_transactions(Offset(0), log.log_end_offset()).unwrap();
    let by_time = (0..13).map(|time| log.offset_for_timestamp(time).unwrap());
    (read_all(log, 0).to_vec(), aborted, by_time.collect())
}

#[test]
fn a_crash_at_any_step_of_a_split_changes_no_record() {
    let whole = content(&one_large_segment(|round| round.to_string()).log);
    assert_eq!(whole.1.len(), 2);
    for at in 0.. {
        let mut is_done = false;
        for cut in [Cut::Kill, Cut::Forget, Cut::TearBlocks(at.into())] {
            let mut rig = one_large_segment(|round| round.to_string());
            let end = rig.log.log_end_offset();
            rig.disk.set_faults(Faults { any: Some(at), ..Faults::default() });
            is_done = split(&mut rig.log, Offset(0), 800).is_ok();
            if is_done {
                rig.disk.set_faults(Faults::default());
                assert!(rig.log.segments().all(|segment| segment.size <= 800));
                assert_eq!(content(&rig.log), whole);
            }
            let report = rig.reopen(cut, after_crash(end.0));
            assert!(report.gaps.is_empty() && report.quarantined.is_empty(), "{at} {cut:?}");
            assert_eq!(content(&rig.log), whole, "{at} {cut:?}");
            assert_eq!(rig.log.size_bytes(), whole.0.len() as u64, "{at} {cut:?}");
        }
        if is_done {
            return assert!(at > 20, "{at}");
        }
    }
}

#[test]
fn a_split_frees_the_deleted_records_of_a_segment() {
    let mut rig = one_large_segment(|round| round.to_string());
    rig.log.delete_records_before(Offset(7), WallMs(0)).unwrap();
    let (kept, (first, deleted)) = (read_all(&rig.log, 7), rig.log.deleted_front().unwrap());
    assert_eq!(deleted + kept.len() as u64, first.size);
    let slice = read(&rig.log, 7, 1 << 20, 14).unwrap();
    assert!(!rig.log.has_cut(&slice));
    split(&mut rig.log, Offset(0), 500).unwrap();
    assert!(rig.log.has_cut(&slice));
    rig.log.drop_deleted(0, WallMs(0)).unwrap();
    assert_eq!((rig.log.size_bytes(), read_all(&rig.log, 7)), (kept.len() as u64, kept));
}

/// Compacts with `bytes_max` of room. Returns the number of splits.
fn compact_within(log: &mut Log, bytes_max: u64) -> usize {
    for splits in 0.. {
        let plan = log.plan_compaction(log.log_end_offset(), WallMs(0)).unwrap().unwrap();
        let mut rewriting = plan.map_keys(UNBOUNDED, &mut proceed).unwrap();
        rewriting.set_bytes_max(bytes_max);
        loop {
            match rewriting.rewrite_next(&mut proceed) {
                Ok(Some(rewritten)) => {
                    assert!(rewritten.bytes().1 <= bytes_max + 20);
                    assert!(log.swap_in(rewritten, WallMs(0)).unwrap());
                }
                Ok(None) => return splits,
                Err(CompactError::TooLarge(base)) => break split(log, base, bytes_max).unwrap(),
                Err(error) => panic!("{error}"),
            }
        }
    }
    unreachable!("the loop has no end")
}

#[test]
fn compaction_needs_room_for_a_piece_only() {
    for (key_of, bytes_max, splits, left) in [
        ((|round| (round % 8).to_string()) as fn(i64) -> String, 500, 1, 7),
        (|_| "same".to_owned(), 1300, 0, 1),
    ] {
        let mut rig = one_large_segment(key_of);
        assert_eq!(compact_within(&mut rig.log, bytes_max), splits);
        assert_eq!(seen(&rig.log).len(), left);
    }
}

#[test]
fn pressure_rolls_the_active_segment_for_its_compaction() {
    let half = LogConfig { min_cleanable_dirty_ratio: 500_000, ..compacted() };
    let mut rig = Rig::new(LogConfig { segment_bytes: 1 << 20, ..half });
    let mut plans = |pressure, value: &str| {
        rig.append(&keyed(BatchOptions::default(), &[("k", Some(value))], 0));
        let end = rig.log.log_end_offset();
        let plan = rig.log.plan_compaction_with(None, pressure, end, WallMs(0)).unwrap();
        plan.inspect(|plan| rig.log.set_cleaner_offset(plan.range().1)).is_some()
    };
    let value = "v".repeat(40_000);
    assert!(!plans(Pressure::Short, "small") && !plans(Pressure::None, &value));
    assert!(plans(Pressure::Tight, &value));
    assert!(!plans(Pressure::Tight, &value), "less than half is dirty");
    assert!(plans(Pressure::Short, "small"));
}

//! Tests of reads at the end, by timestamp, and of closed files.

use super::*;
use crate::error::ReadError;

#[test]
fn reads_at_the_end_need_no_lookup_on_disk() {
    let mut rig = Rig::new(LogConfig::default());
    for index in 0..50 {
        rig.append(&batch(2, 100, index));
    }
    let before = rig.disk.reads();
    let slice = read(&rig.log, 97, 1 << 20, 98).unwrap();
    assert_eq!(slice.base_offset, Offset(96));
    let slice = read(&rig.log, 90, 400, i64::MAX).unwrap();
    assert_eq!(rig.disk.reads(), before);
    assert!(slice.len <= 400);
}

#[test]
fn a_lookup_leaves_each_read_of_the_disk_to_its_caller_and_finds_whole_batches() {
    const END: i64 = 1_500;
    let mut rig = Rig::new(LogConfig { segment_bytes: 4 << 20, ..LogConfig::default() });
    for index in 0..END {
        rig.append(&batch(1, [30, 900, 9_000][index as usize % 3], index));
    }
    rig.close_and_reopen();
    for (from, max_bytes) in (0..END - 1).step_by(97).zip([1, 5_000, 300_000].into_iter().cycle()) {
        let expected = read_all(&rig.log, from);
        rig.disk.evict();
        let options = ReadOptions { max_bytes, upper: Offset(END - 1), min_one_batch: true };
        let lookup = || Some(rig.log.read(Offset(from), options).ok()??.read_bytes());
        let mut loads = 0;
        let bytes = loop {
            let evicted = rig.disk.evicted_pages();
            let found = crate::only_cached(lookup);
            assert_eq!(rig.disk.evicted_pages(), evicted, "the lookup of {from} has read the disk");
            match found {
                Ok(bytes) => break bytes.unwrap().unwrap(),
                Err(uncached) => assert!(uncached.load()),
            }
            loads += 1;
            assert!(loads < 16, "{from}");
        };
        assert!(loads > 0 && !bytes.is_empty() && expected.starts_with(&bytes), "{from}");
        assert!(kalda_records::BatchIter::new(&bytes).all(|batch| batch.is_ok()), "{from}");
    }
    assert!(!rig.log.segments.iter().any(|segment| segment.is_flawed()), "a miss is no damage");
}

#[test]
fn offsets_outside_the_log_are_errors_and_a_read_at_the_end_is_empty() {
    let mut rig = Rig::new(LogConfig::default());
    rig.append(&batch(3, 10, 0));
    rig.log.delete_records_before(Offset(1), WallMs(0)).unwrap();
    let options = ReadOptions { max_bytes: 100, upper: Offset(3), min_one_batch: true };
    for from in [-1, 0, 4] {
        let error = rig.log.read(Offset(from), options).unwrap_err();
        assert!(matches!(error, ReadError::OutOfRange { .. }), "{from}");
    }
    assert!(rig.log.read(Offset(3), options).unwrap().is_none());
    let options = ReadOptions { min_one_batch: false, max_bytes: 10, ..options };
    assert!(rig.log.read(Offset(1), options).unwrap().is_none(), "it does not fit");
}

#[test]
fn a_slice_can_be_read_after_its_segment_was_removed() {
    let config = LogConfig { retention_bytes: 0, ..small_segments() };
    let mut rig = Rig::new(config);
    for index in 0..10 {
        rig.append(&batch(1, 300, index));
    }
    let slice = read(&rig.log, 0, 100, i64::MAX).unwrap();
    let before = slice.read_bytes().unwrap();
    assert!(!rig.log.retain(WallMs(0), Offset(10)).unwrap().is_empty());
    rig.remove_due_files(WallMs(i64::MAX));
    assert!(!rig.disk.exists(&rig.path(0, "log")));
    assert!(!rig.disk.exists(&rig.path(0, "log.deleted")));
    assert_eq!(slice.read_bytes().unwrap(), before);
}

#[test]
fn lookups_by_timestamp_work_across_segments_and_restarts() {
    let mut rig = Rig::new(small_segments());
    for index in 0..30 {
        // Slightly out of order: 1000, 990, 1020, 1010 …
        let timestamp = 1000 + 10 * (if index % 2 == 0 { index } else { index - 2 });
        rig.append(&batch(1, 150, timestamp));
    }
    for _ in 0..2 {
        let found = |timestamp| rig.log.offset_for_timestamp(timestamp).unwrap();
        assert_eq!(found(0).unwrap().offset, Offset(0));
        assert_eq!(found(1000).unwrap().offset, Offset(0));
        assert_eq!(found(1001).unwrap().offset, Offset(2));
        assert_eq!(found(1021).unwrap().offset, Offset(4));
        assert_eq!(found(1280).unwrap().offset, Offset(28));
        assert_eq!(found(1281), None);
        let newest = rig.log.max_timestamp().unwrap().unwrap();
        assert_eq!((newest.timestamp, newest.offset), (1280, Offset(28)));
        rig.close_and_reopen();
    }
}

#[test]
fn lookups_by_timestamp_work_in_compressed_batches() {
    let mut rig = Rig::new(LogConfig::default());
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: kalda_records::Compression::Zstd,
        ..BatchOptions::default()
    });
    for timestamp in [10, 20, 30] {
        builder.append(timestamp, None, Some(b"v"), &[]);
    }
    rig.append(&builder.build().unwrap());
    let found = rig.log.offset_for_timestamp(15).unwrap().unwrap();
    assert_eq!((found.timestamp, found.offset), (20, Offset(1)));
    assert_eq!(rig.log.max_timestamp().unwrap().unwrap().offset, Offset(2));
}

#[test]
fn opening_after_a_clean_shutdown_reads_only_the_end_of_the_log() {
    let mut rig = Rig::new(small_segments());
    for index in 0..20 {
        rig.append(&batch(1, 150, index));
    }
    rig.close_and_reopen();
    let reads_to_open = rig.disk.reads();
    assert!(
        reads_to_open <= 5,
        "leader epochs, one snapshot and the last headers: {reads_to_open}"
    );
    assert_eq!(rig.log.log_end_offset(), Offset(20));
    assert_eq!(rig.log.flushed_offset(), Offset(20));
}

//! Tests of retention: which segments are removed, and when.

use super::*;

fn filled(config: LogConfig) -> Rig {
    let mut rig = Rig::new(config);
    for index in 0..20 {
        rig.append(&batch(1, 300, 1000 * index));
    }
    rig
}

#[test]
fn records_above_the_high_watermark_are_kept() {
    let config = LogConfig { retention_ms: 0, retention_bytes: 0, ..small_segments() };
    let mut rig = filled(config);
    assert!(rig.log.retain(WallMs(i64::MAX), Offset(0)).unwrap().is_empty());
    let second = rig.log.segments().nth(1).unwrap().base_offset;
    let gone = rig.log.retain(WallMs(i64::MAX), second).unwrap();
    assert_eq!(gone.len(), 1);
    assert_eq!(rig.log.log_start_offset(), second);
}

#[test]
fn old_segments_are_removed_even_the_active_one() {
    let config = LogConfig { retention_ms: 5_000, ..small_segments() };
    let mut rig = filled(config);
    let gone = rig.log.retain(WallMs(12_500), Offset(20)).unwrap();
    assert!(gone.iter().all(|(_, reason)| *reason == Retained::Time));
    assert_eq!(
        rig.log.log_start_offset(),
        Offset(8),
        "the segment with 6,000 and 7,000 is removed"
    );
    rig.log.retain(WallMs(1_000_000), Offset(20)).unwrap();
    assert_eq!(rig.log.log_start_offset(), Offset(20));
    assert_eq!(rig.log.size_bytes(), 0);
    assert_eq!(rig.append(&batch(1, 10, 1)).base_offset, Offset(20));
}

#[test]
fn at_least_retention_bytes_are_kept() {
    let config = LogConfig { retention_bytes: 2_000, ..small_segments() };
    let mut rig = filled(config);
    rig.log.retain(WallMs(0), Offset(20)).unwrap();
    assert!((2_000..3_000).contains(&rig.log.size_bytes()), "{}", rig.log.size_bytes());
}

#[test]
fn a_size_of_zero_keeps_no_segment() {
    let mut rig = filled(LogConfig { retention_bytes: 0, ..small_segments() });
    rig.log.retain(WallMs(0), Offset(20)).unwrap();
    assert_eq!((rig.log.log_start_offset(), rig.log.size_bytes()), (Offset(20), 0));
}

#[test]
fn compacted_logs_lose_only_segments_below_the_log_start_offset() {
    let cleanup_policy = crate::CleanupPolicy { delete: false, compact: true };
    let config =
        LogConfig { cleanup_policy, retention_ms: 0, retention_bytes: 0, ..small_segments() };
    let mut rig = filled(config);
    assert!(rig.log.retain(WallMs(i64::MAX), Offset(20)).unwrap().is_empty());
    assert_eq!(rig.log.delete_records_before(Offset(10), WallMs(0)).unwrap(), Offset(10));
    assert!(rig.log.segments().next().unwrap().base_offset <= Offset(10));
    assert!(rig.log.segments().nth(1).unwrap().base_offset > Offset(10));
}

#[test]
fn renamed_files_are_removed_after_the_delay_or_at_the_next_start() {
    let config = LogConfig { retention_bytes: 0, file_delete_delay_ms: 60, ..small_segments() };
    let mut rig = filled(config);
    rig.log.retain(WallMs(1000), Offset(20)).unwrap();
    assert!(rig.disk.exists(&rig.path(0, "log.deleted")));
    assert_eq!(rig.log.next_removal_ms(), Some(WallMs(1060)));
    assert_eq!(rig.remove_due_files(WallMs(1059)), 0);
    rig.close_and_reopen();
    assert!(!rig.disk.exists(&rig.path(0, "log.deleted")));
    let entries = rig.disk.list(Path::new(DIR)).unwrap();
    assert!(entries.iter().all(|entry| !entry.name.contains("deleted")), "{entries:?}");
}

#[test]
fn the_oldest_sealed_segment_can_go_before_its_retention() {
    let mut rig = filled(small_segments());
    let end = rig.log.log_end_offset();
    let second = rig.log.segments().nth(1).unwrap().base_offset;
    assert_eq!(rig.log.oldest_sealed(second.plus(-1)).unwrap(), None, "it is not committed");
    let oldest = rig.log.oldest_sealed(end).unwrap().unwrap();
    assert_eq!(oldest.newest_ms, WallMs(1000 * (second.0 - 1)));
    let before = rig.log.size_bytes();
    assert_eq!(rig.log.remove_oldest_sealed(WallMs(7), second.plus(-1)).unwrap(), None);
    let gone = rig.log.remove_oldest_sealed(WallMs(7), end).unwrap().unwrap();
    assert_eq!(gone.size, oldest.size);
    assert_eq!((rig.log.log_start_offset(), rig.log.size_bytes()), (second, before - oldest.size));
    assert!(!rig.log.take_due_files(WallMs(7)).is_empty(), "the space is free at once");
    while rig.log.remove_oldest_sealed(WallMs(7), end).unwrap().is_some() {}
    assert_eq!(rig.log.segments().len(), 1, "the active segment stays");
}

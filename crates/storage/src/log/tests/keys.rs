//! Tests of key indexes and of erasures.

use std::ops::Range;

use kalda_records::erase::{Erased, KeyMark, Selection, key_hash};
use kalda_records::{Compression, RecordView};

use super::compact::{UNBOUNDED, compact, compacted, keyed, proceed, seen};
use super::*;
use crate::names::{KEYS, LOG};

#[derive(Debug)]
struct OfKey(&'static str);

impl Selection for OfKey {
    fn offsets(&self) -> Range<Offset> {
        Offset(0)..Offset(i64::MAX)
    }

    fn key_hash(&self) -> Option<u32> {
        Some(key_hash(self.0.as_bytes()))
    }

    fn has(&self, _: LeaderEpoch, record: &RecordView<'_>) -> bool {
        record.key == Some(self.0.as_bytes())
    }
}

/// Appends a batch of 100 KB for each key.
fn put(rig: &mut Rig, keys: &str) {
    let value = "v".repeat(100_000);
    for key in keys.split(' ') {
        rig.append(&keyed(BatchOptions::default(), &[(key, Some(&value))], 0));
    }
}

fn roll(rig: &mut Rig) {
    rig.log.roll_at(rig.log.log_end, WallMs(0)).unwrap();
}

fn index(log: &Log, keyless: Keyless) {
    for segment in log.segments() {
        log.key_indexes().build(segment.base_offset, keyless, &|| true, &mut proceed).unwrap();
    }
}

/// The offsets that a reader of `key` must read.
fn candidates(log: &Log, key: &str) -> Vec<i64> {
    let absent = log.key_indexes().look_up(key_hash(key.as_bytes())).offsets;
    (log.log_start..log.log_end).filter(|at| !absent.iter().any(|it| it.contains(at))).collect()
}

fn erase(log: &mut Log, selection: &OfKey) -> Result<Erased, CompactError> {
    let (mut left, files) = (selection.offsets(), log.side_files());
    let mut erased = files.receipt(1);
    while let Some(sweep) = log.plan_sweep(left.clone())? {
        if sweep.finds(selection, &mut proceed)? {
            if !sweep.is_sealed() {
                log.seal_swept(&sweep, WallMs(0))?;
                continue;
            }
            let rewritten = sweep.rewrite(selection, &mut erased, &mut proceed)?;
            files.write_receipt(1, &erased)?;
            assert!(log.swap_in(rewritten, WallMs(0))?);
        }
        left.start = sweep.end();
    }
    files.remove_old_segments()?;
    Ok(erased)
}

#[test]
fn a_lookup_leaves_the_chunks_with_the_key_and_what_has_no_index() {
    let mut rig = Rig::new(LogConfig::default());
    put(&mut rig, "a b c d e f a h i");
    roll(&mut rig);
    put(&mut rig, "j k l");
    index(&rig.log, Keyless::Skip);
    put(&mut rig, "m");
    assert_eq!(candidates(&rig.log, "a"), [0, 1, 2, 6, 7, 8, 12]);
    assert_eq!(candidates(&rig.log, "k"), [9, 10, 11, 12]);
    // The index of the active segment grows.
    index(&rig.log, Keyless::Skip);
    assert_eq!((candidates(&rig.log, "m"), candidates(&rig.log, "z")), (vec![12], vec![]));
}

#[test]
fn many_keys_are_all_found() {
    let mut rig = Rig::new(LogConfig::default());
    let keys: Vec<String> = (0..40_000).map(|number| format!("customer-{number}")).collect();
    for some in keys.chunks(1000) {
        let records: Vec<_> = some.iter().map(|key| (key.as_str(), Some("a value"))).collect();
        let options = BatchOptions { compression: Compression::Lz4, ..BatchOptions::default() };
        rig.append(&keyed(options, &records, 0));
    }
    index(&rig.log, Keyless::Skip);
    for (offset, key) in (0..).zip(&keys).step_by(37) {
        let absent = rig.log.key_indexes().look_up(key_hash(key.as_bytes())).offsets;
        assert!(!absent.is_empty() && absent.iter().all(|it| !it.contains(&offset)), "{key}");
    }
}

#[test]
fn a_segment_without_keys_gets_an_index_only_on_request() {
    let mut rig = Rig::new(LogConfig::default());
    put(&mut rig, "   a");
    index(&rig.log, Keyless::Skip);
    assert_eq!(candidates(&rig.log, "a"), [0, 1, 2, 3]);
    index(&rig.log, Keyless::Index);
    assert_eq!(candidates(&rig.log, "a"), [3]);
}

#[test]
fn an_index_of_other_records_says_nothing() {
    let mut rig = Rig::new(LogConfig::default());
    put(&mut rig, "a b c");
    index(&rig.log, Keyless::Skip);
    rig.log.truncate_to(Offset(1), WallMs(0)).unwrap();
    assert_eq!(candidates(&rig.log, "x"), [0]);
    // The segment has its old size again.
    put(&mut rig, "x y");
    assert_eq!(candidates(&rig.log, "x"), [0, 1, 2]);
    put(&mut rig, "z");
    index(&rig.log, Keyless::Skip);
    assert_eq!((candidates(&rig.log, "x"), candidates(&rig.log, "b")), (vec![0, 1, 2], vec![]));
}

#[test]
fn no_damaged_byte_of_an_index_hides_a_key() {
    let mut rig = Rig::new(LogConfig::default());
    put(&mut rig, "a b c d");
    index(&rig.log, Keyless::Skip);
    let path = rig.path(0, KEYS);
    let intact = rig.disk.read(&path).unwrap();
    for at in 0..intact.len() {
        for change in [|byte: u8| byte ^ 1, |_| 0] {
            rig.disk.replace(&path, &intact).unwrap();
            rig.disk.damage(&path, at, change);
            assert!(candidates(&rig.log, "d").contains(&3), "byte {at}");
        }
        rig.disk.replace(&path, &intact[..at]).unwrap();
        assert_eq!(candidates(&rig.log, "d"), [0, 1, 2, 3], "{at} bytes");
    }
}

#[test]
fn indexes_go_with_their_segments_unless_those_are_in_the_tier() {
    let has = |rig: &Rig, base| rig.disk.exists(&rig.path(base, KEYS));
    let mut rig = Rig::new(LogConfig { segment_bytes: 250_000, ..compacted() });
    put(&mut rig, "a a b c d");
    index(&rig.log, Keyless::Skip);
    compact(&mut rig.log, UNBOUNDED, WallMs(0)).unwrap();
    assert_eq!([0, 2].map(|base| has(&rig, base)), [false, true]);
    rig.log.delete_records_before(Offset(4), WallMs(0)).unwrap();
    rig.log.key_indexes().remove_stale().unwrap();
    assert_eq!([2, 4].map(|base| has(&rig, base)), [false, true]);

    let tiering = crate::Tiering {
        is_copying: true,
        local_retention_ms: -1,
        local_retention_bytes: 1,
        copy_lag_ms: 0,
        copy_lag_bytes: -1,
    };
    let config = LogConfig { segment_bytes: 250_000, tiering: Some(tiering), ..Default::default() };
    let mut rig = Rig::new(config);
    put(&mut rig, "a b c d e");
    index(&rig.log, Keyless::Skip);
    rig.log.flush().unwrap();
    rig.log.set_tiered_end(Some(Offset(4)));
    rig.log.retain(WallMs(0), Offset(5)).unwrap();
    rig.log.key_indexes().remove_stale().unwrap();
    assert_eq!((rig.log.local_start_offset(), candidates(&rig.log, "c")), (Offset(4), vec![2, 3]));
    // After an unclean election, another leader has written these offsets.
    rig.log.epochs = EpochCache::new(vec![(LeaderEpoch(7), Offset(0))]);
    assert_eq!(candidates(&rig.log, "c"), [0, 1, 2, 3]);
}

/// Three segments with the key `secret`: alone in a batch, between other records, in an aborted
/// transaction, and as the last record of a producer.
fn with_secrets() -> Rig {
    let mut rig = Rig::new(LogConfig::default());
    let of = |id, base_sequence, is_transactional| BatchOptions {
        producer: Producer { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence },
        is_transactional,
        ..BatchOptions::default()
    };
    let [secret, a, b] = ["secret", "a", "b"].map(|key| (key, Some("value")));
    rig.append(&keyed(BatchOptions::default(), &[secret], 0));
    rig.append(&keyed(BatchOptions::default(), &[a, secret, b], 0));
    roll(&mut rig);
    rig.append(&keyed(of(1, 0, true), &[secret, a], 0));
    rig.log.append_control(marker(1, 0, false, 0), LeaderEpoch(0), WallMs(0)).unwrap();
    roll(&mut rig);
    rig.append(&keyed(of(2, 0, false), &[b, secret], 0));
    index(&rig.log, Keyless::Skip);
    rig.log.flush().unwrap();
    rig
}

#[test]
fn a_crash_at_any_step_of_an_erasure_loses_no_other_record() {
    let mut kept = seen(&with_secrets().log);
    kept.retain(|(_, key, _)| key != "secret");
    let mut states = std::collections::BTreeSet::new();
    for at in 0..1000 {
        let mut is_done = false;
        for cut in [Cut::Kill, Cut::Forget, Cut::TearBlocks(at.into())] {
            let mut rig = with_secrets();
            rig.disk.set_faults(Faults { any: Some(at), ..Faults::default() });
            is_done = erase(&mut rig.log, &OfKey("secret")).is_ok();
            let report = rig.reopen(cut, after_crash(9));
            assert_eq!((report.torn, report.quarantined), (None, vec![]), "{at} {cut:?}");
            let (left, others): (Vec<_>, Vec<_>) =
                seen(&rig.log).into_iter().partition(|(_, key, _)| key == "secret");
            assert_eq!((&others, rig.log.log_end), (&kept, 9), "{at} {cut:?}");
            assert!(!is_done || left.is_empty(), "{at} {cut:?}");
            states.insert(left.iter().map(|(offset, _, _)| *offset).collect::<Vec<_>>());

            let erased = erase(&mut rig.log, &OfKey("secret")).unwrap();
            assert_eq!((erased.count, erased.offsets), (4, vec![0, 2, 4, 8]), "{at} {cut:?}");
            for file in rig.disk.list(Path::new(DIR)).unwrap() {
                let content = rig.disk.read(&Path::new(DIR).join(&file.name)).unwrap();
                assert!(!content.windows(6).any(|it| it == b"secret"), "{}", file.name);
            }
        }
        if is_done {
            break;
        }
    }
    // Each segment has all its records of the key, or none.
    assert_eq!(states, [vec![0, 2, 4, 8], vec![4, 8], vec![8], vec![]].into());
}

#[test]
fn producers_and_transactions_survive_an_erasure() {
    let mut rig = with_secrets();
    let aborted = rig.log.aborted_transactions(Offset(0), Offset(9)).unwrap();
    erase(&mut rig.log, &OfKey("secret")).unwrap();
    erase(&mut rig.log, &OfKey("b")).unwrap();
    // Only the batches are left to tell the state.
    rig.log.drop_snapshots_after(-1).unwrap();
    rig.reopen(Cut::Kill, after_crash(0));
    assert_eq!(aborted.len(), 1);
    assert_eq!(rig.log.aborted_transactions(Offset(0), Offset(9)).unwrap(), aborted);
    let again = rig.append(&idempotent(2, 0, 0, 2));
    assert_eq!((again.is_duplicate, again.base_offset), (true, Offset(7)));
    assert_eq!(rig.append(&idempotent(2, 0, 2, 1)).base_offset, Offset(9));
}

#[test]
fn a_damaged_batch_stops_an_erasure() {
    let mut rig = with_secrets();
    rig.disk.damage(&rig.path(0, LOG), 70, |byte| byte ^ 1);
    let error = erase(&mut rig.log, &OfKey("secret")).unwrap_err();
    assert!(matches!(error, CompactError::Storage(StorageError::Records { .. })), "{error}");
}

#[test]
fn an_index_marks_the_chunks_whose_keys_may_have_a_schema() {
    let mut rig = Rig::new(LogConfig::default());
    put(&mut rig, "a b c d \0\0\0\0\x01anna f");
    index(&rig.log, Keyless::Index);
    let absent = |mark: KeyMark| rig.log.key_indexes().look_up(mark.hash()).offsets;
    assert_eq!(KeyMark::ALL.map(absent), [3, 6].map(|end| [Range { start: 0, end }]));
}

//! Crashes, power cuts and full disks: flushed decisions survive, the others survive completely or
//! not at all, and no epoch has two leaders.

use kalda_env::SeededRng;
use kalda_storage::fault_disk::{Cut, FaultDisk, Faults};

use kalda_protocol::stored::metadata::AbortTransactionRecord;

use super::*;
use crate::quorum::Effect;

/// The decisions that a start replayed.
#[derive(Default)]
struct Decisions {
    made: Vec<Vec<String>>,
    /// The names in an open metadata transaction.
    held: Option<Vec<String>>,
}

impl Decisions {
    fn replay(&mut self, records: &[MetadataRecord]) {
        let mut names = Vec::new();
        for record in records {
            match record {
                MetadataRecord::Topic(topic) => names.push(topic.name.clone()),
                MetadataRecord::BeginTransaction(_) => self.held = Some(Vec::new()),
                MetadataRecord::EndTransaction(_) => self.made.push(self.held.take().unwrap()),
                MetadataRecord::AbortTransaction(_) => drop(self.held.take().unwrap()),
                other => panic!("{other:?}"),
            }
        }
        match &mut self.held {
            Some(held) => held.append(&mut names),
            None if names.is_empty() => {}
            None => self.made.push(names),
        }
    }
}

/// Starts the node and replays the committed records. Like the controller, it aborts an open
/// metadata transaction.
fn open(disk: &FaultDisk) -> (Alone, Decisions) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let opening = opening(&disk, Path::new("/data"));
    disk.create_dir_all(opening.log_dir).unwrap();
    let mut alone = Alone::open(&opening).unwrap();
    alone.flush();
    let mut decisions = Decisions::default();
    if let Some((_, records)) = alone.log.newest_snapshot_records().unwrap() {
        decisions.replay(&records);
    }
    for batch in alone.committed().unwrap() {
        decisions.replay(&batch.records);
    }
    if decisions.held.is_some() {
        let abort = AbortTransactionRecord { reason: None };
        alone.append(&[MetadataRecord::AbortTransaction(abort.clone())]).unwrap();
        alone.flush();
        decisions.replay(&[MetadataRecord::AbortTransaction(abort)]);
    }
    (alone, decisions)
}

fn decision(number: usize, records: usize) -> (Vec<String>, Vec<MetadataRecord>) {
    let names: Vec<String> = (0..records).map(|n| format!("{number}-{n}")).collect();
    let records = names.iter().map(|name| topic(name)).collect();
    (names, records)
}

/// Many short runs on one disk, each ended by a power cut or a crash.
#[test]
fn flushed_decisions_survive_every_power_cut() {
    for seed in 0..150_u64 {
        let numbers = SeededRng::new(seed);
        let mut disk = FaultDisk::default();
        let mut expected: Vec<Vec<String>> = Vec::new();
        let mut epoch_before = LeaderEpoch(0);
        let mut number = 0;
        for life in 0..6 {
            let (mut log, replayed) = open(&disk);
            assert_eq!(replayed.made, expected, "seed {seed}, life {life}");
            assert!(log.quorum.epoch() > epoch_before, "seed {seed}: one leadership per epoch");
            epoch_before = log.quorum.epoch();
            // Replayed records are durable before the first response.
            log.flush();
            let mut durable = expected.len();
            for _ in 0..numbers.next() % 12 {
                let (names, records) = decision(number, 1 + numbers.next() as usize % 5);
                number += 1;
                log.append(&records).unwrap();
                expected.push(names);
                if numbers.next().is_multiple_of(3) {
                    log.flush();
                    durable = expected.len();
                }
                if durable == expected.len() && numbers.next().is_multiple_of(7) {
                    // Replaying a snapshot counts as one long decision.
                    let all: Vec<_> = expected.concat();
                    let records: Vec<_> = all.iter().map(|name| topic(name)).collect();
                    log.snapshot(records);
                    expected = vec![all];
                    durable = 1;
                }
            }
            let seed = numbers.next();
            let cut = match seed % 4 {
                0 => Cut::Kill,
                1 => Cut::Forget,
                2 => Cut::TearAtByte(seed),
                _ => Cut::TearBlocks(seed),
            };
            disk = disk.after(cut);
            drop(log);
            let (_, replayed) = open(&disk.after(Cut::Kill));
            let kept = replayed.made.len();
            assert!(kept >= durable, "{cut:?}: {kept} of {durable} in life {life}");
            assert_eq!(replayed.made[..], expected[..kept], "whole decisions, in order");
            expected.truncate(kept);
        }
    }
}

#[test]
fn a_decision_of_several_batches_survives_completely_or_not_at_all() {
    // The number of successful writes: the first batch of the transaction, its parts, the last
    // batch.
    for writes in 0..6 {
        let disk = FaultDisk::default();
        let (mut log, _) = open(&disk);
        let (before, records) = decision(0, 2);
        log.append(&records).unwrap();
        log.flush();
        let (large, records) = decision(1, RECORDS_PER_BATCH_MAX + 1);
        disk.set_faults(Faults { write: Some(writes), ..Faults::default() });
        let is_whole = log.append(&records).is_ok();
        drop(log);
        disk.set_faults(Faults::default());
        let disk = disk.after(Cut::Kill);
        let (mut log, replayed) = open(&disk);
        let mut expected = vec![before];
        expected.extend(is_whole.then_some(large));
        assert_eq!(replayed.made.len(), expected.len(), "{writes} writes");
        assert_eq!(replayed.made, expected);
        assert_eq!(replayed.held, None, "the open transaction is aborted");
        // Later records are not part of the aborted transaction.
        let (after, records) = decision(2, 1);
        log.append(&records).unwrap();
        log.flush();
        drop(log);
        expected.push(after);
        assert_eq!(open(&disk.after(Cut::Forget)).1.made, expected, "{writes} writes");
    }
}

#[test]
fn every_start_on_a_damaged_log_fails() {
    let disk = FaultDisk::default();
    let (mut log, _) = open(&disk);
    for number in 0..5 {
        log.append(&decision(number, 2).1).unwrap();
    }
    log.flush();
    drop(log);
    let dir = Path::new("/data/__cluster_metadata-0");
    disk.damage(&dir.join("00000000000000000000.log"), 200, |byte| byte ^ 1);
    let as_disk: Arc<dyn Disk> = Arc::new(disk);
    for _ in 0..3 {
        let refused = MetadataLog::open(&opening(&as_disk, Path::new("/data"))).unwrap_err();
        assert!(refused.to_string().contains("damaged"), "{refused}");
    }
}

/// The disk kept a later sector and lost an earlier one. The simulation of whole nodes found it
/// with seed 10184.
#[test]
fn the_node_starts_after_a_power_cut_that_lost_a_sector() {
    let disk = FaultDisk::default();
    let (mut log, _) = open(&disk);
    let (before, records) = decision(0, 2);
    log.append(&records).unwrap();
    log.flush();
    let durable = log.log.end_offset();
    for number in 1..5 {
        log.append(&decision(number, 30).1).unwrap();
    }
    log.log.log_mut().flush().unwrap();
    drop(log);
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    for at in 512..1024 {
        disk.damage(path, at, |_| 0);
    }
    for _ in 0..3 {
        let (log, replayed) = open(&disk);
        assert_eq!(replayed.made, std::slice::from_ref(&before));
        assert!(log.log.end_offset() > durable, "it is the leader and appends");
    }
}

#[test]
fn a_start_fails_if_durable_records_are_missing() {
    let disk = FaultDisk::default();
    let (mut log, _) = open(&disk);
    for number in 0..5 {
        log.append(&decision(number, 2).1).unwrap();
    }
    log.flush();
    let durable = log.log.end_offset();
    drop(log);
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    let file = disk.open(path, kalda_env::OpenMode::Read).unwrap();
    file.set_len(file.len().unwrap() - 20).unwrap();
    let as_disk: Arc<dyn Disk> = Arc::new(disk);
    let opening = Opening { recovery_point: durable, ..opening(&as_disk, Path::new("/data")) };
    for _ in 0..2 {
        assert!(MetadataLog::open(&opening).is_err());
    }
}

/// A follower truncated its log and lost power before the lower recovery point was on disk. It did
/// not start any more. The simulation of whole nodes found it with seed 81847.
#[test]
fn a_truncation_is_reported_so_that_the_recovery_point_is_lowered() {
    let disk = FaultDisk::default();
    let (mut log, _) = open(&disk);
    for number in 0..5 {
        log.append(&decision(number, 2).1).unwrap();
    }
    log.flush();
    let cut_at = Offset(log.log.end_offset().0 - 2);
    let after = Effect::Resigned { epoch: LeaderEpoch(1) };
    let outcomes = [Effect::Truncate(cut_at), after];
    let outcomes = outcomes.map(|effect| log.log.carry_out(&effect, WallMs(0)).unwrap().unwrap());
    assert_eq!(outcomes, [Outcome::Truncated, Outcome::Resigned { epoch: LeaderEpoch(1) }]);
    let end = log.log.end_offset();
    assert!(end <= cut_at);
    drop(log);
    let as_disk: Arc<dyn Disk> = Arc::new(disk.after(Cut::Forget));
    let opening = Opening { recovery_point: end, ..opening(&as_disk, Path::new("/data")) };
    assert_eq!(MetadataLog::open(&opening).unwrap().0.end_offset(), end);
}

#[test]
fn damage_is_found_after_a_clean_shutdown() {
    let disk = FaultDisk::default();
    let (mut log, _) = open(&disk);
    for number in 0..5 {
        log.append(&decision(number, 2).1).unwrap();
    }
    log.log.log_mut().close_clean().unwrap();
    drop(log);
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    disk.damage(path, 300, |byte| byte ^ 1);
    let as_disk: Arc<dyn Disk> = Arc::new(disk);
    let opening = Opening { clean_shutdown: true, ..opening(&as_disk, Path::new("/data")) };
    let refused = MetadataLog::open(&opening).unwrap_err();
    assert!(refused.to_string().contains("damaged"), "{refused}");
}

#[test]
fn a_damaged_epoch_is_refused() {
    let disk = FaultDisk::default();
    let (mut log, _) = open(&disk);
    log.append(&decision(0, 2).1).unwrap();
    log.log.log_mut().close_clean().unwrap();
    drop(log);
    // The epoch of the first batch, which its checksum does not cover.
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    disk.damage(path, 13, |byte| byte ^ 1);
    let as_disk: Arc<dyn Disk> = Arc::new(disk);
    let opening = Opening { clean_shutdown: true, ..opening(&as_disk, Path::new("/data")) };
    let refused = MetadataLog::open(&opening).unwrap_err();
    assert!(refused.to_string().contains("damaged"), "{refused}");
}

/// A leader sends its snapshot to a follower that has uncommitted records of an earlier leader. The snapshot can end
/// within a batch of these records, between two, at their end or after it.
#[test]
fn a_start_removes_the_log_that_a_fetched_snapshot_replaces() {
    for beyond in -3..=1 {
        let disk = FaultDisk::default();
        let (mut log, _) = open(&disk);
        for number in 0..3 {
            log.append(&decision(number, 2).1).unwrap();
        }
        log.flush();
        let end_offset = log.log.end_offset().plus(beyond);
        let id = SnapshotId { end_offset, epoch: LeaderEpoch(2) };
        log.log.begin_snapshot(id, None, WallMs(0)).write(vec![topic("a")]).unwrap();
        drop(log);
        let as_disk: Arc<dyn Disk> = Arc::new(disk.after(Cut::Forget));
        let (opened, _) = MetadataLog::open(&opening(&as_disk, Path::new("/data"))).unwrap();
        let end = OffsetAndEpoch { offset: end_offset, epoch: id.epoch };
        assert_eq!((opened.log.log_start_offset(), opened.end()), (end_offset, end), "{beyond}");
    }
}

#[test]
fn a_damaged_epoch_after_a_snapshot_is_not_taken_for_a_replaced_log() {
    let disk = FaultDisk::default();
    let (mut log, _) = open(&disk);
    log.snapshot(Vec::new());
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    let second_batch = disk.read(path).unwrap().len();
    log.append(&decision(0, 2).1).unwrap();
    log.log.log_mut().close_clean().unwrap();
    drop(log);
    // Its epoch falls from 1 to 0.
    disk.damage(path, second_batch + 15, |byte| byte ^ 1);
    let as_disk: Arc<dyn Disk> = Arc::new(disk);
    let opening = Opening { clean_shutdown: true, ..opening(&as_disk, Path::new("/data")) };
    let refused = MetadataLog::open(&opening).unwrap_err();
    assert!(refused.to_string().contains("damaged"), "{refused}");
}

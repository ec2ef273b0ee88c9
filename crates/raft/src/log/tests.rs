//! Starts, snapshots and damage of the metadata log.

mod alone;
mod crash;
mod retention;

use kalda_env::FsDisk;
use kalda_protocol::stored::metadata::TopicRecord;
use kalda_protocol::stored::raft::{LeaderChangeMessage, leader_change};
use kalda_records::{BatchBuilder, BatchOptions};

use super::batches::control_batch;
use super::*;
use crate::quorum::Input;
use alone::{Alone, opening};

fn topic(name: &str) -> MetadataRecord {
    MetadataRecord::Topic(TopicRecord { name: name.into(), topic_id: Uuid(1000) })
}

fn names(records: &[MetadataRecord]) -> Vec<String> {
    let name = |record: &MetadataRecord| match record {
        MetadataRecord::Topic(topic) => Some(topic.name.clone()),
        _ => None,
    };
    records.iter().filter_map(name).collect()
}

/// Starts on `dir`. Returns the names of the committed topics with their end offsets.
fn start(dir: &Path) -> (Alone, Vec<(String, i64)>) {
    let disk: Arc<dyn Disk> = Arc::new(FsDisk);
    let mut alone = Alone::open(&opening(&disk, dir)).unwrap();
    alone.flush();
    let snapshot = alone.log.newest_snapshot_records().unwrap();
    let snapshot = snapshot.map(|(id, records)| (names(&records), id.end_offset));
    let batches = alone.committed().unwrap();
    let batches = batches.iter().map(|batch| (names(&batch.records), batch.end_offset));
    let seen = snapshot.into_iter().chain(batches);
    let seen = seen.flat_map(|(names, end)| names.into_iter().map(move |name| (name, end.0)));
    let seen = seen.collect();
    (alone, seen)
}

#[test]
fn every_start_has_a_new_epoch_and_commits_appended_records() {
    let dir = tempfile::tempdir().unwrap();
    let (mut alone, seen) = start(dir.path());
    let epoch = alone.quorum.epoch();
    assert_eq!((epoch, alone.log.end_offset(), seen.len()), (LeaderEpoch(1), Offset(1), 0));
    assert_eq!(alone.append(&[topic("a"), topic("b")]).unwrap(), Offset(3));
    alone.flush();
    drop(alone);
    let (alone, seen) = start(dir.path());
    assert_eq!(seen, [("a".to_owned(), 3), ("b".to_owned(), 3)]);
    assert_eq!((alone.quorum.epoch(), alone.log.end_offset()), (LeaderEpoch(2), Offset(4)));
}

#[test]
fn the_log_accepts_appends_while_a_snapshot_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let (mut alone, _) = start(dir.path());
    alone.append(&[topic("a")]).unwrap();
    alone.flush();
    let end = alone.log.end();
    let id = SnapshotId { end_offset: end.offset, epoch: end.epoch };
    let job = alone.log.begin_snapshot(id, None, WallMs(1000));
    alone.append(&[topic("b")]).unwrap();
    alone.flush();
    let written = std::thread::spawn(move || job.write(vec![topic("a")]).unwrap());
    alone.append(&[topic("c")]).unwrap();
    alone.finish_snapshot(written.join().unwrap());
    assert_eq!(alone.quorum.log().start_offset(), end.offset);
    alone.flush();
    drop(alone);
    let (_, seen) = start(dir.path());
    let seen: Vec<_> = seen.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(seen, ["a", "b", "c"]);
}

/// A snapshot from a leader has replaced the log in the meantime.
#[test]
fn a_written_snapshot_is_deleted_if_there_is_a_newer_one() {
    let dir = tempfile::tempdir().unwrap();
    let (mut alone, _) = start(dir.path());
    let end = alone.log.end();
    let late = SnapshotId { end_offset: end.offset, epoch: end.epoch };
    let job = alone.log.begin_snapshot(late, None, WallMs(1000));
    alone.append(&[topic("a")]).unwrap();
    alone.flush();
    alone.snapshot(vec![topic("a")]);
    let newest = alone.log.newest_snapshot_records().unwrap().unwrap().0;
    let written = job.write(Vec::new()).unwrap();
    assert!(!alone.log.finish_snapshot(written).unwrap());
    assert!(alone.log.read_snapshot(late, 0, 1).unwrap().is_none());
    assert_eq!(alone.log.newest_snapshot_records().unwrap().unwrap().0, newest);
}

#[test]
fn a_start_replays_the_snapshot_and_then_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (mut alone, _) = start(dir.path());
    alone.append(&[topic("a")]).unwrap();
    alone.flush();
    alone.snapshot(vec![topic("a")]);
    alone.append(&[topic("b")]).unwrap();
    alone.flush();
    drop(alone);
    let (_, seen) = start(dir.path());
    assert_eq!(seen, [("a".to_owned(), 2), ("b".to_owned(), 3)]);
}

#[test]
fn an_undecodable_record_is_reported_with_its_offset() {
    let dir = tempfile::tempdir().unwrap();
    let (mut alone, _) = start(dir.path());
    let options = BatchOptions {
        base_offset: Offset(1),
        leader_epoch: LeaderEpoch(1),
        ..BatchOptions::default()
    };
    let mut batch = BatchBuilder::new(options);
    batch.append(1, None, Some(&[1, 99, 0]), &[]);
    alone.log.log.append_as_follower(&batch.build().unwrap(), WallMs(1)).unwrap();
    let error = alone.log.read_committed(Offset(1), Offset(2)).unwrap_err();
    assert!(error.to_string().contains("cannot be replayed: offset 1"), "{error}");
}

#[test]
fn a_log_without_its_last_segment_is_refused_until_the_file_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let (mut alone, _) = start(dir.path());
    alone.append(&[topic("a")]).unwrap();
    alone.flush();
    drop(alone);
    let segment = dir.path().join("__cluster_metadata-0/00000000000000000000.log");
    let (away, disk) = (dir.path().join("away"), Arc::new(FsDisk) as Arc<dyn Disk>);
    std::fs::rename(&segment, &away).unwrap();
    for _ in 0..2 {
        let error = Alone::open(&opening(&disk, dir.path())).err().unwrap();
        assert!(error.to_string().ends_with("its last segment is missing"), "{error}");
    }
    std::fs::rename(&away, &segment).unwrap();
    assert_eq!(start(dir.path()).1, [("a".to_owned(), 2)]);
}

#[test]
fn the_first_leader_records_the_voters_of_the_format_command() {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(FsDisk);
    let key = crate::quorum::ReplicaKey { id: BrokerId(1), directory: Some(Uuid(500)) };
    let endpoint = crate::quorum::VoterEndpoint {
        listener: "CONTROLLER".into(),
        host: "localhost".into(),
        port: 9093,
    };
    let voter = crate::quorum::Voter { key, endpoints: vec![endpoint], kraft_versions: (0, 1) };
    let voters = VoterSet::new([voter]);
    crate::format(&*disk, dir.path(), &voters, WallMs(1000)).unwrap();
    let opening = Opening { static_voters: VoterSet::default(), ..opening(&disk, dir.path()) };
    let mut alone = Alone::open(&opening).unwrap();
    alone.flush();
    assert_eq!(alone.log.end_offset(), Offset(3), "leader change, version, voters");
    drop(alone);
    let (log, restored) = MetadataLog::open(&opening).unwrap();
    assert_eq!((restored.log.voters(), restored.log.kraft_version()), (&voters, 1));
    // Kafka reads control records in version 0 only, for every `kraft.version`.
    let bytes = log.read(Offset::ZERO, Offset(3), 1 << 20).unwrap();
    let first = BatchIter::new(&bytes).next().unwrap().unwrap();
    for record in first.records() {
        assert_eq!(record.unwrap().value.unwrap()[..2], [0, 0]);
    }
    assert!(
        log.newest_snapshot_records().unwrap().is_none(),
        "the snapshot of the format command is not served"
    );
}

/// Earlier releases wrote such batches. Kafka can read a snapshot and the log after it.
#[test]
fn a_snapshot_is_due_if_kafka_cannot_read_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(FsDisk);
    let (mut log, _) = MetadataLog::open(&opening(&disk, dir.path())).unwrap();
    let voter = leader_change::Voter { voter_id: 1, voter_directory_id: Uuid(500) };
    let change = LeaderChangeMessage {
        version: 1,
        leader_id: 1,
        voters: vec![voter.clone()],
        granting_voters: vec![voter],
    };
    let batch =
        control_batch(&[change.into()], Offset::ZERO, LeaderEpoch(1), WallMs(1000)).unwrap();
    log.log.append_as_follower(&batch, WallMs(1000)).unwrap();
    log.log.flush().unwrap();
    drop(log);
    let (mut alone, _) = start(dir.path());
    assert_eq!(alone.log.end_offset(), Offset(2));
    assert!(!alone.log.is_snapshot_due(Offset::ZERO, WallMs(1000)), "it is not committed");
    assert!(alone.log.is_snapshot_due(Offset(1), WallMs(1000)));
    alone.snapshot(vec![topic("a")]);
    assert!(!alone.log.is_snapshot_due(Offset(2), WallMs(1000)));
    drop(alone);
    let (alone, _) = start(dir.path());
    assert!(!alone.log.is_snapshot_due(Offset(3), WallMs(1000)));
}

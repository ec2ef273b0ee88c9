//! Errors of files that are not errors of the disk: the log directory stays online.

use std::path::Path;

use kalda_env::Disk;
use kalda_metadata::PartitionRegistration;
use kalda_model::{DirectoryId, LeaderEpoch, MonotonicMs, Offset, WallMs};
use kalda_partitions::hosted::{Followed, RepairStep};
use kalda_protocol::ErrorCode;
use kalda_replication::Acks;

use crate::replica::{ONE, Replica, TWO, led_by, values};

const DIR: &str = "/data/t-0";

fn log_of(offset: i64) -> std::path::PathBuf {
    Path::new(DIR).join(format!("{offset:020}.log"))
}

/// A replica with the records `a`, `b` and `c`, each in a segment of its own.
fn with_segments(replica: &Replica) {
    replica.set_small_segments();
    for value in [b"a", b"b", b"c"] {
        replica.store(value);
    }
}

#[test]
fn a_sole_replica_serves_the_records_around_a_damaged_header() {
    let one = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    with_segments(&one);
    one.disk.damage(&log_of(1), 16, |magic| magic ^ 1);
    assert_eq!(values(&one.consume(0).unwrap()), ["a"]);
    assert_eq!(one.consume(1).err(), Some(ErrorCode::CorruptMessage));
    assert_eq!(values(&one.consume(2).unwrap()), ["c"]);
    assert_eq!(one.damages.take().len(), 1, "it is reported once");
    assert_eq!(one.consume(1).err(), Some(ErrorCode::CorruptMessage));
    assert!(one.damages.take().is_empty());
    let deleted = one.hosted.try_log(|log, _| log.delete_records_before(Offset(2), WallMs(0)));
    assert_eq!(deleted, Ok(Offset(2)));
    one.store(b"d");
    let registration = led_by(ONE, 1, &[ONE]);
    let step = one.hosted.next_repair_step(&registration, ONE, WallMs(0));
    assert!(matches!(step, RepairStep::Nothing), "{step:?}");
    assert!(one.offline.lock().unwrap().is_empty());
}

#[test]
fn a_replica_with_a_missing_file_is_copied_again() {
    let before = led_by(ONE, 1, &[ONE, TWO]);
    let (one, two) = (Replica::new(ONE, &before), Replica::new(TWO, &before));
    with_segments(&one);
    for _ in 0..4 {
        two.copy_from(&one).unwrap();
    }
    one.disk.remove_file(&log_of(1)).unwrap();
    one.hosted.with_log(|log, _| log.close_files()).unwrap().unwrap();
    assert_eq!(one.consume(1).err(), Some(ErrorCode::KafkaStorageError));
    assert_eq!(values(&one.consume(2).unwrap()), ["c"]);
    let step = |registration| one.hosted.next_repair_step(registration, ONE, WallMs(0));
    assert!(matches!(step(&before), RepairStep::LeaveIsr));
    let directories = vec![DirectoryId::LOST_DIRECTORY, DirectoryId::ONE];
    let after = PartitionRegistration { directories, ..led_by(TWO, 2, &[TWO]) };
    one.hosted.on_metadata(&after, MonotonicMs(0));
    two.hosted.on_metadata(&after, MonotonicMs(0));
    let RepairStep::VerifyLeader(copy) = step(&after) else { panic!("the leader may be damaged") };
    one.hosted.on_leader_verified(copy);
    assert!(matches!(step(&after), RepairStep::LowerRecoveryPoint));
    assert!(matches!(step(&after), RepairStep::Cut));
    one.hosted.on_recovery_point_lowered();
    while one.hosted.with_log(|log, _| log.log_end_offset()) != Ok(Offset(3)) {
        assert_eq!(one.copy_from(&two).unwrap(), Followed::Done);
    }
    assert!(one.offline.lock().unwrap().is_empty());
}

#[test]
fn a_flush_of_a_removed_directory_fails_only_its_own_partition() {
    let one = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    let waiting = one.produce(b"a", Acks::All).unwrap();
    // The flush writes the checkpoint of the leader epochs.
    one.hosted.with_log(|log, _| log.assign_epoch_start(LeaderEpoch(9))).unwrap();
    one.disk.remove_dir_all(Path::new(DIR)).unwrap();
    one.work();
    assert_eq!(waiting.failures(), [(0, ErrorCode::KafkaStorageError)]);
    assert!(one.offline.lock().unwrap().is_empty());
    one.disk.remove_dir_all(Path::new("/data")).unwrap();
    assert_eq!(one.consume(0).err(), Some(ErrorCode::KafkaStorageError));
    assert_eq!(one.offline.lock().unwrap().len(), 1, "now the log directory itself is gone");
}

/// The partition may have moved since that directory's journal took its records.
#[test]
fn the_checkpoint_of_another_directory_makes_nothing_durable() {
    use kalda_storage::{Flushable as _, Reach};
    let [one, other] = [(); 2].map(|()| Replica::new(ONE, &led_by(ONE, 1, &[ONE])));
    one.produce(b"a", Acks::All).unwrap();
    let begin =
        |of: &Replica| one.hosted.begin_background(&of.directory.journal, Reach::FileSystem);
    assert!(begin(&other).unwrap().is_none() && begin(&one).unwrap().is_some());
}

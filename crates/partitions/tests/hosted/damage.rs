//! Damaged records: the replica finds them, leaves the ISR, and copies them from the next leader.

use std::path::Path;

use kalda_metadata::PartitionRegistration;
use kalda_model::{DirectoryId, MonotonicMs, Offset, WallMs};
use kalda_partitions::hosted::{Followed, NextFetch, RepairStep};
use kalda_protocol::ErrorCode;

use crate::replica::{ONE, Replica, TWO, led_by, values};

#[test]
fn a_damaged_replica_truncates_its_log_only_after_another_one_leads() {
    let before = led_by(ONE, 1, &[ONE, TWO]);
    let (one, two) = (Replica::new(ONE, &before), Replica::new(TWO, &before));
    for value in [b"a", b"b"] {
        one.store(value);
        two.copy_from(&one).unwrap();
    }
    two.copy_from(&one).unwrap();
    let size = one.consume(0).unwrap().len();
    let log = Path::new("/data/t-0/00000000000000000000.log");
    one.disk.damage(log, size - 1, |byte| byte ^ 1);

    // The records are checked when they are read for the third time.
    assert!(one.damages.take().is_empty());
    let reads = [(); 2].map(|()| one.consume(1).err());
    assert_eq!(reads, [None, Some(ErrorCode::KafkaStorageError)]);
    assert_eq!(one.damages.take().len(), 1);
    assert_eq!(values(&one.consume(0).unwrap()), ["a"], "the records before are served");
    let step = |registration| one.hosted.next_repair_step(registration, ONE, WallMs(0));
    assert!(matches!(step(&before), RepairStep::LeaveIsr));

    let directories = vec![DirectoryId::LOST_DIRECTORY, DirectoryId::ONE];
    let reported = PartitionRegistration { directories: directories.clone(), ..before.clone() };
    assert!(matches!(step(&reported), RepairStep::Wait), "this replica still leads");
    let after = PartitionRegistration { directories, ..led_by(TWO, 2, &[TWO]) };
    one.hosted.on_metadata(&after, MonotonicMs(0));
    two.hosted.on_metadata(&after, MonotonicMs(0));
    let RepairStep::VerifyLeader(copy) = step(&after) else { panic!("the leader may be damaged") };
    assert_eq!((copy.leader, &copy.offsets), (TWO, &(Offset(1)..Offset(2))));
    assert!(matches!(step(&after), RepairStep::VerifyLeader(_)));
    one.hosted.on_leader_verified(copy);
    assert!(matches!(step(&after), RepairStep::LowerRecoveryPoint));
    assert!(matches!(step(&after), RepairStep::Cut));
    assert_eq!(one.hosted.next_fetch(), NextFetch::Nothing, "the recovery point is too high");
    one.hosted.on_recovery_point_lowered();
    assert_eq!(one.copy_from(&two).unwrap(), Followed::Done);
    let copied = one.hosted.with_log(|log, _| log.log_end_offset());
    assert_eq!(copied, Ok(Offset(2)));
}

//! Which compacted logs may continue over a gap in their leader's log.

use kalda_metadata::PartitionRegistration;
use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset, WallMs};
use kalda_partitions::hosted::{Copied, FollowError, NextFetch, RepairStep};
use kalda_records::{BatchBuilder, BatchOptions};

use crate::replica::{NOW_MS, ONE, Replica, TWO, led_by};

const THREE: BrokerId = BrokerId(3);

struct Follower {
    replica: Replica,
    registration: PartitionRegistration,
}

impl Follower {
    /// It is out of the ISR, and has offset 0.
    fn with_first_record(isr: &[BrokerId]) -> Self {
        let registration = led_by(ONE, 0, isr);
        let replica =
            Replica::with_settings(TWO, &registration, &[("log.cleanup.policy", "compact")]);
        let mut follower = Self { replica, registration };
        assert!(follower.takes(0));
        follower.set_isr(&[ONE]);
        follower
    }

    /// As after a start from a snapshot.
    fn outdated() -> Self {
        let registration = led_by(TWO, 0, &[TWO]);
        let replica = Replica::new(TWO, &registration);
        replica.store(b"old");
        let marked = replica.hosted.with_log(|log, _| {
            let mut config = **log.config();
            config.cleanup_policy.compact = true;
            log.set_config(config.into());
            log.set_outdated()
        });
        marked.unwrap().unwrap();
        let mut follower = Self { replica, registration };
        follower.set_isr(&[ONE]);
        follower
    }

    /// The first member leads.
    fn set_isr(&mut self, isr: &[BrokerId]) {
        self.registration = led_by(isr[0], self.registration.leader_epoch.0 + 1, isr);
        self.registration.replicas.push(THREE);
        self.replica.hosted.on_metadata(&self.registration, MonotonicMs(NOW_MS));
    }

    /// Whether it appends a record at `offset`. The leader's high watermark is 0, as after a restart.
    fn takes(&self, offset: i64) -> bool {
        self.replica.hosted.next_fetch();
        self.replica.work();
        let NextFetch::Ask(ask) = self.replica.hosted.next_fetch() else { panic!("no fetch") };
        let (base_offset, leader_epoch) = (Offset(offset), LeaderEpoch(0));
        let mut batch = BatchBuilder::new(BatchOptions {
            base_offset,
            leader_epoch,
            ..BatchOptions::default()
        });
        batch.append(NOW_MS, Some(b"k"), Some(b"v"), &[]);
        let followed = self.replica.hosted.on_copied(&Copied {
            asked: &ask.position,
            diverging: None,
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
            records: &batch.build().unwrap(),
            now_ms: WallMs(NOW_MS),
        });
        assert!(matches!(followed, Ok(_) | Err(FollowError::Outdated)), "{followed:?}");
        followed.is_ok()
    }

    fn repair(&self) -> RepairStep {
        self.replica.hosted.next_repair_step(&self.registration, TWO, WallMs(NOW_MS))
    }
}

#[test]
fn an_outdated_log_is_emptied_only_for_a_verified_leader_with_a_gap() {
    let mut follower = Follower::outdated();
    assert!(follower.takes(1) && !follower.takes(3));
    follower.set_isr(&[THREE]);
    assert!(matches!(follower.repair(), RepairStep::Nothing), "this leader may have no gap");
    assert!(!follower.takes(3));
    let RepairStep::VerifyLeader(copy) = follower.repair() else { panic!("it may be damaged") };
    assert_eq!(copy.offsets, Offset(0)..Offset(2));
    follower.replica.hosted.on_leader_verified(copy);
    assert!(matches!(follower.repair(), RepairStep::LowerRecoveryPoint));
    assert!(matches!(follower.repair(), RepairStep::Cut));
    follower.replica.hosted.on_recovery_point_lowered();
    assert!(follower.takes(1) && follower.takes(3));
}

#[test]
fn a_log_is_outdated_until_it_joins_the_isr() {
    let mut follower = Follower::outdated();
    assert!(follower.takes(1));
    follower.set_isr(&[ONE, TWO]);
    assert_eq!(follower.replica.damages.take().len(), 1);
    assert!(matches!(follower.repair(), RepairStep::Nothing));
    assert_eq!(follower.replica.hosted.with_log(|log, _| log.is_outdated()), Ok(false));
}

#[test]
fn only_a_former_member_of_the_isr_takes_the_gaps_of_two_leaders() {
    for isr in [&[ONE][..], &[ONE, TWO]] {
        let mut follower = Follower::with_first_record(isr);
        assert!(follower.takes(2));
        follower.set_isr(&[THREE]);
        assert!(follower.takes(3));
        assert_eq!(follower.takes(5), isr.contains(&TWO));
    }
}

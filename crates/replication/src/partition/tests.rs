//! A single replica, and what both roles share.

use kalda_model::BrokerEpoch;

use super::*;
use crate::isr::{AlterRefused, AlterResponse};

const ME: BrokerId = BrokerId(1);

fn settings(durability: Durability, min_insync_replicas: usize) -> Settings {
    Settings {
        durability,
        min_insync_replicas,
        unclean_leader_election: false,
        lag_time_max_ms: 30_000,
    }
}

fn metadata(leader: BrokerId, epoch: i32, version: i32, replicas: &[BrokerId]) -> Metadata<'_> {
    Metadata {
        leader,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(version),
        replicas,
        isr: &replicas[..1],
        has_elr: false,
        is_recovering: false,
    }
}

fn leading(durability: Durability) -> Partition {
    let mut partition = Partition::new(ME, settings(durability, 1), Offset(0), Offset(0));
    partition.on_metadata(&metadata(ME, 3, 0, &[ME]), MonotonicMs(0));
    partition
}

#[test]
fn the_high_watermark_waits_for_the_flush() {
    let mut partition = leading(Durability::Fsync);
    assert_eq!(partition.on_append(Offset(10)).high_watermark, None);
    assert!(!partition.is_acknowledged(Offset(10), Acks::All));
    assert!(!partition.is_acknowledged(Offset(10), Acks::Leader));
    assert_eq!(partition.on_flushed(Offset(6)).high_watermark, Some(Offset(6)));
    assert_eq!(partition.on_flushed(Offset(10)).high_watermark, Some(Offset(10)));
    assert!(partition.is_acknowledged(Offset(10), Acks::All));
}

#[test]
fn with_page_cache_durability_an_append_moves_the_high_watermark() {
    let mut partition = leading(Durability::PageCache);
    assert_eq!(partition.on_append(Offset(10)).high_watermark, Some(Offset(10)));
}

#[test]
fn a_late_flush_result_does_not_move_the_high_watermark_back() {
    let mut partition = leading(Durability::Fsync);
    partition.on_append(Offset(10));
    partition.on_flushed(Offset(10));
    assert_eq!(partition.on_flushed(Offset(4)).high_watermark, None);
    assert_eq!(partition.high_watermark(), Offset(10));
}

#[test]
fn older_and_newer_leader_epochs_are_refused() {
    let partition = leading(Durability::Fsync);
    assert_eq!(partition.check_leader(LeaderEpoch(3)), Ok(()));
    assert_eq!(partition.check_leader(LeaderEpoch::UNKNOWN), Ok(()));
    assert_eq!(partition.check_leader(LeaderEpoch(2)), Err(Refused::FencedLeaderEpoch));
    assert_eq!(partition.check_leader(LeaderEpoch(4)), Err(Refused::UnknownLeaderEpoch));
}

#[test]
fn only_the_leader_appends() {
    let mut partition = leading(Durability::Fsync);
    let effects = partition.on_metadata(&metadata(BrokerId::NONE, 4, 1, &[ME]), MonotonicMs(0));
    assert_eq!(effects.new_role, Some(NewRole::Follower));
    assert_eq!(effects.waits_refused, Some(Refused::NotLeader));
    assert_eq!(partition.check_append(Acks::Leader), Err(Refused::NotLeader));
}

#[test]
fn a_small_isr_refuses_only_producers_with_acks_all() {
    let mut partition = leading(Durability::Fsync);
    partition.on_settings(settings(Durability::Fsync, 2));
    let replicas = [ME, BrokerId(2)];
    let effects = partition.on_metadata(&metadata(ME, 3, 1, &replicas), MonotonicMs(0));
    assert_eq!(effects.waits_refused, Some(Refused::NotEnoughReplicas));
    assert_eq!(partition.check_append(Acks::All), Err(Refused::NotEnoughReplicas));
    assert_eq!(partition.check_append(Acks::Leader), Ok(()));
}

#[test]
fn an_outdated_metadata_update_is_ignored() {
    let mut partition = leading(Durability::Fsync);
    partition.on_metadata(&metadata(BrokerId(2), 9, -1, &[ME]), MonotonicMs(0));
    assert_eq!(partition.leader_epoch(), LeaderEpoch(3));
}

#[test]
fn a_restart_keeps_the_checkpointed_high_watermark() {
    let settings = settings(Durability::Fsync, 1);
    let partition = Partition::new(ME, settings, Offset(10), Offset(7));
    assert_eq!(partition.high_watermark(), Offset(7));
    let partition = Partition::new(ME, settings, Offset(10), Offset(70));
    assert_eq!(partition.high_watermark(), Offset(10), "the log ends before its checkpoint");
}

/// A leader that is alone in the ISR, while broker 2 is eligible.
fn beside_an_eligible_replica() -> Partition {
    let mut partition = leading(Durability::PageCache);
    let metadata = Metadata { has_elr: true, ..metadata(ME, 3, 1, &[ME, BrokerId(2)]) };
    assert!(!partition.on_metadata(&metadata, MonotonicMs(0)).has_proposal, "it is idle");
    partition
}

#[test]
fn a_leader_acknowledges_nothing_until_the_controller_has_cleared_the_elr() {
    let mut partition = beside_an_eligible_replica();
    let effects = partition.on_append(Offset(10));
    assert_eq!((effects.has_proposal, effects.high_watermark), (true, None));
    assert!(!partition.is_acknowledged(Offset(10), Acks::Leader));
    let proposal = partition.take_proposal(BrokerEpoch(7)).unwrap();
    assert_eq!(proposal.isr, [(ME, BrokerEpoch(7))]);
    assert!(!partition.on_append(Offset(11)).has_proposal, "one at a time");
    let (leader_epoch, partition_epoch) = (LeaderEpoch(3), PartitionEpoch(2));
    let altered = AlterResponse::Altered { leader_epoch, partition_epoch, isr: vec![ME] };
    let effects = partition.on_alter_response(proposal.number, &altered);
    assert_eq!(effects.high_watermark, Some(Offset(11)));
    assert!(partition.is_acknowledged(Offset(11), Acks::Leader));
}

#[test]
fn a_leader_stays_held_by_the_elr_after_a_refusal() {
    let mut partition = beside_an_eligible_replica();
    assert!(partition.give_up_elr().has_proposal);
    let proposal = partition.take_proposal(BrokerEpoch(7)).unwrap();
    partition.on_alter_response(proposal.number, &AlterResponse::Refused(AlterRefused::NotDone));
    let effects = partition.on_append(Offset(10));
    assert_eq!((effects.has_proposal, effects.high_watermark), (true, None));
}

//! Regression tests for bugs of Kafka and other systems, named after their issues.

use std::collections::BTreeMap;

use kalda_model::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMs, Offset, PartitionEpoch};
use kalda_replication::{
    Acks, AlterRefused, AlterResponse, BrokerState, Brokers, Durability, Effects, Metadata,
    NewRole, NextStep, OutOfRange, Partition, Reader, Refused, ReplicaFetch, Settings,
};
use kalda_storage::EpochCache;

const ME: BrokerId = BrokerId(1);
const B: BrokerId = BrokerId(2);
const C: BrokerId = BrokerId(3);

#[derive(Clone, Default)]
struct Registry(BTreeMap<BrokerId, BrokerState>);

impl Registry {
    fn all() -> Self {
        let active = |id: BrokerId| {
            (id, BrokerState { epoch: BrokerEpoch(i64::from(id.0) * 10), is_active: true })
        };
        Self([ME, B, C].into_iter().map(active).collect())
    }

    fn with(mut self, id: BrokerId, epoch: i64, is_active: bool) -> Self {
        self.0.insert(id, BrokerState { epoch: BrokerEpoch(epoch), is_active });
        self
    }
}

impl Brokers for Registry {
    fn state(&self, id: BrokerId) -> Option<BrokerState> {
        self.0.get(&id).copied()
    }
}

fn settings(min_insync_replicas: usize) -> Settings {
    Settings {
        durability: Durability::PageCache,
        min_insync_replicas,
        unclean_leader_election: false,
        lag_time_max_ms: 1000,
    }
}

fn state(leader: BrokerId, epoch: i32, version: i32, isr: &[BrokerId]) -> Metadata<'_> {
    Metadata {
        leader,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(version),
        replicas: &[ME, B, C],
        isr,
        has_elr: false,
        is_recovering: false,
    }
}

/// A leader with a log of `end` records, all from earlier leader epochs.
fn leader(min_isr: usize, end: i64, isr: &[BrokerId]) -> Partition {
    let mut partition = Partition::new(ME, settings(min_isr), Offset(end), Offset(0));
    let effects = partition.on_metadata(&state(ME, 1, 1, isr), MonotonicMs(0));
    assert_eq!(effects.new_role, Some(NewRole::Leader(LeaderEpoch(1))));
    partition
}

fn follower(end: i64, high_watermark: i64) -> Partition {
    let mut partition = Partition::new(ME, settings(1), Offset(end), Offset(high_watermark));
    partition.on_metadata(&state(B, 1, 1, &[B, ME]), MonotonicMs(0));
    partition
}

fn fetch(partition: &mut Partition, id: BrokerId, offset: i64, now_ms: i64) -> Effects {
    fetch_under(partition, id, i64::from(id.0) * 10, offset, now_ms, &Registry::all())
}

fn fetch_under(
    partition: &mut Partition,
    replica: BrokerId,
    epoch: i64,
    offset: i64,
    now_ms: i64,
    brokers: &Registry,
) -> Effects {
    let fetch = ReplicaFetch {
        replica,
        broker_epoch: BrokerEpoch(epoch),
        offset: Offset(offset),
        log_start: Some(Offset(0)),
        has_room: true,
    };
    partition.on_replica_fetch(fetch, brokers, MonotonicMs(now_ms))
}

fn cache(entries: &[(i32, i64)]) -> EpochCache {
    EpochCache::new(entries.iter().map(|(e, o)| (LeaderEpoch(*e), Offset(*o))).collect())
}

/// Lets the follower `partition` with the epochs `own` fetch; the response is `diverging`.
fn diverge(
    partition: &mut Partition,
    own: &EpochCache,
    end: i64,
    diverging: (i32, i64),
) -> NextStep {
    let requested = partition.fetch_position(own.latest()).unwrap();
    let diverging = (LeaderEpoch(diverging.0), Offset(diverging.1));
    let own_end = |epoch| own.end_offset_for(epoch, Offset(end));
    partition.on_fetched(&requested, own.latest(), Some(diverging), own_end).unwrap()
}

#[test]
fn kip_101_a_follower_is_not_truncated_to_its_high_watermark() {
    // It has 10 records and a high watermark of 4; its leader has all 10.
    let mut partition = follower(10, 4);
    let own = cache(&[(0, 0)]);
    let requested = partition.fetch_position(own.latest()).unwrap();
    assert_eq!(requested.offset, Offset(10));
    let step = partition.on_fetched(&requested, own.latest(), None, |_| None).unwrap();
    assert_eq!(step, NextStep::Append);
}

/// KAFKA-6361: logs diverged after two elections in quick succession.
#[test]
fn kip_279_a_follower_is_truncated_where_the_logs_diverge() {
    // The leader of epoch 3 never had epoch 2, from which this follower has records.
    let mut partition = follower(20, 5);
    let own = cache(&[(1, 0), (2, 10)]);
    assert_eq!(diverge(&mut partition, &own, 20, (1, 15)), NextStep::Truncate(Offset(10)));
    // Only the leader has the epoch: the next fetch compares what lies before it.
    let mut partition = follower(20, 0);
    let own = cache(&[(1, 0), (4, 8)]);
    assert_eq!(diverge(&mut partition, &own, 20, (3, 12)), NextStep::Truncate(Offset(8)));
}

#[test]
fn kip_320_older_and_newer_epochs_of_replicas_are_refused() {
    let partition = leader(1, 10, &[ME, B]);
    let check =
        |epoch| partition.check_replica(LeaderEpoch(epoch), B, BrokerEpoch(20), &Registry::all());
    assert_eq!(check(1), Ok(()));
    assert_eq!(check(0), Err(Refused::FencedLeaderEpoch));
    assert_eq!(check(2), Err(Refused::UnknownLeaderEpoch));
}

#[test]
fn kip_320_an_unassigned_replica_is_refused_with_a_retriable_error() {
    let partition = leader(1, 10, &[ME]);
    let check =
        |epoch| partition.check_replica(epoch, BrokerId(9), BrokerEpoch(90), &Registry::all());
    assert_eq!(check(LeaderEpoch(1)), Err(Refused::UnknownLeaderEpoch));
    assert_eq!(check(LeaderEpoch::UNKNOWN), Err(Refused::NotLeader));
}

#[test]
fn kip_903_a_fetch_with_an_old_broker_epoch_does_not_expand_the_isr() {
    let brokers = Registry::all().with(B, 21, true);
    let mut partition = leader(1, 10, &[ME]);
    let old = partition.check_replica(LeaderEpoch(1), B, BrokerEpoch(20), &brokers);
    assert_eq!(old, Err(Refused::NotLeader));
    // The broker registered again after its fetch arrived.
    let effects = fetch_under(&mut partition, B, 20, 10, 5, &brokers);
    assert!(!effects.has_proposal);
    let effects = fetch_under(&mut partition, B, 21, 10, 6, &brokers);
    assert!(effects.has_proposal);
    let proposal = partition.take_proposal(BrokerEpoch(10)).unwrap();
    assert_eq!(proposal.isr, [(ME, BrokerEpoch(10)), (B, BrokerEpoch(21))]);
}

#[test]
fn kafka_13916_a_fenced_or_stopping_replica_does_not_join_the_isr() {
    let brokers = Registry::all().with(B, 20, false);
    let mut partition = leader(1, 10, &[ME]);
    assert!(!fetch_under(&mut partition, B, 20, 10, 5, &brokers).has_proposal);
    assert!(!partition.on_tick(&brokers, MonotonicMs(10)).has_proposal);
    // It joins when the metadata changes, without another fetch.
    assert!(partition.on_tick(&Registry::all(), MonotonicMs(20)).has_proposal);
}

#[test]
fn kafka_15583_the_high_watermark_stays_while_the_isr_is_too_small() {
    let mut partition = leader(2, 0, &[ME]);
    let effects = partition.on_append(Offset(5));
    assert_eq!(effects.high_watermark, None);
    let effects = fetch(&mut partition, B, 5, 5);
    assert_eq!(effects.high_watermark, None, "B is proposed, but not yet in the ISR");
    let number = partition.take_proposal(BrokerEpoch(10)).unwrap().number;
    let response = AlterResponse::Altered {
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(2),
        isr: vec![ME, B],
    };
    let effects = partition.on_alter_response(number, &response);
    assert_eq!(effects.high_watermark, Some(Offset(5)));
}

#[test]
fn kafka_14704_a_diverging_response_does_not_move_the_high_watermark() {
    let mut partition = follower(10, 4);
    let own = cache(&[(0, 0)]);
    assert_eq!(diverge(&mut partition, &own, 10, (0, 6)), NextStep::Truncate(Offset(6)));
    assert_eq!(partition.high_watermark(), Offset(4));
    partition.on_truncated(Offset(6), Offset(6));
    assert_eq!(partition.high_watermark(), Offset(4));
}

#[test]
fn kafka_18991_a_response_from_an_earlier_epoch_does_not_truncate() {
    let mut partition = follower(10, 4);
    let own = cache(&[(0, 0)]);
    let requested = partition.fetch_position(own.latest()).unwrap();
    partition.on_metadata(&state(B, 2, 2, &[B, ME]), MonotonicMs(0));
    let diverging = Some((LeaderEpoch(0), Offset(4)));
    let step = partition.on_fetched(&requested, own.latest(), diverging, |_| None).unwrap();
    assert_eq!(step, NextStep::Stale);
    // The same holds for another offset in the same epoch.
    let requested = partition.fetch_position(own.latest()).unwrap();
    partition.on_append(Offset(12));
    let step = partition.on_fetched(&requested, own.latest(), diverging, |_| None).unwrap();
    assert_eq!(step, NextStep::Stale);
}

#[test]
fn kafka_10706_truncation_removes_epochs_without_records() {
    let mut own = cache(&[(0, 0), (3, 10)]);
    own.truncate_from_end(Offset(10));
    assert_eq!(own.latest(), Some(LeaderEpoch(0)));
}

#[test]
fn kafka_9491_a_log_that_starts_over_has_its_start_as_high_watermark() {
    let mut partition = follower(10, 4);
    let requested = partition.fetch_position(None).unwrap();
    let found = OutOfRange { leader_start: Offset(50), leader_end: Offset(90) };
    let step = partition.on_out_of_range(&requested, None, found).unwrap();
    assert_eq!(step, NextStep::StartOver(Offset(50)));
    partition.on_started_over(Offset(50));
    assert_eq!(partition.high_watermark(), Offset(50));
    assert_eq!(partition.fetch_position(None).unwrap().offset, Offset(50));
}

#[test]
fn kafka_12153_and_10706_a_new_follower_fetches_from_its_log_end() {
    let mut partition = follower(10, 10);
    partition.on_metadata(&state(C, 2, 2, &[C]), MonotonicMs(0));
    let requested = partition.fetch_position(Some(LeaderEpoch(1))).unwrap();
    assert_eq!((requested.offset, requested.last_fetched_epoch), (Offset(10), LeaderEpoch(1)));
    assert_eq!(requested.leader, C);
}

#[test]
fn kafka_13091_a_smaller_isr_moves_the_high_watermark() {
    let mut partition = leader(1, 0, &[ME, B]);
    partition.on_append(Offset(5));
    assert!(partition.on_tick(&Registry::all(), MonotonicMs(2000)).has_proposal, "B never fetched");
    let proposal = partition.take_proposal(BrokerEpoch(10)).unwrap();
    assert_eq!(partition.high_watermark(), Offset(0), "B may still be in the ISR");
    let response = AlterResponse::Altered {
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(2),
        isr: vec![ME],
    };
    let effects = partition.on_alter_response(proposal.number, &response);
    assert_eq!(effects.high_watermark, Some(Offset(5)));
}

#[test]
fn kafka_14372_consumers_are_redirected_only_to_replicas_with_their_records() {
    let mut partition = leader(1, 10, &[ME, B]);
    let rack = |id: BrokerId| Some(if id == ME { "a" } else { "b" });
    let nearest = |partition: &Partition, offset| {
        partition.nearest(&Reader { rack: "b", offset: Offset(offset) }, rack)
    };
    assert_eq!(nearest(&partition, 3), None, "B has not fetched yet");
    fetch(&mut partition, B, 5, 1);
    fetch(&mut partition, C, 10, 1);
    assert_eq!(nearest(&partition, 3), Some(B));
    assert_eq!(nearest(&partition, 8), None, "C has the record but is not in the ISR");
    assert_eq!(partition.nearest(&Reader { rack: "a", offset: Offset(3) }, rack), None);
}

#[test]
fn kafka_9672_an_unassigned_member_of_the_isr_limits_the_high_watermark() {
    let mut partition = Partition::new(ME, settings(1), Offset(0), Offset(0));
    let metadata = Metadata { replicas: &[ME], ..state(ME, 1, 1, &[ME, B]) };
    partition.on_metadata(&metadata, MonotonicMs(0));
    assert_eq!(partition.on_append(Offset(5)).high_watermark, None);
}

#[test]
fn kip_497_a_pending_isr_change_counts_in_both_outcomes() {
    // An added replica counts from the proposal on.
    let mut partition = leader(1, 0, &[ME]);
    fetch(&mut partition, B, 0, 1);
    let proposal = partition.take_proposal(BrokerEpoch(10)).unwrap();
    assert_eq!(partition.on_append(Offset(5)).high_watermark, None);
    assert_eq!(partition.take_proposal(BrokerEpoch(10)), None, "one at a time");
    let unknown = AlterResponse::Refused(AlterRefused::Unknown);
    assert!(
        partition.on_alter_response(proposal.number, &unknown).has_proposal,
        "it is proposed again"
    );
    assert_eq!(partition.high_watermark(), Offset(0));
    let proposal = partition.take_proposal(BrokerEpoch(10)).unwrap();
    let superseded = AlterResponse::Refused(AlterRefused::Superseded);
    assert_eq!(partition.on_alter_response(proposal.number, &superseded), Effects::default());
    assert_eq!(partition.high_watermark(), Offset(0), "only a metadata update decides");
    partition.on_metadata(&state(ME, 1, 2, &[ME]), MonotonicMs(2000));
    partition.on_tick(&Registry::all(), MonotonicMs(2000));
    assert_eq!(partition.on_append(Offset(6)).high_watermark, Some(Offset(6)));
}

#[test]
fn the_response_to_an_earlier_proposal_is_ignored() {
    let mut partition = leader(1, 0, &[ME]);
    fetch(&mut partition, B, 0, 1);
    let proposal = partition.take_proposal(BrokerEpoch(10)).unwrap();
    partition.on_metadata(&state(ME, 1, 2, &[ME, C]), MonotonicMs(2));
    let late = AlterResponse::Altered {
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(3),
        isr: vec![ME],
    };
    partition.on_alter_response(proposal.number, &late);
    assert_eq!(partition.isr(), [ME, C]);
}

#[test]
fn a_replica_without_records_of_earlier_epochs_does_not_join_the_isr() {
    // Its high watermark is outdated: all records from before its epoch may be committed.
    let mut partition = leader(1, 10, &[ME, C]);
    assert_eq!(partition.high_watermark(), Offset(0));
    assert!(!fetch(&mut partition, B, 9, 1).has_proposal);
    assert!(fetch(&mut partition, B, 10, 2).has_proposal);
}

#[test]
fn a_replica_that_keeps_up_with_a_growing_log_is_in_sync() {
    let mut partition = leader(1, 0, &[ME, B]);
    for round in 1..20 {
        partition.on_append(Offset(round * 10));
        // It always has the records from the time of its previous fetch.
        fetch(&mut partition, B, (round - 1) * 10, round * 400);
        assert!(!partition.on_tick(&Registry::all(), MonotonicMs(round * 400 + 100)).has_proposal);
    }
    assert!(partition.on_tick(&Registry::all(), MonotonicMs(20 * 400 + 1000)).has_proposal);
}

#[test]
fn an_idle_replica_does_not_lag_as_soon_as_records_arrive() {
    let mut partition = leader(1, 0, &[ME, B]);
    fetch(&mut partition, B, 0, 10);
    assert!(!partition.on_tick(&Registry::all(), MonotonicMs(900_000)).has_proposal);
    partition.on_append(Offset(5));
    assert!(!partition.on_tick(&Registry::all(), MonotonicMs(900_100)).has_proposal);
    assert!(partition.on_tick(&Registry::all(), MonotonicMs(901_200)).has_proposal);
}

#[test]
fn aphyr_2013_records_on_the_leader_alone_are_not_acknowledged() {
    let mut partition = leader(2, 0, &[ME, B]);
    partition.on_append(Offset(5));
    let effects = partition.on_metadata(&state(ME, 1, 2, &[ME]), MonotonicMs(10));
    assert_eq!(effects.waits_refused, Some(Refused::NotEnoughReplicas));
    assert!(!partition.is_acknowledged(Offset(5), Acks::All));
    assert_eq!(partition.check_append(Acks::All), Err(Refused::NotEnoughReplicas));
}

#[test]
fn a_leader_without_committed_records_is_not_followed() {
    // The leader's disk was wiped, and it came back with its old id.
    let mut partition = follower(10, 8);
    let requested = partition.fetch_position(None).unwrap();
    let found = OutOfRange { leader_start: Offset(0), leader_end: Offset(0) };
    assert!(partition.on_out_of_range(&requested, None, found).is_err());
    assert!(partition.is_stopped());
    assert_eq!(partition.fetch_position(None), None);
    // After the next election it fetches again. It truncates its log if the election was unclean.
    let metadata = Metadata { is_recovering: true, ..state(C, 2, 2, &[C]) };
    partition.on_metadata(&metadata, MonotonicMs(0));
    let requested = partition.fetch_position(None).unwrap();
    let step = partition.on_out_of_range(&requested, None, found).unwrap();
    assert_eq!(step, NextStep::Truncate(Offset(0)));
}

#[test]
fn a_follower_fetches_only_when_its_log_is_flushed() {
    let settings = Settings { durability: Durability::Fsync, ..settings(1) };
    let mut partition = Partition::new(ME, settings, Offset(0), Offset(0));
    partition.on_metadata(&state(B, 1, 1, &[B, ME]), MonotonicMs(0));
    partition.on_append(Offset(5));
    assert_eq!(partition.fetch_position(None), None, "a flush is in progress");
    partition.on_flushed(Offset(5));
    assert_eq!(partition.fetch_position(None).unwrap().offset, Offset(5));
}

/// NATS 2.12.1 (Jepsen): acknowledged records were only in memory.
#[test]
fn a_leader_commits_only_records_that_it_has_flushed() {
    let settings = Settings { durability: Durability::Fsync, ..settings(2) };
    let mut partition = Partition::new(ME, settings, Offset(0), Offset(0));
    partition.on_metadata(&state(ME, 1, 1, &[ME, B]), MonotonicMs(0));
    partition.on_append(Offset(5));
    assert_eq!(fetch(&mut partition, B, 5, 1).high_watermark, None);
    assert_eq!(partition.on_flushed(Offset(3)).high_watermark, Some(Offset(3)));
    assert_eq!(partition.on_flushed(Offset(5)).high_watermark, Some(Offset(5)));
}

/// Producers must not wait for a replica that copies nothing because its disk is full.
#[test]
fn a_replica_without_room_is_not_awaited() {
    let mut partition = leader(1, 10, &[ME]);
    let brokers = Registry::all();
    let at_the_end = ReplicaFetch {
        replica: B,
        broker_epoch: BrokerEpoch(20),
        offset: Offset(10),
        log_start: Some(Offset(0)),
        has_room: false,
    };
    let effects = partition.on_replica_fetch(at_the_end, &brokers, MonotonicMs(1));
    assert!(!effects.has_proposal);
    assert!(!partition.on_tick(&brokers, MonotonicMs(2)).has_proposal);
    partition.on_append(Offset(11));
    partition.on_flushed(Offset(11));
    assert_eq!(partition.high_watermark(), Offset(11));
}

/// After a crash it would be elected, and serve the records that were deleted while it was down.
#[test]
fn a_replica_joins_the_isr_only_after_it_has_saved_a_deletion() {
    let (mut partition, brokers) = (leader(1, 10, &[ME]), Registry::all());
    partition.on_log_start(Offset(7));
    assert!(!fetch(&mut partition, B, 10, 1).has_proposal);
    assert!(!partition.on_tick(&brokers, MonotonicMs(2)).has_proposal);
    let saved = ReplicaFetch {
        replica: B,
        broker_epoch: BrokerEpoch(20),
        offset: Offset(10),
        log_start: Some(Offset(7)),
        has_room: true,
    };
    assert!(partition.on_replica_fetch(saved, &brokers, MonotonicMs(3)).has_proposal);
    // The controller can still apply the proposal after it has unfenced the broker again.
    let fenced = brokers.with(B, 20, false).with(C, 30, false);
    assert_eq!(partition.low_watermark(Offset(9), &fenced), Offset(7));
}

#[test]
fn a_replica_needs_only_the_deletions_that_were_confirmed_without_it() {
    let (mut partition, brokers) = (leader(1, 10, &[ME]), Registry::all().with(C, 30, false));
    partition.on_log_start(Offset(0));
    assert_eq!(partition.low_watermark(Offset(3), &brokers.clone().with(B, 20, false)), Offset(3));
    assert!(!fetch(&mut partition, B, 10, 1).has_proposal);
    // This deletion waits for the replica.
    partition.on_log_start(Offset(8));
    assert_eq!(partition.low_watermark(Offset(8), &brokers), Offset(0));
    let saved = ReplicaFetch {
        replica: B,
        broker_epoch: BrokerEpoch(20),
        offset: Offset(10),
        log_start: Some(Offset(3)),
        has_room: true,
    };
    assert!(partition.on_replica_fetch(saved, &brokers, MonotonicMs(2)).has_proposal);
}

#[test]
fn the_low_watermark_covers_only_live_replicas() {
    let mut partition = leader(1, 10, &[ME, B]);
    fetch(&mut partition, B, 10, 1);
    let brokers = Registry::all().with(C, 30, false);
    assert_eq!(partition.low_watermark(Offset(7), &brokers), Offset(0));
    let at_seven = ReplicaFetch {
        replica: B,
        broker_epoch: BrokerEpoch(20),
        offset: Offset(10),
        log_start: Some(Offset(7)),
        has_room: true,
    };
    partition.on_replica_fetch(at_seven, &brokers, MonotonicMs(2));
    assert_eq!(partition.low_watermark(Offset(7), &brokers), Offset(7));
    assert_eq!(
        partition.low_watermark(Offset(7), &Registry::all()),
        Offset(-1),
        "the log start of C is unknown"
    );
}

#[test]
fn a_re_elected_leader_keeps_the_state_of_its_followers() {
    let mut partition = leader(1, 0, &[ME, B]);
    partition.on_append(Offset(5));
    fetch(&mut partition, B, 5, 1);
    assert_eq!(partition.high_watermark(), Offset(5));
    partition.on_append(Offset(8));
    partition.on_metadata(&state(ME, 2, 2, &[ME, B]), MonotonicMs(10));
    assert_eq!(partition.epoch_start(), Some(Offset(8)));
    assert_eq!(partition.high_watermark(), Offset(5));
    assert_eq!(fetch(&mut partition, B, 8, 11).high_watermark, Some(Offset(8)));
}

/// Regression, found by the simulation: another leader was elected in between, and the followers
/// were truncated to its log.
#[test]
fn a_leader_that_missed_an_epoch_discards_the_state_of_its_followers() {
    let settings = Settings { durability: Durability::Fsync, ..settings(1) };
    let mut partition = Partition::new(ME, settings, Offset(0), Offset(0));
    partition.on_metadata(&state(ME, 1, 1, &[ME, B]), MonotonicMs(0));
    partition.on_append(Offset(5));
    // B has flushed all records before this leader has.
    assert_eq!(fetch(&mut partition, B, 5, 1).high_watermark, None);
    let mut re_elected = partition.clone();
    // In epoch 2 a third replica without these records was the leader, and B was truncated.
    partition.on_metadata(&state(ME, 3, 3, &[ME, B]), MonotonicMs(10));
    assert_eq!(partition.on_flushed(Offset(5)).high_watermark, None);
    assert_eq!(fetch(&mut partition, B, 5, 11).high_watermark, Some(Offset(5)));
    // Without another leader in between, the state of the followers is still valid.
    re_elected.on_metadata(&state(ME, 2, 2, &[ME, B]), MonotonicMs(10));
    assert_eq!(re_elected.on_flushed(Offset(5)).high_watermark, Some(Offset(5)));
}

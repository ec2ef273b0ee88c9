//! A follower with a wrong clock, and a leader with too many producers.

use kalda_model::{ProducerEpoch, ProducerId, WallMs};
use kalda_partitions::hosted::retention_end;
use kalda_protocol::ErrorCode;
use kalda_records::{BatchOptions, Producer};
use kalda_replication::Acks;

use crate::replica::{NOW_MS, ONE, Replica, TWO, led_by};

const MONTH_MS: i64 = 30 * 86_400_000;

fn send(leader: &Replica, id: i64, base_sequence: i32) -> Result<(), ErrorCode> {
    let producer = Producer { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence };
    let options = BatchOptions { producer, ..BatchOptions::default() };
    let appended = leader.append(options, b"v", Acks::Leader, None, WallMs(NOW_MS));
    leader.work();
    appended.map(drop).map_err(|it| it.error)
}

/// Returns whether records are left on the disk, and whether producers are.
fn expire_a_month_later(replica: &Replica) -> [bool; 2] {
    let now_ms = WallMs(NOW_MS + MONTH_MS);
    replica.hosted.expire_producers(now_ms);
    // A roll may need a flush before its segment can go.
    for _ in 0..2 {
        replica.hosted.try_log(|log, state| log.retain(now_ms, retention_end(log, state))).unwrap();
        replica.work();
    }
    replica.hosted.with_log(|log, _| [log.size_bytes() > 0, !log.producers().is_empty()]).unwrap()
}

#[test]
fn a_follower_whose_clock_is_ahead_keeps_records_and_producers() {
    let [leader, follower] = [ONE, TWO].map(|id| Replica::new(id, &led_by(ONE, 0, &[ONE, TWO])));
    send(&leader, 7, 0).unwrap();
    (0..3).for_each(|_| _ = follower.copy_from(&leader).unwrap());
    assert_eq!((expire_a_month_later(&follower), follower.offsets()), ([true; 2], (0, 1, 1)));
    follower.clock.advance(MONTH_MS);
    assert_eq!(expire_a_month_later(&leader), [false; 2]);
    follower.copy_from(&leader).unwrap();
    assert_eq!(expire_a_month_later(&follower), [false; 2]);
}

#[test]
fn at_the_limit_new_producers_wait_and_known_ones_stay_idempotent() {
    let leader = Replica::new(ONE, &led_by(ONE, 0, &[ONE]));
    leader.producer_budget.set_bytes_max(1);
    send(&leader, 7, 0).unwrap();
    assert_eq!(send(&leader, 8, 0), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!([0, 1].map(|sequence| send(&leader, 7, sequence)), [Ok(()); 2]);
    leader.store(b"without an id");
    assert_eq!(leader.offsets().2, 3);
    leader.producer_budget.set_bytes_max(1000);
    send(&leader, 8, 0).unwrap();
}

#[test]
fn a_burst_of_producers_ends_at_the_limit_and_a_deleted_partition_frees_its_share() {
    let leader = Replica::new(ONE, &led_by(ONE, 0, &[ONE]));
    send(&leader, 0, 0).unwrap();
    let of_one = leader.hosted.with_log(|log, _| log.producers().size_bytes()).unwrap();
    leader.producer_budget.set_bytes_max(10 * of_one);
    assert_eq!((1..100).filter(|id| send(&leader, *id, 0).is_ok()).count(), 10);
    leader.hosted.retire(ErrorCode::UnknownTopicOrPartition);
    assert!(!leader.producer_budget.is_exceeded());
}

#[test]
fn a_guard_expires_unless_a_request_has_lately_asked_for_it() {
    let leader = Replica::new(ONE, &led_by(ONE, 0, &[ONE]));
    let epoch = ProducerEpoch(0);
    let ask = |id| leader.hosted.begin_verification(ProducerId(id), epoch, false).unwrap();
    let guards = [7, 8].map(|id| (id, ask(id)));
    leader.clock.advance(MONTH_MS);
    ask(8);
    leader.hosted.expire_producers(WallMs(NOW_MS));
    let outcomes = guards.map(|(id, guard)| {
        let producer = Producer { id: ProducerId(id), epoch, base_sequence: 0 };
        let options = BatchOptions { producer, is_transactional: true, ..BatchOptions::default() };
        let appended = leader.append(options, b"v", Acks::Leader, guard, WallMs(NOW_MS));
        appended.map(drop).map_err(|it| it.error)
    });
    assert_eq!(outcomes, [Err(ErrorCode::InvalidTxnState), Ok(())]);
}

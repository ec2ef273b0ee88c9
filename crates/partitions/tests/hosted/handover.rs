//! A planned change of leader, in which broker 1 has acknowledged records that broker 2 lacks.

use kalda_model::{BrokerId, MonotonicMs};
use kalda_partitions::hosted::Succession;
use kalda_protocol::ErrorCode;
use kalda_replication::Acks;

use crate::replica::{NOW_MS, ONE, Replica, TWO, led_by};

fn pair() -> (Replica, Replica) {
    let before = led_by(ONE, 1, &[ONE, TWO]);
    let (one, two) = (Replica::new(ONE, &before), Replica::new(TWO, &before));
    one.store(b"a");
    (one, two)
}

fn elect(replica: &Replica, leader: BrokerId, epoch: i32) {
    replica.hosted.on_succession(
        &led_by(leader, epoch, &[ONE, TWO]),
        Succession::Planned,
        MonotonicMs(NOW_MS),
    );
}

fn leads(replica: &Replica) -> bool {
    replica.hosted.with_state(|_, partition| partition.is_leader()).unwrap()
}

/// Fetches until the other broker refuses.
fn copy_all(successor: &Replica, from: &Replica) {
    assert!((0..5).any(|_| successor.copy_from(from).is_err()), "the leader never lets go");
}

#[test]
fn the_successor_leads_when_it_has_every_acknowledged_record() {
    let (one, two) = pair();
    elect(&two, TWO, 2);
    two.copy_from(&one).unwrap();
    two.copy_from(&one).unwrap();
    assert!(!leads(&two), "the former leader does not know yet, and still acknowledges");
    one.store(b"b");
    let waiting = [Acks::Leader, Acks::All].map(|acks| one.produce(b"c", acks).unwrap());
    elect(&one, TWO, 2);
    assert_eq!(
        one.produce(b"d", Acks::Leader).err().unwrap().error,
        ErrorCode::NotLeaderOrFollower
    );
    one.work();
    assert!(!waiting[0].is_done(), "only the former leader has the record");
    copy_all(&two, &one);
    assert!(leads(&two) && !one.hosted.is_in_handover() && !two.hosted.is_in_handover());
    assert_eq!(two.offsets().2, 4);
    assert!(waiting[0].is_done() && waiting[0].failures().is_empty());
    assert_eq!(waiting[1].failures(), [(0, ErrorCode::NotLeaderOrFollower)]);
}

#[test]
fn a_successor_that_learns_last_leads_at_once() {
    let (one, two) = pair();
    elect(&one, TWO, 2);
    copy_all(&two, &one);
    elect(&two, TWO, 2);
    assert!(leads(&two) && two.offsets().2 == 1);
}

#[test]
fn either_broker_may_skip_a_leader_epoch_of_the_former_leader() {
    for skipper in [ONE, TWO] {
        let (one, two) = pair();
        let other = if skipper == ONE { &two } else { &one };
        other.hosted.on_metadata(&led_by(ONE, 2, &[ONE, TWO]), MonotonicMs(NOW_MS));
        assert!(two.copy_from(&one).is_err());
        elect(&one, TWO, 3);
        elect(&two, TWO, 3);
        copy_all(&two, &one);
        assert!(leads(&two) && two.offsets().2 == 1, "{skipper}");
    }
}

#[test]
fn a_leadership_that_returns_at_once_loses_nothing() {
    let (one, two) = pair();
    for replica in [&one, &two] {
        elect(replica, TWO, 2);
        elect(replica, ONE, 3);
    }
    assert!(one.copy_from(&two).is_err() && !leads(&one), "broker 2 has not led yet");
    copy_all(&two, &one);
    copy_all(&one, &two);
    assert!(leads(&one) && !leads(&two));
    assert_eq!([one.offsets().2, two.offsets().2], [1, 1]);
}

#[test]
fn neither_broker_waits_long_for_one_that_has_failed() {
    let (one, two) = pair();
    let waiting = one.produce(b"b", Acks::Leader).unwrap();
    for replica in [&one, &two] {
        elect(replica, TWO, 2);
        for (after_ms, waits) in [(0, true), (2_999, true), (3_000, false)] {
            replica.hosted.on_handover_tick(MonotonicMs(NOW_MS + after_ms), 0);
            assert_eq!(replica.hosted.is_in_handover(), waits);
        }
    }
    assert!(leads(&two));
    assert_eq!(waiting.failures(), [(0, ErrorCode::NotLeaderOrFollower)]);
}

#[test]
fn a_former_leader_stops_serving_before_its_log_changes() {
    let (one, two) = pair();
    let waiting = one.produce(b"b", Acks::Leader).unwrap();
    elect(&one, TWO, 2);
    elect(&two, TWO, 2);
    assert!(two.hosted.on_unreachable(ONE, MonotonicMs(NOW_MS)) && leads(&two));
    let _diverging = one.copy_from(&two);
    assert_eq!(waiting.failures(), [(0, ErrorCode::NotLeaderOrFollower)]);
}

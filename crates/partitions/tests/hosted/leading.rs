//! The leader: acknowledgements, the high watermark, waiting fetches and deleted records.

use kalda_env::Clock;
use kalda_model::{MonotonicMs, Offset, WallMs};
use kalda_partitions::hosted::{Isolation, ParkedFetch, ProduceWaits, Registered};
use kalda_protocol::ErrorCode;
use kalda_replication::Acks;

use crate::replica::{ONE, Replica, TWO, image, is_ready, is_woken, led_by, values};

#[test]
fn a_produce_request_waits_until_its_records_are_flushed() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    let produced = leader.produce(b"a", Acks::Leader).unwrap();
    assert!(!produced.is_done());
    leader.work();
    assert!(produced.is_done());
    assert_eq!(produced.failures(), []);
}

/// In page-cache mode, the wall clock is set back by an hour after an append.
#[test]
fn a_timed_flush_does_not_wait_for_the_wall_clock() {
    let settings = [("log.flush.interval.messages", "1000"), ("log.flush.interval.ms", "1000")];
    let leader = Replica::with_settings(ONE, &led_by(ONE, 1, &[ONE]), &settings);
    let appended_ms = leader.clock.monotonic_ms();
    let an_hour_later = leader.clock.wall_ms() + 3_600_000;
    leader.produce_at(an_hour_later, b"a", Acks::Leader).unwrap();
    let flushed = || leader.hosted.with_log(|log, _| log.flushed_offset()).unwrap();
    let due_ms = appended_ms + 1000;
    assert_eq!(leader.hosted.flush_if_due(due_ms - 1), Some(due_ms));
    leader.work();
    assert_eq!(flushed(), Offset(0));
    assert_eq!(leader.hosted.flush_if_due(due_ms), None);
    leader.work();
    assert_eq!(flushed(), Offset(1));
}

#[test]
fn the_high_watermark_moves_when_a_follower_has_fetched_and_flushed_the_records() {
    let registration = led_by(ONE, 1, &[ONE, TWO]);
    let (leader, follower) = (Replica::new(ONE, &registration), Replica::new(TWO, &registration));
    let produced = leader.produce(b"a", Acks::All).unwrap();
    leader.work();
    assert_eq!(leader.offsets(), (0, 0, 1), "the follower has no record yet");
    assert_eq!(values(&leader.consume(0).unwrap()), [""; 0]);

    follower.copy_from(&leader).unwrap();
    assert!(!produced.is_done(), "the follower has not flushed the record yet");
    follower.copy_from(&leader).unwrap();
    assert!(produced.is_done());
    assert_eq!(leader.offsets(), (0, 1, 1));
    assert_eq!(follower.offsets(), (0, 1, 1));
    assert_eq!(values(&leader.consume(0).unwrap()), ["a"]);
}

#[test]
fn committed_records_wake_a_waiting_consumer_once_there_are_enough() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    leader.store(b"a");
    let size = leader.consume(0).unwrap().len();
    let seen = leader.consume(1).unwrap();
    let parked = ParkedFetch::new(2 * size);
    assert!(leader.hosted.park(&parked, Isolation::ReadUncommitted, &seen));

    leader.store(b"b");
    assert!(!is_woken(&parked), "only half of the bytes are there");
    leader.produce(b"c", Acks::Leader).unwrap();
    assert!(!is_woken(&parked), "the second half is not committed");
    leader.work();
    assert!(is_woken(&parked));
    assert!(!leader.hosted.park(&parked, Isolation::ReadUncommitted, &seen), "there is more");
}

#[test]
fn an_append_wakes_a_waiting_follower_before_it_is_flushed() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE, TWO]));
    let seen = leader.consume(0).unwrap();
    let parked = ParkedFetch::new(1);
    assert!(leader.hosted.park(&parked, Isolation::LogEnd, &seen));
    assert!(!is_woken(&parked));
    leader.produce(b"a", Acks::Leader).unwrap();
    assert!(is_woken(&parked));
}

#[test]
fn a_new_leader_ends_the_waits_of_the_former_one() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE, TWO]));
    let produced = leader.produce(b"a", Acks::All).unwrap();
    let parked = ParkedFetch::new(1);
    let seen = leader.consume(0).unwrap();
    assert!(leader.hosted.park(&parked, Isolation::ReadUncommitted, &seen));
    leader.hosted.on_metadata(&led_by(TWO, 2, &[ONE, TWO]), MonotonicMs(0));
    assert!(produced.is_done() && is_woken(&parked));
    assert_eq!(produced.failures(), [(0, ErrorCode::NotLeaderOrFollower)]);
    assert_eq!(leader.consume(0).unwrap_err(), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn deleted_records_are_gone_on_the_leader_at_once_and_then_on_its_follower() {
    let registration = led_by(ONE, 1, &[ONE, TWO]);
    let (leader, follower) = (Replica::new(ONE, &registration), Replica::new(TWO, &registration));
    for value in [b"a", b"b", b"c"] {
        leader.store(value);
    }
    follower.copy_from(&leader).unwrap();
    follower.copy_from(&leader).unwrap();
    let deleted = leader.hosted.with_log(|log, _| log.delete_records_before(Offset(2), WallMs(0)));
    assert_eq!(deleted.unwrap().unwrap(), Offset(2));
    assert_eq!(leader.consume(1).unwrap_err(), ErrorCode::OffsetOutOfRange);
    assert_eq!(values(&leader.consume(2).unwrap()), ["c"]);

    let waits = ProduceWaits::default();
    let image = image();
    leader.hosted.await_log_start(Offset(2), &Registered(&image), &waits, 0).unwrap();
    let waiting = waits.into_pending().expect("the follower still has the records");
    follower.copy_from(&leader).unwrap();
    assert_eq!(follower.offsets(), (2, 3, 3));
    assert_eq!(leader.hosted.low_watermark(&Registered(&image)), Ok(Offset(0)));
    follower.copy_from(&leader).unwrap();
    assert_eq!(
        leader.hosted.low_watermark(&Registered(&image)),
        Ok(Offset(0)),
        "a crash would undo it"
    );
    follower.hosted.on_start_saved(Offset(2));
    follower.copy_from(&leader).unwrap();
    assert_eq!(leader.hosted.low_watermark(&Registered(&image)), Ok(Offset(2)));
    assert!(is_ready(waiting.done()));
}

#[test]
fn a_former_leader_confirms_no_start_that_it_has_not_saved() {
    let registration = led_by(ONE, 1, &[ONE, TWO]);
    let (former, next) = (Replica::new(ONE, &registration), Replica::new(TWO, &registration));
    for value in [b"a", b"b", b"c"] {
        former.store(value);
    }
    next.copy_from(&former).unwrap();
    next.copy_from(&former).unwrap();
    for replica in [&former, &next] {
        let deleted =
            replica.hosted.with_log(|log, _| log.delete_records_before(Offset(2), WallMs(0)));
        assert_eq!(deleted.unwrap().unwrap(), Offset(2));
        replica.hosted.on_metadata(&led_by(TWO, 2, &[ONE, TWO]), MonotonicMs(0));
        replica.work();
    }
    let image = image();
    former.copy_from(&next).unwrap();
    former.copy_from(&next).unwrap();
    assert_eq!(next.hosted.low_watermark(&Registered(&image)), Ok(Offset(0)));
    assert!(former.hosted.directory().take_unsaved_start());
    former.hosted.on_start_saved(Offset(2));
    former.copy_from(&next).unwrap();
    assert_eq!(next.hosted.low_watermark(&Registered(&image)), Ok(Offset(2)));
}

#[test]
fn a_leader_acknowledges_alone_only_under_a_lease() {
    let leader = Replica::new(ONE, &led_by(ONE, 0, &[ONE, TWO]));
    let produce = || {
        let produced = leader.produce(b"a", Acks::Leader).unwrap();
        leader.work();
        produced
    };
    let first = produce();
    assert!(!first.is_done());
    leader.renew_leases();
    assert!(produce().is_done() && first.is_done());

    leader.clock.advance(9_000);
    assert!(!produce().is_done(), "another broker may lead after such a pause");
}

#[test]
fn page_cache_mode_acknowledges_no_record_whose_file_is_still_missing() {
    let leader =
        Replica::with_settings(ONE, &led_by(ONE, 0, &[ONE]), &[("log.flush.interval.ms", "60000")]);
    let small = kalda_storage::LogConfig { segment_bytes: 200, ..*leader.hosted.log_config() };
    leader.hosted.with_log(|log, _| log.set_config(small.into())).unwrap();
    assert!(leader.produce(&[0; 100], Acks::All).unwrap().is_done());
    leader.hosted.queue_flush();
    leader.work();

    let rolled = leader.produce(b"b", Acks::All).unwrap();
    assert!(!rolled.is_done());
    leader.work();
    assert!(rolled.is_done() && leader.produce(b"c", Acks::All).unwrap().is_done());
}

#[test]
fn many_rolls_in_one_second_are_left_to_a_thread() {
    let leader = Replica::with_settings(ONE, &led_by(ONE, 0, &[ONE]), &[("log.roll.ms", "100")]);
    let rolls_at_age = |age_ms: i64| {
        leader.store(b"a");
        leader
            .hosted
            .try_log(|log, _| log.roll_if_needed(WallMs(crate::replica::NOW_MS + age_ms)))
            .unwrap()
    };
    let segments = || leader.hosted.with_state(|log, _| log.segments().len()).unwrap();
    assert!((0..16).all(|_| rolls_at_age(101)));
    assert!(!rolls_at_age(101) && segments() == 17);
    leader.work();
    assert_eq!(segments(), 18);
    assert!(rolls_at_age(300), "a segment of twice its age does not wait");
}

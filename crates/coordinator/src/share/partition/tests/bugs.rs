//! Bugs of Apache Kafka's share partitions, with the numbers of their issues.

use super::*;

/// KAFKA-17351: a batch that compaction removed stayed available forever.
#[test]
fn a_released_record_that_compaction_removes_is_done() {
    let mut partition = fresh();
    fetch(&mut partition, ANNA, &[batch(0, 4), batch(5, 9)], 500, 0);
    acknowledge(&mut partition, ANNA, (0, 4), &[RELEASE], 0).unwrap();
    acknowledge(&mut partition, ANNA, (5, 9), &[ACCEPT], 0).unwrap();
    store(&mut partition);
    // The log continues at 20.
    assert_eq!(words(&fetch(&mut partition, ANNA, &[batch(20, 20)], 500, 0)), "20-20*1");
    assert_eq!(partition.start(), Offset(20));
    assert_eq!(store(&mut partition), "start 20 done 0");
}

/// KAFKA-17541: one record that crashes its consumers archived its whole batch.
#[test]
fn a_poisonous_record_does_not_archive_its_neighbours() {
    const POISON: i64 = 11;
    let (mut partition, log) = (fresh(), [batch(0, 15)]);
    let mut accepted = 0;
    for now_ms in 0..200 {
        let got = fetch(&mut partition, ANNA, &log, 500, now_ms);
        if got.iter().any(|range| (range.first.0..=range.last.0).contains(&POISON)) {
            partition.on_session_end(ANNA, &RULES);
        } else {
            for range in got {
                acknowledge(&mut partition, ANNA, (range.first.0, range.last.0), &[ACCEPT], now_ms)
                    .unwrap();
                accepted += range.last.0 - range.first.0 + 1;
            }
        }
        store(&mut partition);
    }
    assert_eq!((accepted, partition.start()), (15, Offset(16)));
}

/// KAFKA-19476: a late result of a write replaced "the log starts later now".
#[test]
fn a_late_write_does_not_revive_deleted_records() {
    let (mut partition, log) = (fresh(), [batch(0, 9)]);
    fetch(&mut partition, ANNA, &log, 500, 0);
    acknowledge(&mut partition, ANNA, (0, 9), &[RELEASE], 0).unwrap();
    let write = partition.take_write(&RULES, clock(0)).unwrap();
    partition.on_log_start(Offset(5), &RULES);
    partition.on_written(write.id, true, &RULES, MonotonicMs(0));
    assert_eq!(partition.start(), Offset(5));
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 500, 0)), "5-9*2");
}

/// KAFKA-19476: a lock that ended during a failing write left a record without a deadline.
/// KAFKA-19476: then the limit of deliveries was skipped.
#[test]
fn a_lock_that_ends_during_a_failing_write_is_over() {
    let (mut partition, log) = (fresh(), [batch(0, 0)]);
    for now_ms in 0..4 {
        fetch(&mut partition, ANNA, &log, 500, now_ms);
        acknowledge(&mut partition, ANNA, (0, 0), &[RELEASE], now_ms).unwrap();
        store(&mut partition);
    }
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 500, 10)), "0-0*5");
    acknowledge(&mut partition, ANNA, (0, 0), &[RENEW], 10).unwrap();
    acknowledge(&mut partition, ANNA, (0, 0), &[RELEASE], 10).unwrap();
    let write = partition.take_write(&RULES, clock(0)).unwrap();
    partition.on_written(write.id, false, &RULES, MonotonicMs(40_000));
    assert_eq!(
        words(&fetch(&mut partition, BEN, &log, 500, 40_000)),
        "",
        "that was the last attempt"
    );
    store(&mut partition);
    assert_eq!((partition.start(), partition.failed().all().count()), (Offset(1), 1));
}

/// KAFKA-19476: a cancelled timer released an acknowledged record.
#[test]
fn an_old_deadline_does_not_release_an_acknowledged_record() {
    let (mut partition, log) = (fresh(), [batch(0, 1)]);
    fetch(&mut partition, ANNA, &log, 500, 0);
    acknowledge(&mut partition, ANNA, (1, 1), &[ACCEPT], 0).unwrap();
    // The write takes longer than the lock.
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 30_000)), "0-0*2");
    store(&mut partition);
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 90_000)), "0-0*3");
}

/// KAFKA-19632, KAFKA-19954: after a leader change, runs overlapped where the group's start is
/// inside a batch of the log.
#[test]
fn a_start_inside_a_batch_is_kept_after_a_leader_change() {
    let strict = Wanted { member: ANNA, records_max: 4, is_strict: true, range_len: 500 };
    let log = [batch(0, 9), batch(10, 19)];
    let mut partition = SharePartition::load(Some(Offset(6)), Offset(0), &[]);
    assert_eq!(words(&take(&mut partition, strict, &log, 0)), "6-9*1");
    assert_eq!(words(&take(&mut partition, strict, &log, 0)), "10-13*1");
    partition.runs.assert_consistent(partition.start, partition.end);
}

/// KAFKA-19859: the start went back after DeleteRecords.
#[test]
fn the_start_never_goes_back() {
    let mut partition = SharePartition::load(Some(Offset(50)), Offset(0), &[]);
    partition.on_log_start(Offset(70), &RULES);
    partition.on_log_start(Offset(60), &RULES);
    assert_eq!(partition.start(), Offset(70));
    assert_eq!(store(&mut partition), "start 70 done 0");
}

/// KAFKA-20672: records on their way to the dead letter topic were forgotten by a new leader.
/// Apache Kafka PR 22436: without a dead letter topic, the records took that way too.
#[test]
fn dead_letters_survive_a_leader_change() {
    let with_letters = ShareSettings { has_dead_letters: true, ..RULES };
    let mut partition = fresh();
    fetch(&mut partition, ANNA, &[batch(0, 1)], 500, 0);
    let reject = Acknowledgement { first: Offset(0), last: Offset(1), types: &[REJECT] };
    partition.acknowledge(ANNA, &[reject], &with_letters, MonotonicMs(0)).unwrap();
    let write = partition.take_write(&RULES, clock(0)).unwrap();
    assert_eq!(write.batches[0].state, DeliveryState::Archiving);
    partition.on_written(write.id, true, &with_letters, MonotonicMs(0));
    let mut next = SharePartition::load(Some(write.start), Offset(0), &write.batches);
    assert_eq!(next.start(), Offset(0));
    assert_eq!(words(&fetch(&mut next, BEN, &[batch(0, 2)], 500, 0)), "2-2*1");
    // They are done only when they are written.
    let letters = next.dead_letters(&with_letters, 1);
    let first = DeadLetters { first: Offset(0), last: Offset(0), deliveries: 1 };
    assert_eq!(letters, [first]);
    next.on_dead_letters(&first);
    assert_eq!(next.start(), Offset(1));
    assert_eq!(next.dead_letters(&with_letters, 9).len(), 1);
    // Without a dead letter topic, the others have failed.
    assert!(next.dead_letters(&RULES, 9).is_empty());
    store(&mut next);
    assert_eq!((next.start(), next.failed().all().next().unwrap().first), (Offset(2), 1));
}

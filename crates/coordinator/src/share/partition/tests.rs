//! Tests of the state machine: single rules and historical bugs, and random events with faults.

mod bugs;
mod jobs;
mod queues;
mod simulation;

use kalda_model::{MonotonicMs, Offset, WallMs};
use kalda_protocol::ErrorCode;

use super::*;
use crate::share::StateBatch;

pub(super) const RULES: ShareSettings = ShareSettings {
    lock_ms: 30_000,
    deliveries_max: 5,
    unfinished_max: 100,
    has_dead_letters: false,
    release_delay_ms: 0,
    pauses: Pauses::NONE,
    is_ordered: false,
    stores_marks: true,
    is_queue: false,
};

pub(super) fn clock(now_ms: i64) -> Clock {
    Clock { now_ms: MonotonicMs(now_ms), wall_ms: WallMs(1_000_000 + now_ms) }
}

pub(super) const ANNA: Member = Member(1);
pub(super) const BEN: Member = Member(2);

pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
pub(super) const RENEW: i8 = 4;

pub(super) fn fresh() -> SharePartition {
    SharePartition::load(Some(Offset(0)), Offset(0), &[])
}

pub(super) fn batch(first: i64, last: i64) -> FetchedBatch {
    FetchedBatch { first: Offset(first), last: Offset(last), is_hidden: false }
}

/// The acquired ranges as `first-last*deliveries`.
pub(super) fn words(ranges: &[Acquired]) -> String {
    let word = |range: &Acquired| format!("{}-{}*{}", range.first, range.last, range.deliveries);
    ranges.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// Fetches from a log with these batches.
pub(super) fn fetch(
    partition: &mut SharePartition,
    member: Member,
    log: &[FetchedBatch],
    records_max: i64,
    now_ms: i64,
) -> Vec<Acquired> {
    take(partition, Wanted { member, records_max, is_strict: false, range_len: 500 }, log, now_ms)
}

pub(super) fn take(
    partition: &mut SharePartition,
    wanted: Wanted,
    log: &[FetchedBatch],
    now_ms: i64,
) -> Vec<Acquired> {
    let now_ms = MonotonicMs(now_ms);
    partition.expire(&RULES, now_ms);
    let mut acquisition = Acquisition::new(wanted);
    while !acquisition.is_over() {
        let Some(from) = partition.next_offset(&RULES) else { break };
        let read: Vec<_> = log.iter().filter(|batch| batch.last >= from).copied().collect();
        if read.is_empty() {
            break;
        }
        let fetched = Fetched { from, batches: &read, delayed: &[], unreadable: &[], keys: &[] };
        partition.acquire(fetched, &mut acquisition, &RULES, now_ms);
    }
    acquisition.ranges().to_vec()
}

pub(super) fn acknowledge(
    partition: &mut SharePartition,
    member: Member,
    (first, last): (i64, i64),
    types: &[i8],
    now_ms: i64,
) -> Result<Acknowledged, ErrorCode> {
    let batch = Acknowledgement { first: Offset(first), last: Offset(last), types };
    partition.acknowledge(member, &[batch], &RULES, MonotonicMs(now_ms))
}

/// Stores the next write, and returns it in short form.
pub(super) fn store(partition: &mut SharePartition) -> String {
    let Some(write) = partition.take_write(&RULES, clock(0)) else { return "nothing".to_owned() };
    partition.on_written(write.id, true, &RULES, MonotonicMs(0));
    let word = |batch: &StateBatch| {
        format!(" {}-{}:{}*{}", batch.first, batch.last, batch.state.code(), batch.deliveries)
    };
    let batches: String = write.batches.iter().map(word).collect();
    format!("start {} done {}{batches}", write.start, write.done)
}

#[test]
fn records_are_locked_until_they_are_acknowledged() {
    let (mut partition, log) = (fresh(), [batch(0, 9), batch(10, 19)]);
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 5, 0)), "0-9*1");
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 5, 0)), "10-19*1");
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 5, 0)), "");
    acknowledge(&mut partition, ANNA, (0, 9), &[ACCEPT], 0).unwrap();
    assert_eq!(store(&mut partition), "start 10 done 0");
    assert_eq!(partition.start(), Offset(10));
    assert_eq!(store(&mut partition), "nothing");
}

#[test]
fn only_writes_that_accept_are_under_way_together() {
    let (mut partition, log) = (fresh(), [batch(0, 9)]);
    fetch(&mut partition, ANNA, &log, 10, 0);
    let mut write_after = |offset, kind| {
        acknowledge(&mut partition, ANNA, (offset, offset), &[kind], 0).unwrap();
        partition.take_write(&RULES, clock(0))
    };
    let (first, second) = (write_after(0, ACCEPT).unwrap(), write_after(1, ACCEPT).unwrap());
    assert_eq!((first.start, second.start), (Offset(1), Offset(2)));
    assert_eq!((write_after(2, RELEASE), write_after(3, ACCEPT)), (None, None));
    partition.on_written(second.id, true, &RULES, MonotonicMs(0));
    assert_eq!(partition.start(), Offset(0), "the first record is not stored yet");
    assert_eq!(store(&mut partition), "nothing");
    partition.on_written(first.id, true, &RULES, MonotonicMs(0));
    let third = partition.take_write(&RULES, clock(0)).unwrap();
    assert_eq!((third.start, third.batches.len()), (Offset(2), 2));
    acknowledge(&mut partition, ANNA, (4, 4), &[ACCEPT], 0).unwrap();
    assert_eq!(store(&mut partition), "nothing");
}

#[test]
fn a_write_that_was_overtaken_is_followed_by_the_right_count() {
    let (mut partition, log) = (fresh(), [batch(0, 9)]);
    fetch(&mut partition, ANNA, &log, 10, 0);
    let writes = [5, 6].map(|offset| {
        acknowledge(&mut partition, ANNA, (offset, offset), &[ACCEPT], 0).unwrap();
        partition.take_write(&RULES, clock(0)).unwrap()
    });
    for write in writes.iter().rev() {
        partition.on_written(write.id, true, &RULES, MonotonicMs(0));
    }
    assert_eq!(store(&mut partition), "start 0 done 2");
}

/// Tools show no offset for such a group.
#[test]
fn the_number_of_finished_records_is_unknown_until_a_member_gets_one() {
    let mut partition = SharePartition::load(None, Offset(5), &[]);
    assert_eq!(store(&mut partition), "start 5 done -1");
    assert_eq!(words(&fetch(&mut partition, ANNA, &[batch(5, 6)], 5, 0)), "5-6*1");
    acknowledge(&mut partition, ANNA, (6, 6), &[ACCEPT], 0).unwrap();
    assert_eq!(store(&mut partition), "start 5 done 1 6-6:2*1");
}

#[test]
fn accepted_records_make_room_before_that_is_stored() {
    let (mut partition, log) = (fresh(), [batch(0, 99), batch(100, 199), batch(200, 299)]);
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 100, 0)), "0-99*1");
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 100, 0)), "");
    acknowledge(&mut partition, ANNA, (0, 99), &[ACCEPT], 0).unwrap();
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 100, 0)), "100-199*1");
    let write = partition.take_write(&RULES, clock(0)).unwrap();
    partition.on_written(write.id, false, &RULES, MonotonicMs(0));
    // ANNA has both batches now.
    acknowledge(&mut partition, ANNA, (0, 99), &[ACCEPT], 0).unwrap();
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 100, 0)), "");
}

#[test]
fn only_the_member_with_the_lock_can_acknowledge() {
    let (mut partition, log) = (fresh(), [batch(0, 9)]);
    fetch(&mut partition, ANNA, &log, 500, 0);
    let state = Err(ErrorCode::InvalidRecordState);
    assert_eq!(acknowledge(&mut partition, BEN, (0, 9), &[ACCEPT], 0), state);
    assert_eq!(acknowledge(&mut partition, ANNA, (0, 9), &[ACCEPT], 30_000), state);
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 30_000)), "0-9*2");
    acknowledge(&mut partition, BEN, (0, 4), &[ACCEPT], 30_000).unwrap();
    // While the first half is being written, the range is acknowledged as a whole or not at all.
    assert_eq!(acknowledge(&mut partition, BEN, (0, 9), &[ACCEPT], 30_000), state);
    acknowledge(&mut partition, BEN, (5, 9), &[ACCEPT], 30_000).unwrap();
}

#[test]
fn malformed_acknowledgements_change_nothing() {
    let (mut partition, log) = (fresh(), [batch(0, 9)]);
    fetch(&mut partition, ANNA, &log, 500, 0);
    let invalid = Err(ErrorCode::InvalidRequest);
    for (range, types) in [
        ((5, 4), &[ACCEPT][..]),
        ((-1, 4), &[ACCEPT]),
        ((0, 10), &[ACCEPT]),
        ((0, i64::MAX), &[ACCEPT]),
        ((0, 9), &[ACCEPT, ACCEPT]),
        ((0, 9), &[]),
        ((0, 9), &[5]),
        ((0, 9), &[-1]),
    ] {
        assert_eq!(acknowledge(&mut partition, ANNA, range, types, 0), invalid, "{range:?}");
    }
    let types = [ACCEPT, RELEASE, REJECT, ACCEPT, ACCEPT, ACCEPT, RENEW, 0, RELEASE, RELEASE];
    acknowledge(&mut partition, ANNA, (0, 9), &types, 0).unwrap();
    assert_eq!(store(&mut partition), "start 1 done 5 1-1:0*1 2-5:4*1 7-7:4*1 8-9:0*1");
    // Records before the start are acknowledged without an effect.
    assert_eq!(acknowledge(&mut partition, ANNA, (0, 0), &[ACCEPT], 0), Ok(Acknowledged::Now));
}

#[test]
fn a_renewed_lock_lasts_longer() {
    let (mut partition, log) = (fresh(), [batch(0, 9)]);
    fetch(&mut partition, ANNA, &log, 500, 0);
    assert_eq!(acknowledge(&mut partition, ANNA, (0, 4), &[RENEW], 20_000), Ok(Acknowledged::Now));
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 30_000)), "5-9*2");
    assert_eq!(partition.next_deadline_ms(), Some(MonotonicMs(50_000)));
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 50_000)), "0-4*2");
}

#[test]
fn a_strict_limit_cuts_batches() {
    let (mut partition, log) = (fresh(), [batch(0, 9), batch(10, 19)]);
    let strict =
        |records_max| Wanted { member: ANNA, records_max, is_strict: true, range_len: 500 };
    assert_eq!(words(&take(&mut partition, strict(3), &log, 0)), "0-2*1");
    assert_eq!(words(&take(&mut partition, strict(9), &log, 0)), "3-11*1");
}

#[test]
fn ranges_are_cut_between_batches() {
    let (mut partition, log) = (fresh(), [batch(0, 2), batch(3, 5), batch(6, 8), batch(9, 9)]);
    let wanted = Wanted { member: ANNA, records_max: 500, is_strict: false, range_len: 4 };
    assert_eq!(words(&take(&mut partition, wanted, &log, 0)), "0-5*1 6-9*1");
}

#[test]
fn one_stuck_record_does_not_stop_the_partition() {
    let (mut partition, log) = (fresh(), (0..10_000).map(|at| batch(at, at)).collect::<Vec<_>>());
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 1, 0)), "0-0*1");
    let mut next = 1;
    while next < 10_000 {
        let range = fetch(&mut partition, ANNA, &log[next as usize..], 50, 0);
        let last = range.last().expect("there are always more records").last.0;
        acknowledge(&mut partition, ANNA, (next, last), &[ACCEPT], 0).unwrap();
        store(&mut partition);
        next = last + 1;
        assert!(partition.runs.len() <= 2);
    }
    assert_eq!(partition.start(), Offset(0));
    // Unfinished records are limited.
    let (mut partition, log) = (fresh(), (0..500).map(|at| batch(at, at)).collect::<Vec<_>>());
    assert_eq!(words(&fetch(&mut partition, ANNA, &log, 500, 0)), "0-99*1");
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 0)), "");
}

#[test]
fn records_that_were_not_delivered_lose_no_attempt() {
    for pause_ms in [10, 0] {
        let (mut partition, log) = (fresh(), [batch(0, 4), batch(5, 9)]);
        fetch(&mut partition, ANNA, &log, 5, 0);
        fetch(&mut partition, ANNA, &log, 5, pause_ms);
        partition.on_session_end(ANNA, &RULES);
        assert_eq!(words(&fetch(&mut partition, ANNA, &log, 500, 20)), "0-4*2 5-9*1");
    }
}

/// Otherwise a slow record that crashes its consumers would use up the attempts of the records behind it.
#[test]
fn records_with_a_renewed_lock_lose_the_attempt() {
    let (mut partition, log) = (fresh(), [batch(0, 4), batch(5, 9)]);
    fetch(&mut partition, ANNA, &log, 5, 0);
    fetch(&mut partition, ANNA, &log, 5, 10);
    acknowledge(&mut partition, ANNA, (0, 4), &[RENEW], 20).unwrap();
    partition.on_session_end(ANNA, &RULES);
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 30)), "0-4*2 5-9*1");
}

#[test]
fn a_shorter_lock_does_not_change_which_records_lose_the_attempt() {
    let (mut partition, log) = (fresh(), [batch(0, 4), batch(5, 9)]);
    fetch(&mut partition, ANNA, &log, 5, 0);
    let wanted = Wanted { member: ANNA, records_max: 5, is_strict: false, range_len: 500 };
    let fetched =
        Fetched { from: Offset(5), batches: &log[1..], delayed: &[], unreadable: &[], keys: &[] };
    let shorter = ShareSettings { lock_ms: 15_000, ..RULES };
    partition.acquire(fetched, &mut Acquisition::new(wanted), &shorter, MonotonicMs(10));
    partition.on_session_end(ANNA, &RULES);
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 20)), "0-4*2 5-9*1");
}

#[test]
fn all_reads_of_the_first_fetch_lose_the_attempt() {
    let (mut partition, log) = (fresh(), [batch(0, 4), batch(5, 9), batch(10, 14)]);
    let wanted = Wanted { member: ANNA, records_max: 10, is_strict: false, range_len: 500 };
    let mut acquisition = Acquisition::new(wanted);
    for read in log[..2].chunks(1) {
        let fetched = Fetched {
            from: read[0].first,
            batches: read,
            delayed: &[],
            unreadable: &[],
            keys: &[],
        };
        partition.acquire(fetched, &mut acquisition, &RULES, MonotonicMs(0));
    }
    fetch(&mut partition, ANNA, &log, 5, 0);
    partition.on_session_end(ANNA, &RULES);
    assert_eq!(words(&fetch(&mut partition, BEN, &log, 500, 20)), "0-9*2 10-14*1");
}

#[test]
fn delayed_records_wait_and_others_do_not() {
    let mut partition = fresh();
    let wanted = Wanted { member: ANNA, records_max: 500, is_strict: false, range_len: 500 };
    let get = |partition: &mut SharePartition, now_ms: i64| {
        let mut acquisition = Acquisition::new(wanted);
        partition.expire(&RULES, MonotonicMs(now_ms));
        let from = partition.next_offset(&RULES).unwrap();
        let (batches, delayed) = ([batch(0, 4)], [(Offset(1), MonotonicMs(50))]);
        let batches = if from > Offset(4) { &[][..] } else { &batches };
        let fetched = Fetched { from, batches, delayed: &delayed, unreadable: &[], keys: &[] };
        partition.acquire(fetched, &mut acquisition, &RULES, MonotonicMs(now_ms));
        words(acquisition.ranges())
    };
    assert_eq!(get(&mut partition, 0), "0-0*1 2-4*1");
    assert_eq!(partition.next_deadline_ms(), Some(MonotonicMs(50)));
    assert_eq!(get(&mut partition, 49), "");
    assert_eq!(get(&mut partition, 50), "1-1*1");
    // A released record waits too, if the group has a delay.
    let slow = ShareSettings { release_delay_ms: 100, ..RULES };
    acknowledge(&mut partition, ANNA, (1, 1), &[RELEASE], 60).unwrap();
    let write = partition.take_write(&slow, clock(60)).unwrap();
    partition.on_written(write.id, true, &slow, MonotonicMs(60));
    assert_eq!(get(&mut partition, 159), "");
    assert_eq!(get(&mut partition, 160), "1-1*2");
}

#[test]
fn a_new_leader_continues_with_the_stored_state() {
    let stored = |first, last, state, deliveries| StateBatch {
        first: Offset(first),
        last: Offset(last),
        state,
        deliveries,
    };
    let batches = [
        stored(12, 14, DeliveryState::Acknowledged, 1),
        stored(17, 17, DeliveryState::Available, 2),
        stored(18, 19, DeliveryState::Archived, 5),
    ];
    let mut partition = SharePartition::load(Some(Offset(10)), Offset(0), &batches);
    assert_eq!(
        words(&fetch(&mut partition, ANNA, &[batch(0, 29)], 500, 0)),
        "10-11*1 15-16*1 17-17*3 20-29*1"
    );
    // Without a stored start, the chosen one is stored at once.
    let mut partition = SharePartition::load(None, Offset(7), &[]);
    assert_eq!(store(&mut partition), "start 7 done -1");
    assert_eq!(store(&mut partition), "nothing");
}

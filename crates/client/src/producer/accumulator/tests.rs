//! Events in, batches out: lingering, buffer memory, order over retries, sequences.

use kalda_model::{ProducerEpoch, ProducerId};
use kalda_records::BatchView;

use super::*;
use crate::producer::delivery::{Delivery, Promise};

const IDENTITY: Option<Identity> = Some(Identity { id: ProducerId(9), epoch: ProducerEpoch(0) });
const ACKNOWLEDGED: Acknowledged = Acknowledged { base_offset: Some(100), append_time: None };

fn limits() -> Limits {
    Limits {
        batch_size: 300,
        linger_ms: 10,
        buffer_memory: 10_000,
        delivery_timeout_ms: 1000,
        retries: 3,
        options: BatchOptions::default(),
    }
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", index)
}

fn append(accumulator: &mut Accumulator, index: i32, bytes: usize, now: i64) -> Option<Delivery> {
    let (appended, delivery) = try_append(accumulator, index, bytes, now);
    matches!(appended, Appended::Added { .. }).then_some(delivery)
}

fn try_append(
    accumulator: &mut Accumulator,
    index: i32,
    bytes: usize,
    now: i64,
) -> (Appended, Delivery) {
    let record = Record::to("t").value(vec![7; bytes]);
    let size = record.size_max();
    let (reply, delivery) = Promise::new(None);
    let (now, mut reply) = (MonotonicMs(now), Some(Reply::Future(reply)));
    let appended = accumulator.append(&partition(index), &record, size, 5, || now, &mut reply);
    (appended.unwrap(), delivery.queued())
}

fn drain_one(accumulator: &mut Accumulator, now: i64) -> Option<Drained> {
    let (ready, _) = accumulator.ready(MonotonicMs(now));
    let mut drained = accumulator.drain(&ready, 1, IDENTITY);
    assert!(drained.len() <= 1);
    drained.pop()
}

#[test]
fn a_batch_lingers_unless_it_is_full_or_a_flush_runs() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    append(&mut accumulator, 0, 10, 0);
    assert_eq!(accumulator.ready(MonotonicMs(9)), (vec![], Some(MonotonicMs(10))));
    assert_eq!(accumulator.ready(MonotonicMs(10)).0, [partition(0)]);
    accumulator.begin_flush();
    assert_eq!(accumulator.ready(MonotonicMs(0)).0, [partition(0)]);
    accumulator.end_flush();
    append(&mut accumulator, 0, 250, 1);
    assert_eq!(accumulator.ready(MonotonicMs(1)).0, [partition(0)]);
}

#[test]
fn records_share_a_batch_and_get_their_own_offsets() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    let mut first = append(&mut accumulator, 0, 10, 0).unwrap();
    let mut second = append(&mut accumulator, 0, 10, 3).unwrap();
    let drained = drain_one(&mut accumulator, 10).unwrap();
    assert_eq!(BatchView::new(&drained.bytes).unwrap().count(), 2);
    accumulator.acknowledge(drained.batch, ACKNOWLEDGED);
    assert_eq!(first.try_take().unwrap().unwrap().offset, Some(100));
    assert_eq!(second.try_take().unwrap().unwrap().offset, Some(101));
    assert_eq!(accumulator.used, 0);
    assert!(accumulator.is_done_up_to(1));
}

#[test]
fn a_full_buffer_refuses_records_until_a_batch_completes() {
    let mut accumulator =
        Accumulator::new(Limits { buffer_memory: 400, ..limits() }, Arc::new(Counters::new("")));
    drop(append(&mut accumulator, 0, 200, 0).unwrap());
    // The sender is woken once, not at every attempt.
    for should_wake in [true, false, false] {
        let (refused, _) = try_append(&mut accumulator, 1, 200, 0);
        assert_eq!(refused, Appended::BufferFull { should_wake });
    }
    // While a `send` waits for memory, batches do not linger.
    let drained = drain_one(&mut accumulator, 0).unwrap();
    accumulator.acknowledge(drained.batch, ACKNOWLEDGED);
    assert!(append(&mut accumulator, 1, 200, 0).is_some());
}

#[test]
fn at_most_four_batches_pass_one_that_waits_for_a_former_leader() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    for _ in 0..8 {
        drop(append(&mut accumulator, 0, 200, 0).unwrap());
    }
    let acknowledge_all = |accumulator: &mut Accumulator| {
        let next =
            || drain_one(accumulator, 20).map(|it| accumulator.acknowledge(it.batch, ACKNOWLEDGED));
        std::iter::from_fn(next).count()
    };
    let first = drain_one(&mut accumulator, 20).unwrap();
    assert_eq!(acknowledge_all(&mut accumulator), 4);
    accumulator.put_back(first.batch, MonotonicMs(20));
    assert_eq!(acknowledge_all(&mut accumulator), 4);
}

#[test]
fn a_retry_is_sent_first_and_alone() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    for _ in 0..3 {
        drop(append(&mut accumulator, 0, 200, 0).unwrap());
    }
    let first = drain_one(&mut accumulator, 20).unwrap();
    let second = drain_one(&mut accumulator, 20).unwrap();
    assert!(accumulator.is_behind_another(&second.batch));
    assert!(!accumulator.is_behind_another(&first.batch));
    accumulator.put_back(second.batch, MonotonicMs(30));
    // While the first batch is in flight, the other two must wait.
    assert!(drain_one(&mut accumulator, 50).is_none());
    accumulator.put_back(first.batch, MonotonicMs(60));
    assert!(drain_one(&mut accumulator, 59).is_none());
    let mut sequences = Vec::new();
    for _ in 0..3 {
        let drained = drain_one(&mut accumulator, 60).unwrap();
        sequences.push(BatchView::new(&drained.bytes).unwrap().base_sequence());
        accumulator.acknowledge(drained.batch, ACKNOWLEDGED);
    }
    assert_eq!(sequences, [0, 1, 2]);
}

#[test]
fn retries_stop_at_their_limit_and_at_the_delivery_timeout() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    drop(append(&mut accumulator, 0, 200, 0).unwrap());
    let mut drained = drain_one(&mut accumulator, 20).unwrap();
    assert!(accumulator.may_retry(&drained.batch, MonotonicMs(999)));
    assert!(!accumulator.may_retry(&drained.batch, MonotonicMs(1000)));
    drained.batch.attempts = 4;
    assert!(!accumulator.may_retry(&drained.batch, MonotonicMs(20)));
}

#[test]
fn a_late_batch_expires_with_the_text_of_the_java_client() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    let mut delivery = append(&mut accumulator, 0, 10, 0).unwrap();
    assert_eq!(accumulator.next_expiry_ms(), Some(MonotonicMs(1000)));
    assert!(!accumulator.expire(MonotonicMs(999)));
    assert!(
        !accumulator.expire(MonotonicMs(1001)),
        "the batch was never sent, so the next sequence is known"
    );
    let error = delivery.try_take().unwrap().unwrap_err();
    let text = "Expiring 1 record(s) for t-0:1001 ms has passed since batch creation";
    assert_eq!(error, Error::Timeout(text.to_owned()));
    assert_eq!(accumulator.used, 0);
}

#[test]
fn a_new_identity_restarts_the_sequences() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    drop(append(&mut accumulator, 0, 200, 0).unwrap());
    drop(append(&mut accumulator, 0, 200, 0).unwrap());
    let first = drain_one(&mut accumulator, 20).unwrap();
    accumulator.acknowledge(first.batch, ACKNOWLEDGED);
    let second = drain_one(&mut accumulator, 20).unwrap();
    assert_eq!(second.batch.base_sequence, Some(1));
    accumulator.put_back(second.batch, MonotonicMs(20));
    accumulator.reset_sequences();
    let again = drain_one(&mut accumulator, 20).unwrap();
    assert_eq!(BatchView::new(&again.bytes).unwrap().base_sequence(), 0);
}

#[test]
fn partitions_are_drained_in_turn() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    for index in [0, 0, 1] {
        drop(append(&mut accumulator, index, 200, 0).unwrap());
    }
    let turns: Vec<i32> = (0..3)
        .map(|_| drain_one(&mut accumulator, 20).unwrap().batch.partition.partition)
        .collect();
    assert_eq!(turns, [0, 1, 0]);
}

#[test]
fn a_closed_accumulator_refuses_records_and_does_not_linger() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    drop(append(&mut accumulator, 0, 10, 0).unwrap());
    accumulator.close();
    assert_eq!(accumulator.ready(MonotonicMs(0)).0, [partition(0)]);
    let record = Record::to("t");
    let refused = accumulator
        .append(&partition(0), &record, 10, 0, || MonotonicMs(0), &mut None)
        .unwrap_err();
    assert_eq!(refused, Error::Closed);
    assert!(!accumulator.is_over());
    accumulator.fail_all(&Error::Closed);
    assert!(accumulator.is_over());
}

#[test]
fn a_failed_batch_forbids_the_commit_and_fails_the_waiting_batches() {
    use crate::producer::transaction::state::{Outcome, Protocol};
    let options = BatchOptions { is_transactional: true, ..BatchOptions::default() };
    let mut accumulator =
        Accumulator::new(Limits { options, ..limits() }, Arc::new(Counters::new("")));
    let record = Record::to("t").value("x");
    let refused = accumulator.append(&partition(0), &record, 10, 0, || MonotonicMs(0), &mut None);
    assert!(refused.is_err(), "no transaction is open");
    let transaction = accumulator.transaction().unwrap();
    transaction.on_ended(IDENTITY, Protocol::Implicit);
    transaction.begin().unwrap();
    drop(append(&mut accumulator, 0, 10, 0).unwrap());
    let sent = drain_one(&mut accumulator, 10).unwrap();
    assert!(BatchView::new(&sent.bytes).unwrap().is_transactional());
    let mut waiting = append(&mut accumulator, 1, 10, 10).unwrap();
    accumulator.transaction().unwrap().begin_end(Outcome::Commit).unwrap();
    assert!(accumulator.may_retry(&sent.batch, MonotonicMs(20)));
    accumulator.refuse(sent.batch, Error::Closed);
    assert!(accumulator.transaction().unwrap().ending(Outcome::Commit).is_err());
    accumulator.drop_if_failed();
    assert_eq!(waiting.try_take().unwrap(), Err(Error::Closed));
    assert!(accumulator.is_done_up_to(2));
}

#[test]
fn partitions_whose_batches_wait_get_less_weight() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    let topic = "t".into();
    append(&mut accumulator, 0, 10, 0);
    assert_eq!(accumulator.weights(&topic, 2, &[0, 1]), None, "partition 1 had no batch yet");
    append(&mut accumulator, 1, 200, 0);
    append(&mut accumulator, 1, 200, 0);
    assert_eq!(accumulator.weights(&topic, 2, &[0, 1]), Some(vec![(0, 2), (1, 1)]));
    assert_eq!(accumulator.weights(&topic, 2, &[1]), Some(vec![(1, 1)]));
    assert!(!accumulator.has_only_full_batches(&partition(0)));
    assert!(accumulator.has_only_full_batches(&partition(2)));
}

#[test]
fn a_leader_is_busy_until_it_takes_a_batch() {
    let mut accumulator = Accumulator::new(limits(), Arc::new(Counters::new("")));
    let node = BrokerId(1);
    accumulator.on_leader(node, false, MonotonicMs(10));
    accumulator.on_leader(node, false, MonotonicMs(20));
    assert!(!accumulator.is_busy(node, MonotonicMs(60), 50));
    assert!(accumulator.is_busy(node, MonotonicMs(61), 50));
    accumulator.on_leader(node, true, MonotonicMs(62));
    assert!(!accumulator.is_busy(node, MonotonicMs(200), 50));
}

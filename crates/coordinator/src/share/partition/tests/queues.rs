//! Pauses, failed records and order by key, alone and under random faults.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::state::queue::Fate;
use proptest::prelude::*;

use super::*;
use crate::share::Deliveries;

/// A leader, its share coordinator, and a log with batches of ten records.
pub(super) struct Queue {
    pub(super) partition: SharePartition,
    pub(super) settings: ShareSettings,
    len: i64,
    keys: Vec<(Offset, u64)>,
    pub(super) now_ms: i64,
    /// The monotonic clock of this leader is so far ahead.
    skew_ms: i64,
    stored: Deliveries,
    /// What the leader allows the partition.
    bytes_max: usize,
}

impl Queue {
    pub(super) fn new(len: i64, key_count: u64) -> Self {
        let pauses = Pauses::parse("1s,30s").unwrap();
        let settings =
            ShareSettings { pauses, deliveries_max: 3, is_ordered: key_count > 0, ..RULES };
        let keys = (0..len).filter_map(|offset| {
            Some((Offset(offset), (offset * offset / 3).unsigned_abs().checked_rem(key_count)?))
        });
        Self {
            partition: fresh(),
            settings,
            len,
            keys: keys.collect(),
            now_ms: 0,
            skew_ms: 0,
            stored: Deliveries { start: Some(Offset(0)), ..Deliveries::default() },
            bytes_max: usize::MAX,
        }
    }

    pub(super) fn clock(&self) -> Clock {
        Clock { now_ms: MonotonicMs(self.now_ms + self.skew_ms), ..clock(self.now_ms) }
    }

    pub(super) fn fetch(&mut self, records_max: i64) -> Vec<Acquired> {
        let now_ms = self.clock().now_ms;
        self.partition.set_bytes_max(self.bytes_max);
        self.partition.expire(&self.settings, now_ms);
        let mut acquisition =
            Acquisition::new(Wanted { member: ANNA, records_max, is_strict: true, range_len: 500 });
        while !acquisition.is_over()
            && let Some(from) =
                self.partition.next_offset(&self.settings).filter(|from| from.0 < self.len)
        {
            let batches = &[batch(from.0 / 10 * 10, from.0 / 10 * 10 + 9)];
            let keys = if batches[0].last < self.partition.keys_known_end() {
                &[][..]
            } else {
                &self.keys
            };
            let fetched = Fetched { from, batches, delayed: &[], unreadable: &[], keys };
            self.partition.acquire(fetched, &mut acquisition, &self.settings, now_ms);
        }
        acquisition.ranges().to_vec()
    }

    fn acknowledge(&mut self, first: i64, last: i64, kind: i8) {
        let batch = Acknowledgement { first: Offset(first), last: Offset(last), types: &[kind] };
        self.partition.acknowledge(ANNA, &[batch], &self.settings, self.clock().now_ms).unwrap();
    }

    /// The share coordinator stores the next write, whether or not the leader learns of it.
    pub(super) fn store(&mut self, is_confirmed: bool) {
        let Some(write) = self.partition.take_write(&self.settings, self.clock()) else { return };
        let changes = write.marks.map(|changes| Marks::decode(&changes.encode()).unwrap());
        self.stored.apply(Some(write.start), &write.batches, changes.as_ref());
        self.partition.on_written(write.id, is_confirmed, &self.settings, self.clock().now_ms);
    }

    pub(super) fn finish(&mut self, first: i64, last: i64, kind: i8) {
        self.acknowledge(first, last, kind);
        self.store(true);
    }

    pub(super) fn change_leader(&mut self) {
        self.skew_ms += 77_777;
        self.partition = SharePartition::load(self.stored.start, Offset(0), &self.stored.batches);
        self.partition.resume(
            self.stored.marks.clone(),
            Default::default(),
            &self.settings,
            self.clock(),
        );
    }

    pub(super) fn failed(&self) -> Vec<i64> {
        self.stored.marks.failed().flat_map(|mark| mark.first..=mark.last).collect()
    }
}

#[test]
fn pauses_grow_and_survive_a_change_of_leader() {
    let mut queue = Queue::new(10, 0);
    queue.fetch(10);
    queue.finish(1, 9, ACCEPT);
    for (pause_ms, wanted) in [(1_000, "0-0*2"), (30_000, "0-0*3")] {
        queue.finish(0, 0, RELEASE);
        queue.change_leader();
        queue.now_ms += pause_ms - 1;
        assert_eq!(queue.fetch(10), []);
        queue.now_ms += pause_ms / 30;
        assert_eq!(words(&queue.fetch(10)), wanted);
    }
    queue.finish(0, 0, RELEASE);
    assert_eq!((queue.failed(), queue.stored.start), (vec![0], Some(Offset(10))));
}

#[test]
fn a_pause_that_a_wrong_clock_has_stored_ends_after_its_length() {
    let mut queue = Queue::new(10, 0);
    queue.now_ms = 3_600_000;
    queue.fetch(10);
    queue.finish(0, 9, RELEASE);
    queue.now_ms = 0;
    queue.change_leader();
    assert_eq!(queue.fetch(10), []);
    queue.now_ms = 1_040;
    assert_eq!(words(&queue.fetch(10)), "0-9*2");
}

#[test]
fn a_retry_delivers_only_the_failed_records_and_survives_a_change_of_leader() {
    let mut queue = Queue::new(10, 0);
    queue.fetch(10);
    for (first, last, kind) in [(0, 1, ACCEPT), (2, 3, REJECT), (4, 8, ACCEPT), (9, 9, REJECT)] {
        queue.finish(first, last, kind);
    }
    queue.change_leader();
    // A call that is repeated names the same records that stay failed.
    for _ in 0..2 {
        let (left, _) = queue.partition.retry(&[(0, 8)], Offset(3));
        assert_eq!(Vec::from_iter(left.all().map(|mark| (mark.first, mark.last))), [(2, 2)]);
    }
    queue.store(true);
    queue.change_leader();
    assert_eq!((words(&queue.fetch(10)), queue.failed()), ("3-3*1".to_owned(), vec![2, 9]));
    queue.finish(3, 3, ACCEPT);
    queue.partition.drop_failed(&[(9, 9)]);
    queue.store(true);
    queue.change_leader();
    assert_eq!(
        (queue.fetch(10), queue.stored.marks.all().count(), queue.stored.start),
        (vec![], 1, Some(Offset(10)))
    );
}

#[test]
fn a_million_waiting_records_hold_up_no_other() {
    let mut queue = Queue::new(1_000_010, 0);
    for first in (0..1_000_000).step_by(100) {
        assert_eq!(queue.fetch(100).last().unwrap().last, Offset(first + 99));
        queue.finish(first, first + 99, RELEASE);
    }
    assert_eq!(words(&queue.fetch(100)), "1000000-1000009*1");
    assert!(queue.partition.runs.len() + queue.stored.marks.all().count() < 5);
}

/// Every second of so many records waits. A new leader delivers the ten after them.
fn scatter(count: i64) -> Queue {
    let mut queue = Queue::new(count + 10, 0);
    for first in (0..count).step_by(100) {
        assert_eq!(queue.fetch(100).last().unwrap().last, Offset(first + 99));
        (first..first + 100).for_each(|offset| {
            queue.acknowledge(offset, offset, [RELEASE, ACCEPT][offset as usize % 2])
        });
        queue.store(true);
    }
    queue.change_leader();
    assert_eq!(words(&queue.fetch(100)), format!("{count}-{}*1", count + 9));
    assert_eq!((queue.partition.runs.len(), queue.stored.batches.len()), (2, 1));
    queue
}

#[test]
#[ignore = "takes a minute without optimisation"]
fn a_million_scattered_waiting_records_hold_up_no_other() {
    let marks = scatter(2_000_000).stored.marks;
    assert!(marks.ranges(Fate::Waiting) == 1_000_000 && marks.encode().len() < 6_000_000);
}

#[test]
fn scattered_waiting_records_need_no_runs_and_come_back_in_portions() {
    let mut queue = scatter(26_000);
    // Apache Kafka would deliver the records after its batches again.
    let (plain, _) = queue.stored.batches_of_message::<StateBatch>();
    assert_eq!((plain.len(), plain.last().unwrap().last), (24_000, Offset(23_999)));
    queue.finish(26_000, 26_009, ACCEPT);
    queue.now_ms += 2_000;
    for first in (0..26_000).step_by(200) {
        let due = queue.fetch(500);
        assert!(
            due.iter()
                .map(|range| (range.last.0, range.deliveries))
                .eq((first..first + 200).step_by(2).map(|offset| (offset, 2)))
        );
        due.iter().for_each(|range| queue.acknowledge(range.first.0, range.last.0, ACCEPT));
        queue.store(true);
    }
    assert_eq!(queue.stored, Deliveries { start: Some(Offset(26_010)), ..Deliveries::default() });
}

#[test]
fn the_oldest_failures_become_a_number() {
    let mut queue = Queue::new(20_100, 0);
    for first in (0..20_100).step_by(100) {
        queue.fetch(100);
        (first..first + 100).for_each(|offset| {
            queue.acknowledge(offset, offset, [REJECT, ACCEPT][offset as usize % 2])
        });
        queue.store(true);
    }
    queue.store(true);
    assert_eq!(
        (queue.failed().len(), queue.failed()[0], queue.stored.marks.forgotten),
        (10_000, 100, 50)
    );
}

#[test]
fn a_record_that_is_deleted_during_its_pause_has_failed() {
    let mut queue = Queue::new(10, 0);
    queue.fetch(1);
    queue.finish(0, 0, RELEASE);
    queue.partition.on_log_start(Offset(5), &RULES);
    queue.store(true);
    assert_eq!(queue.failed(), [0]);
}

#[test]
fn a_key_that_waits_blocks_only_itself() {
    // The keys are 0 0 1 0 2 2 0 1 0 0.
    let mut queue = Queue::new(10, 3);
    assert_eq!(words(&queue.fetch(10)), "0-0*1 2-2*1 4-4*1");
    queue.finish(0, 0, RELEASE);
    queue.finish(2, 2, ACCEPT);
    queue.change_leader();
    assert_eq!(words(&queue.fetch(10)), "4-4*1 7-7*1");
    queue.settings.is_ordered = false;
    assert_eq!(words(&queue.fetch(10)), "1-1*1 3-3*1 5-6*1 8-9*1");
}

#[test]
fn a_backlog_is_read_ahead_only_as_far_as_the_memory_allows() {
    let mut queue = Queue::new(5_000, 7);
    queue.bytes_max = 20_000;
    let mut accepted = 0;
    while accepted < queue.len {
        let acquired = queue.fetch(100);
        assert!(!acquired.is_empty(), "the queue stops at {accepted}");
        assert!(queue.partition.size_bytes() < 25_000, "{}", queue.partition.size_bytes());
        for range in acquired {
            queue.acknowledge(range.first.0, range.last.0, ACCEPT);
            accepted += range.last.0 - range.first.0 + 1;
        }
        queue.store(true);
        if accepted % 50 == 0 {
            queue.change_leader();
        }
    }
    assert_eq!(queue.stored.start, Some(Offset(queue.len)));
}

#[derive(Clone, Debug)]
enum Event {
    Fetch(i64),
    /// With the position among the held records, and whether the leader learns that the write is stored.
    Acknowledge(usize, i8, bool),
    Pass(i64),
    Leader,
    /// A restore or a mirror gives the state to another cluster.
    Copy,
    Retry,
    /// Other queues take or free memory.
    Memory(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (1..8_i64).prop_map(Event::Fetch),
        9 => (0..8_usize, ACCEPT..=REJECT, prop::bool::weighted(0.9)).prop_map(|(at, kind, is_confirmed)| Event::Acknowledge(at, kind, is_confirmed)),
        2 => prop_oneof![0..2_000_i64, 0..40_000_i64].prop_map(Event::Pass),
        1 => Just(Event::Leader),
        1 => Just(Event::Copy),
        1 => Just(Event::Retry),
        1 => prop_oneof![0..1_500_usize, Just(usize::MAX)].prop_map(Event::Memory),
    ]
}

/// What the members have seen.
#[derive(Default)]
struct Seen {
    /// With the end of the lock and the deliveries.
    held: BTreeMap<i64, (i64, i16)>,
    not_before_ms: BTreeMap<i64, i64>,
    accepted: BTreeSet<i64>,
    /// Also the records whose acknowledgement has no confirmation, and those that have failed once.
    perhaps_finished: BTreeSet<i64>,
    perhaps_accepted: BTreeSet<i64>,
}

impl Seen {
    fn apply(&mut self, queue: &mut Queue, event: &Event) {
        match *event {
            Event::Fetch(count) => {
                for range in queue.fetch(count) {
                    (range.first.0..=range.last.0)
                        .for_each(|offset| self.on_delivered(queue, offset, range.deliveries));
                }
                queue.store(true);
            }
            Event::Acknowledge(at, kind, is_confirmed) => {
                let Some((&offset, &(_, deliveries))) =
                    self.held.iter().nth(at % self.held.len().max(1))
                else {
                    return;
                };
                queue.acknowledge(offset, offset, kind);
                queue.store(is_confirmed);
                self.perhaps_accepted.extend((kind == ACCEPT).then_some(offset));
                if is_confirmed {
                    self.held.remove(&offset);
                    self.accepted.extend((kind == ACCEPT).then_some(offset));
                    let pause_ms = queue
                        .settings
                        .pauses
                        .after_ms(deliveries)
                        .filter(|_| kind == RELEASE && deliveries < 3);
                    self.not_before_ms.insert(offset, queue.now_ms + pause_ms.unwrap_or(0));
                }
            }
            Event::Pass(ms) => {
                queue.now_ms += ms;
                self.held.retain(|_, (until_ms, _)| *until_ms > queue.now_ms);
            }
            Event::Leader => {
                self.held.clear();
                queue.change_leader();
            }
            Event::Copy => {
                let (start, progress) =
                    (queue.stored.start.unwrap(), queue.stored.clone().into_progress().unwrap());
                queue.stored = Deliveries::of_copy(start, progress.clone()).0;
                assert_eq!(queue.stored.clone().into_progress(), Some(progress));
                self.apply(queue, &Event::Leader);
            }
            Event::Memory(bytes_max) => queue.bytes_max = bytes_max,
            Event::Retry => {
                queue.partition.retry(&[(0, i64::MAX)], Offset(0));
                queue.store(true);
            }
        }
        self.perhaps_finished
            .extend(queue.failed().into_iter().chain(self.perhaps_accepted.iter().copied()));
        queue.partition.runs.assert_consistent(queue.partition.start, queue.partition.end);
        // Apache Kafka, which ignores the marks, would deliver each record that is neither accepted nor failed.
        let ((plain, _), failed) =
            (queue.stored.batches_of_message::<StateBatch>(), queue.failed());
        let finished = plain
            .iter()
            .filter(|batch| batch.state.is_final())
            .flat_map(|batch| batch.first.0..=batch.last.0);
        for offset in (0..queue.stored.start.unwrap().0).chain(finished) {
            assert!(
                self.perhaps_accepted.contains(&offset) || failed.contains(&offset),
                "Kafka skips {offset}"
            );
        }
    }

    fn on_delivered(&mut self, queue: &Queue, offset: i64, deliveries: i16) {
        assert!(!self.accepted.contains(&offset), "{offset} was accepted");
        assert!(
            self.not_before_ms.get(&offset).is_none_or(|at_ms| *at_ms <= queue.now_ms),
            "{offset} is early"
        );
        let key_of = |offset: i64| queue.keys.get(offset as usize).map(|(_, key)| key);
        let same_key = |other: &i64| key_of(offset).is_some() && key_of(*other) == key_of(offset);
        assert!(!self.held.keys().any(same_key), "the key of {offset} is out twice");
        assert!(
            (0..offset).filter(same_key).all(|earlier| self.perhaps_finished.contains(&earlier)),
            "{offset} overtakes"
        );
        assert_eq!(
            self.held.insert(offset, (queue.now_ms + i64::from(RULES.lock_ms), deliveries)),
            None
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_record_is_accepted_or_listed_in_its_time_and_order(events in prop::collection::vec(event(), 1..150), key_count in 0..6_u64) {
        let (mut queue, mut seen) = (Queue::new(40, key_count), Seen::default());
        events.iter().for_each(|event| seen.apply(&mut queue, event));
        for _ in 0..45 {
            seen.apply(&mut queue, &Event::Fetch(40));
            while !seen.held.is_empty() {
                seen.apply(&mut queue, &Event::Acknowledge(0, ACCEPT, true));
            }
            seen.apply(&mut queue, &Event::Pass(40_000));
        }
        let failed = queue.failed();
        prop_assert!((0..40).all(|offset| seen.perhaps_accepted.contains(&offset) || failed.contains(&offset)));
        prop_assert!(failed.iter().all(|offset| !seen.accepted.contains(offset)));
        prop_assert_eq!((queue.stored.start, queue.stored.marks.ranges(Fate::Waiting)), (Some(Offset(40)), 0));
    }
}

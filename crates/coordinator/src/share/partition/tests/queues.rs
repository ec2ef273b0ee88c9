//! Pauses, failed records and order by key, alone and under random faults.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::state::queue::Fate;
use proptest::prelude::*;

use super::*;
use crate::share::state::merge::merge;

/// A leader, its share coordinator, and a log with batches of ten records.
struct Queue {
    partition: SharePartition,
    settings: ShareSettings,
    len: i64,
    keys: Vec<(Offset, u64)>,
    now_ms: i64,
    /// The monotonic clock of this leader is so far ahead.
    skew_ms: i64,
    start: Offset,
    batches: Vec<StateBatch>,
    marks: Marks,
}

impl Queue {
    fn new(len: i64, key_count: u64) -> Self {
        let pauses = Pauses::parse("1s,30s").unwrap();
        let settings =
            ShareSettings { pauses, deliveries_max: 3, is_ordered: key_count > 0, ..RULES };
        let keys = (0..len).filter_map(|offset| {
            Some((Offset(offset), (offset * offset / 3).unsigned_abs().checked_rem(key_count)?))
        });
        let (batches, marks) = Default::default();
        Self {
            partition: fresh(),
            settings,
            len,
            keys: keys.collect(),
            now_ms: 0,
            skew_ms: 0,
            start: Offset(0),
            batches,
            marks,
        }
    }

    fn clock(&self) -> Clock {
        Clock { now_ms: MonotonicMs(self.now_ms + self.skew_ms), ..clock(self.now_ms) }
    }

    fn fetch(&mut self, records_max: i64) -> Vec<Acquired> {
        let now_ms = self.clock().now_ms;
        self.partition.expire(&self.settings, now_ms);
        let mut acquisition =
            Acquisition::new(Wanted { member: ANNA, records_max, is_strict: true, range_len: 500 });
        while !acquisition.is_over()
            && let Some(from) =
                self.partition.next_offset(&self.settings).filter(|from| from.0 < self.len)
        {
            let batches = &[batch(from.0 / 10 * 10, from.0 / 10 * 10 + 9)];
            let fetched = Fetched { from, batches, delayed: &[], keys: &self.keys };
            self.partition.acquire(fetched, &mut acquisition, &self.settings, now_ms);
        }
        acquisition.ranges().to_vec()
    }

    fn acknowledge(&mut self, first: i64, last: i64, kind: i8) {
        let batch = Acknowledgement { first: Offset(first), last: Offset(last), types: &[kind] };
        self.partition.acknowledge(ANNA, &[batch], &self.settings, self.clock().now_ms).unwrap();
    }

    /// The share coordinator stores the next write, whether or not the leader learns of it.
    fn store(&mut self, is_confirmed: bool) {
        let Some(write) = self.partition.take_write(&self.settings, self.clock()) else { return };
        self.start = self.start.max(write.start);
        merge(&mut self.batches, &write.batches, self.start);
        if let Some(changes) = write.marks {
            Marks::decode(&changes.encode())
                .unwrap()
                .all()
                .iter()
                .for_each(|mark| self.marks.set(*mark));
            self.marks.forgotten = changes.forgotten;
        }
        self.partition.on_written(write.id, is_confirmed, &self.settings, self.clock().now_ms);
    }

    fn finish(&mut self, first: i64, last: i64, kind: i8) {
        self.acknowledge(first, last, kind);
        self.store(true);
    }

    fn change_leader(&mut self) {
        self.skew_ms += 77_777;
        self.partition = SharePartition::load(Some(self.start), Offset(0), &self.batches);
        self.partition.resume(self.marks.clone(), self.clock());
    }

    fn failed(&self) -> Vec<i64> {
        self.marks.failed().flat_map(|mark| mark.first..=mark.last).collect()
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
    assert_eq!((queue.failed(), queue.start), (vec![0], Offset(10)));
}

#[test]
fn a_retry_delivers_only_the_failed_records_and_survives_a_change_of_leader() {
    let mut queue = Queue::new(10, 0);
    queue.fetch(10);
    for (first, last, kind) in [(0, 1, ACCEPT), (2, 3, REJECT), (4, 8, ACCEPT), (9, 9, REJECT)] {
        queue.finish(first, last, kind);
    }
    queue.change_leader();
    assert_eq!(queue.partition.retry(&[(0, 8)], Offset(3)).0.all().len(), 1);
    queue.store(true);
    queue.change_leader();
    assert_eq!((words(&queue.fetch(10)), queue.failed()), ("3-3*1".to_owned(), vec![2, 9]));
    queue.finish(3, 3, ACCEPT);
    queue.partition.drop_failed(&[(9, 9)]);
    queue.store(true);
    queue.change_leader();
    assert_eq!((queue.fetch(10), queue.marks.all().len(), queue.start), (vec![], 1, Offset(10)));
}

#[test]
fn a_million_waiting_records_hold_up_no_other() {
    let mut queue = Queue::new(1_000_010, 0);
    for first in (0..1_000_000).step_by(100) {
        assert_eq!(queue.fetch(100).last().unwrap().last, Offset(first + 99));
        queue.finish(first, first + 99, RELEASE);
    }
    assert_eq!(words(&queue.fetch(100)), "1000000-1000009*1");
    assert!(queue.partition.runs.len() + queue.marks.all().len() < 5);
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
    assert_eq!((queue.failed().len(), queue.failed()[0], queue.marks.forgotten), (10_000, 100, 50));
}

#[test]
fn a_record_that_is_deleted_during_its_pause_has_failed() {
    let mut queue = Queue::new(10, 0);
    queue.fetch(1);
    queue.finish(0, 0, RELEASE);
    queue.partition.on_log_start(Offset(5));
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

#[derive(Clone, Debug)]
enum Event {
    Fetch(i64),
    /// With the position among the held records, and whether the leader learns that the write is stored.
    Acknowledge(usize, i8, bool),
    Pass(i64),
    Leader,
    Retry,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (1..8_i64).prop_map(Event::Fetch),
        9 => (0..8_usize, ACCEPT..=REJECT, prop::bool::weighted(0.9)).prop_map(|(at, kind, is_confirmed)| Event::Acknowledge(at, kind, is_confirmed)),
        2 => prop_oneof![0..2_000_i64, 0..40_000_i64].prop_map(Event::Pass),
        1 => Just(Event::Leader),
        1 => Just(Event::Retry),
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
            Event::Retry => {
                queue.partition.retry(&[(0, i64::MAX)], Offset(0));
                queue.store(true);
            }
        }
        self.perhaps_finished
            .extend(queue.failed().into_iter().chain(self.perhaps_accepted.iter().copied()));
        queue.partition.runs.assert_consistent(queue.partition.start, queue.partition.end);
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
        prop_assert_eq!((queue.start, queue.marks.within(Fate::Waiting, 0, 40).count()), (Offset(40), 0));
    }
}

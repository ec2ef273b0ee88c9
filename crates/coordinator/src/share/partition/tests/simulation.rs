//! Random events, with failing writes, members that vanish, and leaders that change.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::share::state::merge::merge;

/// The share coordinator's state.
#[derive(Clone, Default)]
struct Stored {
    start: Option<Offset>,
    batches: Vec<StateBatch>,
}

#[derive(Clone, Debug)]
enum Event {
    Fetch {
        member: u32,
        records_max: i64,
        is_strict: bool,
    },
    /// Acknowledges what a member has, from the given position on.
    Acknowledge {
        member: u32,
        skip: usize,
        len: i64,
        kind: i8,
    },
    End {
        member: u32,
    },
    Pass {
        ms: i64,
    },
    /// A write begins, if it may.
    Begin,
    /// One of the writes under way ends.
    Write {
        is_stored: bool,
        which: usize,
    },
    /// Another broker leads the partition. A write under way may still be stored.
    Leader {
        is_stored: bool,
    },
    DeleteRecords {
        count: i64,
    },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => (1..4_u32, 1..30_i64, any::<bool>()).prop_map(|(member, records_max, is_strict)| {
            Event::Fetch { member, records_max, is_strict }
        }),
        8 => (1..4_u32, 0..4_usize, 1..12_i64, 0..5_i8).prop_map(|(member, skip, len, kind)| {
            Event::Acknowledge { member, skip, len, kind }
        }),
        1 => (1..4_u32).prop_map(|member| Event::End { member }),
        2 => (0..20_000_i64).prop_map(|ms| Event::Pass { ms }),
        5 => Just(Event::Begin),
        4 => (0..5_u8, 0..4_usize).prop_map(|(dice, which)| Event::Write { is_stored: dice > 0, which }),
        4 => (1..4_u32, 0..4_usize).prop_map(|(member, skip)| Event::Acknowledge { member, skip, len: 1, kind: ACCEPT }),
        1 => any::<bool>().prop_map(|is_stored| Event::Leader { is_stored }),
        1 => (0..5_i64).prop_map(|count| Event::DeleteRecords { count }),
    ]
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct Held {
    member: Member,
    until_ms: i64,
}

struct Run {
    partition: SharePartition,
    stored: Stored,
    log: Vec<FetchedBatch>,
    now_ms: i64,
    writing: Vec<StateWrite>,
    /// Who has which record.
    held: BTreeMap<i64, Held>,
    /// Accepted records, with the write that stores them.
    accepting: BTreeMap<i64, WriteId>,
    accepted: BTreeSet<i64>,
    /// Records that are stored as done, although their member may get an error.
    processed: BTreeSet<i64>,
    deliveries: BTreeMap<i64, i16>,
    /// The count may start again at the stored one, if a new leader did not learn of the last attempts.
    is_same_leader: bool,
    log_start: i64,
}

impl Run {
    fn new() -> Self {
        let log = (0..200).step_by(7).map(|first| batch(first, first + 6)).collect();
        Self {
            partition: fresh(),
            stored: Stored { start: Some(Offset(0)), batches: Vec::new() },
            log,
            now_ms: 0,
            writing: Vec::new(),
            held: BTreeMap::new(),
            accepting: BTreeMap::new(),
            accepted: BTreeSet::new(),
            processed: BTreeSet::new(),
            deliveries: BTreeMap::new(),
            is_same_leader: true,
            log_start: 0,
        }
    }

    fn apply(&mut self, event: &Event) {
        let before = self.partition.start();
        match *event {
            Event::Fetch { member, records_max, is_strict } => {
                self.fetch(Member(member), records_max, is_strict);
            }
            Event::Acknowledge { member, skip, len, kind } => {
                self.acknowledge(Member(member), skip, len, kind);
            }
            Event::End { member } => {
                self.partition.on_session_end(Member(member), &RULES);
                self.held.retain(|_, held| held.member != Member(member));
            }
            Event::Pass { ms } => {
                self.now_ms += ms;
                let now_ms = self.now_ms;
                self.held.retain(|_, held| held.until_ms > now_ms);
            }
            Event::Begin => self.writing.extend(self.partition.take_write(&RULES, clock(0))),
            Event::Write { is_stored, which } => self.end_write(which, is_stored),
            Event::Leader { is_stored } => {
                if let Some(write) = self.writing.pop().filter(|_| is_stored) {
                    self.keep(&write);
                    self.on_accepted(write.id);
                }
                self.writing.clear();
                self.accepting.clear();
                self.held.clear();
                self.is_same_leader = false;
                let Stored { start, batches } = &self.stored;
                self.partition = SharePartition::load(*start, Offset(0), batches);
            }
            Event::DeleteRecords { count } => {
                self.log_start += count;
                self.partition.on_log_start(Offset(self.log_start), &RULES);
                let log_start = self.log_start;
                self.held.retain(|offset, _| *offset >= log_start);
            }
        }
        if !matches!(event, Event::Leader { .. }) {
            assert!(self.partition.start() >= before, "the start never goes back");
        }
        let deadlines = self.held.values().map(|held| MonotonicMs(held.until_ms));
        let next_ms = self.partition.next_deadline_ms();
        if let Some(first_ms) = deadlines.min() {
            assert!(next_ms.is_some_and(|next_ms| next_ms <= first_ms), "each lock has a timer");
        }
        self.partition.runs.assert_consistent(self.partition.start, self.partition.end);
    }

    fn fetch(&mut self, member: Member, records_max: i64, is_strict: bool) {
        let wanted = Wanted { member, records_max, is_strict, range_len: 10 };
        let log: Vec<_> =
            self.log.iter().filter(|batch| batch.last.0 >= self.log_start).copied().collect();
        let got = take(&mut self.partition, wanted, &log, self.now_ms);
        let count: i64 = got.iter().map(|range| range.last.0 - range.first.0 + 1).sum();
        assert!(!is_strict || count <= records_max, "{count} of {records_max}");
        for range in got {
            for offset in range.first.0..=range.last.0 {
                assert!(!self.accepted.contains(&offset), "{offset} was accepted");
                assert!(!self.accepting.contains_key(&offset), "{offset} is being accepted");
                let until_ms = self.now_ms + i64::from(RULES.lock_ms);
                let before = self.held.insert(offset, Held { member, until_ms });
                assert_eq!(before, None, "{offset} has one member");
                let deliveries = self.deliveries.insert(offset, range.deliveries).unwrap_or(0);
                assert!(range.deliveries <= RULES.deliveries_max);
                assert!(!self.is_same_leader || range.deliveries >= deliveries, "{offset}");
            }
        }
    }

    fn acknowledge(&mut self, member: Member, skip: usize, len: i64, kind: i8) {
        let mut held = self.held.iter().filter(|(_, held)| held.member == member);
        let Some(first) = held.nth(skip).map(|(offset, _)| *offset) else { return };
        let is_held = |offset: &i64| self.held.get(offset).is_some_and(|it| it.member == member);
        let last = (first..first + len).take_while(is_held).last().unwrap();
        let done = acknowledge(&mut self.partition, member, (first, last), &[kind], self.now_ms);
        let done = done.expect("the member has these records");
        for offset in first..=last {
            match done {
                Acknowledged::After(write) => {
                    self.held.remove(&offset);
                    if kind == ACCEPT {
                        self.accepting.insert(offset, write);
                    }
                }
                Acknowledged::Now => {
                    let until_ms = self.now_ms + i64::from(RULES.lock_ms);
                    self.held.insert(offset, Held { member, until_ms });
                }
            }
        }
    }

    /// Stores everything.
    fn write_all(&mut self) {
        self.apply(&Event::Begin);
        while !self.writing.is_empty() {
            self.end_write(0, true);
            self.apply(&Event::Begin);
        }
    }

    fn end_write(&mut self, which: usize, is_stored: bool) {
        let Some(at) = which.checked_rem(self.writing.len()) else { return };
        let write = self.writing.remove(at);
        self.partition.on_written(write.id, is_stored, &RULES, MonotonicMs(self.now_ms));
        if is_stored {
            self.keep(&write);
            self.on_accepted(write.id);
        }
        self.accepting.retain(|_, of| *of != write.id);
    }

    fn on_accepted(&mut self, write: WriteId) {
        let accepted = self.accepting.iter().filter(|(_, of)| **of == write);
        self.accepted.extend(accepted.map(|(offset, _)| *offset));
    }

    fn keep(&mut self, write: &StateWrite) {
        // A member has accepted these, and the start of a later write may pass them although their own write fails.
        self.processed.extend(self.accepting.keys().filter(|offset| **offset < write.start.0));
        self.stored.start = self.stored.start.max(Some(write.start));
        merge(&mut self.stored.batches, &write.batches, write.start);
    }

    /// Lets a last member finish everything. Each record must be accepted or rejected for a reason.
    fn finish(mut self, rejected: impl Fn(i64) -> bool) {
        self.apply(&Event::End { member: 1 });
        self.apply(&Event::End { member: 2 });
        self.apply(&Event::End { member: 3 });
        self.write_all();
        for _ in 0..1_000 {
            if self.partition.start() == Offset(203) {
                break;
            }
            self.fetch(Member(9), 50, false);
            while !self.held.is_empty() {
                self.acknowledge(Member(9), 0, 1_000, ACCEPT);
            }
            self.write_all();
        }
        assert_eq!(self.partition.start(), Offset(203), "everything is done");
        for offset in self.log_start..203 {
            assert!(
                self.accepted.contains(&offset)
                    || self.processed.contains(&offset)
                    || rejected(offset),
                "{offset} is lost"
            );
        }
    }
}

proptest! {
    #[test]
    fn no_record_is_lost_or_delivered_after_its_acknowledgement(
        events in proptest::collection::vec(event(), 1..120),
    ) {
        let mut run = Run::new();
        let mut rejected = BTreeSet::new();
        let mut releases: BTreeMap<i64, i16> = BTreeMap::new();
        for event in &events {
            if let Event::Acknowledge { member, skip, len, kind: 0 | REJECT } = event {
                // More than are rejected, which the check allows.
                let held = run.held.iter().filter(|(_, held)| held.member == Member(*member));
                let first = held.map(|(offset, _)| *offset).nth(*skip);
                rejected.extend(first.into_iter().flat_map(|first| first..first + len));
            }
            run.apply(event);
            for (offset, deliveries) in &run.deliveries {
                releases.insert(*offset, *deliveries);
            }
        }
        let last = |offset: i64| releases.get(&offset).is_some_and(|count| *count >= RULES.deliveries_max);
        run.finish(|offset| rejected.contains(&offset) || last(offset));
    }
}

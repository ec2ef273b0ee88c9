//! Invariants of the records that clients write and read.
//!
//! It records every record that is sent, acknowledged and read. A record without a result may exist
//! or not, but at most once.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::ConsumedRecord;

use crate::copies::COPIERS;
use crate::groups::Groups;
use crate::lines::LINES;
use crate::trace::Trace;

macro_rules! counts {
    (always: $($always:ident),*; often: $($often:ident),*; flips: $($flips:ident),*;) => {
        /// How often each kind of event happened.
        #[derive(Clone, Default, Debug, PartialEq, Eq)]
        pub struct Counts {
            $(#[allow(missing_docs)] pub $always: u64,)*
            $(#[allow(missing_docs)] pub $often: u64,)*
            $(#[allow(missing_docs)] pub $flips: u64,)*
        }

        impl Counts {
            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Self) {
                $(self.$always += other.$always;)*
                $(self.$often += other.$often;)*
                $(self.$flips += other.$flips;)*
            }

            /// The events that never happened, although they should after this number of seeds: the
            /// frequent ones after [`SEEDS_FOR_MOST`], all of them after [`SEEDS_FOR_ALL`].
            #[must_use]
            pub fn missing(&self, seeds: u64, flips_bits: bool) -> Vec<&'static str> {
                let always = [$((stringify!($always), self.$always)),*];
                let often = [$((stringify!($often), self.$often)),*];
                let flips = [$((stringify!($flips), self.$flips)),*];
                let of_most = always.into_iter().filter(|_| seeds >= SEEDS_FOR_MOST);
                let of_all = often.into_iter().filter(|_| seeds >= SEEDS_FOR_ALL);
                let of_flips = flips.into_iter().filter(|_| flips_bits && seeds >= SEEDS_FOR_ALL);
                let all = of_most.chain(of_all).chain(of_flips);
                all.filter(|(_, count)| *count == 0).map(|(name, _)| name).collect()
            }
        }
    };
}

/// After this number of seeds, of at least 30 seconds each, every frequent event has happened: each
/// occurs in two of three seeds or more.
pub const SEEDS_FOR_MOST: u64 = 10;
/// After this number of seeds every event has happened. Each kind of fault was favoured three
/// times, and the rarest event occurs in one of four seeds.
pub const SEEDS_FOR_ALL: u64 = 36;

counts!(
    always: acknowledged, committed, aborted, read, rereads, kills, power_cuts, partitions, holds, elections,
        reassignments, assignments, members_gone, commits, copied, copies_aborted, refused;
    often: in_doubt, undecided, blackouts, terminations, one_way, slow_disks, broken_disks, full_disks,
        empty_disks, clock_jumps, copies_in_doubt, visits, power_cuts_in_steps, power_cuts_with_journal;
    flips: flipped_bits;
);

/// The place of a record: topic, partition, offset.
type At = (String, i32, i64);

/// A value with its writer and the writer's sequence number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Value {
    pub(crate) writer: u64,
    pub(crate) number: u64,
}

impl Value {
    pub(crate) fn text(self) -> String {
        // Long enough for batches to cross sectors and segments.
        format!("{}:{}:{}", self.writer, self.number, "x".repeat((self.number % 700) as usize))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(':');
        let value =
            Self { writer: parts.next()?.parse().ok()?, number: parts.next()?.parse().ok()? };
        (value.text() == text).then_some(value)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Oracle {
    /// Records that are known to exist: acknowledged with an offset, or read.
    log: BTreeMap<At, Value>,
    places: BTreeMap<Value, At>,
    /// Acknowledged values, some of them without an offset.
    acknowledged: BTreeMap<Value, (String, i32)>,
    sent: BTreeMap<Value, (String, i32)>,
    transactions: Vec<Transaction>,
    /// Values that no `read_committed` consumer may see.
    aborted: BTreeSet<Value>,
    pub(crate) groups: Groups,
    pub(crate) counts: Counts,
    trace: Trace,
}

/// The outcome of a transaction, as its producer knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TransactionOutcome {
    Committed,
    Aborted,
    InDoubt,
}

#[derive(Debug)]
struct Transaction {
    values: Vec<Value>,
    outcome: TransactionOutcome,
}

impl Oracle {
    pub(crate) fn new(trace: Trace) -> Self {
        Self { trace, ..Self::default() }
    }

    pub(crate) fn on_sent(&mut self, topic: &str, partition: i32, value: Value) {
        let twice = self.sent.insert(value, (topic.to_owned(), partition));
        assert_eq!(twice, None, "the workload sends {value:?} twice");
    }

    pub(crate) fn on_acknowledged(&mut self, value: Value, offset: Option<i64>) {
        let (topic, partition) = self.sent[&value].clone();
        self.trace.record("ack", format!("{value:?} {topic} {partition} {offset:?}").as_bytes());
        self.counts.acknowledged += 1;
        if let Some(offset) = offset {
            self.place((topic.clone(), partition, offset), value, "acknowledged");
        }
        self.acknowledged.insert(value, (topic, partition));
    }

    pub(crate) fn on_doubt(&mut self, value: Value, why: &str) {
        self.trace.record("doubt", format!("{value:?} {why}").as_bytes());
        self.counts.in_doubt += 1;
    }

    pub(crate) fn on_read(&mut self, topic: &str, partition: i32, offset: i64, text: &[u8]) {
        self.trace.record("read", format!("{topic} {partition} {offset}").as_bytes());
        self.counts.read += 1;
        let text = String::from_utf8_lossy(text);
        let at = format!("{topic}-{partition} at {offset}");
        let value = Value::parse(&text).unwrap_or_else(|| panic!("{at}: no client wrote {text}"));
        let sent = self.sent.get(&value);
        assert_eq!(
            sent,
            Some(&(topic.to_owned(), partition)),
            "{at}: {value:?} was not sent there"
        );
        assert!(!self.aborted.contains(&value), "{at}: {value:?} was aborted but read");
        self.place((topic.to_owned(), partition, offset), value, "read");
    }

    /// A transaction has ended, or its outcome is unknown.
    pub(crate) fn on_transaction(&mut self, values: Vec<Value>, outcome: TransactionOutcome) {
        self.trace.record("transaction", format!("{values:?} {outcome:?}").as_bytes());
        match outcome {
            TransactionOutcome::Committed => self.counts.committed += 1,
            TransactionOutcome::Aborted => {
                self.counts.aborted += 1;
                for value in &values {
                    assert!(!self.places.contains_key(value), "{value:?} was read but aborted");
                    self.aborted.insert(*value);
                }
            }
            TransactionOutcome::InDoubt => self.counts.undecided += 1,
        }
        self.transactions.push(Transaction { values, outcome });
    }

    /// A transaction that copies these lines has ended, or its outcome is unknown.
    pub(crate) fn on_copied(&mut self, lines: &[ConsumedRecord], outcome: TransactionOutcome) {
        self.trace.record("copied", format!("{} {outcome:?}", lines.len()).as_bytes());
        match outcome {
            TransactionOutcome::Committed => {
                self.counts.copied += 1;
                let offset = |line: &ConsumedRecord| (line.partition.partition, line.offset.0 + 1);
                self.groups.on_committed(COPIERS, &lines.iter().map(offset).collect());
            }
            TransactionOutcome::Aborted => self.counts.copies_aborted += 1,
            TransactionOutcome::InDoubt => self.counts.copies_in_doubt += 1,
        }
    }

    /// Checks the `number`th record in a partition of the copy: it must equal the line at that
    /// offset. So no copy is missing or duplicated.
    pub(crate) fn on_copy_read(&mut self, partition: i32, number: i64, text: &[u8]) {
        self.trace.record("copy", format!("{partition} {number}").as_bytes());
        self.counts.read += 1;
        let line = self.log.get(&(LINES.name.to_owned(), partition, number));
        let copy = String::from_utf8_lossy(text);
        let is_copy = line.is_some_and(|line| line.text() == copy);
        assert!(
            is_copy,
            "copy {number} of partition {partition} is {copy}, but the line is {line:?}"
        );
    }

    /// Checks, after all committed records were read, that each transaction is complete or absent.
    pub(crate) fn check_transactions(&self) {
        for Transaction { values, outcome } in &self.transactions {
            let seen = values.iter().filter(|value| self.places.contains_key(value)).count();
            let is_right = match outcome {
                TransactionOutcome::Committed => seen == values.len(),
                TransactionOutcome::Aborted => seen == 0,
                TransactionOutcome::InDoubt => seen == 0 || seen == values.len(),
            };
            assert!(is_right, "{seen} of {values:?} exist, but the transaction is {outcome:?}");
        }
    }

    /// Checks that each offset has one value and each value one offset.
    fn place(&mut self, at: At, value: Value, how: &str) {
        let known = self.log.entry(at.clone()).or_insert(value);
        assert_eq!(*known, value, "{at:?} holds {known:?}, but {value:?} was {how} there");
        let known = self.places.entry(value).or_insert_with(|| at.clone());
        assert_eq!(*known, at, "{value:?} is duplicated: at {known:?}, and {how} at {at:?}");
    }

    /// A partition was read completely, from its beginning to `end`.
    pub(crate) fn on_whole_read(&self, topic: &str, partition: i32, end: i64) {
        let at = format!("{topic}-{partition}");
        let range = (topic.to_owned(), partition, 0)..=(topic.to_owned(), partition, i64::MAX);
        let last =
            self.log.range(range.clone()).next_back().map_or(-1, |((_, _, offset), _)| *offset);
        assert!(last < end, "{at}: ends at {end}, but {last} was acknowledged or read");
        let mut newest: BTreeMap<u64, u64> = BTreeMap::new();
        for (at, value) in self.log.range(range) {
            let before = newest.insert(value.writer, value.number);
            assert!(before < Some(value.number), "{at:?}: {value:?} comes after {before:?}");
        }
        for (value, (of_topic, of_partition)) in &self.acknowledged {
            let is_here = of_topic == topic && *of_partition == partition;
            assert!(
                !is_here || self.places.contains_key(value),
                "{value:?} was acknowledged but is lost"
            );
        }
    }
}

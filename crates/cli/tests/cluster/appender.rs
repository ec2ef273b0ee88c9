//! An idempotent producer without transactions. It stores what was acknowledged and checks the
//! partitions against it. The records of each producer instance must be the first ones that it sent
//! to a partition, each once and in order. Every acknowledged record must be at its offset.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kalda_client::{Client, Delivery, Producer, Record};
use kalda_env::{Rng, SeededRng};

use crate::transactions::mover::PARTITIONS;

/// The output topic. It has as many partitions as that of the movers.
pub(crate) const TOPIC: &str = "lines";
/// The largest number of records in flight.
const IN_FLIGHT_MAX: usize = 20;

/// A sent record.
#[derive(Debug)]
struct Sent {
    value: String,
    /// The offset, if the record was acknowledged.
    offset: Option<i64>,
}

/// The producer. While it is killed, `producer` is `None`.
pub(crate) struct Appender {
    name: &'static str,
    pub(crate) producer: Option<Producer>,
    instance: u32,
    next: u64,
    numbers: SeededRng,
    /// Records that were not found yet, by instance and partition.
    sent: BTreeMap<(u32, i32), VecDeque<Sent>>,
    in_flight: VecDeque<((u32, i32), String, Delivery)>,
    pub(crate) acknowledged: u64,
}

impl Appender {
    pub(crate) fn new(name: &'static str, seed: u64) -> Self {
        Self {
            name,
            producer: None,
            instance: 0,
            next: 0,
            numbers: SeededRng::new(seed),
            sent: BTreeMap::new(),
            in_flight: VecDeque::new(),
            acknowledged: 0,
        }
    }

    /// Restarts the producer if it was killed, with a new producer id.
    pub(crate) fn restart(&mut self, client: impl Fn(&[(&str, &str)]) -> Client) {
        if self.producer.is_none() {
            self.instance += 1;
            self.in_flight.clear();
            self.producer =
                Some(client(&[("linger.ms", "2"), ("acks", "all")]).producer().unwrap());
        }
    }

    /// Sends some records. This must succeed, whatever happens to the nodes.
    pub(crate) async fn step(&mut self) {
        let producer = self.producer.as_ref().expect("the client is running");
        for _ in 0..=self.numbers.below(IN_FLIGHT_MAX as u64) {
            let partition = self.numbers.below(PARTITIONS as u64) as i32;
            let of = (self.instance, partition);
            let value =
                format!("{} {} {} {:x}", self.name, self.instance, self.next, self.numbers.next());
            self.next += 1;
            // The record may arrive even if this call does not complete.
            let sent = Sent { value: value.clone(), offset: None };
            self.sent.entry(of).or_default().push_back(sent);
            let record = Record { partition: Some(partition), ..Record::to(TOPIC) };
            let delivery = producer.send(record.value(value.clone())).await.unwrap();
            self.in_flight.push_back((of, value, delivery));
        }
        tokio::time::sleep(Duration::from_millis(self.numbers.below(20))).await;
        self.settle(IN_FLIGHT_MAX).await;
    }

    /// Waits until at most `left` records have no response.
    pub(crate) async fn settle(&mut self, left: usize) {
        while self.in_flight.len() > left {
            let (of, value, delivery) = self.in_flight.front_mut().expect("one at least");
            let result = delivery.await.unwrap();
            let sent = self.sent.get_mut(of).expect("it was sent");
            let sent = sent.iter_mut().find(|sent| sent.value == *value).expect("it was sent");
            // An acknowledged duplicate may have no offset.
            sent.offset = Some(result.offset.unwrap_or(-1));
            self.acknowledged += 1;
            self.in_flight.pop_front();
        }
    }

    /// Compares the record at (partition, offset) with the sent ones. Must be called in the order
    /// of offsets.
    pub(crate) fn on_found(&mut self, (partition, offset): (i32, i64), value: &str) -> bool {
        let mut words = value.split(' ');
        if words.next() != Some(self.name) {
            return false;
        }
        let instance: u32 = words.next().unwrap().parse().unwrap();
        let expected = self.sent.get_mut(&(instance, partition)).and_then(VecDeque::pop_front);
        let expected =
            expected.unwrap_or_else(|| panic!("{partition}@{offset}: unexpected {value}"));
        assert_eq!(value, expected.value, "{partition}@{offset}: in order, once, without a gap");
        if let Some(acknowledged) = expected.offset.filter(|acknowledged| *acknowledged >= 0) {
            assert_eq!(offset, acknowledged, "{partition}: {value}");
        }
        true
    }

    /// Called when all records are read. Every remaining acknowledged record is lost.
    pub(crate) fn on_end(&mut self) {
        for ((instance, partition), sent) in &self.sent {
            let lost: Vec<_> = sent.iter().filter(|sent| sent.offset.is_some()).collect();
            assert!(lost.is_empty(), "{} {instance} in {partition}: lost {lost:?}", self.name);
            let is_alive = *instance == self.instance && self.producer.is_some();
            assert!(!is_alive || sent.is_empty(), "{}: no response for {sent:?}", self.name);
        }
        self.sent.clear();
    }
}

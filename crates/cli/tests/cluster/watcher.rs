//! A consumer that reads all the time, during every fault. The records that it has read must never
//! change.

use std::time::Duration;

use kalda_client::{Client, Consumer, Seek};

use crate::transactions::reader::{Seen, partitions};

/// Reads one topic from the beginning.
pub(crate) struct Watcher {
    topic: &'static str,
    isolation: &'static str,
    consumer: Option<Consumer>,
    pub(crate) seen: Seen,
    /// The number of records that were compared with the log.
    pub(crate) compared: u64,
}

impl Watcher {
    pub(crate) fn new(topic: &'static str, isolation: &'static str) -> Self {
        Self { topic, isolation, consumer: None, seen: Seen::new(), compared: 0 }
    }

    pub(crate) fn restart(&mut self, client: impl Fn(&[(&str, &str)]) -> Client) {
        if self.consumer.is_none() {
            let mut consumer = client(&[("isolation.level", self.isolation)]).consumer().unwrap();
            consumer.assign(partitions(self.topic));
            for partition in partitions(self.topic) {
                consumer.seek(&partition, Seek::Offset(0)).unwrap();
            }
            self.consumer = Some(consumer);
        }
    }

    pub(crate) async fn step(&mut self) {
        let consumer = self.consumer.as_mut().expect("the client is running");
        for record in consumer.poll(Duration::from_millis(20)).await.unwrap() {
            let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            let at = (record.partition.partition, record.offset.0);
            let known = self.seen.insert(at, value);
            assert_eq!(known, None, "{}: {at:?} was read twice", self.topic);
        }
    }

    /// Every record that it has read must still be at its offset.
    pub(crate) fn check(&mut self, there: &Seen) {
        for (at, value) in &self.seen {
            assert_eq!(there.get(at), Some(value), "{}: {at:?} was {value}", self.topic);
        }
        self.compared += self.seen.len() as u64;
        self.seen.clear();
    }
}

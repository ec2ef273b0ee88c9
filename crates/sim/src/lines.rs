//! Numbered values without transactions: their writers and readers.

use std::rc::Rc;
use std::time::Duration;

use kalda_client::{Client, Consumer, Delivery, Producer, Record, Seek};
use kalda_model::TopicPartition;
use tokio::time::sleep;

use crate::chance::Chance;
use crate::oracle::Value;
use crate::workload::{Content, Phase, Topic, Workload};

/// Written without transactions, so that each offset holds a value.
pub(crate) const LINES: Topic =
    Topic { name: "lines", partitions: 3, is_dense: true, content: Content::Values };

/// The position of a reader in a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cursor {
    /// The next offset.
    pub(crate) next: i64,
    /// The number of records read.
    pub(crate) seen: i64,
}

impl Workload {
    /// Writes numbered values in small groups. Replaces the producer when it fails.
    pub(crate) async fn write(self: Rc<Self>, writer: u64) {
        let chance = Chance::of(self.seed, 2_000_000 + writer);
        let client = self.client(&format!("writer-{writer}"), 10 + writer);
        let (mut generation, mut number) = (0, 0);
        let mut producer = producer_of(&client);
        while self.phase.get() == Phase::Faults {
            let mut is_failed = false;
            let mut in_flight = Vec::new();
            for _ in 0..chance.between(1, 5) {
                number += 1;
                let value = Value { writer: writer * 10_000 + generation, number };
                let partition = chance.index(LINES.partitions as usize) as i32;
                self.oracle.borrow_mut().on_sent(LINES.name, partition, value);
                match send(&producer, LINES, partition, value).await {
                    Ok(delivery) => in_flight.push((value, delivery)),
                    Err(error) => {
                        self.oracle.borrow_mut().on_doubt(value, &error.to_string());
                        is_failed = true;
                    }
                }
            }
            for (value, delivery) in in_flight {
                match delivery.await {
                    Ok(sent) => self.oracle.borrow_mut().on_acknowledged(value, sent.offset),
                    Err(error) => {
                        self.oracle.borrow_mut().on_doubt(value, &error.to_string());
                        is_failed = true;
                    }
                }
            }
            if is_failed {
                // Records of the failed producer may still arrive later.
                generation += 1;
                producer = producer_of(&client);
            }
            sleep(Duration::from_millis(chance.between(2, 300))).await;
        }
        producer.close().await.expect("each delivery was awaited");
    }

    /// Reads continuously, and restarts from the beginning now and then.
    pub(crate) async fn read(self: Rc<Self>, reader: u64, topic: Topic) {
        let chance = Chance::of(self.seed, 3_000_000 + reader);
        let client = self.client(&format!("reader-{reader}"), 20 + reader);
        while self.phase.get() == Phase::Faults {
            self.oracle.borrow_mut().counts.rereads += 1;
            let mut consumer = client.consumer().expect("the settings hold");
            let mut next = topic.assign_all(&mut consumer);
            for _ in 0..chance.between(10, 60) {
                if self.phase.get() != Phase::Faults {
                    break;
                }
                self.poll(topic, &mut consumer, &mut next).await;
            }
        }
    }

    /// Polls once and checks that each partition continues at its position.
    pub(crate) async fn poll(&self, topic: Topic, consumer: &mut Consumer, next: &mut [Cursor]) {
        let Ok(records) = consumer.poll(Duration::from_millis(500)).await else {
            return sleep(Duration::from_millis(100)).await;
        };
        let mut oracle = self.oracle.borrow_mut();
        for record in records {
            let (partition, offset) = (record.partition.partition, record.offset.0);
            let Cursor { next: expected, seen } = &mut next[partition as usize];
            let is_next = offset == *expected || !topic.is_dense && offset > *expected;
            assert!(is_next, "{}: got offset {offset}, expected {expected}", record.partition);
            *expected = offset + 1;
            let value = record.value.unwrap_or_default();
            match topic.content {
                Content::Values => oracle.on_read(topic.name, partition, offset, &value),
                Content::Copies => oracle.on_copy_read(partition, *seen, &value),
            }
            *seen += 1;
        }
    }
}

impl Topic {
    /// Assigns all partitions from offset 0. Returns their cursors.
    pub(crate) fn assign_all(self, consumer: &mut Consumer) -> Vec<Cursor> {
        let all: Vec<_> = self.all().collect();
        consumer.assign(all.clone());
        for at in &all {
            consumer.seek(at, Seek::Offset(0)).expect("it is assigned");
        }
        vec![Cursor::default(); all.len()]
    }

    /// Its partitions.
    pub(crate) fn all(self) -> impl Iterator<Item = TopicPartition> {
        (0..self.partitions).map(move |index| TopicPartition::new(self.name, index))
    }
}

/// Sends a value.
pub(crate) async fn send(
    producer: &Producer,
    topic: Topic,
    partition: i32,
    value: Value,
) -> kalda_client::Result<Delivery> {
    let record = Record { partition: Some(partition), ..Record::to(topic.name) };
    producer.send(record.value(value.text())).await
}

/// A producer with the settings of its client.
pub(crate) fn producer_of(client: &Client) -> Producer {
    client.producer().expect("the settings hold")
}

//! Interceptors and metrics.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{
    CommittedOffsets, ConsumedRecord, Interceptor, Record, RecordMetadata, Result, TopicPartition,
};
use kalda_testing::Broker;

use crate::client::{create, has_telemetry, numbers, read};

/// Doubles the numbers on their way to the broker, and hides the number 4.
#[derive(Clone, Default)]
struct Doubling(Arc<Mutex<Vec<String>>>);

impl Doubling {
    fn note(&self, what: String) {
        self.0.lock().unwrap().push(what);
    }
}

impl Interceptor for Doubling {
    fn on_send(&self, record: &mut Record) {
        let number: i32 =
            std::str::from_utf8(record.value.as_ref().unwrap()).unwrap().parse().unwrap();
        record.value = Some((2 * number).to_string().into());
    }

    fn on_sent(&self, result: &Result<RecordMetadata>) {
        self.note(format!("sent {:?}", result.as_ref().unwrap().offset));
    }

    fn on_consume(&self, records: &mut Vec<ConsumedRecord>) {
        records.retain(|record| record.value.as_deref() != Some(b"4"));
    }

    fn on_commit(&self, offsets: &CommittedOffsets) {
        self.note(format!("committed {}", offsets[&TopicPartition::new("t", 0)].offset));
    }
}

#[tokio::test]
async fn interceptors_see_and_change_records() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let seen = Doubling::default();
    let client = broker.client().interceptor(seen.clone()).set("group.id", "g");
    let client = client.set("auto.offset.reset", "earliest").build().unwrap();
    let producer = client.producer().unwrap();
    for number in 1..=3 {
        producer.send(Record::to("t").value(number.to_string())).await.unwrap().await.unwrap();
    }
    let mut consumer = client.group_consumer("t").unwrap();
    assert_eq!(numbers(&read(&mut consumer, 2).await), [2, 6]);
    consumer.close().await.unwrap();
    let expected = ["sent Some(0)", "sent Some(1)", "sent Some(2)", "committed 3"];
    assert_eq!(*seen.0.lock().unwrap(), expected);
    assert_eq!(producer.metrics().sent_records, 3);
    let metrics = client.metrics();
    assert_eq!((metrics.consumed_records, metrics.connections), (3, 1));
    assert!(metrics.fetched_bytes > 3 * 61, "{metrics:?}");
}

/// A broker with a subscription to the metrics of producers, and the address of its page.
async fn subscribed(interval_ms: &str) -> (Broker, String) {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let broker = Broker::start_with(&[("metrics.listener", &free)]).await;
    create(&broker, "t", 1).await;
    let subscription = ConfigResource { kind: ResourceType::ClientMetrics, name: "s".to_owned() };
    let changes = [("metrics", "org.apache.kafka.producer."), ("interval.ms", interval_ms)];
    let changes = changes.map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        op: AlterOp::Set,
    });
    let client = broker.client().build().unwrap();
    client.admin().alter_configs(&subscription, &changes).await.unwrap();
    (broker, free)
}

/// The value of `kafka_client_producer_record_send_total`, if a producer has pushed it.
fn sent_records(address: &str) -> Option<f64> {
    let mut connection = TcpStream::connect(address).unwrap();
    write!(connection, "GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut page = String::new();
    connection.read_to_string(&mut page).unwrap();
    let series = |line: &&str| line.starts_with("kafka_client_producer_record_send_total{");
    page.lines().find(series)?.rsplit(' ').next()?.parse().ok()
}

/// KIP-714.
#[tokio::test]
async fn brokers_get_the_metrics_that_they_subscribe_to() {
    if !has_telemetry() {
        return;
    }
    let (broker, page) = subscribed("100").await;
    let client = broker.client().build().unwrap();
    let producer = client.producer().unwrap();
    let ids = (producer.instance_id().await.unwrap(), client.instance_id().await.unwrap());
    assert_ne!(ids.0, ids.1);
    while sent_records(&page).is_none() {
        producer.send(Record::to("t").value("x")).await.unwrap().await.unwrap();
    }
}

#[tokio::test]
async fn a_closing_producer_pushes_its_last_metrics() {
    if !has_telemetry() {
        return;
    }
    let (broker, page) = subscribed("3600000").await;
    let producer = broker.client().build().unwrap().producer().unwrap();
    for _ in 0..3 {
        producer.send(Record::to("t").value("x")).await.unwrap().await.unwrap();
    }
    producer.instance_id().await.unwrap();
    producer.close().await.unwrap();
    assert_eq!(sent_records(&page), Some(3.0));
}

/// The log of a test, which runs on one thread.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn the_log_says_which_partitions_a_member_has() {
    // With only one subscriber, `tracing` turns a line off for good if another test reaches it first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
    let broker = Broker::start().await;
    create(&broker, "t", 3).await;
    let log = Log::default();
    let writer = log.clone();
    let lines = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
    let _logging = tracing::subscriber::set_default(lines.finish());
    let client = broker.client().set("group.id", "g").build().unwrap();
    let mut consumer = client.group_consumer("t").unwrap();
    while consumer.assignment().is_empty() {
        consumer.poll(std::time::Duration::from_millis(10)).await.unwrap();
    }
    consumer.close().await.unwrap();
    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    for line in ["gets t [0, 1, 2]", "gives back t [0, 1, 2]"] {
        assert!(log.contains(&format!("this member of the group g {line}\n")), "{log}");
    }
}

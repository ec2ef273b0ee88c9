//! What a recorder of the crate `metrics` gets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kalda_client::{Record, TopicPartition};
use kalda_testing::Broker;
use metrics::{
    Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use parking_lot::Mutex;

/// The values by name and labels. That of a histogram is its count.
#[derive(Default)]
struct Recorded(Mutex<BTreeMap<String, Arc<AtomicU64>>>);

struct Counting(Arc<AtomicU64>);

impl HistogramFn for Counting {
    fn record(&self, _: f64) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl Recorded {
    fn series(&self, key: &Key) -> Arc<AtomicU64> {
        let name = key.labels().fold(key.name().to_owned(), |name, it| name + " " + it.value());
        Arc::clone(self.0.lock().entry(name).or_default())
    }

    fn value(&self, name: &str) -> u64 {
        self.0.lock()[&format!("kafka_client_{name}")].load(Ordering::Relaxed)
    }
}

impl Recorder for Recorded {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.series(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.series(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Counting(self.series(key))))
    }
}

#[tokio::test]
async fn a_recorder_gets_totals_topics_latencies_and_queues() {
    let broker = Broker::start().await;
    let recorded = Recorded::default();
    let _installed = metrics::set_default_local_recorder(&recorded);
    let client = broker.client().client_id("shop").set("auto.offset.reset", "earliest");
    let client = client.set("linger.ms", "60000").build().unwrap();
    let producer = client.producer().unwrap();
    let delivery = producer.send(Record::to("orders").value("2 apples")).await.unwrap();
    // The sender runs on this thread, during the next wait.
    client.admin().nodes().await.unwrap();
    assert_eq!(f64::from_bits(recorded.value("open_batches shop")), 1.0);
    producer.flush().await.unwrap();
    delivery.await.unwrap();
    let mut consumer = client.consumer().unwrap();
    consumer.assign([TopicPartition::new("orders", 0)]);
    consumer.next().await.unwrap();

    assert_eq!(f64::from_bits(recorded.value("open_batches shop")), 0.0);
    assert_eq!(recorded.value("topic_sent_records_total shop orders"), 1);
    assert_eq!(recorded.value("consumed_records_total shop"), 1);
    assert_eq!(recorded.value("delivery_seconds shop"), 1);
    assert!(recorded.value("request_seconds shop Produce") > 0);
    assert!(recorded.value("topic_fetched_bytes_total shop orders") > 0);
}

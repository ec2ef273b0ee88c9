//! Passes what a client measures to the recorder of the crate `metrics`, and so to Prometheus,
//! StatsD or OpenTelemetry. The front page lists the names.

use std::sync::Arc;
use std::time::Duration;

use kalda_protocol::ApiKey;
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use parking_lot::Mutex;

use super::{Count, NAMES, TopicStatistics};

/// In the order of [`Count`].
const TOTALS: [&str; NAMES.len()] = [
    "kafka_client_connections_total",
    "kafka_client_failed_connections_total",
    "kafka_client_sent_records_total",
    "kafka_client_failed_records_total",
    "kafka_client_retried_records_total",
    "kafka_client_consumed_records_total",
    "kafka_client_fetched_bytes_total",
];
const QUEUES: [&str; 2] = ["kafka_client_buffered_bytes", "kafka_client_open_batches"];

/// The series of one client. Those that change often are looked up once.
#[derive(Debug)]
pub(super) struct Exported {
    client_id: Arc<str>,
    totals: [Counter; NAMES.len()],
    deliveries: Histogram,
    /// Each with this producer's part, because producers with the same id add up.
    queues: Mutex<[(Gauge, usize); 2]>,
}

impl Exported {
    pub(super) fn new(client_id: &str) -> Self {
        let client_id: Arc<str> = client_id.into();
        let id = || Arc::clone(&client_id);
        Self {
            totals: TOTALS.map(|name| counter!(name, "client_id" => id())),
            deliveries: histogram!("kafka_client_delivery_seconds", "client_id" => id()),
            queues: Mutex::new(QUEUES.map(|name| (gauge!(name, "client_id" => id()), 0))),
            client_id,
        }
    }

    pub(super) fn add(&self, count: Count, more: u64) {
        self.totals[count as usize].increment(more);
    }

    pub(super) fn on_response(&self, api: ApiKey, took: Duration) {
        let id = Arc::clone(&self.client_id);
        histogram!("kafka_client_request_seconds", "client_id" => id, "api" => api.to_string())
            .record(took);
    }

    pub(super) fn on_delivery(&self, took: Duration) {
        self.deliveries.record(took);
    }

    pub(super) fn on_topic(&self, topic: &Arc<str>, more: &TopicStatistics) {
        let counts = [
            ("kafka_client_topic_sent_records_total", more.sent_records),
            ("kafka_client_topic_sent_bytes_total", more.sent_bytes),
            ("kafka_client_topic_failed_records_total", more.failed_records),
            ("kafka_client_topic_fetched_bytes_total", more.fetched_bytes),
        ];
        for (name, more) in counts.into_iter().filter(|(_, more)| *more > 0) {
            let (id, topic) = (Arc::clone(&self.client_id), Arc::clone(topic));
            counter!(name, "client_id" => id, "topic" => topic).increment(more);
        }
    }

    /// The buffered bytes and the open batches of a producer.
    pub(super) fn on_queues(&self, sizes: [usize; 2]) {
        for ((gauge, part), size) in self.queues.lock().iter_mut().zip(sizes) {
            gauge.increment(size as f64 - std::mem::replace(part, size) as f64);
        }
    }
}

impl Drop for Exported {
    fn drop(&mut self) {
        self.on_queues([0, 0]);
    }
}

//! What a client counts, and how it pushes that to the brokers (KIP-714).
//!
//! The task that pushes ends with the connections that it uses.

#[cfg_attr(not(feature = "metrics"), path = "metrics/unexported.rs")]
mod exported;
mod statistics;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kalda_metrics::{Series, encode_sums};
use kalda_model::Uuid;
use kalda_net::task::spawn;
use kalda_protocol::messages::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use kalda_protocol::messages::push_telemetry::PushTelemetryRequest;
use kalda_protocol::{ApiKey, ErrorCode};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::{Error, Result};

use exported::Exported;
pub use statistics::{Latency, Statistics, TopicStatistics};

/// What a client has done since it was created.
#[non_exhaustive]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Metrics {
    /// Connections that were opened.
    pub connections: u64,
    /// Connections that could not be opened.
    pub failed_connections: u64,
    /// Records that a broker has acknowledged.
    pub sent_records: u64,
    /// Records that could not be sent.
    pub failed_records: u64,
    /// Records that were sent again.
    pub retried_records: u64,
    /// Records that polls have returned.
    pub consumed_records: u64,
    /// The bytes in responses to fetches, compressed.
    pub fetched_bytes: u64,
}

/// One of the counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Count {
    Connections,
    FailedConnections,
    SentRecords,
    FailedRecords,
    RetriedRecords,
    ConsumedRecords,
    FetchedBytes,
}

/// The names of the Java client, in the order of [`Count`].
const NAMES: [&str; 7] = [
    "org.apache.kafka.client.connection.creation.total",
    "org.apache.kafka.client.connection.failure.total",
    "org.apache.kafka.producer.record.send.total",
    "org.apache.kafka.producer.record.error.total",
    "org.apache.kafka.producer.record.retry.total",
    "org.apache.kafka.consumer.fetch.manager.records.consumed.total",
    "org.apache.kafka.consumer.fetch.manager.bytes.consumed.total",
];

/// The counters of a client.
#[derive(Debug)]
pub(crate) struct Counters {
    counts: [AtomicU64; NAMES.len()],
    measured: Mutex<Statistics>,
    exported: Exported,
}

impl Counters {
    pub(crate) fn new(client_id: &str) -> Self {
        let exported = Exported::new(client_id);
        Self { counts: Default::default(), measured: Mutex::default(), exported }
    }

    pub(crate) fn add(&self, count: Count, more: u64) {
        self.counts[count as usize].fetch_add(more, Ordering::Relaxed);
        self.exported.add(count, more);
    }

    pub(crate) fn on_response(&self, api: ApiKey, took: Duration) {
        self.measured.lock().requests.entry(api).or_default().add(took);
        self.exported.on_response(api, took);
    }

    pub(crate) fn on_delivery(&self, took: Duration) {
        self.measured.lock().deliveries.add(took);
        self.exported.on_delivery(took);
    }

    pub(crate) fn on_fetched(&self, topic: &Arc<str>, fetched_bytes: u64) {
        if fetched_bytes > 0 {
            self.add(Count::FetchedBytes, fetched_bytes);
            self.on_topic(topic, &TopicStatistics { fetched_bytes, ..TopicStatistics::default() });
        }
    }

    /// Adds to the values of a topic.
    pub(crate) fn on_topic(&self, topic: &Arc<str>, more: &TopicStatistics) {
        self.exported.on_topic(topic, more);
        let topics = &mut self.measured.lock().topics;
        match topics.get_mut(&**topic) {
            Some(known) => known.add(more),
            None => topics.entry(topic.to_string()).or_default().add(more),
        }
    }

    /// The buffered bytes and the open batches of a producer.
    pub(crate) fn on_queues(&self, sizes: [usize; 2]) {
        self.exported.on_queues(sizes);
    }

    fn all(&self) -> [u64; NAMES.len()] {
        std::array::from_fn(|at| self.counts[at].load(Ordering::Relaxed))
    }

    pub(crate) fn snapshot(&self) -> Metrics {
        let get = |count: Count| self.counts[count as usize].load(Ordering::Relaxed);
        Metrics {
            connections: get(Count::Connections),
            failed_connections: get(Count::FailedConnections),
            sent_records: get(Count::SentRecords),
            failed_records: get(Count::FailedRecords),
            retried_records: get(Count::RetriedRecords),
            consumed_records: get(Count::ConsumedRecords),
            fetched_bytes: get(Count::FetchedBytes),
        }
    }

    pub(crate) fn statistics(&self) -> Statistics {
        Statistics { totals: self.snapshot(), ..self.measured.lock().clone() }
    }
}

/// The wait after a failed request.
const PAUSE: Duration = Duration::from_secs(60);
/// How long a closing client waits for its last push.
const LAST_PUSH_WAIT: Duration = Duration::from_secs(1);

/// What the brokers subscribe to, and what they already have.
#[derive(Debug, Default)]
pub(crate) struct Pushed {
    subscription: GetTelemetrySubscriptionsResponse,
    values: [u64; NAMES.len()],
    /// The time of these values, in nanoseconds since 1970.
    at_ns: u64,
}

/// Pushes the counters that the brokers subscribe to, until the client is gone or its brokers do not
/// want any.
pub(crate) async fn push(client: Weak<Cluster>) {
    loop {
        let (first, interval) = match subscribe(&client).await {
            Ok(subscribed) => subscribed,
            Err(error) if error.is_retriable() => {
                sleep(PAUSE).await;
                continue;
            }
            Err(_) => return,
        };
        sleep(first).await;
        loop {
            let Some(cluster) = client.upgrade() else { return };
            let mut pushed = cluster.pushed.lock().await;
            if pushed.subscription.requested_metrics.is_empty() {
                break;
            }
            match send(&cluster, &mut pushed, false).await {
                Err(error) if error.code() == Some(ErrorCode::UnknownSubscriptionId) => break,
                // The next push has the new values too.
                Err(error) => tracing::debug!("the broker did not take metrics: {error}"),
                Ok(()) => {}
            }
            drop(pushed);
            drop(cluster);
            sleep(interval).await;
        }
    }
}

/// Gets the subscription. Returns when to push for the first time, and the time between two pushes.
async fn subscribe(client: &Weak<Cluster>) -> Result<(Duration, Duration)> {
    let cluster = client.upgrade().ok_or(Error::Closed)?;
    let client_instance_id = *cluster.instance_id.borrow();
    let request = GetTelemetrySubscriptionsRequest { client_instance_id };
    let response = cluster.any().await?.call(&request).await?;
    Error::check(response.error_code, None)?;
    let instance = response.client_instance_id;
    let interval_ms = u64::try_from(response.push_interval_ms).unwrap_or(0).max(1);
    let interval = Duration::from_millis(interval_ms);
    let mut pushed = cluster.pushed.lock().await;
    pushed.subscription = response;
    if pushed.at_ns == 0 {
        pushed.at_ns = now_ns(&cluster);
    }
    cluster.instance_id.send_replace(instance);
    // Not all clients push at the same moment.
    Ok((interval / 2 + interval * (instance.0 % 1000) as u32 / 1000, interval))
}

/// Pushes the counters for the last time, because the client closes.
pub(crate) async fn finish(cluster: &Arc<Cluster>) {
    let Some(task) = cluster.pushing.get() else { return };
    let last = async {
        let mut pushed = cluster.pushed.lock().await;
        task.abort();
        match pushed.subscription.requested_metrics.is_empty() {
            true => Ok(()),
            false => send(cluster, &mut pushed, true).await,
        }
    };
    if let Ok(Err(error)) = timeout(LAST_PUSH_WAIT, last).await {
        tracing::debug!("the broker did not take the last metrics: {error}");
    }
}

async fn send(cluster: &Arc<Cluster>, pushed: &mut Pushed, terminating: bool) -> Result<()> {
    let Pushed { subscription, values: before, at_ns } = pushed;
    let (values, now_ns) = (cluster.counters.all(), now_ns(cluster));
    let is_wanted = |name: &str| {
        let mut prefixes = subscription.requested_metrics.iter();
        prefixes.any(|prefix| prefix == "*" || name.starts_with(prefix.as_str()))
    };
    let series = if subscription.delta_temporality { Series::Growth } else { Series::Total };
    let rows = NAMES.iter().zip(values.iter().zip(&*before)).filter(|(name, _)| is_wanted(name));
    let sums: Vec<(&str, u64)> = rows
        .map(|(name, (value, before))| match series {
            Series::Growth => (*name, value - before),
            _ => (*name, *value),
        })
        .collect();
    let request = PushTelemetryRequest {
        client_instance_id: subscription.client_instance_id,
        subscription_id: subscription.subscription_id,
        terminating,
        compression_type: 0,
        metrics: encode_sums(&sums, series, (*at_ns, now_ns)).into(),
    };
    let response = cluster.any().await?.call(&request).await?;
    Error::check(response.error_code, None)?;
    (*before, *at_ns) = (values, now_ns);
    Ok(())
}

fn now_ns(cluster: &Cluster) -> u64 {
    u64::try_from(cluster.environment().clock.wall_ms().0).unwrap_or(0) * 1_000_000
}

/// Starts to push the counters of these connections, if that has not begun yet. A broker must be
/// connected already.
pub(crate) fn start(cluster: &Arc<Cluster>) {
    if cluster.config().pushes_metrics {
        cluster.pushing.get_or_init(|| spawn(push(Arc::downgrade(cluster))).abort_handle());
    }
}

/// The id that a broker has given these connections, as soon as there is one.
pub(crate) async fn instance_id(cluster: &Arc<Cluster>) -> Result<Uuid> {
    if !cluster.config().pushes_metrics {
        return Err(Error::InvalidArgument("enable.metrics.push is false".to_owned()));
    }
    let allowed = Duration::from_millis(cluster.config().default_api_timeout_ms);
    let found = timeout(allowed, async {
        cluster.any().await?;
        start(cluster);
        let mut id = cluster.instance_id.subscribe();
        let given = id.wait_for(|id| *id != Uuid::ZERO).await;
        given.map(|id| *id).map_err(|_| Error::Closed)
    });
    found.await.unwrap_or_else(|_| Err(Error::Timeout("no broker requests metrics".to_owned())))
}

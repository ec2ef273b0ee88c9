//! What a client measures beyond its [`Metrics`]: latencies, queues and values by topic.
//!
//! Updated once for each response and batch, never for each record.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_protocol::ApiKey;

use super::Metrics;

/// What a client has measured since it was created, and what waits in a producer now.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let client = broker.client().build()?;
/// use std::time::Duration;
///
/// use kalda_client::{ApiKey, Record};
///
/// let producer = client.producer()?;
/// producer.send(Record::to("visits").value("/")).await?.await?;
///
/// let statistics = producer.statistics();
/// assert_eq!(statistics.topics["visits"].sent_records, 1);
/// assert_eq!(statistics.buffered_bytes, 0);
/// assert!(statistics.deliveries.quantile(0.99) < Duration::from_secs(60));
/// assert_eq!(statistics.requests[&ApiKey::Produce].count(), 1);
/// # Ok(())
/// # }
/// ```
#[non_exhaustive]
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Statistics {
    /// The totals.
    pub totals: Metrics,
    /// The time from each request to its response, by API. A Fetch can wait for records at the broker.
    pub requests: BTreeMap<ApiKey, Latency>,
    /// The time from the first record of a batch to its acknowledgement.
    pub deliveries: Latency,
    /// The part of `buffer.memory` in use, in bytes.
    pub buffered_bytes: usize,
    /// Batches without a final result, waiting or in flight.
    pub open_batches: usize,
    /// The values of each topic that was written or read.
    pub topics: BTreeMap<String, TopicStatistics>,
}

/// The part of one topic in the [`Statistics`].
#[non_exhaustive]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TopicStatistics {
    /// Records that a broker has acknowledged.
    pub sent_records: u64,
    /// The bytes of their batches, compressed.
    pub sent_bytes: u64,
    /// Records that could not be sent.
    pub failed_records: u64,
    /// Records that wait to be sent or sent again.
    pub waiting_records: u64,
    /// The bytes in responses to fetches, compressed.
    pub fetched_bytes: u64,
}

impl TopicStatistics {
    pub(super) fn add(&mut self, more: &Self) {
        self.sent_records += more.sent_records;
        self.sent_bytes += more.sent_bytes;
        self.failed_records += more.failed_records;
        self.fetched_bytes += more.fetched_bytes;
    }
}

/// How long something took, each time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Latency {
    count: u64,
    total: Duration,
    max: Duration,
    /// How many took up to [`bound`] of the key.
    buckets: BTreeMap<u8, u64>,
}

/// Four buckets for each power of two, so that a bound is at most a quarter too high.
fn bucket(took: Duration) -> u8 {
    let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
    match micros {
        ..4 => micros as u8,
        4.. => {
            let power = micros.ilog2();
            (4 * (power - 1) + (micros >> (power - 2) & 3) as u32) as u8
        }
    }
}

/// The longest time in a bucket.
fn bound(bucket: u8) -> Duration {
    let next = u32::from(bucket) + 1;
    let micros = match next {
        ..4 => u128::from(next),
        4.. => u128::from(4 + next % 4) << (next / 4 - 1),
    };
    Duration::from_micros(u64::try_from(micros - 1).unwrap_or(u64::MAX))
}

impl Latency {
    pub(crate) fn add(&mut self, took: Duration) {
        self.count += 1;
        self.total = self.total.saturating_add(took);
        self.max = self.max.max(took);
        *self.buckets.entry(bucket(took)).or_default() += 1;
    }

    /// How many times were measured.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The sum of all times.
    #[must_use]
    pub fn total(&self) -> Duration {
        self.total
    }

    /// The longest time.
    #[must_use]
    pub fn max(&self) -> Duration {
        self.max
    }

    /// The time that this share did not exceed, such as 0.99. It is at most a quarter too high, and zero if
    /// nothing was measured.
    #[must_use]
    pub fn quantile(&self, share: f64) -> Duration {
        let rank = (share.clamp(0.0, 1.0) * self.count as f64).ceil() as u64;
        let mut seen = 0;
        let reached = self.buckets.iter().find(|(_, count)| {
            seen += **count;
            seen >= rank
        });
        reached.map_or(Duration::ZERO, |(bucket, _)| bound(*bucket).min(self.max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_at_most_a_quarter_too_high() {
        for micros in (0..10_000).chain([1 << 40, u64::MAX / 2, u64::MAX]) {
            let took = Duration::from_micros(micros);
            let bound = bound(bucket(took));
            assert!(took <= bound && bound <= took.saturating_add(took / 4), "{took:?} {bound:?}");
        }
        let mut latency = Latency::default();
        assert_eq!(latency.quantile(0.5), Duration::ZERO);
        (1..=100).for_each(|millis| latency.add(Duration::from_millis(millis)));
        let half = latency.quantile(0.5).as_millis();
        assert!((50..63).contains(&half), "{half}");
        assert_eq!(latency.quantile(1.0), Duration::from_millis(100));
    }
}

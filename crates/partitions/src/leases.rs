//! The permission to acknowledge records that no follower has yet (`acks=1`).
//!
//! A leader that has paused cannot know whether it still leads. So each heartbeat names the topics with such
//! producers, and the controller promises not to replace their leader before its session has expired. Without
//! a valid lease, these producers wait for the followers. See `docs/decisions/0054-slow-is-not-dead.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};

use kalda_env::Clock;
use kalda_model::{MonotonicMs, TopicId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The leases of one broker.
#[derive(Debug)]
pub struct Leases {
    clock: Arc<dyn Clock>,
    /// How long a lease is kept after its last use.
    idle_ms_max: i64,
    by_topic: Mutex<BTreeMap<TopicId, Entry>>,
    wanted: Notify,
    granted: Notify,
}

/// The leases that one heartbeat requests.
#[derive(Debug)]
pub struct LeaseRequest {
    /// In ascending order.
    pub topics: Vec<TopicId>,
    sent_ms: MonotonicMs,
}

#[derive(Debug)]
struct Entry {
    lease: Arc<Lease>,
    used_ms: MonotonicMs,
    /// Since when every heartbeat has requested it.
    requested_ms: Option<MonotonicMs>,
}

/// What the partitions of one topic share.
#[derive(Debug)]
pub(crate) struct Lease {
    clock: Arc<dyn Clock>,
    until_ms: AtomicI64,
    /// Whether a producer has needed it since the last heartbeat.
    is_used: AtomicBool,
    is_requested: AtomicBool,
}

impl Leases {
    /// `lag_ms_max` is `replica.lag.time.max.ms`. After twice this time, the whole ISR has a record.
    pub fn new(clock: Arc<dyn Clock>, lag_ms_max: i64) -> Arc<Self> {
        let idle_ms_max = lag_ms_max.saturating_mul(2).max(60_000);
        let (wanted, granted) = (Notify::new(), Notify::new());
        Arc::new(Self { clock, idle_ms_max, by_topic: Mutex::default(), wanted, granted })
    }

    /// The topics for the next heartbeat. The leases of all others end now.
    pub fn request(&self) -> LeaseRequest {
        let (sent_ms, mut topics) = (self.clock.monotonic_ms(), Vec::new());
        self.by_topic.lock().retain(|topic, entry| {
            let lease = &entry.lease;
            let is_idle = sent_ms - entry.used_ms > self.idle_ms_max;
            // In this order, a concurrent append either finds no lease, or keeps it.
            if is_idle {
                lease.until_ms.store(i64::MIN, SeqCst);
                lease.is_requested.store(false, SeqCst);
            }
            if lease.is_used.swap(false, SeqCst) {
                entry.used_ms = sent_ms;
            } else if is_idle {
                entry.requested_ms = None;
                return Arc::strong_count(lease) > 1;
            }
            lease.is_requested.store(true, SeqCst);
            entry.requested_ms.get_or_insert(sent_ms);
            topics.push(*topic);
            true
        });
        LeaseRequest { topics, sent_ms }
    }

    /// The controller has granted `request`, and this broker has applied all metadata up to that moment.
    pub fn grant(&self, request: &LeaseRequest, lease_ms: i64) {
        let (by_topic, until_ms) = (self.by_topic.lock(), request.sent_ms + lease_ms);
        for entry in request.topics.iter().filter_map(|topic| by_topic.get(topic)) {
            if entry.requested_ms.is_some_and(|since_ms| since_ms <= request.sent_ms)
                && entry.lease.until_ms.fetch_max(until_ms.0, SeqCst) <= self.clock.monotonic_ms().0
            {
                self.granted.notify_one();
            }
        }
    }

    /// Ends all leases, because this broker is fenced.
    pub fn revoke(&self) {
        for entry in self.by_topic.lock().values_mut() {
            entry.requested_ms = None;
            entry.lease.until_ms.store(i64::MIN, SeqCst);
        }
    }

    /// Returns when a topic needs a lease that no heartbeat has requested.
    pub async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Returns when a lease has become valid, so that waiting producers can be acknowledged.
    pub async fn granted(&self) {
        self.granted.notified().await;
    }

    pub(crate) fn of(&self, topic: TopicId) -> Arc<Lease> {
        let new = || {
            let lease = Lease {
                clock: Arc::clone(&self.clock),
                until_ms: AtomicI64::new(i64::MIN),
                is_used: AtomicBool::new(false),
                is_requested: AtomicBool::new(false),
            };
            Entry { lease: Arc::new(lease), used_ms: self.clock.monotonic_ms(), requested_ms: None }
        };
        Arc::clone(&self.by_topic.lock().entry(topic).or_insert_with(new).lease)
    }

    /// Call it before [`Lease::is_valid`] decides about a new record.
    #[inline]
    pub(crate) fn on_used(&self, lease: &Lease) {
        if !lease.is_used.load(SeqCst) {
            lease.is_used.store(true, SeqCst);
            if !lease.is_requested.load(SeqCst) {
                self.wanted.notify_one();
            }
        }
    }
}

impl Lease {
    #[inline]
    pub(crate) fn is_valid(&self) -> bool {
        self.clock.monotonic_ms().0 < self.until_ms.load(SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use kalda_env::ManualClock;

    use super::*;

    #[test]
    fn a_lease_counts_from_its_request_and_ends_when_it_is_given_back() {
        let clock = Arc::new(ManualClock::at(0));
        let leases = Leases::new(Arc::clone(&clock) as _, 30_000);
        let lease = leases.of(TopicId::ONE);
        leases.on_used(&lease);
        let first = leases.request();
        assert!(first.topics == [TopicId::ONE] && !lease.is_valid());

        clock.advance(8_999);
        leases.grant(&first, 9_000);
        assert!(lease.is_valid());
        clock.advance(1);
        assert!(!lease.is_valid());

        clock.advance(50_000);
        let last = leases.request();
        leases.grant(&last, 9_000);
        clock.advance(2_000);
        assert!(lease.is_valid() && leases.request().topics.is_empty() && !lease.is_valid());

        leases.on_used(&lease);
        assert_eq!(leases.request().topics, [TopicId::ONE]);
        leases.grant(&last, 9_000);
        assert!(!lease.is_valid(), "the controller has dropped the lease since that response");
    }
}

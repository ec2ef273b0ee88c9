//! The quotas for replication to and from replicas that are not in sync (KIP-73), and for moves
//! between log directories (KIP-113).
//!
//! Usually there is no limit. A fetch then only reads an atomic.

use std::sync::atomic::{AtomicBool, Ordering};

use kalda_metadata::config::broker_key;
use kalda_metadata::{BalanceNote, Image};
use kalda_model::MonotonicMs;
use kalda_partitions::HostedPartition;
use kalda_replication::{QuotaWindow, ReplicationQuota};
use parking_lot::Mutex;

use crate::config::settings::QuotaSettings;
use crate::node::Node;

/// The quotas of a broker.
#[derive(Debug)]
pub(crate) struct ReplicationQuotas {
    /// For the records that it sends (`leader.replication.throttled.rate`).
    pub(crate) leader: SharedQuota,
    /// For the records that it copies (`follower.replication.throttled.rate`).
    pub(crate) follower: SharedQuota,
    /// For the replicas that the balancer gives it (`balance.bytes.per.second`). Limited only during such moves.
    balance: SharedQuota,
    /// For moves between its log directories (`replica.alter.log.dirs.io.max.bytes.per.second`).
    pub(crate) directory_moves: SharedQuota,
}

/// A quota that several tasks use.
#[derive(Debug)]
pub(crate) struct SharedQuota {
    is_limited: AtomicBool,
    quota: Mutex<ReplicationQuota>,
}

impl ReplicationQuotas {
    pub(crate) fn new(settings: &QuotaSettings) -> Self {
        Self {
            leader: SharedQuota::new(settings.replication),
            follower: SharedQuota::new(settings.replication),
            balance: SharedQuota::new(settings.replication),
            directory_moves: SharedQuota::new(settings.directory_moves),
        }
    }

    /// Applies the broker's settings, which may have changed.
    pub(crate) fn on_settings(&self, node: &Node, image: &Image) {
        let now_ms = node.clock.monotonic_ms();
        let rate = |name: &str| {
            let key = broker_key(name)?;
            let value = node.config_sources(image).broker(key).value?;
            value.trim().parse().ok().filter(|rate| *rate < i64::MAX)
        };
        self.leader.set_rate(rate("leader.replication.throttled.rate"), now_ms);
        self.follower.set_rate(rate("follower.replication.throttled.rate"), now_ms);
        let moves = rate("replica.alter.log.dirs.io.max.bytes.per.second");
        self.directory_moves.set_rate(moves, now_ms);
        let is_moving = image.balance_notes().any(|(it, _)| matches!(it, BalanceNote::Moving(..)));
        self.balance.set_rate(rate("balance.bytes.per.second").filter(|_| is_moving), now_ms);
    }

    /// The quota with which this broker copies a partition. A replica in the ISR has none.
    pub(crate) fn of_follower(
        &self,
        node: &Node,
        hosted: &HostedPartition,
    ) -> Option<&SharedQuota> {
        let is_listed = self.follower.is_limited() && hosted.is_throttled_follower();
        if !is_listed && !self.balance.is_limited() {
            return None;
        }
        let image = node.image();
        let topic = image.topics.by_id(hosted.topic_id);
        match topic.and_then(|topic| topic.partitions.get(&hosted.index)) {
            Some(partition) if partition.isr.contains(&node.id) => None,
            _ if is_listed => Some(&self.follower),
            Some(partition) if partition.adding_replicas.contains(&node.id) => {
                let note = image.balance_note(BalanceNote::Moving(hosted.topic_id, hosted.index));
                note.map(|_| &self.balance)
            }
            _ => None,
        }
    }
}

impl SharedQuota {
    pub(crate) fn new(window: QuotaWindow) -> Self {
        let quota = Mutex::new(ReplicationQuota::new(window));
        Self { is_limited: AtomicBool::new(false), quota }
    }

    pub(crate) fn set_rate(&self, rate: Option<i64>, now_ms: MonotonicMs) {
        self.quota.lock().set_rate(rate, now_ms);
        self.is_limited.store(rate.is_some(), Ordering::Release);
    }

    /// Whether there is a limit.
    pub(crate) fn is_limited(&self) -> bool {
        self.is_limited.load(Ordering::Acquire)
    }

    /// The bytes that may be transferred now; `None` without a limit.
    pub(crate) fn available(&self, now_ms: MonotonicMs) -> Option<usize> {
        if self.is_limited() { self.quota.lock().available(now_ms) } else { None }
    }

    /// See [`ReplicationQuota::ready_in_ms`].
    pub(crate) fn ready_in_ms(&self, now_ms: MonotonicMs) -> i64 {
        self.quota.lock().ready_in_ms(now_ms)
    }

    pub(crate) fn on_passed(&self, bytes: usize, now_ms: MonotonicMs) {
        if bytes > 0 && self.is_limited() {
            self.quota.lock().on_passed(bytes, now_ms);
        }
    }
}

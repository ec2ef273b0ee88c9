//! Measures the memory of producer ids, and applies `producer.state.max.bytes`. The housekeeping calls it.
//!
//! Above the limit, only partitions with more than an equal share refuse new producers. So an application
//! that creates a producer for each record stops its own topics, and not the others.

use std::sync::Arc;

use kalda_metadata::Image;
use kalda_metadata::config::broker_key;
use kalda_model::MonotonicMs;
use kalda_partitions::HostedPartition;
use parking_lot::Mutex;

use crate::node::{Node, memory};
use crate::replicas::Replicas;

const BYTES_MAX: &str = "producer.state.max.bytes";
/// The pause between two measurements. It grows by a second for each 4,000 partitions.
const EVERY_MS: i64 = 5_000;

/// The last measurement.
pub(crate) type ProducerState = Mutex<Usage>;

/// The producers of all replicas on this broker. A producer counts once for each partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) ids: usize,
    pub(crate) bytes: usize,
    pub(crate) refusing_partitions: usize,
    /// The partitions that have producers.
    partitions: usize,
    next_ms: Option<MonotonicMs>,
}

pub(crate) fn bytes_max(node: &Node) -> usize {
    setting(node, &node.image(), BYTES_MAX).unwrap_or_else(memory::for_producers)
}

/// `producer.id.expiration.ms`, which an operator can lower while the broker runs.
pub(crate) fn expiration_ms(node: &Node, image: &Image) -> i64 {
    let at_start = node.config.settings.broker_wide.producer_id_expiration_ms;
    setting(node, image, "producer.id.expiration.ms").unwrap_or(at_start)
}

pub(super) fn watch(replicas: &Replicas) {
    let (node, before) = (&replicas.node, *replicas.producer_state.lock());
    let now_ms = node.clock.monotonic_ms();
    if before.next_ms.is_some_and(|next_ms| now_ms < next_ms) {
        return;
    }
    let (all, bytes_max) = (replicas.partitions.all(), bytes_max(node));
    let mut usage = Usage::of(&all);
    if usage.bytes > bytes_max {
        all.iter().for_each(|it| it.expire_producers(node.clock.wall_ms()));
        usage = Usage::of(&all);
    }
    let share = (usage.bytes > bytes_max).then(|| bytes_max / usage.partitions);
    if share.is_some() || before.refusing_partitions > 0 {
        let share = share.unwrap_or(usize::MAX);
        let refusing: Vec<_> = all.iter().filter(|it| it.limit_producers(share)).collect();
        usage.refusing_partitions = refusing.len();
        match refusing.first() {
            Some(first) if before.refusing_partitions == 0 => tracing::warn!(
                "{} producer ids need more than {bytes_max} bytes: {} partitions, such as {}-{}, refuse new producers. Let applications reuse their producers, raise {BYTES_MAX}, or lower producer.id.expiration.ms",
                usage.ids,
                refusing.len(),
                first.topic,
                first.index
            ),
            Some(_) => {}
            None => tracing::info!("all partitions take new producers again"),
        }
    }
    let every_ms = EVERY_MS.min(node.config.settings.housekeeping.producers_interval_ms);
    usage.next_ms = Some(now_ms + every_ms + all.len() as i64 / 4);
    *replicas.producer_state.lock() = usage;
}

impl Usage {
    fn of(partitions: &[Arc<HostedPartition>]) -> Self {
        let mut usage = Self::default();
        for partition in partitions {
            let _retired = partition.with_log(|log, _| {
                usage.ids += log.producers().iter().len();
                usage.bytes += log.producers().size_bytes();
                usage.partitions += usize::from(!log.producers().is_empty());
            });
        }
        usage
    }
}

fn setting<T: std::str::FromStr>(node: &Node, image: &Image, name: &str) -> Option<T> {
    node.config_sources(image).broker(broker_key(name)?).value?.trim().parse().ok()
}

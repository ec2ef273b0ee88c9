//! Reports the memory of producer ids, and frees expired ones early above `producer.state.max.bytes`. The
//! housekeeping calls it. The partitions enforce the limit themselves ([`kalda_partitions::ProducerBudget`]).

use kalda_metadata::Image;
use kalda_metadata::config::broker_key;
use kalda_model::MonotonicMs;
use parking_lot::Mutex;

use crate::node::Node;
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
    next_ms: Option<MonotonicMs>,
}

pub(crate) fn bytes_max(node: &Node) -> usize {
    setting(node, &node.image(), BYTES_MAX).unwrap_or(node.config.settings.memory.for_producers())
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
    let budget = &replicas.producer_budget;
    budget.set_bytes_max(bytes_max);
    if budget.is_exceeded() {
        all.iter().for_each(|it| it.expire_producers(node.clock.wall_ms()));
    }
    let (mut usage, mut refusing) = (Usage::default(), Vec::new());
    for partition in &all {
        let _retired = partition.with_log(|log, _| {
            usage.ids += log.producers().iter().len();
            usage.bytes += log.producers().size_bytes();
            refusing.extend(budget.refuses(log.producers().size_bytes()).then_some(partition));
        });
    }
    usage.refusing_partitions = refusing.len();
    match (refusing.first(), before.refusing_partitions) {
        (Some(first), 0) => tracing::warn!(
            "{} producer ids need more than {bytes_max} bytes: {} partitions, such as {}-{}, refuse new producers. Let applications reuse their producers, raise {BYTES_MAX}, or lower producer.id.expiration.ms",
            usage.ids,
            refusing.len(),
            first.topic,
            first.index
        ),
        (None, 1..) => tracing::info!("all partitions take new producers again"),
        _ => {}
    }
    let every_ms = EVERY_MS.min(node.config.settings.housekeeping.producers_interval_ms);
    usage.next_ms = Some(now_ms + every_ms + all.len() as i64 / 4);
    *replicas.producer_state.lock() = usage;
}

fn setting<T: std::str::FromStr>(node: &Node, image: &Image, name: &str) -> Option<T> {
    node.config_sources(image).broker(broker_key(name)?).value?.trim().parse().ok()
}

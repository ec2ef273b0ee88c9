//! Measures the sizes and the traffic of this broker's partitions for the balancer.
//!
//! The report travels with a heartbeat, because controllers may have no way to connect to brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_controller::balance::{Key, Mode};
use kalda_partitions::hosted::Count;
use kalda_protocol::messages::broker_heartbeat::{LoadReport, PartitionLoad};
use tokio::time::sleep;

use crate::node::Node;
use crate::replicas::Replicas;

/// The event loop serves others after this many partitions.
const STEP: usize = 1000;

/// The produced and the consumed bytes of the partitions that have had any.
type Counted = BTreeMap<Key, [u64; 2]>;

/// Runs until the node stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let node = &replicas.node;
    let (mut counted, mut since_ms) = (Counted::new(), node.clock.monotonic_ms());
    loop {
        tokio::select! {
            biased;
            () = node.stopping() => return,
            () = sleep(node.config.settings.controller.load_interval) => {}
        }
        let (image, now_ms) = (node.image(), node.clock.monotonic_ms());
        if image.brokers.len() > 1 && node.controller_on(&image).balance_mode() != Mode::Off {
            let report = measure(node, &mut counted, (now_ms - since_ms).max(1)).await;
            *replicas.cluster.balancing.outgoing.lock() = Some(report);
            since_ms = now_ms;
        }
    }
}

async fn measure(node: &Node, counted: &mut Counted, elapsed_ms: i64) -> LoadReport {
    let (before, mut report) = (std::mem::take(counted), LoadReport::default());
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    for directory in node.directories.iter().filter(|it| !it.storage.is_offline()) {
        if let Ok(space) = directory.storage.space() {
            let usable = if directory.is_cordoned() { 0 } else { signed(space.usable) };
            report.total_bytes = report.total_bytes.saturating_add(signed(space.total));
            report.usable_bytes = report.usable_bytes.saturating_add(usable);
        }
        for (number, hosted) in directory.hosted().into_iter().enumerate() {
            if number % STEP == 0 {
                tokio::task::yield_now().await;
            }
            let Some(status) = hosted.status().filter(|it| it.size_bytes > 0) else { continue };
            let (key, traffic) = ((hosted.topic_id, hosted.index), hosted.traffic.values());
            let now = [Count::BytesIn, Count::BytesOut].map(|what| traffic[what as usize]);
            let then = before.get(&key).copied().unwrap_or_default();
            counted.extend((now != [0, 0]).then_some((key, now)));
            let rate = |at: usize| {
                signed(now[at].saturating_sub(then[at])).saturating_mul(1000) / elapsed_ms
            };
            let is_leader = status.isr_against_min.is_some();
            if is_leader || now != then {
                report.partitions.push(PartitionLoad {
                    topic_id: hosted.topic_id,
                    partition_index: hosted.index,
                    size_bytes: signed(status.size_bytes),
                    produced_rate: rate(0),
                    consumed_rate: rate(1),
                });
            }
        }
    }
    report
}

//! Measures the log directories for their forecasts. It takes the lock of each replica, so no event loop calls it.

use kalda_extensions::calls::forecast::Forecast;
use kalda_partitions::HostedPartition;

use super::growth::{Disk, Log};
use super::{Space, online, plan, spare_bytes};
use crate::node::Node;

impl Space {
    /// The forecast of each directory that works, and whose size is known.
    pub(crate) fn forecasts(&self, node: &Node) -> Vec<Forecast> {
        let mut growth = self.growth.lock();
        let forecasts = online(node).filter_map(|directory| {
            let plan = plan(node, directory).filter(|plan| plan.total > 0)?;
            let disk = Disk {
                used: plan.total.saturating_sub(plan.usable),
                spare: spare_bytes(node, directory),
                logs_max: node.dynamic().total_max.map(|limit| limit.of(plan.total)),
                logs: directory
                    .hosted()
                    .iter()
                    .filter_map(|hosted| measure(node, hosted))
                    .collect(),
            };
            let forecast =
                growth.entry(directory.id).or_default().look(&disk, node.clock.monotonic_ms().0);
            Some(Forecast { path: directory.shown_path().to_owned(), ..forecast })
        });
        forecasts.collect()
    }
}

fn measure(node: &Node, hosted: &HostedPartition) -> Option<Log> {
    let measured = hosted.with_log(|log, state| {
        let config = log.config();
        let (ms, bytes) = match config.tiering.filter(|tiering| tiering.is_copying) {
            Some(tiering) => (tiering.local_retention_ms, tiering.local_retention_bytes),
            None => (config.retention_ms, config.retention_bytes),
        };
        let limit = |value: i64| (config.cleanup_policy.delete && value >= 0).then_some(value);
        let first = log.segments().next().map_or(0, |first| first.base_offset.0);
        Log {
            topic: hosted.topic.clone(),
            key: (hosted.topic_id, hosted.index),
            size: log.size_bytes(),
            active_size: log.segments().last().map_or(0, |active| active.size),
            offsets: first..log.log_end_offset().0,
            is_in_sync: state.isr().contains(&node.id),
            is_compacted: config.cleanup_policy.compact,
            retention_ms: limit(ms).map(|ms| ms.max(config.retention_min_ms)),
            retention_bytes: limit(bytes),
            segment_ms: config.segment_ms,
            segment_bytes: config.segment_bytes,
        }
    });
    measured.ok()
}

//! The reports of the brokers, smoothed over time so that a burst moves nothing.

use std::collections::BTreeMap;

use kalda_model::{BrokerId, MonotonicMs};
use kalda_protocol::messages::broker_heartbeat::LoadReport;

use super::Key;
use super::layout::Load;

/// The weight of the newest interval in a rate.
const NEWEST: f64 = 0.1;
/// A report is valid for this many intervals.
const INTERVALS_VALID: i64 = 3;
/// Reports travel with heartbeats, which can be rarer than a short interval.
const VALID_MS_MIN: i64 = 10_000;

/// What the active controller knows about the load.
#[derive(Debug, Default)]
pub(super) struct Loads {
    reports: BTreeMap<BrokerId, (MonotonicMs, LoadReport)>,
    smoothed: BTreeMap<Key, Load>,
    samples: u32,
}

impl Loads {
    pub(super) fn on_report(&mut self, id: BrokerId, report: LoadReport, now_ms: MonotonicMs) {
        self.reports.insert(id, (now_ms, report));
    }

    /// Adds the newest reports to the averages. Called once in each interval.
    pub(super) fn sample(&mut self, interval_ms: i64, now_ms: MonotonicMs) {
        let valid_ms = (INTERVALS_VALID * interval_ms).max(VALID_MS_MIN);
        self.reports.retain(|_, (at_ms, _)| now_ms - *at_ms <= valid_ms);
        if self.reports.is_empty() {
            return;
        }
        self.samples = self.samples.saturating_add(1);
        let weight = NEWEST.max(1.0 / f64::from(self.samples));
        // A partition whose leader changes can be missing in all reports once, so its size fades too.
        self.smoothed.retain(|_, Load { bytes, rate_in, rate_out }| {
            [&mut *bytes, rate_in, rate_out].into_iter().for_each(|it| *it *= 1.0 - weight);
            *bytes >= 1.0
        });
        for reported in self.reports.values().flat_map(|(_, report)| &report.partitions) {
            let load =
                self.smoothed.entry((reported.topic_id, reported.partition_index)).or_default();
            load.bytes = reported.size_bytes.max(0) as f64;
            load.rate_in += weight * reported.produced_rate.max(0) as f64;
            load.rate_out += weight * reported.consumed_rate.max(0) as f64;
        }
    }

    pub(super) fn of_broker(&self, id: BrokerId) -> Option<&LoadReport> {
        self.reports.get(&id).map(|(_, report)| report)
    }

    pub(super) fn of(&self, partition: Key) -> Load {
        self.smoothed.get(&partition).copied().unwrap_or_default()
    }
}

//! What is wrong with the store, as failed jobs. `kalda jobs`, `doctor` and the alerts show them.

use std::collections::BTreeMap;

use kalda_extensions::jobs::{JobStatus, STORE, State};
use kalda_metadata::Image;
use kalda_model::MonotonicMs;
use kalda_tier::{METADATA_TOPIC, PartitionKey};
use parking_lot::Mutex;

use super::{Tier, TierError};

/// A failed read counts for this long, because a consumer may not try it again.
const READ_MS: i64 = 3_600_000;

/// The last failed read of each partition, with its time.
#[derive(Debug, Default)]
pub(super) struct FailedReads(Mutex<BTreeMap<PartitionKey, (TierError, MonotonicMs)>>);

impl Tier {
    /// Logs why records cannot be read, and remembers it.
    pub(super) fn on_read_failed(&self, key: PartitionKey, name: &str, error: &TierError) {
        let now_ms = self.node.clock.monotonic_ms();
        self.failed_reads.0.lock().insert(key, (error.clone(), now_ms));
        self.on_damage(&format!("{name}-{}: {error}", key.1));
    }

    /// The store has sent records of this partition. That says nothing about an object that was missing or damaged.
    pub(super) fn on_read(&self, key: PartitionKey) {
        let mut failed = self.failed_reads.0.lock();
        if matches!(failed.get(&key), Some((TierError::Unavailable(_), _))) {
            failed.remove(&key);
        }
    }

    /// Whether the store and the metadata can be used.
    pub(crate) fn is_up(&self) -> bool {
        self.failed_jobs(&self.node.image()).is_empty()
    }

    /// One job for each kind of failure, with its first partition.
    pub(crate) fn failed_jobs(&self, image: &Image) -> Vec<JobStatus> {
        let now_ms = self.node.clock.monotonic_ms();
        let mut reads = self.failed_reads.0.lock();
        reads.retain(|key, (_, at)| now_ms - *at < READ_MS && image.topics.by_id(key.0).is_some());
        let failed_reads = reads
            .iter()
            .map(|(key, (error, _))| (*key, format!("a read has failed: {error}")))
            .collect();
        drop(reads);
        let job = |id: &str, detail| JobStatus {
            id: id.to_owned(),
            ..JobStatus::new(STORE, State::Failed, detail)
        };
        let of_partitions = |id, all: Vec<(PartitionKey, String)>| {
            let ((topic, index), why) = all.first()?;
            let more =
                if all.len() > 1 { format!(" and {} more", all.len() - 1) } else { String::new() };
            let topic = image.topics.by_id(*topic).map(|it| it.name.to_string());
            Some(JobStatus { topic, ..job(id, format!("partition {index}{more}: {why}")) })
        };
        let down = self
            .store
            .why_down()
            .map(|why| format!("broker {} cannot use {}: {why}", self.node.id, self.place()));
        let found = [
            self.ownership.refusal().map(|why| job("owner", why)),
            down.map(|why| job("connection", why)),
            (!self.catalogs.are_readable()).then(|| {
                job(
                    "metadata",
                    format!(
                        "broker {} cannot read {METADATA_TOPIC}; its log says why. If the only replica of a partition is damaged, stop its broker, move that directory away, start the broker, and run `kalda store repair`",
                        self.node.id
                    ),
                )
            }),
            of_partitions("reads", failed_reads),
            of_partitions("gap", self.ledger.gaps()),
            of_partitions("deletions", self.ledger.failed_removals()),
            self.ledger.recovery_error().map(|why| job("recovery", why)),
            self.diskless
                .sweep_problem()
                .map(|(topic, why)| JobStatus { topic, ..job("diskless", why) }),
        ];
        found.into_iter().flatten().collect()
    }
}

//! The typed settings that can change while the broker runs. The node reads them again after each change.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_metadata::config::{Capacity, InvalidConfig};

use super::Reader;

/// The number of threads that open the logs of one directory. They mostly wait for the disk, so it
/// does not depend on the cores.
const OPENING_THREADS: usize = 8;
/// Prevents a busy loop with `log.cleaner.backoff.ms=0`.
const CLEANER_BACKOFF_MIN: Duration = Duration::from_millis(10);
const CLEANER_THREADS_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct DynamicSettings {
    pub(crate) cleaner: CleanerSettings,
    /// `num.replica.fetchers`; `None` if it is not set, so that the number grows with the cores.
    pub(crate) fetchers_per_leader: Option<i64>,
    /// `num.recovery.threads.per.data.dir`, or [`OPENING_THREADS`].
    pub(crate) opening_threads: usize,
    /// `transaction.partition.verification.enable`.
    pub(crate) verifies_transactions: bool,
    /// `max.connection.creation.rate`.
    pub(crate) connection_rate_max: usize,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub(crate) creates_dead_letter_topics: bool,
    /// `log.dir.free.bytes.min`.
    pub(crate) free_min: Option<Capacity>,
    /// `log.retention.total.bytes`.
    pub(crate) total_max: Option<Capacity>,
    /// `log.scrub.bytes.per.second`.
    pub(crate) scrub_rate: usize,
    /// `log.scrub.interval.ms`.
    pub(crate) scrub_interval_ms: i64,
    pub(crate) remote: RemoteSettings,
}

/// The settings for records in the tier.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct RemoteSettings {
    /// `remote.fetch.max.wait.ms`.
    pub(crate) fetch_wait: Duration,
    /// `remote.list.offsets.request.timeout.ms`.
    pub(crate) lookup_timeout: Duration,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub(crate) copy_rate_max: i64,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub(crate) fetch_rate_max: i64,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub(crate) follower_skips_tier: bool,
}

/// The settings of the log cleaner.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct CleanerSettings {
    /// `log.cleaner.threads`, or 0 without `log.cleaner.enable`.
    pub(crate) threads: usize,
    /// `log.cleaner.backoff.ms`.
    pub(crate) backoff: Duration,
    /// One thread's share of `log.cleaner.dedupe.buffer.size`.
    pub(crate) map_bytes: usize,
    /// One thread's share of `log.cleaner.io.max.bytes.per.second`.
    pub(crate) bytes_rate_max: f64,
    /// `log.cleaner.hold.max.ms`.
    pub(crate) hold_ms_max: i64,
}

impl DynamicSettings {
    /// # Errors
    /// A value is out of range.
    pub(crate) fn read(values: &BTreeMap<String, String>) -> Result<Self, InvalidConfig> {
        let from = Reader { values };
        let threads = from.number::<usize>("log.cleaner.threads")?.min(CLEANER_THREADS_MAX);
        let shares = threads.max(1);
        Ok(Self {
            cleaner: CleanerSettings {
                threads: if from.flag("log.cleaner.enable") { threads } else { 0 },
                backoff: from.ms("log.cleaner.backoff.ms")?.max(CLEANER_BACKOFF_MIN),
                hold_ms_max: from.number("log.cleaner.hold.max.ms")?,
                map_bytes: from.number::<usize>("log.cleaner.dedupe.buffer.size")? / shares,
                bytes_rate_max: from.parsed::<f64>("log.cleaner.io.max.bytes.per.second")?
                    / shares as f64,
            },
            fetchers_per_leader: from.number_if_given("num.replica.fetchers")?,
            opening_threads: from
                .number_if_given("num.recovery.threads.per.data.dir")?
                .unwrap_or(OPENING_THREADS),
            verifies_transactions: from.flag("transaction.partition.verification.enable"),
            connection_rate_max: from.number("max.connection.creation.rate")?,
            creates_dead_letter_topics: from
                .flag("errors.deadletterqueue.auto.create.topics.enable"),
            free_min: from.text("log.dir.free.bytes.min").and_then(Capacity::parse),
            total_max: from.text("log.retention.total.bytes").and_then(Capacity::parse),
            scrub_rate: from.number("log.scrub.bytes.per.second")?,
            scrub_interval_ms: from.number("log.scrub.interval.ms")?,
            remote: RemoteSettings {
                fetch_wait: from.ms("remote.fetch.max.wait.ms")?,
                lookup_timeout: from.ms("remote.list.offsets.request.timeout.ms")?,
                copy_rate_max: from.number("remote.log.manager.copy.max.bytes.per.second")?,
                fetch_rate_max: from.number("remote.log.manager.fetch.max.bytes.per.second")?,
                follower_skips_tier: from.flag("follower.fetch.last.tiered.offset.enable"),
            },
        })
    }
}

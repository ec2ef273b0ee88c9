//! What runs for each tiered partition, and the numbers that operators see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_metadata::Image;
use kalda_model::{Offset, TopicId};
use kalda_net::task::spawn_local;
use kalda_tier::{PartitionKey, Segment};
use parking_lot::Mutex;

use super::{Tier, TierError};

/// A task of which only one may run at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Job {
    Probe,
    /// Looks at the partitions that this partition of `__remote_log_metadata` describes.
    Survey(i32),
    Copy(PartitionKey),
    Removal(PartitionKey),
    Follow(PartitionKey),
    /// Counts placeholders.
    Tally,
    /// Replaces placeholders by their batches.
    Convert,
    /// Writes the descriptions of topics.
    Describe,
    /// Finds the records with which new replicas begin.
    Recover,
    /// A command of `kalda store`.
    Task(u32),
}

/// The state of the work. Each lock is held alone.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    running: Mutex<BTreeSet<Job>>,
    /// The error of each job whose last run has failed.
    failed: Mutex<BTreeMap<Job, TierError>>,
    /// Uploads that have failed. The next try keeps their id, so an outage adds no records.
    pub(super) attempts: Mutex<BTreeMap<PartitionKey, Segment>>,
    /// The partitions that this broker has led when their topic was deleted.
    pub(super) deleted: Mutex<BTreeSet<PartitionKey>>,
    pub(super) usage: Mutex<BTreeMap<PartitionKey, Usage>>,
    counts: Mutex<BTreeMap<TopicId, Counts>>,
}

/// A tiered partition on this broker, at its last survey.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) is_leader: bool,
    /// The size of the log in the tier, before compression.
    pub(crate) bytes: u64,
    /// The segments in the catalog, in any state.
    pub(crate) segments: u64,
    /// The sealed segments that wait for their copy.
    pub(crate) copy_lag_bytes: u64,
    pub(crate) copy_lag_segments: u64,
    /// The segments that wait for their deletion.
    pub(crate) delete_lag_bytes: u64,
    pub(crate) delete_lag_segments: u64,
    /// The size of the whole log against `retention.bytes`; 0 without a limit.
    pub(crate) retention_percent: u64,
    /// The size of the local log against `local.retention.bytes`; 0 without a limit.
    pub(crate) local_retention_percent: u64,
    /// On the leader: the first offsets that neither a listed segment nor the disk has.
    pub(super) gap: Option<(Offset, Offset)>,
    /// On the leader: the end of its log, and the later one of the listed segments.
    pub(super) lost: Option<(Offset, Offset)>,
}

/// The requests for a topic since the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) copies: u64,
    pub(crate) copy_errors: u64,
    pub(crate) copied_bytes: u64,
    pub(crate) fetches: u64,
    pub(crate) fetch_errors: u64,
    pub(crate) fetched_bytes: u64,
    pub(crate) deletes: u64,
    pub(crate) delete_errors: u64,
    /// Followers that have taken their state from the tier.
    pub(crate) continuations: u64,
    pub(crate) continuation_errors: u64,
}

impl Ledger {
    /// The tiered partitions on this broker.
    pub(crate) fn usages(&self) -> BTreeMap<PartitionKey, Usage> {
        self.usage.lock().clone()
    }

    pub(crate) fn usage(&self, key: PartitionKey) -> Option<Usage> {
        self.usage.lock().get(&key).copied()
    }

    pub(crate) fn counts(&self, topic: TopicId) -> Counts {
        self.counts.lock().get(&topic).copied().unwrap_or_default()
    }

    /// The number of partitions whose last copy has failed.
    pub(crate) fn failed_copies(&self) -> usize {
        self.failed.lock().keys().filter(|job| matches!(job, Job::Copy(_))).count()
    }

    /// Why the last copy of a partition has failed.
    pub(crate) fn copy_error(&self, key: PartitionKey) -> Option<String> {
        self.failed.lock().get(&Job::Copy(key)).map(ToString::to_string)
    }

    /// The led partitions that lack tiered segments or records, each with the way out.
    pub(super) fn gaps(&self) -> Vec<(PartitionKey, String)> {
        self.usage
            .lock()
            .iter()
            .filter_map(|(key, it)| {
                Some((*key, it.gap.map(explain_gap).or(it.lost.map(explain_loss))?))
            })
            .collect()
    }

    /// The partitions whose last deletion has failed, and why.
    pub(super) fn failed_removals(&self) -> Vec<(PartitionKey, String)> {
        let of = |(job, error): (&Job, &TierError)| match job {
            Job::Removal(key) => Some((*key, format!("a deletion has failed: {error}"))),
            _ => None,
        };
        self.failed.lock().iter().filter_map(of).collect()
    }

    /// Why replicas cannot find their records.
    pub(super) fn recovery_error(&self) -> Option<String> {
        self.failed.lock().get(&Job::Recover).map(ToString::to_string)
    }

    /// Forgets the failed deletions of topics that are gone, if another broker has done them or has the duty.
    pub(super) fn keep_removals(&self, image: &Image, is_open: impl Fn(PartitionKey) -> bool) {
        let failed = self.failed_removals().into_iter().map(|(key, _)| key);
        let done = failed.filter(|key| image.topics.by_id(key.0).is_none() && !is_open(*key));
        done.for_each(|key| self.forget_error(Job::Removal(key)));
    }

    pub(super) fn count(&self, topic: TopicId, change: impl FnOnce(&mut Counts)) {
        change(self.counts.lock().entry(topic).or_default());
    }

    /// A job has made progress, or has nothing to do.
    pub(super) fn forget_error(&self, job: Job) {
        self.failed.lock().remove(&job);
    }

    /// Forgets the partitions that are not tiered on this broker any more.
    pub(super) fn keep_only(&self, tiered: &BTreeSet<PartitionKey>, image: &Image) {
        self.usage.lock().retain(|key, _| tiered.contains(key));
        self.attempts.lock().retain(|key, _| tiered.contains(key));
        self.failed.lock().retain(|job, _| match job {
            Job::Copy(key) | Job::Follow(key) => tiered.contains(key),
            Job::Removal(key) => tiered.contains(key) || image.topics.by_id(key.0).is_none(),
            Job::Probe
            | Job::Survey(_)
            | Job::Tally
            | Job::Convert
            | Job::Describe
            | Job::Recover
            | Job::Task(_) => true,
        });
        let has = |topic| tiered.range((topic, 0)..=(topic, i32::MAX)).next().is_some();
        self.counts.lock().retain(|topic, _| has(*topic));
    }
}

pub(super) fn explain_loss((end, tiered_end): (Offset, Offset)) -> String {
    format!(
        "the log ends at offset {end}, but the store has records up to {tiered_end}, so the log has lost them. If its directory is missing, stop the producers and put it back"
    )
}

pub(super) fn explain_gap((start, end): (Offset, Offset)) -> String {
    format!(
        "__remote_log_metadata lists no segment for the offsets {start} to {}. `kalda store repair` lists them again from the store",
        end.0 - 1
    )
}

impl Tier {
    /// Runs `work` as a task, unless the job is running. `what` completes "… has failed" in the warning,
    /// which is logged once for a series of failures. A panic stops the broker.
    pub(super) fn spawn<F: Future<Output = Result<(), TierError>> + 'static>(
        self: &Arc<Self>,
        job: Job,
        what: impl FnOnce() -> String,
        work: impl FnOnce(Arc<Self>) -> F,
    ) {
        if !self.ledger.running.lock().insert(job) {
            return;
        }
        let (tier, what) = (Arc::clone(self), what());
        let running = spawn_local(work(Arc::clone(self)));
        spawn_local(async move {
            let outcome = running.await;
            // A command that waits would start a failed job again at once.
            let has_advanced = matches!(outcome, Ok(Ok(())));
            match outcome {
                Ok(Ok(()) | Err(TierError::Replica(_))) => tier.ledger.forget_error(job),
                Ok(Err(error)) => {
                    // The store has its own warning, which is enough for all partitions.
                    let is_known = !tier.store.is_up() || tier.ownership.refusal().is_some();
                    if tier.ledger.failed.lock().insert(job, error.clone()).is_none() && !is_known {
                        tracing::warn!("{what} has failed, and is tried again: {error}");
                    }
                }
                Err(ended) if ended.is_panic() => {
                    tier.node.stop.ask(Some(format!("{what} failed; see the log lines above")));
                }
                Err(_) => {}
            }
            tier.ledger.running.lock().remove(&job);
            if has_advanced {
                tier.node.announce();
            }
        });
    }
}

//! A broker whose metadata lags may not know that a topic is no longer compacted, or that a copier holds it. So the cleaner
//! first takes the ends of the logs, and then waits until the broker has all metadata from before that moment.

use std::sync::Arc;

use kalda_model::{MonotonicMs, Offset};
use kalda_partitions::{Claim, HostedPartition};

use crate::cluster::quorum::Question;
use crate::replicas::Replicas;

/// After this time without current metadata, the cleaner turns to the disks that lack room.
const PATIENCE_MS: i64 = 10_000;

/// A compacted partition, and its high watermark when the round began.
pub(super) struct Candidate {
    pub(super) partition: Arc<HostedPartition>,
    pub(super) end: Offset,
}

pub(super) struct Round {
    candidates: Vec<Candidate>,
    question: Question,
    /// The end of the metadata that the broker must have.
    needed: Option<Offset>,
    until_ms: MonotonicMs,
}

impl Round {
    pub(super) fn begin(replicas: &Replicas) -> Self {
        let candidate = |partition: Arc<HostedPartition>| {
            let end = partition.with_state(|log, replica| {
                log.config().cleanup_policy.compact.then(|| replica.high_watermark())
            })??;
            Some(Candidate { partition, end })
        };
        let candidates = replicas.partitions.all().into_iter().filter_map(candidate).collect();
        Self {
            candidates,
            question: replicas.cluster.committed_end.ask(),
            needed: None,
            until_ms: replicas.node.clock.monotonic_ms() + PATIENCE_MS,
        }
    }

    /// What may be compacted. After `None`, the caller asks again.
    pub(super) fn poll(&mut self, replicas: &Replicas) -> Option<Vec<Candidate>> {
        self.needed = self.needed.or(replicas.cluster.committed_end.answer(self.question));
        let is_current = self.needed.is_some_and(|end| replicas.node.published_end() >= end);
        if !is_current && !self.candidates.is_empty() {
            if replicas.node.clock.monotonic_ms() < self.until_ms {
                return None;
            }
            replicas.cleaner.on_paused(true);
            // The metadata may lag just because this disk is full.
            self.candidates.retain(|it| !it.partition.directory().room().allows(Claim::Producer));
        }
        if is_current {
            replicas.cleaner.on_paused(false);
        }
        Some(std::mem::take(&mut self.candidates))
    }
}

//! Finds intact copies of damaged batches and missing segments, on any replica or in the tier, and writes them into the log.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, Offset};
use kalda_partitions::HostedPartition;
use kalda_storage::{DamagedBytes, Patch, Refill};

use super::Replicas;
use super::damage::THREAD;
use super::other_replica::OtherReplica;

/// Where a copy may be.
#[derive(Clone, Copy)]
enum Source {
    Replica(BrokerId),
    Tier,
}

struct Search<'a> {
    replicas: &'a Replicas,
    hosted: &'a Arc<HostedPartition>,
    sources: Vec<Source>,
}

/// Repairs each damaged part for which there is a copy that fits. Returns the gaps of which a source that could not be
/// asked may have one.
pub(super) async fn patch_all(
    replicas: &Replicas,
    hosted: &Arc<HostedPartition>,
) -> Vec<Range<Offset>> {
    let Some(known) = replicas.registration_of(hosted) else { return Vec::new() };
    let image = replicas.node.image();
    let runs = |id: &BrokerId| image.brokers.get(id).is_some_and(|it| !it.fenced);
    let others = known.replicas.iter().copied().filter(|id| *id != replicas.node.id && runs(id));
    let tier = hosted.is_tiered().then_some(Source::Tier);
    let mut search =
        Search { replicas, hosted, sources: others.map(Source::Replica).chain(tier).collect() };
    let mut unasked = Vec::new();
    for part in hosted.damaged_parts().await {
        if search.plan_refill(&part).await.is_some() {
            if search.refill(&part).await.is_none()
                && (!known.replicas.iter().all(runs) || search.may_be_in_tier(&part).await)
            {
                unasked.push(part);
            }
        // Finding the bytes reads much of a segment, which is not worth repeating without a copy.
        } else if search.any_source(part.end.plus(-1), |_| true).await {
            search.patch(part).await;
        }
    }
    search.restore_producers().await;
    unasked
}

impl Search<'_> {
    async fn plan_refill(&self, gap: &Range<Offset>) -> Option<Refill> {
        self.hosted.with_state_async(|log, _| log.plan_refill(gap.start)).await?
    }

    /// Each source is asked for the whole segment, because they may be compacted differently.
    async fn refill(&self, gap: &Range<Offset>) -> Option<()> {
        let node = &self.replicas.node;
        for source in &self.sources {
            let (mut copy, mut has_grown) = (self.plan_refill(gap).await?, true);
            while let Some(from) = copy.next_wanted().filter(|_| has_grown)
                && let Some(batches) = self.read(*source, from).await
            {
                let hosted = Arc::clone(self.hosted);
                let extend = move || {
                    let grown = copy.extend(&batches);
                    grown
                        .map(|grown| (copy, grown))
                        .map_err(|error| hosted.on_storage_error(&error))
                };
                (copy, has_grown) = node.on_disk(THREAD, extend).await.ok()?;
            }
            let hosted = Arc::clone(self.hosted);
            if node.on_disk(THREAD, move || hosted.refill(copy)).await.ok()?.is_some() {
                tracing::warn!(
                    "{}-{}: restored offsets {} to {} from an intact copy",
                    self.hosted.topic,
                    self.hosted.index,
                    gap.start,
                    gap.end.plus(-1)
                );
                return Some(());
            }
        }
        None
    }

    async fn may_be_in_tier(&self, gap: &Range<Offset>) -> bool {
        match self.replicas.tier.as_ref().filter(|_| self.hosted.is_tiered()) {
            Some(tier) => tier.may_have(self.hosted, gap).await,
            None => false,
        }
    }

    async fn restore_producers(&self) -> Option<()> {
        let at = self.hosted.with_state_async(|log, _| log.lacks_producers_at()).await??;
        let producers = self.replicas.tier.as_ref()?.producers_at(self.hosted, at).await?;
        let hosted = Arc::clone(self.hosted);
        let restore = move || hosted.restore_producers(at, producers);
        self.replicas.node.on_disk(THREAD, restore).await.ok()?.then(|| {
            let (topic, index) = (&self.hosted.topic, self.hosted.index);
            tracing::warn!(
                "{topic}-{index}: restored its transaction indexes from the object store"
            );
        })
    }

    async fn patch(&mut self, part: Range<Offset>) -> Option<()> {
        let (node, own, wanted) = (&self.replicas.node, Arc::clone(self.hosted), part.clone());
        let damaged = node.aside(THREAD, move || own.locate_damage(&wanted)).await.ok()??;
        let patch = self.collect(&damaged).await?;
        let (own, offsets) = (Arc::clone(self.hosted), damaged.offsets.clone());
        let written = node.on_disk(THREAD, move || own.patch(&part, &damaged, &patch)).await;
        let Ok(Some(kept)) = written else { return None };
        tracing::warn!(
            "{}-{}: repaired offsets {} to {} with an intact copy. The damaged bytes are kept in {}",
            self.hosted.topic,
            self.hosted.index,
            offsets.start,
            offsets.end.plus(-1),
            kept.display()
        );
        Some(())
    }

    /// Each batch may come from another source. Each source is the first choice once, because they may be
    /// compacted differently.
    async fn collect(&mut self, damaged: &DamagedBytes) -> Option<Patch> {
        for _ in 0..self.sources.len() {
            let mut patch = Patch::default();
            while let Some(from) = damaged.next_wanted(&patch)
                && self.any_source(from, |batches| damaged.extend(&mut patch, batches)).await
            {
            }
            if damaged.fits(&patch) {
                return Some(patch);
            }
            self.sources.rotate_left(1);
        }
        None
    }

    /// Whether a source has batches at `from` that `takes` accepts.
    async fn any_source(&self, from: Offset, mut takes: impl FnMut(&[u8]) -> bool) -> bool {
        for source in &self.sources {
            if self.read(*source, from).await.is_some_and(|batches| takes(&batches)) {
                return true;
            }
        }
        false
    }

    async fn read(&self, source: Source, from: Offset) -> Option<Bytes> {
        let (cluster, hosted) = (&*self.replicas.cluster, self.hosted);
        match source {
            Source::Tier => self.replicas.tier.as_ref()?.stored_batches(hosted, from).await,
            Source::Replica(broker) => {
                let other =
                    OtherReplica { cluster, hosted, broker, leader_epoch: LeaderEpoch::UNKNOWN };
                Some(other.read(from).await.ok()??.batches)
            }
        }
    }
}

//! Finds intact copies of damaged batches, on any replica or in the tier, and writes them into the log.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, Offset};
use kalda_partitions::HostedPartition;
use kalda_storage::{DamagedBytes, Patch};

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

/// Repairs each damaged part for which there is a copy that fits.
pub(super) async fn patch_all(replicas: &Replicas, hosted: &Arc<HostedPartition>) {
    let Some(known) = replicas.registration_of(hosted) else { return };
    let image = replicas.node.image();
    let runs = |id: &BrokerId| image.brokers.get(id).is_some_and(|it| !it.fenced);
    let others = known.replicas.iter().copied().filter(|id| *id != replicas.node.id && runs(id));
    let tier = hosted.is_tiered().then_some(Source::Tier);
    let mut search =
        Search { replicas, hosted, sources: others.map(Source::Replica).chain(tier).collect() };
    for part in hosted.damaged_parts().await {
        // Finding the bytes reads much of a segment, which is not worth repeating without a copy.
        if search.any_source(part.end.plus(-1), |_| true).await {
            search.patch(part).await;
        }
    }
}

impl Search<'_> {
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

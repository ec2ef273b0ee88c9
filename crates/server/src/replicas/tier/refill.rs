//! What the tier knows about the files that a local log has lost.

use std::ops::Range;
use std::sync::Arc;

use kalda_model::Offset;
use kalda_partitions::HostedPartition;
use kalda_storage::{Producers, replay_batches};
use kalda_tier::Lineage;

use super::follow::state_after;
use super::{Tier, key_of, name_of};

impl Tier {
    /// False only if the current list of tiered segments lacks some of these offsets.
    pub(crate) async fn may_have(&self, hosted: &HostedPartition, offsets: &Range<Offset>) -> bool {
        let key = key_of(hosted);
        let Ok(metadata) = self.try_current_catalog(self.catalog_index(key)).await else {
            return true;
        };
        metadata.catalog.lock().of(key).lacks(offsets.clone()).is_empty()
    }

    /// The producers at `offset`, from the last tiered snapshot before it and the batches in between.
    pub(crate) async fn producers_at(
        self: &Arc<Self>,
        hosted: &Arc<HostedPartition>,
        offset: Offset,
    ) -> Option<Producers> {
        let key = key_of(hosted);
        let metadata = self.try_current_catalog(self.catalog_index(key)).await.ok()?;
        let (log_start, segment) = {
            let catalog = metadata.catalog.lock();
            let found = hosted.try_state(|log, _| {
                let pieces = catalog.of(key).pieces(Lineage::of(log));
                let whole = pieces.filter(|piece| piece.offsets.end == piece.segment.end);
                let last = whole.take_while(|piece| piece.segment.end <= offset).last();
                (log.log_start_offset(), last.map(|piece| piece.segment.clone()))
            });
            found.ok()??
        };
        let (mut next, mut producers) = (log_start, Producers::default());
        if let Some(segment) = segment {
            let state = state_after(self, &name_of(hosted), &segment, log_start).await.ok()?;
            (next, producers) = (state.end, state.producers);
        }
        // Another leader may have rolled its segments at other offsets.
        while next < offset {
            let batches = self.stored_batches(hosted, next).await?;
            next = replay_batches(&mut producers, &batches, offset).filter(|end| *end > next)?;
        }
        Some(producers)
    }
}

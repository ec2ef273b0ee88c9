//! Which batches of a fetch a `read_committed` reader keeps.

use std::collections::BTreeSet;

use crate::{BatchView, ControlType};

/// Follows the aborted transactions through the batches of one fetch response.
#[derive(Clone, Debug, Default)]
pub struct CommittedFilter {
    /// The first offset and the producer of each aborted transaction that begins after the last batch.
    ahead: BTreeSet<(i64, i64)>,
    /// The producers whose records are skipped until their abort marker.
    aborting: BTreeSet<i64>,
}

impl CommittedFilter {
    /// Takes the first offset and the producer id of each aborted transaction in the response.
    pub fn new(aborted: impl IntoIterator<Item = (i64, i64)>) -> Self {
        Self { ahead: aborted.into_iter().collect(), aborting: BTreeSet::new() }
    }

    /// Whether the batch is neither a marker nor aborted. Pass every batch, in their order.
    pub fn keeps(&mut self, batch: &BatchView<'_>) -> bool {
        while self.ahead.first().is_some_and(|(first, _)| *first <= batch.last_offset().0) {
            self.aborting.extend(self.ahead.pop_first().map(|(_, producer)| producer));
        }
        let producer = batch.producer_id().0;
        if batch.is_control() {
            let key = batch.records().next().and_then(|first| first.ok()?.key);
            if key.and_then(ControlType::from_key) == Some(ControlType::Abort) {
                self.aborting.remove(&producer);
            }
            return false;
        }
        !(batch.is_transactional() && self.aborting.contains(&producer))
    }
}

//! The lost records that wait for an operator.

use kalda_metrics::{Labels, Page};

use super::families::{LOSS_TIME, LOSSES};
use crate::replicas::{Replicas, losses};

/// A damaged journal concerns every partition of its log directory.
const NAMED_MAX: usize = 100;

pub(super) fn write(replicas: &Replicas, page: &mut Page) {
    let all = losses::finals(replicas);
    page.single(&LOSSES, all.len());
    page.family(&LOSS_TIME);
    for loss in all.iter().take(NAMED_MAX) {
        let (partition, offsets) = (loss.partition.to_string(), loss.offsets());
        let labels = [("topic", &*loss.topic), ("partition", &*partition), ("offsets", &*offsets)];
        page.value(&Labels::new(labels), loss.time_ms / 1000);
    }
}

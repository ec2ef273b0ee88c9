//! Compares the end of each saved partition with the leader's log.
//!
//! A snapshot of a running broker can lack records and no metadata. The cluster then repeats offsets and leader
//! epochs, so only the batch itself tells.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{TopicPartition, Uuid};
use kalda_records::BatchView;
use tokio::task::JoinSet;

use crate::batches::{FetchLimits, Position};
use crate::leaders::{Leaders, Offsets};
use crate::manifest::Manifest;

const REQUESTS_MAX: usize = 16;
/// How long a leader may take to find the batch, for example in an object store.
const WAIT: Duration = Duration::from_secs(1);

/// Whether a partition that cannot be compared has diverged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    IsIgnored,
    Counts,
}

/// The last saved batch of a partition.
struct Last {
    name: TopicPartition,
    topic_id: Uuid,
    end: i64,
    epoch: Option<i32>,
    crc: Option<u32>,
}

/// The partitions whose logs no longer have the records that are `saved`.
pub(super) async fn diverged(
    leaders: &Arc<Leaders>,
    saved: &Manifest,
    (topics, ends): (&[TopicDescription], &Offsets),
    doubt: Doubt,
) -> BTreeSet<TopicPartition> {
    let (saved, mut diverged, mut lasts) = (saved.by_id(), BTreeSet::new(), Vec::new());
    for topic in topics {
        let id = topic.id.to_string();
        let Some(old) = saved.get(&(&*id, &*topic.name)).copied() else { continue };
        for (index, partition) in (0..).zip(&old.partitions) {
            let name = TopicPartition::new(topic.name.as_str(), index);
            if ends.get(&name).is_some_and(|end| *end < partition.end) {
                diverged.insert(name);
            } else if let Some(piece) = partition.pieces.last() {
                let (epoch, crc) = (partition.last_epoch, partition.last_crc);
                let (topic_id, end) = (topic.id, piece.end);
                lasts.push(Last { name, topic_id, end, epoch, crc });
            }
        }
    }
    let (mut waiting, mut running) = (lasts.into_iter(), JoinSet::new());
    loop {
        for last in waiting.by_ref().take(REQUESTS_MAX - running.len()) {
            let leaders = Arc::clone(leaders);
            running.spawn(async move { (last.is_in_log(&leaders).await, last.name) });
        }
        let Some(compared) = running.join_next().await else { return diverged };
        let (is_in_log, name) = compared.expect("a comparison does not panic");
        if !is_in_log.unwrap_or(doubt == Doubt::IsIgnored) {
            diverged.insert(name);
        }
    }
}

/// The partitions whose logs begin later than what is `saved`.
pub(super) fn shortened(
    saved: &Manifest,
    topics: &[TopicDescription],
    starts: &Offsets,
) -> Vec<TopicPartition> {
    let (saved, mut shortened) = (saved.by_id(), Vec::new());
    for topic in topics {
        let id = topic.id.to_string();
        let Some(old) = saved.get(&(&*id, &*topic.name)).copied() else { continue };
        for (index, partition) in (0..).zip(&old.partitions) {
            let name = TopicPartition::new(topic.name.as_str(), index);
            if starts.get(&name).is_some_and(|start| *start > partition.start) {
                shortened.push(name);
            }
        }
    }
    shortened
}

/// Whether a batch has a record for each of its offsets. Compaction and erasures remove some.
pub(crate) fn is_dense(batch: &BatchView<'_>) -> bool {
    i64::from(batch.count()) == i64::from(batch.last_offset_delta()) + 1
}

/// The checksum of a batch that is as it was appended.
pub(super) fn original_crc(batch: &BatchView<'_>) -> Option<u32> {
    (is_dense(batch) && batch.delete_horizon_ms().is_none()).then(|| batch.crc())
}

impl Last {
    /// `None` if the leader does not send the batch, or has changed it.
    async fn is_in_log(&self, leaders: &Leaders) -> Option<bool> {
        let (name, topic_id) = (self.name.clone(), self.topic_id);
        let at = Position { name, topic_id, offset: self.end - 1, last_epoch: None, bytes_max: 1 };
        let records = leaders.fetch(at, FetchLimits::uncommitted(WAIT, 1)).await.ok()?.records?;
        let batch = BatchView::new(&records).ok().filter(|it| it.base_offset().0 < self.end)?;
        let crc = original_crc(&batch)?;
        if batch.next_offset().0 != self.end
            || self.epoch.is_some_and(|it| it != batch.leader_epoch().0)
        {
            return Some(false);
        }
        self.crc.map(|saved| saved == crc)
    }
}

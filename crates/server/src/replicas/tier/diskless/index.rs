//! Leaders keep an index of each diskless log in the store, and a recovery reads it. No producer waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_bucket::Object;
use kalda_metadata::DISKLESS_ENABLE;
use kalda_model::{LeaderEpoch, Offset, TopicId};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_records::BatchIter;
use kalda_storage::{Log, ReadOptions};
use kalda_tier::diskless::{Index, IndexPart, PartName};
use kalda_tier::{Access, PartitionKey};
use tokio::time::Instant;

use super::Conversions;
use crate::node::in_order::in_order;
use crate::replicas::Replicas;
use crate::replicas::tier::store::Pages;
use crate::replicas::tier::{Tier, TierError, key_of, recovery_of};

const PAUSE: Duration = Duration::from_secs(1);
/// So the indexes cost no more requests than the uploads do at the default interval.
const PARTITIONS_PER_PAUSE: usize = 5;
const READ_BYTES: usize = 1 << 20;
/// A new generation begins after this many parts, and one more for each [`BYTES_PER_PART`] that it has to read.
const PARTS_MIN: u64 = 256;
const BYTES_PER_PART: u64 = 64 << 10;
/// The number of parts that are read or deleted at a time.
const REQUESTS: usize = 32;

/// What the leader of one epoch knows about the index of a partition.
struct Led {
    hosted: Arc<HostedPartition>,
    epoch: LeaderEpoch,
    tenure: String,
    tried: Option<Instant>,
    has_failed: bool,
    /// `None` until the store has told it.
    next: Option<Next>,
}

/// The part to write next.
struct Next {
    name: PartName,
    part: IndexPart,
    /// The generation is complete at this offset.
    goal: Offset,
}

/// Runs until it is dropped.
pub(super) async fn run(replicas: &Replicas, tier: &Arc<Tier>) {
    let (mut all, mut published) = (BTreeMap::new(), tier.node.subscribe());
    let is_used = || tier.node.image().topics_with(DISKLESS_ENABLE).next().is_some();
    loop {
        if all.is_empty() {
            published.wait_for(|_| is_used()).await;
        }
        tokio::time::sleep(PAUSE.min(tier.settings.interval)).await;
        all = led(replicas, tier, all);
        let mut due = Vec::from_iter(all.values_mut().filter(|it| it.is_due(tier)));
        due.sort_by_key(|it| it.tried);
        for led in due.into_iter().take(PARTITIONS_PER_PAUSE) {
            let error =
                led.write(tier).await.err().filter(|it| !matches!(it, TierError::Replica(_)));
            // The store has its own warning.
            if let Some(error) = error.as_ref().filter(|_| !led.has_failed && tier.store.is_up()) {
                let (topic, index) = (&led.hosted.topic, led.hosted.index);
                tracing::warn!("the index of {topic}-{index} in the object store lags: {error}");
            }
            (led.tried, led.has_failed) = (Some(Instant::now()), error.is_some());
        }
    }
}

/// The diskless partitions that this broker leads, with what was `known` about them.
fn led(
    replicas: &Replicas,
    tier: &Tier,
    mut known: BTreeMap<PartitionKey, Led>,
) -> BTreeMap<PartitionKey, Led> {
    let Access::Own(tenure) = tier.ownership.access() else { return BTreeMap::new() };
    let (image, mut all) = (tier.node.image(), BTreeMap::new());
    // All replicas of a recovered topic must find the same index.
    for (topic, _) in
        image.topics_with(DISKLESS_ENABLE).filter(|it| recovery_of(&image, it.0).is_none())
    {
        for (index, partition) in topic.partitions.iter().filter(|it| it.1.leader == tier.node.id) {
            let (key, epoch) = ((topic.id, *index), partition.leader_epoch);
            let hosted = replicas.partitions.find(topic.id, *index);
            let Some(hosted) = hosted.filter(|it| it.is_diskless()) else { continue };
            let same = known.remove(&key).filter(|it| it.epoch == epoch && it.tenure == tenure);
            let new = || Led {
                hosted,
                epoch,
                tenure: tenure.clone(),
                tried: None,
                has_failed: false,
                next: None,
            };
            all.insert(key, same.unwrap_or_else(new));
        }
    }
    all
}

impl Led {
    /// Markers and deletions are urgent, because the objects say nothing about them.
    fn is_due(&self, tier: &Tier) -> bool {
        let is_old = self.tried.is_none_or(|it| it.elapsed() >= tier.settings.interval);
        let Some(Next { part, .. }) = &self.next else { return is_old || !self.has_failed };
        let has_markers =
            |log: &Log| log.producers().iter().any(|(_, it)| it.coordinator_epoch >= 0);
        let is_due = self.hosted.try_state(|log, state| {
            log.log_start_offset().0 > part.log_start
                || state.high_watermark().0 > part.to
                    && (is_old || !part.is_complete || has_markers(log))
        });
        is_due == Ok(Some(true))
    }

    /// Brings the index up to the high watermark.
    async fn write(&mut self, tier: &Arc<Tier>) -> Result<(), TierError> {
        let folder = folder(tier, key_of(&self.hosted));
        let mut next = match self.next.take() {
            Some(next) => next,
            None => self.resume(tier, &folder).await?,
        };
        let (end, bytes) = self.hosted.try_leader_log(self.epoch, |log, state| {
            Ok((state.high_watermark(), log.size_bytes()))
        })?;
        if u64::from(next.name.number) > PARTS_MIN + bytes / BYTES_PER_PART {
            next = self.generation_after(next.name)?;
        }
        let was_complete = next.part.is_complete;
        loop {
            let (hosted, empty) = (Arc::clone(&self.hosted), next.part.clone());
            let mut part = tier.aside(move || read(&hosted, empty, end)).await??;
            part.is_complete |= part.to >= next.goal.0;
            if part == next.part {
                break;
            }
            tier.hold_lease().await?;
            tier.store.put_json(&format!("{folder}/{}", next.name), &part).await?;
            (next.name.number, next.part) = (next.name.number.saturating_add(1), part.following());
        }
        if next.part.is_complete && !was_complete {
            delete(tier, folder, |it| it.generation < next.name.generation).await?;
        }
        self.next = Some(next);
        Ok(())
    }

    /// Continues after the last part in the store. After a claim, the log may be another one.
    async fn resume(&self, tier: &Tier, folder: &str) -> Result<Next, TierError> {
        Conversions::limit(tier, key_of(&self.hosted), self.epoch).await?;
        let Some((name, object)) = parts(tier, folder.to_owned()).await?.pop() else {
            return self.generation_after(PartName::default());
        };
        let last = read_part(tier, &object.key).await?;
        let Some(last) = last.filter(|it| it.tenure == self.tenure) else {
            return self.generation_after(name);
        };
        let (goal, epoch) = self.hosted.try_leader_log(self.epoch, |log, _| {
            let is_kept = last.to > log.log_start_offset().0;
            Ok((
                log.log_end_offset(),
                is_kept.then(|| log.epochs().epoch_at(Offset(last.to - 1))).flatten(),
            ))
        })?;
        if goal.0 < last.to || epoch.zip(last.last_epoch).is_some_and(|(own, had)| own.0 != had) {
            return Err(TierError::Damaged(format!(
                "the log has lost records before offset {}. `kalda store claim` accepts that",
                last.to
            )));
        }
        let name = PartName { number: name.number.saturating_add(1), ..name };
        Ok(Next { name, part: last.following(), goal })
    }

    fn generation_after(&self, last: PartName) -> Result<Next, TierError> {
        Ok(Next {
            name: PartName { generation: last.generation.saturating_add(1), number: 0 },
            part: IndexPart::first(self.tenure.clone()),
            goal: self.hosted.try_leader_log(self.epoch, |log, _| Ok(log.log_end_offset()))?,
        })
    }
}

/// Adds batches below `upper` until the part is full. Waits for the disk.
fn read(
    hosted: &HostedPartition,
    mut part: IndexPart,
    upper: Offset,
) -> Result<IndexPart, TierError> {
    let failed = |why: &dyn ToString| TierError::Unavailable(why.to_string());
    while !part.is_full() {
        let slice = hosted.with_log(|log, _| {
            // A marker before the first placeholder matters only for records in the tier.
            let first = match log.config().tiering {
                Some(_) => log.local_start_offset(),
                None => log.placeholders_from(),
            };
            part.log_start = log.log_start_offset().0;
            if part.to < first.min(upper).0 {
                (part.to, part.last_epoch) = (first.min(upper).0, None);
            }
            log.read(
                Offset(part.to),
                ReadOptions { max_bytes: READ_BYTES, upper, min_one_batch: true },
            )
        })?;
        let Some(slice) = slice.map_err(|why| failed(&why))? else { break };
        let (bytes, before) = (slice.read_bytes().map_err(|why| failed(&why))?, part.to);
        let intact = BatchIter::new(&bytes).map_while(Result::ok).take_while(|it| it.is_intact());
        intact.for_each(|batch| part.add(&batch));
        if part.to <= before {
            return Err(failed(&ErrorCode::CorruptMessage));
        }
    }
    Ok(part)
}

/// The newest complete index of a partition, and the store's time of its first part.
pub(in crate::replicas::tier) async fn load(
    tier: &Arc<Tier>,
    key: PartitionKey,
) -> Result<Option<(Index, i64)>, TierError> {
    let all = parts(tier, folder(tier, key)).await?;
    for generation in all.chunk_by(|a, b| a.0.generation == b.0.generation).rev() {
        let mut found = Vec::new();
        for some in generation.chunks(REQUESTS) {
            let one = |key: String| {
                let tier = Arc::clone(tier);
                async move { read_part(&tier, &key).await }
            };
            for part in in_order(some.iter().map(|it| it.1.key.clone()), one).await {
                found.extend(part?);
            }
        }
        if let Some(index) = Index::of(found) {
            return Ok(Some((index, generation[0].1.modified_ms)));
        }
    }
    Ok(None)
}

/// Deletes the indexes of a topic that no recovery will bring back.
pub(in crate::replicas::tier) async fn forget(
    tier: &Arc<Tier>,
    topic: TopicId,
) -> Result<(), TierError> {
    delete(tier, tier.settings.layout.indexes(topic), |_| true).await
}

async fn delete(
    tier: &Arc<Tier>,
    folder: String,
    is_due: impl Fn(PartName) -> bool,
) -> Result<(), TierError> {
    let mut due = parts(tier, folder).await?;
    due.retain(|it| is_due(it.0));
    for some in due.chunks(REQUESTS) {
        let one = |key: String| {
            let tier = Arc::clone(tier);
            async move { tier.store.delete_key(&key).await }
        };
        in_order(some.iter().map(|it| it.1.key.clone()), one)
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
    }
    Ok(())
}

/// The parts below a folder, in their order.
async fn parts(tier: &Tier, folder: String) -> Result<Vec<(PartName, Object)>, TierError> {
    let (mut pages, mut all) = (Pages::of(folder), Vec::new());
    while let Some(page) = pages.next(&tier.store).await? {
        all.extend(page.into_iter().filter_map(|it| Some((PartName::at(&it.key)?, it))));
    }
    all.sort_by_key(|it| it.0);
    Ok(all)
}

/// `None` if it is lost or damaged.
async fn read_part(tier: &Tier, key: &str) -> Result<Option<IndexPart>, TierError> {
    match tier.store.read_json(key).await {
        Err(TierError::Damaged(_)) => Ok(None),
        read => read,
    }
}

fn folder(tier: &Tier, (topic, index): PartitionKey) -> String {
    format!("{}/{index}", tier.settings.layout.indexes(topic))
}

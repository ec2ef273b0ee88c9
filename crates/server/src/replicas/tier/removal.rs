//! Deletes segments from the store: those that retention has passed, and those of deleted topics.
//!
//! The order is: the record DELETE_SEGMENT_STARTED, the delay, the objects, DELETE_SEGMENT_FINISHED. The next leader
//! completes what an interruption leaves. What a user has ordered needs no delay: an erasure, the deletion of a topic, or
//! the end of its tiering.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::settings::Class;
use kalda_metadata::Image;
use kalda_model::{CLUSTER_METADATA_TOPIC, Offset, TopicId, WallMs};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, RequestPartitionData, RequestTopicData,
};
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_replication::Partition;
use kalda_storage::Log;
use kalda_tier::{Aim, Layout, METADATA_TOPIC, PartitionKey, PartitionTier, Segment, State};

use super::catalogs::MetadataPartition;
use super::work::Job;
use super::{Tier, TierError, key_of, name_of, round};
use crate::cluster::peer::{Link, ask_active};
use crate::replicas::keys::orders_of;

/// The number of segments whose records are written together.
const SEGMENTS_PER_STEP: usize = 100;
/// By then, a controller that was deposed before the creation of a topic has resigned.
const RESIGNED: Duration = Duration::from_secs(10);

/// How long the objects of a partition stay after the first record of their deletion.
pub(super) struct Delay {
    ms: i64,
    now_ms: WallMs,
    /// The offsets of the open erasures.
    erased: Vec<Range<Offset>>,
}

/// The next segments to work on.
struct Step {
    segments: Vec<Segment>,
    delay: Delay,
    /// The start of the log, unless all segments go.
    log_start: Option<Offset>,
}

impl Delay {
    /// The caller must not hold the lock of the partition.
    pub(super) fn of(tier: &Tier, hosted: &HostedPartition) -> Result<Self, TierError> {
        let ms = if hosted.deletes_tier() { 0 } else { tier.settings.delete_delay_ms };
        let erased = hosted.erasures()?.iter().map(|it| it.selection.offsets()).collect();
        Ok(Self { ms, now_ms: tier.node.clock.wall_ms(), erased })
    }

    /// Whether a segment that is due needs a record or a deletion now.
    pub(super) fn has_work(&self, segment: &Segment) -> bool {
        segment.state != State::DeleteStarted || self.is_over(segment)
    }

    fn is_over(&self, segment: &Segment) -> bool {
        let is_erased = |it: &Range<Offset>| segment.start < it.end && segment.end > it.start;
        self.ms == 0
            || segment.has_waited(self.ms, self.now_ms)
            || self.erased.iter().any(is_erased)
    }

    fn step<'a>(
        self,
        due: impl IntoIterator<Item = &'a Segment>,
        log_start: Option<Offset>,
    ) -> Step {
        let segments = due.into_iter().filter(|it| self.has_work(it)).take(SEGMENTS_PER_STEP);
        Step { segments: segments.cloned().collect(), delay: self, log_start }
    }
}

/// Whether this replica leads, as far as it and the catalog know.
pub(super) fn leads(segments: &PartitionTier, state: &Partition) -> bool {
    state.is_leader() && !segments.deposes(state.leader_epoch())
}

/// The segments that this replica must delete. The followers of a deposed leader do not report its new
/// log start offset, so it deletes nothing.
pub(super) fn due<'a>(
    segments: &'a PartitionTier,
    log: &Log,
    state: &Partition,
    deletes_all: bool,
) -> Vec<&'a Segment> {
    if !leads(segments, state) {
        return Vec::new();
    }
    if log.config().tiering.is_none() {
        return segments.segments().filter(|_| deletes_all).collect();
    }
    segments.removals(state.isr_log_start(log.log_start_offset()), log.tiered_end()).collect()
}

/// Starts a task that deletes until nothing is due.
pub(super) fn start(
    tier: &Arc<Tier>,
    metadata: &Arc<MetadataPartition>,
    hosted: &Arc<HostedPartition>,
) {
    let what = || format!("the deletion of tiered segments of {}-{}", hosted.topic, hosted.index);
    let (metadata, hosted) = (Arc::clone(metadata), Arc::clone(hosted));
    tier.spawn(Job::Removal(key_of(&hosted)), what, async move |tier| {
        let plan = |segments: &PartitionTier| {
            let (deletes_all, delay) = (hosted.deletes_tier(), Delay::of(&tier, &hosted)?);
            Ok(hosted.with_log(|log, state| {
                let start = log.config().tiering.map(|_| log.log_start_offset());
                delay.step(due(segments, log, state, deletes_all), start)
            })?)
        };
        remove(&tier, &metadata, &name_of(&hosted), plan).await?;
        round::survey(&tier, &metadata, &hosted).map(drop)
    });
}

impl Tier {
    /// Called before a partition is removed because its topic was deleted.
    pub(crate) fn on_topic_deleted(&self, hosted: &HostedPartition) {
        let leads = hosted.with_state(|_, state| state.is_leader()) == Some(true);
        if leads && (hosted.is_tiered() || hosted.deletes_tier()) {
            self.ledger.deleted.lock().insert(key_of(hosted));
            self.due_with_image();
        }
    }

    /// Called when a deleted topic can no longer come back. `before` still has its notes.
    pub(crate) fn on_topic_purged(&self, before: &Image, id: TopicId) {
        let is_in_store = |name: &String| Class::of(name) == Class::Store;
        if !before.deleted_settings(id).keys().any(is_in_store) {
            return;
        }
        let partitions = (0..).zip(before.deleted_partitions(id));
        let led =
            partitions.filter(|(_, partition)| partition.complete.first() == Some(&self.node.id.0));
        if before.topics.by_name(METADATA_TOPIC).is_some() {
            self.ledger.deleted.lock().extend(led.map(|(index, _)| (id, index)));
        }
        self.purged.lock().insert(id);
        self.due_with_image();
    }

    /// What an erasure waits for while deleted topics with this name have segments. Each broker looks in the partitions of
    /// `__remote_log_metadata` that it leads, because it also deletes those segments.
    pub(crate) async fn earlier_segments(&self, image: &Image, name: &str) -> Option<String> {
        let partitions = &image.topics.by_name(METADATA_TOPIC)?.partitions;
        for (index, _) in partitions.iter().filter(|(_, it)| it.leader == self.node.id) {
            let metadata = match self.try_current_catalog(*index).await {
                Ok(metadata) => metadata,
                Err(error) => return Some(error.to_string()),
            };
            let catalog = metadata.catalog.lock();
            let is_gone = |key: PartitionKey| image.is_gone(key.0);
            if catalog.partitions().any(|key| catalog.of(key).topic == name && is_gone(key)) {
                self.due.notify_one();
                return Some(
                    "objects of an earlier topic with this name wait for their deletion".to_owned(),
                );
            }
        }
        None
    }
}

/// Deletes the segments of topics that are gone. The last leader of a partition does it at once. It may
/// be down, so the leader of the partition of `__remote_log_metadata` does it too.
pub(super) async fn of_deleted_topics(
    tier: &Arc<Tier>,
    metadata: &Arc<MetadataPartition>,
    index: i32,
) -> Result<(), TierError> {
    let seen: Vec<_> = tier.ledger.deleted.lock().iter().copied().collect();
    for key in seen.into_iter().filter(|key| tier.catalog_index(*key) == index) {
        remove_all(tier, metadata, key, Proof::Seen);
    }
    let image = tier.node.image();
    let known = image.topics.by_name(METADATA_TOPIC).and_then(|it| it.partitions.get(&index));
    if known.is_some_and(|it| it.leader == tier.node.id) {
        let is_gone = |key: &PartitionKey| image.is_gone(key.0);
        let gone: Vec<_> = metadata.catalog.lock().partitions().filter(is_gone).collect();
        gone.into_iter().for_each(|key| remove_all(tier, metadata, key, Proof::Needed));
    }
    Ok(())
}

/// Whether this broker has still to delete segments of a partition whose topic is gone.
pub(super) fn is_open(tier: &Tier, image: &Image, key: PartitionKey) -> bool {
    let known = image
        .topics
        .by_name(METADATA_TOPIC)
        .and_then(|it| it.partitions.get(&tier.catalog_index(key)));
    let has_segments =
        |metadata: Arc<MetadataPartition>| metadata.catalog.lock().of(key).segments().len() > 0;
    let is_seen = tier.ledger.deleted.lock().contains(&key);
    is_seen
        || known.is_some_and(|it| it.leader == tier.node.id)
            && tier.loaded_catalog(key).is_some_and(has_segments)
}

/// How this broker knows that a topic was deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Proof {
    /// It has replayed the deletion.
    Seen,
    /// Its metadata lacks the topic, but may be older than the topic. The objects wait.
    Needed,
}

fn remove_all(
    tier: &Arc<Tier>,
    metadata: &Arc<MetadataPartition>,
    key: PartitionKey,
    proof: Proof,
) {
    let topic = metadata.catalog.lock().of(key).topic.clone();
    let what = || format!("the deletion of the tiered segments of {topic}-{}", key.1);
    let name = TopicIdPartition { name: topic.clone(), id: key.0, partition: key.1 };
    let metadata = Arc::clone(metadata);
    tier.spawn(Job::Removal(key), what, async move |tier| {
        if proof == Proof::Needed {
            tokio::time::sleep(RESIGNED).await;
            tier.node.published(committed_metadata(&tier).await?).await;
            if tier.node.is_stopping() || !tier.node.image().is_gone(key.0) {
                return Ok(());
            }
        }
        let metadata = match proof {
            Proof::Seen => metadata,
            // The last leader has probably done the work.
            Proof::Needed => tier.current_catalog(tier.catalog_index(key)).await,
        };
        let plan = |segments: &PartitionTier| {
            // An erasure also concerns earlier topics with its name.
            let is_ordered =
                proof == Proof::Seen || !orders_of(&tier.node.image(), &name.name).is_empty();
            let ms = if is_ordered { 0 } else { tier.settings.delete_delay_ms };
            let delay = Delay { ms, now_ms: tier.node.clock.wall_ms(), erased: Vec::new() };
            Ok(delay.step(segments.segments(), None))
        };
        remove(&tier, &metadata, &name, plan).await?;
        if metadata.catalog.lock().of(key).segments().len() == 0 && tier.ownership.is_own() {
            tier.store.delete_key(&tier.settings.layout.log_start(key)).await?;
            if key.1 == 0 {
                tier.store.delete_key(&tier.settings.layout.description(key.0)).await?;
            }
        }
        tier.ledger.deleted.lock().remove(&key);
        Ok(())
    });
}

/// The high watermark of the metadata log, from the active controller.
async fn committed_metadata(tier: &Tier) -> Result<Offset, TierError> {
    let request = DescribeQuorumRequest {
        topics: vec![RequestTopicData {
            topic_name: CLUSTER_METADATA_TOPIC.to_owned(),
            partitions: vec![RequestPartitionData { partition_index: 0 }],
        }],
    };
    let here = async || {
        let description = tier.cluster.quorum.describe().await?;
        description.is_leader.then_some(description.high_watermark)
    };
    let there = async |link: Link| {
        let found =
            link.call(&request).await?.topics.into_iter().flat_map(|it| it.partitions).next();
        let found = found.filter(|it| it.error_code == ErrorCode::None.code());
        Ok(found.map(|it| Offset(it.high_watermark)))
    };
    match ask_active(&tier.cluster, here, there).await {
        Ok(outcome) if outcome.response > Offset::ZERO => Ok(outcome.response),
        Ok(_) => Err(TierError::Unavailable("the controller is new".to_owned())),
        Err(error) => Err(TierError::Unavailable(error.to_string())),
    }
}

/// Works on what `plan` returns, until that is nothing.
async fn remove(
    tier: &Tier,
    metadata: &Arc<MetadataPartition>,
    name: &TopicIdPartition,
    plan: impl Fn(&PartitionTier) -> Result<Step, TierError>,
) -> Result<(), TierError> {
    let (key, index, layout) = ((name.id, name.partition), name.partition, &tier.settings.layout);
    let to = |segments: &[Segment], state| {
        let changed = segments.iter().filter(|segment| segment.state != state);
        changed.map(|segment| segment.update(name, state, tier.author())).collect::<Vec<_>>()
    };
    loop {
        let _turn = tier.removals.acquire().await;
        let Step { mut segments, delay, log_start } = plan(metadata.catalog.lock().of(key))?;
        if segments.is_empty() || tier.node.is_stopping() {
            return Ok(());
        }
        tier.confirm(Aim::Write).await?;
        let started = to(&segments, State::DeleteStarted);
        if !started.is_empty() {
            // A recovery must not bring back the segments that wait.
            if let Some(start) = log_start.filter(|_| *layout != Layout::Files) {
                tier.store.put_json(&layout.log_start(key), &start.0).await?;
            }
            tier.write(metadata, &started).await?;
        }
        let planned = segments.len();
        segments.retain(|it| delay.is_over(it));
        if let waiting @ 1.. = planned - segments.len() {
            let (topic, ms) = (&name.name, delay.ms);
            tracing::info!(
                "{waiting} segments of {topic}-{index} are not needed, and go from the object store in {ms} ms (store.delete.delay.ms)"
            );
        }
        for segment in &segments {
            let result = tier.store.delete(&layout.objects(name, segment)).await;
            tier.ledger.count(name.id, |counts| {
                counts.deletes += 1;
                counts.delete_errors += u64::from(result.is_err());
            });
            result?;
        }
        if !segments.is_empty() {
            tier.write(metadata, &to(&segments, State::DeleteFinished)).await?;
            tracing::info!(
                "deleted {} segments of {}-{index} from the object store",
                segments.len(),
                name.name
            );
        }
    }
}

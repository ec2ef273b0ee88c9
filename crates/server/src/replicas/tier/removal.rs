//! Deletes segments from the store: those that retention has passed, and those of deleted topics.
//!
//! The order is: the record DELETE_SEGMENT_STARTED, the objects, DELETE_SEGMENT_FINISHED. The next leader
//! completes what an interruption leaves.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::{CLUSTER_METADATA_TOPIC, Offset};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, RequestPartitionData, RequestTopicData,
};
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_replication::Partition;
use kalda_storage::Log;
use kalda_tier::{METADATA_TOPIC, PartitionKey, PartitionTier, Segment, State};

use super::catalogs::Shelf;
use super::work::Job;
use super::{Tier, TierError, key_of, name_of, round};
use crate::cluster::peer::{Link, ask_active};

/// The number of segments whose records are written together.
const SEGMENTS_PER_STEP: usize = 100;
/// By then, a controller that was deposed before the creation of a topic has resigned.
const RESIGNED: Duration = Duration::from_secs(10);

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
pub(super) fn start(tier: &Arc<Tier>, shelf: &Arc<Shelf>, hosted: &Arc<HostedPartition>) {
    let what = || format!("the deletion of tiered segments of {}-{}", hosted.topic, hosted.index);
    let (shelf, hosted) = (Arc::clone(shelf), Arc::clone(hosted));
    tier.spawn(Job::Removal(key_of(&hosted)), what, async move |tier| {
        let plan = |segments: &PartitionTier| {
            let deletes_all = hosted.deletes_tier();
            Ok(hosted.with_log(|log, state| step(due(segments, log, state, deletes_all)))?)
        };
        remove(&tier, &shelf, &name_of(&hosted), plan).await?;
        round::survey(&tier, &shelf, &hosted).map(drop)
    });
}

impl Tier {
    /// Called before a partition is removed because its topic was deleted.
    pub(crate) fn on_topic_deleted(&self, hosted: &HostedPartition) {
        let leads = hosted.with_state(|_, state| state.is_leader()) == Some(true);
        if leads && (hosted.is_tiered() || hosted.deletes_tier()) {
            self.ledger.deleted.lock().insert(key_of(hosted));
            self.due.notify_one();
        }
    }
}

/// Deletes the segments of topics that are gone. The last leader of a partition does it at once. It may
/// be down, so the leader of the partition of `__remote_log_metadata` does it too.
pub(super) async fn of_deleted_topics(
    tier: &Arc<Tier>,
    shelf: &Arc<Shelf>,
    index: i32,
) -> Result<(), TierError> {
    let seen: Vec<_> = tier.ledger.deleted.lock().iter().copied().collect();
    for key in seen.into_iter().filter(|key| tier.shelf_index(*key) == index) {
        remove_all(tier, shelf, key, Proof::Seen);
    }
    let image = tier.node.image();
    let known = image.topics.by_name(METADATA_TOPIC).and_then(|it| it.partitions.get(&index));
    if known.is_some_and(|it| it.leader == tier.node.id) {
        let is_gone = |key: &PartitionKey| image.topics.by_id(key.0).is_none();
        let gone: Vec<_> = shelf.catalog.lock().partitions().filter(is_gone).collect();
        gone.into_iter().for_each(|key| remove_all(tier, shelf, key, Proof::Needed));
    }
    Ok(())
}

/// How this broker knows that a topic was deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Proof {
    /// It has replayed the deletion.
    Seen,
    /// Its metadata lacks the topic, but may be older than the topic.
    Needed,
}

fn remove_all(tier: &Arc<Tier>, shelf: &Arc<Shelf>, key: PartitionKey, proof: Proof) {
    let topic = shelf.catalog.lock().of(key).topic.clone();
    let what = || format!("the deletion of the tiered segments of {topic}-{}", key.1);
    let name = TopicIdPartition { name: topic.clone(), id: key.0, partition: key.1 };
    let shelf = Arc::clone(shelf);
    tier.spawn(Job::Removal(key), what, async move |tier| {
        if proof == Proof::Needed {
            tokio::time::sleep(RESIGNED).await;
            tier.node.published(committed_metadata(&tier).await?).await;
            if tier.node.is_stopping() || tier.node.image().topics.by_id(key.0).is_some() {
                return Ok(());
            }
        }
        let shelf = match proof {
            Proof::Seen => shelf,
            // The last leader has probably done the work.
            Proof::Needed => tier.current_shelf(tier.shelf_index(key)).await,
        };
        remove(&tier, &shelf, &name, |segments| Ok(step(segments.segments()))).await?;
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

fn step<'a>(segments: impl IntoIterator<Item = &'a Segment>) -> Vec<Segment> {
    segments.into_iter().take(SEGMENTS_PER_STEP).cloned().collect()
}

/// Deletes what `plan` returns, until that is nothing.
async fn remove(
    tier: &Tier,
    shelf: &Arc<Shelf>,
    name: &TopicIdPartition,
    plan: impl Fn(&PartitionTier) -> Result<Vec<Segment>, TierError>,
) -> Result<(), TierError> {
    loop {
        let _turn = tier.removals.acquire().await;
        let segments = plan(shelf.catalog.lock().of((name.id, name.partition)))?;
        if segments.is_empty() || tier.node.is_stopping() {
            return Ok(());
        }
        let to = |state| {
            let changed = segments.iter().filter(move |segment| segment.state != state);
            changed.map(|segment| segment.update(name, state, tier.author())).collect::<Vec<_>>()
        };
        let started = to(State::DeleteStarted);
        if !started.is_empty() {
            tier.write(shelf, &started).await?;
        }
        for segment in &segments {
            let result = tier.store.delete(&tier.settings.layout.objects(name, segment)).await;
            tier.ledger.count(name.id, |counts| {
                counts.deletes += 1;
                counts.delete_errors += u64::from(result.is_err());
            });
            result?;
        }
        tier.write(shelf, &to(State::DeleteFinished)).await?;
        let (count, index) = (segments.len(), name.partition);
        tracing::info!("deleted {count} segments of {}-{index} from the object store", name.name);
    }
}

//! A follower whose next records are only in the tier (OFFSET_MOVED_TO_TIERED_STORAGE).
//!
//! It copies none of them. It takes the leader epochs and the producers from the end of a tiered segment,
//! and fetches from there.

use std::sync::Arc;

use kalda_model::Offset;
use kalda_partitions::HostedPartition;
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_replication::FetchPosition;
use kalda_storage::checkpoint::read_epochs;
use kalda_storage::producers::snapshot;
use kalda_storage::{Continuation, EpochCache};
use kalda_tier::{IndexKind, Segment, State, Unreadable};

use super::peers::{Position, Replica};
use super::store::unreadable;
use super::work::Job;
use super::{Tier, TierError, key_of, name_of};

/// Starts the work beside the fetcher, which goes on with its other partitions.
pub(crate) fn start_after_tier(
    tier: &Arc<Tier>,
    hosted: &Arc<HostedPartition>,
    asked: FetchPosition,
) {
    let what =
        || format!("the start of {}-{} after its tiered records", hosted.topic, hosted.index);
    let hosted = Arc::clone(hosted);
    tier.spawn(Job::Follow(key_of(&hosted)), what, async move |tier| {
        let result = continuation(&tier, &hosted, asked).await;
        tier.ledger.count(hosted.topic_id, |counts| {
            counts.continuations += 1;
            counts.continuation_errors += u64::from(result.is_err());
        });
        let (at, now_ms) = (result?, tier.node.clock.wall_ms());
        // If this fails, the leader sends the same error again.
        let _repeated = tier
            .node
            .on_disk("kalda-tier", move || hosted.on_moved_to_tier(&asked, at, now_ms))
            .await;
        Ok(())
    });
}

async fn continuation(
    tier: &Tier,
    hosted: &HostedPartition,
    asked: FetchPosition,
) -> Result<Continuation, TierError> {
    let leader = Replica {
        cluster: &tier.cluster,
        broker: asked.leader,
        topic: Arc::clone(&hosted.topic),
        topic_id: hosted.topic_id,
        index: hosted.index,
        leader_epoch: asked.leader_epoch,
    };
    let log_start = leader.offset(Position::Earliest, tier.node.id.0).await?;
    let segment = last_segment(tier, &leader).await?;
    state_after(tier, &name_of(hosted), &segment, log_start).await
}

/// The leader epochs and the producers at the end of a segment.
pub(super) async fn state_after(
    tier: &Tier,
    name: &TopicIdPartition,
    segment: &Segment,
    log_start: Offset,
) -> Result<Continuation, TierError> {
    let objects = tier.settings.layout.objects(name, segment);
    let described = tier.store.describe(objects, segment).await?;
    let damaged =
        |what: &str| unreadable(&described.objects, &Unreadable(format!("{what} damaged")));
    let epochs = tier.store.index(&described, IndexKind::LeaderEpoch).await?;
    let epochs = std::str::from_utf8(&epochs).ok().and_then(|text| read_epochs(text).ok());
    let mut epochs = EpochCache::new(epochs.ok_or_else(|| damaged("its leader epochs are"))?);
    epochs.truncate_from_end(segment.end);
    if epochs.latest() != Some(segment.last_epoch()) {
        return Err(damaged("its leader epochs are"));
    }
    let producers = tier.store.index(&described, IndexKind::ProducerSnapshot).await?;
    let producers =
        snapshot::decode(&producers).map_err(|_| damaged("its producer snapshot is"))?;
    Ok(Continuation { log_start: log_start.min(segment.end), end: segment.end, epochs, producers })
}

/// A segment of the leader's log after which the leader has all records on its disk: the first one, or
/// with `follower.fetch.last.tiered.offset.enable` the last (KIP-1023).
async fn last_segment(tier: &Tier, leader: &Replica<'_>) -> Result<Segment, TierError> {
    let local_start = leader.offset(Position::EarliestLocal, tier.node.id.0).await?;
    let key = (leader.topic_id, leader.index);
    let metadata = tier.current_catalog(tier.catalog_index(key)).await;
    let reaches = |it: &&Segment| it.state == State::CopyFinished && it.end >= local_start;
    let mut found: Vec<Segment> =
        metadata.catalog.lock().of(key).segments().filter(reaches).cloned().collect();
    found.sort_by_key(|segment| segment.end);
    if tier.node.dynamic().remote.follower_skips_tier {
        found.reverse();
    }
    for segment in found {
        // The leader may have lost this segment's records in an unclean election.
        let (epoch, end) = leader.end_of(segment.last_epoch()).await?;
        if epoch == segment.last_epoch() && end >= segment.end {
            return Ok(segment);
        }
    }
    Err(TierError::Unavailable(format!("no tiered segment reaches offset {local_start}")))
}

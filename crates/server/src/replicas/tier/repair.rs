//! Makes the list of tiered segments agree with the store again, for `kalda store repair` and after a claim.

use std::ops::Range;
use std::sync::Arc;

use kalda_extensions::calls::store::{Finding, StoredPartition};
use kalda_metadata::TopicImage;
use kalda_model::Offset;
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_tier::{Aim, State};

use super::peers::{CONSUMER, Position, Replica};
use super::recover::{count, find, register};
use super::{Tier, TierError, tiered_topics};

impl Tier {
    /// The offsets between the start of a log and the leader's disk for which no segment is listed.
    pub(super) async fn lacking(
        &self,
        topic: &TopicImage,
        index: i32,
    ) -> Result<Vec<Range<Offset>>, TierError> {
        let Some(leader) = self.leading_replica(topic, index) else { return Ok(Vec::new()) };
        // In this order, neither a copy nor a deletion in between looks like a gap.
        let local_start = leader.offset(Position::EarliestLocal, CONSUMER).await?;
        let metadata = self.try_current_catalog(self.catalog_index((topic.id, index))).await?;
        let start = leader.offset(Position::Earliest, CONSUMER).await?;
        Ok(metadata.catalog.lock().of((topic.id, index)).lacks(start..local_start))
    }

    fn leading_replica(&self, topic: &TopicImage, index: i32) -> Option<Replica<'_>> {
        let partition = topic.partitions.get(&index)?;
        Some(Replica {
            cluster: &self.cluster,
            broker: partition.leader,
            topic: Arc::clone(&topic.name),
            topic_id: topic.id,
            index,
            leader_epoch: partition.leader_epoch,
        })
    }

    /// A new store lacks the copies in the old one. The disks must not drop their segments because of those.
    pub(super) async fn forget_lost_copies(&self) -> Result<(), TierError> {
        let image = self.node.image();
        for topic in tiered_topics(&image) {
            for &partition in topic.partitions.keys() {
                let name = TopicIdPartition {
                    name: image.stored_name(topic).to_owned(),
                    id: topic.id,
                    partition,
                };
                forget_lost_copies(self, topic, &name).await?;
            }
        }
        Ok(())
    }
}

/// Returns the partitions that had a gap.
pub(super) async fn repair(tier: &Arc<Tier>) -> Result<Vec<Finding>, TierError> {
    tier.confirm(Aim::Look).await?;
    let (image, mut findings) = (tier.node.image(), Vec::new());
    for topic in tiered_topics(&image) {
        for &partition in topic.partitions.keys() {
            let name = TopicIdPartition {
                name: image.stored_name(topic).to_owned(),
                id: topic.id,
                partition,
            };
            match repair_partition(tier, topic, &name).await {
                Ok(repaired) => findings.extend(repaired.map(Finding::Partition)),
                Err(error) => findings.push(Finding::Problem(format!(
                    "{}-{partition} is not repaired: {error}",
                    name.name
                ))),
            }
        }
    }
    Ok(findings)
}

async fn repair_partition(
    tier: &Arc<Tier>,
    topic: &TopicImage,
    name: &TopicIdPartition,
) -> Result<Option<StoredPartition>, TierError> {
    forget_lost_copies(tier, topic, name).await?;
    let gaps = tier.lacking(topic, name.partition).await?;
    let Some((first, last)) = gaps.first().zip(gaps.last()) else { return Ok(None) };
    // A later segment may be from a future that a snapshot has undone.
    let found =
        find(tier, name, |it| gaps.iter().any(|gap| it.start < gap.end && it.end > gap.start))
            .await?;
    tier.tasks.count(found.segments().len());
    register(tier, name, found.segments()).await?;
    Ok(Some(StoredPartition {
        topic: name.name.clone(),
        partition: name.partition,
        start: first.start.0,
        end: last.end.0,
        missing: gaps.iter().map(|gap| count(&found.lacks(gap.clone()))).sum(),
        ..StoredPartition::default()
    }))
}

/// Takes the segments from the list that the store has lost and the leader still has. The leader then copies them again.
async fn forget_lost_copies(
    tier: &Tier,
    topic: &TopicImage,
    name: &TopicIdPartition,
) -> Result<(), TierError> {
    let key = (topic.id, name.partition);
    let Some(leader) = tier.leading_replica(topic, key.1) else { return Ok(()) };
    let local_start = leader.offset(Position::EarliestLocal, CONSUMER).await?;
    let metadata = tier.try_current_catalog(tier.catalog_index(key)).await?;
    let mut segments = Vec::from_iter(metadata.catalog.lock().of(key).segments().cloned());
    segments.retain(|it| it.state == State::CopyFinished && it.start >= local_start);
    for segment in segments {
        for object in tier.settings.layout.objects(name, &segment).required() {
            match tier.store.request(async |bucket| bucket.size(&object).await).await {
                Ok(_) => continue,
                Err(TierError::Damaged(_)) => {}
                Err(error) => return Err(error),
            }
            tracing::warn!("{object} is lost, so its segment is copied to the store again");
            tier.write(&metadata, &[segment.update(name, State::DeleteStarted, tier.author())])
                .await?;
            break;
        }
    }
    Ok(())
}

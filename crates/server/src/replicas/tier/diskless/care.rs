//! The periodic work on logs with placeholders. Every replica counts what they refer to. If its topic is
//! no longer diskless, it also replaces them by the stored batches, one segment after the other.

use std::sync::Arc;

use kalda_partitions::hosted::Records;
use kalda_partitions::{HostedPartition, TopicSettings};
use kalda_storage::{Replacement, StorageError};
use kalda_tier::diskless::Conversion;

use super::segment::first_placeholder;
use super::{Conversions, Restoring};
use crate::replicas::Replicas;
use crate::replicas::tier::loads::Reader;
use crate::replicas::tier::work::Job;
use crate::replicas::tier::{Tier, TierError, key_of};

/// How long a piece of an object stays in memory.
const PIECE_MS: i64 = 30_000;

impl Tier {
    /// Called before a replica gets new settings. A conversion must not wait a whole interval.
    pub(crate) fn on_topic_settings(&self, hosted: &HostedPartition, settings: &TopicSettings) {
        if hosted.is_diskless() && !settings.is_diskless {
            self.due_with_image();
        }
    }
}

/// Starts the work, unless it is running.
pub(in crate::replicas::tier) fn start(replicas: &Replicas, tier: &Arc<Tier>) {
    tier.diskless.pieces.lock().expire(tier.node.clock.monotonic_ms() - PIECE_MS);
    let mut marked = replicas.partitions.all();
    marked.retain(|hosted| hosted.try_state(|log, _| log.has_placeholders()) == Ok(Some(true)));
    if marked.is_empty() {
        return tier.diskless.conversion_errors.lock().clear();
    }
    marked.sort_unstable_by_key(|hosted| key_of(hosted));
    let converted: Vec<_> = marked.iter().filter(|it| !it.is_diskless()).cloned().collect();
    let what = || "the count of placeholders".to_owned();
    tier.spawn(Job::Tally, what, async move |tier| {
        let _alone = tier.diskless.counting.lock().await;
        let mut result = Ok(());
        for hosted in &marked {
            result = result.and(tally(&tier, hosted).await);
        }
        result
    });
    let what = || "the conversion of a diskless topic".to_owned();
    tier.spawn(Job::Convert, what, async move |tier| {
        let mut result = Ok(());
        for hosted in converted {
            let (key, reader) = (key_of(&hosted), Reader { tier: Arc::clone(&tier), hosted });
            let done = reader.convert().await;
            let mut errors = tier.diskless.conversion_errors.lock();
            match &done {
                Ok(()) | Err(TierError::Replica(_)) => errors.remove(&key),
                Err(error) => errors.insert(key, error.to_string()),
            };
            result = result.and(done);
        }
        result
    });
}

/// The caller holds `counting`.
async fn tally(tier: &Tier, hosted: &HostedPartition) -> Result<(), TierError> {
    while let Some(work) = hosted.try_log(|log, _| log.plan_tally())? {
        let (tally, work) = tier.aside(move || (work.perform(), work)).await?;
        let tally = tally.map_err(|error| TierError::Damaged(error.to_string()))?;
        hosted.with_log(|log, _| log.on_tallied(&work, tally))?;
        if tier.node.is_stopping() {
            break;
        }
    }
    Ok(())
}

impl Reader {
    async fn convert(&self) -> Result<(), TierError> {
        let (tier, hosted) = (&self.tier, &self.hosted);
        while !hosted.is_diskless() && !tier.node.is_stopping() {
            let alone = tier.diskless.counting.lock().await;
            tally(tier, hosted).await?;
            drop(alone);
            let now_ms = tier.node.clock.wall_ms();
            let next = hosted.try_log(|log, _| match log.seal_placeholders(now_ms)? {
                Some(base) => log.plan_replacement(base),
                None => Ok(None),
            });
            let Some(planned) = next? else {
                // A follower can know a new epoch before it has truncated its log.
                let conversion = hosted.with_log(|log, state| Conversion {
                    leader_epoch: log.epochs().latest().unwrap_or(state.leader_epoch()),
                    end: state.high_watermark(),
                })?;
                Conversions::add(tier, key_of(hosted), conversion).await?;
                let converted = Arc::clone(hosted);
                if tier
                    .node
                    .on_disk("kalda-tier", move || {
                        converted.try_log_at_disk(|log| log.forget_placeholders())
                    })
                    .await?
                {
                    tracing::info!("{}-{} has all its records on disk", hosted.topic, hosted.index);
                }
                break;
            };
            let (file, len) = (Arc::clone(&planned.file), planned.size as usize);
            let replaced = self.replace(planned).await;
            if let Err(TierError::Damaged(_)) = replaced {
                self.copy_again_if_converted(Records::File { file, position: 0, len }).await?;
            }
            if !replaced? {
                break;
            }
        }
        Ok(())
    }

    /// A disk that comes back from before a conversion refers to objects that were deleted since. Only the other
    /// replicas have these records.
    async fn copy_again_if_converted(&self, segment: Records) -> Result<(), TierError> {
        let first = self.tier.aside(move || first_placeholder(&segment)).await??;
        let Some((offset, epoch)) = first else { return Ok(()) };
        let conversions = Conversions::load(&self.tier, key_of(&self.hosted)).await?.since(None);
        if conversions.iter().any(|it| offset < it.end && epoch <= it.leader_epoch) {
            self.hosted.report_unusable(
                "it refers to objects that are gone since the topic was converted",
            );
        }
        Ok(())
    }

    /// Returns `false` if the segment has changed meanwhile.
    async fn replace(&self, planned: Replacement) -> Result<bool, TierError> {
        let segment = Restoring::of(self.clone(), Arc::clone(&planned.file), planned.size).await?;
        let (batches, len) = segment.into_file().await?;
        let (hosted, node) = (Arc::clone(&self.hosted), Arc::clone(&self.tier.node));
        let work = move || {
            let _one_at_a_time = hosted.rewrite();
            if node.is_stopping() || !hosted.with_log(|log, _| log.can_replace(&planned))? {
                return Ok(false);
            }
            let failed = |error: StorageError| TierError::Unavailable(error.to_string());
            let rewritten = planned.write(&batches, len).map_err(failed)?;
            // A log must not change after it is closed.
            let swapped = hosted.try_log_at_disk(|log| match node.is_stopping() {
                true => Ok(false),
                false => log.swap_in(rewritten, node.clock.wall_ms()),
            });
            hosted.directory().note_removal();
            Ok(swapped?)
        };
        self.tier.aside(work).await?
    }
}

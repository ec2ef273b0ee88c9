//! The periodic look at all tiered partitions (`remote.log.manager.task.interval.ms`).
//!
//! Every replica learns how much of its log is in the tier. A leader also applies retention, and starts
//! copies and deletions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kalda_metadata::{DISKLESS_ENABLE, Image, TopicImage};
use kalda_partitions::HostedPartition;
use kalda_replication::Partition;
use kalda_storage::{Log, StorageError};
use kalda_tier::{Lineage, Local, METADATA_TOPIC, PartitionTier, Retention, Segment, State};

use super::catalogs::MetadataPartition;
use super::work::{Job, Usage, explain_gap, explain_loss};
use super::{
    TIER_ENABLE, Tier, TierError, copy, describe, diskless, is_on, key_of, recover, removal,
};
use crate::replicas::Replicas;

/// The number of partitions to look at before other tasks get a turn.
const PARTITIONS_PER_TURN: usize = 64;
/// The shortest time between two rounds. Elections come in bursts, and the next round serves them all.
const GATHER: Duration = Duration::from_millis(500);

impl Tier {
    /// Asks for a round while new metadata is being applied. One that began now would read the old image.
    pub(super) fn due_with_image(&self) {
        self.is_due_with_image.store(true, Ordering::Release);
    }

    /// Called when the node has published the metadata that it has applied.
    pub(crate) fn on_published(&self) {
        if self.is_due_with_image.swap(false, Ordering::AcqRel) {
            self.due.notify_one();
        }
    }

    /// Called before a leader gets new metadata. One that is elected must not wait a whole interval.
    pub(crate) fn on_led(&self, hosted: &HostedPartition) {
        if hosted.is_tiered() && hosted.with_state(|_, state| state.is_leader()) == Some(false) {
            self.due_with_image();
        }
    }

    /// Called after the settings of a topic have changed. Its description in the store must follow soon.
    pub(crate) fn on_topic_changed(&self, image: &Image, topic: &TopicImage) {
        let is_in_store = [TIER_ENABLE, DISKLESS_ENABLE].iter().any(|it| is_on(image, topic, it));
        if is_in_store || self.described.lock().contains_key(&topic.id) {
            self.due_with_image();
        }
    }

    /// Called when partitions of a topic have changed. The description must have their number.
    pub(crate) fn on_partitions_changed(&self, topic: &TopicImage) {
        let described = self.described.lock().get(&topic.id).map(|it| it.0.partitions);
        if described.is_some_and(|count| usize::try_from(count) != Ok(topic.partitions.len())) {
            self.due_with_image();
        }
    }

    /// Called when a replica begins to lead some time after its election.
    pub(crate) fn on_taken_over(&self, hosted: &HostedPartition) {
        if hosted.is_tiered() {
            self.due.notify_one();
        }
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let Some(tier) = &replicas.tier else { return replicas.report_unserved() };
    tier.on_settings();
    loop {
        probe(&replicas, tier);
        round(&replicas, tier);
        describe::start(tier);
        recover::start(tier);
        diskless::start_care(&replicas, tier);
        let earliest = tokio::time::Instant::now() + GATHER.min(tier.settings.interval);
        tokio::select! {
            biased;
            () = tier.node.stopping() => return,
            () = tier.due.notified() => tokio::time::sleep_until(earliest).await,
            () = tokio::time::sleep(tier.settings.interval) => {}
        }
    }
}

fn probe(replicas: &Replicas, tier: &Arc<Tier>) {
    if !tier.ownership.is_own() {
        let needs = |log: &Log, _: &Partition| {
            log.log_start_offset() < log.local_start_offset()
                || log.has_placeholders() && log.size_bytes() > 0
        };
        let all = replicas.partitions.all();
        let may_need = all.iter().any(|it| matches!(it.try_state(needs), Ok(Some(true)) | Err(_)));
        tier.ownership.set_needs_objects(may_need);
    }
    tier.spawn(
        Job::Probe,
        || "the probe of the store".to_owned(),
        async |tier| {
            tier.watch_owner().await;
            Ok(())
        },
    );
}

fn round(replicas: &Replicas, tier: &Arc<Tier>) {
    let mut by_index: BTreeMap<i32, Vec<Arc<HostedPartition>>> = BTreeMap::new();
    let mut tiered = BTreeSet::new();
    for hosted in replicas.partitions.all() {
        if hosted.is_tiered() || hosted.deletes_tier() {
            tiered.insert(key_of(&hosted));
            by_index.entry(tier.catalog_index(key_of(&hosted))).or_default().push(hosted);
        }
    }
    let image = tier.node.image();
    tier.ledger.keep_only(&tiered, &image);
    tier.ledger.keep_removals(&image, |key| removal::is_open(tier, &image, key));
    // These metadata partitions may have segments of deleted topics.
    let of_metadata =
        image.topics.by_name(METADATA_TOPIC).into_iter().flat_map(|it| &it.partitions);
    let led = of_metadata.filter(|(_, it)| it.leader == tier.node.id).map(|(index, _)| *index);
    let deleted: Vec<_> = tier.ledger.deleted.lock().iter().copied().collect();
    for index in led.chain(deleted.into_iter().map(|key| tier.catalog_index(key))) {
        by_index.entry(index).or_default();
    }
    for (index, mut partitions) in by_index {
        partitions.sort_unstable_by_key(|hosted| key_of(hosted));
        tier.spawn(
            Job::Survey(index),
            || "the look at tiered topics".to_owned(),
            async move |tier| {
                let metadata = tier.current_catalog(index).await;
                for part in partitions.chunks(PARTITIONS_PER_TURN) {
                    // A partition that is gone needs nothing.
                    part.iter().for_each(|hosted| drop(start_due(&tier, &metadata, hosted)));
                    tokio::task::yield_now().await;
                }
                removal::of_deleted_topics(&tier, &metadata, index).await
            },
        );
    }
    tier.loads.expire(tier.node.clock.monotonic_ms() - tier.settings.cache.idle_ms_max);
}

fn start_due(
    tier: &Arc<Tier>,
    metadata: &Arc<MetadataPartition>,
    hosted: &Arc<HostedPartition>,
) -> Result<(), TierError> {
    let due = survey(tier, metadata, hosted)?;
    if due.has_copy {
        copy::start(tier, metadata, hosted);
    } else {
        tier.ledger.forget_error(Job::Copy(key_of(hosted)));
    }
    if due.has_removals {
        removal::start(tier, metadata, hosted);
    } else {
        tier.ledger.forget_error(Job::Removal(key_of(hosted)));
    }
    tier.continue_erasures(metadata, hosted);
    Ok(())
}

/// The work of a leader.
pub(super) struct Due {
    pub(super) has_copy: bool,
    has_removals: bool,
}

/// Compares a log with its catalog, and moves its start.
pub(super) fn survey(
    tier: &Tier,
    metadata: &MetadataPartition,
    hosted: &Arc<HostedPartition>,
) -> Result<Due, TierError> {
    let now_ms = tier.node.clock.wall_ms();
    let (deletes_all, delay) = (hosted.deletes_tier(), removal::Delay::of(tier, hosted)?);
    let (is_own, is_refused) = (tier.ownership.is_own(), tier.ownership.refusal().is_some());
    let copies_fail = tier.ledger.copy_error(key_of(hosted)).is_some();
    let held = tier.retention.spares_from(&tier.node, hosted);
    let catalog = metadata.catalog.lock();
    let segments = catalog.of(key_of(hosted));
    let (usage, due, has_moved) = hosted.try_log(|log, state| {
        let (start, leads) = (log.log_start_offset(), removal::leads(segments, state));
        if log.config().tiering.is_some() {
            // As in Kafka, ListOffsets still has the last tiered offset when retention has passed it.
            let passed = log.tiered_end().filter(|end| *end <= start);
            let end = segments.tiered_end(Lineage::of(log), log.local_start_offset());
            log.set_tiered_end(end.or(passed));
            if leads && !is_refused {
                expire(segments, log, state.high_watermark().min(held), now_ms)?;
                // KAFKA-19952: retention does not wait for a store that takes no copies.
                if copies_fail && log.log_start_offset() >= log.local_start_offset() {
                    log.delete_records_before(
                        log.expired_end(state.high_watermark(), now_ms)?,
                        now_ms,
                    )?;
                }
            }
        }
        let has_copy = leads && log.is_copy_due(state.high_watermark(), now_ms)?;
        let removals = removal::due(segments, log, state, deletes_all);
        let due = Due { has_copy, has_removals: removals.iter().any(|it| delay.has_work(it)) };
        let mut usage = usage(segments, log, state, &removals);
        if leads && log.config().tiering.is_some() {
            usage.gap = segments
                .gap(Lineage::of(log), log.local_start_offset())
                .map(|it| (it.start, it.end));
            let copied = segments.segments().filter(|it| it.state == State::CopyFinished);
            let ends = copied.map(|it| (log.log_end_offset(), it.end)).max();
            usage.lost = ends.filter(|(end, tiered_end)| end < tiered_end);
        }
        // The copies may be in a store that this broker does not see, so no further segment leaves the disk.
        if !is_own {
            log.set_tiered_end(log.tiered_end().map(|end| end.min(log.local_start_offset())));
        }
        Ok((usage, due, log.log_start_offset() > start))
    })?;
    drop(catalog);
    // In page-cache mode, nothing else asks for this flush.
    if hosted.with_log(|log, _| log.has_unsaved_epochs())? {
        hosted.queue_flush();
    }
    if has_moved {
        hosted.directory().note_removal();
    }
    let before = tier.ledger.usage.lock().insert(key_of(hosted), usage);
    if let (Some(gap), None) = (usage.gap, before.and_then(|it| it.gap)) {
        tracing::error!("{}-{}: {}", hosted.topic, hosted.index, explain_gap(gap));
    }
    if let (Some(lost), None) = (usage.lost, before.and_then(|it| it.lost)) {
        tracing::error!("{}-{}: {}", hosted.topic, hosted.index, explain_loss(lost));
    }
    Ok(due)
}

fn expire(
    segments: &PartitionTier,
    log: &mut Log,
    end: kalda_model::Offset,
    now_ms: kalda_model::WallMs,
) -> Result<(), StorageError> {
    let config = log.config();
    let retention = match config.cleanup_policy.delete {
        true => Retention { ms: config.retention_ms, bytes: config.retention_bytes },
        false => Retention { ms: -1, bytes: -1 },
    };
    let local = Local {
        start: log.local_start_offset(),
        high_watermark: end,
        untiered_bytes: log.untiered().bytes,
    };
    let start = segments.plan_start(Lineage::of(log), local, retention, now_ms);
    if start > log.log_start_offset() {
        tracing::info!(
            "{} begins at offset {start}: older tiered records are due",
            log.dir().display()
        );
        log.delete_records_before(start, now_ms)?;
    }
    Ok(())
}

fn usage(segments: &PartitionTier, log: &Log, state: &Partition, removals: &[&Segment]) -> Usage {
    let bytes = segments.pieces(Lineage::of(log)).map(|piece| piece.size()).sum();
    let (config, untiered) = (log.config(), log.untiered());
    let copying = config.tiering.filter(|tiering| tiering.is_copying);
    let percent = |size: u64, limit: i64| match u64::try_from(limit) {
        Ok(limit @ 1..) => size * 100 / limit,
        _ => 0,
    };
    Usage {
        is_leader: state.is_leader(),
        bytes,
        segments: segments.segments().len() as u64,
        copy_lag_bytes: copying.map_or(0, |_| untiered.sealed_bytes),
        copy_lag_segments: copying.map_or(0, |_| untiered.segments),
        delete_lag_bytes: removals.iter().map(|segment| u64::from(segment.size)).sum(),
        delete_lag_segments: removals.len() as u64,
        retention_percent: percent(bytes + untiered.bytes, config.retention_bytes),
        local_retention_percent: copying
            .map_or(0, |it| percent(log.size_bytes(), it.local_retention_bytes)),
        gap: None,
        lost: None,
    }
}

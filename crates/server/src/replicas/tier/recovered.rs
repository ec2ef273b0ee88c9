//! The first content of a recovered partition's log. Every replica derives the same from the store.

use kalda_extensions::calls::store::StoredPartition;
use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_records::{BatchBuilder, BatchOptions, EndTxnMarker, NO_SEQUENCE, Producer};
use kalda_storage::{AppendError, Continuation, Log, OpenOptions, StorageError};
use kalda_tier::PartitionTier;
use kalda_tier::diskless::{Listed, Salvaged, Tiered};

use super::{Tier, TierError, follow, recover};

/// How the log of a recovered partition begins.
#[derive(Debug)]
pub(crate) struct Beginning {
    /// The state after its tiered segments, if it has any.
    tiered: Option<Continuation>,
    /// The placeholders that follow.
    batches: Vec<u8>,
    pub(crate) summary: StoredPartition,
}

impl Beginning {
    /// The log with the segments that were `found`, and the batches that diskless objects have `listed`.
    pub(super) async fn after(
        tier: &Tier,
        name: &TopicIdPartition,
        found: &PartitionTier,
        listed: Vec<Listed>,
    ) -> Result<Self, TierError> {
        let noted = tier
            .store
            .read_json(&tier.settings.layout.log_start((name.id, name.partition)))
            .await?;
        let noted = Offset(noted.unwrap_or(0).max(0));
        let (topic, partition) = (name.name.clone(), name.partition);
        let mut summary = StoredPartition {
            topic,
            partition,
            start: noted.0,
            end: noted.0,
            ..StoredPartition::default()
        };
        let (newest, mut tiered) = (found.newest().filter(|it| it.end > noted), None);
        // The segments that wait for their deletion must stay behind the new leaders, too.
        summary.leader_epoch = found.newest().map_or(0, |it| it.last_epoch().0);
        if let Some(newest) = newest {
            let first = found.segments().next().map_or(noted, |it| it.start.max(noted));
            let at = tiered.insert(follow::state_after(tier, name, newest, first).await?);
            (summary.start, summary.end, summary.newest_ms) =
                (first.0, at.end.0, Some(newest.newest_ms.0));
            summary.missing = recover::count(&found.lacks(first..at.end));
            summary.producer_max = at.producers.iter().map(|(id, _)| id.own().0).max();
            at.producers.keep_only_open();
            summary.has_undecided = !at.producers.is_empty();
        }
        let end = newest.map(|it| Tiered {
            end: it.end,
            newest_ms: found.segments().map(|it| it.newest_ms).fold(it.newest_ms, WallMs::max),
            leader_epoch: it.last_epoch(),
        });
        let converted = match listed.is_empty() {
            true => None,
            false => {
                tier.store
                    .read_json(&tier.settings.layout.converted_end((name.id, name.partition)))
                    .await?
            }
        };
        let start = noted.max(Offset(converted.unwrap_or(0)));
        let salvaged = tier.aside(move || Salvaged::of(listed, start, end)).await?;
        if let Some((first, end)) = salvaged.offsets {
            (summary.start, summary.end) =
                (if tiered.is_some() { summary.start } else { first.0 }, end.0);
        }
        summary.missing += salvaged.missing;
        summary.has_undecided |= salvaged.transactional > 0;
        summary.newest_ms = summary.newest_ms.max(salvaged.newest_ms.map(|it| it.0));
        summary.leader_epoch = summary.leader_epoch.max(salvaged.leader_epoch.map_or(0, |it| it.0));
        summary.producer_max = summary.producer_max.max(salvaged.producer_max);
        Ok(Self { tiered, batches: salvaged.batches, summary })
    }

    /// Fills a new log and closes it. Returns how to open it.
    pub(crate) fn write(self, mut log: Log, now_ms: WallMs) -> Result<OpenOptions, StorageError> {
        let Self { tiered, batches, summary } = self;
        let (path, log_start) = (log.dir().to_owned(), Offset(summary.start));
        let failed = |error| match error {
            AppendError::Storage(error) => error,
            other => StorageError::corrupt(&path, other.to_string()),
        };
        match tiered {
            Some(at) => log.continue_after_tier(at, now_ms)?,
            None => log.truncate_fully_and_start_at(log_start, now_ms)?,
        }
        if !batches.is_empty() {
            log.append_as_follower(&batches, now_ms).map_err(failed)?;
        }
        // The markers of these transactions were on the lost disks. No consumer may take them for committed.
        let open = log.producers().iter().filter(|(_, it)| it.current_txn_first_offset.is_some());
        for (id, epoch, coordinator_epoch) in
            open.map(|(id, it)| (id, it.epoch, it.coordinator_epoch)).collect::<Vec<_>>()
        {
            let marker =
                EndTxnMarker { committed: false, coordinator_epoch: coordinator_epoch.max(0) };
            let producer = Producer { id, epoch, base_sequence: NO_SEQUENCE };
            let mut batch = BatchBuilder::new(BatchOptions {
                producer,
                is_transactional: true,
                is_control: true,
                ..BatchOptions::default()
            });
            batch.append(
                summary.newest_ms.unwrap_or(0),
                Some(&marker.key()),
                Some(&marker.value()),
                &[],
            );
            let batch = batch.build().expect("a batch without compression can be built");
            log.append_control(batch, LeaderEpoch(summary.leader_epoch), now_ms).map_err(failed)?;
        }
        // The new cluster may give their ids to other producers.
        log.forget_producers()?;
        log.close_clean()?;
        Ok(OpenOptions {
            clean_shutdown: true,
            recovery_point: log.log_end_offset(),
            log_start,
            now_ms,
            is_synced: false,
        })
    }
}

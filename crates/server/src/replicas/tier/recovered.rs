//! The first content of a recovered partition's log. Every replica derives the same from the store.

use std::collections::BTreeSet;
use std::sync::Arc;

use kalda_extensions::calls::store::StoredPartition;
use kalda_model::{CollectTree as _, LeaderEpoch, Offset, WallMs};
use kalda_records::{
    BatchBuilder, BatchHeader, BatchIter, BatchOptions, EndTxnMarker, NO_SEQUENCE, Producer,
};
use kalda_storage::{AppendError, Continuation, Log, OpenOptions, StorageError};
use kalda_tier::PartitionTier;
use kalda_tier::diskless::{Listed, Salvaged, Tiered};

use super::diskless::{Conversions, Lists, index};
use super::recover::Sought;
use super::{Tier, TierError, follow, recover};

/// How the log of a recovered partition begins.
#[derive(Debug, Default)]
pub(crate) struct Beginning {
    /// The state after its tiered segments, if it has any.
    tiered: Option<Continuation>,
    /// The placeholders that follow.
    batches: Vec<u8>,
    pub(crate) summary: StoredPartition,
    /// Whether a restore ends its open transactions.
    pub(super) is_continued: bool,
    /// Whether it is known to have no record that was given up with a snapshot.
    pub(super) is_after_snapshot: bool,
}

impl Beginning {
    /// The log with the segments that were `found`, and the batches in the `lists` of diskless objects.
    pub(super) async fn after(
        tier: &Arc<Tier>,
        sought: &Sought,
        found: &PartitionTier,
        lists: &mut Lists,
    ) -> Result<Self, TierError> {
        let (name, listed) =
            (&sought.name, lists.batches.remove(&sought.key()).unwrap_or_default());
        let (index, index_ms) = match sought.is_diskless {
            true => index::load(tier, sought.key()).await?.unzip(),
            false => (None, None),
        };
        let noted = tier
            .store
            .read_json(&tier.settings.layout.log_start((name.id, name.partition)))
            .await?;
        let noted =
            Offset(noted.unwrap_or(0)).max(index.as_ref().map_or(Offset::ZERO, |it| it.start));
        let (topic, partition) = (name.name.clone(), name.partition);
        let mut summary = StoredPartition {
            topic,
            partition,
            start: noted.0,
            deleted_below: noted.0,
            end: noted.0,
            ..StoredPartition::default()
        };
        let (newest, mut tiered) = (found.newest().filter(|it| it.end > noted), None);
        let conversions = Conversions::load(tier, sought.key()).await?;
        // What waits for its deletion must stay behind the new leaders, too.
        let uploads = listed.iter().filter_map(|it| BatchHeader::peek(&it.placeholder).ok());
        let epochs =
            uploads.map(|it| it.leader_epoch).chain(found.newest().map(|it| it.last_epoch()));
        summary.leader_epoch =
            epochs.chain(conversions.last_epoch(sought.below)).max().map_or(0, |it| it.0);
        if let Some(newest) = newest {
            let first = found.segments().next().map_or(noted, |it| it.start.max(noted));
            let at = tiered.insert(follow::state_after(tier, name, newest, first).await?);
            (summary.start, summary.end, summary.newest_ms) =
                (first.0, at.end.0, Some(newest.newest_ms.0));
            summary.missing = recover::count(&found.lacks(first..at.end));
            summary.producer_max = at.producers.iter().map(|(id, _)| id.own().0).max();
            summary.has_transactions = at.producers.iter().any(|(_, it)| it.coordinator_epoch >= 0);
            at.producers.keep_only_open();
        }
        let end = newest.map(|it| Tiered {
            end: it.end,
            newest_ms: found.segments().map(|it| it.newest_ms).fold(it.newest_ms, WallMs::max),
            leader_epoch: it.last_epoch(),
        });
        // Such an index has all batches that the snapshot has kept.
        let snapshot_ms = lists.snapshot_ms.filter(|ms| index_ms >= Some(*ms));
        let older = snapshot_ms.map(|_| Arc::clone(&lists.older));
        let conversions = conversions.since(snapshot_ms);
        let is_after_snapshot = tiered.is_none() && (older.is_some() || listed.is_empty());
        let needs_entry =
            move |it: &Listed| older.as_ref().is_some_and(|all| all.contains(it.reference.object));
        let salvage = move || {
            Salvaged::with_index(listed, index.as_ref(), needs_entry, noted, &conversions, end)
        };
        let beginning = Self { tiered, summary, is_after_snapshot, ..Self::default() };
        tier.aside(move || beginning.with(salvage())).await
    }

    fn with(mut self, salvaged: Salvaged) -> Self {
        let summary = &mut self.summary;
        if let Some((first, end)) = salvaged.offsets {
            summary.end = end.0;
            if self.tiered.is_none() {
                summary.start = summary.start.max(first.0);
            }
        }
        let of_tier = self.tiered.iter().flat_map(|it| it.producers.iter());
        let mut open: BTreeSet<_> = of_tier.map(|(id, _)| id).collect_tree();
        for batch in BatchIter::new(&salvaged.batches).flatten().filter(|it| it.is_transactional())
        {
            match batch.is_control() {
                true => open.remove(&batch.producer_id()),
                false => open.insert(batch.producer_id()),
            };
        }
        summary.has_undecided = !open.is_empty();
        summary.has_transactions |= summary.has_undecided || salvaged.transactional > 0;
        summary.missing += salvaged.missing;
        summary.newest_ms = summary.newest_ms.max(salvaged.newest_ms.map(|it| it.0));
        summary.leader_epoch = summary.leader_epoch.max(salvaged.leader_epoch.map_or(0, |it| it.0));
        summary.producer_max = summary.producer_max.max(salvaged.producer_max);
        Self { batches: salvaged.batches, ..self }
    }

    /// Fills a new log and closes it. Returns how to open it.
    pub(crate) fn write(self, mut log: Log, now_ms: WallMs) -> Result<OpenOptions, StorageError> {
        let Self { tiered, batches, summary, is_continued, .. } = self;
        let (path, log_start) = (log.dir().to_owned(), Offset(summary.start));
        let failed = |error| match error {
            AppendError::Storage(error) => error,
            other => StorageError::corrupt(&path, other.to_string()),
        };
        // The log start can be within the first batch.
        let first = BatchHeader::peek(&batches).map_or(log_start, |it| it.base_offset);
        match tiered {
            Some(at) => log.continue_after_tier(at, now_ms)?,
            None => log.truncate_fully_and_start_at(first, now_ms)?,
        }
        if !batches.is_empty() {
            log.append_as_follower(&batches, now_ms).map_err(failed)?;
        }
        // The markers of these transactions were on the lost disks. No consumer may take them for committed.
        let open = log
            .producers()
            .iter()
            .filter(|(_, it)| !is_continued && it.current_txn_first_offset.is_some());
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

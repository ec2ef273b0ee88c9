//! Appends to a recovered log what only the backup has.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kalda_client::{TopicPartition, Uuid};
use kalda_model::{ProducerEpoch, ProducerId};
use kalda_records::{BatchIter, BatchView, EndTxnMarker};

use super::cut::{Cut, abort};
use super::fill::Filling;
use super::point::History;
use crate::import::{Import, view};
use crate::leaders::Leaders;
use crate::retries::Retries;
use crate::{Error, Repository, Result};

pub(super) struct Tail {
    pub(super) name: TopicPartition,
    pub(super) id: Uuid,
    pub(super) history: History,
    /// The offsets of the log.
    pub(super) log: Range<i64>,
    /// Its end before the first attempt.
    pub(super) seam: i64,
    /// Whether producers have never been able to write to it.
    pub(super) is_new: bool,
}

pub(super) struct Appended {
    pub(super) end: i64,
    /// The end of a saved batch within which the log had ended.
    pub(super) skipped_below: Option<i64>,
}

impl Tail {
    /// Whether the log and the backup have the same batch at the end of the shorter one.
    pub(super) async fn fits(
        &self,
        leaders: &Arc<Leaders>,
        repository: &Repository,
    ) -> Result<bool> {
        let last = self.log.end.min(self.history.end_min) - 1;
        if last < self.log.start {
            return Ok(true);
        }
        // Retention or compaction may have left nothing to compare.
        let is_harmless = self.is_new || self.log.end >= self.history.end_min;
        let Some(piece) = self.history.pieces.iter().find(|it| (it.first..it.end).contains(&last))
        else {
            return Ok(is_harmless);
        };
        let (saved, log) =
            (repository.piece(piece).await?, Import::new(leaders, self.name.clone(), self.id));
        let own = Retries::default().repeat(|| log.batch_at(last)).await?.unwrap_or_default();
        let has_last = |it: &BatchView<'_>| {
            it.count() > 0 && (it.base_offset().0..it.next_offset().0).contains(&last)
        };
        let [own, saved] =
            [&own, &saved].map(|it| BatchIter::new(it).map_while(|it| it.ok()).find(has_last));
        Ok(own.zip(saved).map_or(is_harmless, |(own, saved)| is_same(&own, &saved)))
    }

    /// No transaction stays open.
    pub(super) async fn append(&self, filling: &Filling) -> Result<Appended> {
        let Self { name, history, .. } = self;
        // The transactions that begin in the store keep their producer ids.
        let (mut open, mut of_store) = (BTreeMap::new(), BTreeSet::new());
        let producers = filling
            .leaders
            .admin
            .describe_producers(name, None)
            .await
            .map_err(Error::about(name))?;
        for it in producers.into_iter().filter(|it| it.current_txn_start_offset >= 0) {
            let id = ProducerId(it.producer_id);
            open.insert(id, ProducerEpoch(it.producer_epoch as i16));
            of_store.extend((it.current_txn_start_offset < self.seam).then_some(id));
        }
        let mut import = Import::new(&filling.leaders, name.clone(), self.id).after(self.log.end);
        let (mut cut, mut end) = (Cut::new(history, filling.times), self.log.end);
        let mut skipped_below = None;
        for piece in history.pieces.iter().filter(|it| it.end > self.log.end) {
            let damaged = |problem| Error::damaged(&piece.place(), problem);
            for mut batch in
                cut.apply(piece, &filling.repository.piece(piece).await?).map_err(damaged)?
            {
                let saved = view(&batch).header();
                if saved.base_offset.0 < end {
                    skipped_below =
                        skipped_below.or(Some(saved.last_offset().0 + 1).filter(|it| *it > end));
                    continue;
                } else if !of_store.contains(&saved.producer_id) {
                    batch = filling.producers.apply(batch).map_err(damaged)?;
                }
                let id = view(&batch).producer_id();
                if saved.is_control() {
                    open.remove(&id);
                    of_store.remove(&saved.producer_id);
                } else if saved.is_transactional() {
                    open.insert(id, saved.producer_epoch);
                }
                end = saved.last_offset().0 + 1;
                import.push(filling.erasures.apply(&self.name, batch).map_err(damaged)?).await?;
            }
        }
        for (offset, (id, epoch)) in (end..).zip(open) {
            import.push(abort(offset, id, epoch, filling.times.decided_ms)).await?;
        }
        Ok(Appended { end: import.finish(history.start, history.end_min).await?, skipped_below })
    }
}

/// Compaction or an erasure may have removed records from one of them, and a restore may have changed the producer id.
fn is_same(own: &BatchView<'_>, saved: &BatchView<'_>) -> bool {
    let outline = |it: &BatchView<'_>| {
        (
            it.base_offset(),
            it.next_offset(),
            it.base_sequence(),
            EndTxnMarker::of(it).map(|it| it.committed),
        )
    };
    let is_rewritten =
        own.count() != saved.count() || own.delete_horizon_ms() != saved.delete_horizon_ms();
    outline(own) == outline(saved)
        && (own.is_control() || is_rewritten || own.payload() == saved.payload())
}

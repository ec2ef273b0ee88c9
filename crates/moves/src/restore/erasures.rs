//! Leaves out of a restore the records that the cluster has erased since the backup.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use kalda_client::{Admin, TopicPartition};
use kalda_extensions::calls::questions;
use kalda_extensions::state::ledger::Ledger;
use kalda_inspect::calls;
use kalda_model::{LeaderEpoch, Offset};
use kalda_records::erase::{self, Erased, Selection, key_hash};
use kalda_records::{BatchView, RecordView};

use super::Shortfall;
use crate::Result;
use crate::erase::ErasureTarget;
use crate::manifest::Topic;

/// The erased records of the restored partitions.
#[derive(Debug, Default)]
pub(super) struct Erasures {
    /// By the name in the target.
    partitions: BTreeMap<TopicPartition, Union>,
    removed: AtomicU64,
}

/// The records of many orders. One pass over a batch serves them all.
#[derive(Debug, Default)]
struct Union {
    by_key: BTreeMap<u32, Vec<Arc<dyn Selection>>>,
    by_offset: BTreeMap<Offset, Vec<Arc<dyn Selection>>>,
}

/// A topic of a restore.
pub(super) struct Restoring<'a> {
    pub(super) saved: &'a Topic,
    /// Its name in the target.
    pub(super) name: &'a str,
    pub(super) partitions: usize,
}

impl Erasures {
    /// Also returns the erasures that cannot be applied to a backup with the state of `time_ms`.
    pub(super) async fn read(
        admin: &Admin,
        topics: &[Restoring<'_>],
        time_ms: i64,
    ) -> Result<(Self, Vec<Shortfall>)> {
        let ledger = calls::ask_any(admin, &questions::erasures_after(0)).await?;
        Ok(Self::of(&ledger.unwrap_or_default(), topics, time_ms))
    }

    fn of(ledger: &Ledger, topics: &[Restoring<'_>], time_ms: i64) -> (Self, Vec<Shortfall>) {
        let (mut erasures, mut unapplied) = (Self::default(), Vec::new());
        let mut note = |topic: Option<&str>, cause: String| {
            let topic = topic.map(str::to_owned);
            unapplied.push(Shortfall { topic, partition: None, reach_ms: None, cause });
        };
        if ledger.forgotten_ms.is_some_and(|forgotten_ms| time_ms < forgotten_ms) {
            note(None, "erased records may return: the cluster has forgotten its oldest erasures since this backup".to_owned());
        }
        for entry in &ledger.entries {
            let is_named = |topic: &&Restoring<'_>| {
                entry.topic_id == topic.saved.id
                    || entry.earlier_ids.contains(&topic.saved.id)
                    || entry.topic == topic.saved.name
                    || entry.topic == topic.name
            };
            for Restoring { saved, name, partitions } in topics.iter().filter(is_named) {
                let Some(order) = entry.order() else {
                    note(
                        Some(&saved.name),
                        "erased records may return: an order needs a later release of Kalda"
                            .to_owned(),
                    );
                    continue;
                };
                // A restore or a shrink gives a topic another id. One from after the erasure has records of its own.
                let is_same = entry.topic_id == saved.id;
                if !is_same && order.time_ms <= time_ms {
                    continue;
                }
                if !is_same && order.target == ErasureTarget::Offset {
                    for (index, bound) in &order.bounds {
                        note(
                            Some(&saved.name),
                            format!(
                                "an erased record may return, if this is the topic in which it was erased: kalda topic erase {name} --partition {index} --offset {}",
                                bound.end - 1
                            ),
                        );
                    }
                }
                for index in 0..*partitions as i32 {
                    let selection = match is_same {
                        true => order.selection(index),
                        false => order.selection_of_earlier_topic(),
                    };
                    if let Some(selection) = selection {
                        let at = TopicPartition::new(*name, index);
                        erasures.partitions.entry(at).or_default().add(selection);
                    }
                }
            }
        }
        (erasures, unapplied)
    }

    /// The batch without the erased records.
    pub(super) fn apply(
        &self,
        at: &TopicPartition,
        batch: Bytes,
    ) -> std::result::Result<Bytes, String> {
        let Some(union) = self.partitions.get(at) else { return Ok(batch) };
        let (view, mut erased) =
            (BatchView::new(&batch).map_err(|it| it.to_string())?, Erased::default());
        let rest =
            erase::from_batch(&view, union, &mut erased).map_err(|error| error.to_string())?;
        self.removed.fetch_add(erased.count, Relaxed);
        Ok(rest.unwrap_or(batch))
    }

    /// The number of records that [`Erasures::apply`] has left out.
    pub(super) fn removed(&self) -> u64 {
        self.removed.load(Relaxed)
    }
}

impl Union {
    fn add(&mut self, selection: Arc<dyn Selection>) {
        match selection.key_hash() {
            Some(hash) => self.by_key.entry(hash).or_default().push(selection),
            None => self.by_offset.entry(selection.offsets().start).or_default().push(selection),
        }
    }
}

impl Selection for Union {
    fn offsets(&self) -> Range<Offset> {
        Offset(0)..Offset(i64::MAX)
    }

    fn key_hash(&self) -> Option<u32> {
        None
    }

    fn has(&self, epoch: LeaderEpoch, record: &RecordView<'_>) -> bool {
        let of_key = record.key.and_then(|key| self.by_key.get(&key_hash(key)));
        let mut candidates = of_key.into_iter().chain(self.by_offset.get(&record.offset)).flatten();
        candidates.any(|one| one.offsets().contains(&record.offset) && one.has(epoch, record))
    }
}

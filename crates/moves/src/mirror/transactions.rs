//! The transactions of the source, as their copies in the target show them. Kafka before 2.8 cannot
//! describe its producers.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::OffsetSpec::Earliest;
use kalda_client::admin::AbortTransaction;
use kalda_client::{Admin, TopicPartition};
use kalda_model::ProducerId;
use tokio::time::Instant;

use super::findings::{self, Finding};
use super::{Clusters, requests};
use crate::leaders::Offsets;
use crate::{Error, Result};

/// The id, the epoch and the last sequence number of a producer.
type Producer = (i64, i32, i32);

/// Watches the transactional producers of some partitions.
#[derive(Default)]
pub(super) struct Transactions {
    /// The producers, and since when they are the same.
    seen: Option<(Vec<Producer>, Instant)>,
}

impl Transactions {
    /// Whether none has been open or has written for `quiet`. Then the source needs no room for markers.
    pub(super) async fn are_over(
        &mut self,
        target: &Admin,
        partitions: &Offsets,
        quiet: Duration,
    ) -> bool {
        let mut states = Vec::new();
        for partition in partitions.keys() {
            let described = target.describe_producers(partition, None).await.ok();
            let idle = described.filter(|all| all.iter().all(|it| it.current_txn_start_offset < 0));
            let Some(producers) = idle else {
                self.seen = None;
                return false;
            };
            // Only a marker gives a producer the epoch of a coordinator.
            let transactional = producers.iter().filter(|it| it.coordinator_epoch >= 0);
            states.extend(
                transactional.map(|it| (it.producer_id, it.producer_epoch, it.last_sequence)),
            );
        }
        states.sort_unstable();
        self.seen.take_if(|(seen, _)| *seen != states);
        self.seen.get_or_insert_with(|| (states, Instant::now())).1.elapsed() >= quiet
    }
}

/// A sentence for each producer whose open transaction may have been committed in another partition.
pub(super) async fn split_transactions(
    target: &Admin,
    partitions: &Offsets,
) -> Result<Vec<String>> {
    let mut by_producer = BTreeMap::<i64, Vec<_>>::new();
    for (partition, _) in partitions.iter().filter(|(_, end)| **end > 0) {
        for state in target.describe_producers(partition, None).await? {
            by_producer
                .entry(ProducerId(state.producer_id).own().0)
                .or_default()
                .push((partition, state));
        }
    }
    let mut split = Vec::new();
    for (id, states) in &by_producer {
        for (partition, open) in states.iter().filter(|(_, it)| it.current_txn_start_offset >= 0) {
            // Only a marker gives a producer the epoch of a coordinator.
            let further = states.iter().find(|(other, it)| {
                other != partition
                    && it.coordinator_epoch >= 0
                    && it.last_timestamp >= open.last_timestamp
            });
            split.extend(further.map(|(other, _)| {
                format!(
                    "the transaction of producer {id} from offset {} of {partition} is aborted there, and may be committed in {other}",
                    open.current_txn_start_offset
                )
            }));
        }
    }
    Ok(split)
}

/// Those that began below the offset of their partition.
pub(super) async fn open_transactions(
    target: &Admin,
    partitions: &Offsets,
) -> Result<Vec<AbortTransaction>> {
    let mut open = Vec::new();
    for (partition, &end) in partitions.iter().filter(|(_, end)| **end > 0) {
        let producers = target.describe_producers(partition, None).await?.into_iter();
        open.extend(producers.filter(|it| (0..end).contains(&it.current_txn_start_offset)).map(
            |it| AbortTransaction {
                partition: partition.clone(),
                producer_id: it.producer_id,
                producer_epoch: it.producer_epoch as i16,
                coordinator_epoch: it.coordinator_epoch.max(0),
            },
        ));
    }
    Ok(open)
}

/// Whether the source has deleted the marker of a transaction before it was copied. No marker will end the copy then.
/// Its records are deleted too, so an abort hides nothing. The partition must end at the same offset in both clusters.
pub(super) async fn has_lost_its_marker(
    Clusters { source, target }: Clusters<'_>,
    open: &AbortTransaction,
) -> Result<bool> {
    let name = &open.partition;
    let starts = requests::offsets(target, [name.clone()], Earliest).await?;
    let Some(&start) = starts.get(name) else { return Ok(false) };
    let here = target.describe_producers(name, None).await?;
    let own = here.iter().find(|it| it.producer_id == open.producer_id);
    if !own.is_some_and(|it| (0..start).contains(&it.current_txn_start_offset)) {
        return Ok(false);
    }
    // If the source cannot tell, the transaction may still be open there.
    let there = source.describe_producers(name, None).await;
    Ok(there.is_ok_and(|all| all.iter().all(|it| it.current_txn_start_offset < 0)))
}

/// Aborts the transactions that a `hanging` finding names, and returns their number. The topic must be switched.
pub(super) async fn abort_hanging(target: &Admin, topic: &str, finding: Finding) -> Result<usize> {
    let name = TopicPartition::new(topic, finding.partition);
    let hanging = open_transactions(target, &[(name, finding.offset)].into()).await?;
    for open in &hanging {
        target.abort_transaction(open).await.map_err(Error::about(&open.partition))?;
    }
    findings::remove(target, topic, &[finding]).await?;
    Ok(hanging.len())
}

//! The transactions of the source, as their copies in the target show them. Kafka before 2.8 cannot
//! describe its producers.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::OffsetSpec::Earliest;
use kalda_client::admin::{AbortTransaction, ProducerState};
use kalda_client::{Admin, TopicPartition};
use kalda_model::ProducerId;
use kalda_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use tokio::time::Instant;

use super::findings::{self, Finding};
use super::{Clusters, requests};
use crate::error::waiting_for;
use crate::leaders::{self, Offsets};
use crate::retries::Retries;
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
        let described =
            leaders::producers(target, &Vec::from_iter(partitions.keys().cloned())).await.ok();
        let all = described.map(|all| Vec::from_iter(all.into_values().flatten()));
        let Some(idle) = all.filter(|all| all.iter().all(|it| it.current_txn_start_offset < 0))
        else {
            self.seen = None;
            return false;
        };
        // Only a marker gives a producer the epoch of a coordinator.
        let transactional = idle.iter().filter(|it| it.coordinator_epoch >= 0);
        let mut states = Vec::from_iter(
            transactional.map(|it| (it.producer_id, it.producer_epoch, it.last_sequence)),
        );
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
    let written = partitions.iter().filter(|(_, end)| **end > 0).map(|(name, _)| name.clone());
    let described = leaders::producers(target, &Vec::from_iter(written)).await?;
    for (partition, states) in &described {
        for state in states {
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

/// A transaction that a replica in the target holds open.
pub(super) struct OpenTransaction {
    pub(super) abort: AbortTransaction,
    first_offset: i64,
    /// Otherwise the leader ignores an abort until the topic is switched.
    pub(super) is_known_to_leader: bool,
}

impl OpenTransaction {
    fn new(partition: &TopicPartition, producer: &ProducerState, is_known_to_leader: bool) -> Self {
        let abort = AbortTransaction {
            partition: partition.clone(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch as i16,
            coordinator_epoch: producer.coordinator_epoch.max(0),
        };
        Self { abort, first_offset: producer.current_txn_start_offset, is_known_to_leader }
    }

    pub(super) async fn end(&self, target: &Admin) -> Result<()> {
        target.abort_transaction(&self.abort).await.map_err(Error::about(&self.abort.partition))
    }
}

/// Those that began below the offset of their partition.
///
/// A replica that has started over at the log start knows no transaction from before it. If such a replica leads, the
/// next leader would hold back its consumers. So the followers tell of the producers that the leader does not know.
pub(super) async fn open_transactions(
    target: &Admin,
    partitions: &Offsets,
) -> Result<Vec<OpenTransaction>> {
    let partitions = Vec::from_iter(partitions.iter().filter(|(_, end)| **end > 0));
    let names = Vec::from_iter(partitions.iter().map(|(name, _)| (*name).clone()));
    let mut forgotten = Retries::default().repeat(|| open_below_start(target, &names)).await?;
    let (mut described, mut open) = (leaders::producers(target, &names).await?, Vec::new());
    for (partition, &end) in partitions {
        let mut producers = described.remove(partition).unwrap_or_default();
        let known = producers.len();
        for other in forgotten.remove(partition).unwrap_or_default() {
            if producers.iter().all(|it| it.producer_id != other.producer_id) {
                producers.push(other);
            }
        }
        for (index, producer) in producers.iter().enumerate() {
            if (0..end).contains(&producer.current_txn_start_offset) {
                open.push(OpenTransaction::new(partition, producer, index < known));
            }
        }
    }
    Ok(open)
}

/// The producers whose open transaction began below the log start, according to any broker that runs.
async fn open_below_start(
    target: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>> {
    let starts = requests::offsets(target, partitions.iter().cloned(), Earliest).await?;
    if let Some(name) = partitions.iter().find(|name| !starts.contains_key(name)) {
        return Err(waiting_for(format!("the start of {name}")));
    }
    let mut by_topic = BTreeMap::<String, Vec<i32>>::new();
    for (name, _) in starts.iter().filter(|(_, start)| **start > 0) {
        by_topic.entry(name.topic.to_string()).or_default().push(name.partition);
    }
    let mut found = BTreeMap::<_, Vec<_>>::new();
    if by_topic.is_empty() {
        return Ok(found);
    }
    let asked = |(name, partition_indexes)| TopicRequest { name, partition_indexes };
    let request = DescribeProducersRequest { topics: by_topic.into_iter().map(asked).collect() };
    for broker in target.nodes().await? {
        for topic in target.connection(broker.id).await?.call(&request).await?.topics {
            // A broker without a replica returns an error for the partition, and no producer.
            for partition in topic.partitions {
                let name = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                let deleted = 0..starts.get(&name).copied().unwrap_or(0);
                let open = partition.active_producers.into_iter();
                let open = open.filter(|it| deleted.contains(&it.current_txn_start_offset));
                found.entry(name).or_default().extend(open.map(|it| ProducerState {
                    producer_id: it.producer_id,
                    producer_epoch: it.producer_epoch,
                    last_sequence: it.last_sequence,
                    last_timestamp: it.last_timestamp,
                    coordinator_epoch: it.coordinator_epoch,
                    current_txn_start_offset: it.current_txn_start_offset,
                }));
            }
        }
    }
    Ok(found)
}

/// Whether the source has deleted the marker of a transaction before it was copied. No marker will end the copy then.
/// Its records are deleted too, so an abort hides nothing. The partition must end at the same offset in both clusters.
pub(super) async fn has_lost_its_marker(
    Clusters { source, target }: Clusters<'_>,
    open: &OpenTransaction,
) -> Result<bool> {
    let name = &open.abort.partition;
    let starts = requests::offsets(target, [name.clone()], Earliest).await?;
    if starts.get(name).is_none_or(|start| open.first_offset >= *start) {
        return Ok(false);
    }
    // If the source cannot tell, the transaction may still be open there.
    let there = source.describe_producers(name, None).await;
    Ok(there.is_ok_and(|all| all.iter().all(|it| it.current_txn_start_offset < 0)))
}

/// Aborts the transactions that a `hanging` finding names, and returns their number. The topic must be switched.
pub(super) async fn abort_hanging(target: &Admin, topic: &str, finding: Finding) -> Result<usize> {
    let name = TopicPartition::new(topic, finding.partition);
    let ends = Offsets::from([(name.clone(), finding.offset)]);
    let mut hanging = open_transactions(target, &ends).await?;
    let (count, mut retries) = (hanging.len(), Retries::default());
    while !hanging.is_empty() {
        for open in &hanging {
            open.end(target).await?;
        }
        // The leader may not have seen yet that the topic is switched.
        hanging = open_transactions(target, &ends).await?;
        if !hanging.is_empty() {
            retries
                .after(waiting_for(format!("the leader of {name} to abort a transaction")))
                .await?;
        }
    }
    findings::remove(target, topic, &[finding]).await?;
    Ok(count)
}

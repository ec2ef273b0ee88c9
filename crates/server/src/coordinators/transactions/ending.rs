//! Sends the markers that end a transaction to the leaders of its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::{TopicPartitions, TransactionEnding, TransactionShard};
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_records::EndTxnMarker;

use super::{Marker, MarkersToWrite, Written, write_markers};
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::{Gathering, LiveShard};
use crate::node::Node;
use crate::node::pauses::Pauses;

/// The first and the longest pause before a marker is sent retry to a partition. Newer metadata
/// ends the pause.
const RETRY: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// Writes the markers until every partition has its own or is deleted. Then notifies the
/// coordinator. Stops when this broker no longer coordinates the transaction: the next coordinator
/// continues.
pub(super) async fn deliver(
    coordinators: &Arc<Coordinators>,
    owner: &Arc<LiveShard<TransactionShard>>,
    ending: TransactionEnding,
) {
    let marker = Marker {
        producer_id: ending.producer_id,
        producer_epoch: ending.producer_epoch,
        end: EndTxnMarker { committed: ending.commit, coordinator_epoch: ending.coordinator_epoch },
        transaction_version: ending.transaction_version,
        decided_ms: Some(ending.decided_ms).filter(|decided| decided.0 > 0),
    };
    let mut left = ending.partitions.clone();
    let mut pauses = Pauses::new(RETRY, RETRY_MAX);
    loop {
        let mut retry = TopicPartitions::new();
        let written = tokio::select! {
            biased;
            () = owner.closed() => return,
            written = write_everywhere(coordinators, marker, &left, &mut retry) => written,
        };
        for (topic, index, error) in written {
            match error {
                ErrorCode::None => {}
                // A newer coordinator has written a marker, and completes the transaction.
                ErrorCode::TransactionCoordinatorFenced => return,
                ErrorCode::InvalidProducerEpoch => tracing::warn!(
                    transactional_id = ending.transactional_id,
                    "{topic}-{index} has a newer epoch of producer {} than the end of its transaction",
                    ending.producer_id
                ),
                // If the partition was deleted, the next attempt skips it.
                _ => {
                    retry.entry(topic).or_default().insert(index);
                }
            }
        }
        if retry.is_empty() {
            break;
        }
        left = retry;
        tokio::select! {
            biased;
            () = coordinators.node.stopping() => return,
            () = owner.closed() => return,
            () = coordinators.transactions.metadata_changed() => {}
            () = tokio::time::sleep(pauses.next()) => {}
        }
    }
    let ended = &coordinators.ended;
    if ending.commit {
        ended.committed.add(1)
    } else {
        ended.aborted.add(1)
    }
    owner.decide(coordinators, |shard, cx| shard.on_markers_written(&ending, cx));
}

/// Writes a marker to all `partitions`, on this broker and on others concurrently. Adds partitions
/// without a leader to `retry`. Skips deleted ones (KAFKA-16352).
async fn write_everywhere(
    coordinators: &Arc<Coordinators>,
    marker: Marker,
    partitions: &TopicPartitions,
    retry: &mut TopicPartitions,
) -> Written {
    let mut by_leader = by_leader(&coordinators.node, partitions);
    if let Some(leaderless) = by_leader.remove(&BrokerId::NONE) {
        *retry = leaderless;
    }
    let local = by_leader.remove(&coordinators.node.id);
    let mut pending = Vec::with_capacity(by_leader.len());
    for (leader, partitions) in by_leader {
        let to_write = MarkersToWrite { marker, partitions: partitions.clone() };
        pending.push((partitions, Gathering::send(coordinators, leader, to_write)));
    }
    let mut written = Written::new();
    if let Some(partitions) = local {
        let here = write_markers(coordinators, &[MarkersToWrite { marker, partitions }]).await;
        written.extend(here.into_iter().flatten());
    }
    for (partitions, response) in pending {
        match response.response().await {
            Ok(results) => written.extend(results),
            Err(error) => written.extend(super::markers::all(&partitions, error)),
        }
    }
    written
}

fn by_leader(node: &Node, partitions: &TopicPartitions) -> BTreeMap<BrokerId, TopicPartitions> {
    let image = node.image();
    let mut by_leader: BTreeMap<BrokerId, TopicPartitions> = BTreeMap::new();
    for (name, indexes) in partitions {
        let Some(topic) = image.topics.by_name(name) else { continue };
        for index in indexes {
            let Some(partition) = topic.partitions.get(index) else { continue };
            let led = by_leader.entry(partition.leader).or_default();
            led.entry(name.clone()).or_default().insert(*index);
        }
    }
    by_leader
}

//! Requests of a partition's leader to the transaction coordinator: to verify that the partition
//! belongs to a transaction, or to add it (KIP-890). Used by Produce and TxnOffsetCommit.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_coordinator::{AddPartitions, Caller, TopicPartitions};
use kalda_model::{BrokerId, CollectTree as _};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};

use super::Written;
use super::markers::all;
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::{Gathered, Gathering, remote};

/// The partitions of one transaction, for its coordinator.
#[derive(Debug)]
pub(super) struct Verification(AddPartitions);

/// Sends the partitions to the coordinator of the transaction, and returns the result for each.
pub(crate) async fn add_partitions(
    coordinators: &Arc<Coordinators>,
    caller: &Caller,
    add: AddPartitions,
) -> Written {
    let partitions = add.partitions.clone();
    let results = ask(coordinators, caller, add).await;
    results.unwrap_or_else(|error| all(&partitions, error))
}

async fn ask(
    coordinators: &Arc<Coordinators>,
    caller: &Caller,
    add: AddPartitions,
) -> Result<Written, ErrorCode> {
    let id = add.transactional_id.clone();
    let coordinator = coordinators.transactions.leader_of(coordinators, &id)?;
    if coordinator != coordinators.node.id {
        return Gathering::send(coordinators, coordinator, Verification(add)).response().await;
    }
    coordinators.transactions.ask(coordinators, &id, caller, add).await
}

impl Gathered for Verification {
    type Response = Written;

    fn gathering(coordinators: &Coordinators) -> &Gathering<Self> {
        &coordinators.transactions.outbox.verifications
    }

    /// The response identifies a request only by its transactional id.
    fn excludes(&self, earlier: &Self) -> bool {
        self.0.transactional_id == earlier.0.transactional_id
    }

    async fn ask(
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
        gathered: &[Self],
    ) -> Result<Vec<Written>, ErrorCode> {
        let response = remote::ask(&coordinators.cluster, to, &request(gathered)).await?;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => Ok(results(gathered, &response)),
            error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
        }
    }
}

fn request(gathered: &[Verification]) -> AddPartitionsToTxnRequest {
    let transactions = gathered.iter().map(|Verification(add)| {
        let topics = add.partitions.iter().map(|(name, indexes)| AddPartitionsToTxnTopic {
            name: name.clone(),
            partitions: indexes.iter().copied().collect(),
        });
        AddPartitionsToTxnTransaction {
            transactional_id: add.transactional_id.clone(),
            producer_id: add.producer_id.0,
            producer_epoch: add.producer_epoch.0,
            verify_only: add.verify_only,
            topics: topics.collect(),
        }
    });
    AddPartitionsToTxnRequest {
        transactions: transactions.collect(),
        ..AddPartitionsToTxnRequest::default()
    }
}

/// The results for the partitions of each request. If the response lacks a partition, its state is
/// unknown, and the producer must send the batch again.
fn results(gathered: &[Verification], response: &AddPartitionsToTxnResponse) -> Vec<Written> {
    let by_id: BTreeMap<&str, &AddPartitionsToTxnResult> = response
        .results_by_transaction
        .iter()
        .map(|result| (result.transactional_id.as_str(), result))
        .collect_tree();
    let result_of = |Verification(add): &Verification| {
        let result = by_id.get(add.transactional_id.as_str());
        result.map_or_else(
            || all(&add.partitions, ErrorCode::NetworkException),
            |result| of_transaction(&add.partitions, result),
        )
    };
    gathered.iter().map(result_of).collect()
}

fn of_transaction(partitions: &TopicPartitions, result: &AddPartitionsToTxnResult) -> Written {
    let mut errors = BTreeMap::new();
    for topic in &result.topic_results {
        for partition in &topic.results_by_partition {
            let error = ErrorCode::from_code(partition.partition_error_code);
            let key = (topic.name.as_str(), partition.partition_index);
            errors.insert(key, error.unwrap_or(ErrorCode::UnknownServerError));
        }
    }
    let mut written = all(partitions, ErrorCode::NetworkException);
    for (topic, index, error) in &mut written {
        *error = errors.get(&(topic.as_str(), *index)).copied().unwrap_or(*error);
    }
    written
}

//! AddPartitionsToTxn (key 24, v0–5): adds partitions to a transaction. v2 adds PRODUCER_FENCED.
//! From v4 on, only brokers send it: with several transactions, and optionally only to verify that
//! the partitions belong to them (KIP-890).

use std::collections::BTreeMap;

use kalda_coordinator::{AddPartitions, TopicPartitions};
use kalda_metadata::Image;
use kalda_model::{CollectTree as _, ProducerEpoch, ProducerId};
use kalda_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
};
use kalda_protocol::{ApiKey, ErrorCode, downgrade_error};

use super::group_caller::caller;
use crate::config::settings::InternalTopic;
use crate::node::in_order::in_order;
use crate::requests::dispatch::{Handle, RequestContext};

/// From this version on, a request has several transactions.
const MANY_TRANSACTIONS: i16 = 4;
/// From this version on, the broker adds a partition for a producer that does not add it itself.
const ADDED_BY_BROKER: i16 = 5;

impl Handle for AddPartitionsToTxnRequest {
    const MAY_OVERLAP: bool = true;

    fn is_in_line(&self, version: i16) -> bool {
        version < MANY_TRANSACTIONS
    }

    async fn handle(self, cx: &RequestContext) -> AddPartitionsToTxnResponse {
        let mut response = AddPartitionsToTxnResponse::default();
        if cx.version < MANY_TRANSACTIONS {
            let add = AddPartitions {
                transactional_id: self.v3_and_below_transactional_id,
                producer_id: ProducerId(self.v3_and_below_producer_id),
                producer_epoch: ProducerEpoch(self.v3_and_below_producer_epoch),
                partitions: partitions(self.v3_and_below_topics),
                verify_only: false,
                client_version: 0,
            };
            response.results_by_topic_v3_and_below = one(add, cx).await;
            return response;
        }
        let client_version = if cx.version >= ADDED_BY_BROKER { 2 } else { 0 };
        let results = in_order(self.transactions, |transaction| {
            let add = AddPartitions {
                transactional_id: transaction.transactional_id.clone(),
                producer_id: ProducerId(transaction.producer_id),
                producer_epoch: ProducerEpoch(transaction.producer_epoch),
                partitions: partitions(transaction.topics),
                verify_only: transaction.verify_only,
                client_version,
            };
            let cx = cx.clone();
            async move {
                AddPartitionsToTxnResult {
                    transactional_id: transaction.transactional_id,
                    topic_results: one(add, &cx).await,
                }
            }
        });
        response.results_by_transaction = results.await;
        response
    }
}

async fn one(mut add: AddPartitions, cx: &RequestContext) -> Vec<AddPartitionsToTxnTopicResult> {
    let partitions = add.partitions.clone();
    // Only brokers may add the partitions with the offsets of groups. No producer writes to a filtered view.
    let image = cx.broker.node.image();
    let is_closed = |topic: &str| {
        cx.version < MANY_TRANSACTIONS && InternalTopic::named(topic).is_some()
            || image.topics.by_name(topic).is_some_and(|view| view.filter().is_some())
    };
    let missing = missing(&image, &partitions);
    let outcome = if missing.is_empty() && !partitions.keys().any(|topic| is_closed(topic)) {
        let id = add.transactional_id.clone();
        // The markers must go to the source of an alias.
        let source = |name: &str| image.source_by_name(name).map(|it| it.name.to_string());
        add.partitions = TopicPartitions::new();
        for (name, indexes) in &partitions {
            add.partitions.entry(source(name).unwrap_or_default()).or_default().extend(indexes);
        }
        let added = cx
            .broker
            .coordinators
            .transactions
            .ask(&cx.broker.coordinators, &id, &caller(cx), add)
            .await;
        let added = added.map(|all| {
            all.into_iter()
                .map(|(name, index, error)| ((name, index), error))
                .collect_tree::<BTreeMap<_, _>>()
        });
        with_error(&partitions, |name, index| match &added {
            Ok(errors) => {
                let error = errors.get(&(source(name).unwrap_or_default(), index));
                error.copied().unwrap_or(ErrorCode::OperationNotAttempted)
            }
            Err(error) => *error,
        })
    } else {
        // All or nothing: only the invalid partitions get their own error.
        with_error(&partitions, |topic, index| {
            let is_missing = missing.get(topic).is_some_and(|indexes| indexes.contains(&index));
            if is_closed(topic) {
                ErrorCode::TopicAuthorizationFailed
            } else if is_missing {
                ErrorCode::UnknownTopicOrPartition
            } else {
                ErrorCode::OperationNotAttempted
            }
        })
    };
    let mut topics: BTreeMap<String, Vec<AddPartitionsToTxnPartitionResult>> = BTreeMap::new();
    for (topic, partition_index, error) in outcome {
        let error = downgrade_error(ApiKey::AddPartitionsToTxn, cx.version, error);
        topics.entry(topic).or_default().push(AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: error.code(),
        });
    }
    let topics = topics.into_iter();
    topics
        .map(|(name, results_by_partition)| AddPartitionsToTxnTopicResult {
            name,
            results_by_partition,
        })
        .collect()
}

fn partitions(topics: Vec<AddPartitionsToTxnTopic>) -> TopicPartitions {
    let mut partitions = TopicPartitions::new();
    for topic in topics {
        partitions.entry(topic.name).or_default().extend(topic.partitions);
    }
    partitions
}

fn missing(image: &Image, partitions: &TopicPartitions) -> TopicPartitions {
    let mut missing = TopicPartitions::new();
    for (topic, indexes) in partitions {
        let known = image.topics.by_name(topic);
        let exists = |index: &i32| known.is_some_and(|known| known.partitions.contains_key(index));
        let unknown: std::collections::BTreeSet<i32> =
            indexes.iter().copied().filter(|index| !exists(index)).collect_tree();
        if !unknown.is_empty() {
            missing.insert(topic.clone(), unknown);
        }
    }
    missing
}

fn with_error(
    partitions: &TopicPartitions,
    error: impl Fn(&str, i32) -> ErrorCode,
) -> Vec<(String, i32, ErrorCode)> {
    let mut outcome = Vec::new();
    for (topic, indexes) in partitions {
        outcome.extend(indexes.iter().map(|index| (topic.clone(), *index, error(topic, *index))));
    }
    outcome
}

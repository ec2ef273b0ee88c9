//! Verifies with the transaction coordinator which batches of a request may start a transaction in
//! their partitions. This happens before the first append.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kalda_coordinator::TopicPartitions;
use kalda_metadata::Image;
use kalda_model::ProducerId;
use kalda_partitions::hosted::{HostedPartition, SwitchWait, VerificationGuard};
use kalda_protocol::ErrorCode;
use kalda_protocol::produce::{ProducePartitionView, ProduceView};
use kalda_records::BatchHeader;

use super::{alias, find, known, movable};
use crate::requests::dispatch::RequestContext;
use crate::requests::handlers::verify_transaction::{
    ClientTransactions, TransactionalProducer, verify,
};

/// From these versions on, clients know TRANSACTION_ABORTABLE, and the leader adds partitions.
const ABORTABLE: i16 = 11;
const IMPLICIT: i16 = 12;

/// The results by the positions of topic and partition in the request.
#[derive(Debug, Default)]
pub(super) struct Verified {
    outcomes: HashMap<(usize, usize), Result<VerificationGuard, ErrorCode>>,
    /// The error for all transactional batches.
    refusal: Option<ErrorCode>,
    /// The metadata that chose the ids for aliases. The append must choose the same ones.
    pub(super) image: Option<Arc<Image>>,
}

/// A partition that the coordinator must verify.
struct Pending {
    at: (usize, usize),
    name: String,
    partition: Arc<HostedPartition>,
    guard: VerificationGuard,
    producer: TransactionalProducer,
    /// The id under which the partition knows the producer.
    id_in_log: ProducerId,
}

impl Verified {
    /// Verifies the partitions in which a transaction starts.
    pub(super) async fn of(
        cx: &RequestContext,
        request: &ProduceView<'_>,
        switches: &mut SwitchWait,
    ) -> Self {
        let mut verified = Self::default();
        let pending = {
            let movable = movable(&cx.broker, cx.version, request);
            let _pinned = switches.pin(&movable).await;
            verified.collect(cx, request)
        };
        let Some(first) = pending.first() else { return verified };
        let producer = first.producer.clone();
        let is_same = |partition: &&Pending| {
            partition.producer.id == producer.id && partition.producer.epoch == producer.epoch
        };
        if !pending.iter().all(|partition| is_same(&partition)) {
            verified.refusal = Some(ErrorCode::InvalidProducerIdMapping);
            return verified;
        }
        // Each transaction passes here, so the node learns a producer only once.
        let mark = producer.id.0.wrapping_add(1);
        if cx.caller.row.producer.swap(mark, Ordering::Relaxed) != mark {
            cx.broker.node.introduce_producer(producer.id, cx.caller.actor());
        }
        let client = client(cx.version);
        let mut partitions = TopicPartitions::new();
        for partition in &pending {
            partitions.entry(partition.name.clone()).or_default().insert(partition.partition.index);
        }
        let is_off = !cx.broker.node.dynamic().verifies_transactions;
        let refused = if is_off && client != ClientTransactions::Implicit {
            Vec::new()
        } else {
            verify(cx, &producer, partitions, client).await
        };
        for partition in pending {
            let is_this = |topic: &str, index: i32| {
                topic == partition.name && index == partition.partition.index
            };
            let error = refused.iter().find(|(topic, index, _)| is_this(topic, *index));
            let outcome = match error {
                None => Ok(partition.guard),
                Some((_, _, error)) => {
                    partition.partition.end_verification(partition.id_in_log);
                    Err(for_producer(*error, client))
                }
            };
            verified.outcomes.insert(partition.at, outcome);
        }
        verified
    }

    /// The guard for the append of a batch; `None` if it needs none.
    pub(super) fn guard(
        &self,
        topic: usize,
        partition: usize,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        if let Some(error) = self.refusal {
            return Err(error);
        }
        self.outcomes.get(&(topic, partition)).copied().transpose()
    }

    fn collect(&mut self, cx: &RequestContext, request: &ProduceView<'_>) -> Vec<Pending> {
        let mut collected = Vec::new();
        let is_implicit = client(cx.version) == ClientTransactions::Implicit;
        for (topic_at, topic) in request.topics().enumerate() {
            for (partition_at, data) in topic.partitions().enumerate() {
                let Some(header) = transactional(&data) else { continue };
                let Some(id) = request.transactional_id.map(str::to_owned) else {
                    self.refusal = Some(ErrorCode::TransactionalIdAuthorizationFailed);
                    return Vec::new();
                };
                let image = self.image.get_or_insert_with(|| cx.broker.node.image());
                // The append finds and reports all other errors.
                let Ok(partition) = find(cx.broker.as_ref(), cx.version, image, &topic, data.index)
                else {
                    continue;
                };
                let (producer, epoch) = (header.producer_id, header.producer_epoch);
                let Ok(named) = known(cx.version, image, &topic) else { continue };
                let Ok(id_in_log) = alias::producer_in_log(image, named, data.index, producer)
                else {
                    continue;
                };
                let guard = match partition.begin_verification(id_in_log, epoch, is_implicit) {
                    Ok(Some(guard)) => guard,
                    Ok(None) => continue,
                    // The cause may be gone at the append, which would then fail the transaction for its missing guard.
                    Err(error) => {
                        self.outcomes.insert((topic_at, partition_at), Err(error));
                        continue;
                    }
                };
                collected.push(Pending {
                    at: (topic_at, partition_at),
                    name: partition.topic.to_string(),
                    partition,
                    guard,
                    producer: TransactionalProducer { transactional_id: id, id: producer, epoch },
                    id_in_log,
                });
            }
        }
        collected
    }
}

/// Whether the request may need a coordinator before the append.
pub(super) fn is_needed(request: &ProduceView<'_>) -> bool {
    request.topics().any(|topic| topic.partitions().any(|partition| is_transactional(&partition)))
}

pub(super) fn is_transactional(partition: &ProducePartitionView<'_>) -> bool {
    transactional(partition).is_some()
}

/// The header of a transactional batch.
#[inline]
fn transactional(partition: &ProducePartitionView<'_>) -> Option<BatchHeader> {
    BatchHeader::peek_transactional(partition.records?)
}

fn client(version: i16) -> ClientTransactions {
    match version {
        IMPLICIT.. => ClientTransactions::Implicit,
        ABORTABLE.. => ClientTransactions::NamedAbortable,
        _ => ClientTransactions::Named,
    }
}

/// Translates an error for the producer. Temporary errors become one that it retries.
fn for_producer(error: ErrorCode, client: ClientTransactions) -> ErrorCode {
    match error {
        ErrorCode::ConcurrentTransactions if client == ClientTransactions::Implicit => error,
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::NetworkException => ErrorCode::NotEnoughReplicas,
        error => error,
    }
}

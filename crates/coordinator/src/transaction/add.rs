//! Adds partitions to a transaction. The producer sends AddPartitionsToTxn or AddOffsetsToTxn, or
//! the partition's leader sends a request at the first write (KIP-890).

use kalda_model::{ProducerEpoch, ProducerId};
use kalda_protocol::ErrorCode;

use super::TransactionShard;
use super::producers::Sender;
use super::request::TransactionRequest;
use super::state::{State, Transaction, is_marker_epoch};
use crate::decision::{Context, Decision, TopicPartitions};
use crate::request::{Growth, ShardResponse};

/// Adds partitions to a transaction, or verifies that they belong to it.
#[derive(Clone, Debug, PartialEq)]
pub struct AddPartitions {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer id of the request.
    pub producer_id: ProducerId,
    /// The producer epoch of the request.
    pub producer_epoch: ProducerEpoch,
    /// The partitions. They exist.
    pub partitions: TopicPartitions,
    /// Only verify; do not add.
    pub verify_only: bool,
    /// The `transaction.version` of the client: 2 if its epoch increases with every transaction,
    /// otherwise 0.
    pub client_version: i16,
}

/// The result for each partition.
type Added = Vec<(String, i32, ErrorCode)>;

impl TransactionRequest for AddPartitions {
    type Response = Added;

    fn transactional_id(&self) -> &str {
        &self.transactional_id
    }

    fn growth_in(&self, _shard: &TransactionShard) -> Growth {
        if self.verify_only { Growth::None } else { Growth::Change }
    }

    fn sender(&self) -> Sender {
        Sender::ProducerOrLeader
    }

    fn attempt(
        &self,
        shard: &mut TransactionShard,
        cx: &Context<'_>,
        out: &mut Decision,
    ) -> Result<Added, ErrorCode> {
        let id = self.transactional_id();
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let transaction = shard.ids.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if transaction.producer_id != self.producer_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if transaction.epoch != self.producer_epoch || is_marker_epoch(transaction.epoch) {
            return Err(transaction.refusal_of(self.producer_id, self.producer_epoch));
        }
        if transaction.state.is_ending() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if self.verify_only {
            return Ok(verify(transaction, self));
        }
        let is_added =
            transaction.state == State::Ongoing && transaction.contains(&self.partitions);
        if !is_added {
            let added = transaction.add(&self.partitions, self.client_version, cx.wall_ms);
            shard.log(id, &added, cx, out);
        }
        Ok(all(&self.partitions, ErrorCode::None))
    }

    fn refused(&self, error: ErrorCode) -> Added {
        all(&self.partitions, error)
    }
}

impl ShardResponse for Added {
    fn refuse(&mut self, error: ErrorCode) {
        for (_, _, code) in self {
            if *code == ErrorCode::None {
                *code = error;
            }
        }
    }
}

/// Returns for each partition whether it belongs to the transaction.
fn verify(transaction: &Transaction, request: &AddPartitions) -> Added {
    let is_part = |topic: &str, index: i32| {
        transaction.state == State::Ongoing
            && transaction.partitions.get(topic).is_some_and(|known| known.contains(&index))
    };
    let mut verified = all(&request.partitions, ErrorCode::None);
    for (topic, index, error) in &mut verified {
        if !is_part(topic, *index) {
            *error = ErrorCode::TransactionAbortable;
        }
    }
    verified
}

/// The same error code for each partition.
fn all(partitions: &TopicPartitions, error: ErrorCode) -> Added {
    let one = |(topic, indexes): (&String, &std::collections::BTreeSet<i32>)| {
        indexes.iter().map(|index| (topic.clone(), *index, error)).collect::<Vec<_>>()
    };
    partitions.iter().flat_map(one).collect()
}

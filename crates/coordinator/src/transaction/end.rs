//! EndTxn: logs whether a transaction commits or aborts. After the response, markers carry the
//! outcome to the partitions.

use kalda_model::{ProducerEpoch, ProducerId};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};

use super::TransactionShard;
use super::producers::Sender;
use super::request::{NeedsProducerId, TransactionRequest};
use super::state::{State, Transaction, is_exhausted, is_marker_epoch};
use crate::decision::{Context, Decision};
use crate::request::ShardResponse;

/// How the producer id and epoch of the request relate to the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Relation {
    /// They are current.
    Current,
    /// They are from before the end of the transaction. The producer missed the response and
    /// repeats the request (KIP-890).
    Repeated,
}

/// Commits or aborts a transaction.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    /// The producer's request.
    pub request: EndTxnRequest,
    /// An unused producer id, after the shard has returned [`NeedsProducerId`].
    pub spare: Option<ProducerId>,
    /// The `transaction.version` of the client: 2 if its epoch increases with every transaction,
    /// otherwise 0.
    pub client_version: i16,
}

impl TransactionRequest for EndTransaction {
    type Response = Result<EndTxnResponse, NeedsProducerId>;

    fn transactional_id(&self) -> &str {
        &self.request.transactional_id
    }

    fn sender(&self) -> Sender {
        Sender::Producer
    }

    fn attempt(
        &self,
        shard: &mut TransactionShard,
        cx: &Context<'_>,
        out: &mut Decision,
    ) -> Result<Self::Response, ErrorCode> {
        let Self { request, spare, client_version } = self;
        let (id, client_version) = (self.transactional_id(), *client_version);
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let transaction = shard.ids.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        let relation = relation(transaction, request, client_version)?;
        let commit = request.committed;
        let done = |commit_state: bool| {
            if commit == commit_state {
                Ok(Ok(response(transaction.producer_id, transaction.epoch)))
            } else {
                Err(ErrorCode::InvalidTxnState)
            }
        };
        match (transaction.state, relation) {
            (State::Ongoing, _) => {}
            // In version 2, an empty transaction can be aborted, because adding its partitions may
            // have failed.
            (State::Empty, _) if !commit && client_version >= 2 => {}
            (State::CompleteCommit | State::CompleteAbort, Relation::Current)
                if !commit && client_version >= 2 => {}
            (State::CompleteCommit, Relation::Current) if client_version >= 2 => {
                return Err(ErrorCode::InvalidTxnState);
            }
            (State::CompleteAbort, Relation::Current) if client_version >= 2 => {
                return Err(ErrorCode::InvalidTxnState);
            }
            (State::CompleteCommit, _) => return done(true),
            (State::CompleteAbort, _) => return done(false),
            (State::PrepareCommit | State::PrepareAbort, _) => {
                let same = commit == (transaction.state == State::PrepareCommit);
                return Err(if same {
                    ErrorCode::ConcurrentTransactions
                } else {
                    ErrorCode::InvalidTxnState
                });
            }
            (State::Empty | State::Dead | State::PrepareEpochFence, _) => {
                return Err(ErrorCode::InvalidTxnState);
            }
        }
        let needs_id = client_version >= 2 && is_exhausted(transaction.epoch);
        if needs_id && spare.is_none() {
            return Ok(Err(NeedsProducerId));
        }
        let spare = spare.filter(|_| needs_id);
        let ended = transaction.end(commit, client_version, spare, cx.wall_ms);
        shard.log_end(id, &ended, cx, out);
        // The producer continues with this id and epoch, even before the markers are written.
        Ok(Ok(match ended.next_producer_id {
            ProducerId::NONE => response(ended.producer_id, ended.epoch),
            next => response(next, ProducerEpoch(0)),
        }))
    }

    fn refused(&self, error: ErrorCode) -> Self::Response {
        Ok(refused(error))
    }
}

impl ShardResponse for Result<EndTxnResponse, NeedsProducerId> {
    fn refuse(&mut self, error: ErrorCode) {
        if let Ok(response) = self {
            *response = refused(error);
        }
    }
}

fn relation(
    transaction: &Transaction,
    request: &EndTxnRequest,
    client_version: i16,
) -> Result<Relation, ErrorCode> {
    let (id, epoch) = (ProducerId(request.producer_id), ProducerEpoch(request.producer_epoch));
    let has_ended = !matches!(transaction.state, State::Ongoing | State::Empty);
    let is_repeatable = client_version >= 2 && transaction.version >= 2 && has_ended;
    // After the last epoch, the producer continues with a new producer id.
    let overflowed = is_repeatable
        && transaction.previous_producer_id == id
        && is_exhausted(epoch)
        && transaction.epoch == ProducerEpoch(0);
    if overflowed {
        return Ok(Relation::Repeated);
    }
    if transaction.producer_id != id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let is_beyond = is_marker_epoch(transaction.epoch) && !transaction.state.is_ending();
    if is_beyond || is_marker_epoch(epoch) {
        return Err(ErrorCode::ProducerFenced);
    }
    if is_repeatable && i32::from(transaction.epoch.0) == i32::from(epoch.0) + 1 {
        return Ok(Relation::Repeated);
    }
    if transaction.epoch != epoch {
        return Err(transaction.refusal_of(id, epoch));
    }
    if is_repeatable && transaction.state.is_ending() {
        // The producer has the response to its last transaction and ends the next, empty one before
        // the markers of the last are written.
        return Err(ErrorCode::ConcurrentTransactions);
    }
    Ok(Relation::Current)
}

fn response(producer_id: ProducerId, epoch: ProducerEpoch) -> EndTxnResponse {
    EndTxnResponse {
        producer_id: producer_id.0,
        producer_epoch: epoch.0,
        ..EndTxnResponse::default()
    }
}

fn refused(error: ErrorCode) -> EndTxnResponse {
    EndTxnResponse { error_code: error.code(), ..EndTxnResponse::default() }
}

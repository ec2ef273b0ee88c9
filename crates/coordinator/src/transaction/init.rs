//! InitProducerId with a transactional id: gives a producer the next epoch and fences the previous
//! producer.

use kalda_model::{ProducerEpoch, ProducerId};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::producers::Sender;
use super::request::{NeedsProducerId, TransactionRequest};
use super::state::{State, Transaction, is_exhausted};
use super::{TransactionShard, server_version};
use crate::decision::{Context, Decision};
use crate::records::NAME_BYTES_MAX;
use crate::request::{Growth, ShardResponse};

/// The producer id and epoch that the request claims (KIP-360).
#[derive(Clone, Copy)]
struct Claimed {
    producer_id: ProducerId,
    epoch: ProducerEpoch,
}

/// The result of an InitProducerId request.
enum Step {
    /// The new state of the transactional id. The previous epoch is set if the producer may repeat
    /// the request with it.
    Take(Box<Transaction>, Option<ProducerEpoch>),
    /// A repeated request, which gets the same response.
    Repeat,
    NeedsProducerId,
}

/// InitProducerId with a transactional id.
#[derive(Clone, Debug)]
pub struct InitProducer {
    /// The producer's request. It has a transactional id.
    pub request: InitProducerIdRequest,
    /// An unused producer id, after the shard has returned [`NeedsProducerId`].
    pub spare: Option<ProducerId>,
}

impl TransactionRequest for InitProducer {
    type Response = Result<InitProducerIdResponse, NeedsProducerId>;

    fn transactional_id(&self) -> &str {
        self.request.transactional_id.as_deref().unwrap_or_default()
    }

    fn growth_in(&self, shard: &TransactionShard) -> Growth {
        if shard.ids.contains_key(self.transactional_id()) { Growth::None } else { Growth::New }
    }

    fn sender(&self) -> Sender {
        if self.request.producer_id < 0 { Sender::NewProducer } else { Sender::Producer }
    }

    fn attempt(
        &self,
        shard: &mut TransactionShard,
        cx: &Context<'_>,
        out: &mut Decision,
    ) -> Result<Self::Response, ErrorCode> {
        let (id, spare) = (self.transactional_id(), self.spare);
        let timeout_ms = self.request.transaction_timeout_ms;
        if id.is_empty() || id.len() > NAME_BYTES_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        if timeout_ms <= 0 || timeout_ms > shard.settings.max_timeout_ms {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        let claimed = claimed(&self.request)?;
        let Some(transaction) = shard.ids.get(id) else {
            // An expired id starts again, even if the request has its old producer id.
            let Some(spare) = spare else { return Ok(Err(NeedsProducerId)) };
            let begun = Transaction::begin(spare, timeout_ms, server_version(cx), cx.wall_ms);
            shard.log(id, &begun, cx, out);
            return Ok(Ok(response(&begun)));
        };
        let step = shard.take_over(id, transaction, timeout_ms, claimed, spare, cx, out)?;
        match step {
            Step::NeedsProducerId => Ok(Err(NeedsProducerId)),
            Step::Repeat => Ok(Ok(response(transaction))),
            Step::Take(taken, last_epoch) => {
                shard.log(id, &taken, cx, out);
                shard.next_last_epoch = last_epoch.map(|epoch| (id.to_owned(), epoch));
                Ok(Ok(response(&taken)))
            }
        }
    }

    fn refused(&self, error: ErrorCode) -> Self::Response {
        Ok(refused(error))
    }
}

impl ShardResponse for Result<InitProducerIdResponse, NeedsProducerId> {
    fn refuse(&mut self, error: ErrorCode) {
        if let Ok(response) = self {
            *response = refused(error);
        }
    }
}

impl TransactionShard {
    #[allow(clippy::too_many_arguments)] // The parts of the request and its context.
    fn take_over(
        &self,
        id: &str,
        transaction: &Transaction,
        timeout_ms: i32,
        claimed: Option<Claimed>,
        spare: Option<ProducerId>,
        cx: &Context<'_>,
        out: &mut Decision,
    ) -> Result<Step, ErrorCode> {
        if claimed.is_some_and(|claimed| !has_producer_id(transaction, claimed)) {
            return Err(ErrorCode::ProducerFenced);
        }
        match transaction.state {
            State::PrepareCommit | State::PrepareAbort => Err(ErrorCode::ConcurrentTransactions),
            State::Ongoing => {
                // Abort the transaction and fence its producer. The new producer then repeats its
                // request. A producer with an old epoch must not abort a transaction.
                let is_behind = |claimed: Claimed| claimed.epoch != transaction.epoch;
                if let Some(claimed) = claimed.filter(|claimed| is_behind(*claimed)) {
                    return Err(transaction.refusal_of(claimed.producer_id, claimed.epoch));
                }
                let fenced = transaction.fence(server_version(cx), cx.wall_ms);
                self.log_end(id, &fenced, cx, out);
                Err(ErrorCode::ConcurrentTransactions)
            }
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                let last_epoch = self.last_epochs.get(id).copied();
                match claimed {
                    Some(claimed) if !is_current(transaction, claimed) => {
                        // The producer missed the last response, and no other producer was
                        // initialized since.
                        let is_repeated = Some(claimed.epoch) == last_epoch;
                        if is_repeated {
                            Ok(Step::Repeat)
                        } else {
                            Err(transaction.refusal_of(claimed.producer_id, claimed.epoch))
                        }
                    }
                    _ if is_exhausted(transaction.epoch) => Ok(match spare {
                        None => Step::NeedsProducerId,
                        Some(spare) => {
                            let rotated = transaction.rotate(spare, timeout_ms, cx.wall_ms);
                            Step::Take(Box::new(rotated), claimed.map(|_| transaction.epoch))
                        }
                    }),
                    _ => {
                        let bumped = transaction.bump_epoch(timeout_ms, cx.wall_ms);
                        Ok(Step::Take(Box::new(bumped), claimed.map(|_| transaction.epoch)))
                    }
                }
            }
            State::Dead | State::PrepareEpochFence => Err(ErrorCode::InvalidTxnState),
        }
    }
}

fn claimed(request: &InitProducerIdRequest) -> Result<Option<Claimed>, ErrorCode> {
    let claimed = Claimed {
        producer_id: ProducerId(request.producer_id),
        epoch: ProducerEpoch(request.producer_epoch),
    };
    match (claimed.producer_id.0 >= 0, claimed.epoch.0 >= 0) {
        (true, true) => Ok(Some(claimed)),
        (false, false) => Ok(None),
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// Whether the claimed producer id is the current one, or the previous one with its last epoch.
fn has_producer_id(transaction: &Transaction, claimed: Claimed) -> bool {
    claimed.producer_id == transaction.producer_id
        || claimed.producer_id == transaction.previous_producer_id && is_exhausted(claimed.epoch)
}

fn is_current(transaction: &Transaction, claimed: Claimed) -> bool {
    claimed.producer_id == transaction.producer_id && claimed.epoch == transaction.epoch
}

fn response(transaction: &Transaction) -> InitProducerIdResponse {
    InitProducerIdResponse {
        producer_id: transaction.producer_id.0,
        producer_epoch: transaction.epoch.0,
        ..InitProducerIdResponse::default()
    }
}

fn refused(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code: error.code(),
        producer_epoch: ProducerEpoch::NONE.0,
        ..InitProducerIdResponse::default()
    }
}

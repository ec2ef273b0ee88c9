//! The requests of a transaction shard for one transactional id.

use std::fmt::Debug;

use kalda_protocol::ErrorCode;

use super::TransactionShard;
use super::held::Waiting;
use super::producers::Sender;
use crate::decision::{Context, Decision};
use crate::request::{Asked, Growth, ShardRequest, ShardResponse};

/// A request that changes a transaction. It waits while the markers of the previous transaction are
/// written, which saves the producer a retry.
pub trait TransactionRequest: Debug + Send + 'static {
    /// The response to this request.
    type Response: ShardResponse;

    /// The transactional id.
    fn transactional_id(&self) -> &str;

    /// Who sends the request.
    fn sender(&self) -> Sender;

    /// As [`ShardRequest::growth`].
    fn growth_in(&self, _shard: &TransactionShard) -> Growth {
        Growth::None
    }

    /// Decides the request with the current state.
    fn attempt(
        &self,
        shard: &mut TransactionShard,
        cx: &Context<'_>,
        out: &mut Decision,
    ) -> Result<Self::Response, ErrorCode>;

    /// The response with an error.
    fn refused(&self, error: ErrorCode) -> Self::Response;
}

impl<R: TransactionRequest> ShardRequest<TransactionShard> for R {
    type Response = R::Response;

    fn growth(&self, shard: &TransactionShard) -> Growth {
        self.growth_in(shard)
    }

    fn decide(self, shard: &mut TransactionShard, asked: Asked<'_, R::Response>) -> Decision {
        let mut out = shard.decision_at(asked.cx);
        let until_ms = asked.cx.now_ms + shard.settings.held_ms_max;
        let outcome = self.attempt(shard, asked.cx, &mut out);
        let error = outcome.as_ref().err().copied().unwrap_or(ErrorCode::None);
        shard.producers.on_request(self.transactional_id(), self.sender(), asked.caller, error);
        Waiting { to: asked.to, request: self, until_ms }
            .conclude(outcome, shard, asked.cx, &mut out);
        out
    }
}

/// The request needs an unused producer id. The caller gets one and repeats the request with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NeedsProducerId;

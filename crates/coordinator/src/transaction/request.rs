//! The requests of a transaction shard for one transactional id.

use std::fmt::Debug;

use kalda_protocol::ErrorCode;

use super::held::Waiting;
use super::{TransactionShard, held};
use crate::decision::{Context, Decision};
use crate::request::{Asked, Growth, ShardRequest, ShardResponse};

/// A request that changes a transaction. It waits while the markers of the previous transaction are
/// written, which saves the producer a retry.
pub trait TransactionRequest: Debug + Send + 'static {
    /// The response to this request.
    type Response: ShardResponse;

    /// The transactional id.
    fn transactional_id(&self) -> &str;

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
        let waiting = Box::new(Waiting { to: asked.to, request: self, until_ms });
        held::Request::decide(waiting, shard, asked.cx, &mut out);
        out
    }
}

/// The request needs an unused producer id. The caller gets one and repeats the request with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NeedsProducerId;

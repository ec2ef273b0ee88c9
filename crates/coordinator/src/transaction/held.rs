//! Requests that wait until the markers of a transaction are written. Owned by the shard.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;

use kalda_model::MonotonicMs;
use kalda_protocol::ErrorCode;

use super::TransactionShard;
use super::request::TransactionRequest;
use crate::decision::{Context, Decision};
use crate::request::{Reply, ReplyTo};

/// A request with everything needed to decide it later.
#[derive(Debug)]
pub(super) struct Waiting<R: TransactionRequest> {
    pub(super) to: ReplyTo<R::Response>,
    pub(super) request: R,
    /// When the wait ends with CONCURRENT_TRANSACTIONS.
    pub(super) until_ms: MonotonicMs,
}

impl<R: TransactionRequest> Waiting<R> {
    /// Responds with the outcome of an attempt, or lets the request wait.
    pub(super) fn conclude(
        self,
        outcome: Result<R::Response, ErrorCode>,
        shard: &mut TransactionShard,
        cx: &Context<'_>,
        out: &mut Decision,
    ) {
        match outcome {
            Ok(response) => out.responses.push(self.to.with(response)),
            // The markers will be written soon.
            Err(ErrorCode::ConcurrentTransactions) if self.until_ms > cx.now_ms => {
                shard.held.push(self.request.transactional_id().to_owned(), Box::new(self));
            }
            Err(error) => out.responses.push(self.refused(error)),
        }
    }
}

/// A [`Waiting`] request of any type.
pub(super) trait Request: Debug + Send {
    fn until_ms(&self) -> MonotonicMs;

    /// Decides a request that has waited.
    fn decide(self: Box<Self>, shard: &mut TransactionShard, cx: &Context<'_>, out: &mut Decision);

    /// The response with an error.
    fn refused(&self, error: ErrorCode) -> Reply;
}

impl<R: TransactionRequest> Request for Waiting<R> {
    fn until_ms(&self) -> MonotonicMs {
        self.until_ms
    }

    fn decide(self: Box<Self>, shard: &mut TransactionShard, cx: &Context<'_>, out: &mut Decision) {
        let outcome = self.request.attempt(shard, cx, out);
        self.conclude(outcome, shard, cx, out);
    }

    fn refused(&self, error: ErrorCode) -> Reply {
        self.to.with(self.request.refused(error))
    }
}

/// The waiting requests by transactional id, and those that can continue.
#[derive(Debug, Default)]
pub(super) struct Held {
    waiting: BTreeMap<String, VecDeque<Box<dyn Request>>>,
    released: VecDeque<Box<dyn Request>>,
}

impl Held {
    pub(super) fn push(&mut self, id: String, request: Box<dyn Request>) {
        self.waiting.entry(id).or_default().push_back(request);
    }

    /// Called when a transaction is complete: its requests can continue.
    pub(super) fn release(&mut self, id: &str) {
        self.released.extend(self.waiting.remove(id).unwrap_or_default());
    }

    /// When the next request is due.
    pub(super) fn next_ms(&self) -> Option<MonotonicMs> {
        if !self.released.is_empty() {
            return Some(MonotonicMs(i64::MIN));
        }
        self.waiting.values().filter_map(|queue| Some(queue.front()?.until_ms())).min()
    }

    /// Takes a request that can continue or has waited long enough.
    pub(super) fn take_due(&mut self, now_ms: MonotonicMs) -> Option<Box<dyn Request>> {
        if let Some(request) = self.released.pop_front() {
            return Some(request);
        }
        let is_due = |queue: &VecDeque<Box<dyn Request>>| {
            queue.front().is_some_and(|request| request.until_ms() <= now_ms)
        };
        let id = self.waiting.iter().find(|(_, queue)| is_due(queue))?.0.clone();
        let queue = self.waiting.get_mut(&id)?;
        let request = queue.pop_front();
        if queue.is_empty() {
            self.waiting.remove(&id);
        }
        request
    }

    pub(super) fn take_all(&mut self) -> Vec<Box<dyn Request>> {
        let waiting = std::mem::take(&mut self.waiting).into_values().flatten();
        std::mem::take(&mut self.released).into_iter().chain(waiting).collect()
    }
}

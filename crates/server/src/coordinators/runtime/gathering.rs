//! Batches requests to other brokers (`InterBrokerSendThread`). The items of one turn of an event loop become one request,
//! and several requests are in flight. An item waits for others only while all of these are.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::pin::pin;
use std::sync::Arc;

use kalda_model::BrokerId;
use kalda_net::task::spawn_local;
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use crate::coordinators::Coordinators;

/// The maximum number of items in a request.
const ITEMS_MAX: usize = 500;

/// An item of a batched request to another broker.
pub(crate) trait Gathered: Debug + Send + Sized + 'static {
    /// The part of the response for this item.
    type Response: Debug + Send + 'static;

    /// The most requests in flight to one broker. With fewer they are larger, and cost less for each item.
    const IN_FLIGHT_MAX: usize = 4;

    /// The queues of this type.
    fn gathering(coordinators: &Coordinators) -> &Gathering<Self>;

    /// Whether this item and `earlier` cannot be in the same request.
    fn excludes(&self, earlier: &Self) -> bool;

    /// Sends one request with all items. The responses have the order of the items.
    async fn ask(
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
        gathered: &[Self],
    ) -> Result<Vec<Self::Response>, ErrorCode>;
}

/// The queues of waiting items by broker.
#[derive(Debug)]
pub(crate) struct Gathering<G: Gathered> {
    queues: Mutex<BTreeMap<BrokerId, Queue<G>>>,
}

/// A queue exists while a task sends its items.
#[derive(Debug)]
struct Queue<G: Gathered> {
    waiting: VecDeque<Waiting<G>>,
    /// Wakes that task.
    has_more: Arc<Notify>,
}

#[derive(Debug)]
struct Waiting<G: Gathered> {
    item: G,
    responder: oneshot::Sender<Result<G::Response, ErrorCode>>,
}

/// A response that has not arrived yet.
pub(crate) struct PendingResponse<A>(oneshot::Receiver<Result<A, ErrorCode>>);

impl<A> PendingResponse<A> {
    /// Waits for the response, or for an error.
    pub(crate) async fn response(self) -> Result<A, ErrorCode> {
        self.0.await.unwrap_or(Err(ErrorCode::NetworkException))
    }
}

impl<G: Gathered> Default for Gathering<G> {
    fn default() -> Self {
        Self { queues: Mutex::default() }
    }
}

impl<G: Gathered> Gathering<G> {
    /// Queues an item for a broker.
    pub(crate) fn send(
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
        item: G,
    ) -> PendingResponse<G::Response> {
        let (responder, response) = oneshot::channel();
        let mut queues = G::gathering(coordinators).queues.lock();
        let queue = queues.entry(to).or_insert_with(|| {
            let has_more = Arc::new(Notify::new());
            spawn_local(Self::run(Arc::clone(coordinators), to, Arc::clone(&has_more)));
            Queue { waiting: VecDeque::new(), has_more }
        });
        queue.waiting.push_back(Waiting { item, responder });
        queue.has_more.notify_one();
        PendingResponse(response)
    }

    /// The number of waiting items for a broker; `None` without a sending task.
    #[cfg(test)]
    pub(super) fn waiting(&self, to: BrokerId) -> Option<usize> {
        self.queues.lock().get(&to).map(|queue| queue.waiting.len())
    }

    /// Sends requests, in the order of their items, until none is in flight and the queue is empty.
    async fn run(coordinators: Arc<Coordinators>, to: BrokerId, has_more: Arc<Notify>) {
        let gathering = G::gathering(&coordinators);
        let mut in_flight = JoinSet::new();
        let mut gone = pin!(gone(&coordinators, to));
        let mut stopping = pin!(coordinators.node.stopping());
        loop {
            {
                let mut queues = gathering.queues.lock();
                let queue = queues.get_mut(&to).expect("only this task removes the queue");
                while in_flight.len() < G::IN_FLIGHT_MAX && !queue.waiting.is_empty() {
                    in_flight.spawn_local(ask(Arc::clone(&coordinators), to, queue.take()));
                }
                if in_flight.is_empty() {
                    queues.remove(&to);
                    return;
                }
            }
            tokio::select! {
                biased;
                _ = in_flight.join_next() => {}
                // The connection may hang. When the broker is fenced, another one becomes the leader.
                () = &mut gone => break,
                () = &mut stopping => break,
                () = has_more.notified(), if in_flight.len() < G::IN_FLIGHT_MAX => {}
            }
        }
        // All items fail with their responders.
        gathering.queues.lock().remove(&to);
    }
}

impl<G: Gathered> Queue<G> {
    /// Takes the items of the next request. The others keep their order.
    fn take(&mut self) -> Vec<Waiting<G>> {
        let (mut taken, mut left) = (Vec::<Waiting<G>>::new(), Vec::new());
        for next in self.waiting.drain(..self.waiting.len().min(ITEMS_MAX)) {
            if taken.iter().any(|earlier| next.item.excludes(&earlier.item)) {
                left.push(next);
            } else {
                taken.push(next);
            }
        }
        left.into_iter().rev().for_each(|waiting| self.waiting.push_front(waiting));
        taken
    }
}

/// Sends one request, and passes on the parts of its response.
async fn ask<G: Gathered>(coordinators: Arc<Coordinators>, to: BrokerId, waiting: Vec<Waiting<G>>) {
    let (items, responders): (Vec<G>, Vec<_>) =
        waiting.into_iter().map(|one| (one.item, one.responder)).unzip();
    let mut responses = G::ask(&coordinators, to, &items).await.map(Vec::into_iter);
    for responder in responders {
        let response = match &mut responses {
            Ok(responses) => responses.next().ok_or(ErrorCode::UnknownServerError),
            Err(error) => Err(*error),
        };
        // The send fails if the caller no longer waits.
        let _gone = responder.send(response);
    }
}

/// Returns when the metadata shows that the broker is not alive.
async fn gone(coordinators: &Coordinators, id: BrokerId) {
    let is_gone = || coordinators.node.image().brokers.get(&id).is_none_or(|known| known.fenced);
    coordinators.transactions.metadata_until(is_gone).await;
}

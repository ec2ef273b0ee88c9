//! Batches requests to other brokers. While one request to a broker is in flight, the next items
//! for it wait and become one request. An item never waits for others (`InterBrokerSendThread`).

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::sync::Arc;

use kalda_model::BrokerId;
use kalda_net::task::spawn_local;
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::coordinators::Coordinators;

/// The maximum number of items in a request.
const ITEMS_MAX: usize = 500;

/// An item of a batched request to another broker.
pub(crate) trait Gathered: Debug + Send + Sized + 'static {
    /// The part of the response for this item.
    type Response: Debug + Send + 'static;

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
type Queue<G> = VecDeque<Waiting<G>>;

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
        let is_sending = queues.contains_key(&to);
        queues.entry(to).or_default().push_back(Waiting { item, responder });
        drop(queues);
        if !is_sending {
            let coordinators = Arc::clone(coordinators);
            spawn_local(async move { G::gathering(&coordinators).run(&coordinators, to).await });
        }
        PendingResponse(response)
    }

    /// The number of waiting items for a broker; `None` without a sending task.
    #[cfg(test)]
    pub(super) fn waiting(&self, to: BrokerId) -> Option<usize> {
        self.queues.lock().get(&to).map(VecDeque::len)
    }

    /// Sends requests until the queue is empty.
    async fn run(&self, coordinators: &Arc<Coordinators>, to: BrokerId) {
        while let Some(waiting) = self.take(to) {
            let (items, responders): (Vec<G>, Vec<_>) =
                waiting.into_iter().map(|one| (one.item, one.responder)).unzip();
            let result = tokio::select! {
                biased;
                result = G::ask(coordinators, to, &items) => result,
                // The connection may hang. When the broker is fenced, another one becomes the
                // leader.
                () = gone(coordinators, to) => Err(ErrorCode::NetworkException),
                () = coordinators.node.stopping() => Err(ErrorCode::NetworkException),
            };
            match result {
                Ok(responses) if responses.len() == responders.len() => {
                    for (responder, response) in responders.into_iter().zip(responses) {
                        // The send fails if the caller no longer waits.
                        let _gone = responder.send(Ok(response));
                    }
                }
                Ok(_) => responders.into_iter().for_each(|responder| {
                    let _gone = responder.send(Err(ErrorCode::UnknownServerError));
                }),
                Err(error) => responders.into_iter().for_each(|responder| {
                    let _gone = responder.send(Err(error));
                }),
            }
        }
    }

    /// Returns the items of the next request. Removes an empty queue and returns `None`.
    fn take(&self, to: BrokerId) -> Option<Vec<Waiting<G>>> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&to)?;
        if queue.is_empty() {
            queues.remove(&to);
            return None;
        }
        let mut taken: Vec<Waiting<G>> = Vec::new();
        while taken.len() < ITEMS_MAX
            && let Some(next) = queue.front()
            && !taken.iter().any(|earlier| next.item.excludes(&earlier.item))
            && let Some(next) = queue.pop_front()
        {
            taken.push(next);
        }
        Some(taken)
    }
}

/// Returns when the metadata shows that the broker is not alive.
async fn gone(coordinators: &Coordinators, id: BrokerId) {
    let is_gone = || coordinators.node.image().brokers.get(&id).is_none_or(|known| known.fenced);
    coordinators.transactions.metadata_until(is_gone).await;
}

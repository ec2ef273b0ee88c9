//! The result of a record as a future. If the application drops it, the next flush returns its failure.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::RecordMetadata;
use crate::{Error, Result, loss};

type Sent = std::result::Result<RecordMetadata, Failure>;

/// The result of sending one record, as a future. If it is dropped and the record fails,
/// [`Producer::flush`](super::Producer::flush) or [`Producer::close`](super::Producer::close) returns the error.
#[must_use = "the broker may refuse the record"]
pub struct Delivery(oneshot::Receiver<Sent>);

/// The other end of a [`Delivery`]. If it is dropped, the record has failed.
#[derive(Debug)]
pub(super) struct Promise {
    sender: Option<oneshot::Sender<Sent>>,
    unseen: Option<Arc<Unseen>>,
}

/// A delivery whose record is not queued yet. If it never is, the caller of `send` knows that.
pub(super) struct Unqueued(Option<Delivery>);

/// The first failure of a dropped `Delivery`, and the number of such failures.
#[derive(Debug, Default)]
pub(super) struct Unseen(Mutex<Option<(Error, u64)>>);

/// An error on its way to a [`Delivery`]. It is added to `unseen` unless it arrives.
#[derive(Debug)]
struct Failure {
    error: Error,
    unseen: Option<Arc<Unseen>>,
}

impl Promise {
    /// Without `unseen`, the failure of a dropped `Delivery` is not reported.
    pub(super) fn new(unseen: Option<Arc<Unseen>>) -> (Self, Unqueued) {
        let (sender, receiver) = oneshot::channel();
        (Self { sender: Some(sender), unseen }, Unqueued(Some(Delivery(receiver))))
    }

    pub(super) fn keep(&mut self, result: Result<RecordMetadata>) {
        let Some(sender) = self.sender.take() else { return };
        let unseen = self.unseen.take();
        // If the delivery is gone, this drops the failure.
        drop(sender.send(result.map_err(|error| Failure { error, unseen })));
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        self.keep(Err(Error::Closed));
    }
}

impl Unqueued {
    pub(super) fn queued(mut self) -> Delivery {
        self.0.take().expect("only this call and the drop take it")
    }
}

impl Drop for Unqueued {
    fn drop(&mut self) {
        self.0.as_mut().map(Delivery::try_take);
    }
}

impl Delivery {
    /// The result, if it has arrived.
    pub(super) fn try_take(&mut self) -> Option<Result<RecordMetadata>> {
        Some(self.0.try_recv().ok()?.map_err(Failure::seen))
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(Pin::new(&mut self.0).poll(context));
        Poll::Ready(result.map_or(Err(Error::Closed), |result| result.map_err(Failure::seen)))
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Delivery")
    }
}

impl Failure {
    fn seen(mut self) -> Error {
        self.unseen = None;
        std::mem::replace(&mut self.error, Error::Closed)
    }
}

impl Drop for Failure {
    fn drop(&mut self) {
        if let Some(unseen) = &self.unseen {
            unseen.0.lock().get_or_insert_with(|| (self.error.clone(), 0)).1 += 1;
        }
    }
}

impl Unseen {
    /// Returns the first failure, and forgets all.
    pub(super) fn take(&self) -> Result<()> {
        self.0.lock().take().map_or(Ok(()), |(error, _)| Err(error))
    }
}

impl Drop for Unseen {
    fn drop(&mut self) {
        if let Some((error, count)) = self.0.get_mut() {
            loss::report(format_args!(
                "a producer has ended without an acknowledgement for {count} record(s): {error}. Await Producer::close, which sends all records and returns their errors"
            ));
        }
    }
}

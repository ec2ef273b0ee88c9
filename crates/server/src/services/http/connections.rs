//! The open connections of the endpoint.
//!
//! Clients that only connect, or read slowly, must neither use up the memory of the node nor keep
//! others away. So there is a limit of connections, and if it is reached, the connection that has been
//! silent for the longest time ends. Responses in memory have a limit, too.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::Response;
use hyper::body::{Body as _, Frame, SizeHint};
use kalda_web::Body;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// The maximum number of open connections.
const CONNECTIONS_MAX: usize = 64;
/// The maximum size of all responses that wait for their clients, in kilobytes.
const WAITING_KB_MAX: usize = 128 * 1024;
/// How long a connection stays open without a request or a part of a response.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A response is sent in parts of this size, so that the progress of its client is visible.
const PART_LEN: usize = 64 * 1024;

/// All open connections.
pub(super) struct Connections {
    open: RefCell<Vec<Rc<Connection>>>,
    memory: Arc<Semaphore>,
}

/// An open connection.
pub(super) struct Connection {
    /// The time of the last request or part of a response.
    moved: Cell<Instant>,
    /// Notified when the connection must make room.
    replaced: Notify,
}

impl Connections {
    pub(super) fn new() -> Self {
        Self { open: RefCell::default(), memory: Arc::new(Semaphore::new(WAITING_KB_MAX)) }
    }

    /// Adds a connection. Ends another one if there are too many.
    pub(super) fn add(&self) -> Rc<Connection> {
        let mut open = self.open.borrow_mut();
        if open.len() >= CONNECTIONS_MAX {
            let all = open.iter().enumerate();
            let oldest = all.min_by_key(|(_, it)| it.moved.get()).map(|(index, _)| index);
            oldest.into_iter().for_each(|index| open.swap_remove(index).replaced.notify_one());
        }
        let added =
            Rc::new(Connection { moved: Cell::new(Instant::now()), replaced: Notify::new() });
        open.push(Rc::clone(&added));
        added
    }

    pub(super) fn remove(&self, connection: &Rc<Connection>) {
        self.open.borrow_mut().retain(|it| !Rc::ptr_eq(it, connection));
    }

    /// Prepares a response for sending. `None` if too many others wait for their clients.
    pub(super) fn hold(
        &self,
        response: Response<Body>,
        connection: &Rc<Connection>,
    ) -> Option<Response<Held>> {
        let size = response.body().size_hint().exact().unwrap_or(0) / 1024;
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        let place = Arc::clone(&self.memory).try_acquire_many_owned(size).ok()?;
        let connection = Rc::clone(connection);
        let part = Bytes::new();
        Some(response.map(|body| Held { body, part, connection, _place: place }))
    }
}

impl Connection {
    pub(super) fn on_progress(&self) {
        self.moved.set(Instant::now());
    }

    /// Returns when the connection must end.
    pub(super) async fn ended(&self) {
        loop {
            let end = self.moved.get() + SILENCE_MAX;
            if Instant::now() >= end {
                return;
            }
            tokio::select! {
                () = self.replaced.notified() => return,
                () = sleep_until(end) => {}
            }
        }
    }
}

/// The body of a response that waits for its client.
pub(super) struct Held {
    body: Body,
    /// The rest of the part that is being sent.
    part: Bytes,
    connection: Rc<Connection>,
    _place: OwnedSemaphorePermit,
}

impl hyper::body::Body for Held {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.part.is_empty() {
            let next = match Pin::new(&mut self.body).poll_frame(context) {
                Poll::Ready(Some(Ok(next))) => next,
                other => return other,
            };
            self.part = next.into_data().unwrap_or_default();
        }
        self.connection.on_progress();
        let len = self.part.len().min(PART_LEN);
        Poll::Ready(Some(Ok(Frame::data(self.part.split_to(len)))))
    }

    fn is_end_stream(&self) -> bool {
        self.part.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match (self.body.size_hint().exact(), self.part.len()) {
            (Some(rest), part) => SizeHint::with_exact(rest + part as u64),
            (None, _) => SizeHint::default(),
        }
    }
}

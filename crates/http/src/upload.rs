//! The body of a request, with limits on its size, on its pauses, and on the memory of all bodies
//! together. Memory is counted when bytes arrive, never for a length that a client announces.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body as _, Incoming};
use tokio::time::{Instant, timeout_at};

use crate::failure::{Failure, code};
use crate::split::Splitter;

/// How many bodies of the largest size fit into the memory.
const LARGEST_AT_ONCE: usize = 8;
/// Smaller bodies are always taken, so that large ones cannot keep them out.
const SMALL_BYTES_MAX: usize = 64 << 10;
/// How long a whole body may take.
const WHOLE_TIME_MAX: Duration = Duration::from_secs(300);
/// How long a stream of records may pause. The default of `connections.max.idle.ms`.
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// The memory of all bodies.
#[derive(Debug)]
pub struct UploadMemory {
    request_bytes_max: usize,
    used: Cell<usize>,
}

impl UploadMemory {
    /// Takes `http.request.max.bytes`.
    #[must_use]
    pub fn new(request_bytes_max: usize) -> Rc<Self> {
        Rc::new(Self { request_bytes_max, used: Cell::new(0) })
    }
}

/// The body of a request. Its memory counts until this value is dropped.
#[derive(Debug)]
pub struct Upload {
    body: Incoming,
    memory: Rc<UploadMemory>,
    held: usize,
    pub(crate) login_ends: Option<Instant>,
}

impl Upload {
    /// A body of which nothing is read yet.
    #[must_use]
    pub fn new(body: Incoming, memory: &Rc<UploadMemory>) -> Self {
        Self { body, memory: Rc::clone(memory), held: 0, login_ends: None }
    }

    /// Reads all of it: at most `bytes_max`, and at most `http.request.max.bytes`.
    ///
    /// # Errors
    /// A limit is reached, or the client has left.
    pub async fn whole(&mut self, bytes_max: usize) -> Result<Bytes, Failure> {
        let announced = usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX);
        self.check_size(announced, bytes_max)?;
        let deadline = Instant::now() + WHOLE_TIME_MAX;
        let mut whole = Vec::new();
        while let Some(part) = self.next(deadline).await? {
            self.check_size(whole.len() + part.len(), bytes_max)?;
            self.hold(whole.len() + part.len())?;
            whole.extend_from_slice(&part);
        }
        Ok(whole.into())
    }

    /// The next record of a body without a limit; `None` at its end.
    pub(crate) async fn piece(
        &mut self,
        splitter: &mut Splitter,
    ) -> Result<Option<Bytes>, Failure> {
        loop {
            if let Some(piece) = splitter.take()? {
                self.check_size(piece.len(), usize::MAX)?;
                return Ok(Some(piece));
            }
            if splitter.has_ended() {
                return Ok(None);
            }
            self.check_size(splitter.held(), usize::MAX)?;
            self.hold(splitter.held())?;
            match self.next(Instant::now() + PAUSE_MAX).await? {
                Some(part) => splitter.push(&part),
                None => splitter.end(),
            }
            if self.login_ends.is_some_and(|end| Instant::now() >= end) {
                return Err(Failure::login_ended());
            }
        }
    }

    async fn next(&mut self, deadline: Instant) -> Result<Option<Bytes>, Failure> {
        let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context));
        match timeout_at(deadline, frame).await {
            Err(_) => Err(Failure::new(code::TOO_SLOW, "The body did not arrive in time.")),
            Ok(Some(Err(error))) => Err(Failure::new(code::MALFORMED, error)),
            // Only trailers are not data.
            Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
            Ok(None) => Ok(None),
        }
    }

    fn check_size(&self, bytes: usize, of_path: usize) -> Result<(), Failure> {
        let of_all = self.memory.request_bytes_max;
        let (max, name) =
            (of_all, "http.request.max.bytes").min((of_path, "the limit of this path"));
        if bytes > max {
            return Err(Failure::new(code::TOO_LARGE, format!("More than {max} bytes ({name}).")));
        }
        Ok(())
    }

    fn hold(&mut self, bytes: usize) -> Result<(), Failure> {
        let UploadMemory { request_bytes_max, used } = &*self.memory;
        let all = used.get() - self.held + bytes;
        if bytes > SMALL_BYTES_MAX && all > request_bytes_max.saturating_mul(LARGEST_AT_ONCE) {
            let why =
                format!("Requests hold {LARGEST_AT_ONCE} times http.request.max.bytes; try again.");
            return Err(Failure::new(code::TOO_MANY, why));
        }
        used.set(all);
        self.held = bytes;
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.memory.used.set(self.memory.used.get() - self.held);
    }
}

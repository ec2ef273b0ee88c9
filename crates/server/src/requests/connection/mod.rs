//! The connection of one client: reads requests and writes responses, in order.
//!
//! The requests of a connection are served one after the other, like in Kafka. Only waits for replicas
//! overlap, those of producers and of other brokers' coordinators, so that one flush serves many requests.

mod frames;
mod in_place;
mod large;
mod page_cache;
mod response;
mod turn;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use kalda_extensions::events::{self, Kind, Subject};
use kalda_model::{BrokerEpoch, BrokerId, MonotonicMs};
use kalda_net::Stream;
use kalda_protocol::ErrorCode;
use kalda_security::{Groups, Principal};
use parking_lot::Mutex;
use socket2::SockRef;

pub(crate) use frames::{Frame, FrameError};
pub(crate) use response::{EncodedResponse, Piece};

use crate::cluster::security::{ActingFor, Caller, LastAllowed, Login, LoginReply, OwnRow};
use crate::coordinators::shares::sessions::{self, OfConnection};
use crate::requests::broker::Broker;
use crate::requests::dispatch::{self, LaterResponse, Refusal, Served};
use crate::requests::metrics::Counted;
use frames::Frames;
use response::Outbox;
use turn::Turn;

/// The maximum number of waiting requests per connection. Above it, no further requests are
/// read.
const PENDING_MAX: usize = 256;
/// How much is read at a time of the requests that are not served anymore.
const UNREAD_LEN: usize = 64 << 10;
/// How long a closing connection waits for a client that still sends requests.
const UNREAD_WAIT_MAX: Duration = Duration::from_secs(1);

/// The state of a client, shared with the task that closes idle connections.
#[derive(Debug)]
pub(crate) struct Peer {
    /// The client's address.
    pub(crate) remote: SocketAddr,
    /// The address that the client connected to.
    pub(crate) local: SocketAddr,
    pub(crate) connected_ms: MonotonicMs,
    /// The index of the listener.
    pub(crate) listener: usize,
    /// When the client last sent or received something, on the monotonic clock.
    active_ms: AtomicI64,
    /// Whether the beginning of a request has arrived, but not its end.
    mid_frame: AtomicBool,
    /// Whether one of its requests is being served, which may take long.
    served: AtomicBool,
    closing: AtomicBool,
    /// Until when the client must wait because of a quota, on the monotonic clock. 0 if it need not.
    muted_until_ms: AtomicI64,
    is_cut: AtomicBool,
    /// On a controller: the broker that registered over this connection, and its epoch.
    broker: Mutex<Option<(BrokerId, BrokerEpoch)>>,
    /// The client of the last request. A connection rarely changes its client id.
    caller: Mutex<Arc<Caller>>,
    /// The login, if the listener has SASL.
    pub(crate) login: Option<Box<Login>>,
    /// The connection in the metrics, with the client's software.
    pub(crate) counted: Mutex<Option<Counted>>,
    /// The share sessions that end with the connection.
    pub(crate) share_sessions: OfConnection,
    /// The records of filtered views that the client cannot pass by itself.
    pub(crate) gaps: Mutex<super::handlers::fetch::Gaps>,
    /// The waker of the connection's task. It never changes.
    waker: Mutex<Option<Waker>>,
}

impl Peer {
    pub(crate) fn new(
        remote: SocketAddr,
        local: SocketAddr,
        listener: usize,
        login: Option<Box<Login>>,
        now_ms: MonotonicMs,
    ) -> Arc<Self> {
        Arc::new(Self {
            remote,
            local,
            listener,
            connected_ms: now_ms,
            active_ms: AtomicI64::new(now_ms.0),
            mid_frame: AtomicBool::new(false),
            served: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            muted_until_ms: AtomicI64::new(0),
            is_cut: AtomicBool::new(false),
            broker: Mutex::new(None),
            caller: Mutex::new(Arc::new(Caller {
                principal: Principal::anonymous(),
                groups: Groups::default(),
                address: remote.ip().to_canonical(),
                client_id: None,
                has_token: false,
                allowed: LastAllowed::default(),
                row: OwnRow::default(),
            })),
            login,
            counted: Mutex::new(None),
            share_sessions: OfConnection::default(),
            gaps: Mutex::default(),
            waker: Mutex::new(None),
        })
    }

    /// The client with this client id. Allocates only if the id differs from that of the last
    /// request.
    pub(crate) fn caller(&self, client_id: Option<&str>) -> Arc<Caller> {
        let mut caller = self.caller.lock();
        if caller.client_id.as_deref() != client_id {
            let client_id = client_id.map(Into::into);
            *caller = Arc::new(Caller { client_id, ..Caller::clone(&caller) });
        }
        Arc::clone(&caller)
    }

    /// The client of the last request.
    pub(crate) fn last_caller(&self) -> Arc<Caller> {
        Arc::clone(&self.caller.lock())
    }

    /// Applies the outcome of a message of a SASL exchange.
    pub(crate) fn on_login(&self, reply: &LoginReply) {
        if let Some((principal, groups, is_token)) = &reply.logged_in {
            self.set_principal(principal.clone(), groups.clone(), *is_token);
        }
        if reply.error == ErrorCode::SaslAuthenticationFailed {
            self.close();
        }
    }

    /// Sets the principal after the client has identified itself.
    pub(crate) fn set_principal(&self, principal: Principal, groups: Groups, has_token: bool) {
        let mut caller = self.caller.lock();
        *caller = Arc::new(Caller { principal, groups, has_token, ..Caller::clone(&caller) });
    }

    /// The connection stands for the user of HTTP requests from now on. Like the holder of a delegation
    /// token, it cannot get tokens.
    pub(crate) fn act_for(&self, ActingFor { principal, groups, address }: ActingFor) {
        let mut caller = self.caller.lock();
        *caller = Arc::new(Caller {
            principal,
            groups,
            address,
            has_token: true,
            ..Caller::clone(&caller)
        });
    }

    /// Whether the client may send all requests, as far as the login decides.
    pub(crate) fn is_logged_in(&self) -> bool {
        self.login.as_ref().is_none_or(|login| login.is_done())
    }

    /// Sets the broker that uses this connection.
    pub(crate) fn set_broker(&self, broker: (BrokerId, BrokerEpoch)) {
        *self.broker.lock() = Some(broker);
    }

    /// The broker that uses this connection, if any.
    pub(crate) fn broker(&self) -> Option<(BrokerId, BrokerEpoch)> {
        *self.broker.lock()
    }

    /// When the client last sent or received something.
    pub(crate) fn active_ms(&self) -> MonotonicMs {
        MonotonicMs(self.active_ms.load(Ordering::Relaxed))
    }

    /// Closes the connection after the responses for all received requests.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Release);
        self.wake();
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Stops serving the client for `delay_ms` after its current request.
    pub(crate) fn mute(&self, delay_ms: i64, now_ms: MonotonicMs) {
        if delay_ms > 0 {
            let until_ms = now_ms.0.saturating_add(delay_ms);
            self.muted_until_ms.fetch_max(until_ms, Ordering::Relaxed);
        }
    }

    /// Whether the client must wait because of a quota.
    fn is_muted(&self) -> bool {
        self.muted_until_ms.load(Ordering::Relaxed) != 0
    }

    /// Whether the beginning of a request has arrived, but not its end.
    pub(crate) fn is_mid_frame(&self) -> bool {
        self.mid_frame.load(Ordering::Relaxed)
    }

    /// Whether one of its requests is being served.
    pub(crate) fn is_served(&self) -> bool {
        self.served.load(Ordering::Relaxed)
    }

    /// Whether the client has sent nothing since `then_ms` and no request is being served.
    pub(crate) fn is_idle_since(&self, then_ms: MonotonicMs) -> bool {
        self.active_ms() < then_ms && !self.is_served() && !self.is_mid_frame()
    }

    /// Whether the connection was closed by [`Peer::cut`].
    #[cfg(test)]
    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Acquire)
    }

    /// Closes the connection at once, because the client was silent for too long.
    pub(crate) fn cut(&self) {
        self.is_cut.store(true, Ordering::Release);
        self.wake();
    }

    fn wake(&self) {
        if let Some(waker) = &*self.waker.lock() {
            waker.wake_by_ref();
        }
    }
}

pub(crate) struct Connection {
    broker: Arc<Broker>,
    stream: Stream,
    peer: Arc<Peer>,
    frames: Frames,
    outbox: Outbox,
    pending: VecDeque<LaterResponse>,
    /// The API key of the last request, and of all that are pending.
    served_api: i16,
    turn: Turn,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Ended {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("TLS handshake at listener {listener}: {reason}")]
    Tls { listener: String, reason: String },
    #[error(
        "the client does not read its response of {0} bytes, and the responses to all clients may use only a quarter of memory.max.bytes"
    )]
    Stalled(usize),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// Names the likely cause of a failed TLS handshake.
fn explain_tls(error: &std::io::Error, protocol: impl std::fmt::Display) -> String {
    if kalda_security::tls::is_plaintext(error) {
        return format!(
            "the client did not use TLS: set security.protocol={protocol} in the client"
        );
    }
    kalda_security::tls::explain(error)
}

enum Event {
    /// The socket has data, or has ended.
    Readable,
    Responded(Result<Option<EncodedResponse>, Refusal>),
    Close,
}

impl Connection {
    pub(crate) fn new(broker: Arc<Broker>, stream: Stream, peer: Arc<Peer>) -> Self {
        let frames = Frames::new(
            Arc::clone(&broker.clients.memory.requests),
            broker.clients.limits.frame_len_max,
        );
        let (outbox, pending) = (Outbox::default(), VecDeque::new());
        Self {
            broker,
            stream,
            peer,
            frames,
            outbox,
            pending,
            served_api: -1,
            turn: Turn::default(),
        }
    }

    /// The client.
    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Serves the client until it disconnects, an error occurs or the connection is closed.
    /// Borrows, because with an owned `self` the task would need the memory twice.
    pub(crate) async fn run(&mut self) -> Result<(), Ended> {
        let peer = Arc::clone(&self.peer);
        let mut serving = pin!(self.serve());
        let mut is_known = false;
        poll_fn(|context| {
            if !is_known {
                *peer.waker.lock() = Some(context.waker().clone());
                is_known = true;
            }
            if peer.is_cut.load(Ordering::Acquire) {
                return Poll::Ready(Ok(()));
            }
            serving.as_mut().poll(context)
        })
        .await
    }

    /// Tells a client that begins a TLS handshake at a listener without TLS that this is final. It would
    /// take a connection that just closes for a broker that restarts, and try again.
    pub(crate) fn refuse_tls(&self) {
        /// A fatal alert: unexpected message.
        const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 10];
        // The client may already be gone.
        let _sent = self.stream.try_write(&ALERT);
    }

    /// Notes why this node has closed the connection.
    pub(crate) fn on_refused(&self, why: &Ended) {
        let cause = match why {
            Ended::Tls { .. } => "tls",
            Ended::Stalled(_) => "stalled",
            Ended::Refused(_) => "request",
            Ended::Frame(_) | Ended::Io(_) => "frame",
        };
        let caller = self.peer.last_caller();
        let text = format!("has lost its connection: {why}");
        let event = match self.peer.is_logged_in() && cause != "tls" {
            true => events::Event::new(Kind::ConnectionRefused, Subject::Cluster, cause, &text)
                .by(caller.actor()),
            false => caller.refusal(cause, &text),
        };
        self.broker.node.note(event);
    }

    /// Notifies the local controller if a broker used this connection, and the telemetry if the
    /// client sent its metrics. Ends the share sessions.
    pub(crate) fn left(&self) {
        sessions::on_disconnected(&self.broker.coordinators, &self.peer.share_sessions);
        if let Some(id) = self.peer.counted.lock().as_ref().and_then(|counted| counted.telemetry) {
            self.broker.clients.telemetry.on_disconnected(id);
        }
        if let Some((broker, epoch)) = self.peer.broker() {
            self.broker.cluster.quorum.broker_disconnected(broker, epoch);
        }
    }

    async fn serve(&mut self) -> Result<(), Ended> {
        let protocol = self.broker.cluster.listeners[self.peer.listener].security.protocol;
        // A connection within the process is a bare socket at any listener.
        if protocol.has_tls() && self.stream.tcp().is_none() {
            Box::pin(self.begin_tls()).await?;
        }
        self.limit_frames();
        loop {
            if self.frames.is_partial() {
                Box::pin(self.serve_complete_frames()).await?;
            }
            if !self.outbox.is_empty() {
                self.write_responses().await?;
            }
            if self.peer.is_muted() {
                Box::pin(self.wait_while_muted()).await?;
                continue;
            }
            self.peer.served.store(!self.pending.is_empty(), Ordering::Relaxed);
            self.peer.mid_frame.store(self.frames.is_partial(), Ordering::Relaxed);
            let event = self.next_event().await?;
            if self.turn.is_half_over(&*self.broker.node.clock) {
                self.turn.pass().await;
            }
            match event {
                Event::Responded(response) => {
                    self.pending.pop_front();
                    self.outbox.extend(response?);
                    self.take_ready().await?;
                }
                Event::Readable => {
                    if self.frames.must_wait_for_memory()? {
                        Box::pin(self.finish_pending()).await?;
                        // This broker is the reason for the wait, not the client.
                        self.peer.served.store(true, Ordering::Relaxed);
                        Box::pin(self.frames.wait_for_memory()).await?;
                    }
                    if self.read()? == Some(0) {
                        return Box::pin(self.drain()).await;
                    }
                }
                Event::Close => return Box::pin(self.close()).await,
            }
            self.peer.active_ms.store(self.broker.node.clock.monotonic_ms().0, Ordering::Relaxed);
        }
    }

    /// Only small requests are read until the client has logged in.
    fn limit_frames(&mut self) {
        self.frames.len_max = match &self.peer.login {
            Some(login) if !login.is_done() => login.security().login_bytes_max,
            _ => self.broker.clients.limits.frame_len_max,
        };
    }

    /// Completes the TLS handshake and identifies the client by its certificate.
    async fn begin_tls(&self) -> Result<(), Ended> {
        let security = &self.broker.cluster.listeners[self.peer.listener].security;
        // Limits the time of the handshake like that of a request.
        self.peer.mid_frame.store(true, Ordering::Relaxed);
        let refused = |reason: String| Ended::Tls { listener: security.listener.clone(), reason };
        self.stream.handshake().await.map_err(|error| match error.kind() {
            std::io::ErrorKind::InvalidData => refused(explain_tls(&error, security.protocol)),
            _ => Ended::Io(error),
        })?;
        if !security.protocol.has_sasl() {
            let principal = security.principal(&self.stream.peer_certificates());
            self.peer.set_principal(principal.map_err(refused)?, Groups::default(), false);
        }
        self.peer.mid_frame.store(false, Ordering::Relaxed);
        Ok(())
    }

    async fn serve_complete_frames(&mut self) -> Result<(), Ended> {
        let peer = Arc::clone(&self.peer);
        let may_serve = || !peer.is_closing() && !peer.is_muted();
        while self.pending.len() < PENDING_MAX && may_serve() && self.frames.has_complete()? {
            self.peer.served.store(true, Ordering::Relaxed);
            if !self.turn.admits(&*self.broker.node.clock) {
                self.write_responses().await?;
                self.turn.pass().await;
                self.resume_in_place()?;
                continue;
            }
            let frame = self.frames.take()?.expect("the frame is complete");
            let api = dispatch::api_of(&frame);
            // Rare cases are boxed, so that other connections need no memory for them.
            if !self.pending.is_empty() && (api != self.served_api || !dispatch::may_overlap(api)) {
                Box::pin(self.finish_pending()).await?;
            }
            self.served_api = api;
            match Box::pin(dispatch::serve(&self.broker, &self.peer, frame)).await? {
                Served::Silent => {}
                Served::Now(response) if self.pending.is_empty() => self.outbox.push(response),
                Served::Now(response) => {
                    self.pending.push_back(Box::pin(async { Ok(Some(response)) }));
                }
                Served::Later(response) => self.pending.push_back(response),
            }
            // Many small requests must not pile up large responses.
            if self.outbox.is_large() {
                self.write_responses().await?;
            }
            // The request may have begun or completed a login.
            self.limit_frames();
        }
        Ok(())
    }

    /// Reads nothing from a client above its quota until its delay is over.
    async fn wait_while_muted(&mut self) -> Result<(), Ended> {
        self.finish_pending().await?;
        // This broker is the reason for the wait, so the connection is not idle.
        self.peer.served.store(true, Ordering::Relaxed);
        let until_ms = self.peer.muted_until_ms.load(Ordering::Relaxed);
        let left_ms = until_ms - self.broker.node.clock.monotonic_ms().0;
        let left = Duration::from_millis(u64::try_from(left_ms).unwrap_or(0));
        let mut over = pin!(tokio::time::sleep(left));
        poll_fn(|context| match self.peer.is_closing() {
            true => Poll::Ready(()),
            false => over.as_mut().poll(context),
        })
        .await;
        self.peer.muted_until_ms.store(0, Ordering::Relaxed);
        self.peer.active_ms.store(self.broker.node.clock.monotonic_ms().0, Ordering::Relaxed);
        Ok(())
    }

    /// Moves the responses that are ready to the outbox, without a wait. One flush often ends many waits, and their
    /// responses then share a `send`.
    fn take_ready(&mut self) -> impl Future<Output = Result<(), Refusal>> {
        poll_fn(|context| {
            while let Some(next) = self.pending.front_mut()
                && let Poll::Ready(response) = next.as_mut().poll(context)
            {
                self.pending.pop_front();
                self.outbox.extend(response?);
            }
            Poll::Ready(Ok(()))
        })
    }

    /// Waits for all pending responses and writes them.
    async fn finish_pending(&mut self) -> Result<(), Ended> {
        while let Some(response) = self.pending.pop_front() {
            self.outbox.extend(response.await?);
            self.take_ready().await?;
            self.write_responses().await?;
        }
        Ok(())
    }

    /// Writes the responses and waits until the client receives them. A client that does not counts
    /// as idle.
    async fn write_responses(&mut self) -> Result<(), Ended> {
        if self.outbox.is_empty() {
            return Ok(());
        }
        let was_served = self.peer.served.swap(false, Ordering::Relaxed);
        let begun_us = self.broker.node.clock.monotonic_us();
        match self.outbox.is_large() {
            true => Box::pin(self.write_large()).await?,
            false => self.write_all().await?,
        }
        self.peer.served.store(was_served, Ordering::Relaxed);
        let us = self.broker.node.clock.monotonic_us() - begun_us;
        self.broker.clients.metrics.on_sent(self.served_api, us);
        Ok(())
    }

    /// Sends the last responses, and makes sure that the client can read them. If requests were unread
    /// when the socket is closed, the kernel would reset the connection, and responses could be lost.
    async fn close(&mut self) -> Result<(), Ended> {
        self.drain().await?;
        let mut unread = vec![0; UNREAD_LEN];
        // `try_read` asks the kernel only after the event loop has seen the data.
        let peek = |socket| SockRef::from(socket).peek(&mut [MaybeUninit::uninit()]);
        let has_unread = self.stream.tcp().is_some_and(|it| peek(it).is_ok_and(|read| read > 0))
            || self.stream.try_read(&mut unread).is_ok_and(|read| read > 0);
        if !has_unread {
            return Ok(());
        }
        if let Some(socket) = self.stream.tcp() {
            SockRef::from(socket).shutdown(Shutdown::Write)?;
        }
        let until_closed = async {
            loop {
                poll_fn(|context| self.stream.poll_read_ready(context)).await?;
                match self.stream.try_read(&mut unread) {
                    Ok(0) => return Ok(()),
                    Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                    _ => {}
                }
            }
        };
        Ok(tokio::time::timeout(UNREAD_WAIT_MAX, until_closed).await.unwrap_or(Ok(()))?)
    }

    async fn drain(&mut self) -> Result<(), Ended> {
        self.finish_pending().await?;
        self.write_responses().await
    }

    /// The next event. A response that is ready comes before new requests.
    async fn next_event(&mut self) -> std::io::Result<Event> {
        let may_read = self.pending.len() < PENDING_MAX;
        poll_fn(|context| {
            if let Some(response) = self.pending.front_mut()
                && let Poll::Ready(response) = response.as_mut().poll(context)
            {
                return Poll::Ready(Ok(Event::Responded(response)));
            }
            if self.peer.is_closing() {
                return Poll::Ready(Ok(Event::Close));
            }
            if may_read && self.stream.poll_read_ready(context)?.is_ready() {
                return Poll::Ready(Ok(Event::Readable));
            }
            self.turn.end();
            Poll::Pending
        })
        .await
    }
}

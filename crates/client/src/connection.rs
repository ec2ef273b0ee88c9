//! One connection to one broker: requests are pipelined, responses arrive in order.
//!
//! Opened by the client's cluster, and by brokers for requests to each other. Two tasks, one per
//! direction, are aborted when the [`Connection`] is dropped. It does not retry.

mod lateness;
mod login;
mod tokens;

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kalda_net::task::spawn;
use kalda_net::{Net, ReadHalf, Stream, WriteHalf};
use kalda_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use kalda_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use kalda_protocol::{
    ApiKey, ErrorCode, Message, Pieces, Request, RequestHeader, ResponseHeader, produce,
};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use crate::bootstrap::HostPort;
use crate::config::ClientConfig;
use crate::metrics::Counters;
use crate::versions::ApiVersionTable;
use crate::{Error, Result};
pub(crate) use lateness::{URGENT, URGENT_INTERVAL};
pub(crate) use login::is_closed_handshake;
pub use tokens::Token;
pub(crate) use tokens::Tokens;

/// The most requests in flight on one connection.
const IN_FLIGHT_MAX: usize = 1024;
/// The largest response accepted. A larger length means that the peer does not speak Kafka's
/// protocol.
const RESPONSE_BYTES_MAX: usize = 1 << 30;
/// The most memory reserved at a time for a response, whatever length it declares. Most fetches fit in,
/// so that they are not moved while they grow.
const READ_CHUNK_BYTES: usize = 2 * 1024 * 1024;
/// `client_software_name` in ApiVersions (KIP-511).
const SOFTWARE_NAME: &str = "kalda";

/// A connection to a broker, open or closed.
#[derive(Debug)]
pub struct Connection {
    peer: HostPort,
    client_id: String,
    request_timeout: Duration,
    versions: ApiVersionTable,
    outgoing: mpsc::UnboundedSender<Pieces>,
    shared: Arc<Shared>,
    tasks: [AbortHandle; 2],
    /// When the session of a SASL login ends (KIP-368). The owner then opens a new connection.
    session_ends: Option<Instant>,
    /// The broker's certificate (DER), if the connection uses TLS.
    certificate: Option<Vec<u8>>,
    on_late: OnceLock<lateness::OnLate>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Where the latencies of the responses are counted, if anywhere.
    counters: OnceLock<Arc<Counters>>,
}

#[derive(Debug)]
struct State {
    /// The requests that wait for a response, in the order sent.
    waiting: VecDeque<Waiting>,
    next_correlation_id: i32,
    /// Whether the broker has responded to a request other than ApiVersions.
    is_served: bool,
    /// Whether the broker may have failed since its last response.
    is_doubted: bool,
    /// Why the connection was closed.
    closed: Option<Closed>,
}

/// Why a connection was closed.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Closed {
    reason: String,
    cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cause {
    /// The broker closed it before it responded to the first request, which is what it does if it
    /// expects a login.
    Unserved,
    /// The connection cannot be secured, or is not secured as the broker expects.
    Insecure,
    /// A new connection may work.
    Other,
}

impl Closed {
    fn error(&self, peer: &HostPort) -> Error {
        match self.cause {
            Cause::Insecure => insecure(peer, &self.reason),
            Cause::Unserved | Cause::Other => disconnected(peer, &self.reason),
        }
    }
}

#[derive(Debug)]
struct Waiting {
    correlation_id: i32,
    api: ApiKey,
    since: Instant,
    reply: oneshot::Sender<Bytes>,
}

impl Shared {
    /// Closes the connection. All waiting callers get an error, because their senders are dropped.
    fn close(&self, reason: String) {
        self.close_because(Closed { reason, cause: Cause::Other });
    }

    fn close_because(&self, closed: Closed) {
        let mut state = self.state.lock();
        state.closed.get_or_insert(closed);
        state.waiting.clear();
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Connection {
    /// Connects, trying each address of the host name, and negotiates versions.
    ///
    /// # Errors
    /// No address accepts the connection in time, or the peer does not speak Kafka's protocol.
    pub async fn open(net: &dyn Net, peer: &HostPort, config: &ClientConfig) -> Result<Arc<Self>> {
        Self::opening(net, peer, config).await
    }

    /// The compiler copies an `async fn` into every unit that awaits it. Behind a pointer it exists once.
    #[inline(never)]
    fn opening<'a>(
        net: &'a dyn Net,
        peer: &'a HostPort,
        config: &'a ClientConfig,
    ) -> crate::Boxed<'a, Result<Arc<Self>>> {
        Box::pin(Self::connect_and_log_in(net, peer, config))
    }

    async fn connect_and_log_in(
        net: &dyn Net,
        peer: &HostPort,
        config: &ClientConfig,
    ) -> Result<Arc<Self>> {
        let setup = Duration::from_millis(config.connection_setup_timeout_ms);
        let stream = timeout(setup, net.connect(&peer.host, peer.port))
            .await
            .map_err(|_| disconnected(peer, "connection setup timed out"))?
            .map_err(|error| disconnected(peer, &error.to_string()))?;
        // Requests are small and callers wait for the responses: do not delay them (Nagle).
        if let Err(error) = stream.set_nodelay() {
            tracing::debug!("TCP_NODELAY cannot be set: {error}");
        }
        let (stream, certificate) = match &config.security.tls {
            Some(tls) => timeout(setup, login::begin_tls(stream, peer, tls))
                .await
                .map_err(|_| disconnected(peer, "the TLS handshake timed out"))??,
            None => (stream, None),
        };
        let mut connection = Self::spawn(peer, stream, config);
        connection.certificate = certificate;
        connection.versions = connection.negotiate().await?;
        if let Some(tokens) = &config.tokens {
            connection.session_ends = login::log_in_with(&connection, tokens).await?;
        } else if let Some((mechanism, credentials)) = &config.security.login {
            let credentials = login::ready(net, peer, credentials).await?;
            connection.session_ends = login::log_in(&connection, *mechanism, credentials).await?;
        }
        Ok(Arc::new(connection))
    }

    /// Counts the latencies of all further responses.
    pub(crate) fn count_with(&self, counters: &Arc<Counters>) {
        self.shared.counters.get_or_init(|| Arc::clone(counters));
    }

    /// The error for a node that responds, but cannot help at present. Callers try again.
    pub(crate) fn useless(&self, reason: &str) -> Error {
        disconnected(&self.peer, reason)
    }

    fn spawn(peer: &HostPort, stream: Stream, config: &ClientConfig) -> Self {
        let (reader, writer) = stream.into_split();
        let (outgoing, queue) = mpsc::unbounded_channel();
        let state = State {
            waiting: VecDeque::new(),
            next_correlation_id: 0,
            is_served: false,
            is_doubted: false,
            closed: None,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), counters: OnceLock::new() });
        let reading = spawn(read_responses(reader, Arc::clone(&shared)));
        let writing = spawn(write_requests(writer, queue, Arc::clone(&shared)));
        Self {
            peer: peer.clone(),
            client_id: config.client_id.clone(),
            request_timeout: Duration::from_millis(config.request_timeout_ms),
            versions: ApiVersionTable::default(),
            outgoing,
            shared,
            session_ends: None,
            certificate: None,
            on_late: OnceLock::new(),
            tasks: [reading.abort_handle(), writing.abort_handle()],
        }
    }

    /// Requests the supported versions. A broker that does not know our ApiVersions version
    /// responds in version 0 with the versions that it knows (KIP-511); then the request is
    /// repeated with one of those.
    async fn negotiate(&self) -> Result<ApiVersionTable> {
        let request = ApiVersionsRequest {
            client_software_name: SOFTWARE_NAME.to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..ApiVersionsRequest::default()
        };
        let newest = *ApiVersionsRequest::VERSIONS.end();
        let mut frame = self.exchange(&request, newest).await?;
        let code = frame.first_chunk().map(|code| i16::from_be_bytes(*code));
        let mut version = newest;
        if code == Some(ErrorCode::UnsupportedVersion.code()) {
            let response = ApiVersionsResponse::decode(&mut frame, 0)?;
            let range = ApiVersionTable::new(response).range(ApiKey::ApiVersions);
            version = range.map_or(0, |(_, max)| max.clamp(0, newest));
            frame = self.exchange(&request, version).await?;
        }
        let response = ApiVersionsResponse::decode(&mut frame, version)?;
        Error::check(response.error_code, None)?;
        Ok(ApiVersionTable::new(response))
    }

    async fn exchange(&self, request: &ApiVersionsRequest, version: i16) -> Result<Bytes> {
        self.start(request, version)?.frame(self).await
    }

    /// Requests the broker's versions again: features may have changed since the connection was
    /// opened.
    ///
    /// # Errors
    /// The connection broke, the request timed out, or the response is malformed.
    pub async fn versions_now(&self) -> Result<ApiVersionTable> {
        self.negotiate().await
    }

    /// The versions from when the connection was opened.
    #[must_use]
    pub fn versions(&self) -> &ApiVersionTable {
        &self.versions
    }

    /// The end of the validity of the broker's certificate, in milliseconds, if the connection uses TLS.
    pub(crate) fn certificate_valid_until_ms(&self) -> Option<i64> {
        self.certificate.as_deref().and_then(login::valid_until_ms)
    }

    /// Whether requests can still be sent.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.shared.state.lock().closed.is_none()
            && self.session_ends.is_none_or(|end| Instant::now() < end)
    }

    /// Whether the broker closed the connection instead of responding to the first request.
    pub(crate) fn is_unserved(&self) -> bool {
        let state = self.shared.state.lock();
        state.closed.as_ref().is_some_and(|closed| closed.cause == Cause::Unserved)
    }

    /// The newest version of a request that both sides support, no higher than `cap`.
    ///
    /// # Errors
    /// There is no common version.
    pub fn version<R: Request>(&self, cap: i16) -> Result<i16> {
        self.versions
            .pick(R::KEY, cap)
            .ok_or_else(|| Error::UnsupportedApi { api: R::KEY, peer: self.peer.to_string() })
    }

    /// Queues a request behind all earlier ones. The caller can await the response.
    pub(crate) fn start<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<Pending<R::Response>> {
        let reply = self.enqueue(R::KEY, Reply::One, &|id| {
            let size = request.size(version);
            let mut frame = self.begin_frame(R::KEY, version, id, size, size)?;
            request.encode(&mut frame, version)?;
            Ok(frame.into())
        })?;
        Ok(Pending { reply, version, api: R::KEY, held: Duration::ZERO, message: PhantomData })
    }

    /// As [`Connection::start`], without copying the records. With `acks=0` the broker sends no
    /// response.
    pub(crate) fn start_produce(
        &self,
        request: &ProduceRequest,
        version: i16,
    ) -> Result<Pending<ProduceResponse>> {
        const API: ApiKey = ApiKey::Produce;
        let expected = if request.acks == 0 { Reply::None } else { Reply::One };
        let reply = self.enqueue(API, expected, &|id| {
            let frame = self.begin_frame(API, version, id, request.size(version), 0)?;
            let mut frame = Pieces::from(frame);
            produce::encode_request(request, &mut frame, version)?;
            Ok(frame)
        })?;
        Ok(Pending { reply, version, api: API, held: Duration::ZERO, message: PhantomData })
    }

    /// Sends a request in the newest common version and waits for the response.
    ///
    /// # Errors
    /// The connection broke, the request timed out, or the response is malformed.
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response> {
        let version = self.version::<R>(i16::MAX)?;
        self.start(request, version)?.response(self).await
    }

    /// Like [`Connection::call`], in a version no higher than `cap`.
    ///
    /// # Errors
    /// As for [`Connection::call`].
    pub async fn call_up_to<R: Request>(&self, request: &R, cap: i16) -> Result<R::Response> {
        self.start(request, self.version::<R>(cap)?)?.response(self).await
    }

    /// Queues the request that `encode` returns for a correlation id.
    fn enqueue(
        &self,
        api: ApiKey,
        expected: Reply,
        encode: &dyn Fn(i32) -> Result<Pieces>,
    ) -> Result<oneshot::Receiver<Bytes>> {
        let mut state = self.shared.state.lock();
        if let Some(closed) = &state.closed {
            return Err(closed.error(&self.peer));
        }
        if state.waiting.len() >= IN_FLIGHT_MAX {
            let reason = format!("{IN_FLIGHT_MAX} requests are in flight already");
            return Err(Error::Protocol(format!("{}: {reason}", self.peer)));
        }
        let correlation_id = state.next_correlation_id;
        let frame = encode(correlation_id)?;
        state.next_correlation_id = correlation_id.wrapping_add(1) & i32::MAX;
        let (reply, receiver) = oneshot::channel();
        if expected == Reply::One {
            let since = Instant::now();
            state.waiting.push_back(Waiting { correlation_id, api, since, reply });
        }
        // Send under the lock, so that requests go out in the order of `waiting`. If the writer
        // task has ended, `closed` is set now or soon.
        let _ = self.outgoing.send(frame);
        Ok(receiver)
    }

    /// The length and the header of a request whose body has `body` bytes, with memory for the next
    /// `reserved` bytes.
    fn begin_frame(
        &self,
        api_key: ApiKey,
        api_version: i16,
        correlation_id: i32,
        body: usize,
        reserved: usize,
    ) -> Result<BytesMut> {
        let client_id = Some(&*self.client_id);
        let header = RequestHeader { api_key, api_version, correlation_id, client_id };
        let size = header.size() + body;
        let mut frame = BytesMut::with_capacity(4 + header.size() + reserved);
        let claimed = i32::try_from(size)
            .map_err(|_| Error::Protocol("the request is larger than 2 GiB".to_owned()))?;
        frame.put_i32(claimed);
        header.encode(&mut frame)?;
        Ok(frame)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reply {
    One,
    None,
}

/// A response that has not arrived yet.
#[derive(Debug)]
pub(crate) struct Pending<T> {
    reply: oneshot::Receiver<Bytes>,
    version: i16,
    api: ApiKey,
    /// How long a healthy broker may hold the request.
    held: Duration,
    message: PhantomData<fn() -> T>,
}

impl<T: Message> Pending<T> {
    /// The request lets the broker wait for `ms`.
    pub(crate) fn held_for(self, ms: i32) -> Self {
        Self { held: Duration::from_millis(ms.unsigned_abs().into()), ..self }
    }

    /// Waits for the response. On a timeout it closes the connection: a late response could no
    /// longer be matched to its request.
    pub(crate) async fn response(self, connection: &Connection) -> Result<T> {
        let version = self.version;
        let mut frame = self.frame(connection).await?;
        Ok(T::decode(&mut frame, version)?)
    }

    async fn frame(self, connection: &Connection) -> Result<Bytes> {
        match connection.await_reply(self.api, self.held, self.reply).await {
            Some(Ok(mut frame)) => {
                ResponseHeader::decode(&mut frame, self.api, self.version)?;
                Ok(frame)
            }
            Some(Err(_)) => {
                let closed = connection.shared.state.lock().closed.clone();
                let dropped = || disconnected(&connection.peer, "the connection was dropped");
                Err(closed.map_or_else(dropped, |closed| closed.error(&connection.peer)))
            }
            None => {
                let reason = format!("no response to {} within request.timeout.ms", self.api);
                connection.shared.close(reason.clone());
                Err(disconnected(&connection.peer, &reason))
            }
        }
    }
}

fn disconnected(peer: &HostPort, reason: &str) -> Error {
    Error::Disconnected { peer: peer.to_string(), reason: reason.to_owned() }
}

fn insecure(peer: &HostPort, reason: &str) -> Error {
    Error::Insecure { peer: peer.to_string(), reason: reason.to_owned() }
}

async fn write_requests(
    mut writer: WriteHalf,
    mut queue: mpsc::UnboundedReceiver<Pieces>,
    shared: Arc<Shared>,
) {
    while let Some(mut frame) = queue.recv().await {
        let written = async {
            writer.write_all_buf(&mut frame).await?;
            writer.flush().await
        };
        if let Err(error) = written.await {
            shared.close(error.to_string());
            return;
        }
    }
}

async fn read_responses(mut reader: ReadHalf, shared: Arc<Shared>) {
    let mut buffer = BytesMut::new();
    let mut is_first = true;
    let closed = loop {
        let frame = read_frame(&mut reader, &mut buffer, is_first).await;
        is_first = false;
        match frame {
            Ok(Some(frame)) => {
                if let Err(reason) = deliver(frame, &shared) {
                    break Closed { reason, cause: Cause::Other };
                }
            }
            Ok(None) => break end_of_stream(&shared),
            Err(error) => {
                let is_tls = login::is_tls_error(&error)
                    || error.get_ref().is_some_and(|inner| inner.is::<TlsExpected>());
                let cause = if is_tls { Cause::Insecure } else { Cause::Other };
                break Closed { reason: error.to_string(), cause };
            }
        }
    };
    shared.close_because(closed);
}

/// The reason for a connection that the broker closed.
fn end_of_stream(shared: &Shared) -> Closed {
    let state = shared.state.lock();
    let waits = |api: &Waiting| api.api != ApiKey::ApiVersions;
    if !state.is_served && state.waiting.front().is_some_and(waits) {
        let reason = "the broker closed the connection before it responded to the first request: check security.protocol, or whether it has reached max.connections";
        return Closed { reason: reason.to_owned(), cause: Cause::Unserved };
    }
    let reason = "the broker closed the connection".to_owned();
    Closed { reason, cause: Cause::Other }
}

/// The broker sent a TLS alert to a client that does not use TLS.
#[derive(Debug, thiserror::Error)]
#[error("the broker uses TLS at this port: check security.protocol")]
struct TlsExpected;

/// Whether the stream starts with a TLS alert. Read as a length, this would be 352 MB (KIP-498).
fn is_tls_alert(start: &[u8]) -> bool {
    matches!(start, [21, 3, 0..=4, ..])
}

/// The next frame without its length prefix, or `None` at the end of the stream.
async fn read_frame(
    reader: &mut ReadHalf,
    buffer: &mut BytesMut,
    is_first: bool,
) -> std::io::Result<Option<Bytes>> {
    loop {
        if is_first && is_tls_alert(buffer) {
            return Err(std::io::Error::other(TlsExpected));
        }
        let claimed = buffer.first_chunk().map(|length| u32::from_be_bytes(*length) as usize);
        let needed = match claimed {
            Some(length) if length > RESPONSE_BYTES_MAX => {
                let what = format!("a response declares {length} bytes; is this a Kafka port?");
                return Err(std::io::Error::other(what));
            }
            Some(length) if buffer.len() >= 4 + length => {
                buffer.advance(4);
                return Ok(Some(buffer.split_to(length).freeze()));
            }
            Some(length) => 4 + length - buffer.len(),
            None => 4 - buffer.len(),
        };
        buffer.reserve(needed.clamp(4096, READ_CHUNK_BYTES));
        if reader.read_buf(buffer).await? == 0 {
            return Ok(None);
        }
    }
}

fn deliver(frame: Bytes, shared: &Shared) -> std::result::Result<(), String> {
    let Some(id) = frame.first_chunk().map(|id| i32::from_be_bytes(*id)) else {
        return Err("a response has no header".to_owned());
    };
    let mut state = shared.state.lock();
    let Some(waiting) = state.waiting.pop_front() else {
        return Err(format!("unexpected response with correlation id {id}"));
    };
    state.is_served |= waiting.api != ApiKey::ApiVersions;
    state.is_doubted = false;
    drop(state);
    if waiting.correlation_id != id {
        let expected = waiting.correlation_id;
        return Err(format!("response has correlation id {id} instead of {expected}"));
    }
    if let Some(counters) = shared.counters.get() {
        counters.on_response(waiting.api, waiting.since.elapsed());
    }
    // The caller may have stopped waiting.
    let _ = waiting.reply.send(frame);
    Ok(())
}

#[cfg(test)]
mod tests;

//! The HTTP/1.1 client for object stores, token issuers, catalogs, registries and alerts.
//!
//! The URL alone decides whether a request is encrypted. The client follows no redirect, because the operator has
//! allowed only this URL, and repeats no request, because only the caller knows whether that is safe.

mod proxy;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{
    AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderValue, PROXY_AUTHORIZATION, USER_AGENT,
};
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

pub use proxy::Proxy;

use crate::Net;

/// Some firewalls refuse a request without it.
const AGENT: &str = concat!("kalda/", env!("CARGO_PKG_VERSION"));
/// A request gets more time for its body, as if it were sent at this rate.
pub const BYTES_PER_SECOND_MIN: u64 = 128 * 1024;
/// Servers close idle connections, and firewalls forget them.
const IDLE_MAX: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 32;
/// An unused body is read only so that the connection can be reused.
const UNUSED_BODY_WAIT: Duration = Duration::from_millis(200);
/// The most memory that the length of a response reserves before its bytes arrive.
const RESERVED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// A body that is in memory.
pub type Whole = http_body_util::Full<Bytes>;
/// Returns the settings for a connection to `https://`. A machine without certificates can still use `http://`.
pub type Trust = Box<dyn Fn() -> io::Result<Arc<ClientConfig>> + Send + Sync>;
type AnyError = Box<dyn Error + Send + Sync>;

/// What a client tolerates.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The time to connect, with the tunnel and the handshake.
    pub connect: Duration,
    /// How long a server may be silent.
    pub silence: Duration,
    /// The largest body of a response.
    pub response_bytes: usize,
}

/// Why there is no response. No text contains the account or the path of the URL.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The URL or the setting of the proxy is wrong.
    #[error("{0}")]
    Invalid(AnyError),
    /// Nothing was sent.
    #[error("cannot connect to {route}: {cause}")]
    Connect {
        /// The server, and the proxy if there is one.
        route: String,
        /// The error of the socket, the proxy or TLS.
        cause: io::Error,
    },
    /// The server may have received the request.
    #[error("{0}")]
    Exchange(io::Error),
}

/// Sends requests with bodies of the type `B`, and keeps their connections until it is dropped.
pub struct Client<B> {
    trust: Trust,
    limits: Limits,
    /// By scheme and authority. The pool of `hyper-util` must own its connector, but callers only lend their [`Net`].
    idle: Mutex<BTreeMap<String, Vec<Connection<B>>>>,
}

struct Connection<B> {
    sender: SendRequest<B>,
    /// Moves the bytes, and reports its errors to the sender.
    task: JoinHandle<hyper::Result<()>>,
    /// The proxy that reads the requests. `None` also in a tunnel.
    forwarder: Option<Proxy>,
    used: Instant,
}

impl<B: Body<Data = Bytes, Error: Into<AnyError>> + Send + 'static> Client<B> {
    /// A client without connections.
    #[must_use]
    pub fn new(trust: Trust, limits: Limits) -> Self {
        Self { trust, limits, idle: Mutex::default() }
    }

    /// Sends a request to its URL, which can contain `user:password@`. Returns the response, whatever its status.
    ///
    /// # Errors
    /// There is no complete response within the limits.
    pub async fn send(
        &self,
        net: &dyn Net,
        request: Request<B>,
    ) -> Result<Response<Bytes>, Failure> {
        let (head, body) = self.send_within(net, request, Duration::MAX).await?.into_parts();
        Ok(Response::from_parts(head, body.map_err(Failure::Exchange)?))
    }

    /// The same for a caller that needs only the status and the headers, whatever becomes of the body.
    ///
    /// # Errors
    /// They do not arrive within the limits.
    pub async fn send_for_head(
        &self,
        net: &dyn Net,
        request: Request<B>,
    ) -> Result<Response<()>, Failure> {
        Ok(self.send_within(net, request, UNUSED_BODY_WAIT).await?.map(drop))
    }

    async fn send_within(
        &self,
        net: &dyn Net,
        mut request: Request<B>,
        body_wait: Duration,
    ) -> Result<Response<io::Result<Bytes>>, Failure> {
        let origin = add_headers(&mut request).map_err(Failure::Invalid)?;
        let mut connection = match self.take_idle(&origin) {
            Some(connection) => connection,
            None => {
                let proxy = net.proxy(request.uri()).map_err(|why| Failure::Invalid(why.into()))?;
                let route =
                    proxy.as_ref().map_or(origin.clone(), |it| format!("{origin} through {it}"));
                let connected =
                    within(self.limits.connect, self.connect(net, request.uri(), proxy)).await;
                connected.map_err(|cause| Failure::Connect { route, cause })?
            }
        };
        address(&mut request, &origin, connection.forwarder.as_ref()).map_err(Failure::Invalid)?;
        let (head, body) = self
            .exchange(&mut connection.sender, request)
            .await
            .map_err(Failure::Exchange)?
            .into_parts();
        let body = within(body_wait, read(body, self.limits)).await;
        connection.used = Instant::now();
        let mut idle = self.idle.lock();
        let idle = idle.entry(origin).or_default();
        if body.is_ok() && idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push(connection);
        }
        Ok(Response::from_parts(head, body))
    }

    fn take_idle(&self, origin: &str) -> Option<Connection<B>> {
        let mut idle = self.idle.lock();
        let idle = idle.get_mut(origin)?;
        idle.retain(|it| !it.sender.is_closed() && it.used.elapsed() < IDLE_MAX);
        idle.pop()
    }

    async fn connect(
        &self,
        net: &dyn Net,
        url: &Uri,
        mut proxy: Option<Proxy>,
    ) -> io::Result<Connection<B>> {
        let next = proxy.as_ref().map_or(url, Proxy::url);
        let mut stream = net.connect(host(next), port(next)).await?;
        stream.set_nodelay()?;
        if !is_plain(url) {
            if let Some(proxy) = proxy.take() {
                proxy.open_tunnel(&stream, url).await?;
            }
            let name = ServerName::try_from(host(url).to_owned()).map_err(io::Error::other)?;
            stream = stream.into_tls_client((self.trust)()?, name)?;
            stream.handshake().await?;
        }
        let (reader, writer) = stream.into_split();
        let begun = http1::handshake(TokioIo::new(tokio::io::join(reader, writer))).await;
        let (sender, task) = begun.map_err(with_cause)?;
        Ok(Connection {
            sender,
            task: crate::task::spawn(task),
            forwarder: proxy,
            used: Instant::now(),
        })
    }

    async fn exchange(
        &self,
        sender: &mut SendRequest<B>,
        request: Request<B>,
    ) -> io::Result<Response<Incoming>> {
        let sending =
            Duration::from_secs(request.body().size_hint().lower() / BYTES_PER_SECOND_MIN);
        let response = within(self.limits.silence + sending, async {
            sender.ready().await.map_err(with_cause)?;
            sender.send_request(request).await.map_err(with_cause)
        });
        response.await
    }
}

impl<B> fmt::Debug for Client<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl<B> Drop for Connection<B> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Returns scheme and authority, without the account.
fn add_headers(request: &mut Request<impl Body>) -> Result<String, AnyError> {
    let url = request.uri().clone();
    let (Some(scheme @ ("http" | "https")), Some(authority)) = (url.scheme_str(), url.authority())
    else {
        return Err("the URL must begin with http:// or https://".into());
    };
    let (account, server) = authority.as_str().rsplit_once('@').unwrap_or(("", authority.as_str()));
    let is_write = [Method::PUT, Method::POST].contains(request.method());
    let length = request.body().size_hint().exact().filter(|_| is_write);
    let headers = request.headers_mut();
    headers.entry(HOST).or_insert(server.try_into()?);
    headers.entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
    if let Some(length) = length {
        // Stores require the header also for an empty body.
        headers.entry(CONTENT_LENGTH).or_insert(length.into());
    }
    if !account.is_empty() {
        // RFC 3986, section 3.2.1, and RFC 7617.
        let decoded = percent_decode_str(account).chain((!account.contains(':')).then_some(b':'));
        let basic = format!("Basic {}", STANDARD.encode(Vec::from_iter(decoded)));
        headers.insert(AUTHORIZATION, basic.try_into()?);
    }
    Ok(format!("{scheme}://{server}"))
}

/// A server gets the path, and a proxy the whole URL (RFC 9112, section 3.2).
fn address<B>(
    request: &mut Request<B>,
    origin: &str,
    proxy: Option<&Proxy>,
) -> Result<(), AnyError> {
    let query = request.uri().query().map(|it| format!("?{it}")).unwrap_or_default();
    let target = format!("{}{}{query}", proxy.map_or("", |_| origin), request.uri().path());
    *request.uri_mut() = target.parse()?;
    if let Some(login) = proxy.and_then(Proxy::login) {
        request.headers_mut().insert(PROXY_AUTHORIZATION, login.clone());
    }
    Ok(())
}

async fn read(mut body: Incoming, limits: Limits) -> io::Result<Bytes> {
    let announced = body.size_hint().lower().min(RESERVED_BYTES_MAX) as usize;
    let mut content = Vec::with_capacity(announced.min(limits.response_bytes));
    loop {
        let next = async { body.frame().await.transpose().map_err(with_cause) };
        let Some(frame) = within(limits.silence, next).await? else { return Ok(content.into()) };
        let data = frame.into_data().unwrap_or_default();
        if content.len() + data.len() > limits.response_bytes {
            return Err(io::Error::other("the response is too long"));
        }
        content.extend_from_slice(&data);
    }
}

async fn within<T>(patience: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(patience, work)
        .await
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "no response in time"))?
}

/// The text of hyper alone is as vague as "connection error".
fn with_cause(error: hyper::Error) -> io::Error {
    io::Error::other(error.source().map_or(error.to_string(), |cause| format!("{error}: {cause}")))
}

fn is_plain(url: &Uri) -> bool {
    url.scheme_str() == Some("http")
}

fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn port(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(if is_plain(url) { 80 } else { 443 })
}

//! HTTP/1.1 for `object_store`, on the `hyper` and `rustls` that the binary has anyway. Follows no
//! redirect and uses no proxy.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderValue, USER_AGENT};
use hyper::{Method, Uri};
use hyper_util::rt::TokioIo;
use kalda_net::{Net as _, SystemNet};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::time::{Instant, timeout};

use super::AnyError;

const CONNECT_PATIENCE: Duration = Duration::from_secs(5);
/// How long a store may be silent.
const PATIENCE: Duration = Duration::from_secs(30);
/// A request gets more time for its body, as if it were sent at this rate.
const BYTES_PER_SECOND_MIN: u64 = 128 * 1024;
/// Stores close idle connections, and firewalls forget them.
const IDLE_MAX: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 32;
/// The most memory that the length of a response reserves before its bytes arrive.
const RESERVED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// What happened to the HTTP requests of one call. The errors of `object_store` do not tell.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen {
    /// The status of the last request, if it got a response.
    pub(super) status: Option<u16>,
    /// Whether a request failed in a way that leaves its effect unknown.
    pub(super) has_failed: bool,
}

tokio::task_local! {
    static SEEN: Cell<Seen>;
}

pub(super) async fn observe<T>(call: impl Future<Output = T>) -> (T, Seen) {
    SEEN.scope(Cell::default(), async { (call.await, seen()) }).await
}

pub(super) fn seen() -> Seen {
    SEEN.try_with(Cell::get).unwrap_or_default()
}

#[derive(Clone, Debug)]
pub(super) struct Transport(Arc<Connections>);

#[derive(Debug)]
struct Connections {
    /// The authorities of `ca_file`, which replace those of the system.
    trusted: Option<Vec<CertificateDer<'static>>>,
    tls: OnceLock<Arc<ClientConfig>>,
    /// By scheme and authority, each with the time of its last use.
    idle: Mutex<BTreeMap<String, Vec<(Sender, Instant)>>>,
}

type Sender = SendRequest<HttpRequestBody>;

impl Transport {
    pub(super) fn new(ca_file: Option<&str>) -> Result<Self, AnyError> {
        let read = |path| {
            let pem = crate::read_small_file(path).map_err(|error| format!("{path}: {error}"))?;
            let found: Result<_, _> = CertificateDer::pem_slice_iter(&pem).collect();
            let found: Vec<_> = found.map_err(|error| format!("{path}: {error}"))?;
            if found.is_empty() { Err(format!("{path} has no certificate")) } else { Ok(found) }
        };
        let trusted = ca_file.map(read).transpose()?;
        Ok(Self(Arc::new(Connections { trusted, tls: OnceLock::new(), idle: Mutex::default() })))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.0.exchange(request).await;
        let status = response.as_ref().ok().map(|response| response.status().as_u16());
        let has_failed = seen().has_failed || status.is_none_or(|status| status >= 500);
        let _unobserved = SEEN.try_with(|seen| seen.set(Seen { status, has_failed }));
        response
    }
}

impl Connections {
    async fn exchange(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri().clone();
        let origin = address(&mut request).map_err(failed(HttpErrorKind::Unknown))?;
        let mut sender = match self.take_idle(&origin) {
            Some(sender) => sender,
            None => within(CONNECT_PATIENCE, self.connect(&uri))
                .await
                .map_err(|error| format!("cannot connect to {origin}: {error}").into())
                .map_err(failed(HttpErrorKind::Connect))?,
        };
        let sending = request.body().content_length() as u64 / BYTES_PER_SECOND_MIN;
        let response = within(PATIENCE + Duration::from_secs(sending), async {
            sender.ready().await?;
            Ok(sender.send_request(request).await?)
        });
        // `object_store` repeats these. Every request of this crate may be repeated.
        let (head, body) = response.await.map_err(failed(HttpErrorKind::Request))?.into_parts();
        let body = read(body).await.map_err(failed(HttpErrorKind::Request))?;
        let mut idle = self.idle.lock();
        let idle = idle.entry(origin).or_default();
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push((sender, Instant::now()));
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    fn take_idle(&self, origin: &str) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let idle = idle.get_mut(origin)?;
        idle.retain(|(sender, since)| !sender.is_closed() && since.elapsed() < IDLE_MAX);
        idle.pop().map(|(sender, _)| sender)
    }

    async fn connect(&self, uri: &Uri) -> Result<Sender, AnyError> {
        let host = uri.host().ok_or("the URL has no host")?.trim_matches(['[', ']']);
        let is_plain = uri.scheme_str() == Some("http");
        let port = uri.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
        let mut stream = SystemNet.connect(host, port).await?;
        stream.set_nodelay()?;
        if !is_plain {
            stream = stream.into_tls_client(self.tls()?, ServerName::try_from(host.to_owned())?)?;
            stream.handshake().await?;
        }
        let (reader, writer) = stream.into_split();
        let (sender, connection) =
            http1::handshake(TokioIo::new(tokio::io::join(reader, writer))).await?;
        // The connection ends with its sender, and reports its errors there.
        tokio::spawn(connection);
        Ok(sender)
    }

    #[expect(deprecated, reason = "like all connections of Kalda, these use `ring`")]
    fn tls(&self) -> Result<Arc<ClientConfig>, AnyError> {
        if let Some(config) = self.tls.get() {
            return Ok(Arc::clone(config));
        }
        let mut roots = RootCertStore::empty();
        let of_system = || rustls_native_certs::load_native_certs().certs;
        roots.add_parsable_certificates(self.trusted.clone().unwrap_or_else(of_system));
        if roots.is_empty() {
            return Err("no certificate authority is trusted; set the option ca_file".into());
        }
        let config =
            ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
        Ok(Arc::clone(self.tls.get_or_init(|| config.into())))
    }
}

/// Moves the host from the URL to its header. Returns scheme and authority.
fn address(request: &mut HttpRequest) -> Result<String, AnyError> {
    let uri = request.uri().clone();
    let authority = uri.authority().ok_or("the URL has no host")?.as_str();
    *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    let is_write = [Method::PUT, Method::POST].contains(request.method());
    let length = request.body().content_length();
    let headers = request.headers_mut();
    headers.entry(HOST).or_insert(authority.try_into()?);
    headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("kalda"));
    // `object_store` sends Google an empty token with anonymous writes, which is an invalid login.
    if headers.get(AUTHORIZATION).is_some_and(|login| login == "Bearer ") {
        headers.remove(AUTHORIZATION);
    }
    if is_write {
        // Stores require the header also for an empty body.
        headers.entry(CONTENT_LENGTH).or_insert(length.into());
    }
    Ok(format!("{}://{authority}", uri.scheme_str().unwrap_or("https")))
}

async fn read(mut body: Incoming) -> Result<Bytes, AnyError> {
    let mut content = Vec::with_capacity(body.size_hint().lower().min(RESERVED_BYTES_MAX) as usize);
    loop {
        let next = poll_fn(|context| pin!(&mut body).poll_frame(context));
        match within(PATIENCE, async { Ok(next.await.transpose()?) }).await? {
            Some(frame) => content.extend_from_slice(&frame.into_data().unwrap_or_default()),
            None => return Ok(content.into()),
        }
    }
}

async fn within<T>(
    patience: Duration,
    work: impl Future<Output = Result<T, AnyError>>,
) -> Result<T, AnyError> {
    timeout(patience, work).await.map_err(|_| "no response in time")?
}

fn failed(kind: HttpErrorKind) -> impl Fn(AnyError) -> HttpError {
    move |error| HttpError::new_boxed(kind, error)
}

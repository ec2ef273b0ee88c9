//! Gives `object_store` the HTTP client of `kalda-net`.

use std::cell::Cell;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use hyper::header::AUTHORIZATION;
use kalda_net::SystemNet;
use kalda_net::http::{Client, Failure, Limits};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
#[cfg(feature = "aws-lc")]
use rustls::crypto::aws_lc_rs as library;
#[cfg(not(feature = "aws-lc"))]
use rustls::crypto::ring as library;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use super::AnyError;

const LIMITS: Limits = Limits {
    connect: Duration::from_secs(5),
    silence: Duration::from_secs(30),
    response_bytes: usize::MAX,
};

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
pub(super) struct Transport(Arc<Client<HttpRequestBody>>);

impl Transport {
    pub(super) fn new(ca_file: Option<&str>) -> Result<Self, AnyError> {
        let read = |path| {
            let pem = crate::read_small_file(path).map_err(|error| format!("{path}: {error}"))?;
            let found: Result<_, _> = CertificateDer::pem_slice_iter(&pem).collect();
            let found: Vec<_> = found.map_err(|error| format!("{path}: {error}"))?;
            if found.is_empty() { Err(format!("{path} has no certificate")) } else { Ok(found) }
        };
        let trusted = ca_file.map(read).transpose()?;
        let tls = OnceLock::new();
        let trust = move || {
            if let Some(config) = tls.get() {
                return Ok(Arc::clone(config));
            }
            let config = tls_config(trusted.clone()).map_err(io::Error::other)?;
            Ok(Arc::clone(tls.get_or_init(|| Arc::new(config))))
        };
        Ok(Self(Arc::new(Client::new(Box::new(trust), LIMITS))))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // `object_store` sends Google an empty token with anonymous writes, which is an invalid login.
        if request.headers().get(AUTHORIZATION).is_some_and(|login| login == "Bearer ") {
            request.headers_mut().remove(AUTHORIZATION);
        }
        let response = self.0.send(&SystemNet, request).await;
        let status = response.as_ref().ok().map(|response| response.status().as_u16());
        let has_failed = seen().has_failed || status.is_none_or(|status| status >= 500);
        let _unobserved = SEEN.try_with(|seen| seen.set(Seen { status, has_failed }));
        Ok(response.map_err(sorted)?.map(Into::into))
    }
}

fn sorted(failure: Failure) -> HttpError {
    let kind = match failure {
        Failure::Invalid(_) => HttpErrorKind::Unknown,
        Failure::Connect { .. } => HttpErrorKind::Connect,
        // `object_store` repeats these. Every request of this crate may be repeated.
        Failure::Exchange(_) => HttpErrorKind::Request,
    };
    HttpError::new(kind, failure)
}

/// The authorities of `ca_file` replace those of the system.
fn tls_config(trusted: Option<Vec<CertificateDer<'static>>>) -> Result<ClientConfig, AnyError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        trusted.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs),
    );
    if roots.is_empty() {
        return Err("no certificate authority is trusted; set the option ca_file".into());
    }
    #[cfg_attr(
        not(feature = "aws-lc"),
        expect(deprecated, reason = "`ring` has no post-quantum key exchange")
    )]
    let provider = library::default_provider();
    Ok(ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

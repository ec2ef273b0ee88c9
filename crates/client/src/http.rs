//! Single requests over HTTP and HTTPS: to the issuers of signed tokens, schema registries and the
//! receivers of alerts. Follows no redirect, because the operator has allowed only this URL.

use std::borrow::Cow;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, RETRY_AFTER};
use hyper::http::request::Builder;
use hyper::http::uri::Scheme;
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use kalda_net::Net;
use kalda_security::ClientSecurity;
use kalda_security::sasl::TokenRequest;
use rustls::ClientConfig;
use tokio::time::timeout;

/// The longest time from connecting to the end of the response.
const PATIENCE: Duration = Duration::from_secs(10);
/// Kubernetes serves its keys only as `jwk-set+json` (RFC 7517).
const ACCEPTED: &str = "application/json, application/jwk-set+json, */*;q=0.5";
/// The largest response. A set of keys has a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// The same for [`get_large`].
const LARGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Why there is no response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{url}: {problem}")]
pub struct HttpError {
    url: String,
    /// Without the URL, which can contain a secret.
    pub problem: String,
    /// Whether the server refused this client (status 400 to 499), so that a retry cannot help. It can
    /// after 408 and 429.
    pub is_refusal: bool,
    /// The status of the response, if there is one.
    pub status: Option<u16>,
    retry_after: Option<Duration>,
}

impl HttpError {
    /// How long the server asks the client to wait before it tries again.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }
}

/// Gets the text at a URL. Without `tls`, a server at `https://` needs a certificate that the system trusts.
///
/// # Errors
/// The server cannot be reached, does not respond in time, or responds with another status than 200.
pub async fn get(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
) -> Result<String, HttpError> {
    send(net, url, tls, Request::get("/"), String::new()).await
}

/// Gets the text at a URL for the owner of a bearer token (RFC 6750).
///
/// # Errors
/// As [`get`].
pub async fn get_with_token(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    token: &str,
) -> Result<String, HttpError> {
    let head = Request::get("/").header(AUTHORIZATION, format!("Bearer {token}"));
    send(net, url, tls, head, String::new()).await
}

/// Gets up to 16 MiB, such as a schema with its escapes. `authorization` is the value of that header.
///
/// # Errors
/// As [`get`].
pub async fn get_large(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    authorization: Option<&str>,
) -> Result<String, HttpError> {
    send(net, url, tls, large(Request::get("/"), authorization), String::new()).await
}

/// As [`get_large`], with any headers.
///
/// # Errors
/// As [`get`].
pub async fn get_with_headers(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    headers: &[(&str, String)],
) -> Result<String, HttpError> {
    let head = large(Request::get("/"), None);
    let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, value));
    send(net, url, tls, head, String::new()).await
}

/// As [`post_large`], with any headers. They must name the type of the body.
///
/// # Errors
/// As [`get`].
pub async fn post_with_headers(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    headers: &[(&str, String)],
    body: String,
) -> Result<String, HttpError> {
    let head = large(Request::post("/"), None);
    let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, value));
    send(net, url, tls, head, body).await
}

/// Posts JSON, for a response like that of [`get_large`].
///
/// # Errors
/// As [`get`].
pub async fn post_large(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    authorization: Option<&str>,
    json: String,
) -> Result<String, HttpError> {
    let head = Request::post("/").header(CONTENT_TYPE, "application/json");
    send(net, url, tls, large(head, authorization), json).await
}

/// Sends any request, for a response like that of [`get_large`]. `head` has its method and headers.
///
/// # Errors
/// As [`get`].
pub async fn request(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    head: Builder,
    body: String,
) -> Result<String, HttpError> {
    send(net, url, tls, large(head, None), body).await
}

fn large(head: Builder, authorization: Option<&str>) -> Builder {
    let head = head.extension(BytesMax(LARGE_BYTES_MAX));
    authorization.into_iter().fold(head, |head, it| head.header(AUTHORIZATION, it))
}

/// Posts JSON to a URL. Returns the text of the response.
///
/// # Errors
/// As [`get`].
pub async fn post_json(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    json: String,
) -> Result<String, HttpError> {
    let head = Request::post("/").header(CONTENT_TYPE, "application/json");
    send(net, url, tls, head, json).await
}

/// Posts a message in the format of Protocol Buffers to a URL. The response has no content.
///
/// # Errors
/// As [`get`].
pub async fn post_protobuf(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    message: Vec<u8>,
) -> Result<(), HttpError> {
    let head = Request::post("/").header(CONTENT_TYPE, "application/x-protobuf");
    send(net, url, tls, head, message).await.map(drop)
}

/// Requests a signed token. Returns the text of the response.
///
/// # Errors
/// As [`get`].
pub async fn request_token(net: &dyn Net, request: &TokenRequest) -> Result<String, HttpError> {
    let mut head = Request::builder()
        .method(Method::POST)
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    if !request.authorization.is_empty() {
        head = head.header(AUTHORIZATION, &request.authorization);
    }
    send(net, &request.url, request.tls.as_ref(), head, request.body.clone()).await
}

async fn send(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    head: Builder,
    body: impl Into<Bytes>,
) -> Result<String, HttpError> {
    let failed = |problem: String| HttpError {
        url: without_account(url).to_string(),
        problem,
        is_refusal: false,
        status: None,
        retry_after: None,
    };
    let exchange = exchange(net, url, tls, head, body.into());
    let (status, retry_after, text) = timeout(PATIENCE, exchange)
        .await
        .map_err(|_| failed("no response in time".to_owned()))?
        .map_err(|error| failed(error.to_string()))?;
    if status.is_success() {
        return Ok(text);
    }
    // RFC 6749 names the reason, such as invalid_client. A catalog of Iceberg has an object there.
    let reason = serde_json::from_str::<serde_json::Value>(&text).unwrap_or_default();
    let reason =
        reason["error"].as_str().or(reason["error"]["message"].as_str()).unwrap_or_default();
    let problem = format!("the server responds with {status} {reason}").trim_end().to_owned();
    let is_temporary = [hyper::StatusCode::REQUEST_TIMEOUT, hyper::StatusCode::TOO_MANY_REQUESTS]
        .contains(&status);
    let is_refusal = status.is_client_error() && !is_temporary;
    Err(HttpError { is_refusal, status: Some(status.as_u16()), retry_after, ..failed(problem) })
}

/// Marks a request whose response may exceed [`RESPONSE_BYTES_MAX`].
#[derive(Clone)]
struct BytesMax(usize);

type AnyError = Box<dyn std::error::Error + Send + Sync>;

async fn exchange(
    net: &dyn Net,
    url: &str,
    tls: Option<&Arc<ClientConfig>>,
    head: Builder,
    body: Bytes,
) -> Result<(hyper::StatusCode, Option<Duration>, String), AnyError> {
    let uri: Uri = url.parse()?;
    let host = uri.host().ok_or("the URL has no host")?.trim_matches(['[', ']']);
    // Whatever the caller has left out, a request to such a URL must not travel as clear text.
    let default = (tls.is_none() && uri.scheme() == Some(&Scheme::HTTPS))
        .then(|| kalda_security::tls::client_config(&|_| None))
        .transpose()?;
    let tls = tls.or(default.as_ref());
    let port = uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let mut stream = net.connect(host, port).await?;
    if let Some(tls) = tls {
        stream = stream.into_tls_client(Arc::clone(tls), ClientSecurity::server_name(host)?)?;
        let handshake = stream.handshake().await;
        handshake.map_err(|error| kalda_security::tls::explain(&error))?;
    }
    let (reader, writer) = stream.into_split();
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(tokio::io::join(reader, writer))).await?;
    let authority = uri.authority().map_or(host, |authority| authority.as_str());
    let (account, authority) = match authority.rsplit_once('@') {
        Some((account, authority)) => (Some(account), authority),
        None => (None, authority),
    };
    let mut request = head
        .uri(uri.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, authority)
        .header(ACCEPT, ACCEPTED)
        .body(Whole(body))?;
    if let Some(account) = account {
        let basic = format!("Basic {}", STANDARD.encode(account));
        request.headers_mut().insert(AUTHORIZATION, basic.try_into()?);
    }
    let bytes_max = request.extensions().get().map_or(RESPONSE_BYTES_MAX, |BytesMax(it)| *it);
    let mut connection = pin!(connection);
    let mut response = pin!(async {
        let response = sender.send_request(request).await?;
        // Some servers send a date instead, which only the caller's own interval replaces.
        let seconds =
            response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
        let retry_after = seconds.map(Duration::from_secs);
        Ok::<_, AnyError>((
            response.status(),
            retry_after,
            read(response.into_body(), bytes_max).await?,
        ))
    });
    let mut is_open = true;
    poll_fn(|context| {
        // The connection moves the bytes. It may end before the response has been read.
        if is_open && connection.as_mut().poll(context).is_ready() {
            is_open = false;
        }
        response.as_mut().poll(context)
    })
    .await
}

/// A URL without `user:password@`.
fn without_account(url: &str) -> Cow<'_, str> {
    let Some((scheme, rest)) = url.split_once("://") else { return url.into() };
    let authority = rest.find('/').unwrap_or(rest.len());
    match rest[..authority].rfind('@') {
        Some(at) => format!("{scheme}://{}", &rest[at + 1..]).into(),
        None => url.into(),
    }
}

async fn read(mut body: Incoming, bytes_max: usize) -> Result<String, AnyError> {
    let mut text = Vec::new();
    while let Some(frame) = poll_fn(|context| pin!(&mut body).poll_frame(context)).await {
        let Ok(data) = frame?.into_data() else { continue };
        if text.len() + data.len() > bytes_max {
            return Err("the response is too long".into());
        }
        text.extend_from_slice(&data);
    }
    // The responses of OpenTelemetry collectors are not text, and nothing reads them.
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// The body of a request.
struct Whole(Bytes);

impl Body for Whole {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let data = std::mem::take(&mut self.0);
        Poll::Ready((!data.is_empty()).then(|| Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use kalda_net::SystemNet;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Responds to one request. Returns the URL, and a future with the request.
    async fn server(response: String) -> (String, tokio::task::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/keys?v=1", listener.local_addr().unwrap());
        let served = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 4096];
            let len = stream.read(&mut request).await.unwrap();
            // A client that has read enough closes the connection.
            let _closed = stream.write_all(response.as_bytes()).await;
            String::from_utf8(request[..len].to_vec()).unwrap()
        });
        (url, served)
    }

    #[tokio::test]
    async fn https_is_encrypted_also_without_settings() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/", listener.local_addr().unwrap());
        let first_byte = async { listener.accept().await.unwrap().0.read_u8().await.unwrap() };
        tokio::select! {
            // The type of a record with a handshake.
            byte = first_byte => assert_eq!(byte, 22),
            ended = get_with_token(&SystemNet, &url, None, "secret") => panic!("{ended:?}"),
        }
    }

    #[tokio::test]
    async fn responses_have_a_length_or_chunks_or_end_with_the_connection() {
        let chunks = "Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
        for rest in ["Content-Length: 3\r\n\r\nabc", chunks, "Connection: close\r\n\r\nabc"] {
            let (url, served) = server(format!("HTTP/1.1 200 OK\r\n{rest}")).await;
            assert_eq!(get(&SystemNet, &url, None).await.unwrap(), "abc");
            let request = served.await.unwrap();
            assert!(request.starts_with("GET /keys?v=1 HTTP/1.1\r\n"), "{request}");
            assert!(request.contains("application/jwk-set+json"), "{request}");
        }
    }

    #[tokio::test]
    async fn refusals_name_the_reason_and_no_secret() {
        let body = r#"{"error":"invalid_client"}"#;
        let response = format!("HTTP/1.1 401 X\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let (url, served) = server(response).await;
        let request = TokenRequest {
            url: url.clone(),
            authorization: "Basic c2VjcmV0".to_owned(),
            body: "grant_type=client_credentials".to_owned(),
            tls: None,
        };
        let error = request_token(&SystemNet, &request).await.unwrap_err();
        let text = format!("{url}: the server responds with 401 Unauthorized invalid_client");
        assert_eq!((error.to_string(), error.is_refusal), (text, true));
        let request = served.await.unwrap();
        assert!(request.contains("Basic c2VjcmV0"), "{request}");
        assert!(request.ends_with("\r\n\r\ngrant_type=client_credentials"), "{request}");
    }

    #[tokio::test]
    async fn a_busy_server_may_respond_later() {
        for (status, is_refusal) in [(400, true), (408, false), (429, false), (503, false)] {
            let response =
                format!("HTTP/1.1 {status} X\r\nRetry-After: 7\r\nContent-Length: 0\r\n\r\n");
            let (url, _served) = server(response).await;
            let error = get(&SystemNet, &url, None).await.unwrap_err();
            assert_eq!(error.is_refusal, is_refusal, "{error}");
            assert_eq!(error.retry_after(), Some(Duration::from_secs(7)));
        }
    }

    #[tokio::test]
    async fn the_account_of_a_url_is_sent_and_not_shown() {
        let (url, served) = server("HTTP/1.1 404 X\r\nContent-Length: 0\r\n\r\n".to_owned()).await;
        let with_account = url.replace("http://", "http://alice:secret@");
        let error = post_json(&SystemNet, &with_account, None, "{}".to_owned()).await.unwrap_err();
        assert_eq!(error.to_string(), format!("{url}: the server responds with 404 Not Found"));
        let request = served.await.unwrap();
        assert!(request.contains("authorization: Basic YWxpY2U6c2VjcmV0\r\n"), "{request}");
        assert!(request.starts_with("POST ") && request.ends_with("\r\n\r\n{}"), "{request}");
    }

    #[tokio::test]
    async fn an_endless_response_and_a_redirect_are_refused() {
        let long = "x".repeat(RESPONSE_BYTES_MAX + 1);
        for response in [
            format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{long}"),
            "HTTP/1.1 302 Found\r\nLocation: http://other/\r\nContent-Length: 0\r\n\r\n".to_owned(),
        ] {
            let (url, _served) = server(response).await;
            assert!(!get(&SystemNet, &url, None).await.unwrap_err().is_refusal);
        }
    }
}

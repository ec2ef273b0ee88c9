//! Single requests over HTTP and HTTPS: to the issuers of signed tokens, schema registries and the
//! receivers of alerts. Each has a connection of its own, from [`kalda_net::http`].
//!
//! The URL alone decides whether a request is encrypted. On the system's network, `HTTPS_PROXY`, `HTTP_PROXY` and
//! `NO_PROXY` apply.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, Uri};
use kalda_net::Net;
use kalda_net::http::{BYTES_PER_SECOND_MIN, Client, Failure, Limits, Whole};
use kalda_security::sasl::TokenRequest;
use kalda_security::tls::{client_config, explain};
use rustls::ClientConfig;
use serde_json::Value;
use tokio::time::timeout;

/// The longest time to connect, and the longest silence of a server.
const PATIENCE: Duration = Duration::from_secs(10);
/// Kubernetes serves its keys only as `jwk-set+json` (RFC 7517).
const ACCEPTED: &str = "application/json, application/jwk-set+json, */*;q=0.5";
/// The largest response. A set of keys has a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// The same for [`get_large`].
const LARGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Where JSON has the reason of an error: in OAuth (RFC 6749), Iceberg, and Confluent's registry and Kubernetes.
const REASONS: [&str; 4] = ["/error", "/error_description", "/error/message", "/message"];
const REASON_CHARS_MAX: usize = 1000;

/// Why there is no response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{url}: {problem}")]
pub struct HttpError {
    url: String,
    /// Without the URL, which can contain a secret.
    pub problem: String,
    /// Whether the server refused this client (status 400 to 499), so that a retry cannot help. It can
    /// after 407 (from a proxy), 408 and 429, and if AWS throttles the client.
    pub is_refusal: bool,
    /// The status of the response, if there is one.
    pub status: Option<u16>,
    retry_after: Option<Duration>,
    error_code: Option<u32>,
}

impl HttpError {
    /// The `error_code` in the body. A schema registry sends one, and a gateway in front of it does not.
    #[must_use]
    pub fn error_code(&self) -> Option<u32> {
        self.error_code
    }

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
        error_code: None,
    };
    let response = exchange(net, url, tls.cloned(), head, body.into()).await.map_err(failed)?;
    // The responses of OpenTelemetry collectors are not text, and nothing reads them.
    let (status, text) = (response.status(), String::from_utf8_lossy(response.body()));
    if status.is_success() {
        return Ok(text.into_owned());
    }
    let problem = format!("the server responds with {status} {}", reason(&text, url));
    // Some servers send a date instead, which only the caller's own interval replaces.
    let seconds = response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
    // AWS Glue throttles with the status 400.
    let kind = response.headers().get("x-amzn-errortype").map(|kind| kind.as_bytes());
    let is_throttled = kind.is_some_and(|kind| kind.starts_with(b"ThrottlingException"));
    let body = serde_json::from_str::<Value>(&text).unwrap_or_default();
    Err(HttpError {
        error_code: body["error_code"].as_u64().and_then(|code| code.try_into().ok()),
        is_refusal: status.is_client_error()
            && ![407, 408, 429].contains(&status.as_u16())
            && !is_throttled,
        status: Some(status.as_u16()),
        retry_after: seconds.map(Duration::from_secs),
        ..failed(problem.trim_end().to_owned())
    })
}

/// What the body of an error says, in one line.
fn reason(body: &str, url: &str) -> String {
    let mut text = match serde_json::from_str::<Value>(body) {
        Ok(json @ Value::Object(_)) => {
            Vec::from_iter(REASONS.iter().filter_map(|it| json.pointer(it)?.as_str())).join(": ")
        }
        _ if body.trim_start().starts_with('<') => {
            let title = body.split_once("<title>").and_then(|(_, rest)| rest.split('<').next());
            title.unwrap_or_default().to_owned()
        }
        _ => body.to_owned(),
    };
    // Servers repeat the path and the query, which are the secret of a webhook.
    let url = url.parse::<Uri>().unwrap_or_default();
    for part in url.query().into_iter().chain([url.path()]).filter(|it| it.len() > 1) {
        text = text.replace(part, "…");
    }
    text.trim()
        .chars()
        .map(|it| if it.is_control() { ' ' } else { it })
        .take(REASON_CHARS_MAX)
        .collect()
}

/// Marks a request whose response may exceed [`RESPONSE_BYTES_MAX`].
#[derive(Clone)]
struct BytesMax(usize);

async fn exchange(
    net: &dyn Net,
    url: &str,
    tls: Option<Arc<ClientConfig>>,
    head: Builder,
    body: Bytes,
) -> Result<Response<Bytes>, String> {
    let sent_bytes = body.len();
    let request = head.uri(url).header(ACCEPT, ACCEPTED).body(Whole::new(body));
    let request = request.map_err(|error| error.to_string())?;
    let response_bytes = request.extensions().get().map_or(RESPONSE_BYTES_MAX, |BytesMax(it)| *it);
    let trust =
        move || tls.clone().map_or_else(|| client_config(&|_| None).map_err(io::Error::other), Ok);
    let client = Client::new(
        Box::new(trust),
        Limits { connect: PATIENCE, silence: PATIENCE, response_bytes },
    );
    // A server that sends a byte now and then must not hold a login forever.
    let transfer = Duration::from_secs((sent_bytes + response_bytes) as u64 / BYTES_PER_SECOND_MIN);
    match timeout(PATIENCE + transfer, Box::pin(client.send(net, request))).await {
        Ok(Err(Failure::Connect { route, cause })) => {
            Err(format!("cannot connect to {route}: {}", explain(&cause)))
        }
        Ok(outcome) => outcome.map_err(|failure| failure.to_string()),
        Err(_) => Err("no response in time".to_owned()),
    }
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
    async fn a_throttled_request_is_not_refused() {
        let head =
            "HTTP/1.1 400 X\r\nx-amzn-ErrorType: ThrottlingException:\r\nContent-Length: 0\r\n\r\n";
        let (url, _served) = server(head.to_owned()).await;
        assert!(!get(&SystemNet, &url, None).await.unwrap_err().is_refusal);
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

    #[test]
    fn the_reason_is_one_line_of_the_server() {
        for (body, expected) in [
            (
                r#"{"error":"invalid_client","error_description":"It has\nexpired"}"#,
                "invalid_client: It has expired",
            ),
            (r#"{"error":{"message":"No table","code":404}}"#, "No table"),
            (r#"{"error_code":40301,"message":"Denied"}"#, "Denied"),
            ("<html><title>Blocked</title><p>Long", "Blocked"),
            ("Cannot POST /hooks/secret?key=1\n", "Cannot POST …?…"),
        ] {
            assert_eq!(reason(body, "https://a.test/hooks/secret?key=1"), expected);
        }
    }
}

//! The catalog of the Iceberg tables, below a path of the HTTP API.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode, Uri};
use kalda_http::Upload;
use kalda_protocol::ApiKey;
use kalda_security::{Operation, ResourceKind};
use serde_json::json;

use crate::cluster::security::{Caller, CatalogTokens, ListenerKind};
use crate::requests::broker::Broker;

const PATH: &str = "/iceberg/";
const TOKENS: &str = "/iceberg/v1/oauth/tokens";
const FORM_BYTES_MAX: usize = 8192;

pub(super) fn has(uri: &Uri) -> bool {
    uri.path().starts_with(PATH)
}

/// Trino and the usual settings of other readers log in only with OAuth's client credentials. This turns those into a
/// `Basic` login, which the gate then checks.
pub(super) async fn translate_login(request: &mut Request<Upload>) {
    if request.uri().path() != TOKENS {
        return;
    }
    let Ok(form) = request.body_mut().whole(FORM_BYTES_MAX).await else { return };
    let field = |name: &str| form_urlencoded::parse(&form).find(|it| it.0 == name).map(|it| it.1);
    let Some((user, password)) = field("client_id").zip(field("client_secret")) else { return };
    let basic = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
    request.headers_mut().insert(AUTHORIZATION, basic.try_into().expect("it is ASCII"));
}

/// Whether the request asks for a token with a password, or with an earlier token. Java's readers renew only that way:
/// <https://github.com/apache/iceberg/blob/main/core/src/main/java/org/apache/iceberg/rest/auth/OAuth2Util.java>.
pub(super) fn asks_for_token(head: &Parts) -> bool {
    let login = head.headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok());
    head.method == Method::POST
        && head.uri.path() == TOKENS
        && login.is_some_and(|it| it.starts_with("Basic ") || CatalogTokens::find(it).is_some())
}

pub(super) fn grant(token: &str) -> Response<String> {
    let granted = json!({
        "access_token": token,
        "token_type": "bearer",
        "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
        "expires_in": CatalogTokens::LIFETIME_S,
    });
    response(200, granted.to_string())
}

pub(super) async fn respond(broker: &Broker, caller: &Caller, head: &Parts) -> Response<String> {
    let access = broker.cluster.access_control.of(caller, ApiKey::Fetch, ListenerKind::Clients);
    let may_read = |topic: &str| access.shows(Operation::Read, ResourceKind::Topic, topic);
    let target =
        head.uri.path_and_query().and_then(|it| it.as_str().strip_prefix(PATH)).unwrap_or_default();
    let warehouse = broker.tables.warehouse(&broker.node, false);
    let warehouse = warehouse.as_ref().map(Option::as_deref).map_err(Clone::clone);
    let (status, body) =
        kalda_iceberg::serve(warehouse, head.method.as_str(), target, &may_read).await;
    response(status, body)
}

fn response(status: u16, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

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

use crate::cluster::security::{Caller, ListenerKind};
use crate::requests::broker::Broker;

const PATH: &str = "/iceberg/";
const TOKENS: &str = "/iceberg/v1/oauth/tokens";
/// A token of the catalog is this, and the user and the password as in a `Basic` login. So each broker accepts it
/// without a shared key, and it ends with the password.
const TOKEN_PREFIX: &str = "kalda-basic.";
const FORM_BYTES_MAX: usize = 8192;

pub(super) fn has(uri: &Uri) -> bool {
    uri.path().starts_with(PATH)
}

/// Trino and the usual settings of other readers log in only with OAuth's client credentials. This turns those, and
/// the token for them, into a `Basic` login, which the gate then checks.
pub(super) async fn translate_login(request: &mut Request<Upload>) {
    let header = request.headers().get(AUTHORIZATION).and_then(|it| it.to_str().ok());
    let mut pair = header
        .and_then(|it| it.strip_prefix("Bearer ")?.strip_prefix(TOKEN_PREFIX))
        .map(str::to_owned);
    if request.uri().path() == TOKENS
        && let Ok(form) = request.body_mut().whole(FORM_BYTES_MAX).await
    {
        let field =
            |name: &str| form_urlencoded::parse(&form).find(|it| it.0 == name).map(|it| it.1);
        if let Some((user, password)) = field("client_id").zip(field("client_secret")) {
            pair = Some(STANDARD.encode(format!("{user}:{password}")));
        }
    }
    if let Some(basic) = pair.and_then(|it| HeaderValue::try_from(format!("Basic {it}")).ok()) {
        request.headers_mut().insert(AUTHORIZATION, basic);
    }
}

pub(super) async fn respond(broker: &Broker, caller: &Caller, head: &Parts) -> Response<String> {
    let basic =
        head.headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok()?.strip_prefix("Basic "));
    if let Some(pair) = basic.filter(|_| head.method == Method::POST && head.uri.path() == TOKENS) {
        let token = json!({
            "access_token": format!("{TOKEN_PREFIX}{pair}"),
            "token_type": "bearer",
            "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
        });
        return response(200, token.to_string());
    }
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

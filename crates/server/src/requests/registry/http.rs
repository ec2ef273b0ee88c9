//! The content types of the registry's port. The listener has done the login, and has read the body.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use kalda_registry::{Code, Error, Request, Response};

use super::query::TARGET_BYTES_MAX;
use crate::cluster::security::Caller;
use crate::requests::broker::Broker;

/// The preferred one is first.
const JSON_TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];

/// Responds to a request of `caller`. Must be called within a `LocalSet`.
pub(crate) async fn respond(
    broker: &Arc<Broker>,
    caller: &Caller,
    head: &Parts,
    body: Bytes,
) -> hyper::Response<String> {
    let accepted = header(head, ACCEPT);
    let named = JSON_TYPES.into_iter().find(|it| accepted.contains(it));
    let served = match request(head, body) {
        _ if named.is_none() && !accepted.is_empty() && !accepted.contains('*') => {
            Err(Code::NotAcceptable.with("HTTP 406 Not Acceptable"))
        }
        Ok(request) => super::serve(broker, caller, request).await,
        Err(error) => Err(error),
    };
    let Response { status, body } = served.unwrap_or_else(Response::from);
    let mut response = hyper::Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(named.unwrap_or(JSON_TYPES[0])));
    response
}

fn request(head: &Parts, body: Bytes) -> Result<Request, Error> {
    let kind = header(head, CONTENT_TYPE);
    let kind = kind.split([';', ',']).next().unwrap_or_default().trim();
    // Any web page can post a form or plain text.
    if !(body.is_empty()
        || JSON_TYPES.contains(&kind)
        || matches!(kind, "" | "application/octet-stream"))
    {
        return Err(Code::UnsupportedMediaType
            .with("HTTP 415 Unsupported Media Type: send Content-Type: application/json"));
    }
    let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
    if target.len() > TARGET_BYTES_MAX {
        return Err(Code::BadRequest.with(format!("A URL has at most {TARGET_BYTES_MAX} bytes.")));
    }
    Ok(Request {
        method: if head.method == Method::HEAD { "GET" } else { head.method.as_str() }.to_owned(),
        target: target.to_owned(),
        body: String::from_utf8(body.into())
            .map_err(|_| Code::BadRequest.with("The body is not in UTF-8."))?,
    })
}

fn header(head: &Parts, name: HeaderName) -> String {
    let values: Vec<_> =
        head.headers.get_all(name).iter().filter_map(|it| it.to_str().ok()).collect();
    values.join(",").to_ascii_lowercase()
}

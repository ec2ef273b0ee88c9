//! The catalog of the Iceberg tables, below a path of the HTTP API.

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode, Uri};
use kalda_protocol::ApiKey;
use kalda_security::{Operation, ResourceKind};

use crate::cluster::security::{Caller, ListenerKind};
use crate::requests::broker::Broker;

const PATH: &str = "/iceberg/";

pub(super) fn has(uri: &Uri) -> bool {
    uri.path().starts_with(PATH)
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
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

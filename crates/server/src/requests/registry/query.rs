//! The registry on Kafka's port, in the field `kalda_query` of DescribeCluster. So tools and other nodes
//! need no second address and no second login.
//!
//! | Query | Sender | Result |
//! |---|---|---|
//! | `registry client METHOD TARGET BODY` | any client | `STATUS BODY`; empty if the registry is off |
//! | `registry leader METHOD TARGET BODY` | a broker | the same, or `again WHY`, or `unconfirmed WHY` |
//! | `registry log TOPIC_ID OFFSET` | a broker | `page JSON`, or `again WHY` |

use std::sync::Arc;

use kalda_model::{BrokerId, Offset, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_registry::{Code, Error, Request, Response};
use tokio::time::timeout;

use super::copy::Position;
use super::leader::{self, Page};
use super::{BODY_BYTES_MAX, CHANGE_WAIT, serve};
use crate::cluster::peer::Peers;
use crate::requests::broker::Broker;
use crate::requests::dispatch::RequestContext;

/// The longest path with its query.
pub(super) const TARGET_BYTES_MAX: usize = 16 * 1024;

/// Serves what follows `registry `.
///
/// # Errors
/// The query is invalid.
pub(crate) async fn select(cx: &RequestContext, query: &str) -> Result<String, ErrorCode> {
    let (broker, invalid) = (&cx.broker, ErrorCode::InvalidRequest);
    let (kind, rest) = query.split_once(' ').ok_or(invalid)?;
    let result = match kind {
        "client" if broker.node.config.settings.http.registry.is_none() => return Ok(String::new()),
        "client" => serve(broker, &cx.caller, request(rest).ok_or(invalid)?).await,
        "leader" => match timeout(
            CHANGE_WAIT,
            leader::change(broker, &Arc::new(request(rest).ok_or(invalid)?), None),
        )
        .await
        {
            Ok(Err(Error { code: Code::UnknownLeader, message })) => {
                return Ok(format!("again {message}"));
            }
            Ok(Err(Error { code: Code::Timeout, .. })) | Err(_) => {
                return Ok("unconfirmed by the replicas".to_owned());
            }
            Ok(result) => result,
        },
        "log" => {
            let page = leader::read(broker, position(rest).ok_or(invalid)?).await;
            let json = |it: Page| {
                serde_json::to_string(&(it.next.0, it.end.0, it.is_settled, it.entries))
                    .map_err(|error| error.to_string())
            };
            return Ok(page
                .and_then(json)
                .map_or_else(|why| format!("again {why}"), |json| format!("page {json}")));
        }
        _ => return Err(invalid),
    };
    let Response { status, body } = result.unwrap_or_else(Response::from);
    Ok(format!("{status} {body}"))
}

fn request(text: &str) -> Option<Request> {
    let (method, rest) = text.split_once(' ')?;
    let (target, body) = rest.split_once(' ')?;
    let fits = target.len() <= TARGET_BYTES_MAX && body.len() <= BODY_BYTES_MAX;
    fits.then(|| Request {
        method: method.to_owned(),
        target: target.to_owned(),
        body: body.to_owned(),
    })
}

fn position(text: &str) -> Option<Position> {
    let (topic, next) = text.split_once(' ')?;
    Some(Position { topic: Uuid(topic.parse().ok()?), next: Offset(next.parse().ok()?) })
}

pub(super) async fn forward(
    broker: &Broker,
    leader: BrokerId,
    request: &Request,
) -> Result<Response, Error> {
    let Request { method, target, body } = request;
    let query = format!("registry leader {method} {target} {body}");
    let failed = |why| {
        Code::Forwarding.with(format!("Error while forwarding the request to the leader: {why}"))
    };
    let (word, body) =
        ask(broker, &broker.registry.changes, leader, query).await.map_err(failed)?;
    match word.parse() {
        Ok(status) => Ok(Response { status, body }),
        Err(_) if word == "again" => Err(Code::UnknownLeader.with(body)),
        Err(_) => Err(leader::timed_out()),
    }
}

pub(super) async fn read(broker: &Broker, leader: BrokerId, at: Position) -> Result<Page, String> {
    let query = format!("registry log {} {}", at.topic.0, at.next.0);
    let (word, rest) = ask(broker, &broker.registry.reads, leader, query).await?;
    if word != "page" {
        return Err(rest);
    }
    let (next, end, is_settled, entries) =
        serde_json::from_str(&rest).map_err(|error| error.to_string())?;
    Ok(Page { entries, next: Offset(next), end: Offset(end), is_settled })
}

/// Returns the first word of the result, and the rest.
async fn ask(
    broker: &Broker,
    peers: &Peers,
    to: BrokerId,
    kalda_query: String,
) -> Result<(String, String), String> {
    let request = DescribeClusterRequest { kalda_query, ..Default::default() };
    let response =
        peers.call(&broker.cluster, to, &request).await.map_err(|error| error.to_string())?;
    match (response.kalda_result.split_once(' '), response.error_message) {
        (Some((word, rest)), _) => Ok((word.to_owned(), rest.to_owned())),
        (None, Some(why)) => Err(format!("broker {to}: {why}")),
        (None, None) => {
            Err(format!("its leader, broker {to}, runs a release without a schema registry"))
        }
    }
}

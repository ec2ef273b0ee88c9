//! Responds to the calls with which a copier makes sure that it misses nothing in a topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_extensions::calls::copies::Query;
use kalda_extensions::state::hold::{Hold, NOTE, StoredHold};
use kalda_metadata::ConfigResource;
use kalda_model::BrokerId;
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_security::{CLUSTER_NAME, Operation, ResourceKind};
use serde_json::json;

use super::dispatch::RequestContext;
use crate::cluster::notes::Change;

pub(super) async fn serve(cx: &RequestContext, query: Query) -> Result<String, ErrorCode> {
    let result = match query {
        Query::Hold(hold) => json!(store(cx, checked(cx, hold)).await?),
        Query::Compacted(topic) => json!(compacted(cx, &topic).await),
        Query::Consumers(_) => return Ok(String::new()),
    };
    Ok(result.to_string())
}

/// Leaves out the topics that are gone, or that the client may not read.
fn checked(cx: &RequestContext, mut hold: Hold) -> StoredHold {
    let (node, access) = (&cx.broker.node, cx.access());
    let image = node.image();
    hold.offsets.retain(|id, _| {
        let topic = id.parse().ok().and_then(|id| image.topics.by_id(id));
        topic.is_some_and(|topic| access.allows(Operation::Read, ResourceKind::Topic, &topic.name))
    });
    let is_broker = access.shows(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME);
    let principal = if is_broker { String::new() } else { cx.caller.principal.to_string() };
    StoredHold { principal, renewed_ms: node.clock.wall_ms().0, hold }
}

async fn store(cx: &RequestContext, hold: StoredHold) -> Result<bool, ErrorCode> {
    let (resource, text) = (ConfigResource::broker(BrokerId::NONE), hold.text());
    i16::try_from(text.len()).map_err(|_| ErrorCode::InvalidRequest)?;
    match cx.broker.cluster.note(&resource, NOTE, Change::Set, text).await {
        Ok(()) => Ok(true),
        Err((ErrorCode::RequestTimedOut | ErrorCode::NotController, _)) => {
            Err(ErrorCode::RequestTimedOut)
        }
        // The controller runs Apache Kafka or an earlier release, or the client has too many holds.
        Err(_) => Ok(false),
    }
}

async fn compacted(cx: &RequestContext, topic: &str) -> BTreeMap<i32, i64> {
    let mut reached = BTreeMap::new();
    for partition in hosted(cx, topic) {
        let offset = cx.broker.replicas.cleaner.reached(&partition).await;
        reached.extend(offset.map(|offset| (partition.index, offset.0)));
    }
    reached
}

fn hosted(cx: &RequestContext, topic: &str) -> Vec<Arc<HostedPartition>> {
    let id = cx.broker.node.image().topics.by_name(topic).map(|topic| topic.id);
    id.map(|id| cx.broker.replicas.partitions.of_topic(id)).unwrap_or_default()
}

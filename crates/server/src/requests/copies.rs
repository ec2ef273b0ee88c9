//! Responds to the calls with which a copier makes sure that it misses nothing in a topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::calls::copies::Query;
use kalda_extensions::state::hold::{Hold, NOTE, StoredHold};
use kalda_extensions::state::ledger::{Entry, FORGOTTEN, Follower, Ledger};
use kalda_metadata::Notes;
use kalda_moves::query::Consumers;
use kalda_partitions::hosted::{Count, HostedPartition};
use kalda_security::{Acl, CLUSTER_NAME, Operation, Permission, ResourceKind};
use serde_json::json;

use super::dispatch::RequestContext;
use crate::cluster::notes::Change;

/// The copier's fetches wait behind its call, and must go on without a controller.
const CONTROLLER_WAIT: Duration = Duration::from_secs(2);

pub(super) async fn serve(cx: &RequestContext, query: Query) -> String {
    let result = match query {
        Query::Hold(hold) => json!(store(cx, checked(cx, hold)).await),
        Query::Release(copier) => json!(release(cx, &copier).await),
        Query::Compacted(topic) => json!(compacted(cx, &topic).await),
        Query::Consumers(topic) => json!(consumers(cx, &topic)),
        Query::Erasures(sequence) => json!(erasures(cx, sequence)),
        Query::LosesDenial { original, copy } => {
            json!(loses_denial(cx, &original, copy.as_deref()))
        }
        Query::Followed(copier) => json!(followed(cx, &copier)),
    };
    result.to_string()
}

/// Leaves out the topics that are gone, or that the client may not read.
fn checked(cx: &RequestContext, mut hold: Hold) -> StoredHold {
    let (node, access) = (&cx.broker.node, cx.access());
    let image = node.image();
    hold.offsets.retain(|id, _| {
        let Ok(id) = id.parse() else { return false };
        let name = image.topics.by_id(id).map(|topic| topic.name.to_string());
        // A deleted topic can come back at any moment.
        let name = name.or_else(|| Some(image.deletion(id)?.name));
        name.is_some_and(|name| access.allows(Operation::Read, ResourceKind::Topic, &name))
    });
    let is_broker = access.shows(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME);
    let principal = if is_broker { String::new() } else { cx.caller.principal.to_string() };
    StoredHold { principal, renewed_ms: node.clock.wall_ms().0, hold }
}

/// False if the controller does not respond, runs Apache Kafka or an earlier release, or has too many holds of the client.
async fn store(cx: &RequestContext, hold: StoredHold) -> bool {
    let (resource, text) = (Notes::General.resource(), hold.text());
    let fits = i16::try_from(text.len()).is_ok();
    let noting = cx.broker.cluster.note(&resource, NOTE, Change::Set, text);
    fits && tokio::time::timeout(CONTROLLER_WAIT, noting).await == Ok(Ok(()))
}

async fn release(cx: &RequestContext, copier: &str) -> Option<usize> {
    let holds = super::holds::released(&cx.broker.node, copier);
    let count = holds.len();
    for hold in holds {
        store(cx, hold).await.then_some(())?;
    }
    Some(count)
}

/// A client that may read a topic could have seen its keys. A restore needs the entries for names that it may not read.
fn erasures(cx: &RequestContext, sequence: i64) -> Ledger {
    let (image, access) = (cx.broker.node.image(), cx.access());
    let shows_all = access.shows(Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME);
    let is_shown = |entry: &Entry| {
        shows_all || access.shows(Operation::Read, ResourceKind::Topic, &entry.topic)
    };
    Ledger {
        entries: image.erasures_after(sequence).filter(is_shown).collect(),
        last_sequence: image.last_erasure_sequence(),
        forgotten_ms: image
            .notes(Notes::Erasures)
            .get(FORGOTTEN)
            .and_then(|text| text.parse().ok()),
    }
}

fn followed(cx: &RequestContext, copier: &str) -> Vec<Follower> {
    let (image, access) = (cx.broker.node.image(), cx.access());
    let mut followers = image.erasure_followers(cx.broker.node.clock.wall_ms());
    followers.retain(|follower| {
        let topic = follower.topic_id.parse().ok().and_then(|id| image.topics.by_id(id));
        follower.copier == copier
            && topic.is_some_and(|topic| {
                access.shows(Operation::Read, ResourceKind::Topic, &topic.name)
            })
    });
    followers
}

async fn compacted(cx: &RequestContext, topic: &str) -> BTreeMap<i32, i64> {
    let mut reached = BTreeMap::new();
    for partition in hosted(cx, topic) {
        let offset = cx.broker.replicas.cleaner.reached(&partition).await;
        reached.extend(offset.map(|offset| (partition.index, offset.0)));
    }
    reached
}

fn consumers(cx: &RequestContext, topic: &str) -> Consumers {
    let partitions = hosted(cx, topic);
    Consumers {
        sent_bytes: partitions.iter().map(|it| it.traffic.values()[Count::BytesOut as usize]).sum(),
        is_fetched: partitions.iter().any(|it| it.has_parked_consumer())
            || cx.broker.clients.fetch_sessions.has_waiting_consumer(&partitions),
    }
}

fn hosted(cx: &RequestContext, topic: &str) -> Vec<Arc<HostedPartition>> {
    let id = cx.broker.node.image().topics.by_name(topic).map(|topic| topic.id);
    id.map(|id| cx.broker.replicas.partitions.of_topic(id)).unwrap_or_default()
}

fn loses_denial(cx: &RequestContext, original: &str, copy: Option<&str>) -> bool {
    let hiding = [Operation::Read, Operation::Describe, Operation::All];
    cx.broker.node.image().acls().filter_map(|record| Acl::from_record(record).ok()).any(|acl| {
        acl.resource == ResourceKind::Topic
            && acl.permission == Permission::Deny
            && hiding.contains(&acl.operation)
            && acl.matches_name(original)
            && !copy.is_some_and(|copy| acl.matches_name(copy))
    })
}

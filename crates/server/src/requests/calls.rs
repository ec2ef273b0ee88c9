//! Passes each of Kalda's own calls to its handler. `authorization/calls.rs` has checked its right.

use kalda_coordinator::DescribeSeek;
use kalda_extensions::builds::{Build, Builds};
use kalda_extensions::calls::Call;
use kalda_extensions::calls::losses::{Query, Reply};
use kalda_extensions::calls::node::{FewInodes, NodeQuery, SlowDisk};
use kalda_model::CollectTree as _;
use kalda_partitions::Claim;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;

use super::dispatch::RequestContext;
use super::handlers::group_caller::caller;
use super::handlers::share_group_offsets::hidden_topics;
use super::metrics::{clients, topic_bytes};
use super::{
    backup, changes, copies, deleted, events, jobs, keys, queues, registry, tables, usage,
};
use crate::cluster::Cluster;
use crate::node::Node;
use crate::replicas::{losses, space, tier};

/// The result of the call in this request; empty for one of a later release.
pub(crate) async fn serve(
    cx: &RequestContext,
    request: &DescribeClusterRequest,
) -> Result<String, ErrorCode> {
    let Some(call) = Call::parse(&request.kalda_query) else { return Ok(String::new()) };
    let broker = &cx.broker;
    broker.clients.metrics.on_call(call.name());
    match call {
        Call::Registry(text) => Box::pin(registry::select(cx, text)).await,
        Call::Backup(query) => Box::pin(backup::select(cx, query)).await,
        Call::Copies(query) => Ok(Box::pin(copies::serve(cx, query)).await),
        Call::Find(hash, topic) => Box::pin(keys::find::select(cx, hash, topic)).await,
        Call::Erase(topic, query) => Box::pin(keys::erase::select(cx, &topic, query)).await,
        Call::Store(query) => Ok(Box::pin(tier::serve(&broker.replicas, query)).await),
        Call::Losses(query) => Ok(serde_json::json!(Box::pin(losses(cx, query)).await).to_string()),
        Call::Jobs => Ok(serde_json::json!(jobs::shown(cx)).to_string()),
        Call::Table(topic) => Ok(serde_json::json!(jobs::of_table(cx, topic)).to_string()),
        Call::TableVersion(topic) => {
            Ok(serde_json::json!(Box::pin(tables::contents(broker, topic)).await).to_string())
        }
        Call::Usage(topic) => Box::pin(usage::serve(cx, topic)).await,
        Call::Events(query) => Box::pin(events::serve(cx, query)).await,
        Call::Forecast => Box::pin(events::forecast(cx)).await,
        Call::Queue(query) => Box::pin(queues::serve(cx, query)).await,

        Call::Seek(group) => Box::pin(seek(cx, group)).await,
        Call::HiddenTopics(group) => Box::pin(hidden_topics(cx, group)).await,
        Call::Life => Ok(serde_json::json!(broker.cluster.history.life(&broker.node)).to_string()),
        Call::Changes => Ok(serde_json::json!(changes::history(&broker.node)).to_string()),
        Call::Deleted => Ok(Box::pin(deleted::serve(cx, &request.kalda_selection)).await),
        Call::Builds => Ok(serde_json::json!(builds(&broker.node)).to_string()),
        Call::Controllers => Ok(controllers(&broker.node)),
        Call::Node(NodeQuery::TopicBytes) => Ok(topic_bytes::json(broker, &cx.caller)),
        Call::Node(NodeQuery::Activity) => Ok(clients::json(&broker.clients.metrics.activities)),
        Call::Node(NodeQuery::ShortDisks) => Ok(short_disks(&broker.node)),
        Call::Node(NodeQuery::FewInodes) => Ok(few_inodes(&broker.node)),
        Call::Node(NodeQuery::RefusingPartitions) => {
            Ok(broker.replicas.producer_state.lock().refusing_partitions.to_string())
        }
        Call::Node(NodeQuery::CoordinatorMemory) => {
            Ok(serde_json::json!(broker.coordinators.short_memory()).to_string())
        }
        Call::Node(NodeQuery::RefusedConnection) => {
            let now_ms = broker.node.clock.monotonic_ms();
            Ok(serde_json::json!(broker.clients.connections.refused(now_ms)).to_string())
        }
        Call::Node(NodeQuery::SlowDisks) => Ok(slow_disks(&broker.cluster)),
        Call::Node(query) => Ok(broker.watch.select(query).await),
    }
}

async fn seek(cx: &RequestContext, group: &str) -> Result<String, ErrorCode> {
    let (all, request) = (&cx.broker.coordinators, DescribeSeek(group.to_owned()));
    let mut unfollowed = all.groups.ask(all, group, &caller(cx), request).await?;
    unfollowed.retain(|own| cx.broker.cluster.access_control.shows_topic(&cx.caller, &own.topic));
    Ok(serde_json::json!(unfollowed).to_string())
}

fn slow_disks(cluster: &Cluster) -> String {
    let (image, slow) =
        (cluster.node.image(), |node: i32, path: &str| SlowDisk { node, path: path.to_owned() });
    let own = cluster.disk_watch.disks.iter().filter(|disk| disk.is_slow());
    let own = own.map(|disk| slow(cluster.node.id.0, disk.directory.shown_path()));
    let judged = image.slow_disks().map(|(disk, path)| slow(disk.broker.0, path));
    serde_json::json!(own.chain(judged).collect::<Vec<_>>()).to_string()
}

async fn losses(cx: &RequestContext, query: Query) -> Reply {
    let control = &cx.broker.cluster.access_control;
    let mut found = match query {
        Query::List => losses::list(&cx.broker.replicas),
        Query::Accept(topic) => losses::accept(&cx.broker.replicas, topic).await?,
    };
    // The cluster must not look healthy to a user who may not see the topic.
    for loss in found.iter_mut().filter(|it| !control.shows_topic(&cx.caller, &it.topic)) {
        loss.topic = "(hidden)".to_owned();
    }
    Ok(found)
}

/// The registration of a controller outlives its role, so a node speaks for itself.
fn controllers(node: &Node) -> String {
    let image = node.image();
    let others = image.controllers.keys().filter(|id| **id != node.id);
    let ids: Vec<_> =
        others.chain(node.config.roles.controller.then_some(&node.id)).map(|id| id.0).collect();
    serde_json::json!(ids).to_string()
}

/// For a node with both registrations, that of the broker counts: the other one may be left from an earlier role.
fn builds(node: &Node) -> Builds {
    let image = node.image();
    let controllers = image.controllers.values().map(|it| (it.id, &it.features));
    let all = controllers.chain(image.brokers.values().map(|it| (it.id, &it.features)));
    all.map(|(id, features)| (id.0, features.iter().find_map(|it| Build::of_feature(&it.name))))
        .collect_tree()
}

fn few_inodes(node: &Node) -> String {
    let online = node.directories.iter().filter(|it| !it.storage.is_offline());
    let few = online.filter_map(|directory| {
        let plan = space::plan(node, directory)?;
        let (inodes, path) = (plan.scarce_inodes()?, directory.shown_path().to_owned());
        let refuses_logs = plan.refuses_logs();
        Some(FewInodes { path, free: inodes.usable, total: inodes.total, refuses_logs })
    });
    serde_json::json!(Vec::from_iter(few)).to_string()
}

fn short_disks(node: &Node) -> String {
    let short = node
        .directories
        .iter()
        .filter(|it| !it.storage.is_offline() && !it.room().allows(Claim::Producer));
    serde_json::json!(Vec::from_iter(short.map(|it| it.shown_path()))).to_string()
}

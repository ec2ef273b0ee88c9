//! Runs decisions with the ACLs of their client, and keeps long work off the event loops.

use std::collections::BTreeSet;
use std::sync::Arc;

use kalda_metadata::VIEW_SOURCE;
use kalda_model::CollectTree as _;
use kalda_protocol::ApiKey;
use kalda_registry::{Action, AllRights, Code, Error, Request, Resource, Rights};
use kalda_security::{CLUSTER_NAME, Operation, ResourceKind};

use super::Decided;
use super::copy::Snapshot;
use crate::cluster::Cluster;
use crate::cluster::security::{Access, Caller, ListenerKind};
use crate::requests::broker::Broker;

/// Without a `caller`, the node that received the request has checked the rights.
pub(super) async fn decide(
    broker: &Arc<Broker>,
    snapshot: Snapshot,
    request: &Arc<Request>,
    caller: Option<&Caller>,
) -> Result<Decided, Error> {
    let (cluster, own, caller) =
        (Arc::clone(&broker.cluster), Arc::clone(request), caller.cloned());
    let decide = move || {
        let access = caller
            .as_ref()
            .map(|it| cluster.access_control.of(it, ApiKey::DescribeCluster, ListenerKind::Clients))
            .map(|it| it.in_call(kalda_extensions::calls::REGISTRY))
            .map(|access| ClientRights { access, cluster: &cluster });
        let rights: &dyn Rights = access.as_ref().map_or(&AllRights, |it| it);
        let decision = snapshot.registry.decide(&own, rights, &cluster.node.cluster_id);
        Decided { at: snapshot.at, decision }
    };
    if request.is_quick() {
        return Ok(decide());
    }
    // The thread has the place, because it goes on when its client leaves.
    let place = Arc::clone(&broker.registry.workers).acquire_owned().await;
    aside(broker, move || (decide(), place).0).await
}

/// Runs `work` on a thread. A panic costs only this request.
pub(super) async fn aside<T: Send + 'static>(
    broker: &Broker,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let outcome = broker.node.aside("kalda-schemas", work).await;
    outcome.map_err(|error| Code::Store.with(format!("The request has failed: {error}.")))
}

struct ClientRights<'a> {
    access: Access<'a>,
    cluster: &'a Cluster,
}

impl Rights for ClientRights<'_> {
    fn allows(&self, action: Action, resource: Resource<'_>) -> bool {
        let operation = match action {
            Action::Describe => Operation::Describe,
            Action::Write => Operation::Write,
            Action::Delete => Operation::Delete,
            Action::AlterConfigs => Operation::AlterConfigs,
        };
        let (kind, name) = named(resource);
        self.access.allows(operation, kind, name)
    }

    fn shows(&self, resource: Resource<'_>) -> bool {
        let (kind, name) = named(resource);
        self.access.shows(Operation::Describe, kind, name)
    }

    fn view_sources(&self) -> BTreeSet<String> {
        let (image, rules) = (self.cluster.node.image(), &self.cluster.access_control);
        let views = image.topics_with(VIEW_SOURCE);
        let shown = views.filter(|(view, _)| rules.shows_topic(self.access.caller, &view.name));
        shown.map(|(_, source)| source.to_owned()).collect_tree()
    }
}

fn named(resource: Resource<'_>) -> (ResourceKind, &str) {
    match resource {
        Resource::Cluster => (ResourceKind::Cluster, CLUSTER_NAME),
        Resource::Topic(name) => (ResourceKind::Topic, name),
    }
}

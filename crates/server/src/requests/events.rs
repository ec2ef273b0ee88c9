//! The calls for the recent events and for the forecast of the disks. Each returns only what the client may describe.

use std::sync::Arc;

use kalda_extensions::events::Subject;
use kalda_extensions::events::recent::{Query, Report, Row};
use kalda_protocol::ErrorCode;
use kalda_security::{CLUSTER_NAME, ResourceKind};

use super::broker::Broker;
use super::dispatch::RequestContext;
use crate::cluster::security::Caller;

pub(super) async fn serve(cx: &RequestContext, query: Query) -> Result<String, ErrorCode> {
    let (broker, caller) = (Arc::clone(&cx.broker), Arc::clone(&cx.caller));
    let work = move || serde_json::to_string(&report(&broker, &caller, query)).unwrap_or_default();
    cx.broker.node.aside("kalda-events", work).await.map_err(|_| ErrorCode::RequestTimedOut)
}

pub(super) async fn forecast(cx: &RequestContext) -> Result<String, ErrorCode> {
    let (broker, caller) = (Arc::clone(&cx.broker), Arc::clone(&cx.caller));
    let work = move || {
        let mut all = broker.replicas.space.forecasts(&broker.node);
        for forecast in &mut all {
            forecast
                .topics
                .retain(|(topic, _)| broker.cluster.access_control.shows_topic(&caller, topic));
        }
        serde_json::json!(all).to_string()
    };
    cx.broker.node.aside("kalda-forecast", work).await.map_err(|_| ErrorCode::RequestTimedOut)
}

fn report(broker: &Broker, caller: &Caller, query: Query) -> Report {
    let (node, access) = (&broker.node, &broker.cluster.access_control);
    let image = node.image();
    let mut report = match query {
        Query::Group(id) => node.report(Some(&Subject::Group(id)), |_| true),
        Query::Topic(name) => {
            let id = image.topics.by_name(&name).map(|topic| topic.id).unwrap_or_default();
            node.report(Some(&Subject::topic(&name, id)), |_| true)
        }
        Query::Since(ms) => node.report(None, |row| row.last_ms >= ms),
        Query::Trouble => node.suspects(),
    };
    let is_shown = |Row { event, .. }: &Row| {
        let (kind, name) = match &event.subject {
            Subject::Group(id) => (ResourceKind::Group, id.as_str()),
            // The rights to a name do not cover an earlier topic of that name.
            Subject::Topic(name, id)
                if image.topics.by_name(name).is_none_or(|now| now.id.to_string() != *id) =>
            {
                return false;
            }
            Subject::Topic(name, _) => (ResourceKind::Topic, name.as_str()),
            Subject::Transaction(id) => (ResourceKind::TransactionalId, id.as_str()),
            Subject::Cluster => (ResourceKind::Cluster, CLUSTER_NAME),
        };
        access.shows(caller, kind, name)
            && event.topics.iter().all(|topic| access.shows_topic(caller, topic))
    };
    report.rows.retain(is_shown);
    report
}

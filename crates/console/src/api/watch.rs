//! The alerts and the history of all nodes. Each node checks the rights of the user.

use kalda_extensions::calls::node::{NodeQuery, Series, join};
use kalda_inspect::calls::{Question, ask_each, questions};
use kalda_inspect::events::{History, Query};
use kalda_inspect::health::all_endpoints;
use kalda_model::BrokerId;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::cluster::PATIENCE;
use super::{Call, Failure};

/// The results of the brokers, and the ids of those that have not responded.
type Results<T> = (Vec<(BrokerId, T)>, Vec<i32>);

/// `GET /api/alerts`
pub(super) async fn alerts(call: &Call<'_>) -> Result<Value, Failure> {
    let mut all = Vec::new();
    let (nodes, silent) = query(call, &questions::rows(&NodeQuery::Alerts)).await?;
    for (node, alerts) in nodes {
        all.extend(alerts.into_iter().map(|mut alert| {
            alert["node"] = json!(node.0);
            alert
        }));
    }
    Ok(json!({ "alerts": all, "silent": silent }))
}

/// `GET /api/events`: the recent events of the topic or group in the parameters, or else the latest of all.
pub(super) async fn events(call: &Call<'_>) -> Result<Value, Failure> {
    const SHOWN_MAX: usize = 500;
    let query = match (call.parameters.text("topic"), call.parameters.text("group")) {
        (Some(topic), _) => Query::Topic(topic.to_owned()),
        (None, Some(group)) => Query::Group(group.to_owned()),
        (None, None) => Query::Since(0),
    };
    let mut history = History::take(&call.admin().with_timeout(PATIENCE), &query).await?;
    let left_out =
        history.events.drain(..history.events.len().saturating_sub(SHOWN_MAX)).next_back();
    history.since_ms = history.since_ms.max(left_out.map(|seen| seen.row.last_ms));
    Ok(json!(history))
}

/// `GET /api/forecast`: when each disk will be full.
pub(super) async fn forecast(call: &Call<'_>) -> Result<Value, Failure> {
    let (nodes, _) = query(call, &questions::forecast()).await?;
    let disks =
        nodes.iter().flat_map(|(node, all)| all.iter().map(move |forecast| (node, forecast)));
    let shown = disks.map(|(node, forecast)| {
        let mut shown = json!(forecast);
        (shown["node"], shown["text"]) = (node.0.into(), forecast.to_string().into());
        shown["isWarning"] = forecast.is_warning().into();
        shown
    });
    Ok(shown.collect())
}

/// `GET /api/clients`: the clients of each broker.
pub(super) async fn clients(call: &Call<'_>) -> Result<Value, Failure> {
    let (nodes, silent) = query(call, &questions::clients()).await?;
    let nodes =
        nodes.into_iter().map(|(node, clients)| json!({ "node": node.0, "clients": clients }));
    Ok(json!({ "nodes": nodes.collect::<Vec<_>>(), "silent": silent }))
}

/// `GET /api/activity`: what each client has sent and received since the brokers started, and its
/// connections.
pub(super) async fn activity(call: &Call<'_>) -> Result<Value, Failure> {
    let (nodes, silent) = query(call, &questions::rows(&NodeQuery::Activity)).await?;
    // The client id of a broker is its node id.
    let brokers = all_endpoints(&call.admin().with_timeout(PATIENCE)).await?.nodes;
    let brokers = Vec::from_iter(brokers.iter().map(|broker| json!(broker.node.id.to_string())));
    let clients = nodes.into_iter().flat_map(|(node, clients)| {
        clients.into_iter().filter(|client| !brokers.contains(&client["clientId"])).map(
            move |mut client| {
                client["node"] = json!(node.0);
                client
            },
        )
    });
    Ok(json!({ "clients": clients.collect::<Vec<_>>(), "silent": silent }))
}

/// `GET /api/history`: series of the cluster, or of the topic or group in the parameters.
pub(super) async fn history(call: &Call<'_>) -> Result<Value, Failure> {
    let parameters = &call.parameters;
    let hours = parameters.parsed("hours")?.unwrap_or(6);
    let wanted = match (parameters.text("topic"), parameters.text("group")) {
        (Some(topic), _) => NodeQuery::Topic(topic.to_owned(), hours),
        (None, Some(group)) => NodeQuery::Group(group.to_owned(), hours),
        (None, None) => NodeQuery::Node(hours),
    };
    let (nodes, _): Results<Series> = query(call, &questions::history(&wanted)).await?;
    Ok(json!(join(nodes.into_iter().map(|(_, series)| series).collect())))
}

/// The results of all live nodes. Fails only if no node responds.
async fn query<T: DeserializeOwned + 'static>(
    call: &Call<'_>,
    question: &Question<T>,
) -> Result<Results<T>, Failure> {
    let admin = call.admin().with_timeout(PATIENCE);
    let brokers = admin.endpoints(false).await?.nodes;
    let (mut results, mut silent, mut failure) = (Vec::new(), Vec::new(), None);
    for (node, result) in ask_each(&admin, &brokers, question).await {
        match result {
            Ok(result) => results.extend(result.map(|it| (node, it))),
            Err(error) => {
                silent.push(node.0);
                failure = Some(error);
            }
        }
    }
    match failure {
        Some(error) if results.is_empty() => Err(error.into()),
        _ => Ok((results, silent)),
    }
}

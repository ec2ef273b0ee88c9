//! The state of a cluster and the verdict on it, for `cluster health`, `doctor` and the console.

pub mod alerts;
pub mod losses;
mod report;
pub mod voters;

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::{BrokerEndpoint, QuorumDescription, Reassignment, TopicDescription};
use kalda_extensions::builds::Builds;
use kalda_model::{BrokerId, TopicPartition};
use kalda_protocol::ErrorCode;
use serde_json::Value;

pub use alerts::from_each;
pub use report::{Health, HealthReport, lag_reason};

/// The largest number of partitions in each reason.
const NAMED_MAX: usize = 5;

/// The state of the cluster, from its brokers.
#[derive(Debug)]
pub struct ClusterState {
    /// The id of the cluster.
    pub cluster_id: String,
    /// All brokers, also fenced ones.
    pub brokers: Vec<BrokerEndpoint>,
    /// The quorum, or why it is unknown.
    pub quorum: Result<QuorumDescription, String>,
    /// The nodes that run with the controller role, but are no voters.
    pub outsiders: Vec<BrokerId>,
    /// The voters that sent no fetch while `health` waited for one.
    pub silent: Vec<BrokerId>,
    /// The topics that the user may describe.
    pub topics: Vec<TopicDescription>,
    /// The reassignments in progress.
    pub moving: BTreeMap<TopicPartition, Reassignment>,
    /// `min.insync.replicas` of each topic.
    pub min_insync: BTreeMap<String, usize>,
    /// What the brokers noticed over time, as JSON.
    pub alerts: Vec<Value>,
    /// The version of each node.
    pub builds: Builds,
}

/// Whether the user lacks the right to describe the cluster.
#[must_use]
pub fn is_forbidden(error: &kalda_client::Error) -> bool {
    error.code() == Some(ErrorCode::ClusterAuthorizationFailed)
}

/// The brokers, with the fenced ones if the cluster lists those. Kafka does from 4.0 on.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn all_endpoints(
    admin: &Admin,
) -> kalda_client::Result<kalda_client::admin::ClusterEndpoints> {
    match admin.endpoints(true).await {
        Err(kalda_client::Error::UnsupportedApi { .. }) => admin.endpoints(false).await,
        endpoints => endpoints,
    }
}

/// Requests the state of the cluster.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn fetch_state(admin: &Admin) -> kalda_client::Result<ClusterState> {
    let endpoints = all_endpoints(admin).await?;
    let mut quorum = match admin.describe_quorum().await {
        // The quorum may work, and this user may not know.
        Err(error) if is_forbidden(&error) => return Err(error),
        quorum => quorum.map_err(|error| error.to_string()),
    };
    let topics = admin.describe_all_topics().await?;
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let min_insync = admin.topic_config(&names, "min.insync.replicas").await?;
    let mut moving = BTreeMap::new();
    if quorum.is_ok() {
        match admin.reassignments().await {
            Ok(reassignments) => moving = reassignments,
            Err(error) if is_forbidden(&error) => return Err(error),
            // The quorum was lost just now, which the controller that responded does not know yet.
            Err(error) => quorum = Err(error.to_string()),
        }
    }
    let outsiders = async {
        let Ok(quorum) = &quorum else { return Vec::new() };
        voters::outsiders(admin, &endpoints.nodes, quorum).await
    };
    // A broker that does not respond takes the whole timeout.
    let builds = crate::builds::fetch(admin, &endpoints.nodes);
    let (alerts, outsiders, mut builds) =
        tokio::join!(alerts::fetch(admin, &endpoints.nodes), outsiders, builds);
    // The registration of a controller outlives its removal from the quorum.
    let voters = quorum.iter().flat_map(|it| &it.voters).map(|it| it.id.0);
    let members = Vec::from_iter(voters.chain(endpoints.nodes.iter().map(|it| it.node.id.0)));
    builds.retain(|id, _| members.contains(id));
    let number = |(topic, value): (String, String)| Some((topic, value.parse().ok()?));
    Ok(ClusterState {
        cluster_id: endpoints.cluster_id,
        brokers: endpoints.nodes,
        quorum,
        outsiders,
        silent: Vec::new(),
        topics,
        moving,
        min_insync: min_insync.into_iter().filter_map(number).collect(),
        alerts,
        builds,
    })
}

/// The first few of these names.
#[must_use]
pub fn some_of(names: &[String]) -> String {
    let shown = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// The last part of a client's error, without the address.
#[must_use]
pub fn cause<'a>(error: &'a str, address: &str) -> &'a str {
    let last = error.rsplit_once("Last error: ").map_or(error, |(_, last)| last);
    last.strip_prefix(address).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(last)
}

//! The state of a cluster and the verdict on it, for `cluster health`, `doctor` and the console.

pub mod agreement;
pub mod alerts;
pub mod brokers;
pub mod losses;
mod report;
mod voters;

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::{BrokerEndpoint, QuorumDescription, TopicDescription};
use kalda_extensions::builds::Builds;
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use serde_json::Value;

use crate::partitions::{self, Moves};
pub use brokers::BrokerState;
pub use kalda_extensions::events::some_of;
pub use report::{Health, HealthReport, lag_reason, voter_trouble};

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
    pub moving: Moves,
    /// `min.insync.replicas` of each topic.
    pub min_insync: BTreeMap<String, usize>,
    /// What the brokers noticed over time, as JSON.
    pub alerts: Vec<Value>,
    /// The version of each node.
    pub builds: Builds,
    /// Why the nodes do not belong to one history of one cluster.
    pub disagreements: Vec<String>,
    /// The backups, mirrors and restores that cannot go on, or that keep producers out.
    pub blocked: Vec<String>,
}

impl ClusterState {
    /// The state of one of its brokers.
    #[must_use]
    pub fn state_of(&self, broker: &BrokerEndpoint) -> BrokerState {
        BrokerState::of(broker, !alerts::is_unreachable(&self.alerts, broker.node.id))
    }

    /// The brokers in this state.
    pub fn brokers_that_are(&self, wanted: BrokerState) -> impl Iterator<Item = &BrokerEndpoint> {
        self.brokers.iter().filter(move |broker| self.state_of(broker) == wanted)
    }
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

/// Requests all that [`HealthReport::of`] judges. `seeds` are the user's bootstrap addresses, if there are several,
/// each with a client that knows only this address.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn examine(
    admin: &Admin,
    seeds: &[(String, Admin)],
) -> kalda_client::Result<ClusterState> {
    let of_quorum = admin.with_own_connections();
    let mut state = fetch(admin, &of_quorum).await?;
    let up = Vec::from_iter(state.brokers_that_are(BrokerState::Up).cloned());
    let silent = async {
        // A missing broker is a reason already, and its controller would take the whole wait.
        let is_complete = state.quorum.is_ok() && up.len() == state.brokers.len();
        if is_complete { voters::silent(&of_quorum).await } else { Ok(Vec::new()) }
    };
    let (disagreements, blocked, silent) = tokio::join!(
        agreement::disagreements(admin, seeds, &state),
        alerts::blocked_work(admin, &up),
        silent
    );
    (state.disagreements, state.blocked) = (disagreements, blocked);
    match silent {
        Ok(silent) => state.silent = silent,
        Err(error) => state.quorum = Err(error.to_string()),
    }
    Ok(state)
}

/// Requests the brokers, the quorum and the topics. A verdict needs [`examine`].
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn fetch_state(admin: &Admin) -> kalda_client::Result<ClusterState> {
    fetch(admin, &admin.with_own_connections()).await
}

/// `of_quorum` gets the requests that wait for the controller. They would make their broker look dead.
async fn fetch(admin: &Admin, of_quorum: &Admin) -> kalda_client::Result<ClusterState> {
    // The client learns the addresses of the brokers from this.
    admin.nodes().await?;
    let mut endpoints = all_endpoints(admin).await?;
    let controller = async {
        let quorum = of_quorum.describe_quorum().await?;
        let (moving, outsiders) = tokio::join!(
            of_quorum.reassignments(),
            voters::outsiders(admin, &endpoints.nodes, &quorum)
        );
        // An error means that the quorum was lost just now, which the controller that responded did not know.
        Ok((quorum, moving?, outsiders))
    };
    // A broker that does not respond takes the whole timeout.
    let builds = crate::builds::fetch(admin, &endpoints.nodes);
    let (controller, alerts, mut builds) =
        tokio::join!(controller, alerts::fetch(admin, &endpoints.nodes), builds);
    let (quorum, moving, outsiders) = match controller {
        Ok((quorum, moving, outsiders)) => (Ok(quorum), moving, outsiders),
        // The quorum may work, and this user may not know.
        Err(error) if is_forbidden(&error) => return Err(error),
        Err(error) => (Err(error.to_string()), Moves::new(), Vec::new()),
    };
    if endpoints.nodes.iter().any(|broker| alerts::is_unreachable(&alerts, broker.node.id)) {
        // The controller may have fenced it during the wait.
        endpoints = all_endpoints(admin).await?;
    }
    let topics = admin.describe_all_topics().await?;
    // The registration of a controller outlives its removal from the quorum.
    let voters = quorum.iter().flat_map(|it| &it.voters).map(|it| it.id.0);
    let members = Vec::from_iter(voters.chain(endpoints.nodes.iter().map(|it| it.node.id.0)));
    builds.retain(|id, _| members.contains(id));
    Ok(ClusterState {
        cluster_id: endpoints.cluster_id,
        brokers: endpoints.nodes,
        quorum,
        outsiders,
        silent: Vec::new(),
        min_insync: partitions::min_insync(admin, &topics).await?,
        topics,
        moving,
        alerts,
        builds,
        disagreements: Vec::new(),
        blocked: Vec::new(),
    })
}

/// The last part of a client's error, without the address.
#[must_use]
pub fn cause<'a>(error: &'a str, address: &str) -> &'a str {
    let last = error.rsplit_once("Last error: ").map_or(error, |(_, last)| last);
    last.strip_prefix(address).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(last)
}

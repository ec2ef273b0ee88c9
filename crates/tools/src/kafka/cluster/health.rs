//! `cluster health`: a summary of the cluster's health, with an exit code for scripts. 0 means
//! healthy: the next node can be stopped. 1 means degraded: every partition is available, but that
//! could end with the next node. 2 means unavailable. Alerts about groups and disks are listed, and do
//! not change the code. Neither does what was made without a spare: one controller, or one replica.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::{
    BrokerEndpoint, PartitionDescription, QuorumDescription, Reassignment, TopicDescription,
};
use kalda_extensions::builds::{self, Builds};
use kalda_model::{BrokerId, TopicPartition};
use kalda_protocol::ErrorCode;
use serde_json::{Value, json};
use tracing::subscriber::NoSubscriber;

use super::alerts;
use super::voters::{self, LAG_MS_MAX};
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, print_line};

/// The largest number of partitions in each reason.
const NAMED_MAX: usize = 5;
/// The timeout for requests, unless a settings file has another one.
const TIMEOUT_MS: &str = "5000";

/// The health of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Health {
    Healthy,
    Degraded,
    Unavailable,
}

impl Health {
    fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }

    fn code(self) -> u8 {
        match self {
            Self::Healthy => 0,
            Self::Degraded => 1,
            Self::Unavailable => 2,
        }
    }
}

/// The state of the cluster, from its brokers.
pub(crate) struct ClusterState {
    pub(crate) cluster_id: String,
    pub(crate) brokers: Vec<BrokerEndpoint>,
    /// The quorum, or why it is unknown.
    pub(crate) quorum: Result<QuorumDescription, String>,
    /// The nodes that run with the controller role, but are no voters.
    pub(crate) outsiders: Vec<BrokerId>,
    /// The voters that sent no fetch while `health` waited for one.
    pub(crate) silent: Vec<BrokerId>,
    pub(crate) topics: Vec<TopicDescription>,
    pub(crate) moving: BTreeMap<TopicPartition, Reassignment>,
    pub(crate) min_insync: BTreeMap<String, usize>,
    /// What the brokers noticed over time, as JSON.
    pub(crate) alerts: Vec<Value>,
    pub(crate) builds: Builds,
}

/// Runs the command.
pub(super) fn run(parsed: &Parsed) -> Outcome {
    let format = Format::of(parsed)?;
    if parsed.has("bootstrap-controller") {
        return Err(Failure::usage("health needs --bootstrap-server, not --bootstrap-controller"));
    }
    let mut properties = gather(parsed, &["command-config"], &[])?;
    for key in ["default.api.timeout.ms", "request.timeout.ms"] {
        if properties.get(key).is_none() {
            properties.set(key, TIMEOUT_MS);
        }
    }
    if let Some(servers) = parsed.value("bootstrap-server")? {
        properties.set("bootstrap.servers", servers);
    }
    let admin = client(parsed, properties.clone(), "adminclient-1")?.admin();
    let (mut disagreements, mut refusals) = (Vec::new(), Vec::new());
    // The report contains what the client would log.
    let silence = tracing::subscriber::set_default(NoSubscriber::default());
    let state = block_on(async {
        let state = fetch_state(&admin).await?;
        if HealthReport::of(&state).health != Health::Healthy {
            return Ok(state);
        }
        disagreements = super::agreement::disagreements(&admin, &properties, &state).await;
        refusals = alerts::refused_locations(&admin, &state.brokers).await;
        refusals.extend(alerts::closed_topics(&admin, &state.brokers).await);
        Ok(ClusterState { silent: voters::silent(&admin).await?, ..state })
    });
    drop(silence);
    let state = match state {
        Ok(state) => state,
        Err(Failure::Client(error)) => return unreachable(format, &error),
        Err(failure) => return Err(failure),
    };
    let mut report = HealthReport::of(&state);
    disagreements.into_iter().for_each(|why| report.add(Health::Unavailable, why));
    refusals.into_iter().for_each(|why| report.add(Health::Degraded, why));
    match format {
        Format::Text => print_line(&report.text(&state))?,
        Format::Data(encoding) => encoding.print(&report.json(&state))?,
    }
    match report.health.code() {
        0 => Ok(()),
        code => Err(Failure::Code(code)),
    }
}

fn unreachable(format: Format, error: &kalda_client::Error) -> Outcome {
    let health = Health::Unavailable;
    match format {
        Format::Text if is_forbidden(error) => {
            complain!("The health is unknown: this user may not describe the cluster");
        }
        Format::Text => complain!("The cluster is {}: {error}", health.name()),
        Format::Data(encoding) => {
            let reasons = [format!("the state of the cluster is unknown: {error}")];
            encoding.print(&json!({ "health": health.name(), "reasons": reasons }))?;
        }
    }
    Err(Failure::Code(health.code()))
}

/// Whether the user lacks the right to describe the cluster.
pub(crate) fn is_forbidden(error: &kalda_client::Error) -> bool {
    error.code() == Some(ErrorCode::ClusterAuthorizationFailed)
}

/// The brokers, with the fenced ones if the cluster lists those. Kafka does from 4.0 on.
pub(crate) async fn all_endpoints(
    admin: &Admin,
) -> kalda_client::Result<kalda_client::admin::ClusterEndpoints> {
    match admin.endpoints(true).await {
        Err(kalda_client::Error::UnsupportedApi { .. }) => admin.endpoints(false).await,
        endpoints => endpoints,
    }
}

/// Requests the state of the cluster.
pub(crate) async fn fetch_state(admin: &Admin) -> Outcome<ClusterState> {
    let endpoints = all_endpoints(admin).await?;
    let mut quorum = match admin.describe_quorum().await {
        // The quorum may work, and this user may not know.
        Err(error) if is_forbidden(&error) => return Err(error.into()),
        quorum => quorum.map_err(|error| error.to_string()),
    };
    let topics = admin.describe_all_topics().await?;
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let min_insync = admin.topic_config(&names, "min.insync.replicas").await?;
    let mut moving = BTreeMap::new();
    if quorum.is_ok() {
        match admin.reassignments().await {
            Ok(reassignments) => moving = reassignments,
            Err(error) if is_forbidden(&error) => return Err(error.into()),
            // The quorum was lost just now, which the controller that responded does not know yet.
            Err(error) => quorum = Err(error.to_string()),
        }
    }
    let outsiders = async {
        let Ok(quorum) = &quorum else { return Vec::new() };
        voters::outsiders(admin, &endpoints.nodes, quorum).await
    };
    // A broker that does not respond takes the whole timeout.
    let builds = kalda_inspect::builds::fetch(admin, &endpoints.nodes);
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

/// The health and its reasons.
#[derive(Debug)]
struct HealthReport {
    health: Health,
    /// Why the cluster is not healthy.
    reasons: Vec<(Health, String)>,
    partitions: usize,
    leaderless: Vec<String>,
    under_min_isr: Vec<String>,
    under_replicated: Vec<String>,
    /// Complete, but without a replica to spare for writes with `acks=all`.
    at_min_isr: Vec<String>,
}

impl HealthReport {
    fn of(state: &ClusterState) -> Self {
        let mut report = Self {
            health: Health::Healthy,
            reasons: Vec::new(),
            partitions: 0,
            leaderless: Vec::new(),
            under_min_isr: Vec::new(),
            under_replicated: Vec::new(),
            at_min_isr: Vec::new(),
        };
        for topic in &state.topics {
            for partition in &topic.partitions {
                report.count(state, topic, partition);
            }
        }
        report.add_reasons(state);
        report
    }

    fn count(
        &mut self,
        state: &ClusterState,
        topic: &TopicDescription,
        partition: &PartitionDescription,
    ) {
        let name = TopicPartition::new(topic.name.as_str(), partition.index);
        let adding = state.moving.get(&name).map_or(0, |moving| moving.adding.len());
        let min_insync = state.min_insync.get(&topic.name).copied().unwrap_or(1);
        // A topic may have fewer replicas than `min.insync.replicas`.
        let expected = min_insync.min(partition.replicas.len());
        self.partitions += 1;
        if partition.leader.is_none() {
            self.leaderless.push(name.to_string());
        }
        if partition.isr.len() < expected {
            self.under_min_isr.push(name.to_string());
        }
        let assigned = partition.replicas.len().saturating_sub(adding);
        if partition.isr.len() < assigned {
            self.under_replicated.push(name.to_string());
        } else if assigned > 1 && partition.isr.len() == expected {
            self.at_min_isr.push(name.to_string());
        }
    }

    fn add_reasons(&mut self, state: &ClusterState) {
        if let Err(error) = &state.quorum {
            self.add(Health::Unavailable, format!("no active controller: {error}"));
        }
        if !self.leaderless.is_empty() {
            let names = some_of(&self.leaderless);
            self.add(Health::Unavailable, format!("partitions without a leader: {names}"));
        }
        if !self.under_min_isr.is_empty() {
            let names = some_of(&self.under_min_isr);
            self.add(Health::Degraded, format!("partitions under min.insync.replicas: {names}"));
        }
        for broker in state.brokers.iter().filter(|broker| broker.is_fenced) {
            self.add(Health::Degraded, format!("broker {} is fenced", broker.node.id));
        }
        if let Ok(quorum) = &state.quorum {
            self.add_reasons_of_quorum(state, quorum);
        }
        for why in alerts::refused_clients(&state.alerts).chain(alerts::lost_records(&state.alerts))
        {
            self.add(Health::Degraded, why.to_owned());
        }
        if !self.under_replicated.is_empty() {
            let names = some_of(&self.under_replicated);
            self.add(Health::Degraded, format!("under-replicated partitions: {names}"));
        }
        if !self.at_min_isr.is_empty() {
            let names = some_of(&self.at_min_isr);
            self.add(Health::Degraded, format!(
                "partitions that need all their replicas for min.insync.replicas: {names}; lower it, or add a replica"
            ));
        }
    }

    fn add_reasons_of_quorum(&mut self, state: &ClusterState, quorum: &QuorumDescription) {
        for voter in &quorum.voters {
            let silent =
                || state.silent.contains(&voter.id).then(|| "has stopped fetching".to_owned());
            if let Some(why) = lag_reason(quorum, voter).or_else(silent) {
                self.add(Health::Degraded, format!("controller {} {why}", voter.id));
            }
        }
        for id in &state.outsiders {
            let why = format!(
                "controller {id} runs, but is not a voter; see kalda metadata-quorum add-controller"
            );
            self.add(Health::Degraded, why);
        }
        if quorum.voters.len() == 2 && state.outsiders.is_empty() {
            let why = "the quorum needs both of its two voters; add a third controller";
            self.add(Health::Degraded, why.to_owned());
        }
    }

    fn add(&mut self, health: Health, reason: String) {
        self.health = self.health.max(health);
        self.reasons.push((health, reason));
    }

    fn text(&self, state: &ClusterState) -> String {
        let ids = |is_in: &dyn Fn(&BrokerEndpoint) -> bool| -> Vec<String> {
            let brokers = state.brokers.iter().filter(|broker| is_in(broker));
            brokers.map(|broker| broker.node.id.to_string()).collect()
        };
        // Without a controller, no broker is ever fenced.
        let groups = [
            ("fenced", ids(&|it| it.is_fenced)),
            ("unreachable", ids(&|it| alerts::is_unreachable(&state.alerts, it.node.id))),
        ];
        let down: usize = groups.iter().map(|(_, ids)| ids.len()).sum();
        let live = state.brokers.len() - down;
        let down = groups.iter().filter(|(_, ids)| !ids.is_empty());
        let down: String = down.map(|(why, ids)| format!("; {why}: {}", ids.join(", "))).collect();
        let topics = state.topics.len();
        let mut lines = vec![
            format!("Cluster:                     {}", state.cluster_id),
            format!("Health:                      {}", self.health.name()),
            format!("Brokers:                     {live} of {} up{down}", state.brokers.len()),
            format!("Controllers:                 {}", controllers(&state.quorum)),
            format!("Partitions:                  {} in {topics} topics", self.partitions),
            format!("  without a leader:          {}", self.leaderless.len()),
            format!("  under min.insync.replicas: {}", self.under_min_isr.len()),
            format!("  under-replicated:          {}", self.under_replicated.len()),
            format!("  being reassigned:          {}", state.moving.len()),
        ];
        if !state.builds.is_empty() {
            lines.push(format!(
                "Versions:                    {}",
                builds::summary(&state.builds).join("; ")
            ));
        }
        lines.extend(self.reasons.iter().map(|(health, why)| format!("{}: {why}", health.name())));
        let is_reason = |text: &&str| self.reasons.iter().any(|(_, reason)| reason == text);
        let texts = state.alerts.iter().filter_map(|alert| alert["text"].as_str());
        let texts = texts.filter(|text| !is_reason(text));
        lines.extend(texts.map(|text| format!("alert: {text}")));
        lines.join("\n")
    }

    fn json(&self, state: &ClusterState) -> Value {
        let brokers: Vec<Value> = state
            .brokers
            .iter()
            .map(|it| {
                let node = &it.node;
                json!({
                    "id": node.id.0,
                    "address": node.address.to_string(),
                    "fenced": it.is_fenced,
                    "reachable": !it.is_fenced && !alerts::is_unreachable(&state.alerts, node.id),
                })
            })
            .collect();
        let controllers: Vec<Value> = state.quorum.iter().flat_map(controllers_json).collect();
        let reasons: Vec<&String> = self.reasons.iter().map(|(_, reason)| reason).collect();
        json!({
            "health": self.health.name(),
            "reasons": reasons,
            "clusterId": state.cluster_id,
            "brokers": brokers,
            "activeController": state.quorum.as_ref().ok().map(|quorum| quorum.leader.0),
            "controllers": controllers,
            "topics": state.topics.len(),
            "partitions": self.partitions,
            "leaderless": self.leaderless,
            "underMinIsr": self.under_min_isr,
            "underReplicated": self.under_replicated,
            "atMinIsr": self.at_min_isr,
            "reassigning": state.moving.len(),
            "alerts": state.alerts,
            "versions": state.builds,
        })
    }
}

/// Why a voter could not take over as the active controller, if so.
fn lag_reason(
    quorum: &QuorumDescription,
    voter: &kalda_client::admin::QuorumReplica,
) -> Option<String> {
    let now = quorum.leader_replica()?.last_caught_up_ms?;
    match voter.last_caught_up_ms {
        None => Some("never caught up with the active controller".to_owned()),
        Some(at) if now - at > LAG_MS_MAX => {
            Some(format!("lags: it last caught up {} s ago", (now - at) / 1000))
        }
        Some(_) => None,
    }
}

fn controllers(quorum: &Result<QuorumDescription, String>) -> String {
    let Ok(quorum) = quorum else { return "no active controller".to_owned() };
    let one = |voter: &kalda_client::admin::QuorumReplica| {
        if voter.id == quorum.leader {
            return format!("{} (active)", voter.id);
        }
        format!("{} (lag {})", voter.id, crate::kafka::metadata_quorum::lag(quorum, voter))
    };
    let voters: Vec<String> = quorum.voters.iter().map(one).collect();
    voters.join(", ")
}

fn controllers_json(quorum: &QuorumDescription) -> Vec<Value> {
    let one = |voter: &kalda_client::admin::QuorumReplica| {
        json!({
            "id": voter.id.0,
            "active": voter.id == quorum.leader,
            "lag": crate::kafka::metadata_quorum::lag(quorum, voter),
            "behind": lag_reason(quorum, voter).is_some(),
        })
    };
    quorum.voters.iter().map(one).collect()
}

/// The first few of these names.
pub(crate) fn some_of(names: &[String]) -> String {
    let shown = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests;

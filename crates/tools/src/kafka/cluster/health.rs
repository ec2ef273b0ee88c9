//! `cluster health`: a summary of the cluster's health, with an exit code for scripts: 0 if it is healthy, 1 if it
//! is degraded, and 2 if it is unavailable.

use kalda_client::admin::{BrokerEndpoint, QuorumDescription};
use kalda_extensions::builds;
use kalda_inspect::health::{
    ClusterState, Health, HealthReport, alerts, fetch_state, is_forbidden, lag_reason, voters,
};
use serde_json::{Value, json};
use tracing::subscriber::NoSubscriber;

use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, print_line};

/// The timeout for requests, unless a settings file has another one.
const TIMEOUT_MS: &str = "5000";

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
        refusals = alerts::blocked_work(&admin, &state.brokers).await;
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
        Format::Text => print_line(&as_text(&report, &state))?,
        Format::Data(encoding) => encoding.print(&as_json(&report, &state))?,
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

fn as_text(report: &HealthReport, state: &ClusterState) -> String {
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
        format!("Health:                      {}", report.health.name()),
        format!("Brokers:                     {live} of {} up{down}", state.brokers.len()),
        format!("Controllers:                 {}", controllers(&state.quorum)),
        format!("Partitions:                  {} in {topics} topics", report.partitions),
        format!("  without a leader:          {}", report.leaderless.len()),
        format!("  under min.insync.replicas: {}", report.under_min_isr.len()),
        format!("  under-replicated:          {}", report.under_replicated.len()),
        format!("  being reassigned:          {}", state.moving.len()),
    ];
    if !state.builds.is_empty() {
        lines.push(format!(
            "Versions:                    {}",
            builds::summary(&state.builds).join("; ")
        ));
    }
    lines.extend(report.reasons.iter().map(|(health, why)| format!("{}: {why}", health.name())));
    let is_reason = |text: &&str| report.reasons.iter().any(|(_, reason)| reason == text);
    let texts = state.alerts.iter().filter_map(|alert| alert["text"].as_str());
    let texts = texts.filter(|text| !is_reason(text));
    lines.extend(texts.map(|text| format!("alert: {text}")));
    lines.join("\n")
}

fn as_json(report: &HealthReport, state: &ClusterState) -> Value {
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
    let reasons: Vec<&String> = report.reasons.iter().map(|(_, reason)| reason).collect();
    json!({
        "health": report.health.name(),
        "reasons": reasons,
        "clusterId": state.cluster_id,
        "brokers": brokers,
        "activeController": state.quorum.as_ref().ok().map(|quorum| quorum.leader.0),
        "controllers": controllers,
        "topics": state.topics.len(),
        "partitions": report.partitions,
        "leaderless": report.leaderless,
        "underMinIsr": report.under_min_isr,
        "underReplicated": report.under_replicated,
        "atMinIsr": report.at_min_isr,
        "reassigning": state.moving.len(),
        "alerts": state.alerts,
        "versions": state.builds,
    })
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

#[cfg(test)]
mod tests;

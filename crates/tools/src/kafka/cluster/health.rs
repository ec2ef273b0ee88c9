//! `cluster health`: a summary of the cluster's health, with an exit code for scripts: 0 if it is healthy, 1 if it
//! is degraded, and 2 if it is unavailable or its health is unknown.

use kalda_client::admin::QuorumDescription;
use kalda_client::{Admin, Properties};
use kalda_extensions::builds;
use kalda_inspect::health::{BrokerState, ClusterState, Health, HealthReport, examine, lag_reason};
use kalda_model::TopicPartition;
use serde_json::{Value, json};
use tracing::subscriber::NoSubscriber;

use crate::connect::{block_on, client, client_of, gather};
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
    // The report contains what the client would log.
    let silence = tracing::subscriber::set_default(NoSubscriber::default());
    let state = block_on(async { Ok(examine(&admin, &seeds(&properties)).await?) });
    drop(silence);
    let state = match state {
        Ok(state) => state,
        Err(Failure::Client(error)) => return unreachable(format, &error),
        Err(failure) => return Err(failure),
    };
    let report = HealthReport::of(&state);
    match format {
        Format::Text => print_line(&as_text(&report, &state))?,
        Format::Data(encoding) => encoding.print(&as_json(&report, &state))?,
    }
    match report.health.code() {
        0 => Ok(()),
        code => Err(Failure::Code(code)),
    }
}

/// A client for each of several bootstrap addresses, which may lead to different clusters.
pub(crate) fn seeds(properties: &Properties) -> Vec<(String, Admin)> {
    let addresses = properties.get("bootstrap.servers").filter(|all| all.contains(','));
    let seed = |address: &str| {
        let mut own = properties.clone();
        own.set("bootstrap.servers", address);
        Some((address.to_owned(), client_of(own, "kalda-agreement").ok()?.admin()))
    };
    addresses.into_iter().flat_map(|all| all.split(',')).map(str::trim).filter_map(seed).collect()
}

fn unreachable(format: Format, error: &kalda_client::Error) -> Outcome {
    let report = HealthReport::of_failure(error);
    let (health, reasons) =
        (report.health, Vec::from_iter(report.reasons.into_iter().map(|(_, why)| why)));
    match format {
        Format::Text if health == Health::Unknown => {
            complain!("The health is unknown: {}", reasons.concat())
        }
        Format::Text => complain!("The cluster is {}: {error}", health.name()),
        Format::Data(encoding) => {
            encoding.print(&json!({ "health": health.name(), "reasons": reasons }))?
        }
    }
    Err(Failure::Code(health.code()))
}

fn as_text(report: &HealthReport, state: &ClusterState) -> String {
    let named = |wanted: BrokerState| {
        let ids = Vec::from_iter(state.brokers_that_are(wanted).map(|it| it.node.id.to_string()));
        (!ids.is_empty()).then(|| format!("; {}: {}", wanted.name(), ids.join(", ")))
    };
    let down: String =
        [BrokerState::Fenced, BrokerState::Unreachable].into_iter().filter_map(named).collect();
    let (live, partitions) = (state.brokers_that_are(BrokerState::Up).count(), &report.partitions);
    let topics = state.topics.len();
    let mut lines = vec![
        format!("Cluster:                     {}", state.cluster_id),
        format!("Health:                      {}", report.health.name()),
        format!("Brokers:                     {live} of {} up{down}", state.brokers.len()),
        format!("Controllers:                 {}", controllers(&state.quorum)),
        format!("Partitions:                  {} in {topics} topics", partitions.total),
        format!("  without a leader:          {}", partitions.leaderless.len()),
        format!("  under min.insync.replicas: {}", partitions.under_min_isr.len()),
        format!("  under-replicated:          {}", partitions.under_replicated.len()),
        format!("  being reassigned:          {}", state.moving.len()),
    ];
    if !partitions.unknown.is_empty() {
        lines.push(format!("  in an unknown state:       {}", partitions.unknown.len()));
    }
    if !state.builds.is_empty() {
        lines.push(format!(
            "Versions:                    {}",
            builds::summary(&state.builds).join("; ")
        ));
    }
    lines.extend(report.reasons.iter().map(|(health, why)| format!("{}: {why}", health.name())));
    for alert in &state.alerts {
        let field = |name: &str| alert[name].as_str().filter(|text| !text.is_empty());
        let Some(text) = field("text") else { continue };
        if report.reasons.iter().all(|(_, reason)| reason != text) {
            lines.push(format!("alert: {text}"));
            let fix = field("fix").map(|command| format!(" kalda {command}")).unwrap_or_default();
            lines.extend(field("advice").map(|advice| format!("  {advice}{fix}")));
        }
    }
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
                "reachable": state.state_of(it) == BrokerState::Up,
            })
        })
        .collect();
    let controllers: Vec<Value> = state.quorum.iter().flat_map(controllers_json).collect();
    let reasons: Vec<&String> = report.reasons.iter().map(|(_, reason)| reason).collect();
    let names = |all: &[TopicPartition]| Vec::from_iter(all.iter().map(ToString::to_string));
    json!({
        "health": report.health.name(),
        "reasons": reasons,
        "clusterId": state.cluster_id,
        "brokers": brokers,
        "activeController": state.quorum.as_ref().ok().map(|quorum| quorum.leader.0),
        "controllers": controllers,
        "topics": state.topics.len(),
        "partitions": report.partitions.total,
        "leaderless": names(&report.partitions.leaderless),
        "unknown": names(&report.partitions.unknown),
        "underMinIsr": names(&report.partitions.under_min_isr),
        "underReplicated": names(&report.partitions.under_replicated),
        "atMinIsr": names(&report.partitions.at_min_isr),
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

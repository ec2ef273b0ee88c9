//! The alerts of all brokers: what they noticed over time.
//!
//! A broker that does not respond is an alert itself. A failed request is never good news.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::BrokerEndpoint;
use kalda_client::{Admin, Error};
use kalda_extensions::calls::backup::Query;
use kalda_extensions::calls::losses::ALERT as LOST_RECORDS;
use kalda_extensions::calls::node::{
    COORDINATOR_MEMORY, CoordinatorMemory, DISK_IS_SHORT, DISK_IS_SLOW, DISK_SLOW, FewInodes,
    NodeQuery, RefusedConnection, SlowDisk,
};
use kalda_extensions::jobs::{self, JobStatus};
use kalda_model::{BrokerId, CollectTree as _, Tree as _};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::cause;

/// Alerts about the current state, which the report contains already.
const CURRENT: &[&str] = &[
    "BrokerDown",
    "LeaderlessPartitions",
    "UnderMinIsr",
    DISK_SLOW,
    LOST_RECORDS,
    COORDINATOR_MEMORY,
];
/// The rule of a broker that does not respond to this client.
const UNREACHABLE: &str = "UnreachableBroker";
/// The rule of a broker that has just refused a connection.
pub const CONNECTION_LIMIT: &str = "ConnectionLimit";
/// The rule of a broker that leaves replicas closed, for lack of memory.
pub const UNLOADED: &str = "UnloadedReplicas";
/// The rule of a disk with little free space.
const DISK_FULL: &str = "DiskFull";
/// The rule of certificates that expire soon or have expired.
const CERTIFICATE: &str = "CertificateExpiry";

/// Asks all live brokers at once, because one that does not respond takes the whole timeout.
pub async fn from_each<T, F>(
    brokers: &[BrokerEndpoint],
    ask: impl Fn(BrokerId) -> F,
) -> BTreeMap<BrokerId, T>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let mut asked = JoinSet::new();
    for id in brokers.iter().filter(|it| !it.is_fenced).map(|it| it.node.id) {
        let result = ask(id);
        asked.spawn(async move { (id, result.await) });
    }
    asked.join_all().await.into_iter().collect_tree()
}

/// Requests the alerts of all live brokers. Apache Kafka has none.
pub(super) async fn fetch(admin: &Admin, brokers: &[BrokerEndpoint]) -> Vec<Value> {
    let results = from_each(brokers, |id| {
        let admin = admin.clone();
        async move {
            let alerts = admin.query_kalda(id, &NodeQuery::Alerts.to_string()).await?;
            let short = admin.query_kalda(id, &NodeQuery::ShortDisks.to_string()).await?;
            let few = admin.query_kalda(id, &NodeQuery::FewInodes.to_string()).await?;
            let alerts = with_few_inodes(with_short_disks(parse(&alerts), &short), id, &few);
            let lost = super::losses::alerts(&admin, id).await?;
            let refusing = NodeQuery::RefusingPartitions.to_string();
            let refusing = refused_producers(id, &admin.query_kalda(id, &refusing).await?);
            let refused = admin.query_kalda(id, &NodeQuery::RefusedConnection.to_string()).await?;
            let memory = admin.query_kalda(id, &NodeQuery::CoordinatorMemory.to_string()).await?;
            let refusing = refusing.into_iter().chain(refused_connection(id, &refused));
            let refusing = refusing.chain(coordinator_memory(id, &memory));
            Ok([Vec::from_iter(refusing), alerts, lost].concat())
        }
    });
    let (results, mut alerts) = tokio::join!(results, slow_disks(admin, brokers));
    for broker in brokers {
        match results.get(&broker.node.id) {
            Some(Ok(found)) => alerts.extend_from_slice(found),
            Some(Err(error)) => alerts.push(unreachable(broker, error)),
            None => {}
        }
    }
    alerts
}

/// The backups, mirrors and restores that make a cluster degraded.
pub(super) async fn blocked_work(admin: &Admin, brokers: &[BrokerEndpoint]) -> Vec<String> {
    let mut reasons = refused_locations(admin, brokers).await;
    reasons.extend(closed_topics(admin, brokers).await);
    reasons
}

/// A sentence for each broker that does not allow what the backups or the mirror use, as after its disks were replaced.
async fn refused_locations(admin: &Admin, brokers: &[BrokerEndpoint]) -> Vec<String> {
    let results = from_each(brokers, |id| {
        let admin = admin.clone();
        async move { admin.query_kalda(id, &Query::RefusedLocations.text()).await }
    });
    let refusal = |result: String| serde_json::from_str::<String>(&result).ok();
    let refusals = results.await.into_values().flatten().filter_map(refusal);
    refusals.map(|why| format!("the scheduled backups or the mirror cannot run: {why}")).collect()
}

/// Names the topics that refuse producers until a restore has filled them.
async fn closed_topics(admin: &Admin, brokers: &[BrokerEndpoint]) -> Option<String> {
    let results = from_each(brokers, |id| {
        let admin = admin.clone();
        async move { admin.query_kalda(id, jobs::QUERY).await }
    });
    let parse =
        |result: String| serde_json::from_str::<Vec<JobStatus>>(&result).unwrap_or_default();
    let all = results.await.into_values().flatten().flat_map(parse);
    let closed = BTreeSet::of(all.filter(|it| it.kind == jobs::RESTORE).filter_map(|it| it.topic));
    (!closed.is_empty()).then(|| {
        format!(
            "the producers of {} wait for a restore; if its command has ended, run it again",
            super::some_of(&Vec::from_iter(closed))
        )
    })
}

/// An alert for each slow disk. Every broker knows them, so it does not matter if one cannot respond.
async fn slow_disks(admin: &Admin, brokers: &[BrokerEndpoint]) -> Vec<Value> {
    let results = from_each(brokers, |id| {
        let admin = admin.clone();
        async move { admin.query_kalda(id, &NodeQuery::SlowDisks.to_string()).await }
    });
    let known = |result: String| serde_json::from_str::<Vec<SlowDisk>>(&result).unwrap_or_default();
    let disks: BTreeSet<SlowDisk> =
        results.await.into_values().flatten().flat_map(known).collect_tree();
    let alert = |SlowDisk { node, path }| {
        let text = format!("the disk of {path} on node {node} {DISK_IS_SLOW}");
        json!({"rule": DISK_SLOW, "subject": path, "isCritical": false, "text": text, "command": "doctor"})
    };
    disks.into_iter().map(alert).collect()
}

fn parse(result: &str) -> Vec<Value> {
    // Apache Kafka returns an empty text.
    let all: Vec<Value> = serde_json::from_str(result).unwrap_or_default();
    let is_past = |alert: &Value| alert["rule"].as_str().is_some_and(|it| !CURRENT.contains(&it));
    all.into_iter().filter(is_past).collect()
}

/// Marks the alert of each disk that refuses producers. Adds it if the broker has not raised it yet.
fn with_short_disks(mut alerts: Vec<Value>, short: &str) -> Vec<Value> {
    for path in serde_json::from_str::<Vec<String>>(short).unwrap_or_default() {
        let mut alert = take_disk_alert(&mut alerts, &path);
        alert["text"] = format!("the disk of {path} {DISK_IS_SHORT}").into();
        (alert["isCritical"], alert["refusesProducers"]) = (true.into(), true.into());
        alerts.push(alert);
    }
    alerts
}

/// The same for each disk that runs out of inodes. Its text names them as the cause.
fn with_few_inodes(mut alerts: Vec<Value>, broker: BrokerId, few: &str) -> Vec<Value> {
    for disk in serde_json::from_str::<Vec<FewInodes>>(few).unwrap_or_default() {
        let FewInodes { path, free, total, refuses_logs } = disk;
        let mut alert = take_disk_alert(&mut alerts, &path);
        let outcome = match (alert["refusesProducers"] == true, refuses_logs) {
            (true, _) => "takes no records from producers",
            (false, true) => "takes no new partitions",
            (false, false) => "keeps no deleted topics",
        };
        alert["text"] = format!("the disk of {path} on broker {broker} has only {free} of {total} inodes left, and {outcome}").into();
        (alert["isCritical"], alert["refusesLogs"]) = (refuses_logs.into(), refuses_logs.into());
        (alert["broker"], alert["freeInodes"]) = (broker.0.into(), free.into());
        alerts.push(alert);
    }
    alerts
}

fn take_disk_alert(alerts: &mut Vec<Value>, path: &str) -> Value {
    let known = alerts.iter().position(|it| it["rule"] == DISK_FULL && it["subject"] == path);
    known.map_or_else(
        || json!({"rule": DISK_FULL, "subject": path, "command": "doctor"}),
        |at| alerts.remove(at),
    )
}

/// The alert of a broker whose partitions take no new producer ids. `count` is its number of them.
fn refused_producers(broker: BrokerId, count: &str) -> Option<Value> {
    let count = count.parse::<usize>().ok().filter(|count| *count > 0)?;
    Some(json!({
        "rule": "ProducerIds",
        "subject": broker.to_string(),
        "isCritical": true,
        "refusesProducers": true,
        "text": format!("{count} partition(s) on broker {broker} refuse new producers, because producer ids use all of producer.state.max.bytes"),
        "command": "doctor",
    }))
}

/// The alert of a broker that has little or no memory left for new groups and transactional ids.
fn coordinator_memory(broker: BrokerId, result: &str) -> Option<Value> {
    let memory: CoordinatorMemory = serde_json::from_str(result).ok()?;
    Some(json!({
        "rule": COORDINATOR_MEMORY,
        "subject": broker.to_string(),
        "isCritical": memory.is_full(),
        "text": format!("broker {broker} {memory}"),
        "command": "doctor",
    }))
}

/// The alert of a broker at a limit of connections. One client at its own limit does not degrade the cluster.
fn refused_connection(broker: BrokerId, result: &str) -> Option<Value> {
    let RefusedConnection { reason, only_from } = serde_json::from_str(result).ok()?;
    let from = only_from.as_ref().map(|address| format!(" from {address}")).unwrap_or_default();
    Some(json!({
        "rule": CONNECTION_LIMIT,
        "subject": broker.to_string(),
        "isCritical": only_from.is_none(),
        "text": format!("broker {broker} refuses connections{from}: {reason}"),
        "command": "top --sort connections",
    }))
}

fn unreachable(broker: &BrokerEndpoint, error: &Error) -> Value {
    let (id, address) = (broker.node.id, &broker.node.address);
    let why = error.to_string();
    let why = cause(&why, &address.to_string());
    json!({
        "rule": UNREACHABLE,
        "subject": id.to_string(),
        "isCritical": true,
        "text": format!("clients cannot use broker {id} at {address}: {why}"),
        "command": "doctor",
    })
}

/// Whether this client could not reach the broker.
#[must_use]
pub fn is_unreachable(alerts: &[Value], broker: BrokerId) -> bool {
    let subject = broker.to_string();
    alerts.iter().any(|it| it["rule"] == UNREACHABLE && it["subject"] == subject.as_str())
}

/// The texts of the alerts that make the cluster degraded: a disk is slow or refuses producers or new partitions, replicas
/// stay closed, new groups are refused, or clients cannot connect to a broker, or will not within a day.
pub(super) fn refused_clients(alerts: &[Value]) -> impl Iterator<Item = &str> {
    let is_refused = |alert: &&Value| {
        let is_of = |rule| alert["rule"].as_str() == Some(rule);
        let is_short = alert["refusesProducers"] == true || alert["refusesLogs"] == true;
        is_short
            || is_of(DISK_SLOW)
            || is_of(UNLOADED)
            || is_of(UNREACHABLE)
            || ([CERTIFICATE, CONNECTION_LIMIT, COORDINATOR_MEMORY].into_iter().any(is_of)
                && alert["isCritical"] == true)
    };
    alerts.iter().filter(is_refused).filter_map(|alert| alert["text"].as_str())
}

/// The texts of the alerts about lost records.
pub(super) fn lost_records(alerts: &[Value]) -> impl Iterator<Item = &str> {
    alerts.iter().filter(|it| it["rule"] == LOST_RECORDS).filter_map(|it| it["text"].as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_client::{HostPort, Node};

    #[test]
    fn a_broker_that_does_not_respond_is_an_alert() {
        let address = HostPort { host: "a".to_owned(), port: 9092 };
        let node = Node { id: BrokerId(2), address, rack: None };
        let broker = BrokerEndpoint { node, is_fenced: false };
        let alerts = [
            unreachable(&broker, &Error::Timeout("a:9092: certificate expired".to_owned())),
            json!({ "rule": CERTIFICATE, "isCritical": true, "text": "it has expired" }),
            json!({ "rule": CERTIFICATE, "isCritical": false, "text": "it expires in 9 days" }),
            json!({ "rule": "DiskFull", "isCritical": true, "text": "full" }),
        ];
        assert!(is_unreachable(&alerts, BrokerId(2)));
        assert!(!is_unreachable(&alerts, BrokerId(1)));
        let found: Vec<&str> = refused_clients(&alerts).collect();
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains("broker 2 at a:9092: certificate expired"), "{found:?}");
    }

    #[test]
    fn alerts_about_the_current_state_are_left_out() {
        assert_eq!(parse(r#"[{"rule":"UnderMinIsr"},{"rule":"DiskFull"}]"#).len(), 1);
        assert_eq!(parse("").len(), 0);
    }
}

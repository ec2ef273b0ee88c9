//! The alerts of all brokers: what they noticed over time.
//!
//! A broker that does not respond is an alert itself. A failed request is never good news.

use std::collections::BTreeSet;

use kalda_client::admin::BrokerEndpoint;
use kalda_client::{Admin, Error};
use kalda_extensions::calls::losses::ALERT as LOST_RECORDS;
use kalda_extensions::calls::node::{
    COORDINATOR_MEMORY, CoordinatorMemory, DISK_IS_SHORT, DISK_IS_SLOW, DISK_SLOW, FewInodes,
    NodeQuery, RefusedConnection, SlowDisk,
};
use kalda_extensions::jobs::{self};
use kalda_model::{BrokerId, Tree as _};
use serde_json::{Value, json};

use super::cause;
use crate::calls::{ask, from_each, questions, replies};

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

/// Requests the alerts of all live brokers. Apache Kafka has none.
pub(super) async fn fetch(admin: &Admin, brokers: &[BrokerEndpoint]) -> Vec<Value> {
    let results = from_each(brokers, |id| {
        let admin = admin.clone();
        async move {
            let mut alerts =
                ask(&admin, id, &questions::rows(&NodeQuery::Alerts)).await?.unwrap_or_default();
            alerts.retain(is_past);
            let short = ask(&admin, id, &questions::short_disks()).await?.unwrap_or_default();
            let few = ask(&admin, id, &questions::few_inodes()).await?.unwrap_or_default();
            let alerts = with_few_inodes(with_short_disks(alerts, short), id, few);
            let lost = super::losses::alerts(&admin, id).await?;
            let count = ask(&admin, id, &questions::refusing_partitions())
                .await?
                .filter(|count| *count > 0);
            let refused = ask(&admin, id, &questions::refused_connection()).await?.flatten();
            let memory = ask(&admin, id, &questions::coordinator_memory()).await?.flatten();
            let refusing = count.map(|count| refused_producers(id, count)).into_iter();
            let refusing = refusing.chain(refused.map(|refused| refused_connection(id, refused)));
            let refusing = refusing.chain(memory.map(|memory| coordinator_memory(id, &memory)));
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
    let refusals =
        replies(admin, brokers, &questions::refused_locations()).await.into_values().flatten();
    refusals.map(|why| format!("the scheduled backups or the mirror cannot run: {why}")).collect()
}

/// Names the topics that refuse producers until a restore has filled them.
async fn closed_topics(admin: &Admin, brokers: &[BrokerEndpoint]) -> Option<String> {
    let all = replies(admin, brokers, &questions::jobs()).await.into_values().flatten();
    let closed = BTreeSet::of(all.filter(|it| it.kind == jobs::RESTORE).filter_map(|it| it.topic));
    (!closed.is_empty()).then(|| {
        format!(
            "the producers of {} wait for a restore; if its command has ended, run it again",
            super::some_of(closed)
        )
    })
}

/// An alert for each slow disk. Every broker knows them, so it does not matter if one cannot respond.
async fn slow_disks(admin: &Admin, brokers: &[BrokerEndpoint]) -> Vec<Value> {
    let disks = BTreeSet::of(
        replies(admin, brokers, &questions::slow_disks()).await.into_values().flatten(),
    );
    let alert = |SlowDisk { node, path }| {
        let text = format!("the disk of {path} on node {node} {DISK_IS_SLOW}");
        json!({"rule": DISK_SLOW, "subject": path, "isCritical": false, "text": text, "command": "doctor"})
    };
    disks.into_iter().map(alert).collect()
}

fn is_past(alert: &Value) -> bool {
    alert["rule"].as_str().is_some_and(|rule| !CURRENT.contains(&rule))
}

/// Marks the alert of each disk that refuses producers. Adds it if the broker has not raised it yet.
fn with_short_disks(mut alerts: Vec<Value>, short: Vec<String>) -> Vec<Value> {
    for path in short {
        let mut alert = take_disk_alert(&mut alerts, &path);
        alert["text"] = format!("the disk of {path} {DISK_IS_SHORT}").into();
        (alert["isCritical"], alert["refusesProducers"]) = (true.into(), true.into());
        alerts.push(alert);
    }
    alerts
}

/// The same for each disk that runs out of inodes. Its text names them as the cause.
fn with_few_inodes(mut alerts: Vec<Value>, broker: BrokerId, few: Vec<FewInodes>) -> Vec<Value> {
    for disk in few {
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
fn refused_producers(broker: BrokerId, count: usize) -> Value {
    json!({
        "rule": "ProducerIds",
        "subject": broker.to_string(),
        "isCritical": true,
        "refusesProducers": true,
        "text": format!("{count} partition(s) on broker {broker} refuse new producers, because producer ids use all of producer.state.max.bytes"),
        "command": "doctor",
    })
}

/// The alert of a broker that has little or no memory left for new groups and transactional ids.
fn coordinator_memory(broker: BrokerId, memory: &CoordinatorMemory) -> Value {
    json!({
        "rule": COORDINATOR_MEMORY,
        "subject": broker.to_string(),
        "isCritical": memory.is_full(),
        "text": format!("broker {broker} {memory}"),
        "command": "doctor",
    })
}

/// The alert of a broker at a limit of connections. One client at its own limit does not degrade the cluster.
fn refused_connection(
    broker: BrokerId,
    RefusedConnection { reason, only_from }: RefusedConnection,
) -> Value {
    let from = only_from.as_ref().map(|address| format!(" from {address}")).unwrap_or_default();
    json!({
        "rule": CONNECTION_LIMIT,
        "subject": broker.to_string(),
        "isCritical": only_from.is_none(),
        "text": format!("broker {broker} refuses connections{from}: {reason}"),
        "command": "top --sort connections",
    })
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
        assert!(!is_past(&json!({ "rule": "UnderMinIsr" })));
        assert!(is_past(&json!({ "rule": "DiskFull" })));
    }
}

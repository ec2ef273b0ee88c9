//! The data: replication and disks.

use std::collections::BTreeSet;

use kalda_client::Admin;
use kalda_client::admin::{DisklessReplica, LogDir, TieredReplica};
use kalda_extensions::calls::node::DISK_SLOW;
use kalda_inspect::health::alerts::UNLOADED;
use kalda_inspect::health::{ClusterState, some_of};
use kalda_inspect::partitions::Troubles;
use kalda_model::{BrokerId, TopicPartition, Tree as _};
use serde_json::Value;

use super::{Finding, Target, space, unchecked};

/// Whether all partitions have a leader.
fn leaders(state: &ClusterState, troubles: &Troubles, target: &Target) -> Vec<Finding> {
    let runs = |id: &i32| state.brokers.iter().any(|it| it.node.id.0 == *id && !it.is_fenced);
    let mut of_running = BTreeSet::new();
    for topic in &state.topics {
        let found = topic
            .partitions
            .iter()
            .filter(|it| it.leader.is_none() && it.replicas.iter().all(runs));
        of_running.extend(found.map(|it| TopicPartition::new(&*topic.name, it.index)));
    }
    let (unelected, leaderless): (Vec<_>, Vec<_>) =
        troubles.leaderless.iter().partition(|at| of_running.contains(at));
    let mut findings = Vec::new();
    if !troubles.unknown.is_empty() {
        findings.push(Finding::new(
            format!("Partitions whose leader does not respond: {}.", some_of(&troubles.unknown)),
            format!("Start the unreachable brokers: {}", target.command("broker list")),
        ));
    }
    if !leaderless.is_empty() {
        findings.push(Finding::new(
            format!("Partitions without a leader: {}.", some_of(&leaderless)),
            format!("Start their brokers: {}", target.command("partition list --unavailable")),
        ));
    }
    if !unelected.is_empty() {
        findings.push(Finding::new(
            format!("Partitions without a leader, whose brokers run but may lack their records: {}.", some_of(&unelected)),
            format!(
                "Mount the missing log directory and restart its broker. Or let a replica lead with the records that it has: {}. An only replica whose directory is lost starts empty if you set unclean.leader.election.enable=true for the topic and restart its broker.",
                target.command("partition elect --all --unclean")
            ),
        ));
    }
    findings
}

/// Whether all partitions are available, and stay available if one broker fails.
pub(super) fn replication(
    state: &ClusterState,
    troubles: &Troubles,
    target: &Target,
) -> Vec<Finding> {
    let mut findings = leaders(state, troubles, target);
    for alert in state.alerts.iter().filter(|alert| alert["rule"] == UNLOADED) {
        let field = |name: &str| alert[name].as_str().unwrap_or_default();
        let fix = format!("{} {}", field("advice"), target.command(field("fix")));
        findings.push(Finding::new(format!("Too many partitions: {}.", field("text")), fix));
    }
    // Each partition is named only with its worst trouble.
    let mut named = BTreeSet::of(&troubles.leaderless);
    let refusing = Vec::from_iter(troubles.under_min_isr.iter().filter(|at| named.insert(at)));
    let lacking = Vec::from_iter(troubles.under_replicated.iter().filter(|at| named.insert(at)));
    let tight = BTreeSet::of(troubles.at_min_isr.iter().map(|at| &*at.topic));
    let (mut single, strict) = (Vec::new(), Vec::from_iter(tight));
    for topic in &state.topics {
        let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0);
        if replicas == 1 {
            single.push(topic.name.clone());
        }
    }
    if !refusing.is_empty() {
        findings.push(Finding::new(
            format!(
                "Partitions that refuse records with acks=all, because fewer than min.insync.replicas are in sync: {}.",
                some_of(&refusing)
            ),
            format!(
                "Start the missing brokers: {}",
                target.command("partition list --under-min-isr")
            ),
        ));
    }
    if !lacking.is_empty() {
        let is_disk =
            slow_disks(state).next().is_some() && state.brokers.iter().all(|it| !it.is_fenced);
        let remedy = if is_disk { "Repair the slow disk" } else { "Start the missing brokers" };
        findings.push(Finding::new(
            format!("Partitions with replicas that are not in sync: {}.", some_of(&lacking)),
            format!("{remedy}: {}", target.command("partition list --under-replicated")),
        ));
    }
    if state.brokers.len() > 1 && !single.is_empty() {
        let ids = Vec::from_iter(state.brokers.iter().map(|it| it.node.id.to_string()));
        findings.push(Finding::new(
            format!("Topics with one replica, which fail with their broker: {}.", some_of(&single)),
            target.command(&format!(
                "partition move {} --across {} -r {}",
                single[0],
                ids.join(","),
                ids.len().clamp(2, 3)
            )),
        ));
    }
    if let Some(first) = strict.first() {
        let change = format!("topic alter {first} -c min.insync.replicas=REPLICAS_MINUS_ONE");
        findings.push(Finding::new(
            format!(
                "Topics that accept no writes while one broker is down, because min.insync.replicas includes all replicas: {}.",
                some_of(&strict)
            ),
            target.command(&change),
        ));
    }
    findings
}

/// Whether all log directories work and have free space, and whether records went before their time.
/// Also returns a note about diskless topics.
pub(super) async fn disks(
    admin: &Admin,
    state: &ClusterState,
    target: &Target,
) -> (Vec<Finding>, Option<String>) {
    let mut findings = early_deletions(state, target);
    findings.extend(slow_disks(state));
    let diskless = crate::commands::diskless::replicas(admin, state);
    let (of_brokers, diskless) = tokio::join!(log_dirs(admin, state, target), diskless);
    let diskless = diskless.unwrap_or_default();
    findings.extend(of_brokers);
    findings.extend(failing_uploads(&diskless, target));
    (findings, diskless_note(&diskless, target))
}

async fn log_dirs(admin: &Admin, state: &ClusterState, target: &Target) -> Vec<Finding> {
    let mut findings = Vec::new();
    for broker in state.brokers.iter().filter(|broker| !broker.is_fenced) {
        let id = broker.node.id;
        match admin.describe_log_dirs(&[id]).await {
            Ok(all) => {
                let dirs = all.values().flatten();
                let tiered = admin.describe_tiered_replicas(&[id]).await.unwrap_or_default();
                for dir in dirs {
                    let refuses =
                        |it: &Value| it["refusesProducers"] == true && it["subject"] == *dir.path;
                    let few = space::few_inodes(&state.alerts, (id, dir), target);
                    let is_short = few.is_none() && state.alerts.iter().any(refuses);
                    findings.extend(few);
                    findings.extend(offline(id, dir));
                    findings
                        .extend(space::check(admin, (id, dir), is_short, &tiered, target).await);
                }
                findings.extend(failing_copies(id, &tiered, target));
            }
            Err(error) => {
                let what = format!("The log directories of broker {id}");
                findings.extend(unchecked(&what, &error, "Repeat this command".into()));
            }
        }
    }
    findings
}

/// The diskless topics. They are no fault, but an operator must know them before a move to Apache Kafka.
fn diskless_note(replicas: &[DisklessReplica], target: &Target) -> Option<String> {
    let mut topics: Vec<_> = replicas.iter().map(|it| it.partition.topic.to_string()).collect();
    topics.sort_unstable();
    topics.dedup();
    let convert = target.command("diskless convert --all");
    let names = topics.join(", ");
    (!topics.is_empty()).then(|| {
        format!("Apache Kafka cannot read these diskless topics: {names}. Before a move to it: {convert}")
    })
}

fn failing_uploads(diskless: &[DisklessReplica], target: &Target) -> Option<Finding> {
    let (first, error) = diskless.iter().find_map(|it| Some((it, it.error.as_deref()?)))?;
    Some(Finding::new(
        format!(
            "Broker {} cannot use the object store for {}: {error}",
            first.broker, first.partition
        ),
        format!(
            "Check the object store and the settings rsm.config.storage.*. This shows each topic: {}",
            target.command("diskless list")
        ),
    ))
}

/// One finding for all partitions, because they usually share the reason.
fn failing_copies(broker: BrokerId, tiered: &[TieredReplica], target: &Target) -> Option<Finding> {
    let failing: Vec<_> = tiered.iter().filter(|it| it.copy_error.is_some()).collect();
    let (first, behind) = (failing.first()?, failing.iter().map(|it| it.copy_lag).sum::<i64>());
    Some(Finding::new(
        format!(
            "Broker {broker} cannot copy {} tiered partition(s), and is {} MiB behind. Its disk fills up. {}: {}",
            failing.len(),
            behind >> 20,
            first.partition,
            first.copy_error.as_deref()?
        ),
        format!(
            "Check the object store and the settings rsm.config.storage.*. This shows each partition: {}",
            target.command("partition sizes")
        ),
    ))
}

fn slow_disks(state: &ClusterState) -> impl Iterator<Item = Finding> {
    state.alerts.iter().filter(|alert| alert["rule"] == DISK_SLOW).map(|alert| Finding::new(
format!("A slow disk: {}.", alert["text"].as_str().unwrap_or_default()),
"Check the volume and its limits, or replace it. Its replicas return by themselves when it is well."))
}

/// The alerts of the last hour about records that were deleted before their retention.
fn early_deletions(state: &ClusterState, target: &Target) -> Vec<Finding> {
    let early = state.alerts.iter().filter(|alert| alert["rule"] == "EarlyDeletion");
    let finding = |alert: &Value| {
        let text = alert["text"].as_str().unwrap_or_default();
        let largest = target.command("partition sizes");
        Finding::new(
            format!("Too little space: {text}."),
            format!("Add disk space, or lower the retention of large topics: {largest}"),
        )
    };
    early.map(finding).collect()
}

fn offline(broker: BrokerId, dir: &LogDir) -> Option<Finding> {
    let (path, error) = (&dir.path, dir.error.as_ref()?);
    Some(Finding::new(
        format!("The log directory {path} of broker {broker} is offline: {error}"),
        "Replace the disk, and restart the broker with an empty directory",
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use kalda_client::admin::{BrokerEndpoint, PartitionDescription, TopicDescription};
    use kalda_client::{HostPort, Node};
    use kalda_inspect::health::HealthReport;
    use kalda_model::Uuid;

    fn target() -> Target {
        Target { bootstrap: "a:1".to_owned(), options: "--bootstrap-server a:1".to_owned() }
    }

    fn state(brokers: i32, replicas: Vec<i32>, min_insync: usize) -> ClusterState {
        let address = HostPort { host: "a".to_owned(), port: 1 };
        let node = |id| Node { id: BrokerId(id), address: address.clone(), rack: None };
        let partition = PartitionDescription {
            leader: Some(1),
            isr: replicas.clone(),
            replicas,
            ..PartitionDescription::default()
        };
        ClusterState {
            outsiders: vec![],
            silent: vec![],
            disagreements: vec![],
            blocked: vec![],
            cluster_id: "c".to_owned(),
            brokers: (1..=brokers)
                .map(|id| BrokerEndpoint { node: node(id), is_fenced: false })
                .collect(),
            quorum: Err("unknown".to_owned()),
            topics: vec![TopicDescription {
                name: "foo".to_owned(),
                id: Uuid::ONE,
                is_internal: false,
                partitions: vec![partition],
            }],
            moving: BTreeMap::new(),
            min_insync: BTreeMap::from([("foo".to_owned(), min_insync)]),
            builds: kalda_extensions::builds::Builds::new(),
            alerts: Vec::new(),
        }
    }

    #[test]
    fn topics_that_a_single_failure_stops_are_problems() {
        let replication = |state: &ClusterState| {
            replication(state, &HealthReport::of(state).partitions, &target())
        };
        let problems = |state: &ClusterState| replication(state).len();
        assert_eq!(problems(&state(1, vec![1], 1)), 0, "a single broker cannot do better");
        assert_eq!(problems(&state(3, vec![1, 2, 3], 2)), 0);
        assert_eq!(problems(&state(3, vec![1], 1)), 1);
        assert_eq!(problems(&state(3, vec![1, 2], 2)), 1);
        let mut absent = state(3, vec![1, 2, 3], 2);
        absent.topics[0].partitions[0].isr = vec![1, 2];
        assert_eq!(problems(&absent), 1);
        absent.topics[0].partitions[0].isr = vec![1];
        let found = replication(&absent);
        assert!(found.len() == 1 && found[0].problem.contains("acks=all"), "{found:?}");
        absent.topics[0].partitions[0].leader = None;
        assert_eq!(problems(&absent), 1);
    }

    #[test]
    fn early_deletions_are_problems() {
        let mut state = state(1, vec![1], 1);
        assert_eq!(early_deletions(&state, &target()), []);
        let text = "records in /data are deleted before the retention of their topics";
        state.alerts = vec![serde_json::json!({ "rule": "EarlyDeletion", "text": text })];
        let found = early_deletions(&state, &target());
        assert!(found.len() == 1 && found[0].problem.contains(text), "{found:?}");
    }
}

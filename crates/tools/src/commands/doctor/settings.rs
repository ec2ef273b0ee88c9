//! Settings that differ between the brokers, although a topic or a client then behaves differently on each.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::Admin;
use kalda_client::admin::{ConfigResource, ConfigSource, ResourceType};
use kalda_inspect::calls::from_each;
use kalda_inspect::health::ClusterState;
use kalda_model::{BrokerId, CollectTree as _, Tree as _};

use super::Finding;

/// The beginnings of the settings that all brokers should share. Others, such as threads, paths and limits of disks,
/// may follow the machine.
const SHARED: [&str; 35] = [
    "audit.log.changes",
    "authorizer.",
    "auto.create.topics.",
    "backup.url",
    "compression.type",
    "connections.max.reauth.",
    "default.replication.",
    "delegation.token.",
    "delete.topic.",
    "group.coordinator.rebalance.",
    "iceberg.catalog.",
    "iceberg.store.",
    "log.cleaner.delete.retention.",
    "log.cleanup.",
    "log.flush.interval.",
    "log.local.retention.",
    "log.message.timestamp.",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "message.max.",
    "min.insync.",
    "num.partitions",
    "offsets.retention.minutes",
    "offsets.topic.num.",
    "offsets.topic.replication.",
    "remote.log.storage.system.",
    "sasl.enabled.",
    "sasl.oauthbearer.",
    "schema.registry.topic",
    "ssl.client.auth",
    "ssl.principal.",
    "transaction.max.",
    "unclean.leader.election.enable",
];
/// Each broker has its own value for these, but either all should have one or none.
const PRESENT: [&str; 2] = ["audit.log.file", "broker.rack"];

/// The values of a broker's settings. Secrets have none.
type Values = BTreeMap<String, Option<String>>;

/// Compares the brokers whose settings the user may read. `None` unless these are several.
pub(super) async fn check(admin: &Admin, state: &ClusterState) -> Option<Vec<Finding>> {
    let described = from_each(&state.brokers, |id| {
        let admin = admin.clone();
        async move {
            let broker = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
            // A broker that does not respond is a finding about its address.
            admin.describe_configs(&broker).await.ok()
        }
    });
    let described = described.await;
    // Defaults differ between releases, and no file can be corrected for that.
    let given = described.values().flatten().flatten();
    let given = given.filter(|setting| setting.source != ConfigSource::Default);
    let given = BTreeSet::of(given.map(|setting| &setting.name));
    let brokers = BTreeMap::of(described.iter().filter_map(|(id, all)| {
        let all = all.as_ref()?.iter().filter(|setting| given.contains(&setting.name));
        Some((*id, all.map(|setting| (setting.name.clone(), setting.value.clone())).collect_tree()))
    }));
    (brokers.len() > 1).then(|| differences(&brokers))
}

fn differences(brokers: &BTreeMap<BrokerId, Values>) -> Vec<Finding> {
    let names: BTreeSet<&String> = brokers.values().flat_map(Values::keys).collect_tree();
    names.into_iter().filter_map(|name| difference(name, brokers)).collect()
}

fn difference(name: &str, brokers: &BTreeMap<BrokerId, Values>) -> Option<Finding> {
    let is_shared = SHARED.iter().any(|start| name.starts_with(start));
    if !is_shared && !PRESENT.contains(&name) {
        return None;
    }
    let mut by_value = BTreeMap::<&str, Vec<String>>::new();
    // A broker of another release may not know the setting.
    for (id, value) in brokers.iter().filter_map(|(id, values)| Some((id, values.get(name)?))) {
        let shown = match value.as_deref().filter(|value| !value.is_empty()) {
            None => "not set",
            Some(value) if is_shared => value,
            Some(_) => "set",
        };
        by_value.entry(shown).or_default().push(id.to_string());
    }
    let groups = by_value.iter().map(|(value, ids)| format!("{value} on {}", ids.join(", ")));
    let fix = match is_shared {
        true => {
            "Give all nodes the same value, in their files or in the one that config.include names"
        }
        false => "Set it in the files of all nodes, or of none",
    };
    let problem = format!("The brokers differ in {name}: {}.", Vec::from_iter(groups).join("; "));
    (by_value.len() > 1).then(|| Finding::new(problem, fix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(brokers: [&str; 3]) -> Vec<String> {
        let setting = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap();
            (name.to_owned(), Some(value.to_owned()))
        };
        let values = brokers.map(|line| line.split(' ').map(setting).collect());
        let brokers = (1..).map(BrokerId).zip(values).collect();
        differences(&brokers).into_iter().map(|finding| finding.problem).collect()
    }

    #[test]
    fn only_settings_that_must_be_equal_are_compared() {
        let equal =
            ["broker.rack=a num.io.threads=1 backup.url=b", "broker.rack=b", "num.io.threads=2"];
        assert_eq!(problems(equal), [""; 0]);
        let hours = "log.retention.hours=1 broker.rack=a";
        assert_eq!(
            problems([hours, "log.retention.hours=168 broker.rack=", hours]),
            [
                "The brokers differ in broker.rack: not set on 2; set on 1, 3.",
                "The brokers differ in log.retention.hours: 1 on 1, 3; 168 on 2."
            ]
        );
    }
}

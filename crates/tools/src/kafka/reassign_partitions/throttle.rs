//! Replication throttles (KIP-73): set at the start of a reassignment and removed when it is
//! complete.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, Reassignment, ResourceType};
use kalda_model::{CollectTree as _, TopicPartition};

use super::file::ReassignmentFile;
use super::{Replicas, joined, s};
use crate::failure::Outcome;
use crate::output::print_line;

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADERS: &str = "leader.replication.throttled.replicas";
const FOLLOWERS: &str = "follower.replication.throttled.replicas";

/// The new moves and those that are already active.
pub(crate) struct Moves<'a> {
    pub(crate) moving: &'a BTreeMap<TopicPartition, Reassignment>,
    pub(crate) plan: &'a ReassignmentFile,
    pub(crate) current: &'a Replicas,
}

/// The brokers that a partition is copied from and to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Move {
    sources: BTreeSet<i32>,
    destinations: BTreeSet<i32>,
}

type MoveMap = BTreeMap<TopicPartition, Move>;

impl Moves<'_> {
    fn map(&self) -> MoveMap {
        let under_way = self.moving.iter().map(|(partition, moving)| {
            let destinations: BTreeSet<i32> = moving.adding.iter().copied().collect_tree();
            let all = moving.replicas.iter().copied();
            let sources = all.filter(|broker| !destinations.contains(broker)).collect_tree();
            (partition.clone(), Move { sources, destinations })
        });
        let mut map: MoveMap = under_way.collect_tree();
        for (partition, replicas) in self.plan.replicas() {
            let sources = match map.get(&partition) {
                Some(under_way) => under_way.sources.clone(),
                None => self.current.get(&partition).into_iter().flatten().copied().collect_tree(),
            };
            let wanted: BTreeSet<i32> = replicas.into_iter().collect_tree();
            let destinations = wanted.difference(&sources).copied().collect_tree();
            map.insert(partition, Move { sources, destinations });
        }
        map
    }
}

/// The `partition:broker` pairs of each topic, sorted as text.
fn pairs(map: &MoveMap, side: fn(&Move) -> &BTreeSet<i32>) -> BTreeMap<String, String> {
    let mut topics: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (partition, one) in map {
        let pairs = topics.entry(partition.topic.to_string()).or_default();
        pairs.extend(side(one).iter().map(|broker| format!("{}:{broker}", partition.partition)));
    }
    topics.into_iter().map(|(topic, pairs)| (topic, joined(pairs, ","))).collect_tree()
}

fn set_to(name: &str, value: &str) -> ConfigChange {
    ConfigChange { name: name.to_owned(), value: Some(value.to_owned()), op: AlterOp::Set }
}

fn broker(id: i32) -> ConfigResource {
    ConfigResource { kind: ResourceType::Broker, name: id.to_string() }
}

/// Only a broker that runs can change its rates. The others copy nothing.
async fn live(admin: &Admin) -> Outcome<BTreeSet<i32>> {
    Ok(admin.nodes().await?.iter().map(|node| node.id.0).collect_tree())
}

/// Bytes a second.
#[derive(Clone, Copy)]
pub(crate) struct Rates {
    pub(crate) between_brokers: Option<i64>,
    pub(crate) between_dirs: Option<i64>,
}

pub(crate) async fn set(admin: &Admin, rates: Rates, moves: &Moves<'_>) -> Outcome {
    let Rates { between_brokers, between_dirs } = rates;
    if let Some(rate) = between_brokers {
        let map = moves.map();
        let mut followers = pairs(&map, |one| &one.destinations);
        for (topic, leaders) in pairs(&map, |one| &one.sources) {
            let followers = followers.remove(&topic).unwrap_or_default();
            let changes = [set_to(LEADERS, &leaders), set_to(FOLLOWERS, &followers)];
            admin.alter_configs(&ConfigResource::topic(&topic), &changes).await?;
        }
        let brokers: BTreeSet<i32> = map
            .values()
            .flat_map(|one| one.sources.union(&one.destinations))
            .copied()
            .collect_tree();
        let rate = rate.to_string();
        for &id in brokers.intersection(&live(admin).await?) {
            let changes = [set_to(LEADER_RATE, &rate), set_to(FOLLOWER_RATE, &rate)];
            admin.alter_configs(&broker(id), &changes).await?;
        }
        print_line(&format!("The inter-broker throttle limit was set to {rate} B/s"))?;
    }
    if let Some(rate) = between_dirs {
        let brokers: BTreeSet<i32> =
            moves.plan.directories().keys().map(|replica| replica.broker).collect_tree();
        for id in brokers {
            let changes = [set_to(DIRECTORY_RATE, &rate.to_string())];
            admin.alter_configs(&broker(id), &changes).await?;
        }
        print_line(&format!("The replica-alter-dir throttle limit was set to {rate} B/s"))?;
    }
    Ok(())
}

/// Whether a topic of the plan has a throttle, as far as the user may see that.
pub(crate) async fn is_set(admin: &Admin, plan: &ReassignmentFile) -> bool {
    let found = admin.topic_config(&Vec::from_iter(plan.topics()), LEADERS).await;
    found.is_ok_and(|found| found.values().any(|replicas| !replicas.is_empty()))
}

/// Removes the throttles of the plan's topics and of the brokers that run.
pub(crate) async fn clear(admin: &Admin, plan: &ReassignmentFile) -> Outcome {
    let end = |name: &str| ConfigChange { name: name.to_owned(), value: None, op: AlterOp::Delete };
    let brokers = live(admin).await?;
    print_line(&format!(
        "Clearing broker-level throttles on broker{} {}",
        s(brokers.len()),
        joined(&brokers, ",")
    ))?;
    let rates = [LEADER_RATE, FOLLOWER_RATE, DIRECTORY_RATE].map(end);
    for id in &brokers {
        admin.alter_configs(&broker(*id), &rates).await?;
    }
    let topics = plan.topics();
    print_line(&format!(
        "Clearing topic-level throttles on topic{} {}",
        s(topics.len()),
        joined(&topics, ",")
    ))?;
    let replicas = [LEADERS, FOLLOWERS].map(end);
    for topic in topics {
        admin.alter_configs(&ConfigResource::topic(&topic), &replicas).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_copied_replicas_are_throttled() {
        let foo = |index| TopicPartition::new("foo", index);
        let plan = ReassignmentFile::parse(
            r#"{"partitions":[{"topic":"foo","partition":0,"replicas":[2,3]},{"topic":"foo","partition":1,"replicas":[4]}]}"#,
        )
        .unwrap();
        let moving = Reassignment { replicas: vec![1, 5], adding: vec![5], removing: vec![1] };
        let moving = [(foo(1), moving)].into();
        let current = [(foo(0), vec![1, 2]), (foo(1), vec![1, 5])].into();
        let map = Moves { moving: &moving, plan: &plan, current: &current }.map();
        assert_eq!(pairs(&map, |one| &one.sources)["foo"], "0:1,0:2,1:1");
        assert_eq!(pairs(&map, |one| &one.destinations)["foo"], "0:3,1:4");
    }
}

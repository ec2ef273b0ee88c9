//! The offsets of a topic's partitions, as far as their leaders respond.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, ListedOffset, OffsetSpec, TopicPartition};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// By partition. It leaves out those without a leader, and those whose leader fails or takes longer than `patience`.
pub async fn available(
    admin: &Admin,
    topic: &TopicDescription,
    spec: OffsetSpec,
    patience: Duration,
) -> BTreeMap<i32, ListedOffset> {
    let mut by_leader: BTreeMap<i32, BTreeMap<_, _>> = BTreeMap::new();
    for partition in &topic.partitions {
        let Some(leader) = partition.leader else { continue };
        let at = TopicPartition::new(topic.name.as_str(), partition.index);
        by_leader.entry(leader).or_default().insert(at, spec);
    }
    let mut calls = JoinSet::new();
    for specs in by_leader.into_values() {
        let admin = admin.clone();
        calls.spawn(async move { timeout(patience, admin.list_offsets(&specs)).await.ok()?.ok() });
    }
    let listed = calls.join_all().await.into_iter().flatten().flatten();
    listed.filter_map(|(at, listed)| Some((at.partition, listed.ok()?))).collect()
}

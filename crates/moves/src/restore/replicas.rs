//! Gives an empty topic that a client has created as many replicas as the saved one had.

use std::collections::BTreeMap;

use kalda_client::admin::{BrokerEndpoint, FactorChange};
use kalda_client::{Admin, TopicPartition};

use crate::{Error, Result};

/// `wanted` has the number of replicas for each topic. The controller completes the reassignments.
pub(super) async fn add(admin: &Admin, wanted: &BTreeMap<&str, usize>) -> Result<()> {
    if wanted.is_empty() {
        return Ok(());
    }
    let (mut brokers, mut targets) = (admin.endpoints(true).await?.nodes, BTreeMap::new());
    for topic in admin.describe_all_topics().await? {
        let count = wanted.get(&*topic.name).map_or(0, |count| brokers.len().min(*count));
        for partition in topic.partitions.into_iter().filter(|it| it.replicas.len() < count) {
            let name = TopicPartition::new(topic.name.as_str(), partition.index);
            targets.insert(name, Some(grown(partition.replicas, count, &brokers)));
            brokers.rotate_left(1);
        }
    }
    if !targets.is_empty() {
        for (name, result) in admin.alter_reassignments(&targets, FactorChange::Allowed).await? {
            result.map_err(Error::about(format!("the replicas of {name}")))?;
        }
    }
    Ok(())
}

/// Prefers brokers that run, and then the racks with the fewest replicas.
fn grown(mut replicas: Vec<i32>, count: usize, brokers: &[BrokerEndpoint]) -> Vec<i32> {
    for _ in replicas.len()..count {
        let (used, free): (Vec<_>, Vec<_>) =
            brokers.iter().partition(|it| replicas.contains(&it.node.id.0));
        let in_rack =
            |of: &BrokerEndpoint| used.iter().filter(|it| it.node.rack == of.node.rack).count();
        replicas.extend(
            free.into_iter().min_by_key(|it| (it.is_fenced, in_rack(it))).map(|it| it.node.id.0),
        );
    }
    replicas
}

//! The producers of many partitions. A call for each would read the metadata of the whole topic each time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::ProducerState;
use kalda_client::{Admin, BrokerId, Error, TopicPartition};
use kalda_model::Tree as _;
use tokio::time::timeout;

/// After this time, another broker may have become the leader.
const LEADER_WAIT: Duration = Duration::from_secs(1);

/// The producers of each partition, with one request to each leader.
///
/// # Errors
/// The first partition whose leader refuses, or does not respond.
pub async fn at_leaders(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>, (TopicPartition, Error)> {
    let (mut by_leader, mut all) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    let Some(first) = partitions.first() else { return Ok(all) };
    let wanted = BTreeSet::of(partitions);
    let topics = Vec::from_iter(BTreeSet::of(wanted.iter().map(|it| it.topic.to_string())));
    let topics = admin.describe_topics(&topics).await.map_err(|error| (first.clone(), error))?;
    for topic in topics.into_values().flatten() {
        for partition in &topic.partitions {
            let name = TopicPartition::new(topic.name.as_str(), partition.index);
            if let Some(leader) = partition.leader.filter(|_| wanted.contains(&name)) {
                by_leader.entry(BrokerId(leader)).or_default().push(name);
            }
        }
    }
    for (leader, names) in by_leader {
        let described = timeout(LEADER_WAIT, admin.describe_producers_at(leader, &names)).await;
        let described = described.into_iter().flatten().flatten();
        all.extend(described.filter_map(|(name, known)| Some((name, known.ok()?))));
    }
    for name in partitions {
        if !all.contains_key(name) {
            // This call finds a new leader, or reports the error.
            let known = admin.describe_producers(name, None).await;
            all.insert(name.clone(), known.map_err(|error| (name.clone(), error))?);
        }
    }
    Ok(all)
}

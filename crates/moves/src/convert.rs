//! Brings the records of diskless topics to the disks. The brokers do the work, and go on if the tool ends.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, PartitionDescription, TopicDescription,
};
use kalda_client::{Admin, BrokerId, ErrorCode, TopicPartition};
use kalda_extensions::conflicts::Feature;
use kalda_inspect::polling::Polling;
use kalda_model::CollectTree as _;
use kalda_operations::kinds;
use kalda_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest,
};

use crate::error::{check, refuse};
use crate::restore::room::{DIRECTORY_MAX, FREE_MIN, room};
use crate::{Error, Notes, Result};

const SETTING: &str = "diskless.enable";

/// The replicas that the live brokers report.
type Reported = BTreeMap<(BrokerId, TopicPartition), DescribeLogDirsPartition>;

/// The result of asking for all replicas.
enum Census {
    Complete(Reported),
    /// The broker is down, or has not opened this replica.
    Lacks(BrokerId, TopicPartition),
}

/// The topics that are diskless, or whose conversion is not known to be complete. It waits until each replica is
/// reported: once `diskless.enable` is removed, only a replica knows of its placeholders.
///
/// # Errors
/// The cluster refuses or does not respond.
pub async fn topics_to_convert(admin: &Admin, notes: Notes<'_>) -> Result<BTreeSet<String>> {
    let (mut said, wait) = (String::new(), Polling::start());
    let replicas = loop {
        let awaited = match report_all(admin).await {
            Ok(Census::Complete(replicas)) => break replicas,
            Ok(Census::Lacks(broker, partition)) => format!(
                "broker {broker} to report {partition}, which may be unconverted. With --topic, only the replicas of that topic must run"
            ),
            Err(error) if error.is_retriable() => format!("a broker: {error}"),
            Err(error) => return Err(error),
        };
        say(awaited, &mut said, notes);
        wait.pause().await;
    };
    let unconverted = replicas.iter().filter(|(_, it)| it.kalda_diskless_size >= 0);
    let reported = unconverted.map(|((_, partition), _)| partition.topic.to_string());
    let mut diskless = kinds::all(admin).await?;
    diskless.retain(|_, kind| kind.has(Feature::Diskless) && !kind.has(Feature::View));
    // An interrupted conversion leaves the setting at `false`.
    let all = admin.describe_all_topics().await?.into_iter();
    let degraded = all.filter(|it| !it.partitions.iter().all(is_in_sync)).map(|it| it.name);
    let mut overrides = admin.topic_overrides(&Vec::from_iter(degraded)).await?;
    overrides.retain(|_, settings| settings.iter().any(|(name, _)| name == SETTING));
    Ok(reported.chain(diskless.into_keys()).chain(overrides.into_keys()).collect_tree())
}

/// Makes the topics ordinary ones, and waits until every replica has all records on its disk.
///
/// # Errors
/// A broker has no room for the records, the user may not describe a topic, or the cluster refuses or does not respond.
pub async fn convert(admin: &Admin, topics: &BTreeSet<String>, notes: Notes<'_>) -> Result<()> {
    let set = async |value: Option<&str>| -> Result<()> {
        let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
        let change =
            [ConfigChange { name: SETTING.to_owned(), value: value.map(str::to_owned), op }];
        for topic in topics {
            admin.alter_configs(&ConfigResource::topic(topic), &change).await?;
        }
        Ok(())
    };
    // A view has no records, and is described with the replicas of its source.
    let sources = admin.topic_config(&Vec::from_iter(topics.clone()), kinds::SOURCE).await?;
    let mut with_records = topics.clone();
    with_records.retain(|it| sources.get(it).is_none_or(|source| source.trim().is_empty()));
    // The controller decides whether a topic exists.
    if let Err(refused @ Error::Refused(_)) = describe(admin, &with_records).await {
        return Err(refused);
    }
    check_room(admin, topics).await?;
    set(Some("false")).await?;
    let (mut said, wait) = (String::new(), Polling::start());
    loop {
        let awaited = match awaited(admin, &with_records).await {
            Ok(None) => return set(None).await,
            Ok(Some(awaited)) => awaited,
            // A broker that has just died is fenced in the next turn.
            Err(error) if error.is_retriable() => format!("a broker: {error}"),
            Err(error) => return Err(error),
        };
        say(awaited, &mut said, notes);
        wait.pause().await;
    }
}

fn say(awaited: String, said: &mut String, notes: Notes<'_>) {
    if awaited != *said {
        notes(format!("Waiting for {awaited}"));
        *said = awaited;
    }
}

async fn report_all(admin: &Admin) -> Result<Census> {
    let (topics, kinds) = (admin.describe_all_topics().await?, kinds::all(admin).await?);
    let live = live(admin).await?;
    let reported =
        report(admin, &live, &topics.iter().map(|it| it.name.clone()).collect_tree()).await?;
    for topic in &topics {
        // A view is described with the replicas of its source, and a topic with hidden settings may be a view.
        let has_logs =
            kinds.get(&topic.name).is_some_and(|it| it.is_known() && !it.has(Feature::View));
        for partition in &topic.partitions {
            let name = TopicPartition::new(topic.name.as_str(), partition.index);
            let is_missing = |broker: &BrokerId| {
                !live.contains(broker)
                    || has_logs && !reported.contains_key(&(*broker, name.clone()))
            };
            if let Some(broker) = partition.replicas.iter().copied().map(BrokerId).find(is_missing)
            {
                return Ok(Census::Lacks(broker, name));
            }
        }
    }
    Ok(Census::Complete(reported))
}

/// Above its total limit, a broker would delete the oldest records of all topics.
async fn check_room(admin: &Admin, topics: &BTreeSet<String>) -> Result<()> {
    for broker in live(admin).await? {
        let mut replicas = admin.describe_diskless_replicas(&[broker]).await?;
        replicas.retain(|it| topics.contains(&*it.partition.topic));
        let needed: u64 = replicas.iter().map(|it| it.stored_size.unsigned_abs()).sum();
        // A user who may not read the settings of brokers can still convert.
        if let Ok(Some(room)) = room(admin, broker, &BTreeSet::new()).await
            && needed > room
        {
            return refuse(format!(
                "the records need {needed} bytes on broker {broker}, and there is room for {room} within {FREE_MIN} and {DIRECTORY_MAX}: make room, or convert fewer topics"
            ));
        }
    }
    Ok(())
}

async fn live(admin: &Admin) -> Result<Vec<BrokerId>> {
    Ok(admin.nodes().await?.iter().map(|it| it.id).collect())
}

/// Describes each of the topics, or fails. The list of all topics lacks those that ACLs hide.
async fn describe(admin: &Admin, topics: &BTreeSet<String>) -> Result<Vec<TopicDescription>> {
    let mut described = admin.describe_all_topics().await?;
    described.retain(|it| topics.contains(&it.name));
    let listed = described.iter().map(|it| it.name.clone()).collect_tree();
    for name in topics.difference(&listed) {
        match admin.describe_topic(&name.as_str().into(), i32::MAX).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                return refuse(format!(
                    "{name}: a conversion needs Describe and AlterConfigs on this topic"
                ));
            }
            found => described.push(found?),
        }
    }
    Ok(described)
}

/// What keeps the conversion from being complete.
async fn awaited(admin: &Admin, topics: &BTreeSet<String>) -> Result<Option<String>> {
    let live = live(admin).await?;
    let described = describe(admin, topics).await?;
    let reported = report(admin, &live, topics).await?;
    Ok(unconverted(&reported).or_else(|| unconfirmed(&described, &reported)))
}

async fn report(admin: &Admin, live: &[BrokerId], topics: &BTreeSet<String>) -> Result<Reported> {
    let mut reported = Reported::new();
    for &broker in live {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let response = admin.connection(broker).await?.call(&request).await?;
        check(response.error_code, None)?;
        let all = response.results.into_iter().flat_map(|it| it.topics);
        for topic in all.filter(|it| topics.contains(&it.name)) {
            for replica in topic.partitions.into_iter().filter(|it| !it.is_future_key) {
                let partition = TopicPartition::new(topic.name.as_str(), replica.partition_index);
                reported.insert((broker, partition), replica);
            }
        }
    }
    Ok(reported)
}

fn unconverted(reported: &Reported) -> Option<String> {
    let left = Vec::from_iter(reported.iter().filter(|(_, it)| it.kalda_diskless_size >= 0));
    let failing = left.iter().find(|(_, it)| !it.kalda_diskless_error.is_empty());
    if let Some(((broker, partition), replica)) = failing {
        return Some(format!("{partition} on broker {broker}: {}", replica.kalda_diskless_error));
    }
    let bytes: i64 = left.iter().map(|(_, it)| it.kalda_diskless_size).sum();
    let ending = if left.len() == 1 { "" } else { "s" };
    (!left.is_empty()).then(|| format!("{} replica{ending}, {} MiB", left.len(), bytes >> 20))
}

/// A replica that its broker does not report may have placeholders, and one that lags may still get some.
fn unconfirmed(topics: &[TopicDescription], reported: &Reported) -> Option<String> {
    for topic in topics {
        for partition in &topic.partitions {
            let name = TopicPartition::new(topic.name.as_str(), partition.index);
            if !is_in_sync(partition) {
                return Some(format!("all replicas of {name} to be in sync"));
            }
            let mut brokers = partition.replicas.iter().copied().map(BrokerId);
            if let Some(broker) = brokers.find(|it| !reported.contains_key(&(*it, name.clone()))) {
                return Some(format!("broker {broker} to report {name}"));
            }
        }
    }
    None
}

fn is_in_sync(partition: &PartitionDescription) -> bool {
    partition.leader.is_some() && partition.isr.len() >= partition.replicas.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_is_not_reported_does_not_count_as_converted() {
        let partition = PartitionDescription {
            leader: Some(1),
            replicas: vec![1, 2],
            isr: vec![1, 2],
            ..Default::default()
        };
        let topics = [TopicDescription {
            name: "t".to_owned(),
            id: Default::default(),
            is_internal: false,
            partitions: vec![partition],
        }];
        let awaited = |brokers: &[i32]| {
            let keys = brokers.iter().map(|it| (BrokerId(*it), TopicPartition::new("t", 0)));
            unconfirmed(&topics, &keys.map(|key| (key, Default::default())).collect())
        };
        assert_eq!(awaited(&[1]).as_deref(), Some("broker 2 to report t-0"));
        assert_eq!(awaited(&[1, 2]), None);
    }
}

//! Brings the records of diskless topics to the disks. The brokers do the work, and go on if the tool ends.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource};
use kalda_client::{Admin, BrokerId};

use crate::error::refuse;
use crate::restore::room::{DIRECTORY_MAX, FREE_MIN, room};
use crate::{Notes, Result};

const SETTING: &str = "diskless.enable";
const PAUSE: Duration = Duration::from_millis(500);

/// Makes the topics ordinary ones, and waits until every replica has all records on its disk.
///
/// # Errors
/// A broker has no room for the records, or the cluster refuses or does not respond.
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
    check_room(admin, topics).await?;
    set(Some("false")).await?;
    let mut said = String::new();
    loop {
        let awaited = match awaited(admin, topics).await {
            Ok(None) => return set(None).await,
            Ok(Some(awaited)) => awaited,
            // A broker that has just died is fenced in the next turn.
            Err(error) if error.is_retriable() => format!("a broker: {error}"),
            Err(error) => return Err(error),
        };
        if awaited != said {
            notes(format!("Waiting for {awaited}"));
            said = awaited;
        }
        tokio::time::sleep(PAUSE).await;
    }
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

/// What keeps the conversion from being complete.
async fn awaited(admin: &Admin, topics: &BTreeSet<String>) -> Result<Option<String>> {
    let live = live(admin).await?;
    let described = admin.describe_all_topics().await?;
    let mut left = admin.describe_diskless_replicas(&live).await?;
    left.retain(|it| topics.contains(&*it.partition.topic));
    if let Some((it, error)) = left.iter().find_map(|it| Some((it, it.error.as_ref()?))) {
        return Ok(Some(format!("{} on broker {}: {error}", it.partition, it.broker)));
    }
    if !left.is_empty() {
        let bytes: i64 = left.iter().map(|it| it.stored_size).sum();
        let ending = if left.len() == 1 { "" } else { "s" };
        return Ok(Some(format!("{} replica{ending}, {} MiB", left.len(), bytes >> 20)));
    }
    // A replica that is down may have placeholders, and one that lags may still get some.
    let own = described.iter().filter(|topic| topics.contains(&topic.name));
    let mut partitions = own.flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let lagging =
        partitions.find(|(_, it)| it.leader.is_none() || it.isr.len() < it.replicas.len());
    Ok(lagging
        .map(|(topic, it)| format!("all replicas of {}-{} to be in sync", topic.name, it.index)))
}

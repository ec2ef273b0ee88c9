//! Counts the jobs of queues.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::ResourceType;
use kalda_client::{Admin, ErrorCode, OffsetSpec, Result, TopicPartition};
use kalda_extensions::state::queue::{ATTEMPTS, HELD_BY, LOCK, ORDER_BY_KEY, PAUSED, PAUSES, RATE};
use serde::Serialize;
use tokio::task::JoinSet;

use super::{Counts, Partitions, Step, ask_each};
use crate::groups::Kind;

/// So many queues are counted at a time.
const AT_ONCE: usize = 8;

/// The state of a queue. Its settings are `None` if the user may not describe them.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// The id of its share group.
    pub name: String,
    /// The topics that it reads.
    pub topics: Vec<String>,
    /// Those among them whose retention can delete its jobs.
    pub unheld: Vec<String>,
    /// Its share consumers. Other workers are no members.
    pub members: usize,
    /// Its jobs, as far as they are known.
    #[serde(flatten)]
    pub counts: Counts,
    /// Whether it gives out no job.
    pub is_paused: Option<bool>,
    /// The time for one attempt.
    pub lock_ms: Option<i64>,
    /// The most deliveries of a job.
    pub attempts: Option<i64>,
    /// The pauses between them.
    pub pauses: Option<String>,
    /// Whether the jobs of a key run one after the other.
    pub is_ordered: Option<bool>,
    /// The most jobs per second.
    pub rate: Option<f64>,
    /// Why jobs may be missing from the counts, one clause for each cause.
    pub gaps: Vec<String>,
}

/// `patience` is the wait for the leader of a partition.
///
/// # Errors
/// There is no such share group, or its coordinator does not respond.
pub async fn summary(admin: &Admin, name: &str, patience: Duration) -> Result<Summary> {
    let known = Partitions::of(admin, name).await?;
    let started = Vec::from_iter(known.started.keys().cloned());
    let (each, mut gaps) = ask_each::<Counts>(admin, name, &started, Step::Count, patience).await;
    let mut counts = Counts::default();
    each.into_values().for_each(|own| counts += own);
    match records_in(admin, &known.unstarted(admin).await?).await {
        Ok(records) => counts.ready += records,
        Err(error) => gaps.push(format!("new partitions: {error}")),
    }
    let keys = [PAUSED, LOCK, ATTEMPTS, PAUSES, ORDER_BY_KEY, RATE];
    let settings = admin
        .config_values(ResourceType::Group, &[name.to_owned()], &keys)
        .await?
        .remove(name)
        .unwrap_or_default();
    let value = |key: &str| settings.get(key).map(|value| value.trim().to_lowercase());
    let held_by = admin.config_values(ResourceType::Topic, &known.topics, &[HELD_BY]).await?;
    let holds = |values: &BTreeMap<String, String>| {
        values.get(HELD_BY).is_some_and(|all| all.split(',').any(|queue| queue.trim() == name))
    };
    gaps.extend(known.gaps);
    Ok(Summary {
        name: name.to_owned(),
        topics: known.topics,
        unheld: held_by
            .into_iter()
            .filter(|(_, values)| !holds(values))
            .map(|(topic, _)| topic)
            .collect(),
        members: known.members,
        counts,
        is_paused: value(PAUSED).and_then(|it| it.parse().ok()),
        lock_ms: value(LOCK).and_then(|it| it.parse().ok()),
        attempts: value(ATTEMPTS).and_then(|it| it.parse().ok()),
        pauses: value(PAUSES),
        is_ordered: value(ORDER_BY_KEY).and_then(|it| it.parse().ok()),
        rate: value(RATE).and_then(|it| it.parse().ok()),
        gaps,
    })
}

/// All share groups that the user may describe, by name.
///
/// # Errors
/// A broker does not list its groups.
pub async fn summaries(admin: &Admin, patience: Duration) -> Result<Vec<Summary>> {
    let mut groups = admin.list_groups().await?;
    groups.retain(|group| Kind::of(group) == Kind::Share);
    let mut all = Vec::new();
    for some in groups.chunks(AT_ONCE) {
        let mut asked = JoinSet::new();
        for group in some {
            let (admin, name) = (admin.clone(), group.group_id.clone());
            asked.spawn(async move { (summary(&admin, &name, patience).await, name) });
        }
        for (found, name) in asked.join_all().await {
            match found {
                Ok(found) => all.push(found),
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
                Err(error) => {
                    all.push(Summary { name, gaps: vec![error.to_string()], ..Summary::default() })
                }
            }
        }
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(all)
}

async fn records_in(admin: &Admin, partitions: &[TopicPartition]) -> Result<i64> {
    let sum = async |spec| {
        let listed =
            admin.list_offsets(&partitions.iter().map(|at| (at.clone(), spec)).collect()).await?;
        listed
            .into_values()
            .map(|own| Ok(own?.offset.map_or(0, |offset| offset.0)))
            .sum::<Result<i64>>()
    };
    if partitions.is_empty() {
        return Ok(0);
    }
    let starts = sum(OffsetSpec::Earliest).await?;
    Ok(sum(OffsetSpec::Latest).await? - starts)
}

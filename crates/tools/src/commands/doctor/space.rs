//! Disks that fill up: the topics that take their space, and the command that frees it for each.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::{LogDir, TieredReplica};
use kalda_extensions::jobs::{self, JobStatus};
use kalda_model::BrokerId;
use serde_json::Value;

use super::{Finding, Target};

/// The free part of a disk below which the tool warns, in percent.
const FREE_PERCENT_MIN: i64 = 15;
/// A topic is named if it has this part of the topics' bytes, in percent. The largest one always is.
const NAMED_PERCENT_MIN: i64 = 10;

/// What frees the space of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Remedy {
    Empty,
    /// Compaction waits for this copier.
    Release(String),
    /// Its records are the latest of their keys, and DeleteRecords is not allowed.
    Delete,
    Tiered,
    Internal,
}

/// The findings for one directory. `is_short` says that it refuses producers.
pub(super) async fn check(
    admin: &Admin,
    (broker, dir): (BrokerId, &LogDir),
    is_short: bool,
    tiered: &[TieredReplica],
    target: &Target,
) -> Vec<Finding> {
    let Some((total, free)) = dir.total_bytes.zip(dir.usable_bytes) else { return Vec::new() };
    if !is_short && free.saturating_mul(100) >= total.saturating_mul(FREE_PERCENT_MIN) {
        return Vec::new();
    }
    let left = format!("The disk of {} on broker {broker} has {} MiB left", dir.path, free >> 20);
    let sizes = largest(dir, total - free);
    if sizes.is_empty() {
        let problem = format!("{left}, and most of the rest is not used by topics.");
        return vec![Finding::new(problem, "Delete other files from this disk")];
    }
    let names = Vec::from_iter(sizes.iter().map(|(topic, _)| topic.clone()));
    // A user who may not read these gets the advice for an ordinary topic.
    let policies = admin.topic_config(&names, "cleanup.policy").await.unwrap_or_default();
    // A broker ignores holds on a disk that is so full, so releasing one would free nothing.
    let jobs = match is_short {
        true => Vec::new(),
        false => kalda_moves::jobs::list(admin).await.map(|it| it.jobs).unwrap_or_default(),
    };
    let finding = |(topic, bytes): &(String, i64)| {
        let remedy = match tiered.iter().any(|it| *it.partition.topic == **topic) {
            true => Remedy::Tiered,
            false => remedy(topic, policies.get(topic).map_or("delete", String::as_str), &jobs),
        };
        advice(&format!("{left}, and {topic} uses {} MiB", bytes >> 20), topic, remedy, target)
    };
    sizes.iter().map(finding).collect()
}

/// The finding for a directory that runs out of inodes. Its deleted topics have given way already.
pub(super) fn few_inodes(
    alerts: &[Value],
    (broker, dir): (BrokerId, &LogDir),
    target: &Target,
) -> Option<Finding> {
    let is_its = |alert: &&Value| alert["broker"] == broker.0 && alert["subject"] == *dir.path;
    let alert = alerts.iter().filter(is_its).find(|alert| alert["freeInodes"].is_u64())?;
    Some(Finding::new(
        format!(
            "Too few inodes: {}. Each of its {} replica(s) takes three, and each segment four more.",
            alert["text"].as_str()?,
            dir.replicas.len()
        ),
        format!(
            "Delete other files or unused topics, raise segment.bytes, or enlarge the file system. This lists the replicas: {}",
            target.command("partition sizes")
        ),
    ))
}

/// The topics that fill the directory, with their bytes. None if other files have most of the `used` bytes.
fn largest(dir: &LogDir, used: i64) -> Vec<(String, i64)> {
    let mut sizes = BTreeMap::<String, i64>::new();
    for replica in &dir.replicas {
        *sizes.entry(replica.partition.topic.to_string()).or_default() += replica.size;
    }
    let (of_topics, mut sizes): (i64, _) = (sizes.values().sum(), Vec::from_iter(sizes));
    sizes.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let large = sizes.partition_point(|(_, bytes)| *bytes >= of_topics / 100 * NAMED_PERCENT_MIN);
    sizes.truncate(if of_topics > used / 2 { large.max(1) } else { 0 });
    sizes
}

fn remedy(topic: &str, policy: &str, jobs: &[JobStatus]) -> Remedy {
    let hold = jobs.iter().find(|it| it.kind == jobs::HOLD && it.topic.as_deref() == Some(topic));
    match hold {
        _ if policy.contains("delete") => Remedy::Empty,
        Some(hold) => Remedy::Release(hold.id.clone()),
        None if topic.starts_with("__") => Remedy::Internal,
        None => Remedy::Delete,
    }
}

fn advice(usage: &str, topic: &str, remedy: Remedy, target: &Target) -> Finding {
    let (sentence, command) = match remedy {
        Remedy::Empty => (
            "Shorten its retention, or delete all its records:".to_owned(),
            target.command(&format!("topic empty {topic}")),
        ),
        Remedy::Release(copier) => (
            format!("Its compaction waits for {copier}:"),
            target.command(&format!("jobs --release {copier}")),
        ),
        Remedy::Delete => (
            "It is compacted, so its keys need that space. Add disk space, or delete the topic:".to_owned(),
            target.command(&format!("topic delete {topic}")),
        ),
        // A shorter retention would delete its history in the store.
        Remedy::Tiered => (
            "A full disk drops the segments that the object store has. See whether the copies lag:".to_owned(),
            target.command("partition sizes"),
        ),
        Remedy::Internal => (
            "The brokers compact it before the disk is full. If it stays large, delete unused groups:".to_owned(),
            target.command("group list"),
        ),
    };
    Finding::new(format!("{usage}. {sentence}"), command)
}

#[cfg(test)]
mod tests {
    use kalda_client::admin::LogDirReplica;
    use kalda_extensions::jobs::State;
    use kalda_model::TopicPartition;

    use super::*;

    #[test]
    fn the_large_topics_are_named_unless_other_files_fill_the_disk() {
        let replica = |(topic, size): (&str, i64)| LogDirReplica {
            partition: TopicPartition::new(topic, 0),
            size,
            offset_lag: 0,
            is_future: false,
        };
        let replicas = [("small", 50), ("second", 150), ("large", 800)].map(replica).into();
        let (path, error) = ("/data".to_owned(), None);
        let dir = LogDir { path, error, replicas, total_bytes: None, usable_bytes: None };
        assert_eq!(largest(&dir, 1100), [("large".to_owned(), 800), ("second".to_owned(), 150)]);
        assert_eq!(largest(&dir, 2100), []);
    }

    #[test]
    fn a_compacted_topic_gets_no_advice_about_retention() {
        let hold = JobStatus::new(jobs::HOLD, State::Running, "");
        let jobs =
            [JobStatus { topic: Some("held".to_owned()), id: "backup-1".to_owned(), ..hold }];
        assert_eq!(remedy("t", "delete", &jobs), Remedy::Empty);
        assert_eq!(remedy("t", "compact", &jobs), Remedy::Delete);
        assert_eq!(remedy("held", "compact", &jobs), Remedy::Release("backup-1".to_owned()));
        assert_eq!(remedy("__consumer_offsets", "compact", &jobs), Remedy::Internal);
    }
}

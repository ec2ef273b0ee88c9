//! The cluster: brokers, disks, quorum, partitions that are not well, and partition moves.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::{LogDir, QuorumDescription, QuorumReplica, TopicDescription};
use kalda_client::{Admin, Error, ErrorCode};
use kalda_extensions::builds;
use kalda_inspect::health::{Health, HealthReport, alerts, fetch_state, is_forbidden};
use kalda_model::{BrokerId, TopicPartition};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Call, Failure};

/// How long the page waits for a part of it.
const PATIENCE: Duration = Duration::from_secs(3);
/// The verdict needs several responses of each broker.
const VERDICT_PATIENCE: Duration = Duration::from_secs(10);
/// The maximum number of partitions in each list of problems.
const NAMED_MAX: usize = 100;

/// `GET /api/cluster`
pub(super) async fn describe(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin();
    let endpoints = match admin.endpoints(true).await {
        // Brokers before 4.0 do not list fenced brokers.
        Err(Error::UnsupportedApi { .. }) => admin.endpoints(false).await?,
        endpoints => endpoints?,
    };
    let live: Vec<BrokerId> =
        endpoints.nodes.iter().filter(|it| !it.is_fenced).map(|it| it.node.id).collect();
    let (quorum, mut directories, topics) =
        tokio::join!(quorum(&admin), directories(&admin, &live), admin.describe_all_topics());
    let topics = topics?;
    let versions = timeout(PATIENCE, kalda_inspect::builds::fetch(&admin, &endpoints.nodes))
        .await
        .unwrap_or_default();
    let versions =
        BTreeMap::from_iter(versions.iter().map(|(id, it)| (id, builds::name(it.as_ref()))));
    let brokers = endpoints.nodes.iter().map(|it| {
        // A user without the right to describe the cluster sees the rest.
        let directories = directories.remove(&it.node.id).map(|described| match described {
            Ok(all) => all.iter().map(directory).collect(),
            Err(error) => json!({ "error": error }),
        });
        let leads = |partition: &&_| leader(partition) == Some(it.node.id.0);
        json!({
            "id": it.node.id.0,
            "address": it.node.address.to_string(),
            "rack": it.node.rack,
            "isFenced": it.is_fenced,
            "leads": topics.iter().flat_map(|topic| &topic.partitions).filter(leads).count(),
            "directories": directories,
        })
    });
    Ok(json!({
        "id": endpoints.cluster_id,
        "brokers": brokers.collect::<Vec<_>>(),
        "quorum": quorum,
        "versions": versions,
        "partitions": partitions(&topics),
    }))
}

/// `GET /api/health`: the verdict of `kalda cluster health`. It has no health if the user may not know it.
pub(super) async fn health(call: &Call<'_>) -> Value {
    let admin = call.admin();
    let judge = async {
        let state = fetch_state(&admin).await?;
        let mut report = HealthReport::of(&state);
        if report.health == Health::Healthy {
            for why in alerts::blocked_work(&admin, &state.brokers).await {
                report.add(Health::Degraded, why);
            }
        }
        Ok::<_, Error>(report)
    };
    let (health, reasons) = match timeout(VERDICT_PATIENCE, judge).await {
        Ok(Ok(report)) => {
            (Some(report.health), report.reasons.into_iter().map(|(_, why)| why).collect())
        }
        Ok(Err(error)) if is_forbidden(&error) => (None, Vec::new()),
        Ok(Err(error)) => (Some(Health::Unavailable), vec![error.to_string()]),
        Err(_) => (
            Some(Health::Degraded),
            vec!["a node does not respond; run kalda cluster health".to_owned()],
        ),
    };
    json!({ "health": health.map(Health::name), "reasons": reasons })
}

/// Ends a question that a failed node or a quorum without a majority leaves open: the page shows the rest.
async fn in_time<T>(question: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    match timeout(PATIENCE, question).await {
        Ok(response) => response.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {} s", PATIENCE.as_secs())),
    }
}

async fn quorum(admin: &Admin) -> Value {
    let described = timeout(PATIENCE, admin.describe_quorum()).await;
    match described {
        Ok(Ok(quorum)) if quorum.leader.0 >= 0 => quorum_json(&quorum),
        // The user may not see it.
        Ok(Err(error)) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            json!({ "error": error.to_string(), "isMissing": false })
        }
        Ok(Err(Error::UnsupportedApi { .. })) => {
            json!({ "error": "the brokers do not describe it", "isMissing": false })
        }
        _ => json!({ "error": "no controller is active", "isMissing": true }),
    }
}

/// The log directories of each broker. One that does not respond costs only its own.
async fn directories(
    admin: &Admin,
    brokers: &[BrokerId],
) -> BTreeMap<BrokerId, Result<Vec<LogDir>, String>> {
    let mut jobs = JoinSet::new();
    for broker in brokers.iter().copied() {
        let admin = admin.clone();
        jobs.spawn_local(async move {
            let described = in_time(admin.describe_log_dirs(&[broker])).await;
            (broker, described.map(|mut all| all.remove(&broker).unwrap_or_default()))
        });
    }
    jobs.join_all().await.into_iter().collect()
}

fn leader(partition: &kalda_client::admin::PartitionDescription) -> Option<i32> {
    partition.leader
}

fn directory(directory: &LogDir) -> Value {
    json!({
        "path": directory.path,
        "error": directory.error.as_ref().map(ToString::to_string),
        "replicas": directory.replicas.len(),
        "size": directory.replicas.iter().map(|replica| replica.size).sum::<i64>(),
        "totalBytes": directory.total_bytes,
        "usableBytes": directory.usable_bytes,
    })
}

fn quorum_json(quorum: &QuorumDescription) -> Value {
    let leader = quorum.leader_replica();
    let end = leader.map_or(0, |leader| leader.log_end_offset);
    let now = leader.and_then(|leader| leader.last_caught_up_ms);
    let replica = |replica: &QuorumReplica| {
        json!({
            "id": replica.id.0,
            "isActive": replica.id == quorum.leader,
            "lag": (end - replica.log_end_offset).max(0),
            "behindMs": now.zip(replica.last_caught_up_ms).map(|(now, at)| (now - at).max(0)),
        })
    };
    json!({
        "leader": quorum.leader.0,
        "epoch": quorum.leader_epoch,
        "highWatermark": quorum.high_watermark,
        "voters": quorum.voters.iter().map(replica).collect::<Vec<_>>(),
        "observers": quorum.observers.iter().map(replica).collect::<Vec<_>>(),
    })
}

fn partitions(topics: &[TopicDescription]) -> Value {
    let all = || {
        topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| {
                (TopicPartition::new(topic.name.as_str(), partition.index), partition)
            })
        })
    };
    let leaderless = all().filter(|(_, partition)| partition.leader.is_none());
    let behind = all().filter(|(_, partition)| partition.isr.len() < partition.replicas.len());
    let named = |names: Vec<TopicPartition>| {
        let some: Vec<String> = names.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        json!({ "count": names.len(), "some": some })
    };
    json!({
        "topics": topics.len(),
        "total": all().count(),
        "leaderless": named(leaderless.map(|(name, _)| name).collect()),
        "underReplicated": named(behind.map(|(name, _)| name).collect()),
    })
}

/// `GET /api/moves`: the partitions that are being reassigned, and how much is copied.
pub(super) async fn moves(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin();
    let moving = admin.reassignments().await?;
    let mut brokers: Vec<BrokerId> =
        moving.values().flat_map(|it| &it.replicas).copied().map(BrokerId).collect();
    brokers.sort();
    brokers.dedup();
    // A broker that is down must not hide the moves.
    let mut sizes: BTreeMap<(TopicPartition, i32), i64> = BTreeMap::new();
    for broker in brokers {
        let directories = admin.describe_log_dirs(&[broker]).await.unwrap_or_default();
        let replicas = directories.values().flatten().flat_map(|directory| &directory.replicas);
        for replica in replicas.filter(|it| moving.contains_key(&it.partition)) {
            sizes.insert((replica.partition.clone(), broker.0), replica.size);
        }
    }
    let rows = moving.iter().map(|(partition, moving)| {
        let size = |broker: &i32| sizes.get(&(partition.clone(), *broker)).copied().unwrap_or(0);
        let whole = moving.replicas.iter().filter(|id| !moving.adding.contains(id)).map(size).max();
        json!({
            "topic": partition.topic.to_string(),
            "partition": partition.partition,
            "adding": moving.adding,
            "removing": moving.removing,
            "replicas": moving.replicas,
            "copied": moving.adding.iter().map(size).sum::<i64>(),
            "total": whole.unwrap_or(0) * moving.adding.len() as i64,
        })
    });
    Ok(json!({ "moves": rows.collect::<Vec<_>>() }))
}

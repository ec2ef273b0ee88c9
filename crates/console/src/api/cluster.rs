//! The cluster: brokers, disks, quorum, partitions that are not well, and partition moves.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::{LogDir, QuorumDescription, QuorumReplica};
use kalda_client::{Admin, Error};
use kalda_extensions::builds;
use kalda_inspect::calls::from_each;
use kalda_inspect::health::{
    BrokerState, HealthReport, all_endpoints, brokers, examine, is_forbidden,
};
use kalda_inspect::partitions::{self, Troubles};
use kalda_model::{BrokerId, TopicPartition, Tree as _};
use serde_json::{Value, json};

use super::{Call, Failure};

/// How long a page waits for a node before it shows the rest.
pub(super) const PATIENCE: Duration = Duration::from_secs(4);
/// The maximum number of partitions in each list of problems.
const NAMED_MAX: usize = 100;

/// `GET /api/cluster`
pub(super) async fn describe(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin().with_timeout(PATIENCE);
    let topics = admin.describe_all_topics().await?;
    let endpoints = all_endpoints(&admin).await?;
    let directories = from_each(&endpoints.nodes, |id| {
        let admin = admin.clone();
        async move {
            admin.describe_log_dirs(&[id]).await.map(|mut all| all.remove(&id).unwrap_or_default())
        }
    });
    let (states, quorum, directories, versions, moves) = tokio::join!(
        brokers::probe(&admin, &endpoints.nodes),
        quorum(&admin),
        directories,
        kalda_inspect::builds::fetch(&admin, &endpoints.nodes),
        partitions::moves(&admin, &topics),
    );
    let versions = BTreeMap::of(versions.iter().map(|(id, it)| (id, builds::name(it.as_ref()))));
    let brokers = endpoints.nodes.iter().map(|it| {
        // A user without the right to describe the cluster sees the rest.
        let directories = directories.get(&it.node.id).map(|described| match described {
            Ok(all) => all.iter().map(directory).collect(),
            Err(error) => json!({ "error": error.to_string() }),
        });
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        json!({
            "id": it.node.id.0,
            "address": it.node.address.to_string(),
            "rack": it.node.rack,
            "state": states[&it.node.id].name(),
            "leads": partitions.filter(|partition| partition.leader == Some(it.node.id.0)).count(),
            "directories": directories,
        })
    });
    let silent = states.iter().filter(|(_, state)| **state == BrokerState::Unreachable);
    let troubles =
        Troubles::of(&topics, &moves, &BTreeMap::new(), &Vec::from_iter(silent.map(|(id, _)| *id)));
    Ok(json!({
        "id": endpoints.cluster_id,
        "brokers": brokers.collect::<Vec<_>>(),
        "quorum": quorum,
        "versions": versions,
        "partitions": {
            "topics": topics.len(),
            "total": troubles.total,
            "leaderless": named(&troubles.leaderless),
            "unknown": named(&troubles.unknown),
            "underReplicated": named(&troubles.under_replicated),
        },
    }))
}

/// `GET /api/health`: the verdict of `kalda cluster health`.
pub(super) async fn health(call: &Call<'_>) -> Value {
    let report = match examine(&call.admin().with_timeout(PATIENCE), &[]).await {
        Ok(state) => HealthReport::of(&state),
        Err(error) => HealthReport::of_failure(&error),
    };
    let reasons = Vec::from_iter(report.reasons.iter().map(|(_, why)| why));
    json!({ "health": report.health.name(), "reasons": reasons })
}

async fn quorum(admin: &Admin) -> Value {
    match admin.with_own_connections().describe_quorum().await {
        Ok(quorum) if quorum.leader.0 >= 0 => quorum_json(&quorum),
        Err(error) if is_forbidden(&error) => json!({ "error": error.to_string() }),
        Err(Error::UnsupportedApi { .. }) => {
            json!({ "error": "The brokers do not describe the quorum." })
        }
        _ => {
            json!({ "error": "No controller is active: nothing can be changed, and failed brokers are not replaced." })
        }
    }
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

fn named(partitions: &[TopicPartition]) -> Value {
    let some = Vec::from_iter(partitions.iter().take(NAMED_MAX).map(ToString::to_string));
    json!({ "count": partitions.len(), "some": some })
}

/// `GET /api/moves`: the partitions that are being reassigned, and how much is copied.
pub(super) async fn moves(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin().with_timeout(PATIENCE);
    let moving = admin.with_own_connections().reassignments().await?;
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

//! Whether all nodes belong to one cluster, and to one history of it.
//!
//! A client uses the first bootstrap address that responds, and never notices what is behind the others.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::Admin;
use kalda_client::admin::{BrokerEndpoint, QuorumReplica};
use kalda_extensions::state::life::Life;
use kalda_model::Tree as _;
use tokio::time::timeout;

use super::{BrokerState, ClusterState};
use crate::calls::from_each;
use crate::calls::{self, questions};

/// What to do about a disagreement.
pub const FIX: &str = "Check the addresses. If they are right, look for nodes that have started without their volumes: docs/recovery.md#nodes-have-different-histories";

/// The timeout for each bootstrap address. The check skips an address that does not respond.
const PATIENCE: Duration = Duration::from_secs(2);
/// Kubernetes restarts a container after five minutes at most.
const REFUSED_MS: i64 = 360_000;

/// What a broker says about the history of its cluster.
struct Witness {
    address: String,
    life: Life,
}

/// One sentence for each disagreement.
pub(super) async fn disagreements(
    admin: &Admin,
    seeds: &[(String, Admin)],
    state: &ClusterState,
) -> Vec<String> {
    let mut found = refusing_nodes(state);
    let (up, down): (Vec<_>, Vec<_>) =
        state.brokers.iter().cloned().partition(|it| state.state_of(it) == BrokerState::Up);
    let mut asked = BTreeSet::of(down.iter().map(|it| it.node.address.to_string()));
    let mut witnesses = if seeds.is_empty() { ask(admin, &up).await } else { Vec::new() };
    // With several addresses, each request of `admin` may reach another cluster.
    for (address, admin) in seeds {
        if witnesses.iter().any(|it| it.address == *address) {
            continue;
        }
        // The client learns the addresses of brokers only from the first request.
        let describe = async { admin.nodes().await.and(admin.endpoints(false).await) };
        let Ok(Ok(mut seen)) = timeout(PATIENCE, describe).await else { continue };
        if seen.cluster_id != state.cluster_id {
            let (theirs, ours) = (&seen.cluster_id, &state.cluster_id);
            found.push(format!("{address} belongs to cluster {theirs}, and other nodes to {ours}"));
            continue;
        }
        seen.nodes.retain(|it| asked.insert(it.node.address.to_string()));
        witnesses.extend(ask(admin, &seen.nodes).await);
    }
    found.extend(witnesses.iter().find_map(|one| {
        let other = witnesses.iter().find(|other| one.life.contradicts(&other.life))?;
        let (one, other) = (&one.address, &other.address);
        Some(format!("{one} and {other} have different histories of cluster {}", state.cluster_id))
    }));
    found
}

async fn ask(admin: &Admin, brokers: &[BrokerEndpoint]) -> Vec<Witness> {
    let lives = from_each(brokers, |id| {
        let admin = admin.clone();
        async move { timeout(PATIENCE, calls::ask(&admin, id, &questions::life())).await.ok()?.ok()?? }
    });
    let witnesses = lives.await.into_iter().filter_map(|(id, life)| {
        let address = brokers.iter().find(|it| it.node.id == id)?.node.address.to_string();
        Some(Witness { address, life: life? })
    });
    witnesses.collect()
}

/// Nodes that are not registered, and whose last fetch of the metadata did not match the leader's log.
fn refusing_nodes(state: &ClusterState) -> Vec<String> {
    let Ok(quorum) = &state.quorum else { return Vec::new() };
    let now = quorum.leader_replica().and_then(|leader| leader.last_caught_up_ms);
    let is_refusing = |it: &&QuorumReplica| {
        let mut all = quorum.voters.iter().chain(&quorum.observers);
        it.log_end_offset < 0
            && it.directory.is_zero()
            && now.zip(it.last_fetch_ms).is_some_and(|(now, at)| now - at < REFUSED_MS)
            && !all.any(|later| later.id == it.id && later.last_fetch_ms > it.last_fetch_ms)
            && state.brokers.iter().all(|broker| broker.node.id != it.id)
    };
    let refusing = quorum.observers.iter().filter(is_refusing);
    refusing
        .map(|it| format!("node {} has another history of this cluster; see its log", it.id))
        .collect()
}

//! Whether the quorum would survive the stop of a node, for `cluster health` and `doctor`.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::admin::{BrokerEndpoint, QuorumDescription, QuorumReplica};
use kalda_client::{Admin, Result};
use kalda_model::{BrokerId, CollectTree as _};

use crate::calls::{questions, replies};
use crate::polling::Polling;

/// The time without a fetch after which a node does not count as running.
pub(super) const LAG_MS_MAX: i64 = 5000;
/// How long a voter may take for its next fetch. An idle one sends two each second, and with Kalda's controller also one
/// after each DescribeQuorum.
const FETCH_WAIT: Duration = Duration::from_secs(2);

/// The observers that run and have the controller role. Apache Kafka does not say which these are.
pub(super) async fn outsiders(
    admin: &Admin,
    brokers: &[BrokerEndpoint],
    quorum: &QuorumDescription,
) -> Vec<BrokerId> {
    let observers: BTreeSet<_> = running_observers(quorum).map(|it| it.id).collect_tree();
    let asked = if observers.is_empty() { &[] } else { brokers };
    let lists = replies(admin, asked, &questions::controllers()).await;
    let is_controller = |id: &BrokerId| match lists.get(id) {
        Some(own) => own.contains(&id.0),
        None => lists.values().any(|it| it.contains(&id.0)),
    };
    observers.into_iter().filter(is_controller).collect()
}

fn running_observers(quorum: &QuorumDescription) -> impl Iterator<Item = &QuorumReplica> {
    let since = clock_ms(quorum).map(|now| now - LAG_MS_MAX);
    // The earlier disk of a voter stays in the list for a while.
    let is_replaced = |old: &QuorumReplica| {
        quorum.voters.iter().any(|it| it.id == old.id && it.last_fetch_ms > old.last_fetch_ms)
    };
    quorum.observers.iter().filter(move |it| it.last_fetch_ms >= since && !is_replaced(it))
}

/// The voters that send no fetch from now on. One that has just ended does not lag yet.
pub(super) async fn silent(admin: &Admin) -> Result<Vec<BrokerId>> {
    let (mut since, mut silent, mut polling) = (None, Vec::new(), Polling::start());
    let whole = polling;
    loop {
        let mut is_last = polling.waited() >= FETCH_WAIT;
        let quorum = admin.describe_quorum().await?;
        let Some(now) = clock_ms(&quorum) else { break };
        // Each leader has a clock of its own.
        if since.is_none_or(|(leader, _)| leader != quorum.leader) {
            (since, polling, is_last) = (Some((quorum.leader, now)), Polling::start(), false);
        }
        let is_silent = |it: &&QuorumReplica| {
            it.id != quorum.leader && it.last_fetch_ms <= since.map(|it| it.1)
        };
        silent = quorum.voters.iter().filter(is_silent).map(|it| it.id).collect();
        // A quorum that keeps electing leaders is not healthy either.
        if silent.is_empty() || is_last || whole.waited() >= 5 * FETCH_WAIT {
            break;
        }
        polling.pause().await;
    }
    Ok(silent)
}

/// The time at the active controller.
fn clock_ms(quorum: &QuorumDescription) -> Option<i64> {
    quorum.leader_replica()?.last_caught_up_ms
}

//! Looks up the names of the other nodes before a failover needs them, and again when a node has restarted.
//!
//! A restarted pod has a new address. A probe of the old one would find a live node dead, so a probe needs an
//! address that was looked up after the node's latest registration.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_metadata::Image;
use kalda_model::{BrokerEpoch, BrokerId, CollectTree as _, Uuid};
use kalda_net::Names;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::Cluster;

const TICK: Duration = Duration::from_secs(1);
/// Name servers learn a new address late. So lookups are repeated, with pauses that double up to this.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long a probe waits for a current address. Without one, the usual timeouts decide.
const PROBE_PATIENCE: Duration = Duration::from_millis(500);

/// The hosts of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Lookups(Mutex<BTreeMap<(BrokerId, String), Seen>>);

/// The registrations of a node. They change with each restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Incarnation {
    broker: Option<BrokerEpoch>,
    controller: Option<Uuid>,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    incarnation: Incarnation,
    since: Instant,
    next_lookup: Instant,
}

/// Runs until the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let Some(names) = cluster.node.net.names() else { return };
    let lookups = &cluster.peers.lookups;
    loop {
        let image = cluster.node.image();
        let hosts = hosts(&cluster, &image);
        lookups.0.lock().retain(|(node, host), _| hosts.contains(&(*node, host.as_str())));
        for (node, host) in hosts {
            lookups.refresh(names, node, host, Incarnation::of(&image, node));
        }
        drop(image);
        tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            () = sleep(TICK) => {}
        }
    }
}

/// Whether a connection to `host` would go to the address of the node's latest process.
pub(super) async fn has_current_address(cluster: &Cluster, node: BrokerId, host: &str) -> bool {
    let Some(names) = cluster.node.net.names() else { return true };
    let incarnation = Incarnation::of(&cluster.node.image(), node);
    cluster.peers.lookups.confirm(names, node, host, incarnation).await
}

/// The hosts that this node may have to connect to.
fn hosts<'a>(cluster: &'a Cluster, image: &'a Image) -> BTreeSet<(BrokerId, &'a str)> {
    let voters = cluster.node.config.quorum.voters.iter().map(|(id, it)| (*id, &*it.host));
    let controllers = image.controllers.values();
    let controllers = controllers.flat_map(|it| it.endpoints.iter().map(|at| (it.id, &*at.host)));
    let brokers = image.brokers.values();
    let brokers = brokers.filter_map(|it| Some((it.id, &*cluster.inter_broker_endpoint(it)?.host)));
    voters.chain(controllers).chain(brokers).filter(|(id, _)| *id != cluster.node.id).collect_tree()
}

impl Incarnation {
    fn of(image: &Image, node: BrokerId) -> Self {
        Self {
            broker: image.brokers.get(&node).map(|it| it.epoch),
            controller: image.controllers.get(&node).map(|it| it.incarnation_id),
        }
    }
}

impl Lookups {
    /// Starts a lookup if one is due. Returns since when the incarnation is known.
    fn refresh(
        &self,
        names: &Names,
        node: BrokerId,
        host: &str,
        incarnation: Incarnation,
    ) -> Instant {
        let now = Instant::now();
        let new = Seen { incarnation, since: now, next_lookup: now };
        let mut all = self.0.lock();
        let seen = all.entry((node, host.to_owned())).or_insert(new);
        if seen.incarnation != incarnation {
            *seen = new;
        }
        if now >= seen.next_lookup {
            seen.next_lookup = now + (now - seen.since).min(PAUSE_MAX);
            drop(names.look_up(host));
        }
        seen.since
    }

    async fn confirm(
        &self,
        names: &Names,
        node: BrokerId,
        host: &str,
        incarnation: Incarnation,
    ) -> bool {
        let since = self.refresh(names, node, host, incarnation);
        let resolved = async {
            // The first lookup may have begun before the registration.
            while !names.is_resolved_since(host, since) {
                names.look_up(host).await.ok()?;
            }
            Some(())
        };
        timeout(PROBE_PATIENCE, resolved).await == Ok(Some(()))
    }
}

#[cfg(test)]
mod tests {
    use kalda_net::{OnResolved, Resolver};

    use super::*;

    const DELAY: Duration = Duration::from_millis(2_500);

    #[derive(Debug)]
    struct Slow;

    impl Resolver for Slow {
        fn start(&self, _: &str, on_resolved: OnResolved) -> std::io::Result<()> {
            tokio::spawn(async {
                sleep(DELAY).await;
                on_resolved(Ok(vec![([192, 0, 2, 1], 0).into()]));
            });
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_from_before_a_restart_is_not_probed() {
        let (names, lookups) = (Names::new(Slow), Lookups::default());
        let may_probe = |host, epoch| {
            let incarnation = Incarnation { broker: Some(BrokerEpoch(epoch)), controller: None };
            lookups.confirm(&names, BrokerId(2), host, incarnation)
        };
        for (epoch, expected) in [(1, false), (1, true), (2, false), (2, true)] {
            assert_eq!(may_probe("node", epoch).await, expected, "{epoch}");
            assert!(may_probe("192.0.2.1", epoch).await);
            sleep(DELAY * 2).await;
        }
    }
}

//! How the active controller finds and fences dead brokers.

use std::sync::Arc;

use kalda_client::HostPort;
use kalda_metadata::Image;
use kalda_model::{BrokerEpoch, BrokerId, MonotonicMs};
use kalda_net::task::spawn_local;

use super::driver::QuorumLoop;
use super::handle::Event;
use crate::cluster::Cluster;
use crate::cluster::peer::{self, Gone, PeerListener};

/// How long the detection of a dead node is valid.
const DEAD_MS_MAX: i64 = 3_000;

/// A broker that a probe has found dead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lost {
    id: BrokerId,
    epoch: BrokerEpoch,
    why: Gone,
    /// When the probe began.
    since_ms: MonotonicMs,
}

/// Checks whether a broker is alive, and notifies the loop if it is not. If a live broker is fenced
/// by mistake, its next heartbeat unfences it.
pub(super) fn probe(cluster: &Arc<Cluster>, image: &Image, id: BrokerId) {
    let known = image.brokers.get(&id).filter(|known| !known.fenced && id != cluster.node.id);
    let Some(known) = known else { return };
    let Some(endpoint) = cluster.inter_broker_endpoint(known) else { return };
    let address = HostPort { host: endpoint.host.clone(), port: endpoint.port };
    let (cluster, epoch) = (Arc::clone(cluster), known.epoch);
    let since_ms = cluster.node.clock.monotonic_ms();
    spawn_local(async move {
        if let Some(why) = peer::look_at(&cluster, id, &address, PeerListener::Brokers).await {
            cluster.quorum.send(Event::BrokerLost(Lost { id, epoch, why, since_ms }));
        }
    });
}

impl QuorumLoop {
    /// Fences the broker on the node of the previous leader, if this node was elected because that
    /// node is dead. The election shows that the network of this node works.
    pub(super) fn fence_former_leader(&mut self) {
        let Some((id, at)) = self.last_dead.take() else { return };
        let known = self.active.as_ref().and_then(|active| active.image().brokers.get(&id));
        if known.is_some_and(|broker| !broker.fenced) && self.now_ms() - at < DEAD_MS_MAX {
            self.on_silent(id, &"it has failed as the active controller");
        }
    }

    pub(super) fn on_broker_lost(&mut self, Lost { id, epoch, why, since_ms }: Lost) {
        let Some(active) = &self.active else { return };
        let (image, sessions) = (active.image(), &active.sessions);
        let is_down = match why {
            Gone::Refuses => true,
            _ if sessions.is_heard_since(id, since_ms) => false,
            Gone::Silent => true,
            Gone::Unreachable => {
                sessions.is_cut_off(image, id, self.cluster.node.id, self.now_ms())
            }
        };
        if is_down && image.brokers.get(&id).is_some_and(|it| it.epoch == epoch && !it.fenced) {
            match why {
                Gone::Refuses => self.fence(id, &why),
                Gone::Silent | Gone::Unreachable => self.on_silent(id, &why),
            }
        }
    }

    /// Logs the brokers that are about to be fenced because their sessions expired.
    pub(super) fn log_silent_brokers(&self) {
        let Some(active) = &self.active else { return };
        let timeout_ms = self.cluster.node.config.settings.controller.session_timeout_ms;
        for id in active.sessions.silent(self.now_ms()) {
            if active.image().brokers.get(&id).is_some_and(|broker| !broker.fenced) {
                tracing::warn!(
                    "broker {id} is fenced: it sent no heartbeat for {timeout_ms} ms (broker.session.timeout.ms). Its partitions get new leaders"
                );
            }
        }
    }

    /// Handles a broker that may only have paused.
    fn on_silent(&mut self, id: BrokerId, why: &dyn std::fmt::Display) {
        let Some(active) = &self.active else { return };
        if !self.cluster.node.controller_on(active.image()).leads_under_lease(id) {
            return self.fence(id, why);
        }
        if self.decide_alone(|controller, sessions, _| controller.suspend_broker(sessions, id)) > 0
        {
            tracing::warn!(
                "broker {id} leaves the ISRs: {why}. It keeps leading topics with acks=1 producers until its session expires"
            );
        }
    }

    fn fence(&mut self, id: BrokerId, why: &dyn std::fmt::Display) {
        tracing::warn!("broker {id} is fenced: {why}. Its partitions get new leaders");
        self.decide_alone(|controller, sessions, _| controller.fence_broker(sessions, id));
        self.elect_unclean_next();
    }
}

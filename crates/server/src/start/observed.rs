//! The state of a node at one moment, for simulations that check invariants between nodes.
//! Observing changes nothing.

use std::sync::{Arc, Weak};

use kalda_metadata::Image;
use kalda_metrics::{Format, Page};
use kalda_model::LeaderEpoch;
use kalda_partitions::hosted::ObservedPartition;

use crate::cluster::peer::Active;
use crate::requests::broker::Broker;
use crate::requests::metrics::memory;

/// Observes a node while it exists.
#[derive(Clone, Debug)]
pub struct Observer {
    broker: Weak<Broker>,
}

impl Observer {
    pub(super) fn of(broker: &Arc<Broker>) -> Self {
        Self { broker: Arc::downgrade(broker) }
    }

    /// The committed metadata that the node has applied; `None` after the node has ended.
    #[must_use]
    pub fn image(&self) -> Option<Arc<Image>> {
        Some(self.broker.upgrade()?.node.image())
    }

    /// The epoch of the node's controller, if it is the active one.
    #[must_use]
    pub fn active_controller(&self) -> Option<LeaderEpoch> {
        match self.broker.upgrade()?.cluster.active_controller.get() {
            Active::Here(epoch) => Some(epoch),
            Active::Unknown | Active::At(..) => None,
        }
    }

    /// The lines of `/metrics` about the memory that the node accounts for.
    #[must_use]
    pub fn memory_metrics(&self) -> Option<String> {
        let mut page = Page::new(Format::Prometheus, usize::MAX);
        memory::write(&*self.broker.upgrade()?, &mut page);
        Some(page.finish())
    }

    /// The partitions that the node hosts and serves, sorted by topic and index.
    #[must_use]
    pub fn partitions(&self) -> Vec<ObservedPartition> {
        let Some(broker) = self.broker.upgrade() else { return Vec::new() };
        let hosted = broker.replicas.partitions.all();
        let mut seen: Vec<_> = hosted.iter().filter_map(|partition| partition.observe()).collect();
        seen.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
        seen
    }
}

//! The coordinators of groups, transactions and share partitions, and their common runtime.

pub(crate) mod groups;
pub(crate) mod memory;
pub(crate) mod producer_ids;
pub(crate) mod runtime;
pub(crate) mod shares;
pub(crate) mod transactions;

use std::sync::Arc;

use kalda_metrics::Counter;

use crate::cluster::Cluster;
use crate::node::Node;
use crate::replicas::Replicas;
use groups::GroupCoordinator;
use memory::StateMemory;
use producer_ids::ProducerIds;
use shares::{ShareCoordinator, Shares};
use transactions::TransactionCoordinator;

/// The coordinators of groups, transactions and share partitions.
#[derive(Debug)]
pub(crate) struct Coordinators {
    pub(crate) node: Arc<Node>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) groups: GroupCoordinator,
    pub(crate) transactions: TransactionCoordinator,
    pub(crate) shares: ShareCoordinator,
    /// The budget of these three.
    pub(crate) memory: StateMemory,
    /// The members of share groups that fetch from this broker.
    pub(crate) share_groups: Shares,
    pub(crate) producer_ids: ProducerIds,
    /// Transactions that this broker ended.
    pub(crate) ended: Ended,
}

/// Transactions that ended, by outcome.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    pub(crate) committed: Counter,
    pub(crate) aborted: Counter,
}

impl Coordinators {
    pub(crate) fn new(replicas: &Arc<Replicas>) -> Arc<Self> {
        let node = &replicas.node;
        Arc::new(Self {
            groups: GroupCoordinator::default(),
            transactions: TransactionCoordinator::default(),
            shares: ShareCoordinator::default(),
            share_groups: Shares::new(&node.config.settings, &*node.rng),
            memory: StateMemory::new(node.config.settings.memory),
            producer_ids: ProducerIds::default(),
            ended: Ended::default(),
            node: Arc::clone(node),
            cluster: Arc::clone(&replicas.cluster),
            replicas: Arc::clone(replicas),
        })
    }
}

//! This node's place in the cluster: the metadata quorum, the connections to other nodes, and who may
//! do what.

pub(crate) mod balancing;
pub(crate) mod broker_lifecycle;
pub(crate) mod client_quotas;
pub(crate) mod controller_registration;
pub(crate) mod cordoned;
mod directory_history;
pub(crate) mod disk_watch;
pub(crate) mod history;
mod leases;
mod listeners;
pub(crate) mod notes;
pub(crate) mod peer;
pub(crate) mod publication;
pub(crate) mod quorum;
mod releases;
pub(crate) mod security;

use std::sync::Arc;

use kalda_client::HostPort;
use kalda_metadata::{BrokerRegistration, Endpoint};
use kalda_metrics::{Counter, Durations};
use kalda_partitions::leases::Leases;

use crate::config::AdvertisedHost;
use crate::node::Node;
use balancing::Balancing;
use broker_lifecycle::Lifecycle;
use client_quotas::ClientQuotas;
use disk_watch::DiskWatch;
use history::History;
pub(crate) use listeners::BoundListener;
use listeners::Listeners;
use peer::{ActiveController, ControllerChannel, Peers};
use quorum::wire::Traffic;
use quorum::{ControllerHandle, QuorumHandle};
use security::{AccessControl, PeerSecurity, Tokens};

/// This node's place in the cluster, and its connections to the other nodes.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) node: Arc<Node>,
    pub(crate) listeners: Listeners,
    /// What each client may do.
    pub(crate) access_control: Arc<AccessControl>,
    /// The delegation tokens that clients log in with.
    pub(crate) tokens: Arc<Tokens>,
    /// How fast each client may do it.
    pub(crate) quotas: ClientQuotas,
    /// The node's role in the metadata quorum.
    pub(crate) quorum: QuorumHandle,
    /// The controller, if it is active on this node.
    pub(crate) controller: ControllerHandle,
    /// The location of the active controller.
    pub(crate) active_controller: ActiveController,
    /// How far the metadata is committed.
    pub(crate) committed_end: quorum::CommittedEnd,
    /// The connection to the active controller.
    pub(crate) controller_channel: ControllerChannel,
    /// How this node identifies itself to other nodes.
    pub(crate) peer_security: PeerSecurity,
    /// The connections to other brokers.
    pub(crate) peers: Peers,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) disk_watch: DiskWatch,
    pub(crate) leases: Arc<Leases>,
    pub(crate) history: History,
    pub(crate) balancing: Balancing,
    /// Leaders that this node elected as the active controller although they may lack records.
    pub(crate) unclean_elections: Counter,
    /// How long the decisions of this node as the active controller took to be committed.
    pub(crate) commits: Durations,
    /// The requests of this node to other controllers.
    pub(crate) quorum_traffic: Traffic,
}

/// The parts of a new [`Cluster`].
pub(crate) struct ClusterParts {
    pub(crate) node: Arc<Node>,
    pub(crate) listeners: Vec<BoundListener>,
    pub(crate) disk_watch: DiskWatch,
    pub(crate) access_control: AccessControl,
    pub(crate) peer_security: PeerSecurity,
    pub(crate) quorum: QuorumHandle,
    pub(crate) controller: ControllerHandle,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) history: History,
}

impl Cluster {
    pub(crate) fn new(parts: ClusterParts) -> Arc<Self> {
        let config = &parts.node.config;
        Arc::new(Self {
            listeners: Listeners::new(parts.listeners),
            access_control: Arc::new(parts.access_control.reporting_to(&parts.node)),
            tokens: Arc::new(Tokens::new(config)),
            quotas: ClientQuotas::new(&config.settings.quotas),
            quorum: parts.quorum,
            controller: parts.controller,
            active_controller: ActiveController::default(),
            committed_end: quorum::CommittedEnd::default(),
            controller_channel: ControllerChannel::default(),
            peer_security: parts.peer_security,
            peers: Peers::default(),
            lifecycle: parts.lifecycle,
            disk_watch: parts.disk_watch,
            leases: Leases::new(
                Arc::clone(&parts.node.clock),
                config.settings.broker_wide.lag_time_max_ms,
            ),
            history: parts.history,
            balancing: Balancing::default(),
            unclean_elections: Counter::default(),
            commits: Durations::default(),
            quorum_traffic: Traffic::default(),
            node: parts.node,
        })
    }

    /// The address at which clients and other nodes reach a listener of this node.
    pub(crate) fn advertised(&self, bound: &BoundListener) -> HostPort {
        let (host, port) = match &bound.listener.advertised {
            AdvertisedHost::Fixed { host, port } => (host.clone(), *port),
            // Clients get the address that they connected to. Other nodes need a host name.
            AdvertisedHost::AsDialled { port } if self.node.config.is_alone() => {
                ("localhost".to_owned(), *port)
            }
            AdvertisedHost::AsDialled { port } => (machine_name(), *port),
        };
        HostPort { host, port: if port == 0 { bound.address.port() } else { port } }
    }

    /// The names and addresses of this node's controller listeners.
    pub(crate) fn controller_endpoints(&self) -> Vec<(String, HostPort)> {
        let ours = self.listeners.iter().filter(|bound| bound.listener.is_controllers);
        ours.map(|bound| (bound.listener.name.clone(), self.advertised(bound))).collect()
    }

    /// The address of this node's controller, if it has such a listener.
    pub(crate) fn controller_address(&self) -> Option<HostPort> {
        self.controller_endpoints().into_iter().next().map(|(_, address)| address)
    }

    /// The address of `broker` for other brokers.
    pub(crate) fn inter_broker_endpoint<'a>(
        &self,
        broker: &'a BrokerRegistration,
    ) -> Option<&'a Endpoint> {
        broker.endpoint(&self.node.config.inter_broker_listener)
    }
}

/// The host name of this machine.
fn machine_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

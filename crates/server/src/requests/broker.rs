//! The state that all connections and tasks of a broker share.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kalda_console::Watch;
use kalda_metadata::{BrokerRegistration, ConfigResource, Image};
use kalda_model::Offset;
use kalda_net::memory::{Budget, Grant};
use tokio::sync::Semaphore;

use crate::cluster::Cluster;
use crate::config::connections::{event_loops, known_hosts};
use crate::config::{AdvertisedHost, dynamic_listeners};
use crate::coordinators::Coordinators;
use crate::node::Node;
use crate::node::watched::Watched;
use crate::replicas::Replicas;
use crate::requests::backup::Scheduled;
use crate::requests::client_telemetry::ClientTelemetry;
use crate::requests::connection::Peer;
use crate::requests::console;
use crate::requests::handlers::fetch::FetchSessions;
use crate::requests::inner::InnerPort;
use crate::requests::metrics::{ConnectionMetrics, RequestMetrics, Traces};
use crate::requests::registry::SchemaRegistry;
use crate::requests::schema_checks::SchemaChecks;
use crate::requests::usage::TopicUsage;
use crate::requests::views::Views;

/// The maximum number of fetches that search for consoles at the same time.
const SEARCHES_MAX: usize = 2;

/// Limits for every request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// `socket.request.max.bytes`.
    pub(crate) frame_len_max: usize,
    /// `fetch.max.bytes`.
    pub(crate) fetch_max_bytes: usize,
}

/// A whole broker. Each part knows only those before it, and a function takes the first that has
/// all it needs.
#[derive(Debug)]
pub(crate) struct Broker {
    pub(crate) node: Arc<Node>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) coordinators: Arc<Coordinators>,
    pub(crate) clients: Clients,
    pub(crate) inner_port: InnerPort,
    /// The history and the alerts of this node.
    pub(crate) watch: Arc<Watch>,
    pub(crate) backups: Scheduled,
    pub(crate) tables: super::tables::Tables,
    pub(crate) erasures: super::jobs::Followed,
    pub(crate) mirror: parking_lot::Mutex<kalda_moves::mirror::MirrorReport>,
    /// How often a command has asked for the mirror's next round.
    pub(crate) mirror_retries: std::sync::atomic::AtomicU64,
    pub(crate) registry: SchemaRegistry,
    warned_of_localhost: AtomicBool,
}

/// What the requests of all clients share.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) limits: Limits,
    /// See [`known_hosts`].
    pub(crate) known_hosts: HashMap<String, Vec<IpAddr>>,
    pub(crate) memory: Budgets,
    /// Changes when the metadata loses a SCRAM password.
    pub(crate) removed_passwords: Watched<()>,
    /// Counts the changes of the metadata in which a SCRAM password stops being valid.
    pub(crate) password_changes: Arc<AtomicU64>,
    pub(crate) fetch_sessions: FetchSessions,
    pub(crate) schema_checks: SchemaChecks,
    /// The places for searches of consoles.
    pub(crate) searches: Semaphore,
    pub(crate) views: Views,
    pub(crate) metrics: Arc<RequestMetrics>,
    pub(crate) connections: ConnectionMetrics,
    pub(crate) usage: TopicUsage,
    /// The metrics of the clients themselves.
    pub(crate) telemetry: ClientTelemetry,
    /// Whether consumers are sent to replicas in their own rack (`replica.selector.class`).
    pub(crate) is_rack_aware: bool,
}

/// The shares of the node's memory for what grows with the input of clients.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// Large requests, from their first bytes to their response.
    pub(crate) requests: Arc<Budget>,
    /// Large responses until they are sent, and the conversions, filters and searches that make them.
    pub(crate) responses: Arc<Budget>,
    /// The batches and pages of the console and the HTTP API. Their stalled clients must not hold up Kafka's.
    pub(crate) readers: Arc<Budget>,
}

impl Clients {
    /// Waits for the memory to read the records of one response, and to build others from them.
    pub(crate) async fn take_work_memory(&self, node: &Node) -> Grant {
        self.memory.responses.take(node.config.settings.memory.batch_bytes_max()).await
    }
}

impl Broker {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Arc<Self> {
        let node = Arc::clone(&cluster.node);
        let config = &node.config;
        let (settings, memory) = (&config.settings.clients, config.settings.memory);
        let traces = config.settings.metrics.traces.clone();
        let traces = Traces::new(traces, Arc::clone(&node.clock), Arc::clone(&node.rng));
        let clock = Arc::clone(&node.clock);
        let sessions = FetchSessions::new(settings.fetch_sessions_max, Arc::clone(&node.rng))
            .with_bytes_max(memory.for_fetch_sessions());
        let clients = Clients {
            limits: Limits {
                frame_len_max: settings.request_bytes_max,
                fetch_max_bytes: settings.fetch_bytes_max.min(memory.batch_bytes_max()),
            },
            known_hosts: known_hosts(config),
            memory: Budgets {
                requests: Budget::new(settings.queued_bytes_max.unwrap_or(memory.for_requests())),
                responses: Budget::new(memory.for_responses()),
                readers: Budget::new(memory.for_readers()),
            },
            removed_passwords: Watched::default(),
            password_changes: Arc::default(),
            fetch_sessions: sessions,
            schema_checks: SchemaChecks::default(),
            searches: Semaphore::new(SEARCHES_MAX),
            views: Views::new(&node),
            metrics: RequestMetrics::new(clock, traces, event_loops(config)),
            connections: ConnectionMetrics::default(),
            usage: TopicUsage::new(event_loops(config)),
            telemetry: ClientTelemetry::new(
                settings.telemetry_bytes_max,
                config.settings.metrics.series_max,
            ),
            is_rack_aware: settings.is_rack_aware,
        };
        let replicas = Replicas::new(&cluster);
        Arc::new(Self {
            watch: console::watch(&node),
            backups: Scheduled::default(),
            tables: super::tables::Tables::default(),
            erasures: parking_lot::Mutex::default(),
            mirror: parking_lot::Mutex::default(),
            mirror_retries: 0.into(),
            coordinators: Coordinators::new(&replicas),
            replicas,
            cluster,
            clients,
            inner_port: InnerPort::default(),
            registry: SchemaRegistry::default(),
            warned_of_localhost: AtomicBool::new(false),
            node,
        })
    }

    /// Makes `image`, the metadata up to `end`, visible to the whole node. Called by the metadata
    /// publisher after the metadata is committed and the partitions are updated.
    pub(crate) fn publish(&self, image: Image, end: Offset) {
        let before = self.node.image();
        self.cluster.access_control.update(&before, &image);
        self.cluster.quotas.update(&before, &image);
        self.clients.telemetry.update(&before, &image);
        self.clients.schema_checks.update(&before, &image);
        let has_lost_password = !image.shares_security_with(&before)
            && before
                .scram_credentials()
                .any(|it| image.scram_credential(&it.name, it.mechanism).is_none());
        let has_changed_password = !image.shares_security_with(&before)
            && before
                .scram_credentials()
                .any(|old| image.scram_credential(&old.name, old.mechanism) != Some(old));
        self.node.publish(image, end);
        if has_changed_password {
            self.clients.password_changes.fetch_add(1, Ordering::Release);
        }
        if has_lost_password {
            self.clients.removed_passwords.replace(());
        }
    }

    /// Whether `peer` is connected to a controller listener.
    pub(crate) fn is_controller_listener(&self, peer: &Peer) -> bool {
        self.cluster.listeners[peer.listener].listener.is_controllers
    }

    /// The address of `broker` for a client: that of the listener that the client uses. Without a
    /// configured address, it is the one that the client connected to.
    pub(crate) fn endpoint_for(
        &self,
        peer: &Peer,
        broker: &BrokerRegistration,
    ) -> Option<(String, u16)> {
        let bound = &self.cluster.listeners[peer.listener];
        if broker.id != self.node.id {
            let Some(endpoint) = broker.endpoint(&bound.listener.name) else {
                let (image, host) =
                    (self.node.image(), &self.cluster.inter_broker_endpoint(broker)?.host);
                let own = image.configs.of(&ConfigResource::broker(broker.id))?;
                return dynamic_listeners::address_in(own, &bound.listener.name, host);
            };
            return Some((endpoint.host.clone(), endpoint.port));
        }
        Some(match &bound.listener.advertised {
            AdvertisedHost::AsDialled { port } => {
                let host = match self.is_published_to(peer) {
                    true => "localhost".to_owned(),
                    false => dialled_host(peer.local),
                };
                (host, if *port == 0 { peer.local.port() } else { *port })
            }
            AdvertisedHost::Fixed { host, port } => {
                self.warn_if_misled(peer, host);
                (host.clone(), if *port == 0 { bound.address.port() } else { *port })
            }
        })
    }

    /// Whether the client uses a published port of this broker's container.
    fn is_published_to(&self, peer: &Peer) -> bool {
        self.node.config.container_host == Some(peer.remote.ip().to_canonical())
    }

    /// Warns once if a remote client gets "localhost" as an address: it would connect to itself.
    fn warn_if_misled(&self, peer: &Peer, host: &str) {
        let is_local = host == "localhost" || host.starts_with("127.") || host == "::1";
        if is_local
            && !peer.remote.ip().to_canonical().is_loopback()
            && !self.is_published_to(peer)
            && !self.warned_of_localhost.swap(true, Ordering::AcqRel)
        {
            tracing::warn!(
                "client {} gets the address `{host}`, which means the client's own machine: set `advertised.listeners` to an address that it can reach",
                peer.remote
            );
        }
    }
}

/// The host that a client must have connected to, if it arrived at `local`.
fn dialled_host(local: SocketAddr) -> String {
    let ip = local.ip().to_canonical();
    if ip.is_loopback() { "localhost".to_owned() } else { ip.to_string() }
}

//! The client's view of the cluster: one connection per node, and the metadata.
//!
//! Shared by producer, consumer and admin. It opens a connection at the first request to a node and
//! waits longer after each failure.

mod silence;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use kalda_model::{BrokerId, TopicPartition, Uuid};
use kalda_net::memory::Budget;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_cluster::{DescribeClusterBroker, DescribeClusterRequest};
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};

use crate::bootstrap::HostPort;
use crate::config::{Bootstrap, ClientConfig};
use crate::connection::{Connection, is_closed_handshake};
use crate::interceptor::Interceptors;
use crate::metadata::{Leader, Metadata};
use crate::metrics::{Count, Counters, Pushed};
use crate::{Environment, Error, Result};

/// A broker, as it advertises itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// The broker id.
    pub id: BrokerId,
    /// Its advertised address.
    pub address: HostPort,
    /// Its rack, if configured.
    pub rack: Option<String>,
}

/// How long to wait for one of several brokers before trying the next.
const PATIENCE: Duration = Duration::from_secs(1);

/// `EndpointType.CONTROLLER` of DescribeCluster.
pub(crate) const CONTROLLERS: i8 = 2;

/// Whether a Metadata request may create the topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AutoCreate {
    /// It may, if the broker has `auto.create.topics.enable`.
    Allowed,
    /// Never.
    Forbidden,
}

/// The connection to one broker, and its failed attempts.
#[derive(Debug, Default)]
struct Link {
    connection: Option<Arc<Connection>>,
    /// The attempt to open a connection. It goes on when its caller stops waiting.
    opening: JoinSet<Result<Arc<Connection>>>,
    failures: u32,
    /// No attempt before this moment.
    retry_at: Option<Instant>,
    /// How many connections in a row the broker closed at their first request, or during the TLS
    /// handshake.
    unserved: u32,
    /// Whether a connection has been opened before.
    has_worked: bool,
}

/// A broker that closes this many new connections at their first request expects a login. One such
/// connection can also be the end of a broker that stops.
const UNSERVED_MAX: u32 = 3;

impl Link {
    /// Forgets a closed connection. Fails if the broker serves no connection of this client.
    fn drop_closed(&mut self, address: &HostPort) -> Result<()> {
        let Some(closed) = self.connection.take() else { return Ok(()) };
        if !closed.is_unserved() {
            self.unserved = 0;
            return Ok(());
        }
        self.count_unserved(address, "the first request")
    }

    fn count_unserved(&mut self, address: &HostPort, at: &str) -> Result<()> {
        self.unserved += 1;
        if self.unserved < UNSERVED_MAX {
            return Ok(());
        }
        self.unserved = 0;
        let reason = format!(
            "the broker closes every connection at {at}: check security.protocol, or whether it has reached max.connections"
        );
        Err(Error::Insecure { peer: address.to_string(), reason })
    }
}

type SharedLink = Arc<tokio::sync::Mutex<Link>>;

/// The connections to all nodes, and the metadata.
#[derive(Debug)]
pub(crate) struct Cluster {
    config: ClientConfig,
    pub(crate) environment: Environment,
    /// For tasks and connections, which must not keep a dropped client alive.
    own: Weak<Self>,
    inquiries: Mutex<silence::Inquiries>,
    metadata: Mutex<Metadata>,
    /// Requests for metadata. They go on when their callers stop waiting.
    refreshing: Mutex<JoinSet<()>>,
    /// By address, so that a bootstrap server that is also a known broker uses one connection.
    links: Mutex<BTreeMap<HostPort, SharedLink>>,
    pub(crate) interceptors: Interceptors,
    /// See [`crate::ClientBuilder::memory`].
    pub(crate) memory: Option<Arc<Budget>>,
    pub(crate) counters: Arc<Counters>,
    /// The task that pushes the counters to a broker.
    pub(crate) pushing: OnceLock<AbortHandle>,
    /// What it has pushed.
    pub(crate) pushed: tokio::sync::Mutex<Pushed>,
    /// The id that a broker has given these connections for that, or zero.
    pub(crate) instance_id: watch::Sender<Uuid>,
    /// Whether a broker that cannot be reached is worth no warning.
    pub(crate) is_quiet: AtomicBool,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.pushing.get().inspect(|task| task.abort());
    }
}

impl Cluster {
    pub(crate) fn new(
        config: ClientConfig,
        environment: Environment,
        interceptors: Interceptors,
        memory: Option<Arc<Budget>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|own| Self {
            counters: Arc::new(Counters::new(&config.client_id)),
            config,
            environment,
            own: Weak::clone(own),
            inquiries: Mutex::default(),
            metadata: Mutex::default(),
            refreshing: Mutex::default(),
            links: Mutex::default(),
            interceptors,
            memory,
            pushing: OnceLock::new(),
            pushed: tokio::sync::Mutex::default(),
            instance_id: watch::Sender::new(Uuid::ZERO),
            is_quiet: AtomicBool::new(false),
        })
    }

    /// Other connections of the same client.
    pub(crate) fn another(&self, mut config: ClientConfig) -> Arc<Self> {
        config.tokens.clone_from(&self.config.tokens);
        Self::new(config, self.environment.clone(), self.interceptors.clone(), self.memory.clone())
    }

    pub(crate) fn config(&self) -> &ClientConfig {
        &self.config
    }

    pub(crate) fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Calls `look` with the metadata locked.
    pub(crate) fn with_metadata<T>(&self, look: impl FnOnce(&mut Metadata) -> T) -> T {
        look(&mut self.metadata.lock())
    }

    fn link(&self, address: &HostPort) -> SharedLink {
        Arc::clone(self.links.lock().entry(address.clone()).or_default())
    }

    /// The connection to a node, if it is open now.
    pub(crate) fn open_connection(&self, node: BrokerId) -> Option<Arc<Connection>> {
        let address = self.address(node)?;
        let link = self.link(&address);
        let link = link.try_lock().ok()?;
        link.connection.clone().filter(|connection| connection.is_open())
    }

    fn address(&self, node: BrokerId) -> Option<HostPort> {
        self.metadata.lock().nodes.get(&node.0).map(|node| node.address.clone())
    }

    fn addresses(&self) -> Vec<HostPort> {
        self.metadata.lock().nodes.values().map(|node| node.address.clone()).collect()
    }

    /// A connection to this node.
    pub(crate) async fn node(&self, node: BrokerId) -> Result<Arc<Connection>> {
        let name = format!("node {node}");
        let unknown = || Error::Disconnected {
            peer: name.clone(),
            reason: "the metadata has no such broker".to_owned(),
        };
        let address = self.address(node).ok_or_else(unknown)?;
        tokio::select! {
            biased;
            connected = self.connect(&address, &name) => connected,
            () = self.until_gone(&address) => Err(unknown()),
        }
    }

    /// The connection to an address, opened if needed. After a failure it waits before it connects
    /// again.
    async fn connect(&self, address: &HostPort, name: &str) -> Result<Arc<Connection>> {
        let link = self.link(address);
        let mut link = link.lock().await;
        if let Some(open) = link.connection.as_ref().filter(|connection| connection.is_open()) {
            return Ok(Arc::clone(open));
        }
        if link.opening.is_empty() {
            link.drop_closed(address)?;
            let retry_at = link.retry_at.take();
            let (net, config) = (Arc::clone(&self.environment.net), self.config.clone());
            let address = address.clone();
            link.opening.spawn(async move {
                if let Some(retry_at) = retry_at {
                    sleep_until(retry_at).await;
                }
                Connection::open(&*net, &address, &config).await
            });
        }
        let opened = link.opening.join_next().await.and_then(std::result::Result::ok);
        match opened.unwrap_or(Err(Error::Closed)) {
            Ok(connection) => {
                self.counters.add(Count::Connections, 1);
                connection.count_with(&self.counters);
                let own = Weak::clone(&self.own);
                connection.report_lateness(move |late| {
                    own.upgrade().inspect(|cluster| cluster.on_late(late));
                });
                let unserved = link.unserved;
                let opened = Some(Arc::clone(&connection));
                *link = Link { connection: opened, unserved, has_worked: true, ..Link::default() };
                Ok(connection)
            }
            Err(error) if error.is_authentication() => Err(error),
            Err(error) => {
                // A proxy whose broker restarts does the same, so this counts only at the start.
                if is_closed_handshake(&error) && !link.has_worked {
                    link.count_unserved(address, "the TLS handshake")?;
                }
                link.failures += 1;
                self.counters.add(Count::FailedConnections, 1);
                let wait =
                    self.config.reconnect_backoff.after(link.failures, &*self.environment.rng);
                link.retry_at = Some(Instant::now() + wait);
                // Log after 1, 2, 4, 8 … failures.
                if link.failures.is_power_of_two() && !self.is_quiet.load(Ordering::Relaxed) {
                    tracing::warn!(
                        "Connection to {name} ({address}) could not be established. Node may not be available. ({})",
                        reason(&error)
                    );
                }
                Err(error)
            }
        }
    }

    /// A connection to any broker: an open one, or else a new one to a known broker or bootstrap
    /// server. While there are other candidates, a broker that does not respond within a second is
    /// skipped: a frozen process still accepts connections.
    pub(crate) async fn any(&self) -> Result<Arc<Connection>> {
        let known = self.addresses();
        let servers = &self.config.bootstrap_servers;
        for address in servers.iter().chain(&known) {
            let link = self.link(address);
            if let Ok(link) = link.try_lock()
                && let Some(open) =
                    link.connection.as_ref().filter(|it| it.is_open() && !it.is_doubted())
            {
                return Ok(Arc::clone(open));
            }
        }
        const NAME: &str = "a bootstrap or known node";
        let mut candidates: Vec<&HostPort> = known.iter().collect();
        candidates.extend(servers.iter().filter(|server| !known.contains(server)));
        let mut last = Error::Closed;
        if candidates.len() > 1 {
            let mut silent = Vec::new();
            for address in candidates {
                match timeout(PATIENCE, self.connect(address, NAME)).await {
                    Ok(Ok(connection)) => return Ok(connection),
                    Ok(Err(error)) if error.is_authentication() => return Err(error),
                    Ok(Err(error)) => last = error,
                    Err(_) => silent.push(address),
                }
            }
            candidates = silent;
        }
        for address in candidates {
            match self.connect(address, NAME).await {
                Ok(connection) => return Ok(connection),
                Err(error) if error.is_authentication() => return Err(error),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// A connection to the active controller, or in KRaft to the broker that forwards to it.
    pub(crate) async fn controller(&self) -> Result<Arc<Connection>> {
        let known = self.with_metadata(|metadata| metadata.controller_id);
        let controller = match known {
            Some(id) => Some(id),
            None => {
                self.refresh(Some(Vec::new()), AutoCreate::Forbidden).await?;
                self.with_metadata(|metadata| metadata.controller_id)
            }
        };
        let controller = controller.ok_or(Error::from(ErrorCode::BrokerNotAvailable))?;
        self.node(BrokerId(controller)).await
    }

    /// A connection for requests that any broker forwards to the active controller. Controllers do
    /// not forward, so with `bootstrap.controllers` it is a connection to the active one.
    pub(crate) async fn any_broker_or_active_controller(&self) -> Result<Arc<Connection>> {
        match self.config.bootstrap {
            Bootstrap::Brokers => self.any().await,
            Bootstrap::Controllers => self.controller().await,
        }
    }

    /// Fetches the controllers with DescribeCluster, because controllers do not serve Metadata
    /// (KIP-919). Returns them in the form of a Metadata response.
    async fn refresh_controllers(&self, connection: &Connection) -> Result<MetadataResponse> {
        let request = DescribeClusterRequest {
            endpoint_type: CONTROLLERS,
            ..DescribeClusterRequest::default()
        };
        let described = connection.call(&request).await?;
        Error::check(described.error_code, described.error_message)?;
        let broker = |node: DescribeClusterBroker| {
            let (node_id, host, port) = (node.broker_id, node.host, node.port);
            MetadataResponseBroker { node_id, host, port, rack: node.rack }
        };
        let response = MetadataResponse {
            brokers: described.brokers.into_iter().map(broker).collect(),
            cluster_id: Some(described.cluster_id),
            controller_id: described.controller_id,
            ..MetadataResponse::default()
        };
        self.with_metadata(|metadata| metadata.update(response.clone()));
        Ok(response)
    }

    /// Requests metadata: of these topics, of no topic for an empty list, of all topics for `None`.
    #[inline(never)]
    pub(crate) fn refresh(
        &self,
        topics: Option<Vec<String>>,
        auto_create: AutoCreate,
    ) -> crate::Boxed<'_, Result<MetadataResponse>> {
        Box::pin(async move {
            let connection = self.any().await?;
            if self.config.bootstrap == Bootstrap::Controllers {
                return self.refresh_controllers(&connection).await;
            }
            self.refresh_at(connection, topics, auto_create).await
        })
    }

    /// Requests metadata from one broker.
    pub(crate) async fn refresh_at(
        &self,
        connection: Arc<Connection>,
        topics: Option<Vec<String>>,
        auto_create: AutoCreate,
    ) -> Result<MetadataResponse> {
        let version = connection.version::<MetadataRequest>(i16::MAX)?;
        let topics = topics.map(|names| {
            let topic = |name| MetadataRequestTopic { name: Some(name), ..Default::default() };
            names.into_iter().map(topic).collect::<Vec<_>>()
        });
        let request = MetadataRequest {
            topics: match topics {
                // Version 0 has no null: an empty list means all topics.
                None if version == 0 => Some(Vec::new()),
                topics => topics,
            },
            // Before version 4 a request cannot forbid it.
            allow_auto_topic_creation: auto_create == AutoCreate::Allowed || version < 4,
            ..Default::default()
        };
        let pending = connection.start(&request, version)?;
        let (own, (sender, refreshed)) = (Weak::clone(&self.own), oneshot::channel());
        let refresh = async move {
            let response = pending.response(&connection).await?;
            if response.brokers.is_empty() {
                // The whole cluster is restarting. The next attempt may find a broker.
                return Err(connection.useless("it knows no running broker"));
            }
            let cluster = own.upgrade().ok_or(Error::Closed)?;
            let before = cluster.addresses();
            cluster.metadata.lock().update(response.clone());
            cluster.on_brokers_replaced(&before);
            Ok(response)
        };
        {
            let mut refreshing = self.refreshing.lock();
            while refreshing.try_join_next().is_some() {}
            // The caller may have stopped waiting.
            refreshing.spawn(async move { drop(sender.send(refresh.await)) });
        }
        refreshed.await.unwrap_or(Err(Error::Closed))
    }

    /// The names of all topics except internal ones.
    pub(crate) async fn list_topics(&self) -> Result<Vec<String>> {
        let response = self.refresh(None, AutoCreate::Forbidden).await?;
        let topics = response.topics.into_iter().filter(|topic| !topic.is_internal);
        Ok(topics.filter_map(|topic| topic.name).collect())
    }

    /// Refreshes the metadata of a topic and returns its number of partitions. Retries for up to
    /// `allowed` while the topic is being created.
    pub(crate) async fn await_topic(
        &self,
        topic: &str,
        auto_create: AutoCreate,
        allowed: Duration,
    ) -> Result<i32> {
        let deadline = Instant::now() + allowed;
        let mut failures = 0;
        loop {
            let refreshed = self.refresh(Some(vec![topic.to_owned()]), auto_create);
            let outcome = match tokio::time::timeout_at(deadline, refreshed).await {
                Ok(outcome) => outcome.map(drop),
                Err(_) => return Err(topic_timeout(topic, allowed)),
            };
            let error = match outcome {
                Err(error) => error,
                Ok(()) => {
                    let (count, code) = self.with_metadata(|metadata| {
                        let count = metadata.topic(topic).map(|topic| topic.partition_count());
                        (count, metadata.topic_error(topic))
                    });
                    match (count, code) {
                        (Some(count), _) if count > 0 => return Ok(count),
                        (_, Some(code @ ErrorCode::InvalidTopicException)) => {
                            let message = format!("Invalid topics: [{topic}]");
                            return Err(Error::Api { code, message });
                        }
                        (_, Some(code)) => code.into(),
                        _ => ErrorCode::UnknownTopicOrPartition.into(),
                    }
                }
            };
            if !error.is_retriable() {
                return Err(error);
            }
            failures += 1;
            let wait = self.config.retry_backoff.after(failures, &*self.environment.rng);
            if Instant::now() + wait >= deadline {
                return Err(topic_timeout(topic, allowed));
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// The id of a topic and the leader of a partition, if known.
    pub(crate) fn route(&self, partition: &TopicPartition) -> Option<(Uuid, Leader)> {
        self.with_metadata(|metadata| {
            let leader = metadata.leader(&partition.topic, partition.partition)?;
            Some((metadata.topic(&partition.topic)?.id, leader))
        })
    }

    /// The leader of a partition, if known.
    pub(crate) fn leader(&self, partition: &TopicPartition) -> Option<Leader> {
        self.with_metadata(|metadata| metadata.leader(&partition.topic, partition.partition))
    }

    /// The wait before attempt `failures + 1`.
    pub(crate) fn retry_wait(&self, failures: u32) -> Duration {
        self.config.retry_backoff.after(failures, &*self.environment.rng)
    }
}

fn reason(error: &Error) -> String {
    match error {
        Error::Disconnected { reason, .. } => reason.clone(),
        other => other.to_string(),
    }
}

fn topic_timeout(topic: &str, allowed: Duration) -> Error {
    let millis = allowed.as_millis();
    Error::Timeout(format!("Topic {topic} not present in metadata after {millis} ms."))
}

//! Starts a broker from its settings, and stops it.

mod absent;
mod acceptors;
mod cluster_id;
mod control;
mod directories;
#[cfg(test)]
mod dynamic_tests;
mod full_disk;
mod hosting;
pub(crate) mod listener;
mod local;
mod losses;
mod metadata;
mod observed;
mod owner;
pub(crate) mod publish;
mod rejoin;
mod restored;
mod service_manager;
pub(crate) mod shard;
mod stop;
mod strays;

pub use cluster_id::existing_cluster_id;
pub(crate) use hosting::host_partitions;
pub use local::LocalServer;
pub use observed::Observer;
pub use rejoin::{Rejoin, RejoinMetadata};
pub use service_manager::{State as ProcessState, last_state as last_process_state};

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::task::Poll;
use std::thread::JoinHandle;

use kalda_coordinator::GroupShard;
use kalda_coordinator::share::ShareStateShard;
use kalda_env::blocking::Context;
use kalda_net::task::spawn_local;
use kalda_storage::Turns;

use tokio::sync::{mpsc, oneshot};
use tokio::task::LocalSet;

use crate::cluster::broker_lifecycle::{Begun, Lifecycle};
use crate::cluster::disk_watch::DiskWatch;
use crate::cluster::history::{self, History};
use crate::cluster::publication::Publication;
use crate::cluster::quorum::{QuorumHandle, QuorumParts, SharedMetadataLog};
use crate::cluster::security::{AccessControl, ListenerSecurity, PeerSecurity};
use crate::cluster::security::{reload, signing_keys};
use crate::cluster::{BoundListener, Cluster, ClusterParts, balancing};
use crate::cluster::{broker_lifecycle, controller_registration};
use crate::config::connections::event_loops;
use crate::config::settings::HttpPort;
use crate::config::{AdvertisedHost, BrokerConfig};
use crate::coordinators::runtime::run_timers;
use crate::coordinators::shares;
use crate::coordinators::transactions;
use crate::node::opened::OpenedDirectories;
use crate::node::start_error::StartError;
use crate::node::{Environment, Node, Stop};
use crate::replicas::cleaner::Cleaner;
use crate::replicas::{
    alter_partition, assign_directories, damage, housekeeping, load_report, replica_fetcher, tier,
};
use crate::requests::broker::Broker;
use crate::requests::metrics;
use crate::services::http::{HttpPorts, MetricsEndpoint};
use crate::start::control::{Control, Socket};
use crate::start::listener::bind_all;
use crate::start::shard::{Shard, ShardHandle};

/// A running broker.
pub struct Server {
    broker: Arc<Broker>,
    threads: Vec<JoinHandle<()>>,
    metadata_log: Arc<SharedMetadataLog>,
    metrics_address: Option<SocketAddr>,
    http_urls: Vec<(HttpPort, String)>,
}

impl Server {
    /// Starts a broker with the system's clock, disk and network.
    ///
    /// # Errors
    /// A directory or an address cannot be used, or the data is damaged.
    pub fn start(config: BrokerConfig) -> Result<Self, StartError> {
        Self::start_in(config, Environment::default())
    }

    /// Like [`Server::start`], with other interfaces to the operating system.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub fn start_in(config: BrokerConfig, environment: Environment) -> Result<Self, StartError> {
        raise_open_files_limit();
        let endpoint = MetricsEndpoint::bind(&config).map_err(StartError)?;
        let metrics_address = endpoint.as_ref().map(MetricsEndpoint::address);
        let http = HttpPorts::bind(&config).map_err(StartError)?;
        let http_urls = http.urls();
        let Prepared { broker, metadata_log, first, control } = prepare(config, environment)?;
        // A node of a cluster may wait long for the others. After a clean stop, its start needs little space.
        if !broker.node.config.is_alone() && first.opened.previous_epoch().is_none() {
            crate::replicas::space::keep_reserve(&broker.node);
        }
        let mut threads = Vec::new();
        // It reports from now on why the node is not ready.
        threads.extend(endpoint.map(|endpoint| endpoint.serve(&broker)).transpose()?);
        threads.extend(signing_keys::keep_fresh(&broker.cluster)?);
        let begun = run_shards(&broker, first, control, &mut threads);
        let begun = begun.and_then(|()| http.serve(&broker).map(|thread| threads.extend(thread)));
        let server = Self { broker, threads, metadata_log, metrics_address, http_urls };
        if let Err(error) = begun {
            // Close what was opened, so that the next start, perhaps of Kafka, finds the data
            // unchanged.
            server.broker.node.stop.ask(None);
            let _same_error = server.wait();
            return Err(error);
        }
        service_manager::tell(service_manager::State::Serves);
        Ok(server)
    }

    /// The addresses that clients can connect to.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.for_clients().map(|bound| bound.address).collect()
    }

    /// The id of the cluster.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.broker.node.cluster_id
    }

    /// All client listeners: the name, the bound address, and the address for clients.
    #[must_use]
    pub fn listeners(&self) -> Vec<(String, SocketAddr, String)> {
        let all = self.for_clients().map(|bound| {
            let dialled = match &bound.listener.advertised {
                AdvertisedHost::AsDialled { port } => {
                    let port = if *port == 0 { bound.address.port() } else { *port };
                    format!("localhost:{port}, from elsewhere to this machine's address:{port}")
                }
                AdvertisedHost::Fixed { host, port: 0 } => {
                    format!("{host}:{}", bound.address.port())
                }
                AdvertisedHost::Fixed { host, port } => format!("{host}:{port}"),
            };
            (bound.listener.name.clone(), bound.address, dialled)
        });
        all.collect()
    }

    /// For tests of internals.
    #[cfg(test)]
    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    fn for_clients(&self) -> impl Iterator<Item = &BoundListener> {
        self.broker.cluster.listeners.iter().filter(|bound| !bound.listener.is_controllers)
    }

    /// The bound address of this node's controller listener, if it has one.
    #[must_use]
    pub fn controller_address(&self) -> Option<SocketAddr> {
        let mut all = self.broker.cluster.listeners.iter();
        all.find(|bound| bound.listener.is_controllers).map(|bound| bound.address)
    }

    /// The address of `/metrics`, `/healthz` and `/readyz`, unless they are turned off.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// `https` if that address has TLS, or else `http`.
    #[must_use]
    pub fn metrics_scheme(&self) -> &'static str {
        let listener = self.broker.node.config.settings.metrics.listener.as_ref();
        if listener.is_some_and(|it| it.has_tls) { "https" } else { "http" }
    }

    /// The URLs of the schema registry and of the HTTP API, as far as they are turned on.
    #[must_use]
    pub fn http_urls(&self) -> &[(HttpPort, String)] {
        &self.http_urls
    }

    /// Whether the web console is at this address, too.
    #[must_use]
    pub fn has_console(&self) -> bool {
        self.broker.node.config.settings.console.access != kalda_console::Access::None
            && self.for_clients().next().is_some()
    }

    /// Stops the broker without a controlled shutdown. Can be called from any thread.
    pub fn stop(&self) {
        self.broker.node.stop.ask(None);
    }

    /// Waits until the broker has stopped, and closes all logs.
    ///
    /// # Errors
    /// The broker failed, or a log could not be closed cleanly. The text says why.
    pub fn wait(mut self) -> Result<(), StartError> {
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                self.broker.node.stop.ask(Some("a thread of the broker panicked".to_owned()));
            }
        }
        let closed = stop::close(&self.broker, &self.metadata_log);
        match self.broker.node.stop.failure() {
            Some(line) => Err(StartError(line)),
            None => closed.map_err(|error| StartError(error.to_string())),
        }
    }
}

/// A node that is not running yet.
struct Prepared {
    broker: Arc<Broker>,
    metadata_log: Arc<SharedMetadataLog>,
    first: First,
    control: Control,
}

/// Binds the listeners, opens the log directories and the metadata log, and creates the broker.
fn prepare(config: BrokerConfig, environment: Environment) -> Result<Prepared, StartError> {
    // The listeners come first, so that a second broker started by mistake does not touch the data
    // of the first.
    let mut sockets = Vec::new();
    let mut listeners = Vec::new();
    let peer_security = PeerSecurity::load(&config).map_err(StartError)?;
    let access_control =
        AccessControl::load(&config, Arc::clone(&environment.clock)).map_err(StartError)?;
    let mut secret = [0; 32];
    environment.rng.fill(&mut secret);
    let backlog = config.settings.clients.backlog;
    let bound = bind_all(&*environment.net, &config.listeners, backlog);
    for (listener, socket) in config.listeners.iter().zip(bound.map_err(StartError)?) {
        let address = socket.local_addr();
        let security = ListenerSecurity::load(&config, listener, secret).map_err(StartError)?;
        listeners.push(BoundListener::new(listener.clone(), address, security));
        sockets.push(socket);
    }
    crate::requests::console::check(&config, &listeners).map_err(StartError)?;
    let stop = Stop::default();
    let lifecycle = Arc::<Lifecycle>::default();
    let opened = directories::open(&config, &environment, &stop, &lifecycle)?;
    let metadata = metadata::open(&config, &environment, &opened)?;
    for one in opened.all.iter().filter(|one| !one.directory.storage.is_offline()) {
        let begun = one.directory.storage.begin_use();
        begun.map_err(|error| directories::unusable(one.directory.path(), &error))?;
    }
    let (quorum, controller, events) = QuorumHandle::new();
    let metadata_log = SharedMetadataLog::new(metadata.log, quorum.clone());
    let log = Arc::clone(&metadata_log);
    let flushed = move || log.log.lock().log_mut().recovery_point();
    metadata.directory.set_metadata_flushed(Box::new(flushed));
    let directories = opened.for_partitions().map(|one| Arc::clone(&one.directory)).collect();
    let node = Node::new(config, opened.cluster_id.clone(), environment, directories, stop);
    let broker = Broker::new(Cluster::new(ClusterParts {
        disk_watch: DiskWatch::new(&node, &metadata.directory),
        history: History::new(&node, metadata.history),
        node,
        listeners,
        access_control,
        peer_security,
        quorum,
        controller,
        lifecycle,
    }));
    let (publications, published) = mpsc::unbounded_channel();
    let quorum = QuorumParts {
        log: Arc::clone(&metadata_log),
        directory: metadata.directory,
        restored: metadata.restored,
        loader: metadata.loader,
        events,
        publications: publications.clone(),
    };
    let is_controllers =
        |(number, _): &Socket| broker.cluster.listeners[*number].listener.is_controllers;
    let (of_controller, sockets) = sockets.into_iter().enumerate().partition(is_controllers);
    let (serves, serving) = oneshot::channel();
    let control = Control { sockets: of_controller, quorum, serving };
    let first = First { sockets, serves, opened, publications, published };
    Ok(Prepared { broker, metadata_log, first, control })
}

/// The maximum number of concurrent reads from the disk per shard.
const COLD_READERS: usize = 8;

/// Starts a thread for each event loop. Returns once the node serves requests.
fn run_shards(
    broker: &Arc<Broker>,
    first: First,
    control: Control,
    threads: &mut Vec<JoinHandle<()>>,
) -> Result<(), StartError> {
    let (handles, shards): (Vec<ShardHandle>, Vec<Shard>) =
        (0..event_loops(&broker.node.config)).map(|_| Shard::new()).unzip();
    let (ready, is_ready) = std::sync::mpsc::channel();
    // If the receiver is gone, the node is stopping.
    let ready: Ready = Box::new(move |begun| drop(ready.send(begun)));
    let mut first = Some((first, handles.clone(), ready));
    broker.inner_port.open(move |connection| shard::attach(&handles, connection));
    threads.push(start_loop(broker, "kalda-quorum".to_owned(), |broker| control.run(broker))?);
    for (number, shard) in shards.into_iter().enumerate() {
        let first = first.take();
        let run = move |broker: Arc<Broker>| {
            if let Some((first, handles, ready)) = first {
                spawn_local(stop::on_signal(Arc::clone(&broker)));
                spawn_local(run_first(Arc::clone(&broker), first, handles, ready));
            }
            shard.run(broker)
        };
        threads.push(start_loop(broker, format!("kalda-{number}"), run)?);
    }
    let begun = loop {
        match is_ready.recv_timeout(service_manager::EVERY) {
            Err(RecvTimeoutError::Timeout) => {
                service_manager::tell(service_manager::State::of_starting(broker));
                // The metadata log may wait for space.
                full_disk::release_reserves(&broker.node.config, &*broker.node.disk);
            }
            begun => break begun,
        }
    };
    match begun {
        Ok(Ok(())) => Ok(()),
        Ok(Err(StartError(line))) => {
            // A failed disk has already set a better reason.
            broker.node.stop.ask(Some(line.clone()));
            Err(StartError(broker.node.stop.failure().unwrap_or(line)))
        }
        Err(_) => {
            let why = broker.node.stop.failure();
            Err(StartError(why.unwrap_or_else(|| "stopped while starting".to_owned())))
        }
    }
}

/// The parts that only the first shard runs: the metadata publisher, the acceptors and the housekeeping.
struct First {
    sockets: Vec<Socket>,
    serves: oneshot::Sender<()>,
    opened: OpenedDirectories,
    publications: mpsc::UnboundedSender<Publication>,
    published: mpsc::UnboundedReceiver<Publication>,
}

/// Called once, when the node serves requests or has failed.
type Ready = Box<dyn FnOnce(Result<(), StartError>) + Send>;

/// Starts a thread with an event loop, which ends with `main`.
fn start_loop<F: Future<Output = ()> + 'static>(
    broker: &Arc<Broker>,
    name: String,
    main: impl FnOnce(Arc<Broker>) -> F + Send + 'static,
) -> Result<JoinHandle<()>, StartError> {
    let broker = Arc::clone(broker);
    let thread = std::thread::Builder::new().name(name).spawn(move || run_loop(broker, main));
    thread.map_err(|error| StartError(format!("cannot start a thread: {error}")))
}

fn run_loop<F: Future<Output = ()> + 'static>(
    broker: Arc<Broker>,
    main: impl FnOnce(Arc<Broker>) -> F,
) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    // These threads read uncached data from the disk, so that the event loop does not wait.
    runtime.enable_all().max_blocking_threads(COLD_READERS);
    let runtime = match runtime.build() {
        Ok(runtime) => runtime,
        Err(error) => {
            return broker.node.stop.ask(Some(format!("cannot start an event loop: {error}")));
        }
    };
    let _context = Context::EventLoop.enter();
    LocalSet::new().block_on(&runtime, async move {
        spawn_local(end_turns());
        // The runtime polls this future after every event, and a task only when it is woken.
        if let Err(ended) = spawn_local(main(broker)).await {
            std::panic::resume_unwind(ended.into_panic());
        }
    });
}

/// Wakes the journals when the event loop has served all that was ready.
async fn end_turns() {
    let turns = poll_fn(|context| Poll::Ready(Turns::begin(context.waker().clone()))).await;
    loop {
        poll_fn(|_| if turns.has_marks() { Poll::Ready(()) } else { Poll::Pending }).await;
        // The requests that have arrived during this turn join the group too.
        tokio::task::yield_now().await;
        turns.end();
    }
}

async fn run_first(broker: Arc<Broker>, first: First, shards: Vec<ShardHandle>, ready: Ready) {
    let First { sockets, serves, opened, publications, published } = first;
    spawn_essential(
        &broker,
        "the reload of certificates",
        reload::run(Arc::clone(&broker.cluster)),
    );
    let for_clients = acceptors::run(Arc::clone(&broker), sockets, shards.clone());
    let publish = publish::run(Arc::clone(&broker), published);
    spawn_essential(&broker, "the metadata publisher", publish);
    spawn_essential(&broker, "the history files", history::run(Arc::clone(&broker.cluster)));
    if broker.node.config.roles.controller {
        let register = controller_registration::run(Arc::clone(&broker.cluster));
        spawn_essential(&broker, "the controller's registration", register);
        spawn_essential(&broker, "the balancer", balancing::run(Arc::clone(&broker.cluster)));
    }
    if broker.node.config.roles.broker {
        let mut turn = 0;
        let place = move |fetcher| {
            let workers = shard::workers(&shards);
            workers[turn % workers.len()].copy(fetcher);
            turn += 1;
        };
        let copy = replica_fetcher::run(Arc::clone(&broker.replicas), place);
        spawn_essential(&broker, "the replica fetchers", copy);
        let assign = assign_directories::run(Arc::clone(&broker.replicas));
        spawn_essential(&broker, "the directory assignments", assign);
        let propose = alter_partition::run(Arc::clone(&broker.replicas));
        spawn_essential(&broker, "the ISR changes", propose);
        let hand_over = crate::replicas::handovers::run(Arc::clone(&broker.replicas));
        spawn_essential(&broker, "the handovers", hand_over);
        let repair = damage::run(Arc::clone(&broker.replicas));
        spawn_essential(&broker, "the damaged replicas", repair);
    }
    let begun = match broker.node.config.roles.broker {
        true => broker_lifecycle::begin(&broker.cluster, opened, &publications).await,
        false => Ok(Begun::OnlyController),
    };
    if matches!(begun, Ok(Begun::Broker)) {
        let _stopping = serves.send(());
    }
    ready(begun.map(|begun| serve_clients(&broker, begun, for_clients)));
}

/// Starts the background tasks, and then accepts clients.
fn serve_clients(
    broker: &Arc<Broker>,
    begun: Begun,
    acceptors: impl Future<Output = ()> + 'static,
) {
    if begun == Begun::Broker {
        spawn_essential(
            broker,
            "the groups",
            run_timers::<GroupShard>(Arc::clone(&broker.coordinators)),
        );
        spawn_essential(
            broker,
            "the share groups",
            run_timers::<ShareStateShard>(Arc::clone(&broker.coordinators)),
        );
        spawn_essential(
            broker,
            "the share states",
            shares::prune::run(Arc::clone(&broker.coordinators)),
        );
        spawn_essential(
            broker,
            "the holds of queues",
            shares::holds::run(Arc::clone(&broker.coordinators)),
        );
        spawn_essential(
            broker,
            "the transactions",
            transactions::run(Arc::clone(&broker.coordinators)),
        );
        spawn_essential(broker, "the load reports", load_report::run(Arc::clone(&broker.replicas)));
        spawn_essential(broker, "the tiered storage", tier::run(Arc::clone(&broker.replicas)));
        let diskless = tier::diskless::run(Arc::clone(&broker.replicas));
        spawn_essential(broker, "the diskless topics", diskless);
        spawn_essential(broker, "the backups", crate::services::backups::run(Arc::clone(broker)));
        let mirror = crate::services::mirror::run(Arc::clone(broker));
        spawn_essential(broker, "the mirror", mirror);
        spawn_essential(broker, "the erasures", crate::services::erasures::run(Arc::clone(broker)));
        spawn_essential(broker, "the tables", crate::services::tables::run(Arc::clone(broker)));
        let retention = crate::services::table_retention::run(Arc::clone(broker));
        spawn_essential(broker, "the retention of tables", retention);
        let expire = crate::requests::handlers::fetch::expire_sessions(Arc::clone(broker));
        spawn_essential(broker, "the fetch sessions", expire);
        let losses = crate::replicas::losses::run(Arc::clone(&broker.replicas));
        spawn_essential(broker, "the lost records", losses);
        Cleaner::start(&broker.replicas);
        crate::replicas::keys::Keys::start(&broker.replicas);
    }
    spawn_essential(broker, "the events", crate::node::recent::sum_up(Arc::clone(&broker.node)));
    spawn_essential(broker, "the traces", metrics::send_traces(Arc::clone(broker)));
    spawn_essential(broker, "the housekeeping", housekeeping::run(Arc::clone(&broker.replicas)));
    if begun == Begun::Broker {
        spawn_essential(broker, "the listeners", acceptors);
    }
}

/// Runs a task that the broker needs. If it panics, the broker stops. In contrast, a panic in a
/// connection ends only that connection.
fn spawn_essential(
    broker: &Arc<Broker>,
    name: &'static str,
    task: impl Future<Output = ()> + 'static,
) {
    spawn_local(essential(broker, name, task));
}

/// Like [`spawn_essential`], for a caller that waits for the end of the task.
fn essential<F: Future<Output = ()> + 'static>(
    broker: &Arc<Broker>,
    name: &'static str,
    task: F,
) -> impl Future<Output = ()> + use<F> {
    let (broker, running) = (Arc::clone(broker), spawn_local(task));
    async move {
        if running.await.is_err() {
            broker.node.stop.ask(Some(format!("{name} failed; see the log lines above")));
        }
    }
}

/// Raises the limit of open files to the maximum, because every segment and every connection needs
/// one.
fn raise_open_files_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::debug!(%error, "cannot raise the limit of open files");
    }
}

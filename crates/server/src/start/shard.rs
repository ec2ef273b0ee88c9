//! A thread with one event loop, which owns its connections.
//!
//! There is about one shard per core. A connection stays on its shard. Events elsewhere, such as
//! another shard's append or a flush, wake it through its own event loop.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kalda_env::LogLimit;
use kalda_extensions::calls::node::RefusedConnection;
use kalda_net::task::spawn_local;
use kalda_net::{Idle, Listener, Stream};
use tokio::sync::{Notify, mpsc};

use crate::cluster::security::Login;
use crate::config::settings::ClientSettings;
use crate::replicas::replica_fetcher::NewFetcher;
use crate::requests::broker::Broker;
use crate::requests::connection::{Connection, Ended, FrameError, Peer};
use crate::requests::inner::InnerConnection;
use crate::requests::metrics::Software;
use crate::start::listener::{ConnectionBounds, ConnectionLimits, ConnectionPlace};

/// The interval of the check for idle and stuck connections.
const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// Its minimum, if `connections.max.idle.ms` is short.
const SWEEP_EVERY_MIN: Duration = Duration::from_millis(100);
/// How long the remaining responses may take when the broker stops.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Work for a shard.
enum Assigned {
    Connection(Accepted),
    Inner(InnerConnection),
    ReplicaFetcher(NewFetcher),
}

/// An accepted connection.
struct Accepted {
    stream: Idle,
    remote: SocketAddr,
    listener: usize,
    place: ConnectionPlace,
}

/// The access of other threads to a shard.
#[derive(Clone, Debug)]
pub(crate) struct ShardHandle {
    sender: mpsc::UnboundedSender<Assigned>,
    /// Its connections, with those that it has not taken yet.
    connections: Arc<AtomicUsize>,
}

impl ShardHandle {
    /// Runs a replica fetcher on this shard.
    pub(crate) fn copy(&self, fetcher: NewFetcher) {
        // A shard that has ended means that the broker stops.
        let _stopping = self.sender.send(Assigned::ReplicaFetcher(fetcher));
    }

    fn serve(&self, accepted: Accepted) {
        // Counted here, so that connections that come at once do not all choose the same shard.
        self.connections.fetch_add(1, Ordering::Relaxed);
        let _stopping = self.sender.send(Assigned::Connection(accepted));
    }
}

/// From this number of shards on, the first one has no clients and copies no replicas, because it
/// runs the acceptors and the background tasks.
const SHARDS_WITH_LEADER: usize = 4;

/// The shards that serve clients and copy replicas.
pub(crate) fn workers(shards: &[ShardHandle]) -> &[ShardHandle] {
    if shards.len() < SHARDS_WITH_LEADER { shards } else { &shards[1..] }
}

/// Serves a client of this process on the shard with the fewest connections.
pub(crate) fn attach(shards: &[ShardHandle], connection: InnerConnection) {
    if let Some(shard) =
        workers(shards).iter().min_by_key(|it| it.connections.load(Ordering::Relaxed))
    {
        shard.connections.fetch_add(1, Ordering::Relaxed);
        let _stopping = shard.sender.send(Assigned::Inner(connection));
    }
}

/// A shard before it runs.
pub(crate) struct Shard {
    receiver: mpsc::UnboundedReceiver<Assigned>,
    connections: Arc<AtomicUsize>,
}

impl Shard {
    pub(crate) fn new() -> (ShardHandle, Self) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let connections = Arc::new(AtomicUsize::new(0));
        let handle = ShardHandle { sender, connections: Arc::clone(&connections) };
        (handle, Self { receiver, connections })
    }

    /// Serves its connections until the broker stops and the last responses are sent.
    pub(crate) async fn run(mut self, broker: Arc<Broker>) {
        let open = Rc::new(OpenConnections::new(Arc::clone(&self.connections)));
        let sweep = spawn_local(sweep(Arc::clone(&broker), Rc::clone(&open)));
        let mut removed = broker.clients.removed_passwords.subscribe();
        let mut number = 0_u64;
        loop {
            let assigned = tokio::select! {
                biased;
                () = broker.node.stopping() => None,
                () = removed.changed() => {
                    open.cut_removed_users(&broker);
                    continue;
                }
                assigned = self.receiver.recv() => assigned,
            };
            match assigned {
                None => break,
                Some(Assigned::Connection(accepted)) => {
                    number += 1;
                    self.spawn(&broker, &open, number, accepted);
                }
                Some(Assigned::Inner(connection)) => {
                    number += 1;
                    self.spawn_inner(&broker, &open, number, connection);
                }
                Some(Assigned::ReplicaFetcher(fetcher)) => {
                    spawn_local(fetcher.run(Arc::clone(&broker.replicas)));
                }
            }
        }
        sweep.abort();
        open.close_all();
        if tokio::time::timeout(DRAIN_MAX, open.emptied()).await.is_err() {
            tracing::warn!("{} connections did not receive their responses in time", open.len());
        }
    }

    fn spawn(
        &self,
        broker: &Arc<Broker>,
        open: &Rc<OpenConnections>,
        number: u64,
        accepted: Accepted,
    ) {
        let Accepted { stream, remote, listener, place } = accepted;
        let security = &broker.cluster.listeners[listener].security;
        let opened = stream.watch().and_then(|stream| {
            stream.set_nodelay()?;
            let local = stream.local_addr()?;
            let stream = match security.tls() {
                Some(tls) => stream.into_tls_server(tls)?,
                None => stream,
            };
            Ok((stream, local))
        });
        let (stream, local) = match opened {
            Ok(opened) => opened,
            // The client disconnected before it was served.
            Err(error) => {
                self.connections.fetch_sub(1, Ordering::Relaxed);
                return tracing::debug!(%remote, %error, "connection lost");
            }
        };
        let login =
            security.protocol.has_sasl().then(|| Box::new(Login::new(Arc::clone(security))));
        let peer = Peer::new(remote, local, listener, login, broker.node.clock.monotonic_ms());
        place.set_peer(&peer);
        if broker.cluster.listeners[listener].is_closed() {
            peer.cut();
        }
        Self::serve(broker, open, number, (stream, peer), Some(place));
    }

    fn spawn_inner(
        &self,
        broker: &Arc<Broker>,
        open: &Rc<OpenConnections>,
        number: u64,
        InnerConnection { stream, listener, user }: InnerConnection,
    ) {
        let Ok(stream) = stream.watch() else {
            self.connections.fetch_sub(1, Ordering::Relaxed);
            return;
        };
        let here =
            SocketAddr::from(([127, 0, 0, 1], broker.cluster.listeners[listener].address.port()));
        let peer = Peer::new(here, here, listener, None, broker.node.clock.monotonic_ms());
        peer.act_for(user);
        Self::serve(broker, open, number, (stream, peer), None);
    }

    fn serve(
        broker: &Arc<Broker>,
        open: &Rc<OpenConnections>,
        number: u64,
        (stream, peer): (Stream, Arc<Peer>),
        place: Option<ConnectionPlace>,
    ) {
        broker.clients.connections.count(&peer, Software::default());
        broker.clients.metrics.activities.of(&peer.last_caller());
        open.enter(number, &peer);
        let mut connection = Connection::new(Arc::clone(broker), stream, peer);
        let open = Rc::clone(open);
        // The task keeps its data for as long as the client is connected, so it owns as little as
        // possible.
        tokio::task::spawn_local(async move {
            let ended = connection.run().await;
            if matches!(&ended, Err(Ended::Frame(error)) if error.is_tls()) {
                connection.refuse_tls();
            }
            report(&connection, &ended);
            connection.left();
            drop((connection, place));
            open.leave(number);
        });
    }
}

/// Logs why a connection ended. A client that disconnects is normal, and a rejected request is an event.
fn report(connection: &Connection, ended: &Result<(), Ended>) {
    let remote = connection.peer().remote;
    match ended {
        Ok(()) => {}
        Err(Ended::Io(error)) => tracing::debug!(%remote, %error, "connection lost"),
        // A consumer that closes while a fetch is on its way.
        Err(Ended::Frame(FrameError::Io(error))) if error.kind() == ErrorKind::ConnectionReset => {
            tracing::debug!(%remote, %error, "connection lost");
        }
        Err(error) => connection.on_refused(error),
    }
}

/// The connections of one shard.
struct OpenConnections {
    peers: RefCell<BTreeMap<u64, Arc<Peer>>>,
    /// Their number. The acceptors read it to choose a shard.
    connections: Arc<AtomicUsize>,
    left: Notify,
}

impl OpenConnections {
    fn new(connections: Arc<AtomicUsize>) -> Self {
        Self { peers: RefCell::default(), connections, left: Notify::new() }
    }

    fn enter(&self, number: u64, peer: &Arc<Peer>) {
        self.peers.borrow_mut().insert(number, Arc::clone(peer));
    }

    fn leave(&self, number: u64) {
        self.peers.borrow_mut().remove(&number);
        self.connections.fetch_sub(1, Ordering::Relaxed);
        self.left.notify_one();
    }

    fn len(&self) -> usize {
        self.peers.borrow().len()
    }

    fn close_all(&self) {
        for peer in self.peers.borrow().values() {
            peer.close();
        }
    }

    /// Closes the connections whose SCRAM password no longer exists.
    fn cut_removed_users(&self, broker: &Broker) {
        let image = broker.node.image();
        for peer in self.peers.borrow().values() {
            if peer.login.as_ref().is_some_and(|login| login.is_revoked(&image)) {
                tracing::info!("closed the connection of {}: its user was removed", peer.remote);
                peer.cut();
            }
        }
    }

    async fn emptied(&self) {
        while self.len() > 0 {
            self.left.notified().await;
        }
    }
}

/// Closes connections that were idle for `connections.max.idle.ms`, and those that have not
/// completed a request within `request.timeout.ms`.
async fn sweep(broker: Arc<Broker>, open: Rc<OpenConnections>) {
    let ClientSettings { idle_ms_max, stuck_ms_max, .. } = broker.node.config.settings.clients;
    let idle_max = Duration::from_millis(u64::try_from(idle_ms_max).unwrap_or(u64::MAX));
    let every = SWEEP_EVERY.min(idle_max).max(SWEEP_EVERY_MIN);
    let pulse = broker.cluster.disk_watch.add_pulse();
    loop {
        pulse.beat(every);
        tokio::time::sleep(every).await;
        let now_ms = broker.node.clock.monotonic_ms();
        for peer in open.peers.borrow().values() {
            let silent_ms = now_ms - peer.active_ms();
            let allowed_ms =
                if peer.is_mid_frame() { stuck_ms_max.min(idle_ms_max) } else { idle_ms_max };
            if !peer.is_served() && silent_ms > allowed_ms {
                peer.cut();
            }
        }
    }
}

/// Accepts connections and distributes them over the shards, until the broker stops.
pub(crate) async fn accept(
    broker: Arc<Broker>,
    listener: usize,
    mut socket: Box<dyn Listener>,
    limits: Arc<ConnectionLimits>,
    shards: Vec<ShardHandle>,
) {
    let (not_accepted, refused) = (LogLimit::default(), LogLimit::default());
    loop {
        let accepted = tokio::select! {
            biased;
            () = broker.node.stopping() => return,
            accepted = socket.accept() => accepted,
        };
        let now_ms = broker.node.clock.monotonic_ms();
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // The process is probably out of file descriptors: wait until a connection ends.
                if not_accepted.due(now_ms).is_some() {
                    tracing::warn!(
                        "cannot accept a connection: {error}; raise the limit of open files (`ulimit -n`, LimitNOFILE)"
                    );
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let bounds = ConnectionBounds::of(&broker, listener, remote.ip());
        let place = match limits.admit(listener, remote.ip(), bounds, now_ms) {
            Ok(place) => place,
            Err(why) => {
                if let Some(left_out) = refused.due(now_ms) {
                    tracing::warn!("refused {remote}, and {left_out} before it: {why}");
                }
                let only_from = (why == super::listener::PER_IP_REACHED)
                    .then(|| remote.ip().to_canonical().to_string());
                broker
                    .clients
                    .connections
                    .on_refused(RefusedConnection { reason: why, only_from }, now_ms);
                continue;
            }
        };
        let delay_ms = broker.cluster.quotas.connect(remote.ip(), now_ms);
        if delay_ms > 0 && !broker.cluster.listeners[listener].listener.is_controllers {
            // The client would connect again at once, so its connection stays open without being
            // served (KIP-612). It counts against all limits.
            tracing::debug!(%remote, delay_ms, "connection_creation_rate is reached");
            let delay = Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0));
            spawn_local(async move {
                tokio::time::sleep(delay).await;
                drop((stream, place));
            });
            continue;
        }
        let shards = workers(&shards).iter();
        let emptiest = shards.min_by_key(|shard| shard.connections.load(Ordering::Relaxed));
        if let (Some(shard), Ok(stream)) = (emptiest, stream.into_idle()) {
            shard.serve(Accepted { stream, remote, listener, place });
        }
        let pause = limits.pace(&broker, listener, now_ms);
        if !pause.is_zero() {
            tokio::select! {
                biased;
                () = broker.node.stopping() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }
}

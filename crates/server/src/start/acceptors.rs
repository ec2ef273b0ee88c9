//! Opens and closes the listeners for clients, as the setting `listeners` of this broker says.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_metadata::ConfigMap;
use kalda_model::Tree as _;
use kalda_net::task::spawn_local;
use tokio::task::JoinHandle;

use super::control::Socket;
use super::listener::{ConnectionLimits, bind};
use super::shard::{self, ShardHandle};
use crate::cluster::BoundListener;
use crate::config::{Listener, dynamic_listeners};
use crate::requests::broker::Broker;

/// The pause before another attempt to open a listener.
const OPEN_AGAIN: Duration = Duration::from_secs(10);

/// Runs until the broker stops. `sockets` are those of the file, which the start has bound.
pub(super) async fn run(broker: Arc<Broker>, sockets: Vec<Socket>, shards: Vec<ShardHandle>) {
    let limits = ConnectionLimits::new(broker.replicas.open_files.shares);
    let node = Arc::clone(&broker.node);
    let (bound, open) = (BTreeMap::of(sockets), BTreeMap::new());
    let mut acceptors = Acceptors { broker, limits, shards, bound, open };
    let mut published = node.subscribe();
    loop {
        let own = node.own_settings();
        let wanted = dynamic_listeners::wanted(&node.config, &own).unwrap_or_else(|why| {
            tracing::error!(
                "this broker has the listeners of its file, not the dynamic ones. {why}"
            );
            node.config.listeners.clone()
        });
        let are_all_open = acceptors.change_to(&wanted, &own).await;
        tokio::select! {
            biased;
            () = node.stopping() => return,
            () = published.wait_for(|_| node.own_settings() != own) => {}
            () = tokio::time::sleep(OPEN_AGAIN), if !are_all_open => {}
        }
    }
}

/// The maps have the indexes of listeners.
struct Acceptors {
    broker: Arc<Broker>,
    limits: Arc<ConnectionLimits>,
    shards: Vec<ShardHandle>,
    /// Bound sockets that have no accept loop yet.
    bound: BTreeMap<usize, Box<dyn kalda_net::Listener>>,
    open: BTreeMap<usize, JoinHandle<()>>,
}

impl Acceptors {
    /// Returns whether all are open.
    async fn change_to(&mut self, wanted: &[Listener], own: &ConfigMap) -> bool {
        let cluster = Arc::clone(&self.broker.cluster);
        for (index, bound) in cluster.listeners.iter().enumerate() {
            if !bound.is_closed() && !wanted.contains(&bound.listener) {
                cluster.listeners.set_closed(index, true);
                self.limits.cut_all_of(index);
                self.bound.remove(&index);
                if let Some(acceptor) = self.open.remove(&index) {
                    let _has_freed_the_port = acceptor.await;
                }
                tracing::info!(
                    "closed listener {}, because the dynamic `listeners` lacks it",
                    bound.listener.name
                );
            }
        }
        std::mem::take(&mut self.bound).into_iter().for_each(|socket| self.accept(socket));
        let mut are_all_open = true;
        for listener in wanted {
            let known = cluster.listeners.position(listener);
            if known.is_some_and(|index| !cluster.listeners[index].is_closed()) {
                continue;
            }
            match self.bind(listener.clone(), own.clone()).await {
                Ok(socket) => {
                    tracing::info!(
                        "opened listener {} at {}",
                        listener.name,
                        socket.1.local_addr()
                    );
                    self.accept(socket);
                }
                Err(why) => {
                    tracing::error!("listener {} is not open: {why}", listener.name);
                    are_all_open = false;
                }
            }
        }
        are_all_open
    }

    async fn bind(&self, listener: Listener, own: ConfigMap) -> Result<Socket, String> {
        let cluster = Arc::clone(&self.broker.cluster);
        let work = move || {
            let (node, all) = (&cluster.node, &cluster.listeners);
            let known = all.position(&listener);
            // A listener with port 0 returns to the port that clients know.
            let port = known.map_or(listener.port, |index| all[index].address.port());
            let socket = bind(
                &*node.net,
                &Listener { port, ..listener.clone() },
                node.config.settings.clients.backlog,
            )?;
            let index = match known {
                Some(index) => index,
                None => {
                    let security = cluster.load_listener(&listener, &own)?;
                    all.add(BoundListener::new(listener, socket.local_addr(), security))
                }
            };
            all.set_closed(index, false);
            Ok((index, socket))
        };
        self.broker.node.aside("kalda-listen", work).await.map_err(|error| error.to_string())?
    }

    fn accept(&mut self, (index, socket): Socket) {
        let (broker, limits) = (Arc::clone(&self.broker), Arc::clone(&self.limits));
        let accept = shard::accept(Arc::clone(&broker), index, socket, limits, self.shards.clone());
        let until_closed = async move {
            let mut changes = broker.cluster.listeners.changes.subscribe();
            tokio::select! {
                biased;
                () = changes.wait_for(|()| broker.cluster.listeners[index].is_closed()) => {}
                () = accept => {}
            }
        };
        self.open.insert(
            index,
            spawn_local(super::essential(&self.broker, "an acceptor", until_closed)),
        );
    }
}

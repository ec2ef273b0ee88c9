//! Runs a complete node on the caller's event loop, with the caller's clock, disk and network. The
//! simulator runs many nodes in one thread this way. Except for the threads, it is the same as
//! [`super::Server`].

use std::sync::Arc;

use kalda_env::blocking::Context;
use kalda_net::task::spawn_local;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::{Observer, Prepared, StartError, run_first, stop};
use crate::cluster::quorum::SharedMetadataLog;
use crate::config::BrokerConfig;
use crate::node::Environment;
use crate::requests::broker::Broker;
use crate::start::shard::Shard;

/// A node that runs as tasks of the caller's `LocalSet`.
pub struct LocalServer {
    broker: Arc<Broker>,
    metadata_log: Arc<SharedMetadataLog>,
    shard: JoinHandle<()>,
}

impl LocalServer {
    /// Starts a node and returns once it serves requests. `on_begin` gets an observer of the node
    /// from its beginning.
    ///
    /// # Errors
    /// As for [`super::Server::start`].
    pub async fn start(
        config: BrokerConfig,
        environment: Environment,
        on_begin: impl FnOnce(Observer),
    ) -> Result<Self, StartError> {
        // A real node opens and closes its logs on the main thread.
        let Prepared { broker, metadata_log, first, control } = {
            let _main_thread = Context::Worker.enter();
            super::prepare(config, environment)?
        };
        on_begin(Observer::of(&broker));
        let (handle, shard) = Shard::new();
        let (sender, outcome) = oneshot::channel();
        let ready = Box::new(move |begun| drop(sender.send(begun)));
        spawn_local(run_first(Arc::clone(&broker), first, vec![handle], ready));
        let (control, shard) = (control.run(Arc::clone(&broker)), shard.run(Arc::clone(&broker)));
        let mut shard = spawn_local(async {
            tokio::join!(control, shard);
        });
        let begun = tokio::select! {
            biased;
            begun = outcome => begun,
            _ = &mut shard => {
                let line = broker.node.stop.failure();
                let line = line.unwrap_or_else(|| "stopped while starting".to_owned());
                return Err(StartError(line));
            }
        };
        let node = Self { broker, metadata_log, shard };
        match begun {
            Ok(Ok(())) => Ok(node),
            Ok(Err(StartError(line))) => {
                // A failed disk has already set a better reason.
                node.broker.node.stop.ask(Some(line.clone()));
                Err(StartError(node.broker.node.stop.failure().unwrap_or(line)))
            }
            Err(_) => Err(StartError("the start of the node panicked".to_owned())),
        }
    }

    /// Requests a controlled shutdown and then stops the node, like SIGTERM.
    pub async fn stop(&self) {
        stop::hand_over(&self.broker).await;
        self.broker.node.stop.ask(None);
    }

    /// Waits until the node has stopped, and closes all logs.
    ///
    /// # Errors
    /// The node failed, or a log could not be closed cleanly. The text says why.
    pub async fn wait(self) -> Result<(), StartError> {
        if self.shard.await.is_err() {
            self.broker.node.stop.ask(Some("the event loop of the node panicked".to_owned()));
        }
        let _main_thread = Context::Worker.enter();
        let closed = stop::close(&self.broker, &self.metadata_log);
        match self.broker.node.stop.failure() {
            Some(line) => Err(StartError(line)),
            None => closed.map_err(|error| StartError(error.to_string())),
        }
    }

    /// Returns when the node begins to stop.
    pub async fn stopping(&self) {
        self.broker.node.stopping().await;
    }
}

//! The listeners of this node. Connections know theirs by its index, so a closed listener keeps its entry.

use std::net::SocketAddr;
use std::ops::Index;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use kalda_metadata::ConfigMap;

use super::Cluster;
use super::security::{ListenerSecurity, reload};
use crate::config::Listener;
use crate::node::watched::Watched;

/// How many different listeners can be added between two starts.
const ADDED_MAX: usize = 32;

/// A listener with the address that it is bound to.
#[derive(Debug)]
pub(crate) struct BoundListener {
    pub(crate) listener: Listener,
    pub(crate) address: SocketAddr,
    pub(crate) security: Arc<ListenerSecurity>,
    is_closed: AtomicBool,
}

/// One task adds and closes listeners. All others read without a lock.
#[derive(Debug)]
pub(crate) struct Listeners {
    /// Those of the static configuration, which have the first indexes.
    pub(crate) of_file: Vec<BoundListener>,
    added: [OnceLock<Box<BoundListener>>; ADDED_MAX],
    /// Notified when one is added, opened or closed.
    pub(crate) changes: Watched<()>,
}

impl BoundListener {
    pub(crate) fn new(listener: Listener, address: SocketAddr, security: ListenerSecurity) -> Self {
        Self { listener, address, security: Arc::new(security), is_closed: AtomicBool::new(false) }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }
}

impl Listeners {
    pub(crate) fn new(of_file: Vec<BoundListener>) -> Self {
        Self { of_file, added: Default::default(), changes: Watched::default() }
    }

    /// Also the closed ones, in the order of their indexes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &BoundListener> {
        self.of_file.iter().chain(self.added.iter().map_while(|it| it.get().map(Box::as_ref)))
    }

    pub(crate) fn position(&self, listener: &Listener) -> Option<usize> {
        self.iter().position(|bound| bound.listener == *listener)
    }

    /// Returns its index. [`Cluster::load_listener`] has made sure that there is room.
    pub(crate) fn add(&self, bound: BoundListener) -> usize {
        let index = self.iter().count();
        self.added[index - self.of_file.len()].get_or_init(|| Box::new(bound));
        self.changes.replace(());
        index
    }

    pub(crate) fn set_closed(&self, index: usize, is_closed: bool) {
        self[index].is_closed.store(is_closed, Ordering::SeqCst);
        self.changes.replace(());
    }
}

impl Index<usize> for Listeners {
    type Output = BoundListener;

    #[inline]
    fn index(&self, index: usize) -> &BoundListener {
        self.of_file.get(index).unwrap_or_else(|| {
            self.added[index - self.of_file.len()]
                .get()
                .expect("only `add` gives out such an index")
        })
    }
}

impl Cluster {
    /// Reads the keys and the accounts of a new listener, with the dynamic settings `own`. Waits for the disk.
    pub(crate) fn load_listener(
        &self,
        listener: &Listener,
        own: &ConfigMap,
    ) -> Result<ListenerSecurity, String> {
        if self.listeners.added[ADDED_MAX - 1].get().is_some() {
            return Err(format!("After {ADDED_MAX} new listeners, the broker needs a restart."));
        }
        let config = reload::with_stores(&self.node, own)?;
        let security =
            ListenerSecurity::load(&config, listener, self.listeners[0].security.secret)?;
        match security.issuer() {
            Some(_) => Err(format!(
                "Listener {} has OAUTHBEARER, so it must be in the broker's file.",
                listener.name
            )),
            None => Ok(security),
        }
    }
}

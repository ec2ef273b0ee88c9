//! The open connections, by listener and by the software that the client names in ApiVersions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kalda_extensions::calls::node::RefusedConnection;
use kalda_metrics::{Family, Labels, Page};
use kalda_model::{MonotonicMs, Uuid};
use parking_lot::Mutex;

use super::families::{CONNECTIONS, CONNECTIONS_MAX};
use crate::cluster::Cluster;
use crate::requests::broker::Broker;
use crate::requests::connection::Peer;

/// The maximum number of rows. Clients choose their names, so further ones are counted as `other`.
const ROWS_MAX: usize = 200;
/// How long a refused connection shows in the health. Clients try again within ten seconds.
const REFUSED_MS: i64 = 15_000;

/// Counts the open connections.
#[derive(Debug, Default)]
pub(crate) struct ConnectionMetrics {
    rows: Mutex<BTreeMap<(usize, Software), Arc<AtomicUsize>>>,
    /// The last refusal by a limit for all clients, and that by a limit for one address.
    refused: Mutex<[Option<(MonotonicMs, RefusedConnection)>; 2]>,
}

/// The name and the version of a client library. Empty if the client has not sent them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Software {
    pub(crate) name: String,
    pub(crate) version: String,
}

/// A connection in the count, until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted {
    pub(crate) software: Software,
    /// The id with which the client sends its own metrics.
    pub(crate) telemetry: Option<Uuid>,
    row: Arc<AtomicUsize>,
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.row.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ConnectionMetrics {
    /// Counts the connection of `peer`, or counts it with another software than before.
    pub(crate) fn count(&self, peer: &Peer, software: Software) {
        let mut rows = self.rows.lock();
        let mut key = (peer.listener, software.clone());
        if !rows.contains_key(&key) && rows.len() >= ROWS_MAX {
            rows.retain(|_, open| open.load(Ordering::Relaxed) > 0);
            if rows.len() >= ROWS_MAX {
                key.1 = Software { name: "other".to_owned(), version: String::new() };
            }
        }
        let row = Arc::clone(rows.entry(key).or_default());
        row.fetch_add(1, Ordering::Relaxed);
        drop(rows);
        *peer.counted.lock() = Some(Counted { software, telemetry: None, row });
    }

    /// Notes that a limit has refused a connection.
    pub(crate) fn on_refused(&self, refusal: RefusedConnection, now_ms: MonotonicMs) {
        let place = usize::from(refusal.only_from.is_some());
        self.refused.lock()[place] = Some((now_ms, refusal));
    }

    /// The recent refusal that concerns the most clients.
    pub(crate) fn refused(&self, now_ms: MonotonicMs) -> Option<RefusedConnection> {
        let all = self.refused.lock();
        let recent = all.iter().flatten().find(|(at_ms, _)| now_ms - *at_ms < REFUSED_MS);
        recent.map(|(_, refusal)| refusal.clone())
    }

    /// Writes the number of connections.
    pub(crate) fn write(&self, broker: &Broker, page: &mut Page) {
        page.family(&CONNECTIONS);
        for ((listener, Software { name, version }), open) in &*self.rows.lock() {
            let name = if name.is_empty() { "unknown" } else { name };
            let listener = &*broker.cluster.listeners[*listener].listener.name;
            let labels = [("listener", listener), ("software", name), ("version", version)];
            page.value(&Labels::new(labels), open.load(Ordering::Relaxed));
        }
        page.single(&CONNECTIONS_MAX, broker.replicas.open_files.shares.connections);
    }

    /// Writes the number of connections of each listener.
    pub(super) fn write_by_listener(&self, cluster: &Cluster, family: &Family, page: &mut Page) {
        let rows = self.rows.lock();
        page.family(family);
        for (index, bound) in cluster.listeners.iter().enumerate().filter(|(_, it)| !it.is_closed())
        {
            let own = rows.iter().filter(|((listener, _), _)| *listener == index);
            let count = own.fold(0, |sum, (_, open)| sum + open.load(Ordering::Relaxed));
            page.value(&Labels::new([("listener", &*bound.listener.name)]), count);
        }
    }
}

//! Leaves a broker whose machine or network has failed, long before `request.timeout.ms`.
//!
//! Such a broker does not close its connections, so it looks like a slow one. The cluster knows the
//! difference. While a response is late, the client asks the other brokers for metadata. It closes a
//! connection only if a broker has disappeared from the metadata.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_net::task::spawn;
use tokio::time::{Instant, sleep, timeout};

use super::{AutoCreate, Cluster, PATIENCE};
use crate::bootstrap::HostPort;
use crate::config::Bootstrap;
use crate::connection::{URGENT, URGENT_INTERVAL};

/// The least time between two questions, so that one serves all late requests.
const PAUSE: Duration = Duration::from_millis(100);

/// The questions to other brokers.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    /// The brokers that have not answered yet. They may be the silent ones: a healthy leader is late, too,
    /// while it waits for a silent follower.
    open: BTreeSet<HostPort>,
    last_at: Option<Instant>,
    /// Brokers are asked in turn, because more than one may have failed.
    turn: usize,
}

impl Inquiries {
    /// Chooses the broker to ask, unless it is too early.
    fn begin(&mut self, mut others: Vec<HostPort>) -> Option<HostPort> {
        others.retain(|address| !self.open.contains(address));
        if others.is_empty() || self.last_at.is_some_and(|at| at.elapsed() < PAUSE) {
            return None;
        }
        (self.turn, self.last_at) = (self.turn + 1, Some(Instant::now()));
        let other = others.swap_remove(self.turn % others.len());
        self.open.insert(other.clone());
        Some(other)
    }
}

impl Cluster {
    /// The broker at this address is late with a response. Asks another one in the background.
    pub(super) fn on_late(&self, late: &HostPort) {
        let mut others = self.addresses();
        if others.len() < 2 || self.config.bootstrap == Bootstrap::Controllers {
            return;
        }
        others.retain(|address| address != late);
        let Some(cluster) = self.own.upgrade() else { return };
        let Some(other) = self.inquiries.lock().begin(others) else { return };
        spawn(async move {
            let ask = async {
                let connection = cluster.connect(&other, "a known node").await?;
                cluster.refresh_at(connection, Some(Vec::new()), AutoCreate::Forbidden).await
            };
            // After a failure the late request asks again.
            let _asked = timeout(PATIENCE, ask).await;
            cluster.inquiries.lock().open.remove(&other);
        });
    }

    /// Runs beside an attempt to connect. Returns when no broker has this address any more.
    pub(super) async fn until_gone(&self, address: &HostPort) {
        let begun = Instant::now();
        sleep(URGENT.start).await;
        while self.addresses().contains(address) {
            self.on_late(address);
            sleep(if begun.elapsed() < URGENT.end { URGENT_INTERVAL } else { PATIENCE }).await;
        }
    }

    /// New metadata has replaced the brokers with these addresses.
    pub(super) fn on_brokers_replaced(&self, before: &[HostPort]) {
        let now = self.addresses();
        if before == now || before.iter().all(|address| now.contains(address)) {
            return;
        }
        // A bootstrap server may be another name of the missing broker.
        let links = self.links.lock();
        for (_, link) in links.iter().filter(|(address, _)| !now.contains(address)) {
            let connection = link.try_lock().ok().and_then(|link| link.connection.clone());
            connection.inspect(|connection| connection.doubt());
        }
    }
}

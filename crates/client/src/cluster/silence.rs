//! Leaves a broker whose machine or network has failed, long before `request.timeout.ms`.
//!
//! Such a broker does not close its connections, so it looks like a slow one. The cluster knows the
//! difference. While a response is late, the client asks the other brokers for metadata. It closes a
//! connection only if a broker has disappeared from the metadata.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use kalda_net::task::spawn;
use tokio::time::{sleep, timeout};

use super::{AutoCreate, Cluster, PATIENCE};
use crate::bootstrap::HostPort;
use crate::config::Bootstrap;

/// The questions to other brokers. A client has one in flight at most.
#[derive(Debug, Default)]
pub(super) struct Inquiry {
    is_running: AtomicBool,
    /// Brokers are asked in turn, because more than one may have failed.
    turn: AtomicUsize,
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
        if others.is_empty() || self.inquiry.is_running.swap(true, Ordering::AcqRel) {
            return;
        }
        let turn = self.inquiry.turn.fetch_add(1, Ordering::Relaxed);
        let other = others.swap_remove(turn % others.len());
        spawn(async move {
            let ask = async {
                let connection = cluster.connect(&other, "a known node").await?;
                cluster.refresh_at(connection, Some(Vec::new()), AutoCreate::Forbidden).await
            };
            // After a failure the late request asks again. The pause serves all late requests with one question.
            let _asked = tokio::join!(timeout(PATIENCE, ask), sleep(PATIENCE / 2));
            cluster.inquiry.is_running.store(false, Ordering::Release);
        });
    }

    /// Runs beside an attempt to connect. Returns when no broker has this address any more.
    pub(super) async fn until_gone(&self, address: &HostPort) {
        while self.addresses().contains(address) {
            sleep(PATIENCE).await;
            self.on_late(address);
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

//! Writes responses. A large one in memory counts against a budget, and its client may keep it there only while no other
//! client needs that memory.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Connection, Ended};

/// A connection is closed if the budget is contended at two looks in a row, which are this far apart.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Connection {
    /// Writes the outbox, and waits until the client has taken it.
    pub(super) async fn write_all(&mut self) -> io::Result<()> {
        while !self.outbox.is_empty() {
            self.outbox.write_some(&self.stream).await?;
            self.peer.active_ms.store(self.broker.node.clock.monotonic_ms().0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Like [`Connection::write_all`], within the budget.
    pub(super) async fn write_large(&mut self) -> Result<(), Ended> {
        let budget = Arc::clone(&self.broker.clients.memory.responses);
        let bytes = self.outbox.memory_bytes();
        // A burst of such responses must not outrun the looks.
        let may_wait = budget.used() <= budget.limit() + budget.limit() / 2;
        let _grant = budget.charge(bytes);
        let patience = async {
            let mut was_contended = false;
            if !may_wait {
                return;
            }
            loop {
                tokio::time::sleep(LOOK_EVERY).await;
                // A single response may be larger than the budget.
                let is_contended = budget.used() > bytes.max(budget.limit()) || budget.is_awaited();
                if std::mem::replace(&mut was_contended, is_contended) && is_contended {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            written = self.write_all() => Ok(written?),
            () = patience => Err(Ended::Stalled(bytes)),
        }
    }
}

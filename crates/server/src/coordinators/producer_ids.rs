//! The producer ids of this broker, in blocks from the controller (KIP-730). The broker requests
//! the next block before the current one is used up, so that producers do not wait.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::calls::backup::PRODUCER_ID_GAP;
use kalda_model::ProducerId;
use kalda_net::task::spawn_local;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::allocate_producer_ids::AllocateProducerIdsRequest;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::coordinators::Coordinators;
use crate::node::pauses::Pauses;

/// The broker requests the next block when fewer ids are left.
const LEFT_MIN: i64 = 100;
/// How long a producer waits for a block before it gets COORDINATOR_LOAD_IN_PROGRESS.
const WAIT: Duration = Duration::from_secs(10);
/// The first and the longest pause before a failed request for a block is repeated.
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// The unused ids. They are lost in a restart, after which the broker requests a new block.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    stock: Mutex<Stock>,
    /// Notified when a block arrives.
    filled: Notify,
}

/// Blocks in the order of their arrival: at most the current one and the next.
#[derive(Debug, Default)]
struct Stock {
    blocks: VecDeque<Range<i64>>,
    /// Whether a request for a block is in flight. Producers share it (KAFKA-20058).
    is_requesting: bool,
}

impl Stock {
    /// After a mirror or a restore has reserved ids, producers of its source may come with the lower ones.
    fn drop_retired(&mut self, next_of_cluster: i64) {
        self.blocks.retain(|block| next_of_cluster - block.end < PRODUCER_ID_GAP);
    }

    fn take(&mut self) -> Option<ProducerId> {
        let id = self.blocks.iter_mut().find_map(Iterator::next);
        self.blocks.retain(|block| !block.is_empty());
        id.map(ProducerId)
    }

    /// Whether the caller must request a block now.
    fn begin_request(&mut self) -> bool {
        let left: i64 = self.blocks.iter().map(|block| block.end - block.start).sum();
        let is_due = !self.is_requesting && left < LEFT_MIN;
        self.is_requesting |= is_due;
        is_due
    }

    fn end_request(&mut self, block: Range<i64>) {
        self.is_requesting = false;
        self.blocks.push_back(block);
    }
}

impl ProducerIds {
    /// Returns an id that no other producer of the cluster has.
    pub(crate) async fn next(
        &self,
        coordinators: &Arc<Coordinators>,
    ) -> Result<ProducerId, ErrorCode> {
        let taken = tokio::time::timeout(WAIT, self.take(coordinators)).await;
        taken.map_err(|_| ErrorCode::CoordinatorLoadInProgress)
    }

    async fn take(&self, coordinators: &Arc<Coordinators>) -> ProducerId {
        loop {
            let filled = self.filled.notified();
            tokio::pin!(filled);
            // Registered before the check, so that no notification is missed.
            filled.as_mut().enable();
            let (taken, is_due) = {
                let mut stock = self.stock.lock();
                stock.drop_retired(coordinators.node.image().next_producer_id);
                (stock.take(), stock.begin_request())
            };
            if is_due {
                let coordinators = Arc::clone(coordinators);
                spawn_local(async move { coordinators.producer_ids.fill(&coordinators).await });
            }
            match taken {
                Some(id) => return id,
                None => filled.await,
            }
        }
    }

    /// Requests a block until one arrives. If a response is lost, its ids stay unused, because the
    /// controller never assigns a block twice (KAFKA-20114).
    async fn fill(&self, coordinators: &Arc<Coordinators>) {
        let mut pauses = Pauses::new(RETRY, RETRY_MAX);
        loop {
            match block(coordinators).await {
                Ok(block) => {
                    self.stock.lock().end_request(block);
                    return self.filled.notify_waiters();
                }
                Err(error) => tracing::warn!("cannot get producer ids: {}", error.message()),
            }
            tokio::select! {
                biased;
                () = coordinators.node.stopping() => return,
                () = tokio::time::sleep(pauses.next()) => {}
            }
        }
    }
}

async fn block(coordinators: &Arc<Coordinators>) -> Result<Range<i64>, ErrorCode> {
    let request = AllocateProducerIdsRequest {
        broker_id: coordinators.node.id.0,
        broker_epoch: coordinators.node.epoch().0,
        ..AllocateProducerIdsRequest::default()
    };
    let result =
        coordinators.cluster.controller_channel.call(&coordinators.cluster, &request).await;
    let response = result.map_err(|error| {
        tracing::debug!(%error, "the controller returned no producer ids");
        ErrorCode::NetworkException
    })?;
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) if response.producer_id_len > 0 => {
            let first = response.producer_id_start;
            Ok(first..first.saturating_add(i64::from(response.producer_id_len)))
        }
        Some(ErrorCode::None) | None => Err(ErrorCode::UnknownServerError),
        Some(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_id_is_used_twice_and_the_next_block_is_requested_early() {
        let mut stock = Stock::default();
        assert_eq!(stock.take(), None);
        assert!(stock.begin_request());
        assert!(!stock.begin_request(), "a request is in flight");
        stock.end_request(0..1000);
        let mut given = Vec::new();
        while given.len() < 901 {
            assert!(!stock.begin_request(), "{} given", given.len());
            given.extend(stock.take());
        }
        assert!(stock.begin_request());
        // The remaining ids are used in the meantime.
        given.extend(stock.take());
        assert!(!stock.begin_request());
        stock.end_request(3000..4000);
        while let Some(id) = stock.take() {
            given.push(id);
        }
        let expected: Vec<_> = (0..1000).chain(3000..4000).map(ProducerId).collect();
        assert_eq!(given, expected);
    }
}

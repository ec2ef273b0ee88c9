//! Searches of Kalda's console: the leader leaves out batches without a match.

use std::sync::Arc;

use kalda_inspect::LeaderSearch;

use super::Fetched;
use crate::requests::broker::Broker;

/// Runs a search on another thread, because this one serves other clients. Few run at the same time,
/// so that they never slow down producers. Also returns the microseconds that it took, for the quota of
/// the client.
pub(super) async fn reduce(
    broker: &Broker,
    search: LeaderSearch,
    mut fetched: Vec<Fetched>,
) -> (Vec<Fetched>, i64) {
    let _place = broker.clients.searches.acquire().await;
    let _memory = broker.clients.take_work_memory(&broker.node).await;
    let record_bytes_max = broker.node.config.settings.memory.batch_bytes_max();
    let clock = Arc::clone(&broker.node.clock);
    let searched = tokio::task::spawn_blocking(move || {
        let begun_us = clock.monotonic_us();
        for partition in &mut fetched {
            // Records that cannot be read stay as they are. Sending them reports the problem.
            let _unreadable =
                partition.records.reduce(|batches| search.reduce(batches, record_bytes_max));
        }
        (fetched, clock.monotonic_us() - begun_us)
    });
    searched.await.unwrap_or_default()
}

//! Fetches from views with a filter: the broker removes the records that do not match.

use std::sync::Arc;

use kalda_filter::{Filter, Tombstones};
use kalda_metadata::TopicImage;
use kalda_partitions::hosted::FetchedRecords;
use kalda_protocol::ErrorCode;

use super::Fetched;
use crate::requests::broker::Broker;

/// The views that a read has found, by the index of the result.
pub(super) type Filtered = Vec<(usize, Arc<TopicImage>)>;

/// Filters on another thread. Returns the microseconds that it took, for the quota of the client.
pub(super) async fn filter(broker: &Broker, fetched: &mut [Fetched], views: Filtered) -> i64 {
    let mut jobs = Vec::new();
    for (at, view) in views {
        let Fetched { records, hosted: Some(hosted), .. } = &mut fetched[at] else { continue };
        if !records.is_empty() {
            // The result has no records until the filter has passed them.
            jobs.push((at, view, hosted.log_config(), std::mem::take(records)));
            fetched[at].error = ErrorCode::UnknownServerError;
        }
    }
    if jobs.is_empty() {
        return 0;
    }
    let (views, image) = (&broker.clients.views, broker.node.image());
    let scanned = jobs.iter().map(|(_, view, _, records)| (&**view, records.len()));
    let _turn = views.turn(&broker.node, &image, scanned).await;
    let clock = Arc::clone(&broker.node.clock);
    let work = move || {
        let results = jobs.into_iter().map(|(at, view, config, mut records)| {
            let (begun_us, scanned) = (clock.monotonic_us(), records.len());
            let is_table = config.cleanup_policy.compact;
            let tombstones = if is_table { Tombstones::Passed } else { Tombstones::Tested };
            let applied = apply(&view, &mut records, tombstones, config.max_decompressed_bytes);
            (at, view, applied.map(|()| records), scanned, clock.monotonic_us() - begun_us)
        });
        results.collect::<Vec<_>>()
    };
    let mut thread_us = 0;
    for (at, view, result, scanned, spent_us) in views.aside(&broker.node, work).await {
        thread_us += spent_us;
        views.count(&view, scanned, result.as_ref().ok().map(FetchedRecords::len), spent_us);
        (fetched[at].error, fetched[at].records) = match result {
            Ok(records) => (ErrorCode::None, records),
            Err(error) => (error, FetchedRecords::default()),
        };
    }
    thread_us
}

fn apply(
    view: &TopicImage,
    records: &mut FetchedRecords,
    tombstones: Tombstones,
    decompressed_max: usize,
) -> Result<(), ErrorCode> {
    // A later release may know more terms.
    let filter = Filter::parse(view.filter().unwrap_or_default());
    let (filter, mut result) = (filter.map_err(|_| ErrorCode::InvalidConfig)?, Ok(()));
    let reduced = records.reduce(|batches| {
        let shown = filter.apply(batches, tombstones, decompressed_max);
        shown.inspect_err(|_| result = Err(ErrorCode::CorruptMessage)).unwrap_or_default()
    });
    reduced.map_err(|_| ErrorCode::KafkaStorageError).and(result)
}

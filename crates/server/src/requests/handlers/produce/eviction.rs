//! Lets a request wait for the pages that it needs from the disk. Its appends would read them one at a time, and
//! block the event loop.

use std::time::Duration;

use kalda_partitions::hosted::EvictedPage;
use kalda_protocol::produce::ProduceView;

use super::find;
use crate::requests::broker::Broker;

/// A disk that hangs loses its leaders. The producer learns of that after at most this time.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

#[inline]
pub(super) fn is_awaited(broker: &Broker, version: i16, request: &ProduceView<'_>) -> bool {
    !evicted(broker, version, request).is_empty()
}

pub(super) async fn await_pages(broker: &Broker, version: i16, request: &ProduceView<'_>) {
    let pages = evicted(broker, version, request);
    let Some(mut loaded) = broker.node.load_pages(pages) else { return };
    while tokio::time::timeout(LOOK_AGAIN, &mut loaded).await.is_err()
        && is_awaited(broker, version, request)
    {}
}

#[inline]
fn evicted(broker: &Broker, version: i16, request: &ProduceView<'_>) -> Vec<EvictedPage> {
    let (image, now_ms) = (broker.node.image(), broker.node.clock.monotonic_ms());
    let mut pages = Vec::new();
    for topic in request.topics() {
        let led = topic
            .partitions()
            .filter_map(|it| find(broker, version, &image, &topic, it.index).ok())
            .filter(|hosted| hosted.followed().is_none());
        pages.extend(led.filter_map(|hosted| hosted.evicted_page(now_ms)));
    }
    pages
}

//! Finds the pages that a request needs from the disk. Its appends would read them one at a time, and block
//! the event loop.

use kalda_protocol::produce::ProduceView;
use kalda_storage::LastPage;

use super::find;
use crate::requests::broker::Broker;

#[inline]
pub(super) fn pages(broker: &Broker, version: i16, request: &ProduceView<'_>) -> Vec<LastPage> {
    let (image, now_ms) = (broker.node.image(), broker.node.clock.monotonic_ms());
    let mut pages = Vec::new();
    for topic in request.topics() {
        let hosted = topic
            .partitions()
            .filter_map(|it| find(broker, version, &image, &topic, it.index).ok());
        pages.extend(hosted.filter_map(|hosted| hosted.evicted_page(now_ms)));
    }
    pages
}

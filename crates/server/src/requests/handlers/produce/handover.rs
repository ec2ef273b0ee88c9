//! Lets a request wait for a new leader that still copies the last records of the former one. That takes
//! a few milliseconds, and an error would cost the producer a retry with its backoff.

use std::sync::Arc;
use std::time::Duration;

use kalda_partitions::HostedPartition;
use kalda_protocol::produce::ProduceView;

use super::all_hosted;
use crate::requests::broker::Broker;

/// The later requests of the connection wait too, also those for other partitions.
const WAIT_MAX: Duration = Duration::from_secs(1);

#[inline]
pub(super) fn is_awaited(broker: &Broker, version: i16, request: &ProduceView<'_>) -> bool {
    broker.replicas.handovers.has_open() && !taking_over(broker, version, request).is_empty()
}

pub(super) async fn await_end(broker: &Broker, version: i16, request: &ProduceView<'_>) {
    if !broker.replicas.handovers.has_open() {
        return;
    }
    let awaited = taking_over(broker, version, request);
    let all = async {
        for hosted in &awaited {
            broker.replicas.handovers.until_taken_over(hosted).await;
        }
    };
    let _is_late = tokio::time::timeout(WAIT_MAX, all).await;
}

#[cold]
fn taking_over(
    broker: &Broker,
    version: i16,
    request: &ProduceView<'_>,
) -> Vec<Arc<HostedPartition>> {
    let mut found = all_hosted(broker, version, request);
    found.retain(|hosted| hosted.is_taking_over());
    found
}

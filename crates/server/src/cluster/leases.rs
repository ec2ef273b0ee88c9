//! Applies the controller's response to the leases that a heartbeat has requested.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::Offset;
use kalda_net::task::spawn_local;
use kalda_partitions::leases::LeaseRequest;
use kalda_protocol::messages::broker_heartbeat::BrokerHeartbeatResponse;

use super::Cluster;

pub(super) fn on_response(
    cluster: &Arc<Cluster>,
    request: LeaseRequest,
    response: &BrokerHeartbeatResponse,
) {
    if response.error_code != 0 || request.topics.is_empty() {
        return;
    }
    if response.is_fenced {
        return cluster.leases.revoke();
    }
    let lease_ms = match response.kalda_lease_ms {
        // Apache Kafka's controller always waits for the end of the session.
        ..0 => cluster.node.config.settings.controller.session_timeout_ms,
        lease_ms => lease_ms,
    };
    let (cluster, end) = (Arc::clone(cluster), Offset(response.kalda_metadata_end));
    spawn_local(async move {
        // After a pause, this metadata says which leaderships the broker has lost.
        let lease = Duration::from_millis(lease_ms.unsigned_abs());
        let _expired = tokio::time::timeout(lease, cluster.node.published(end)).await;
        if cluster.node.published_end() >= end {
            cluster.leases.grant(&request, lease_ms);
        }
    });
}

//! Registers this node's controller with the active one (`ControllerRegistrationManager`, KIP-919):
//! its listeners and supported features.

use std::sync::Arc;
use std::time::Duration;

use kalda_controller::SUPPORTED_FEATURES;
use kalda_extensions::builds::Build;
use kalda_metadata::CONTROLLER_RELEASE;
use kalda_model::Uuid;
use kalda_protocol::messages::controller_registration::{
    ControllerRegistrationRequest, Feature, Listener,
};
use kalda_security::SecurityProtocol;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::node::pauses::Pauses;

/// The first pause before a retry; it doubles up to the longest. At the start of a cluster, the first
/// request comes before a controller is elected. Tools address this controller soon afterwards.
const RETRY: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// Returns when the active controller has accepted the registration, or the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let endpoints = cluster.controller_endpoints();
    if endpoints.is_empty() {
        // A single node has no controller listener, and needs no registration.
        return;
    }
    let listeners = endpoints.into_iter().map(|(name, address)| Listener {
        host: address.host,
        port: address.port,
        security_protocol: cluster.node.config.protocol_of(&name).map_or(0, SecurityProtocol::code),
        name,
    });
    let build = Build::current().feature();
    let of_release = SUPPORTED_FEATURES.iter().chain(&CONTROLLER_RELEASE);
    let own = [(&*build, 0, 1)];
    let features = of_release.chain(&own).map(|(name, min, max)| Feature {
        name: (*name).to_owned(),
        min_supported_version: *min,
        max_supported_version: *max,
    });
    let request = ControllerRegistrationRequest {
        controller_id: cluster.node.id.0,
        incarnation_id: Uuid::from_bytes(kalda_env::random_uuid_bytes(&*cluster.node.rng)),
        zk_migration_ready: false,
        listeners: listeners.collect(),
        features: features.collect(),
    };
    let mut pauses = Pauses::new(RETRY, RETRY_MAX);
    loop {
        let asked = tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            asked = cluster.controller_channel.call(&cluster, &request) => asked,
        };
        match asked {
            Ok(response) if response.error_code == 0 => return,
            Ok(response) => tracing::warn!(
                "the active controller refused the registration of this controller: {}",
                response.error_message.unwrap_or_default()
            ),
            Err(error) => tracing::debug!(%error, "this controller is not registered yet"),
        }
        tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            () = sleep(pauses.next()) => {}
        }
    }
}

//! What a broker tells the cluster about its release, and the releases beside which it does not start.

use kalda_controller::SUPPORTED_FEATURES;
use kalda_extensions::builds::Build;
use kalda_metadata::{
    BROKER_RELEASE, Image, KALDA_OBJECT_STORE, KALDA_REPLICAS_MAX, KALDA_TABLES, REPLICAS_PER_LEVEL,
};
use kalda_protocol::messages::broker_registration::Feature;
use tokio::time::Instant;

use crate::node::Node;
use crate::node::start_error::StartError;

/// The features in the broker's registration.
pub(super) fn features(node: &Node) -> Vec<Feature> {
    let store = node.config.settings.tier.as_ref().map(|_| (KALDA_OBJECT_STORE, 0, 1));
    let tables = node.can_write_tables().then_some((KALDA_TABLES, 0, 1));
    let build = Build::current().feature();
    let replicas_max = node.config.settings.memory.replicas_max() / REPLICAS_PER_LEVEL;
    let replicas_max = i16::try_from(replicas_max.max(1)).unwrap_or(i16::MAX);
    let of_node = [(&*build, 0, 1), (KALDA_REPLICAS_MAX, 0, replicas_max)];
    let all = SUPPORTED_FEATURES.iter().copied().chain(BROKER_RELEASE).chain(store).chain(tables);
    let feature = |(name, min, max): (&str, i16, i16)| Feature {
        name: name.to_owned(),
        min_supported_version: min,
        max_supported_version: max,
    };
    all.map(feature).chain(of_node.map(feature)).collect()
}

/// Keeps the broker out of a cluster in which another broker runs Kalda 0.1. The controller refuses the opposite case.
///
/// After a stop of all nodes, their old registrations look alive until the controller fences them. So this waits
/// for two session timeouts before it refuses.
pub(super) async fn check(node: &Node) -> Result<(), StartError> {
    let old = |image: &Image| image.unsupported_brokers().find(|id| *id != node.id);
    let deadline = Instant::now() + 2 * node.config.settings.lifecycle.session_timeout;
    if let Some(id) = old(&node.image()) {
        tracing::warn!("broker {id} has registered with Kalda 0.1: waiting until it is fenced");
    }
    while let Some(id) = old(&node.image()) {
        if node.is_stopping() {
            return Err(StartError("stopped while starting".to_owned()));
        }
        if Instant::now() >= deadline {
            return Err(StartError(format!(
                "broker {id} runs Kalda 0.1, which cannot share a cluster with this release: upgrade all nodes to 0.2 first, or stop them all before you upgrade them (docs/upgrade.md)"
            )));
        }
        node.until_seen(|image| old(image).is_none()).await;
    }
    Ok(())
}

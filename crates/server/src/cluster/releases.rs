//! Keeps a broker out of a cluster in which another broker runs Kalda 0.1.0. The controller refuses the opposite case.

use kalda_metadata::Image;
use tokio::time::Instant;

use crate::node::Node;
use crate::node::start_error::StartError;

/// After a stop of all nodes, their old registrations look alive until the controller fences them. So this waits
/// for two session timeouts before it refuses.
pub(super) async fn check(node: &Node) -> Result<(), StartError> {
    let old = |image: &Image| image.unsupported_brokers().find(|id| *id != node.id);
    let deadline = Instant::now() + 2 * node.config.settings.lifecycle.session_timeout;
    if let Some(id) = old(&node.image()) {
        tracing::warn!("broker {id} has registered with Kalda 0.1.0: waiting until it is fenced");
    }
    while let Some(id) = old(&node.image()) {
        if node.is_stopping() {
            return Err(StartError("stopped while starting".to_owned()));
        }
        if Instant::now() >= deadline {
            return Err(StartError(format!(
                "broker {id} runs Kalda 0.1.0, which cannot share a cluster with this release: upgrade all nodes to 0.1.1 first, or stop them all before you upgrade them (docs/upgrade.md)"
            )));
        }
        node.until_seen(|image| old(image).is_none()).await;
    }
    Ok(())
}

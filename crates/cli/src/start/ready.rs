//! The log lines of a node that serves: its addresses, and the lines of Kafka that scripts and test containers
//! wait for.

use kalda_model::BrokerId;
use kalda_server::Server;

use super::Surroundings;

/// A broker under ZooKeeper has this variable. Programs that set it wait for the line of such a broker.
const ZOOKEEPER: &str = "KAFKA_ZOOKEEPER_CONNECT";

/// Logs the lines. The node must serve its clients already.
pub(super) fn announce(server: &Server, node: BrokerId, place: Surroundings) {
    if cfg!(debug_assertions) {
        tracing::info!(
            "this build is not optimised; `cargo run --release -- start` is much faster"
        );
    }
    for (listener, bound, dialled) in server.listeners() {
        tracing::info!("listening on {listener}://{bound}; clients connect to {dialled}");
    }
    if let Some(address) = server.controller_address() {
        tracing::info!("listening on {address} for brokers and other controllers");
    }
    if let Some((address, url)) = server.metrics_address().zip(metrics_url(server)) {
        let is_hidden = address.ip().is_loopback() && matches!(place, Surroundings::Image(_));
        let hint = |variables: &str| match is_hidden {
            true => format!(" inside this container; for others, publish 9404 and set {variables}"),
            false => String::new(),
        };
        let listener = "KAFKA_METRICS_LISTENER=:9404";
        tracing::info!("metrics are at {url}/metrics{}", hint(listener));
        if server.has_console() {
            let hint = hint(&format!("{listener} and KAFKA_CONSOLE_ACCESS=network"));
            tracing::info!("the console is at {url}/{hint}");
        }
    }
    for (port, url) in server.http_urls() {
        tracing::info!("the {} is at {url}", port.title());
    }
    tracing::info!("[KafkaRaftServer nodeId={node}] Kafka Server started");
    if std::env::var_os(ZOOKEEPER).is_some() {
        tracing::info!("[KafkaServer id={node}] started");
    }
    if !server.addresses().is_empty() {
        tracing::info!(
            "[BrokerLifecycleManager id={node}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING."
        );
    }
    if let Surroundings::Image(lines) = place {
        lines.iter().for_each(|line| tracing::info!("{line}"));
    }
}

/// The port of the metrics and the console, for a browser on this machine.
pub(super) fn metrics_url(server: &Server) -> Option<String> {
    let (scheme, address) = (server.metrics_scheme(), server.metrics_address()?);
    Some(match address.ip().is_unspecified() {
        true => format!("{scheme}://localhost:{}", address.port()),
        false => format!("{scheme}://{address}"),
    })
}

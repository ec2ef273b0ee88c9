//! The web console of this node, and how it reaches the cluster.

use std::sync::Arc;

use kalda_client::Properties;
use kalda_console::{ClusterLogin, Console, Surroundings, Watch, Webhook};
use kalda_security::SecurityProtocol;

use crate::cluster::BoundListener;
use crate::cluster::security::ListenerSettings;
use crate::config::AdvertisedHost;
use crate::node::Node;
use crate::requests::broker::Broker;

/// The mechanisms with a user name and a password, the safest first.
const MECHANISMS: &[&str] = &["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];
/// The settings with which a client checks the certificate of a broker.
const TRUST: &[&str] = &[
    "ssl.truststore.type",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.certificates",
];

/// The file of the history in the first log directory. Kafka ignores it.
const HISTORY: &str = "kalda-history";

/// The console; `None` on a node without clients.
pub(crate) fn open(broker: &Broker) -> Option<Console> {
    let of_clients = broker.cluster.listeners.iter().filter(|bound| !bound.listener.is_controllers);
    // With SASL, the console must know its user, even if other listeners are open to everyone.
    let bound = of_clients.min_by_key(|bound| match bound.listener.protocol {
        SecurityProtocol::SaslSsl => 0,
        SecurityProtocol::SaslPlaintext => 1,
        SecurityProtocol::Plaintext => 2,
        SecurityProtocol::Ssl => 3,
    })?;
    Some(Console::new(broker.node.config.settings.console.clone(), target(&broker.node, bound)))
}

/// What measures this node. It begins with the endpoint of the metrics.
pub(crate) fn watch(node: &Node) -> Arc<Watch> {
    let labels = vec![("cluster", node.cluster_id.to_string()), ("node", node.id.to_string())];
    // The address was checked with the configuration.
    let webhook = node.config.settings.alerts_url.as_deref();
    Arc::new(Watch::new(Surroundings {
        clock: Arc::clone(&node.clock),
        disk: Arc::clone(&node.disk),
        path: node.directories.first().map(|directory| directory.path().join(HISTORY)),
        webhook: webhook.and_then(|url| Webhook::new(url, labels).ok()),
    }))
}

fn target(node: &Node, bound: &BoundListener) -> ClusterLogin {
    let listener = &bound.listener;
    let settings = ListenerSettings { config: &node.config, listener: &listener.name };
    let mut properties = Properties::default();
    properties.set("security.protocol", listener.protocol.name());
    if listener.protocol.has_tls() {
        for name in TRUST {
            settings.get(name).into_iter().for_each(|value| properties.set(*name, value));
        }
    }
    let enabled = |name: &&&str| bound.security.enabled(name).is_some();
    let mechanisms = MECHANISMS.iter().filter(enabled).map(|name| (*name).to_owned());
    let mechanisms = match listener.protocol.has_sasl() {
        true => mechanisms.collect(),
        false => Vec::new(),
    };
    ClusterLogin { properties, mechanisms, bootstrap: address(bound) }
}

/// The address for clients on this machine.
fn address(bound: &BoundListener) -> String {
    let (host, port) = match &bound.listener.advertised {
        AdvertisedHost::Fixed { host, port } => (host.clone(), *port),
        AdvertisedHost::AsDialled { .. } if bound.address.ip().is_unspecified() => {
            ("localhost".to_owned(), 0)
        }
        AdvertisedHost::AsDialled { .. } => (bound.address.ip().to_string(), 0),
    };
    let port = if port == 0 { bound.address.port() } else { port };
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

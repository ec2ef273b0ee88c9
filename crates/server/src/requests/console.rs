//! The web console of this node, and how it reaches the cluster.

use std::sync::Arc;

use kalda_client::Properties;
use kalda_console::{ClusterLogin, Console, SignOn, Surroundings, Watch, Webhook};
use kalda_security::SecurityProtocol;

use crate::cluster::BoundListener;
use crate::cluster::security::ListenerSettings;
use crate::config::{AdvertisedHost, BrokerConfig};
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
    let config = &broker.node.config;
    let bound = listener(config, &broker.cluster.listeners.of_file)?;
    let sign_on = sign_on(config, bound).expect("the start has checked it");
    Some(Console::new(
        config.settings.console.clone(),
        ClusterLogin { sign_on, ..target(broker, bound) },
    ))
}

/// Checks that single sign-on can take effect, if the settings ask for it.
///
/// # Errors
/// One line that names the setting to change.
pub(crate) fn check(config: &BrokerConfig, listeners: &[BoundListener]) -> Result<(), String> {
    listener(config, listeners).map_or(Ok(()), |bound| sign_on(config, bound).map(drop))
}

/// The listener to which the console connects.
pub(crate) fn listener<'a>(
    config: &BrokerConfig,
    all: &'a [BoundListener],
) -> Option<&'a BoundListener> {
    // With SASL, the console must know its user, even if other listeners are open to everyone.
    let rank = |bound: &BoundListener| match bound.listener.protocol {
        SecurityProtocol::SaslSsl => 0,
        SecurityProtocol::SaslPlaintext => 1,
        SecurityProtocol::Plaintext => 2,
        SecurityProtocol::Ssl => 3,
    };
    let lacks_tokens = |bound: &BoundListener| {
        config.settings.console.oidc.is_some() && bound.security.issuer().is_none()
    };
    all.iter()
        .filter(|bound| !bound.listener.is_controllers)
        .min_by_key(|bound| (lacks_tokens(bound), rank(bound)))
}

fn sign_on(config: &BrokerConfig, bound: &BoundListener) -> Result<Option<SignOn>, String> {
    let Some(settings) = &config.settings.console.oidc else { return Ok(None) };
    let missing = "console.oidc.client.id needs a listener with OAUTHBEARER, because the console logs in with the token of its user";
    let (rules, tls) = bound.security.issuer().ok_or(missing)?;
    SignOn::new(settings.clone(), rules.clone(), tls).map(Some)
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

fn target(broker: &Broker, bound: &BoundListener) -> ClusterLogin {
    let (node, memory) = (&broker.node, Arc::clone(&broker.clients.memory.readers));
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
    let (mechanisms, needs_login) = (mechanisms.collect(), listener.protocol.has_sasl());
    ClusterLogin {
        properties,
        needs_login,
        mechanisms,
        sign_on: None,
        bootstrap: address(bound),
        memory,
        password_changes: Arc::clone(&broker.clients.password_changes),
    }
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

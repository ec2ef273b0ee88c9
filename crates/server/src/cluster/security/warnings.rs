//! Mistakes in the security settings that a node can find at its start. Clients and other nodes report
//! them only as failed handshakes and refused requests.

use std::sync::atomic::Ordering::Relaxed;

use kalda_security::sasl::ClientCredentials;
use kalda_security::tls::{MappingRules, OwnCertificate};
use kalda_security::{Principal, SecurityProtocol};

use super::listener::{needs_login, tls_setting};
use super::{ListenerSettings, PeerSecurity};
use crate::cluster::Cluster;
use crate::cluster::peer::PeerListener;
use crate::config::{AdvertisedHost, BrokerConfig};

/// Checks the certificate of each listener: for the metrics when it expires, and whether clients will
/// accept it at the advertised address.
pub(super) fn check_certificates(cluster: &Cluster, config: &BrokerConfig) {
    for bound in cluster.listeners.iter().filter(|bound| bound.security.protocol.has_tls()) {
        let settings = ListenerSettings { config, listener: &bound.listener.name };
        let setting = tls_setting(&settings, bound.security.protocol);
        let Ok(Some(own)) = OwnCertificate::load(&setting) else { continue };
        bound.security.certificate_expires_s.store(own.expires_s().unwrap_or(0), Relaxed);
        let AdvertisedHost::Fixed { host, .. } = &bound.listener.advertised else { continue };
        if !own.is_valid_for(host) {
            tracing::warn!(
                "listener {}: the certificate{} is not valid for the advertised host {host}, so clients will refuse it; issue one with this name, or change advertised.listeners",
                bound.listener.name,
                own.subject().map(|subject| format!(" of {subject}")).unwrap_or_default()
            );
        }
    }
}

/// Warns of listeners through which the network can avoid the protection of the others.
pub(super) fn warn_of_open_listeners(cluster: &Cluster) {
    let (open, protected): (Vec<_>, Vec<_>) = cluster
        .listeners
        .iter()
        .partition(|it| it.listener.protocol == SecurityProtocol::Plaintext);
    let Some(first) = protected.first() else { return };
    for bound in open.iter().filter(|it| !it.address.ip().is_loopback()) {
        tracing::warn!(
            "listener {} needs neither a login nor TLS, unlike {}: protect it in listener.security.protocol.map, or keep clients away from port {}",
            bound.listener.name,
            first.listener.name,
            bound.address.port()
        );
    }
    let has_login = |listener| needs_login(&cluster.node.config, listener);
    let Some(closed) = protected.iter().find(|bound| has_login(&bound.listener)) else { return };
    let reached = protected.iter().filter(|bound| !bound.address.ip().is_loopback());
    for bound in reached.filter(|bound| !has_login(&bound.listener)) {
        tracing::warn!(
            "listener {} needs no login, unlike {}: set listener.name.{}.ssl.client.auth=required, or keep clients away from port {}",
            bound.listener.name,
            closed.listener.name,
            bound.listener.name.to_ascii_lowercase(),
            bound.address.port()
        );
    }
}

/// Warns if other nodes with the same settings will refuse the requests of this node.
pub(super) fn warn_of_rights(cluster: &Cluster) {
    let config = &cluster.node.config;
    if config.is_alone() || !cluster.access_control.is_enabled() {
        return;
    }
    let controllers = config.quorum.listener_names.first();
    let listeners = [
        (Some(&config.inter_broker_listener), PeerListener::Brokers),
        (controllers, PeerListener::Controllers),
    ];
    let mut named: Vec<Principal> = Vec::new();
    for (listener, peer) in listeners {
        let Some(listener) = listener else { continue };
        let own = own_principal(config, listener, &cluster.peer_security, peer);
        let Some(own) = own.filter(|own| !named.contains(own)) else { continue };
        if !cluster.access_control.is_super_user(&own) {
            tracing::warn!(
                "other nodes see this node as {own} at listener {listener}, which is not in super.users: they refuse its requests, unless an ACL allows it ClusterAction. Add {own} to super.users on all nodes."
            );
            named.push(own);
        }
    }
}

/// How other nodes see this node at one of their listeners. `None` if only they know.
fn own_principal(
    config: &BrokerConfig,
    listener: &str,
    security: &PeerSecurity,
    peer: PeerListener,
) -> Option<Principal> {
    match config.protocol_of(listener).ok()? {
        SecurityProtocol::Plaintext => Some(Principal::anonymous()),
        SecurityProtocol::Ssl => {
            let settings = ListenerSettings { config, listener };
            let own = OwnCertificate::load(&|name| settings.get(name)).ok()?;
            let Some(own) = own else { return Some(Principal::anonymous()) };
            let rules = settings.get("ssl.principal.mapping.rules");
            let rules: MappingRules = rules.as_deref().unwrap_or("DEFAULT").parse().ok()?;
            Some(Principal::user(&rules.user(&own.subject()?).ok()?))
        }
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => {
            match &security.of(peer).login.as_ref()?.1 {
                ClientCredentials::Password { user, .. } => Some(Principal::user(user)),
                _ => None,
            }
        }
    }
}

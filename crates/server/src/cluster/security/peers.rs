//! How this node identifies itself when it connects to other nodes.

use std::sync::Arc;

use kalda_security::ClientSecurity;
use parking_lot::RwLock;

use super::ListenerSettings;
use crate::cluster::peer::PeerListener;
use crate::config::BrokerConfig;

/// The security of connections to other nodes.
#[derive(Debug)]
pub(crate) struct PeerSecurity(RwLock<Loaded>);

#[derive(Clone, Debug)]
struct Loaded {
    /// For `inter.broker.listener.name`.
    brokers: Arc<ClientSecurity>,
    /// For the first of `controller.listener.names`.
    controllers: Arc<ClientSecurity>,
}

impl PeerSecurity {
    /// Loads the settings of both listeners.
    ///
    /// # Errors
    /// One line that names the setting to change.
    pub(crate) fn load(config: &BrokerConfig) -> Result<Self, String> {
        let of = |listener: &str, mechanism_key: &str| {
            match of_listener(config, listener, mechanism_key) {
                // A single node needs no account for other nodes.
                Err(_) if config.is_alone() => Ok(Arc::default()),
                loaded => loaded,
            }
        };
        let brokers = of(&config.inter_broker_listener, "sasl.mechanism.inter.broker.protocol")?;
        let controllers = match config.quorum.listener_names.first() {
            Some(name) => of(name, "sasl.mechanism.controller.protocol")?,
            None => Arc::clone(&brokers),
        };
        Ok(Self(RwLock::new(Loaded { brokers, controllers })))
    }

    /// The security of a new connection to a listener of other nodes.
    pub(crate) fn of(&self, listener: PeerListener) -> Arc<ClientSecurity> {
        let loaded = self.0.read();
        Arc::clone(match listener {
            PeerListener::Brokers => &loaded.brokers,
            PeerListener::Controllers => &loaded.controllers,
        })
    }

    /// Takes over what was loaded again.
    pub(super) fn replace(&self, other: &Self) {
        let loaded = other.0.read().clone();
        *self.0.write() = loaded;
    }
}

/// A node uses the account that the accounts of the listener name.
fn of_listener(
    config: &BrokerConfig,
    listener: &str,
    mechanism_key: &str,
) -> Result<Arc<ClientSecurity>, String> {
    let settings = ListenerSettings { config, listener };
    let protocol = config.protocol_of(listener)?;
    let mechanism = settings.get(mechanism_key).unwrap_or_else(|| "GSSAPI".to_owned());
    let is_enabled = |listed: String| listed.split(',').any(|name| name.trim() == mechanism);
    let is_of_brokers = config.roles.broker && listener == config.inter_broker_listener;
    if is_of_brokers
        && protocol.has_sasl()
        && !settings.get("sasl.enabled.mechanisms").is_none_or(is_enabled)
    {
        return Err(format!(
            "{mechanism_key}={mechanism} must be included in sasl.enabled.mechanisms of the listener {listener}, or brokers cannot log in to each other"
        ));
    }
    let account = match mechanism.parse() {
        Ok(mechanism) if protocol.has_sasl() => settings.accounts(mechanism)?,
        _ => None,
    };
    let lookup = |name: &str| match name {
        "sasl.mechanism" => Some(mechanism.clone()),
        "sasl.jaas.config" => account.as_ref().map(ToString::to_string),
        "sasl.login.callback.handler.class" => mechanism
            .parse()
            .ok()
            .and_then(|it| settings.of_mechanism(it, name))
            .or_else(|| settings.get(name)),
        _ => settings.get(name),
    };
    let security = ClientSecurity::from_settings(protocol, &lookup);
    let security = security.map_err(|error| {
        format!("{error} (for connections of this node to the listener {listener} of other nodes; {mechanism_key}={mechanism})")
    })?;
    Ok(Arc::new(security))
}

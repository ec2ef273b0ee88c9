//! Which listeners a broker has after a change of `listeners` at run time.
//!
//! As in Kafka, a listener can be added and removed, but keeps its protocol: `DynamicListenerConfig` in
//! <https://github.com/apache/kafka/blob/trunk/core/src/main/scala/kafka/server/DynamicBrokerConfig.scala>.

use std::net::IpAddr;

use kalda_metadata::ConfigMap;
use kalda_security::SecurityProtocol;

use super::listeners::{parse_addresses, parse_protocol_map};
use super::{BrokerConfig, Listener, static_config};

const LISTENERS: &str = "listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
pub(crate) const KEYS: [&str; 2] = [LISTENERS, PROTOCOLS];

/// `own` has the dynamic settings of the broker.
///
/// # Errors
/// The change needs a restart, or would weaken the broker's protection.
pub(crate) fn wanted(config: &BrokerConfig, own: &ConfigMap) -> Result<Vec<Listener>, String> {
    let mut values = config.values.clone();
    values.extend(KEYS.iter().filter_map(|key| Some(((*key).to_owned(), own.get(*key)?.clone()))));
    values.remove("advertised.listeners");
    let mut wanted = static_config::listeners(&values, config.roles, &config.quorum)?;
    for listener in &mut wanted {
        let Some(known) = config.listeners.iter().find(|it| it.name == listener.name) else {
            check_new(config, listener)?;
            continue;
        };
        listener.advertised = known.advertised.clone();
        if listener != known {
            return Err(format!(
                "Listener {} keeps its address and its security protocol until a restart. Add one with another name.",
                known.name
            ));
        }
    }
    let is_needed = |it: &&Listener| it.is_controllers || it.name == config.inter_broker_listener;
    match config.listeners.iter().filter(is_needed).find(|it| !wanted.contains(it)) {
        Some(needed) => Err(format!("The nodes need listener {}.", needed.name)),
        None => Ok(wanted),
    }
}

fn check_new(config: &BrokerConfig, listener: &Listener) -> Result<(), String> {
    let Listener { name, host, .. } = listener;
    if listener.is_controllers || listener.port == 0 {
        return Err(format!(
            "The new listener {name} must be one for clients, with a port other than 0."
        ));
    }
    let is_known = config.listeners.iter().any(|it| it.host == *host);
    if !(is_known || ["", "localhost"].contains(&&**host) || host.parse::<IpAddr>().is_ok()) {
        return Err(format!(
            "The new listener {name} needs an IP address, or a host that the broker's file has."
        ));
    }
    let is_protected = config.listeners.iter().any(|it| it.protocol != SecurityProtocol::Plaintext);
    let of_file = parse_protocol_map(config.values.get(PROTOCOLS).map_or("", String::as_str));
    let is_planned = of_file.get(name).is_some_and(|it| it == listener.protocol.name());
    if is_protected && !listener.protocol.has_sasl() && !is_planned {
        return Err(format!(
            "The new listener {name} has no login, so {PROTOCOLS} in the broker's file must name it."
        ));
    }
    Ok(())
}

/// The address of a listener that another broker has added, which its registration lacks. `own` has the dynamic
/// settings of that broker, and `host` stands for all addresses of its machine.
pub(crate) fn address_in(own: &ConfigMap, listener: &str, host: &str) -> Option<(String, u16)> {
    let all = parse_addresses(LISTENERS, own.get(LISTENERS)?).ok()?;
    let found = all.into_iter().find(|it| it.name == listener)?;
    let is_any = ["", "0.0.0.0", "::"].contains(&&*found.host);
    Some((if is_any { host.to_owned() } else { found.host }, found.port))
}

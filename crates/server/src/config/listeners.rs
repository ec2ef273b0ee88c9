//! `listeners`, `advertised.listeners` and the security protocols of listener names.

use std::collections::BTreeMap;
use std::fmt;

use kalda_model::CollectTree as _;
use kalda_security::SecurityProtocol;

/// One address that the broker listens on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listener {
    /// Its name, such as `PLAINTEXT`.
    pub name: String,
    /// The host to bind; empty for all of the machine's addresses.
    pub host: String,
    /// The port to bind; 0 for any free one.
    pub port: u16,
    /// The address that clients get.
    pub advertised: AdvertisedHost,
    /// Whether it is in `controller.listener.names`: other nodes reach the controller there.
    pub is_controllers: bool,
    /// Its layers, from `listener.security.protocol.map`.
    pub protocol: SecurityProtocol,
}

/// The address of a listener for clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AdvertisedHost {
    /// The address that the client connected to, because no host was configured.
    AsDialled {
        /// The port; 0 for the one that the client connected to.
        port: u16,
    },
    /// A configured address.
    Fixed {
        /// The host.
        host: String,
        /// The port; 0 for the one that the listener is bound to.
        port: u16,
    },
}

/// An entry of `listeners` or `advertised.listeners`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    pub(crate) name: String,
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", self.name, self.host, self.port)
    }
}

/// Parses a list of `NAME://host:port`.
pub(crate) fn parse_addresses(key: &str, list: &str) -> Result<Vec<Address>, String> {
    let mut addresses: Vec<Address> = Vec::new();
    for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let address = parse_address(entry)
            .ok_or_else(|| format!("{key}: `{entry}` is not of the form NAME://host:port"))?;
        if addresses.iter().any(|other| other.name == address.name) {
            return Err(format!("{key}: each listener must have a different name: {list}"));
        }
        addresses.push(address);
    }
    Ok(addresses)
}

fn parse_address(entry: &str) -> Option<Address> {
    let (name, address) = entry.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let name = name.trim().to_ascii_uppercase();
    (!name.is_empty()).then_some(())?;
    Some(Address { name, host: host.to_owned(), port: port.trim().parse().ok()? })
}

/// The layers of the listener with this name. Without an entry in `map`, the name is that of the
/// protocol.
pub(crate) fn protocol_of(
    name: &str,
    map: &BTreeMap<String, String>,
) -> Result<SecurityProtocol, String> {
    const KEY: &str = "listener.security.protocol.map";
    match map.get(name) {
        Some(protocol) => protocol.parse().map_err(|error| format!("{KEY}: {error}")),
        None => name
            .parse()
            .map_err(|_| format!("{KEY}: No security protocol defined for listener {name}")),
    }
}

/// Parses `listener.security.protocol.map`.
pub(crate) fn parse_protocol_map(map: &str) -> BTreeMap<String, String> {
    let pairs = map.split(',').filter_map(|pair| pair.split_once(':'));
    pairs
        .map(|(name, protocol)| {
            (name.trim().to_ascii_uppercase(), protocol.trim().to_ascii_uppercase())
        })
        .collect_tree()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_with_and_without_host() {
        let parsed = parse_addresses("listeners", "PLAINTEXT://:9092, ssl://[::1]:9093").unwrap();
        let shown: Vec<_> = parsed.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["PLAINTEXT://:9092", "SSL://::1:9093"]);
        assert!(parse_addresses("listeners", "localhost:9092").is_err());
        assert!(parse_addresses("listeners", "A://:1,A://:2").is_err());
    }
}

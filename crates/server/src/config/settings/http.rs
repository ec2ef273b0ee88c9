//! The settings of the two ports for applications that speak HTTP: the schema registry and the HTTP API.

use std::time::Duration;

use kalda_metadata::config::InvalidConfig;

use super::Reader;
use crate::BrokerConfig;

/// The settings of both ports.
#[derive(Clone, Debug)]
pub(crate) struct HttpSettings {
    /// `schema.registry.listener`; `None` if it is turned off.
    pub(crate) registry: Option<Vec<HttpAddress>>,
    /// `http.listener`; `None` if it is turned off.
    pub(crate) api: Option<Vec<HttpAddress>>,
    /// `http.security.listener.name`, in upper case.
    pub(crate) security_listener: Option<String>,
    /// `http.hosts`.
    pub(crate) hosts: Vec<String>,
    /// `http.allowed.origins`.
    pub(crate) origins: Vec<String>,
    /// `http.request.max.bytes`.
    pub(crate) request_bytes_max: usize,
    /// `http.max.connections`.
    pub(crate) connections_max: usize,
    /// `http.connections.max.idle.ms`.
    pub(crate) connection_idle_max: Duration,
    /// `http.max.consumers`.
    pub(crate) sessions_max: usize,
    /// `http.consumer.idle.ms`.
    pub(crate) session_idle_max: Duration,
    /// `http.max.readers`.
    pub(crate) readers_max: usize,
}

/// An address to listen on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HttpAddress {
    /// Empty for all addresses of the machine.
    pub(crate) host: String,
    /// 0 for any free one.
    pub(crate) port: u16,
    /// From the scheme; `None` follows the Kafka listener.
    pub(crate) has_tls: Option<bool>,
    /// Whether it was configured. A node also starts without a default port.
    pub(crate) is_given: bool,
}

/// What an HTTP port serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HttpPort {
    /// The schema registry.
    Registry,
    /// The HTTP API.
    Api,
}

impl HttpPort {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Registry, Self::Api];

    /// The setting with its addresses.
    #[must_use]
    pub fn setting(self) -> &'static str {
        match self {
            Self::Registry => "schema.registry.listener",
            Self::Api => "http.listener",
        }
    }

    /// Its name in messages.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::Registry => "schema registry",
            Self::Api => "HTTP API",
        }
    }

    /// The number at which clients expect it.
    #[must_use]
    pub fn usual(self) -> u16 {
        match self {
            Self::Registry => 8081,
            Self::Api => 8082,
        }
    }
}

impl BrokerConfig {
    /// Serves the ports that have no setting on `host`, if they are free. Their numbers are the usual
    /// ones plus `shift`.
    pub fn add_default_http(&mut self, host: &str, shift: u16) {
        let HttpSettings { registry, api, .. } = &mut self.settings.http;
        for (port, addresses) in [(HttpPort::Registry, registry), (HttpPort::Api, api)] {
            if self.roles.broker && !self.values.contains_key(port.setting()) {
                let (host, port) = (host.to_owned(), port.usual().saturating_add(shift));
                *addresses = Some(vec![HttpAddress { host, port, has_tls: None, is_given: false }]);
            }
        }
    }
}

impl HttpSettings {
    pub(super) fn read(from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        const ORIGINS: &str = "http.allowed.origins";
        let origins: Vec<_> =
            list(from, ORIGINS).map(|it| it.trim_end_matches('/').to_owned()).collect();
        let is_origin =
            |it: &String| it.split_once("://").is_some_and(|(_, host)| !host.contains(['/', '*']));
        if !origins.iter().all(|it| it == "*" || is_origin(it)) {
            return Err(from.invalid(ORIGINS, "Not * or origins like https://app.example.com:8443"));
        }
        let security_listener =
            from.text("http.security.listener.name").filter(|it| !it.is_empty());
        Ok(Self {
            registry: addresses(from, HttpPort::Registry)?,
            api: addresses(from, HttpPort::Api)?,
            security_listener: security_listener.map(str::to_ascii_uppercase),
            hosts: list(from, "http.hosts").map(str::to_owned).collect(),
            origins,
            request_bytes_max: from.number("http.request.max.bytes")?,
            connections_max: from.number("http.max.connections")?,
            connection_idle_max: from.ms("http.connections.max.idle.ms")?,
            sessions_max: from.number("http.max.consumers")?,
            session_idle_max: from.ms("http.consumer.idle.ms")?,
            readers_max: from.number("http.max.readers")?,
        })
    }
}

fn list<'a>(from: &'a Reader<'_>, name: &str) -> impl Iterator<Item = &'a str> {
    from.text(name).unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty())
}

fn addresses(from: &Reader<'_>, port: HttpPort) -> Result<Option<Vec<HttpAddress>>, InvalidConfig> {
    let (name, usual) = (port.setting(), port.usual());
    let all = list(from, name).map(address).collect::<Option<Vec<_>>>().ok_or_else(|| {
        let why = format!("Not an address like localhost:{usual}, :{usual} or https://:{usual}");
        from.invalid(name, &why)
    })?;
    Ok((!all.is_empty()).then_some(all))
}

pub(super) fn address(text: &str) -> Option<HttpAddress> {
    let (has_tls, rest) = match text.split_once("://") {
        None => (None, text),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Some(false), rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Some(true), rest),
        Some(_) => return None,
    };
    let (host, port) = rest.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']).to_owned();
    Some(HttpAddress { host, port: port.parse().ok()?, has_tls, is_given: true })
}

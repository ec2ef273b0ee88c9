//! The settings of the metrics.

use kalda_metadata::config::InvalidConfig;

use super::{Reader, TraceSettings};
use crate::BrokerConfig;

/// The settings of the metrics and of their endpoint.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct MetricsSettings {
    /// `metrics.listener`; `None` if it is turned off.
    pub(crate) listener: Option<Address>,
    /// `metrics.anonymous.enable`.
    pub(crate) allows_anonymous: bool,
    /// `metrics.series.max`.
    pub(crate) series_max: usize,
    /// Whether `metrics.compat` contains `strimzi`.
    pub(crate) is_like_strimzi: bool,
    pub(crate) traces: TraceSettings,
    /// Whether `server.log.format` is `json`.
    has_json_log: bool,
}

impl BrokerConfig {
    /// Whether the lines in the log of the node are JSON.
    #[must_use]
    pub fn has_json_log(&self) -> bool {
        self.settings.metrics.has_json_log
    }
}

/// The address of the endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    /// Empty for all addresses of the machine.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Whether it begins with `https://`.
    pub(crate) has_tls: bool,
    /// Whether it was configured. The default port may be replaced by another one.
    pub(crate) is_given: bool,
}

const LISTENER: &str = "metrics.listener";

impl MetricsSettings {
    pub(crate) fn read(from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        let listener = from.text(LISTENER).unwrap_or_default().trim();
        let series_max = from.number("metrics.series.max")?;
        let compat = from.text("metrics.compat").unwrap_or_default();
        let is_like_strimzi = compat.split(',').any(|one| one.trim() == "strimzi");
        let traces = TraceSettings::read(from)?;
        let parsed = super::http::address(listener).map(|it| Address {
            host: it.host,
            port: it.port,
            has_tls: it.has_tls == Some(true),
            is_given: from.given(LISTENER),
        });
        if parsed.is_none() && !listener.is_empty() {
            return Err(from
                .invalid(LISTENER, "Not an address like localhost:9404, :9404 or https://:9404"));
        }
        let listener = parsed.filter(|address| address.port != 0);
        let has_json_log = from.text("server.log.format") == Some("json");
        let allows_anonymous = from.flag("metrics.anonymous.enable");
        Ok(Self { listener, allows_anonymous, series_max, is_like_strimzi, traces, has_json_log })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(value: &str) -> Result<Option<Address>, String> {
        let file = format!("metrics.listener={value}\n");
        let config = BrokerConfig::load(Some(file.as_bytes()), [], &[]);
        let config = config.map_err(|error| error.to_string())?.0;
        Ok(config.settings.metrics.listener)
    }

    #[test]
    fn the_listener_is_an_address_or_nothing() {
        let address =
            |host: &str, port| Address { host: host.into(), port, has_tls: false, is_given: true };
        assert_eq!(read("[::1]:80"), Ok(Some(address("::1", 80))));
        assert_eq!(read(":9000"), Ok(Some(address("", 9000))));
        assert_eq!(read("https://:1"), Ok(Some(Address { has_tls: true, ..address("", 1) })));
        assert_eq!((read(""), read("localhost:0")), (Ok(None), Ok(None)));
        assert!(read("9404").unwrap_err().contains("metrics.listener: Not an address"));
        let (default, _) = BrokerConfig::load(None, [], &[]).unwrap();
        let default = default.settings.metrics.listener;
        assert_eq!(default, Some(Address { is_given: false, ..address("localhost", 9404) }));
    }
}

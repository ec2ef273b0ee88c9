//! Reads the `server.properties` of a node, for tools. Tools take no settings from the environment, but
//! `${env:…}` in the file refers to it.

use kalda_client::Properties;
use kalda_client::admin::VoterEndpoint;
use kalda_client::config::providers;
use kalda_server::{AdvertisedHost, BrokerConfig};

/// The settings in a file.
pub(crate) fn read(file: &str) -> Result<BrokerConfig, String> {
    let text = std::fs::read(file).map_err(|error| format!("{file} cannot be read: {error}"))?;
    parse(&text).map_err(|error| format!("{file}: {error}"))
}

/// The log directories in the text of a file.
pub(crate) fn log_dirs(text: &[u8]) -> Result<Vec<std::path::PathBuf>, String> {
    parse(text).map(|config| config.log_dirs)
}

/// The settings in the text of a file.
pub(crate) fn parse(text: &[u8]) -> Result<BrokerConfig, String> {
    let properties = Properties::from_bytes(text);
    let mut values =
        properties.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    BrokerConfig::include(&mut values).map_err(|error| error.to_string())?;
    providers::resolve(&mut values, &crate::start::variables())?;
    // These steps are done.
    values.retain(|name, _| {
        !name.starts_with("config.include") && !name.starts_with("config.providers")
    });
    let loaded = BrokerConfig::load(None, [], &Vec::from_iter(values));
    loaded.map(|(config, _)| config).map_err(|error| error.to_string())
}

/// The advertised endpoints of a controller, in the order of `controller.listener.names`.
pub(crate) fn controller_endpoints(config: &BrokerConfig) -> Vec<VoterEndpoint> {
    let names = config.quorum.listener_names.iter();
    let found = names.filter_map(|name| {
        let listener = config.listeners.iter().find(|listener| listener.name == *name)?;
        let (host, port) = match &listener.advertised {
            AdvertisedHost::Fixed { host, port: 0 } => (host.clone(), listener.port),
            AdvertisedHost::Fixed { host, port } => (host.clone(), *port),
            AdvertisedHost::AsDialled { port: 0 } => (listener.host.clone(), listener.port),
            AdvertisedHost::AsDialled { port } => (listener.host.clone(), *port),
        };
        let is_any = host.is_empty() || host == "0.0.0.0" || host == "::";
        let host = if is_any { "localhost".to_owned() } else { host };
        Some(VoterEndpoint { listener: name.clone(), host, port })
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_to_the_environment_are_replaced() {
        let provider = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let file = |name: &str| {
            format!(
                "config.providers=env\nconfig.providers.env.class={provider}\nbroker.rack=${{env:{name}}}\n"
            )
        };
        let path = std::env::var("PATH").unwrap();
        assert_eq!(parse(file("PATH").as_bytes()).unwrap().values["broker.rack"], path);
        assert!(parse(file("KALDA_ABSENT").as_bytes()).unwrap_err().contains("KALDA_ABSENT"));
    }
}

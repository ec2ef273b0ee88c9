//! `config.include`: a second properties file, for the settings that all nodes share.

use std::collections::BTreeMap;

use kalda_client::Properties;

use super::static_config::{BrokerConfig, ConfigError};

const KEY: &str = "config.include";

impl BrokerConfig {
    /// Adds those settings of the included file that `values` lacks.
    ///
    /// # Errors
    /// The file cannot be read. It may have settings that protect the node.
    pub fn include(values: &mut BTreeMap<String, String>) -> Result<(), ConfigError> {
        let Some(path) = values.get(KEY).map(|path| path.trim()).filter(|path| !path.is_empty())
        else {
            return Ok(());
        };
        let text = std::fs::read(path).map_err(|error| {
            ConfigError(format!("{KEY}: {path} cannot be read: {error}; copy it to this machine"))
        })?;
        let included = Properties::from_bytes(&text);
        if included.get(KEY).is_some() {
            return Err(ConfigError(format!("{KEY}: {path} cannot include another file")));
        }
        for (name, value) in included.iter() {
            values.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_settings_win_and_a_missing_file_stops_the_start() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("shared.properties");
        let own = format!("{KEY}={}\nnum.partitions=2\n", path.display());
        let load = || BrokerConfig::load(Some(own.as_bytes()), [], &[]);
        assert!(load().unwrap_err().0.contains("cannot be read"));
        std::fs::write(&path, "num.partitions=3\nbroker.rack=a\n").unwrap();
        let values = load().unwrap().0.values;
        assert_eq!([&values["num.partitions"], &values["broker.rack"]], ["2", "a"]);
        std::fs::write(&path, &own).unwrap();
        assert!(load().unwrap_err().0.contains("cannot include"));
    }
}

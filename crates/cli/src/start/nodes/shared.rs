//! The settings that all nodes get, from the file, the environment and the command line. Those with
//! an address or a path need another value on each node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kalda_client::HostPort;
use kalda_server::{BrokerConfig, HttpPort};

use crate::start::StartArgs;

/// Enough to read the other settings. Every node gets its own values for these.
const ANY_NODE: &[(&str, &str)] = &[
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
    ("advertised.listeners", ""),
    ("controller.listener.names", "CONTROLLER"),
    ("controller.quorum.voters", "1@localhost:9093"),
    ("controller.quorum.bootstrap.servers", ""),
];

/// The values that the user gave.
pub(super) struct Shared {
    values: BTreeMap<String, String>,
}

impl Shared {
    pub(super) fn read(args: &StartArgs) -> Result<Self, String> {
        let mut args = args.clone();
        let own = ANY_NODE.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        args.overrides.extend(own);
        let (config, _) = super::super::load(&args)?;
        let BrokerConfig { mut values, .. } = config;
        if args.is_temporary && args.file.is_none() {
            for port in HttpPort::ALL {
                values.entry(port.setting().to_owned()).or_insert_with(|| "127.0.0.1:0".to_owned());
            }
        }
        Ok(Self { values })
    }

    /// Whether the user gave this setting.
    pub(super) fn has(&self, key: &str) -> bool {
        self.values.contains_key(key)
    }

    /// The directories in `log.dirs` or `log.dir`. Each node has its own one inside of each.
    pub(super) fn log_dirs(&self) -> Vec<PathBuf> {
        paths(self.values.get("log.dirs").map_or("", String::as_str))
    }

    /// The directory with the metadata of node `id`.
    pub(super) fn metadata_dir(&self, id: u16) -> Option<PathBuf> {
        let own = self.values.get("metadata.log.dir").map(PathBuf::from);
        Some(own.or_else(|| self.log_dirs().into_iter().next())?.join(id.to_string()))
    }

    /// The settings of node `id` that differ from those of the others.
    pub(super) fn of_node(&self, id: u16) -> Result<Vec<(String, String)>, String> {
        let mut own = Vec::new();
        let mut push = |key: &str, value: String| own.push((key.to_owned(), value));
        for (key, value) in &self.values {
            match key.as_str() {
                "metrics.listener" if !value.trim().is_empty() => {
                    push(key, next_address(value, id - 1)?);
                }
                "http.listener" | "schema.registry.listener" => {
                    let wrong = || format!("{key}: `{value}` leaves no port for each node");
                    push(key, super::http::of_node(value, id).ok_or_else(wrong)?);
                }
                "metadata.log.dir" | "cordoned.log.dirs" if value.trim() != "*" => {
                    let dirs = paths(value).iter().map(|dir| of_node(dir, id)).collect::<Vec<_>>();
                    push(key, dirs.join(","));
                }
                "audit.log.file" if !value.trim().is_empty() => {
                    push(key, numbered(Path::new(value.trim()), id));
                }
                _ => {}
            }
        }
        Ok(own)
    }
}

fn paths(list: &str) -> Vec<PathBuf> {
    let dirs = list.split(',').map(str::trim).filter(|dir| !dir.is_empty());
    dirs.map(PathBuf::from).collect()
}

fn of_node(dir: &Path, id: u16) -> String {
    dir.join(id.to_string()).display().to_string()
}

/// `audit.log` becomes `audit-2.log`.
fn numbered(path: &Path, id: u16) -> String {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let extension = path.extension().map(|it| format!(".{}", it.to_string_lossy()));
    let name = format!("{stem}-{id}{}", extension.unwrap_or_default());
    path.with_file_name(name).display().to_string()
}

/// The same host, with a port that is `steps` higher. Port 0 turns a listener off.
fn next_address(address: &str, steps: u16) -> Result<String, String> {
    if let Some((scheme, rest)) = address.trim().split_once("://") {
        return Ok(format!("{scheme}://{}", next_address(rest, steps)?));
    }
    let (host, port) = address.trim().rsplit_once(':').unwrap_or(("", address.trim()));
    let wrong = || format!("metrics.listener: `{address}` leaves no port for each node");
    let port: u16 = port.parse().map_err(|_| wrong())?;
    if port == 0 {
        return Ok(address.to_owned());
    }
    let port = port.checked_add(steps).ok_or_else(wrong)?;
    let host = host.trim_matches(['[', ']']).to_owned();
    Ok(if host.is_empty() { format!(":{port}") } else { HostPort { host, port }.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_its_own_addresses_and_paths() {
        let given = [
            ("log.dir", "/a"),
            ("metadata.log.dir", "/m"),
            ("metrics.listener", "127.0.0.1:9500"),
            ("audit.log.file", "/var/audit.log"),
        ];
        let overrides = given.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
        let shared = Shared::read(&StartArgs { overrides, ..StartArgs::default() }).unwrap();
        assert_eq!(shared.log_dirs(), [PathBuf::from("/a")]);
        let own = shared.of_node(3).unwrap();
        let own: Vec<_> = own.iter().map(|(key, value)| (&**key, &**value)).collect();
        assert_eq!(
            own,
            [
                ("audit.log.file", "/var/audit-3.log"),
                ("metadata.log.dir", "/m/3"),
                ("metrics.listener", "127.0.0.1:9502"),
            ]
        );
        assert_eq!(next_address("[::1]:9500", 1).unwrap(), "[::1]:9501");
        assert_eq!(next_address(":0", 1).unwrap(), ":0");
        assert!(next_address("a:65535", 1).is_err());
    }
}

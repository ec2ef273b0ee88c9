//! A node without a settings file has no login, so it listens for its own machine only. A container is the exception:
//! its published ports do not reach the loopback address, and its engine decides who may connect.

use std::collections::BTreeMap;
use std::path::Path;

use kalda_server::BrokerConfig;

use super::StartArgs;

/// The files that Docker and Podman put into a container.
const CONTAINER_FILES: [&str; 2] = [".dockerenv", "run/.containerenv"];
/// The variable of every pod.
const POD_VARIABLE: &str = "KUBERNETES_SERVICE_HOST";
/// With one of these settings, the operator expects other machines to connect.
const OF_NETWORK: [&str; 4] = [
    "listeners",
    "advertised.listeners",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];

/// The setting that replaces Kafka's default of all addresses. `root` is that of the file system.
pub(super) fn listeners(
    args: &StartArgs,
    config: &BrokerConfig,
    root: &Path,
    variables: &BTreeMap<String, String>,
) -> Option<(String, String)> {
    let is_container = CONTAINER_FILES.iter().any(|file| root.join(file).exists())
        || variables.contains_key(POD_VARIABLE);
    let is_chosen =
        args.file.is_some() || OF_NETWORK.iter().any(|name| config.values.contains_key(*name));
    (!is_container && !is_chosen)
        .then(|| ("listeners".to_owned(), "PLAINTEXT://localhost:9092".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_an_address_or_a_container_opens_the_node() {
        let root = tempfile::tempdir().unwrap();
        let is_local = |file: Option<&str>, settings: &str, variable: &str| {
            let args = StartArgs { file: file.map(str::to_owned), ..StartArgs::default() };
            let (config, _) = BrokerConfig::load(Some(settings.as_bytes()), [], &[]).unwrap();
            let variables = [(variable.to_owned(), String::new())].into();
            listeners(&args, &config, root.path(), &variables).is_some()
        };
        assert!(is_local(None, "num.partitions=2", "HOME"));
        assert!(!is_local(Some("server.properties"), "", "HOME"));
        assert!(!is_local(None, "listeners=PLAINTEXT://:9092", "HOME"));
        assert!(!is_local(None, "advertised.listeners=PLAINTEXT://a:9092", "HOME"));
        assert!(!is_local(None, "", POD_VARIABLE));
        std::fs::write(root.path().join(".dockerenv"), "").unwrap();
        assert!(!is_local(None, "", "HOME"));
    }
}

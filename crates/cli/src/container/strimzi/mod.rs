//! `strimzi`: runs a node in a pod of Strimzi's operator, in place of the script of its own image.
//!
//! The operator puts the settings into files, and asks an agent in the pod about the state of the node.

mod agent;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use kalda_client::Properties;
use kalda_env::FsDisk;
use kalda_model::CLUSTER_METADATA_TOPIC;
use kalda_raft::QuorumState;
use kalda_server::BrokerConfig;
use kalda_tools::connect::properties_file;
use kalda_tools::failure::{Failure, Outcome};

use crate::{start, storage};
use agent::Agent;

/// Where the operator puts its files.
const FILES: &str = "/opt/kafka/custom-config";
/// The port from which Prometheus reads.
const METRICS: &str = ":9404";

/// Prepares the directories, starts the agent, and returns the configuration of the node.
pub(super) fn load(environment: &BTreeMap<String, String>) -> Outcome<start::Loaded> {
    let files = Path::new(FILES);
    let settings = settings(&files.join("server.config"), environment)?;
    let loaded = BrokerConfig::load(None, for_java(environment), &settings)
        .map_err(|error| Failure::Message(error.to_string()))?;
    let config = &loaded.0;
    let (cluster, release) =
        (read(&files.join("cluster.id"))?, read(&files.join("metadata.version"))?);
    storage::format_for_release(config, &cluster, &release)?;
    move_metadata(config).map_err(|error| {
        Failure::Message(format!("cannot move the metadata log to metadata.log.dir: {error}"))
    })?;
    // The operator has changed `controller.quorum.voters` on all nodes if the number of controllers is another one.
    let log = metadata_log(&config.metadata_log_dir);
    QuorumState::forget_voters(&FsDisk, &log)
        .map_err(|error| Failure::Message(error.to_string()))?;
    let agent = properties_file(&files.join("agent.config").display().to_string())?;
    Agent::bind(&agent, config.roles.broker)?.serve()?;
    Ok(loaded)
}

/// The settings in the operator's file, with the values of Secrets.
fn settings(file: &Path, environment: &BTreeMap<String, String>) -> Outcome<Vec<(String, String)>> {
    let mut settings = properties_file(&file.display().to_string())?;
    let reporter = settings.get("prometheus.metrics.reporter.listener.enable");
    let exporter = environment.get("KAFKA_JMX_EXPORTER_ENABLED").map(String::as_str);
    if (exporter == Some("true") || reporter == Some("true"))
        && settings.get("metrics.listener").is_none()
    {
        settings.set("metrics.listener", METRICS);
        // The resource asks for Strimzi's exporter, whose monitors send no token.
        settings.set("metrics.anonymous.enable", "true");
    }
    // The operator restarts a node whose settings are not those in its file, and this is one of them.
    let pairs = |settings: &Properties| -> Vec<_> {
        settings.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    };
    let mut providers = pairs(&settings);
    providers.retain(|(name, _)| name.starts_with("config.providers"));
    settings.resolve().map_err(|error| Failure::Message(error.to_string()))?;
    Ok([pairs(&settings), providers].concat())
}

/// The variables with options for Java. In Strimzi's image, the other ones are no settings.
fn for_java(environment: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let options = ["KAFKA_OPTS", "STRIMZI_JAVA_SYSTEM_PROPERTIES"];
    let options = options.iter().filter_map(|name| environment.get(*name).map(String::as_str));
    [("KAFKA_OPTS".to_owned(), options.collect::<Vec<_>>().join(" "))].into()
}

fn read(file: &Path) -> Outcome<String> {
    let text = fs::read_to_string(file);
    let text = text.map_err(|error| Failure::Message(format!("{}: {error}", file.display())))?;
    Ok(text.trim().to_owned())
}

fn metadata_log(directory: &Path) -> std::path::PathBuf {
    directory.join(format!("{CLUSTER_METADATA_TOPIC}-0"))
}

/// Moves the metadata log if the operator has chosen another volume for it.
fn move_metadata(config: &BrokerConfig) -> std::io::Result<()> {
    let to = metadata_log(&config.metadata_log_dir);
    let others = config.log_dirs.iter().filter(|dir| **dir != config.metadata_log_dir);
    let Some(from) = others.map(|dir| metadata_log(dir)).find(|log| log.exists()) else {
        return Ok(());
    };
    if to.exists() {
        return Ok(());
    }
    tracing::info!("moving {} to {}", from.display(), to.display());
    // Volumes are different file systems. An interrupted copy has no valid name.
    let part = to.with_extension("part");
    match fs::remove_dir_all(&part) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        _ => fs::create_dir(&part)?,
    }
    for entry in fs::read_dir(&from)? {
        let entry = entry?;
        let copy = part.join(entry.file_name());
        fs::copy(entry.path(), &copy)?;
        fs::File::open(&copy)?.sync_all()?;
    }
    fs::File::open(&part)?.sync_all()?;
    fs::rename(&part, &to)?;
    fs::File::open(&config.metadata_log_dir)?.sync_all()?;
    fs::remove_dir_all(&from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_options_for_java_are_taken_from_the_environment() {
        let environment = [
            ("KAFKA_CLUSTER_NAME", "shop"),
            ("KAFKA_OPTS", "-Da=1"),
            ("STRIMZI_JAVA_SYSTEM_PROPERTIES", "-Db=2"),
        ];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let left = for_java(&environment.into());
        assert_eq!(left, [("KAFKA_OPTS".to_owned(), "-Da=1 -Db=2".to_owned())].into());
    }

    #[test]
    fn the_metadata_log_follows_its_setting() {
        let home = tempfile::tempdir().unwrap();
        let dirs = ["a", "b"].map(|name| home.path().join(name));
        let from = metadata_log(&dirs[0]);
        fs::create_dir_all(&from).unwrap();
        fs::create_dir(&dirs[1]).unwrap();
        fs::write(from.join("0.log"), "records").unwrap();
        let text = format!(
            "log.dirs={},{}\nmetadata.log.dir={}\n",
            dirs[0].display(),
            dirs[1].display(),
            dirs[1].display()
        );
        let (config, _) = BrokerConfig::load(Some(text.as_bytes()), [], &[]).unwrap();
        for _ in 0..2 {
            move_metadata(&config).unwrap();
            let moved = fs::read_to_string(metadata_log(&dirs[1]).join("0.log")).unwrap();
            assert_eq!((moved.as_str(), from.exists()), ("records", false));
        }
    }
}

//! Reads the identity of a controller from its configuration file and its metadata directory.

use std::path::Path;

use kalda_model::Uuid;
use kalda_storage::MetaProperties;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::kafka::metadata_quorum::Controller;

use crate::node_file::{self, controller_endpoints};

/// Reads the configuration file and `meta.properties` in its metadata directory. The controller
/// is running and has locked the directory, so this only reads.
pub(crate) fn read(file: &str) -> Outcome<Controller> {
    let config = node_file::read(file).map_err(Failure::Message)?;
    if !config.values.contains_key("node.id") {
        return Err(Failure::usage(format!(
            "node.id not found in configuration file {file}. Is this a valid controller configuration file?"
        )));
    }
    if !config.roles.controller {
        return Err(Failure::usage(format!(
            "process.roles did not contain 'controller' in configuration file {file}. Is this a valid controller configuration file?"
        )));
    }
    let directory = directory_id(&config.metadata_log_dir)?;
    let endpoints = controller_endpoints(&config);
    if endpoints.is_empty() {
        return Err(Failure::usage(format!(
            "Cannot find information about controller listener name: {} in {file}",
            config.quorum.listener_names.join(",")
        )));
    }
    Ok(Controller { id: config.node_id, directory, endpoints })
}

fn directory_id(dir: &Path) -> Outcome<Uuid> {
    let path = dir.join("meta.properties");
    let failed = |why: String| {
        Failure::Message(format!("Unable to read meta.properties from {}: {why}", dir.display()))
    };
    let text = std::fs::read_to_string(path).map_err(|error| failed(error.to_string()))?;
    let meta = MetaProperties::parse(&text).map_err(|error| failed(error.to_string()))?;
    meta.directory_id
        .ok_or_else(|| Failure::Message(format!("No directory id found in {}", dir.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_model::BrokerId;

    fn controller(text: &str) -> Result<Controller, String> {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        std::fs::create_dir(&data).unwrap();
        let meta = "version=1\nnode.id=4\ncluster.id=x\ndirectory.id=07R5amHmR32VDA6jHkGbTA\n";
        std::fs::write(data.join("meta.properties"), meta).unwrap();
        let file = dir.path().join("c.properties");
        std::fs::write(&file, format!("{text}\nlog.dirs={}\n", data.display())).unwrap();
        super::read(&file.display().to_string()).map_err(|failure| match failure {
            Failure::Usage { message, .. } | Failure::Message(message) => message,
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn a_controller_is_read_from_its_files() {
        let controller = controller(
            "node.id=4\nprocess.roles=controller\nlisteners=CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=a:9093,b:9093\n",
        )
        .unwrap();
        assert_eq!(controller.id, BrokerId(4));
        assert_eq!(controller.directory.to_string(), "07R5amHmR32VDA6jHkGbTA");
        let endpoint = &controller.endpoints[0];
        assert_eq!(
            (&*endpoint.listener, &*endpoint.host, endpoint.port),
            ("CONTROLLER", "localhost", 9093)
        );
    }

    #[test]
    fn the_file_of_a_broker_is_an_error() {
        let broker = "node.id=4\nprocess.roles=broker\nlisteners=PLAINTEXT://:9092\ncontroller.quorum.bootstrap.servers=a:9093\n";
        assert!(controller(broker).unwrap_err().starts_with("process.roles did not contain"));
    }
}

//! Apache Kafka from Maven, with its default settings, as a single node or as a node of a cluster.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Outcome;
use super::broker::{Broker, free_address, wrapped};
use super::downloads::{GOALS, REQUIRED};

/// The measured version.
pub(crate) const VERSION: &str = "4.4.0";
/// The cluster id for every formatted directory.
pub(crate) const CLUSTER_ID: &str = "a2FsZGEtYmVuY2htYXJrcw";

/// The directory of Kafka's class path, downloaded once into `target/`.
pub(crate) fn jars(root: &Path) -> Outcome<PathBuf> {
    let directory = root.join(format!("target/bench/kafka-{VERSION}"));
    let jars = directory.join("jars");
    let complete = directory.join("complete");
    if complete.exists() {
        return Ok(jars);
    }
    fs::create_dir_all(&jars)?;
    fs::write(directory.join("pom.xml"), pom())?;
    let status = Command::new("mvn")
        .args(["-q", "-B", "-DincludeScope=runtime"])
        .args(GOALS)
        .arg(format!("-DoutputDirectory={}", jars.display()))
        .current_dir(&directory)
        .status()
        .map_err(|error| format!("mvn: {error}"))?;
    if !status.success() {
        return Err(format!("mvn ended with {status}").into());
    }
    fs::write(complete, "")?;
    Ok(jars)
}

fn pom() -> String {
    format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>kalda</groupId>\
         <artifactId>bench</artifactId><version>1</version><packaging>pom</packaging>\
         <dependencies><dependency><groupId>org.apache.kafka</groupId>\
         <artifactId>kafka_2.13</artifactId><version>{VERSION}</version></dependency>\
         </dependencies>{REQUIRED}</project>\n"
    )
}

/// Starts a broker with additional settings (`key=value`) and a heap of 1 GiB, as in Kafka's start
/// script. Formats the directory before its first use.
pub(crate) fn start_with(jars: &Path, directory: &Path, settings: &[&str]) -> Outcome<Broker> {
    let (address, controller) = (free_address()?, free_address()?);
    let data = directory.join("data");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\n\
         controller.quorum.voters=1@{controller}\n\
         listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
         controller.listener.names=CONTROLLER\n\
         log.dirs={}\n{}\n",
        data.display(),
        settings.join("\n")
    );
    start_node(jars, directory, &Node { address, properties: &text, heap: "1G", wrapper: &[] })
}

/// How to start a node.
pub(crate) struct Node<'a> {
    /// The address for clients.
    pub(crate) address: SocketAddr,
    /// The settings file. Its `log.dirs` is `data`.
    pub(crate) properties: &'a str,
    /// The heap size in Java's notation.
    pub(crate) heap: &'a str,
    /// A command that replaces itself with Java, or nothing.
    pub(crate) wrapper: &'a [&'a str],
}

/// Starts a node in a directory. Formats the directory before its first use.
pub(crate) fn start_node(jars: &Path, directory: &Path, node: &Node<'_>) -> Outcome<Broker> {
    let properties = directory.join("server.properties");
    fs::write(&properties, node.properties)?;
    let java = || {
        let mut command = wrapped(node.wrapper, Path::new("java"));
        command.args([format!("-Xmx{}", node.heap), format!("-Xms{}", node.heap)]);
        command.args(["-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp"]);
        command.arg(format!("{}/*", jars.display()));
        command
    };
    if !directory.join("data").exists() {
        let mut format = java();
        format.args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]).arg(&properties);
        let formatted = format.output()?;
        if !formatted.status.success() {
            return Err(String::from_utf8_lossy(&formatted.stderr).into_owned().into());
        }
    }
    let mut command = java();
    command.arg("kafka.Kafka").arg(&properties);
    Broker::spawn(command, node.address, directory)
}

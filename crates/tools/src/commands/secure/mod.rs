//! `secure`: creates everything that a protected cluster needs: a certificate authority, a
//! certificate and a `server.properties` for each node, a file of settings that all nodes share, and the
//! account of an administrator.
//!
//! `start --secure` does the same for a single machine.

mod cluster;
mod vault;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::args::option;
use super::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::output::print_line;
use cluster::{Cluster, Start};
use vault::{METRICS_TOKEN, SHARED, Vault};

pub(super) fn command() -> Command {
    Command::local(
        "secure",
        "Creates an authority, the certificates and settings of all nodes, and an administrator.",
        run,
    )
    .notes("Call it again with another host to add a node.")
    .example("secure --dir /etc/kalda --hosts kafka1,kafka2,kafka3")
    .args([
        option("data-dir", "DIRECTORY", "The log directory of the new nodes, as an absolute path. The default is /var/lib/kalda."),
        option("days", "DAYS", "How long the certificates are valid. The default is 825."),
        option("dir", "DIRECTORY", "The directory for the files, with the same path on all nodes.")
            .required(true),
        option("hosts", "HOST1,HOST2", "The names under which clients and nodes reach the nodes.")
            .required(true),
    ])
}

/// The directory of `start --secure`.
const LOCAL_DIR: &str = "kalda-secure";
/// Its log directory, which is also that of a node without settings.
const LOCAL_DATA: &str = "kalda-data";
/// The log directory of the packages.
const DATA_DEFAULT: &str = "/var/lib/kalda";
/// The port of the controllers.
const CONTROLLER_PORT: u16 = 9093;
const DAYS_DEFAULT: u32 = 825;
/// The authority outlives the certificates that it issues.
const AUTHORITY_DAYS: u32 = 3650;

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let days = match parsed.value("days")? {
        Some(days) => days
            .parse()
            .ok()
            .filter(|days| (1..=AUTHORITY_DAYS).contains(days))
            .ok_or_else(|| Failure::usage(format!("--days: give 1 to {AUTHORITY_DAYS}")))?,
        None => DAYS_DEFAULT,
    };
    let hosts = hosts(parsed.value("hosts")?.unwrap_or_default())?;
    let data = PathBuf::from(parsed.value("data-dir")?.unwrap_or(DATA_DEFAULT));
    if data.is_relative() {
        return Err(Failure::usage(
            "--data-dir: give an absolute path, so that a node finds its data wherever it is started",
        ));
    }
    let vault = Vault::open(Path::new(parsed.value("dir")?.unwrap_or_default()), days)?;
    let mut cluster = Cluster::open(&vault.dir, &hosts)?;
    let nodes: Vec<_> = hosts.iter().map(|host| cluster.node(host)).collect();
    vault.write_new(SHARED, &vault.shared(cluster.size())?)?;
    let mut new = Vec::new();
    for node in &nodes {
        let host = &node.host;
        vault.certify(host, std::slice::from_ref(host))?;
        let settings = vault.server(node, &cluster.bootstrap_servers(), &data);
        if vault.write_new(&format!("{host}.properties"), &settings)? {
            new.push(host.clone());
        }
    }
    vault.write_new("client.properties", &vault.client(&hosts))?;
    // Without a new host, the operator wants to read the instructions again.
    explain(&vault.dir, if new.is_empty() { &hosts } else { &new }, &cluster)
}

/// Parses `--hosts`. A host is also the name of its files.
fn hosts(text: &str) -> Outcome<Vec<String>> {
    let mut seen = BTreeSet::new();
    let hosts = text.split(',').map(str::trim).filter(|host| !host.is_empty());
    let hosts: Vec<String> = hosts.filter(|host| seen.insert(*host)).map(str::to_owned).collect();
    let is_name = |host: &String| {
        let is_letter = |letter: char| letter.is_ascii_alphanumeric() || ".-_:".contains(letter);
        let is_taken = ["ca", "client", "cluster", "shared"].contains(&host.as_str());
        host.chars().all(is_letter) && !host.starts_with(['.', '-']) && !is_taken
    };
    if let Some(wrong) = hosts.iter().find(|host| !is_name(host)) {
        return Err(Failure::usage(format!(
            "--hosts: {wrong} cannot be the name of a host; give names or addresses without ports"
        )));
    }
    if hosts.is_empty() {
        return Err(Failure::usage("--hosts: name at least one host"));
    }
    Ok(hosts)
}

/// Prints what to do with the files.
fn explain(dir: &Path, hosts: &[String], cluster: &Cluster) -> Outcome {
    let shown = dir.display();
    let (first, joining): (Vec<&str>, Vec<&str>) =
        hosts.iter().map(String::as_str).partition(|host| cluster.start(host) == Start::First);
    print_line(&format!("The files for {} are in {shown}.", hosts.join(", ")))?;
    print_line(&format!(
        "1. Copy HOST.pem, HOST.properties, {SHARED} and ca.pem to {shown} on each host. Keep the other files here."
    ))?;
    let file = |hosts: &[&str]| match hosts {
        [host] => format!("{shown}/{host}.properties"),
        _ => format!("{shown}/HOST.properties"),
    };
    if let Some(arguments) = cluster.format_arguments().filter(|_| !first.is_empty()) {
        print_line(&format!(
            "2. On {}: kalda storage format -c {file} {arguments} && kalda start {file}",
            first.join(", "),
            file = file(&first)
        ))?;
    }
    if !joining.is_empty() {
        print_line(&format!(
            "2. On {}, while the cluster runs: kalda start {}",
            joining.join(", "),
            file(&joining)
        ))?;
    }
    let client = format!("--command-config {shown}/client.properties");
    print_line(&format!("3. Administrate with: {client}"))?;
    print_line(&format!(
        "4. Let Prometheus read https://HOST:9404/metrics, with ca.pem and the token in {METRICS_TOKEN}."
    ))?;
    if cluster.is_static() {
        print_line(&format!(
            "The controllers of this cluster are static. New ones vote after: kalda feature upgrade kraft.version=1 {client}"
        ))?;
    }
    Ok(())
}

/// Creates the files for `start --secure`, unless they exist. Returns the path of the properties
/// file of the node.
pub fn local() -> Result<String, String> {
    let text = |failure: Failure| match failure {
        Failure::Message(line) => line,
        other => format!("{other:?}"),
    };
    let vault = Vault::open(Path::new(LOCAL_DIR), DAYS_DEFAULT).map_err(text)?;
    let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    names.extend(Some(machine).filter(|name| !name.is_empty() && name != "localhost"));
    vault.certify("localhost", &names).map_err(text)?;
    let file = "localhost.properties";
    let data = std::path::absolute(LOCAL_DATA).map_err(|error| format!("{LOCAL_DATA}: {error}"))?;
    vault.write_new(file, &vault.local_server(&data).map_err(text)?).map_err(text)?;
    let hosts = ["localhost".to_owned()];
    vault.write_new("client.properties", &vault.client(&hosts)).map_err(text)?;
    let client = vault.dir.join("client.properties");
    // Printing fails if the standard output is closed, which is not an error.
    let _closed = print_line(&format!("Clients need the settings in {}.", client.display()));
    Ok(vault.dir.join(file).display().to_string())
}

fn failed(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::Message(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use kalda_client::Properties;

    use super::*;

    fn secure(dir: &Path, hosts: &str) {
        let arguments = ["--dir", dir.to_str().unwrap(), "--hosts", hosts];
        crate::commands::run("secure", &arguments.map(str::to_owned), |_| Ok(Vec::new())).unwrap();
    }

    fn settings(dir: &Path, host: &str) -> Properties {
        Properties::from_bytes(&fs::read(dir.join(format!("{host}.properties"))).unwrap())
    }

    #[test]
    fn new_hosts_join_the_cluster_of_the_first_call() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        secure(dir, "a,b,c");
        let cluster = settings(dir, "cluster");
        secure(dir, "a,b,c,d");
        secure(dir, "e");
        let ids = ["a", "b", "c", "d", "e"].map(|host| {
            let settings = settings(dir, host);
            assert_eq!(settings.get("controller.quorum.voters"), None, "the voters are dynamic");
            settings.get("node.id").unwrap().to_owned()
        });
        assert_eq!(ids, ["1", "2", "3", "4", "5"]);
        let servers =
            settings(dir, "e").get("controller.quorum.bootstrap.servers").unwrap().to_owned();
        assert_eq!(servers, "a:9093,b:9093,c:9093,d:9093,e:9093");
        assert_eq!(settings(dir, "cluster").get("cluster.id"), cluster.get("cluster.id"));
        let known = Cluster::open(dir, &[]).unwrap();
        assert_eq!(["c", "d"].map(|host| known.start(host)), [Start::First, Start::Join]);
        secure(dir, "f");
        assert_eq!(settings(dir, "f").get("process.roles"), Some("broker"), "five controllers");
    }

    /// Commit 9fd6cb1 wrote static voters and no `cluster.properties`.
    #[test]
    fn new_hosts_join_static_controllers() {
        let dir = tempfile::tempdir().unwrap();
        for (id, host) in [(1, "a"), (2, "b")] {
            let text = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters=1@a:9093,2@b:9093\nlisteners=CLIENT://:9092,CONTROLLER://:9093\nadvertised.listeners=CLIENT://{host}:9092,CONTROLLER://{host}:9093\ncontroller.listener.names=CONTROLLER\n"
            );
            fs::write(dir.path().join(format!("{host}.properties")), text).unwrap();
        }
        secure(dir.path(), "a,b,c");
        let new = settings(dir.path(), "c");
        assert_eq!(new.get("node.id"), Some("3"));
        assert_eq!(new.get("controller.quorum.bootstrap.servers"), Some("a:9093,b:9093,c:9093"));
        assert!(!dir.path().join("cluster.properties").exists());
        assert!(Cluster::open(dir.path(), &[]).unwrap().is_static());
    }

    #[test]
    fn three_hosts_share_the_settings_of_production_with_a_fourth() {
        let dir = tempfile::tempdir().unwrap();
        let dir = &dir.path().canonicalize().unwrap().join("clés");
        secure(dir, "a,b,c");
        let shared = fs::read_to_string(dir.join(SHARED)).unwrap() + "num.partitions=6\n";
        fs::write(dir.join(SHARED), &shared).unwrap();
        secure(dir, "d");
        assert_eq!(fs::read_to_string(dir.join(SHARED)).unwrap(), shared);
        assert_eq!(settings(dir, "shared").get("default.replication.factor"), Some("3"));
        let password = fs::read_to_string(dir.join("admin.password")).unwrap();
        for host in ["a", "d"] {
            assert_eq!(settings(dir, host).get("config.include"), dir.join(SHARED).to_str());
            assert_eq!(settings(dir, host).get("log.dirs"), Some(DATA_DEFAULT));
            let own = fs::read_to_string(dir.join(format!("{host}.properties"))).unwrap();
            assert!(!(own + &shared).contains(password.trim()));
        }
    }

    #[test]
    fn a_new_host_gets_the_account_of_plain_that_the_others_have() {
        let dir = tempfile::tempdir().unwrap();
        let key = "listener.name.client.plain.sasl.jaas.config";
        let account =
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"old\";";
        let text = format!("node.id=1\nlisteners=CLIENT://:9092\n{key}={account}\n");
        fs::write(dir.path().join("a.properties"), text).unwrap();
        secure(dir.path(), "b");
        assert_eq!(settings(dir.path(), "b").get(key), Some(account));
        assert_eq!(settings(dir.path(), "shared").get("scram.initial.user"), None);
    }

    #[test]
    fn hosts_are_names_without_ports() {
        assert_eq!(hosts(" a, b,a,").unwrap(), ["a", "b"]);
        for wrong in ["", "../a", "a b", "a/b", "-x", "ca"] {
            assert!(hosts(wrong).is_err(), "{wrong}");
        }
    }

    /// Another password in the new file would lock the administrator out.
    #[test]
    fn a_deleted_client_file_is_written_again_with_the_same_password() {
        let dir = tempfile::tempdir().unwrap();
        let client = dir.path().join("client.properties");

        secure(dir.path(), "a,b");
        let before = fs::read_to_string(&client).unwrap();
        fs::remove_file(&client).unwrap();
        secure(dir.path(), "a,b");
        assert_eq!(fs::read_to_string(&client).unwrap(), before);
    }
}

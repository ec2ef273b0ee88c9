//! Starts with directories of another node, or with incomplete ones. The broker must not change
//! anything in them.

use std::collections::BTreeMap;
use std::path::Path;

use kalda_server::{BrokerConfig, Server};

use crate::broker::rig::Rig;
use crate::client::batch;

/// Every file below a directory with its content, except the lock file.
fn tree(of: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    let mut open = vec![of.to_owned()];
    while let Some(dir) = open.pop() {
        for entry in std::fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            let name = path.strip_prefix(of).unwrap().display().to_string();
            if path.is_dir() {
                files.insert(name, Vec::new());
                open.push(path);
            } else if !name.ends_with(".lock") {
                files.insert(name, std::fs::read(&path).unwrap());
            }
        }
    }
    files
}

/// The error of a start with the log directory `home`/a.
fn refusal(home: &Path, settings: &[(&str, &str)]) -> String {
    let data = home.join("a").display().to_string();
    let mut all = vec![("log.dirs", &*data), ("listeners", "PLAINTEXT://127.0.0.1:0")];
    all.extend(settings);
    let all: Vec<_> = all.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    let (config, _) = BrokerConfig::load(None, [], &all).unwrap();
    // A supervisor starts the node again.
    let [first, second] =
        [config.clone(), config].map(|it| Server::start(it).map(|_| ()).unwrap_err().to_string());
    assert_eq!(first, second);
    first
}

/// A cleanly closed directory with one partition of five records.
fn closed_broker() -> tempfile::TempDir {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    client.produce_ok("t", 0, batch(["a", "b", "c", "d", "e"]));
    rig.stop().0
}

#[test]
fn a_directory_of_a_zookeeper_broker_is_not_changed() {
    // The oldest ones have no cluster id.
    for cluster in ["cluster.id=xyz\n", ""] {
        let home = closed_broker();
        std::fs::remove_dir_all(home.path().join("a/__cluster_metadata-0")).unwrap();
        let meta = format!("#\nversion=0\nbroker.id=1\n{cluster}");
        std::fs::write(home.path().join("a/meta.properties"), meta).unwrap();
        let before = tree(home.path());
        let line = refusal(home.path(), &[]);
        assert!(line.contains("migrate its cluster to KRaft with Kafka 3.9 first"), "{line}");
        assert!(!line.contains('\n'), "{line}");
        assert_eq!(tree(home.path()), before);
    }
}

/// A broker that was migrated to KRaft keeps its file of version 0.
#[test]
fn a_directory_that_was_migrated_from_zookeeper_can_be_used() {
    let rig = Rig::start(&[]);
    rig.client().create("t", 1, &[]);
    rig.client().produce_ok("t", 0, batch(["kept"]));
    let rig = rig.restart_damaged(|home| {
        let path = home.join("a/meta.properties");
        let meta = std::fs::read_to_string(&path).unwrap();
        let old = meta.replace("version=1", "version=0").replace("node.id", "broker.id");
        std::fs::write(path, old).unwrap();
    });
    assert_eq!(rig.client().read_all("t", 0, 0)[0].value, b"kept");
}

#[test]
fn a_directory_with_partitions_but_no_metadata_is_rejected() {
    let home = closed_broker();
    std::fs::remove_dir_all(home.path().join("a/__cluster_metadata-0")).unwrap();
    let before = tree(home.path());
    let line = refusal(home.path(), &[]);
    assert!(line.contains("the metadata of their cluster is missing"), "{line}");
    assert_eq!(tree(home.path()), before);
}

#[test]
fn a_directory_with_partitions_but_no_meta_properties_is_not_changed() {
    let home = closed_broker();
    std::fs::remove_file(home.path().join("a/meta.properties")).unwrap();
    let before = tree(home.path());
    let line = refusal(home.path(), &[]);
    assert!(line.contains("contains 1 partitions but no meta.properties"), "{line}");
    assert_eq!(tree(home.path()), before);
}

/// A second directory of another node is detected before the first one is changed.
#[test]
fn no_directory_is_changed_before_all_of_them_are_known_to_belong_to_this_node() {
    let home = closed_broker();
    let second = home.path().join("b");
    std::fs::create_dir(&second).unwrap();
    let meta = std::fs::read_to_string(home.path().join("a/meta.properties")).unwrap();
    let other = meta.replace("node.id=1", "node.id=7");
    std::fs::write(second.join("meta.properties"), other).unwrap();
    let before = tree(home.path());
    let both = format!("{},{}", home.path().join("a").display(), second.display());
    let line = refusal(home.path(), &[("log.dirs", &both)]);
    assert!(line.contains("belongs to node 7"), "{line}");
    assert_eq!(tree(home.path()), before);
}

/// The start fails because the controllers do not respond. The next start must still find the
/// checkpoints and the marker of the clean shutdown.
#[test]
fn a_failed_start_keeps_the_state_of_the_previous_run() {
    let home = closed_broker();
    let kept = |home: &Path| {
        let mut files = tree(home);
        files.retain(|name, _| !name.contains("__cluster_metadata-0"));
        files
    };
    let before = kept(home.path());
    let line = refusal(
        home.path(),
        &[
            ("process.roles", "broker"),
            ("controller.quorum.voters", "9@127.0.0.1:1"),
            ("controller.listener.names", "CONTROLLER"),
            ("initial.broker.registration.timeout.ms", "200"),
        ],
    );
    assert!(!line.is_empty());
    let after = kept(home.path());
    assert_eq!(after.keys().collect::<Vec<_>>(), before.keys().collect::<Vec<_>>());
    assert_eq!(after, before);
}

/// Many operators use a separate disk for the metadata.
#[test]
fn the_metadata_log_can_be_outside_of_log_dirs() {
    let home = tempfile::tempdir().unwrap();
    let metadata = home.path().join("metadata").display().to_string();
    let mut rig = Rig::start(&[("metadata.log.dir", &metadata)]);
    rig.client().create("t", 1, &[]);
    rig.client().produce_ok("t", 0, batch(["kept"]));
    for _ in 0..2 {
        assert!(home.path().join("metadata/__cluster_metadata-0").exists());
        assert!(!rig.path("a/__cluster_metadata-0").exists());
        rig = rig.restart();
        assert_eq!(rig.client().read_all("t", 0, 0)[0].value, b"kept");
    }
}

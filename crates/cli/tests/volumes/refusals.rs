//! A node that has ended to stay safe ends again when its supervisor restarts it.

use std::fs;

use kalda_env::FsDisk;
use kalda_model::WallMs;
use kalda_protocol::stored::metadata::{FeatureLevelRecord, MetadataRecord};

use super::nodes::{BOTH, Nodes};
use super::with_records;

fn refuses_each_start(nodes: &Nodes, id: usize, words: &str) {
    (0..3).for_each(|_| nodes.spawn(id).wait().assert_failed_saying(&[words]));
}

fn configure(nodes: &Nodes, id: usize, change: impl Fn(String) -> String) {
    let path = nodes.path(&format!("{id}.properties"));
    fs::write(&path, change(fs::read_to_string(&path).unwrap())).unwrap();
}

#[test]
fn partitions_without_their_metadata() {
    let mut nodes = with_records(&[BOTH], "a", "1");
    nodes.stop(&[1]);
    nodes.rename("1a/__cluster_metadata-0", "metadata");
    refuses_each_start(&nodes, 1, "restore");
    nodes.rename("metadata", "1a/__cluster_metadata-0");
    nodes.start(&[1]);
    nodes.expect("abcdef");
}

#[test]
fn a_metadata_log_that_was_cut() {
    let mut nodes = with_records(&[BOTH], "a", "1");
    nodes.stop(&[1]);
    let path = nodes.path("1a/__cluster_metadata-0/00000000000000000000.log");
    let bytes = fs::read(&path).unwrap();
    let first = 12 + u32::from_be_bytes(bytes[8..12].try_into().unwrap());
    fs::write(&path, &bytes[..first as usize]).unwrap();
    refuses_each_start(&nodes, 1, "were durable and are missing");
}

#[test]
fn a_controller_of_another_cluster() {
    let mut nodes = Nodes::new(&[BOTH, "broker"], "a");
    nodes.start(&[1]);
    nodes.cluster_id = "MkU3OEVBNTcwNTJENDM2Qg";
    refuses_each_start(&nodes, 2, "does not belong to cluster");
}

#[test]
fn the_id_of_a_controller() {
    let mut nodes = Nodes::new(&[BOTH, "broker"], "a");
    nodes.start(&[1]);
    configure(&nodes, 2, |it| {
        it.replace("node.id=2", "node.id=1").replace("voters=1@", "bootstrap.servers=")
    });
    refuses_each_start(&nodes, 2, "its own node.id");
}

#[test]
fn a_feature_of_a_later_release() {
    let mut nodes = Nodes::new(&["controller", "broker"], "a");
    assert!(
        nodes.kalda(&format!("storage format -c 1.properties -t {}", nodes.cluster_id), "").is_ok
    );
    let (disk, volume) = (FsDisk, nodes.path("1a"));
    let mut records = kalda_raft::read_bootstrap(&disk, &volume).unwrap().unwrap();
    let later = FeatureLevelRecord { name: "later.version".to_owned(), feature_level: 1 };
    records.push(MetadataRecord::FeatureLevel(later));
    kalda_raft::write_bootstrap(&disk, &volume, records, WallMs(0)).unwrap();
    nodes.start(&[1]);
    refuses_each_start(&nodes, 2, "does not support the features");
}

#[test]
fn other_voters() {
    let mut nodes = Nodes::new(&[BOTH, BOTH], "a");
    nodes.start(&[1, 2]);
    nodes.kill(&[1, 2]);
    configure(&nodes, 1, |it| it.replace(",2@", "\n#"));
    refuses_each_start(&nodes, 1, "controller.quorum.voters");
}

#[test]
fn a_damaged_stamp() {
    let mut nodes = with_records(&[BOTH], "a", "1");
    nodes.await_text("1a/kalda-stamp", "life");
    nodes.stop(&[1]);
    for dir in ["1a", "1a/__cluster_metadata-0"] {
        let path = nodes.path(dir).join("kalda-stamp");
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("life", "lifd")).unwrap();
        refuses_each_start(&nodes, 1, "kalda-stamp is damaged");
        fs::remove_file(path).unwrap();
    }
    nodes.start(&[1]);
    nodes.expect("abcdef");
}

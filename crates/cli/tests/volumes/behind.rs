//! A voter and a broker return after the others have deleted the metadata that they lack.

use std::fs;

use super::eventually;
use super::nodes::{BOTH, Nodes};

const RETENTION_BYTES: u64 = 200_000;

/// The base offsets and the sizes of the segments of a node's metadata log, in order.
fn segments(nodes: &Nodes, id: usize) -> Vec<(u64, u64)> {
    let files = fs::read_dir(nodes.path(&format!("{id}a/__cluster_metadata-0"))).unwrap();
    let segment = |file: fs::DirEntry| {
        let base = file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()?;
        Some((base, file.metadata().ok()?.len()))
    };
    let mut all = Vec::from_iter(files.flatten().filter_map(segment));
    all.sort_unstable();
    all
}

/// Appends several times the retention, and waits until each of these nodes has deleted what it had before.
fn outgrow(nodes: &Nodes, ids: &[usize]) {
    let before = Vec::from_iter(ids.iter().map(|id| segments(nodes, *id).last().unwrap().0));
    for round in 100..130 {
        let value = Vec::from_iter((1000..4000).map(|index| format!("{index}:{round}"))).join(",");
        let change = format!("leader.replication.throttled.replicas=[{value}]");
        nodes.tool(&format!("configs --alter --topic t --add-config {change}"));
    }
    for (id, before) in ids.iter().zip(before) {
        eventually("a short log", || {
            let all = segments(nodes, *id);
            let bytes: u64 = all.iter().map(|(_, bytes)| bytes).sum();
            all.first().is_some_and(|(start, _)| *start > before) && bytes < 2 * RETENTION_BYTES
        });
    }
}

#[test]
fn a_voter_and_a_broker_behind_the_start_of_the_log_get_the_snapshot() {
    let mut nodes = Nodes::new(&[BOTH, BOTH, BOTH, "broker"], "a");
    for id in 1..=4 {
        let path = nodes.path(&format!("{id}.properties"));
        let more = format!(
            "\nmetadata.max.retention.bytes={RETENTION_BYTES}\nmetadata.log.max.record.bytes.between.snapshots=100000"
        );
        fs::write(&path, fs::read_to_string(&path).unwrap() + &more).unwrap();
    }
    nodes.start(&[1, 2, 3, 4]);
    nodes.tool("topics --create --topic t --replica-assignment 1:3:4,4:3:2");
    nodes.tool("topics --create --topic old --replica-assignment 1:3:4");
    nodes.write("abc");
    nodes.expect("abc");
    nodes.stop(&[4, 3]);
    nodes.tool("topics --delete --topic old");
    outgrow(&nodes, &[1, 2]);

    nodes.start(&[3, 4]);
    for id in [3, 4] {
        nodes.await_text(&format!("{id}.log"), "loaded metadata snapshot");
        eventually("the deletion", || !nodes.path(&format!("{id}a/old-0")).exists());
    }
    nodes.expect("abc");
    // The broker shortens its copy too.
    outgrow(&nodes, &[1, 2, 3, 4]);

    // The voter that was behind is now needed for a majority.
    nodes.kill(&[1, 2, 3, 4]);
    nodes.start(&[2, 3, 4]);
    nodes.write("def");
    nodes.start(&[1]);
    nodes.expect("abcdef");
}

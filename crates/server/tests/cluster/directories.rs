//! A follower moves its replica to another log directory.

use std::fs;
use std::path::PathBuf;

use kalda_protocol::ErrorCode;

use crate::broker::directories::ask_to_move;
use crate::client::batch;
use crate::cluster::replicas::{await_leader, create_on, in_sync, move_to, produce};
use crate::cluster::rig::Cluster;
use crate::tier_rig::until;

const SEGMENT: &str = "00000000000000000000.log";
const UNCLEAN: &str = "unclean.leader.election.enable";

fn write(cluster: &Cluster, node: usize, byte: u8, batches: usize) {
    let mut client = cluster.client(node);
    for _ in 0..batches {
        until("the leader", || {
            produce(&mut client, "t", -1, batch([vec![byte; 50_000]])).0 == ErrorCode::None
        });
    }
}

fn throttle(cluster: &Cluster, rate: &str) {
    const BROKER: i8 = 4;
    let setting = [("replica.alter.log.dirs.io.max.bytes.per.second", rate)];
    assert_eq!(cluster.client(0).alter_resource(BROKER, "", &setting), (0, None));
}

/// The log directories of a node, first the one with the partition.
fn directories(cluster: &Cluster, node: usize) -> [PathBuf; 2] {
    let names = if cluster.has_log(node, "t-0") { ["a", "b"] } else { ["b", "a"] };
    names.map(|it| cluster.home(node).join(it))
}

/// `kafka-reassign-partitions` can name the directory before the broker knows of its new replica.
#[test]
fn a_replica_that_a_broker_does_not_have_yet_is_not_available() {
    let cluster = Cluster::start(2, &[("log.dirs", "a,b")]);
    create_on(&cluster, "t", &[1], &[]);
    await_leader(&cluster, 1, "t", 1);
    let target = cluster.home(1).join("b");
    let refused = ask_to_move(&mut cluster.client(1), target.display().to_string(), "t", 0);
    assert_eq!(refused, ErrorCode::ReplicaNotAvailable.code());
    move_to(&cluster, "t", &[1, 2]);
    until("the new replica", || in_sync(&cluster, 0, "t") == [1, 2]);
    assert!(target.join("t-0").exists());
}

#[test]
fn a_move_keeps_no_record_that_is_truncated_meanwhile() {
    // Without a common beginning, the truncation creates another file of the same name.
    for common in [1, 0] {
        let mut cluster = Cluster::start(3, &[("log.dirs", "a,b")]);
        create_on(&cluster, "t", &[2, 3], &[("min.insync.replicas", "1"), (UNCLEAN, "true")]);
        throttle(&cluster, "1");
        await_leader(&cluster, 0, "t", 2);
        write(&cluster, 1, b'c', common);
        cluster.stop_node(2);
        write(&cluster, 1, b'o', 4);
        cluster.stop_node(1);
        cluster.start_node(2);
        write(&cluster, 2, b'n', 5);
        cluster.client(0).alter("t", &[(UNCLEAN, "false")]);
        cluster.stop_node(2);

        cluster.start_node(1);
        let [_, target] = directories(&cluster, 1);
        until("the move", || {
            ask_to_move(&mut cluster.client(1), target.display().to_string(), "t", 0) == 0
        });
        until("the copy of the old records", || {
            let mut copies =
                fs::read_dir(&target).unwrap().map(|it| it.unwrap().path().join(SEGMENT));
            copies.any(|it| it.metadata().is_ok_and(|it| it.len() > 200_000))
        });
        cluster.start_node(2);
        until("the truncation", || in_sync(&cluster, 0, "t") == [2, 3]);
        assert!(!target.join("t-0").exists(), "the throttle holds the move");
        throttle(&cluster, "1000000000");
        until("the end of the move", || target.join("t-0").exists());
        let [of_leader, _] = directories(&cluster, 2);
        let [moved, whole] =
            [target, of_leader].map(|it| fs::read(it.join("t-0").join(SEGMENT)).unwrap());
        assert!(moved == whole, "the replicas differ");
    }
}

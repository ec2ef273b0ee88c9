//! Damage by a flipped bit in the log of one replica while its broker runs.

use std::os::unix::fs::FileExt;
use std::path::Path;

use kalda_protocol::ErrorCode;

use crate::client::{batch, records};
use crate::cluster::replicas::{
    await_leader, create_on, delete_up_to, in_sync, produce, read_near,
};
use crate::cluster::rig::{Cluster, await_some};
use crate::tier_rig::{LATEST_TIERED, Store, TIERED, await_offset, expect, fill, until};

/// The number of batches in each log. Each has one record, and all have the same size.
const BATCHES: usize = 10;
/// The offset of the damaged batch.
const DAMAGED: i64 = 4;

fn with_records(cluster: &Cluster, replicas: &[i32]) -> usize {
    create_on(cluster, "t", replicas, &[("min.insync.replicas", "1")]);
    let leader = await_leader(cluster, 0, "t", replicas.len());
    for number in 0..BATCHES {
        let produced = produce(&mut cluster.client(leader), "t", -1, batch([format!("v{number}")]));
        assert_eq!(produced, (ErrorCode::None, i64::try_from(number).unwrap()));
    }
    leader
}

/// Flips a bit of a record in the log file.
fn flip(log: &Path) {
    flip_at(log, usize::try_from(DAMAGED).unwrap());
}

fn flip_at(log: &Path, offset: usize) {
    let bytes = std::fs::read(log).unwrap();
    let len = bytes.len() / BATCHES;
    let at = len * offset + len - 2;
    let file = std::fs::OpenOptions::new().write(true).open(log).unwrap();
    file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
}

/// Waits until all replicas are in sync with the same bytes, and the damaged batch is in
/// quarantine.
fn assert_repaired(cluster: &Cluster, damaged: usize) {
    await_some("the replica to copy the log again", || {
        (in_sync(cluster, 0, "t") == [1, 2, 3]).then_some(())
    });
    let whole = std::fs::read(cluster.log_file((damaged + 1) % 3, "t-0")).unwrap();
    await_some("the same bytes on the replica", || {
        let repaired = std::fs::read(cluster.log_file(damaged, "t-0")).unwrap();
        (repaired == whole).then_some(())
    });
    let kept = cluster.log_file(damaged, "t-0").with_extension(format!("log.{DAMAGED}.quarantine"));
    assert_eq!(std::fs::read(kept).unwrap().len(), whole.len() / BATCHES);
}

#[test]
fn a_leader_with_a_damaged_log_is_replaced_and_repaired() {
    let cluster = Cluster::start(3, &[]);
    let damaged = with_records(&cluster, &[2, 1, 3]);
    flip(&cluster.log_file(damaged, "t-0"));
    await_some("another leader", || {
        cluster.client(damaged).fetch("t", 0, DAMAGED);
        (await_leader(&cluster, 0, "t", in_sync(&cluster, 0, "t").len()) != damaged).then_some(())
    });
    let leader = await_leader(&cluster, 0, "t", in_sync(&cluster, 0, "t").len());
    let found = await_some("all records", || {
        let found = cluster.client(leader).fetch("t", 0, 0);
        (found.error_code == 0).then_some(found)
    });
    assert_eq!(records(&found.records.unwrap()).len(), BATCHES);
    assert_repaired(&cluster, damaged);
}

#[test]
fn a_follower_with_a_damaged_log_is_repaired_when_a_consumer_reads_it() {
    let cluster = Cluster::start(3, &[]);
    let leader = with_records(&cluster, &[1, 2, 3]);
    let damaged = (leader + 1) % 3;
    flip(&cluster.log_file(damaged, "t-0"));
    await_some("the damage to be detected", || {
        let found = read_near(&mut cluster.client(damaged), "t", DAMAGED, "nowhere");
        (found.error_code != 0).then_some(())
    });
    assert_repaired(&cluster, damaged);
    assert_eq!(await_leader(&cluster, 0, "t", 3), leader, "the leader stays");
}

#[test]
fn a_sole_replica_serves_the_records_before_the_damage() {
    let cluster = Cluster::start(3, &[]);
    let only = with_records(&cluster, &[2]);
    flip(&cluster.log_file(only, "t-0"));
    let mut client = cluster.client(only);
    await_some("the damage to be detected", || {
        let found = client.fetch("t", 0, DAMAGED);
        (found.error_code == ErrorCode::CorruptMessage.code()).then_some(())
    });
    let found = client.fetch("t", 0, 0);
    assert_eq!(found.error_code, 0);
    assert_eq!(records(&found.records.unwrap()).len(), usize::try_from(DAMAGED).unwrap());
    assert_eq!(await_leader(&cluster, 0, "t", 1), only, "there is no other replica");
    let written = i64::try_from(BATCHES).unwrap();
    assert_eq!(produce(&mut client, "t", -1, batch(["v"])), (ErrorCode::None, written));
}

#[test]
fn damage_is_repaired_although_no_client_reads_it() {
    let cluster = Cluster::start(3, &[("log.scrub.interval.ms", "1")]);
    let damaged = (with_records(&cluster, &[1, 2, 3]) + 1) % 3;
    flip(&cluster.log_file(damaged, "t-0"));
    assert_repaired(&cluster, damaged);
}

#[test]
fn a_loss_that_other_replicas_make_good_is_not_reported() {
    let mut cluster = Cluster::start(3, &[]);
    let node = with_records(&cluster, &[2, 1, 3]);
    cluster.stop_node(node);
    let log = cluster.log_file(node, "t-0");
    let dir = log.ancestors().nth(2).unwrap();
    std::fs::write(&log, "").unwrap();
    std::fs::remove_file(dir.join(".kafka_cleanshutdown")).unwrap();
    cluster.start_node(node);
    // Only a start that has found a loss writes the file.
    await_some("the end of the loss", || {
        (std::fs::read(dir.join(".kalda_losses")).unwrap() == b"[]").then_some(())
    });
    assert_eq!(records(&std::fs::read(log).unwrap().into()).len(), BATCHES);
}

fn await_content(log: &Path, whole: &[u8]) {
    until("the repair", || std::fs::read(log).is_ok_and(|bytes| bytes == whole));
}

#[test]
fn replicas_that_are_all_damaged_repair_each_other() {
    let cluster = Cluster::start(3, &[("log.scrub.interval.ms", "1")]);
    with_records(&cluster, &[1, 2, 3]);
    let whole = std::fs::read(cluster.log_file(0, "t-0")).unwrap();
    // Each of three batches has one intact copy.
    for (node, offset) in [(0, 2), (0, 3), (1, 3), (1, 7), (2, 2), (2, 7)] {
        flip_at(&cluster.log_file(node, "t-0"), offset);
    }
    (0..3).for_each(|node| await_content(&cluster.log_file(node, "t-0"), &whole));
    await_leader(&cluster, 0, "t", 3);
}

#[test]
fn replicas_that_all_find_damage_after_a_crash_repair_each_other() {
    let mut cluster = Cluster::start(3, &[]);
    with_records(&cluster, &[2, 3]);
    let whole = std::fs::read(cluster.log_file(1, "t-0")).unwrap();
    for node in 1..3 {
        until("the commit", || {
            read_near(&mut cluster.client(node), "t", 0, "").high_watermark == 10
        });
        cluster.stop_node(node);
        let log = cluster.log_file(node, "t-0");
        std::fs::remove_file(log.parent().unwrap().with_file_name(".kafka_cleanshutdown")).unwrap();
        flip_at(&log, 3 * node);
    }
    (1..3).for_each(|node| cluster.start_node(node));
    (1..3).for_each(|node| await_content(&cluster.log_file(node, "t-0"), &whole));
}

#[test]
fn a_replica_is_truncated_only_after_the_leader_has_its_intact_records() {
    let mut cluster = Cluster::start(3, &[]);
    with_records(&cluster, &[2, 3]);
    let [of_leader, of_follower] = [1, 2].map(|node| cluster.log_file(node, "t-0"));
    let whole = std::fs::read(&of_leader).unwrap();
    cluster.stop_node(2);
    // A batch has lost a byte, so no copy fits in its place.
    let mut shorter = whole.clone();
    shorter.remove(3 * whole.len() / BATCHES - 2);
    std::fs::write(&of_follower, shorter).unwrap();
    flip_at(&of_leader, 7);
    cluster.start_node(2);
    until("the damage to be detected", || {
        read_near(&mut cluster.client(2), "t", 2, "").error_code != 0
    });
    await_content(&of_leader, &whole);
    await_content(&of_follower, &whole);
    await_leader(&cluster, 0, "t", 2);
}

#[test]
fn a_sole_replica_is_repaired_from_the_tier() {
    let store = Store::new();
    let cluster = Cluster::start(1, &store.settings(&[("log.scrub.interval.ms", "1")]));
    create_on(&cluster, "t", &[1], &[TIERED[0], TIERED[1], TIERED[3]]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    fill(&mut leader, 0..6);
    await_offset(&mut leader, LATEST_TIERED, 3);
    let log = cluster.log_file(0, "t-0");
    let whole = std::fs::read(&log).unwrap();
    flip_at(&log, 7);
    await_content(&log, &whole);
    until("the batch", || leader.fetch("t", 0, 1).error_code == 0);
    expect(&mut leader, 0..6);
}

/// Stops a node as if it had crashed before its first checkpoints.
fn crash_early(cluster: &mut Cluster, node: usize) {
    cluster.stop_node(node);
    let log = cluster.log_file(node, "t-0");
    for name in [
        ".kafka_cleanshutdown",
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
    ] {
        std::fs::remove_file(log.parent().unwrap().with_file_name(name)).unwrap();
    }
}

#[test]
fn a_sole_replica_is_repaired_from_the_tier_after_a_crash() {
    let store = Store::new();
    let mut cluster = Cluster::start(1, &store.settings(&[]));
    create_on(&cluster, "t", &[1], &[TIERED[0], TIERED[1], TIERED[3]]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    fill(&mut leader, 0..6);
    await_offset(&mut leader, LATEST_TIERED, 3);
    crash_early(&mut cluster, 0);
    let log = cluster.log_file(0, "t-0");
    let whole = std::fs::read(&log).unwrap();
    flip_at(&log, 7);
    cluster.start_node(0);
    await_content(&log, &whole);
    let mut leader = cluster.client(0);
    until("the batch", || leader.fetch("t", 0, 1).error_code == 0);
    fill(&mut leader, 6..8);
    expect(&mut leader, 0..8);
}

#[test]
fn damage_above_the_checkpointed_high_watermark_is_repaired_too() {
    let mut cluster = Cluster::start(3, &[]);
    with_records(&cluster, &[2, 3]);
    let whole = std::fs::read(cluster.log_file(1, "t-0")).unwrap();
    for node in 1..3 {
        crash_early(&mut cluster, node);
        flip_at(&cluster.log_file(node, "t-0"), 3 * node);
    }
    (1..3).for_each(|node| cluster.start_node(node));
    cluster.client(0).alter("t", &[("unclean.leader.election.enable", "true")]);
    (1..3).for_each(|node| await_content(&cluster.log_file(node, "t-0"), &whole));
    await_leader(&cluster, 0, "t", 2);
}

#[test]
fn a_replica_whose_damage_is_deleted_before_the_patch_is_copied_again() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = with_records(&cluster, &[2, 3]);
    let log = cluster.log_file(2, "t-0");
    let whole = std::fs::read(&log).unwrap();
    delete_up_to(&mut cluster.client(leader), 2);
    crash_early(&mut cluster, 2);
    flip_at(&log, 1);
    cluster.start_node(2);
    let (new, rest) =
        (log.with_file_name(format!("{:020}.log", 2)), &whole[2 * whole.len() / BATCHES..]);
    until("the new copy", || std::fs::read(&new).is_ok_and(|it| it == rest));
    await_leader(&cluster, 0, "t", 2);
}

//! Tiered topics with several replicas. The numbers are bugs of Kafka.

use kalda_protocol::ErrorCode;

use crate::client::{Batch, Client, list_offsets_request};
use crate::cluster::replicas::{await_leader, create_on, in_sync, move_to, produce};
use crate::cluster::rig::Cluster;
use crate::tier_rig::{
    DISKLESS, EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, Store, TIERED, await_offset, expect, fill,
    first_at, until, value,
};

const ANY_REPLICA: i32 = -2;
const BROKER: i8 = 4;

fn local_start(client: &mut Client) -> i64 {
    let mut request = list_offsets_request("t", 0, EARLIEST_LOCAL);
    request.replica_id = ANY_REPLICA;
    client.call(9, &request).topics[0].partitions[0].offset
}

fn create(cluster: &Cluster, replicas: &[i32], settings: &[(&str, &str)]) -> Client {
    create_on(cluster, "t", replicas, &[settings, &[("min.insync.replicas", "1")]].concat());
    cluster.client(await_leader(cluster, 0, "t", replicas.len()))
}

#[test]
fn a_new_replica_starts_after_the_tier_and_can_lead_15695_16105_19523() {
    let store = Store::new();
    let cluster = Cluster::start(3, &store.settings(&[]));
    let mut leader = create(&cluster, &[2], &TIERED);
    let id = leader.producer_id();
    let first = || Batch::of(id, 0, 0).build([value(0)]);
    leader.produce_ok("t", 0, first());
    fill(&mut leader, 1..20);
    leader.alter("t", &[("local.retention.ms", "1")]);
    await_offset(&mut leader, EARLIEST_LOCAL, 20);

    move_to(&cluster, "t", &[3]);
    until("the move", || in_sync(&cluster, 0, "t") == [3]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    // The new leader may learn of its election after the broker that has named it.
    await_offset(&mut leader, EARLIEST, 0);
    assert_eq!(local_start(&mut leader), 20);
    assert_eq!(
        produce(&mut leader, "t", -1, first()),
        (ErrorCode::None, 0),
        "it knows the producer"
    );
    fill(&mut leader, 20..24);
    await_offset(&mut leader, EARLIEST_LOCAL, 24);
    expect(&mut leader, 0..24);
}

#[test]
fn a_follower_can_skip_all_tiered_records() {
    let store = Store::new();
    let skips = [("follower.fetch.last.tiered.offset.enable", "true")];
    let cluster = Cluster::start(3, &store.settings(&skips));
    let mut leader = create(
        &cluster,
        &[2],
        &[TIERED[0], TIERED[1], TIERED[3], ("local.retention.bytes", "5000")],
    );
    fill(&mut leader, 0..20);
    await_offset(&mut leader, EARLIEST_LOCAL, 8);
    await_offset(&mut leader, LATEST_TIERED, 17);
    move_to(&cluster, "t", &[2, 3]);
    until("the new replica", || in_sync(&cluster, 0, "t") == [2, 3]);
    assert_eq!(local_start(&mut cluster.client(2)), 18);
}

#[test]
fn followers_free_their_disks_and_the_next_leader_keeps_all_records_20732() {
    let store = Store::new();
    let mut cluster = Cluster::start(3, &store.settings(&[]));
    // The limit is just above the size of the log.
    let mut leader =
        create(&cluster, &[2, 3], &[TIERED[0], TIERED[1], TIERED[3], ("retention.bytes", "9500")]);
    fill(&mut leader, 0..20);
    await_offset(&mut leader, LATEST_TIERED, 17);
    cluster.stop_node(1);
    until("the election", || in_sync(&cluster, 0, "t") == [3]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    await_offset(&mut leader, LATEST_TIERED, 17);
    cluster.start_node(1);
    leader.alter("t", &[TIERED[2]]);
    until("both disks", || (1..3).all(|node| local_start(&mut cluster.client(node)) == 18));
    expect(&mut cluster.client(await_leader(&cluster, 0, "t", 2)), 0..20);
    assert_eq!(store.objects(".log").len(), 9);
}

#[test]
fn an_elected_leader_does_not_wait_for_the_next_interval() {
    let store = Store::new();
    let rarely = [("remote.log.manager.task.interval.ms", "3600000")];
    let mut cluster = Cluster::start(3, &store.settings(&rarely));
    fill(&mut create(&cluster, &[2, 3], &TIERED), 0..6);
    cluster.stop_node(1);
    // The first leader may have left an interrupted upload, so the number of objects proves nothing.
    await_offset(&mut cluster.client(await_leader(&cluster, 0, "t", 1)), LATEST_TIERED, 3);
}

#[test]
fn a_lost_object_is_read_from_a_replica_that_still_has_it() {
    let store = Store::new();
    let cluster = Cluster::start(3, &store.settings(&[]));
    let short =
        cluster.client(1).alter_resource(BROKER, "2", &[("log.local.retention.bytes", "1")]);
    assert_eq!(short, (0, None));
    let mut leader = create(&cluster, &[2, 3], &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(&mut leader, 0..20);
    await_offset(&mut leader, EARLIEST_LOCAL, 18);
    std::fs::remove_file(&store.objects(".log")[2]).unwrap();
    assert_eq!(first_at(&mut leader, 5), Ok(5));
    expect(&mut leader, 0..20);
}

#[test]
fn the_winner_of_an_unclean_election_serves_only_its_own_records() {
    let store = Store::new();
    let one_replica = [("rlmm.config.remote.log.metadata.topic.min.isr", "1")];
    let mut cluster = Cluster::start(3, &store.settings(&one_replica));
    let unclean = [("unclean.leader.election.enable", "true")];
    let mut leader = create(&cluster, &[2, 3], &[&TIERED[..], &unclean].concat());
    fill(&mut leader, 0..6);
    await_offset(&mut leader, LATEST_TIERED, 3);
    cluster.stop_node(2);
    until("a smaller ISR", || in_sync(&cluster, 0, "t") == [2]);
    for _ in 0..10 {
        leader.produce_ok("t", 0, Batch::default().build([value(-1)]));
    }
    await_offset(&mut leader, EARLIEST_LOCAL, 14);
    cluster.stop_node(1);
    cluster.start_node(2);
    until("the election", || in_sync(&cluster, 0, "t") == [3]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    fill(&mut leader, 6..20);
    await_offset(&mut leader, EARLIEST_LOCAL, 18);
    expect(&mut leader, 0..20);

    cluster.start_node(1);
    until("the old leader follows", || in_sync(&cluster, 0, "t") == [2, 3]);
    cluster.stop_node(2);
    until("the old leader leads", || in_sync(&cluster, 0, "t") == [2]);
    expect(&mut cluster.client(await_leader(&cluster, 0, "t", 1)), 0..20);
}

#[test]
fn leaders_change_while_the_store_is_down_and_the_last_one_copies_each_segment_once() {
    let store = Store::new();
    let mut cluster = Cluster::start(3, &store.settings(&[]));
    let mut leader = create(&cluster, &[2, 3], &TIERED);
    fill(&mut leader, 0..6);
    await_offset(&mut leader, EARLIEST_LOCAL, 4);
    store.set_available(false);
    fill(&mut leader, 6..12);
    cluster.stop_node(1);
    until("the election", || in_sync(&cluster, 0, "t") == [3]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    fill(&mut leader, 12..20);
    expect(&mut leader, 6..20);
    cluster.start_node(1);
    store.set_available(true);
    await_offset(&mut leader, EARLIEST_LOCAL, 18);
    expect(&mut leader, 0..20);
    assert_eq!(store.objects(".log").len(), 9);
}

/// Replaces the disk of the only replica, broker 2, and accepts the loss.
fn lose_only_replica(cluster: &mut Cluster) -> Client {
    cluster.stop_node(1);
    cluster.replace_disk(1);
    cluster.client(0).alter("t", &[("unclean.leader.election.enable", "true")]);
    cluster.start_node(1);
    cluster.client(await_leader(cluster, 0, "t", 1))
}

#[test]
fn a_lost_only_replica_continues_after_its_tiered_records() {
    let store = Store::new();
    let mut cluster = Cluster::start(2, &store.settings(&[]));
    let mut leader = create(&cluster, &[2], &TIERED);
    fill(&mut leader, 0..10);
    await_offset(&mut leader, EARLIEST_LOCAL, 8);
    let mut leader = lose_only_replica(&mut cluster);
    cluster.await_losses(1, &[(8, None)]);
    fill(&mut leader, 8..14);
    await_offset(&mut leader, EARLIEST_LOCAL, 12);
    expect(&mut leader, 0..14);
}

#[test]
fn a_lost_only_replica_of_a_diskless_topic_loses_nothing() {
    let store = Store::new();
    let mut cluster = Cluster::start(2, &store.settings(&[]));
    fill(&mut create(&cluster, &[2], &DISKLESS), 0..5);
    let mut leader = lose_only_replica(&mut cluster);
    fill(&mut leader, 5..7);
    expect(&mut leader, 0..7);
}

#[test]
fn a_diskless_partition_without_its_directories_gives_out_no_offset_twice() {
    let store = Store::new();
    let mut cluster = Cluster::start(3, &store.settings(&[]));
    fill(&mut create(&cluster, &[2, 3], &DISKLESS), 0..5);
    for (removed, end) in [(&[1, 2][..], 5), (&[1], 7), (&[2], 9)] {
        [2, 1].into_iter().for_each(|node| cluster.stop_node(node));
        for node in removed {
            std::fs::remove_dir_all(cluster.log_file(*node, "t-0").parent().unwrap()).unwrap();
        }
        [1, 2].into_iter().for_each(|node| cluster.start_node(node));
        let mut leader = cluster.client(await_leader(&cluster, 0, "t", 2));
        fill(&mut leader, end..end + 2);
        expect(&mut leader, 0..end + 2);
    }
}

#[test]
fn an_only_replica_without_its_directory_continues_after_its_tiered_records() {
    let store = Store::new();
    let mut cluster = Cluster::start(1, &store.settings(&[]));
    let mut leader = create(&cluster, &[1], &TIERED);
    fill(&mut leader, 0..10);
    await_offset(&mut leader, EARLIEST_LOCAL, 8);
    cluster.stop_node(0);
    std::fs::remove_dir_all(cluster.log_file(0, "t-0").parent().unwrap()).unwrap();
    store.set_available(false);
    cluster.start_node(0);
    cluster.stop_node(0);
    assert!(!cluster.has_log(0, "t-0"));
    store.set_available(true);
    cluster.start_node(0);
    cluster.await_losses(0, &[(8, Some(9))]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    until("the new log", || leader.fetch("t", 0, 8).error_code == 0);
    fill(&mut leader, 8..14);
    await_offset(&mut leader, EARLIEST_LOCAL, 12);
    expect(&mut leader, 0..14);
}

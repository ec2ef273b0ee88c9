//! Files of a log that are removed while its broker is down.

use std::path::PathBuf;

use kalda_protocol::messages::fetch::{FetchRequest, PartitionData};
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;

use crate::broker::transaction_probes::Transactional;
use crate::client::{Client, batch, fetch_request, only};
use crate::cluster::replicas::{await_leader, create_on, delete_up_to};
use crate::cluster::rig::{Cluster, await_some};
use crate::tier_rig::{
    EARLIEST_LOCAL, LATEST_TIERED, Store, TIERED, await_offset, expect, fill, first_at, until,
};

const ALL: [&str; 5] = ["log", "index", "timeindex", "txnindex", "snapshot"];
/// Segments of two records.
const SMALL: (&str, &str) = TIERED[1];
const RECORDS: i64 = 10;

fn create(cluster: &Cluster, replicas: &[i32], settings: &[(&str, &str)]) -> Client {
    create_on(cluster, "t", replicas, settings);
    cluster.client(await_leader(cluster, 0, "t", replicas.len()))
}

fn file(cluster: &Cluster, node: usize, base: i64, kind: &str) -> PathBuf {
    cluster.log_file(node, "t-0").with_file_name(format!("{base:020}.{kind}"))
}

/// The first of `kinds` must exist.
fn remove(cluster: &Cluster, node: usize, base: i64, kinds: &[&str]) {
    assert!(file(cluster, node, base, kinds[0]).exists());
    kinds.iter().for_each(|kind| drop(std::fs::remove_file(file(cluster, node, base, kind))));
}

/// Makes broker 2 the leader of the replicas on 2 and 3.
fn elect_second(cluster: &mut Cluster) -> Client {
    await_leader(cluster, 0, "t", 2);
    cluster.stop_node(2);
    assert_eq!(await_leader(cluster, 0, "t", 1), 1);
    cluster.client(1)
}

fn fetch_committed(client: &mut Client, offset: i64) -> PartitionData {
    only(client.call(12, &FetchRequest { isolation_level: 1, ..fetch_request("t", 0, offset) }))
}

/// Fills the offsets 0 to 4. The transaction at 0 is aborted at 4, in the segment that begins at 3.
fn abort_in_later_segment(client: &mut Client) {
    let find = FindCoordinatorRequest { key: "a".to_owned(), key_type: 1, ..Default::default() };
    until("the coordinator", || client.call(3, &find).error_code == 0);
    let producer = Transactional::init(client, "a", 60_000);
    until("the transaction", || producer.produce(client, 12, "t", 0, &"x".repeat(50)) == (0, 0));
    until("the record", || first_at(client, 0) == Ok(0));
    let large = |size| batch([vec![0; size]]);
    assert_eq!([500, 100, 500].map(|size| client.produce_ok("t", 0, large(size))), [1, 2, 3]);
    assert_eq!(producer.end(client, 5, false).error_code, 0);
    until("the marker", || fetch_committed(client, 0).last_stable_offset == 5);
}

fn assert_aborted(client: &mut Client) {
    let fetched = await_some("stable records", || {
        let fetched = fetch_committed(client, 0);
        fetched.records.as_ref().is_some_and(|records| !records.is_empty()).then_some(fetched)
    });
    let aborted = fetched.aborted_transactions.unwrap();
    assert_eq!(Vec::from_iter(aborted.iter().map(|txn| txn.first_offset)), [0]);
}

#[test]
fn a_replica_gets_its_missing_segments_back_before_it_leads() {
    for bases in [&[0][..], &[4], &[2, 6], &[8], &[0, 2, 4, 6, 8]] {
        let mut cluster = Cluster::start(3, &[]);
        fill(&mut create(&cluster, &[2, 3], &[SMALL]), 0..RECORDS);
        cluster.stop_node(1);
        bases.iter().for_each(|base| remove(&cluster, 1, *base, &ALL));
        cluster.start_node(1);
        expect(&mut elect_second(&mut cluster), 0..RECORDS);
        cluster.await_losses(1, &[]);
    }
}

#[test]
fn an_eligible_replica_with_a_gap_waits_for_the_whole_one() {
    let mut cluster = Cluster::start(3, &[]);
    fill(&mut create(&cluster, &[2, 3], &[SMALL, ("min.insync.replicas", "2")]), 0..RECORDS);
    (1..3).for_each(|node| cluster.stop_node(node));
    remove(&cluster, 1, 4, &ALL);
    cluster.start_node(1);
    assert_eq!(cluster.client(1).describe("t").partitions[0].leader_id, -1);
    cluster.await_losses(1, &[(4, Some(5))]);
    cluster.start_node(2);
    expect(&mut elect_second(&mut cluster), 0..RECORDS);
    cluster.await_losses(1, &[]);
}

#[test]
fn replicas_with_different_gaps_refill_each_other() {
    let mut cluster = Cluster::start(3, &[]);
    fill(&mut create(&cluster, &[2, 3], &[SMALL, ("min.insync.replicas", "2")]), 0..RECORDS);
    for (node, base) in [(1, 2), (2, 6)] {
        cluster.stop_node(node);
        remove(&cluster, node, base, &ALL);
    }
    (1..3).for_each(|node| cluster.start_node(node));
    (1..3).for_each(|node| cluster.await_losses(node, &[]));
    expect(&mut elect_second(&mut cluster), 0..RECORDS);
}

#[test]
fn a_replica_whose_segment_has_no_exact_copy_is_copied_again() {
    let mut cluster = Cluster::start(3, &[]);
    let mut leader = create(&cluster, &[3, 2], &[SMALL]);
    fill(&mut leader, 0..RECORDS);
    cluster.stop_node(1);
    remove(&cluster, 1, 2, &ALL);
    // The leader sends nothing below its log start offset.
    delete_up_to(&mut leader, 3);
    cluster.start_node(1);
    expect(&mut elect_second(&mut cluster), 3..RECORDS);
    cluster.await_losses(1, &[]);
}

#[test]
fn a_sole_replica_gets_a_missing_segment_from_the_tier() {
    let store = Store::new();
    let mut cluster = Cluster::start(1, &store.settings(&[]));
    let mut leader = create(&cluster, &[1], &[TIERED[0], SMALL, TIERED[3]]);
    fill(&mut leader, 0..RECORDS);
    await_offset(&mut leader, LATEST_TIERED, 7);
    cluster.stop_node(0);
    remove(&cluster, 0, 4, &ALL);
    cluster.start_node(0);
    cluster.await_losses(0, &[]);
    expect(&mut cluster.client(0), 0..RECORDS);
}

#[test]
fn a_missing_transaction_index_shows_no_aborted_record() {
    // The marker is years younger than the records.
    let mut cluster = Cluster::start(1, &[("log.roll.hours", "1000000")]);
    abort_in_later_segment(&mut create(&cluster, &[1], &[SMALL]));
    cluster.stop_node(0);
    remove(&cluster, 0, 3, &["txnindex"]);
    cluster.start_node(0);
    assert_aborted(&mut cluster.client(0));
}

#[test]
fn a_tiered_log_gets_its_first_snapshot_from_the_tier() {
    let store = Store::new();
    let mut cluster = Cluster::start(1, &store.settings(&[]));
    let mut leader = create(&cluster, &[1], &TIERED);
    abort_in_later_segment(&mut leader);
    await_offset(&mut leader, EARLIEST_LOCAL, 3);
    cluster.stop_node(0);
    remove(&cluster, 0, 3, &["txnindex", "snapshot"]);
    cluster.start_node(0);
    assert_aborted(&mut cluster.client(0));
}

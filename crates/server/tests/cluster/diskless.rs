//! Diskless topics and views with several replicas.

use kalda_protocol::ErrorCode;

use crate::client::{Batch, batch};
use crate::cluster::replicas::{await_leader, create_on, in_sync, move_to, produce};
use crate::cluster::rig::Cluster;
use crate::tier_rig::{DISKLESS, EARLIEST, Store, await_offset, expect, fill, until, value};

const ALONE: (&str, &str) = ("min.insync.replicas", "1");

#[test]
fn any_replica_can_lead_and_objects_stay_while_one_may_need_them() {
    let store = Store::new();
    let mut cluster = Cluster::start(3, &store.settings(&[]));
    create_on(&cluster, "t", &[2, 3], &[&DISKLESS[..], &[ALONE]].concat());
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 2));
    fill(&mut leader, 0..5);
    let id = leader.producer_id();
    let last = || Batch::of(id, 0, 0).build([value(5)]);
    leader.produce_ok("t", 0, last());
    let [own, copied] = [1, 2].map(|node| std::fs::read(cluster.log_file(node, "t-0")).unwrap());
    assert!(own == copied && own.len() < 200, "{} bytes for two batches", own.len());
    store.await_inventory(2);

    cluster.stop_node(1);
    until("the election", || in_sync(&cluster, 0, "t") == [3]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 1));
    assert_eq!(produce(&mut leader, "t", -1, last()), (ErrorCode::None, 5));
    fill(&mut leader, 6..10);
    expect(&mut leader, 0..10);
    leader.alter("t", &[("retention.bytes", "2000")]);
    await_offset(&mut leader, EARLIEST, 6);
    assert_eq!(store.objects(".batches").len(), 11, "a broker does not report");

    cluster.start_node(1);
    move_to(&cluster, "t", &[1]);
    until("the move", || in_sync(&cluster, 0, "t") == [1]);
    until("the unused objects to go", || store.objects(".batches").len() == 4);
    expect(&mut cluster.client(await_leader(&cluster, 0, "t", 1)), 6..10);
}

#[test]
fn a_view_follows_the_leader_of_its_source() {
    let mut cluster = Cluster::start(3, &[]);
    create_on(&cluster, "t", &[2, 3], &[ALONE]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", 2));
    leader.create("alias", -1, &[("view.source", "t")]);
    leader.produce_ok("alias", 0, batch(["a"]));
    cluster.stop_node(1);
    until("the election", || in_sync(&cluster, 0, "alias") == [3]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "alias", 1));
    assert_eq!(leader.produce_ok("alias", 0, batch(["b"])), 1);
    assert_eq!(leader.read_all("alias", 0, 0).len(), 2);
    cluster.start_node(1);
    move_to(&cluster, "t", &[1]);
    until("the move", || in_sync(&cluster, 0, "alias") == [1]);
    assert_eq!(cluster.client(await_leader(&cluster, 0, "t", 1)).read_all("alias", 0, 0).len(), 2);
    for node in (0..3).filter(|node| cluster.has_log(*node, "alias-0")) {
        assert!(std::fs::read(cluster.log_file(node, "alias-0")).unwrap().is_empty());
    }
}

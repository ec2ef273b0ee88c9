//! A broker is elected with an old copy of a partition, and nothing else on its disk shows that.

use kalda_protocol::ErrorCode;

use crate::client::{batch, records};
use crate::cluster::replicas::{await_leader, create_on, in_sync, produce, read_near};
use crate::cluster::rig::Cluster;
use crate::tier_rig::until;

/// Commits `a b c`, and stops the replicas in their order. The first one is not eligible. The last one starts with `a`
/// alone, and leads.
fn with_stale_leader(replicas: &[i32]) -> Cluster {
    let last = replicas.len();
    let mut cluster = Cluster::start(last + 1, &[]);
    create_on(&cluster, "t", replicas, &[]);
    let mut leader = cluster.client(await_leader(&cluster, 0, "t", last));
    for value in ["a", "b", "c"] {
        assert_eq!(produce(&mut leader, "t", -1, batch([value])).0, ErrorCode::None);
    }
    until("the commit", || (1..=last).all(|node| values(&cluster, node) == "abc"));
    cluster.stop_node(1);
    // A change of this setting clears the ELR.
    cluster.client(0).alter("t", &[("min.insync.replicas", &(last - 1).to_string())]);
    (2..=last).for_each(|node| cluster.stop_node(node));
    let log = cluster.log_file(last, "t-0");
    let (whole, directory) = (std::fs::read(&log).unwrap(), log.parent().unwrap());
    std::fs::remove_dir_all(directory).and_then(|()| std::fs::create_dir(directory)).unwrap();
    std::fs::write(&log, &whole[..whole.len() / 3]).unwrap();
    for checkpoint in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        std::fs::write(directory.with_file_name(checkpoint), "0\n1\nt 0 1\n").unwrap();
    }
    cluster.start_node(last);
    assert_eq!(await_leader(&cluster, 0, "t", 1), last);
    cluster
}

fn values(cluster: &Cluster, node: usize) -> String {
    let read = read_near(&mut cluster.client(node), "t", 0, "nowhere").records.unwrap_or_default();
    records(&read).iter().map(|it| String::from_utf8_lossy(&it.value)).collect()
}

#[test]
fn a_stale_leader_gives_way_to_an_eligible_replica() {
    let mut cluster = with_stale_leader(&[2, 3, 4]);
    (1..3).for_each(|node| cluster.start_node(node));
    assert_eq!(await_leader(&cluster, 0, "t", 3), 2, "broker 2 has stopped too early");
    until("all records", || (1..4).all(|node| values(&cluster, node) == "abc"));
}

#[test]
fn a_stale_leader_without_new_records_gives_way_to_any_replica() {
    let mut cluster = with_stale_leader(&[2, 3]);
    cluster.start_node(1);
    assert_eq!(await_leader(&cluster, 0, "t", 2), 1);
    until("all records", || values(&cluster, 2) == "abc");
}

#[test]
fn two_histories_stay_until_the_operator_gives_one_up() {
    let mut cluster = with_stale_leader(&[2, 3]);
    assert_eq!(produce(&mut cluster.client(2), "t", -1, batch(["x"])), (ErrorCode::None, 1));
    create_on(&cluster, "other", &[3, 2], &[]);
    cluster.start_node(1);
    await_leader(&cluster, 0, "other", 2);
    assert_eq!(in_sync(&cluster, 0, "t"), [3]);
    assert_eq!([1, 2].map(|node| values(&cluster, node)), ["abc", "ax"]);
    cluster.client(0).alter("t", &[("unclean.leader.election.enable", "true")]);
    until("the leader's records", || values(&cluster, 1) == "ax");
}

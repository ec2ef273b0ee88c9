//! A replica that returns whole stays eligible until a leader has served without it.

use kalda_model::BrokerId;
use kalda_protocol::stored::metadata::{MetadataRecord, RegisterControllerRecord};

use super::cluster::{Cluster, Shutdown, directory};

const TOPICS: [&str; 3] = ["pair", "lax", "plain"];
const ORDERS: [[i32; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

fn cluster() -> Cluster {
    let mut cluster = Cluster::with_heeding_brokers(3);
    cluster.create_at("pair", &[&[1, 3]]);
    cluster.create_at("lax", &[&[1, 2, 3]]);
    cluster.create_at("plain", &[&[1, 2, 3]]);
    cluster.set("lax", "min.insync.replicas", "1");
    cluster
}

fn start_on_empty_disk(cluster: &mut Cluster, id: i32) {
    cluster.sessions.end(BrokerId(id));
    let mut request = cluster.registration(id, Shutdown::Unclean);
    request.log_dirs = vec![directory(id, 1)];
    assert_eq!(cluster.register(&request).error_code, 0);
    cluster.heartbeat(id, |_| {});
}

fn assert_whole_replicas_lead(cluster: &Cluster) {
    for name in TOPICS {
        let partition = cluster.partition(name, 0);
        let is_clean = partition.leader_recovery_state == 0;
        assert!([1, 2].contains(&partition.leader.0) && is_clean, "{name}: {partition:?}");
    }
}

#[test]
fn whole_replicas_lead_after_a_crash_of_all_in_any_order_of_returns() {
    for order in ORDERS {
        for third in [Cluster::fence, start_on_empty_disk] {
            let mut cluster = cluster();
            for id in order {
                cluster.change_controller();
                if id == 3 { third(&mut cluster, id) } else { cluster.start(id, Shutdown::Clean) }
            }
            assert_whole_replicas_lead(&cluster);
        }
    }
}

#[test]
fn one_whole_replica_leads_after_a_stop_of_all_in_any_order() {
    for order in ORDERS {
        let mut cluster = cluster();
        for id in order {
            while !cluster.heartbeat(id, |request| request.want_shut_down = true).should_shut_down {
                for other in order.into_iter().skip_while(|other| *other != id).skip(1) {
                    cluster.heartbeat(other, |_| {});
                }
            }
        }
        cluster.start(1, Shutdown::Clean);
        assert_whole_replicas_lead(&cluster);
    }
}

#[test]
fn a_replica_is_not_eligible_once_the_leader_has_given_it_up() {
    let mut cluster = cluster();
    cluster.fence(1);
    assert_eq!(cluster.state("pair", 0), "[3] [1] 3");
    cluster.set_isr("pair", 0, &[3]);
    cluster.fence(3);
    cluster.start(1, Shutdown::Clean);
    assert_eq!(cluster.state("pair", 0), "[] [3] -1");
}

#[test]
fn a_replica_that_may_have_lost_records_is_not_eligible() {
    let mut cluster = cluster();
    cluster.fence(1);
    cluster.start(1, Shutdown::Unclean);
    assert_eq!(cluster.state("pair", 0), "[3] [] 3");
}

#[test]
fn no_replica_stays_eligible_beside_a_leader_that_would_not_heed_it() {
    let mut cluster = cluster();
    (1..=3).for_each(|id| cluster.fence(id));
    assert_eq!(cluster.state("lax", 0), "[] [1,2,3] -1");
    cluster.own_features.clear();
    cluster.start(2, Shutdown::Clean);
    assert_eq!(cluster.state("lax", 0), "[2] [] 2");
    assert_eq!(cluster.state("plain", 0), "[2] [1,3] 2", "its ISR is too small to commit");
}

#[test]
fn leaders_need_no_controller_after_the_only_one_has_stopped() {
    let mut cluster = cluster();
    let only = RegisterControllerRecord { controller_id: 3, ..RegisterControllerRecord::default() };
    cluster.replay(&[MetadataRecord::RegisterController(only)]);
    cluster.heartbeat(3, |request| request.want_shut_down = true);
    assert_eq!(cluster.state("pair", 0), "[1] [] 1");
}

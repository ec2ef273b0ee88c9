//! A follower asks to replace a leader that lacks committed records.

use kalda_protocol::ErrorCode;

use super::cluster::{Cluster, Shutdown};

#[test]
fn only_an_active_replica_without_a_better_one_replaces_the_leader() {
    let mut cluster = Cluster::with_brokers(4);
    cluster.create_at("t", &[&[1, 2, 3]]);
    let request_of = |cluster: &Cluster, id| {
        let mut request = cluster.isr_request("t", 0, &[]);
        (request.broker_id, request.broker_epoch) = (id, cluster.epoch(id));
        request.topics[0].partitions[0].kalda_replaces_leader = true;
        request
    };
    let outdated = request_of(&cluster, 3);
    cluster.set_isr("t", 0, &[1, 2]);
    assert_eq!(cluster.alter(&outdated).error_code, ErrorCode::InvalidUpdateVersion.code());
    cluster.fence(2);
    for id in 1..=4 {
        assert_ne!(cluster.alter(&request_of(&cluster, id)).error_code, 0);
        assert_eq!(cluster.state("t", 0), "[1] [2] 1");
    }
    cluster.start(2, Shutdown::Clean);
    assert_eq!(cluster.alter(&request_of(&cluster, 2)).error_code, 0);
    assert_eq!(cluster.state("t", 0), "[2] [] 2", "the stale leader is not eligible");
    assert_eq!(cluster.partition("t", 0).leader_recovery_state, 0);
}

//! Brokers and log directories that return.

use kalda_extensions::settings::DECOMMISSIONED;
use kalda_model::{BrokerId, Offset};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, RequestDirectoryData, RequestPartitionData, RequestTopicData,
};
use kalda_protocol::messages::broker_heartbeat::{DirectoryStamp, LogEnd};

use super::cluster::{Cluster, Shutdown, directory};

fn stamp(cluster: &mut Cluster, id: i32, nth: u8, metadata_offset: i64) {
    let stamp = DirectoryStamp { directory_id: directory(id, nth), metadata_offset };
    cluster.heartbeat(id, |it| it.kalda_stamps = vec![stamp]);
}

fn stopped() -> Cluster {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2, 3]]);
    for id in 1..=3 {
        stamp(&mut cluster, id, 0, 5);
        cluster.fence(id);
    }
    assert_eq!(cluster.state("t", 0), "[] [2,3] -1");
    cluster
}

fn start_on(cluster: &mut Cluster, id: i32, nth: u8) {
    cluster.fence(id);
    let mut request = cluster.registration(id, Shutdown::Clean);
    request.log_dirs = vec![directory(id, nth)];
    assert_eq!(cluster.register(&request).error_code, 0);
    cluster.heartbeat(id, |_| {});
}

#[test]
fn a_missing_directory_stays_eligible_until_another_replica_leads() {
    let mut cluster = stopped();
    (1..=3).for_each(|id| start_on(&mut cluster, id, 1));
    assert_eq!(cluster.state("t", 0), "[] [2,3] -1");
    start_on(&mut cluster, 2, 0);
    assert_eq!(cluster.state("t", 0), "[2] [] 2");
}

#[test]
fn another_copy_does_not_inherit_the_eligibility_of_a_missing_replica() {
    let mut cluster = stopped();
    start_on(&mut cluster, 3, 1);
    let topic_id = cluster.image.topics.by_name("t").unwrap().id;
    let partitions = vec![RequestPartitionData { partition_index: 0 }];
    let topics = vec![RequestTopicData { topic_id, partitions }];
    let request = AssignReplicasToDirsRequest {
        broker_id: 3,
        broker_epoch: cluster.epoch(3),
        directories: vec![RequestDirectoryData { id: directory(3, 1), topics }],
    };
    cluster.decide(|controller, _, _| controller.assign_replicas_to_dirs(&request));
    assert_eq!(cluster.state("t", 0), "[] [2] -1");
}

#[test]
fn an_unclean_election_takes_the_longest_log_of_the_latest_epoch() {
    let mut cluster = stopped();
    (1..=3).for_each(|id| cluster.start(id, Shutdown::Unclean));
    for (id, last_epoch, end_offset) in [(1, 0, 900), (2, 1, 300), (3, 1, 100)] {
        let end = LogEnd {
            topic_id: cluster.image.topics.by_name("t").unwrap().id,
            partition_index: 0,
            current_leader_epoch: cluster.partition("t", 0).leader_epoch.0,
            last_epoch,
            end_offset,
        };
        cluster.heartbeat(id, |it| it.kalda_log_ends = vec![end]);
    }
    assert_eq!(cluster.state("t", 0), "[] [] -1");
    cluster.change_controller();
    cluster.set("t", "unclean.leader.election.enable", "true");
    cluster.decide(|controller, _, _| controller.elect_unclean_where_allowed());
    assert_eq!(cluster.state("t", 0), "[2] [] 2");
}

#[test]
fn stamps_only_grow_and_outlast_their_directories() {
    let mut cluster = Cluster::with_brokers(1);
    stamp(&mut cluster, 1, 0, 5);
    stamp(&mut cluster, 1, 1, 7);
    let end = cluster.image.end_offset;
    stamp(&mut cluster, 1, 1, 7);
    stamp(&mut cluster, 1, 0, 4);
    assert_eq!(cluster.image.end_offset, end);
    let expected = [(directory(1, 0), Offset(5)), (directory(1, 1), Offset(7))];
    assert_eq!(cluster.image.directory_stamps(BrokerId(1)), expected.into());
}

#[test]
fn a_decommissioned_broker_cannot_register_until_it_is_taken_back() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.set_broker_default(DECOMMISSIONED, "1,2");
    // Its decommission was interrupted.
    cluster.start(1, Shutdown::Clean);
    let request = cluster.registration(2, Shutdown::Clean);
    assert_eq!(cluster.register(&request).error_code, ErrorCode::InvalidRegistration.code());
    cluster.set_broker_default(DECOMMISSIONED, "1");
    assert_eq!(cluster.register(&request).error_code, 0);
}

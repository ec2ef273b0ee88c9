//! Internal topics grow to their replicas as brokers join.

use kalda_metadata::ConfigResource;
use kalda_protocol::messages::broker_heartbeat::WantedReplicas;
use kalda_protocol::messages::create_topics::CreatableTopic;

use super::cluster::{Cluster, Shutdown, topic, with_setting};
use super::reassignments::reassign;

const OFFSETS: &str = "__consumer_offsets";

/// Broker 1 alone has created the topic, with two partitions.
fn created_alone() -> Cluster {
    let mut cluster = Cluster::with_brokers(1);
    let offsets = with_setting(topic(OFFSETS, 2, 1), "min.insync.replicas", "1");
    cluster.create(vec![CreatableTopic { kalda_may_grow: true, ..offsets }]);
    cluster
}

/// Broker 1 asks for replicas. Returns those of both partitions afterwards.
fn ask(cluster: &mut Cluster, replication_factor: i16, min_insync_replicas: i16) -> [Vec<i32>; 2] {
    let wanted = WantedReplicas { topic: OFFSETS.into(), replication_factor, min_insync_replicas };
    cluster.heartbeat(1, |request| request.kalda_wanted_replicas = vec![wanted]);
    replicas(cluster)
}

fn replicas(cluster: &Cluster) -> [Vec<i32>; 2] {
    [0, 1].map(|index| cluster.partition(OFFSETS, index).replicas.iter().map(|id| id.0).collect())
}

fn catch_up(cluster: &mut Cluster) {
    for (index, replicas) in (0..).zip(replicas(cluster)) {
        cluster.set_isr(OFFSETS, index, &replicas);
    }
}

fn min_insync(cluster: &Cluster) -> Option<&str> {
    cluster.image.configs.value(&ConfigResource::topic(OFFSETS), "min.insync.replicas")
}

#[test]
fn a_topic_grows_step_by_step_and_its_minimum_follows() {
    let mut cluster = created_alone();
    assert_eq!(ask(&mut cluster, 3, 2), [[1], [1]]);
    (2..=4).for_each(|id| cluster.start(id, Shutdown::Clean));
    assert_eq!(ask(&mut cluster, 3, 2), [[1, 2], [1, 3]]);
    assert_eq!(ask(&mut cluster, 3, 2), [[1, 2], [1, 3]], "the new replicas are not in sync");
    assert_eq!(min_insync(&cluster), Some("1"));
    catch_up(&mut cluster);
    cluster.change_controller();
    assert_eq!(ask(&mut cluster, 3, 2), [[1, 2, 4], [1, 3, 2]]);
    assert_eq!(min_insync(&cluster), Some("2"));
    catch_up(&mut cluster);
    assert_eq!(ask(&mut cluster, 3, 2), [[1, 2, 4], [1, 3, 2]]);
}

#[test]
fn a_new_replica_goes_to_a_running_broker_in_another_rack() {
    let mut cluster = created_alone();
    cluster.start(2, Shutdown::Clean);
    for id in [3, 4] {
        let mut request = cluster.registration(id, Shutdown::Clean);
        request.rack = Some("other".into());
        cluster.register(&request);
    }
    cluster.heartbeat(4, |_| {});
    assert_eq!(ask(&mut cluster, 3, 2), [[1, 4], [1, 4]]);
}

#[test]
fn the_numbers_in_the_settings_of_the_broker_are_respected() {
    let mut cluster = created_alone();
    (2..=3).for_each(|id| cluster.start(id, Shutdown::Clean));
    assert_eq!(ask(&mut cluster, 1, 1), [[1], [1]]);
    ask(&mut cluster, 3, 1);
    catch_up(&mut cluster);
    assert_eq!(ask(&mut cluster, 3, 1), [[1, 2, 3], [1, 3, 2]]);
    assert_eq!(min_insync(&cluster), Some("1"));
}

#[test]
fn a_number_from_the_request_of_an_operator_is_respected() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at(OFFSETS, &[&[1], &[1]]);
    assert_eq!(ask(&mut cluster, 3, 2), [[1], [1]]);

    let mut cluster = created_alone();
    cluster.start(2, Shutdown::Clean);
    reassign(&mut cluster, OFFSETS, 1, Some(&[2]));
    let request = cluster.isr_request(OFFSETS, 1, &[1, 2]);
    cluster.alter(&request);
    assert_eq!(ask(&mut cluster, 3, 2), [[1, 2], [2, 1]], "a move names no number");
    (0..2).for_each(|index| assert_eq!(reassign(&mut cluster, OFFSETS, index, None).0, 0));
    assert_eq!(ask(&mut cluster, 3, 2), [[1], [2]], "the operator has cancelled the growth");
}

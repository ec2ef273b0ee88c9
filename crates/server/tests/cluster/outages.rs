//! A replica stays eligible until a leader has served without it.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kalda_protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, TopicRequest,
};
use kalda_protocol::messages::offset_fetch::OffsetFetchRequest;

use crate::client::batch;
use crate::cluster::replicas::{await_leader, create_on, produce};
use crate::cluster::rig::{Cluster, await_some};

/// A topic on brokers 2 and 3 with one record. Broker 3 has stopped.
fn with_stopped_follower(topic: &str) -> Cluster {
    let mut cluster = Cluster::start(3, &[]);
    create_on(&cluster, topic, &[2, 3], &[]);
    assert_eq!(await_leader(&cluster, 0, topic, 2), 1);
    if topic == "t" {
        assert_eq!(produce(&mut cluster.client(1), "t", -1, batch(["a"])), (ErrorCode::None, 0));
    }
    cluster.stop_node(2);
    await_some("the leader knows the ELR", || (elr(&cluster, 1, topic) == [3]).then_some(()));
    cluster
}

fn elr(cluster: &Cluster, at: usize, topic: &str) -> Vec<i32> {
    let topics = vec![TopicRequest { name: topic.to_owned() }];
    let request = DescribeTopicPartitionsRequest { topics, ..Default::default() };
    let partition = cluster.client(at).call(0, &request).topics.remove(0).partitions.remove(0);
    partition.eligible_leader_replicas.unwrap_or_default()
}

#[test]
fn a_whole_replica_leads_when_the_last_leader_has_lost_its_disk() {
    let mut cluster = with_stopped_follower("t");
    cluster.stop_node(1);
    cluster.replace_disk(1);
    [1, 2].into_iter().for_each(|node| cluster.start_node(node));
    assert_eq!(await_leader(&cluster, 0, "t", 2), 2);
    assert_eq!(cluster.client(2).read_all("t", 0, 0).len(), 1);
    assert!(!cluster.home(2).join("a/.kalda_losses").exists(), "it reports no loss");
}

#[test]
fn a_replica_is_not_eligible_after_a_record_that_it_lacks() {
    for acks in [1, -1] {
        let cluster = with_stopped_follower("t");
        assert_eq!(produce(&mut cluster.client(1), "t", acks, batch(["b"])), (ErrorCode::None, 1));
        await_some("the end of the ELR", || elr(&cluster, 0, "t").is_empty().then_some(()));
    }
}

#[test]
fn a_deletion_does_not_wait_for_a_replica_that_the_leader_can_give_up() {
    let cluster = with_stopped_follower("t");
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".to_owned(), partitions }];
    let response = cluster.client(1).call(2, &DeleteRecordsRequest { topics, timeout_ms: 10_000 });
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    assert_eq!(elr(&cluster, 1, "t"), [0; 0]);
}

#[test]
fn a_coordinator_gives_up_the_elr_before_it_returns_offsets() {
    let cluster = with_stopped_follower("__consumer_offsets");
    let request =
        OffsetFetchRequest { group_id: "g".to_owned(), topics: None, ..Default::default() };
    await_some("the offsets", || {
        (cluster.client(1).call(7, &request).error_code == 0).then_some(())
    });
    let is_cleared = || elr(&cluster, 0, "__consumer_offsets").is_empty().then_some(());
    await_some("the end of the ELR", is_cleared);
}

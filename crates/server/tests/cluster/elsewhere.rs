//! Requests for a broker that another node must serve.

use kalda_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use kalda_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, RequestPartitionData, RequestTopicData,
};
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;

use crate::client::{Batch, new_topic};
use crate::cluster::replicas::{await_leader, create_on};
use crate::cluster::rig::{Cluster, await_some};

/// The leader responds in the newest version. The broker returns the fields that the client's
/// version supports.
#[test]
fn a_broker_describes_the_quorum_of_other_nodes_in_every_version() {
    let cluster = Cluster::start(2, &[]);
    for version in 0..=2 {
        let topic = RequestTopicData {
            topic_name: "__cluster_metadata".to_owned(),
            partitions: vec![RequestPartitionData { partition_index: 0 }],
        };
        let request = DescribeQuorumRequest { topics: vec![topic] };
        let response = cluster.client(1).call(version, &request);
        let part = &response.topics[0].partitions[0];
        assert_eq!((response.error_code, part.error_code, part.leader_id), (0, 0, 1));
        assert_eq!((part.current_voters.len(), part.observers.len()), (1, 1));
        assert_eq!(response.nodes.len(), usize::from(version == 2));
    }
}

#[test]
fn every_replica_describes_the_producers_of_a_partition() {
    let cluster = Cluster::start(2, &[]);
    create_on(&cluster, "t", &[1, 2], &[]);
    assert_eq!(await_leader(&cluster, 0, "t", 2), 0);
    let mut leader = cluster.client(0);
    let id = leader.producer_id();
    leader.produce_ok("t", 0, Batch::of(id, 0, 0).build(["a"]));
    let known = |at: usize| {
        let topic = TopicRequest { name: "t".to_owned(), partition_indexes: vec![0] };
        let request = DescribeProducersRequest { topics: vec![topic] };
        let described = cluster.client(at).call(0, &request).topics.remove(0).partitions.remove(0);
        assert_eq!(described.error_code, 0, "node {at}");
        let producers = described.active_producers.into_iter();
        producers.map(|producer| producer.producer_id).collect::<Vec<_>>()
    };
    assert_eq!(known(0), [id]);
    await_some("the follower has the batch", || (known(1) == [id]).then_some(()));
}

/// An internal topic gets as many replicas as there are registered brokers, up to the default.
#[test]
fn a_group_starts_and_a_topic_is_created_while_one_of_three_brokers_is_down() {
    let mut cluster = Cluster::start(3, &[("offsets.topic.num.partitions", "3")]);
    cluster.stop_node(2);
    await_some("the broker is fenced", || {
        let quorum = kalda_protocol::messages::metadata::MetadataRequest::default();
        (cluster.client(0).call(9, &quorum).brokers.len() == 2).then_some(())
    });
    let topic = CreatableTopic { replication_factor: 3, ..new_topic("t", 2, &[]) };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let made = cluster.client(1).call(7, &request).topics.remove(0);
    assert_eq!((made.error_code, made.error_message), (0, None));
    let key = FindCoordinatorRequest { key: "g".to_owned(), ..Default::default() };
    let found = cluster.client(1).call(0, &key);
    assert_eq!(found.error_code, 0, "{:?}", found.error_message);
    let offsets = cluster.client(1).describe("__consumer_offsets");
    let replicas = |it: &kalda_protocol::messages::metadata::MetadataResponsePartition| {
        (it.replica_nodes.len(), it.isr_nodes.len())
    };
    assert!(offsets.partitions.iter().all(|it| replicas(it) == (3, 2)));
}

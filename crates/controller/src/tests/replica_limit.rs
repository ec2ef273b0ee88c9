//! Tests of the limit that a broker's memory puts on its replicas.

use kalda_metadata::KALDA_REPLICAS_MAX;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use kalda_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use kalda_protocol::messages::create_topics::CreateTopicsRequest;

use super::cluster::{Cluster, Shutdown, topic};

#[test]
fn no_request_gives_a_broker_more_replicas_than_its_memory_allows() {
    let mut cluster = Cluster::new();
    cluster.own_features.push((KALDA_REPLICAS_MAX, 0, 1));
    (1..=2).for_each(|id| cluster.start(id, Shutdown::Clean));
    let topics = vec![topic("a", 1000, 1), topic("b", 1100, 1), topic("c", 500, 2)];
    let request = CreateTopicsRequest { topics, ..Default::default() };
    let created = cluster.decide(|controller, _, _| controller.create_topics(&request)).topics;
    let refused = ErrorCode::PolicyViolation.code();
    assert_eq!(Vec::from_iter(created.iter().map(|it| it.error_code)), [0, refused, 0]);
    assert!(created[1].error_message.as_ref().unwrap().contains("its memory allows 1024"));

    for (count, error) in [(525, refused), (524, 0)] {
        let more = CreatePartitionsTopic { name: "c".to_owned(), count, assignments: None };
        let request = CreatePartitionsRequest { topics: vec![more], ..Default::default() };
        let grown = cluster.decide(|controller, _, _| controller.create_partitions(&request));
        assert_eq!(grown.results[0].error_code, error);
    }

    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![1, 2]) }];
    let topics = vec![ReassignableTopic { name: "a".to_owned(), partitions }];
    let request = AlterPartitionReassignmentsRequest {
        topics,
        allow_replication_factor_change: true,
        ..Default::default()
    };
    let moved =
        cluster.decide(|controller, _, _| controller.alter_partition_reassignments(&request));
    assert_eq!(moved.responses[0].partitions[0].error_code, refused);
}

//! Requests that command-line tools send besides their actual work.

use kalda_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use kalda_protocol::messages::describe_groups::DescribeGroupsRequest;
use kalda_protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, TopicRequest,
};
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use kalda_server::{LogLevels, ROOT_LOGGER, manage_log_levels};

use crate::broker::rig::Rig;
use crate::client::Client;

/// Without an authorizer, clients may use all operations that a resource supports. The bits are
/// those of Apache Kafka 4.1.
#[test]
fn authorized_operations_are_returned_on_request() {
    const TOPIC: i32 = 0b1101_1111_1000;
    const GROUP: i32 = 0b1101_0100_1000;
    const CLUSTER: i32 = 0b1_1111_1010_0000;
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    for is_requested in [false, true] {
        let expected = |bits: i32| if is_requested { bits } else { i32::MIN };
        let named = MetadataRequestTopic { name: Some("t".to_owned()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![named]),
            include_topic_authorized_operations: is_requested,
            include_cluster_authorized_operations: is_requested,
            ..Default::default()
        };
        let response = client.call(8, &request);
        assert_eq!(response.topics[0].topic_authorized_operations, expected(TOPIC));
        assert_eq!(response.cluster_authorized_operations, expected(CLUSTER));
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: is_requested,
            ..Default::default()
        };
        let response = client.call(2, &request);
        assert_eq!(response.cluster_authorized_operations, expected(CLUSTER));
        assert_eq!(groups(&mut client, is_requested), [expected(GROUP); 2]);
    }
    // This API always returns them.
    let topics = vec![TopicRequest { name: "t".to_owned() }];
    let request = DescribeTopicPartitionsRequest { topics, ..Default::default() };
    assert_eq!(client.call(0, &request).topics[0].topic_authorized_operations, TOPIC);
}

/// The authorized operations of a classic group and of a consumer group.
fn groups(client: &mut Client, is_requested: bool) -> [i32; 2] {
    let key = FindCoordinatorRequest { key: "g".to_owned(), ..Default::default() };
    assert_eq!(client.call(0, &key).error_code, 0);
    let request = DescribeGroupsRequest {
        groups: vec!["g".to_owned()],
        include_authorized_operations: is_requested,
    };
    let classic = client.call(5, &request).groups.remove(0);
    let heartbeat =
        kalda_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest {
            group_id: "c".to_owned(),
            member_id: "m".to_owned(),
            rebalance_timeout_ms: 10_000,
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
    assert_eq!(client.call(1, &heartbeat).error_code, 0);
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec!["c".to_owned()],
        include_authorized_operations: is_requested,
    };
    let consumer = client.call(1, &request).groups.remove(0);
    [classic.authorized_operations, consumer.authorized_operations]
}

#[test]
fn log_levels_are_described_and_altered() {
    const BROKER_LOGGER: i8 = 8;
    const INFO: tracing::level_filters::LevelFilter = tracing::level_filters::LevelFilter::INFO;
    let (changed, seen) = std::sync::mpsc::channel::<LogLevels>();
    manage_log_levels(INFO, move |levels| changed.send(levels.clone()).unwrap());
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    let levels = |name: &str| {
        let resource = DescribeConfigsResource {
            resource_type: BROKER_LOGGER,
            resource_name: name.to_owned(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let described = rig.client().call(4, &request).results.remove(0);
        let levels = described.configs.into_iter().map(|it| (it.name, it.value.unwrap()));
        (described.error_code, levels.collect::<std::collections::BTreeMap<_, _>>())
    };
    let (code, before) = levels("1");
    assert_eq!((code, &*before[ROOT_LOGGER], &*before["kalda_server"]), (0, "INFO", "INFO"));
    assert_eq!(before["kalda_partitions"], "INFO");
    assert_eq!(levels("2").0, 42, "INVALID_REQUEST: only a broker itself knows its levels");
    let debug = [("kalda_server::quorum", "DEBUG")];
    assert_eq!(client.alter_resource(BROKER_LOGGER, "1", &debug), (0, None));
    assert_eq!(seen.recv().unwrap()["kalda_server::quorum"].to_string(), "debug");
    assert_eq!(levels("1").1["kalda_server::quorum"], "DEBUG");
    let refused = client.alter_resource(BROKER_LOGGER, "1", &[("no.such.Logger", "DEBUG")]);
    assert_eq!(refused, (40, Some("Logger no.such.Logger does not exist!".to_owned())));
}

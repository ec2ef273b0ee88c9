//! Tests of topics: creation, new partitions, deletion, settings.

use std::collections::BTreeMap;

use kalda_model::BrokerId;
use kalda_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use kalda_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopicConfig, CreateTopicsRequest,
};
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::cluster::{Cluster, topic};

#[test]
fn a_topic_gets_its_partitions_spread_over_the_brokers() {
    let mut cluster = Cluster::with_brokers(3);
    assert_eq!(cluster.create(vec![topic("t", 6, 2)]), [("t".to_owned(), 0, None)]);
    let made = cluster.image.topics.by_name("t").unwrap();
    let mut led = BTreeMap::new();
    for partition in made.partitions.values() {
        assert_eq!(partition.isr, partition.replicas);
        assert_eq!(partition.replicas.len(), 2);
        assert_ne!(partition.replicas[0], partition.replicas[1]);
        *led.entry(partition.leader).or_insert(0) += 1;
    }
    assert_eq!(led.into_values().collect::<Vec<_>>(), [2, 2, 2]);
}

#[test]
fn a_stopped_broker_can_get_replicas_of_a_new_topic() {
    let mut cluster = Cluster::with_brokers(3);
    let stop =
        |cluster: &mut Cluster| cluster.heartbeat(3, |request| request.want_shut_down = true);
    cluster.create_at("led", &[&[3, 1, 2]]);
    assert!(!stop(&mut cluster).should_shut_down);
    // During its controlled shutdown it gets no new replicas.
    assert_eq!(cluster.create(vec![topic("early", 1, 3)])[0].1, 38);
    cluster.fence(3);
    assert!(cluster.image.brokers[&BrokerId(3)].in_controlled_shutdown);
    assert_eq!(cluster.create(vec![topic("t", 2, 3)]), [("t".to_owned(), 0, None)]);
    for partition in cluster.image.topics.by_name("t").unwrap().partitions.values() {
        assert_eq!((partition.replicas.len(), partition.isr.len()), (3, 2));
        assert_ne!(partition.replicas[0], BrokerId(3), "the first replica is active");
    }
}

#[test]
fn invalid_topics_do_not_affect_the_others_in_a_request() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("there", 1, 1)]);
    let mut bad_value = topic("bad-value", 1, 1);
    bad_value.configs =
        vec![CreatableTopicConfig { name: "retention.ms".into(), value: Some("soon".into()) }];
    let mut by_hand = topic("by-hand", -1, -1);
    by_hand.assignments =
        vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![9] }];
    let results = cluster.create(vec![
        topic("fine", 1, 1),
        topic("there", 1, 1),
        topic("../etc", 1, 1),
        topic("many", 1, 3),
        topic("twice", 1, 1),
        topic("twice", 1, 1),
        topic("none", 0, 1),
        bad_value,
        by_hand,
        topic("a.b", 1, 1),
        topic("a_b", 1, 1),
    ]);
    let codes: Vec<_> = results.iter().map(|(name, code, _)| (name.as_str(), *code)).collect();
    assert_eq!(
        codes,
        [
            ("fine", 0),
            ("there", 36),
            ("../etc", 17),
            ("many", 38),
            ("twice", 42),
            ("none", 37),
            ("bad-value", 40),
            ("by-hand", 39),
            ("a.b", 0),
            ("a_b", 17),
        ]
    );
    assert_eq!(
        results[6].2.as_deref(),
        Some("Invalid value soon for configuration retention.ms: Not a number of type LONG")
    );
}

#[test]
fn validate_only_returns_the_same_response_and_no_records() {
    let cluster = Cluster::with_brokers(1);
    let request = CreateTopicsRequest {
        topics: vec![topic("t", 2, 1)],
        validate_only: true,
        ..CreateTopicsRequest::default()
    };
    let decision = cluster.controller().create_topics(&request);
    assert!(decision.records.is_empty());
    assert_eq!(decision.response.topics[0].error_code, 0);
    assert_eq!(decision.response.topics[0].num_partitions, 2);
}

#[test]
fn partitions_can_be_added_but_not_removed() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("t", 1, 1)]);
    let mut grow = |name: &str, count| {
        let asked = CreatePartitionsTopic { name: name.into(), count, assignments: None };
        let request =
            CreatePartitionsRequest { topics: vec![asked], ..CreatePartitionsRequest::default() };
        let decision = cluster.controller().create_partitions(&request);
        cluster.replay(&decision.records);
        let result = decision.response.results.into_iter().next().unwrap();
        (result.error_code, result.error_message.unwrap_or_default())
    };
    assert_eq!(grow("t", 3), (0, String::new()));
    assert_eq!(grow("t", 3), (37, "Topic already has 3 partition(s).".into()));
    let refused = "The topic t currently has 3 partition(s); 2 would not be an increase.";
    assert_eq!(grow("t", 2), (37, refused.into()));
    assert_eq!(grow("nope", 2).0, 3);
}

#[test]
fn one_request_adds_at_most_ten_thousand_partitions() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("t", 1, 1), topic("u", 1, 1)]);
    let grow = |counts: [i32; 2], validate_only| {
        let asked = |(name, count): (&str, i32)| CreatePartitionsTopic {
            name: name.into(),
            count,
            assignments: None,
        };
        let topics = ["t", "u"].into_iter().zip(counts).map(asked).collect();
        let request = CreatePartitionsRequest { topics, validate_only, ..Default::default() };
        let decision = cluster.controller().create_partitions(&request);
        let codes = decision.response.results.iter().map(|result| result.error_code);
        (Vec::from_iter(codes), decision.records.len())
    };
    let refused = (vec![kalda_protocol::ErrorCode::PolicyViolation.code(); 2], 0);
    assert_eq!(grow([5001, 5001], false), (vec![0, 0], 10_000));
    assert_eq!(grow([5001, 5002], false), refused);
    assert_eq!(grow([2, i32::MAX], true), refused);
}

#[test]
fn a_topic_that_is_listed_twice_is_deleted_once() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("t", 1, 1)]);
    let request = DeleteTopicsRequest {
        topic_names: vec!["t".into(), "t".into(), "nope".into()],
        ..DeleteTopicsRequest::default()
    };
    let decision = cluster.controller().delete_topics(&request);
    let codes: Vec<_> = decision.response.responses.iter().map(|r| r.error_code).collect();
    assert_eq!(codes, [0, 42, 3]);
    assert_eq!(decision.records.len(), 1);
}

#[test]
fn settings_are_set_appended_subtracted_and_deleted() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("t", 1, 1)]);
    let mut alter = |name: &str, operation: i8, value: Option<&str>| {
        let config = AlterableConfig {
            name: name.into(),
            config_operation: operation,
            value: value.map(str::to_owned),
        };
        let resource = AlterConfigsResource {
            resource_type: 2,
            resource_name: "t".into(),
            configs: vec![config],
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource],
            ..IncrementalAlterConfigsRequest::default()
        };
        let decision = cluster.controller().incremental_alter_configs(&request);
        cluster.replay(&decision.records);
        let resource = kalda_metadata::ConfigResource::topic("t");
        let now = cluster.image.configs.value(&resource, name).map(str::to_owned);
        (decision.response.responses[0].error_code, now)
    };
    let text = |text: &str| Some(text.to_owned());
    assert_eq!(alter("cleanup.policy", 2, Some("compact")), (0, text("delete,compact")));
    assert_eq!(alter("cleanup.policy", 3, Some("delete")), (0, text("compact")));
    assert_eq!(alter("cleanup.policy", 1, None), (0, None));
    assert_eq!(alter("retention.ms", 2, Some("5")).0, 40);
    assert_eq!(alter("retention.ms", 0, Some("5")), (0, text("5")));
    assert_eq!(alter("no.such.key", 0, Some("5")).0, 40);
}

#[test]
fn settings_belong_to_known_nodes_and_topics() {
    let cluster = Cluster::with_brokers(1);
    let alter = |resource_type: i8, name: &str| {
        let config = AlterableConfig {
            name: "leader.replication.throttled.rate".into(),
            config_operation: 1,
            value: None,
        };
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: vec![config],
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let mut decision = cluster.controller().incremental_alter_configs(&request);
        let result = decision.response.responses.remove(0);
        (result.error_code, result.error_message.unwrap_or_default())
    };
    assert_eq!(alter(4, "1"), (0, String::new()));
    // This node is only a controller, so it is not registered as a broker.
    assert_eq!(alter(4, "3000"), (0, String::new()));
    assert_eq!(alter(4, "77"), (102, "No node with id 77 found.".into()));
    assert_eq!(alter(2, ""), (42, "Default topic resources are not allowed.".into()));
    assert_eq!(alter(2, "u"), (3, "The topic 'u' does not exist.".into()));
}

#[test]
fn names_collide_in_any_mix_of_periods_and_underscores() {
    let mut cluster = Cluster::with_brokers(1);
    let mut create = |names: &[&str]| {
        let created = cluster.create(names.iter().map(|name| topic(name, 1, 1)).collect());
        Vec::from_iter(created.iter().map(|(_, code, _)| *code == 0))
    };
    assert_eq!(create(&["a.b_c", "a_b.c", "a_b_cd", "_x."]), [true, false, true, true]);
    assert_eq!(
        create(&["a_b_c", "a.b.c", ".x_", "a.b", "a.b.cde"]),
        [false, false, false, true, true]
    );
}

//! Internal topics: their own settings apply whichever request creates them, clients cannot write
//! to them, and the broker repairs settings that would lose records.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kalda_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::init_producer_id::InitProducerIdRequest;
use kalda_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use kalda_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};

use crate::broker::rig::Rig;
use crate::client::{Client, batch};

const ALL: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
const INVALID_TOPIC: i16 = 17;

/// The settings of the topic itself.
fn settings(client: &mut Client, topic: &str) -> BTreeMap<String, String> {
    let resource = DescribeConfigsResource {
        resource_type: 2,
        resource_name: topic.to_owned(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let described = client.call(4, &request).results.remove(0);
    let own = described.configs.into_iter().filter(|config| config.config_source == 1);
    own.map(|config| (config.name, config.value.unwrap_or_default())).collect()
}

/// Requests the metadata of a topic like a consumer, which creates the topic if it is missing.
fn request_metadata(client: &mut Client, topic: &str) {
    let named = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![named]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    let topic = client.call(12, &request).topics.remove(0);
    assert!(topic.is_internal);
}

#[test]
fn a_metadata_request_creates_internal_topics_with_their_own_settings() {
    let rig = Rig::start(&[("num.partitions", "3"), ("offsets.topic.num.partitions", "5")]);
    let mut client = rig.client();
    for topic in ALL {
        request_metadata(&mut client, topic);
        let expected = if topic == "__consumer_offsets" { 5 } else { 50 };
        assert_eq!(client.describe(topic).partitions.len(), expected, "{topic}");
        let settings = settings(&mut client, topic);
        let policy = if topic == "__share_group_state" { "delete" } else { "compact" };
        assert_eq!(settings["cleanup.policy"], policy);
        assert_eq!(settings["segment.bytes"], "104857600");
    }
    assert_eq!(settings(&mut client, "__transaction_state")["compression.type"], "uncompressed");
    assert_eq!(settings(&mut client, "__share_group_state")["retention.ms"], "-1");
}

#[test]
fn missing_settings_of_a_new_internal_topic_get_their_defaults() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("__consumer_offsets", -1, &[]);
    assert_eq!(client.describe("__consumer_offsets").partitions.len(), 50);
    assert_eq!(settings(&mut client, "__consumer_offsets")["cleanup.policy"], "compact");
    client.create("__transaction_state", 4, &[("segment.bytes", "1048576")]);
    assert_eq!(client.describe("__transaction_state").partitions.len(), 4);
    let settings = settings(&mut client, "__transaction_state");
    assert_eq!((&*settings["cleanup.policy"], &*settings["segment.bytes"]), ("compact", "1048576"));
}

#[test]
fn an_internal_topic_that_would_lose_its_records_is_repaired() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    let wrong = [("cleanup.policy", "delete"), ("segment.bytes", "1048576")];
    client.create("__consumer_offsets", 1, &wrong);
    let begun = Instant::now();
    let repaired = loop {
        let settings = settings(&mut client, "__consumer_offsets");
        if settings["cleanup.policy"] != "delete" {
            break settings;
        }
        assert!(begun.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(10));
    };
    // Other settings of the operator are kept, because they lose no records.
    assert_eq!((&*repaired["cleanup.policy"], &*repaired["segment.bytes"]), ("compact", "1048576"));
}

#[test]
fn clients_cannot_write_to_internal_topics() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    for topic in ALL {
        request_metadata(&mut client, topic);
        assert_eq!(client.produce(topic, 0, batch(["x"])).error_code, INVALID_TOPIC, "{topic}");
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 0 }];
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic { name: topic.to_owned(), partitions }],
            timeout_ms: 1000,
        };
        let deleted = client.call(2, &request).topics.remove(0).partitions.remove(0);
        assert_eq!(deleted.error_code, INVALID_TOPIC, "{topic}");
        assert_eq!(client.list_offset(topic, 0, -1).offset, 0);
    }
    // Kafka allows writes of its admin client.
    client.id = "__admin_client";
    client.produce_ok("__share_group_state", 0, batch(["x"]));
}

#[test]
fn offsets_that_cannot_be_fetched_are_an_error_in_every_version() {
    const NOT_COORDINATOR: i16 = 16;
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    // No client has looked up a coordinator yet, so the internal topic does not exist.
    for version in 1..=9 {
        let (group_id, name, partition_indexes) = ("g".to_owned(), "t".to_owned(), vec![0, 1]);
        let mut request = OffsetFetchRequest::default();
        if version >= 8 {
            let topic = OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() };
            let topics = Some(vec![topic]);
            request.groups =
                vec![OffsetFetchRequestGroup { group_id, topics, ..Default::default() }];
            let response = client.call(version, &request);
            assert_eq!(response.groups[0].error_code, NOT_COORDINATOR);
            continue;
        }
        request.group_id = group_id;
        request.topics = Some(vec![OffsetFetchRequestTopic { name, partition_indexes }]);
        let response = client.call(version, &request);
        if version >= 2 {
            assert_eq!(response.error_code, NOT_COORDINATOR);
            continue;
        }
        let partitions = response.topics[0].partitions.iter();
        let seen: Vec<_> = partitions.map(|it| (it.committed_offset, it.error_code)).collect();
        assert_eq!(seen, [(-1, NOT_COORDINATOR), (-1, NOT_COORDINATOR)]);
    }
}

/// Only the group coordinator adds offsets to a transaction.
#[test]
fn clients_cannot_add_internal_topics_to_transactions() {
    const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
    const OPERATION_NOT_ATTEMPTED: i16 = 55;
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    request_metadata(&mut client, "__consumer_offsets");
    let key = FindCoordinatorRequest { key: "id".to_owned(), key_type: 1, ..Default::default() };
    assert_eq!(client.call(1, &key).error_code, 0);
    let request = InitProducerIdRequest {
        transactional_id: Some("id".to_owned()),
        transaction_timeout_ms: 10_000,
        ..InitProducerIdRequest::default()
    };
    let producer = client.call(4, &request);
    assert_eq!(producer.error_code, 0);
    let topic = |name: &str| AddPartitionsToTxnTopic { name: name.to_owned(), partitions: vec![0] };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "id".to_owned(),
        v3_and_below_producer_id: producer.producer_id,
        v3_and_below_producer_epoch: producer.producer_epoch,
        v3_and_below_topics: vec![topic("__consumer_offsets"), topic("t")],
        ..AddPartitionsToTxnRequest::default()
    };
    let response = client.call(3, &request);
    let results = response.results_by_topic_v3_and_below.iter();
    let codes: Vec<_> =
        results.map(|topic| topic.results_by_partition[0].partition_error_code).collect();
    assert_eq!(codes, [TOPIC_AUTHORIZATION_FAILED, OPERATION_NOT_ATTEMPTED]);
}

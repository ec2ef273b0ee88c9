//! Views: aliases, and topics that show some records of another one.

use bytes::Bytes;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use kalda_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use kalda_protocol::messages::fetch::FetchRequest;
use kalda_records::{BatchBuilder, BatchIter, BatchOptions};

use crate::broker::metrics::scrape;
use crate::broker::rig::Rig;
use crate::broker::security::{allow_on, bob, secured};
use crate::client::{Client, NOON, batch, fetch_request, only, records};

const TOPIC: i8 = 2;
const ALIAS: [(&str, &str); 1] = [("view.source", "t")];
pub(crate) const EU: [(&str, &str); 2] = [("view.source", "t"), ("view.filter", "key^=eu")];

/// Each record has its key as its value.
pub(crate) fn keyed(keys: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    keys.iter()
        .for_each(|key| builder.append(NOON, Some(key.as_bytes()), Some(key.as_bytes()), &[]));
    builder.build().unwrap()
}

fn read(client: &mut Client, topic: &str) -> Vec<String> {
    let all = records(&client.fetch(topic, 0, 0).records.unwrap()).into_iter();
    all.map(|it| format!("{}:{}", it.offset, String::from_utf8(it.value).unwrap())).collect()
}

fn refusal(client: &mut Client, partitions: i32, settings: &[(&str, &str)]) -> String {
    client.try_create("new", partitions, settings).unwrap().error_message.unwrap()
}

#[test]
fn views_show_the_records_of_their_source_with_its_offsets() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 2, &[]);
    client.create("alias", -1, &ALIAS);
    client.create("eu", 2, &EU);
    client.produce_ok("t", 0, keyed(&["us-1", "eu-1"]));
    assert_eq!(client.produce_ok("alias", 0, keyed(&["eu-2", "us-2"])), 2);
    let refused = client.produce("eu", 0, keyed(&["eu-3"]));
    assert_eq!(refused.error_code, ErrorCode::PolicyViolation.code());
    let rig = rig.restart_killed().restart();
    let mut client = rig.client();
    assert_eq!(read(&mut client, "alias"), ["0:us-1", "1:eu-1", "2:eu-2", "3:us-2"]);
    assert_eq!(read(&mut client, "eu"), ["1:eu-1", "2:eu-2"]);
    assert_eq!(client.list_offset("eu", 0, -1).offset, 4);
    let page = scrape(&rig);
    let of = |name: &str| page[&format!("kalda_view_{name}_bytes_total{{topic=\"eu\"}}")];
    assert!(of("scanned") > of("shown") && of("shown") > 0.0);
    client.alter("eu", &[("view.filter", "key=us-2")]);
    assert_eq!(read(&mut client, "eu"), ["3:us-2"]);
}

#[test]
fn a_waiting_fetch_gets_only_matching_records() {
    let rig = Rig::start(&[]);
    let (mut client, mut consumer) = (rig.client(), rig.client());
    client.create("t", 1, &[]);
    client.create("eu", -1, &EU);
    for (offset, session_epoch) in [(0, -1), (2, 0)] {
        let request = fetch_request("eu", 0, offset);
        let request = FetchRequest { max_wait_ms: 60_000, min_bytes: 1, session_epoch, ..request };
        consumer.send(12, &request).unwrap();
        client.produce_ok("t", 0, keyed(&["us", "eu"]));
        let fetched = only(consumer.receive::<FetchRequest>(12).unwrap()).records.unwrap();
        assert_eq!(records(&fetched).iter().map(|it| it.offset).collect::<Vec<_>>(), [offset + 1]);
    }
}

#[test]
fn every_client_gets_past_records_without_a_match() {
    let rig = Rig::start(&[]);
    let (mut unnamed, mut named) = (rig.client(), rig.client());
    let (client_software_name, client_software_version) = ("librdkafka".into(), "2".into());
    named.call(
        3,
        &ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() },
    );
    unnamed.create("t", 1, &[]);
    unnamed.create("eu", -1, &EU);
    unnamed.produce_ok("t", 0, keyed(&["us", "us"]));
    let batches = |client: &mut Client| -> Vec<_> {
        let fetched = client.fetch("eu", 0, 0).records.unwrap();
        let all = BatchIter::new(&fetched).map(Result::unwrap);
        all.map(|it| (it.is_control(), it.count(), it.next_offset().0)).collect()
    };
    assert_eq!([batches(&mut unnamed), batches(&mut named)], [[(false, 0, 2)], [(true, 1, 2)]]);

    // Only a record moves an older client. It repeats its offset, and each read has one batch here.
    unnamed.produce_ok("t", 0, keyed(&["us"]));
    let mut request = fetch_request("eu", 0, 0);
    request.topics[0].partitions[0].partition_max_bytes = 1;
    let empty = [(); 2].map(|()| only(unnamed.call(10, &request)));
    assert_eq!(empty.map(|it| (it.records.unwrap().len(), it.high_watermark)), [(0, 3), (0, 0)]);
    (request.max_wait_ms, request.min_bytes) = (60_000, 1);
    let mut before_batches = rig.client();
    unnamed.send(10, &request).unwrap();
    before_batches.send(3, &request).unwrap();
    for key in ["us", "eu"] {
        named.produce_ok("t", 0, keyed(&[key]));
    }
    let fetched = only(unnamed.receive::<FetchRequest>(10).unwrap()).records.unwrap();
    assert_eq!(records(&fetched).iter().map(|it| it.offset).collect::<Vec<_>>(), [4]);
    let set = only(before_batches.receive::<FetchRequest>(3).unwrap()).records.unwrap();
    assert_eq!(set[..8], 4_i64.to_be_bytes());
}

#[test]
fn a_consumer_below_the_start_of_a_filtered_view_continues_there() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    client.create("eu", -1, &EU);
    for key in ["us", "us", "eu"] {
        client.produce_ok("t", 0, keyed(&[key]));
    }
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 2 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    client.call(2, &DeleteRecordsRequest { topics, timeout_ms: 30_000 });
    assert_eq!(read(&mut client, "eu"), ["2:eu"]);
    for (topic, offset) in [("t", 0), ("eu", 4)] {
        assert_eq!(client.fetch(topic, 0, offset).error_code, ErrorCode::OffsetOutOfRange.code());
    }
}

#[test]
fn a_view_has_the_settings_of_its_source_and_takes_no_others() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[("cleanup.policy", "compact")]);
    client.create("alias", -1, &[ALIAS[0], ("cleanup.policy", "compact")]);
    for setting in [("retention.ms", "5"), ("confluent.value.schema.validation", "true")] {
        assert!(refusal(&mut client, -1, &[ALIAS[0], setting]).ends_with("Set it on 't'."));
        assert_eq!(
            client.alter_resource(TOPIC, "alias", &[setting]).0,
            ErrorCode::InvalidConfig.code()
        );
    }
    client.alter("t", &[("retention.ms", "5"), ("cleanup.policy", "delete")]);
    client.alter("alias", &[("leader.replication.throttled.replicas", "*")]);
    let configuration_keys = Some(vec!["cleanup.policy".into(), "retention.ms".into()]);
    let resource = DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: "alias".into(),
        configuration_keys,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let described = client.call(4, &request).results.remove(0).configs;
    assert_eq!(
        described.into_iter().filter_map(|it| it.value).collect::<Vec<_>>(),
        ["delete", "5"]
    );
}

#[test]
fn a_view_grows_with_its_source_and_keeps_it_from_being_deleted() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    client.create("alias", -1, &ALIAS);
    let mut grow = |name: &str| {
        let topics =
            vec![CreatePartitionsTopic { name: name.to_owned(), count: 3, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 30_000, ..Default::default() };
        client.call(3, &request).results[0].error_code
    };
    assert_eq!([grow("alias"), grow("t")], [ErrorCode::InvalidPartitions.code(), 0]);
    client.produce_ok("alias", 2, batch(["a"]));
    assert_eq!(client.read_all("t", 2, 0).len(), 1);
    let mut delete = |names: &[&str]| {
        let topic_names = names.iter().map(|name| (*name).to_owned()).collect();
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() };
        client.call(5, &request).responses.into_iter().find_map(|it| it.error_message)
    };
    assert!(delete(&["t"]).unwrap().ends_with("Delete these first: alias."));
    assert_eq!(delete(&["t", "alias"]), None);
}

#[test]
fn settings_that_make_no_view_are_refused() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    assert!(refusal(&mut client, -1, &ALIAS).contains("does not exist"));
    client.create("t", 2, &[]);
    client.create("alias", -1, &ALIAS);
    assert!(refusal(&mut client, 3, &ALIAS).contains("the 2 partition(s) of its source"));
    assert!(refusal(&mut client, -1, &[("view.source", "alias")]).contains("Name its source"));
    assert!(refusal(&mut client, -1, &EU[1..]).contains("needs view.source"));
    assert!(refusal(&mut client, -1, &[EU[0], ("view.filter", "eu")]).contains("not a term"));
    for (topic, setting) in [("t", ("view.source", "alias")), ("alias", EU[1])] {
        let (error, _) = client.alter_resource(TOPIC, topic, &[setting]);
        assert_eq!(error, ErrorCode::InvalidConfig.code());
    }
}

#[test]
fn a_view_has_rights_of_its_own_and_is_no_way_to_more() {
    let [read_right, write, create, alter, alter_configs] = [3, 4, 5, 7, 11];
    let (rig, refused) = (secured(), ErrorCode::TopicAuthorizationFailed.code());
    let (mut admin, mut bob) = (rig.client(), bob(&rig));
    admin.create("t", 1, &[]);
    admin.create("eu", -1, &EU);
    admin.produce_ok("t", 0, keyed(&["us", "eu"]));
    for (topic, operation) in [("eu", read_right), ("eu", alter_configs), ("new", create)] {
        allow_on(&rig, TOPIC, topic, operation);
    }
    assert_eq!(read(&mut bob, "eu"), ["1:eu"]);
    assert_eq!(bob.fetch("t", 0, 0).error_code, refused);
    assert_eq!(bob.alter_resource(TOPIC, "eu", &[("view.filter", "key")]).0, refused);
    let as_follower = FetchRequest { replica_id: 2, ..fetch_request("eu", 0, 0) };
    assert_eq!(only(bob.call(12, &as_follower)).error_code, refused);
    for operation in [read_right, alter, write] {
        assert_eq!(bob.try_create("new", -1, &ALIAS).unwrap().error_code, refused);
        allow_on(&rig, TOPIC, "t", operation);
    }
    assert_eq!(bob.try_create("new", -1, &ALIAS).unwrap().error_code, 0);
}

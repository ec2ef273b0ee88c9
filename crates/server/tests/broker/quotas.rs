//! Client quotas: the delay in the response, and the wait after it.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, OpData, RequestEntryData,
};
use kalda_protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use kalda_protocol::messages::create_topics::CreateTopicsRequest;
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;
use kalda_protocol::messages::metadata::MetadataRequest;

use crate::broker::rig::Rig;
use crate::client::{Client, batch, fetch_request, new_topic, only, produce_request, records};

pub(crate) const OF_TEST: (&str, Option<&str>) = ("client-id", Some("test"));
/// One second, so that a small excess leads to a short delay.
pub(crate) const SHORT_WINDOW: [(&str, &str); 1] = [("quota.window.num", "2")];

pub(super) fn set_quota(rig: &Rig, entity: (&str, Option<&str>), key: &str, value: f64) {
    set_quota_at(rig.address(), entity, key, value);
}

pub(crate) fn set_quota_at(
    address: SocketAddr,
    entity: (&str, Option<&str>),
    key: &str,
    value: f64,
) {
    let part =
        EntityData { entity_type: entity.0.to_owned(), entity_name: entity.1.map(str::to_owned) };
    let op = OpData { key: key.to_owned(), value, remove: false };
    let entry = RequestEntryData { entity: vec![part], ops: vec![op] };
    let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
    let altered = other(address).call(1, &request).entries.remove(0);
    assert_eq!(altered.error_code, 0, "{:?}", altered.error_message);
}

/// A client without a quota.
fn other(address: SocketAddr) -> Client {
    let mut client = Client::connect(address);
    client.id = "other";
    client
}

/// The client gets no response until the delay is over.
fn waits(client: &mut Client, throttle_time_ms: i32, since: Instant) {
    client.call(12, &MetadataRequest::default());
    let delay = Duration::from_millis(throttle_time_ms as u64);
    assert!(since.elapsed() >= delay, "{:?} is less than {delay:?}", since.elapsed());
}

#[test]
fn a_producer_above_its_rate_waits_after_the_response() {
    let rig = Rig::start(&SHORT_WINDOW);
    rig.client().create("t", 1, &[]);
    set_quota(&rig, OF_TEST, "producer_byte_rate", 5000.0);
    for acks in [1, -1] {
        let mut client = rig.client();
        let request = produce_request("t", 0, acks, batch([[7; 6000]]));
        let begun = Instant::now();
        let produced = client.call(12, &request);
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
        assert!(produced.throttle_time_ms > 200, "{}", produced.throttle_time_ms);
        let unlimited = other(rig.address()).call(12, &request);
        assert_eq!(unlimited.throttle_time_ms, 0);
        waits(&mut client, produced.throttle_time_ms, begun);
    }
}

/// Requests that have arrived already wait too.
#[test]
fn pipelined_requests_wait_one_after_the_other() {
    let rig = Rig::start(&SHORT_WINDOW);
    rig.client().create("t", 1, &[]);
    set_quota(&rig, OF_TEST, "producer_byte_rate", 5000.0);
    let mut client = rig.client();
    let request = produce_request("t", 0, 1, batch([[7; 3000]]));
    let begun = Instant::now();
    (0..3).for_each(|_| client.send(12, &request).unwrap());
    let delays: Vec<_> = (0..3)
        .map(|_| client.receive::<kalda_protocol::messages::produce::ProduceRequest>(12).unwrap())
        .map(|response| response.throttle_time_ms)
        .collect();
    assert!(delays[0] == 0 && delays[1] > 100, "{delays:?}");
    assert!(begun.elapsed().as_millis() >= delays[1] as u128);
}

/// In Kafka, such a consumer never gets its records (KAFKA-21397).
#[test]
fn a_batch_larger_than_the_quota_is_delayed_and_delivered() {
    let rig = Rig::start(&SHORT_WINDOW);
    rig.client().create("t", 1, &[]);
    (0..2).for_each(|offset| {
        assert_eq!(rig.client().produce_ok("t", 0, batch([[7; 6000]])), offset);
    });
    set_quota(&rig, OF_TEST, "consumer_byte_rate", 5000.0);
    let mut client = rig.client();
    let mut offset = 0;
    let mut delayed = 0;
    while offset < 2 {
        let begun = Instant::now();
        let response = client.call(12, &fetch_request("t", 0, offset));
        let throttle_time_ms = response.throttle_time_ms;
        let read = only(response).records.map_or(0, |bytes| records(&bytes).len());
        assert!(read < 2, "one batch is more than the quota");
        offset += read as i64;
        delayed += i32::from(throttle_time_ms > 0);
        waits(&mut client, throttle_time_ms, begun);
    }
    assert!(delayed > 1);
    // A follower has no quota.
    let mut follower = fetch_request("t", 0, 0);
    follower.replica_id = 9;
    assert_eq!(client.call(12, &follower).throttle_time_ms, 0);
}

#[test]
fn a_client_with_slow_requests_waits() {
    let rig = Rig::start(&[]);
    set_quota(&rig, OF_TEST, "request_percentage", 1e-6);
    let mut client = rig.client();
    let begun = Instant::now();
    let throttle_time_ms = client.call(12, &MetadataRequest::default()).throttle_time_ms;
    assert_eq!(throttle_time_ms, 1000, "the maximum");
    waits(&mut client, throttle_time_ms, begun);
}

#[test]
fn too_many_new_partitions_are_refused() {
    let rig = Rig::start(&[("controller.quota.window.num", "1")]);
    set_quota(&rig, OF_TEST, "controller_mutation_rate", 1.0);
    let exceeded = ErrorCode::ThrottlingQuotaExceeded.code();
    let create = |version: i16, name: &str| {
        let topics = vec![new_topic(name, 100, &[])];
        let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
        rig.client().call(version, &request)
    };
    assert_eq!(create(6, "a").topics[0].error_code, 0);
    let refused = create(6, "b");
    assert_eq!(refused.topics[0].error_code, exceeded);
    assert!(refused.throttle_time_ms > 10_000);
    let topics = vec![CreatePartitionsTopic {
        name: "a".to_owned(),
        count: 200,
        ..CreatePartitionsTopic::default()
    }];
    let more = CreatePartitionsRequest { topics, ..CreatePartitionsRequest::default() };
    assert_eq!(rig.client().call(3, &more).results[0].error_code, exceeded);
    let topic_names = vec!["a".to_owned()];
    let delete = DeleteTopicsRequest { topic_names, ..DeleteTopicsRequest::default() };
    assert_eq!(rig.client().call(5, &delete).responses[0].error_code, exceeded);
    // An old client does not know the error. Its request is executed, and then it waits.
    let late = create(5, "c");
    assert_eq!(late.topics[0].error_code, 0);
    assert!(late.throttle_time_ms > 100_000);
    // Other clients are not limited, and quotas survive a restart.
    let rig = rig.restart();
    assert_eq!(other(rig.address()).call(5, &delete).responses[0].error_code, 0);
    assert_eq!(rig.client().call(5, &delete).throttle_time_ms, 0, "the topic is gone");
}

#[test]
fn an_address_with_too_many_new_connections_is_refused() {
    let rig = Rig::start(&SHORT_WINDOW);
    let mut before = other(rig.address());
    set_quota(&rig, ("ip", Some("127.0.0.1")), "connection_creation_rate", 2.0);
    let is_served = |_| {
        let mut client = rig.client();
        client.try_call(12, &MetadataRequest::default()).is_ok()
    };
    let served: Vec<bool> = (0..5).map(is_served).collect();
    assert!(served[0] && served.contains(&false), "{served:?}");
    before.call(12, &MetadataRequest::default());
}

//! Records that Apache Kafka must be able to load.

use kalda_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;

use super::harness::{Entry, Harness, eager};
use crate::{Caller, Token};

/// The end of a member's record with an explicit null: one field, its tag, its size, null.
const EXPLICIT_NULL: &[u8] = &[1, 0, 1, 0];

/// Sends a heartbeat. Returns the records that it caused.
fn beat(harness: &mut Harness, token: u64, request: ConsumerGroupHeartbeatRequest) -> Vec<Vec<u8>> {
    let caller = Caller {
        connected_ms: Default::default(),
        user: "u".into(),
        client_id: "c".into(),
        client_host: "/::1".into(),
        api_version: 1,
        topics: None,
    };
    let before = harness.log.len();
    harness.request(Token(token), &caller, request);
    let new = harness.log[before..].iter().map(|entry| match entry {
        Entry::Plain(record) => record.value.clone().unwrap_or_default().to_vec(),
        _ => panic!("{entry:?}"),
    });
    new.collect()
}

#[test]
fn a_member_of_the_consumer_protocol_has_an_explicit_null() {
    let mut harness = Harness::new(eager(), &[("t", 1)]);
    let joining = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let joined = beat(&mut harness, 1, joining);
    // Kafka takes a member without the field for a classic one.
    assert!(joined[0].ends_with(EXPLICIT_NULL), "{joined:?}");
    harness.assert_reload_equals_live();
}

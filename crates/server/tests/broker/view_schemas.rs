//! Views of topics whose records have schemas.

use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_protocol::messages::fetch::FetchRequest;
use kalda_schemas::Framed;
use serde_json::json;

use crate::broker::metrics::scrape;
use crate::broker::rig::Rig;
use crate::broker::security::{allow_on, bob, secured_with};
use crate::client::{Client, batch, fetch_request, only, records};

pub(crate) const REGISTRY: (&str, &str) = ("schema.registry.listener", "127.0.0.1:0");
pub(crate) const PUBLIC: [(&str, &str); 2] =
    [("view.source", "t"), ("view.filter", "-$.private = true")];
const AVRO: &str =
    r#"{"type":"record","name":"Doc","fields":[{"name":"private","type":"boolean"}]}"#;

/// Returns the status.
fn call(client: &mut Client, line: &str, body: &str) -> String {
    let kalda_query = format!("registry client {line} {body}");
    let request = DescribeClusterRequest { kalda_query, ..Default::default() };
    client.call(1, &request).kalda_result[..3].to_owned()
}

/// The first schema, which gets the id 1.
pub(crate) fn register_avro(client: &mut Client) {
    let body = json!({"schema": AVRO}).to_string();
    assert_eq!(call(client, "POST /subjects/t-value/versions", &body), "200");
}

pub(crate) fn framed(id: i32, data: &[u8]) -> Vec<u8> {
    [&Framed::begin(id), data].concat()
}

fn offsets(client: &mut Client, topic: &str, from: i64) -> Vec<i64> {
    let fetched = client.fetch(topic, 0, from);
    assert_eq!(fetched.error_code, 0);
    records(&fetched.records.unwrap()).iter().map(|it| it.offset).collect()
}

#[test]
fn a_view_hides_private_records_in_every_encoding() {
    let rig = Rig::start(&[REGISTRY]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    client.create("public", -1, &PUBLIC);
    client.create("open", -1, &[PUBLIC[0], ("view.filter", "$.private=false")]);
    register_avro(&mut client);
    let protobuf = r#"syntax = "proto3"; message Doc { bool private = 1; }"#;
    let body = json!({"schemaType": "PROTOBUF", "schema": protobuf}).to_string();
    assert_eq!(call(&mut client, "POST /subjects/Doc/versions", &body), "200");
    let values = [
        framed(1, &[1]),
        framed(1, &[0]),
        framed(2, &[0, 8, 1]),
        framed(2, &[0]),
        br#"{"private":true}"#.to_vec(),
        br#"{"private":false}"#.to_vec(),
        framed(1, &[7]),
        b"no JSON".to_vec(),
    ];
    client.produce_ok("t", 0, batch(values));
    let rig = rig.restart();
    let mut client = rig.client();
    assert_eq!(["public", "open"].map(|view| offsets(&mut client, view, 0)), [[1, 3, 5]; 2]);
}

#[test]
fn a_view_waits_for_a_schema() {
    let rig = Rig::start(&[REGISTRY]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    client.create("public", -1, &PUBLIC);
    for value in [b"{}".to_vec(), framed(1, &[0]), b"{}".to_vec()] {
        client.produce_ok("t", 0, batch([value]));
    }
    assert_eq!([0, 2].map(|from| offsets(&mut client, "public", from)), [[0], [2]]);
    // Nothing moves the consumer, and its session does not forget the partition.
    let first = FetchRequest { session_epoch: 0, ..fetch_request("public", 0, 1) };
    let response = client.call(12, &first);
    let next = FetchRequest {
        session_id: response.session_id,
        session_epoch: 1,
        topics: Vec::new(),
        ..first
    };
    assert!(only(response).records.unwrap().is_empty());
    assert_eq!(scrape(&rig)["kalda_view_errors_total{topic=\"public\"}"], 2.0);
    register_avro(&mut client);
    let fetched = only(client.call(12, &next)).records.unwrap();
    assert_eq!(Vec::from_iter(records(&fetched).iter().map(|it| it.offset)), [1, 2]);
}

#[test]
fn the_right_to_a_view_includes_the_schemas_of_its_records() {
    let (rig, [topic, read]) = (secured_with(&[REGISTRY]), [2, 3]);
    let (mut admin, mut bob) = (rig.client(), bob(&rig));
    admin.create("t", 1, &[]);
    admin.create("public", -1, &PUBLIC);
    register_avro(&mut admin);
    let by_id = "GET /schemas/ids/1?subject=public-value";
    assert_eq!(call(&mut bob, by_id, ""), "403");
    allow_on(&rig, topic, "public", read);
    assert_eq!(call(&mut bob, by_id, ""), "200");
    assert_eq!(call(&mut bob, "DELETE /subjects/t-value", ""), "403");
}

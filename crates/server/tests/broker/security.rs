//! Tests of logins and of access control, with raw requests.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use kalda_model::{ProducerEpoch, ProducerId};
use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use kalda_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use kalda_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use kalda_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use kalda_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use kalda_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use kalda_protocol::testing::{Fill, sample};
use kalda_protocol::wire::Versioned;
use kalda_protocol::{ApiKey, ErrorCode, Request, for_each_api, messages};
use kalda_records::{BatchBuilder, BatchOptions, Producer};

use crate::broker::rig::Rig;
use crate::client::{Client, batch, fetch_request};

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
/// The client of PLAINTEXT is the administrator, and the users of SASL have no rights.
const LISTENERS: [(&str, &str); 6] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,USERS://127.0.0.1:0"),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.users.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"secret\";",
    ),
    ("connection.failed.authentication.delay.ms", "0"),
    ("super.users", "User:ANONYMOUS"),
];

pub(crate) fn secured() -> Rig {
    secured_with(&[])
}

pub(crate) fn secured_with(more: &[(&str, &str)]) -> Rig {
    Rig::start(&[&[AUTHORIZER], &LISTENERS[..], more].concat())
}

fn authenticate(client: &mut Client, password: &str) -> (i16, Option<String>) {
    let mechanism = "PLAIN".to_owned();
    assert_eq!(client.call(1, &SaslHandshakeRequest { mechanism }).error_code, 0);
    let auth_bytes = Bytes::from(format!("\0bob\0{password}"));
    let response = client.call(2, &SaslAuthenticateRequest { auth_bytes });
    (response.error_code, response.error_message)
}

/// A client that is logged in as bob.
pub(crate) fn bob(rig: &Rig) -> Client {
    let mut client = Client::connect(rig.addresses()[1]);
    assert_eq!(authenticate(&mut client, "secret"), (0, None));
    client
}

#[test]
fn only_a_client_that_is_logged_in_can_send_requests() {
    let rig = secured();
    let connect = || Client::connect(rig.addresses()[1]);
    let mut client = connect();
    client.call(4, &ApiVersionsRequest::default());
    client.send(4, &ApiVersionsRequest::default()).unwrap();
    assert!(client.is_closed_by_broker(), "a second ApiVersions request before the login");
    // KIP-511: a client that is newer than the broker tries again with an older version.
    let mut client = connect();
    client.write(b"\0\0\0\x0a\0\x12\0\x63\0\0\0\x07\xff\xff").unwrap();
    let unsupported = ErrorCode::UnsupportedVersion.code().to_be_bytes();
    assert_eq!(client.read_frame().unwrap()[4..6], unsupported);
    client.call(4, &ApiVersionsRequest::default());
    let mut client = connect();
    client.send(12, &MetadataRequest::default()).unwrap();
    assert!(client.is_closed_by_broker(), "a request before the login");
    let mut client = connect();
    let (code, text) = authenticate(&mut client, "wrong");
    assert_eq!(code, ErrorCode::SaslAuthenticationFailed.code());
    assert_eq!(text.unwrap(), "Authentication failed: Invalid username or password");
    assert!(client.is_closed_by_broker(), "after a failed login");
    let mut client = connect();
    let refused = client.call(1, &SaslHandshakeRequest { mechanism: "GSSAPI".to_owned() });
    assert_eq!(refused.error_code, ErrorCode::UnsupportedSaslMechanism.code());
    assert_eq!(refused.mechanisms, ["PLAIN"]);
    assert!(client.is_closed_by_broker(), "after an unsupported mechanism");
    let mut client = bob(&rig);
    assert_eq!(client.call(12, &MetadataRequest::default()).topics, []);
    let again = client.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".to_owned() });
    assert_eq!(again.error_code, ErrorCode::IllegalSaslState.code());
}

#[test]
fn only_a_broker_can_act_for_another_user() {
    let act_for = |client: &mut Client, user: &str| {
        let auth_bytes = format!("kalda-act-for 127.0.0.1 User:{user}").into();
        client.call(2, &SaslAuthenticateRequest { auth_bytes }).error_code
    };
    let rig = secured();
    assert_eq!(act_for(&mut bob(&rig), "ANONYMOUS"), ErrorCode::IllegalSaslState.code());
    let mut broker = Client::connect(rig.addresses()[0]);
    assert_eq!(act_for(&mut broker, "bob"), 0);
    assert_eq!(act_for(&mut broker, "ANONYMOUS"), ErrorCode::ClusterAuthorizationFailed.code());
    // Before its login a client is anonymous, which is the super user here.
    let shared = [AUTHORIZER, ("inter.broker.listener.name", "USERS")];
    let rig = Rig::start(&[&LISTENERS[..], &shared].concat());
    let mut unknown = Client::connect(rig.addresses()[1]);
    assert_eq!(act_for(&mut unknown, "bob"), ErrorCode::IllegalSaslState.code());
}

/// A request before the login cannot claim more than `sasl.server.max.receive.size`.
#[test]
fn a_login_ends_after_its_time() {
    let mut settings = vec![("connections.max.reauth.ms", "1")];
    settings.extend(LISTENERS);
    let rig = Rig::start(&[&settings[..], &[AUTHORIZER]].concat());
    let mut client = bob(&rig);
    let mut is_served =
        || client.send(12, &MetadataRequest::default()).is_ok() && client.read_frame().is_ok();
    assert!((0..10_000).any(|_| !is_served()));
}

#[test]
fn a_large_request_before_the_login_closes_the_connection() {
    let rig = secured();
    let mut client = Client::connect(rig.addresses()[1]);
    client.write(&524_289_u32.to_be_bytes()).unwrap();
    assert!(client.is_closed_by_broker());
    let mut client = bob(&rig);
    client.write(&524_289_u32.to_be_bytes()).unwrap();
    client.write(&[0; 100]).unwrap();
    let mut other = bob(&rig);
    assert_eq!(other.call(12, &MetadataRequest::default()).topics, []);
}

/// After SaslHandshake v0, the messages have a length and no header.
#[test]
fn old_clients_log_in_without_headers() {
    let rig = secured();
    let mut client = Client::connect(rig.addresses()[1]);
    let mechanism = "PLAIN".to_owned();
    assert_eq!(client.call(0, &SaslHandshakeRequest { mechanism }).error_code, 0);
    client.write(b"\0\0\0\x0b\0bob\0secret").unwrap();
    assert_eq!(client.read_frame().unwrap(), b"");
    assert_eq!(client.call(12, &MetadataRequest::default()).topics, []);
}

/// Sends random requests until one is refused. Returns false if none is.
fn is_refused<R>(rig: &Rig, client: &mut Client, version: i16) -> bool
where
    R: Request<Response: Debug> + Versioned + Fill,
{
    (0..20).any(|seed| {
        let request: R = sample(seed, version).unwrap();
        let response = match client.try_call(version, &request) {
            Ok(response) => format!("{response:?}"),
            Err(error) => {
                assert_ne!(error.kind(), io::ErrorKind::WouldBlock, "{} has no response", R::KEY);
                *client = bob(rig);
                return false;
            }
        };
        let has = |code: i16| {
            [',', ' '].iter().any(|end| response.contains(&format!("error_code: {code}{end}")))
        };
        has(29) || has(30) || has(31) || has(53)
    })
}

macro_rules! refusals {
    ($(($name:ident, $key:literal, $module:ident, $request:ident, $response:ident),)*) => {
        fn refusals(rig: &Rig, served: &BTreeMap<i16, i16>) -> Vec<ApiKey> {
            let mut client = bob(rig);
            let mut allowed = Vec::new();
            $(
                // Produce and Fetch have a test of their own: random ones have no response, or fail
                // for another reason.
                if $key > 1 && let Some(newest) = served.get(&$key) {
                    type Sent = messages::$module::$request;
                    if !is_refused::<Sent>(rig, &mut client, *newest) {
                        allowed.push(ApiKey::$name);
                    }
                }
            )*
            allowed
        }
    };
}
for_each_api!(refusals);

#[test]
fn every_api_refuses_a_client_without_rights() {
    let rig = secured();
    let served = rig.client().call(0, &ApiVersionsRequest::default()).api_keys;
    let served = served.iter().map(|api| (api.api_key, api.max_version)).collect();
    let allowed = refusals(&rig, &served);
    // These have nothing to protect, or leave out what the client may not see.
    let expected = [
        ApiKey::ListGroups,
        ApiKey::SaslHandshake,
        ApiKey::ApiVersions,
        ApiKey::SaslAuthenticate,
        ApiKey::CreateDelegationToken,
        ApiKey::RenewDelegationToken,
        ApiKey::ExpireDelegationToken,
        ApiKey::DescribeDelegationToken,
        ApiKey::DescribeCluster,
        ApiKey::ListTransactions,
        ApiKey::GetTelemetrySubscriptions,
        ApiKey::PushTelemetry,
    ];
    assert_eq!(allowed, expected);
}

fn allow(rig: &Rig, operation: i8, topic: &str) {
    allow_on(rig, 2, topic, operation);
}

/// Lets bob do this with a resource of a type.
pub(crate) fn allow_on(rig: &Rig, resource_type: i8, name: &str, operation: i8) {
    let creation = AclCreation {
        resource_type,
        resource_name: name.to_owned(),
        resource_pattern_type: 3,
        principal: "User:bob".to_owned(),
        host: "*".to_owned(),
        operation,
        permission_type: 3,
    };
    let request = CreateAclsRequest { creations: vec![creation] };
    assert_eq!(rig.client().call(3, &request).results[0].error_code, 0);
}

#[test]
fn a_client_uses_and_sees_only_its_topics() {
    let rig = secured();
    rig.client().create("mine", 1, &[]);
    rig.client().create("other", 1, &[]);
    let mut client = bob(&rig);
    let refused = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!(client.produce("mine", 0, batch(["a"])).error_code, refused);
    allow(&rig, 4, "mine");
    assert_eq!(client.produce("mine", 0, batch(["a"])).error_code, 0);
    assert_eq!(client.produce("other", 0, batch(["a"])).error_code, refused);
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let seen = client.call(12, &all).topics;
    let seen: Vec<_> = seen.iter().map(|topic| topic.name.as_deref().unwrap()).collect();
    assert_eq!(seen, ["mine"]);
    // The same response whether the topic exists or not.
    let (hidden, absent) = (client.describe("other"), client.describe("absent"));
    assert_eq!((hidden.error_code, absent.error_code), (refused, refused));
    assert!(hidden.topic_id.is_zero() && hidden.partitions.is_empty());
    let mut fetch = fetch_request("mine", 0, 0);
    assert_eq!(client.call(12, &fetch).responses[0].partitions[0].error_code, refused);
    allow(&rig, 3, "mine");
    assert_eq!(client.call(12, &fetch).responses[0].partitions[0].error_code, 0);
    // CVE-2018-1288: a client that poses as a follower.
    fetch.replica_id = 1;
    assert_eq!(client.call(12, &fetch).responses[0].partitions[0].error_code, refused);
    // The entries are in force after a restart.
    let rig = rig.restart();
    assert_eq!(bob(&rig).produce("mine", 0, batch(["b"])).error_code, 0);
    assert_eq!(bob(&rig).produce("other", 0, batch(["b"])).error_code, refused);
}

#[test]
fn a_regular_expression_matches_only_topics_that_the_member_may_describe() {
    let rig = secured();
    rig.client().create("mine", 1, &[]);
    rig.client().create("other", 1, &[]);
    allow(&rig, 8, "mine");
    allow_on(&rig, 3, "g", 3);
    let mut client = bob(&rig);
    let find = FindCoordinatorRequest { key: "g".to_owned(), ..FindCoordinatorRequest::default() };
    assert_eq!(client.call(3, &find).error_code, 0);
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_regex: Some(".*".to_owned()),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let assignment = client.call(1, &join).assignment.unwrap();
    let topics: Vec<_> = assignment.topic_partitions.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(topics, [client.describe("mine").topic_id]);
}

#[test]
fn alerts_and_history_need_the_right_to_describe() {
    let rig = secured();
    let query = |kalda_query: &str| {
        let kalda_query = kalda_query.to_owned();
        let request = DescribeClusterRequest { kalda_query, ..DescribeClusterRequest::default() };
        let response = bob(&rig).call(2, &request);
        (response.error_code, response.kalda_result)
    };
    let refused = |error: ErrorCode| (error.code(), String::new());
    assert_eq!(query("\"alerts\""), refused(ErrorCode::ClusterAuthorizationFailed));
    assert_eq!(query(r#"{"topic":["t",1]}"#), refused(ErrorCode::TopicAuthorizationFailed));
    assert_eq!(query(r#"{"group":["g",1]}"#), refused(ErrorCode::GroupAuthorizationFailed));
    allow(&rig, 8, "mine");
    let (code, history) = query(r#"{"topic":["mine",1]}"#);
    assert!(code == 0 && history.contains(r#""records":[]"#), "{history}");
}

/// Version 0 requests all topics with an empty list. The list must not become empty because the client
/// may see none of its topics.
#[test]
fn a_client_that_requests_refused_topics_gets_no_others() {
    let rig = secured();
    rig.client().create("mine", 1, &[]);
    rig.client().create("other", 1, &[]);
    allow(&rig, 8, "mine");
    let mut client = bob(&rig);
    let mut names = |topics: &[&str]| {
        let topic = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned()),
            ..MetadataRequestTopic::default()
        };
        let topics = Some(topics.iter().map(topic).collect());
        let response = client.call(0, &MetadataRequest { topics, ..MetadataRequest::default() });
        response.topics.into_iter().map(|topic| topic.name.unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(names(&["other"]), ["other"]);
    assert_eq!(names(&[]), ["mine"]);
}

/// CVE-2018-17196: a Produce request without a transactional id wrote to a transaction.
#[test]
fn a_transactional_batch_needs_the_right_to_the_transaction() {
    let rig = secured();
    rig.client().create("mine", 1, &[]);
    allow(&rig, 4, "mine");
    let producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: 0 };
    let options = BatchOptions { producer, is_transactional: true, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.append(0, None, Some(b"a"), &[]);
    let refused = bob(&rig).produce("mine", 0, builder.build().unwrap());
    assert_eq!(refused.error_code, ErrorCode::TransactionalIdAuthorizationFailed.code());
}

/// CVE-2026-112375: the settings of a broker were checked, and files opened for it, before the
/// authorization. CVE-2024-31141: a client read files and variables through `${file:…}`.
#[test]
fn settings_from_clients_open_no_files() {
    let rig = secured();
    let alter = |client: &mut Client, name: &str, value: &str| {
        const BROKER: i8 = 4;
        let (code, text) = client.alter_resource(BROKER, "1", &[(name, value)]);
        (code, text.unwrap_or_default())
    };
    let location = "listener.name.users.ssl.keystore.location";
    let (code, text) = alter(&mut bob(&rig), location, "/etc/hostname");
    assert_eq!(code, ErrorCode::ClusterAuthorizationFailed.code());
    assert!(!text.contains("/etc"), "{text}");
    let home = std::env::var("HOME").unwrap();
    for value in ["${env:HOME}", "${file:/etc/hostname:a}", "${directory:/etc:hostname}"] {
        let (code, text) = alter(&mut rig.client(), "log.retention.ms", value);
        assert_ne!(code, 0);
        assert!(text.contains(value) && !text.contains(&home), "{text}");
    }
}

macro_rules! empty_requests {
    ($(($name:ident, $key:literal, $module:ident, $request:ident, $response:ident),)*) => {
        /// Sends a request with empty arrays to every API that the node serves at this address.
        fn send_empty_requests(address: SocketAddr) -> usize {
            let served = Client::connect(address).call(0, &ApiVersionsRequest::default()).api_keys;
            let mut sent = 0;
            $(
                if let Some(api) = served.iter().find(|api| api.api_key == $key) {
                    type Sent = messages::$module::$request;
                    let mut client = Client::connect(address);
                    client.send(api.max_version, &Sent::default()).unwrap();
                    // Without acks, Produce has no response.
                    if Sent::KEY != ApiKey::Produce {
                        let _refused = client.receive::<Sent>(api.max_version);
                    }
                    sent += 1;
                }
            )*
            sent
        }
    };
}
for_each_api!(empty_requests);

/// CVE-2026-83525: a FetchSnapshot request without topics ended the controller.
#[test]
fn empty_requests_cause_no_harm() {
    let rig = Rig::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("controller.listener.names", "CONTROLLER"),
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ]);
    let controller = rig.server().controller_address().unwrap();
    assert!(send_empty_requests(rig.address()) > 50);
    assert!(send_empty_requests(controller) > 30);
    rig.client().create("t", 1, &[]);
    assert_eq!(rig.client().produce("t", 0, batch(["a"])).error_code, 0);
}

#[test]
fn denials_are_in_the_audit_log() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("audit.log");
    let file = file.to_str().unwrap();
    let mut settings = vec![AUTHORIZER, ("audit.log.file", file), ("audit.log.format", "json")];
    settings.extend(LISTENERS);
    let rig = Rig::start(&settings);
    rig.client().create("t", 1, &[]);
    let refused = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!(bob(&rig).produce("t", 0, batch(["a"])).error_code, refused);
    let log = std::fs::read_to_string(file).unwrap();
    assert_eq!(log.lines().count(), 1, "{log}");
    for part in ["\"principal\":\"User:bob\"", "\"allowed\":false", "\"operation\":\"WRITE\""] {
        assert!(log.contains(part), "{part} is missing in {log}");
    }
}

#[test]
fn who_deleted_a_topic_is_in_the_audit_log_also_without_an_authorizer() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("audit.log");
    let file = file.to_str().unwrap();
    let rig = Rig::start(&[("audit.log.file", file), ("audit.log.changes", "true")]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    client.produce_ok("t", 0, batch(["a"]));
    assert_eq!(client.read_all("t", 0, 0).len(), 1);
    let topic = DeleteTopicState { name: Some("t".into()), ..DeleteTopicState::default() };
    let delete = DeleteTopicsRequest { topics: vec![topic], ..DeleteTopicsRequest::default() };
    assert_eq!(client.call(6, &delete).responses[0].error_code, 0);
    let log = std::fs::read_to_string(file).unwrap();
    let deleted = log.lines().filter(|line| line.contains("for request = DeleteTopics"));
    let deleted: Vec<_> = deleted.collect();
    assert_eq!(deleted.len(), 1, "{log}");
    for part in ["Principal = User:ANONYMOUS", "host = 127.0.0.1", "Topic:LITERAL:t "] {
        assert!(deleted[0].contains(part), "{part} is missing in {log}");
    }
    assert!(!log.contains("Produce") && !log.contains("Fetch"), "only changes: {log}");
}

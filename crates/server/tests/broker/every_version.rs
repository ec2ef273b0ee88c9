//! Tests every advertised version of every API, with a request that succeeds and one whose entries
//! fail. The response must use the same version. A field that the version does not support would
//! close the connection.

use bytes::Bytes;
use kalda_model::Uuid;
use kalda_protocol::messages as api;
use kalda_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use kalda_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use kalda_protocol::{ApiKey, ErrorCode};

use crate::broker::rig::Rig;
use crate::broker::{
    cluster_probes, controller_probes, group_probes, security_probes, share_probes, streams_probes,
    transaction_probes,
};
use crate::client::{Client, batch, fetch_request, new_topic, produce_request};

/// Whether the request names existing objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum About {
    Known,
    Unknown,
}

/// The objects in the requests.
struct Subject {
    about: About,
    topic: String,
    topic_id: Uuid,
    partition: i32,
    /// Different in every request.
    unique: String,
}

impl Subject {
    fn new(about: About, topic_id: Uuid, key: i16, version: i16) -> Self {
        let is_known = about == About::Known;
        Self {
            about,
            topic: if is_known { "known" } else { "unknown" }.to_owned(),
            topic_id: if is_known { topic_id } else { Uuid(12_345) },
            partition: if is_known { 0 } else { 77 },
            unique: format!("made-{key}-{version}"),
        }
    }

    fn groups<'a>(&'a self, group: &'a str) -> group_probes::Groups<'a> {
        group_probes::Groups {
            is_known: self.about == About::Known,
            group,
            topic: &self.topic,
            topic_id: self.topic_id,
            partition: self.partition,
        }
    }
}

#[test]
fn every_advertised_version_returns_successes_and_failures() {
    let rig = Rig::start(&[("group.initial.rebalance.delay.ms", "0")]);
    let mut client = rig.client();
    let topic_id = client.create("known", 1, &[]);
    client.produce_ok("known", 0, batch(["a", "b"]));
    let advertised: ApiVersionsResponse = client.call(0, &ApiVersionsRequest::default());
    assert!(advertised.api_keys.len() >= 21);
    for served in advertised.api_keys {
        let key = ApiKey::from_i16(served.api_key).unwrap();
        // Older versions contain message sets. Foreign clients test them (`conformance`).
        let first = if key == ApiKey::Produce { 3 } else { served.min_version };
        for version in first..=served.max_version {
            for about in [About::Known, About::Unknown] {
                let subject = Subject::new(about, topic_id, served.api_key, version);
                probe(&mut rig.client(), key, version, &subject);
            }
        }
    }
    assert_eq!(client.read_all("known", 0, 0).len(), 2 + 11);
}

/// A node with a controller listener.
const WITH_CONTROLLER: [(&str, &str); 4] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ("controller.listener.names", "CONTROLLER"),
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
];

/// A forwarded request keeps the version of the client.
#[test]
fn every_version_can_be_forwarded_to_another_controller() {
    let first = Rig::start(&WITH_CONTROLLER);
    let controller = first.server().controller_address().unwrap();
    let second = Rig::start(&[
        ("controller.listener.names", "CONTROLLER"),
        ("process.roles", "broker"),
        ("node.id", "2"),
        ("controller.quorum.bootstrap.servers", &controller.to_string()),
    ]);
    let first_broker = CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![1] };
    let topic = CreatableTopic {
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![first_broker],
        ..new_topic("known", 1, &[])
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let topic_id = second.client().call(7, &request).topics[0].topic_id;
    let at = |address| -> ApiVersionsResponse {
        Client::connect(address).call(0, &ApiVersionsRequest::default())
    };
    let there = at(controller).api_keys;
    let mut forwarded = 0;
    for served in at(second.address()).api_keys {
        let key = ApiKey::from_i16(served.api_key).unwrap();
        // Each node serves these two itself.
        let is_own = matches!(key, ApiKey::Fetch | ApiKey::DescribeConfigs);
        if is_own || !there.iter().any(|other| other.api_key == served.api_key) {
            continue;
        }
        forwarded += 1;
        for version in served.min_version..=served.max_version {
            for about in [About::Known, About::Unknown] {
                let subject = Subject::new(about, topic_id, served.api_key, version);
                let codes = decided(&mut second.client(), key, version, &subject);
                check(&codes, key, version, &subject);
            }
        }
    }
    assert!(forwarded >= 20, "{forwarded}");
}

/// Controller listeners use the same table of APIs. All versions in it must work there too.
#[test]
fn a_controller_supports_every_advertised_version() {
    let rig = Rig::start(&WITH_CONTROLLER);
    let topic_id = rig.client().create("known", 1, &[]);
    let controller = rig.server().controller_address().unwrap();
    let advertised: ApiVersionsResponse =
        Client::connect(controller).call(0, &ApiVersionsRequest::default());
    assert!(advertised.api_keys.len() >= 30);
    for served in advertised.api_keys {
        let key = ApiKey::from_i16(served.api_key).unwrap();
        for version in served.min_version..=served.max_version {
            let mut client = Client::connect(controller);
            if controller_probes::probe(&mut client, key, version) {
                continue;
            }
            for about in [About::Known, About::Unknown] {
                let subject = Subject::new(about, topic_id, served.api_key, version);
                let codes = decided(&mut client, key, version, &subject);
                check(&codes, key, version, &subject);
            }
        }
    }
}

/// Sends the request and checks the error codes in the response.
fn probe(client: &mut Client, key: ApiKey, version: i16, subject: &Subject) {
    let group = format!("{}-{}", subject.unique, subject.topic);
    let groups = subject.groups(&group);
    if let Some(codes) = group_probes::probe(client, key, version, &groups) {
        check(&codes, key, version, subject);
        return;
    }
    if let Some(codes) = share_probes::probe(client, key, version, &groups, subject.topic_id) {
        check(&codes, key, version, subject);
        return;
    }
    if let Some(codes) = streams_probes::probe(client, key, version, &groups) {
        check(&codes, key, version, subject);
        return;
    }
    if let Some(codes) = transaction_probes::probe(client, key, version, &groups) {
        check(&codes, key, version, subject);
        return;
    }
    let codes = decided(client, key, version, subject);
    check(&codes, key, version, subject);
}

/// Sends a request that is not for a coordinator. Returns the error codes in the response.
fn decided(client: &mut Client, key: ApiKey, version: i16, subject: &Subject) -> Vec<i16> {
    let is_known = subject.about == About::Known;
    if let Some(codes) = cluster_probes::probe(client, key, version, &subject.groups("")) {
        return codes;
    }
    if let Some(codes) = security_probes::probe(client, key, version, is_known) {
        return codes;
    }
    match key {
        ApiKey::Produce | ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch => {
            records(client, key, version, subject)
        }
        ApiKey::CreateTopics
        | ApiKey::DeleteTopics
        | ApiKey::CreatePartitions
        | ApiKey::DeleteRecords => changes(client, key, version, subject),
        ApiKey::DescribeConfigs
        | ApiKey::AlterConfigs
        | ApiKey::IncrementalAlterConfigs
        | ApiKey::ListConfigResources => configs(client, key, version, subject),
        ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => {
            telemetry(client, key, version, subject)
        }
        ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => {
            assert_eq!(sasl(client, key, version), ErrorCode::IllegalSaslState.code());
            Vec::new()
        }
        _ => descriptions(client, key, version, subject),
    }
}

/// Their probes check the whole response, because it has no error code for a success.
const WITHOUT_CODES: [ApiKey; 17] = [
    ApiKey::AddRaftVoter,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateAcls,
    ApiKey::CreateDelegationToken,
    ApiKey::DeleteAcls,
    ApiKey::DescribeAcls,
    ApiKey::DescribeDelegationToken,
    ApiKey::DescribeLogDirs,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::ExpireDelegationToken,
    ApiKey::OffsetFetch,
    ApiKey::RemoveRaftVoter,
    ApiKey::RenewDelegationToken,
    ApiKey::SaslAuthenticate,
    ApiKey::SaslHandshake,
    ApiKey::UnregisterBroker,
    ApiKey::UnregisterController,
];
/// No listener supports SASL.
fn sasl(client: &mut Client, key: ApiKey, version: i16) -> i16 {
    if key == ApiKey::SaslHandshake {
        let mechanism = "PLAIN".to_owned();
        return client
            .call(version, &api::sasl_handshake::SaslHandshakeRequest { mechanism })
            .error_code;
    }
    let auth_bytes = Bytes::from_static(b"\0user\0password");
    client.call(version, &api::sasl_authenticate::SaslAuthenticateRequest { auth_bytes }).error_code
}

fn check(codes: &[i16], key: ApiKey, version: i16, subject: &Subject) {
    // A response omits fields that its version lacks, but it must contain some error code.
    let has_codes = !codes.is_empty() || subject.about == About::Unknown;
    assert!(has_codes || WITHOUT_CODES.contains(&key), "{key:?} v{version} has no error code");
    for &code in codes {
        let is_ok = code == 0;
        assert_eq!(is_ok, subject.about == About::Known, "{key:?} v{version}: {code}");
    }
}

fn records(client: &mut Client, key: ApiKey, version: i16, on: &Subject) -> Vec<i16> {
    let (topic, partition) = (&*on.topic, on.partition);
    match key {
        ApiKey::Produce => {
            let records = if on.about == About::Known {
                batch(["x"])
            } else {
                Bytes::from_static(b"no batch")
            };
            let mut request = produce_request(topic, partition, 1, records);
            request.topic_data[0].topic_id = on.topic_id;
            let response = client.call(version, &request);
            response.responses[0].partition_responses.iter().map(|one| one.error_code).collect()
        }
        ApiKey::Fetch => {
            let mut request = fetch_request(topic, partition, 0);
            request.topics[0].topic_id = on.topic_id;
            let response = client.call(version, &request);
            response.responses[0].partitions.iter().map(|one| one.error_code).collect()
        }
        ApiKey::ListOffsets => {
            use api::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
            let at = |timestamp| ListOffsetsPartition {
                partition_index: partition,
                timestamp,
                ..ListOffsetsPartition::default()
            };
            let since = [(-1, 0), (-2, 0), (-3, 7), (-4, 8), (-5, 9), (-6, 11), (0, 0)];
            let known = since.into_iter().filter(|(_, first)| version >= *first);
            let partitions = known.map(|(timestamp, _)| at(timestamp)).collect();
            let request = ListOffsetsRequest {
                replica_id: -1,
                topics: vec![ListOffsetsTopic { name: topic.to_owned(), partitions }],
                ..ListOffsetsRequest::default()
            };
            let response = client.call(version, &request);
            response.topics[0].partitions.iter().map(|one| one.error_code).collect()
        }
        _ => {
            use api::offset_for_leader_epoch::{
                OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
            };
            let partitions = vec![OffsetForLeaderPartition {
                partition,
                leader_epoch: 0,
                ..OffsetForLeaderPartition::default()
            }];
            let request = OffsetForLeaderEpochRequest {
                topics: vec![OffsetForLeaderTopic { topic: topic.to_owned(), partitions }],
                ..OffsetForLeaderEpochRequest::default()
            };
            let response = client.call(version, &request);
            response.topics[0].partitions.iter().map(|one| one.error_code).collect()
        }
    }
}

fn changes(client: &mut Client, key: ApiKey, version: i16, on: &Subject) -> Vec<i16> {
    match key {
        ApiKey::CreateTopics => {
            let topic = match on.about {
                About::Known => new_topic(&on.unique, 1, &[("retention.ms", "1")]),
                About::Unknown => new_topic("not/allowed", -5, &[("x", "y")]),
            };
            let request = api::create_topics::CreateTopicsRequest {
                topics: vec![topic],
                ..Default::default()
            };
            client.call(version, &request).topics.iter().map(|one| one.error_code).collect()
        }
        ApiKey::DeleteTopics => {
            use api::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
            if on.about == About::Known {
                client.create(&on.unique, 1, &[]);
            }
            let by_name = DeleteTopicState { name: Some(on.unique.clone()), topic_id: Uuid::ZERO };
            let request = if version >= 6 {
                DeleteTopicsRequest { topics: vec![by_name], ..Default::default() }
            } else {
                DeleteTopicsRequest { topic_names: vec![on.unique.clone()], ..Default::default() }
            };
            let response = client.call(version, &request);
            response.responses.iter().map(|one| one.error_code).collect()
        }
        ApiKey::CreatePartitions => {
            use api::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
            let name = on.unique.clone();
            if on.about == About::Known {
                client.create(&name, 1, &[]);
            }
            let count = if on.about == About::Known { 2 } else { 0 };
            let topic = CreatePartitionsTopic { name, count, assignments: None };
            let request = CreatePartitionsRequest {
                topics: vec![topic],
                timeout_ms: 1000,
                ..CreatePartitionsRequest::default()
            };
            client.call(version, &request).results.iter().map(|one| one.error_code).collect()
        }
        _ => {
            use api::delete_records::{
                DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
            };
            let partitions =
                vec![DeleteRecordsPartition { partition_index: on.partition, offset: 0 }];
            let request = DeleteRecordsRequest {
                topics: vec![DeleteRecordsTopic { name: on.topic.clone(), partitions }],
                timeout_ms: 1000,
            };
            let response = client.call(version, &request);
            response.topics[0].partitions.iter().map(|one| one.error_code).collect()
        }
    }
}

fn configs(client: &mut Client, key: ApiKey, version: i16, on: &Subject) -> Vec<i16> {
    let name = || if on.about == About::Known { "retention.ms" } else { "no.such" }.to_owned();
    let value = Some("5".to_owned());
    // A topic and a broker.
    let broker = if on.about == About::Known { "1" } else { "99" };
    let resources = [(2, on.topic.clone()), (4, broker.to_owned())];
    match key {
        ApiKey::DescribeConfigs => {
            use api::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
            let resources = resources.map(|(resource_type, resource_name)| {
                DescribeConfigsResource { resource_type, resource_name, configuration_keys: None }
            });
            let request = DescribeConfigsRequest {
                resources: resources.to_vec(),
                include_synonyms: version >= 1,
                include_documentation: version >= 3,
            };
            client.call(version, &request).results.iter().map(|one| one.error_code).collect()
        }
        ApiKey::AlterConfigs => {
            use api::alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig};
            let resource = AlterConfigsResource {
                resource_type: 2,
                resource_name: on.topic.clone(),
                configs: vec![AlterableConfig { name: name(), value }],
            };
            let request = AlterConfigsRequest { resources: vec![resource], validate_only: true };
            client.call(version, &request).responses.iter().map(|one| one.error_code).collect()
        }
        ApiKey::IncrementalAlterConfigs => {
            use api::incremental_alter_configs::{
                AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
            };
            let resource = AlterConfigsResource {
                resource_type: 2,
                resource_name: on.topic.clone(),
                configs: vec![AlterableConfig { name: name(), config_operation: 0, value }],
            };
            let request =
                IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: true };
            client.call(version, &request).responses.iter().map(|one| one.error_code).collect()
        }
        _ => {
            let is_odd = on.about == About::Unknown && version >= 1;
            let request = api::list_config_resources::ListConfigResourcesRequest {
                resource_types: if is_odd { vec![99] } else { Vec::new() },
            };
            let code = client.call(version, &request).error_code;
            if on.about == About::Known || is_odd { vec![code] } else { Vec::new() }
        }
    }
}

/// A client may ask only once, and must name its subscription.
fn telemetry(client: &mut Client, key: ApiKey, version: i16, on: &Subject) -> Vec<i16> {
    use api::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
    use api::push_telemetry::PushTelemetryRequest;
    let is_known = on.about == About::Known;
    let ask = |client: &mut Client, client_instance_id| {
        client.call(version, &GetTelemetrySubscriptionsRequest { client_instance_id })
    };
    let asked = ask(client, Uuid::ZERO);
    if key == ApiKey::GetTelemetrySubscriptions {
        let again = if is_known { asked } else { ask(client, asked.client_instance_id) };
        return vec![again.error_code];
    }
    let request = PushTelemetryRequest {
        client_instance_id: asked.client_instance_id,
        subscription_id: if is_known { asked.subscription_id } else { !asked.subscription_id },
        ..PushTelemetryRequest::default()
    };
    vec![client.call(version, &request).error_code]
}

fn descriptions(client: &mut Client, key: ApiKey, version: i16, on: &Subject) -> Vec<i16> {
    let is_known = on.about == About::Known;
    match key {
        ApiKey::Metadata => {
            use api::metadata::{MetadataRequest, MetadataRequestTopic};
            let all = (version == 0).then(Vec::new);
            client.call(version, &MetadataRequest { topics: all, ..by_version(version) });
            let name = if is_known { &*on.topic } else { "not/allowed" };
            let named = MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() };
            let by_id = MetadataRequestTopic { name: None, topic_id: on.topic_id };
            let topics = if version >= 12 { vec![named, by_id] } else { vec![named] };
            let request = MetadataRequest { topics: Some(topics), ..by_version(version) };
            let response = client.call(version, &request);
            response.topics.iter().map(|one| one.error_code).collect()
        }
        ApiKey::ApiVersions => {
            let request = ApiVersionsRequest {
                client_software_name: if is_known { "test" } else { "no name!" }.to_owned(),
                client_software_version: "1".to_owned(),
                ..ApiVersionsRequest::default()
            };
            let code = client.call(version, &request).error_code;
            if is_known || version >= 3 { vec![code] } else { Vec::new() }
        }
        ApiKey::InitProducerId => {
            let request = api::init_producer_id::InitProducerIdRequest {
                transactional_id: (!is_known).then(String::new),
                ..Default::default()
            };
            vec![client.call(version, &request).error_code]
        }
        ApiKey::AlterReplicaLogDirs => {
            use api::alter_replica_log_dirs::{
                AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
            };
            let all = api::describe_log_dirs::DescribeLogDirsRequest {
                topics: None,
                ..Default::default()
            };
            let home = client.call(4, &all).results.remove(0).log_dir;
            let topic =
                AlterReplicaLogDirTopic { name: on.topic.clone(), partitions: vec![on.partition] };
            let dirs = vec![AlterReplicaLogDir { path: home, topics: vec![topic] }];
            let response = client.call(version, &AlterReplicaLogDirsRequest { dirs });
            response.results[0].partitions.iter().map(|one| one.error_code).collect()
        }
        ApiKey::DescribeLogDirs => {
            use api::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
            let topic =
                DescribableLogDirTopic { topic: on.topic.clone(), partitions: vec![on.partition] };
            let response = client.call(
                version,
                &DescribeLogDirsRequest { topics: Some(vec![topic]), ..Default::default() },
            );
            assert_eq!(response.results[0].topics.len(), usize::from(is_known));
            Vec::new()
        }
        ApiKey::DescribeCluster => {
            let request = api::describe_cluster::DescribeClusterRequest {
                endpoint_type: if !is_known && version >= 1 { 9 } else { 1 },
                ..Default::default()
            };
            let code = client.call(version, &request).error_code;
            if is_known || version >= 1 { vec![code] } else { Vec::new() }
        }
        ApiKey::DescribeProducers => {
            use api::describe_producers::{DescribeProducersRequest, TopicRequest};
            let topic =
                TopicRequest { name: on.topic.clone(), partition_indexes: vec![on.partition] };
            let response = client.call(version, &DescribeProducersRequest { topics: vec![topic] });
            response.topics[0].partitions.iter().map(|one| one.error_code).collect()
        }
        ApiKey::DescribeTopicPartitions => {
            use api::describe_topic_partitions::{DescribeTopicPartitionsRequest, TopicRequest};
            let request = DescribeTopicPartitionsRequest {
                topics: vec![TopicRequest { name: on.topic.clone() }],
                ..Default::default()
            };
            client.call(version, &request).topics.iter().map(|one| one.error_code).collect()
        }
        other => panic!("{other:?} is advertised but has no probe here"),
    }
}

fn by_version(version: i16) -> api::metadata::MetadataRequest {
    api::metadata::MetadataRequest {
        include_topic_authorized_operations: version >= 8,
        include_cluster_authorized_operations: (8..=10).contains(&version),
        ..Default::default()
    }
}

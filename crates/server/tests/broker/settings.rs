//! Settings of brokers, of the cluster and of groups that change responses.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use kalda_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use kalda_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use crate::broker::rig::Rig;
use crate::client::Client;

const GROUP: &str = "g";
/// The resource types in requests about settings.
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;

fn join(client: &mut Client) -> ConsumerGroupHeartbeatResponse {
    let find =
        FindCoordinatorRequest { key: GROUP.to_owned(), ..FindCoordinatorRequest::default() };
    assert_eq!(client.call(3, &find).error_code, 0);
    let join = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    client.call(1, &join)
}

fn alter_group(client: &mut Client, name: &str, value: &str) -> (i16, Option<String>) {
    let config = AlterableConfig {
        name: name.to_owned(),
        config_operation: 0,
        value: Some(value.to_owned()),
    };
    let resource = AlterConfigsResource {
        resource_type: GROUP_RESOURCE,
        resource_name: GROUP.to_owned(),
        configs: vec![config],
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let outcome = client.call(1, &request).responses.remove(0);
    (outcome.error_code, outcome.error_message)
}

#[test]
fn a_group_has_its_own_heartbeat_interval() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    assert_eq!(join(&mut client).heartbeat_interval_ms, 5_000);
    assert_eq!(alter_group(&mut client, "consumer.heartbeat.interval.ms", "7000").0, 0);
    assert_eq!(join(&mut client).heartbeat_interval_ms, 7_000);
    let refused = alter_group(&mut client, "consumer.heartbeat.interval.ms", "20000");
    let why = "consumer.heartbeat.interval.ms must be in the range 5000 to 15000 inclusive.";
    assert_eq!(refused, (ErrorCode::InvalidConfig.code(), Some(why.to_owned())));
}

#[test]
fn the_newer_group_protocol_can_be_turned_off() {
    let unsupported = ErrorCode::UnsupportedVersion.code();
    let rig = Rig::start(&[("group.coordinator.rebalance.protocols", "classic")]);
    let mut client = rig.client();
    assert_eq!(join(&mut client).error_code, unsupported);
    let describe = ConsumerGroupDescribeRequest {
        group_ids: vec![GROUP.to_owned()],
        ..ConsumerGroupDescribeRequest::default()
    };
    assert_eq!(client.call(1, &describe).groups[0].error_code, unsupported);

    let rig = Rig::start(&[]);
    let mut client = rig.client();
    assert_eq!(join(&mut client).error_code, 0);
    let level = FeatureUpdateKey {
        feature: "group.version".to_owned(),
        max_version_level: 0,
        upgrade_type: 2,
        ..FeatureUpdateKey::default()
    };
    let request =
        UpdateFeaturesRequest { feature_updates: vec![level], ..UpdateFeaturesRequest::default() };
    assert_eq!(client.call(1, &request).error_code, 0);
    assert_eq!(join(&mut client).error_code, unsupported);
}

#[test]
fn the_session_of_a_group_is_longer_than_its_heartbeat_interval() {
    let rig = Rig::start(&[("group.streams.max.heartbeat.interval.ms", "55000")]);
    let mut client = rig.client();
    let mut alter = |settings: &[_]| client.alter_resource(GROUP_RESOURCE, GROUP, settings);
    let (session, heartbeat) = ("streams.session.timeout.ms", "streams.heartbeat.interval.ms");
    let refused = Some(format!("{session} must be greater than {heartbeat}"));
    let invalid = (ErrorCode::InvalidConfig.code(), refused);
    // The default session has 45 s.
    assert_eq!(alter(&[(heartbeat, "50000")]), invalid);
    assert_eq!(alter(&[(heartbeat, "50000"), (session, "60000")]), (0, None));
    assert_eq!(alter(&[(session, "50000")]), invalid);
}

#[test]
fn a_change_of_broker_settings_that_would_delete_records_or_lock_clients_out_is_refused() {
    let rig = Rig::start(&[("log.cleaner.min.compaction.lag.ms", "60000")]);
    let mut client = rig.client();
    for broker in ["", "1"] {
        for setting in [
            ("log.retention.ms", "0"),
            ("log.cleaner.max.compaction.lag.ms", "1000"),
            ("log.retention.hour", "-1"),
            ("retention.ms", "-1"),
            ("max.connections", "0"),
            ("max.connections.per.ip", "0"),
        ] {
            let (error, message) = client.alter_resource(BROKER_RESOURCE, broker, &[setting]);
            assert_eq!(error, ErrorCode::InvalidRequest.code(), "{setting:?}");
            assert!(message.unwrap().contains(setting.0), "{setting:?}");
        }
    }
    let both =
        [("log.cleaner.max.compaction.lag.ms", "1000"), ("log.cleaner.min.compaction.lag.ms", "0")];
    assert_eq!(client.alter_resource(BROKER_RESOURCE, "1", &both), (0, None));
    client.create("t", 1, &[("retention.ms", "0")]);
}

#[test]
fn brokers_keep_settings_of_plugins_as_secrets() {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    let mut alter = |kind: i8, operation: i8, name: &str| {
        let config = AlterableConfig {
            name: name.to_owned(),
            config_operation: operation,
            value: (operation == 0).then(|| "7".to_owned()),
        };
        let resource = AlterConfigsResource {
            resource_type: kind,
            resource_name: if kind == GROUP_RESOURCE { GROUP } else { "" }.to_owned(),
            configs: vec![config],
        };
        let resources = vec![resource];
        client.call(1, &IncrementalAlterConfigsRequest { resources, validate_only: false })
    };
    assert_eq!(alter(BROKER_RESOURCE, 0, "my.plugin").responses[0].error_code, 0);
    // This could be a setting that protects the listener.
    let refused = alter(BROKER_RESOURCE, 0, "listener.name.external.my.plugin");
    assert_eq!(refused.responses[0].error_code, ErrorCode::InvalidConfig.code());
    let resource = DescribeConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: String::new(),
        configuration_keys: None,
    };
    let request =
        DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
    let described = rig.client().call(4, &request);
    let config = &described.results[0].configs[0];
    assert_eq!((&*config.name, &config.value, config.is_sensitive), ("my.plugin", &None, true));
    // Without the setting there is nothing to delete.
    assert_eq!(alter(GROUP_RESOURCE, 1, "my.plugin").responses[0].error_code, 0);
}

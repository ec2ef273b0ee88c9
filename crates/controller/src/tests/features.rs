//! Tests of feature levels, producer ids and controller registrations.

use kalda_model::{BrokerId, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::allocate_producer_ids::AllocateProducerIdsRequest;
use kalda_protocol::messages::controller_registration::{
    ControllerRegistrationRequest, Feature, Listener,
};
use kalda_protocol::messages::unregister_controller::UnregisterControllerRequest;
use kalda_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use kalda_protocol::stored::metadata::{FeatureLevelRecord, MetadataRecord};

use super::cluster::{Cluster, topic};
use crate::QuorumFeature;

/// A quorum with static voters that support no other level.
const STATIC: QuorumFeature<'_> =
    QuorumFeature { level: 0, may_rise: &|_| Err("the voters do not".to_owned()) };

const ELR: &str = "eligible.leader.replicas.version";

fn metadata_version(feature_level: i16) -> MetadataRecord {
    let name = "metadata.version".to_owned();
    MetadataRecord::FeatureLevel(FeatureLevelRecord { name, feature_level })
}

/// `MetadataVersion.checkIfMetadataChanged`: 4.0-IV1 (23) added eligible leader replicas.
#[test]
fn the_metadata_version_can_fall_if_no_level_in_between_added_records() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.replay(&[metadata_version(29)]);
    let invalid = ErrorCode::InvalidUpdateVersion.code();
    assert_eq!(update(&mut cluster, &[("metadata.version", 23, 1)]).0, invalid);
    assert_eq!(update(&mut cluster, &[("metadata.version", 23, 2)]).0, 0);
    let (code, text) = update(&mut cluster, &[("metadata.version", 22, 3)]);
    assert_eq!(code, invalid);
    assert!(text.contains("Unsupported metadata.version downgrade from 23 to 22."), "{text}");
}

#[test]
fn a_controller_that_is_gone_can_be_unregistered() {
    let mut cluster = Cluster::with_brokers(1);
    let registration = ControllerRegistrationRequest {
        controller_id: 9,
        ..ControllerRegistrationRequest::default()
    };
    cluster.decide(|controller, _, _| controller.register_controller(&registration));
    let mut unregister = |controller_id| {
        let request = UnregisterControllerRequest { controller_id };
        let response =
            cluster.decide(|controller, _, _| controller.unregister_controller(&request));
        ErrorCode::from_code(response.error_code).unwrap()
    };
    assert_eq!(unregister(3000), ErrorCode::InvalidRequest, "the active controller");
    assert_eq!(unregister(9), ErrorCode::None);
    assert_eq!(unregister(9), ErrorCode::ControllerIdNotRegistered);
}

fn update(cluster: &mut Cluster, updates: &[(&str, i16, i8)]) -> (i16, String) {
    let key = |(feature, level, upgrade_type): &(&str, i16, i8)| FeatureUpdateKey {
        feature: (*feature).to_owned(),
        max_version_level: *level,
        upgrade_type: *upgrade_type,
        ..FeatureUpdateKey::default()
    };
    let request = UpdateFeaturesRequest {
        feature_updates: updates.iter().map(key).collect(),
        ..UpdateFeaturesRequest::default()
    };
    let response =
        cluster.decide(|controller, _, _| controller.update_features(&request, 2, STATIC).0);
    assert!(response.results.is_empty());
    (response.error_code, response.error_message.unwrap_or_default())
}

#[test]
fn a_feature_level_changes_only_if_all_nodes_support_it() {
    let mut cluster = Cluster::with_brokers(1);
    let invalid = ErrorCode::InvalidUpdateVersion.code();
    assert_eq!(update(&mut cluster, &[("transaction.version", 1, 1)]).0, invalid);
    assert_eq!(update(&mut cluster, &[("transaction.version", 1, 2)]).0, 0);
    assert_eq!(cluster.image.feature("transaction.version"), 1);
    assert_eq!(update(&mut cluster, &[("transaction.version", 2, 3)]).0, invalid);
    assert_eq!(update(&mut cluster, &[("transaction.version", 2, 9)]).0, invalid);
    assert_eq!(update(&mut cluster, &[("transaction.version", -1, 2)]).0, invalid);
    assert_eq!(update(&mut cluster, &[("no.such.version", 1, 1)]).0, invalid);
    assert_eq!(update(&mut cluster, &[("metadata.version", 20, 3)]).0, invalid);
    assert_eq!(update(&mut cluster, &[("kraft.version", 1, 1)]).0, invalid);
    // Either all updates are applied or none.
    let both = [("transaction.version", 2, 1), ("group.version", 5, 1)];
    assert_eq!(update(&mut cluster, &both).0, invalid);
    assert_eq!(cluster.image.feature("transaction.version"), 1);
    let old = ControllerRegistrationRequest {
        controller_id: 9,
        features: vec![Feature {
            name: "transaction.version".into(),
            min_supported_version: 0,
            max_supported_version: 1,
        }],
        ..ControllerRegistrationRequest::default()
    };
    cluster.decide(|controller, _, _| controller.register_controller(&old));
    let (code, text) = update(&mut cluster, &[("transaction.version", 2, 1)]);
    assert_eq!(code, invalid);
    assert!(text.ends_with("Controller 9 only supports versions 0-1"), "{text}");
}

#[test]
fn old_versions_return_a_result_per_feature_and_validate_only_changes_nothing() {
    let cluster = Cluster::with_brokers(1);
    let request = UpdateFeaturesRequest {
        feature_updates: vec![FeatureUpdateKey {
            feature: "group.version".into(),
            max_version_level: 0,
            allow_downgrade: true,
            ..FeatureUpdateKey::default()
        }],
        validate_only: true,
        ..UpdateFeaturesRequest::default()
    };
    let (decision, _) = cluster.controller().update_features(&request, 0, STATIC);
    assert!(decision.records.is_empty());
    assert_eq!(decision.response.results.len(), 1);
    assert_eq!(decision.response.results[0].error_code, 0);
}

#[test]
fn kraft_version_can_be_upgraded_if_the_voters_support_it_but_not_downgraded() {
    let cluster = Cluster::with_brokers(1);
    let update = |level: i16, upgrade_type: i8, quorum: QuorumFeature<'_>| {
        let request = UpdateFeaturesRequest {
            feature_updates: vec![FeatureUpdateKey {
                feature: "kraft.version".into(),
                max_version_level: level,
                upgrade_type,
                ..FeatureUpdateKey::default()
            }],
            ..UpdateFeaturesRequest::default()
        };
        let (decision, rises_to) = cluster.controller().update_features(&request, 2, quorum);
        (decision.response.error_code, decision.records.len(), rises_to)
    };
    let invalid = ErrorCode::InvalidUpdateVersion.code();
    let ready = |level| QuorumFeature { level, may_rise: &|_| Ok(()) };
    assert_eq!(
        update(1, 1, ready(0)),
        (0, 1, Some(1)),
        "with a record for the response to wait for"
    );
    assert_eq!(update(1, 1, STATIC), (invalid, 0, None));
    assert_eq!(update(1, 1, ready(1)), (0, 0, None), "the current level");
    assert_eq!(update(0, 2, ready(1)), (invalid, 0, None));
    assert_eq!(update(2, 1, ready(1)), (invalid, 0, None), "an unknown level");
}

#[test]
fn elr_can_be_disabled_only_if_all_partitions_have_an_in_sync_replica() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create(vec![topic("t", 1, 1)]);
    let leader = cluster.partition("t", 0).leader.0;
    cluster.fence(leader);
    let invalid = ErrorCode::InvalidUpdateVersion.code();
    assert_eq!(update(&mut cluster, &[(ELR, 0, 2)]).0, invalid);
    cluster.start(leader, super::cluster::Shutdown::Clean);
    assert_eq!(update(&mut cluster, &[(ELR, 0, 2)]).0, 0);
    cluster.static_config.insert("min.insync.replicas".into(), "2".into());
    assert_eq!(update(&mut cluster, &[(ELR, 1, 1)]).0, 0);
    let all = kalda_metadata::ConfigResource::broker_default();
    assert_eq!(cluster.image.configs.value(&all, "min.insync.replicas"), Some("2"));
}

#[test]
fn registered_brokers_get_producer_ids_and_no_id_twice() {
    let mut cluster = Cluster::with_brokers(1);
    let epoch = cluster.epoch(1);
    let mut allocate = |broker_epoch| {
        let request =
            AllocateProducerIdsRequest { broker_id: 1, broker_epoch, ..Default::default() };
        let block = cluster.decide(|controller, _, _| controller.allocate_producer_ids(&request));
        (block.error_code, block.producer_id_start, block.producer_id_len)
    };
    assert_eq!(allocate(epoch), (0, 0, 1000));
    assert_eq!(allocate(epoch), (0, 1000, 1000));
    assert_eq!(allocate(epoch + 1).0, ErrorCode::StaleBrokerEpoch.code());
}

#[test]
fn a_repeated_controller_registration_needs_no_record() {
    let mut cluster = Cluster::new();
    let request = ControllerRegistrationRequest {
        controller_id: 7,
        incarnation_id: Uuid(5),
        listeners: vec![Listener {
            name: "CONTROLLER".into(),
            host: "here".into(),
            port: 9093,
            security_protocol: 0,
        }],
        ..ControllerRegistrationRequest::default()
    };
    cluster.decide(|controller, _, _| controller.register_controller(&request));
    let known = &cluster.image.controllers[&BrokerId(7)];
    assert_eq!(known.endpoint("CONTROLLER").unwrap().port, 9093);
    assert!(cluster.controller().register_controller(&request).records.is_empty());
    let again = cluster.replayed_log();
    assert_eq!(cluster.image, again);
    let mut snapshot = Cluster::new();
    snapshot.replay(&cluster.image.to_records());
    assert_eq!(snapshot.image.controllers, cluster.image.controllers);
}

#[test]
fn a_new_topic_with_three_replicas_has_min_insync_replicas_2() {
    let cluster = Cluster::with_brokers(3);
    let request = kalda_protocol::messages::create_topics::CreateTopicsRequest {
        topics: vec![topic("one", 1, 1), topic("three", 1, 3)],
        ..kalda_protocol::messages::create_topics::CreateTopicsRequest::default()
    };
    let response = cluster.controller().create_topics(&request).response;
    let shown = response.topics.iter().map(|topic| {
        let configs = topic.configs.as_ref().unwrap();
        let min = configs.iter().find(|config| config.name == "min.insync.replicas").unwrap();
        (min.value.as_deref().unwrap(), min.config_source)
    });
    assert_eq!(shown.collect::<Vec<_>>(), [("1", 5), ("2", 5)]);
}

/// Brokers of Kafka 4.3 and later report them in heartbeats. Older versions of the record cannot
/// contain them.
#[test]
fn cordoned_log_directories_are_stored_if_the_metadata_version_has_them() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.replay(&[metadata_version(27)]);
    let cordoned = vec![super::cluster::directory(1, 0)];
    let of_broker =
        |cluster: &Cluster| cluster.image.brokers[&BrokerId(1)].cordoned_log_dirs.clone();
    cluster.heartbeat(1, |request| request.cordoned_log_dirs = Some(cordoned.clone()));
    assert_eq!(of_broker(&cluster), None);
    assert_eq!(update(&mut cluster, &[("metadata.version", 33, 1)]).0, 0);
    cluster.heartbeat(1, |request| request.cordoned_log_dirs = Some(cordoned.clone()));
    assert_eq!(of_broker(&cluster), Some(cordoned.clone()));
    let records = cluster.log.len();
    cluster.heartbeat(1, |request| request.cordoned_log_dirs = Some(cordoned.clone()));
    cluster.heartbeat(1, |request| request.cordoned_log_dirs = None);
    assert_eq!((of_broker(&cluster), cluster.log.len()), (Some(cordoned), records));
}

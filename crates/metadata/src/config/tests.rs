//! Tests of the tables of settings, and of Kafka's messages for invalid values.

use super::*;

fn tables() -> [&'static [ConfigKey]; 5] {
    [topic_keys(), broker_keys(), throttle_keys(), group_keys(), client_metrics_keys()]
}

#[test]
fn internal_settings_are_known_and_not_listed() {
    let tables = [
        (keys::internal_broker_keys(), broker_keys()),
        (keys::internal_topic_keys(), topic_keys()),
        (keys::internal_group_keys(), group_keys()),
    ];
    for (internal, listed) in tables {
        assert!(internal.is_sorted_by(|one, next| one.name < next.name));
        assert!(internal.iter().all(|key| find(listed, key.name).is_none()));
    }
    assert!(broker_key("producer.id.expiration.check.interval.ms").is_some());
}

#[test]
fn every_table_is_sorted_and_documented_and_has_valid_defaults() {
    for keys in tables() {
        assert!(keys.is_sorted_by(|one, next| one.name < next.name));
        for key in keys {
            assert!(!key.doc.is_empty(), "{} has no documentation", key.name);
            if let Some(default) = key.default.filter(|default| !default.is_empty()) {
                key.validate(default).unwrap();
            }
        }
    }
}

#[test]
fn tools_can_set_throttles_on_a_broker() {
    let key = broker_key("leader.replication.throttled.rate").unwrap();
    assert_eq!((key.update, key.validate("1000").is_ok()), (UpdateMode::ClusterWide, true));
    assert!(key.validate("-1").is_err());
}

#[test]
fn every_synonym_of_a_topic_setting_is_a_broker_setting() {
    for key in topic_keys() {
        for (synonym, _) in key.synonyms {
            assert!(broker_key(synonym).is_some(), "{} falls back to {synonym}", key.name);
        }
    }
}

#[test]
fn messages_for_invalid_values_are_those_of_kafka() {
    let refusal =
        |name: &str, value: &str| topic_key(name).unwrap().validate(value).unwrap_err().to_string();
    assert_eq!(
        refusal("retention.ms", "soon"),
        "Invalid value soon for configuration retention.ms: Not a number of type LONG"
    );
    assert_eq!(
        refusal("segment.bytes", "1"),
        "Invalid value 1 for configuration segment.bytes: Value must be at least 1048576"
    );
    assert_eq!(
        refusal("cleanup.policy", "shred"),
        "Invalid value shred for configuration cleanup.policy: String must be one of: compact, delete"
    );
    assert!(topic_key("cleanup.policy").unwrap().validate("compact,delete").is_ok());
}

#[test]
fn values_are_described_as_kafka_prints_them() {
    for (name, typed, described) in [
        ("min.insync.replicas", " 1 ", "1"),
        ("preallocate", "TRUE", "true"),
        ("retention.ms", "+5000", "5000"),
        ("cleanup.policy", "delete, compact", "delete,compact"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("min.cleanable.dirty.ratio", "0.010", "0.01"),
        ("min.cleanable.dirty.ratio", "0.0001", "1.0E-4"),
    ] {
        assert_eq!(topic_key(name).unwrap().canonical(typed), described);
    }
}

#[test]
fn a_stored_default_retention_of_zero_is_ignored() {
    let (mut dynamic, resource) =
        (crate::ConfigsImage::default(), crate::ConfigResource::broker_default());
    let (name, value) = ("log.retention.ms".to_owned(), Some("0".to_owned()));
    let record =
        kalda_protocol::stored::metadata::ConfigRecord { name, value, ..Default::default() };
    dynamic.replay(&resource, &record);
    let static_config = &std::collections::BTreeMap::new();
    let sources =
        ConfigSources { dynamic: &dynamic, broker: kalda_model::BrokerId(1), static_config };
    let retention = sources.topic(topic_key("retention.ms").unwrap(), None);
    assert_eq!(retention.value.as_deref(), Some("604800000"));
}

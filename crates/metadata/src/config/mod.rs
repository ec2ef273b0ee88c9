//! All settings of Kafka, with types, defaults, limits and descriptions, and the precedence of
//! topic, dynamic, static and default values.
//!
//! The controller validates values with it, and brokers resolve them.

mod bounds;
mod default_replicas;
mod effect;
mod key;
mod keys;
mod min_insync_replicas;
mod resolve;
mod run_time;
mod share_start;
mod tier_limits;

use kalda_extensions::settings::TOPIC_RULE;

pub use bounds::check_group_bounds;
pub use default_replicas::{DEFAULT_REPLICAS, DEFAULT_REPLICATION_FACTOR};
pub use effect::{Effect, effect};
pub use kalda_model::Capacity;
pub use key::{ConfigKey, ConfigType, InvalidConfig, UpdateMode, Valid};
pub use keys::{broker_keys, client_metrics_keys, group_keys, throttle_keys, topic_keys};
pub use min_insync_replicas::{MIN_INSYNC_REPLICAS, MinInsyncReplicas};
pub use resolve::{ConfigSource, ConfigSources, Resolved, Synonym};
pub use run_time::{OnlyAtStart, only_at_start};
pub use share_start::ShareStart;
pub use tier_limits::{AS_TOTAL, TIER_LIMITS, check_tier_limits};

/// The topic setting `name`, including internal ones.
#[must_use]
pub fn topic_key(name: &str) -> Option<&'static ConfigKey> {
    find(topic_keys(), name).or_else(|| find(keys::internal_topic_keys(), name))
}

/// The broker setting `name`, including throttles and internal ones.
#[must_use]
pub fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    let tables = [broker_keys(), throttle_keys(), keys::internal_broker_keys()];
    tables.into_iter().find_map(|keys| find(keys, name))
}

/// The setting that `listener.name.LISTENER.SETTING` changes for one listener while the broker runs:
/// one of its key store or its trust store.
#[must_use]
pub fn listener_store_key(name: &str) -> Option<&'static ConfigKey> {
    let (_, setting) = name.strip_prefix("listener.name.")?.split_once('.')?;
    broker_key(setting).filter(|key| is_store_key(key))
}

/// The setting that `listener.name.LISTENER.SETTING` changes for one listener while the broker runs: one of
/// its stores, or a limit for its connections.
#[must_use]
pub fn listener_dynamic_key(name: &str) -> Option<&'static ConfigKey> {
    let is_limit =
        |key: &&ConfigKey| ["max.connections", "max.connection.creation.rate"].contains(&key.name);
    listener_store_key(name).or_else(|| listener_key(name).filter(is_limit))
}

/// The broker setting that `listener.name.LISTENER.SETTING` or `listener.name.LISTENER.MECHANISM.SETTING`
/// sets for one listener.
#[must_use]
pub fn listener_key(name: &str) -> Option<&'static ConfigKey> {
    let (_, setting) = name.strip_prefix("listener.name.")?.split_once('.')?;
    broker_key(setting).or_else(|| broker_key(setting.split_once('.')?.1))
}

/// The definition of all settings `topic.rule.PREFIX`.
#[must_use]
pub fn topic_rule_key(name: &str) -> Option<&'static ConfigKey> {
    static RULE: ConfigKey = ConfigKey {
        name: TOPIC_RULE,
        kind: ConfigType::String,
        default: None,
        valid: Valid::Any,
        update: UpdateMode::ClusterWide,
        synonyms: &[],
        doc: "",
    };
    name.starts_with(TOPIC_RULE).then_some(&RULE)
}

/// A broker setting that Kalda does not know. Kafka keeps such settings for its plugins, and treats
/// them as secrets. Settings of listeners are not among them: one without effect could leave a
/// listener without protection.
#[must_use]
pub fn custom_key(name: &str) -> Option<&'static ConfigKey> {
    static CUSTOM: ConfigKey = ConfigKey {
        name: "",
        kind: ConfigType::Password,
        default: None,
        valid: Valid::Any,
        update: UpdateMode::PerBroker,
        synonyms: &[],
        doc: "",
    };
    let is_custom = broker_key(name).is_none() && !name.starts_with("listener.name.");
    is_custom.then_some(&CUSTOM)
}

/// Whether a broker setting belongs to a key store or a trust store. Such a setting can change while the
/// broker runs, but only for one listener of one broker.
#[must_use]
pub fn is_store_key(key: &ConfigKey) -> bool {
    ["ssl.keystore.", "ssl.truststore.", "ssl.key."].iter().any(|kind| key.name.starts_with(kind))
}

/// The group setting `name`, including internal ones.
#[must_use]
pub fn group_key(name: &str) -> Option<&'static ConfigKey> {
    find(group_keys(), name).or_else(|| find(keys::internal_group_keys(), name))
}

/// The client-metrics setting `name`.
#[must_use]
pub fn client_metrics_key(name: &str) -> Option<&'static ConfigKey> {
    find(client_metrics_keys(), name)
}

/// Finds a setting in a table that is sorted by name.
fn find(keys: &'static [ConfigKey], name: &str) -> Option<&'static ConfigKey> {
    keys.binary_search_by(|key| key.name.cmp(name)).ok().map(|index| &keys[index])
}

#[cfg(test)]
mod tests;

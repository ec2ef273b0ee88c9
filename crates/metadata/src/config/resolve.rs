//! Resolves the value of a setting and its source.

use std::collections::BTreeMap;

use kalda_model::BrokerId;

use crate::config::{
    ConfigKey, MIN_INSYNC_REPLICAS, MinInsyncReplicas, OnlyAtStart, UpdateMode, broker_key,
    only_at_start,
};
use crate::configs::{ConfigMap, ConfigResource, ConfigsImage};

/// The source of a value, with its number in `DescribeConfigsResponse.ConfigSource`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(i8)]
pub enum ConfigSource {
    /// Set on the topic.
    DynamicTopic = 1,
    /// Set at run time on this broker.
    DynamicBroker = 2,
    /// Set at run time for all brokers.
    DynamicDefaultBroker = 3,
    /// Set in the properties file or on the command line.
    StaticBroker = 4,
    /// The default value.
    Default = 5,
    /// A log level set at run time.
    DynamicBrokerLogger = 6,
    /// Set on a client-metrics subscription.
    ClientMetrics = 7,
    /// Set on a group.
    Group = 8,
}

/// A setting that can determine the value, in order of precedence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Synonym {
    /// Its name.
    pub name: &'static str,
    /// Its value.
    pub value: Option<String>,
    /// Its source.
    pub source: ConfigSource,
}

/// A resolved setting.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// The setting.
    pub key: &'static ConfigKey,
    /// The value.
    pub value: Option<String>,
    /// The source of the value.
    pub source: ConfigSource,
    /// All settings that can determine the value, the one that does first.
    pub synonyms: Vec<Synonym>,
}

/// The sources of a broker's settings.
#[derive(Clone, Copy, Debug)]
pub struct ConfigSources<'a> {
    /// The dynamic settings.
    pub dynamic: &'a ConfigsImage,
    /// The broker.
    pub broker: BrokerId,
    /// The settings of the properties file and the command line.
    pub static_config: &'a BTreeMap<String, String>,
}

impl ConfigSources<'_> {
    /// Resolves a topic setting. `overrides` are the settings of the topic.
    #[must_use]
    pub fn topic(&self, key: &'static ConfigKey, overrides: Option<&ConfigMap>) -> Resolved {
        self.overridable(key, overrides, ConfigSource::DynamicTopic)
    }

    /// Resolves a group setting. `overrides` are the settings of the group.
    #[must_use]
    pub fn group(&self, key: &'static ConfigKey, overrides: Option<&ConfigMap>) -> Resolved {
        self.overridable(key, overrides, ConfigSource::Group)
    }

    fn overridable(
        &self,
        key: &'static ConfigKey,
        overrides: Option<&ConfigMap>,
        source: ConfigSource,
    ) -> Resolved {
        let mut synonyms = Vec::new();
        let own = overrides.and_then(|map| map.get(key.name));
        let mut value = own.cloned();
        if let Some(own) = own {
            synonyms.push(Synonym { name: key.name, value: Some(own.clone()), source });
        }
        let fallbacks = self.broker_synonyms(key.synonyms.iter().map(|(name, _)| *name));
        if value.is_none() {
            value = fallbacks.iter().find_map(|found| scaled(key, found));
        }
        synonyms.extend(fallbacks);
        let value = value.or_else(|| key.default.map(str::to_owned));
        let source = synonyms.first().map_or(ConfigSource::Default, |first| first.source);
        Resolved { key, value, source, synonyms }
    }

    /// Resolves a topic setting for partitions with `replication_factor` replicas, which determines
    /// the default of `min.insync.replicas`.
    #[must_use]
    pub fn topic_with(
        &self,
        key: &'static ConfigKey,
        overrides: Option<&ConfigMap>,
        replication_factor: usize,
    ) -> Resolved {
        let mut resolved = self.topic(key, overrides);
        if key.name == MIN_INSYNC_REPLICAS && resolved.source == ConfigSource::Default {
            let unset = MinInsyncReplicas::default();
            resolved.value = Some(unset.configured(replication_factor).to_string());
            for synonym in &mut resolved.synonyms {
                synonym.value.clone_from(&resolved.value);
            }
        }
        resolved
    }

    /// Resolves a setting of this broker.
    #[must_use]
    pub fn broker(&self, key: &'static ConfigKey) -> Resolved {
        let synonyms = self.broker_synonyms(std::iter::once(key.name));
        // Apache Kafka or an earlier release may have stored a protection that does not apply.
        let is_static = only_at_start(key.name) == Some(OnlyAtStart::Refused);
        let first =
            synonyms.iter().find(|it| !is_static || it.source >= ConfigSource::StaticBroker);
        Resolved {
            key,
            value: first.and_then(|first| first.value.clone()),
            source: first.map_or(ConfigSource::Default, |first| first.source),
            synonyms,
        }
    }

    fn broker_synonyms(&self, names: impl Iterator<Item = &'static str> + Clone) -> Vec<Synonym> {
        let own = self.dynamic.of(&ConfigResource::broker(self.broker));
        let all = self.dynamic.of(&ConfigResource::broker_default());
        let mut found = Vec::new();
        let mut collect = |source, value_of: &dyn Fn(&'static str) -> Option<Option<String>>| {
            for name in names.clone() {
                if let Some(value) = value_of(name) {
                    found.push(Synonym { name, value, source });
                }
            }
        };
        let dynamic = |map: Option<&ConfigMap>, name: &str| {
            // A controller of Kafka stores this value, and its brokers ignore it: it would delete all records.
            let is_ignored =
                |value: &&String| name == "log.retention.ms" && value.trim().parse() == Ok(0);
            map?.get(name).filter(|value| !is_ignored(value)).cloned().map(Some)
        };
        collect(ConfigSource::DynamicBroker, &|name| dynamic(own.map(AsRef::as_ref), name));
        collect(ConfigSource::DynamicDefaultBroker, &|name| dynamic(all.map(AsRef::as_ref), name));
        collect(ConfigSource::StaticBroker, &|name| {
            self.static_config.get(name).cloned().map(Some)
        });
        collect(ConfigSource::Default, &|name| {
            broker_key(name)?.default.map(|default| Some(default.to_owned()))
        });
        found
    }
}

/// Converts the value of a broker setting to the unit of the topic setting.
fn scaled(key: &ConfigKey, found: &Synonym) -> Option<String> {
    let value = found.value.as_ref()?;
    let (_, factor) = key.synonyms.iter().find(|(name, _)| *name == found.name)?;
    match (factor, value.parse::<i64>()) {
        (1, _) | (_, Err(_)) => Some(value.clone()),
        // A negative value means "no limit" in every unit.
        (_, Ok(number)) if number < 0 => Some(value.clone()),
        (factor, Ok(number)) => Some(number.saturating_mul(*factor).to_string()),
    }
}

impl ConfigKey {
    /// Whether a broker setting can be changed at run time.
    #[must_use]
    pub fn is_dynamic(&self) -> bool {
        self.update != UpdateMode::ReadOnly
    }
}

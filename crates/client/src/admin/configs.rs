//! Configs of topics, brokers and other resources: describe and alter them (KIP-339).

use std::collections::BTreeMap;

use kalda_model::{BrokerId, CollectTree as _};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use kalda_protocol::messages::list_config_resources::ListConfigResourcesRequest;

use super::Admin;
use super::topics::incomplete;
use crate::config::Bootstrap;
use crate::{Error, Result};

/// The kind of a resource that has configs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ResourceType {
    /// A topic, by name.
    Topic,
    /// A broker, by id. The empty name stands for the defaults of all brokers.
    Broker,
    /// The log levels of a broker, by id.
    BrokerLogger,
    /// A client metrics subscription, by name.
    ClientMetrics,
    /// A group, by id.
    Group,
}

impl ResourceType {
    fn wire(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }
}

/// A resource that has configs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConfigResource {
    /// Its kind.
    pub kind: ResourceType,
    /// Its name.
    pub name: String,
}

impl ConfigResource {
    /// A topic.
    #[must_use]
    pub fn topic(name: &str) -> Self {
        Self { kind: ResourceType::Topic, name: name.to_owned() }
    }

    /// The broker that must handle requests about this resource, or `None` for any.
    fn broker(&self) -> Option<BrokerId> {
        match self.kind {
            ResourceType::Broker | ResourceType::BrokerLogger => {
                self.name.parse().ok().map(BrokerId)
            }
            _ => None,
        }
    }
}

/// Where the value of a config comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigSource {
    /// Set on the topic.
    DynamicTopic,
    /// Set on the broker.
    DynamicBroker,
    /// Set for all brokers.
    DynamicDefaultBroker,
    /// The broker's properties file.
    StaticBroker,
    /// Kafka's default.
    Default,
    /// Set on the broker's logger.
    DynamicBrokerLogger,
    /// Set on the client metrics subscription.
    ClientMetrics,
    /// Set on the group.
    Group,
    /// A source that this client does not know.
    Unknown,
}

impl ConfigSource {
    fn from_wire(source: i8) -> Self {
        match source {
            1 => Self::DynamicTopic,
            2 => Self::DynamicBroker,
            3 => Self::DynamicDefaultBroker,
            4 => Self::StaticBroker,
            5 => Self::Default,
            6 => Self::DynamicBrokerLogger,
            7 => Self::ClientMetrics,
            8 => Self::Group,
            _ => Self::Unknown,
        }
    }

    /// Kafka's name of the source.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::DynamicTopic => "DYNAMIC_TOPIC_CONFIG",
            Self::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
            Self::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            Self::StaticBroker => "STATIC_BROKER_CONFIG",
            Self::Default => "DEFAULT_CONFIG",
            Self::DynamicBrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
            Self::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
            Self::Group => "DYNAMIC_GROUP_CONFIG",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// One config of a resource.
#[derive(Clone, PartialEq, Debug)]
pub struct ConfigEntry {
    /// Its key.
    pub name: String,
    /// Its value; `None` if it is sensitive or not set.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether the value is sensitive, such as a password.
    pub is_sensitive: bool,
    /// Whether it cannot be changed.
    pub is_read_only: bool,
    /// All values set for it, in order of precedence: source, key, value.
    pub synonyms: Vec<(ConfigSource, String, Option<String>)>,
}

/// How to alter a config.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlterOp {
    /// Set the value.
    Set,
    /// Remove the value, so that the default applies.
    Delete,
    /// Add the value to a list.
    Append,
    /// Take the value out of a list.
    Subtract,
}

/// One change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigChange {
    /// The key.
    pub name: String,
    /// The value to set.
    pub value: Option<String>,
    /// Set or delete.
    pub op: AlterOp,
}

impl Admin {
    /// All configs of a resource, with their synonyms.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigEntry>> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: resource.kind.wire(),
                resource_name: resource.name.clone(),
                configuration_keys: None,
            }],
            include_synonyms: true,
            include_documentation: false,
        };
        self.with_retries("describeConfigs", async || {
            let response = self.this_or_any_node(resource.broker()).await?.call(&request).await?;
            let result = response.results.into_iter().next().ok_or_else(incomplete)?;
            Error::check(result.error_code, result.error_message)?;
            Ok(result.configs.into_iter().map(entry).collect())
        })
        .await
    }

    /// All resources of a kind.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn list_config_resources(&self, kind: ResourceType) -> Result<Vec<ConfigResource>> {
        let request = ListConfigResourcesRequest { resource_types: vec![kind.wire()] };
        self.with_retries("listConfigResources", async || {
            let response = self.cluster.any().await?.call(&request).await?;
            Error::check(response.error_code, None)?;
            let found = response.config_resources.into_iter();
            Ok(found.map(|it| ConfigResource { kind, name: it.resource_name }).collect())
        })
        .await
    }

    /// Alters single configs; the others stay.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
    ) -> Result<()> {
        self.change_configs(resource, changes, false).await
    }

    /// Lets the broker check [`Self::alter_configs`] without doing it.
    ///
    /// # Errors
    /// The same.
    pub async fn check_configs(
        &self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
    ) -> Result<()> {
        self.change_configs(resource, changes, true).await
    }

    async fn change_configs(
        &self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<()> {
        let configs = changes.iter().map(|change| AlterableConfig {
            name: change.name.clone(),
            config_operation: match change.op {
                AlterOp::Set => 0,
                AlterOp::Delete => 1,
                AlterOp::Append => 2,
                AlterOp::Subtract => 3,
            },
            value: change.value.clone(),
        });
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: resource.kind.wire(),
                resource_name: resource.name.clone(),
                configs: configs.collect(),
            }],
            validate_only,
        };
        // The active controller knows all brokers, but log levels belong to one process.
        let is_any = self.cluster.config().bootstrap == Bootstrap::Controllers
            && resource.kind != ResourceType::BrokerLogger;
        let node = resource.broker().filter(|_| !is_any);
        self.with_retries("incrementalAlterConfigs", async || {
            let response = self.this_or_any_node(node).await?.call(&request).await?;
            let result = response.responses.into_iter().next().ok_or_else(incomplete)?;
            match Error::check(result.error_code, result.error_message) {
                // The controller knows every topic, so a repetition has the same result.
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                    Ok(Err(error))
                }
                checked => checked.map(Ok),
            }
        })
        .await?
    }

    /// The value of one config for each of these topics. Topics that do not exist are left out.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn topic_config(
        &self,
        topics: &[String],
        key: &str,
    ) -> Result<BTreeMap<String, String>> {
        let all = self.config_values(ResourceType::Topic, topics, &[key]).await?.into_iter();
        Ok(all.filter_map(|(topic, mut values)| Some((topic, values.remove(key)?))).collect_tree())
    }

    /// The values of some configs for each of these topics or groups. Those that the broker refuses are left out.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn config_values(
        &self,
        kind: ResourceType,
        names: &[String],
        keys: &[&str],
    ) -> Result<BTreeMap<String, BTreeMap<String, String>>> {
        if names.is_empty() {
            return Ok(BTreeMap::new());
        }
        let resources = names.iter().map(|name| DescribeConfigsResource {
            resource_type: kind.wire(),
            resource_name: name.clone(),
            configuration_keys: Some(keys.iter().map(|key| (*key).to_owned()).collect()),
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        self.with_retries("describeConfigs", async || {
            let response = self.cluster.any().await?.call(&request).await?;
            let described = response.results.into_iter().filter(|result| result.error_code == 0);
            let values = described.map(|result| {
                let values = result.configs.into_iter().filter_map(|it| Some((it.name, it.value?)));
                (result.resource_name, values.collect_tree())
            });
            Ok(values.collect_tree())
        })
        .await
    }

    /// The configs of topics that differ from the defaults, as key and value in the broker's order.
    /// Topics that do not exist are left out.
    ///
    /// # Errors
    /// No broker responds in time.
    pub async fn topic_overrides(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<String, Vec<(String, String)>>> {
        let resources = topics.iter().map(|name| DescribeConfigsResource {
            resource_type: ResourceType::Topic.wire(),
            resource_name: name.clone(),
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        self.with_retries("describeConfigs", async || {
            let response = self.cluster.any().await?.call(&request).await?;
            let mut overrides = BTreeMap::new();
            for result in response.results {
                if Error::from_code(result.error_code, None).is_none() {
                    let set = result.configs.into_iter().map(entry).filter(is_override);
                    let pairs = set.map(|entry| (entry.name, entry.value.unwrap_or_default()));
                    overrides.insert(result.resource_name, pairs.collect());
                }
            }
            Ok(overrides)
        })
        .await
    }
}

fn is_override(entry: &ConfigEntry) -> bool {
    entry.source != ConfigSource::Default
}

fn entry(config: DescribeConfigsResourceResult) -> ConfigEntry {
    let source = match config.config_source {
        // Version 0 only says whether the value is the default.
        -1 if config.is_default => ConfigSource::Default,
        source => ConfigSource::from_wire(source),
    };
    let synonyms = config
        .synonyms
        .into_iter()
        .map(|synonym| (ConfigSource::from_wire(synonym.source), synonym.name, synonym.value));
    ConfigEntry {
        name: config.name,
        value: config.value,
        source,
        is_sensitive: config.is_sensitive,
        is_read_only: config.read_only,
        synonyms: synonyms.collect(),
    }
}

//! DescribeConfigs (key 32, v0–4): the settings of a resource, with their values and sources. v0
//! only shows whether a value is the default. v1 adds sources and synonyms (KIP-226), v3 types and
//! documentation (KIP-569).

use kalda_extensions::settings::applies_to_views;
use kalda_metadata::config::{
    ConfigKey, ConfigSource, DEFAULT_REPLICATION_FACTOR, Resolved, Synonym, broker_keys,
    client_metrics_keys, custom_key, group_key, group_keys, listener_dynamic_key, throttle_keys,
    topic_key, topic_keys, topic_rule_key,
};
use kalda_metadata::{ConfigMap, ConfigResource, Image, ResourceType, TopicImage};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
};

use super::repeats::keep_few;
use crate::node::log_levels;
use crate::requests::dispatch::{Handle, RequestContext};

const TOO_MANY: &str = "The response has reached an eighth of memory.max.bytes. Ask for fewer resources or settings at a time.";

impl Handle for DescribeConfigsRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.resources, |it| (it.resource_type, it.resource_name.clone()));
    }

    async fn handle(self, cx: &RequestContext) -> DescribeConfigsResponse {
        let image = cx.broker.node.image();
        let (bytes_max, mut bytes) = (cx.broker.node.config.settings.memory.decoded_bytes_max(), 0);
        let results = self.resources.iter().map(|resource| {
            if resource.resource_type == ResourceType::BrokerLogger as i8 {
                return loggers(cx, resource);
            }
            let described = match bytes < bytes_max {
                true => resolve(cx, &image, resource),
                false => Err((ErrorCode::PolicyViolation, TOO_MANY.to_owned())),
            };
            let (error, message, resolved) = match described {
                Ok(resolved) => (ErrorCode::None, None, resolved),
                Err((error, message)) => (error, Some(message), Vec::new()),
            };
            let wanted = |resolved: &Resolved| match &resource.configuration_keys {
                Some(names) => names.iter().any(|name| name == resolved.key.name),
                None => true,
            };
            let is_broker = resource.resource_type == ResourceType::Broker as i8;
            let configs = resolved.into_iter().filter(wanted);
            let mut configs: Vec<_> =
                configs.map(|resolved| entry(&self, resolved, is_broker)).collect();
            if is_broker && error == ErrorCode::None {
                configs.extend(unlisted(&image, resource));
            }
            bytes += configs.iter().map(cost).sum::<usize>();
            DescribeConfigsResult {
                error_code: error.code(),
                error_message: message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                configs,
            }
        });
        let results = results.collect();
        DescribeConfigsResponse { results, ..DescribeConfigsResponse::default() }
    }
}

/// About the memory of an entry in the response, in bytes.
fn cost(entry: &DescribeConfigsResourceResult) -> usize {
    let (value, documentation) = (entry.value.as_ref(), entry.documentation.as_ref());
    (1 + entry.synonyms.len())
        * (size_of_val(entry) + entry.name.len() + value.map_or(0, String::len))
        + documentation.map_or(0, String::len)
}

/// The altered settings that are not in the list of broker settings: the key stores and trust stores of
/// single listeners, and settings that only plugins of Kafka know.
fn unlisted(
    image: &Image,
    resource: &DescribeConfigsResource,
) -> impl Iterator<Item = DescribeConfigsResourceResult> {
    let broker =
        ConfigResource { kind: ResourceType::Broker, name: (*resource.resource_name).into() };
    let altered = image.configs.of(&broker).cloned().unwrap_or_default();
    let wanted = resource.configuration_keys.clone();
    let source = match resource.resource_name.is_empty() {
        true => ConfigSource::DynamicDefaultBroker,
        false => ConfigSource::DynamicBroker,
    };
    let found = altered.iter().filter_map(move |(name, value)| {
        let key = listener_dynamic_key(name)
            .or_else(|| topic_rule_key(name))
            .or_else(|| custom_key(name))?;
        if wanted.as_ref().is_some_and(|wanted| !wanted.contains(name)) {
            return None;
        }
        Some(DescribeConfigsResourceResult {
            name: name.clone(),
            value: (!key.is_sensitive()).then(|| value.clone()),
            config_source: source as i8,
            is_sensitive: key.is_sensitive(),
            config_type: key.kind as i8,
            documentation: None,
            ..DescribeConfigsResourceResult::default()
        })
    });
    found.collect::<Vec<_>>().into_iter()
}

/// The log levels of this node.
fn loggers(cx: &RequestContext, resource: &DescribeConfigsResource) -> DescribeConfigsResult {
    let mut described = DescribeConfigsResult {
        error_message: None,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        ..DescribeConfigsResult::default()
    };
    let (node, name) = (cx.broker.node.id, &resource.resource_name);
    if *name != node.to_string() {
        let text = format!("Unexpected broker id, expected {node} but received {name}");
        described.error_code = ErrorCode::InvalidRequest.code();
        described.error_message = Some(text);
        return described;
    }
    let is_wanted = |logger: &String| match &resource.configuration_keys {
        Some(names) => names.contains(logger),
        None => true,
    };
    let shown = log_levels::shown().into_iter().filter(|(logger, _)| is_wanted(logger));
    let levels = shown.map(|(name, level)| DescribeConfigsResourceResult {
        name,
        value: Some(level.to_owned()),
        config_source: ConfigSource::DynamicBrokerLogger as i8,
        documentation: None,
        ..DescribeConfigsResourceResult::default()
    });
    described.configs = levels.collect();
    described
}

/// The listed settings, and the internal ones that the resource has.
fn shown<'a>(
    listed: &'static [ConfigKey],
    find: fn(&str) -> Option<&'static ConfigKey>,
    overrides: Option<&'a ConfigMap>,
) -> impl Iterator<Item = &'static ConfigKey> + use<'a> {
    let own = overrides.into_iter().flat_map(|map| map.keys()).filter_map(move |name| find(name));
    let is_internal = |key: &&ConfigKey| listed.iter().all(|listed| listed.name != key.name);
    listed.iter().chain(own.filter(is_internal))
}

fn resolve(
    cx: &RequestContext,
    image: &Image,
    resource: &DescribeConfigsResource,
) -> Result<Vec<Resolved>, (ErrorCode, String)> {
    let name = resource.resource_name.as_str();
    let sources = cx.broker.node.config_sources(image);
    let own = |kind| image.configs.of(&ConfigResource { kind, name: name.into() });
    match ResourceType::from_wire(resource.resource_type) {
        Some(ResourceType::Topic) => {
            kalda_model::validate_topic_name(name)
                .map_err(|invalid| (ErrorCode::InvalidTopicException, invalid.to_string()))?;
            let Some(topic) = image.topics.by_name(name) else {
                let error = ErrorCode::UnknownTopicOrPartition;
                return Err((error, error.message().to_owned()));
            };
            let source = image.source_of(topic);
            let of = |topic: &TopicImage, key| {
                let first = topic.partitions.values().next();
                let replicas = first.map_or(0, |first| first.replication_factor());
                let overrides = image.configs.of(&ConfigResource::topic(&topic.name));
                sources.topic_with(key, overrides.map(AsRef::as_ref), replicas)
            };
            let resolved = |key: &'static ConfigKey| match source.id == topic.id
                || applies_to_views(key.name)
            {
                true => of(topic, key),
                // Tools that copy the settings of a view must not take the source's for its own.
                false => single(key, of(source, key).value, ConfigSource::Default),
            };
            let overrides = own(ResourceType::Topic).map(AsRef::as_ref);
            Ok(shown(topic_keys(), topic_key, overrides).map(resolved).collect())
        }
        Some(ResourceType::Broker) if name.is_empty() => {
            // The default for all brokers has only altered settings.
            let altered = own(ResourceType::Broker);
            let keys = broker_keys().iter().chain(throttle_keys());
            Ok(keys
                .filter_map(|key| {
                    let value = altered?.get(key.name)?.clone();
                    Some(single(key, Some(value), ConfigSource::DynamicDefaultBroker))
                })
                .collect())
        }
        Some(ResourceType::Broker) if name == cx.broker.node.id.to_string() => {
            // Throttles are shown only while they are set.
            let throttles = throttle_keys().iter().map(|key| sources.broker(key));
            let set = throttles.filter(|resolved| resolved.source != ConfigSource::Default);
            let resolved = |key: &'static ConfigKey| match sources.broker(key) {
                unset
                    if key.name == DEFAULT_REPLICATION_FACTOR
                        && unset.source == ConfigSource::Default =>
                {
                    single(key, Some(image.default_replicas().to_string()), unset.source)
                }
                resolved => resolved,
            };
            Ok(broker_keys().iter().map(resolved).chain(set).collect())
        }
        Some(ResourceType::Broker) => {
            let node = cx.broker.node.id;
            let text = format!(
                "Unexpected broker id, expected {node} or empty string, but received {name}"
            );
            Err((ErrorCode::InvalidRequest, text))
        }
        Some(ResourceType::Group) => {
            let overrides = own(ResourceType::Group).map(AsRef::as_ref);
            let keys = shown(group_keys(), group_key, overrides);
            Ok(keys.map(|key| sources.group(key, overrides)).collect())
        }
        Some(ResourceType::ClientMetrics) => Ok(overridable(
            client_metrics_keys(),
            own(ResourceType::ClientMetrics).map(AsRef::as_ref),
            ConfigSource::ClientMetrics,
        )),
        Some(ResourceType::BrokerLogger) | None => {
            let text = format!("Unsupported resource type: {}", resource.resource_type);
            Err((ErrorCode::InvalidRequest, text))
        }
    }
}

fn overridable(
    keys: &'static [ConfigKey],
    altered: Option<&std::collections::BTreeMap<String, String>>,
    source: ConfigSource,
) -> Vec<Resolved> {
    let resolved = keys.iter().map(|key| match altered.and_then(|map| map.get(key.name)) {
        Some(value) => single(key, Some(value.clone()), source),
        None => single(key, key.default.map(str::to_owned), ConfigSource::Default),
    });
    resolved.collect()
}

fn single(key: &'static ConfigKey, value: Option<String>, source: ConfigSource) -> Resolved {
    let synonyms = vec![Synonym { name: key.name, value: value.clone(), source }];
    Resolved { key, value, source, synonyms }
}

fn entry(
    request: &DescribeConfigsRequest,
    resolved: Resolved,
    is_broker: bool,
) -> DescribeConfigsResourceResult {
    let Resolved { key, value, source, synonyms } = resolved;
    // Kafka shows the settings of brokers, and all synonyms, as they were typed.
    let value = value.map(|value| if is_broker { value } else { key.canonical(&value) });
    let shown = |value: Option<String>| if key.is_sensitive() { None } else { value };
    let synonyms = synonyms.into_iter().map(|synonym| DescribeConfigsSynonym {
        name: synonym.name.to_owned(),
        value: shown(synonym.value),
        source: synonym.source as i8,
    });
    DescribeConfigsResourceResult {
        name: key.name.to_owned(),
        value: shown(value),
        read_only: is_broker && !key.is_dynamic(),
        is_default: source == ConfigSource::Default,
        config_source: source as i8,
        is_sensitive: key.is_sensitive(),
        synonyms: if request.include_synonyms { synonyms.collect() } else { Vec::new() },
        config_type: key.kind as i8,
        documentation: request.include_documentation.then(|| key.doc.to_owned()),
    }
}

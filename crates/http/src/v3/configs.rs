//! The settings of topics, of brokers, and of all brokers together, in v3.

use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ResourceType,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Resource, cluster, list, list_or_one};
use crate::call::{Call, Reply, invalid};
use crate::failure::{Failure, code};
use crate::json::no_content;

const OF_TOPIC: &str = "KafkaTopicConfig";
const OF_BROKER: &str = "KafkaBrokerConfig";

/// Whose settings they are.
enum Owner {
    Topic(String),
    Broker(i32),
    Cluster,
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(super) struct Change {
    pub(super) name: String,
    value: Value,
    operation: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    data: Vec<Change>,
    validate_only: Option<bool>,
}

impl Change {
    /// The value, also of a number or a flag.
    pub(super) fn text(&self) -> Option<String> {
        match &self.value {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        }
    }

    fn for_kafka(self) -> Result<ConfigChange, Failure> {
        let op = match self.operation.as_deref() {
            None | Some("SET") => AlterOp::Set,
            Some("DELETE") => AlterOp::Delete,
            Some(other) => return Err(invalid("operation", other)),
        };
        Ok(ConfigChange { value: self.text(), name: self.name, op })
    }
}

pub(crate) async fn describe(call: Call<'_>) -> Reply {
    let owner = Owner::of(&call).await?;
    list_or_one(&call, owner.kind(), &[("name", "name")], owner.objects(&call).await?)
}

pub(crate) async fn of_all_topics(call: Call<'_>) -> Reply {
    let mut data = Vec::new();
    for topic in call.admin().list_topics().await?.into_iter().filter(|it| !it.is_internal) {
        match Owner::Topic(topic.name).objects(&call).await {
            Err(failure) if failure.code == code::NOT_ALLOWED => {}
            objects => data.extend(objects?),
        }
    }
    list(&call, OF_TOPIC, data)
}

pub(crate) async fn of_all_brokers(call: Call<'_>) -> Reply {
    let mut data = Vec::new();
    for node in call.admin().nodes().await? {
        data.extend(Owner::Broker(node.id.0).objects(&call).await?);
    }
    list(&call, OF_BROKER, data)
}

pub(crate) async fn set(mut call: Call<'_>) -> Reply {
    let Change { value, .. } = call.body().await?;
    let change = Change { name: call.name("name").to_owned(), value, operation: None };
    apply(&call, Changes { data: vec![change], validate_only: None }).await
}

pub(crate) async fn reset(call: Call<'_>) -> Reply {
    let (name, operation) = (call.name("name").to_owned(), Some("DELETE".to_owned()));
    let change = Change { name, value: Value::Null, operation };
    apply(&call, Changes { data: vec![change], validate_only: None }).await
}

pub(crate) async fn alter(mut call: Call<'_>) -> Reply {
    let changes = call.body().await?;
    apply(&call, changes).await
}

async fn apply(call: &Call<'_>, Changes { data, validate_only }: Changes) -> Reply {
    let changes: Vec<_> = data.into_iter().map(Change::for_kafka).collect::<Result<_, _>>()?;
    let resource = Owner::of(call).await?.resource();
    match validate_only {
        Some(true) => call.admin().check_configs(&resource, &changes).await?,
        _ => call.admin().alter_configs(&resource, &changes).await?,
    }
    call.account.producers.forget();
    no_content()
}

impl Owner {
    async fn of(call: &Call<'_>) -> Result<Self, Failure> {
        Ok(match (call.named("topic"), call.named("broker")) {
            (Some(topic), _) => match call.topic().await {
                // The rights to the settings do not include the right to describe the topic.
                Err(failure) if failure.code != code::NOT_ALLOWED => return Err(failure),
                _ => Self::Topic(topic.to_owned()),
            },
            (_, Some(_)) => Self::Broker(cluster::broker(call).await?),
            (None, None) => Self::Cluster,
        })
    }

    fn kind(&self) -> &'static str {
        match self {
            Self::Topic(_) => OF_TOPIC,
            Self::Broker(_) => OF_BROKER,
            Self::Cluster => "KafkaClusterConfig",
        }
    }

    fn resource(&self) -> ConfigResource {
        match self {
            Self::Topic(name) => ConfigResource::topic(name),
            Self::Broker(id) => ConfigResource { kind: ResourceType::Broker, name: id.to_string() },
            Self::Cluster => ConfigResource { kind: ResourceType::Broker, name: String::new() },
        }
    }

    async fn objects(&self, call: &Call<'_>) -> Result<Vec<Value>, Failure> {
        let cluster = Resource::cluster(call);
        let (parent, child, own) = match self {
            Self::Topic(name) => {
                (cluster.child("topic", name), "config", ("topic_name", json!(name)))
            }
            Self::Broker(id) => (cluster.child("broker", id), "config", ("broker_id", json!(id))),
            Self::Cluster => (cluster, "broker-config", ("config_type", json!("BROKER"))),
        };
        let object = |entry: ConfigEntry| {
            let synonyms = entry.synonyms.iter().map(|(source, name, value)| {
                json!({ "name": name, "value": value, "source": source.name() })
            });
            let fields = vec![
                own.clone(),
                ("name", entry.name.as_str().into()),
                ("value", entry.value.into()),
                ("is_default", (entry.source == ConfigSource::Default).into()),
                ("is_read_only", entry.is_read_only.into()),
                ("is_sensitive", entry.is_sensitive.into()),
                ("source", entry.source.name().into()),
                ("synonyms", synonyms.collect()),
            ];
            parent.child(child, &entry.name).object(self.kind(), fields)
        };
        Ok(call.admin().describe_configs(&self.resource()).await?.into_iter().map(object).collect())
    }
}

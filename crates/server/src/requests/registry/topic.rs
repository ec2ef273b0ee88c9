//! The topic of the registry: its leader, its creation, and the settings that it needs.

use kalda_metadata::ConfigResource;
use kalda_metadata::config::topic_key;
use kalda_model::{BrokerId, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kalda_registry::{Code, Error};

use crate::config::settings::{DEFAULT_REPLICAS, default_min_isr};
use crate::requests::broker::Broker;

pub(super) fn name(broker: &Broker) -> &str {
    &broker.node.config.settings.schemas_topic
}

/// The id and the leader of the topic, if it exists.
pub(super) fn find(broker: &Broker) -> Option<(Uuid, BrokerId)> {
    let image = broker.node.image();
    let topic = image.topics.by_name(name(broker))?;
    Some((topic.id, topic.partitions.get(&0)?.leader))
}

/// The error after which nothing is appended, so that any request can be repeated.
pub(super) fn unavailable(broker: &Broker, why: &dyn std::fmt::Display) -> Error {
    Code::UnknownLeader.with(format!("The topic {} is not available: {why}", name(broker)))
}

/// Creates the topic unless it exists, and returns its leader.
pub(super) async fn leader_of_created(broker: &Broker) -> Result<BrokerId, Error> {
    if find(broker).is_none() {
        create(broker).await.map_err(|why| unavailable(broker, &why))?;
    }
    let leader = find(broker).map(|it| it.1).filter(|it| *it != BrokerId::NONE);
    leader.ok_or_else(|| unavailable(broker, &"it has no leader"))
}

async fn create(broker: &Broker) -> Result<(), String> {
    let brokers = i16::try_from(broker.node.image().brokers.len()).unwrap_or(i16::MAX);
    let replicas = brokers.clamp(1, DEFAULT_REPLICAS);
    let min_isr = default_min_isr(replicas).to_string();
    let settings = [
        ("cleanup.policy", "compact"),
        ("min.insync.replicas", min_isr.as_str()),
        ("unclean.leader.election.enable", "false"),
        // A lost schema makes records unreadable, also where the broker trusts the page cache.
        ("flush.messages", "1"),
    ];
    let topic = CreatableTopic {
        name: name(broker).to_owned(),
        num_partitions: 1,
        replication_factor: replicas,
        kalda_may_grow: true,
        configs: settings
            .map(|(name, value)| CreatableTopicConfig {
                name: name.into(),
                value: Some(value.into()),
            })
            .into(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let response = broker.cluster.controller_channel.call(&broker.cluster, &request).await;
    for result in response.map_err(|error| error.to_string())?.topics {
        if ![ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()]
            .contains(&result.error_code)
        {
            return Err(result.error_message.unwrap_or_default());
        }
    }
    broker.node.until_seen(|image| image.topics.by_name(name(broker)).is_some()).await;
    Ok(())
}

/// `delete.retention.ms`: how long a reader can count on finding the removals.
pub(super) fn removals_kept_ms(broker: &Broker) -> u64 {
    let image = broker.node.image();
    let own = image.configs.of(&ConfigResource::topic(name(broker))).map(|it| &**it);
    let value = topic_key("delete.retention.ms")
        .and_then(|key| broker.node.config_sources(&image).topic(key, own).value);
    value.and_then(|it| it.trim().parse().ok()).unwrap_or(0)
}

//! Metadata (key 3, v0–13): brokers, topics and leaders. All topics are requested with an empty
//! list in v0, and with null in later versions. v4 adds whether missing topics may be created,
//! which earlier versions imply. v10 adds topic ids (KIP-516), v12 requests by id alone.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use kalda_env::LogLimit;
use kalda_metadata::{Image, TopicImage};
use kalda_model::{BrokerId, CollectTree as _, validate_topic_name};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use kalda_security::Operation;

use super::authorized_operations::{self, if_requested};
use super::repeats::keep_first;
use crate::config::settings::InternalTopic;
use crate::requests::authorization::cluster_or_topic;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for MetadataRequest {
    fn normalize(&mut self, version: i16, _: &Image) {
        self.topics.take_if(|topics| version == 0 && topics.is_empty());
        if let Some(topics) = &mut self.topics {
            // The id decides if there is one.
            keep_first(topics, |it| {
                (it.topic_id, it.name.clone().filter(|_| it.topic_id.is_zero()))
            });
        }
    }

    async fn handle(self, cx: &RequestContext) -> MetadataResponse {
        let all = self.topics.is_none();
        let of_topics = self.include_topic_authorized_operations;
        let of_cluster = self.include_cluster_authorized_operations;
        let may_create = cx.version < 4 || self.allow_auto_topic_creation;
        let wanted = self.topics.unwrap_or_default();
        let refused =
            if !all && may_create { create_missing(cx, &wanted).await } else { BTreeMap::new() };
        let image = cx.broker.node.image();
        let mut topics: Vec<_> = if all {
            image.topics.iter().map(|topic| found(&image, topic)).collect()
        } else {
            wanted.iter().map(|topic| one(&image, topic)).collect()
        };
        for topic in topics.iter_mut() {
            if let Some(error) = topic.name.as_ref().and_then(|name| refused.get(name)) {
                topic.error_code = error.code();
            }
        }
        for topic in topics.iter_mut().filter(|topic| topic.name.is_some()) {
            topic.topic_authorized_operations =
                if_requested(of_topics, authorized_operations::TOPIC);
        }
        let brokers = brokers(cx, &image);
        let shown = brokers.iter().map(|broker| BrokerId(broker.node_id));
        MetadataResponse {
            cluster_id: Some(cx.broker.node.cluster_id.clone()),
            controller_id: cx.broker.node.named_controller(shown).0,
            brokers,
            topics,
            cluster_authorized_operations: if_requested(of_cluster, authorized_operations::CLUSTER),
            ..MetadataResponse::default()
        }
    }
}

/// Creates missing topics if the broker allows it. It returns when the topics are known here:
/// clients expect to find the leader for their next request. Returns the topics that the client may
/// not create.
async fn create_missing(
    cx: &RequestContext,
    wanted: &[MetadataRequestTopic],
) -> BTreeMap<String, ErrorCode> {
    if !cx.broker.node.config.settings.topics.is_created_on_demand {
        return BTreeMap::new();
    }
    let image = cx.broker.node.image();
    let names = wanted.iter().filter_map(|topic| topic.name.as_deref());
    let missing = names
        .filter(|name| image.topics.by_name(name).is_none() && validate_topic_name(name).is_ok());
    let access = cx.access();
    let may_create = |name: &&str| cluster_or_topic(&access, Operation::Create, name).is_ok();
    let (missing, refused): (Vec<&str>, Vec<&str>) = missing.partition(may_create);
    let mut refused: BTreeMap<_, _> = refused
        .into_iter()
        .map(|name| (name.to_owned(), ErrorCode::TopicAuthorizationFailed))
        .collect_tree();
    let topics: Vec<_> = missing.into_iter().map(|name| creatable(cx, &image, name)).collect();
    if topics.is_empty() {
        return refused;
    }
    let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
    match cx.broker.cluster.controller_channel.call(&cx.broker.cluster, &request).await {
        Ok(response) => {
            for topic in response.topics.iter().filter(|topic| topic.error_code == 0) {
                tracing::info!(topic = topic.name, "created the topic for a client");
            }
            for topic in response
                .topics
                .iter()
                .filter(|it| it.error_code == ErrorCode::PolicyViolation.code())
            {
                // The response has no room for the rule.
                static REFUSALS: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);
                if REFUSALS.due(cx.broker.node.clock.monotonic_ms()).is_some() {
                    let rule = topic.error_message.as_deref().unwrap_or_default();
                    tracing::warn!(
                        topic = topic.name,
                        "did not create the topic for a client: {rule}"
                    );
                }
                refused.insert(topic.name.clone(), ErrorCode::PolicyViolation);
            }
            // If this broker lags, the response has an error, and the client repeats the request.
            let seen = |image: &Image| {
                let mut created = response.topics.iter().filter(|topic| topic.error_code == 0);
                created.all(|topic| image.topics.by_id(topic.topic_id).is_some())
            };
            cx.broker.node.until_seen(seen).await;
        }
        Err(error) => tracing::warn!(%error, "cannot create a missing topic"),
    }
    refused
}

/// The topic with the defaults that this broker sets. The controller adds the others.
fn creatable(cx: &RequestContext, image: &Image, name: &str) -> CreatableTopic {
    if let Some(internal) = InternalTopic::named(name) {
        return internal.creatable(&cx.broker.node.config.settings, image.brokers.len());
    }
    let defaults = &cx.broker.node.config.settings.topics;
    CreatableTopic {
        name: name.to_owned(),
        num_partitions: defaults.partitions_on_demand,
        replication_factor: defaults.replication_factor_on_demand,
        ..CreatableTopic::default()
    }
}

/// The brokers that are not fenced, or else this one. After an empty list, librdkafka may never connect again:
/// <https://github.com/confluentinc/librdkafka/issues/5301>
fn brokers(cx: &RequestContext, image: &Image) -> Vec<MetadataResponseBroker> {
    let are_all_fenced = image.brokers.values().all(|broker| broker.fenced);
    let mut brokers = Vec::new();
    for broker in image.brokers.values() {
        let is_shown = !broker.fenced || (are_all_fenced && broker.id == cx.broker.node.id);
        if is_shown && let Some((host, port)) = cx.broker.endpoint_for(&cx.peer, broker) {
            brokers.push(MetadataResponseBroker {
                node_id: broker.id.0,
                host,
                port: i32::from(port),
                rack: broker.rack.clone(),
            });
        }
    }
    brokers
}

fn one(image: &Image, wanted: &MetadataRequestTopic) -> MetadataResponseTopic {
    // Clients that request a topic by id send an empty name too.
    let name = wanted.name.as_ref().filter(|_| wanted.topic_id.is_zero());
    let (topic, missing) = match name {
        Some(name) => {
            let missing = match validate_topic_name(name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            };
            (image.topics.by_name(name), missing)
        }
        None => (image.topics.by_id(wanted.topic_id), ErrorCode::UnknownTopicId),
    };
    match topic {
        Some(topic) => found(image, topic),
        None => MetadataResponseTopic {
            error_code: missing.code(),
            name: name.cloned(),
            topic_id: wanted.topic_id,
            is_internal: name.is_some_and(|name| InternalTopic::named(name).is_some()),
            ..MetadataResponseTopic::default()
        },
    }
}

fn found(image: &Image, topic: &Arc<TopicImage>) -> MetadataResponseTopic {
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    let is_alive = |id: &BrokerId| image.brokers.get(id).is_some_and(|broker| !broker.fenced);
    let partitions = image.source_of(topic).partitions.iter().map(|(index, partition)| {
        let has_leader = is_alive(&partition.leader);
        let offline = partition.replicas.iter().filter(|id| !is_alive(id)).map(|id| id.0);
        let error = if has_leader { ErrorCode::None } else { ErrorCode::LeaderNotAvailable };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index: *index,
            leader_id: if has_leader { partition.leader.0 } else { BrokerId::NONE.0 },
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&partition.replicas),
            isr_nodes: ids(&partition.isr),
            offline_replicas: offline.collect(),
        }
    });
    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(topic.name.to_string()),
        topic_id: topic.id,
        is_internal: InternalTopic::named(&topic.name).is_some()
            || topic.name.starts_with(kalda_metadata::shrink::STAGING_PREFIX),
        partitions: partitions.collect(),
        ..MetadataResponseTopic::default()
    }
}

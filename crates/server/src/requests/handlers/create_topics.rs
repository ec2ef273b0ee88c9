//! CreateTopics (key 19, v0–7). v1 adds `validate_only`, v4 default counts (KIP-464), v5 the
//! topic's settings in the response (KIP-525), v7 its id. The controller decides it.
//!
//! Counts of -1 mean the defaults in every version, as in Kafka's brokers. Kafka's own clients send
//! them only from v4 on, other clients earlier too. If the broker repeats a request because the
//! response was lost, topics from the first attempt are not an error.

use kalda_controller::Decision;
use kalda_metadata::Image;
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::config::settings::InternalTopic;
use crate::requests::authorization::take_refused;
use crate::requests::broker::Broker;
use crate::requests::controlled::Controlled;

/// From this version on, clients know THROTTLING_QUOTA_EXCEEDED (KIP-599).
const STRICT_QUOTA: i16 = 6;

impl ControllerRequest for CreateTopicsRequest {
    fn decide(&self, with: &mut Deciding<'_>, version: i16) -> Decision<CreateTopicsResponse> {
        let mut completed = self.clone();
        let mut mutations = with.mutations(version, STRICT_QUOTA);
        let refused = take_refused(&mut completed.topics, |topic| {
            let is_new = with.controller.image.topics.by_name(&topic.name).is_none();
            let default = with.config.settings.topics.partitions;
            let count = match topic.num_partitions {
                _ if !is_new || self.validate_only => 0,
                _ if !topic.assignments.is_empty() => topic.assignments.len(),
                -1 => usize::try_from(default).unwrap_or(0),
                count => usize::try_from(count).unwrap_or(0),
            };
            mutations.admit(count)
        });
        let throttle_time_ms = mutations.throttle_time_ms();
        let registered = with.controller.image.brokers.len();
        for topic in &mut completed.topics {
            if let Some(internal) = InternalTopic::named(&topic.name) {
                internal.complete(topic, &with.config.settings, registered);
            }
        }
        let mut decision = with.controller.create_topics(&completed);
        let assigned = self.topics.iter().filter(|it| !it.assignments.is_empty());
        let assigned = assigned.map(|it| it.name.as_str()).collect_tree();
        with.controller.hold_assigned(&assigned, &mut decision.records, with.wall_ms);
        decision.response.throttle_time_ms = throttle_time_ms;
        decision.response.topics.extend(
            refused.into_iter().map(|(topic, error)| refusal(&topic.name, error, error.message())),
        );
        decision
    }

    fn refused(&self, error: ErrorCode, message: &str) -> CreateTopicsResponse {
        let topics = self.topics.iter().map(|topic| refusal(&topic.name, error, message));
        let topics = topics.collect();
        CreateTopicsResponse { topics, ..CreateTopicsResponse::default() }
    }

    fn error_of(response: &CreateTopicsResponse) -> i16 {
        response.topics.first().map_or(0, |topic| topic.error_code)
    }
}

impl Controlled for CreateTopicsRequest {
    async fn settle(
        &self,
        mut response: CreateTopicsResponse,
        before: &Image,
        broker: &Broker,
    ) -> CreateTopicsResponse {
        let exists = ErrorCode::TopicAlreadyExists.code();
        let is_new = |name: &str| before.topics.by_name(name).is_none();
        let results = response.topics.iter();
        let refused = results.filter(|topic| topic.error_code == exists && is_new(&topic.name));
        let refused: Vec<_> = refused.map(|topic| topic.name.as_str()).collect();
        let seen = |image: &Image| refused.iter().all(|name| image.topics.by_name(name).is_some());
        broker.node.until_seen(seen).await;
        let image = broker.node.image();
        broker.node.controller_on(&image).settle_created_topics(self, &mut response, before);
        response
    }
}

fn refusal(topic: &str, error: ErrorCode, message: &str) -> CreatableTopicResult {
    CreatableTopicResult {
        name: topic.to_owned(),
        error_code: error.code(),
        error_message: Some(message.to_owned()),
        ..CreatableTopicResult::default()
    }
}

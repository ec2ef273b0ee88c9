//! DeleteTopics (key 20, v0–6). v5 adds error messages, v6 deletion by topic id (KIP-516). The
//! controller decides it.

use std::sync::Arc;

use kalda_controller::Decision;
use kalda_metadata::{Image, TopicImage};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::requests::authorization::take_refused;
use crate::requests::broker::Broker;
use crate::requests::controlled::Controlled;

/// From this version on, clients know THROTTLING_QUOTA_EXCEEDED (KIP-599).
const STRICT_QUOTA: i16 = 5;

impl ControllerRequest for DeleteTopicsRequest {
    fn decide(&self, with: &mut Deciding<'_>, version: i16) -> Decision<DeleteTopicsResponse> {
        if let Some(step) = self.kalda_deleted.first() {
            return with.controller.end_deletion(step, with.wall_ms);
        }
        let is_disabled = with.controller.static_config.get("delete.topic.enable");
        if is_disabled.is_some_and(|value| value.trim().eq_ignore_ascii_case("false")) {
            let error = if version < 3 {
                ErrorCode::InvalidRequest
            } else {
                ErrorCode::TopicDeletionDisabled
            };
            let response = self.refused(error, error.message());
            return Decision { records: Vec::new(), response };
        }
        let mut asked = self.clone();
        let mut mutations = with.mutations(version, STRICT_QUOTA);
        let topics = &with.controller.image.topics;
        let size = |topic: Option<&Arc<TopicImage>>| topic.map_or(0, |it| it.partitions.len());
        let by_name = take_refused(&mut asked.topic_names, |name| {
            mutations.admit(size(topics.by_name(name)))
        });
        let by_id = take_refused(&mut asked.topics, |topic| {
            let name = topic.name.as_deref();
            let found = name.map_or(topics.by_id(topic.topic_id), |name| topics.by_name(name));
            mutations.admit(size(found))
        });
        let mut decision = with.controller.delete_topics(&asked);
        decision.records.extend(with.controller.keep_deleted(&decision.records, with.wall_ms));
        decision.response.throttle_time_ms = mutations.throttle_time_ms();
        let error = ErrorCode::ThrottlingQuotaExceeded;
        let refused = DeleteTopicsRequest {
            topic_names: by_name.into_iter().map(|(name, _)| name).collect(),
            topics: by_id.into_iter().map(|(topic, _)| topic).collect(),
            ..DeleteTopicsRequest::default()
        };
        decision.response.responses.extend(refused.refused(error, error.message()).responses);
        decision
    }

    fn refused(&self, error: ErrorCode, message: &str) -> DeleteTopicsResponse {
        let by_name = self.topic_names.iter().map(|name| (Some(name.clone()), Default::default()));
        let by_id = self.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
        let deleted = self.kalda_deleted.iter().map(|step| (None, step.topic_id));
        let responses =
            by_name.chain(by_id).chain(deleted).map(|(name, topic_id)| DeletableTopicResult {
                name,
                topic_id,
                error_code: error.code(),
                error_message: Some(message.to_owned()),
            });
        let responses = responses.collect();
        DeleteTopicsResponse { responses, ..DeleteTopicsResponse::default() }
    }

    fn error_of(response: &DeleteTopicsResponse) -> i16 {
        response.responses.first().map_or(0, |topic| topic.error_code)
    }
}

impl Controlled for DeleteTopicsRequest {
    async fn settle(
        &self,
        mut response: DeleteTopicsResponse,
        before: &Image,
        _broker: &Broker,
    ) -> DeleteTopicsResponse {
        let unknown = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];
        for result in &mut response.responses {
            let by_name = result.name.as_deref().and_then(|name| before.topics.by_name(name));
            let deleted = by_name.or(before.topics.by_id(result.topic_id));
            if let Some(topic) = deleted
                && unknown.iter().any(|error| error.code() == result.error_code)
            {
                // The topic is deleted as requested, even if by another request.
                *result = DeletableTopicResult {
                    name: Some(topic.name.to_string()),
                    topic_id: topic.id,
                    ..DeletableTopicResult::default()
                };
            }
        }
        response
    }
}

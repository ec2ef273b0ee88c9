//! CreatePartitions (key 37, v0–3): adds partitions to a topic. The controller decides it.

use kalda_controller::Decision;
use kalda_metadata::Image;
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopicResult,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::requests::authorization::take_refused;
use crate::requests::broker::Broker;
use crate::requests::controlled::Controlled;

/// From this version on, clients know THROTTLING_QUOTA_EXCEEDED (KIP-599).
const STRICT_QUOTA: i16 = 3;

impl ControllerRequest for CreatePartitionsRequest {
    fn decide(&self, with: &mut Deciding<'_>, version: i16) -> Decision<CreatePartitionsResponse> {
        if let Some(step) = self.kalda_shrinks.first() {
            return with.controller.shrink(step, with.wall_ms);
        }
        let mut asked = self.clone();
        let mut mutations = with.mutations(version, STRICT_QUOTA);
        let refused = take_refused(&mut asked.topics, |topic| {
            let known = with.controller.image.topics.by_name(&topic.name);
            let known = known.map_or(usize::MAX, |topic| topic.partitions.len());
            let wanted = usize::try_from(topic.count).unwrap_or(0);
            mutations.admit(if self.validate_only { 0 } else { wanted.saturating_sub(known) })
        });
        let mut decision = with.controller.create_partitions(&asked);
        let assigned = self.topics.iter().filter(|it| it.assignments.is_some());
        let assigned = assigned.map(|it| it.name.as_str()).collect_tree();
        with.controller.hold_assigned(&assigned, &mut decision.records, with.wall_ms);
        decision.response.throttle_time_ms = mutations.throttle_time_ms();
        let refused = refused.into_iter();
        let refused = refused.map(|(topic, error)| refusal(&topic.name, error, error.message()));
        decision.response.results.extend(refused);
        decision
    }

    fn refused(&self, error: ErrorCode, message: &str) -> CreatePartitionsResponse {
        let shrunk = self.kalda_shrinks.iter().map(|step| &step.name);
        let names = self.topics.iter().map(|topic| &topic.name).chain(shrunk);
        let results = names.map(|name| refusal(name, error, message)).collect();
        CreatePartitionsResponse { results, ..CreatePartitionsResponse::default() }
    }

    fn error_of(response: &CreatePartitionsResponse) -> i16 {
        response.results.first().map_or(0, |topic| topic.error_code)
    }
}

impl Controlled for CreatePartitionsRequest {
    async fn settle(
        &self,
        mut response: CreatePartitionsResponse,
        before: &Image,
        broker: &Broker,
    ) -> CreatePartitionsResponse {
        let count = |image: &Image, name: &str| {
            image.topics.by_name(name).map(|topic| topic.partitions.len())
        };
        for result in &mut response.results {
            let requested = self.topics.iter().find(|topic| topic.name == result.name);
            let wanted = requested.and_then(|topic| usize::try_from(topic.count).ok());
            let Some(wanted) = wanted.filter(|_| !self.validate_only) else { continue };
            let had_fewer = count(before, &result.name).is_some_and(|had| had < wanted);
            if result.error_code != ErrorCode::InvalidPartitions.code() || !had_fewer {
                continue;
            }
            let has_them = |image: &Image| count(image, &result.name) == Some(wanted);
            broker.node.until_seen(has_them).await;
            if has_them(&broker.node.image()) {
                result.error_code = ErrorCode::None.code();
                result.error_message = None;
            }
        }
        response
    }
}

fn refusal(topic: &str, error: ErrorCode, message: &str) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult {
        name: topic.to_owned(),
        error_code: error.code(),
        error_message: Some(message.to_owned()),
    }
}

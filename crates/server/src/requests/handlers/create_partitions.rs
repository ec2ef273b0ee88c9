//! CreatePartitions (key 37, v0–3): adds partitions to a topic. The controller decides it.

use std::sync::Arc;

use kalda_controller::Decision;
use kalda_extensions::state::queue::ORDER_BY_KEY;
use kalda_metadata::{ConfigResource, Image, ResourceType, TopicImage};
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopicResult,
};

use super::share_group_offsets::has_finished;
use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::cluster::security::ListenerKind;
use crate::requests::authorization::take_refused;
use crate::requests::broker::Broker;
use crate::requests::controlled::{Controlled, OwnPart};
use crate::requests::dispatch::RequestContext;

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
    /// The next job of a key would go to another partition, and overtake those that wait. Only brokers know of jobs.
    async fn take_own_part(&mut self, cx: &RequestContext) -> OwnPart<CreatePartitionsResponse> {
        let (image, mut results) = (cx.broker.node.image(), Vec::new());
        for asked in self.topics.iter().filter(|_| cx.place == ListenerKind::Clients) {
            let grows = |topic: &&Arc<TopicImage>| {
                usize::try_from(asked.count).is_ok_and(|count| count > topic.partitions.len())
            };
            let Some(topic) = image.topics.by_name(&asked.name).filter(grows) else { continue };
            for queue in image.queues_of(topic).filter(|queue| is_ordered(&image, queue)) {
                if !has_finished(&cx.broker, queue, topic).await {
                    let text = format!(
                        "The queue {queue} orders its jobs by key, and has unfinished ones. With more partitions, later jobs would overtake them. Stop the producers until `kalda queue describe` shows none."
                    );
                    results.push(refusal(&asked.name, ErrorCode::PolicyViolation, &text));
                    break;
                }
            }
        }
        self.topics.retain(|topic| results.iter().all(|refused| refused.name != topic.name));
        match (results.is_empty(), CreatePartitionsResponse { results, ..Default::default() }) {
            (true, _) => OwnPart::None,
            (false, own) if self.topics.is_empty() => OwnPart::All(own),
            (false, own) => OwnPart::Some(own),
        }
    }

    fn add_own_part(response: &mut CreatePartitionsResponse, own: CreatePartitionsResponse) {
        response.results.extend(own.results);
    }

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

fn is_ordered(image: &Image, queue: &str) -> bool {
    let group = ConfigResource { kind: ResourceType::Group, name: queue.into() };
    image
        .configs
        .value(&group, ORDER_BY_KEY)
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

fn refusal(topic: &str, error: ErrorCode, message: &str) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult {
        name: topic.to_owned(),
        error_code: error.code(),
        error_message: Some(message.to_owned()),
    }
}

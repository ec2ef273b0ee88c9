//! StreamsGroupHeartbeat (key 88, v0–1, KIP-1071): a member of a streams group joins, renews its session,
//! gets its tasks and leaves.
//!
//! This broker creates the internal topics that the application needs, with the rights of the member.
//! The heartbeat waits for them, so that the member gets its tasks at once.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_coordinator::streams::{MISSING_INTERNAL, StreamsHeartbeat};
use kalda_metadata::Image;
use kalda_model::{CollectTree as _, validate_topic_name};
use kalda_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use kalda_protocol::messages::streams_group_heartbeat::{
    Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Topology,
};
use kalda_protocol::{ApiKey, ErrorCode};

use super::group_caller::caller;
use crate::config::settings::InternalTopic;
use crate::coordinators::groups::serves_streams_groups;
use crate::requests::dispatch::{self, Handle, RequestContext};

/// How long a heartbeat waits for the internal topics.
const CREATED_WAIT: Duration = Duration::from_secs(5);

impl Handle for StreamsGroupHeartbeatRequest {
    async fn handle(self, cx: &RequestContext) -> StreamsGroupHeartbeatResponse {
        if !serves_streams_groups(&cx.broker.coordinators.node) {
            return refuse(ErrorCode::UnsupportedVersion, None);
        }
        if let Some(text) = self.topology.as_ref().and_then(wrong_topics) {
            return refuse(ErrorCode::StreamsInvalidTopology, Some(text));
        }
        let served = serve(self, cx).await;
        served.unwrap_or_else(|error| refuse(error, None))
    }
}

fn refuse(error: ErrorCode, text: Option<String>) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: text,
        status: Some(Vec::new()),
        ..StreamsGroupHeartbeatResponse::default()
    }
}

/// The names of all topics in a topology.
pub(crate) fn topics(topology: &Topology) -> BTreeSet<&String> {
    let subtopologies = topology.subtopologies.iter();
    let names = subtopologies.flat_map(|subtopology| {
        let internal = subtopology.repartition_source_topics.iter();
        let internal = internal.chain(&subtopology.state_changelog_topics).map(|topic| &topic.name);
        internal.chain(&subtopology.source_topics).chain(&subtopology.repartition_sink_topics)
    });
    names.collect_tree()
}

fn wrong_topics(topology: &Topology) -> Option<String> {
    let names = topics(topology);
    let all = |is_wrong: fn(&str) -> bool| {
        let wrong = names.iter().map(|name| name.as_str()).filter(|name| is_wrong(name));
        wrong.collect::<Vec<_>>().join(",")
    };
    let internal = all(|name| InternalTopic::named(name).is_some());
    let invalid = all(|name| validate_topic_name(name).is_err());
    if !internal.is_empty() {
        let text = "in a Kafka Streams topology is prohibited.";
        return Some(format!("Use of Kafka internal topics {internal} {text}"));
    }
    (!invalid.is_empty()).then(|| format!("Topic names {invalid} are not valid topic names."))
}

async fn serve(
    mut request: StreamsGroupHeartbeatRequest,
    cx: &RequestContext,
) -> Result<StreamsGroupHeartbeatResponse, ErrorCode> {
    let groups = &cx.broker.coordinators.groups;
    let group = request.group_id.clone();
    let asked = groups.ask(&cx.broker.coordinators, &group, &caller(cx), request.clone()).await?;
    let StreamsHeartbeat { response: first, to_create } = asked;
    if to_create.is_empty() {
        return Ok(first);
    }
    if let Err(text) = create(to_create, cx).await {
        return Ok(with_problem(first, &text));
    }
    // The same member again, now with its epoch and without what it has already sent.
    request = StreamsGroupHeartbeatRequest {
        group_id: request.group_id,
        member_id: request.member_id,
        member_epoch: first.member_epoch,
        endpoint_information_epoch: first.endpoint_information_epoch,
        ..StreamsGroupHeartbeatRequest::default()
    };
    let second = groups.ask(&cx.broker.coordinators, &group, &caller(cx), request).await?.response;
    if second.error_code != ErrorCode::None.code() {
        return Ok(second);
    }
    // The second response has only what has changed since the first.
    Ok(StreamsGroupHeartbeatResponse {
        active_tasks: second.active_tasks.or(first.active_tasks),
        standby_tasks: second.standby_tasks.or(first.standby_tasks),
        warmup_tasks: second.warmup_tasks.or(first.warmup_tasks),
        partitions_by_user_endpoint: second
            .partitions_by_user_endpoint
            .or(first.partitions_by_user_endpoint),
        ..second
    })
}

/// Creates topics as if the client had requested it. Returns why some are still missing.
async fn create(topics: Vec<CreatableTopic>, cx: &RequestContext) -> Result<(), String> {
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let timeout_ms = i32::try_from(CREATED_WAIT.as_millis()).unwrap_or(i32::MAX);
    let request = CreateTopicsRequest { topics, timeout_ms, ..CreateTopicsRequest::default() };
    let api = ApiKey::CreateTopics;
    let cx = RequestContext { api, version: api.versions().1, ..cx.clone() };
    let created = tokio::time::timeout(CREATED_WAIT, dispatch::handle(request, &cx)).await;
    let response = created.map_err(|_| "the controller does not respond".to_owned())?;
    let refusal = ErrorCode::TopicAuthorizationFailed.code();
    let created = [ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()];
    let missing = response.topics.iter().filter(|topic| !created.contains(&topic.error_code));
    let (unauthorized, failed): (Vec<_>, Vec<_>) =
        missing.partition(|topic| topic.error_code == refusal);
    if !unauthorized.is_empty() {
        let names: Vec<&str> = unauthorized.iter().map(|topic| topic.name.as_str()).collect();
        return Err(format!("Unauthorized to CREATE on topics {}.", names.join(", ")));
    }
    if let Some(topic) = failed.first() {
        let reason = topic.error_message.as_deref().unwrap_or_default();
        return Err(format!("Creation of {} failed: {reason}", topic.name));
    }
    let exist = |image: &Image| names.iter().all(|name| image.topics.by_name(name).is_some());
    cx.broker.node.until_seen(exist).await;
    Ok(())
}

/// Adds the reason to the status for missing internal topics.
fn with_problem(
    mut response: StreamsGroupHeartbeatResponse,
    text: &str,
) -> StreamsGroupHeartbeatResponse {
    let statuses = response.status.get_or_insert_default();
    match statuses.iter_mut().find(|status| status.status_code == MISSING_INTERNAL) {
        Some(missing) => missing.status_detail = format!("{}; {text}", missing.status_detail),
        None => {
            let status_detail = text.to_owned();
            statuses.push(Status { status_code: MISSING_INTERNAL, status_detail });
        }
    }
    response
}

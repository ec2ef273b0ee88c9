//! ShareGroupHeartbeat (key 76, v1, KIP-932): a member of a share group joins, renews its session and
//! leaves.
//!
//! Partitions are assigned once the share coordinator has a state for them. The first heartbeat that
//! needs a state creates it and waits, so that the member gets its partitions at once.

use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::share::{
    InitializeShareState, ShareHeartbeat, ShareKeyOf, ShareStateInitialized,
};
use kalda_model::TopicId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

use super::group_caller::caller;
use crate::coordinators::shares::{persister, serves_share_groups};
use crate::node::in_order::in_order;
use crate::requests::dispatch::{Handle, RequestContext};

/// How long a heartbeat waits for states that are created for another member.
const INITIALIZED_WAIT: Duration = Duration::from_secs(1);

impl Handle for ShareGroupHeartbeatRequest {
    async fn handle(self, cx: &RequestContext) -> ShareGroupHeartbeatResponse {
        let refuse = |error: ErrorCode| ShareGroupHeartbeatResponse {
            error_code: error.code(),
            error_message: None,
            ..ShareGroupHeartbeatResponse::default()
        };
        if !serves_share_groups(&cx.broker.coordinators.node) {
            return refuse(ErrorCode::UnsupportedVersion);
        }
        serve(self, cx).await.unwrap_or_else(refuse)
    }
}

async fn serve(
    mut request: ShareGroupHeartbeatRequest,
    cx: &RequestContext,
) -> Result<ShareGroupHeartbeatResponse, ErrorCode> {
    let groups = &cx.broker.coordinators.groups;
    let group = request.group_id.clone();
    let mut attempts_left = 3;
    let mut assignment = None;
    loop {
        let initialized = cx.broker.coordinators.share_groups.initialized.notified();
        tokio::pin!(initialized);
        // Registered before the request, so that no notification is missed.
        initialized.as_mut().enable();
        let mut asked =
            groups.ask(&cx.broker.coordinators, &group, &caller(cx), request.clone()).await?;
        // The member has not seen the previous response.
        asked.response.assignment = asked.response.assignment.or(assignment);
        let is_waiting = asked.is_initializing || !asked.to_initialize.is_empty();
        attempts_left -= 1;
        if !is_waiting || attempts_left == 0 {
            return Ok(asked.response);
        }
        if asked.is_initializing {
            // If it takes longer, the member gets its partitions with a later heartbeat.
            let _later = tokio::time::timeout(INITIALIZED_WAIT, initialized).await;
        } else {
            let partitions = initialize(cx, &group, &asked).await;
            let done = ShareStateInitialized { group: group.clone(), partitions };
            groups.ask(&cx.broker.coordinators, &group, &caller(cx), done).await??;
            cx.broker.coordinators.share_groups.initialized.notify_waiters();
        }
        // The same member again, now with its epoch.
        assignment = asked.response.assignment;
        request.member_epoch = asked.response.member_epoch;
        request.rack_id = None;
        request.subscribed_topic_names = None;
    }
}

/// Creates the missing states. Returns the partitions that have one now.
async fn initialize(
    cx: &RequestContext,
    group: &str,
    heartbeat: &ShareHeartbeat,
) -> Vec<(TopicId, i32)> {
    let state_epoch = heartbeat.state_epoch;
    let requests = heartbeat.to_initialize.iter().map(|(topic_id, partition, start)| {
        let key =
            ShareKeyOf { group: group.to_owned(), topic_id: *topic_id, partition: *partition };
        InitializeShareState { key, state_epoch, start: *start, progress: None }
    });
    let done = in_order(requests, |request| {
        let broker = Arc::clone(&cx.broker);
        async move {
            let partition = (request.key.topic_id, request.key.partition);
            let created = persister::ask(&broker.coordinators, request).await;
            created.inspect_err(|error| {
                tracing::warn!(%error, "the state of a share partition cannot be created. The next heartbeat tries again");
            }).ok().map(|()| partition)
        }
    });
    done.await.into_iter().flatten().collect()
}

//! ListGroups (key 16, v0–5): the groups that this broker coordinates. v4 adds a filter by state
//! (KIP-518), v5 by type (KIP-848).
//!
//! A broker that has no memory to list all groups returns a part, with POLICY_VIOLATION.

use kalda_coordinator::ListGroups;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};

use super::group_caller::caller;
use crate::requests::dispatch::{Handle, RequestContext};

/// The list of a smaller state does not wait for memory.
const SMALL_BYTES: usize = 1 << 20;

impl Handle for ListGroupsRequest {
    async fn handle(self, cx: &RequestContext) -> ListGroupsResponse {
        let all = &cx.broker.coordinators;
        let budget = &cx.broker.clients.memory.responses;
        let group = self.kalda_group.clone();
        let request =
            ListGroups { request: self, bytes_max: budget.limit() / all.groups.all().len().max(1) };
        let mut _room = None;
        let results = if group.is_empty() {
            _room = room_for_list(cx, all.groups.size_bytes()).await;
            all.groups.ask_all(all, &caller(cx), &request).await
        } else if all.groups.leader_of(all, &group) == Ok(all.node.id) {
            let listed = all.groups.ask(all, &group, &caller(cx), request).await;
            // Only the leader lists the group, so the client must ask again.
            let is_unserved = matches!(listed, Err(ErrorCode::NotCoordinator));
            vec![if is_unserved { Err(ErrorCode::CoordinatorLoadInProgress) } else { listed }]
        } else {
            Vec::new()
        };
        let count = results.iter().flatten().flatten().map(|listed| listed.groups.len()).sum();
        let mut groups = Vec::with_capacity(count);
        let mut error = None;
        let mut is_complete = true;
        for result in results {
            match result.flatten() {
                Ok(listed) => {
                    groups.extend(listed.groups);
                    is_complete &= listed.is_complete;
                }
                // Another broker coordinates these groups now, and the client requests them there
                // too.
                Err(ErrorCode::NotCoordinator) => {}
                Err(ErrorCode::PolicyViolation) => is_complete = false,
                Err(failed) => error = Some(failed),
            }
        }
        // Coordinators of a broker that is short of memory are loaded again and again, so a retry would not help.
        let error =
            if is_complete { error.unwrap_or(ErrorCode::None) } else { ErrorCode::PolicyViolation };
        ListGroupsResponse { error_code: error.code(), groups, ..ListGroupsResponse::default() }
    }
}

/// Waits for memory. A list takes at most as much as the state that it lists.
pub(super) async fn room_for_list(
    cx: &RequestContext,
    state_bytes: usize,
) -> Option<kalda_net::memory::Grant> {
    if state_bytes < SMALL_BYTES {
        return None;
    }
    let budget = &cx.broker.clients.memory.responses;
    Some(budget.take(state_bytes.min(budget.limit() / 2)).await)
}

//! DeleteGroups (key 42, v0–3, KIP-229): deletes groups without members, and their offsets.

use kalda_coordinator::DeleteGroup;
use kalda_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

use super::group_caller::caller;
use super::share_group_offsets;
use crate::requests::changes::offsets;
use crate::requests::dispatch::{Handle, RequestContext};

/// So many groups of one request get an entry of their own in the history of changes.
const ENTRIES_MAX: usize = 5;

impl Handle for DeleteGroupsRequest {
    async fn handle(self, cx: &RequestContext) -> DeleteGroupsResponse {
        let mut results = Vec::with_capacity(self.groups_names.len());
        let mut deleted = Vec::new();
        for id in self.groups_names {
            let (request, old) = (DeleteGroup(id.clone()), offsets::committed(cx, &id).await);
            let asked = match share_group_offsets::delete_all(cx, &id).await {
                Ok(()) => {
                    let groups = &cx.broker.coordinators.groups;
                    groups.ask(&cx.broker.coordinators, &id, &caller(cx), request).await
                }
                Err(error) => Err(error),
            };
            deleted.extend(
                asked
                    .as_ref()
                    .is_ok_and(|result| result.error_code == 0)
                    .then(|| (id.clone(), old)),
            );
            results.push(asked.unwrap_or_else(|error| DeletableGroupResult {
                group_id: id,
                error_code: error.code(),
                error_message: None,
            }));
        }
        // Each entry is a request to the controller.
        let rest =
            Vec::from_iter(deleted.drain(deleted.len().min(ENTRIES_MAX)..).map(|(id, _)| id));
        for (id, old) in deleted {
            offsets::note_deleted_group(cx, &id, old.unwrap_or_default()).await;
        }
        if !rest.is_empty() {
            offsets::note_text(cx, &format!("deleted the groups {}", rest.join(", "))).await;
        }
        DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() }
    }
}

//! DeleteGroups (key 42, v0–3, KIP-229): deletes groups without members, and their offsets.

use kalda_coordinator::DeleteGroup;
use kalda_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

use super::group_caller::caller;
use super::share_group_offsets;
use crate::node::in_order::in_order;
use crate::requests::changes::offsets;
use crate::requests::dispatch::{Handle, RequestContext};

/// So many groups of one request get an entry of their own in the history of changes.
const ENTRIES_MAX: usize = 5;

impl Handle for DeleteGroupsRequest {
    async fn handle(self, cx: &RequestContext) -> DeleteGroupsResponse {
        let mut results = Vec::with_capacity(self.groups_names.len());
        let mut ids = self.groups_names.into_iter();
        let mut entries = 0;
        while entries < ENTRIES_MAX
            && let Some(id) = ids.next()
        {
            let old = offsets::committed(cx, &id).await;
            let result = delete(cx, id).await;
            if result.error_code == 0 {
                offsets::note_deleted_group(cx, &result.group_id, old.unwrap_or_default()).await;
                entries += 1;
            }
            results.push(result);
        }
        // The others share their syncs and one entry, which is a request to the controller.
        let rest = in_order(ids, |id| {
            let cx = cx.clone();
            async move { delete(&cx, id).await }
        });
        let rest = rest.await;
        let deleted = rest.iter().filter(|result| result.error_code == 0);
        let deleted = Vec::from_iter(deleted.map(|result| &*result.group_id));
        if !deleted.is_empty() {
            offsets::note_text(cx, &format!("deleted the groups {}", deleted.join(", "))).await;
        }
        results.extend(rest);
        DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() }
    }
}

async fn delete(cx: &RequestContext, id: String) -> DeletableGroupResult {
    let all = &cx.broker.coordinators;
    let asked = match share_group_offsets::delete_all(cx, &id).await {
        Ok(()) => all.groups.ask(all, &id, &caller(cx), DeleteGroup(id.clone())).await,
        Err(error) => Err(error),
    };
    asked.unwrap_or_else(|error| DeletableGroupResult {
        group_id: id,
        error_code: error.code(),
        error_message: None,
    })
}

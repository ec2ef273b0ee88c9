//! DeleteGroups (key 42, v0–3, KIP-229): deletes groups without members, and their offsets.

use kalda_coordinator::DeleteGroup;
use kalda_protocol::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

use super::group_caller::caller;
use super::share_group_offsets;
use crate::requests::changes::offsets;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for DeleteGroupsRequest {
    async fn handle(self, cx: &RequestContext) -> DeleteGroupsResponse {
        let mut results = Vec::with_capacity(self.groups_names.len());
        for id in self.groups_names {
            let request = DeleteGroup(id.clone());
            let asked = match share_group_offsets::delete_all(cx, &id).await {
                Ok(()) => {
                    let groups = &cx.broker.coordinators.groups;
                    groups.ask(&cx.broker.coordinators, &id, &caller(cx), request).await
                }
                Err(error) => Err(error),
            };
            results.push(asked.unwrap_or_else(|error| DeletableGroupResult {
                group_id: id,
                error_code: error.code(),
                error_message: None,
            }));
        }
        let deleted = results.iter().filter(|result| result.error_code == 0);
        let deleted = Vec::from_iter(deleted.map(|result| result.group_id.as_str()));
        if !deleted.is_empty() {
            let noun = if deleted.len() == 1 { "group" } else { "groups" };
            offsets::note_text(cx, &format!("deleted the {noun} {}", deleted.join(", "))).await;
        }
        DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() }
    }
}

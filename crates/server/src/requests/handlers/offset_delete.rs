//! OffsetDelete (key 47, v0, KIP-496): deletes committed offsets of topics that the group no longer
//! subscribes to.

use kalda_model::CollectTree as _;
use kalda_protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::group_caller::caller;
use crate::requests::changes::offsets;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for OffsetDeleteRequest {
    async fn handle(self, cx: &RequestContext) -> OffsetDeleteResponse {
        let group = self.group_id.clone();
        let old = offsets::committed(cx, &group).await;
        let asked = cx
            .broker
            .coordinators
            .groups
            .ask(&cx.broker.coordinators, &group, &caller(cx), self)
            .await;
        let deleted = asked.iter().flat_map(|response| &response.topics).flat_map(|topic| {
            let done = topic.partitions.iter().filter(|partition| partition.error_code == 0);
            done.map(|partition| (topic.name.clone(), partition.partition_index))
        });
        offsets::note_deleted_offsets(cx, &group, old, deleted.collect_tree()).await;
        asked.unwrap_or_else(|error| OffsetDeleteResponse {
            error_code: error.code(),
            ..OffsetDeleteResponse::default()
        })
    }
}

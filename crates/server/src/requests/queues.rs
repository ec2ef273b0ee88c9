//! The calls for the failed records of a share group.

use kalda_coordinator::share::ShareKeyOf;
use kalda_extensions::calls::queue::{Query, Reply, Step};
use kalda_protocol::ErrorCode;
use kalda_security::Operation;

use super::dispatch::RequestContext;
use crate::coordinators::shares::stores_marks;

/// A change needs the rights of AlterShareGroupOffsets.
pub(super) async fn serve(cx: &RequestContext, query: Query) -> Result<String, ErrorCode> {
    let Query { group, topic, partition, step } = query;
    let operation = if step == Step::List { Operation::Describe } else { Operation::Read };
    cx.access().group(operation, &group)?;
    cx.access().topic(operation, &topic)?;
    let (coordinators, image) = (&cx.broker.coordinators, cx.broker.node.image());
    // Another broker may be the share coordinator, and would store no mark.
    if !stores_marks(&image) {
        return Ok(String::new());
    }
    let served = async {
        let topic_id = image.topics.by_name(&topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
        let key = ShareKeyOf { group, topic_id, partition };
        coordinators
            .share_groups
            .partitions
            .open(coordinators, &key)
            .await?
            .serve_failed(coordinators, &step)
            .await
    };
    let reply: Reply = served.await.map_err(ErrorCode::code);
    Ok(serde_json::json!(reply).to_string())
}

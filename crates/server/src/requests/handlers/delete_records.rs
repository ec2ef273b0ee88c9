//! DeleteRecords (key 21, v0–2, KIP-107): moves the log start offset forward on the leader and on
//! all replicas that are alive or can be elected.

use std::sync::Arc;
use std::time::Duration;

use kalda_metadata::shrink;
use kalda_model::{LeaderEpoch, Offset};
use kalda_partitions::hosted::{HostedPartition, ProduceWaits, Registered};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteRecordsTopicResult,
};

use crate::config::settings::InternalTopic;
use crate::coordinators::shares::holds;
use crate::replicas::tier::tiered_topics;
use crate::requests::changes;
use crate::requests::dispatch::{Handle, RequestContext};

/// Means the high watermark (`DeleteRecordsRequest.HIGH_WATERMARK`).
const HIGH_WATERMARK: i64 = -1;

impl Handle for DeleteRecordsRequest {
    async fn handle(self, cx: &RequestContext) -> DeleteRecordsResponse {
        let mut deleted = Vec::new();
        let image = cx.broker.node.image();
        for topic in &self.topics {
            // The copy of a shrink would bring the records back.
            let known = image.topics.by_name(&topic.name);
            let is_copied = known.is_some_and(|it| shrink::is_copied(&image, it));
            deleted.extend(topic.partitions.iter().map(|it| match is_copied {
                true => Err(ErrorCode::PolicyViolation),
                false => delete(cx, &topic.name, it.partition_index, it.offset),
            }));
        }
        for Deleted { hosted, .. } in deleted.iter().flatten() {
            if let Some(topic) = image.topics.by_id(hosted.topic_id) {
                holds::on_removed(&cx.broker.coordinators, &image, topic, hosted.index).await;
            }
        }
        // The new start offsets must be durable before the response.
        let unwritten = cx.broker.replicas.housekeeper.write_log_starts(&cx.broker.node).await;
        for outcome in &mut deleted {
            if let Ok(Err(error)) = outcome.as_ref().map(|it| unwritten.check(&it.hosted)) {
                *outcome = Err(error);
            }
        }
        await_replicas(cx, &mut deleted, self.timeout_ms).await;
        let mut outcomes = deleted.into_iter();
        let mut result = |requested: &DeleteRecordsPartition| {
            let outcome = outcomes.next().expect("each partition has an outcome");
            let (error, low_watermark) = match outcome.and_then(|deleted| deleted.low_watermark(cx))
            {
                Ok(low_watermark) => (ErrorCode::None, low_watermark.0),
                Err(error) => (error, -1),
            };
            DeleteRecordsPartitionResult {
                partition_index: requested.partition_index,
                low_watermark,
                error_code: error.code(),
            }
        };
        let topics = self.topics.iter().map(|topic| DeleteRecordsTopicResult {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(&mut result).collect(),
        });
        let topics: Vec<_> = topics.collect();
        changes::note_trims(&cx.broker, &cx.caller, &topics).await;
        DeleteRecordsResponse { topics, ..DeleteRecordsResponse::default() }
    }
}

/// A partition with a new log start offset.
struct Deleted {
    hosted: Arc<HostedPartition>,
    start: Offset,
}

impl Deleted {
    fn low_watermark(&self, cx: &RequestContext) -> Result<Offset, ErrorCode> {
        self.hosted.low_watermark(&Registered(&cx.broker.node.image()))
    }
}

/// Waits until the other replicas have the same log start offset, or until the timeout.
async fn await_replicas(
    cx: &RequestContext,
    deleted: &mut [Result<Deleted, ErrorCode>],
    timeout_ms: i32,
) {
    let image = cx.broker.node.image();
    let waits = ProduceWaits::default();
    for (slot, outcome) in deleted.iter_mut().enumerate() {
        if let Ok(Deleted { hosted, start }) = outcome
            && let Err(error) = hosted.await_log_start(*start, &Registered(&image), &waits, slot)
        {
            *outcome = Err(error);
        }
    }
    let Some(pending) = waits.into_pending() else { return };
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    if tokio::time::timeout(timeout, pending.done()).await.is_err() {
        pending.give_up();
        let image = cx.broker.node.image();
        for outcome in deleted.iter_mut() {
            let is_late = outcome.as_ref().is_ok_and(|Deleted { hosted, start }| {
                !hosted.low_watermark(&Registered(&image)).is_ok_and(|low| low >= *start)
            });
            if is_late {
                *outcome = Err(ErrorCode::RequestTimedOut);
            }
        }
    }
    for (slot, error) in pending.failures() {
        deleted[slot] = Err(error);
    }
}

fn delete(cx: &RequestContext, topic: &str, index: i32, offset: i64) -> Result<Deleted, ErrorCode> {
    let image = cx.broker.node.image();
    let topic = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if InternalTopic::named(&topic.name).is_some() {
        return Err(ErrorCode::InvalidTopicException);
    }
    // Without these records, no broker finds the tiered segments.
    let is_needed =
        *topic.name == *kalda_tier::METADATA_TOPIC && tiered_topics(&image).next().is_some();
    if topic.view.is_some() || is_needed || image.is_protected(&topic.name) {
        return Err(ErrorCode::PolicyViolation);
    }
    let hosted = cx.broker.replicas.partitions.find(topic.id, index);
    let hosted = hosted.ok_or_else(|| cx.broker.node.why_not_hosted(topic, index))?;
    let now_ms = cx.broker.node.clock.wall_ms();
    let start = hosted.try_leader_log(LeaderEpoch::UNKNOWN, |log, state| {
        if !log.config().cleanup_policy.delete {
            return Ok(Err(ErrorCode::PolicyViolation));
        }
        let offset = match offset {
            HIGH_WATERMARK => state.high_watermark(),
            offset => Offset(offset),
        };
        if offset.0 < 0 || offset > state.high_watermark() {
            return Ok(Err(ErrorCode::OffsetOutOfRange));
        }
        log.delete_records_before(offset, now_ms).map(Ok)
    })??;
    hosted.directory().note_removal();
    Ok(Deleted { hosted, start })
}

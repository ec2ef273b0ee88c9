//! Requests of other brokers to the share coordinators of this one (KIP-932):
//! InitializeShareGroupState (key 83), ReadShareGroupState (84), WriteShareGroupState (85),
//! DeleteShareGroupState (86) and ReadShareGroupStateSummary (87). Version 1 of 85 and 87 adds the
//! number of finished records (KIP-1226).

use std::rc::Rc;
use std::sync::Arc;

use kalda_coordinator::share::{
    DeleteShareState, InitializeShareState, ReadShareState, ReadShareSummary, ShareKeyOf,
    StateBatch, StoredShareState, WriteShareState, encode_marks,
};
use kalda_extensions::state::queue::{Marks, Outcomes, Progress};
use kalda_model::TopicId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};

use super::group_caller::caller;
use crate::coordinators::shares::persister::{StateRequest, from_wire, wire};
use crate::node::in_order::in_order;
use crate::requests::dispatch::{Handle, RequestContext};

type Outcome<T> = Result<T, ErrorCode>;

/// Sends the request for each partition to its coordinator, side by side. `read` returns the index of a partition and
/// its request.
async fn each<P, R: StateRequest + 'static>(
    cx: &RequestContext,
    group: &str,
    topics: impl Iterator<Item = (TopicId, Vec<P>)>,
    read: impl Fn(&dyn Fn(i32) -> ShareKeyOf, P) -> (i32, Outcome<R>),
) -> Vec<(TopicId, Vec<(i32, Outcome<R::Value>)>)> {
    let (mut indexes, mut requests) = (Vec::new(), Vec::new());
    for (topic_id, partitions) in topics {
        let key = |partition| ShareKeyOf { group: group.to_owned(), topic_id, partition };
        let (of_topic, more): (Vec<_>, Vec<_>) =
            partitions.into_iter().map(|it| read(&key, it)).unzip();
        indexes.push((topic_id, of_topic));
        requests.extend(more);
    }
    let caller = Rc::new(caller(cx));
    let results = in_order(requests, |request| {
        let (coordinators, caller) = (Arc::clone(&cx.broker.coordinators), Rc::clone(&caller));
        async move {
            let request = request?;
            if request.key().partition < 0 || request.key().group.is_empty() {
                return Err(ErrorCode::InvalidRequest);
            }
            let key = request.key().text();
            coordinators.shares.ask(&coordinators, &key, &caller, request).await.flatten()
        }
    });
    let mut results = results.await.into_iter();
    let with_results = |(topic_id, of_topic): (_, Vec<_>)| {
        (topic_id, of_topic.into_iter().zip(&mut results).collect())
    };
    indexes.into_iter().map(with_results).collect()
}

/// The error fields of a result.
fn errors<T>(result: &Outcome<T>) -> (i16, Option<String>) {
    match result {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(error) => (error.code(), Some(error.message().to_owned())),
    }
}

impl Handle for initialize::InitializeShareGroupStateRequest {
    const MAY_OVERLAP: bool = true;

    async fn handle(self, cx: &RequestContext) -> initialize::InitializeShareGroupStateResponse {
        let topics = self.topics.into_iter().map(|topic| (topic.topic_id, topic.partitions));
        let read = |key: &dyn Fn(i32) -> ShareKeyOf, asked: initialize::PartitionData| {
            let (key, start) = (key(asked.partition), from_wire(asked.start_offset));
            let (state_epoch, progress) =
                (asked.state_epoch, Progress::decode(&asked.kalda_progress));
            (asked.partition, Ok(InitializeShareState { key, state_epoch, start, progress }))
        };
        let result = |(partition, result)| {
            let (error_code, error_message) = errors(&result);
            initialize::PartitionResult { partition, error_code, error_message }
        };
        let topic = |(topic_id, partitions): (_, Vec<_>)| {
            let partitions = partitions.into_iter().map(result).collect();
            initialize::InitializeStateResult { topic_id, partitions }
        };
        let results = each(cx, &self.group_id, topics, read).await.into_iter().map(topic).collect();
        initialize::InitializeShareGroupStateResponse { results }
    }
}

impl Handle for read::ReadShareGroupStateRequest {
    const MAY_OVERLAP: bool = true;

    async fn handle(self, cx: &RequestContext) -> read::ReadShareGroupStateResponse {
        let topics = self.topics.into_iter().map(|topic| (topic.topic_id, topic.partitions));
        let read = |key: &dyn Fn(i32) -> ShareKeyOf, asked: read::PartitionData| {
            let (key, leader_epoch) = (key(asked.partition), asked.leader_epoch);
            (asked.partition, Ok(ReadShareState { key, leader_epoch }))
        };
        let result = |(partition, result)| {
            let (error_code, error_message) = errors(&result);
            let state: StoredShareState = result.unwrap_or_default();
            let (state_batches, kalda_batches) = state.deliveries.batches_of_message();
            read::PartitionResult {
                partition,
                error_code,
                error_message,
                state_epoch: state.state_epoch,
                start_offset: wire(state.deliveries.start),
                state_batches,
                kalda_batches,
                kalda_outcomes: state.deliveries.outcomes.encode().into(),
                kalda_marks: encode_marks(
                    Some(&state.deliveries.marks).filter(|marks| **marks != Marks::default()),
                ),
            }
        };
        let topic = |(topic_id, partitions): (_, Vec<_>)| {
            let partitions = partitions.into_iter().map(result).collect();
            read::ReadStateResult { topic_id, partitions }
        };
        let results = each(cx, &self.group_id, topics, read).await.into_iter().map(topic).collect();
        read::ReadShareGroupStateResponse { results }
    }
}

impl Handle for write::WriteShareGroupStateRequest {
    const MAY_OVERLAP: bool = true;

    async fn handle(self, cx: &RequestContext) -> write::WriteShareGroupStateResponse {
        let topics = self.topics.into_iter().map(|topic| (topic.topic_id, topic.partitions));
        let read = |key: &dyn Fn(i32) -> ShareKeyOf, asked: write::PartitionData| {
            let batches: Result<Vec<_>, _> =
                asked.state_batches.into_iter().map(StateBatch::try_from).collect();
            let request = batches.map(|batches| WriteShareState {
                key: key(asked.partition),
                state_epoch: asked.state_epoch,
                leader_epoch: asked.leader_epoch,
                start: from_wire(asked.start_offset),
                done: asked.delivery_complete_count,
                batches,
                marks: Marks::decode(&asked.kalda_marks),
                outcomes: Outcomes::decode(&asked.kalda_outcomes),
            });
            (asked.partition, request.map_err(|_| ErrorCode::InvalidRequest))
        };
        let result = |(partition, result)| {
            let (error_code, error_message) = errors(&result);
            write::PartitionResult { partition, error_code, error_message }
        };
        let topic = |(topic_id, partitions): (_, Vec<_>)| {
            let partitions = partitions.into_iter().map(result).collect();
            write::WriteStateResult { topic_id, partitions }
        };
        let results = each(cx, &self.group_id, topics, read).await.into_iter().map(topic).collect();
        write::WriteShareGroupStateResponse { results }
    }
}

impl Handle for delete::DeleteShareGroupStateRequest {
    const MAY_OVERLAP: bool = true;

    async fn handle(self, cx: &RequestContext) -> delete::DeleteShareGroupStateResponse {
        let topics = self.topics.into_iter().map(|topic| (topic.topic_id, topic.partitions));
        let read = |key: &dyn Fn(i32) -> ShareKeyOf, asked: delete::PartitionData| {
            (asked.partition, Ok(DeleteShareState { key: key(asked.partition) }))
        };
        let result = |(partition, result)| {
            let (error_code, error_message) = errors(&result);
            delete::PartitionResult { partition, error_code, error_message }
        };
        let topic = |(topic_id, partitions): (_, Vec<_>)| {
            let partitions = partitions.into_iter().map(result).collect();
            delete::DeleteStateResult { topic_id, partitions }
        };
        let results = each(cx, &self.group_id, topics, read).await.into_iter().map(topic).collect();
        delete::DeleteShareGroupStateResponse { results }
    }
}

impl Handle for summary::ReadShareGroupStateSummaryRequest {
    const MAY_OVERLAP: bool = true;

    async fn handle(self, cx: &RequestContext) -> summary::ReadShareGroupStateSummaryResponse {
        let topics = self.topics.into_iter().map(|topic| (topic.topic_id, topic.partitions));
        let read = |key: &dyn Fn(i32) -> ShareKeyOf, asked: summary::PartitionData| {
            (asked.partition, Ok(ReadShareSummary { key: key(asked.partition) }))
        };
        let result = |(partition, result)| {
            let (error_code, error_message) = errors(&result);
            let state: StoredShareState = result.ok().flatten().unwrap_or_default();
            summary::PartitionResult {
                partition,
                error_code,
                error_message,
                state_epoch: state.state_epoch,
                leader_epoch: state.leader_epoch,
                start_offset: wire(state.deliveries.start),
                delivery_complete_count: state.done,
                kalda_failed: state.failed,
                kalda_first_failed: state.first_failed,
                kalda_not_due: state.due.later,
                kalda_first_due: state.due.first,
                kalda_needed_from: state.due.needed_from,
            }
        };
        let topic = |(topic_id, partitions): (_, Vec<_>)| {
            let partitions = partitions.into_iter().map(result).collect();
            summary::ReadStateSummaryResult { topic_id, partitions }
        };
        let results = each(cx, &self.group_id, topics, read).await.into_iter().map(topic).collect();
        summary::ReadShareGroupStateSummaryResponse { results }
    }
}

//! OffsetCommit (key 8, v0–10): stores the committed offsets of a group. v1 has a timestamp for each
//! partition, v2–4 a retention time, v6 leader epochs, v7 static members, v9 members of consumer
//! groups, v10 topic ids (KIP-848).

use kalda_metadata::Image;
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};

use super::group_caller::caller;
use super::topic_ids;
use crate::requests::changes::offsets;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for OffsetCommitRequest {
    fn normalize(&mut self, _version: i16, image: &Image) {
        for topic in &mut self.topics {
            topic_ids::complete(&mut topic.name, &mut topic.topic_id, image);
        }
    }

    async fn handle(self, cx: &RequestContext) -> OffsetCommitResponse {
        let group = self.group_id.clone();
        let request = self.clone();
        let is_move = offsets::is_move(cx, &self);
        let old = if is_move { Box::pin(offsets::committed(cx, &group)).await } else { None };
        let error = match cx
            .broker
            .coordinators
            .groups
            .ask(&cx.broker.coordinators, &group, &caller(cx), request)
            .await
        {
            Ok(response) => {
                if is_move {
                    Box::pin(offsets::note_move(cx, old, &self, &response)).await;
                }
                return response;
            }
            Err(error) => error,
        };
        let topics = self.topics.into_iter().map(|topic| OffsetCommitResponseTopic {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                })
                .collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        });
        OffsetCommitResponse { topics: topics.collect(), ..OffsetCommitResponse::default() }
    }
}

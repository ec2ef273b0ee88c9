//! OffsetForLeaderEpoch (key 23, v2–4): the end offset of a leader epoch. With it, clients detect
//! whether records that they read were truncated (KIP-101, KIP-320).
//!
//! A consumer that has read the original of a mirrored or shrunk topic names an epoch of that one.
//! All copied records count as one epoch for it.

use kalda_extensions::state::mirror;
use kalda_metadata::ConfigResource;
use kalda_model::LeaderEpoch;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::elect_leaders::RaisedEpoch;
use kalda_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};

use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for OffsetForLeaderEpochRequest {
    async fn handle(self, cx: &RequestContext) -> OffsetForLeaderEpochResponse {
        let image = cx.broker.node.image();
        let is_consumer = self.replica_id < 0;
        let topics = self.topics.into_iter().map(|topic| {
            let known = match self.replica_id {
                // The follower of a view copies its empty log.
                0.. => image.topics.by_name(&topic.topic),
                _ => image.source_by_name(&topic.topic),
            };
            let resource = known.map(|known| ConfigResource::topic(&known.name));
            let state = resource.and_then(|it| image.configs.value(&it, mirror::STATE));
            let is_following = state == Some(mirror::FOLLOWING);
            let look_up = |requested: &OffsetForLeaderPartition| {
                let known = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
                let hosted = cx.broker.replicas.partitions.find(known.id, requested.partition);
                let hosted = hosted
                    .ok_or_else(|| cx.broker.node.why_not_hosted(known, requested.partition))?;
                hosted.with_leader_log(LeaderEpoch(requested.current_leader_epoch), |log, state| {
                    let epoch = LeaderEpoch(requested.leader_epoch);
                    // The current epoch ends at the log end offset.
                    if epoch == state.leader_epoch() {
                        return Some((epoch, log.log_end_offset()));
                    }
                    let raised = RaisedEpoch::floor(state.leader_epoch().0);
                    if is_consumer && epoch.0 >= 0 && is_following {
                        return Some((epoch, log.log_end_offset()));
                    }
                    if is_consumer && (0..raised).contains(&epoch.0) {
                        let (_, end) = log.end_offset_for_epoch(LeaderEpoch(raised - 1))?;
                        return Some((epoch, end));
                    }
                    log.end_offset_for_epoch(epoch)
                })
            };
            let partitions = topic.partitions.iter().map(|requested| {
                let (error, found) = match look_up(requested) {
                    Ok(found) => (ErrorCode::None, found),
                    Err(error) => (error, None),
                };
                EpochEndOffset {
                    error_code: error.code(),
                    partition: requested.partition,
                    leader_epoch: found.map_or(-1, |(epoch, _)| epoch.0),
                    end_offset: found.map_or(-1, |(_, end)| end.0),
                }
            });
            OffsetForLeaderTopicResult { partitions: partitions.collect(), topic: topic.topic }
        });
        let topics = topics.collect();
        OffsetForLeaderEpochResponse { topics, ..OffsetForLeaderEpochResponse::default() }
    }
}

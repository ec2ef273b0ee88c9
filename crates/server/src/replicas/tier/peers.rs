//! The requests of tiered storage to another broker, each about one partition.

use std::sync::Arc;

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicId};
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData};
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kalda_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kalda_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kalda_protocol::{ErrorCode, Request};

use super::TierError;
use crate::cluster::Cluster;

/// The size of a Fetch response. The connection is shared, so it is small.
pub(super) const FETCH_BYTES: i32 = 1 << 20;

/// The special timestamps of ListOffsets.
#[derive(Clone, Copy, Debug)]
pub(super) enum Position {
    Latest = -1,
    Earliest = -2,
    EarliestLocal = -4,
}

/// The replica id of a consumer. For `Latest`, it gets no stale high watermark of a new leader (KIP-207).
pub(super) const CONSUMER: i32 = -1;
/// The replica id that followers respond to, too.
pub(super) const ANY_REPLICA: i32 = -2;

/// A replica on another broker, or on this one.
pub(super) struct Replica<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) broker: BrokerId,
    pub(super) topic: Arc<str>,
    pub(super) topic_id: TopicId,
    pub(super) index: i32,
    /// The leader epoch that this broker knows.
    pub(super) leader_epoch: LeaderEpoch,
}

impl Replica<'_> {
    pub(super) async fn offset(&self, at: Position, replica_id: i32) -> Result<Offset, TierError> {
        let partition = ListOffsetsPartition {
            partition_index: self.index,
            current_leader_epoch: self.leader_epoch.0,
            timestamp: at as i64,
            ..ListOffsetsPartition::default()
        };
        let topics =
            vec![ListOffsetsTopic { name: self.topic.to_string(), partitions: vec![partition] }];
        let request = ListOffsetsRequest { replica_id, topics, ..ListOffsetsRequest::default() };
        let found = self.call(&request).await?.topics.into_iter().flat_map(|it| it.partitions);
        Ok(Offset(self.only(found, |it| it.error_code)?.offset))
    }

    /// The last epoch that is not above `epoch`, and where it ends.
    pub(super) async fn end_of(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<(LeaderEpoch, Offset), TierError> {
        let partition = OffsetForLeaderPartition {
            partition: self.index,
            current_leader_epoch: self.leader_epoch.0,
            leader_epoch: epoch.0,
        };
        let request = OffsetForLeaderEpochRequest {
            replica_id: self.cluster.node.id.0,
            topics: vec![OffsetForLeaderTopic {
                topic: self.topic.to_string(),
                partitions: vec![partition],
            }],
        };
        let found = self.call(&request).await?.topics.into_iter().flat_map(|it| it.partitions);
        let found = self.only(found, |it| it.error_code)?;
        Ok((LeaderEpoch(found.leader_epoch), Offset(found.end_offset)))
    }

    /// Reads as a consumer, without a wait.
    pub(super) async fn fetch(
        &self,
        from: Offset,
        isolation_level: i8,
    ) -> Result<PartitionData, TierError> {
        let partition = FetchPartition {
            partition: self.index,
            current_leader_epoch: self.leader_epoch.0,
            fetch_offset: from.0,
            partition_max_bytes: FETCH_BYTES,
            ..FetchPartition::default()
        };
        let (topic, topic_id) = (self.topic.to_string(), self.topic_id);
        let request = FetchRequest {
            max_bytes: FETCH_BYTES,
            isolation_level,
            topics: vec![FetchTopic { topic, topic_id, partitions: vec![partition] }],
            ..FetchRequest::default()
        };
        let found = self.call(&request).await?.responses.into_iter().flat_map(|it| it.partitions);
        self.only(found, |it| it.error_code)
    }

    /// Returns when all in-sync replicas have the batch.
    pub(super) async fn produce(&self, batch: Bytes) -> Result<(), TierError> {
        let timeout = self.cluster.node.config.settings.peers.request_timeout.as_millis();
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: i32::try_from(timeout).unwrap_or(i32::MAX),
            topic_data: vec![TopicProduceData {
                name: self.topic.to_string(),
                topic_id: self.topic_id,
                partition_data: vec![PartitionProduceData {
                    index: self.index,
                    records: Some(batch),
                }],
            }],
        };
        let topics = self.call(&request).await?.responses.into_iter();
        self.only(topics.flat_map(|it| it.partition_responses), |it| it.error_code).map(drop)
    }

    async fn call<R: Request>(&self, request: &R) -> Result<R::Response, TierError> {
        if self.broker == BrokerId::NONE {
            return Err(self.failed(&ErrorCode::LeaderNotAvailable));
        }
        let response = self.cluster.peers.call(self.cluster, self.broker, request).await;
        response.map_err(|error| self.failed(&error))
    }

    fn only<T>(
        &self,
        mut partitions: impl Iterator<Item = T>,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, TierError> {
        let found = partitions.next().ok_or_else(|| self.failed(&"the response lacks it"))?;
        match ErrorCode::from_code(code(&found)).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(found),
            error => Err(self.failed(&error)),
        }
    }

    fn failed(&self, why: &dyn std::fmt::Display) -> TierError {
        TierError::Unavailable(format!("{}-{}: {why}", self.topic, self.index))
    }
}

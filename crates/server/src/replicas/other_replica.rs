//! Requests to another replica of a hosted partition, beside those of the fetchers.

use kalda_model::{BrokerId, LeaderEpoch, Offset};
use kalda_partitions::HostedPartition;
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kalda_protocol::{ErrorCode, Request};

use crate::cluster::Cluster;

/// `ListOffsetsRequest.LATEST_TIMESTAMP`.
const LATEST: i64 = -1;

/// The replica of `hosted` on `broker`. Errors are texts for the log.
#[derive(Clone, Copy)]
pub(super) struct OtherReplica<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) hosted: &'a HostedPartition,
    pub(super) broker: BrokerId,
    /// The leader epoch that it must have, or [`LeaderEpoch::UNKNOWN`].
    pub(super) leader_epoch: LeaderEpoch,
}

impl OtherReplica<'_> {
    /// The log end offset of a leader.
    pub(super) async fn log_end(&self) -> Result<Offset, String> {
        self.offset(LATEST).await
    }

    async fn offset(&self, timestamp: i64) -> Result<Offset, String> {
        let partition = ListOffsetsPartition {
            partition_index: self.hosted.index,
            current_leader_epoch: self.leader_epoch.0,
            timestamp,
            ..ListOffsetsPartition::default()
        };
        let name = self.hosted.topic.to_string();
        let request = ListOffsetsRequest {
            replica_id: self.cluster.node.id.0,
            topics: vec![ListOffsetsTopic { name, partitions: vec![partition] }],
            ..ListOffsetsRequest::default()
        };
        let found = self.call(&request).await?.topics.into_iter().flat_map(|it| it.partitions);
        Ok(Offset(only(found, |it| it.error_code)?.offset))
    }

    async fn call<R: Request>(&self, request: &R) -> Result<R::Response, String> {
        let response = self.cluster.peers.call(self.cluster, self.broker, request).await;
        response.map_err(|error| error.to_string())
    }
}

/// The one partition of a response, unless it has an error.
fn only<T>(mut all: impl Iterator<Item = T>, code: impl Fn(&T) -> i16) -> Result<T, String> {
    let found = all.next().ok_or("the response lacks the partition")?;
    match ErrorCode::from_code(code(&found)).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(found),
        error => Err(error.to_string()),
    }
}

//! Requests to another replica of a hosted partition, beside those of the fetchers.

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, Offset};
use kalda_partitions::HostedPartition;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kalda_protocol::{ErrorCode, Request};
use kalda_records::BatchIter;

use crate::cluster::Cluster;

/// `ListOffsetsRequest.LATEST_TIMESTAMP`.
const LATEST: i64 = -1;
/// `ListOffsetsRequest.EARLIEST_LOCAL_TIMESTAMP`.
const EARLIEST_LOCAL: i64 = -4;
/// The size of a Fetch response. The connection is shared, so it is small.
const FETCH_BYTES: i32 = 1 << 20;
/// A broker checks its batches when they are read this often, and then repairs them too.
const READS: usize = 3;

/// Batches with the right checksums and ascending offsets.
pub(super) struct Intact {
    pub(super) batches: Bytes,
    /// The offset after them.
    pub(super) end: Offset,
}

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

    /// The first offset on the disk of a leader.
    pub(super) async fn local_start(&self) -> Result<Offset, String> {
        self.offset(EARLIEST_LOCAL).await
    }

    /// Some batches from `from` on; `None` at the end of its log.
    pub(super) async fn read(&self, from: Offset) -> Result<Option<Intact>, String> {
        for _ in 0..READS {
            let Some(bytes) = self.fetch(from).await? else { return Ok(None) };
            let (mut len, mut end) = (0, from);
            let mut before = (len, end);
            for batch in BatchIter::new(&bytes).map_while(Result::ok) {
                if !batch.is_intact() {
                    break;
                } else if len > 0 && batch.base_offset() < end {
                    // The checksum does not cover the base offset. Either batch may have the wrong one.
                    (len, end) = before;
                    break;
                }
                before = (len, end);
                (len, end) = (len + batch.size(), batch.next_offset());
            }
            if end > from {
                return Ok(Some(Intact { batches: bytes.slice(..len), end }));
            }
        }
        Err("its batch is damaged".to_owned())
    }

    async fn fetch(&self, from: Offset) -> Result<Option<Bytes>, String> {
        let partition = FetchPartition {
            partition: self.hosted.index,
            current_leader_epoch: self.leader_epoch.0,
            fetch_offset: from.0,
            partition_max_bytes: FETCH_BYTES,
            ..FetchPartition::default()
        };
        let (topic, topic_id) = (self.hosted.topic.to_string(), self.hosted.topic_id);
        let request = FetchRequest {
            max_bytes: FETCH_BYTES,
            topics: vec![FetchTopic { topic, topic_id, partitions: vec![partition] }],
            kalda_repairs: true,
            ..FetchRequest::default()
        };
        let response = self.call(&request).await?;
        let found = response.responses.into_iter().flat_map(|it| it.partitions);
        match only(found, |it| it.error_code)?.records.filter(|it| !it.is_empty()) {
            None if response.throttle_time_ms > 0 => Err("a quota delays the read".to_owned()),
            records => Ok(records),
        }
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

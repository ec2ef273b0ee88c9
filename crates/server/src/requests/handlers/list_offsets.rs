//! ListOffsets (key 2, v0–11): the first offset at or after a timestamp, or a special position. v2
//! adds isolation levels, v4 leader epochs, v5 OFFSET_NOT_AVAILABLE (KIP-207), v7 the offset of the
//! largest timestamp (KIP-734), v8 the earliest offset on local disk (KIP-405), v9 the last one in
//! tiered storage (KIP-1005), v11 the first one that is not there yet (KIP-1023).

use std::sync::Arc;
use std::time::Duration;

use kalda_model::{LeaderEpoch, Offset};
use kalda_net::task::spawn_local;
use kalda_partitions::hosted::Isolation;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use kalda_replication::Partition;
use kalda_storage::{FoundTimestamp, Log, StorageError};

use crate::node::uncached::{Pages, swap_errors};
use crate::replicas::tier::{Search, Sought};
use crate::requests::dispatch::{Handle, RequestContext};

/// From this version on, the response has leader epochs.
const LEADER_EPOCHS: i16 = 4;
/// From this version on, clients know OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE: i16 = 5;

/// The replica id of a consumer.
const CONSUMER: i32 = -1;
/// The replica id of a client that also wants responses from followers
/// (`ListOffsetsRequest.DEBUGGING_REPLICA_ID`).
const ANY_REPLICA: i32 = -2;

/// The special positions, which are negative timestamps (`ListOffsetsRequest`).
mod position {
    pub(super) const LATEST: i64 = -1;
    pub(super) const EARLIEST: i64 = -2;
    pub(super) const MAX_TIMESTAMP: i64 = -3;
    pub(super) const EARLIEST_LOCAL: i64 = -4;
    pub(super) const LATEST_TIERED: i64 = -5;
    pub(super) const EARLIEST_NOT_TIERED: i64 = -6;

    /// The versions that have a position: those from the returned one on.
    pub(super) fn first_version(timestamp: i64) -> i16 {
        match timestamp {
            MAX_TIMESTAMP => 7,
            EARLIEST_LOCAL => 8,
            LATEST_TIERED => 9,
            EARLIEST_NOT_TIERED => 11,
            EARLIEST.. => 0,
            _ => i16::MAX,
        }
    }
}

/// An offset, with the timestamp and the leader epoch of its record if the request is for one.
struct Found {
    offset: i64,
    timestamp: i64,
    leader_epoch: i32,
}

impl Found {
    const NOTHING: Self = Self { offset: -1, timestamp: -1, leader_epoch: -1 };

    fn at(log: &Log, offset: Offset) -> Self {
        let epoch = log.epochs().epoch_at(offset).or(log.latest_epoch());
        // Retention may have passed the last tiered offset.
        let epoch = epoch.filter(|_| offset >= log.log_start_offset());
        let leader_epoch = epoch.unwrap_or(LeaderEpoch::UNKNOWN).0;
        Self { offset: offset.0, timestamp: -1, leader_epoch }
    }
}

impl Handle for ListOffsetsRequest {
    async fn handle(self, cx: &RequestContext) -> ListOffsetsResponse {
        let image = cx.broker.node.image();
        // Only consumers have an isolation level. All others get the end of the log.
        let isolation = match self.replica_id {
            CONSUMER => Isolation::from_wire(self.isolation_level),
            _ => Isolation::LogEnd,
        };
        let timeout =
            u64::try_from(self.timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let (mut topics, mut searches) = (Vec::new(), Vec::new());
        for topic in self.topics {
            let known = match self.replica_id {
                // The follower of a view copies its empty log.
                0.. => image.topics.by_name(&topic.name),
                _ => image.source_by_name(&topic.name),
            };
            let mut partitions = Vec::new();
            for requested in &topic.partitions {
                let hosted = match known {
                    _ if cx.version < position::first_version(requested.timestamp) => {
                        Err(ErrorCode::UnsupportedVersion)
                    }
                    Some(known) => cx
                        .broker
                        .replicas
                        .partitions
                        .find(known.id, requested.partition_index)
                        .ok_or_else(|| {
                            cx.broker.node.why_not_hosted(known, requested.partition_index)
                        }),
                    None => Err(ErrorCode::UnknownTopicOrPartition),
                };
                let look = |pages: Pages| {
                    let epoch = LeaderEpoch(requested.current_leader_epoch);
                    let options = Options { version: cx.version, isolation };
                    let look = |log: &mut Log, state: &Partition| {
                        swap_errors(pages.allow(|| look_up(log, state, requested, options)))
                    };
                    swap_errors(match (&hosted, self.replica_id) {
                        (Err(error), _) => Err(*error),
                        (Ok(hosted), ANY_REPLICA) => hosted.try_replica_log(epoch, look),
                        (Ok(hosted), _) => hosted.try_leader_log(epoch, look),
                    })
                };
                let found = cx.broker.node.read_cached(look).await.and_then(|looked| {
                    match looked {
                        Looked::Done(found) => found,
                        Looked::Search(search, visible) if search.needs_tier() => {
                            // All partitions wait for the store at the same time.
                            let found =
                                search.complete(Arc::clone(&cx.broker.replicas), hosted?, timeout);
                            let place = (topics.len(), partitions.len());
                            searches.push((place, visible, spawn_local(found)));
                            Ok(Found::NOTHING)
                        }
                        Looked::Search(search, visible) => visible.result(search.local),
                    }
                });
                partitions.push(response(cx.version, requested.partition_index, found));
            }
            topics.push(ListOffsetsTopicResponse { name: topic.name, partitions });
        }
        for ((topic, partition), visible, search) in searches {
            let found = search.await.unwrap_or(Err(ErrorCode::UnknownServerError));
            let known = &mut topics[topic].partitions[partition];
            *known = response(
                cx.version,
                known.partition_index,
                found.and_then(|it| visible.result(it)),
            );
        }
        ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
    }
}

/// The options of a request.
#[derive(Clone, Copy)]
struct Options {
    version: i16,
    isolation: Isolation,
}

impl Options {
    /// The error while a new leader does not know the high watermark of the previous one. Its own
    /// may be lower than one that clients have already seen (KIP-207).
    fn unknown_error(self) -> ErrorCode {
        if self.version >= OFFSET_NOT_AVAILABLE {
            ErrorCode::OffsetNotAvailable
        } else {
            ErrorCode::LeaderNotAvailable
        }
    }
}

fn look_up(
    log: &Log,
    state: &Partition,
    requested: &ListOffsetsPartition,
    options: Options,
) -> Result<Looked, StorageError> {
    let high_watermark = state.high_watermark();
    let latest = match options.isolation {
        Isolation::ReadUncommitted => high_watermark,
        Isolation::ReadCommitted => log.last_stable_offset(high_watermark),
        Isolation::LogEnd => log.log_end_offset(),
    };
    // An open transaction can hold the last stable offset below the epoch start, so only the high
    // watermark counts.
    let is_known = options.isolation == Isolation::LogEnd
        || state.epoch_start().is_none_or(|start| high_watermark >= start);
    let at = |offset: Option<Offset>| Ok(offset.map_or(Found::NOTHING, |it| Found::at(log, it)));
    let sought = match requested.timestamp {
        position::LATEST if !is_known => return Ok(Looked::Done(Err(options.unknown_error()))),
        position::LATEST => {
            let leader_epoch = state.leader_epoch().0;
            return Ok(Looked::Done(Ok(Found { offset: latest.0, timestamp: -1, leader_epoch })));
        }
        position::EARLIEST => return Ok(Looked::Done(at(Some(log.log_start_offset())))),
        position::EARLIEST_LOCAL => return Ok(Looked::Done(at(Some(log.local_start_offset())))),
        position::LATEST_TIERED => {
            return Ok(Looked::Done(at(log.tiered_end().map(|it| it.plus(-1)))));
        }
        position::EARLIEST_NOT_TIERED => return Ok(Looked::Done(at(first_untiered(log)))),
        position::MAX_TIMESTAMP => Sought::Newest,
        timestamp => Sought::At(timestamp),
    };
    let unknown = (!is_known).then(|| options.unknown_error());
    Ok(Looked::Search(Search::begin(log, sought)?, Visible { latest, unknown }))
}

/// `None` without tiering, and until the broker has read what is in the tier.
fn first_untiered(log: &Log) -> Option<Offset> {
    let start = log.log_start_offset();
    let is_all_local = log.config().tiering.is_some() && log.local_start_offset() == start;
    log.tiered_end().map(|end| end.max(start)).or(is_all_local.then_some(start))
}

/// The result of a look at the local log.
enum Looked {
    Done(Result<Found, ErrorCode>),
    /// The tier may have a better record.
    Search(Search, Visible),
}

/// The records that the client may learn of.
#[derive(Clone, Copy)]
struct Visible {
    latest: Offset,
    /// The error while later records may be committed without this leader knowing it.
    unknown: Option<ErrorCode>,
}

impl Visible {
    fn result(self, found: Option<FoundTimestamp>) -> Result<Found, ErrorCode> {
        match found.filter(|found| found.offset < self.latest) {
            Some(found) => Ok(Found {
                offset: found.offset.0,
                timestamp: found.timestamp,
                leader_epoch: found.leader_epoch.0,
            }),
            None => self.unknown.map_or(Ok(Found::NOTHING), Err),
        }
    }
}

fn response(
    version: i16,
    index: i32,
    found: Result<Found, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let (error, found) = match found {
        Ok(found) => (ErrorCode::None, found),
        Err(error) => (error, Found::NOTHING),
    };
    ListOffsetsPartitionResponse {
        partition_index: index,
        error_code: error.code(),
        // v0 has a list, which clients use for the first and the last offset.
        old_style_offsets: if found.offset < 0 { Vec::new() } else { vec![found.offset] },
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: if version >= LEADER_EPOCHS { found.leader_epoch } else { -1 },
    }
}

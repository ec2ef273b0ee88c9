//! Writes transaction markers to the leaders of their partitions, on this broker or on others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::TopicPartitions;
use kalda_model::{BrokerId, CollectTree as _, ProducerEpoch, ProducerId, WallMs};
use kalda_partitions::hosted::{MarkerToAppend, ProduceWaits};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerResult, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use kalda_records::EndTxnMarker;

use crate::config::settings::OFFSETS_TOPIC;
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::{Gathered, Gathering, remote};

/// How long to wait for the commit of a marker. The responses for other transactions wait behind it.
const WAIT: Duration = Duration::from_secs(5);

/// A marker, for any partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Marker {
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    pub(crate) end: EndTxnMarker,
    pub(crate) transaction_version: i16,
    /// The timestamp of all markers of the transaction, so that a restore to a point in time takes all
    /// of them or none. Apache Kafka's coordinators do not send it.
    pub(crate) decided_ms: Option<WallMs>,
}

/// A marker for partitions with the same leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MarkersToWrite {
    pub(crate) marker: Marker,
    pub(crate) partitions: TopicPartitions,
}

/// The result of a marker for each partition.
pub(crate) type Written = Vec<(String, i32, ErrorCode)>;

/// Writes markers to partitions that this broker leads. Returns when they are committed, and when
/// groups have applied the offsets of the transactions (KAFKA-17507). The results have the order of
/// `markers`.
pub(crate) async fn write_markers(
    coordinators: &Arc<Coordinators>,
    markers: &[MarkersToWrite],
) -> Vec<Written> {
    let waits = ProduceWaits::default();
    let (mut written, slots) = append_markers(coordinators, markers, &waits);
    let Some(pending) = waits.into_pending() else { return written };
    let done = tokio::time::timeout(WAIT, pending.done()).await;
    if done.is_err() {
        pending.give_up();
        // It is unknown which markers are committed. Writing a marker twice is harmless.
        let unknown = written.iter_mut().flatten().filter(|(.., error)| *error == ErrorCode::None);
        unknown.for_each(|(.., error)| *error = ErrorCode::RequestTimedOut);
    }
    for (slot, error) in pending.failures() {
        let (marker, partition) = slots[slot];
        written[marker][partition].2 = error;
    }
    written
}

/// Returns the results, and for each slot in `waits` its place in them.
fn append_markers(
    coordinators: &Arc<Coordinators>,
    markers: &[MarkersToWrite],
    waits: &ProduceWaits,
) -> (Vec<Written>, Vec<(usize, usize)>) {
    let _together = kalda_storage::Together::begin();
    let mut written: Vec<Written> = Vec::with_capacity(markers.len());
    let mut slots = Vec::new();
    for MarkersToWrite { marker, partitions } in markers {
        let mut of_marker = Written::new();
        for (topic, index, _) in all(partitions, ErrorCode::None) {
            let outcome = write_marker(coordinators, marker, &topic, index, waits, slots.len());
            slots.push((written.len(), of_marker.len()));
            of_marker.push((topic, index, outcome.err().unwrap_or(ErrorCode::None)));
        }
        written.push(of_marker);
    }
    (written, slots)
}

fn write_marker(
    coordinators: &Arc<Coordinators>,
    marker: &Marker,
    topic: &str,
    index: i32,
    waits: &ProduceWaits,
    slot: usize,
) -> Result<(), ErrorCode> {
    let image = coordinators.node.image();
    let found = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let hosted = coordinators.replicas.partitions.find(found.id, index);
    let hosted = hosted.ok_or_else(|| coordinators.node.why_not_hosted(found, index))?;
    let append = MarkerToAppend {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        marker: marker.end,
        transaction_version: marker.transaction_version,
        now_ms: marker.decided_ms.unwrap_or_else(|| coordinators.node.clock.wall_ms()),
    };
    if topic == OFFSETS_TOPIC {
        let shard = coordinators.groups.shard(coordinators, index);
        let appended = shard.and_then(|shard| shard.append_marker(&append, waits, slot));
        return appended.map_err(for_coordinator);
    }
    hosted.append_marker(None, &append, waits, slot).map(|_| ())
}

/// Translates errors of a group coordinator that is not available. The transaction coordinator
/// retries after NOT_LEADER_OR_FOLLOWER, and does not expect the other errors.
fn for_coordinator(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
        error => error,
    }
}

/// Returns `error` for every partition.
pub(super) fn all(partitions: &TopicPartitions, error: ErrorCode) -> Written {
    let of_topic = |(topic, indexes): (&String, &std::collections::BTreeSet<i32>)| {
        indexes.iter().map(|index| (topic.clone(), *index, error)).collect::<Written>()
    };
    partitions.iter().flat_map(of_topic).collect()
}

impl Gathered for MarkersToWrite {
    type Response = Written;

    fn gathering(coordinators: &Coordinators) -> &Gathering<Self> {
        &coordinators.transactions.outbox.markers
    }

    /// The response identifies a marker only by its producer.
    fn excludes(&self, earlier: &Self) -> bool {
        self.marker.producer_id == earlier.marker.producer_id
    }

    async fn ask(
        coordinators: &Arc<Coordinators>,
        to: BrokerId,
        gathered: &[Self],
    ) -> Result<Vec<Written>, ErrorCode> {
        let response = remote::ask(&coordinators.cluster, to, &request(gathered)).await?;
        Ok(results(gathered, &response))
    }
}

fn request(gathered: &[MarkersToWrite]) -> WriteTxnMarkersRequest {
    let markers = gathered.iter().map(|MarkersToWrite { marker, partitions }| {
        let topics = partitions.iter().map(|(name, indexes)| WritableTxnMarkerTopic {
            name: name.clone(),
            partition_indexes: indexes.iter().copied().collect(),
        });
        WritableTxnMarker {
            producer_id: marker.producer_id.0,
            producer_epoch: marker.producer_epoch.0,
            transaction_result: marker.end.committed,
            topics: topics.collect(),
            coordinator_epoch: marker.end.coordinator_epoch,
            transaction_version: i8::try_from(marker.transaction_version).unwrap_or(i8::MAX),
            kalda_decided_ms: marker.decided_ms.map_or(0, |decided| decided.0),
        }
    });
    WriteTxnMarkersRequest { markers: markers.collect(), ..WriteTxnMarkersRequest::default() }
}

/// The results for the partitions of each request. A partition that is missing in the response gets
/// an error, so that its marker is sent again.
fn results(gathered: &[MarkersToWrite], response: &WriteTxnMarkersResponse) -> Vec<Written> {
    let by_producer: BTreeMap<i64, &WritableTxnMarkerResult> =
        response.markers.iter().map(|result| (result.producer_id, result)).collect_tree();
    let result_of = |MarkersToWrite { marker, partitions }: &MarkersToWrite| {
        let mut written = all(partitions, ErrorCode::UnknownServerError);
        let Some(result) = by_producer.get(&marker.producer_id.0) else { return written };
        let mut errors = BTreeMap::new();
        for topic in &result.topics {
            for partition in &topic.partitions {
                let error = ErrorCode::from_code(partition.error_code);
                let key = (topic.name.as_str(), partition.partition_index);
                errors.insert(key, error.unwrap_or(ErrorCode::UnknownServerError));
            }
        }
        for (topic, index, error) in &mut written {
            *error = errors.get(&(topic.as_str(), *index)).copied().unwrap_or(*error);
        }
        written
    };
    gathered.iter().map(result_of).collect()
}

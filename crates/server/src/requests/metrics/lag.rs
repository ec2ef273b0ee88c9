//! How far groups lag behind the ends of partitions, in records and in time.
//!
//! The lag in time is the age of the next record of the group. It is read from the replica on this
//! broker or from the leader. To read few records, it is estimated from the ends at the previous
//! pages where these reach back far enough.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kalda_inspect::lag::Next;
use kalda_metadata::Image;
use kalda_metrics::Labels;
use kalda_model::{BrokerId, CollectTree as _, Offset, TopicId, Tree as _};
use kalda_partitions::hosted::HostedPartition;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kalda_records::BatchHeader;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::cluster::peer::Peers;
use crate::replicas::Replicas;
use crate::requests::broker::Broker;

/// The maximum number of records to read for one page from the disk of this broker. A thousand would
/// cost more than the rest of a large page. The next pages have the others.
const READS_MAX: usize = 250;
/// The maximum number of records to fetch for one page from other brokers.
const FETCHES_MAX: usize = 100;
/// How long another broker may take. The page then lacks the lag of its partitions.
pub(super) const PEER_WAIT: Duration = Duration::from_secs(2);
/// How many earlier ends of a partition are kept, and the time between them.
const ENDS_MAX: usize = 16;
const ENDS_PAUSE_MS: i64 = 5_000;
/// The timestamps in a ListOffsets request for the end of a partition, and for its first offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A partition.
type PartitionKey = (TopicId, i32);

/// A group's position in a partition.
pub(super) struct Position {
    pub(super) labels: Labels,
    pub(super) place: PartitionKey,
    /// Where the group continues, if that is known.
    next: Option<Next>,
    /// The offset of that record, once the log is known.
    pub(super) offset: Offset,
    /// The end of the partition, if that is known.
    pub(super) end: Option<i64>,
    /// The records that the group has to read, if both are known.
    pub(super) lag: Option<i64>,
    /// The age of the first of them.
    pub(super) lag_ms: Option<i64>,
}

impl Position {
    pub(super) fn new(labels: Labels, place: PartitionKey, next: Option<Next>) -> Self {
        Self { labels, place, next, offset: Offset::ZERO, end: None, lag: None, lag_ms: None }
    }

    /// The committed offset, or the start offset of a share group.
    pub(super) fn stored(&self) -> Option<i64> {
        match self.next? {
            Next::At { offset, .. } => Some(offset),
            Next::First | Next::End => None,
        }
    }
}

/// Finds the lag of groups. It remembers what it found for the next page.
#[derive(Default)]
pub(super) struct Lags {
    pub(super) peers: Arc<Peers>,
    pub(super) overtaken: super::overtaken::Overtaken,
    remembered: Mutex<Remembered>,
}

/// The partitions of the last page, sorted. A page compares them with its own in one pass, because
/// lookups would cost more than the rest for thousands of partitions.
#[derive(Default)]
struct Remembered(Vec<(PartitionKey, Earlier)>);

/// What earlier pages found for a partition.
#[derive(Default)]
struct Earlier {
    ends: Ends,
    /// The timestamps of the records at which groups continue, sorted by offset.
    timestamps: Vec<(Offset, i64)>,
}

/// A partition in which groups have positions.
struct Partition {
    place: PartitionKey,
    /// The replica on this broker.
    hosted: Option<Arc<HostedPartition>>,
    /// Its offsets, if they are known.
    log: Option<Range<i64>>,
}

/// The ends of a partition at earlier times, oldest first.
#[derive(Default)]
struct Ends(VecDeque<(i64, i64)>);

impl Ends {
    fn push(&mut self, now_ms: i64, end: i64) {
        if self.0.back().is_some_and(|(last_ms, _)| now_ms - last_ms < ENDS_PAUSE_MS) {
            return;
        }
        if self.0.len() == ENDS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now_ms, end));
    }

    /// When the record at `offset` was probably appended. `None` if that was before the oldest
    /// known end.
    fn time_of(&self, offset: i64, (now_ms, end): (i64, i64)) -> Option<i64> {
        let known = self.0.iter().copied().chain([(now_ms, end)]);
        let before = self.0.iter().rfind(|(_, end)| *end <= offset)?;
        let after = known.into_iter().find(|(_, end)| *end > offset)?;
        let share = (offset - before.1) as f64 / (after.1 - before.1) as f64;
        Some(before.0 + ((after.0 - before.0) as f64 * share) as i64)
    }
}

impl Lags {
    /// Sets the lag of all positions.
    pub(super) async fn find(
        &self,
        broker: &Arc<Broker>,
        image: &Image,
        positions: &mut [Position],
    ) {
        let now_ms = broker.node.clock.wall_ms().0;
        let mut positions: Vec<&mut Position> =
            positions.iter_mut().filter(|it| it.next.is_some()).collect();
        positions.sort_unstable_by_key(|it| (it.place, it.next == Some(Next::End), it.stored()));
        let same_place = |a: &&mut Position, b: &&mut Position| a.place == b.place;
        let mut partitions: Vec<Partition> = positions
            .chunk_by(same_place)
            .map(|of| Partition::new(&broker.replicas, image, of[0].place))
            .collect();
        let elsewhere = partitions.iter().filter(|it| it.log.is_none()).map(|it| it.place);
        let elsewhere: Vec<PartitionKey> = elsewhere.collect();
        if !elsewhere.is_empty() {
            let (starts, ends) = tokio::join!(
                self.offsets_elsewhere(broker, image, &elsewhere, EARLIEST),
                self.offsets_elsewhere(broker, image, &elsewhere, LATEST),
            );
            let starts = BTreeMap::of(starts);
            for (place, end) in ends {
                if let Ok(at) = partitions.binary_search_by_key(&place, |it| it.place) {
                    partitions[at].log = starts.get(&place).map(|start| *start..end);
                }
            }
        }
        let by_partition = partitions.iter().zip(positions.chunk_by_mut(same_place));
        let missing = self.remembered.lock().estimate(now_ms, by_partition);
        if !missing.is_empty() {
            let found = self.timestamps_elsewhere(broker, image, missing).await;
            let found: BTreeMap<_, _> = found.into_iter().collect_tree();
            for position in
                positions.iter_mut().filter(|it| it.lag.is_some() && it.lag_ms.is_none())
            {
                let at = found.get(&(position.place, position.offset));
                position.lag_ms = at.map(|at| (now_ms - at).max(0));
            }
            self.remembered.lock().learn(found);
        }
    }

    /// Asks the leaders for the ends of partitions, or for their first offsets.
    async fn offsets_elsewhere(
        &self,
        broker: &Arc<Broker>,
        image: &Image,
        places: &[PartitionKey],
        timestamp: i64,
    ) -> Vec<(PartitionKey, i64)> {
        let mut asked = JoinSet::new();
        for (leader, places) in by_leader(image, places.iter().map(|place| (*place, ()))) {
            let mut by_name = BTreeMap::<String, (TopicId, Vec<ListOffsetsPartition>)>::new();
            for ((topic, index), ()) in places {
                let Some(name) = image.topics.by_id(topic).map(|topic| topic.name.to_string())
                else {
                    continue;
                };
                let (_, of_topic) = by_name.entry(name).or_insert((topic, Vec::new()));
                of_topic.push(ListOffsetsPartition {
                    partition_index: index,
                    timestamp,
                    ..ListOffsetsPartition::default()
                });
            }
            let ids: BTreeMap<String, TopicId> =
                by_name.iter().map(|(name, (id, _))| (name.clone(), *id)).collect_tree();
            let topics = by_name.into_iter();
            let topics =
                topics.map(|(name, (_, partitions))| ListOffsetsTopic { name, partitions });
            let request = ListOffsetsRequest {
                replica_id: -1,
                topics: topics.collect(),
                timeout_ms: i32::try_from(PEER_WAIT.as_millis()).unwrap_or(i32::MAX),
                ..ListOffsetsRequest::default()
            };
            let (broker, peers) = (Arc::clone(broker), Arc::clone(&self.peers));
            asked.spawn(async move {
                let response = peers.call(&broker.cluster, leader, &request);
                let response = tokio::time::timeout(PEER_WAIT, response).await.ok()?.ok()?;
                let topics = response.topics.into_iter();
                let found = topics.flat_map(|topic| {
                    let id = ids.get(&topic.name).copied();
                    let valid = topic.partitions.into_iter().filter(|it| it.error_code == 0);
                    valid.filter_map(move |it| Some(((id?, it.partition_index), it.offset)))
                });
                Some(found.collect::<Vec<_>>())
            });
        }
        asked.join_all().await.into_iter().flatten().flatten().collect()
    }

    /// Fetches the timestamps of records from the leaders.
    async fn timestamps_elsewhere(
        &self,
        broker: &Arc<Broker>,
        image: &Image,
        records: Vec<(PartitionKey, Offset)>,
    ) -> Vec<((PartitionKey, Offset), i64)> {
        let mut asked = JoinSet::new();
        for (leader, records) in by_leader(image, records.into_iter().take(FETCHES_MAX)) {
            let requests = records.into_iter().filter_map(|((topic, index), offset)| {
                let name = image.topics.by_id(topic)?.name.to_string();
                Some((((topic, index), offset), first_batch(name, topic, index, offset)))
            });
            let requests: Vec<_> = requests.collect();
            let (broker, peers) = (Arc::clone(broker), Arc::clone(&self.peers));
            asked.spawn(async move {
                let mut found = Vec::new();
                let fetch_all = async {
                    for (record, request) in requests {
                        let Ok(response) = peers.call(&broker.cluster, leader, &request).await
                        else {
                            break;
                        };
                        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
                        let bytes = partitions.filter_map(|it| it.records.as_ref()).next();
                        let timestamp = bytes.and_then(|bytes| timestamp_of(bytes));
                        found.extend(timestamp.map(|timestamp| (record, timestamp)));
                    }
                };
                let _too_late = tokio::time::timeout(PEER_WAIT, fetch_all).await;
                found
            });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }
}

impl Partition {
    fn new(replicas: &Replicas, image: &Image, place: PartitionKey) -> Self {
        let registration =
            image.topics.by_id(place.0).and_then(|topic| topic.partitions.get(&place.1));
        // Another replica may have an old end.
        let is_current = registration
            .is_some_and(|it| it.leader != BrokerId::NONE && it.isr.contains(&replicas.node.id));
        let hosted = replicas.partitions.find(place.0, place.1).filter(|_| is_current);
        let log = hosted.as_ref().and_then(|hosted| {
            hosted.with_log(|log, state| log.log_start_offset().0..state.high_watermark().0).ok()
        });
        Self { place, hosted: hosted.filter(|_| log.is_some()), log }
    }
}

impl Remembered {
    /// Sets the lags as far as they are known here. The partitions and their positions are sorted.
    /// Returns the records whose timestamps only other brokers know.
    fn estimate<'a, 'p: 'a>(
        &mut self,
        now_ms: i64,
        partitions: impl Iterator<Item = (&'a Partition, &'a mut [&'p mut Position])>,
    ) -> Vec<(PartitionKey, Offset)> {
        let mut before = std::mem::take(&mut self.0).into_iter().peekable();
        let mut missing = Vec::new();
        let mut reads_left = READS_MAX;
        for (partition, positions) in partitions {
            let Some(log) = &partition.log else { continue };
            let end = log.end;
            while before.next_if(|(place, _)| *place < partition.place).is_some() {}
            let earlier = before.next_if(|(place, _)| *place == partition.place);
            let Earlier { mut ends, timestamps: known } =
                earlier.map(|(_, earlier)| earlier).unwrap_or_default();
            let mut timestamps: Vec<(Offset, i64)> = Vec::new();
            for position in positions {
                let Some(next) = position.next else { continue };
                let (offset, lag) = (Offset(next.offset(log)), next.lag(log));
                (position.offset, position.end, position.lag) = (offset, Some(end), Some(lag));
                if lag == 0 {
                    position.lag_ms = Some(0);
                    continue;
                }
                let of_last = timestamps.last().filter(|(last, _)| *last == offset);
                let find = || known.binary_search_by_key(&offset, |(offset, _)| *offset).ok();
                let mut exact = of_last.or_else(|| known.get(find()?)).map(|(_, at)| *at);
                if let Some(hosted) = &partition.hosted
                    && exact.is_none()
                    && reads_left > 0
                {
                    reads_left -= 1;
                    exact = hosted.timestamp_at(offset, Offset(end));
                }
                if let Some(exact) = exact
                    && of_last.is_none()
                {
                    timestamps.push((offset, exact));
                }
                let at = exact.or_else(|| ends.time_of(offset.0, (now_ms, end)));
                position.lag_ms = at.map(|at| (now_ms - at).max(0));
                if at.is_none() && partition.hosted.is_none() {
                    missing.push((partition.place, offset));
                }
            }
            ends.push(now_ms, end);
            self.0.push((partition.place, Earlier { ends, timestamps }));
        }
        missing.dedup();
        missing
    }

    /// Adds the timestamps of records.
    fn learn(&mut self, found: BTreeMap<(PartitionKey, Offset), i64>) {
        for ((place, offset), timestamp) in found {
            let Ok(at) = self.0.binary_search_by_key(&place, |(place, _)| *place) else { continue };
            let known = &mut self.0[at].1.timestamps;
            if let Err(at) = known.binary_search_by_key(&offset, |(offset, _)| *offset) {
                known.insert(at, (offset, timestamp));
            }
        }
    }
}

/// Groups partitions by their current leader. Skips those without one.
fn by_leader<T>(
    image: &Image,
    places: impl Iterator<Item = (PartitionKey, T)>,
) -> BTreeMap<BrokerId, Vec<(PartitionKey, T)>> {
    let mut by_leader = BTreeMap::<BrokerId, Vec<(PartitionKey, T)>>::new();
    for (place, with) in places {
        let topic = image.topics.by_id(place.0);
        let leader = topic.and_then(|topic| topic.partitions.get(&place.1)).map(|it| it.leader);
        if let Some(leader) = leader.filter(|leader| *leader != BrokerId::NONE) {
            by_leader.entry(leader).or_default().push((place, with));
        }
    }
    by_leader
}

/// A request for the batch at `offset` and nothing else.
fn first_batch(topic: String, topic_id: TopicId, partition: i32, offset: Offset) -> FetchRequest {
    let partition = FetchPartition {
        partition,
        fetch_offset: offset.0,
        partition_max_bytes: 1,
        ..FetchPartition::default()
    };
    let topics = vec![FetchTopic { topic, topic_id, partitions: vec![partition] }];
    FetchRequest { max_bytes: 1, topics, ..FetchRequest::default() }
}

fn timestamp_of(batch: &[u8]) -> Option<i64> {
    let header = BatchHeader::peek(batch).ok()?;
    Some(header.append_time().unwrap_or(header.base_timestamp))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_record_is_estimated_between_two_ends() {
        let mut ends = Ends::default();
        ends.push(10_000, 100);
        ends.push(12_000, 150);
        ends.push(20_000, 200);
        assert_eq!(ends.0, [(10_000, 100), (20_000, 200)], "ends are kept every five seconds");
        let now = (30_000, 400);
        assert_eq!(ends.time_of(99, now), None, "the record is older than all known ends");
        assert_eq!(ends.time_of(100, now), Some(10_000));
        assert_eq!(ends.time_of(150, now), Some(15_000));
        assert_eq!(ends.time_of(300, now), Some(25_000));
    }
}

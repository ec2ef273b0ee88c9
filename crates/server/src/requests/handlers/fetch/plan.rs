//! Reads all partitions of a fetch once, and registers the fetch to wait for more.

use std::slice;
use std::sync::Arc;

use kalda_extensions::events::{Event, Kind, OVERTAKEN_REMEDY, Subject};
use kalda_metadata::{Image, TopicImage};
use kalda_model::MonotonicMs;
use kalda_partitions::hosted::{
    FetchedRecords, HostedPartition, Isolation, ParkedFetch, ReadLimits, Reading, SwitchWait, Who,
};
use kalda_protocol::ErrorCode;
use kalda_security::Operation;

use super::view::Filtered;
use super::{Fetched, TopicRef, Wanted};
use crate::cluster::security::Access;
use crate::node::uncached::Pages;
use crate::requests::broker::Broker;

/// The limits and the reader of a fetch.
pub(super) struct Read<'a> {
    pub(super) broker: &'a Broker,
    pub(super) access: Access<'a>,
    /// Whether the client may not fetch as a follower.
    pub(super) is_refused: bool,
    /// Whether the client gets no records now, because it is above its quota.
    pub(super) is_paused: bool,
    pub(super) max_bytes: usize,
    pub(super) min_bytes: usize,
    pub(super) isolation: Isolation,
    pub(super) who: Who<'a>,
}

/// The result of one read.
pub(super) struct Outcome {
    pub(super) fetched: Vec<Fetched>,
    /// Whether to respond at once.
    pub(super) is_ready: bool,
    /// How many bytes are missing for `min_bytes`.
    pub(super) missing_bytes: usize,
    /// Whether records are left out because the replica is throttled.
    pub(super) is_throttled: bool,
    /// Whether there are no records, and some are on their way from the tier.
    pub(super) awaits_tier: bool,
    /// The results that must pass a filter before the client gets them.
    pub(super) views: Filtered,
}

impl Outcome {
    /// The bytes that count against the leader's replication quota.
    pub(super) fn throttled_bytes(fetched: &[Fetched]) -> usize {
        let throttled = fetched.iter().filter(|one| one.records.is_throttled);
        throttled.map(|one| one.records.len()).sum()
    }
}

impl Read<'_> {
    /// Reads the available records. The first batch may exceed all limits, so that the client
    /// always makes progress (KIP-74). Adds its time to `thread_us`, without the waits for the disk.
    pub(super) async fn once(&self, wanted: &[Wanted], thread_us: &mut i64) -> Outcome {
        let node = &self.broker.node;
        let (mut image, mut now_ms) = (node.image(), node.clock.monotonic_ms());
        let mut begun_us = node.clock.monotonic_us();
        let is_paused = self.is_paused || self.lacks_memory();
        let mut left = if is_paused { 0 } else { self.max_bytes };
        let mut found_bytes = 0;
        let mut is_ready = false;
        let mut throttled_left = self.throttled_max_bytes();
        let mut is_throttled = false;
        let mut fetched = Vec::with_capacity(wanted.len());
        let (mut views, mut switches) = (Filtered::new(), SwitchWait::default());
        for want in wanted {
            let limits = ReadLimits {
                max_bytes: want.max_bytes.min(left),
                at_least_one_batch: found_bytes == 0 && !is_paused,
                throttled_max_bytes: throttled_left,
                is_only_cached: true,
            };
            let mut view = None;
            let movable = self.movable(&image, want);
            let mut one = {
                let _pinned = match &movable {
                    None => None,
                    Some(hosted) => {
                        *thread_us += node.clock.monotonic_us() - begun_us;
                        let pinned = Box::pin(switches.pin(slice::from_ref(hosted))).await;
                        (image, now_ms) = (node.image(), node.clock.monotonic_ms());
                        begun_us = node.clock.monotonic_us();
                        Some(pinned)
                    }
                };
                self.read_one(&self.reading(&image, now_ms), want, limits, &mut view)
            };
            if let Some(missed) = one.records.uncached.take() {
                *thread_us += node.clock.monotonic_us() - begun_us;
                let again = |pages| {
                    (image, now_ms) = (node.image(), node.clock.monotonic_ms());
                    let limits = ReadLimits { is_only_cached: pages == Pages::Cached, ..limits };
                    let mut one =
                        self.read_one(&self.reading(&image, now_ms), want, limits, &mut view);
                    // A node that stops does not wait for its disk.
                    one.records.uncached.take().filter(|_| !node.is_stopping()).map_or(Ok(one), Err)
                };
                // Boxed because it is rare: a waiting fetch needs no memory for it.
                one = Box::pin(node.read_after(missed, again)).await;
                begun_us = node.clock.monotonic_us();
            }
            views.extend(view.map(|view| (fetched.len(), view)));
            let len = one.records.len();
            found_bytes += len;
            left = left.saturating_sub(len);
            if one.records.is_throttled {
                is_throttled |= len == 0 && one.records.readable_end.0 > want.fetch_offset;
                throttled_left = throttled_left.map(|bytes| bytes.saturating_sub(len));
            }
            is_ready |= one.error != ErrorCode::None
                || one.records.diverging.is_some()
                || one.records.preferred_read_replica.is_some()
                || one.records.is_on_older_segment;
            fetched.push(one);
        }
        is_ready |= found_bytes >= self.min_bytes;
        let missing_bytes = self.min_bytes.saturating_sub(found_bytes);
        let awaits_tier = found_bytes == 0 && fetched.iter().any(|one| one.records.awaits_tier());
        *thread_us += node.clock.monotonic_us() - begun_us;
        Outcome { fetched, is_ready, missing_bytes, is_throttled, awaits_tier, views }
    }

    /// Whether a consumer gets no records now, because they could be in memory until it has read them.
    #[inline]
    pub(super) fn lacks_memory(&self) -> bool {
        matches!(self.who, Who::Consumer { .. })
            && self.broker.clients.memory.responses.is_overdrawn()
    }

    /// The partition, if this broker moves any between its log directories. A follower does not await
    /// the switch, because its other partitions would delay their producers.
    #[inline]
    fn movable(&self, image: &Image, want: &Wanted) -> Option<Arc<HostedPartition>> {
        let may_wait =
            self.broker.replicas.moves.has_any() && matches!(self.who, Who::Consumer { .. });
        may_wait.then(|| self.find(image, want, |_| ()).ok())?
    }

    fn reading<'a>(&'a self, image: &'a Image, now_ms: MonotonicMs) -> Reading<'a> {
        let is_rack_aware = self.broker.clients.is_rack_aware;
        Reading { who: self.who, isolation: self.isolation, image, now_ms, is_rack_aware }
    }

    fn throttled_max_bytes(&self) -> Option<usize> {
        match self.who {
            Who::Replica { .. } => {
                let quota = &self.broker.replicas.replication_quotas.leader;
                quota.available(self.broker.node.clock.monotonic_ms())
            }
            Who::Consumer { .. } | Who::Repairer => None,
        }
    }

    /// Sets `filtered` to the view whose filter the records must pass.
    fn read_one(
        &self,
        reading: &Reading<'_>,
        want: &Wanted,
        limits: ReadLimits,
        filtered: &mut Option<Arc<TopicImage>>,
    ) -> Fetched {
        let allowed = self.check(&want.topic, reading);
        *filtered = None;
        let find = |()| self.find(reading.image, want, |view| *filtered = Some(Arc::clone(view)));
        let mut hosted = None;
        let read = allowed.and_then(find).and_then(|partition| {
            // Before the read, so that no later change is missed.
            if let Some(watch) = &want.watch {
                partition.tell(watch);
            }
            self.broker.replicas.read(hosted.insert(partition), want, reading, limits)
        });
        let read = match (read, &hosted) {
            (Err(ErrorCode::OffsetOutOfRange), Some(hosted)) if filtered.is_some() => {
                self.read_from_start(hosted, want, reading, limits)
            }
            (Err(error @ ErrorCode::OffsetOutOfRange), Some(hosted)) => {
                self.on_out_of_range(hosted, want.fetch_offset);
                Err(error)
            }
            (read, _) => read,
        };
        let (error, records) = match read {
            Ok(records) => (ErrorCode::None, records),
            Err(error) => (error, FetchedRecords::default()),
        };
        Fetched { topic: want.topic.clone(), partition: want.partition, error, records, hosted }
    }

    /// Notes that a consumer wants deleted records. The request does not name its group.
    #[cold]
    fn on_out_of_range(&self, hosted: &HostedPartition, offset: i64) {
        let start = hosted.with_log(|log, _| log.log_start_offset().0).unwrap_or(0);
        if !matches!(self.who, Who::Consumer { .. }) || !(0..start).contains(&offset) {
            return;
        }
        let text = format!(
            "has asked for offset {offset} of partition {}, whose records before {start} are deleted",
            hosted.index
        );
        let subject = Subject::topic(&hosted.topic, hosted.topic_id);
        let event = Event::new(Kind::Overtaken, subject, ErrorCode::OffsetOutOfRange.name(), &text);
        self.broker.node.note(event.by(self.access.caller.actor()).advising(OVERTAKEN_REMEDY));
    }

    /// Many clients commit only after a record that they get, so retention passes the offset of a view with
    /// rare matches. After an error, `auto.offset.reset=latest` would skip the matches that are still there.
    #[cold]
    fn read_from_start(
        &self,
        hosted: &Arc<HostedPartition>,
        want: &Wanted,
        reading: &Reading<'_>,
        limits: ReadLimits,
    ) -> Result<FetchedRecords, ErrorCode> {
        let start = hosted.with_log(|log, _| log.log_start_offset().0)?;
        if !(0..start).contains(&want.fetch_offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let want = Wanted { fetch_offset: start, last_fetched_epoch: -1, ..want.clone() };
        self.broker.replicas.read(hosted, &want, reading, limits)
    }

    /// Whether the client may read the topic. A topic id that does not exist is not refused.
    fn check(&self, topic: &TopicRef, reading: &Reading<'_>) -> Result<(), ErrorCode> {
        if self.is_refused {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        if matches!(self.who, Who::Replica { .. } | Who::Repairer) || !self.access.is_limited() {
            return Ok(());
        }
        let name = match topic {
            TopicRef::Name(name) => Some(&**name),
            TopicRef::Id(id) => reading.image.topics.by_id(*id).map(|topic| &*topic.name),
        };
        name.map_or(Ok(()), |name| self.access.topic(Operation::Read, name))
    }

    /// Registers `parked` with every partition. Returns `false` if a partition has changed since
    /// the read: the caller must read again instead of waiting.
    pub(super) fn park(
        &self,
        wanted: &[Wanted],
        seen: &[Fetched],
        parked: &Arc<ParkedFetch>,
    ) -> bool {
        let image = self.broker.node.image();
        for (want, seen) in wanted.iter().zip(seen) {
            let Ok(partition) = self.find(&image, want, |_| ()) else {
                // The partition was deleted: the client must get the error now.
                self.unpark(wanted, parked);
                return false;
            };
            if !partition.park(parked, self.isolation, &seen.records) {
                self.unpark(wanted, parked);
                return false;
            }
        }
        true
    }

    pub(super) fn unpark(&self, wanted: &[Wanted], parked: &Arc<ParkedFetch>) {
        let image = self.broker.node.image();
        for want in wanted {
            if let Ok(partition) = self.find(&image, want, |_| ()) {
                partition.unpark(parked);
            }
        }
    }

    /// The replica to read. A consumer of a view reads its source, and a follower its empty log.
    #[inline]
    fn find(
        &self,
        image: &Image,
        want: &Wanted,
        on_filter: impl FnOnce(&Arc<TopicImage>),
    ) -> Result<Arc<HostedPartition>, ErrorCode> {
        let mut topic = match &want.topic {
            TopicRef::Name(name) => {
                image.topics.by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)?
            }
            TopicRef::Id(id) => image.topics.by_id(*id).ok_or(ErrorCode::UnknownTopicId)?,
        };
        if topic.view.is_some() && matches!(self.who, Who::Consumer { .. }) {
            if topic.filter().is_some() {
                on_filter(topic);
            }
            topic = image.source_of(topic);
        }
        let hosted = self.broker.replicas.partitions.find(topic.id, want.partition);
        let hosted = hosted.filter(|_| topic.partitions.contains_key(&want.partition));
        hosted.ok_or_else(|| self.broker.node.why_not_hosted(topic, want.partition))
    }
}

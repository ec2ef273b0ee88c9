//! One partition that this broker leads, as one share group reads it: the pure state machine, the
//! log, and the requests that wait for either.
//!
//! It belongs to one leader epoch. One lock protects the state. It is held while records are read and
//! locked, and never across an await. Tasks write its changes to the share coordinator.

mod failed;
mod writing;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_coordinator::share::partition::{
    Acknowledged, Acknowledgement, Acquired, Acquisition, Clock, DeadLetters,
    Fetched as ReadRecords, FetchedBatch, Member, SharePartition, WriteId,
};
use kalda_coordinator::share::{Deliveries, ReadShareState, ShareKeyOf};
use kalda_metadata::Image;
use kalda_metadata::config::ShareStart;
use kalda_model::{LeaderEpoch, MonotonicMs, Offset};
use kalda_net::memory::Grant;
use kalda_partitions::hosted::{
    Count, FetchedRecords, HostedPartition, ParkedFetch, ReadLimits, Reading, Records, TopicRef,
    Wanted, Who,
};
use kalda_protocol::ErrorCode;
use kalda_records::RecordPlaces;
use kalda_registry::Registry;
use kalda_storage::Uncached;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, oneshot};

use super::persister;
use super::reading::{DECODED_MAX, Sizes, look_into};
use super::rules::GroupRules;
use super::waits::Waits;
use crate::coordinators::Coordinators;
use crate::node::uncached::{Pages, swap_errors};
use crate::replicas::Replicas;
use crate::replicas::tier::{Search, Sought};

/// What a share partition takes without records: itself, its key in the broker's map, and its small lists.
const IDLE_BYTES: usize = size_of::<LivePartition>() + 512;

/// A share partition.
#[derive(Debug)]
pub(crate) struct LivePartition {
    key: ShareKeyOf,
    hosted: Arc<HostedPartition>,
    leader_epoch: LeaderEpoch,
    state: OnceCell<Mutex<State>>,
    is_closed: AtomicBool,
    /// For the dead letters of a view. Fetches provide it.
    registry: Mutex<Option<Arc<Registry>>>,
    /// Whether a dead letter waits for a newer state of it.
    lacks_schema: AtomicBool,
}

#[derive(Debug)]
struct State {
    partition: SharePartition,
    /// Its part of the memory for queues.
    memory: Grant,
    state_epoch: i32,
    /// How large the records of the last read were.
    sizes: Sizes,
    /// The places in the batch of which members get a few records at a time.
    places: Option<RecordPlaces>,
    /// Whether a task is about to write the changes.
    is_write_due: bool,
    /// Whether a task writes dead letters.
    writes_dead_letters: bool,
    /// Whether the group has no session on this broker.
    is_retired: bool,
    /// Acknowledgements that wait for a write.
    acknowledging: Vec<(WriteId, oneshot::Sender<Result<(), ErrorCode>>)>,
    /// Fetches that wait for released records.
    waiting: Vec<Arc<ParkedFetch>>,
    /// Whether one of them waits because the group has as many records as it may have at once.
    is_full: bool,
}

/// An acknowledgement that is not stored yet. The sender is dropped if the partition is closed.
pub(crate) type Pending = oneshot::Receiver<Result<(), ErrorCode>>;

/// The records that a member got.
#[derive(Debug, Default)]
pub(crate) struct Fetched {
    pub(crate) records: Vec<Records>,
    pub(crate) acquired: Vec<Acquired>,
    /// The last read, if there was nothing more to read.
    pub(crate) seen: Option<FetchedRecords>,
    /// Whether the search for records has stopped early, so that other clients get their turn.
    pub(crate) has_more: bool,
    /// Whether so many records were decoded that the request should give way now.
    pub(crate) was_costly: bool,
}

impl Fetched {
    /// The size of the records in bytes.
    pub(crate) fn len(&self) -> usize {
        self.records.iter().map(Records::len).sum()
    }
}

impl LivePartition {
    pub(super) fn new(
        key: ShareKeyOf,
        hosted: Arc<HostedPartition>,
        leader_epoch: LeaderEpoch,
    ) -> Arc<Self> {
        let is_closed = AtomicBool::new(false);
        let (state, registry, lacks_schema) = Default::default();
        Arc::new(Self { key, hosted, leader_epoch, state, is_closed, registry, lacks_schema })
    }

    /// Whether this is the state for that leader epoch of the partition.
    pub(super) fn is_of(&self, hosted: &Arc<HostedPartition>, epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.hosted, hosted) && self.leader_epoch == epoch && !self.is_closed()
    }

    /// Whether this broker still leads the partition in the same epoch.
    pub(crate) fn is_led(&self) -> bool {
        !self.is_closed() && self.hosted.led_epoch() == Some(self.leader_epoch)
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Gives up the state. Waiting requests notice it.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        if let Some(state) = self.state.get() {
            let mut state = state.lock();
            state.acknowledging.clear();
            state.wake();
        }
    }

    /// Reads the state from the share coordinator, unless that has happened.
    pub(super) async fn load(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
    ) -> Result<(), ErrorCode> {
        let load = || async {
            let request =
                ReadShareState { key: self.key.clone(), leader_epoch: self.leader_epoch.0 };
            let stored =
                persister::ask(coordinators, request).await.map_err(|error| self.refused(error))?;
            let start = match stored.deliveries.start {
                Some(start) => start,
                None => self.first_offset(coordinators).await?,
            };
            let Deliveries { start: stored_start, batches, marks } = stored.deliveries;
            let mut partition = SharePartition::load(stored_start, start, &batches);
            let rules = GroupRules::of(coordinators, &coordinators.node.image(), &self.key.group);
            partition.resume(marks, &rules.partition, clock(coordinators));
            Ok(Mutex::new(State {
                partition,
                memory: coordinators.share_groups.memory.grant(),
                state_epoch: stored.state_epoch,
                sizes: Sizes::default(),
                places: None,
                is_write_due: false,
                writes_dead_letters: false,
                is_retired: false,
                acknowledging: Vec::new(),
                waiting: Vec::new(),
                is_full: false,
            }))
        };
        let state = match self.state.get() {
            Some(state) => state,
            // Boxed because it is rare: other requests need no memory for it.
            None => Box::pin(self.state.get_or_try_init(load)).await?,
        };
        // Stores the start of a new group, so that another leader does not choose a later one.
        let mut state = state.lock();
        state.is_retired = false;
        self.write_changes(coordinators, &mut state);
        Ok(())
    }

    /// The error for clients after one of the share coordinator.
    fn refused(&self, error: ErrorCode) -> ErrorCode {
        match error {
            // Another leader has read the state, or the group starts at another offset now.
            ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
                self.close();
                ErrorCode::NotLeaderOrFollower
            }
            ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator
            | ErrorCode::NetworkException => ErrorCode::CoordinatorNotAvailable,
            error => error,
        }
    }

    /// Where a group starts that has never read this partition.
    async fn first_offset(&self, coordinators: &Coordinators) -> Result<Offset, ErrorCode> {
        let rules = GroupRules::of(coordinators, &coordinators.node.image(), &self.key.group);
        let now_ms = coordinators.node.clock.wall_ms();
        let look = |pages: Pages| {
            let looked = self.hosted.try_leader_log(self.leader_epoch, |log, state| {
                let found = pages.allow(|| match rules.start {
                    ShareStart::Latest => Ok((state.high_watermark(), None)),
                    ShareStart::Earliest => Ok((log.log_start_offset(), None)),
                    ShareStart::Age { ms } => {
                        let sought = Sought::At(now_ms.0.saturating_sub(ms));
                        Ok((state.high_watermark(), Some(Search::begin(log, sought)?)))
                    }
                });
                swap_errors(found)
            });
            swap_errors(looked)
        };
        let (offset, search) = coordinators.node.read_cached(look).await?;
        let Some(search) = search else { return Ok(offset) };
        let (replicas, hosted) = (Arc::clone(&coordinators.replicas), Arc::clone(&self.hosted));
        let first = search.complete(replicas, hosted, None).await?;
        Ok(first.map_or(offset, |found| found.offset.min(offset)))
    }

    /// Locks the next records for a member, and reads them. Returns the first page that it misses if it has none yet.
    pub(crate) fn fetch(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        image: &Image,
        rules: &GroupRules,
        acquisition: &mut Acquisition,
        (max_bytes, pages): (usize, Pages),
    ) -> Result<Result<Fetched, Box<Uncached>>, ErrorCode> {
        let now_ms = coordinators.node.clock.monotonic_ms();
        let mut state = self.lock_for_fetch(coordinators)?;
        state.partition.expire(&rules.partition, now_ms);
        let mut records: Vec<Records> = Vec::new();
        let mut left_bytes = max_bytes;
        let (mut seen, mut missed) = (None, None);
        let (mut last_from, mut sent_last) = (None, None);
        let mut decoded = 0;
        let mut has_more = false;
        while !acquisition.is_over() && left_bytes > 0 {
            let Some(from) = state.partition.next_offset(&rules.partition) else {
                state.is_full = true;
                break;
            };
            // A client would skip a second excerpt of one batch.
            if last_from.replace(from) == Some(from) || Some(from) <= sent_last {
                break;
            }
            if decoded >= DECODED_MAX {
                has_more = true;
                break;
            }
            let limits = ReadLimits {
                max_bytes: left_bytes.min(state.sizes.of(acquisition.left())),
                at_least_one_batch: records.is_empty(),
                throttled_max_bytes: None,
                is_only_cached: pages == Pages::Cached,
            };
            let read = match self.read(&coordinators.replicas, image, rules, from, limits) {
                // The log was truncated at its start.
                Err(ErrorCode::OffsetOutOfRange) => {
                    let log_start = self
                        .hosted
                        .with_leader_log(self.leader_epoch, |log, _| log.log_start_offset())?;
                    if log_start <= from {
                        return Err(ErrorCode::OffsetOutOfRange);
                    }
                    state.partition.on_log_start(log_start);
                    continue;
                }
                // There is no other replica with these records. A group must not stop at them: Kafka's
                // client rejects damaged records too.
                Err(ErrorCode::CorruptMessage) => match self.hosted.damage_at(from) {
                    Some(damaged) => {
                        let (first, last) = (damaged.start, damaged.end.plus(-1));
                        let lost = FetchedBatch { first, last, is_hidden: true };
                        let found = ReadRecords { from, batches: &[lost], delayed: &[], keys: &[] };
                        state.partition.acquire(found, acquisition, &rules.partition, now_ms);
                        continue;
                    }
                    // This read has detected the damage. The next one ends before it.
                    None => self.read(&coordinators.replicas, image, rules, from, limits)?,
                },
                read => read?,
            };
            state.partition.on_log_start(read.log_start_offset);
            let looked = match read.uncached.clone() {
                Some(uncached) => Err(uncached),
                None => pages
                    .allow(|| {
                        look_into(
                            &read,
                            rules,
                            state.partition.keys_known_end(),
                            clock(coordinators),
                        )
                    })
                    .map_err(|uncached| read.records().rest_from(uncached)),
            };
            let (batches, Waits { delayed, keys }) = match looked {
                Ok(looked) => looked.map_err(|_| ErrorCode::KafkaStorageError)?,
                Err(uncached) => {
                    missed = Some(uncached);
                    break;
                }
            };
            if batches.batches.is_empty() {
                seen = Some(read);
                break;
            }
            state.sizes = batches.sizes();
            decoded += keys.len().max(delayed.len());
            let before = acquisition.ranges().last().map(|range| range.last);
            let found =
                ReadRecords { from, batches: &batches.batches, delayed: &delayed, keys: &keys };
            state.partition.acquire(found, acquisition, &rules.partition, now_ms);
            let is_new = |range: &&Acquired| before.is_none_or(|before| range.last > before);
            let mut new = acquisition.ranges().iter().filter(is_new);
            if let (Some(first), Some(last)) = (new.next(), acquisition.ranges().last()) {
                let first = before.map_or(first.first, |before| first.first.max(before.plus(1)));
                sent_last =
                    batches.batches.iter().map(|batch| batch.last).find(|end| *end >= last.last);
                for part in
                    batches.parts(read.records(), (first, last.last), &mut state.places, pages)
                {
                    left_bytes = left_bytes.saturating_sub(part.len());
                    records.push(part);
                }
            }
        }
        self.write_changes(coordinators, &mut state);
        if let Some(missed) = missed.filter(|_| records.is_empty()) {
            return Ok(Err(missed));
        }
        let acquired = acquisition.ranges().to_vec();
        let was_costly = decoded >= DECODED_MAX;
        let fetched = Fetched { records, acquired, seen, has_more, was_costly };
        self.hosted.traffic.add(Count::BytesOut, fetched.len());
        Ok(Ok(fetched))
    }

    fn read(
        &self,
        replicas: &Replicas,
        image: &Image,
        rules: &GroupRules,
        from: Offset,
        limits: ReadLimits,
    ) -> Result<FetchedRecords, ErrorCode> {
        let wanted = Wanted {
            topic: TopicRef::Id(self.key.topic_id),
            partition: self.key.partition,
            current_leader_epoch: self.leader_epoch.0,
            fetch_offset: from.0,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            max_bytes: limits.max_bytes,
            watch: None,
        };
        let reading = Reading {
            who: Who::Consumer { rack: None },
            isolation: rules.isolation,
            image,
            now_ms: replicas.node.clock.monotonic_ms(),
            is_rack_aware: false,
        };
        replicas.read(&self.hosted, &wanted, &reading, limits).map_err(|error| match error {
            ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => {
                ErrorCode::NotLeaderOrFollower
            }
            error => error,
        })
    }

    /// Handles the acknowledgements of a member. `Some` if they are being stored.
    pub(crate) fn acknowledge(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        rules: &GroupRules,
        member: Member,
        batches: &[Acknowledgement<'_>],
    ) -> Result<Option<Pending>, ErrorCode> {
        let now_ms = coordinators.node.clock.monotonic_ms();
        let mut state = self.lock()?;
        if !self.is_led() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let acknowledged =
            state.partition.acknowledge(member, batches, &rules.partition, now_ms)?;
        let Acknowledged::After(write) = acknowledged else { return Ok(None) };
        let (stored, pending) = oneshot::channel();
        state.acknowledging.push((write, stored));
        self.write_soon(coordinators, &mut state);
        Ok(Some(pending))
    }

    /// Releases records that a member has locked and does not get. Other fetches would not get them either, so
    /// none is woken.
    pub(crate) fn take_back(&self, member: Member, first: Offset, last: Offset) {
        if let Ok(mut state) = self.lock() {
            state.partition.take_back(member, first, last);
        }
    }

    pub(super) fn registry(&self) -> Option<Arc<Registry>> {
        self.registry.lock().clone()
    }

    pub(crate) fn set_registry(&self, registry: Arc<Registry>) {
        *self.registry.lock() = Some(registry);
    }

    pub(super) fn on_lack_of_schema(&self) {
        self.lacks_schema.store(true, Ordering::Release);
    }

    pub(crate) fn take_lack_of_schema(&self) -> bool {
        self.lacks_schema.swap(false, Ordering::AcqRel)
    }

    /// Releases the records of a member whose session has ended.
    pub(crate) fn on_session_end(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        rules: &GroupRules,
        member: Member,
    ) {
        if let Ok(mut state) = self.lock() {
            state.partition.on_session_end(member, &rules.partition);
            state.wake_if_available();
            self.write_changes(coordinators, &mut state);
        }
    }

    /// Called when the group has no session on this broker any more. The state is given back as soon as
    /// it is stored: until another member fetches, the group can start at another offset.
    pub(super) fn retire(self: &Arc<Self>, coordinators: &Coordinators) {
        if let Ok(mut state) = self.lock() {
            state.is_retired = true;
        }
        self.leave_if_retired(coordinators);
    }

    fn leave_if_retired(self: &Arc<Self>, coordinators: &Coordinators) {
        let is_idle = |state: &State| {
            state.is_retired
                && !state.is_write_due
                && !state.partition.is_writing()
                && !state.writes_dead_letters
        };
        if self.lock().is_ok_and(|state| is_idle(&state)) {
            coordinators.share_groups.partitions.remove(self);
            self.close();
        }
    }

    /// Registers a fetch that waits for records. Returns `false` if there is something to do already.
    pub(crate) fn park(
        &self,
        parked: &Arc<ParkedFetch>,
        rules: &GroupRules,
        seen: Option<&FetchedRecords>,
    ) -> bool {
        let Ok(mut state) = self.lock() else { return false };
        state.waiting.push(Arc::clone(parked));
        // Without a read, the group has all the records that it may have at once.
        seen.is_none_or(|seen| self.hosted.park(parked, rules.isolation, seen))
    }

    pub(crate) fn unpark(&self, parked: &Arc<ParkedFetch>) {
        self.hosted.unpark(parked);
        if let Some(state) = self.state.get() {
            state.lock().waiting.retain(|other| !Arc::ptr_eq(other, parked));
        }
    }

    /// The next dead letters. Without any, the task that writes them ends.
    pub(super) fn next_dead_letters(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        rules: &GroupRules,
        max: i64,
    ) -> Vec<DeadLetters> {
        let Ok(mut state) = self.lock() else { return Vec::new() };
        let letters = state.partition.dead_letters(&rules.partition, max);
        if letters.is_empty() {
            state.writes_dead_letters = false;
            self.write_changes(coordinators, &mut state);
            drop(state);
            self.leave_if_retired(coordinators);
        }
        letters
    }

    /// Dead letters are written, so their records are done.
    pub(super) fn on_dead_letters(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        written: &[DeadLetters],
    ) {
        let Ok(mut state) = self.lock() else { return };
        written.iter().for_each(|letters| state.partition.on_dead_letters(letters));
        state.wake_if_available();
        self.write_changes(coordinators, &mut state);
    }

    pub(super) fn key(&self) -> &ShareKeyOf {
        &self.key
    }

    pub(crate) fn hosted(&self) -> &Arc<HostedPartition> {
        &self.hosted
    }

    /// When the next lock may end.
    pub(crate) fn next_deadline_ms(&self) -> Option<MonotonicMs> {
        self.lock().ok()?.partition.next_deadline_ms()
    }

    /// Also tells the partition how far it may read ahead now.
    fn lock_for_fetch(
        &self,
        coordinators: &Coordinators,
    ) -> Result<parking_lot::MutexGuard<'_, State>, ErrorCode> {
        let shares = &coordinators.share_groups;
        let count = shares.partitions.count();
        let mut state = self.lock()?;
        let bytes_max = shares.memory.bytes_max(state.memory.bytes(), count);
        state.partition.set_bytes_max(bytes_max);
        Ok(state)
    }

    fn lock(&self) -> Result<parking_lot::MutexGuard<'_, State>, ErrorCode> {
        let state = self.state.get().filter(|_| !self.is_closed());
        state.map(Mutex::lock).ok_or(ErrorCode::NotLeaderOrFollower)
    }
}

fn clock(coordinators: &Coordinators) -> Clock {
    let clock = &coordinators.node.clock;
    Clock { now_ms: clock.monotonic_ms(), wall_ms: clock.wall_ms() }
}

impl State {
    fn measure(&mut self) {
        let places = self.places.as_ref().map_or(0, RecordPlaces::size_bytes);
        self.memory.resize(IDLE_BYTES + self.partition.size_bytes() + places);
    }

    /// Wakes the waiting fetches if there are records for them: released ones, or new ones after the
    /// group had too many.
    fn wake_if_available(&mut self) {
        if self.is_full || self.partition.has_released() {
            self.wake();
        }
    }

    fn wake(&mut self) {
        self.is_full = false;
        self.waiting.drain(..).for_each(|parked| parked.wake());
    }
}

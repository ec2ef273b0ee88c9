//! One partition that this broker leads, as one share group reads it: the pure state machine, the
//! log, and the requests that wait for either.
//!
//! It belongs to one leader epoch. One lock protects the state. It is held while records are read and
//! locked, and never across an await. Tasks write its changes to the share coordinator.

mod fetching;
mod steps;
mod writing;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_coordinator::share::partition::{
    Acknowledged, Acknowledgement, Acquired, Clock, Company, DeadLetters, Manner, Member,
    SharePartition, ShareSettings, WriteId,
};
use kalda_coordinator::share::{Deliveries, ReadShareState, ShareKeyOf};
use kalda_metadata::config::ShareStart;
use kalda_model::{LeaderEpoch, MonotonicMs, Offset};
use kalda_net::memory::Grant;
use kalda_partitions::hosted::{FetchedRecords, HostedPartition, ParkedFetch, Records};
use kalda_protocol::ErrorCode;
use kalda_records::RecordPlaces;
use kalda_registry::Registry;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, oneshot};

use super::persister;
use super::reading::Sizes;
use super::rules::GroupRules;
use crate::coordinators::Coordinators;
use crate::node::uncached::{Pages, swap_errors};
use crate::replicas::tier::{Search, Sought};

/// What a share partition takes without records: itself, its key in the broker's map, and its small lists.
const IDLE_BYTES: usize = size_of::<LivePartition>() + 512;

/// How long a share partition stays open after a request without a session.
const KEPT_OPEN_MS: i64 = 60_000;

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
    /// Offsets whose records are known to wait for no time.
    timeless: std::ops::Range<Offset>,
    /// Whether a task is about to write the changes.
    is_write_due: bool,
    /// Whether a task writes dead letters.
    writes_dead_letters: bool,
    /// Whether the group has no session on this broker.
    is_retired: bool,
    /// Until then it stays open for workers without a session.
    kept_until_ms: MonotonicMs,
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
    /// Whether the member must get no other record beside these.
    pub(crate) is_alone: bool,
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
            let Deliveries { start: stored_start, batches, marks, outcomes } = stored.deliveries;
            let mut partition = SharePartition::load(stored_start, start, &batches);
            let rules = GroupRules::of(coordinators, &coordinators.node.image(), &self.key.group);
            partition.resume(marks, outcomes, &rules.partition, clock(coordinators));
            Ok(Mutex::new(State {
                partition,
                memory: coordinators.share_groups.memory.grant(),
                state_epoch: stored.state_epoch,
                sizes: Sizes::default(),
                places: None,
                timeless: Offset::ZERO..Offset::ZERO,
                is_write_due: false,
                writes_dead_letters: false,
                is_retired: false,
                kept_until_ms: MonotonicMs(i64::MIN),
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

    /// Handles the acknowledgements of a member. `Some` if they are being stored.
    pub(crate) fn acknowledge(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        rules: &GroupRules,
        (member, manner): (Member, Manner<'_>),
        batches: &[Acknowledgement<'_>],
    ) -> Result<Option<Pending>, ErrorCode> {
        let now_ms = coordinators.node.clock.monotonic_ms();
        let mut state = self.lock()?;
        if !self.is_led() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let acknowledged =
            state.partition.acknowledge_in(manner, member, batches, &rules.partition, now_ms)?;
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

    /// Releases records that were locked only to see that they are there.
    pub(crate) fn put_back(&self, member: Member, acquired: &[Acquired]) {
        if let Ok(mut state) = self.lock() {
            acquired
                .iter()
                .for_each(|range| state.partition.take_back(member, range.first, range.last));
            state.wake_if_available();
        }
    }

    /// See [`SharePartition::prolong`].
    pub(crate) fn prolong(
        &self,
        member: Member,
        offsets: (Offset, Offset),
        until_ms: MonotonicMs,
        company: Company,
    ) {
        if let Ok(mut state) = self.lock() {
            state.partition.prolong(member, offsets, until_ms, company);
        }
    }

    /// A worker without a session uses the partition, and will soon come again.
    pub(crate) fn keep_open(&self, now_ms: MonotonicMs) {
        if let Ok(mut state) = self.lock() {
            state.kept_until_ms = now_ms + KEPT_OPEN_MS;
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
        end: fn(&mut SharePartition, Member, &ShareSettings),
    ) {
        if let Ok(mut state) = self.lock() {
            end(&mut state.partition, member, &rules.partition);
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
                && !(state.is_write_due
                    || state.partition.is_writing()
                    || state.writes_dead_letters)
                && state.kept_until_ms < coordinators.node.clock.monotonic_ms()
                && !state.partition.has_locks()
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

    pub(crate) fn key(&self) -> &ShareKeyOf {
        &self.key
    }

    pub(crate) fn hosted(&self) -> &Arc<HostedPartition> {
        &self.hosted
    }

    /// When the next lock may end.
    pub(crate) fn next_deadline_ms(&self) -> Option<MonotonicMs> {
        self.lock().ok()?.partition.next_deadline_ms()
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

//! A hosted partition: its log, its replication state and its waiting requests, behind one short
//! lock.
//!
//! The lock is held for an append or for planning a read, never during an await, an fsync or a
//! transfer to a client.

mod append;
mod before_disk;
mod condition;
mod damage;
mod diskless;
mod erase;
mod eviction;
mod expiry;
mod fault;
mod fetched;
mod flush;
mod follow;
mod handover;
mod import;
mod lead;
mod lock;
mod observe;
mod outdated;
mod read;
mod refusals;
mod relocate;
mod scrub;
mod shortage;
mod shrunk;
mod switch_gate;
mod tier;
mod traffic;
mod transactions;
mod waits;
mod watch;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use kalda_metadata::PartitionRegistration;
use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset, TopicId};
use kalda_protocol::ErrorCode;
use kalda_replication::{Acks, Effects, Metadata, NewRole, Partition, Refused};
use kalda_storage::{FollowerClock, Log, LogConfig, Route};
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

pub use append::{AppendRefused, Appending};
pub use before_disk::ReplicaSize;
pub use condition::AppendCondition;
pub use damage::{LeaderCopy, RepairStep};
pub use diskless::Gathered;
pub use erase::Erasure;
pub use eviction::EvictedPage;
pub use expiry::retention_end;
pub use fetched::{FetchedRecords, Records};
pub use follow::{Copied, FollowError, Followed, NextFetch, ToFetch};
pub use handover::Succession;
pub use import::Imported;
pub use lead::Registered;
pub use observe::ObservedPartition;
pub use read::{Isolation, ReadLimits, Reading, Wanted, Who};
pub use relocate::Switch;
pub use scrub::Scrubbed;
pub use shrunk::Closed;
pub use switch_gate::{Pinned, SwitchWait};
pub use traffic::{COUNTS, Count, ReplicaStatus, Traffic};
pub use transactions::{MarkerToAppend, VerificationGuard};
pub use waits::{Deferred, ParkedFetch, PendingProduce, ProduceWaits};
pub use watch::{FetchSignals, TopicRef, Watch};

use crate::damages::Damages;
use crate::directory::DataDirectory;
use crate::fetcher_inbox::Inbox;
use crate::isr_changes::IsrChanges;
use crate::leases::{Lease, Leases};
use crate::open_files::PartitionFiles;
use crate::producer_budget::{ProducerBudget, Share};
use crate::topic_settings::{TopicSettings, Writer};
use damage::Damage;
use handover::Handover;
use lock::{StateGuard, StateLock};
use switch_gate::SwitchGate;
use transactions::Verifications;
use waits::ProduceWait;
use watch::{Committed, Progress};

/// A partition with a replica on this broker.
#[derive(Debug)]
pub struct HostedPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The index of the partition in its topic.
    pub index: i32,
    /// The topic's id.
    pub topic_id: TopicId,
    /// Counts the requests.
    pub traffic: Traffic,
    /// Since when this broker hosts it.
    pub since_ms: MonotonicMs,
    directory: RwLock<Arc<DataDirectory>>,
    /// The log opens its files through this.
    files: Arc<PartitionFiles>,
    /// The settings for validation, which runs without the lock. The log has its own copy of its
    /// part.
    settings: RwLock<Arc<TopicSettings>>,
    /// Whether the partition is in the flusher's queue.
    is_queued: AtomicBool,
    /// Whether the topic is diskless, and the number of batches on their way to the store.
    gathering: AtomicU32,
    /// The id for [`HostedPartition::followed`], or [`BrokerId::NONE`]. Written under the lock.
    followed: AtomicI32,
    /// The number of patches so far. Written under the lock.
    patches: AtomicU32,
    /// Until this time, the last page of the log counts as cached.
    next_probe_ms: AtomicI64,
    /// Notified when a flush has ended.
    flush_ended: Condvar,
    /// Held while segments are replaced, and by code that relies on their staying the same.
    rewriting: Mutex<()>,
    switch_gate: SwitchGate,
    isr_changes: Arc<IsrChanges>,
    damages: Arc<Damages>,
    me: Weak<Self>,
    leases: Arc<Leases>,
    state: StateLock,
}

/// The parts of a new [`HostedPartition`].
pub struct Hosting {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The index of the partition in its topic.
    pub index: i32,
    /// The topic's id.
    pub topic_id: TopicId,
    /// The log directory that contains the log.
    pub directory: Arc<DataDirectory>,
    /// The id of this broker.
    pub local: BrokerId,
    /// The open log.
    pub log: Log,
    /// The disk with which the log was opened.
    pub files: Arc<PartitionFiles>,
    /// The high watermark in the checkpoint of the previous run.
    pub high_watermark: Offset,
    /// The topic's settings.
    pub settings: Arc<TopicSettings>,
    /// Receives partitions whose ISR must change.
    pub isr_changes: Arc<IsrChanges>,
    /// Receives partitions with a damaged log.
    pub damages: Arc<Damages>,
    /// Lets the leader acknowledge alone.
    pub leases: Arc<Leases>,
    /// Limits the memory of producer ids.
    pub producer_budget: Arc<ProducerBudget>,
    /// The monotonic clock.
    pub now_ms: MonotonicMs,
}

#[derive(Debug)]
struct State {
    log: Log,
    partition: Partition,
    /// A copy from the settings, so that no append can pass a change of it.
    writer: Writer,
    /// Set by the first producer with `acks=1`, if there are followers.
    lease: Option<Arc<Lease>>,
    produce_waits: Vec<ProduceWait>,
    fetch_waits: Vec<Arc<ParkedFetch>>,
    /// Waiting `read_committed` fetches. The end of a transaction can make many records visible to
    /// them at once.
    committed_waits: Vec<Arc<ParkedFetch>>,
    /// The fetch sessions of consumers that contain this partition.
    watches: Vec<Watch>,
    /// Waiting fetches and fetch sessions of replicas. They read up to the log end offset.
    replica_waits: Vec<Arc<ParkedFetch>>,
    replica_watches: Vec<Watch>,
    /// Requests that wait until the log start offset has moved on all replicas.
    start_waits: Vec<ProduceWait>,
    /// The log start offset that survives a crash. A follower confirms no later one, whatever has moved its start.
    saved_start: Offset,
    /// The fetcher that copies from the leader. Weak, because its inbox may hold this partition.
    fetcher: Weak<Inbox>,
    /// The last stable offset at the last notification, and whether it was equal to the high
    /// watermark.
    stable_seen: Offset,
    is_settled: bool,
    verifications: Verifications,
    refusals: refusals::Refusals,
    producer_expiry: expiry::ProducerExpiry,
    producer_share: Share,
    /// Only a compacted log has one.
    follower_clock: Option<Box<FollowerClock>>,
    handover: Handover,
    /// The number of reads from the tier that have ended.
    tier_reads: u32,
    damage: Damage,
    approach: outdated::Approach,
    erasures: Vec<Erasure>,
    /// Appends above the high watermark: end offset and size in bytes.
    unseen: VecDeque<(Offset, usize)>,
    /// When the oldest unflushed record was appended, in page-cache mode.
    unflushed_since_ms: Option<MonotonicMs>,
    /// A flusher is working on the log, without the lock.
    is_flushing: bool,
    /// When it began, on the monotonic clock in microseconds.
    flush_begun_us: i64,
    /// Another flusher came in the meantime, or more records.
    flush_again: bool,
    /// The descriptors of its files are needed, so a sync of the journal is not enough.
    must_sync_files: bool,
    /// Set after the partition was deleted or its directory failed: the error for all requests.
    gone: Option<ErrorCode>,
}

impl HostedPartition {
    /// Hosts a log with the role in `registration`.
    pub fn new(hosting: Hosting, registration: &PartitionRegistration) -> Arc<Self> {
        let Hosting { topic, index, topic_id, directory, local, log, settings, .. } = hosting;
        // Only committed records leave the disk (KAFKA-16452).
        let high_watermark = hosting.high_watermark.max(log.local_start_offset());
        let end = log.log_end_offset();
        let partition = Partition::new(local, settings.replication, end, high_watermark);
        let saved_start = log.log_start_offset();
        let state = State {
            log,
            partition,
            writer: settings.writer,
            lease: None,
            produce_waits: Vec::new(),
            fetch_waits: Vec::new(),
            committed_waits: Vec::new(),
            watches: Vec::new(),
            replica_waits: Vec::new(),
            replica_watches: Vec::new(),
            start_waits: Vec::new(),
            saved_start,
            fetcher: Weak::new(),
            stable_seen: Offset::ZERO,
            is_settled: true,
            verifications: Verifications::default(),
            refusals: refusals::Refusals::default(),
            producer_expiry: expiry::ProducerExpiry::default(),
            producer_share: Share::of(hosting.producer_budget),
            follower_clock: None,
            handover: Handover::default(),
            tier_reads: 0,
            damage: Damage::default(),
            approach: outdated::Approach::default(),
            erasures: Vec::new(),
            unseen: VecDeque::new(),
            unflushed_since_ms: None,
            is_flushing: false,
            flush_begun_us: 0,
            flush_again: false,
            must_sync_files: false,
            gone: None,
        };
        let files = hosting.files;
        let hosted = Arc::new_cyclic(|me| Self {
            topic,
            index,
            since_ms: hosting.now_ms,
            topic_id,
            traffic: Traffic::default(),
            directory: RwLock::new(directory),
            files,
            settings: RwLock::new(settings),
            is_queued: AtomicBool::new(false),
            gathering: AtomicU32::new(0),
            followed: AtomicI32::new(BrokerId::NONE.0),
            patches: AtomicU32::new(0),
            next_probe_ms: AtomicI64::new(i64::MIN),
            flush_ended: Condvar::new(),
            rewriting: Mutex::default(),
            switch_gate: SwitchGate::default(),
            isr_changes: hosting.isr_changes,
            damages: hosting.damages,
            me: Weak::clone(me),
            leases: hosting.leases,
            state: StateLock::new(state, Weak::clone(me)),
        });
        hosted.files.set_holder(&hosted.me);
        hosted.attach(&mut hosted.state.lock().log, &hosted.directory());
        hosted.set_diskless(hosted.settings.read().is_diskless);
        hosted.on_metadata(registration, hosting.now_ms);
        if hosted.state.lock().log.has_deleted_damage() {
            hosted.queue_repair();
        }
        hosted
    }

    /// The log directory of the partition.
    pub fn directory(&self) -> Arc<DataDirectory> {
        Arc::clone(&self.directory.read())
    }

    /// Applies a new registration of the partition. The caller must notify the fetchers too.
    pub fn on_metadata(&self, registration: &PartitionRegistration, now_ms: MonotonicMs) {
        self.on_succession(registration, Succession::Abrupt, now_ms);
    }

    /// Takes the role in `registration`.
    fn take_role(
        &self,
        state: &mut State,
        registration: &PartitionRegistration,
        now_ms: MonotonicMs,
    ) {
        if state.log.is_interrupted() {
            // Finish an interrupted truncation while this replica is still a follower. If that
            // fails, the next access tries again.
            let _short = self.resume(state);
        }
        let metadata = Metadata {
            leader: registration.leader,
            leader_epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            replicas: &registration.replicas,
            isr: &registration.isr,
            has_elr: !registration.elr.is_empty(),
            is_recovering: registration.leader_recovery_state != 0,
        };
        let was_in_isr = state.partition.is_in_isr();
        let effects = state.partition.on_metadata(&metadata, now_ms);
        if !was_in_isr && state.partition.is_in_isr() {
            self.on_added_to_isr(state);
        }
        self.note_followed(state);
        match effects.new_role {
            // The epoch start must be in the log before any request is served.
            Some(NewRole::Leader(epoch)) => state.log.assign_epoch_start(epoch),
            // The follower's appends do not count for waiting consumers of the former leader.
            Some(NewRole::Follower) => state.unseen.clear(),
            None => {}
        }
        self.perform(state, effects);
        if effects.new_role.is_some() {
            state.on_change();
        }
    }

    /// Applies the topic's settings if they differ. They may have changed together with its
    /// replicas.
    pub fn on_settings_if_new(self: &Arc<Self>, settings: &Arc<TopicSettings>) {
        if *self.settings.read() != *settings {
            self.on_settings(Arc::clone(settings));
        }
    }

    /// Applies changed settings of the topic.
    pub fn on_settings(self: &Arc<Self>, settings: Arc<TopicSettings>) {
        let mut state = self.state.lock();
        state.with_log(|log, _| log.set_config(Arc::clone(&settings.log)));
        let effects = state.partition.on_settings(settings.replication);
        state.writer = settings.writer;
        self.set_diskless(settings.is_diskless);
        *self.settings.write() = settings;
        self.perform(&mut state, effects);
        let is_dirty = state.log.flushed_offset() < state.log.log_end_offset();
        drop(state);
        if is_dirty {
            self.queue_flush();
        }
    }

    /// Fails all waiting requests with `error`, and serves nothing from now on.
    pub fn retire(&self, error: ErrorCode) {
        let mut state = self.state.lock();
        state.gone = Some(error);
        self.note_followed(&state);
        state.handover = Handover::default();
        let State { produce_waits, start_waits, .. } = &mut *state;
        for wait in produce_waits.drain(..).chain(start_waits.drain(..)) {
            wait.fail(error);
        }
        state.on_change();
    }

    /// The directory is about to be renamed. A running flush must not treat that as a disk error.
    pub fn on_deleted(&self) {
        let mut state = self.state.lock();
        let _at_disk = self.state.at_disk(&state);
        state.log.on_deleted();
    }

    /// Prevents other threads from replacing segments until the returned guard is dropped.
    pub fn rewrite(&self) -> MutexGuard<'_, ()> {
        self.rewriting.lock()
    }

    /// Like [`HostedPartition::rewrite`], but returns `None` if another thread holds the lock.
    pub fn try_rewrite(&self) -> Option<MutexGuard<'_, ()>> {
        self.rewriting.try_lock()
    }

    /// The settings of the log.
    pub fn log_config(&self) -> Arc<LogConfig> {
        Arc::clone(&self.settings.read().log)
    }

    /// `file.delete.delay.ms`.
    pub fn file_delete_delay_ms(&self) -> i64 {
        self.settings.read().log.file_delete_delay_ms
    }

    /// Runs `work` on the log. For everything except appends and fetches.
    pub fn with_log<T>(
        &self,
        work: impl FnOnce(&mut Log, &Partition) -> T,
    ) -> Result<T, ErrorCode> {
        let mut state = self.serving()?;
        Ok(state.with_log(work))
    }

    /// Like [`HostedPartition::with_log`], but only on the leader.
    pub fn with_leader_log<T>(
        &self,
        known: LeaderEpoch,
        work: impl FnOnce(&mut Log, &Partition) -> T,
    ) -> Result<T, ErrorCode> {
        let mut state = self.serving()?;
        state.partition.check_leader(known).map_err(refused)?;
        Ok(state.with_log(work))
    }

    /// Puts the partition into the flusher's queue, unless it is there already.
    pub fn queue_flush(self: &Arc<Self>) {
        self.queue_on(Route::Direct);
    }

    fn queue_on(self: &Arc<Self>, route: Route) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            self.directory.read().flusher.mark(Arc::clone(self) as _, route);
        }
    }

    /// Lets the partition's log use the journal of `directory`.
    fn attach(&self, log: &mut Log, directory: &DataDirectory) {
        let owner = Weak::clone(&self.me);
        log.attach(Arc::clone(&directory.journal), (self.topic_id, self.index), owner);
    }

    /// Performs the effects of a replication event, under the lock.
    fn perform(&self, state: &mut State, effects: Effects) {
        state.perform(effects);
        if effects.has_proposal
            && let Some(me) = self.me.upgrade()
        {
            self.isr_changes.add(me);
        }
    }

    #[inline]
    fn serving(&self) -> Result<StateGuard<'_>, ErrorCode> {
        let mut state = self.state.lock_soon().ok_or(ErrorCode::KafkaStorageError)?;
        if let Some(error) = state.gone {
            return Err(error);
        }
        if state.log.is_interrupted() {
            self.resume(&mut state)?;
        }
        Ok(state)
    }
}

impl State {
    /// Performs the effects of a replication event. Readers are woken before producers, so that an
    /// acknowledged producer finds its records in the next fetch.
    fn perform(&mut self, effects: Effects) {
        if let Some(high_watermark) = effects.high_watermark {
            self.on_high_watermark(high_watermark);
        }
        let (partition, lease) = (&self.partition, self.lease.as_deref());
        let is_done = |wait: &ProduceWait| is_acknowledged(partition, lease, wait.end, wait.acks);
        if effects.local_end.is_some() || effects.high_watermark.is_some() {
            self.produce_waits.retain(|wait| match is_done(wait) {
                true => {
                    wait.complete();
                    false
                }
                false => !wait.is_cancelled(),
            });
        }
        if let Some(why) = effects.waits_refused {
            self.refuse_waits(why);
        }
    }

    fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.log.on_high_watermark(high_watermark);
        if !(self.replica_watches.is_empty() && self.replica_waits.is_empty()) {
            watch::hurry(&mut self.replica_watches);
            self.replica_waits.iter().for_each(|parked| parked.hurry());
        }
        let mut visible_bytes = 0;
        while let Some((end, bytes)) = self.unseen.front()
            && *end <= high_watermark
        {
            visible_bytes += bytes;
            self.unseen.pop_front();
        }
        if visible_bytes > 0 {
            self.fetch_waits.retain(|parked| !parked.on_bytes(visible_bytes));
        }
        self.notify_readers(high_watermark, visible_bytes);
    }

    /// Fails the producers whose records cannot be acknowledged as requested.
    fn refuse_waits(&mut self, why: Refused) {
        let error = match why {
            Refused::NotEnoughReplicas => ErrorCode::NotEnoughReplicasAfterAppend,
            why => refused(why),
        };
        let is_of_all = why != Refused::NotEnoughReplicas;
        for wait in self.produce_waits.extract_if(.., |wait| is_of_all || wait.acks == Acks::All) {
            wait.fail(error);
        }
        if is_of_all {
            self.start_waits.drain(..).for_each(|wait| wait.fail(error));
        }
    }

    /// Ends all waiting fetches: after a change of leader, log start or log end, and when the
    /// partition is removed.
    fn on_change(&mut self) {
        let State { fetch_waits, committed_waits, replica_waits, .. } = self;
        for parked in fetch_waits.drain(..).chain(committed_waits.drain(..)) {
            parked.wake();
        }
        replica_waits.drain(..).for_each(|parked| parked.wake());
        watch::on_change(&mut self.watches);
        watch::on_change(&mut self.replica_watches);
    }

    /// Notifies `read_committed` fetches and all fetch sessions. While no transaction is open, all
    /// new bytes are visible. Otherwise only a read can find how much is.
    fn notify_readers(&mut self, high_watermark: Offset, visible_bytes: usize) {
        if self.committed_waits.is_empty() && self.watches.is_empty() {
            return;
        }
        let stable = self.log.last_stable_offset(high_watermark);
        let was_settled = std::mem::replace(&mut self.is_settled, stable == high_watermark);
        let committed = if was_settled && self.is_settled {
            self.committed_waits.retain(|parked| !parked.on_bytes(visible_bytes));
            Committed::AllVisible
        } else if stable > self.stable_seen {
            self.committed_waits.drain(..).for_each(|parked| parked.wake());
            Committed::More
        } else {
            Committed::Nothing
        };
        self.stable_seen = stable;
        watch::on_progress(&mut self.watches, Progress { visible_bytes, committed });
    }

    /// Sets the state that later notifications are compared with.
    fn note_stable(&mut self) {
        let high_watermark = self.partition.high_watermark();
        self.stable_seen = self.log.last_stable_offset(high_watermark);
        self.is_settled = self.stable_seen == high_watermark;
    }

    /// Runs `work` on the log, and notifies the fetch sessions if the log start offset changed.
    fn with_log<T>(&mut self, work: impl FnOnce(&mut Log, &Partition) -> T) -> T {
        let began = self.log.log_start_offset();
        let done = work(&mut self.log, &self.partition);
        let begins = self.log.log_start_offset();
        if begins != began {
            assert!(
                begins <= self.partition.high_watermark(),
                "only committed records are deleted"
            );
            watch::on_change(&mut self.watches);
            watch::on_change(&mut self.replica_watches);
        }
        done
    }
}

/// Whether a producer gets its response for the records below `end`. A leader without a lease may have been
/// replaced, and acknowledges only what is committed.
#[inline]
fn is_acknowledged(partition: &Partition, lease: Option<&Lease>, end: Offset, acks: Acks) -> bool {
    let is_safe = || partition.high_watermark() >= end || lease.is_some_and(Lease::is_valid);
    partition.is_acknowledged(end, acks) && (acks != Acks::Leader || is_safe())
}

/// The error code for a refused request.
fn refused(refused: Refused) -> ErrorCode {
    match refused {
        Refused::NotLeader => ErrorCode::NotLeaderOrFollower,
        Refused::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        Refused::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
        Refused::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
    }
}

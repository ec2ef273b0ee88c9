//! Fetch sessions (KIP-227): a client sends its partitions once. After that, requests and responses
//! contain only changes.
//!
//! A fetch reads only marked partitions ([`FetchSignals`]): those that the request names, those
//! with new records, those with unread records, and those whose last response had an error.
//! `max.incremental.fetch.session.cache.slots` limits the number of sessions, and the memory of the
//! node their size. Clients without a session get full responses.

mod slots;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use kalda_env::Rng;
use kalda_model::MonotonicMs;
use kalda_partitions::hosted::{FetchSignals, HostedPartition};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest};
use parking_lot::Mutex;

use super::{Fetched, TopicRef, Wanted, replica};
use slots::{Sent, Slots};

/// A session must be unused for this long before it is removed
/// (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_MS_MIN: i64 = 120_000;
/// A replica fetches all the time. After this time without a fetch, it has given up its session.
const ABANDONED_MS: i64 = 30_000;
/// The session epoch of a request without a session.
const NO_SESSION: i32 = -1;
/// The session epoch that creates a session.
const INITIAL: i32 = 0;

/// From this version on, topics have ids instead of names.
const TOPIC_IDS: i16 = 13;

impl Sent {
    fn of(fetched: &Fetched) -> Self {
        if fetched.error != ErrorCode::None {
            return Self::ERROR;
        }
        Self {
            high_watermark: fetched.records.high_watermark.0,
            log_start_offset: fetched.records.log_start_offset.0,
        }
    }
}

/// The properties of a session that never change.
#[derive(Clone, Copy, Debug)]
struct Kind {
    /// Whether topics have ids. A client that changes this must create a new session.
    by_topic_id: bool,
    is_of_replica: bool,
}

#[derive(Debug)]
struct Session {
    /// The expected epoch of the next request.
    next_epoch: i32,
    kind: Kind,
    partitions: Slots,
    /// The partition that comes first in the next response. It changes, so that every partition
    /// gets its turn.
    first: u32,
    used_ms: MonotonicMs,
    /// Its part of [`FetchSessions::bytes`]; `None` after its removal.
    bytes: Option<usize>,
}

/// The number of tables. Event loops rarely wait for the same one.
const TABLES: usize = 16;

/// All fetch sessions of this broker.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    slots: usize,
    bytes_max: usize,
    rng: Arc<dyn Rng>,
    /// The sessions by id, each in the table of its id.
    tables: [Mutex<BTreeMap<i32, Arc<Mutex<Session>>>>; TABLES],
    /// The number of sessions in all tables.
    count: AtomicUsize,
    /// Their size.
    bytes: AtomicUsize,
    /// Before this time, no session can be replaced by that of a consumer. So a full table costs one
    /// look.
    full_until_ms: AtomicI64,
}

/// The session of a request, or its error.
pub(super) enum Opening {
    Refused(ErrorCode),
    Opened { session: SessionHandle, wanted: Vec<Wanted> },
}

/// The session of a request, or none.
#[derive(Debug)]
pub(super) struct SessionHandle {
    id: i32,
    session: Option<Arc<Mutex<Session>>>,
    signals: Option<Arc<FetchSignals>>,
    /// Whether the response has only changes.
    is_incremental: bool,
    /// Marks that this request took. They are set again if there is no response.
    taken_marks: Vec<u32>,
}

impl Drop for SessionHandle {
    fn drop(&mut self) {
        if let Some(signals) = &self.signals {
            self.taken_marks.iter().for_each(|slot| signals.mark(*slot));
        }
    }
}

impl FetchSessions {
    pub(crate) fn new(slots: usize, rng: Arc<dyn Rng>) -> Self {
        let (count, full_until_ms) = (AtomicUsize::new(0), AtomicI64::new(i64::MIN));
        let (bytes, bytes_max) = (AtomicUsize::new(0), usize::MAX);
        Self { slots, bytes_max, rng, tables: Default::default(), count, bytes, full_until_ms }
    }

    pub(crate) fn with_bytes_max(self, bytes_max: usize) -> Self {
        Self { bytes_max, ..self }
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Whether a consumer's fetch waits for one of these partitions.
    pub(crate) fn has_waiting_consumer(&self, partitions: &[Arc<HostedPartition>]) -> bool {
        let has = |session: &mut Session, partition: &HostedPartition| {
            let topic = match session.kind.by_topic_id {
                true => TopicRef::Id(partition.topic_id),
                false => TopicRef::Name(Arc::clone(&partition.topic)),
            };
            !session.kind.is_of_replica
                && session.partitions.find(&topic, partition.index).is_some()
        };
        self.tables.iter().any(|table| {
            // A fetch that waits has a reference.
            table.lock().values().filter(|it| Arc::strong_count(it) > 1).any(|session| {
                let mut session = session.lock();
                partitions.iter().any(|partition| has(&mut session, partition))
            })
        })
    }

    fn table(&self, id: i32) -> &Mutex<BTreeMap<i32, Arc<Mutex<Session>>>> {
        &self.tables[id.unsigned_abs() as usize % TABLES]
    }

    fn remove(&self, id: i32) -> bool {
        let Some(session) = self.table(id).lock().remove(&id) else { return false };
        self.count.fetch_sub(1, Ordering::Relaxed);
        self.bytes.fetch_sub(session.lock().bytes.take().unwrap_or(0), Ordering::Relaxed);
        true
    }

    /// The sessions that clients have left behind, for example at a restart.
    fn abandoned(&self, now_ms: MonotonicMs) -> Vec<(i32, Kind)> {
        let mut found = Vec::new();
        for table in &self.tables {
            // A fetch that waits has a reference.
            for (id, session) in table.lock().iter().filter(|(_, it)| Arc::strong_count(it) == 1) {
                let Session { kind, used_ms, .. } = *session.lock();
                let idle_ms_max = if kind.is_of_replica { ABANDONED_MS } else { EVICTION_MS_MIN };
                found.extend((now_ms - used_ms >= idle_ms_max).then_some((*id, kind)));
            }
        }
        found
    }

    /// Frees them. A client that was only paused opens a new session.
    pub(crate) async fn remove_abandoned(&self, now_ms: MonotonicMs) {
        for (id, _) in self.abandoned(now_ms) {
            self.remove(id);
            tokio::task::yield_now().await;
        }
    }

    /// Counts the current size of a session. Returns whether it has grown.
    fn measure(&self, session: &mut Session) -> bool {
        let size = size_of::<(Session, FetchSignals)>() + session.partitions.size_bytes();
        let Some(counted) = session.bytes.filter(|counted| *counted != size) else { return false };
        self.bytes.fetch_add(size, Ordering::Relaxed);
        self.bytes.fetch_sub(counted, Ordering::Relaxed);
        session.bytes = Some(size);
        size > counted
    }

    /// Whether `more` bytes fit, if necessary instead of other sessions.
    fn make_room(&self, more: usize, kind: Kind, now_ms: MonotonicMs) -> bool {
        while self.size_bytes() + more > self.bytes_max {
            if more > self.bytes_max || !self.replace_oldest(kind, now_ms) {
                return false;
            }
        }
        true
    }

    /// Takes a slot for a new session, if necessary that of another one.
    fn reserve(&self, kind: Kind, now_ms: MonotonicMs) -> bool {
        if self.count.fetch_add(1, Ordering::Relaxed) < self.slots {
            return true;
        }
        let is_free = self.replace_oldest(kind, now_ms);
        if !is_free {
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
        is_free
    }

    fn replace_oldest(&self, kind: Kind, now_ms: MonotonicMs) -> bool {
        if !kind.is_of_replica && now_ms.0 < self.full_until_ms.load(Ordering::Relaxed) {
            return false;
        }
        let oldest_in = |table: &Mutex<BTreeMap<i32, Arc<Mutex<Session>>>>| {
            let table = table.lock();
            let used = table.iter().map(|(id, session)| {
                let session = session.lock();
                (session.kind.is_of_replica, session.used_ms, *id)
            });
            used.min()
        };
        // The sessions of replicas have priority over those of consumers.
        let oldest = self.tables.iter().filter_map(oldest_in).min();
        let Some((is_of_replica, used_ms, id)) = oldest else { return false };
        if now_ms - used_ms < EVICTION_MS_MIN && (is_of_replica || !kind.is_of_replica) {
            // The times of use only grow.
            self.full_until_ms.store((used_ms + EVICTION_MS_MIN).0, Ordering::Relaxed);
            return false;
        }
        self.remove(id)
    }

    /// Finds, creates or closes the session of a request, and returns the partitions to read.
    pub(super) fn open(
        &self,
        request: &FetchRequest,
        version: i16,
        now_ms: MonotonicMs,
    ) -> Opening {
        let named = || wanted(request, version);
        if request.session_epoch == NO_SESSION || request.session_epoch == INITIAL {
            if request.session_id != 0 {
                self.remove(request.session_id);
            }
            let mut wanted = named();
            let wants_session = request.session_epoch == INITIAL && version >= 7;
            let by_topic_id = version >= TOPIC_IDS;
            let kind = Kind { by_topic_id, is_of_replica: replica(request, version).is_some() };
            let created = if wants_session { self.create(&mut wanted, kind, now_ms) } else { None };
            let (id, session) = created.map_or((0, None), |(id, session)| (id, Some(session)));
            let signals =
                session.as_ref().map(|session| Arc::clone(&session.lock().partitions.signals));
            // This request reads all partitions, so it takes all marks.
            let taken_marks = signals.as_ref().map(|signals| signals.take_marked());
            let taken_marks = taken_marks.unwrap_or_default();
            let session =
                SessionHandle { id, session, signals, is_incremental: false, taken_marks };
            return Opening::Opened { session, wanted };
        }
        let known = self.table(request.session_id).lock().get(&request.session_id).cloned();
        let Some(session) = known else {
            return Opening::Refused(ErrorCode::FetchSessionIdNotFound);
        };
        let mut held = session.lock();
        if held.next_epoch != request.session_epoch {
            return Opening::Refused(ErrorCode::InvalidFetchSessionEpoch);
        }
        if held.kind.by_topic_id != (version >= TOPIC_IDS) {
            return Opening::Refused(ErrorCode::FetchSessionTopicIdError);
        }
        held.next_epoch = held.next_epoch.checked_add(1).unwrap_or(1);
        held.used_ms = now_ms;
        for want in named() {
            held.partitions.remember(&want);
        }
        for forgotten in &request.forgotten_topics_data {
            let topic = topic_ref(&forgotten.topic, forgotten.topic_id, version);
            for partition in &forgotten.partitions {
                held.partitions.forget(&topic, *partition);
            }
        }
        let signals = Arc::clone(&held.partitions.signals);
        let (has_grown, kind) = (self.measure(&mut held), held.kind);
        drop(held);
        if has_grown && !self.make_room(0, kind, now_ms) {
            self.remove(request.session_id);
            return Opening::Refused(ErrorCode::FetchSessionIdNotFound);
        }
        let mut session = SessionHandle {
            id: request.session_id,
            session: Some(session),
            signals: Some(signals),
            is_incremental: true,
            taken_marks: Vec::new(),
        };
        let mut wanted = Vec::new();
        session.add_marked(&mut wanted);
        Opening::Opened { session, wanted }
    }

    fn create(
        &self,
        wanted: &mut [Wanted],
        kind: Kind,
        now_ms: MonotonicMs,
    ) -> Option<(i32, Arc<Mutex<Session>>)> {
        if kind.is_of_replica {
            // Each can contain a third of all partitions.
            for (id, _) in self.abandoned(now_ms).iter().filter(|(_, it)| it.is_of_replica) {
                self.remove(*id);
            }
        }
        // Refused clients try again with each fetch, which must cost little.
        let fits = || self.make_room(wanted.len() * Slots::PARTITION_BYTES, kind, now_ms);
        if wanted.is_empty() || !fits() || !self.reserve(kind, now_ms) {
            return None;
        }
        let signals = FetchSignals::new(kind.is_of_replica, wanted.len());
        let mut partitions = Slots::new(Arc::clone(&signals), wanted.len());
        for want in wanted {
            want.watch = Some(signals.watch(partitions.remember(want)));
        }
        if !self.make_room(partitions.size_bytes(), kind, now_ms) {
            self.count.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        let mut session =
            Session { next_epoch: 1, kind, partitions, first: 0, used_ms: now_ms, bytes: Some(0) };
        self.measure(&mut session);
        let session = Arc::new(Mutex::new(session));
        loop {
            let id = i32::try_from(self.rng.below(i32::MAX as u64)).unwrap_or(0);
            let mut table = self.table(id).lock();
            if id > 0 && !table.contains_key(&id) {
                table.insert(id, Arc::clone(&session));
                return Some((id, session));
            }
        }
    }
}

impl SessionHandle {
    /// Receives the marks of the session's partitions.
    pub(super) fn signals(&self) -> Option<&Arc<FetchSignals>> {
        self.signals.as_ref()
    }

    /// Whether there is no partition to wait for.
    pub(super) fn is_empty(&self) -> bool {
        self.session.as_ref().is_none_or(|session| session.lock().partitions.is_empty())
    }

    /// Adds the partitions to `wanted` that were marked since the last call, in the order of their
    /// turns.
    pub(super) fn add_marked(&mut self, wanted: &mut Vec<Wanted>) {
        let (Some(session), Some(signals)) = (&self.session, &self.signals) else { return };
        let session = session.lock();
        let count = session.partitions.count();
        let known: HashSet<u32> =
            wanted.iter().flat_map(|it| &it.watch).map(|it| it.slot).collect();
        let mut added = signals.take_marked();
        added.retain(|slot| !known.contains(slot));
        added.sort_unstable_by_key(|slot| (slot + count - session.first) % count);
        wanted.reserve(added.len());
        wanted.extend(added.iter().filter_map(|slot| session.partitions.wanted(*slot)));
        self.taken_marks.append(&mut added);
    }

    /// The topics that the session reads without an error, once in ten seconds. An idle one is in no response.
    pub(super) fn take_due_topics(&self, now_ms: MonotonicMs) -> Vec<TopicRef> {
        let Some(session) = &self.session else { return Vec::new() };
        session.lock().partitions.take_due_topics(now_ms)
    }

    /// The session id for the response; 0 without a session.
    pub(super) fn id(&self) -> i32 {
        self.id
    }

    /// Whether a high watermark or log start offset differs from the last response.
    pub(super) fn has_changes(&self, fetched: &[Fetched]) -> bool {
        let Some(session) = &self.session else { return false };
        let mut session = session.lock();
        fetched.iter().any(|one| {
            let known = session.partitions.find(&one.topic, one.partition);
            known.is_some_and(|(_, known)| Sent::of(one) != { known.sent })
        })
    }

    /// Stores the new state of the partitions, and returns those that belong into the response.
    pub(super) fn respond(&mut self, fetched: Vec<Fetched>, now_ms: MonotonicMs) -> Vec<Fetched> {
        let Some(session) = &self.session else { return fetched };
        self.taken_marks.clear();
        let mut session = session.lock();
        session.used_ms = now_ms;
        let mut last_with_records = None;
        let mut response = Vec::with_capacity(fetched.len());
        for one in fetched {
            let sending = Sent::of(&one);
            let found = session.partitions.find(&one.topic, one.partition);
            let Some((index, known)) = found else { continue };
            let has_records = !one.records.is_empty()
                || one.records.diverging.is_some()
                || one.records.preferred_read_replica.is_some();
            if has_records {
                last_with_records = Some(index);
            }
            let has_news = has_records || sending == Sent::ERROR;
            let is_changed = has_news || sending != { known.sent };
            // A follower that must truncate takes no offsets from this response.
            known.sent = if one.records.diverging.is_some() { Sent::NOTHING } else { sending };
            // Read the partition again: the client may not use these records, or more did not fit.
            if has_news || known.fetch_offset < one.records.readable_end.0 {
                session.partitions.signals.mark(index);
            }
            if is_changed || !self.is_incremental {
                response.push(one);
            }
        }
        if let Some(index) = last_with_records {
            session.first = index + 1;
        }
        response
    }
}

fn topic_ref(name: &str, id: kalda_model::Uuid, version: i16) -> TopicRef {
    if version >= TOPIC_IDS { TopicRef::Id(id) } else { TopicRef::Name(name.into()) }
}

fn wanted(request: &FetchRequest, version: i16) -> Vec<Wanted> {
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let reference = topic_ref(&topic.topic, topic.topic_id, version);
        wanted.extend(topic.partitions.iter().map(|partition| want(&reference, partition)));
    }
    wanted
}

fn want(topic: &TopicRef, partition: &FetchPartition) -> Wanted {
    Wanted {
        topic: topic.clone(),
        partition: partition.partition,
        current_leader_epoch: partition.current_leader_epoch,
        fetch_offset: partition.fetch_offset,
        last_fetched_epoch: partition.last_fetched_epoch,
        log_start_offset: partition.log_start_offset,
        max_bytes: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
        watch: None,
    }
}

#[cfg(test)]
mod tests;

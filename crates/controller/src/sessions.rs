//! The sessions of the brokers: the times of their last heartbeats and fetches
//! (`BrokerHeartbeatManager`).
//!
//! This state is not in the log. A new active controller starts with full sessions
//! ([`BrokerSessions::on_became_active`]). The state can only delay or allow a decision. The caller
//! passes all times.

use std::collections::BTreeMap;

use kalda_metadata::Image;
use kalda_model::{BrokerEpoch, BrokerId, CollectTree as _, MonotonicMs, Offset};

use crate::disk_space::DiskSpace;
use crate::longest_log::LogEnds;
use crate::partition_updates::Bookmark;
use crate::settling::{CHANGES_PER_DECISION, Goal, in_doubt};
use crate::slow_disks::DiskTimes;

/// The session of a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Session {
    /// The broker epoch of the session.
    epoch: BrokerEpoch,
    last_contact_ms: MonotonicMs,
    /// Until when the broker has waited for the response, and so could not send another heartbeat.
    waited_until_ms: MonotonicMs,
    /// The time of the last metadata fetch. Brokers fetch all the time.
    fetched_ms: Option<MonotonicMs>,
    /// When [`BrokerSessions::take_late`] last returned the broker.
    looked_for_ms: MonotonicMs,
    /// Whether the broker has sent a request to this controller. If not, it is only assumed to be
    /// alive.
    has_contact: bool,
    /// Whether the broker's connection is open, as far as known.
    is_connected: bool,
    /// An ended session is not valid and does not expire.
    has_ended: bool,
    /// The last offset of the metadata log that the broker has applied; -1 if unknown.
    metadata_offset: i64,
    /// The offset of its registration. A broker that has applied it has caught up.
    registration_offset: i64,
    /// The offset that all active brokers must have applied before this one can shut down.
    shutdown_offset: Option<i64>,
}

/// The sessions of all registered brokers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerSessions {
    session_timeout_ms: i64,
    /// The time after which a heartbeat is late.
    late_ms: i64,
    by_broker: BTreeMap<BrokerId, Session>,
    /// The log directories that are short of space.
    pub(crate) disk_space: DiskSpace,
    /// How long their syncs take.
    pub(crate) disk_times: DiskTimes,
    /// How long the replicas of partitions without a leader are.
    pub(crate) log_ends: LogEnds,
    /// Brokers whose partitions do not match their state yet.
    pub(crate) unsettled: BTreeMap<BrokerId, Goal>,
    /// Where the next decision about each broker continues.
    pub(crate) bookmarks: BTreeMap<BrokerId, Bookmark>,
    /// Where the next election of preferred leaders continues.
    pub(crate) balanced: Bookmark,
    /// The maximum number of partitions that one decision changes for brokers.
    pub(crate) changes_per_decision: usize,
}

/// The minimum tolerance for a heartbeat after its interval.
const LATE_MS_MIN: i64 = 250;

/// The time after which a metadata fetch is late. A live broker fetches at least every half a
/// second, and the response takes at most as long.
const FETCH_LATE_MS: i64 = 1000;

impl BrokerSessions {
    /// Creates an empty set of sessions. `session_timeout_ms` is `broker.session.timeout.ms`.
    #[must_use]
    pub fn new(session_timeout_ms: i64) -> Self {
        Self {
            session_timeout_ms,
            late_ms: i64::MAX,
            by_broker: BTreeMap::new(),
            disk_space: DiskSpace::default(),
            disk_times: DiskTimes::default(),
            log_ends: LogEnds::default(),
            unsettled: BTreeMap::new(),
            bookmarks: BTreeMap::new(),
            balanced: Bookmark::default(),
            changes_per_decision: CHANGES_PER_DECISION,
        }
    }

    /// Sets `broker.heartbeat.interval.ms`. A broker without a heartbeat for clearly longer is
    /// late.
    #[must_use]
    pub fn with_heartbeats_every(mut self, interval_ms: i64) -> Self {
        self.late_ms = interval_ms.saturating_add(LATE_MS_MIN.max(interval_ms / 4));
        self
    }

    /// Handles the election of this controller: each registered broker, fenced or not, gets a full
    /// session. Otherwise brokers without a session would never be fenced (KAFKA-18138). The
    /// previous controller may have failed before all partitions matched the state of their brokers.
    pub fn on_became_active(&mut self, image: &Image, now_ms: MonotonicMs) {
        self.by_broker = image
            .brokers
            .values()
            .map(|broker| (broker.id, Session::new(broker.epoch, broker.epoch.0, now_ms)))
            .collect_tree();
        self.unsettled =
            in_doubt(image).into_iter().map(|id| (id, Goal::AsRegistered)).collect_tree();
    }

    /// When to call [`Controller::fence_silent_brokers`](crate::Controller::fence_silent_brokers)
    /// next: when the next session expires, or at once while there is something left to do. `None`
    /// if there is no session.
    #[must_use]
    pub fn next_expiry_ms(&self) -> Option<MonotonicMs> {
        if !self.unsettled.is_empty() {
            return Some(MonotonicMs(0));
        }
        let running = self.by_broker.values().filter(|session| !session.has_ended);
        running.map(|session| session.renewed_ms() + self.session_timeout_ms).min()
    }

    /// Handles a metadata fetch. It shows that the broker is alive, but only heartbeats extend its
    /// session.
    pub fn on_fetch(&mut self, broker: BrokerId, now_ms: MonotonicMs) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.fetched_ms = Some(now_ms);
        }
    }

    /// Extends all sessions after this node itself was suspended for `ms`, because it could not
    /// receive heartbeats.
    pub fn on_standstill(&mut self, ms: i64) {
        for session in self.by_broker.values_mut() {
            session.last_contact_ms += ms;
            session.fetched_ms = session.fetched_ms.map(|at| at + ms);
        }
    }

    /// A decision of `appended_ms` was not committed before `now_ms`, and later heartbeats have waited for it.
    pub fn on_commit_awaited(&mut self, appended_ms: MonotonicMs, now_ms: MonotonicMs) {
        for session in self.by_broker.values_mut().filter(|it| it.last_contact_ms >= appended_ms) {
            session.waited_until_ms = now_ms;
        }
    }

    /// The brokers whose sessions have expired but have not ended yet.
    pub fn silent(&self, now_ms: MonotonicMs) -> impl Iterator<Item = BrokerId> {
        let silent =
            self.by_broker.iter().filter(move |(_, it)| !it.has_ended && self.is_over(it, now_ms));
        silent.map(|(id, _)| *id)
    }

    /// When the next broker is late; `None` if there is none.
    #[must_use]
    pub fn next_late_ms(&self) -> Option<MonotonicMs> {
        let running = self.by_broker.values().filter(|session| !session.has_ended);
        running.map(|session| self.late_at_ms(session)).min()
    }

    /// The brokers that are late. The caller should check whether they are alive: their process may
    /// have ended or may be frozen. Returns a broker again after another heartbeat interval.
    pub fn take_late(&mut self, now_ms: MonotonicMs) -> Vec<BrokerId> {
        let is_late = |session: &Session| !session.has_ended && self.late_at_ms(session) <= now_ms;
        let late = self.by_broker.iter().filter(|(_, session)| is_late(session));
        let late: Vec<_> = late.map(|(id, _)| *id).collect();
        for id in &late {
            if let Some(session) = self.by_broker.get_mut(id) {
                session.looked_for_ms = now_ms;
            }
        }
        late
    }

    /// Whether nothing came from `broker` lately, but something from most brokers. So the network of
    /// `own`, the node of this controller, works. Call it for a broker that cannot be reached.
    #[must_use]
    pub fn is_cut_off(
        &self,
        image: &Image,
        broker: BrokerId,
        own: BrokerId,
        now_ms: MonotonicMs,
    ) -> bool {
        let is_seen = |id: BrokerId| {
            let received_ms = self.by_broker.get(&id).and_then(Session::received_ms);
            received_ms.is_some_and(|received_ms| now_ms < received_ms + FETCH_LATE_MS)
        };
        let active = image.brokers.values().filter(|broker| broker.is_active());
        let (seen, all) = active.fold((0, 0), |(seen, all), other| {
            (seen + usize::from(other.id == own || is_seen(other.id)), all + 1)
        });
        broker != own && !is_seen(broker) && seen * 2 > all
    }

    /// Whether a heartbeat or a metadata fetch of `broker` came after `since_ms`.
    #[must_use]
    pub fn is_heard_since(&self, broker: BrokerId, since_ms: MonotonicMs) -> bool {
        self.by_broker.get(&broker).and_then(Session::received_ms) > Some(since_ms)
    }

    /// The time of the last heartbeat of `broker`, if it has sent a request to this controller.
    #[must_use]
    pub fn last_contact_ms(&self, broker: BrokerId) -> Option<MonotonicMs> {
        let session = self.by_broker.get(&broker).filter(|session| session.has_contact)?;
        Some(session.last_contact_ms)
    }

    /// The last offset that `broker` has reported as applied.
    #[must_use]
    pub fn metadata_offset(&self, broker: BrokerId) -> Option<Offset> {
        let offset = self.by_broker.get(&broker)?.metadata_offset;
        (offset >= 0).then_some(Offset(offset))
    }

    /// Handles a broken connection. The broker may still be alive. If it restarts, it can register
    /// without waiting for the end of its session.
    pub fn on_connection_lost(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        if let Some(session) = self.by_broker.get_mut(&broker).filter(|it| it.epoch == epoch) {
            session.is_connected = false;
        }
    }

    /// Whether another process with this id must be assumed to be alive: it has sent a request to
    /// this controller, and its connection and its session are valid.
    pub(crate) fn is_valid(&self, broker: BrokerId, now_ms: MonotonicMs) -> bool {
        let session = self.by_broker.get(&broker);
        session.is_some_and(|session| {
            session.has_contact
                && session.is_connected
                && !session.has_ended
                && !self.is_over(session, now_ms)
        })
    }

    /// Whether the broker has sent a request to this controller.
    pub(crate) fn has_contact(&self, broker: BrokerId) -> bool {
        self.by_broker.get(&broker).is_some_and(|session| session.has_contact)
    }

    /// Ends all expired sessions and returns their brokers.
    pub(crate) fn take_expired(&mut self, now_ms: MonotonicMs) -> Vec<BrokerId> {
        let timeout_ms = self.session_timeout_ms;
        let mut expired = Vec::new();
        for (id, session) in &mut self.by_broker {
            let is_over = now_ms >= session.renewed_ms() + timeout_ms;
            if !session.has_ended && is_over {
                session.has_ended = true;
                session.shutdown_offset = None;
                expired.push(*id);
            }
        }
        expired
    }

    /// Handles a registration, whose record gets the offset `offset`.
    pub(crate) fn on_registered(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        offset: Offset,
        now_ms: MonotonicMs,
    ) {
        let mut session = Session::new(epoch, offset.0, now_ms);
        session.has_contact = true;
        if let Some(before) = self.by_broker.get(&broker).filter(|before| before.epoch == epoch) {
            session.metadata_offset = before.metadata_offset;
            session.shutdown_offset = before.shutdown_offset;
        }
        self.by_broker.insert(broker, session);
    }

    /// Handles a heartbeat of a registered broker. Returns the offset of its registration.
    pub(crate) fn on_heartbeat(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        metadata_offset: i64,
        now_ms: MonotonicMs,
    ) -> i64 {
        let new = Session::new(epoch, epoch.0, now_ms);
        let session = self.by_broker.entry(broker).or_insert(new);
        if session.epoch != epoch {
            *session = new;
        }
        if let Some(goal) = self.unsettled.get_mut(&broker) {
            // It is alive after all, and leads again what it has lost so far.
            *goal = Goal::AsRegistered;
        }
        session.has_contact = true;
        session.has_ended = false;
        session.is_connected = true;
        session.last_contact_ms = now_ms;
        session.metadata_offset = metadata_offset;
        session.registration_offset
    }

    /// Ends the session of a broker that was fenced or has shut down. Another process can register
    /// with its id at once.
    pub(crate) fn end(&mut self, broker: BrokerId) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.has_ended = true;
            session.shutdown_offset = None;
        }
    }

    /// The offset that the other brokers must have applied before `broker` can shut down. The first
    /// call sets it to `now_at`.
    pub(crate) fn shutdown_offset(&mut self, broker: BrokerId, now_at: i64) -> i64 {
        match self.by_broker.get_mut(&broker) {
            Some(session) => *session.shutdown_offset.get_or_insert(now_at),
            None => now_at,
        }
    }

    /// The lowest offset that any active broker has applied; `i64::MAX` if there is none.
    pub(crate) fn lowest_active_offset(&self, image: &Image) -> i64 {
        let active = image.brokers.values().filter(|broker| broker.is_active());
        let offsets = active.map(|broker| {
            self.by_broker.get(&broker.id).map_or(-1, |session| session.metadata_offset)
        });
        offsets.min().unwrap_or(i64::MAX)
    }

    fn late_at_ms(&self, session: &Session) -> MonotonicMs {
        let silent_ms = match session.fetched_ms {
            Some(fetched_ms) => fetched_ms.max(session.last_contact_ms) + FETCH_LATE_MS,
            None => session.last_contact_ms + self.late_ms,
        };
        silent_ms.max(session.looked_for_ms + self.late_ms)
    }

    fn is_over(&self, session: &Session, now_ms: MonotonicMs) -> bool {
        now_ms >= session.renewed_ms() + self.session_timeout_ms
    }
}

impl Session {
    fn renewed_ms(&self) -> MonotonicMs {
        self.last_contact_ms.max(self.waited_until_ms)
    }

    /// When the last request of the broker came to this controller.
    fn received_ms(&self) -> Option<MonotonicMs> {
        self.fetched_ms.max(self.has_contact.then_some(self.last_contact_ms))
    }

    fn new(epoch: BrokerEpoch, registration_offset: i64, now_ms: MonotonicMs) -> Self {
        Self {
            epoch,
            last_contact_ms: now_ms,
            waited_until_ms: now_ms,
            fetched_ms: None,
            looked_for_ms: MonotonicMs(i64::MIN),
            has_contact: false,
            is_connected: true,
            has_ended: false,
            metadata_offset: -1,
            registration_offset,
            shutdown_offset: None,
        }
    }
}

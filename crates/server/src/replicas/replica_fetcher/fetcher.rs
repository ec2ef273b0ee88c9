//! One replica fetcher: sends a fetch, appends the records, waits for the flush, and repeats
//! (`ReplicaFetcherThread`).
//!
//! A fetch offset confirms that all records below are on disk here. So the next fetch waits until
//! the records of the previous one are flushed, in one group commit. A disk that needs longer than
//! [`FLUSH_WAIT`] delays only its own partitions.

mod eviction;
mod lanes;
mod response;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_model::{DirectoryId, Offset};
use kalda_partitions::fetcher_inbox::{Inbox, News};
use kalda_partitions::hosted::{HostedPartition, NextFetch, ToFetch};
use kalda_protocol::messages::fetch::{FetchRequest, FetchResponse, ReplicaState};
use kalda_replication::CatchUp;
use tokio::time::{Instant, sleep_until};

use self::eviction::PageRead;
use super::session::Session;
use super::{Key, Lane, Slot};
use crate::cluster::peer::{Link, PeerError, PeerListener};
use crate::cluster::quorum::other_history::{self, Compared};
use crate::replicas::Replicas;

/// How long a fetch waits for flushes. Partitions that are not flushed by then are left out.
const FLUSH_WAIT: Duration = Duration::from_millis(10);
/// The same for replicas that catch up. Their writes must not pile up at the disk.
const CATCH_UP_FLUSH_WAIT: Duration = Duration::from_millis(250);
/// How long the first fetch waits while a log start offset is being saved.
const SAVE_WAIT_MS_MIN: i32 = 10;
/// The first pause after an error; it doubles up to `replica.fetch.backoff.ms`.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// The minimum time between two fetches that are cancelled to add a new partition.
const CANCEL_EVERY: Duration = Duration::from_millis(50);
/// The minimum cost of repeating one partition in a full fetch request. With many partitions,
/// fetches are cancelled less often.
const REPEAT_ONE: Duration = Duration::from_micros(50);
/// With more partitions than this, a new session costs more than the wait for the response.
const CANCELLED_PARTITIONS_MAX: u32 = 2_000;
/// The first version in which a replica sends its broker epoch.
const REPLICA_STATE: i16 = 15;
/// The first version in which the leader detects diverging logs.
const DIVERGENCE: i16 = 12;

/// A partition that this fetcher copies.
struct Partition {
    hosted: Arc<HostedPartition>,
    /// The pause after the next error.
    backoff: Duration,
    /// The leader's high watermark in the last response. Only known while it catches up.
    high_watermark: Option<Offset>,
    /// Whether it comes from the other lane, and has not been in sync since.
    has_changed_lanes: bool,
}

struct Fetcher {
    replicas: Arc<Replicas>,
    slot: Slot,
    inbox: Arc<Inbox>,
    link: Option<Link>,
    session: Session,
    partitions: BTreeMap<Key, Partition>,
    /// Partitions whose fetch position may differ from what the leader knows.
    changed: BTreeSet<Key>,
    /// Partitions that wait for a flush.
    flushing: BTreeSet<Key>,
    /// Partitions that save a new log start offset, and since when.
    saving: BTreeMap<Key, Instant>,
    /// Partitions without space for records. They pause after the next response.
    full: BTreeSet<Key>,
    /// Partitions that had an error, and when to retry.
    paused: BTreeMap<Key, Instant>,
    late_reads: BTreeMap<DirectoryId, PageRead>,
    backoff: Duration,
    is_failing: bool,
    cancelled_at: Instant,
    /// Set in [`Lane::CatchUp`].
    catch_up: Option<CatchUp>,
}

/// How a fetch ended.
enum Ended {
    Responded(Box<FetchResponse>, i16),
    /// It was cancelled to add another partition without waiting for the response.
    Cancelled,
    Failed(PeerError),
    Stopping,
}

/// Copies from the leader of `slot` until no partitions are left.
pub(super) async fn run(replicas: Arc<Replicas>, slot: Slot, inbox: Arc<Inbox>) {
    let mut fetcher = Fetcher {
        slot,
        inbox,
        link: None,
        session: Session::default(),
        partitions: BTreeMap::new(),
        changed: BTreeSet::new(),
        flushing: BTreeSet::new(),
        saving: BTreeMap::new(),
        full: BTreeSet::new(),
        paused: BTreeMap::new(),
        late_reads: BTreeMap::new(),
        backoff: BACKOFF_MIN,
        is_failing: false,
        cancelled_at: Instant::now(),
        catch_up: (slot.lane == Lane::CatchUp).then(CatchUp::default),
        replicas,
    };
    loop {
        fetcher.take_news();
        let is_done =
            fetcher.partitions.is_empty() && fetcher.replicas.fetchers.retire(slot, &fetcher.inbox);
        if is_done || fetcher.replicas.node.is_stopping() {
            return;
        }
        fetcher.round().await;
    }
}

impl Fetcher {
    fn take_news(&mut self) {
        for news in self.inbox.take() {
            let has_changed_lanes = matches!(news, News::Continue(_));
            match news {
                News::Follow(hosted) if lanes::begins_far_behind(&hosted) => {
                    self.leave((hosted.topic_id, hosted.index));
                    self.replicas.fetchers.change_lane(&hosted, self.slot, Lane::CatchUp);
                }
                News::Follow(hosted) | News::Continue(hosted) => {
                    let key = (hosted.topic_id, hosted.index);
                    let partition = Partition {
                        hosted,
                        backoff: BACKOFF_MIN,
                        high_watermark: None,
                        has_changed_lanes,
                    };
                    self.partitions.insert(key, partition);
                    self.paused.remove(&key);
                    self.changed.insert(key);
                }
                News::Leave(key) => self.leave(key),
                News::Flushed(key) => {
                    self.flushing.remove(&key);
                    self.changed.insert(key);
                }
            }
        }
    }

    fn leave(&mut self, key: Key) {
        self.partitions.remove(&key);
        self.paused.remove(&key);
        self.flushing.remove(&key);
        self.changed.insert(key);
    }

    /// Sends one fetch and handles its response.
    async fn round(&mut self) {
        // The session is built only when a failed leader is back, because it may have many partitions.
        if self.is_failing
            && let Err(error) = self.link().await
        {
            return self.on_failed(&error).await;
        }
        self.look_at_late_reads();
        self.resume_paused();
        self.look_at_changed();
        self.await_flushes().await;
        if self.session.is_empty() {
            return self.await_news().await;
        }
        match self.fetch().await {
            Ended::Responded(response, version) => {
                self.on_response(*response, version).await;
            }
            Ended::Cancelled => {
                self.cancelled_at = Instant::now();
                self.on_link_lost();
            }
            Ended::Failed(error) => {
                self.on_link_lost();
                self.on_failed(&error).await;
            }
            Ended::Stopping => {}
        }
    }

    async fn on_failed(&mut self, error: &PeerError) {
        let leader = self.slot.leader;
        // Warn only about the first failure. The next message is that copying continues.
        if self.is_failing {
            tracing::debug!("cannot copy from broker {leader}: {error}");
            self.end_handovers();
        } else {
            tracing::warn!("cannot copy from broker {leader}: {error}");
        }
        self.is_failing = true;
        self.pause_all().await;
    }

    /// No partition waits for a leader that has failed twice in a row.
    fn end_handovers(&self) {
        let now_ms = self.replicas.node.clock.monotonic_ms();
        for Partition { hosted, .. } in self.partitions.values() {
            if hosted.on_unreachable(self.slot.leader, now_ms) {
                self.replicas.on_taken_over(hosted);
            }
        }
    }

    fn resume_paused(&mut self) {
        let now = Instant::now();
        let Self { paused, changed, .. } = self;
        paused.retain(|key, until| {
            let is_due = *until <= now;
            if is_due {
                changed.insert(*key);
            }
            !is_due
        });
    }

    /// Updates the session with the current fetch positions.
    fn look_at_changed(&mut self) {
        for key in std::mem::take(&mut self.changed) {
            let saving_since = self.saving.remove(&key);
            let Some(partition) = self.partitions.get(&key) else {
                self.session.forget(key);
                continue;
            };
            if self.paused.contains_key(&key) {
                self.session.forget(key);
                continue;
            }
            match partition.hosted.next_fetch() {
                NextFetch::Ask(to_fetch) if to_fetch.position.leader == self.slot.leader => {
                    self.flushing.remove(&key);
                    if let Some(until) = self.throttled_until(&partition.hosted) {
                        self.session.forget(key);
                        self.paused.insert(key, until);
                        continue;
                    }
                    let has_room = self.has_room(&partition.hosted);
                    if !has_room {
                        self.full.insert(key);
                    }
                    if to_fetch.is_saving_start {
                        self.saving.insert(key, saving_since.unwrap_or_else(Instant::now));
                    }
                    self.session.ask(key, ToFetch { has_room, ..to_fetch });
                }
                // Another fetcher will copy it soon, or it has stopped.
                NextFetch::Ask(_) | NextFetch::Nothing => {
                    self.flushing.remove(&key);
                    self.session.forget(key);
                }
                NextFetch::Flushing => {
                    self.flushing.insert(key);
                }
            }
        }
    }

    fn has_room(&self, hosted: &HostedPartition) -> bool {
        !self.replicas.space.refuses_copies(hosted) && !self.replicas.waits_for_store(hosted)
    }

    /// When a partition can be fetched again that waits for the follower quota.
    fn throttled_until(&self, hosted: &HostedPartition) -> Option<Instant> {
        let quota = self.replicas.replication_quotas.of_follower(&self.replicas.node, hosted)?;
        let now_ms = self.replicas.node.clock.monotonic_ms();
        let is_empty = quota.available(now_ms) == Some(0);
        let ms = u64::try_from(quota.ready_in_ms(now_ms)).unwrap_or(0);
        is_empty.then(|| Instant::now() + Duration::from_millis(ms))
    }

    /// Waits for flushes, up to [`FLUSH_WAIT`]. Partitions that are not done are left out of the
    /// next fetch.
    async fn await_flushes(&mut self) {
        let begun = Instant::now();
        while !self.flushing.is_empty() && !self.replicas.node.is_stopping() {
            // A partition that an earlier fetch has left out may be on a disk that hangs.
            let is_patient = self.catch_up.is_some()
                && self.flushing.iter().any(|key| self.session.asked(*key).is_some());
            let deadline = begun + if is_patient { CATCH_UP_FLUSH_WAIT } else { FLUSH_WAIT };
            let inbox = Arc::clone(&self.inbox);
            tokio::select! {
                biased;
                () = inbox.changed() => {}
                () = sleep_until(deadline) => break,
            }
            self.take_news();
            self.look_at_changed();
        }
        for key in &self.flushing {
            self.session.forget(*key);
        }
    }

    async fn await_news(&self) {
        let next = self.paused.values().min().copied();
        let until = next.unwrap_or_else(|| Instant::now() + Duration::from_secs(3600));
        tokio::select! {
            biased;
            () = self.replicas.node.stopping() => {}
            () = self.inbox.changed() => {}
            () = sleep_until(until) => {}
        }
    }

    async fn fetch(&mut self) -> Ended {
        let link = match self.link().await {
            Ok(link) => link,
            Err(error) => return Ended::Failed(error),
        };
        let version = match link.version::<FetchRequest>() {
            Ok(version) => version,
            Err(error) => return Ended::Failed(error),
        };
        let request = self.request(version);
        let count = u32::try_from(self.partitions.len()).unwrap_or(u32::MAX);
        let earliest = self.cancelled_at + CANCEL_EVERY.max(REPEAT_ONE * count);
        // The leader would keep a new session whose id this fetcher has never learned.
        let must_wait = count > CANCELLED_PARTITIONS_MAX || self.session.is_new();
        let another = async {
            self.inbox.has_another().await;
            sleep_until(earliest).await;
        };
        tokio::select! {
            biased;
            () = self.replicas.node.stopping() => Ended::Stopping,
            result = link.call(&request) => match result {
                Ok(response) => Ended::Responded(Box::new(response), version),
                Err(error) => Ended::Failed(error),
            },
            () = another, if !must_wait => Ended::Cancelled,
        }
    }

    fn request(&mut self, version: i16) -> FetchRequest {
        let settings = &self.replicas.node.config.settings.fetcher;
        let (node, epoch) = (self.replicas.node.id.0, self.replicas.node.epoch().0);
        // While a partition waits for a flush, the leader must respond at once, because the
        // partition's next fetch is due soon.
        let mut max_wait_ms = if self.flushing.is_empty() { settings.wait_ms_max } else { 0 };
        if let Some(next) = self.paused.values().min() {
            let left = next.saturating_duration_since(Instant::now()).as_millis();
            max_wait_ms = max_wait_ms.min(i32::try_from(left).unwrap_or(i32::MAX));
        }
        // DeleteRecords waits for the fetch after the save. The longer a disk takes, the less this hurries.
        if let Some(since) = self.saving.values().max() {
            let taken_ms = i32::try_from(since.elapsed().as_millis()).unwrap_or(i32::MAX);
            max_wait_ms = max_wait_ms.min(taken_ms.max(SAVE_WAIT_MS_MIN));
        }
        let mut request = FetchRequest {
            max_wait_ms,
            min_bytes: settings.bytes_min,
            max_bytes: settings.response_bytes_max,
            ..FetchRequest::default()
        };
        if let Some(catch_up) = &mut self.catch_up {
            let now_us = self.replicas.node.clock.monotonic_us();
            let fetchers = self.replicas.fetchers.catching_up();
            request.max_bytes = catch_up.next_fetch(request.max_bytes, fetchers, now_us);
        }
        if version >= REPLICA_STATE {
            request.replica_state = ReplicaState { replica_id: node, replica_epoch: epoch };
        } else {
            request.replica_id = node;
        }
        let partitions = &self.partitions;
        let image = self.replicas.node.image();
        let name = |key: Key| match partitions.get(&key) {
            Some(partition) => partition.hosted.topic.to_string(),
            None => {
                image.topics.by_id(key.0).map_or_else(String::new, |topic| topic.name.to_string())
            }
        };
        self.session.fill(&mut request, settings.partition_bytes_max, name);
        request
    }

    /// The connection to the leader, at its address in the current metadata.
    async fn link(&mut self) -> Result<Link, PeerError> {
        if let Some(link) = self.link.as_ref().filter(|link| link.is_open()) {
            return Ok(link.clone());
        }
        let leader = self.slot.leader;
        let image = self.replicas.node.image();
        let registered = image.brokers.get(&leader);
        let endpoint =
            registered.and_then(|peer| self.replicas.cluster.inter_broker_endpoint(peer));
        let endpoint = endpoint.ok_or(PeerError::Unknown(leader))?;
        let timeout = self.replicas.node.config.settings.fetcher.timeout;
        let opened = Link::open_for(
            &self.replicas.cluster,
            &endpoint.host,
            endpoint.port,
            PeerListener::Brokers,
            timeout,
        )
        .await?;
        if opened.version::<FetchRequest>()? < DIVERGENCE {
            tracing::error!("broker {leader} is too old to copy from: it knows no leader epochs");
            return Err(PeerError::Unknown(leader));
        }
        // A broker of another history can lead in the same epoch. Following it would truncate committed records.
        if other_history::compare(&self.replicas.cluster, &opened).await? == Compared::Other {
            return Err(PeerError::OtherHistory);
        }
        // A new connection needs a new fetch session.
        self.restart_session();
        self.look_at_changed();
        self.link = Some(opened.clone());
        Ok(opened)
    }

    fn on_link_lost(&mut self) {
        self.link = None;
        self.restart_session();
    }

    fn restart_session(&mut self) {
        self.session.restart();
        self.changed.extend(self.partitions.keys());
    }

    /// Pauses all partitions after an error, unless a new one arrives.
    async fn pause_all(&mut self) {
        let until = Instant::now() + self.backoff;
        self.backoff = (self.backoff * 2).min(self.backoff_max());
        tokio::select! {
            biased;
            () = self.replicas.node.stopping() => {}
            () = sleep_until(until) => {}
            () = self.inbox.has_another() => {}
        }
    }

    fn backoff_max(&self) -> Duration {
        self.replicas.node.config.settings.fetcher.backoff_max.max(BACKOFF_MIN)
    }
}

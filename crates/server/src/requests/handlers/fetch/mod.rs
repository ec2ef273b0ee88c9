//! Fetch (key 1, v4–18): reads records of many partitions, and waits for them if necessary. v7 adds
//! sessions (KIP-227), v9 leader epochs (KIP-320), v12 log divergence, v13 topic ids (KIP-516), v15
//! the replica state (KIP-903).
//!
//! Records are never decoded or copied into this process: the response has ranges of segment files.
//! Only views with a filter and diskless topics need more.

mod encode;
mod plan;
mod search;
mod session;
mod view;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kalda_inspect::LeaderSearch;
use kalda_model::{BrokerEpoch, BrokerId};
use kalda_partitions::HostedPartition;
use kalda_partitions::hosted::{
    Count, FetchedRecords, Isolation, ParkedFetch, TopicRef, Wanted, Who,
};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::fetch::FetchRequest;
use kalda_security::Operation;

pub(crate) use session::FetchSessions;
pub(crate) use view::Gaps;

use crate::requests::broker::Broker;
use crate::requests::connection::EncodedResponse;
use crate::requests::dispatch::{Refusal, RequestContext, decode};
use crate::requests::gate::Admitted;
use crate::requests::handlers::consumer_quota::ConsumerQuota;
use crate::requests::usage::{Counting, is_from_broker};
use crate::requests::views::SCHEMA_PAUSE;
use plan::{Outcome, Read};
use session::{Opening, SessionHandle};

/// From this version on, consumers may read from followers (KIP-392).
const FOLLOWERS: i16 = 11;
/// From this version on, a follower sends its broker epoch.
const REPLICA_STATE: i16 = 15;
/// The longest delay before a waiting follower learns a new high watermark. With frequent Produce
/// requests it is sent with the next records, and with rare ones an extra empty response costs
/// little.
const HIGH_WATERMARK_DELAY: std::time::Duration = std::time::Duration::from_millis(10);

/// How long a consumer waits for its empty response while the responses to others use up the memory.
const MEMORY_WAIT: std::time::Duration = std::time::Duration::from_millis(100);

/// The result for a partition.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) topic: TopicRef,
    pub(crate) partition: i32,
    pub(crate) error: ErrorCode,
    pub(crate) records: FetchedRecords,
    /// The replica on this broker, to count what is sent.
    pub(crate) hosted: Option<Arc<HostedPartition>>,
}

impl Fetched {
    /// Counts the result, which is about to be sent.
    fn count(&self, admitted: &Admitted, is_replica: bool) {
        admitted.on_error(self.error.code());
        let Some(hosted) = &self.hosted else { return };
        if self.error != ErrorCode::None {
            hosted.traffic.add(Count::FailedFetches, 1);
        }
        hosted.traffic.add(Count::Fetches, 1);
        let sent = if is_replica { Count::ReplicaBytesOut } else { Count::BytesOut };
        hosted.traffic.add(sent, self.records.len());
    }
}

/// Serves a fetch. Returns when there are enough records, or at the timeout.
pub(crate) async fn serve(
    admitted: &Admitted,
    cx: RequestContext,
    body: Bytes,
    out: BytesMut,
) -> Result<EncodedResponse, Refusal> {
    let request: FetchRequest = decode(&cx.broker, body, cx.version)?;
    let now_ms = cx.broker.node.clock.monotonic_ms();
    let (who, isolation) = match replica(&request, cx.version) {
        Some((id, epoch)) => (Who::Replica { id, epoch }, Isolation::LogEnd),
        None if request.kalda_repairs => (Who::Repairer, Isolation::LogEnd),
        None => {
            let rack = (cx.version >= FOLLOWERS).then_some(request.rack_id.as_str());
            (Who::Consumer { rack }, Isolation::from_wire(request.isolation_level))
        }
    };
    let (mut session, mut wanted) =
        match cx.broker.clients.fetch_sessions.open(&request, cx.version, now_ms) {
            Opening::Refused(error) => {
                admitted.on_error(error.code());
                return Ok(encode::refusal(cx.version, error, out)?);
            }
            Opening::Opened { session, wanted } => (session, wanted),
        };
    let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0);
    let max_bytes = max_bytes.min(cx.broker.clients.limits.fetch_max_bytes);
    let is_replica = matches!(who, Who::Replica { .. } | Who::Repairer);
    let quota = ConsumerQuota::of(&cx, is_replica);
    let max_bytes = max_bytes.min(quota.bytes_max);
    let access = cx.access();
    // A client that poses as a follower would see uncommitted records (CVE-2018-1288).
    let is_refused = is_replica && access.cluster(Operation::ClusterAction).is_err();
    let read = Read {
        broker: &cx.broker,
        access,
        is_refused,
        is_paused: quota.paused_ms > 0,
        max_bytes,
        // Waiting for more than fits into the response would be useless.
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        isolation,
        who,
    };
    let wait = std::time::Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let (begun_at, mut thread_us) = (tokio::time::Instant::now(), 0);
    cx.peer.gaps.lock().skip(&cx.broker.node, &mut wanted);
    let fetched = loop {
        let times = (begun_at, begun_at + wait);
        let (mut fetched, views) =
            await_records(&cx, &read, &mut session, &mut wanted, times, &mut thread_us).await;
        if views.is_empty() {
            break fetched;
        }
        let filtering =
            Box::pin(view::filter(&cx, &session, &mut wanted, &mut fetched, views)).await;
        thread_us += filtering.thread_us;
        let is_empty =
            fetched.iter().all(|one| one.error == ErrorCode::None && one.records.is_empty());
        if filtering.lacks_schema && is_empty && !filtering.has_skipped {
            // The client would ask again at once.
            tokio::time::sleep(wait.saturating_sub(begun_at.elapsed()).min(SCHEMA_PAUSE)).await;
        }
        if !(filtering.has_skipped && is_empty) || begun_at.elapsed() >= wait {
            cx.peer.gaps.lock().before_response(&mut fetched);
            break fetched;
        }
    };
    if is_replica {
        let bytes = Outcome::throttled_bytes(&fetched);
        cx.broker
            .replicas
            .replication_quotas
            .leader
            .on_passed(bytes, cx.broker.node.clock.monotonic_ms());
    }
    let mut changed = session.respond(fetched, now_ms);
    if let Some(search) = LeaderSearch::parse(&request.kalda_search) {
        let (reduced, search_us) = search::reduce(&cx.broker, search, changed).await;
        (changed, thread_us) = (reduced, thread_us + search_us);
    }
    changed.iter().for_each(|one| one.count(admitted, is_replica));
    if !is_replica && !is_from_broker(&cx) {
        count_usage(&cx, &changed, session.take_due_topics(now_ms));
    }
    let throttle = |len| quota.charge(&cx, admitted, len, thread_us);
    Ok(encode::response(cx.version, session.id(), &changed, out, throttle)?)
}

/// Counts the records of a consumer's response. It also uses the topics in `awaited`, which may have no news.
fn count_usage(cx: &RequestContext, fetched: &[Fetched], awaited: Vec<TopicRef>) {
    let (counting, image) = (Counting::of_reader(cx), cx.broker.node.image());
    let count = |topic: &TopicRef, bytes| match topic {
        TopicRef::Id(id) => counting.add(*id, bytes),
        TopicRef::Name(name) => {
            image.topics.by_name(name).iter().for_each(|named| counting.add(named.id, bytes))
        }
    };
    for partitions in fetched.chunk_by(|one, next| one.topic == next.topic) {
        if partitions.iter().any(|one| one.error == ErrorCode::None) {
            count(&partitions[0].topic, partitions.iter().map(|one| one.records.len()).sum());
        }
    }
    awaited.iter().for_each(|topic| count(topic, 0));
}

/// Frees the sessions of departed clients, until the broker stops.
pub(crate) async fn expire_sessions(broker: Arc<Broker>) {
    const EVERY: std::time::Duration = std::time::Duration::from_secs(15);
    while tokio::time::timeout(EVERY, broker.node.stopping()).await.is_err() {
        broker.clients.fetch_sessions.remove_abandoned(broker.node.clock.monotonic_ms()).await;
    }
}

/// Reads until there are enough records, or until the deadline. Adds the time of the reads to `thread_us`.
async fn await_records(
    cx: &RequestContext,
    read: &Read<'_>,
    session: &mut SessionHandle,
    wanted: &mut Vec<Wanted>,
    (begun_at, mut deadline): (tokio::time::Instant, tokio::time::Instant),
    thread_us: &mut i64,
) -> (Vec<Fetched>, view::Filtered) {
    loop {
        let Outcome { fetched, is_ready, missing_bytes, is_throttled, awaits_tier, views } =
            read.once(wanted, thread_us).await;
        // A session without changes waits for them. Without partitions there is nothing to wait
        // for.
        let is_ready = is_ready || wanted.is_empty() && session.is_empty();
        if let (true, Some(tier)) = (awaits_tier, &cx.broker.replicas.tier) {
            deadline = deadline.max(begun_at + tier.fetch_wait());
        }
        if is_ready
            || deadline == begun_at
            || read.is_paused
            || tokio::time::Instant::now() >= deadline
            || cx.peer.is_closing()
        {
            return (fetched, views);
        }
        if read.isolation == Isolation::LogEnd && session.has_changes(&fetched) {
            deadline = deadline.min(tokio::time::Instant::now() + HIGH_WATERMARK_DELAY);
        }
        if read.lacks_memory() {
            deadline = deadline.min(tokio::time::Instant::now() + MEMORY_WAIT);
        }
        if is_throttled {
            deadline = deadline.min(tokio::time::Instant::now() + refill(cx));
        }
        let parked = ParkedFetch::new(missing_bytes);
        // Unregistered on drop, even if the connection closes during the wait.
        let waiting = Waiting { read, wanted, session, parked: &parked };
        if waiting.begin(&fetched) {
            // Whatever ends the wait, the next iteration reads the available records.
            tokio::select! {
                biased;
                () = cx.broker.node.stopping() => {}
                () = parked.woken() => {}
                () = until_deadline(&parked, &mut deadline) => {}
            }
        }
        drop(waiting);
        session.add_marked(wanted);
        if cx.broker.node.is_stopping() {
            let last = read.once(wanted, thread_us).await;
            return (last.fetched, last.views);
        }
    }
}

/// The time until the quota allows more bytes for throttled replicas.
fn refill(cx: &RequestContext) -> std::time::Duration {
    let quota = &cx.broker.replicas.replication_quotas.leader;
    let ms = quota.ready_in_ms(cx.broker.node.clock.monotonic_ms());
    std::time::Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Waits until the deadline. If the high watermark moves while a follower waits, the deadline comes
/// earlier.
async fn until_deadline(parked: &ParkedFetch, deadline: &mut tokio::time::Instant) {
    tokio::select! {
        biased;
        () = tokio::time::sleep_until(*deadline) => return,
        () = parked.high_watermark_moved() => {}
    }
    *deadline = (*deadline).min(tokio::time::Instant::now() + HIGH_WATERMARK_DELAY);
    tokio::time::sleep_until(*deadline).await;
}

/// The follower's id and broker epoch; `None` for a consumer.
fn replica(request: &FetchRequest, version: i16) -> Option<(BrokerId, BrokerEpoch)> {
    let (id, epoch) = if version >= REPLICA_STATE {
        (request.replica_state.replica_id, request.replica_state.replica_epoch)
    } else {
        (request.replica_id, -1)
    };
    (id >= 0).then_some((BrokerId(id), BrokerEpoch(epoch)))
}

/// Registers a waiting fetch until it is dropped: with its session, which the partitions notify, or
/// else with each partition.
struct Waiting<'a> {
    read: &'a Read<'a>,
    wanted: &'a [Wanted],
    session: &'a SessionHandle,
    parked: &'a Arc<ParkedFetch>,
}

impl Waiting<'_> {
    /// Returns `false` if there is already more than in `seen`.
    fn begin(&self, seen: &[Fetched]) -> bool {
        match self.session.signals() {
            Some(signals) => signals.park(self.parked, self.read.isolation),
            None => self.read.park(self.wanted, seen, self.parked),
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        match self.session.signals() {
            Some(signals) => signals.unpark(self.parked),
            None => self.read.unpark(self.wanted, self.parked),
        }
    }
}

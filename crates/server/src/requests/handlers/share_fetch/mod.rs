//! ShareFetch (key 78, v1–2, KIP-932): a member of a share group acknowledges records and gets new
//! ones. v2 adds the strict limit of records (KIP-1206) and renewed locks (KIP-1222).
//!
//! The request waits for records unless it has acknowledgements, to which it responds at once.
//!
//! Kalda adds steps without a member and a session, for the workers of its HTTP API and its commands.

mod encode;
mod paced;
mod view;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kalda_coordinator::share::partition::{Acquisition, Manner, Wanted};
use kalda_metadata::{Image, TopicImage};
use kalda_model::TopicId;
use kalda_partitions::hosted::{FetchedRecords, ParkedFetch, Records};
use kalda_protocol::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchRequest,
    ShareFetchResponse, ShareFetchableTopicResponse,
};
use kalda_protocol::{ErrorCode, Message as _};
use kalda_security::Operation;
use tokio::time::Instant;

use super::consumer_quota::ConsumerQuota;
use super::share_acknowledge::{self, AckOf, Leader};
use crate::coordinators::shares::partition::{Fetched, LivePartition};
use crate::coordinators::shares::sessions::{
    self, Changes, FINAL, INITIAL, MemberOf, Opened, Partition,
};
use crate::coordinators::shares::{GroupRules, serves_share_groups};
use crate::node::uncached::swap_errors;
use crate::requests::connection::EncodedResponse;
use crate::requests::dispatch::{Refusal, RequestContext, decode};
use crate::requests::gate::{self, Admitted};
use crate::requests::usage::Counting;
use crate::requests::views::filter_of;

/// `share.acquire.mode=record_limit`.
const RECORD_LIMIT: i8 = 1;

/// The response, and the records of each partition in it.
type WithRecords = (ShareFetchResponse, Vec<Vec<Records>>);

/// Serves a request. Returns when there are records, or at the timeout.
pub(crate) async fn serve(
    admitted: &Admitted,
    cx: RequestContext,
    body: Bytes,
    out: BytesMut,
) -> Result<EncodedResponse, Refusal> {
    let request: ShareFetchRequest = decode(&cx.broker, body, cx.version)?;
    let quota = ConsumerQuota::of(&cx, false);
    let filter_us = Cell::new(0);
    let responding = respond(request, &cx, &quota, &filter_us);
    let (responded, thread_us) = gate::measured(&*cx.broker.node.clock, responding).await;
    let thread_us = thread_us + filter_us.get();
    let (response, records) = responded.unwrap_or_else(|error| {
        let response = ShareFetchResponse {
            error_code: error.code(),
            error_message: None,
            ..ShareFetchResponse::default()
        };
        (response, Vec::new())
    });
    response.error_codes(&mut |code| admitted.on_error(code));
    let throttle = |len| quota.charge(&cx, admitted, len, thread_us);
    Ok(encode::response(cx.version, &response, records, out, throttle)?)
}

async fn respond(
    request: ShareFetchRequest,
    cx: &RequestContext,
    quota: &ConsumerQuota,
    filter_us: &Cell<i64>,
) -> Result<WithRecords, ErrorCode> {
    if !serves_share_groups(&cx.broker.coordinators.node) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    cx.access().group(Operation::Read, request.group_id.as_deref().unwrap_or_default())?;
    let member = member(request.group_id.as_deref(), request.member_id.as_deref())?;
    let epoch = request.share_session_epoch;
    let acks: Vec<AckOf> = request.topics.iter().flat_map(acks).collect();
    let is_renewal = request.is_renew_ack;
    let fetches_nothing = request.max_bytes == 0
        && request.min_bytes == 0
        && request.max_records == 0
        && request.max_wait_ms == 0;
    let has_session = request.kalda_step == 0;
    if (epoch == INITIAL || !has_session) && !acks.is_empty() || is_renewal && !fetches_nothing {
        return Err(ErrorCode::InvalidRequest);
    }
    let deadline = Instant::now() + duration(request.max_wait_ms);
    let all = &cx.broker.coordinators.share_groups.sessions;
    let opened = match has_session {
        true => all.open(&cx.peer.share_sessions, &member, epoch, changes(&request)),
        false => Ok(all.open_once(changes(&request).added)),
    };
    let opened = match opened {
        // The client would ask again at once.
        Err(error @ ErrorCode::ShareSessionLimitReached) => {
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => {}
                () = cx.broker.node.stopping() => {}
            }
            return Err(error);
        }
        opened => opened?,
    };
    let has_acks = !acks.is_empty();
    let manner = Manner { is_closing: epoch == FINAL, ..Manner::default() };
    let begun =
        share_acknowledge::begin_all(cx, &member, (&opened, manner), acks, is_renewal).await;
    let image = cx.broker.node.image();
    let rules = GroupRules::of(&cx.broker.coordinators, &image, &member.group);
    let mut responses = Responses::new();
    let mut leaders = Leaders::default();
    if epoch != FINAL && !is_renewal && quota.paused_ms == 0 {
        let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0);
        let max_bytes = max_bytes.min(cx.broker.clients.limits.fetch_max_bytes);
        let max_bytes = max_bytes.min(quota.bytes_max);
        let fetch = Fetch {
            cx,
            member: &member,
            opened: &opened,
            request: &request,
            max_bytes,
            filter_us,
            lacks_schema: Cell::new(false),
        };
        // A request with acknowledgements does not wait.
        let found = fetch.until_found(deadline, !has_acks).await;
        found.count_usage(cx);
        // The first response of a session has an entry for each partition.
        if epoch == INITIAL {
            for partition in &found.empty {
                entry(&mut responses, *partition);
            }
        }
        for (partition, result) in found.results {
            add(cx, &image, &mut responses, &mut leaders, partition, result);
        }
    }
    for (partition, error) in share_acknowledge::finish(begun).await {
        let (data, _) = entry(&mut responses, partition);
        if error != ErrorCode::None {
            data.acknowledge_error_code = error.code();
            leaders.add(cx, &image, partition, error, data);
        }
    }
    if epoch == FINAL && has_session {
        sessions::end(&cx.broker.coordinators, &member, None);
    }
    let (responses, records) = by_topic(responses);
    let response = ShareFetchResponse {
        acquisition_lock_timeout_ms: rules.partition.lock_ms,
        responses,
        node_endpoints: leaders.endpoints,
        kalda_holder: if has_session { 0 } else { opened.number.0.cast_signed() },
        error_message: None,
        ..ShareFetchResponse::default()
    };
    Ok((response, records))
}

/// The partitions in a response, in order, with their records.
type Responses = BTreeMap<Partition, (PartitionData, Vec<Records>)>;

/// The member that a request names.
pub(super) fn member(group: Option<&str>, member: Option<&str>) -> Result<MemberOf, ErrorCode> {
    /// The longest member id: the text of a UUID.
    const MEMBER_ID_LEN_MAX: usize = 36;
    let group = group.filter(|group| !group.is_empty()).ok_or(ErrorCode::InvalidGroupId)?;
    let is_valid = |member: &&str| !member.is_empty() && member.len() <= MEMBER_ID_LEN_MAX;
    let member = member.filter(is_valid).ok_or(ErrorCode::InvalidRequest)?;
    Ok(MemberOf { group: group.into(), member: member.into() })
}

fn duration(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

fn acks(topic: &kalda_protocol::messages::share_fetch::FetchTopic) -> Vec<AckOf> {
    let partitions = topic.partitions.iter();
    let partitions = partitions.filter(|partition| !partition.acknowledgement_batches.is_empty());
    let of = |partition: &kalda_protocol::messages::share_fetch::FetchPartition| AckOf {
        partition: (topic.topic_id, partition.partition_index),
        batches: partition
            .acknowledgement_batches
            .iter()
            .map(|batch| (batch.first_offset, batch.last_offset, batch.acknowledge_types.clone()))
            .collect(),
    };
    partitions.map(of).collect()
}

fn changes(request: &ShareFetchRequest) -> Changes {
    let added = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index))
    });
    let removed = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
    Changes { added: added.collect(), removed: removed.collect() }
}

struct Fetch<'a> {
    cx: &'a RequestContext,
    member: &'a MemberOf,
    opened: &'a Opened,
    request: &'a ShareFetchRequest,
    /// The maximum for the response.
    max_bytes: usize,
    /// The time that filters took on other threads, for the quota of the client.
    filter_us: &'a Cell<i64>,
    /// Whether a filter has stopped at a record whose schema it lacks.
    lacks_schema: Cell<bool>,
}

/// The result of a look at all partitions.
#[derive(Default)]
struct Found {
    results: Vec<(Partition, Result<Fetched, ErrorCode>)>,
    has_results: bool,
    /// The number of records in the results.
    records: i64,
    /// Whether a filter has passed none of the records that were read, or they must all wait. The next ones may do.
    has_more: bool,
    /// The partitions without records.
    empty: Vec<Partition>,
    /// The same partitions, with what was there to read.
    waits: Vec<(Arc<LivePartition>, Option<FetchedRecords>)>,
}

impl Found {
    fn count_usage(&self, cx: &RequestContext) {
        let counting = Counting::of_reader(cx);
        self.empty.iter().for_each(|(topic, _)| counting.add(*topic, 0));
        for ((topic, _), result) in &self.results {
            result.iter().for_each(|fetched| counting.add(*topic, fetched.len()));
        }
    }
}

impl Fetch<'_> {
    async fn once(
        &self,
        records_max: i64,
        rules: &GroupRules,
        image: &Image,
        deadline: Instant,
    ) -> Found {
        let broker = &self.cx.broker;
        let mut found = Found::default();
        let mut left_records = records_max;
        let mut left_bytes = self.max_bytes;
        for partition in &self.opened.partitions {
            if left_records <= 0 || left_bytes == 0 {
                break;
            }
            let mut acquisition = Acquisition::new(Wanted {
                member: self.opened.number,
                records_max: left_records,
                is_strict: self.request.share_acquire_mode == RECORD_LIMIT
                    || rules.partition.is_queue
                    || rules.rate.is_some(),
                range_len: i64::from(self.request.batch_size).max(1),
            });
            let key = sessions::key(self.member, *partition);
            let view = self.check(image, partition.0);
            let opened = match view {
                // A coordinator that moves must not delay the other partitions forever.
                Ok(_) => {
                    let opening = broker
                        .coordinators
                        .share_groups
                        .partitions
                        .open(&broker.coordinators, &key);
                    let grace = deadline + Duration::from_secs(1);
                    tokio::time::timeout_at(grace, opening)
                        .await
                        .unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
                }
                Err(error) => Err(error),
            };
            let fetched = match opened {
                Ok(live) => {
                    if self.opened.pace.is_none() {
                        live.keep_open(broker.node.clock.monotonic_ms());
                    }
                    let (coordinators, acquisition) = (&broker.coordinators, &mut acquisition);
                    let fetch = |pages| {
                        swap_errors(live.fetch(
                            coordinators,
                            image,
                            rules,
                            acquisition,
                            (left_bytes, pages),
                        ))
                    };
                    broker.node.read_cached(fetch).await.map(|fetched| (live, fetched))
                }
                Err(error) => Err(error),
            };
            if let Ok((_, Fetched { was_costly: true, has_more, .. })) = &fetched {
                found.has_more |= has_more;
                Box::pin(broker.coordinators.share_groups.give_way()).await;
            }
            let fetched = match (fetched, view) {
                (Ok((live, all)), Ok(Some(view))) if !all.acquired.is_empty() => {
                    found.has_more = true;
                    let shown = Box::pin(self.filter(view, &live, rules, all)).await;
                    shown.map(|shown| (live, shown))
                }
                (fetched, _) => fetched,
            };
            if let (Ok((live, _)), Ok(Some(_))) = (&fetched, view)
                && rules.copies_dead_letters
            {
                Box::pin(self.provide_registry(live)).await;
            }
            let result = match fetched {
                Ok((live, fetched)) if fetched.acquired.is_empty() => {
                    found.empty.push(*partition);
                    found.waits.push((live, fetched.seen));
                    continue;
                }
                Ok((_, fetched)) => {
                    let count = |range: &kalda_coordinator::share::partition::Acquired| {
                        range.last.0 - range.first.0 + 1
                    };
                    let count = fetched.acquired.iter().map(count).sum::<i64>();
                    found.records += count;
                    left_records = if fetched.is_alone && rules.partition.is_queue {
                        0
                    } else {
                        left_records - count
                    };
                    left_bytes = left_bytes.saturating_sub(fetched.len());
                    Ok(fetched)
                }
                // The logs of a deleted topic close before the image changes.
                Err(ErrorCode::UnknownTopicOrPartition)
                    if image
                        .topics
                        .by_id(partition.0)
                        .is_some_and(|it| it.partitions.contains_key(&partition.1)) =>
                {
                    Err(ErrorCode::UnknownTopicId)
                }
                Err(_) if broker.node.image().topics.by_id(partition.0).is_none() => {
                    Err(ErrorCode::UnknownTopicId)
                }
                Err(error) => Err(error),
            };
            found.has_results = true;
            found.results.push((*partition, result));
        }
        found
    }

    /// Checks that the member can read the topic. Returns it if it is a view with a filter.
    fn check<'i>(
        &self,
        image: &'i Image,
        topic: TopicId,
    ) -> Result<Option<&'i Arc<TopicImage>>, ErrorCode> {
        let topic = image.topics.by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
        self.cx.access().topic(Operation::Read, &topic.name)?;
        topic.filter().map(|_| filter_of(topic).map(|_| topic)).transpose()
    }

    /// Waits for new or released records, or until a lock ends.
    async fn wait(
        &self,
        partitions: &[(Arc<LivePartition>, Option<FetchedRecords>)],
        rules: &GroupRules,
        deadline: Instant,
    ) {
        // Waiting for more than fits into the response would be useless.
        let min_bytes = usize::try_from(self.request.min_bytes).unwrap_or(0);
        let min_bytes = min_bytes.min(self.max_bytes).max(1);
        let parked = ParkedFetch::new(min_bytes);
        let waiting = Waiting { partitions, parked: &parked };
        let now_ms = self.cx.broker.node.clock.monotonic_ms();
        let locks = partitions.iter().filter_map(|(partition, _)| partition.next_deadline_ms());
        let lock_ends = locks.min().map(|at_ms| Instant::now() + at_ms.after(now_ms));
        let until = lock_ends.map_or(deadline, |lock_ends| lock_ends.min(deadline));
        if partitions.iter().all(|(live, seen)| live.park(&parked, rules, seen.as_ref())) {
            tokio::select! {
                biased;
                () = self.cx.broker.node.stopping() => {}
                () = parked.woken() => {}
                () = tokio::time::sleep_until(until) => {}
            }
        }
        drop(waiting);
    }
}

/// Removes the waits when the request no longer waits, even if its connection was closed.
struct Waiting<'a> {
    partitions: &'a [(Arc<LivePartition>, Option<FetchedRecords>)],
    parked: &'a Arc<ParkedFetch>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.partitions.iter().for_each(|(live, _)| live.unpark(self.parked));
    }
}

/// The leaders of partitions that have moved, for the client to continue there.
#[derive(Default)]
struct Leaders {
    endpoints: Vec<NodeEndpoint>,
}

impl Leaders {
    fn add(
        &mut self,
        cx: &RequestContext,
        image: &Image,
        partition: Partition,
        error: ErrorCode,
        data: &mut PartitionData,
    ) {
        let Some(leader) = Leader::after(cx, image, partition, error) else { return };
        data.current_leader = LeaderIdAndEpoch { leader_id: leader.id, leader_epoch: leader.epoch };
        let is_known = self.endpoints.iter().any(|known| known.node_id == leader.id);
        if let Some((host, port)) = leader.endpoint.filter(|_| !is_known) {
            let port = i32::from(port);
            self.endpoints.push(NodeEndpoint { node_id: leader.id, host, port, rack: leader.rack });
        }
    }
}

fn add(
    cx: &RequestContext,
    image: &Image,
    responses: &mut Responses,
    leaders: &mut Leaders,
    partition: Partition,
    result: Result<Fetched, ErrorCode>,
) {
    let (data, records) = entry(responses, partition);
    match result {
        Ok(fetched) => {
            *records = fetched.records;
            let acquired = fetched.acquired.iter().map(|range| AcquiredRecords {
                first_offset: range.first.0,
                last_offset: range.last.0,
                delivery_count: range.deliveries,
            });
            data.acquired_records = acquired.collect();
        }
        Err(error) => {
            data.error_code = error.code();
            leaders.add(cx, image, partition, error, data);
        }
    }
}

fn entry(responses: &mut Responses, partition: Partition) -> &mut (PartitionData, Vec<Records>) {
    responses.entry(partition).or_insert_with(|| {
        let data = PartitionData {
            partition_index: partition.1,
            error_message: None,
            acknowledge_error_message: None,
            ..PartitionData::default()
        };
        (data, Vec::new())
    })
}

fn by_topic(responses: Responses) -> (Vec<ShareFetchableTopicResponse>, Vec<Vec<Records>>) {
    let mut topics: Vec<ShareFetchableTopicResponse> = Vec::new();
    let mut all_records = Vec::with_capacity(responses.len());
    for ((topic_id, _), (data, records)) in responses {
        all_records.push(records);
        match topics.last_mut().filter(|last| last.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(data),
            None => topics.push(ShareFetchableTopicResponse { topic_id, partitions: vec![data] }),
        }
    }
    (topics, all_records)
}

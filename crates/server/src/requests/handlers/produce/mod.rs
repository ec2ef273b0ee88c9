//! Produce (key 0, served v3–13): appends a batch to each partition. The response is sent when the
//! records are as durable as `acks` requires. v5 adds the log start offset to the response, v7
//! allows zstd, v8 adds errors of single records (KIP-467), v10 the current leader (KIP-951), v13
//! topic ids (KIP-516).
//!
//! The request is read in the receive buffer, and the response is written during the appends
//! ([`kalda_protocol::produce`]), so a request that does not wait allocates no memory. A request
//! that needs a transaction coordinator or the schema registry, or waits for a new leader or for the
//! disk, is copied first, and then appended in the same way.

mod alias;
mod eviction;
mod explain;
mod handover;
mod schema_ids;
mod trace_parent;
mod verified;

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kalda_extensions::calls::usage::Role;
use kalda_metadata::{Image, TopicImage};
use kalda_model::{BrokerId, Uuid};
use kalda_partitions::hosted::{
    AppendRefused, Appending, HostedPartition, PendingProduce, Pinned, ProduceWaits, SwitchWait,
};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
};
use kalda_protocol::produce::{
    PartitionPosition, ProducePartitionView, ProduceTopicView, ProduceView, ProduceWriter,
};
use kalda_records::BatchHeader;
use kalda_replication::Acks;
use kalda_security::Operation;
use kalda_security::quota::QuotaKind;

use crate::config::settings::InternalTopic;
use crate::replicas::space;
use crate::requests::broker::Broker;
use crate::requests::connection::{EncodedResponse, Frame, Peer};
use crate::requests::dispatch::{InPlace, LaterResponse, Refusal, RequestContext, Served};
use crate::requests::gate::{self, Admitted, Spent, Usage};
use crate::requests::usage::Counting;
use schema_ids::Refusals;
use verified::Verified;

/// From this version on, topics have ids instead of names.
const TOPIC_IDS: i16 = 13;
/// From this version on, batches may use zstd.
const ZSTD: i16 = 7;
/// From this version on, the response names the current leader after NOT_LEADER_OR_FOLLOWER.
const CURRENT_LEADER: i16 = 10;

/// How long a request with `acks=1` may wait at least: for the disk, or without a lease for the followers.
const LEADER_TIMEOUT_MIN: Duration = Duration::from_secs(30);

/// Only clients with this client id may write to internal topics (`AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT: &str = "__admin_client";

/// The message for a producer whose records would fill the disk.
const NO_SPACE: &str = "The disk of the leader has too little free space, or too few inodes.";
/// Behind this length, a response names no single records of a refused batch.
const RECORD_ERRORS_BYTES_MAX: usize = 1 << 20;
const NO_STORE: &str = "The topic is diskless, and its leader has no object store.";

/// Serves a request from a borrowed buffer. Writes the response to `out` if it is ready. It begins
/// at `start`, with four bytes for the length and then the header. Returns `None` if the request
/// must wait before the append: the caller copies it and calls [`serve`].
pub(crate) fn serve_in_place(
    broker: &Broker,
    peer: &Peer,
    admitted: Admitted,
    frame: &[u8],
    out: &mut BytesMut,
    start: usize,
) -> Result<Option<InPlace>, Refusal> {
    let request = ProduceView::read(&frame[admitted.body_at..], admitted.version)?;
    let movable = movable(broker, admitted.version, &request);
    let pinned = Pinned::now(&movable);
    if pinned.is_none()
        || verified::is_needed(&request)
        || handover::is_awaited(broker, admitted.version, &request)
        || schema_ids::are_checked(broker, admitted.version, &request)
        || eviction::is_awaited(broker, admitted.version, &request)
    {
        admitted.postpone();
        return Ok(None);
    }
    let producing = Producing {
        broker,
        peer,
        admitted: &admitted,
        verified: &Verified::default(),
        refusals: None,
        waited_us: 0,
    };
    Ok(Some(match producing.append_all(&request, out, start)? {
        Appended::Silent => InPlace::Silent,
        Appended::Complete => InPlace::Written,
        Appended::Waiting(wait) => InPlace::Later(later(wait, admitted, None)),
    }))
}

/// Serves a request. On return all batches are appended, and only waiting may be left.
pub(crate) async fn serve(
    cx: RequestContext,
    admitted: Admitted,
    frame: Frame,
    mut out: BytesMut,
) -> Result<Served, Refusal> {
    let request = ProduceView::read(&frame.body[admitted.body_at..], admitted.version)?;
    let mut switches = SwitchWait::default();
    let waits = async {
        eviction::await_pages(&cx.broker, cx.version, &request).await;
        handover::await_end(&cx.broker, cx.version, &request).await;
        let refusals = match schema_ids::are_checked(&cx.broker, cx.version, &request) {
            true => Some(Box::pin(schema_ids::refusals(&cx, &request)).await),
            false => None,
        };
        (refusals, Verified::of(&cx, &request, &mut switches).await)
    };
    let begun_us = admitted.elapsed_us();
    let ((refusals, verified), thread_us) = gate::measured(&*cx.broker.node.clock, waits).await;
    let movable = movable(&cx.broker, cx.version, &request);
    let _pinned = switches.pin(&movable).await;
    let waited_us = admitted.elapsed_us() - begun_us - thread_us;
    let (broker, peer) = (&cx.broker, &cx.peer);
    let producing = Producing {
        broker,
        peer,
        admitted: &admitted,
        verified: &verified,
        refusals: refusals.as_ref(),
        waited_us,
    };
    Ok(match producing.append_all(&request, &mut out, 0)? {
        Appended::Silent => Served::Silent,
        Appended::Complete => Served::Now(EncodedResponse::from_encoded(out)),
        Appended::Waiting(wait) => Served::Later(later(wait, admitted, Some(frame))),
    })
}

/// The response of a waiting request. The request ends, and its memory is released, with the
/// response.
fn later(wait: Wait, admitted: Admitted, frame: Option<Frame>) -> LaterResponse {
    Box::pin(async move {
        let _until_the_response = frame;
        wait.respond(&admitted).await
    })
}

/// The outcome of the appends.
enum Appended {
    /// No response (`acks=0`).
    Silent,
    /// The response is complete.
    Complete,
    Waiting(Wait),
}

/// An encoded response whose records are not acknowledged yet.
struct Wait {
    acks: Option<Acks>,
    timeout: Duration,
    encoded: BytesMut,
    /// The positions of the waiting partitions in `encoded`, to write their errors.
    positions: Vec<(usize, PartitionPosition)>,
    pending: Arc<PendingProduce>,
}

impl Wait {
    async fn respond(mut self, admitted: &Admitted) -> Result<Option<EncodedResponse>, Refusal> {
        // As in Kafka, a short `timeout_ms` does not apply to the leader's own disk.
        let timeout = if self.acks == Some(Acks::All) {
            self.timeout
        } else {
            self.timeout.max(LEADER_TIMEOUT_MIN)
        };
        // The records may still be committed. Only idempotent producers can retry safely.
        if tokio::time::timeout(timeout, self.pending.done()).await.is_err() {
            self.pending.give_up();
            for (_, position) in &self.positions {
                admitted.on_error(ErrorCode::RequestTimedOut.code());
                position.fail(&mut self.encoded, ErrorCode::RequestTimedOut);
            }
        }
        // There is no response, but the client's next request must see the records.
        if self.acks == Some(Acks::None) {
            return Ok(None);
        }
        for (slot, outcome) in self.pending.outcomes() {
            let Ok(at) = self.positions.binary_search_by_key(&slot, |it| it.0) else { continue };
            let position = self.positions[at].1;
            match outcome {
                Ok(it) => {
                    let fields =
                        [it.base_offset.0, it.log_append_time.unwrap_or(-1), it.log_start_offset.0];
                    position.place(&mut self.encoded, admitted.version, fields);
                }
                Err(error) => {
                    admitted.on_error(error.code());
                    position.fail(&mut self.encoded, error);
                }
            }
        }
        Ok(Some(EncodedResponse::from_encoded(self.encoded)))
    }
}

/// A request during its appends.
struct Producing<'a> {
    broker: &'a Broker,
    peer: &'a Peer,
    admitted: &'a Admitted,
    verified: &'a Verified,
    refusals: Option<&'a Refusals>,
    /// How long the request waited before its appends. `request_percentage` does not count this time.
    waited_us: i64,
}

impl Producing<'_> {
    /// Appends all batches and completes the response. From `start` on, `out` has four bytes for
    /// the length and then the header. The response is removed from `out` if it must wait.
    fn append_all(
        &self,
        request: &ProduceView<'_>,
        out: &mut BytesMut,
        start: usize,
    ) -> Result<Appended, Refusal> {
        let image = self.broker.node.image();
        let Admitted { caller, api, place, .. } = self.admitted;
        let access = self.broker.cluster.access_control.of(caller, api.key, *place);
        let id = request.transactional_id;
        let may_write = |topic: &ProduceTopicView<'_>, partition: &ProducePartitionView<'_>| {
            if access.is_limited() && verified::is_transactional(partition) {
                access.transactional_id(Operation::Write, id.unwrap_or_default())?;
            }
            let name = match self.admitted.version {
                TOPIC_IDS.. => image.topics.by_id(topic.id).map(|topic| &*topic.name),
                _ => Some(topic.name),
            };
            // An unknown id has an error of its own.
            name.map_or(Ok(()), |name| access.topic(Operation::Write, name))
        };
        let now_ms = self.broker.node.clock.wall_ms();
        let acks = Acks::from_wire(request.acks);
        let waits = ProduceWaits::default();
        let mut positions = Vec::new();
        let mut leaders = Vec::new();
        let mut slot = 0;
        let mut writer = ProduceWriter::begin(out, self.admitted.version, request.topic_count())?;
        let together = kalda_storage::Together::begin();
        for (topic_at, topic) in request.topics().enumerate() {
            writer.topic(out, &topic)?;
            let (first_slot, mut written) = (slot, 0);
            for partition in topic.partitions() {
                let guard = self.verified.guard(topic_at, slot - first_slot);
                let waiting_before = waits.count();
                let guard = may_write(&topic, &partition).and(guard);
                let appended = match (acks, guard) {
                    (_, Err(error)) => Err(error.into()),
                    (None, _) => Err(ErrorCode::InvalidRequiredAcks.into()),
                    (Some(acks), Ok(guard)) => {
                        // With acks=0, the request ends when the leader has the records.
                        let acks = if acks == Acks::None { Acks::Leader } else { acks };
                        let is_zstd_allowed = self.admitted.version >= ZSTD;
                        let appending =
                            Appending { acks, now_ms, is_zstd_allowed, waits: &waits, slot, guard };
                        self.append_one(&image, &topic, &partition, &appending)
                    }
                };
                match &appended {
                    Ok(_) => written += partition.records.map_or(0, <[u8]>::len),
                    Err(refused) => self.on_refused(&image, &topic, &partition, refused),
                }
                let response = match appended {
                    Ok(response) => response,
                    Err(refused) if acks == Some(Acks::None) => {
                        // With acks=0, the connection closes: there is no response for the error.
                        let error = refused.error.message();
                        let name = topic.name;
                        let text = format!("{name}-{}: {error}", partition.index);
                        return Err(Refusal::SilentProducer(text));
                    }
                    Err(mut refused) => {
                        self.limit_errors(out.len() - start, &mut refused)?;
                        self.refusal(&image, &topic, partition.index, refused)
                    }
                };
                if response.current_leader.leader_id >= 0 {
                    leaders.push(response.current_leader.leader_id);
                }
                let at = writer.partition(out, &response)?;
                if waits.count() > waiting_before {
                    positions.push((slot, at.moved_up(start)));
                }
                slot += 1;
            }
            writer.end_topic(out)?;
            if let (1.., Ok(named)) = (written, known(self.admitted.version, &image, &topic)) {
                let (broker, peer, role) = (self.broker, self.peer, Role::Writer);
                Counting { broker, peer, caller, role, now: now_ms }.add(named.id, written);
            }
        }
        drop(together);
        let thread_us = self.admitted.elapsed_us() - self.waited_us;
        let usage = Usage {
            thread_us: if acks == Some(Acks::None) { 0 } else { thread_us },
            bytes: Some((QuotaKind::ProducerByteRate, self.admitted.len)),
        };
        let throttle_time_ms = gate::charge(self.broker, self.peer, caller, usage);
        self.admitted.set_spent(Spent { thread_us, throttle_ms: throttle_time_ms });
        match leaders.is_empty() {
            true => writer.finish(out, const { &Vec::new() }, throttle_time_ms)?,
            false => writer.finish(out, &self.endpoints(&image, leaders), throttle_time_ms)?,
        }
        let Some(pending) = waits.into_pending() else {
            self.admitted.on_complete();
            return Ok(if acks == Some(Acks::None) {
                out.truncate(start);
                Appended::Silent
            } else {
                Appended::Complete
            });
        };
        let encoded = BytesMut::from(&out[start..]);
        out.truncate(start);
        let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        Ok(Appended::Waiting(Wait { acks, timeout, encoded, positions, pending }))
    }

    fn append_one(
        &self,
        image: &Image,
        topic: &ProduceTopicView<'_>,
        partition: &ProducePartitionView<'_>,
        appending: &Appending<'_>,
    ) -> Result<PartitionProduceResponse, AppendRefused> {
        let named = known(self.admitted.version, image, topic)?;
        let topic = written(image, named)?;
        let is_internal = InternalTopic::named(&topic.name).is_some();
        if is_internal && self.admitted.caller.client_id.as_deref() != Some(ADMIN_CLIENT) {
            return Err(ErrorCode::InvalidTopicException.into());
        }
        let hosted = hosted(self.broker, topic, partition.index)?;
        if self.broker.clients.metrics.traces.are_sent() && self.admitted.parent.get().is_none() {
            self.admitted.parent.set(trace_parent::of_first_record(partition.records));
        }
        if let Some(refused) = self.refusals.and_then(|all| all.get(&appending.slot)) {
            return Err(refused.clone());
        }
        space::announce(&self.broker.replicas, partition.records.map_or(0, <[u8]>::len));
        if self.broker.replicas.space.refuses_appends(&hosted) {
            return Err(AppendRefused {
                error: ErrorCode::KafkaStorageError,
                message: Some(NO_SPACE.to_owned()),
                records: Vec::new(),
            });
        }
        let records = partition.records.unwrap_or_default();
        let of_alias = match named.view {
            None => None,
            Some(_) => {
                let image = self.verified.image.as_deref().unwrap_or(image);
                alias::batch_in_log(image, named, partition.index, records)?
            }
        };
        let records = of_alias.as_deref().unwrap_or(records);
        if hosted.is_gathering() {
            return self.gather(&hosted, records, appending);
        }
        let appended = hosted.append(records, appending)?;
        Ok(PartitionProduceResponse {
            index: partition.index,
            error_code: ErrorCode::None.code(),
            base_offset: appended.base_offset.0,
            log_append_time_ms: appended.log_append_time.unwrap_or(-1),
            log_start_offset: appended.log_start_offset.0,
            ..PartitionProduceResponse::default()
        })
    }

    /// Passes a batch on to the object store. The response gets its offsets later.
    #[cold]
    fn gather(
        &self,
        hosted: &Arc<HostedPartition>,
        records: &[u8],
        appending: &Appending<'_>,
    ) -> Result<PartitionProduceResponse, AppendRefused> {
        let Some(tier) = &self.broker.replicas.tier else {
            let message = Some(NO_STORE.to_owned());
            return Err(AppendRefused { message, ..ErrorCode::KafkaStorageError.into() });
        };
        let pause_ms = tier.gather(hosted, records, appending)?;
        self.peer.mute(pause_ms, self.broker.node.clock.monotonic_ms());
        Ok(PartitionProduceResponse { index: hosted.index, ..Default::default() })
    }

    /// Counts the error of a batch, and tells its partition, so that no later batch overtakes it.
    #[cold]
    fn on_refused(
        &self,
        image: &Image,
        topic: &ProduceTopicView<'_>,
        partition: &ProducePartitionView<'_>,
        refused: &AppendRefused,
    ) {
        let (version, index, error) = (self.admitted.version, partition.index, refused.error);
        self.admitted.on_error(error.code());
        if let Ok(named) = known(version, image, topic) {
            explain::note(self.broker, &self.admitted.caller, (named, index), refused);
        }
        if let Ok(batch) = BatchHeader::peek(partition.records.unwrap_or_default())
            && let Ok(named) = known(version, image, topic)
            && let Ok(hosted) = find(self.broker, version, image, topic, index)
            && let Ok(producer_id) = alias::producer_in_log(image, named, index, batch.producer_id)
        {
            hosted.on_refused(BatchHeader { producer_id, ..batch }, error);
        }
    }

    /// An entry of a few bytes can have a long error, and a small batch one for each of its records.
    #[cold]
    fn limit_errors(
        &self,
        response_len: usize,
        refused: &mut AppendRefused,
    ) -> Result<(), Refusal> {
        let bytes_max = self.broker.node.config.settings.memory.decoded_bytes_max();
        if response_len > RECORD_ERRORS_BYTES_MAX {
            refused.records.clear();
        }
        match response_len > bytes_max {
            true => Err(kalda_protocol::DecodeError::TooManyEntries { bytes_max }.into()),
            false => Ok(()),
        }
    }

    #[cold]
    fn refusal(
        &self,
        image: &Image,
        topic: &ProduceTopicView<'_>,
        index: i32,
        refused: AppendRefused,
    ) -> PartitionProduceResponse {
        let records = refused.records.iter().map(|record| BatchIndexAndErrorMessage {
            batch_index: record.index,
            batch_index_error_message: Some(record.to_string()),
        });
        let mut response = PartitionProduceResponse {
            index,
            error_code: refused.error.code(),
            base_offset: -1,
            record_errors: records.collect(),
            error_message: refused.message,
            ..PartitionProduceResponse::default()
        };
        if refused.error == ErrorCode::NotLeaderOrFollower
            && self.admitted.version >= CURRENT_LEADER
        {
            response.current_leader = leader(image, topic.name, topic.id, index);
        }
        response
    }

    /// The addresses of the given leaders.
    #[cold]
    fn endpoints(&self, image: &Image, mut leaders: Vec<i32>) -> Vec<NodeEndpoint> {
        leaders.sort_unstable();
        leaders.dedup();
        let endpoint = |id: i32| {
            let broker = image.brokers.get(&BrokerId(id))?;
            let (host, port) = self.broker.endpoint_for(self.peer, broker)?;
            let rack = broker.rack.clone();
            Some(NodeEndpoint { node_id: id, host, port: i32::from(port), rack })
        };
        leaders.into_iter().filter_map(endpoint).collect()
    }
}

/// The partitions of the request, if this broker moves any partition between its log directories.
#[inline]
fn movable(broker: &Broker, version: i16, request: &ProduceView<'_>) -> Vec<Arc<HostedPartition>> {
    if broker.replicas.moves.has_any() { all_hosted(broker, version, request) } else { Vec::new() }
}

#[cold]
fn all_hosted(
    broker: &Broker,
    version: i16,
    request: &ProduceView<'_>,
) -> Vec<Arc<HostedPartition>> {
    let (image, mut found) = (broker.node.image(), Vec::new());
    for topic in request.topics() {
        found.extend(
            topic
                .partitions()
                .filter_map(|it| find(broker, version, &image, &topic, it.index).ok()),
        );
    }
    found
}

fn find(
    broker: &Broker,
    version: i16,
    image: &Image,
    topic: &ProduceTopicView<'_>,
    index: i32,
) -> Result<Arc<HostedPartition>, ErrorCode> {
    let topic = written(image, known(version, image, topic)?).map_err(|refused| refused.error)?;
    hosted(broker, topic, index)
}

/// The topic whose logs get the records for `topic`.
#[inline]
fn written<'a>(
    image: &'a Image,
    topic: &'a Arc<TopicImage>,
) -> Result<&'a Arc<TopicImage>, AppendRefused> {
    let Some(view) = &topic.view else { return Ok(topic) };
    image.topics.by_name(&view.source).filter(|_| view.filter.is_none()).ok_or_else(|| {
        let message = Some(format!("The topic is a view that only shows {}.", view.source));
        AppendRefused { message, ..ErrorCode::PolicyViolation.into() }
    })
}

#[inline]
fn known<'a>(
    version: i16,
    image: &'a Image,
    topic: &ProduceTopicView<'_>,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    if version >= TOPIC_IDS {
        image.topics.by_id(topic.id).ok_or(ErrorCode::UnknownTopicId)
    } else {
        image.topics.by_name(topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}

#[inline]
fn hosted(
    broker: &Broker,
    topic: &TopicImage,
    index: i32,
) -> Result<Arc<HostedPartition>, ErrorCode> {
    let hosted = broker.replicas.partitions.find(topic.id, index);
    hosted.ok_or_else(|| broker.node.why_not_hosted(topic, index))
}

fn leader(image: &Image, name: &str, id: Uuid, index: i32) -> LeaderIdAndEpoch {
    let topic = if id.is_zero() { image.topics.by_name(name) } else { image.topics.by_id(id) };
    match topic.and_then(|topic| image.source_of(topic).partitions.get(&index)) {
        Some(partition) => LeaderIdAndEpoch {
            leader_id: partition.leader.0,
            leader_epoch: partition.leader_epoch.0,
        },
        None => LeaderIdAndEpoch::default(),
    }
}

//! The sender: sends ready batches to their leaders and handles the responses.
//!
//! One task per producer. It never waits for a single broker: connecting, refreshing metadata,
//! requesting a producer id and waiting for responses are jobs whose result comes back as an
//! [`Event`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_env::Clock;
use kalda_model::{
    BrokerId, LeaderEpoch, MonotonicMs, ProducerEpoch, ProducerId, TopicPartition, Uuid,
};
use kalda_net::task::boxed;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::init_producer_id::InitProducerIdRequest;
use kalda_protocol::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse,
    TopicProduceData,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Shared;
use super::accumulator::Drained;
use super::batch::{Acknowledged, Batch, Identity};
use crate::cluster::{AutoCreate, Cluster};
use crate::config::{Acks, ProducerConfig};
use crate::connection::Connection;
use crate::metadata::Leader;
use crate::{Error, Result, metrics};

/// The result of a job.
enum Event {
    Connected { node: BrokerId, outcome: Result<()> },
    Refreshed(Result<()>),
    Identified(Result<Identity>),
    Added { partitions: Vec<TopicPartition>, outcome: Result<()> },
    Responded { node: BrokerId, batches: Vec<Batch>, outcome: Result<ProduceResponse> },
}

/// The state of the task.
pub(super) struct Sender {
    config: ProducerConfig,
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    clock: Arc<dyn Clock>,
    jobs: JoinSet<Event>,
    /// The number of requests in flight by node.
    in_flight: BTreeMap<BrokerId, usize>,
    connecting: BTreeSet<BrokerId>,
    refresh: Refresh,
    identity: Option<Identity>,
    is_identifying: bool,
}

/// The state of refreshing the metadata.
#[derive(Default)]
struct Refresh {
    is_running: bool,
    failures: u32,
    /// When to refresh, if at all.
    due_ms: Option<MonotonicMs>,
}

impl Sender {
    pub(super) fn new(
        config: ProducerConfig,
        cluster: Arc<Cluster>,
        shared: Arc<Shared>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let age = Duration::from_millis(config.client.metadata_max_age_ms);
        let due_ms = Some(clock.monotonic_ms() + age);
        Self {
            config,
            cluster,
            shared,
            clock,
            jobs: JoinSet::new(),
            in_flight: BTreeMap::new(),
            connecting: BTreeSet::new(),
            refresh: Refresh { due_ms, ..Refresh::default() },
            identity: None,
            is_identifying: false,
        }
    }

    /// Runs until the producer is closed and all batches have completed.
    pub(super) async fn run(mut self) {
        loop {
            let now_ms = self.clock.monotonic_ms();
            let is_in_doubt = self.shared.accumulator.lock().expire(now_ms);
            if is_in_doubt {
                self.forget_identity();
            }
            self.shared.accumulator.lock().drop_if_failed();
            let next_ms = self.dispatch(now_ms);
            let sizes = self.shared.accumulator.lock().sizes();
            self.cluster.counters.on_queues(sizes);
            self.shared.run_callbacks();
            self.shared.done.notify_waiters();
            if self.shared.accumulator.lock().is_over() {
                return;
            }
            let wait = next_ms.map(|next| (next - now_ms).max(1).unsigned_abs());
            tokio::select! {
                biased;
                Some(event) = self.jobs.join_next(), if !self.jobs.is_empty() => match event {
                    Ok(event) => self.on_event(event),
                    Err(error) => tracing::error!("a job of the sender failed: {error}"),
                },
                () = self.shared.wake.notified() => {}
                () = sleep(Duration::from_millis(wait.unwrap_or(0))), if wait.is_some() => {}
            }
        }
    }

    /// Starts the jobs that can start now. Returns when to look again.
    fn dispatch(&mut self, now_ms: MonotonicMs) -> Option<MonotonicMs> {
        let (ready, next_ready) = self.shared.accumulator.lock().ready(now_ms);
        let next_expiry = self.shared.accumulator.lock().next_expiry_ms();
        if !ready.is_empty() && self.has_identity() {
            let ready = self.join_transaction(ready);
            self.send_ready(ready, now_ms);
        }
        self.refresh_if_due(now_ms);
        [next_ready, next_expiry, self.refresh.due_ms].into_iter().flatten().min()
    }

    /// Whether the producer has the identity that its batches need. If not, starts requesting it.
    fn has_identity(&mut self) -> bool {
        if let Some(transaction) = self.shared.accumulator.lock().transaction() {
            self.identity = transaction.identity();
            return self.identity.is_some();
        }
        if !self.config.idempotence || self.identity.is_some() {
            return true;
        }
        if !self.is_identifying && self.in_flight.is_empty() {
            self.is_identifying = true;
            let cluster = Arc::clone(&self.cluster);
            self.jobs.spawn(boxed(async move { Event::Identified(identify(&cluster).await) }));
        }
        false
    }

    /// Discards the producer id, so that a new one is requested. A transactional producer gets its
    /// new epoch when the transaction ends.
    fn forget_identity(&mut self) {
        if self.shared.coordinator.is_none() {
            self.identity = None;
        }
    }

    /// The partitions of `ready` that can be sent to now. The others are first added to the
    /// transaction at its coordinator.
    fn join_transaction(&mut self, ready: Vec<TopicPartition>) -> Vec<TopicPartition> {
        let mut accumulator = self.shared.accumulator.lock();
        let Some(transaction) = accumulator.transaction() else { return ready };
        let (ready, to_add) = transaction.sort_ready(ready);
        if let Some(coordinator) = self.shared.coordinator.clone()
            && !to_add.is_empty()
            && let Some(identity) = transaction.begin_adding()
        {
            self.jobs.spawn(boxed(async move {
                let outcome = coordinator.add_partitions(identity, &to_add).await;
                Event::Added { partitions: to_add, outcome }
            }));
        }
        ready
    }

    /// The Produce version, within the range that the transaction protocol allows.
    fn produce_version(&self, connection: &Connection) -> Result<i16> {
        let protocol = match self.shared.accumulator.lock().transaction() {
            Some(transaction) => transaction.protocol(),
            None => return connection.version::<ProduceRequest>(i16::MAX),
        };
        let version = connection.version::<ProduceRequest>(protocol.produce_version_max())?;
        match version >= protocol.produce_version_min() {
            true => Ok(version),
            false => Err(ErrorCode::UnsupportedVersion.into()),
        }
    }

    fn send_ready(&mut self, ready: Vec<TopicPartition>, now_ms: MonotonicMs) {
        let mut by_leader: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
        for partition in ready {
            match self.cluster.leader(&partition) {
                Some(leader) => by_leader.entry(leader.id).or_default().push(partition),
                None => self.refresh_soon(now_ms),
            }
        }
        for (node, partitions) in by_leader {
            let connection = self.cluster.open_connection(node);
            if self.config.availability_timeout_ms > 0 {
                let takes_batches = connection.is_some() && self.has_room_for_requests(node);
                self.shared.accumulator.lock().on_leader(node, takes_batches, now_ms);
            }
            match connection {
                Some(connection) => self.send_to(node, &connection, &partitions, now_ms),
                None if self.connecting.insert(node) => {
                    let cluster = Arc::clone(&self.cluster);
                    self.jobs.spawn(boxed(async move {
                        let outcome = cluster.node(node).await.map(drop);
                        Event::Connected { node, outcome }
                    }));
                }
                None => {}
            }
        }
    }

    fn has_room_for_requests(&self, node: BrokerId) -> bool {
        self.in_flight.get(&node).copied().unwrap_or(0) < self.config.in_flight_max
    }

    /// Sends requests to a leader until `max.in.flight.requests.per.connection` is reached.
    fn send_to(
        &mut self,
        node: BrokerId,
        connection: &Arc<Connection>,
        partitions: &[TopicPartition],
        now_ms: MonotonicMs,
    ) {
        let mut partitions = partitions.to_vec();
        while self.has_room_for_requests(node) {
            let drained = self.shared.accumulator.lock().drain(
                &partitions,
                self.config.max_request_size,
                self.identity,
            );
            if drained.is_empty() {
                return;
            }
            self.send_request(node, connection, drained);
            let accumulator = self.shared.accumulator.lock();
            partitions.retain(|partition| accumulator.is_ready(partition, now_ms));
        }
    }

    fn send_request(
        &mut self,
        node: BrokerId,
        connection: &Arc<Connection>,
        drained: Vec<Drained>,
    ) {
        let version = match self.produce_version(connection) {
            Ok(version) => version,
            Err(error) => {
                let batches = drained.into_iter().map(|drained| drained.batch).collect();
                return self.on_request_failed(batches, &error);
            }
        };
        let request = self.request(&drained);
        // From version 13 on a request names topics by id, which topics of old clusters may lack.
        let has_ids = request.topic_data.iter().all(|topic| !topic.topic_id.is_zero());
        let version = if has_ids { version } else { version.min(12) };
        let batches: Vec<Batch> = drained.into_iter().map(|drained| drained.batch).collect();
        match connection.start_produce(&request, version) {
            Ok(_) if self.config.acks == Acks::None => self.on_sent_without_acks(batches),
            Ok(pending) => {
                *self.in_flight.entry(node).or_default() += 1;
                let connection = Arc::clone(connection);
                self.jobs.spawn(boxed(async move {
                    let outcome = pending.response(&connection).await;
                    Event::Responded { node, batches, outcome }
                }));
            }
            Err(error) => self.on_request_failed(batches, &error),
        }
    }

    fn request(&self, drained: &[Drained]) -> ProduceRequest {
        let mut by_topic: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
        for Drained { batch, bytes } in drained {
            by_topic.entry(&batch.partition.topic).or_default().push(PartitionProduceData {
                index: batch.partition.partition,
                records: Some(bytes.clone()),
            });
        }
        let topic_id = |name: &str| {
            self.cluster.with_metadata(|metadata| metadata.topic(name).map(|topic| topic.id))
        };
        let topic_data = by_topic
            .into_iter()
            .map(|(name, partition_data)| TopicProduceData {
                name: name.to_owned(),
                topic_id: topic_id(name).unwrap_or(Uuid::ZERO),
                partition_data,
            })
            .collect();
        ProduceRequest {
            transactional_id: self.transactional_id(),
            acks: self.config.acks.wire(),
            timeout_ms: i32::try_from(self.config.client.request_timeout_ms).unwrap_or(i32::MAX),
            topic_data,
        }
    }

    fn transactional_id(&self) -> Option<String> {
        let coordinator = self.shared.coordinator.as_ref()?;
        Some(coordinator.transactional_id().to_owned())
    }

    fn refresh_if_due(&mut self, now_ms: MonotonicMs) {
        if self.refresh.is_running || self.refresh.due_ms.is_none_or(|due| due > now_ms) {
            return;
        }
        self.refresh.is_running = true;
        self.refresh.due_ms = None;
        let topics = self.shared.accumulator.lock().topics().into_iter().collect();
        let cluster = Arc::clone(&self.cluster);
        self.jobs.spawn(boxed(async move {
            let refreshed = cluster.refresh(Some(topics), AutoCreate::Allowed).await;
            Event::Refreshed(refreshed.map(drop))
        }));
    }

    /// Schedules a refresh because the metadata is stale, after the retry backoff.
    fn refresh_soon(&mut self, now_ms: MonotonicMs) {
        if self.refresh.is_running {
            return;
        }
        let wait = self.cluster.retry_wait(self.refresh.failures).as_millis();
        let soon = now_ms + i64::try_from(wait).unwrap_or(i64::MAX);
        if self.refresh.due_ms.is_none_or(|due| due > soon) {
            self.refresh.failures += 1;
            self.refresh.due_ms = Some(soon);
        }
    }

    fn on_event(&mut self, event: Event) {
        let now_ms = self.clock.monotonic_ms();
        match event {
            Event::Connected { node, outcome } => {
                self.connecting.remove(&node);
                match outcome {
                    Ok(()) => self.refresh.failures = 0,
                    Err(error) => {
                        self.fail_unauthenticated(&error);
                        self.refresh_soon(now_ms);
                    }
                }
            }
            Event::Refreshed(outcome) => {
                self.refresh.is_running = false;
                let age = Duration::from_millis(self.config.client.metadata_max_age_ms);
                self.refresh.due_ms = Some(now_ms + age);
                if let Err(error) = outcome {
                    self.fail_unauthenticated(&error);
                    self.refresh_soon(now_ms);
                }
            }
            Event::Identified(outcome) => {
                self.is_identifying = false;
                match outcome {
                    Ok(identity) => {
                        self.identity = Some(identity);
                        self.shared.accumulator.lock().reset_sequences();
                    }
                    Err(error) => self.shared.accumulator.lock().fail_all(&error),
                }
            }
            Event::Added { partitions, outcome } => {
                if let Some(transaction) = self.shared.accumulator.lock().transaction() {
                    transaction.on_added(partitions, outcome);
                }
            }
            Event::Responded { node, batches, outcome } => {
                if let Some(count) = self.in_flight.get_mut(&node) {
                    *count -= 1;
                    if *count == 0 {
                        self.in_flight.remove(&node);
                    }
                }
                match outcome {
                    Ok(response) => {
                        metrics::start(&self.cluster);
                        self.on_response(batches, response);
                    }
                    Err(error) => self.on_request_failed(batches, &error),
                }
            }
        }
    }

    /// Completes all batches if the producer cannot log in: waiting would not help them.
    fn fail_unauthenticated(&mut self, error: &Error) {
        if error.is_authentication() {
            self.shared.accumulator.lock().fail_all(error);
            // A batch that was sent before may leave a gap in the sequences.
            self.forget_identity();
        }
    }

    fn on_sent_without_acks(&mut self, batches: Vec<Batch>) {
        let acknowledged = Acknowledged { base_offset: None, append_time: None };
        for batch in batches {
            self.acknowledge(batch, acknowledged);
        }
    }

    fn acknowledge(&self, batch: Batch, acknowledged: Acknowledged) {
        let took_ms = (self.clock.monotonic_ms() - batch.created_ms).unsigned_abs();
        self.cluster.counters.on_delivery(Duration::from_millis(took_ms));
        self.shared.accumulator.lock().acknowledge(batch, acknowledged);
    }

    /// Handles a request that failed as a whole.
    fn on_request_failed(&mut self, batches: Vec<Batch>, error: &Error) {
        for batch in batches {
            self.on_failure(batch, error.clone());
        }
    }

    fn on_response(&mut self, batches: Vec<Batch>, response: ProduceResponse) {
        let mut results: BTreeMap<TopicPartition, PartitionProduceResponse> = BTreeMap::new();
        for topic in response.responses {
            let name = if topic.topic_id.is_zero() {
                Some(topic.name)
            } else {
                self.cluster.with_metadata(|metadata| {
                    metadata.topic_name(topic.topic_id).map(str::to_owned)
                })
            };
            let Some(name) = name else { continue };
            for partition in topic.partition_responses {
                results.insert(TopicPartition::new(name.as_str(), partition.index), partition);
            }
        }
        for batch in batches {
            match results.remove(&batch.partition) {
                Some(result) => self.on_partition_response(batch, result),
                // The topic id has changed in the meantime, or the response is incomplete: retry.
                None => self.on_failure(batch, ErrorCode::UnknownTopicOrPartition.into()),
            }
        }
    }

    fn on_partition_response(&mut self, batch: Batch, result: PartitionProduceResponse) {
        let leader = Leader {
            id: BrokerId(result.current_leader.leader_id),
            epoch: LeaderEpoch(result.current_leader.leader_epoch),
        };
        if leader.id != BrokerId::NONE {
            let (topic, partition) = (&batch.partition.topic, batch.partition.partition);
            self.cluster.with_metadata(|metadata| metadata.update_leader(topic, partition, leader));
        }
        let message = result.error_message.or_else(|| {
            result.record_errors.into_iter().find_map(|error| error.batch_index_error_message)
        });
        match Error::from_code(result.error_code, message) {
            None => {
                let acknowledged = Acknowledged {
                    base_offset: Some(result.base_offset).filter(|offset| *offset >= 0),
                    append_time: Some(result.log_append_time_ms).filter(|time| *time >= 0),
                };
                self.acknowledge(batch, acknowledged);
            }
            // The broker already has the batch: the response to an earlier attempt was lost.
            Some(Error::Api { code: ErrorCode::DuplicateSequenceNumber, .. }) => {
                let acknowledged = Acknowledged { base_offset: None, append_time: None };
                self.acknowledge(batch, acknowledged);
            }
            Some(error) => self.on_failure(batch, error),
        }
    }

    /// Retries a batch if that can help, or else completes it with the error.
    fn on_failure(&mut self, batch: Batch, error: Error) {
        let now_ms = self.clock.monotonic_ms();
        if error.is_stale_metadata() {
            self.refresh_soon(now_ms);
        }
        let code = error.code();
        let mut accumulator = self.shared.accumulator.lock();
        let is_behind = code == Some(ErrorCode::OutOfOrderSequenceNumber)
            && accumulator.is_behind_another(&batch);
        // The broker has no state of this producer id. It will accept the batch from a new one.
        let is_forgotten =
            code == Some(ErrorCode::UnknownProducerId) && self.shared.coordinator.is_none();
        let helps = error.is_retriable() || is_behind || is_forgotten;
        if helps && accumulator.may_retry(&batch, now_ms) {
            let wait = self.cluster.retry_wait(batch.attempts).as_millis();
            let retry_at = now_ms + i64::try_from(wait).unwrap_or(i64::MAX);
            accumulator.put_back(batch, retry_at);
            if is_forgotten {
                self.identity = None;
            }
            return;
        }
        let leaves_gap = batch.base_sequence.is_some();
        accumulator.refuse(batch, error);
        drop(accumulator);
        // The broker would refuse every sequence after the gap.
        if leaves_gap {
            self.forget_identity();
        }
    }
}

/// Requests a producer id until there is one or a final error.
async fn identify(cluster: &Cluster) -> Result<Identity> {
    let mut failures = 0;
    loop {
        let error = match request_identity(cluster).await {
            Ok(identity) => return Ok(identity),
            Err(error) => error,
        };
        if !error.is_retriable() {
            return Err(error);
        }
        failures += 1;
        sleep(cluster.retry_wait(failures)).await;
    }
}

async fn request_identity(cluster: &Cluster) -> Result<Identity> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    };
    let connection = cluster.any().await?;
    let response = connection.call(&request).await?;
    Error::check(response.error_code, None)?;
    Ok(Identity {
        id: ProducerId(response.producer_id),
        epoch: ProducerEpoch(response.producer_epoch),
    })
}

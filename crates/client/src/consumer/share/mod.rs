//! The share consumer (KIP-932): takes records from topics that several members of a group read
//! together, and acknowledges each record.
//!
//! A background task keeps the membership alive. Each leader gets one ShareFetch at a time, which
//! carries the acknowledgements of its earlier records.

mod acquired;
mod leaders;
mod membership;
mod queue;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kalda_model::{BrokerId, TopicPartition, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use kalda_protocol::messages::share_fetch::{
    self, FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest, ShareFetchResponse,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::ConsumedRecord;
use crate::cluster::Cluster;
use crate::config::{ConsumerConfig, ShareConfig};
use crate::{Error, Result, metrics};
pub use queue::{Job, Queues, Receipt, Settlement};

use acquired::{Acks, Acquired};
use leaders::Leaders;
use membership::Membership;

/// The session epoch of a request that creates a session.
const INITIAL: i32 = 0;
/// The session epoch of a request that closes it.
const FINAL: i32 = -1;

/// The most records that one fetch requests. A partition can have as many in flight, if the group is
/// configured so (`share.partition.max.record.locks`). By default it has 2,000.
const FETCH_RECORDS_MAX: usize = 10_000;
/// An application that takes the records of a fetch within this time gets more with the next one.
const QUICK: Duration = Duration::from_secs(1);

/// The acknowledgement of an offset without a record.
const GAP: i8 = 0;

/// What happened to a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Acknowledge {
    /// It was processed.
    Accept = 1,
    /// It shall be delivered again, to any member.
    Release = 2,
    /// It cannot be processed, and is not delivered again.
    Reject = 3,
}

/// A record with the number of its deliveries.
#[derive(Clone, PartialEq, Debug)]
pub struct SharedRecord {
    /// The record.
    pub record: ConsumedRecord,
    /// How often the group got it, with this time.
    pub delivery_count: i16,
}

/// A partition by the id of its topic.
type Partition = (Uuid, i32);

/// The share session with a leader.
#[derive(Debug, Default)]
struct Session {
    epoch: i32,
    partitions: Vec<Partition>,
    /// Acknowledgements that the leader does not have yet.
    acks: BTreeMap<Partition, Acks>,
    /// Whether the fetch in flight carries acknowledgements.
    awaits_acks: bool,
}

type Fetched = (BrokerId, Result<ShareFetchResponse>);

/// A member of a share group.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let client = broker.client().set("group.id", "shop").set("share.acknowledgement.mode", "explicit").build()?;
/// # let producer = client.producer()?;
/// # producer.send(kalda_client::Record::to("orders").value("2 apples")).await?.await?;
/// # use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
/// # let group = ConfigResource { kind: ResourceType::Group, name: "shop".into() };
/// # let (name, value) = ("share.auto.offset.reset".into(), Some("earliest".into()));
/// # client.admin().alter_configs(&group, &[ConfigChange { name, value, op: AlterOp::Set }]).await?;
/// use kalda_client::Acknowledge;
///
/// let mut consumer = client.share_consumer(["orders"])?;
/// let jobs = consumer.poll(std::time::Duration::from_secs(60)).await?;
/// assert_eq!(jobs[0].record.value, Some("2 apples".into()));
/// // With `share.acknowledgement.mode=explicit`. `Release` would give the record to another member.
/// consumer.acknowledge(&jobs[0].record, Acknowledge::Accept)?;
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct ShareConsumer {
    config: ConsumerConfig,
    share: ShareConfig,
    cluster: Arc<Cluster>,
    membership: Membership,
    sessions: BTreeMap<BrokerId, Session>,
    fetches: JoinSet<Fetched>,
    fetching: Vec<BrokerId>,
    leaders: Leaders,
    /// When to fetch again after an error.
    fetch_at: Option<Instant>,
    /// How many records to fetch. Grows while the application is quick, because a fetch costs the broker
    /// about as much with many records as with few.
    fetch_records: usize,
    /// When records arrived last.
    fetched_at: Instant,
    /// Acquired records that no poll has returned yet.
    buffered: VecDeque<(BrokerId, Partition, Acquired)>,
    /// The records of the last poll without an acknowledgement, with their leader.
    delivered: BTreeMap<(TopicPartition, i64), (BrokerId, Partition)>,
    /// Why acknowledgements were not stored since the last poll began. The next commit reports it.
    lost_acks: Option<Error>,
}

impl ShareConsumer {
    pub(crate) fn start(
        share: ShareConfig,
        config: ConsumerConfig,
        cluster: Arc<Cluster>,
        topics: Vec<String>,
    ) -> Self {
        let leaders = Leaders::new(Arc::clone(&cluster), topics.clone());
        let membership = Membership::start(Arc::clone(&cluster), share.group_id.clone(), topics);
        Self {
            fetch_records: config.max_poll_records,
            fetched_at: Instant::now(),
            config,
            share,
            cluster,
            membership,
            sessions: BTreeMap::new(),
            fetches: JoinSet::new(),
            fetching: Vec::new(),
            leaders,
            fetch_at: None,
            buffered: VecDeque::new(),
            delivered: BTreeMap::new(),
            lost_acks: None,
        }
    }

    /// The next records of a partition, up to `max.poll.records`; none after `wait`. Accepts the records
    /// of the previous poll, unless `share.acknowledgement.mode` is `explicit`.
    ///
    /// # Errors
    /// The membership failed, or in explicit mode a record of the previous poll has no
    /// acknowledgement.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<SharedRecord>> {
        self.settle()?;
        self.lost_acks = None;
        let deadline = Instant::now() + wait;
        let is_quick = self.fetched_at.elapsed() < QUICK;
        if self.buffered.is_empty() {
            let more =
                if is_quick && !self.share.has_record_limit { 2 * self.fetch_records } else { 0 };
            self.fetch_records = more.min(FETCH_RECORDS_MAX).max(self.config.max_poll_records);
        } else if !is_quick && let Err(error) = self.send_all_acks().await {
            // Sent now, because the locks could expire before the next fetch.
            self.on_lost_acks(error);
        }
        loop {
            let records = self.take_buffered()?;
            if !records.is_empty() {
                return Ok(records);
            }
            self.membership.check()?;
            // All of this can be dropped at any time: it goes on in the next poll.
            let event = async {
                if let Some(fetch_at) = self.fetch_at {
                    sleep_until(fetch_at).await;
                    self.fetch_at = None;
                }
                self.send_fetches();
                tokio::select! {
                    biased;
                    refreshed = self.leaders.refreshed() => refreshed.map(|()| None),
                    Some(fetched) = self.fetches.join_next() => Ok(Some(fetched)),
                    () = self.membership.changed() => Ok(None),
                }
            };
            let Ok(event) = timeout_at(deadline, event).await else { return Ok(Vec::new()) };
            if let Some(Ok((node, outcome))) = event? {
                self.on_fetched(node, outcome)?;
            }
        }
    }

    /// Acknowledges a record of the last poll. It is sent with the next poll or commit.
    ///
    /// # Errors
    /// The last poll did not return the record, or it has an acknowledgement already.
    pub fn acknowledge(&mut self, record: &ConsumedRecord, with: Acknowledge) -> Result<()> {
        let key = (record.partition.clone(), record.offset.0);
        let Some((node, partition)) = self.delivered.remove(&key) else {
            let message = "The record cannot be acknowledged.".to_owned();
            return Err(Error::InvalidArgument(message));
        };
        self.add_ack(node, partition, record.offset.0, with as i8);
        Ok(())
    }

    /// Sends all acknowledgements and waits until they are stored.
    ///
    /// # Errors
    /// A leader did not store them. Its records are delivered again.
    pub async fn commit(&mut self) -> Result<()> {
        self.settle()?;
        let is_awaited = |it: &Session| it.awaits_acks || !it.acks.is_empty();
        while self.fetching.iter().filter_map(|node| self.sessions.get(node)).any(is_awaited) {
            let Some(Ok((node, outcome))) = self.fetches.join_next().await else { break };
            self.on_fetched(node, outcome)?;
        }
        let sent = self.send_all_acks().await;
        self.lost_acks.take().map_or(sent, Err)
    }

    async fn send_all_acks(&mut self) -> Result<()> {
        let nodes: Vec<BrokerId> = self.sessions.keys().copied().collect();
        let mut outcome = Ok(());
        for node in nodes {
            if self.sessions[&node].acks.is_empty() || self.fetching.contains(&node) {
                continue;
            }
            let sent = self.send_acks(node, None).await;
            // The session ends with its connection. Otherwise each later commit would wait for this broker.
            if let Err(Error::Disconnected { .. }) = sent {
                self.sessions.remove(&node);
                self.leaders.on_stale();
            }
            outcome = outcome.and(sent);
        }
        outcome
    }

    /// Sends all acknowledgements, returns the other records to the group, and leaves it.
    ///
    /// # Errors
    /// A leader did not store the acknowledgements.
    pub async fn close(mut self) -> Result<()> {
        if !self.share.is_explicit {
            self.settle()?;
        }
        let mut outcome = Ok(());
        // A request in flight may bring records, which its leader must get back.
        while let Some(fetched) = self.fetches.join_next().await {
            if let Ok((node, _)) = fetched {
                self.fetching.retain(|other| *other != node);
            }
        }
        for node in self.sessions.keys().copied().collect::<Vec<_>>() {
            if self.sessions[&node].epoch != INITIAL {
                outcome = outcome.and(self.send_acks(node, Some(FINAL)).await);
            }
        }
        self.membership.leave().await;
        metrics::finish(&self.cluster).await;
        outcome
    }

    /// Ends the previous poll.
    fn settle(&mut self) -> Result<()> {
        if self.share.is_explicit {
            return match self.delivered.is_empty() {
                true => Ok(()),
                false => Err(Error::InvalidArgument(
                    "All records must be acknowledged in explicit acknowledgement mode.".to_owned(),
                )),
            };
        }
        for ((_, offset), (node, partition)) in std::mem::take(&mut self.delivered) {
            self.add_ack(node, partition, offset, Acknowledge::Accept as i8);
        }
        Ok(())
    }

    fn add_ack(&mut self, node: BrokerId, partition: Partition, offset: i64, kind: i8) {
        match self.sessions.get_mut(&node) {
            Some(session) => session.acks.entry(partition).or_default().add(offset, kind),
            None if kind == GAP || self.lost_acks.is_some() => {}
            None => self.on_lost_acks(session_ended()),
        }
    }

    /// The leader releases the records of a session that ends.
    fn end_session(&mut self, node: BrokerId) {
        if self.sessions.remove(&node).is_some_and(|it| it.awaits_acks || !it.acks.is_empty()) {
            self.on_lost_acks(session_ended());
        }
    }

    fn on_lost_acks(&mut self, error: Error) {
        tracing::warn!("acknowledgements were not stored, so the records come again: {error}");
        self.lost_acks = Some(error);
    }

    fn take_buffered(&mut self) -> Result<Vec<SharedRecord>> {
        while let Some((node, partition, mut acquired)) = self.buffered.pop_front() {
            for offset in acquired.gaps {
                // The offset has no record, for example after a compaction.
                self.add_ack(node, partition, offset, GAP);
            }
            if acquired.records.is_empty() {
                continue;
            }
            if acquired.records.len() > self.config.max_poll_records {
                let records = acquired.records.split_off(self.config.max_poll_records);
                let rest = Acquired { records, gaps: Vec::new() };
                self.buffered.push_front((node, partition, rest));
            }
            for record in &acquired.records {
                let key = (record.record.partition.clone(), record.record.offset.0);
                self.delivered.insert(key, (node, partition));
            }
            return Ok(acquired.records);
        }
        Ok(Vec::new())
    }

    /// Sends a fetch to each leader that has none.
    fn send_fetches(&mut self) {
        let mut by_leader: BTreeMap<BrokerId, Vec<Partition>> = BTreeMap::new();
        let mut is_one_missing = false;
        for (id, index) in self.membership.assignment() {
            let leader = self.cluster.with_metadata(|metadata| {
                let name = metadata.topic_name(id)?.to_owned();
                metadata.leader(&name, index)
            });
            match leader {
                Some(leader) => by_leader.entry(leader.id).or_default().push((id, index)),
                None => is_one_missing = true,
            }
        }
        self.leaders.on_looked_up(is_one_missing);
        for (node, partitions) in by_leader {
            if self.fetching.contains(&node) {
                continue;
            }
            let session = self.sessions.entry(node).or_default();
            let request =
                fetch_request(session, partitions, self.fetch_records, &self.config, &self.share);
            self.fetching.push(node);
            let (cluster, member) = (Arc::clone(&self.cluster), self.membership.member_id());
            self.fetches.spawn(async move {
                let request = ShareFetchRequest { member_id: Some(member), ..request };
                let outcome = async {
                    let response = cluster.node(node).await?.call(&request).await?;
                    Error::check(response.error_code, response.error_message.clone())?;
                    Ok(response)
                };
                (node, outcome.await)
            });
        }
    }

    fn on_fetched(&mut self, node: BrokerId, outcome: Result<ShareFetchResponse>) -> Result<()> {
        self.fetching.retain(|other| *other != node);
        let response = match outcome {
            Ok(response) => response,
            Err(error) => {
                self.end_session(node);
                if !error.is_retriable() && !matches!(error, Error::Disconnected { .. }) {
                    return Err(error);
                }
                self.back_off();
                return Ok(());
            }
        };
        if let Some(session) = self.sessions.get_mut(&node) {
            session.awaits_acks = false;
        }
        let mut is_stale = false;
        for topic in response.responses {
            let name = self
                .cluster
                .with_metadata(|metadata| metadata.topic_name(topic.topic_id).map(str::to_owned));
            for data in topic.partitions {
                let partition = (topic.topic_id, data.partition_index);
                if let Err(error) = Error::check(data.acknowledge_error_code, None) {
                    self.on_lost_acks(error);
                }
                if data.error_code != ErrorCode::None.code() {
                    is_stale = true;
                    continue;
                }
                let Some(name) = &name else { continue };
                let at = TopicPartition::new(name.as_str(), data.partition_index);
                let acquired = Acquired::decode(at, data, self.config.check_crcs)?;
                self.buffered.push_back((node, partition, acquired));
                self.fetched_at = Instant::now();
            }
        }
        if is_stale {
            self.end_session(node);
            self.back_off();
        }
        Ok(())
    }

    fn back_off(&mut self) {
        self.leaders.on_stale();
        self.fetch_at = Some(Instant::now() + self.cluster.retry_wait(1));
    }

    /// Sends the acknowledgements for a leader in a request of their own.
    async fn send_acks(&mut self, node: BrokerId, epoch: Option<i32>) -> Result<()> {
        // The caller may drop this call while it connects. The acknowledgements must not leave the session
        // before they are on their way.
        let connection = self.cluster.node(node).await?;
        let Some(session) = self.sessions.get_mut(&node) else { return Ok(()) };
        let mut topics: BTreeMap<Uuid, Vec<AcknowledgePartition>> = BTreeMap::new();
        for ((id, partition_index), acks) in std::mem::take(&mut session.acks) {
            let batch = |(first_offset, last_offset, kind)| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
            };
            let acknowledgement_batches = acks.batches().map(batch).collect();
            let partition = AcknowledgePartition { partition_index, acknowledgement_batches };
            topics.entry(id).or_default().push(partition);
        }
        let topics = topics.into_iter();
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.share.group_id.clone()),
            member_id: Some(self.membership.member_id()),
            share_session_epoch: epoch.unwrap_or(session.epoch),
            topics: topics
                .map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions })
                .collect(),
            ..ShareAcknowledgeRequest::default()
        };
        session.epoch = next_epoch(session.epoch);
        let response = connection.call(&request).await?;
        Error::check(response.error_code, response.error_message)?;
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let mut results = partitions.map(|it| Error::check(it.error_code, it.error_message));
        results.find(Result::is_err).unwrap_or(Ok(()))
    }
}

fn session_ended() -> Error {
    let message = "The session with the leader has ended.".to_owned();
    Error::from_code(ErrorCode::ShareSessionNotFound.code(), Some(message))
        .expect("the code is an error")
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

/// The next request of a session: the changed partitions, and the acknowledgements.
fn fetch_request(
    session: &mut Session,
    partitions: Vec<Partition>,
    records: usize,
    config: &ConsumerConfig,
    share: &ShareConfig,
) -> ShareFetchRequest {
    if session.epoch == INITIAL {
        // A new session has no records that could be acknowledged.
        session.acks.clear();
        session.partitions.clear();
    }
    session.awaits_acks = !session.acks.is_empty();
    let mut topics: BTreeMap<Uuid, BTreeMap<i32, Vec<share_fetch::AcknowledgementBatch>>> =
        BTreeMap::new();
    for (id, index) in &partitions {
        if !session.partitions.contains(&(*id, *index)) {
            topics.entry(*id).or_default().insert(*index, Vec::new());
        }
    }
    for ((id, index), acks) in std::mem::take(&mut session.acks) {
        let batch = |(first_offset, last_offset, kind)| share_fetch::AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
        };
        topics.entry(id).or_default().insert(index, acks.batches().map(batch).collect());
    }
    let gone = session.partitions.iter().filter(|known| !partitions.contains(known));
    let forgotten_topics_data = gone
        .map(|(topic_id, index)| ForgottenTopic { topic_id: *topic_id, partitions: vec![*index] });
    let max_records = i32::try_from(records).unwrap_or(i32::MAX);
    let request = ShareFetchRequest {
        group_id: Some(share.group_id.clone()),
        share_session_epoch: session.epoch,
        max_wait_ms: config.fetch_max_wait_ms,
        min_bytes: config.fetch_min_bytes,
        max_bytes: config.fetch_max_bytes,
        max_records,
        batch_size: max_records,
        share_acquire_mode: i8::from(share.has_record_limit),
        forgotten_topics_data: forgotten_topics_data.collect(),
        topics: topics
            .into_iter()
            .map(|(topic_id, partitions)| FetchTopic {
                topic_id,
                partitions: partitions
                    .into_iter()
                    .map(|(partition_index, acknowledgement_batches)| FetchPartition {
                        partition_index,
                        acknowledgement_batches,
                    })
                    .collect(),
            })
            .collect(),
        ..ShareFetchRequest::default()
    };
    session.epoch = next_epoch(session.epoch);
    session.partitions = partitions;
    request
}

//! The consumer: assigned partitions, their positions, and fetched records.
//!
//! The caller assigns partitions itself, or uses [`GroupConsumer`]. Between polls only requests in
//! flight continue; dropping the consumer aborts them.

mod fetcher;
pub(crate) mod group;
mod jobs;
mod pauses;
mod position;
mod records;
mod replaced;
mod session;
pub(crate) mod share;
mod stream;
mod truncation;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicPartition, Uuid};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::cluster::{AutoCreate, Cluster};
use crate::config::{ConsumerConfig, OffsetReset};
use crate::group_offsets::CommittedOffset;
use crate::metrics::{self, Count};
use crate::offsets::OffsetSpec;
use crate::{Error, Result};

use jobs::Event;
use pauses::Held;
use position::{Assigned, Position};
use records::Fetched;
use session::Session;

pub use group::assignor::Assignor;
pub use group::{
    GroupConsumer, Marker, OffsetStore, RebalanceListener, Rebalancing, StoreResult, Subscription,
};
pub use records::ConsumedRecord;
pub use share::{Acknowledge, Job, Queues, Receipt, Settlement, ShareConsumer, SharedRecord};
pub use stream::RecordStream;

/// How long one poll waits while [`Consumer::next`] waits for a record.
const POLL_WAIT: Duration = Duration::from_secs(3600);

/// Where to continue reading.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Seek {
    /// At the first record.
    Earliest,
    /// At the end, so that only new records are read.
    Latest,
    /// At this offset.
    Offset(i64),
    /// At the first record with this timestamp or a later one; at the end if there is none.
    Timestamp(i64),
}

/// What ends a poll before its time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Records,
    Response,
    /// Anything that can move a position.
    Event,
}

/// Reads records from assigned partitions.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let client = broker.client().build()?;
/// # let producer = client.producer()?;
/// # producer.send(kalda_client::Record::to("orders").value("2 apples")).await?.await?;
/// use kalda_client::{Seek, TopicPartition};
///
/// let (mut consumer, partition) = (client.consumer()?, TopicPartition::new("orders", 0));
/// consumer.assign([partition.clone()]);
/// consumer.seek(&partition, Seek::Earliest)?;
/// assert_eq!(consumer.next().await?.value, Some("2 apples".into()));
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    config: ConsumerConfig,
    cluster: Arc<Cluster>,
    /// Further connections, for requests that must not wait behind a Fetch.
    beside: OnceLock<Arc<Cluster>>,
    assigned: BTreeMap<TopicPartition, Assigned>,
    /// Fetched records that no poll has returned yet, in order of arrival.
    buffered: VecDeque<Fetched>,
    jobs: JoinSet<Event>,
    /// The nodes that have a Fetch of this consumer in flight.
    fetching: BTreeSet<BrokerId>,
    /// The fetch sessions with nodes that have no Fetch in flight.
    sessions: BTreeMap<BrokerId, Session>,
    is_listing: bool,
    is_refreshing: bool,
    /// Whether a leader is being asked about positions.
    is_checking: bool,
    is_confirming: bool,
    /// The partitions whose topic was deleted and created again, until a group consumer has dropped their marks.
    replaced: BTreeSet<TopicPartition>,
    needs_refresh: bool,
    /// Whether partitions, positions or pauses have changed since the last poll.
    has_changed: bool,
    /// Failures in a row. During a backoff the consumer sends no new requests.
    failures: u32,
    is_backing_off: bool,
    /// Refreshes in a row after which a partition had no leader, and whether the next one is scheduled.
    leaderless_refreshes: u32,
    is_awaiting_leaders: bool,
    /// The error that the next poll returns.
    failure: Option<Error>,
    held: Held,
}

impl Consumer {
    pub(crate) fn new(config: ConsumerConfig, cluster: Arc<Cluster>) -> Self {
        Self {
            config,
            cluster,
            beside: OnceLock::new(),
            assigned: BTreeMap::new(),
            buffered: VecDeque::new(),
            jobs: JoinSet::new(),
            fetching: BTreeSet::new(),
            sessions: BTreeMap::new(),
            is_listing: false,
            is_refreshing: false,
            is_checking: false,
            is_confirming: false,
            replaced: BTreeSet::new(),
            needs_refresh: false,
            has_changed: false,
            failures: 0,
            is_backing_off: false,
            leaderless_refreshes: 0,
            is_awaiting_leaders: false,
            failure: None,
            held: Held::default(),
        }
    }

    /// A consumer with the same partitions and positions, and without records.
    fn stand_in(&self) -> Self {
        let mut stand_in = Self::new(self.config.clone(), Arc::clone(&self.cluster));
        stand_in.assigned.clone_from(&self.assigned);
        stand_in.held = self.held.clone();
        stand_in
    }

    /// Pushes the counters for the last time, before the consumer closes.
    pub(crate) async fn push_last_metrics(&self) {
        metrics::finish(&self.cluster).await;
    }

    /// The partitions of a topic. Waits up to `default.api.timeout.ms` for the topic to be created.
    ///
    /// # Errors
    /// The topic does not exist in time.
    pub async fn partitions_of(&self, topic: &str) -> Result<Vec<TopicPartition>> {
        let allowed = Duration::from_millis(self.config.client.default_api_timeout_ms);
        let count = self.cluster.await_topic(topic, self.auto_create(), allowed).await?;
        Ok((0..count).map(|partition| TopicPartition::new(topic, partition)).collect())
    }

    /// Reads these partitions from now on instead of the current ones. Each starts where
    /// `auto.offset.reset` says, unless the caller seeks.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = TopicPartition>) {
        self.assigned.clear();
        self.buffered.clear();
        self.add(partitions);
    }

    /// Also reads these partitions.
    fn add(&mut self, partitions: impl IntoIterator<Item = TopicPartition>) {
        let reset = self.reset_spec().unwrap_or(OffsetSpec::Latest);
        let start = |partition| (renewed(&partition), Assigned::new(Position::Unknown(reset)));
        self.assigned.extend(partitions.into_iter().map(start));
        (self.needs_refresh, self.has_changed) = (true, true);
    }

    /// Stops reading these partitions.
    fn remove(&mut self, partitions: &BTreeSet<TopicPartition>) {
        self.assigned.retain(|partition, _| !partitions.contains(partition));
        self.buffered.retain(|fetched| !partitions.contains(&fetched.partition));
    }

    /// Where a partition without an offset starts.
    fn start(&self) -> Seek {
        match self.config.auto_offset_reset {
            OffsetReset::Earliest => Seek::Earliest,
            OffsetReset::Latest | OffsetReset::None => Seek::Latest,
        }
    }

    /// Continues at another position.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn seek(&mut self, partition: &TopicPartition, to: Seek) -> Result<()> {
        let Some(mut assigned) = self.assigned.remove(partition) else {
            return Err(Error::InvalidArgument(format!("{partition} is not assigned")));
        };
        assigned.position = match to {
            Seek::Earliest => Position::Unknown(OffsetSpec::Earliest),
            Seek::Latest => Position::Unknown(OffsetSpec::Latest),
            Seek::Timestamp(timestamp) => Position::Unknown(OffsetSpec::Timestamp(timestamp)),
            Seek::Offset(offset) => Position::At(offset),
        };
        (assigned.epoch, assigned.valid_in) = (None, None);
        self.assigned.insert(renewed(partition), assigned);
        self.has_changed = true;
        self.buffered.retain(|fetched| fetched.partition != *partition);
        Ok(())
    }

    /// Continues at a committed offset. With its leader epoch, a poll reports that the log has lost earlier records.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn seek_committed(
        &mut self,
        partition: &TopicPartition,
        at: &CommittedOffset,
    ) -> Result<()> {
        self.seek(partition, Seek::Offset(at.offset))?;
        if let Some(assigned) = self.assigned.get_mut(partition) {
            assigned.epoch = at.leader_epoch.map(LeaderEpoch);
        }
        Ok(())
    }

    /// The offset of the next record that a poll returns; `None` if it is not known yet.
    #[must_use]
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.assigned.get(partition)?.position.offset().map(Offset)
    }

    /// The leader epoch of the record before the position, if known.
    #[must_use]
    pub fn position_epoch(&self, partition: &TopicPartition) -> Option<LeaderEpoch> {
        self.assigned.get(partition)?.epoch
    }

    /// The id of the topic from which the last Fetch response came. It is zero with brokers before Kafka 2.8.
    #[must_use]
    pub fn topic_id(&self, partition: &TopicPartition) -> Option<Uuid> {
        Some(self.assigned.get(partition)?.valid_in?.0)
    }

    /// The high watermark in the last Fetch response.
    #[must_use]
    pub fn high_watermark(&self, partition: &TopicPartition) -> Option<Offset> {
        self.assigned.get(partition)?.high_watermark.map(Offset)
    }

    /// The number of offsets between the position and the high watermark.
    #[must_use]
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        let (end, at) = (self.high_watermark(partition)?, self.position(partition)?);
        Some((end.0 - at.0).max(0))
    }

    /// The next records, up to `max.poll.records`; none if no record arrives within `wait`.
    /// Retriable errors are retried.
    ///
    /// # Errors
    /// A broker returns a final error, or a batch is corrupt. With `auto.offset.reset=none` also if a
    /// position is out of range, or if its records [were lost](Error::LogTruncated).
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<ConsumedRecord>> {
        self.poll_up_to(self.config.max_poll_records, wait).await
    }

    /// Like [`poll`](Self::poll), but also returns after a Fetch response without records. Transaction markers
    /// and aborted records still move the positions, so a reader with an end learns at once that it is there.
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub async fn advance(&mut self, wait: Duration) -> Result<Vec<ConsumedRecord>> {
        self.poll_until(self.config.max_poll_records, wait, Awaited::Response).await
    }

    /// The next record. Waits until there is one.
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub async fn next(&mut self) -> Result<ConsumedRecord> {
        loop {
            if let Some(record) = self.poll_up_to(1, POLL_WAIT).await?.pop() {
                return Ok(record);
            }
        }
    }

    async fn poll_up_to(&mut self, max: usize, wait: Duration) -> Result<Vec<ConsumedRecord>> {
        self.poll_until(max, wait, Awaited::Records).await
    }

    async fn poll_until(
        &mut self,
        max: usize,
        wait: Duration,
        awaited: Awaited,
    ) -> Result<Vec<ConsumedRecord>> {
        let (deadline, mut has_event) = (Instant::now() + wait, false);
        loop {
            let fetched = self.buffered.len();
            let records = self.take_buffered(max)?;
            // With records in memory there is a reason for new requests only after a change.
            if records.is_empty() || self.buffered.len() != fetched || self.has_changed {
                self.has_changed = false;
                self.start_jobs();
            }
            if !records.is_empty() {
                return Ok(self.intercepted(records));
            }
            if let Some(error) = self.failure.take() {
                return Err(error);
            }
            let has_response = self.buffered.len() != fetched;
            let is_over = match awaited {
                Awaited::Records => false,
                Awaited::Response => has_response,
                Awaited::Event => has_response || has_event,
            };
            if is_over {
                return Ok(records);
            }
            has_event = true;
            tokio::select! {
                biased;
                Some(event) = self.jobs.join_next(), if !self.jobs.is_empty() => match event {
                    Ok(event) => self.on_event(event),
                    Err(error) => tracing::error!("a job of the consumer failed: {error}"),
                },
                () = sleep_until(deadline) => return Ok(Vec::new()),
            }
        }
    }

    fn intercepted(&self, mut records: Vec<ConsumedRecord>) -> Vec<ConsumedRecord> {
        self.cluster.counters.add(Count::ConsumedRecords, records.len() as u64);
        for interceptor in &self.cluster.interceptors.0 {
            interceptor.on_consume(&mut records);
        }
        records
    }

    fn auto_create(&self) -> AutoCreate {
        match self.config.allow_auto_create_topics {
            true => AutoCreate::Allowed,
            false => AutoCreate::Forbidden,
        }
    }

    fn reset_spec(&self) -> Option<OffsetSpec> {
        match self.config.auto_offset_reset {
            OffsetReset::Earliest => Some(OffsetSpec::Earliest),
            OffsetReset::Latest => Some(OffsetSpec::Latest),
            OffsetReset::None => None,
        }
    }

    fn take_buffered(&mut self, max: usize) -> Result<Vec<ConsumedRecord>> {
        let mut records = Vec::new();
        while records.len() < max {
            let is_wanted = |fetched: &Fetched| !self.is_resting(&fetched.partition);
            let next = self.buffered.iter().position(is_wanted);
            let Some(index) = next else { break };
            let fetched = &mut self.buffered[index];
            let taken = fetched.take(max - records.len(), &mut records);
            if let Some(assigned) = self.assigned.get_mut(&fetched.partition) {
                assigned.position = Position::At(fetched.next_offset());
                assigned.epoch = fetched.epoch().or(assigned.epoch);
            }
            match taken {
                Ok(_) if fetched.is_empty() => drop(self.buffered.remove(index)),
                Ok(flow) if flow.is_break() => break,
                Ok(_) => {}
                Err(error) => {
                    self.buffered.remove(index);
                    // First return the records before the corrupt batch.
                    if records.is_empty() {
                        return Err(error);
                    }
                    self.failure = Some(error);
                }
            }
        }
        Ok(records)
    }
}

/// The same partition with another address of the topic name. All records have the name under which the
/// partition was assigned, so that a group consumer can tell those of an earlier assignment apart.
fn renewed(partition: &TopicPartition) -> TopicPartition {
    TopicPartition::new(&*partition.topic, partition.partition)
}

//! The producer: records gather in batches per partition, and a background task sends them to the
//! leaders.
//!
//! [`Producer::send`] waits for metadata and buffer memory, but not for the broker's response; that
//! is the [`Delivery`] it returns. When the producer is dropped, the task sends the remaining
//! records and ends. [`Producer::close`] waits for that.

mod accumulator;
mod batch;
mod delivery;
mod partitioner;
mod reply;
mod sender;
mod topics;
mod transaction;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_env::Clock;
use kalda_model::{BrokerId, TopicPartition, Uuid};
use kalda_net::task::spawn;
use kalda_records::{BATCH_OVERHEAD, BatchBuilder};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::config::{PartitionerKind, ProducerConfig};
use crate::interceptor::Interceptors;
use crate::metadata::Choice;
use crate::metrics::{self, Metrics, Statistics};
use crate::{Environment, Error, Result};

use accumulator::{Accumulator, Appended, Limits};
use delivery::{Promise, Unseen};
use partitioner::{Batches, DefaultPartitioner, RoundRobinPartitioner, Weights};
use reply::{Callback, Reply};
use sender::Sender;
use topics::Searches;
use transaction::Calls;
use transaction::coordinator::Coordinator;

pub use delivery::Delivery;
pub use partitioner::{Partitioner, murmur2, partition_of_key};

/// A record to send.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Record {
    /// The topic.
    pub topic: String,
    /// The partition; `None` lets the partitioner choose.
    pub partition: Option<i32>,
    /// The key; `None` is null.
    pub key: Option<Bytes>,
    /// The value; `None` is null, a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// The headers, in order. Names may repeat.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Milliseconds since 1970; `None` is now.
    pub timestamp: Option<i64>,
}

impl Record {
    /// An empty record for a topic.
    #[must_use]
    pub fn to(topic: &str) -> Self {
        Self { topic: topic.to_owned(), ..Self::default() }
    }

    /// Sets the partition. Without it, the partitioner chooses.
    #[must_use]
    pub fn partition(mut self, partition: i32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Sets the timestamp, in milliseconds since 1970. Without it, the time of sending counts.
    #[must_use]
    pub fn timestamp(mut self, timestamp_ms: i64) -> Self {
        self.timestamp = Some(timestamp_ms);
        self
    }

    /// Sets the key.
    #[must_use]
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the value.
    #[must_use]
    pub fn value(mut self, value: impl Into<Bytes>) -> Self {
        self.value = Some(value.into());
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &str, value: Option<Bytes>) -> Self {
        self.headers.push((name.to_owned(), value));
        self
    }

    fn new_headers(&self) -> Vec<kalda_records::NewHeader<'_>> {
        if self.headers.is_empty() {
            return Vec::new();
        }
        self.headers
            .iter()
            .map(|(key, value)| kalda_records::NewHeader { key, value: value.as_deref() })
            .collect()
    }

    /// The most bytes that the record takes in a batch.
    fn size_max(&self) -> usize {
        let headers = self.new_headers();
        BatchBuilder::record_size_max(self.key.as_deref(), self.value.as_deref(), &headers)
    }
}

/// The partition, offset and timestamp of a sent record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordMetadata {
    /// The partition.
    pub partition: TopicPartition,
    /// Its offset; `None` with `acks=0`, and for a retried batch that the broker already had.
    pub offset: Option<i64>,
    /// Its timestamp: the producer's, or the broker's if the topic uses `LogAppendTime`.
    pub timestamp: i64,
}

/// What producer and sender share.
#[derive(Debug)]
struct Shared {
    accumulator: Mutex<Accumulator>,
    /// Wakes the sender: there are batches to send, or the producer is closing.
    wake: Notify,
    /// Batches have completed: there is free buffer memory, and flushes may be done.
    done: Notify,
    /// The connection to the coordinators, if there is a transactional id.
    coordinator: Option<Arc<Coordinator>>,
}

impl Shared {
    /// Waits until `holds` returns true for the accumulator.
    async fn until(&self, mut holds: impl FnMut(&mut Accumulator) -> bool) {
        loop {
            let done = self.done.notified();
            tokio::pin!(done);
            // Registered before the check, so that a batch that completes in between is not missed.
            done.as_mut().enable();
            if holds(&mut self.accumulator.lock()) {
                return;
            }
            done.await;
        }
    }
}

/// Whether a record is in its batch, or waits for buffer memory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Done,
    Waits,
}

/// The batches of a topic, for the default partitioner.
struct TopicView<'a> {
    producer: &'a Producer,
    among: &'a Choice,
}

impl Batches for TopicView<'_> {
    fn are_full(&self, partition: i32) -> bool {
        let partition = TopicPartition::new(Arc::clone(&self.among.topic), partition);
        self.producer.shared.accumulator.lock().has_only_full_batches(&partition)
    }

    fn weights(&self) -> Option<Weights> {
        let Choice { topic, count, available } = self.among;
        let Producer { config, cluster, shared, clock, .. } = self.producer;
        if !config.adaptive_partitioning {
            return None;
        }
        let leaders: Vec<(i32, BrokerId)> = cluster.with_metadata(|metadata| {
            let with_leader = |partition: &i32| {
                metadata.leader(topic, *partition).map(|leader| (*partition, leader.id))
            };
            available.iter().filter_map(with_leader).collect()
        });
        let timeout_ms = i64::try_from(config.availability_timeout_ms).unwrap_or(i64::MAX);
        let (now_ms, accumulator) = (clock.monotonic_ms(), shared.accumulator.lock());
        let takes_batches = |(_, leader): &&(i32, BrokerId)| {
            timeout_ms == 0 || !accumulator.is_busy(*leader, now_ms, timeout_ms)
        };
        let usable: Vec<i32> = leaders.iter().filter(takes_batches).map(|(at, _)| *at).collect();
        accumulator.weights(topic, *count, &usable)
    }
}

/// Ends a flush, even if its caller dropped the future.
struct Flush<'a>(&'a Shared);

impl Drop for Flush<'_> {
    fn drop(&mut self) {
        self.0.accumulator.lock().end_flush();
    }
}

/// Sends records.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let client = broker.client().build()?;
/// use kalda_client::Record;
///
/// let producer = client.producer()?;
/// // The first wait is for room in the buffer, the second for the broker.
/// let delivery = producer.send(Record::to("orders").key("anna").value("2 apples")).await?;
/// delivery.await?;
/// assert_eq!(producer.metrics().sent_records, 1);
/// # Ok(())
/// # }
/// ```
pub struct Producer {
    config: ProducerConfig,
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    /// Unless it is the default partitioner.
    partitioner: Option<Box<dyn Partitioner>>,
    default_partitioner: DefaultPartitioner,
    clock: Arc<dyn Clock>,
    calls: Calls,
    searches: Searches,
    /// `None` with a transactional id, because the commit fails if a record does.
    unseen: Option<Arc<Unseen>>,
    /// The background task, until it has ended.
    sender: AsyncMutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        match self.sender.get_mut() {
            // A dropped producer cannot commit its open transaction.
            Some(sender) if self.shared.coordinator.is_some() => sender.abort(),
            _ => self.begin_closing(),
        }
    }
}

impl Producer {
    pub(crate) fn new(
        config: ProducerConfig,
        client: &Cluster,
        partitioner: Option<Box<dyn Partitioner>>,
    ) -> Self {
        let Environment { clock, rng, .. } = client.environment().clone();
        let cluster = client.another(config.client.clone());
        let shared = Arc::new(Shared {
            accumulator: Mutex::new(Accumulator::new(
                Limits::from(&config),
                Arc::clone(&cluster.counters),
            )),
            wake: Notify::new(),
            done: Notify::new(),
            coordinator: Coordinator::of(&config, &cluster).map(Arc::new),
        });
        let sender = Sender::new(
            config.clone(),
            Arc::clone(&cluster),
            Arc::clone(&shared),
            Arc::clone(&clock),
        );
        let partitioner = partitioner.or_else(|| match config.partitioner {
            PartitionerKind::RoundRobin => Some(Box::<RoundRobinPartitioner>::default()),
            PartitionerKind::Default | PartitionerKind::IgnoringKeys => None,
        });
        let default_partitioner = DefaultPartitioner::new(&config, rng);
        let sender = AsyncMutex::new(Some(spawn(sender.run())));
        Self {
            unseen: shared.coordinator.is_none().then(Arc::default),
            config,
            cluster,
            shared,
            partitioner,
            default_partitioner,
            clock,
            calls: Calls::default(),
            searches: Searches::default(),
            sender,
        }
    }

    /// Appends a record to its batch. Waits up to `max.block.ms` for the topic's metadata, and up
    /// to `max.block.ms` for buffer memory.
    ///
    /// # Errors
    /// The topic does not exist, the record is too large, or there is no free buffer memory in
    /// time.
    pub async fn send(&self, mut record: Record) -> Result<Delivery> {
        let (mut promise, delivery) = Promise::new(self.unseen.clone());
        // Dropped before `delivery`, which then takes the failure of a record that was never queued.
        let mut reply = Some(match self.cluster.interceptors.0.is_empty() {
            true => Reply::Future(promise),
            false => Reply::Callback(self.intercepted(move |sent| promise.keep(sent))),
        });
        self.enqueue(&mut record, &mut reply).await?;
        Ok(delivery.queued())
    }

    /// As [`send`](Self::send), and calls `callback` with the result or any error, exactly once.
    /// Callbacks of one partition run in the order of its records, on the producer's task: they
    /// should return soon. [`flush`](Self::flush) waits for them.
    pub async fn send_with(
        &self,
        mut record: Record,
        callback: impl FnOnce(Result<RecordMetadata>) + Send + 'static,
    ) {
        let mut reply = Some(Reply::Callback(self.intercepted(callback)));
        if let Err(error) = self.enqueue(&mut record, &mut reply).await
            && let Some(Reply::Callback(callback)) = reply
        {
            callback.call(Err(error));
        }
    }

    /// A callback that first shows the result to the interceptors.
    fn intercepted(
        &self,
        callback: impl FnOnce(Result<RecordMetadata>) + Send + 'static,
    ) -> Callback {
        if self.cluster.interceptors.0.is_empty() {
            return Callback::new(callback);
        }
        let Interceptors(interceptors) = self.cluster.interceptors.clone();
        Callback::new(move |result| {
            interceptors.iter().for_each(|interceptor| interceptor.on_sent(&result));
            callback(result);
        })
    }

    async fn enqueue(&self, record: &mut Record, reply: &mut Option<Reply>) -> Result<()> {
        self.cluster.interceptors.0.iter().for_each(|it| it.on_send(record));
        let size = record.size_max();
        self.check_size(size)?;
        let max_block = Duration::from_millis(self.config.max_block_ms);
        let partition = self.choose_partition(record, size, max_block).await?;
        if self.try_append(&partition, record, size, reply)? == Progress::Done {
            return Ok(());
        }
        // The rare waits are on the heap, because the caller copies this future for each record.
        match Box::pin(timeout(max_block, self.append(&partition, record, size, reply))).await {
            Ok(appended) => appended,
            Err(_) => Err(Error::Timeout(format!(
                "Failed to allocate {size} bytes within the configured max blocking time {} ms.",
                self.config.max_block_ms
            ))),
        }
    }

    fn check_size(&self, record: usize) -> Result<()> {
        let size = BATCH_OVERHEAD + record;
        for (key, limit) in [
            ("max.request.size", self.config.max_request_size),
            ("buffer.memory", self.config.buffer_memory),
        ] {
            if size > limit {
                let code = kalda_protocol::ErrorCode::MessageTooLarge;
                let message = format!(
                    "The message is {size} bytes when serialized which is larger than {limit}, which is the value of the {key} configuration."
                );
                return Err(Error::Api { code, message });
            }
        }
        Ok(())
    }

    async fn choose_partition(
        &self,
        record: &Record,
        size: usize,
        max_block: Duration,
    ) -> Result<TopicPartition> {
        let known = || {
            self.cluster.with_metadata(|metadata| {
                metadata.topic(&record.topic).map(|topic| topic.choice.clone())
            })
        };
        let is_enough = |among: &Choice| record.partition.is_none_or(|it| it < among.count);
        let among = match known().filter(is_enough) {
            Some(among) => among,
            // The topic is new, or may have got more partitions.
            None => {
                Box::pin(self.searches.find(&self.cluster, &record.topic, max_block)).await?;
                let unknown = kalda_protocol::ErrorCode::UnknownTopicOrPartition;
                known().ok_or(Error::from(unknown))?
            }
        };
        let chosen = match (record.partition, &self.partitioner) {
            (Some(partition), _) => partition,
            (None, Some(own)) => own.partition(record, among.count, &among.available),
            (None, None) => {
                let view = TopicView { producer: self, among: &among };
                self.default_partitioner.partition(record.key.as_deref(), size, &among, &view)
            }
        };
        if (0..among.count).contains(&chosen) {
            return Ok(TopicPartition::new(among.topic, chosen));
        }
        let count = among.count;
        Err(Error::InvalidArgument(match record.partition {
            None => format!("the partitioner chose {chosen} of {count} partitions"),
            // The metadata is new, so waiting would not help.
            Some(partition) => format!(
                "the topic {} has {count} partitions, from 0 on, and no partition {partition}",
                record.topic
            ),
        }))
    }

    fn try_append(
        &self,
        partition: &TopicPartition,
        record: &Record,
        size: usize,
        reply: &mut Option<Reply>,
    ) -> Result<Progress> {
        let timestamp = record.timestamp.unwrap_or_else(|| self.clock.wall_ms().0);
        let now_ms = || self.clock.monotonic_ms();
        let mut accumulator = self.shared.accumulator.lock();
        let appended = accumulator.append(partition, record, size, timestamp, now_ms, reply)?;
        drop(accumulator);
        let (progress, should_wake) = match appended {
            Appended::Added { should_wake } => (Progress::Done, should_wake),
            Appended::BufferFull { should_wake } => (Progress::Waits, should_wake),
        };
        if should_wake {
            self.shared.wake.notify_one();
        }
        Ok(progress)
    }

    async fn append(
        &self,
        partition: &TopicPartition,
        record: &Record,
        size: usize,
        reply: &mut Option<Reply>,
    ) -> Result<()> {
        loop {
            let room = self.shared.done.notified();
            tokio::pin!(room);
            // Registered before the check, so that memory freed in between is not missed.
            room.as_mut().enable();
            if self.try_append(partition, record, size, reply)? == Progress::Done {
                return Ok(());
            }
            room.await;
        }
    }

    /// What the producer has done so far.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.cluster.counters.snapshot()
    }

    /// As [`metrics`](Self::metrics), with latencies, the state of the buffer, and values by topic.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let mut statistics = self.cluster.counters.statistics();
        self.shared.accumulator.lock().describe(&mut statistics);
        statistics
    }

    /// The id under which the brokers know these metrics.
    ///
    /// # Errors
    /// As [`Client::instance_id`](crate::Client::instance_id).
    pub async fn instance_id(&self) -> Result<Uuid> {
        metrics::instance_id(&self.cluster).await
    }

    /// Sends all waiting batches without lingering. Returns when all records that were sent before
    /// have completed.
    ///
    /// # Errors
    /// A record has failed since the last flush, and its [`Delivery`] was dropped. Callbacks and the other deliveries
    /// get their own errors. In a transaction, the commit fails instead.
    pub async fn flush(&self) -> Result<()> {
        self.complete_batches().await;
        self.take_unseen()
    }

    fn take_unseen(&self) -> Result<()> {
        self.unseen.as_deref().map_or(Ok(()), Unseen::take)
    }

    fn begin_closing(&self) {
        self.shared.accumulator.lock().close();
        self.shared.wake.notify_one();
    }

    async fn complete_batches(&self) {
        let last = self.shared.accumulator.lock().begin_flush();
        let _flush = Flush(&self.shared);
        self.shared.wake.notify_one();
        self.shared.until(|accumulator| accumulator.is_done_up_to(last)).await;
    }

    /// Sends all waiting batches, waits for their completion and ends the background task. Later
    /// records are refused. A producer that is dropped sends its batches too, but only while the runtime lasts.
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    pub async fn close(self) -> Result<()> {
        self.shutdown().await
    }

    /// As [`close`](Self::close), for a producer that others still hold. If the future is dropped, the
    /// producer goes on closing, and a second call waits for its end.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> kalda_client::Result<()> {
    /// # let broker = kalda_testing::Broker::start().await;
    /// # let client = broker.client().build()?;
    /// use std::sync::Arc;
    ///
    /// use kalda_client::{Error, Record};
    ///
    /// let producer = Arc::new(client.producer()?);
    /// let of_a_handler = Arc::clone(&producer);
    /// let delivery = of_a_handler.send(Record::to("visits").value("/")).await?;
    ///
    /// producer.shutdown().await?;
    /// assert_eq!(delivery.await?.offset, Some(0));
    /// assert_eq!(of_a_handler.send(Record::to("visits")).await.unwrap_err(), Error::Closed);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    pub async fn shutdown(&self) -> Result<()> {
        self.begin_closing();
        let mut sender = self.sender.lock().await;
        let Some(task) = &mut *sender else { return self.take_unseen() };
        if let Err(error) = task.await {
            tracing::error!("the producer's sender failed: {error}");
        }
        *sender = None;
        metrics::finish(&self.cluster).await;
        self.take_unseen()
    }
}

//! The accumulator: the producer's batches by partition, and the rules for when a batch may be
//! sent.
//!
//! `send` appends to it and the sender drains it, under one short lock. Pure: the caller passes the
//! time in. It keeps the order of a partition's records over retries: while a batch is being
//! retried, no other batch of its partition is in flight.
//!
//! It also owns the state of the producer's transaction, so that a failed batch and the commit that
//! it forbids are handled under the same lock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use kalda_model::{BrokerId, CollectTree as _, MonotonicMs, TopicPartition};
use kalda_records::{BATCH_OVERHEAD, BatchOptions, sequence_plus};

use super::Record;
use super::batch::{Acknowledged, Batch, BatchSize, Identity};
use super::partitioner::Weights;
use super::reply::{Callbacks, Reply};
use super::transaction::state::{ErrorSource, Transaction};
use crate::config::ProducerConfig;
use crate::metrics::{Count, Counters, Statistics, TopicStatistics};
use crate::{Error, Result};

/// A leader recognises a retry only among this many batches of a producer: `NUM_BATCHES_TO_RETAIN` in Kafka.
const REMEMBERED_BATCHES: usize = 5;

/// The settings that the accumulator needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) batch_size: usize,
    pub(super) linger_ms: i64,
    pub(super) buffer_memory: usize,
    pub(super) delivery_timeout_ms: i64,
    pub(super) retries: u32,
    pub(super) options: BatchOptions,
}

impl From<&ProducerConfig> for Limits {
    fn from(config: &ProducerConfig) -> Self {
        let millis = |millis: u64| i64::try_from(millis).unwrap_or(i64::MAX);
        Self {
            batch_size: config.batch_size,
            linger_ms: millis(config.linger_ms),
            buffer_memory: config.buffer_memory,
            delivery_timeout_ms: millis(config.delivery_timeout_ms),
            retries: config.retries,
            options: BatchOptions {
                compression: config.compression,
                level: config.compression_level,
                is_transactional: config.transactional_id.is_some(),
                ..BatchOptions::default()
            },
        }
    }
}

/// The result of appending a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Appended {
    /// The record is in a batch.
    Added {
        /// The sender should look at the batches again.
        should_wake: bool,
    },
    /// The buffer is full. Retry when a batch has completed.
    BufferFull {
        /// As in [`Appended::Added`]. Only at the first time, because the sender wakes the callers that
        /// wait for memory: they would wake each other until a batch completes.
        should_wake: bool,
    },
}

/// The batches of one partition.
#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Batch>,
    in_flight: usize,
    /// The numbers of the batches with a sequence, from the oldest incomplete one on. A new leader can acknowledge
    /// later batches while the former one still owes a response.
    window: VecDeque<u64>,
    next_sequence: i32,
    /// The base sequence that the broker expects next, according to the last acknowledgement.
    next_acknowledged: i32,
    /// The next batch gets memory for this size, because growing it in steps would copy all records
    /// once more.
    expected: BatchSize,
}

/// A batch to send now.
#[derive(Debug)]
pub(super) struct Drained {
    pub(super) batch: Batch,
    pub(super) bytes: Bytes,
}

/// The batches of all partitions.
#[derive(Debug)]
pub(super) struct Accumulator {
    limits: Limits,
    queues: BTreeMap<TopicPartition, Queue>,
    used: usize,
    /// Whether a `send` waits for buffer memory.
    is_starved: bool,
    flushes: usize,
    is_closed: bool,
    next_number: u64,
    /// The numbers of the incomplete batches.
    open: BTreeSet<u64>,
    /// The partition drained last. Draining goes round-robin, so that a busy partition does not
    /// starve the others.
    last_drained: Option<TopicPartition>,
    /// The transaction state of a transactional producer.
    transaction: Option<Transaction>,
    pub(super) callbacks: Callbacks,
    counters: Arc<Counters>,
    /// Since when a leader takes none of the batches that are ready for it.
    busy: BTreeMap<BrokerId, MonotonicMs>,
}

impl Accumulator {
    pub(super) fn new(limits: Limits, counters: Arc<Counters>) -> Self {
        Self {
            limits,
            transaction: limits.options.is_transactional.then(Transaction::new),
            queues: BTreeMap::new(),
            used: 0,
            is_starved: false,
            flushes: 0,
            is_closed: false,
            next_number: 0,
            open: BTreeSet::new(),
            last_drained: None,
            callbacks: Callbacks::default(),
            counters,
            busy: BTreeMap::new(),
        }
    }

    /// The transaction state, if there is a transactional id.
    pub(super) fn transaction(&mut self) -> Option<&mut Transaction> {
        self.transaction.as_mut()
    }

    /// Appends a record to the last batch of its partition, or to a new one. Takes `reply` only if the
    /// record is in a batch then. Reads the clock only for a new batch.
    pub(super) fn append(
        &mut self,
        partition: &TopicPartition,
        record: &Record,
        size: usize,
        timestamp: i64,
        now_ms: impl FnOnce() -> MonotonicMs,
        reply: &mut Option<Reply>,
    ) -> Result<Appended> {
        if self.is_closed {
            return Err(Error::Closed);
        }
        self.transaction.as_ref().map_or(Ok(()), Transaction::check_open)?;
        let queue = match self.queues.get_mut(partition) {
            Some(queue) => queue,
            None => self.queues.entry(partition.clone()).or_default(),
        };
        let Limits { batch_size, buffer_memory, .. } = self.limits;
        let last = queue.waiting.back().filter(|last| last.has_room(size, batch_size));
        let joins = last.is_some();
        // A batch that outgrows its memory gets twice as much.
        let (len, reserved, wanted) = match last {
            Some(last) => (last.size(), last.reserved, (2 * last.reserved).min(batch_size)),
            None => (BATCH_OVERHEAD, 0, queue.expected.bytes),
        };
        let free = buffer_memory - self.used;
        let needed = (len + size).saturating_sub(reserved);
        if needed > free {
            let should_wake = !std::mem::replace(&mut self.is_starved, true);
            return Ok(Appended::BufferFull { should_wake });
        }
        let taken = match needed {
            0 => 0,
            needed => needed.max(free.min(wanted.saturating_sub(reserved))),
        };
        self.used += taken;
        if !joins {
            let Limits { options, .. } = self.limits;
            let number = self.next_number;
            let batch = Batch::new(number, partition, options, now_ms(), queue.expected);
            self.open.insert(self.next_number);
            self.next_number += 1;
            queue.waiting.push_back(batch);
        }
        let batch = queue.waiting.back_mut().expect("pushed if there was none");
        batch.reserve(taken);
        batch.append(record, timestamp, reply.take().expect("each record has one reply"));
        Ok(Appended::Added { should_wake: !joins || batch.size() >= batch_size })
    }

    /// Whether no batch of a partition waits for more records.
    pub(super) fn has_only_full_batches(&self, partition: &TopicPartition) -> bool {
        let last = self.queues.get(partition).and_then(|queue| queue.waiting.back());
        last.is_none_or(|last| last.attempts > 0 || last.size() >= self.limits.batch_size)
    }

    /// How often records without a key should go to each of these partitions of a topic: the fewer
    /// batches wait, the more often (KIP-794). `None` until every partition of the topic had a batch.
    pub(super) fn weights(&self, topic: &Arc<str>, count: i32, of: &[i32]) -> Option<Weights> {
        let first = TopicPartition::new(Arc::clone(topic), 0);
        let queues = self.queues.range(first..).take_while(|(at, _)| at.topic == *topic);
        let lengths: Vec<(i32, u64)> =
            queues.map(|(at, queue)| (at.partition, queue.waiting.len() as u64)).collect();
        if lengths.len() < count as usize {
            return None;
        }
        let is_usable = |(partition, _): &(i32, u64)| of.binary_search(partition).is_ok();
        let usable: Weights = lengths.into_iter().filter(is_usable).collect();
        let longest = usable.iter().map(|(_, length)| *length).max()?;
        Some(usable.into_iter().map(|(at, length)| (at, longest + 1 - length)).collect())
    }

    /// There are batches for a leader, and it takes them now or not.
    pub(super) fn on_leader(&mut self, node: BrokerId, takes_batches: bool, now_ms: MonotonicMs) {
        match takes_batches {
            true => drop(self.busy.remove(&node)),
            false => drop(self.busy.entry(node).or_insert(now_ms)),
        }
    }

    /// Whether a leader has taken no batches for longer than this.
    pub(super) fn is_busy(&self, node: BrokerId, now_ms: MonotonicMs, longer_ms: i64) -> bool {
        self.busy.get(&node).is_some_and(|since| now_ms - *since > longer_ms)
    }

    /// The partitions with a batch that may be sent now, and when to look again for the others.
    pub(super) fn ready(&self, now_ms: MonotonicMs) -> (Vec<TopicPartition>, Option<MonotonicMs>) {
        let mut ready = Vec::new();
        let mut next: Option<MonotonicMs> = None;
        for (partition, queue) in &self.queues {
            let Some(at) = self.due_ms(queue) else { continue };
            if at <= now_ms {
                ready.push(partition.clone());
            } else {
                next = Some(next.map_or(at, |next| next.min(at)));
            }
        }
        (ready, next)
    }

    /// Whether a batch of this partition may be sent now.
    pub(super) fn is_ready(&self, partition: &TopicPartition, now_ms: MonotonicMs) -> bool {
        let due_ms = self.queues.get(partition).and_then(|queue| self.due_ms(queue));
        due_ms.is_some_and(|due_ms| due_ms <= now_ms)
    }

    /// When the first batch of a queue may be sent; `None` while an earlier batch must complete
    /// first.
    fn due_ms(&self, queue: &Queue) -> Option<MonotonicMs> {
        let first = queue.waiting.front()?;
        if first.attempts > 0 {
            return (queue.in_flight == 0).then_some(first.retry_at_ms);
        }
        if queue.window.len() >= REMEMBERED_BATCHES {
            return None;
        }
        let is_full = queue.waiting.len() > 1 || first.size() >= self.limits.batch_size;
        if is_full || self.is_starved || self.flushes > 0 || self.is_closed {
            return Some(first.created_ms);
        }
        Some(first.created_ms + self.limits.linger_ms)
    }

    /// Takes the first batch of each of `partitions`, as many as fit into one request.
    pub(super) fn drain(
        &mut self,
        partitions: &[TopicPartition],
        bytes_max: usize,
        identity: Option<Identity>,
    ) -> Vec<Drained> {
        let mut drained = Vec::new();
        let mut bytes = 0;
        for partition in self.in_turn(partitions) {
            let Some(queue) = self.queues.get_mut(&partition) else { continue };
            let Some(first) = queue.waiting.front() else { continue };
            if bytes > 0 && bytes + first.size() > bytes_max {
                break;
            }
            let Some(mut batch) = queue.waiting.pop_front() else { continue };
            if batch.attempts == 0 {
                queue.expected = queue.expected.after(batch.measure());
            }
            if identity.is_some() && batch.base_sequence.is_none() {
                batch.base_sequence = Some(queue.next_sequence);
                queue.window.push_back(batch.number);
                queue.next_sequence = sequence_plus(queue.next_sequence, batch.count());
            }
            match batch.seal(identity) {
                Ok(sealed) => {
                    batch.attempts += 1;
                    queue.in_flight += 1;
                    bytes += sealed.len();
                    drained.push(Drained { batch, bytes: sealed });
                    self.last_drained = Some(partition);
                }
                Err(error) => {
                    let why = format!("the batch cannot be compressed: {error}");
                    self.finish(batch, &Err(Error::CorruptRecord(why)));
                }
            }
        }
        drained
    }

    fn in_turn(&self, partitions: &[TopicPartition]) -> Vec<TopicPartition> {
        let mut sorted: BTreeSet<&TopicPartition> = partitions.iter().collect_tree();
        let Some(last) = &self.last_drained else { return sorted.into_iter().cloned().collect() };
        let after: Vec<_> = sorted
            .range::<TopicPartition, _>((Bound::Excluded(last), Bound::Unbounded))
            .copied()
            .collect();
        sorted.retain(|partition| *partition <= last);
        after.into_iter().chain(sorted).cloned().collect()
    }

    /// Completes a batch that the broker has appended.
    pub(super) fn acknowledge(&mut self, batch: Batch, acknowledged: Acknowledged) {
        if let Some(queue) = self.queues.get_mut(&batch.partition) {
            queue.in_flight -= 1;
            if let Some(base) = batch.base_sequence {
                queue.next_acknowledged = sequence_plus(base, batch.count());
            }
        }
        self.finish(batch, &Ok(acknowledged));
    }

    /// Completes a batch with a final error.
    pub(super) fn refuse(&mut self, batch: Batch, error: Error) {
        if let Some(queue) = self.queues.get_mut(&batch.partition) {
            queue.in_flight -= 1;
        }
        self.finish(batch, &Err(error));
    }

    /// Whether a failed batch may be retried.
    pub(super) fn may_retry(&self, batch: &Batch, now_ms: MonotonicMs) -> bool {
        self.transaction.as_ref().is_none_or(Transaction::may_send)
            && batch.attempts <= self.limits.retries
            && now_ms - batch.created_ms < self.limits.delivery_timeout_ms
    }

    /// Whether the broker refused the batch's sequence only because an earlier batch is missing.
    pub(super) fn is_behind_another(&self, batch: &Batch) -> bool {
        let queue = self.queues.get(&batch.partition);
        let expected = queue.map(|queue| queue.next_acknowledged);
        batch.base_sequence.is_some() && batch.base_sequence != expected
    }

    /// Returns a batch to its place in the queue, before all later ones.
    pub(super) fn put_back(&mut self, mut batch: Batch, retry_at_ms: MonotonicMs) {
        batch.retry_at_ms = retry_at_ms;
        self.counters.add(Count::RetriedRecords, batch.count().unsigned_abs().into());
        let Some(queue) = self.queues.get_mut(&batch.partition) else { return };
        queue.in_flight -= 1;
        let at = queue.waiting.partition_point(|other| other.number < batch.number);
        queue.waiting.insert(at, batch);
    }

    /// Fails the batches that passed `delivery.timeout.ms`. Returns whether one of them may have
    /// reached the broker, so that the next sequence is unknown.
    pub(super) fn expire(&mut self, now_ms: MonotonicMs) -> bool {
        let timeout = self.limits.delivery_timeout_ms;
        let mut expired = Vec::new();
        for queue in self.queues.values_mut() {
            let is_late = |batch: &Batch| now_ms - batch.created_ms >= timeout;
            while queue.waiting.front().is_some_and(is_late) {
                expired.extend(queue.waiting.pop_front());
            }
        }
        let is_in_doubt = expired.iter().any(|batch| batch.base_sequence.is_some());
        for batch in expired {
            let error = Error::Timeout(format!(
                "Expiring {} record(s) for {}:{} ms has passed since batch creation",
                batch.count(),
                batch.partition,
                now_ms - batch.created_ms
            ));
            self.finish(batch, &Err(error));
        }
        is_in_doubt
    }

    /// When the oldest waiting batch expires.
    pub(super) fn next_expiry_ms(&self) -> Option<MonotonicMs> {
        let fronts = self.queues.values().filter_map(|queue| queue.waiting.front());
        let timeout = self.limits.delivery_timeout_ms;
        fronts.map(|batch| batch.created_ms + timeout).min()
    }

    /// Restarts all sequences at 0, for a new producer id or epoch. No batch may be in flight.
    pub(super) fn reset_sequences(&mut self) {
        for queue in self.queues.values_mut() {
            assert_eq!(queue.in_flight, 0, "the identity only changes while no batch is in flight");
            queue.window.clear();
            queue.next_sequence = 0;
            queue.next_acknowledged = 0;
            queue.waiting.iter_mut().for_each(Batch::unseal);
        }
    }

    fn finish(&mut self, batch: Batch, outcome: &Result<Acknowledged>) {
        if let (Some(transaction), Err(error)) = (&mut self.transaction, outcome) {
            transaction.on_batch_lost(batch.base_sequence.is_some());
            transaction.on_error(ErrorSource::Leader, error);
        }
        self.complete(batch, outcome);
    }

    fn complete(&mut self, batch: Batch, outcome: &Result<Acknowledged>) {
        let records = batch.count().unsigned_abs().into();
        let count = if outcome.is_ok() { Count::SentRecords } else { Count::FailedRecords };
        self.counters.add(count, records);
        let mut more = TopicStatistics::default();
        match outcome {
            Ok(_) => (more.sent_records, more.sent_bytes) = (records, batch.size() as u64),
            Err(_) => more.failed_records = records,
        }
        self.counters.on_topic(&batch.partition.topic, &more);
        self.used -= batch.reserved;
        self.is_starved = false;
        self.open.remove(&batch.number);
        if let Some(Queue { window, .. }) = self.queues.get_mut(&batch.partition) {
            while window.front().is_some_and(|it| !self.open.contains(it)) {
                window.pop_front();
            }
        }
        batch.complete(outcome, &mut self.callbacks);
    }

    /// Fails all waiting batches, because the producer or its transaction cannot continue.
    pub(super) fn fail_all(&mut self, error: &Error) {
        let waiting: Vec<Batch> =
            self.queues.values_mut().flat_map(|queue| queue.waiting.drain(..)).collect();
        for batch in waiting {
            if let Some(transaction) = &mut self.transaction {
                transaction.on_batch_lost(batch.base_sequence.is_some());
            }
            self.complete(batch, &Err(error.clone()));
        }
    }

    /// Fails all waiting batches if the transaction has failed.
    pub(super) fn drop_if_failed(&mut self) {
        if let Some(error) = self.transaction.as_ref().and_then(Transaction::failure).cloned() {
            self.fail_all(&error);
        }
    }

    /// The topics with waiting batches.
    pub(super) fn topics(&self) -> BTreeSet<String> {
        let waiting = self.queues.iter().filter(|(_, queue)| !queue.waiting.is_empty());
        waiting.map(|(partition, _)| partition.topic.to_string()).collect_tree()
    }

    /// The buffered bytes and the open batches.
    pub(super) fn sizes(&self) -> [usize; 2] {
        [self.used, self.open.len()]
    }

    /// Adds what waits now.
    pub(super) fn describe(&self, statistics: &mut Statistics) {
        [statistics.buffered_bytes, statistics.open_batches] = self.sizes();
        for (partition, queue) in &self.queues {
            let waiting = queue.waiting.iter().map(|batch| u64::from(batch.count().unsigned_abs()));
            let topic = statistics.topics.entry(partition.topic.to_string()).or_default();
            topic.waiting_records += waiting.sum::<u64>();
        }
    }

    pub(super) fn begin_flush(&mut self) -> u64 {
        self.flushes += 1;
        self.next_number
    }

    pub(super) fn end_flush(&mut self) {
        self.flushes -= 1;
    }

    /// Whether every batch below this number has completed, and all callbacks have returned.
    pub(super) fn is_done_up_to(&self, number: u64) -> bool {
        self.callbacks.are_done() && self.open.first().is_none_or(|first| *first >= number)
    }

    pub(super) fn close(&mut self) {
        self.is_closed = true;
    }

    /// Whether the producer is closed and all batches have completed.
    pub(super) fn is_over(&self) -> bool {
        self.is_closed && self.open.is_empty()
    }
}

#[cfg(test)]
mod tests;

//! One batch of the producer: its records, their senders, its sequence and its attempts.
//!
//! Owned by the accumulator, and by the sender while it is in flight. It completes exactly once.

use std::io;

use bytes::Bytes;
use kalda_model::{MonotonicMs, ProducerEpoch, ProducerId, TopicPartition};
use kalda_records::{BatchBuilder, BatchOptions, Producer, with_producer};

use super::reply::{Callbacks, Reply};
use super::{Record, RecordMetadata};
use crate::Result;

/// The producer id and epoch of an idempotent producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Identity {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
}

/// The broker's response to an appended batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Acknowledged {
    /// The offset of the first record, if the broker sent it.
    pub(super) base_offset: Option<i64>,
    /// The append time, if the topic uses `LogAppendTime`.
    pub(super) append_time: Option<i64>,
}

/// A batch.
#[derive(Debug)]
pub(super) struct Batch {
    /// Its number; grows with every batch of the producer.
    pub(super) number: u64,
    pub(super) partition: TopicPartition,
    /// When its first record was appended, on the monotonic clock.
    pub(super) created_ms: MonotonicMs,
    /// How often it was sent.
    pub(super) attempts: u32,
    /// Not to be sent again before this time.
    pub(super) retry_at_ms: MonotonicMs,
    /// The sequence of its first record, set when an idempotent producer first sends it.
    pub(super) base_sequence: Option<i32>,
    /// The buffer memory that it uses, which may be more than its size.
    pub(super) reserved: usize,
    content: Content,
    waiting: Vec<Waiting>,
}

/// How large a batch is.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BatchSize {
    pub(super) bytes: usize,
    records: usize,
}

impl BatchSize {
    /// The expected size after a batch of this size was sent: that of the larger recent ones.
    pub(super) fn after(self, sent: Self) -> Self {
        let follow = |expected: usize, sent: usize| sent.max(expected - expected / 8);
        Self { bytes: follow(self.bytes, sent.bytes), records: follow(self.records, sent.records) }
    }
}

#[derive(Debug)]
enum Content {
    Open(BatchBuilder),
    /// It was sent. `is_outdated` if the producer has another identity now.
    Sealed {
        bytes: Bytes,
        is_outdated: bool,
    },
}

#[derive(Debug)]
struct Waiting {
    timestamp: i64,
    reply: Reply,
}

impl Batch {
    pub(super) fn new(
        number: u64,
        partition: &TopicPartition,
        options: BatchOptions,
        now_ms: MonotonicMs,
        expected: BatchSize,
    ) -> Self {
        Self {
            number,
            partition: partition.clone(),
            created_ms: now_ms,
            attempts: 0,
            retry_at_ms: now_ms,
            base_sequence: None,
            reserved: 0,
            content: Content::Open(BatchBuilder::new(options)),
            waiting: Vec::with_capacity(expected.records),
        }
    }

    /// Whether a record of this size fits in. Counts uncompressed bytes, so that a batch never
    /// exceeds `batch.size`.
    pub(super) fn has_room(&self, size: usize, batch_size: usize) -> bool {
        matches!(&self.content, Content::Open(builder) if builder.size_uncompressed() + size <= batch_size)
    }

    /// Its size so far, uncompressed.
    pub(super) fn size(&self) -> usize {
        match &self.content {
            Content::Open(builder) => builder.size_uncompressed(),
            Content::Sealed { bytes, .. } => bytes.len(),
        }
    }

    /// Its size and the number of records so far.
    pub(super) fn measure(&self) -> BatchSize {
        BatchSize { bytes: self.size(), records: self.waiting.len() }
    }

    /// The number of records.
    pub(super) fn count(&self) -> i32 {
        i32::try_from(self.waiting.len()).unwrap_or(i32::MAX)
    }

    /// Takes this much more buffer memory.
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.reserved += bytes;
        if let (Content::Open(builder), 1..) = (&mut self.content, bytes) {
            builder.reserve(self.reserved);
        }
    }

    pub(super) fn append(&mut self, record: &Record, timestamp: i64, reply: Reply) {
        let Content::Open(builder) = &mut self.content else {
            unreachable!("a batch that was sent has no room");
        };
        let headers = record.new_headers();
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        builder.append(timestamp, key, value, &headers);
        self.waiting.push(Waiting { timestamp, reply });
    }

    /// The encoded batch. It is the same in all attempts, so that the broker recognises duplicates.
    pub(super) fn seal(&mut self, identity: Option<Identity>) -> io::Result<Bytes> {
        let producer = match (identity, self.base_sequence) {
            (Some(Identity { id, epoch }), Some(base_sequence)) => {
                Producer { id, epoch, base_sequence }
            }
            _ => Producer::NONE,
        };
        let outdated = Content::Sealed { bytes: Bytes::new(), is_outdated: true };
        let bytes = match std::mem::replace(&mut self.content, outdated) {
            Content::Open(mut builder) => {
                builder.set_producer(producer);
                builder.build()?
            }
            Content::Sealed { bytes, is_outdated: true } => with_producer(&bytes, producer),
            Content::Sealed { bytes, is_outdated: false } => bytes,
        };
        self.content = Content::Sealed { bytes: bytes.clone(), is_outdated: false };
        Ok(bytes)
    }

    /// Removes the sequence, because the producer has a new identity.
    pub(super) fn unseal(&mut self) {
        if let Content::Sealed { is_outdated, .. } = &mut self.content {
            *is_outdated = true;
        }
        self.base_sequence = None;
    }

    /// Sends the result to the callers of `send`.
    pub(super) fn complete(self, outcome: &Result<Acknowledged>, callbacks: &mut Callbacks) {
        for (index, waiting) in self.waiting.into_iter().enumerate() {
            let result = outcome.clone().map(|acknowledged| RecordMetadata {
                partition: self.partition.clone(),
                offset: acknowledged.base_offset.map(|base| base + index as i64),
                timestamp: acknowledged.append_time.unwrap_or(waiting.timestamp),
            });
            callbacks.complete(waiting.reply, result);
        }
    }
}

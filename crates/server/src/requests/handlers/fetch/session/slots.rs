//! The partitions of one fetch session, in less memory than Kafka's `CachedPartition` takes.
//!
//! A partition keeps its slot until the client forgets it, because its watch has the number.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use hashbrown::HashTable;
use indexmap::IndexSet;
use kalda_model::MonotonicMs;
use kalda_partitions::hosted::{FetchSignals, TopicRef, Wanted};

/// The topic of a slot without a partition.
const FREE: u32 = u32::MAX;

/// The offsets of a partition in the last response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sent {
    pub(super) high_watermark: i64,
    pub(super) log_start_offset: i64,
}

impl Sent {
    pub(super) const NOTHING: Self = Self { high_watermark: i64::MIN, log_start_offset: 0 };
    pub(super) const ERROR: Self = Self { high_watermark: i64::MIN, log_start_offset: 1 };
}

/// A [`Wanted`] and its last response.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(4))]
pub(super) struct Slot {
    /// An index of [`Slots::topics`].
    topic: u32,
    partition: i32,
    current_leader_epoch: i32,
    last_fetched_epoch: i32,
    max_bytes: u32,
    pub(super) fetch_offset: i64,
    log_start_offset: i64,
    pub(super) sent: Sent,
}

#[derive(Debug)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// The used slots, by topic and partition.
    index: HashTable<u32>,
    hasher: RandomState,
    /// May have duplicates and forgotten topics, until its length exceeds `topics_max`.
    topics: Vec<TopicRef>,
    topics_max: usize,
    names_bytes: usize,
    /// When the topics are next counted as being in use.
    due_ms: MonotonicMs,
    pub(super) signals: Arc<FetchSignals>,
}

impl Drop for Slots {
    fn drop(&mut self) {
        (0..self.count()).for_each(|slot| self.signals.end(slot));
    }
}

impl Slots {
    /// The least that a partition adds to [`Slots::size_bytes`].
    pub(super) const PARTITION_BYTES: usize = size_of::<Slot>() + FetchSignals::SLOT_BYTES;

    pub(super) fn new(signals: Arc<FetchSignals>, partitions: usize) -> Self {
        Self {
            slots: Vec::with_capacity(partitions),
            free: Vec::new(),
            index: HashTable::with_capacity(partitions),
            hasher: RandomState::new(),
            topics: Vec::new(),
            topics_max: 0,
            names_bytes: 0,
            due_ms: MonotonicMs(0),
            signals,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// The number of slots, with the free ones.
    pub(super) fn count(&self) -> u32 {
        self.slots.len() as u32
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.slots.capacity() * Self::PARTITION_BYTES
            + self.free.capacity() * size_of::<u32>()
            + self.index.allocation_size()
            + self.topics.capacity() * size_of::<TopicRef>()
            + self.names_bytes
    }

    pub(super) fn find(&mut self, topic: &TopicRef, partition: i32) -> Option<(u32, &mut Slot)> {
        let is_it = |at: &u32| self.slots[*at as usize].key(&self.topics) == (topic, partition);
        let at = *self.index.find(self.hasher.hash_one((topic, partition)), is_it)?;
        Some((at, &mut self.slots[at as usize]))
    }

    /// What the client wants of the partition in a slot, unless it is free.
    pub(super) fn wanted(&self, at: u32) -> Option<Wanted> {
        let slot = self.slots.get(at as usize)?;
        Some(Wanted {
            topic: self.topics.get(slot.topic as usize)?.clone(),
            partition: slot.partition,
            current_leader_epoch: slot.current_leader_epoch,
            fetch_offset: slot.fetch_offset,
            last_fetched_epoch: slot.last_fetched_epoch,
            log_start_offset: slot.log_start_offset,
            max_bytes: slot.max_bytes as usize,
            watch: Some(self.signals.watch(at)),
        })
    }

    pub(super) fn take_due_topics(&mut self, now_ms: MonotonicMs) -> Vec<TopicRef> {
        if now_ms < self.due_ms {
            return Vec::new();
        }
        self.due_ms = MonotonicMs(now_ms.0 + 10_000);
        let read = self.slots.iter().filter(|slot| { slot.sent } != Sent::ERROR);
        let mut topics =
            Vec::from_iter(read.filter_map(|slot| self.topics.get(slot.topic as usize)));
        topics.dedup();
        topics.into_iter().cloned().collect()
    }

    /// Adds a partition, or replaces its fetch parameters, and marks it for the next read.
    pub(super) fn remember(&mut self, wanted: &Wanted) -> u32 {
        let at = match self.find(&wanted.topic, wanted.partition) {
            Some((at, known)) => {
                // A follower drops the response to a fetch in an earlier epoch, with its high watermark.
                let is_same_epoch = known.current_leader_epoch == wanted.current_leader_epoch;
                let sent = if is_same_epoch { known.sent } else { Sent::NOTHING };
                *known = Slot { sent, ..Slot::new(known.topic, wanted) };
                at
            }
            None => self.add(wanted),
        };
        self.signals.mark(at);
        at
    }

    pub(super) fn forget(&mut self, topic: &TopicRef, partition: i32) {
        let is_it = |at: &u32| self.slots[*at as usize].key(&self.topics) == (topic, partition);
        let hash = self.hasher.hash_one((topic, partition));
        let Ok(entry) = self.index.find_entry(hash, is_it) else { return };
        let (at, _) = entry.remove();
        self.slots[at as usize].topic = FREE;
        self.free.push(at);
        self.signals.end(at);
    }

    fn add(&mut self, wanted: &Wanted) -> u32 {
        // A request lists the partitions of a topic together.
        if self.topics.last() != Some(&wanted.topic) {
            if self.topics.len() > self.topics_max {
                self.compact_topics();
            }
            self.names_bytes += name_bytes(&wanted.topic);
            self.topics.push(wanted.topic.clone());
        }
        let slot = Slot::new(self.topics.len() as u32 - 1, wanted);
        let at = self.free.pop().unwrap_or(self.count());
        if at as usize == self.slots.capacity() {
            self.slots.reserve_exact(self.slots.len() / 8 + 1);
        }
        match self.slots.get_mut(at as usize) {
            Some(free) => *free = slot,
            None => self.slots.push(slot),
        }
        let hash = |at: &u32| self.hasher.hash_one(self.slots[*at as usize].key(&self.topics));
        self.index.insert_unique(hash(&at), at, hash);
        at
    }

    fn compact_topics(&mut self) {
        let mut used = IndexSet::new();
        for slot in self.slots.iter_mut().filter(|it| it.topic != FREE) {
            slot.topic = used.insert_full(&self.topics[slot.topic as usize]).0 as u32;
        }
        self.topics = used.into_iter().cloned().collect();
        self.topics_max = 2 * self.topics.len() + self.slots.len() / 8;
        self.names_bytes = self.topics.iter().map(name_bytes).sum();
    }
}

impl Slot {
    fn new(topic: u32, wanted: &Wanted) -> Self {
        Self {
            topic,
            partition: wanted.partition,
            current_leader_epoch: wanted.current_leader_epoch,
            last_fetched_epoch: wanted.last_fetched_epoch,
            max_bytes: u32::try_from(wanted.max_bytes).unwrap_or(u32::MAX),
            fetch_offset: wanted.fetch_offset,
            log_start_offset: wanted.log_start_offset,
            sent: Sent::NOTHING,
        }
    }

    fn key<'a>(&self, topics: &'a [TopicRef]) -> (&'a TopicRef, i32) {
        (&topics[self.topic as usize], self.partition)
    }
}

fn name_bytes(topic: &TopicRef) -> usize {
    /// The counters of an `Arc`, and the overhead of the allocator.
    const HEAD: usize = 32;
    match topic {
        TopicRef::Name(name) => HEAD + name.len(),
        TopicRef::Id(_) => 0,
    }
}

//! Chooses the partition of a record that does not name one.
//!
//! The default is that of the Java client: murmur2 of the key, so that clients in both languages
//! agree. Records without a key go to one partition until a batch is full, then to another random
//! one, less often to those whose batches wait (KIP-480, KIP-794). `partitioner.class` can name Java's
//! `RoundRobinPartitioner`.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_env::Rng;
use parking_lot::Mutex;

use super::Record;
use crate::config::{PartitionerKind, ProducerConfig};
use crate::metadata::Choice;

/// Chooses partitions.
pub trait Partitioner: Send + Sync {
    /// A partition from 0 to `partition_count - 1`. `available` are the partitions that have a
    /// leader.
    fn partition(&self, record: &Record, partition_count: i32, available: &[i32]) -> i32;
}

/// Java's 32-bit hash of keys (`org.apache.kafka.common.utils.Utils.murmur2`).
#[must_use]
pub fn murmur2(data: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    const R: u32 = 24;
    let mut hash = SEED ^ data.len() as u32;
    let (words, rest) = data.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word);
        k = k.wrapping_mul(M);
        k ^= k >> R;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (index, &byte) in rest.iter().enumerate() {
            hash ^= u32::from(byte) << (8 * index);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^= hash >> 15;
    hash as i32
}

/// The partition of a key.
#[must_use]
pub fn partition_of_key(key: &[u8], partition_count: i32) -> i32 {
    (murmur2(key) & i32::MAX) % partition_count
}

/// Takes all partitions in turn, also for records with a key.
#[derive(Debug, Default)]
pub(super) struct RoundRobinPartitioner {
    /// The number of records so far, by topic.
    counts: Mutex<BTreeMap<String, u32>>,
}

impl Partitioner for RoundRobinPartitioner {
    fn partition(&self, record: &Record, partition_count: i32, available: &[i32]) -> i32 {
        let mut counts = self.counts.lock();
        let count = counts.entry(record.topic.clone()).or_default();
        let turn = *count & i32::MAX as u32;
        *count = count.wrapping_add(1);
        match available {
            [] => turn as i32 % partition_count,
            available => available[turn as usize % available.len()],
        }
    }
}

/// How often each partition should be chosen, relative to the others.
pub(super) type Weights = Vec<(i32, u64)>;

/// What the default partitioner asks about the batches of a topic.
pub(super) trait Batches {
    /// Whether no batch of this partition waits for more records.
    fn are_full(&self, partition: i32) -> bool;

    /// The weights of the partitions; `None` if all are equal.
    fn weights(&self) -> Option<Weights>;
}

/// The default partitioner.
#[derive(Debug)]
pub(super) struct DefaultPartitioner {
    /// Switch to another partition after this many bytes.
    batch_size: usize,
    /// `partitioner.ignore.keys`.
    ignores_keys: bool,
    sticky: Mutex<BTreeMap<Arc<str>, Sticky>>,
    rng: Arc<dyn Rng>,
}

/// The current partition for a topic's records without a key.
#[derive(Clone, Copy, Debug)]
struct Sticky {
    partition: i32,
    bytes: usize,
}

impl DefaultPartitioner {
    pub(super) fn new(config: &ProducerConfig, rng: Arc<dyn Rng>) -> Self {
        let ignores_keys = config.partitioner == PartitionerKind::IgnoringKeys;
        Self { batch_size: config.batch_size, ignores_keys, sticky: Mutex::default(), rng }
    }

    /// The partition of a record with this key and size.
    pub(super) fn partition(
        &self,
        key: Option<&[u8]>,
        size: usize,
        among: &Choice,
        batches: &impl Batches,
    ) -> i32 {
        match key {
            Some(key) if !self.ignores_keys => partition_of_key(key, among.count),
            _ => self.stick(size, among, batches),
        }
    }

    fn stick(&self, size: usize, among: &Choice, batches: &impl Batches) -> i32 {
        let mut sticky = self.sticky.lock();
        let is_usable = |partition: i32| match &*among.available {
            [] => partition < among.count,
            available => available.binary_search(&partition).is_ok(),
        };
        if let Some(current) = sticky.get_mut(&among.topic) {
            // Like the Java client, it does not leave a batch that waits for more records, unless that
            // would take as long as another whole batch.
            let stays = current.bytes < self.batch_size
                || current.bytes < 2 * self.batch_size && !batches.are_full(current.partition);
            if stays && is_usable(current.partition) {
                current.bytes += size;
                return current.partition;
            }
        }
        let partition = self.draw(among, batches.weights());
        sticky.insert(Arc::clone(&among.topic), Sticky { partition, bytes: size });
        partition
    }

    fn draw(&self, among: &Choice, weights: Option<Weights>) -> i32 {
        if let Some(weights) = weights {
            let mut left = self.rng.below(weights.iter().map(|(_, weight)| weight).sum());
            for (partition, weight) in weights {
                match left.checked_sub(weight) {
                    Some(rest) => left = rest,
                    None => return partition,
                }
            }
        }
        match &*among.available {
            [] => self.rng.below(among.count.unsigned_abs().into()) as i32,
            available => available[self.rng.below(available.len() as u64) as usize],
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use kalda_env::OsRng;

    use super::*;

    #[test]
    fn hashes_are_those_of_the_java_client() {
        // The values from the unit test of Kafka's `Utils.murmur2`.
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn a_negative_hash_gives_a_valid_partition() {
        assert_eq!(partition_of_key(b"foobar", 7), (-790_332_482_i32 & i32::MAX) % 7);
        assert!((0..3).contains(&partition_of_key(b"21", 3)));
    }

    /// Batches that are full, with these weights.
    struct Full(Option<Weights>);

    impl Batches for Full {
        fn are_full(&self, _partition: i32) -> bool {
            true
        }

        fn weights(&self) -> Option<Weights> {
            self.0.clone()
        }
    }

    fn partitioner(batch_size: &str) -> DefaultPartitioner {
        let mut properties = crate::Properties::default();
        properties.set("bootstrap.servers", "localhost:9092");
        properties.set("batch.size", batch_size);
        let (config, _) = ProducerConfig::from_properties(&properties).unwrap();
        DefaultPartitioner::new(&config, Arc::new(OsRng))
    }

    fn among(count: i32, available: &[i32]) -> Choice {
        Choice { topic: "t".into(), count, available: available.into() }
    }

    #[test]
    fn records_without_a_key_share_a_partition_until_a_batch_is_full() {
        let (partitioner, among) = (partitioner("1000"), among(100, &[]));
        let partition = |size, batches: &Full| partitioner.partition(None, size, &among, batches);
        let first = partition(10, &Full(None));
        for _ in 0..5 {
            assert_eq!(partition(10, &Full(None)), first);
        }
        let drawn: std::collections::BTreeSet<i32> =
            (0..50).map(|_| partition(1000, &Full(None))).collect();
        assert!(drawn.len() > 5, "{drawn:?}");
    }

    /// Each new partition is the next one.
    struct InTurn {
        are_full: bool,
        next: Cell<i32>,
    }

    impl Batches for InTurn {
        fn are_full(&self, _partition: i32) -> bool {
            self.are_full
        }

        fn weights(&self) -> Option<Weights> {
            Some(vec![(self.next.replace(self.next.get() + 1), 1)])
        }
    }

    #[test]
    fn a_batch_that_waits_for_more_records_gets_them() {
        for (are_full, expected) in [(true, [0, 0, 1, 1, 2]), (false, [0, 0, 0, 0, 1])] {
            let (partitioner, among) = (partitioner("1000"), among(100, &[]));
            let batches = InTurn { are_full, next: Cell::new(0) };
            let chosen = [(); 5].map(|()| partitioner.partition(None, 600, &among, &batches));
            assert_eq!(chosen, expected);
        }
    }

    #[test]
    fn partitions_with_less_weight_are_chosen_less_often() {
        let (partitioner, among) = (partitioner("1"), among(3, &[0, 1, 2]));
        let mut counts = [0; 3];
        for _ in 0..6000 {
            let batches = Full(Some(vec![(0, 1), (2, 5)]));
            counts[partitioner.partition(None, 1, &among, &batches) as usize] += 1;
        }
        assert!(counts[1] == 0 && (500..1500).contains(&counts[0]), "{counts:?}");
    }

    #[test]
    fn the_round_robin_partitioner_counts_each_topic() {
        let partitioner = RoundRobinPartitioner::default();
        let next = |topic: &str, available: &[i32]| {
            partitioner.partition(&Record::to(topic).key("same"), 3, available)
        };
        let first: Vec<i32> = (0..4).map(|_| next("t", &[0, 1, 2])).collect();
        assert_eq!(first, [0, 1, 2, 0]);
        assert_eq!((next("u", &[]), next("t", &[0, 2])), (0, 0));
    }

    #[test]
    fn only_partitions_with_a_leader_are_chosen() {
        let (partitioner, among) = (partitioner("1"), among(100, &[42]));
        for _ in 0..20 {
            assert_eq!(partitioner.partition(None, 1, &among, &Full(None)), 42);
        }
    }
}

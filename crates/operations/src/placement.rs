//! Finds out how the producers of a topic place keys, so that a record from a tool or the console follows the others
//! of its key. In another partition, a tombstone would delete nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use indexmap::IndexMap;
use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Admin, Consumer, OffsetSpec, Record, Result, Seek, TopicPartition};
use kalda_model::Tree as _;

use crate::Partitioner;

/// How many of the last offsets of a partition are read, and of how many partitions.
const SAMPLE_OFFSETS: i64 = 50;
const SAMPLE_PARTITIONS: usize = 64;
/// After this time or these bytes, the keys that were read decide.
const READ_TIME_MAX: Duration = Duration::from_secs(5);
const READ_BYTES_MAX: usize = 16 << 20;
const POLL_WAIT: Duration = Duration::from_millis(20);
/// Keys that were placed by hand fit a hash in one of so many topics.
const ODDS_MIN: f64 = 10_000.0;

/// The newest keys of a topic.
#[derive(Debug, Default)]
pub struct KeySample {
    count: usize,
    /// The partitions that have each key. `produce` looks up the key of each record here.
    keys: IndexMap<Vec<u8>, BTreeSet<usize>, ahash::RandomState>,
}

/// Chooses the partitions of new records. The default leaves that to the producer.
#[derive(Debug, Default)]
pub struct KeyPlacement {
    /// The hash of the topic's producers, if it is certain and not Java's.
    hash: Option<Partitioner>,
    /// The hashes that some of its producers seem to use.
    likely: Vec<Partitioner>,
    sample: KeySample,
}

impl KeySample {
    /// An empty sample of a topic with `count` partitions.
    #[must_use]
    pub fn new(count: i32) -> Self {
        Self { count: count.max(0) as usize, keys: IndexMap::default() }
    }

    /// Adds a key that this partition has.
    pub fn add(&mut self, key: &[u8], partition: i32) {
        self.keys.entry(key.to_vec()).or_default().insert(partition as usize);
    }

    /// It is empty if the topic is missing or has one partition, or if the user may not read it.
    ///
    /// # Errors
    /// The cluster cannot be reached.
    pub async fn read(admin: &Admin, mut consumer: Consumer, topic: &str) -> Result<Self> {
        let count = admin.partition_counts(&[topic.to_owned()]).await?.remove(topic).unwrap_or(0);
        let mut sample = Self::new(count);
        // A denied read would alarm the readers of the audit log.
        let may_read = async || {
            let allowed = admin.allowed_operations(ResourceKind::Topic, topic).await;
            allowed.is_ok_and(|it| it.contains(&Operation::Read))
        };
        if count > 1 && may_read().await {
            let all = Vec::from_iter((0..count).map(|index| TopicPartition::new(topic, index)));
            let led = admin
                .partition_leaders(&all)
                .await?
                .into_iter()
                .filter_map(|(at, is_led)| is_led.then_some(at));
            let led = Vec::from_iter(led);
            // A partition that cannot be read must not keep records from the others.
            let _partly =
                tokio::time::timeout(READ_TIME_MAX, sample.fill(&mut consumer, &led)).await;
        }
        Ok(sample)
    }

    async fn fill(&mut self, consumer: &mut Consumer, all: &[TopicPartition]) -> Result<()> {
        let starts = consumer.list_offsets(all, OffsetSpec::Earliest).await?;
        let ends = consumer.list_offsets(all, OffsetSpec::Latest).await?;
        let ranges = all.iter().filter_map(|at| {
            let (start, end) = (starts.get(at)?.offset?.0, ends.get(at)?.offset?.0);
            (start < end).then_some((at, start.max(end - SAMPLE_OFFSETS)..end))
        });
        let ranges = BTreeMap::of(ranges.take(SAMPLE_PARTITIONS));
        consumer.assign(ranges.keys().copied().cloned());
        ranges.iter().try_for_each(|(at, range)| consumer.seek(at, Seek::Offset(range.start)))?;
        let mut bytes = 0;
        while bytes < READ_BYTES_MAX
            && ranges
                .iter()
                .any(|(at, range)| consumer.position(at).is_none_or(|it| it.0 < range.end))
        {
            for record in consumer.poll(POLL_WAIT).await? {
                bytes += kalda_inspect::reader::size(&record);
                if let Some(key) = record.key {
                    self.add(&key, record.partition.partition);
                }
            }
        }
        Ok(())
    }

    /// The number of keys that are where `hash` puts them.
    #[must_use]
    pub fn fits(&self, hash: Partitioner) -> usize {
        self.keys.keys().filter(|key| self.found_by(hash, key).is_some()).count()
    }

    /// Whether nearly all keys fit `hash`, and not by chance.
    fn proves(&self, hash: Partitioner) -> bool {
        let fits = self.fits(hash);
        fits * 10 >= self.keys.len() * 9 && (self.count as f64).powf(fits as f64) >= ODDS_MIN
    }

    fn found_by(&self, hash: Partitioner, key: &[u8]) -> Option<usize> {
        let partitions = self.keys.get(key)?;
        hash.place(Some(key), self.count).filter(|it| partitions.contains(it))
    }
}

impl From<KeySample> for KeyPlacement {
    fn from(sample: KeySample) -> Self {
        let is_certain = |hash: &Partitioner| {
            sample.fits(*hash) > sample.fits(Partitioner::Murmur2) && sample.proves(*hash)
        };
        // After partitions were added, each hash fits some of Java's keys by chance.
        let others = Vec::from_iter(
            sample.keys.keys().filter(|key| sample.found_by(Partitioner::Murmur2, key).is_none()),
        );
        let is_likely = |hash: &Partitioner| {
            let fits = others.iter().filter(|key| sample.found_by(*hash, key).is_some()).count();
            *hash == Partitioner::Murmur2 || fits * 10 >= others.len() * 9
        };
        let likely = Partitioner::HASHES.into_iter().filter(is_likely).collect();
        Self { hash: Partitioner::HASHES.into_iter().find(is_certain), likely, sample }
    }
}

impl KeyPlacement {
    /// Whether the producers of the two topics certainly use different hashes.
    #[must_use]
    pub fn differs_from(&self, other: &Self) -> bool {
        let is_certain = |it: &Self| it.hash.is_some() || it.sample.proves(Partitioner::Murmur2);
        self.hash != other.hash && is_certain(self) && is_certain(other)
    }

    /// A topic without keys takes the hash of the topic that its records come from.
    pub fn inherit(&mut self, source: &Self) {
        if self.sample.keys.is_empty() && self.sample.count > 0 {
            self.hash = source.hash;
        }
    }

    /// Gives a record with a key its partition, unless it has one. Without a certain hash, only a key of the sample gets one.
    pub fn place(&self, record: &mut Record) {
        let (Some(key), None) = (&record.key, record.partition) else { return };
        let index = match self.hash {
            Some(hash) => hash.place(Some(key), self.sample.count),
            None => self.likely.iter().find_map(|hash| self.sample.found_by(*hash, key)),
        };
        record.partition = index.map(|index| index as i32);
    }
}

//! Finds records by key, for the console, the HTTP API and the tools.
//!
//! The leaders say at which offsets the key is not. A consumer reads the rest with ordinary fetches. So
//! the result is the same with a broker that says nothing, and only takes longer. See
//! `docs/decisions/0043-an-index-says-where-a-key-is-not.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use kalda_client::admin::TopicRef;
use kalda_client::{Admin, BrokerId, ConsumedRecord, Consumer, Error, Seek, TopicPartition};
use kalda_records::erase::key_hash;

/// With these settings, a consumer reads little beyond a chunk of the index.
pub const CONSUMER: [(&str, &str); 3] = [
    ("max.partition.fetch.bytes", "262144"),
    ("fetch.max.wait.ms", "20"),
    ("auto.offset.reset", "earliest"),
];

/// A poll does not return for markers or erased records, but the position moves.
const POLL_WAIT: Duration = Duration::from_millis(20);
/// After this time, the partitions of a leader are read without its index.
const QUERY_WAIT: Duration = Duration::from_secs(20);
/// How many offsets of a partition a backward search reads at first. It doubles.
const WINDOW_FIRST: i64 = 1_000;
const PARTITIONS_AT_ONCE: i32 = 2_000;

/// Offsets by partition.
pub type Ranges = BTreeMap<TopicPartition, Range<i64>>;

/// The offsets without a key, by partition, in ascending order. A leader responds with this as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Absence(pub BTreeMap<i32, Vec<(i64, i64)>>);

/// Reads the records of one key.
#[derive(Debug)]
pub struct KeyReader {
    consumer: Consumer,
    key: Vec<u8>,
    absence: Absence,
    /// What is left to read.
    left: Ranges,
}

impl Absence {
    /// Asks the leaders of a topic.
    ///
    /// # Errors
    /// The topic cannot be described. A leader that fails says nothing.
    pub async fn of(admin: &Admin, topic: &str, key: &[u8]) -> Result<Self, Error> {
        let name = TopicRef::Name(topic.to_owned());
        let partitions =
            Box::pin(admin.describe_topic(&name, PARTITIONS_AT_ONCE)).await?.partitions;
        // The client learns the addresses of the leaders.
        admin.nodes().await?;
        let leaders: BTreeSet<i32> = partitions.iter().filter_map(|it| it.leader).collect();
        let (query, mut all) =
            (kalda_extensions::calls::find(key_hash(key), topic), BTreeMap::new());
        for leader in leaders {
            let asked =
                tokio::time::timeout(QUERY_WAIT, admin.query_kalda(BrokerId(leader), &query));
            let text = asked.await.ok().and_then(Result::ok).unwrap_or_default();
            all.append(&mut serde_json::from_str(&text).unwrap_or_default());
        }
        Ok(Self(all))
    }

    /// The first offset from `offset` on that may have the key.
    #[must_use]
    pub fn next(&self, partition: i32, offset: i64) -> i64 {
        self.around(partition, offset).map_or(offset, |(_, end)| end)
    }

    /// A range without the offsets at its two ends that lack the key.
    pub fn trim(&self, partition: i32, range: &Range<i64>) -> Range<i64> {
        let start = self.next(partition, range.start).min(range.end);
        start..self.before(partition, range.end).max(start)
    }

    /// The offset after the last one below `end` that may have the key.
    fn before(&self, partition: i32, end: i64) -> i64 {
        self.around(partition, end - 1).map_or(end, |(start, _)| start)
    }

    fn around(&self, partition: i32, offset: i64) -> Option<(i64, i64)> {
        let ranges = self.0.get(&partition)?;
        let range = ranges.get(ranges.partition_point(|(_, end)| *end <= offset))?;
        (range.0..range.1).contains(&offset).then_some(*range)
    }

    /// Where a consumer goes on: it seeks past the offsets without the key.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn skip(&self, consumer: &mut Consumer, at: &TopicPartition) -> Result<Option<i64>, Error> {
        let Some(position) = consumer.position(at) else { return Ok(None) };
        let next = self.next(at.partition, position.0);
        if next > position.0 {
            consumer.seek(at, Seek::Offset(next))?;
        }
        Ok(Some(next))
    }
}

impl KeyReader {
    /// A reader without anything to read. The consumer should have the settings [`CONSUMER`].
    ///
    /// # Errors
    /// As [`Absence::of`].
    pub async fn new(
        admin: &Admin,
        consumer: Consumer,
        topic: &str,
        key: &[u8],
    ) -> Result<Self, Error> {
        Ok(Self::knowing(Absence::of(admin, topic, key).await?, consumer, key))
    }

    /// Like [`KeyReader::new`], if the leaders were asked before.
    #[must_use]
    pub fn knowing(absence: Absence, consumer: Consumer, key: &[u8]) -> Self {
        Self { consumer, key: key.to_vec(), absence, left: Ranges::new() }
    }

    /// Reads these offsets from now on.
    ///
    /// # Errors
    /// None for ranges of the topic.
    pub fn assign(&mut self, mut ranges: Ranges) -> Result<(), Error> {
        ranges.retain(|at, range| {
            range.start = self.absence.next(at.partition, range.start);
            range.start < range.end
        });
        self.consumer.assign(ranges.keys().cloned());
        ranges.iter().try_for_each(|(at, it)| self.consumer.seek(at, Seek::Offset(it.start)))?;
        self.left = ranges;
        Ok(())
    }

    /// The next records with the key, perhaps none; `None` at the end.
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub async fn next(&mut self) -> Result<Option<Vec<ConsumedRecord>>, Error> {
        if self.left.is_empty() {
            return Ok(None);
        }
        let mut records = self.consumer.poll(POLL_WAIT).await?;
        records.retain(|record| {
            record.key.as_deref() == Some(&self.key)
                && self.left.get(&record.partition).is_some_and(|it| it.contains(&record.offset.0))
        });
        let mut ended = Vec::new();
        for (at, range) in &self.left {
            if self.absence.skip(&mut self.consumer, at)? >= Some(range.end) {
                ended.push(at.clone());
            }
        }
        self.consumer.pause(&ended)?;
        self.left.retain(|at, _| !ended.contains(at));
        Ok(Some(records))
    }

    /// The last `count` records with the key in these offsets, the oldest first. Within a partition the
    /// offset decides, and between partitions the timestamp. It fails if the records that it must keep
    /// have more than `bytes_max`.
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub async fn last(
        &mut self,
        mut rest: Ranges,
        count: usize,
        bytes_max: usize,
    ) -> Result<Vec<ConsumedRecord>, Error> {
        let mut found: BTreeMap<i32, BTreeMap<i64, ConsumedRecord>> = BTreeMap::new();
        let (mut window, mut bytes) = (WINDOW_FIRST, 0);
        while !rest.is_empty() {
            let mut ranges = Ranges::new();
            for (at, range) in &mut rest {
                let end = self.absence.before(at.partition, range.end);
                range.end = end.saturating_sub(window).max(range.start);
                ranges.insert(at.clone(), range.end..end);
            }
            self.assign(ranges)?;
            while let Some(records) = self.next().await? {
                for record in records {
                    let own = found.entry(record.partition.partition).or_default();
                    bytes += size(&record);
                    own.insert(record.offset.0, detached(record));
                    if own.len() > count {
                        bytes -= own.pop_first().map_or(0, |(_, oldest)| size(&oldest));
                    }
                }
                if bytes > bytes_max {
                    let why = format!("the last {count} records have more than {bytes_max} bytes");
                    return Err(Error::InvalidArgument(why));
                }
            }
            let has_all =
                |at: &TopicPartition| found.get(&at.partition).map(BTreeMap::len) >= Some(count);
            rest.retain(|at, range| !range.is_empty() && !has_all(at));
            window = window.saturating_mul(2);
        }
        let mut last = Vec::new();
        while last.len() < count {
            let newest = found.values_mut().filter_map(BTreeMap::last_entry);
            let Some(newest) = newest.max_by_key(|entry| entry.get().timestamp) else { break };
            last.push(newest.remove());
        }
        last.reverse();
        Ok(last)
    }
}

/// The memory that a record takes.
pub fn size(record: &ConsumedRecord) -> usize {
    let headers = record.headers.iter().flat_map(|(name, value)| [Some(name), value.as_ref()]);
    let parts = headers.chain([record.key.as_ref(), record.value.as_ref()]).flatten();
    size_of::<ConsumedRecord>() + parts.map(bytes::Bytes::len).sum::<usize>()
}

/// A record that does not keep its whole Fetch response in memory.
pub fn detached(mut record: ConsumedRecord) -> ConsumedRecord {
    let headers = record.headers.iter_mut().flat_map(|(name, value)| [Some(name), value.as_mut()]);
    for part in headers.chain([record.key.as_mut(), record.value.as_mut()]).flatten() {
        *part = bytes::Bytes::copy_from_slice(part);
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_offsets_are_skipped() {
        let absence = Absence([(0, vec![(0, 10), (20, 30)])].into());
        assert_eq!([0, 9, 10, 19, 20, 30].map(|at| absence.next(0, at)), [10, 10, 10, 19, 30, 30]);
        assert_eq!([10, 11, 20, 21, 31].map(|at| absence.before(0, at)), [0, 11, 20, 20, 31]);
        assert_eq!((absence.next(1, 5), absence.before(1, 5)), (5, 5));
    }
}

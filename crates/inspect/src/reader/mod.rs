//! The one reader of records for the commands, the console and the HTTP API.
//!
//! It fixes its offsets and the id of the topic at the start, and then returns each record of its [`Selection`], or a
//! [`Gap`] in its place. It holds only the records of one fetch. See `docs/decisions/0060-a-read-names-what-it-lacks.md`.

mod absence;
mod cluster;
mod gap;
mod key;
mod position;
mod selection;
mod top;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use kalda_client::{
    Admin, Client, ConsumedRecord, Consumer, Error, ErrorCode, Seek, TopicPartition,
};
use kalda_filter::NoSchema;
use kalda_model::CollectTree as _;
use kalda_schemas::Versions;
use tokio::time::Instant;

use crate::keys::Meaning;
use crate::schema_ids::key_versions;
use crate::schemas::{Encoded, SchemaError};
use absence::Absence;
pub use gap::{Gap, ReadError};
pub use position::{InvalidPosition, Position};
pub use selection::{End, Keys, Selection, Start};
pub use top::{Found, Order, Top};

/// How often a reader that makes no progress asks why.
const STALLED_LOOK: Duration = Duration::from_millis(500);
/// How often a reader without an end looks for new partitions.
const FOLLOWING_LOOK: Duration = Duration::from_secs(5);
/// So many records name fewer schemas than one load takes.
const LOADED_TOGETHER: usize = 10;

/// Offsets by partition.
type Ranges = BTreeMap<TopicPartition, Range<i64>>;

/// What [`Reader::next`] has found.
#[derive(Debug)]
#[must_use]
pub enum Step {
    /// The next records, perhaps none. Those of one partition are in order.
    Records(Vec<ConsumedRecord>),
    /// The reader continues without these records.
    Missing(Gap),
    /// It has returned every selected record that no gap has named.
    End,
}

/// Reads a [`Selection`].
#[derive(Debug)]
pub struct Reader {
    client: Client,
    admin: Admin,
    consumer: Consumer,
    selection: Selection,
    partition_count: i32,
    position: Position,
    /// What is left to read, without empty ranges.
    left: Ranges,
    /// The selected partitions that had no leader, so that their offsets are unknown.
    unplaced: BTreeSet<i32>,
    absence: Absence,
    /// For [`Keys::Shown`].
    meaning: Option<Meaning>,
    /// Loaded when the first term needs them.
    key_versions: Option<Result<Versions, SchemaError>>,
    gaps: VecDeque<Gap>,
    has_lacked_schema: bool,
    /// Since when no position has moved.
    still_since: Option<Instant>,
    looked_at: Instant,
    read_offsets: u64,
    read_bytes: usize,
}

impl Reader {
    /// Looks the offsets up. The client's `isolation.level` applies.
    ///
    /// # Errors
    /// The topic or the partition does not exist, or the cluster refuses the read.
    pub async fn open(client: &Client, selection: Selection) -> Result<Self, ReadError> {
        Self::open_with(client, selection, None).await
    }

    /// As [`Reader::open`]. With a `meaning`, the reader returns the records that have this key.
    ///
    /// # Errors
    /// The same.
    pub async fn open_with(
        client: &Client,
        mut selection: Selection,
        meaning: Option<Meaning>,
    ) -> Result<Self, ReadError> {
        if let Some(meaning) = &meaning {
            selection.keys = Keys::Shown(String::from_utf8_lossy(meaning.given()).into_owned());
        }
        let mut reader = Self {
            consumer: consumer(client, &selection)?,
            client: client.clone(),
            admin: client.admin(),
            selection,
            partition_count: 0,
            position: Position::default(),
            left: Ranges::new(),
            unplaced: BTreeSet::new(),
            absence: Absence::default(),
            meaning,
            key_versions: None,
            gaps: VecDeque::new(),
            has_lacked_schema: false,
            still_since: None,
            looked_at: Instant::now(),
            read_offsets: 0,
            read_bytes: 0,
        };
        Box::pin(reader.begin()).await?;
        Ok(reader)
    }

    /// What it reads.
    #[must_use]
    pub fn selection(&self) -> &Selection {
        &self.selection
    }

    /// The number of partitions of the topic.
    #[must_use]
    pub fn partition_count(&self) -> i32 {
        self.partition_count
    }

    /// Behind all records and gaps that it has returned.
    #[must_use]
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// The number of offsets up to the end.
    #[must_use]
    pub fn offsets_left(&self) -> u64 {
        count(&self.left)
    }

    /// The offsets that it has passed, and the bytes of the keys and values that it has fetched.
    #[must_use]
    pub fn progress(&self) -> (u64, usize) {
        (self.read_offsets, self.read_bytes)
    }

    /// Whether the next step is [`Step::End`].
    #[must_use]
    pub fn is_at_end(&self) -> bool {
        self.gaps.is_empty() && self.left.is_empty() && !self.is_following()
    }

    fn is_following(&self) -> bool {
        self.selection.end == End::Never
    }

    /// Continues without an end.
    ///
    /// # Errors
    /// None that [`Reader::open`] has not returned.
    pub fn follow(&mut self) -> Result<(), Error> {
        self.selection.end = End::Never;
        self.consumer = consumer(&self.client, &self.selection)?;
        let all = self.position.offsets.iter().filter(|(index, _)| !self.unplaced.contains(index));
        let all = all.map(|(index, offset)| (self.at(*index), *offset..i64::MAX)).collect_tree();
        self.assign(all)
    }

    /// Skips to the end if more than `max` offsets are before it. Returns how many it has skipped.
    ///
    /// # Errors
    /// None that [`Reader::open`] has not returned.
    pub fn catch_up(&mut self, max: i64) -> Result<i64, Error> {
        let lags =
            self.left.iter().map(|(at, range)| (at, range, self.consumer.lag(at).unwrap_or(0)));
        let behind = lags.clone().map(|(.., lag)| lag).sum();
        if behind <= max {
            return Ok(0);
        }
        let ahead =
            lags.map(|(at, range, lag)| (at.clone(), range.start + lag..range.end)).collect_tree();
        self.assign(ahead).map(|()| behind)
    }

    /// The next records or gap. Returns without any after `wait`, and when it has only passed offsets.
    ///
    /// # Errors
    /// The cluster refuses the read, or a batch is corrupt.
    pub async fn next(&mut self, wait: Duration) -> Result<Step, Error> {
        if let Some(gap) = self.gaps.pop_front() {
            return Ok(Step::Missing(gap));
        }
        if self.is_at_end() {
            return Ok(Step::End);
        }
        let now = Instant::now();
        let still_since = *self.still_since.get_or_insert(now);
        let look_at = match self.is_following() {
            true => self.looked_at + FOLLOWING_LOOK,
            false => self.looked_at.max(still_since) + STALLED_LOOK,
        };
        let mut records = Vec::new();
        if now >= look_at {
            Box::pin(self.look(now - still_since)).await?;
            return Ok(Step::Records(records));
        }
        match self.consumer.advance(wait.min(look_at - now)).await {
            Ok(polled) => records = polled,
            Err(Error::LogTruncated { partition, position, diverges_at }) => {
                Box::pin(self.on_truncated(&partition, diverges_at.unwrap_or(position).0)).await?;
            }
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                Box::pin(self.on_out_of_range()).await?;
            }
            Err(error) => return Err(error),
        }
        self.pass(&mut records)?;
        self.decode_keys(&mut records).await;
        self.search(&mut records).await;
        Ok(Step::Records(records))
    }

    /// For a caller that needs all records: the next ones, or `None` at the end.
    ///
    /// # Errors
    /// As [`Reader::next`], and at the first gap.
    pub async fn next_of_all(&mut self) -> Result<Option<Vec<ConsumedRecord>>, ReadError> {
        match self.next(FOLLOWING_LOOK).await? {
            Step::Records(records) => Ok(Some(records)),
            Step::Missing(gap) => Err(gap.into()),
            Step::End => Ok(None),
        }
    }

    /// Ends a read early. Returns what it lacks.
    #[must_use]
    pub fn stop(self) -> Vec<Gap> {
        let stopped =
            (!self.left.is_empty()).then(|| Gap::Stopped { offsets: self.offsets_left() });
        self.gaps.into_iter().chain(stopped).collect()
    }

    fn at(&self, partition: i32) -> TopicPartition {
        TopicPartition::new(self.selection.topic.as_str(), partition)
    }

    /// Reads these offsets from now on.
    fn assign(&mut self, mut ranges: Ranges) -> Result<(), Error> {
        ranges.retain(|at, range| {
            range.start =
                self.absence.next(at.partition, range.start).min(range.end).max(range.start);
            self.position.offsets.insert(at.partition, range.start);
            !range.is_empty()
        });
        self.consumer.assign(ranges.keys().cloned());
        ranges
            .iter()
            .try_for_each(|(at, range)| self.consumer.seek(at, Seek::Offset(range.start)))?;
        (self.left, self.still_since) = (ranges, None);
        Ok(())
    }

    /// Follows the consumer's positions, and removes the records that are not selected by place, time or key.
    fn pass(&mut self, records: &mut Vec<ConsumedRecord>) -> Result<(), Error> {
        let is_foreign = |at| self.consumer.topic_id(at).is_some_and(|id| self.is_other_topic(id));
        if self.left.keys().any(is_foreign) {
            self.on_replaced();
        }
        let size = |data: &Option<bytes::Bytes>| data.as_ref().map_or(0, bytes::Bytes::len);
        records.retain(|record| {
            self.read_bytes += size(&record.key) + size(&record.value);
            self.left.get(&record.partition).is_some_and(|range| record.offset.0 < range.end)
                && self.selection.has_time_and_key(record)
        });
        let mut ended = Vec::new();
        for (at, range) in &mut self.left {
            let Some(position) = self.consumer.position(at).filter(|it| it.0 > range.start) else {
                continue;
            };
            let next = self.absence.next(at.partition, position.0).min(range.end);
            self.read_offsets += position.0.min(range.end).abs_diff(range.start);
            (range.start, self.still_since) = (next, None);
            self.position.offsets.insert(at.partition, next);
            if range.is_empty() {
                ended.push(at.clone());
            } else if next > position.0 {
                self.consumer.seek(at, Seek::Offset(next))?;
            }
        }
        if ended.is_empty() {
            return Ok(());
        }
        self.left.retain(|_, range| !range.is_empty());
        self.consumer.pause(&ended)
    }

    /// Removes the records that the filter does not match, or cannot judge.
    async fn search(&mut self, records: &mut Vec<ConsumedRecord>) {
        let Selection { filter, schemas, loads_schemas, .. } = &self.selection;
        fn parts(record: &ConsumedRecord) -> impl Iterator<Item = Encoded<'_>> {
            [Encoded::key(record), Encoded::value(record)].into_iter().flatten()
        }
        for some in records.chunks(LOADED_TOGETHER).filter(|_| *loads_schemas || !filter.is_empty())
        {
            schemas.load(some.iter().flat_map(parts)).await;
        }
        if filter.is_empty() {
            return;
        }
        let topic = &self.selection.topic;
        let judge = |versions: &Option<Result<Versions, SchemaError>>| {
            let catalog = schemas.catalog(topic, versions.clone().and_then(Result::ok));
            Vec::from_iter(records.iter().map(|record| filter.matches(record, &catalog)))
        };
        let mut results = judge(&self.key_versions);
        let lacks_versions = |result: &_| matches!(result, Err(NoSchema { id: None, .. }));
        if self.key_versions.is_none() && results.iter().any(lacks_versions) {
            self.key_versions = Some(key_versions(schemas, topic).await);
            results = judge(&self.key_versions);
        }
        let mut results = results.into_iter();
        records.retain(|record| match results.next() {
            Some(Err(lack)) if !std::mem::replace(&mut self.has_lacked_schema, true) => {
                let of_versions = self.key_versions.clone().and_then(Result::err);
                let why = match lack.id {
                    Some(_) => parts(record).find_map(|data| schemas.obstacle(data)),
                    None => of_versions.map(|error| format!("{topic}-key: {error}")),
                };
                let why = why.unwrap_or_else(|| format!("no registry has returned {lack}"));
                let (partition, offset) = (record.partition.partition, record.offset.0);
                self.gaps.push_back(Gap::NoSchema { partition, offset, why });
                false
            }
            result => result == Some(Ok(true)),
        });
    }
}

fn consumer(client: &Client, selection: &Selection) -> Result<Consumer, Error> {
    // A reset would skip records in silence.
    let mut own = vec![("auto.offset.reset", "none"), ("allow.auto.create.topics", "false")];
    // A fetch beyond the end would delay the next request on its connection.
    own.extend((selection.end != End::Never).then_some(("fetch.max.wait.ms", "20")));
    own.extend(selection.isolation_level.map(|level| ("isolation.level", level)));
    // Little more than a chunk of the index.
    own.extend((selection.keys != Keys::All).then_some(("max.partition.fetch.bytes", "262144")));
    match selection.filter.is_empty() {
        true => client.consumer_with(&own),
        false => {
            selection.filter.with_settings(|search| client.consumer_with(&[search, &own].concat()))
        }
    }
}

fn count(ranges: &Ranges) -> u64 {
    ranges.values().map(|range| range.end.abs_diff(range.start)).fold(0, u64::saturating_add)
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

//! Reads a topic forward, without a group. Unlike the live view of the console, it never skips a record.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::{ConsumedRecord, Consumer, OffsetSpec, Seek, TopicPartition};
use kalda_inspect::RecordFilter;
use kalda_inspect::find::{self, Absence, KeyReader};
use tokio::sync::OwnedSemaphorePermit;

use super::Position;
use crate::accounts::Account;
use crate::call::{self, Call, invalid};
use crate::failure::{Failure, code};
use crate::formats::{self, Decoder, Format};

/// How often a reader looks whether it has reached the end. A poll does not return for transaction
/// markers, or for batches that the leader has left out.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Where reading starts.
pub(super) enum Start {
    /// At this offset of each partition, or at the nearest that exists.
    Offset(i64),
    /// This many offsets before the end of each partition.
    BeforeEnd(i64),
    Time(i64),
    /// Partitions that it does not name are new, and start at their beginning.
    Position(Position),
}

impl Start {
    /// The start that the request names.
    pub(super) fn of(call: &Call<'_>) -> Result<Option<Self>, Failure> {
        // A browser repeats the first URL, and adds the header.
        let event = call.header("last-event-id").filter(|id| !id.is_empty());
        if let Some(text) = event.or(call.text("position")) {
            return Ok(Some(Self::Position(text.parse().map_err(|_| invalid("position", text))?)));
        }
        Ok(match (call.text("offset"), call.text("timestamp")) {
            (Some(_), Some(_)) => {
                return Err(Failure::new(code::MALFORMED, "Give offset or timestamp, not both."));
            }
            // The plus of a time zone arrives as a blank.
            (_, Some(time)) => Some(Self::Time(formats::timestamp(&time.replace(' ', "+"))?)),
            (Some("earliest"), _) => Some(Self::Offset(0)),
            (Some("latest"), _) => Some(Self::BeforeEnd(0)),
            _ => call.parsed::<i64>("offset")?.map(|offset| match offset {
                ..0 => Self::BeforeEnd(offset.saturating_neg()),
                _ => Self::Offset(offset),
            }),
        })
    }
}

pub(super) struct Reader {
    /// Behind the records that were [passed](Self::pass) on or did not match.
    pub(super) position: Position,
    /// The ends of the partitions when the request came; `None` if the reader goes beyond them.
    ends: Option<BTreeMap<i32, i64>>,
    consumer: Consumer,
    account: Rc<Account>,
    topic: String,
    /// The only partition to read.
    partition: Option<i32>,
    filter: RecordFilter,
    key: Option<String>,
    /// The offsets without that key.
    absence: Absence,
    format: Option<Format>,
    _place: OwnedSemaphorePermit,
}

impl Reader {
    pub(super) async fn open(
        call: &Call<'_>,
        start: Start,
        format: Option<Format>,
    ) -> Result<Self, Failure> {
        let filter = RecordFilter::parse(call.text("q").unwrap_or_default());
        let filter = filter.map_err(|why| Failure::new(code::MALFORMED, why).at("q"))?;
        let place = call.api.readers.clone().try_acquire_owned();
        let place =
            place.map_err(|_| Failure::new(code::TOO_MANY, "http.max.readers is reached."))?;
        let own = [
            ("isolation.level", call.text("isolation.level").unwrap_or("read_committed")),
            ("auto.offset.reset", "earliest"),
            ("fetch.max.bytes", "1048576"),
            ("fetch.max.wait.ms", "500"),
        ];
        let of_key = match call.text("key") {
            // A reader that follows waits for records.
            Some(_) if call.text("last").is_none() => &find::CONSUMER[..1],
            Some(_) => &find::CONSUMER[..],
            None => &[],
        };
        let client = filter
            .with_settings(|shared| call.account.another(&[shared, &own, of_key].concat()))?;
        let mut reader = Self {
            position: Position::default(),
            ends: None,
            consumer: client.consumer()?,
            account: Rc::clone(&call.account),
            topic: call.name("topic").to_owned(),
            partition: call.number("partition")?.or(call.parsed("partition")?),
            key: call.text("key").map(str::to_owned),
            absence: Absence::default(),
            filter,
            format,
            _place: place,
        };
        reader.begin(&start).await?;
        Ok(reader)
    }

    async fn begin(&mut self, start: &Start) -> Result<(), Failure> {
        let partitions = self.partitions().await?;
        let spec = match start {
            Start::Time(ms) => OffsetSpec::Timestamp(*ms),
            _ => OffsetSpec::Earliest,
        };
        let firsts = self.offsets(&partitions, spec).await?;
        let ends = self.offsets(&partitions, OffsetSpec::Latest).await?;
        for (&partition, &end) in &ends {
            // No record is as young as the wanted time.
            let first = firsts.get(&partition).copied().unwrap_or(end);
            let wanted = match start {
                Start::Offset(offset) => end.min(*offset),
                Start::BeforeEnd(count) => end - count,
                Start::Time(_) => first,
                // Beyond the end, it belongs to an earlier topic with this name.
                Start::Position(position) => {
                    position.0.get(&partition).copied().filter(|at| *at <= end).unwrap_or(first)
                }
            };
            self.position.0.insert(partition, wanted.max(first));
        }
        if let Some(key) = &self.key {
            self.absence =
                Absence::of(&self.account.client.admin(), &self.topic, key.as_bytes()).await?;
            for (partition, offset) in &mut self.position.0 {
                *offset = self.absence.next(*partition, *offset).min(ends[partition]);
            }
        }
        self.ends = Some(ends);
        self.assign()
    }

    /// The last `count` records of the key.
    pub(super) async fn last(self, count: usize) -> Result<Vec<ConsumedRecord>, Failure> {
        let ranges =
            self.position.0.iter().map(|(at, first)| (self.at(*at), *first..self.end(*at)));
        let (ranges, key) = (ranges.collect(), self.key.unwrap_or_default());
        let mut reader = KeyReader::knowing(self.absence, self.consumer, key.as_bytes());
        let last = reader.last(ranges, count, super::PAGE_BYTES_MAX);
        let late = |_| kalda_client::Error::Timeout("The search took too long.".to_owned());
        Ok(tokio::time::timeout(super::PAGE_TIME_MAX, last).await.map_err(late)??)
    }

    async fn partitions(&self) -> Result<Vec<TopicPartition>, Failure> {
        let all = call::describe(&self.account.client.admin(), &self.topic).await?.partitions;
        let wanted = all.iter().filter(|it| self.partition.is_none_or(|only| only == it.index));
        let wanted: Vec<_> = wanted.map(|it| self.at(it.index)).collect();
        if wanted.is_empty() { Err(Failure::no_partition()) } else { Ok(wanted) }
    }

    async fn offsets(
        &self,
        of: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<i32, i64>, Failure> {
        let listed = self.consumer.list_offsets(of, spec).await?;
        Ok(listed.iter().filter_map(|(at, it)| Some((at.partition, it.offset?.0))).collect())
    }

    fn at(&self, partition: i32) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), partition)
    }

    fn end(&self, partition: i32) -> i64 {
        self.ends.as_ref().and_then(|ends| ends.get(&partition)).copied().unwrap_or(i64::MAX)
    }

    fn assign(&mut self) -> Result<(), Failure> {
        let all: Vec<_> =
            self.position.0.iter().map(|(at, offset)| (self.at(*at), *offset)).collect();
        self.consumer.assign(all.iter().map(|(at, _)| at.clone()));
        Ok(all.iter().try_for_each(|(at, offset)| self.consumer.seek(at, Seek::Offset(*offset)))?)
    }

    /// Also reads records that came after the request.
    pub(super) fn follow(&mut self) -> Result<(), Failure> {
        self.ends = None;
        self.assign()
    }

    /// Adds new partitions to a reader that follows. Fails if the topic is gone.
    pub(super) async fn refresh(&mut self) -> Result<(), Failure> {
        let partitions = self.partitions().await?;
        if self.ends.is_some() || partitions.len() <= self.position.0.len() {
            return Ok(());
        }
        for at in partitions {
            self.position.0.entry(at.partition).or_insert(0);
        }
        self.assign()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.position.0.iter().all(|(partition, offset)| *offset >= self.end(*partition))
    }

    /// The next records that match, perhaps none.
    pub(super) async fn poll(&mut self, wait: Duration) -> Result<Vec<ConsumedRecord>, Failure> {
        let wait = if self.ends.is_some() { wait.min(LOOK_EVERY) } else { wait };
        let mut records = self.consumer.poll(wait).await?;
        records.retain(|record| {
            record.offset.0 < self.end(record.partition.partition)
                && self.key.as_ref().is_none_or(|key| record.key.as_deref() == Some(key.as_bytes()))
        });
        if self.key.is_some() {
            for at in self.position.0.keys().map(|at| TopicPartition::new(&*self.topic, *at)) {
                self.absence.skip(&mut self.consumer, &at)?;
            }
        }
        if self.format.is_none() || !self.filter.is_empty() {
            self.filter.retain(&mut records, &self.account.schemas).await;
        }
        Ok(records)
    }

    /// The client gets this record.
    pub(super) fn pass(&mut self, record: &ConsumedRecord) {
        self.position.0.insert(record.partition.partition, record.offset.0 + 1);
    }

    /// The client gets all records of the last poll.
    pub(super) fn pass_all(&mut self) {
        let mut position = std::mem::take(&mut self.position);
        let mut at = self.at(0);
        for (partition, offset) in &mut position.0 {
            at.partition = *partition;
            *offset =
                self.consumer.position(&at).map_or(*offset, |it| it.0.min(self.end(*partition)));
        }
        self.position = position;
    }

    pub(super) fn decoder(&self) -> Decoder<'_> {
        Decoder { format: self.format, schemas: &self.account.schemas }
    }
}

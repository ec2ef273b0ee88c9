//! A search: reads a topic forward from a position, or backward from its end.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kalda_client::admin::TopicRef;
use kalda_client::{Admin, ConsumedRecord, Consumer, OffsetSpec, Seek};
use kalda_inspect::find::Absence;
use kalda_model::TopicPartition;
use serde_json::json;
use tokio::time::Instant;

use super::{Lines, Search, Start, Stopped, line, view};
use crate::sessions::Account;

/// The maximum number of records that one search returns.
pub(super) const RECORDS_MAX: usize = 1_000;
/// The maximum number of bytes that one search reads.
const BYTES_MAX: usize = 512 * 1024 * 1024;
/// How long one search may take.
const TIME_MAX: Duration = Duration::from_secs(30);
/// How often the page learns about the progress.
const PROGRESS: Duration = Duration::from_millis(300);
/// How many offsets of each partition a search with a query reads at first, and at most at once.
const WINDOW_FIRST: i64 = 2_000;
const WINDOW_MAX: i64 = 200_000;
/// The most text that one search returns, unless its first record has more.
const SHOWN_BYTES_MAX: usize = 8 << 20;
const PARTITIONS_AT_ONCE: i32 = 2_000;

/// The offsets to read, by partition.
type Ranges = BTreeMap<TopicPartition, Range<i64>>;

/// Why a search ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    /// Everything was read.
    Complete,
    /// Enough records were found.
    Limit,
    /// The search took too long, or read too much.
    Budget,
}

impl End {
    fn name(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::Limit => "limit",
            Self::Budget => "budget",
        }
    }
}

/// Ranges that are being read.
struct Reading {
    /// What is left of them.
    left: Ranges,
    /// The number of partitions that the consumer fetches.
    assigned: usize,
}

impl Reading {
    fn new(left: Ranges) -> Self {
        Self { left, assigned: 0 }
    }

    /// Why reading ended.
    fn end(&self) -> End {
        if self.left.is_empty() { End::Complete } else { End::Budget }
    }
}

enum Step {
    Records(Vec<ConsumedRecord>),
    End,
}

struct Scan<'a> {
    consumer: Consumer,
    /// The offsets without the key of the search.
    absence: Absence,
    search: &'a Search,
    lines: &'a Lines,
    deadline: Instant,
    reported: Instant,
    records: usize,
    bytes: usize,
    found: usize,
    /// The text of the records that were found.
    shown_bytes: usize,
}

/// Runs a search. Sends the records that match, and the reason why it ended.
pub(super) async fn run(account: &Account, search: &Search, lines: &Lines) -> Result<(), Stopped> {
    let ranges = ranges(&account.client.admin(), search).await?;
    let absence = match &search.key {
        Some(key) => Absence::of(&account.client.admin(), &search.topic, key.as_bytes()).await?,
        None => Absence::default(),
    };
    let now = Instant::now();
    let mut scan = Scan {
        absence,
        consumer: search.consumer(account)?,
        search,
        lines,
        deadline: now + TIME_MAX,
        reported: now,
        records: 0,
        bytes: 0,
        found: 0,
        shown_bytes: 0,
    };
    let end = scan.run(ranges).await?;
    let (records, bytes) = (scan.records, scan.bytes);
    Ok(lines.send(&json!({ "end": end.name(), "records": records, "bytes": bytes })).await?)
}

/// The partitions that the search concerns.
pub(super) async fn partitions(
    admin: &Admin,
    search: &Search,
) -> Result<Vec<TopicPartition>, Stopped> {
    let topic = TopicRef::Name(search.topic.clone());
    let described = admin.describe_topic(&topic, PARTITIONS_AT_ONCE).await?;
    let wanted = described.partitions.iter().filter(|it| it.leader.is_some());
    let wanted = wanted.filter(|it| search.partition.is_none_or(|only| only == it.index));
    Ok(wanted.map(|it| TopicPartition::new(search.topic.as_str(), it.index)).collect())
}

async fn ranges(admin: &Admin, search: &Search) -> Result<Ranges, Stopped> {
    let partitions = partitions(admin, search).await?;
    let spec = match search.start {
        Start::Time(time) => OffsetSpec::Timestamp(time),
        _ => OffsetSpec::Earliest,
    };
    let all = |spec| partitions.iter().map(|at| (at.clone(), spec)).collect::<BTreeMap<_, _>>();
    let starts = admin.list_offsets(&all(spec)).await?;
    let ends = admin.list_offsets(&all(OffsetSpec::Latest)).await?;
    let mut ranges = Ranges::new();
    for (at, end) in ends {
        let end = end?.offset.map_or(0, |offset| offset.0);
        let start = starts.get(&at).cloned().transpose()?.and_then(|listed| listed.offset);
        // No record is as young as the wanted time.
        let start = start.map_or(end, |offset| offset.0);
        let start = match search.start {
            Start::Offset(offset) => offset.clamp(start, end),
            _ => start,
        };
        if start < end {
            ranges.insert(at, start..end);
        }
    }
    Ok(ranges)
}

impl Scan<'_> {
    /// Reads window after window, from the ends of the partitions or from their starts. Within a window,
    /// the records of all partitions are sorted by time.
    async fn run(&mut self, mut rest: Ranges) -> Result<End, Stopped> {
        let is_backward = self.search.start == Start::Newest;
        let mut window = match self.search.query.is_empty() && self.search.key.is_none() {
            true => self.search.limit as i64,
            false => WINDOW_FIRST,
        };
        while !rest.is_empty() {
            let mut current = Ranges::new();
            for (at, range) in &mut rest {
                *range = self.absence.trim(at.partition, range);
                let cut = match is_backward {
                    true => range.start.max(range.end - window),
                    false => range.end.min(range.start + window),
                };
                let (before, after) = (range.start..cut, cut..range.end);
                let (now, later) = if is_backward { (after, before) } else { (before, after) };
                let now = self.absence.trim(at.partition, &now);
                current.extend((!now.is_empty()).then(|| (at.clone(), now)));
                *range = later;
            }
            rest.retain(|_, range| !range.is_empty());
            let end = self.read_window(current, is_backward).await?;
            if end != End::Complete {
                return Ok(end);
            }
            window = (window * 4).min(WINDOW_MAX);
        }
        Ok(End::Complete)
    }

    async fn read_window(&mut self, ranges: Ranges, is_backward: bool) -> Result<End, Stopped> {
        let room = self.search.limit - self.found;
        // The first or the last records that match, by time and position.
        let (mut found, mut is_cut) = (BTreeMap::new(), false);
        // A record beyond one that was left out would hide that gap.
        let mut left_out = None;
        let mut reading = Reading::new(ranges);
        while let Step::Records(records) = self.read_next(&mut reading).await? {
            for record in records {
                let at = (record.timestamp, record.offset, record.partition.partition);
                if left_out.is_some_and(|edge| (at < edge) == is_backward) {
                    continue;
                }
                let line = line(&view::record(&record, &self.search.schemas, self.search.part));
                self.shown_bytes += line.len();
                found.insert(at, line);
                while found.len() > room || found.len() > 1 && self.shown_bytes > SHOWN_BYTES_MAX {
                    is_cut |= found.len() <= room;
                    let farthest = if is_backward { found.pop_first() } else { found.pop_last() };
                    let Some((at, line)) = farthest else { break };
                    (left_out, self.shown_bytes) = (Some(at), self.shown_bytes - line.len());
                }
            }
        }
        self.found += found.len();
        let mut found: Vec<_> = found.into_values().collect();
        if is_backward {
            found.reverse();
        }
        for record in found {
            self.lines.send_line(record).await?;
        }
        Ok(match self.found >= self.search.limit {
            true => End::Limit,
            false if is_cut || self.shown_bytes > SHOWN_BYTES_MAX => End::Budget,
            false => reading.end(),
        })
    }

    /// The next records that match, perhaps none.
    async fn read_next(&mut self, reading: &mut Reading) -> Result<Step, Stopped> {
        if reading.left.is_empty() || self.is_over_budget() {
            return Ok(Step::End);
        }
        // Complete partitions are dropped only now and then, because the others are then fetched
        // again.
        if reading.left.len() * 2 <= reading.assigned || reading.assigned == 0 {
            reading.assigned = reading.left.len();
            self.consumer.assign(reading.left.keys().cloned());
            for (at, range) in &reading.left {
                self.consumer.seek(at, Seek::Offset(range.start))?;
            }
        }
        let mut records = self.consumer.poll(PROGRESS).await?;
        records.retain(|record| {
            let range = reading.left.get(&record.partition);
            range.is_some_and(|range| record.offset.0 < range.end)
        });
        let size = |data: &Option<bytes::Bytes>| data.as_ref().map_or(0, bytes::Bytes::len);
        self.bytes += records.iter().map(|it| size(&it.key) + size(&it.value)).sum::<usize>();
        self.search.retain(&mut records).await;
        reading.left.retain(|at, range| {
            let position = self.consumer.position(at).map_or(range.start, |position| position.0);
            // With those that the leader has left out.
            self.records += position.min(range.end).saturating_sub(range.start).max(0) as usize;
            range.start = self.absence.next(at.partition, position);
            range.start < range.end
        });
        for at in reading.left.keys() {
            self.absence.skip(&mut self.consumer, at)?;
        }
        self.report().await?;
        Ok(Step::Records(records))
    }

    fn is_over_budget(&self) -> bool {
        Instant::now() > self.deadline || self.bytes > BYTES_MAX
    }

    async fn report(&mut self) -> Result<(), Stopped> {
        let now = Instant::now();
        if now - self.reported >= PROGRESS {
            self.reported = now;
            self.lines.send(&json!({ "records": self.records, "bytes": self.bytes })).await?;
        }
        Ok(())
    }
}

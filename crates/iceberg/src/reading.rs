//! Reads the committed records that follow the positions of a table, and notices if the log is no longer the same.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use kalda_client::consumer::{ConsumedRecord, Consumer, Seek};
use kalda_client::{Client, CommittedOffset, OffsetSpec, TopicPartition};
use kalda_extensions::tables::{Errors, TABLE};
use kalda_model::CollectTree as _;
use tokio::time::Instant;

use crate::state::{Offsets, Position, Positions};
use crate::{Error, Result, Wish, pause};

/// A poll waits this long also after it has passed the last markers of transactions.
const POLL_WAIT: Duration = Duration::from_millis(20);
/// The longest time in which no position advances. It is shorter than a turn, which would else end without an error.
const STALL_MAX: Duration = Duration::from_secs(8);

/// An offset and a timestamp that no record has.
const NO_ROW: (i64, i64) = (-1, -1);

/// The readable offsets of each partition.
pub(crate) type Logs = BTreeMap<TopicPartition, Range<i64>>;

pub(crate) struct Reading {
    consumer: Consumer,
    /// The position and the end of each partition that has more.
    left: Logs,
    advanced: Instant,
}

/// The table with the `positions` must have been loaded before, or another writer may have passed these ends.
pub(crate) async fn logs(
    client: &Client,
    topic: &str,
    partitions: i32,
    positions: &Positions,
) -> Result<Logs> {
    let (consumer, all) = (
        client.consumer()?,
        Vec::from_iter((0..partitions).map(|it| TopicPartition::new(topic, it))),
    );
    let starts = consumer.list_offsets(&all, OffsetSpec::Earliest).await?;
    let ends = consumer.list_offsets(&all, OffsetSpec::Latest).await?;
    for (at, end) in &ends {
        let Some(Position { next, epoch, .. }) = positions.get(&at.partition) else { continue };
        // A leader that was frozen still responds for a moment, with the end and the epoch of that time.
        if end.offset.is_some_and(|it| Some(it.0) < *next)
            && (0..epoch.unwrap_or(0)).contains(&end.leader_epoch.0)
        {
            return Err(Error::Unavailable(format!(
                "a former leader has responded, or {at} has lost records that the table has. If this lasts, set {TABLE} to a new name"
            )));
        }
    }
    let range = |at: TopicPartition| match starts
        .get(&at)
        .and_then(|it| it.offset)
        .zip(ends.get(&at).and_then(|it| it.offset))
    {
        Some((start, end)) => Ok((at, start.0..end.0.max(start.0))),
        None => Err(Error::Unavailable(format!("{at} has no offsets"))),
    };
    all.into_iter().map(range).collect()
}

/// The ends of the `logs` that records of open transactions follow, or that have just grown.
pub(crate) async fn unstable_ends(client: &Client, logs: &Logs) -> Result<Offsets> {
    let wanted = logs.keys().map(|at| (at.clone(), OffsetSpec::Latest)).collect_tree();
    let listed = client.admin().list_offsets(&wanted).await?;
    let unstable = listed.into_iter().filter_map(|(at, listed)| {
        let stable = logs.get(&at)?.end;
        (listed.ok()?.offset?.0 > stable).then_some((at.partition, stable))
    });
    Ok(unstable.collect_tree())
}

/// The number of offsets that the table lacks, for each partition that has such offsets.
pub(crate) fn lags(logs: &Logs, positions: &Positions) -> Offsets {
    let next =
        |at: &TopicPartition| positions.get(&at.partition).and_then(|it| it.next).unwrap_or(0);
    let all = logs.iter().map(|(at, log)| (at.partition, log.end - next(at).max(log.start)));
    all.filter(|it| it.1 > 0).collect_tree()
}

/// Compares the last row of each partition with its record, which no other one may follow before the position. A record
/// that is gone proves nothing. Returns the partitions that still have that record.
pub(crate) async fn check_is_same(
    client: &Client,
    logs: &Logs,
    positions: &Positions,
) -> Result<BTreeSet<i32>> {
    let last =
        |at: &TopicPartition| positions.get(&at.partition).and_then(|it| it.last.zip(it.next));
    let wanted = logs.iter().filter_map(|(at, log)| {
        let ((offset, _), next) = last(at)?;
        Some((at.clone(), offset.max(log.start)..next.min(log.end))).filter(|it| !it.1.is_empty())
    });
    let mut reading = Reading::new(client, wanted.collect_tree())?;
    let mut same = BTreeSet::new();
    while let Some(records) = reading.next().await? {
        let differs = |it: &&ConsumedRecord| {
            last(&it.partition)
                .is_some_and(|(row, next)| it.offset.0 < next && (it.offset.0, it.timestamp) != row)
        };
        if let Some(record) = records.iter().find(differs) {
            return has_lost(&record.partition);
        }
        let is_last =
            |it: &&ConsumedRecord| last(&it.partition).is_some_and(|(row, _)| row.0 == it.offset.0);
        same.extend(records.iter().filter(is_last).map(|it| it.partition.partition));
        reading.on_read(&mut Positions::new())?;
    }
    Ok(same)
}

/// Fails unless the log that `verdict` names turns out to have the records of the table.
pub(crate) async fn refute(
    client: &Client,
    wish: &Wish,
    logs: &Logs,
    positions: &Positions,
    verdict: &str,
) -> Result<()> {
    // Where the table has no row, the log must have no record before the position.
    let mut positions = positions.clone();
    positions.values_mut().for_each(|it| _ = it.last.get_or_insert(NO_ROW));
    let same = check_is_same(client, logs, &positions).await?;
    let is_refuted =
        logs.iter().filter(|(at, _)| verdict.starts_with(&format!("{at} "))).any(|(at, log)| {
            let Position { next, last, .. } =
                positions.get(&at.partition).copied().unwrap_or_default();
            // Whatever records had these offsets, retention has removed them.
            let is_excused = wish.settings.errors == Errors::Continue && next <= Some(log.start);
            same.contains(&at.partition) || last == Some(NO_ROW) || is_excused
        });
    if is_refuted { Ok(()) } else { Err(Error::Diverged(verdict.to_owned())) }
}

impl Reading {
    /// Reads to the ends of the `logs`. With [`Errors::Continue`], it moves positions that retention has passed.
    pub(crate) fn after(
        client: &Client,
        wish: &Wish,
        logs: &Logs,
        positions: &mut Positions,
    ) -> Result<Self> {
        let mut left = Logs::new();
        for (at, log) in logs {
            let position = positions
                .entry(at.partition)
                .or_insert(Position { next: Some(0), ..Position::default() });
            let next = position.next.unwrap_or(log.start);
            if next > log.end {
                return has_lost(at);
            } else if next < log.start {
                let lack = format!(
                    "the offsets {next} to {} of {at} were deleted before the table got them",
                    log.start - 1
                );
                if wish.settings.errors != Errors::Continue {
                    return pause(format!("{lack}. {}", wish.remedy("to go on without them")));
                }
                tracing::warn!("the table {}: {lack}", wish.settings.name);
            }
            let is_excused = next == log.start && wish.settings.errors == Errors::Continue;
            if next < log.start || log.is_empty() || is_excused {
                (position.next, position.epoch) = (Some(log.start), None);
            }
            left.extend(
                (next.max(log.start) < log.end).then(|| (at.clone(), next.max(log.start)..log.end)),
            );
        }
        let mut reading = Self::new(client, left)?;
        for (at, range) in &reading.left {
            let leader_epoch =
                positions[&at.partition].epoch.filter(|_| range.start > logs[at].start);
            reading.consumer.seek_committed(
                at,
                &CommittedOffset { leader_epoch, ..CommittedOffset::at(range.start) },
            )?;
        }
        Ok(reading)
    }

    pub(crate) fn new(client: &Client, left: Logs) -> Result<Self> {
        let mut consumer = client.consumer()?;
        consumer.assign(left.keys().cloned());
        left.iter().try_for_each(|(at, range)| consumer.seek(at, Seek::Offset(range.start)))?;
        Ok(Self { consumer, left, advanced: Instant::now() })
    }

    /// The next records, which may be none. `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<ConsumedRecord>>> {
        let Some((first, range)) = self.left.first_key_value() else { return Ok(None) };
        let polled = match self.consumer.poll(POLL_WAIT).await {
            Ok(records) if records.is_empty() && self.advanced.elapsed() > STALL_MAX => {
                return Err(Error::Unavailable(format!(
                    "offset {} of {first} cannot be read",
                    range.start
                )));
            }
            Err(kalda_client::Error::LogTruncated { partition, .. }) => {
                return has_lost(&partition);
            }
            // The next turn compares the offsets again.
            Err(error) if error.code() == Some(kalda_client::ErrorCode::OffsetOutOfRange) => {
                Err(Error::Unavailable(error.to_string()))
            }
            polled => polled.map_err(Error::from),
        };
        polled.map(Some)
    }

    /// All records so far are rows. The positions also pass markers, aborted records and gaps.
    pub(crate) fn on_read(&mut self, positions: &mut Positions) -> Result<()> {
        for (at, range) in &mut self.left {
            if let Some(next) = self.consumer.position(at).filter(|it| it.0 > range.start) {
                let position = positions.entry(at.partition).or_default();
                (position.next, position.epoch) =
                    (Some(next.0), self.consumer.position_epoch(at).map(|it| it.0));
                (range.start, self.advanced) = (next.0, Instant::now());
            }
        }
        let ended =
            Vec::from_iter(self.left.iter().filter(|it| it.1.is_empty()).map(|it| it.0.clone()));
        self.left.retain(|_, range| !range.is_empty());
        Ok(self.consumer.pause(&ended)?)
    }
}

/// Epochs never fall within a log. This also shows old disks when retention has left no record to compare.
pub(crate) fn check_follows(record: &ConsumedRecord, position: &Position) -> Result<()> {
    match (0..position.epoch.unwrap_or(0)).contains(&record.leader_epoch.0) {
        true => has_lost(&record.partition),
        false => Ok(()),
    }
}

fn has_lost<T>(partition: &TopicPartition) -> Result<T> {
    Err(Error::Diverged(format!(
        "{partition} has lost records that the table has, so their offsets may be used again"
    )))
}

//! Finds the partitions that do not reach the time of a restore, before anything changes.
//!
//! A partition that lacks records may lack a part of any transaction since. So the transactions of all partitions
//! end where the shortest one does.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::CollectTree as _;
use kalda_records::{BatchIter, BatchView, EndTxnMarker, TimestampType};

use super::cut::each_record;
use super::point::{History, Snapshot};
use super::shrunk;
use crate::error::refuse;
use crate::manifest::OFFSETS_TOPIC;
use crate::save::{TRANSACTIONS_TOPIC, is_dense};
use crate::{Error, Repository, Result};

/// Something that a restore should bring back, and cannot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shortfall {
    /// The name of the topic in the backup. `None` if it is about all topics.
    pub topic: Option<String>,
    /// `None` if it is about the whole topic.
    pub partition: Option<i32>,
    /// The time up to which it has all records, if there is one.
    pub reach_ms: Option<i64>,
    /// Why it has no more.
    pub cause: String,
}

/// Reads the batches of a partition that lie between two backups.
#[derive(Default)]
struct Scan {
    at_ms: i64,
    base_ms: Option<i64>,
    /// The offset at which the next batch should begin.
    next: i64,
    /// The first offset before the cut that has no record.
    gap: Option<i64>,
    /// The first record that a producer has dated after the time. The cut is there.
    late: Option<i64>,
    /// Whether a broker's timestamp has shown that all further batches are after the time.
    is_over: bool,
    /// The number of records behind the cut that are dated before the time, and the lowest of these timestamps.
    dropped: (u64, Option<i64>),
    /// Whether a transaction was committed between the earlier backup and the time.
    has_commit: bool,
}

/// Returns what the `chosen` topics lack. Moves the end of the transactions back if that keeps them whole.
pub(super) async fn survey(
    repository: &Repository,
    snapshot: &mut Snapshot,
    chosen: &[&str],
) -> Result<Vec<Shortfall>> {
    let at_ms = snapshot.times.at_ms.unwrap_or(snapshot.times.decided_ms);
    let (mut holed, mut others, mut committing) = (Vec::new(), Vec::new(), Vec::new());
    let topics = chosen.iter().filter_map(|name| snapshot.topics.get(*name));
    let (mut last_marker_ms, topics) = (None, topics.filter(|it| it.0.source().is_none()));
    for (topic, histories) in topics {
        others.extend(shrunk::shortfall(repository, snapshot, (topic, histories)).await?);
        for (index, history) in (0..).zip(histories) {
            let shortfall = |reach_ms, cause| Shortfall {
                topic: Some(topic.name.clone()),
                partition: Some(index),
                reach_ms,
                cause,
            };
            let scan = Scan::of(repository, history, at_ms, snapshot.base_ms).await?;
            let gap = scan.gap.map(|offset| {
                format!("records from offset {offset} on were deleted or compacted before a backup saved them")
            });
            match (history.missing.clone(), gap) {
                _ if history.base_ms >= Some(at_ms) => {}
                // Before the first backup, a log is as retention and compaction have left it in the cluster.
                (None, Some(gap)) if snapshot.base_ms.is_none() => {
                    others.push(shortfall(None, gap))
                }
                (Some(cause), _) | (None, Some(cause)) => {
                    holed.push(shortfall(history.base_ms, cause))
                }
                (None, None) => {
                    others.extend(scan.dropped().map(|(ms, cause)| shortfall(Some(ms), cause)))
                }
            }
            if scan.has_commit {
                committing.push(shortfall(None, String::new()));
            }
            let markers =
                history.pieces.iter().filter(|it| it.marker_ms.is_some_and(|ms| ms <= at_ms));
            last_marker_ms = last_marker_ms
                .max(markers.filter_map(|it| it.last_marker_ms.or(it.marker_ms)).max());
        }
    }
    others.extend(keep_transactions_whole(snapshot, &holed, committing, last_marker_ms)?);
    if snapshot.lacks_coordinator && last_marker_ms.is_some() {
        let cause =
            "a coordinator was down, and a transaction that it was completing may lack a part"
                .to_owned();
        others.push(Shortfall {
            topic: Some(TRANSACTIONS_TOPIC.to_owned()),
            partition: None,
            reach_ms: None,
            cause,
        });
    }
    let is_chosen = |it: &&Shortfall| it.topic.as_deref().is_some_and(|it| chosen.contains(&it));
    others.extend(snapshot.shortfalls.iter().filter(is_chosen).cloned());
    Ok([holed, others].concat())
}

/// Ends all transactions where the shortest of the `holed` partitions ends. Returns the others of the `committing` ones,
/// which lose transactions by that.
fn keep_transactions_whole(
    snapshot: &mut Snapshot,
    holed: &[Shortfall],
    mut committing: Vec<Shortfall>,
    last_marker_ms: Option<i64>,
) -> Result<Vec<Shortfall>> {
    let Some(shortest) = holed.iter().min_by_key(|it| it.reach_ms) else { return Ok(Vec::new()) };
    let Some(reach_ms) = shortest.reach_ms.filter(|ms| Some(*ms) >= snapshot.base_ms) else {
        return if last_marker_ms > shortest.reach_ms {
            refuse(cut_transactions(shortest))
        } else {
            Ok(Vec::new())
        };
    };
    if !committing.is_empty() {
        snapshot.times.decided_ms = reach_ms;
    }
    let cause =
        format!("later transactions are left out, because {shortest} may lack a part of them");
    let names: BTreeSet<_> = holed.iter().map(|it| (it.topic.clone(), it.partition)).collect_tree();
    committing.retain(|it| !names.contains(&(it.topic.clone(), it.partition)));
    Ok(committing
        .into_iter()
        .map(|it| Shortfall { reach_ms: Some(reach_ms), cause: cause.clone(), ..it })
        .collect())
}

/// The topics that the backup has left out, and that one of the backups with these `numbers` has.
pub(super) fn left_out(topics: &BTreeMap<String, Option<u64>>, numbers: &[u64]) -> Vec<Shortfall> {
    let shortfall = |(topic, backup): (&String, &Option<u64>)| {
        let backup = backup.filter(|it| numbers.contains(it))?;
        let cause = format!(
            "this backup leaves it out; --backup {backup} with --topic restores an older state"
        );
        Some(Shortfall { topic: Some(topic.clone()), partition: None, reach_ms: None, cause })
    };
    topics.iter().filter_map(shortfall).collect()
}

fn cut_transactions(short: &Shortfall) -> String {
    let leave = match short.topic.as_deref().unwrap_or_default() {
        OFFSETS_TOPIC => "--skip groups".to_owned(),
        topic => format!("--exclude {topic}"),
    };
    format!(
        "{short} lacks records ({}), which may be a part of the transactions in this backup: use {leave}, or an earlier --backup",
        short.cause
    )
}

impl Shortfall {
    pub(super) fn of(topic: &str, partition: Option<i32>, cause: impl Into<String>) -> Self {
        Self { topic: Some(topic.to_owned()), partition, reach_ms: None, cause: cause.into() }
    }
}

impl std::fmt::Display for Shortfall {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.topic.as_deref().unwrap_or("all topics"))?;
        self.partition.map_or(Ok(()), |index| write!(out, "-{index}"))
    }
}

impl Scan {
    async fn of(
        repository: &Repository,
        history: &History,
        at_ms: i64,
        base_ms: Option<i64>,
    ) -> Result<Self> {
        let mut scan = Self { at_ms, base_ms, next: history.added.start, ..Self::default() };
        if history.added.is_empty() && history.certain >= history.added.start {
            return Ok(scan);
        }
        // The first saved batch can begin below the log start.
        scan.on_offset(history.start);
        let mut read = history.certain.max(history.merged_end);
        for piece in &history.pieces {
            // Markers are not in the order of their times.
            let is_needed = !scan.is_over || piece.marker_ms.is_some_and(|ms| ms <= at_ms);
            if piece.end <= read || !is_needed {
                continue;
            }
            let damaged = |problem: String| Error::damaged(&piece.place(), problem);
            for batch in BatchIter::new(&repository.piece(piece).await?) {
                let batch = batch.map_err(|error| damaged(error.to_string()))?;
                if batch.next_offset().0 > read {
                    read = batch.next_offset().0;
                    scan.on_batch(&batch).map_err(damaged)?;
                }
            }
        }
        scan.on_offset(history.added.end);
        Ok(scan)
    }

    /// Notes a gap if the log goes on at `offset`, and should have gone on earlier.
    fn on_offset(&mut self, offset: i64) {
        if offset > self.next && self.late.is_none() && !self.is_over {
            self.gap.get_or_insert(self.next);
        }
    }

    fn on_batch(&mut self, batch: &BatchView<'_>) -> std::result::Result<(), String> {
        let (is_late, end) = (batch.max_timestamp() > self.at_ms, batch.next_offset().0);
        self.on_offset(if is_dense(batch) { batch.base_offset().0 } else { end });
        self.next = self.next.max(end);
        if batch.is_control() {
            let is_commit = EndTxnMarker::of(batch).is_some_and(|it| it.committed);
            self.has_commit |= is_commit && !is_late && Some(batch.max_timestamp()) > self.base_ms;
            self.is_over |= is_late;
        } else if batch.timestamp_type() == TimestampType::LogAppendTime {
            self.is_over |= is_late && !batch.is_transactional();
        } else if !self.is_over && !batch.is_transactional() && (is_late || self.late.is_some()) {
            each_record(batch, |record| {
                if record.timestamp > self.at_ms {
                    self.late.get_or_insert(record.offset.0);
                } else if self.late.is_some() {
                    let (count, oldest_ms) = self.dropped;
                    self.dropped =
                        (count + 1, Some(record.timestamp.min(oldest_ms.unwrap_or(i64::MAX))));
                }
                Ok(true)
            })?;
        }
        Ok(())
    }

    /// The time that the partition reaches and the cause, if the cut drops older records.
    fn dropped(&self) -> Option<(i64, String)> {
        let ((count, oldest_ms), late) = (self.dropped, self.late?);
        let cause = format!(
            "the record at offset {late} has a later timestamp, and {count} older ones behind it are left out"
        );
        Some(((oldest_ms? - 1).max(self.base_ms.unwrap_or(0)), cause))
    }
}

//! Puts together what the backups know about a point in time.
//!
//! For a time between two backups, the earlier one is the base: it has what retention, compaction
//! or an operator has removed since. The later one adds the records that follow.

use std::collections::BTreeMap;
use std::ops::Range;

use kalda_extensions::state::life::Stamp;
use kalda_model::CollectTree as _;

use super::reach::Shortfall;
use super::shrunk::{self, Shrunk, Verdicts};
use crate::cluster_state::ClusterState;
use crate::error::refuse;
use crate::manifest::{Manifest, Partition, Piece, Summary, Topic};
use crate::{Notes, Repository, Result};

/// What is restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Point {
    /// The newest backup.
    #[default]
    Newest,
    /// The backup with this number.
    Backup(u64),
    /// A time in milliseconds since 1970.
    Time(i64),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Times {
    /// Records outside of transactions end before the first that is later.
    pub(super) at_ms: Option<i64>,
    /// Transactions that were decided later are not restored.
    pub(super) decided_ms: i64,
}

/// The saved batches of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) start: i64,
    /// All below this offset is older than the point in time.
    pub(super) certain: i64,
    /// The restored log ends here or later.
    pub(super) end_min: i64,
    /// A shrink has merged the batches below this offset, so an older one can follow a later one.
    pub(super) merged_end: i64,
    pub(super) pieces: Vec<Piece>,
    /// The offsets that only the later backup has read.
    pub(super) added: Range<i64>,
    /// The time up to which the earlier backup has all records.
    pub(super) base_ms: Option<i64>,
    /// Why records after that time are missing.
    pub(super) missing: Option<String>,
}

#[derive(Default)]
pub(super) struct Snapshot {
    /// The backups that it consists of.
    pub(super) numbers: Vec<u64>,
    pub(super) times: Times,
    /// The time of the earlier backup. All transactions that it has count as decided.
    pub(super) base_ms: Option<i64>,
    /// The topics without their partitions, and those.
    pub(super) topics: BTreeMap<String, (Topic, Vec<History>)>,
    pub(super) state: ClusterState,
    /// Why a topic cannot be restored, by its name.
    pub(super) refusals: BTreeMap<String, String>,
    /// What is uncertain about a topic, by its name.
    pub(super) doubts: BTreeMap<String, String>,
    /// As in a [`Manifest`].
    pub(super) left_out: BTreeMap<String, Option<u64>>,
    pub(super) lacks_coordinator: bool,
    pub(super) stamp: Option<Stamp>,
    /// The topics whose transactions a shrink may have cut.
    pub(super) shortfalls: Vec<Shortfall>,
    /// As in [`Verdicts`].
    pub(super) merged_counts: BTreeMap<String, i64>,
}

/// `numbers` are those of all backups.
pub(super) async fn snapshot(
    repository: &Repository,
    numbers: &[u64],
    point: Point,
    notes: Notes<'_>,
) -> Result<Snapshot> {
    let Some(&newest) = numbers.last() else {
        return refuse("there is no finished backup at this URL");
    };
    let at_ms = match point {
        Point::Newest => return Ok(whole(repository.manifest(newest).await?)),
        Point::Backup(number) => return Ok(whole(repository.manifest(number).await?)),
        Point::Time(at_ms) => at_ms,
    };
    let summaries = repository.summaries(numbers).await?;
    let (older, newer) = summaries.split_at(count_until(&summaries, at_ms)?);
    if older.is_empty() {
        notes(
            "The time is before the first backup: records that were gone by then are missing."
                .to_owned(),
        );
    } else if older.last().is_some_and(|newest| newer.is_empty() && newest.time_ms < at_ms) {
        notes("The time is after the newest backup: later records are missing.".to_owned());
    }
    let mut manifests = [None, None];
    for (manifest, summary) in manifests.iter_mut().zip([older.last(), newer.first()]) {
        if let Some(summary) = summary {
            *manifest = Some(repository.manifest(summary.number).await?);
        }
    }
    let mut shrinks = Verdicts::default();
    if let [Some(earlier), Some(later)] = &mut manifests {
        shrinks = shrunk::prefer_earlier(repository, (earlier, later), at_ms, notes).await?;
    }
    let mut snapshot = between(manifests, at_ms);
    for (_, (_, histories)) in
        snapshot.topics.iter_mut().filter(|it| shrinks.unchanged.contains(it.0))
    {
        histories.iter_mut().for_each(|it| it.missing = None);
    }
    let Verdicts { refusals, shortfalls, merged_counts, .. } = shrinks;
    Ok(Snapshot { refusals, shortfalls, merged_counts, ..snapshot })
}

/// The number of backups up to a time. It is unknown if a wrong clock has dated one of them on the other side.
fn count_until(summaries: &[Summary], at_ms: i64) -> Result<usize> {
    let count = summaries.iter().take_while(|it| it.time_ms <= at_ms).count();
    match summaries[count..].iter().find(|it| it.time_ms <= at_ms) {
        None => Ok(count),
        Some(later) => refuse(format!(
            "backup {} has an earlier time than backup {}, so a clock was wrong; use --backup instead of --at",
            later.number, summaries[count].number
        )),
    }
}

fn whole(manifest: Manifest) -> Snapshot {
    let Manifest { summary, topics, state, left_out, lacks_coordinator, stamp, .. } = manifest;
    let history = |it: Partition| History {
        start: it.start,
        certain: it.certain,
        end_min: it.end,
        base_ms: it.reach_ms(summary.time_ms),
        missing: lack(&it, summary.number),
        pieces: it.pieces,
        ..History::default()
    };
    Snapshot {
        numbers: vec![summary.number],
        times: Times { at_ms: None, decided_ms: summary.time_ms },
        base_ms: Some(summary.time_ms),
        topics: topics.into_iter().map(|topic| split(topic, history)).collect_tree(),
        state,
        left_out,
        lacks_coordinator,
        stamp,
        ..Snapshot::default()
    }
}

fn between([earlier, later]: [Option<Manifest>; 2], at_ms: i64) -> Snapshot {
    let mut snapshot = earlier.map(whole).unwrap_or_default();
    for (name, (_, histories)) in &mut snapshot.topics {
        // It holds unless the later backup continues the partition.
        let cause = match &later {
            None => "no backup is later".to_owned(),
            Some(it) if it.left_out.contains_key(name) => {
                format!("backup {} leaves the topic out", it.summary.number)
            }
            Some(it) => format!("the topic was deleted before backup {}", it.summary.number),
        };
        for history in histories {
            history.certain = history.certain.min(history.end_min);
            history.added = history.end_min..history.end_min;
            history.end_min = history.certain;
            history.missing.get_or_insert_with(|| cause.clone());
        }
    }
    snapshot.times.at_ms = Some(at_ms);
    let Some(Manifest { summary, topics, state, left_out, lacks_coordinator, .. }) = later else {
        return snapshot;
    };
    if snapshot.base_ms.is_none() {
        // The offsets of share groups have no history.
        snapshot.state = state;
        snapshot.state.share_offsets.clear();
        snapshot.state.share_progress.clear();
        snapshot.state.share_repeats.clear();
    }
    snapshot.numbers.push(summary.number);
    snapshot.times.decided_ms = at_ms;
    snapshot.lacks_coordinator = lacks_coordinator;
    snapshot.left_out.extend(left_out);
    for topic in topics {
        snapshot.add(topic, summary.number);
    }
    snapshot.left_out.retain(|name, _| !snapshot.topics.contains_key(name));
    snapshot
}

impl Snapshot {
    /// Adds a topic of the later backup, which has this number.
    fn add(&mut self, mut topic: Topic, number: u64) {
        let mut later = std::mem::take(&mut topic.partitions);
        let existing = self.existing(&later);
        let (name, base_ms) = (topic.name.clone(), self.base_ms);
        let new = |it: Partition| History {
            start: it.start,
            added: 0..it.end,
            base_ms,
            missing: lack(&it, number),
            pieces: it.pieces,
            ..History::default()
        };
        let old = self.topics.get_mut(&name);
        let is_made_again = old.is_some();
        if let Some((_, histories)) = old.filter(|(known, _)| known.id == topic.id) {
            let added = later.split_off(histories.len().min(later.len()));
            for (history, later) in histories.iter_mut().zip(later) {
                history.continue_with(later, number, base_ms);
            }
            let count = match existing.saturating_sub(histories.len()) {
                // Without their times, it is likely that they were added together.
                1.. if added.iter().any(|it| it.created_ms.is_none()) => added.len(),
                count => count,
            };
            if count < added.len() {
                self.doubts.insert(name, format!("is restored without the partitions that were added later, as far as backup {number} tells"));
            }
            histories.extend(added.into_iter().take(count).map(new));
            return;
        }
        // The replicas of a shrunk topic are younger than the topic.
        let shrunk = Shrunk::of(&topic);
        let created_ms =
            later.iter().filter_map(|it| it.created_ms).min().filter(|_| shrunk.is_none());
        let is_before = created_ms.map(|ms| ms <= self.times.decided_ms);
        let has_decided = later.iter().any(|it| self.has_decided(it));
        match (is_made_again, is_before) {
            (_, Some(true)) => {}
            (true, None) if shrunk.is_some() || has_decided => {}
            (true, _) => {
                let cause = format!(
                    "the topic was deleted and made again; --backup {number} has the new one"
                );
                let histories = self.topics.get_mut(&name).into_iter().flat_map(|it| &mut it.1);
                histories.for_each(|it| it.missing = Some(cause.clone()));
                return;
            }
            (false, _) if has_decided => {}
            (false, None) => {
                self.doubts.insert(
                    name.clone(),
                    "is restored, but may have been created after that time".to_owned(),
                );
            }
            (false, Some(false)) => {
                if later.iter().any(|it| self.has_older(it)) {
                    self.doubts.insert(name, format!("is left out, because it was created after that time; --backup {number} has it"));
                }
                return;
            }
        }
        // It keeps all its partitions. A moved one looks younger than it is, and without it keys would go elsewhere.
        let mut histories: Vec<_> = later.into_iter().map(new).collect();
        for (history, end) in
            histories.iter_mut().zip(shrunk.into_iter().flat_map(|it| it.merged_ends))
        {
            (history.merged_end, history.added.start) = (end, end);
        }
        // These offsets belong to the earlier topic with this name.
        let shared = self.state.share_offsets.values_mut().flatten();
        for (_, index, offset) in shared.filter(|it| it.0 == name) {
            *offset = histories.get(*index as usize).map_or(0, |it| it.start);
        }
        self.topics.insert(name, (topic, histories));
    }

    /// How many partitions the topic had at the time. The timestamps of producers count only if no broker has told it.
    fn existing(&self, partitions: &[Partition]) -> usize {
        let is_created = |it: &Partition| match it.created_ms {
            Some(created_ms) => created_ms <= self.times.decided_ms,
            None => self.has_older(it),
        };
        partitions
            .iter()
            .rposition(|it| is_created(it) || self.has_decided(it))
            .map_or(0, |last| last + 1)
    }

    /// Whether it has a marker from between the earlier backup and the time. Markers have the time of a broker.
    fn has_decided(&self, partition: &Partition) -> bool {
        let times = self.base_ms.map_or(i64::MIN, |ms| ms + 1)..=self.times.decided_ms;
        partition.pieces.iter().filter_map(|it| it.marker_ms).any(|ms| times.contains(&ms))
    }

    fn has_older(&self, partition: &Partition) -> bool {
        partition.pieces.first().is_some_and(|piece| piece.first_ms <= self.times.decided_ms)
    }
}

impl History {
    /// Adds the same partition from the later backup, which has this number.
    fn continue_with(&mut self, later: Partition, number: u64, earlier_ms: Option<i64>) {
        if later.rewound_ms > earlier_ms {
            self.missing = Some(format!("its log has lost records before backup {number}"));
            return;
        }
        self.missing = lack(&later, number);
        self.added.end = self.added.end.max(later.end);
        let end = self.pieces.last().map_or(self.start, |piece| piece.end);
        self.pieces.extend(later.pieces.into_iter().filter(|piece| piece.end > end));
    }
}

fn lack(partition: &Partition, number: u64) -> Option<String> {
    partition.lack.as_ref().map(|lack| format!("at backup {number}, {}", lack.cause))
}

fn split(
    mut topic: Topic,
    history: impl Fn(Partition) -> History,
) -> (String, (Topic, Vec<History>)) {
    let histories = std::mem::take(&mut topic.partitions).into_iter().map(history).collect();
    (topic.name.clone(), (topic, histories))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_refused_if_backups_around_it_are_out_of_order() {
        let summary = |(number, time_ms)| Summary { number, time_ms, ..Summary::default() };
        let all = Vec::from_iter((1..).zip([100, 900, 200, 300]).map(summary));
        assert_eq!(count_until(&all, 150).unwrap(), 1);
        assert_eq!(count_until(&all, 900).unwrap(), 4);
        let refused = count_until(&all, 250).unwrap_err().to_string();
        assert!(refused.contains("backup 3 has an earlier time than backup 2"), "{refused}");
    }
}

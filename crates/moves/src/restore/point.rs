//! Puts together what the backups know about a point in time.
//!
//! For a time between two backups, the earlier one is the base: it has what retention, compaction
//! or an operator has removed since. The later one adds the records that follow.

use std::collections::BTreeMap;

use super::shrunk::{self, Shrunk};
use crate::cluster_state::ClusterState;
use crate::error::refuse;
use crate::manifest::{Manifest, Partition, Piece, Topic};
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

#[derive(Clone, Copy, Debug)]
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
}

pub(super) struct Snapshot {
    /// The backups that it consists of.
    pub(super) numbers: Vec<u64>,
    pub(super) times: Times,
    /// The topics without their partitions, and those.
    pub(super) topics: BTreeMap<String, (Topic, Vec<History>)>,
    pub(super) state: ClusterState,
    /// Why a topic cannot be restored, by its name.
    pub(super) refusals: BTreeMap<String, String>,
}

pub(super) async fn snapshot(
    repository: &Repository,
    point: Point,
    notes: Notes<'_>,
) -> Result<Snapshot> {
    let numbers = repository.numbers().await?;
    let Some(&newest) = numbers.last() else {
        return refuse("there is no finished backup at this URL");
    };
    let at_ms = match point {
        Point::Newest => return Ok(whole(repository.manifest(newest).await?)),
        Point::Backup(number) => return Ok(whole(repository.manifest(number).await?)),
        Point::Time(at_ms) => at_ms,
    };
    let summaries = repository.summaries(&numbers).await?;
    let (older, newer) =
        summaries.split_at(summaries.iter().take_while(|it| it.time_ms <= at_ms).count());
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
    let mut refusals = BTreeMap::new();
    if let [Some(earlier), Some(later)] = &mut manifests {
        refusals = shrunk::prefer_earlier(repository, (earlier, later), at_ms, notes).await?;
    }
    Ok(Snapshot { refusals, ..between(manifests, at_ms) })
}

fn whole(manifest: Manifest) -> Snapshot {
    let times = Times { at_ms: None, decided_ms: manifest.summary.time_ms };
    let history = |it: Partition| History {
        start: it.start,
        certain: it.certain,
        end_min: it.end,
        merged_end: 0,
        pieces: it.pieces,
    };
    let topics = manifest.topics.into_iter().map(|topic| split(topic, history)).collect();
    let (numbers, state) = (vec![manifest.summary.number], manifest.state);
    Snapshot { numbers, times, topics, state, refusals: BTreeMap::new() }
}

fn between([earlier, later]: [Option<Manifest>; 2], at_ms: i64) -> Snapshot {
    let summaries = || earlier.iter().chain(&later).map(|manifest| &manifest.summary);
    let numbers = summaries().map(|summary| summary.number).collect();
    let decided_ms = summaries().map(|summary| summary.time_ms).max().unwrap_or(0).min(at_ms);
    let (has_earlier, later) = (earlier.is_some(), later.unwrap_or_default());
    let Manifest { topics, mut state, .. } = earlier.unwrap_or_else(|| {
        // The offsets of share groups have no history.
        let mut state = later.state.clone();
        state.share_offsets.clear();
        Manifest { state, ..Manifest::default() }
    });
    let base = |it: Partition| {
        let certain = it.certain.min(it.end);
        History { start: it.start, certain, end_min: certain, merged_end: 0, pieces: it.pieces }
    };
    let mut topics: BTreeMap<_, _> = topics.into_iter().map(|topic| split(topic, base)).collect();
    let is_begun = |it: &History| it.pieces.first().is_some_and(|piece| piece.first_ms <= at_ms);
    let new = |it: Partition| History { start: it.start, pieces: it.pieces, ..History::default() };
    for (name, (topic, mut later)) in later.topics.into_iter().map(|topic| split(topic, new)) {
        match topics.get_mut(&name).filter(|(known, _)| known.id == topic.id) {
            Some((_, histories)) => {
                let added = later.split_off(histories.len().min(later.len()));
                for (history, later) in histories.iter_mut().zip(later) {
                    let end = history.pieces.last().map_or(history.start, |piece| piece.end);
                    history.pieces.extend(later.pieces.into_iter().filter(|piece| piece.end > end));
                }
                if added.iter().any(is_begun) {
                    histories.extend(added);
                }
            }
            None => {
                let shrunk = Shrunk::of(&topic);
                let is_merged = shrunk.is_some() && topics.contains_key(&name);
                // The topic was created between the backups. Only its records tell when.
                if has_earlier && !is_merged && !later.iter().any(is_begun) {
                    continue;
                }
                let ends = shrunk.into_iter().flat_map(|it| it.merged_ends);
                later.iter_mut().zip(ends).for_each(|(history, end)| history.merged_end = end);
                // These offsets belong to the earlier topic with this name.
                let shared = state.share_offsets.values_mut().flatten();
                for (_, index, offset) in shared.filter(|it| it.0 == name) {
                    *offset = later.get(*index as usize).map_or(0, |it| it.start);
                }
                topics.insert(name, (topic, later));
            }
        }
    }
    let times = Times { at_ms: Some(at_ms), decided_ms };
    Snapshot { numbers, times, topics, state, refusals: BTreeMap::new() }
}

fn split(
    mut topic: Topic,
    history: impl Fn(Partition) -> History,
) -> (String, (Topic, Vec<History>)) {
    let histories = std::mem::take(&mut topic.partitions).into_iter().map(history).collect();
    (topic.name.clone(), (topic, histories))
}

//! A point in time near a shrink. The later backup has the records in other partitions, at other
//! offsets, and not in the order of their time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use kalda_extensions::state::shrink;
use kalda_model::ProducerId;
use kalda_records::{BatchIter, BatchView};

use super::cut::each_record;
use super::point::{History, Snapshot};
use super::reach::Shortfall;
use crate::manifest::{Manifest, Topic};
use crate::{Error, Notes, Repository, Result};

const MAY_LACK: &str = "it was shrunk, and records from before the shrink may have been deleted or compacted after that time";
const MAY_BE_ANOTHER: &str =
    "it was shrunk, and the backups do not tell whether another topic had its name at that time";

/// What the setting `shrink.offsets` says.
pub(super) struct Shrunk {
    /// The name of its copy.
    staging: String,
    /// When the tool began.
    began_ms: i64,
    /// All offsets from before the shrink are lower.
    pub(super) first_offset: i64,
    /// The offset after the last record of each old partition.
    written_ends: Vec<i64>,
    /// Whether a partition was empty, and the setting does not tell if it once had records.
    has_unknown_end: bool,
    /// The end of the merged records in each partition.
    pub(super) merged_ends: Vec<i64>,
}

impl Shrunk {
    pub(super) fn of(topic: &Topic) -> Option<Self> {
        let stored = shrink::Shrunk::parse(topic.settings.get(shrink::OFFSETS)?)?;
        (stored.topic_id.to_string() == topic.id).then_some(())?;
        Self::from_setting(stored)
    }

    fn from_setting(stored: shrink::Shrunk) -> Option<Self> {
        let is_known = !stored.written_ends.is_empty();
        Some(Self {
            began_ms: shrink::began_ms(&stored.staging)?,
            first_offset: stored.first_offset,
            has_unknown_end: !is_known && stored.read_ends.contains(&0),
            written_ends: if is_known { stored.written_ends } else { stored.read_ends },
            merged_ends: stored.new_ends,
            staging: stored.staging,
        })
    }

    /// The number of offsets that the topic got between its backup `old` and the shrink.
    fn added_to(&self, old: &Topic) -> i64 {
        let saved_end = |at: usize| old.partitions.get(at).map_or(0, |it| it.end);
        self.written_ends.iter().enumerate().map(|(at, end)| (end - saved_end(at)).max(0)).sum()
    }

    /// Whether a partition has a record from these times after the merged ones. The clock of the tool may
    /// have been ahead, so `began_ms` does not exclude that.
    async fn continues_in(
        &self,
        repository: &Repository,
        topic: &Topic,
        times: &RangeInclusive<i64>,
    ) -> Result<bool> {
        let mut census = Census::default();
        for (at, partition) in topic.partitions.iter().enumerate() {
            let merged_end = self.merged_ends.get(at).copied().unwrap_or(0);
            for piece in partition.pieces.iter().filter(|it| it.end > merged_end) {
                let damaged = |problem: String| Error::damaged(&piece.place(), problem);
                for batch in BatchIter::new(&repository.piece(piece).await?) {
                    let batch = batch.map_err(|error| damaged(error.to_string()))?;
                    if batch.base_offset().0 >= merged_end {
                        census.on_batch(at, &batch, times).map_err(damaged)?;
                    }
                }
                if census.has_recent {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// What holds for the shrunk topics at a point in time, by their names.
#[derive(Default)]
pub(super) struct Verdicts {
    /// The earlier backup has them as they were.
    pub(super) unchanged: BTreeSet<String>,
    /// Neither backup can tell their transactions.
    pub(super) refusals: BTreeMap<String, String>,
    /// They may have got their first transactions after the earlier backup, or records that are gone.
    pub(super) shortfalls: Vec<Shortfall>,
    /// How many merged records each would have if it had lost none since the earlier backup.
    pub(super) merged_counts: BTreeMap<String, i64>,
}

/// Takes from `later` each shrunk topic that `earlier` has as it was at `at_ms`.
pub(super) async fn prefer_earlier(
    repository: &Repository,
    (earlier, later): (&Manifest, &mut Manifest),
    at_ms: i64,
    notes: Notes<'_>,
) -> Result<Verdicts> {
    let (mut kept, mut verdicts) = (Vec::new(), Verdicts::default());
    let (times, number) = (earlier.summary.time_ms..=at_ms, earlier.summary.number);
    let has_markers =
        later.pieces().any(|it| it.last_marker_ms.or(it.marker_ms) > Some(earlier.summary.time_ms));
    for topic in std::mem::take(&mut later.topics) {
        let old = earlier.topics.iter().find(|it| it.name == topic.name && it.id != topic.id);
        if let Some((old, shrunk)) = old.zip(Shrunk::of(&topic)) {
            let saved = Census::of(repository, old, &[], &times).await?;
            let merged = Census::of(repository, &topic, &shrunk.merged_ends, &times).await?;
            let (name, is_before) = (&topic.name, at_ms < shrunk.began_ms);
            if !shrink::is_copy_of(&shrunk.staging, &old.id) {
                verdicts.shortfalls.push(Shortfall::of(name, None, MAY_BE_ANOTHER));
            }
            // A producer can give a new record an old time, so each added offset needs a later record.
            let are_all_later = merged.later - saved.later >= shrunk.added_to(old);
            let is_unchanged =
                is_before && are_all_later && !merged.has_recent && saved.undecided.is_empty();
            if is_unchanged && !shrunk.continues_in(repository, &topic, &times).await? {
                if shrunk.has_unknown_end {
                    verdicts.shortfalls.push(Shortfall::of(name, None, MAY_LACK));
                }
                verdicts.unchanged.insert(topic.name);
                continue;
            }
            verdicts.merged_counts.insert(name.clone(), saved.records + shrunk.added_to(old));
            if saved.has_transactions && (is_before || merged.later > 0) {
                verdicts.refusals.insert(name.clone(), format!(
                    "{name} has transactions, and was shrunk between the two backups, so neither tells which were committed at that time; restore it with --backup {number} or --backup {}, or leave it out",
                    later.summary.number
                ));
            } else {
                if has_markers && (is_before || merged.later > 0) {
                    let cause = "the cluster has had transactions, and a shrink has removed their markers, so a part of one may be restored";
                    verdicts.shortfalls.push(Shortfall::of(name, None, cause));
                }
                notes(format!(
                    "{name} was shrunk between the two backups. It gets its new partitions and offsets, and lacks what retention or compaction had removed by the later one. Its records count by their timestamps, also those of transactions. --backup {number} has the old partitions."
                ));
            }
        }
        kept.push(topic);
    }
    later.topics = kept;
    Ok(verdicts)
}

/// What a topic may lack if it was shrunk, and comes from the later backup alone. The merge has given the records new offsets,
/// so only their number shows that some are gone.
pub(super) async fn shortfall(
    repository: &Repository,
    snapshot: &Snapshot,
    (topic, histories): (&Topic, &[History]),
) -> Result<Option<Shortfall>> {
    let is_from_later = histories.iter().any(|it| it.merged_end > 0);
    let Some(shrunk) = Shrunk::of(topic).filter(|_| is_from_later) else { return Ok(None) };
    let expected = snapshot.merged_counts.get(&topic.name).copied();
    // The shrink has replaced the replicas, so only a record can show that a new topic existed at that time.
    let at_ms = snapshot.times.at_ms.unwrap_or(i64::MAX);
    let mut has_existed = expected.is_some() || at_ms >= shrunk.began_ms;
    let mut missing = expected.unwrap_or_else(|| shrunk.written_ends.iter().sum());
    for history in histories {
        for piece in history.pieces.iter().filter(|it| it.first < history.merged_end) {
            let damaged = |problem: String| Error::damaged(&piece.place(), problem);
            for batch in BatchIter::new(&repository.piece(piece).await?) {
                let batch = batch.map_err(|error| damaged(error.to_string()))?;
                if !has_existed {
                    each_record(&batch, |record| {
                        has_existed |= record.timestamp <= at_ms;
                        Ok(!has_existed)
                    })
                    .map_err(damaged)?;
                }
                if (history.start..history.merged_end).contains(&batch.base_offset().0) {
                    missing -= i64::from(batch.count());
                }
            }
        }
    }
    let may_lack = missing > 0 || shrunk.has_unknown_end;
    let cause = may_lack.then_some(MAY_LACK).or((!has_existed).then_some(MAY_BE_ANOTHER));
    Ok(cause.map(|it| Shortfall::of(&topic.name, None, it)))
}

/// How the saved records of a topic relate to the time from the earlier backup to the point in time.
#[derive(Default)]
struct Census {
    /// The number of records, without markers.
    records: i64,
    /// Whether a record has a timestamp within that time.
    has_recent: bool,
    /// The number of records after it.
    later: i64,
    has_transactions: bool,
    /// The partitions and producers of transactions without a marker.
    undecided: BTreeSet<(usize, ProducerId)>,
}

impl Census {
    /// Reads each partition up to its offset in `ends`, if it has one.
    async fn of(
        repository: &Repository,
        topic: &Topic,
        ends: &[i64],
        times: &RangeInclusive<i64>,
    ) -> Result<Self> {
        let mut census = Self::default();
        for (at, partition) in topic.partitions.iter().enumerate() {
            let end = ends.get(at).copied().unwrap_or(if ends.is_empty() { i64::MAX } else { 0 });
            for piece in partition.pieces.iter().filter(|it| it.first < end) {
                let damaged = |problem: String| Error::damaged(&piece.place(), problem);
                for batch in BatchIter::new(&repository.piece(piece).await?) {
                    let batch = batch.map_err(|error| damaged(error.to_string()))?;
                    if batch.base_offset().0 < end {
                        census.on_batch(at, &batch, times).map_err(damaged)?;
                    }
                }
            }
        }
        Ok(census)
    }

    fn on_batch(
        &mut self,
        partition: usize,
        batch: &BatchView<'_>,
        times: &RangeInclusive<i64>,
    ) -> std::result::Result<(), String> {
        let producer = (partition, batch.producer_id());
        if batch.is_control() {
            self.undecided.remove(&producer);
            return Ok(());
        }
        if batch.is_transactional() {
            self.has_transactions = true;
            self.undecided.insert(producer);
        }
        self.records += i64::from(batch.count());
        each_record(batch, |record| {
            self.has_recent |= times.contains(&record.timestamp);
            self.later += i64::from(record.timestamp > *times.end());
            Ok(true)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_of_an_earlier_release_leaves_the_end_of_an_empty_partition_open() {
        let ends = |lists: &str| {
            let text = format!("AAAAAAAAAAAAAAAAAAAAAQ;__shrink-t-9;100;{lists}");
            let it = Shrunk::from_setting(shrink::Shrunk::parse(&text).unwrap()).unwrap();
            (it.written_ends, it.has_unknown_end)
        };
        assert_eq!(ends("5,3;5;109"), (vec![5, 3], false));
        assert_eq!(ends("5,0;5;106"), (vec![5, 0], true));
        assert_eq!(ends("5,0;5;106;5,3"), (vec![5, 3], false));
    }
}

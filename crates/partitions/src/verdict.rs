//! Does this replica have all its records? The start collects the evidence, and performs the verdict.
//!
//! Nothing here touches the disk. See decisions 55 and 57 in `docs/decisions`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kalda_model::{Offset, TopicId};
use kalda_storage::RecoveryReport;

/// What the start knows about one replica whose log it has opened.
#[derive(Clone, Debug)]
pub struct Evidence<'a> {
    /// What is known about its log directory.
    pub directory: DirectoryEvidence,
    /// What the recovery of the log has found.
    pub report: &'a RecoveryReport,
    /// The log end offset.
    pub log_end: Offset,
    /// The high watermark in the checkpoint.
    pub high_watermark: Offset,
    /// The offsets that another program has given to other records than the journal has.
    pub displaced: Option<Range<Offset>>,
    /// Whether the topic acknowledges records that are only in the page cache.
    pub is_relaxed: bool,
    /// Whether the partition has no other replica.
    pub is_alone: bool,
    /// Whether an object store may have some of its records.
    pub uses_store: bool,
    /// Whether the replica may be elected, and another one may be too.
    pub can_step_back: bool,
    /// Whether the other replicas may have compacted without waiting for this one.
    pub was_unaccounted: bool,
}

/// What the start knows about a log directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DirectoryEvidence {
    /// Its place in the history of the cluster.
    pub history: DirectoryHistory,
    /// How the last run on it ended.
    pub last_run: LastRun,
    /// Whether files of its journal are damaged or missing.
    pub has_damaged_journal: bool,
}

/// The place of a log directory in the history of its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DirectoryHistory {
    /// Nothing shows that it is not as the last run left it.
    Current,
    /// It is as an earlier run left it, and the last run did not have it.
    Returned,
    /// The cluster has seen a later state of it.
    OldCopy,
    /// It may lack records for another reason.
    Doubted,
    /// It has served another history, which the operator has given up.
    Abandoned,
}

/// How the last run on a log directory ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LastRun {
    /// With a clean shutdown.
    Closed,
    /// With a crash of the process. The machine has kept its page cache.
    Killed,
    /// With a crash, and the machine has restarted since.
    Rebooted,
    /// With a crash of either kind.
    Crashed,
}

/// What follows from the [`Evidence`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Verdict {
    /// Where the broker must leave the ISR and the ELR.
    pub doubt: Doubt,
    /// Whether the log has gone back in time, so that it may lack tombstones that the others have dropped.
    pub is_outdated: bool,
    /// The records that the replica is known to lack.
    pub lacks: Vec<Lack>,
}

/// The partitions for which a broker must catch up before it may lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// None.
    None,
    /// This one.
    Partition,
    /// Those of this topic.
    Topic,
    /// All: a disk that has lost synced records may have lost others too.
    Broker,
}

/// Records that a replica lacks. They are lost only if no other replica has them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lack {
    /// Why it lacks them.
    pub cause: Cause,
    /// The first offset.
    pub first: Offset,
    /// The offset after the last one, if it is known.
    pub end: Option<Offset>,
}

/// Why a replica lacks records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// Another program has written to the log without replaying the journal.
    Displaced,
    /// The journal was damaged or removed.
    Journal,
    /// The recovery has moved the end of the log to `.quarantine` files.
    Quarantined,
    /// The log ends before records that were synced.
    Shortened,
    /// The files of sealed segments are missing, foreign or cut short. Another replica or the tier may refill them.
    Gap,
    /// The same, and nothing can have a copy. The log continues without these records.
    FinalGap,
    /// The log directory is an old copy.
    OldCopy,
    /// The records were only in the page cache.
    PageCache,
}

/// The doubts about all replicas of a broker, for its registration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Doubts {
    is_for_all: bool,
    topics: BTreeSet<TopicId>,
    partitions: BTreeSet<(TopicId, i32)>,
}

/// Decides whether a replica has all its records.
#[must_use]
pub fn judge(evidence: &Evidence<'_>) -> Verdict {
    let Evidence { directory, report, log_end, high_watermark, .. } = *evidence;
    // Damage above the high watermark may have no copy. Followers of this replica could then never pass it.
    let is_repairable = report.damaged.iter().all(|at| *at < high_watermark);
    let is_whole = is_repairable
        && report.missing.is_none()
        && report.quarantined.is_empty()
        && !report.lacks_last_segment;
    // Such a log has its last records. If no other replica is known to have them, it leads during its repair.
    let is_incomplete = !report.gaps.is_empty() || report.lacks_producers;
    let doubt = if !is_whole || directory.has_damaged_journal {
        Doubt::Broker
    } else if evidence.is_relaxed && !directory.last_run.has_kept_page_cache() {
        Doubt::Topic
    } else if is_incomplete && evidence.can_step_back {
        Doubt::Partition
    } else {
        Doubt::None
    };
    let has_gone_back = !is_whole
        || log_end < high_watermark
        || evidence.was_unaccounted
        || matches!(directory.history, DirectoryHistory::OldCopy | DirectoryHistory::Doubted);
    let cause =
        if evidence.is_alone && !evidence.uses_store { Cause::FinalGap } else { Cause::Gap };
    let gaps = report.gaps.iter().map(|gap| Lack { cause, first: gap.start, end: Some(gap.end) });
    let lacks = gaps.chain(lack_at_end(evidence)).collect();
    Verdict { doubt, is_outdated: has_gone_back && !evidence.is_alone, lacks }
}

/// The first cause that applies explains the others.
fn lack_at_end(evidence: &Evidence<'_>) -> Option<Lack> {
    let Evidence { directory, report, log_end, high_watermark, is_alone, .. } = *evidence;
    // With more replicas, the other program has taken its records from their leader.
    if let Some(offsets) = evidence.displaced.as_ref().filter(|_| is_alone) {
        return Some(Lack {
            cause: Cause::Displaced,
            first: offsets.start,
            end: Some(offsets.end),
        });
    }
    let synced_end = report.missing.map(|(_, end)| end).filter(|end| *end > log_end);
    let committed_end = Some(high_watermark).filter(|end| *end > log_end);
    // One of several replicas leads only after it has caught up, or after an unclean election.
    let is_cache_gone = match directory.last_run {
        LastRun::Closed => false,
        LastRun::Killed | LastRun::Crashed => committed_end.is_some(),
        LastRun::Rebooted => committed_end.is_some() || is_alone,
    };
    let (cause, end) = if directory.has_damaged_journal {
        (Cause::Journal, synced_end)
    } else if report.quarantined.iter().any(|part| part.from_offset >= log_end) {
        (Cause::Quarantined, synced_end)
    } else if synced_end.is_some() || report.lacks_last_segment {
        (Cause::Shortened, synced_end)
    } else if is_alone && directory.history == DirectoryHistory::OldCopy {
        (Cause::OldCopy, None)
    } else if evidence.is_relaxed && is_cache_gone {
        (Cause::PageCache, committed_end)
    } else {
        return None;
    };
    Some(Lack { cause, first: log_end, end })
}

impl LastRun {
    /// Whether the logs are known to have what that run wrote without a sync.
    #[must_use]
    pub fn has_kept_page_cache(self) -> bool {
        matches!(self, Self::Closed | Self::Killed)
    }
}

impl Doubts {
    /// Adds the doubt about one replica.
    pub fn add(&mut self, topic: TopicId, partition: i32, doubt: Doubt) {
        match doubt {
            Doubt::None => {}
            Doubt::Partition => _ = self.partitions.insert((topic, partition)),
            Doubt::Topic => _ = self.topics.insert(topic),
            Doubt::Broker => self.add_all(),
        }
    }

    /// Notes that the broker may lack any record.
    pub fn add_all(&mut self) {
        self.is_for_all = true;
    }

    /// Whether the broker has all acknowledged records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The only topics that may lack records, each with the only partitions that may. Empty stands for all.
    #[must_use]
    pub fn by_topic(&self) -> BTreeMap<TopicId, Vec<i32>> {
        let mut named = BTreeMap::<_, Vec<_>>::new();
        if !self.is_for_all {
            self.partitions
                .iter()
                .for_each(|(id, index)| named.entry(*id).or_default().push(*index));
            named.extend(self.topics.iter().map(|id| (*id, Vec::new())));
        }
        named
    }
}

#[cfg(test)]
mod tests;

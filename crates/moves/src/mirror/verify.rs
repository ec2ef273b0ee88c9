//! Reads both clusters and compares them, while the mirror goes on.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::OffsetSpec::{Earliest, Latest};
use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, BrokerId, ErrorCode, TopicPartition, Uuid};
use kalda_model::CollectTree as _;

use super::access::Access;
use super::compacted::Removed;
use super::compare::{Likeness, batches, likeness};
use super::plan::ORIGIN;
use super::requests::{self, partitions};
use super::topics::{self, Planner, TargetTopics};
use super::views::Views;
use super::{Clusters, MirrorPlan, Problem, ProducerIds, bounds, groups, losses, source};
use crate::error::{refuse, waiting_for};
use crate::import::view;
use crate::leaders::Offsets;
use crate::retries::Retries;
use crate::{Error, Notes, Result};

/// How long a leader may take to return the next batch.
const RETRY_TIME: Duration = Duration::from_secs(20);
const ATTEMPTS_MAX: usize = 5;

/// The result of a comparison.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Compared {
    /// The number of topics.
    pub topics: usize,
    /// The number of records in batches that are the same, with aborted ones.
    pub records: u64,
    /// The number of batches that compaction has changed or removed on one side.
    pub compacted: u64,
    /// The number of offsets that the target did not have yet.
    pub lag: i64,
    /// The number of groups whose offsets are the same.
    pub groups: usize,
    /// What differs, and does not come from the lag.
    pub differences: Vec<String>,
}

/// The batches with records in a range of one log.
struct Reader<'a> {
    admin: &'a Admin,
    topic_id: Uuid,
    leader: Option<BrokerId>,
    name: &'a TopicPartition,
    ids: Option<ProducerIds>,
    unread: Range<i64>,
    read: VecDeque<Bytes>,
}

/// Compares the topics that are not switched, and the offsets of groups in them.
///
/// # Errors
/// A cluster refuses, or cannot be reached.
pub async fn verify(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    notes: Notes<'_>,
) -> Result<Compared> {
    let source = topics::selected(clusters, plan, &plan.filter()?).await?;
    let here = TargetTopics::read(clusters.target).await?;
    let changes = Planner::default().changes(clusters, plan, &source, &here).await?;
    let mut problems = [changes.pending(), changes.problems].concat();
    changes.notes.into_iter().for_each(|note| notes(format!("{note}.")));
    let (mut compared, mut ends) = (Compared::default(), Offsets::new());
    for copy in here.unswitched() {
        let origin = here.own(&copy.name, ORIGIN).unwrap_or_default();
        let original = match plan.check_origin(origin, source.get(&copy.name)) {
            Ok(original) => original,
            Err(problem) => {
                problems.push(Problem::of(&copy.name, problem));
                continue;
            }
        };
        compared.topics += 1;
        // The target has the settings of the source, or that is a difference already.
        let settings = &here.settings[&copy.name];
        let lag_ms = settings.number("min.compaction.lag.ms").unwrap_or(0);
        let compaction_lag_ms = settings.is_compacted().then_some(lag_ms);
        let names = Vec::from_iter(partitions(copy).take(original.partitions.len()));
        // After a failure, each partition asks for itself, and names its problem.
        let mut all = ranges(clusters, &names).await.unwrap_or_default();
        for name in names {
            let pair = Pair { clusters, name: &name, original, copy, compaction_lag_ms };
            match pair.compare(all.remove(&name), plan.producer_ids, &mut compared).await {
                Ok(end) => drop(ends.insert(name, end)),
                Err(error) => problems.push(Problem::general(format!("{name}: {error}"))),
            }
        }
    }
    if plan.has("groups") {
        Views::note_missing(clusters.source, &here, notes).await?;
        let ends = Views::in_both(clusters.source, &here).await?.beside(&ends);
        groups::note_unchecked(clusters.source, notes).await?;
        let listed = groups::list(clusters.source, &here.progress.switched_groups).await?;
        let (groups, unread) = groups::compare(clusters, listed, &ends).await;
        problems.extend(unread);
        groups::note_own(clusters, &here, notes).await;
        let (same, behind): (Vec<_>, Vec<_>) = groups.iter().partition(|it| it.missing.is_empty());
        compared.groups = same.len();
        for group in behind {
            notes(format!(
                "The last offsets of the group {} are not copied yet.",
                group.listing.group_id
            ));
        }
    }
    let lacking = Access::read(clusters, plan, notes).await?.acls.len();
    if lacking > 0 {
        let text =
            format!("{lacking} of the ACLs of the source are missing; start and switch copy them");
        problems.push(Problem::general(text));
    }
    compared.differences = problems.into_iter().map(|it| it.text).collect();
    compared.differences.extend(source::hidden_topics(clusters.source, plan, notes).await?);
    let source_ends = losses::unfenced_ends(clusters.source, plan, &source, &here).await?;
    compared.differences.extend(losses::stranded(&here, &source_ends));
    Ok(compared)
}

/// The offsets of a partition in the target, and in the source.
struct Ranges {
    here: Range<i64>,
    there: Range<i64>,
}

/// Leaves out the partitions that have no leader or another error.
async fn ranges(
    clusters: Clusters<'_>,
    names: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Ranges>> {
    let list = |admin, spec| requests::offsets(admin, names.to_vec(), spec);
    // The target comes first, so that it cannot be ahead of a source that only grows.
    let here = (list(clusters.target, Earliest).await?, list(clusters.target, Latest).await?);
    let there = (list(clusters.source, Earliest).await?, list(clusters.source, Latest).await?);
    let both = names.iter().filter_map(|name| {
        let range =
            |(starts, ends): &(Offsets, Offsets)| Some(*starts.get(name)?..*ends.get(name)?);
        Some((name.clone(), Ranges { here: range(&here)?, there: range(&there)? }))
    });
    Ok(both.collect_tree())
}

/// One partition in both clusters.
pub(super) struct Pair<'a> {
    pub(super) clusters: Clusters<'a>,
    pub(super) name: &'a TopicPartition,
    pub(super) original: &'a TopicDescription,
    pub(super) copy: &'a TopicDescription,
    /// `None` unless the topic is compacted.
    pub(super) compaction_lag_ms: Option<i64>,
}

impl Pair<'_> {
    /// A difference that two comparisons in a row find. During one, compaction can remove the explanation.
    pub(super) async fn lasting_difference(&self, ids: ProducerIds) -> Result<Option<String>> {
        let mut last = None;
        for _ in 0..ATTEMPTS_MAX {
            match self.compare(None, ids, &mut Compared::default()).await {
                Err(Error::Refused(found)) if last.as_ref() == Some(&found) => break,
                Err(Error::Refused(found)) => last = Some(found),
                compared => return compared.map(|_| None),
            }
        }
        Ok(last)
    }

    /// Returns the end offset of the source. Begins again if retention overtakes the comparison.
    async fn compare(
        &self,
        mut known: Option<Ranges>,
        ids: ProducerIds,
        compared: &mut Compared,
    ) -> Result<i64> {
        let before = compared.clone();
        for _ in 1..ATTEMPTS_MAX {
            let is_old = known.is_some();
            match self.compare_once(known.take(), ids, compared).await {
                // What explains the difference may lie behind ends that were read before other partitions.
                Err(Error::Refused(_)) if is_old => compared.clone_from(&before),
                Err(Error::Cluster(error)) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    compared.clone_from(&before);
                }
                outcome => return outcome,
            }
        }
        self.compare_once(None, ids, compared).await
    }

    async fn compare_once(
        &self,
        known: Option<Ranges>,
        ids: ProducerIds,
        compared: &mut Compared,
    ) -> Result<i64> {
        let Ranges { here, there } = match known {
            Some(known) => known,
            None => self.ranges().await?,
        };
        if here.end > there.end {
            return refuse(format!("it ends at {}, and in the source at {}", here.end, there.end));
        }
        if let Some(lost) = bounds::lost_start(there.start..here.start) {
            return refuse(lost);
        }
        let common = here.start.max(there.start)..here.end;
        compared.lag += there.end - here.end.max(there.start);
        let reader = |admin, topic: &TopicDescription, ids| {
            let (unread, read) = (common.clone(), VecDeque::new());
            let (topic_id, leader) = (topic.id, requests::leader(topic, self.name.partition));
            Reader { admin, topic_id, leader, name: self.name, ids, unread, read }
        };
        let mut source = reader(self.clusters.source, self.original, Some(ids));
        let mut target = reader(self.clusters.target, self.copy, None);
        let mut removed = Removed::new(self.compaction_lag_ms.unwrap_or(0));
        loop {
            let (one, other) = (source.peek().await?, target.peek().await?);
            let base =
                |it: &Option<Bytes>| it.as_ref().map_or(i64::MAX, |it| view(it).base_offset().0);
            let at = base(&one).min(base(&other));
            let one = (base(&one) == at).then(|| source.read.pop_front()).flatten();
            let other = (base(&other) == at).then(|| target.read.pop_front()).flatten();
            let found = match (&one, &other) {
                (None, None) => break,
                (Some(one), Some(other)) => likeness(&view(one), &view(other)),
                _ => Likeness::Compacted,
            };
            let (one, other) = (one.as_ref().map(view), other.as_ref().map(view));
            let seen = match found {
                Likeness::Same => {
                    let records = one.as_ref().filter(|it| !it.is_control());
                    compared.records += records.map_or(0, |it| it.count() as u64);
                    one.map_or(Ok(()), |it| removed.on_newer(&it))
                }
                Likeness::Compacted if self.compaction_lag_ms.is_some() => {
                    compared.compacted += 1;
                    let now_ms = self.clusters.target.environment().clock.wall_ms().0;
                    removed.on_difference([one.as_ref(), other.as_ref()], now_ms)
                }
                _ => return refuse(format!("the records at offset {at} differ")),
            };
            seen.map_err(Error::Refused)?;
        }
        if removed.unexplained().is_some() {
            self.find_newer(removed, source, here.end).await?;
        }
        Ok(there.end)
    }

    /// Compaction can have seen records behind those that were compared.
    async fn find_newer(
        &self,
        mut removed: Removed,
        mut source: Reader<'_>,
        from: i64,
    ) -> Result<()> {
        source.unread = from..self.ranges().await?.there.end;
        while let Some(batch) = source.peek().await? {
            removed.on_newer(&view(&batch)).map_err(Error::Refused)?;
            source.read.pop_front();
        }
        removed.unexplained().map_or(Ok(()), refuse)
    }

    async fn ranges(&self) -> Result<Ranges> {
        let mut all = ranges(self.clusters, std::slice::from_ref(self.name)).await?;
        all.remove(self.name).ok_or_else(|| waiting_for("its leader"))
    }
}

impl Reader<'_> {
    async fn peek(&mut self) -> Result<Option<Bytes>> {
        while self.read.is_empty() && !self.unread.is_empty() {
            for batch in self.fetch_from_leader().await? {
                let header = view(&batch);
                self.unread.start = header.next_offset().0;
                if header.base_offset().0 < self.unread.end && header.count() > 0 {
                    self.read.push_back(batch);
                }
            }
        }
        Ok(self.read.front().cloned())
    }

    /// The leader may have moved since the comparison began.
    async fn fetch_from_leader(&mut self) -> Result<Vec<Bytes>> {
        let mut retries = Retries::new(RETRY_TIME);
        loop {
            match self.fetch().await {
                Err(error) => retries.after(error).await?,
                fetched => return fetched,
            }
            let described = self.admin.describe_topics(&[self.name.topic.to_string()]).await?;
            let topic = described.into_values().flatten().next();
            self.leader = topic.and_then(|topic| requests::leader(&topic, self.name.partition));
        }
    }

    async fn fetch(&self) -> Result<Vec<Bytes>> {
        let (name, offset) = (self.name.clone(), self.unread.start);
        let leader = self.leader.ok_or_else(|| waiting_for("its leader"))?;
        let position = requests::position(name, self.topic_id, offset);
        let records = requests::fetch_one(self.admin, leader, position).await?;
        let whole = batches(&records, self.ids).map_err(Error::Refused)?;
        match whole.last().is_some_and(|last| view(last).next_offset().0 > offset) {
            true => Ok(whole),
            false => Err(waiting_for(format!("the records at offset {offset}"))),
        }
    }
}
